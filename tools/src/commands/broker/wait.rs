//! `weir broker wait`: waits until a broker is registered, unfenced and in the ISR of all its partitions.
//!
//! The command reads the ISRs from that broker, because another broker may still report those from before the restart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin::client::Client;
use admin::cluster_state::{self, ClusterState, PartitionState};
use admin::reassignments::additions::Additions;
use admin::wait_limit::Deadline;
use admin::words::format_bytes;
use admin::words::name_some;
use host::Instant;
use protocol::CollectMap;
use wire::client::NamedPartition;

use crate::progress::Progress;

/// Sizes are polled rarely: that takes requests to many brokers and is only for display.
const BYTES_EVERY: Duration = Duration::from_secs(1);

/// The condition that a broker has not met yet.
#[derive(Debug)]
enum Lacks {
    /// The cluster or the broker does not respond.
    Response(String),
    Registration,
    Unfencing,
    /// The out-of-sync replicas and the total replica count.
    Sync {
        out: Vec<PartitionState>,
        replicas: usize,
    },
}

/// Waits until all replicas of the broker are in sync, and returns their number. A move to it can take hours, and is not
/// awaited.
pub async fn until_in_sync(
    client: &Client,
    id: i32,
    deadline: &Deadline,
    progress: &mut Progress,
) -> Result<usize, String> {
    let clock = client.host.clock();
    let mut behind = Behind { next: clock.now(), shown: String::new() };
    loop {
        let begun = clock.now();
        let lacks = match check_recovered(client, id).await {
            Ok(replicas) => return Ok(replicas),
            Err(lacks) => lacks,
        };
        match &lacks {
            Lacks::Sync { out, replicas } => {
                let detail = behind.detail(client, id, out).await;
                progress.set((replicas - out.len()) as u64, *replicas as u64, detail);
            }
            Lacks::Response(_) => progress.set(0, 0, "not responding yet"),
            Lacks::Registration => progress.set(0, 0, "not registered yet"),
            Lacks::Unfencing => progress.set(0, 0, "fenced"),
        }
        if !deadline.pause(clock, clock.now() - begun).await {
            return Err(in_a_sentence(id, &lacks, deadline.limit, &behind.shown));
        }
    }
}

async fn check_recovered(client: &Client, id: i32) -> Result<usize, Lacks> {
    let brokers = cluster_state::brokers(client).await.map_err(|why| Lacks::Response(why.into()))?;
    match brokers.get(&id) {
        None => return Err(Lacks::Registration),
        Some(broker) if broker.is_fenced => return Err(Lacks::Unfencing),
        Some(_) => {}
    }
    let state =
        ClusterState::read(client, None, Some(id)).await.map_err(|why| Lacks::Response(why.into()))?;
    let in_sync = state.replicas_of(id).filter(|p| p.isr.contains(&id)).count();
    let mut out: Vec<PartitionState> =
        state.replicas_of(id).filter(|p| !p.isr.contains(&id)).cloned().collect();
    if !out.is_empty() {
        let additions = Additions::read(client).await;
        out.retain(|p| !additions.contains(&p.key(), id));
    }
    let replicas = in_sync + out.len();
    if out.is_empty() { Ok(replicas) } else { Err(Lacks::Sync { out, replicas }) }
}

/// The lag in bytes, refreshed periodically.
struct Behind {
    next: Instant,
    shown: String,
}

impl Behind {
    async fn detail(&mut self, client: &Client, id: i32, out: &[PartitionState]) -> String {
        if client.host.clock().now() >= self.next {
            let followers: BTreeSet<(i32, NamedPartition)> = out.iter().map(|p| (id, p.key())).collect();
            let leaders: BTreeMap<NamedPartition, i32> =
                out.iter().filter_map(|p| Some((p.key(), p.leader?))).collect_map();
            let progress = admin::replica_sizes::copy_progress(client, &followers, &leaders).await;
            self.shown = match (progress.total_bytes.saturating_sub(progress.copied_bytes), progress.unknown)
            {
                (0, 0) => String::new(),
                (0, _) => "an unknown amount behind".to_owned(),
                (behind, _) => format!("{} behind{}", format_bytes(behind), progress.caveat()),
            };
            self.next = client.host.clock().now() + BYTES_EVERY;
        }
        self.shown.clone()
    }
}

fn in_a_sentence(id: i32, lacks: &Lacks, limit: Duration, behind: &str) -> String {
    let seconds = limit.as_secs();
    match lacks {
        Lacks::Response(why) => format!("cannot confirm that broker {id} is back after {seconds} s: {why}"),
        Lacks::Registration => format!(
            "broker {id} is not registered after {seconds} s: check that it is running with node.id={id}, \
             and read its log"
        ),
        Lacks::Unfencing => format!(
            "broker {id} is registered but still fenced after {seconds} s: it is down or still loading its \
             partitions; check its log, or increase --timeout"
        ),
        Lacks::Sync { out, replicas } => {
            let named = name_some(out.iter().map(ToString::to_string));
            let behind = if behind.is_empty() { String::new() } else { format!(", {behind}") };
            format!(
                "broker {id} is up, but {} of its {replicas} replicas are not in sync after {seconds} s \
                 ({named}{behind}): increase --timeout, or see `weir partition list --under-replicated`",
                out.len()
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::Str;

    use super::*;

    #[test]
    fn a_timeout_names_what_the_broker_lacks() {
        let limit = Duration::from_secs(9);
        let out =
            (0..5).map(|index| PartitionState { topic: Str::from_static("t"), index, ..Default::default() });
        let lacks = Lacks::Sync { out: out.collect(), replicas: 7 };
        let message = in_a_sentence(2, &lacks, limit, "1.5 MB behind");
        assert!(message.contains("5 of its 7 replicas"), "{message}");
        assert!(message.contains("(t-0, t-1, t-2 and 2 more, 1.5 MB behind)"), "{message}");
        assert!(in_a_sentence(2, &Lacks::Registration, limit, "").contains("not registered after 9 s"));
        assert!(in_a_sentence(2, &Lacks::Unfencing, limit, "").contains("fenced after 9 s"));
        let message = in_a_sentence(2, &Lacks::Response("no route".to_owned()), limit, "");
        assert!(message.ends_with("no route"), "{message}");
    }
}
