//! Shows the progress of reassignments and waits for them to complete.
//!
//! The controller reports which partitions are still moving. Progress in bytes compares each new replica with its
//! leader: by size, or by offset if the topic is tiered.

use std::collections::BTreeSet;
use std::time::Duration;

use admin::client::Client;
use admin::cluster_state::{self, ClusterState, PartitionState};
use admin::reassignments::{Assignment, dead_targets, read_topics, seen};
use admin::replica_sizes::{CopyProgress, copy_progress};
use admin::wait_limit::WaitLimit;
use protocol::CollectMap;
use wire::client::NamedPartition;

use super::row;
use crate::output::Output;
use crate::progress::Progress;

/// Stop waiting if the cluster does not respond for this long. The reassignment continues.
const SILENT_MAX: Duration = Duration::from_secs(30);

const COLUMNS: &[&str] = &["topic", "partition", "replicas", "new_replicas", "state"];
const DONE: &str = "done";
const MOVING: &str = "moving";
const OTHERWISE: &str = "not as planned";
/// The topic was deleted while its partition moved.
const DELETED: &str = "deleted";

/// The output for moves that were started with `--no-wait`.
pub(super) fn begun(state: &ClusterState, begun: &Assignment) -> Output {
    let mut output = Output::new(COLUMNS);
    for (key, target) in begun {
        let before = state.partition(&key.0, key.1).map(|p| p.replicas.clone()).unwrap_or_default();
        output.row(row(key, &before, target, MOVING));
    }
    if !begun.is_empty() {
        output.note("`weir partition reassign --list` shows the progress; add --wait to wait for completion");
    }
    output
}

/// Waits until partitions have their target replicas. `before` is the state at the start of the move.
pub(super) async fn until_done(
    client: &Client,
    wait_limit: WaitLimit,
    before: &ClusterState,
    targets: &Assignment,
) -> Result<Output, String> {
    let clock = client.host.clock();
    let deadline = wait_limit.deadline_if_set(clock.now());
    let mut progress = Progress::new(clock, "bytes copied", None);
    let added = |(key, target): &(NamedPartition, Vec<i32>)| {
        let settled: Vec<i32> = before.partition(&key.0, key.1).map(stays).unwrap_or_default();
        let key = key.clone();
        target.clone().into_iter().filter(move |id| !settled.contains(id)).map(move |id| (id, key.clone()))
    };
    let followers: BTreeSet<(i32, NamedPartition)> = targets.iter().flat_map(added).collect();
    let mut is_in_time = true;
    let mut responded = clock.now();
    let mut reported = BTreeSet::new();
    let still = loop {
        let begun = clock.now();
        match poll(client, targets, &followers).await {
            Ok(Poll { still, .. }) if still.is_empty() || !is_in_time => break still,
            Ok(Poll { still, bytes, dead }) => {
                dead.difference(&reported).for_each(|id| progress.say(&blocked_by(*id)));
                reported = dead;
                responded = clock.now();
                let done = targets.len() - still.len();
                let text = format!("{done} of {} partitions done{}", targets.len(), bytes.caveat());
                progress.set(bytes.copied_bytes, bytes.total_bytes, text);
            }
            Err(why) if !is_in_time || clock.now() - responded > SILENT_MAX => return Err(why),
            // A broker restarts, or another controller takes over.
            Err(_) => {}
        }
        // Poll once more after the deadline, to report the final state.
        is_in_time = deadline.pause(clock, clock.now() - begun).await;
    };
    drop(progress);
    let mut output = report(client, before, targets, &still).await?;
    if !still.is_empty() {
        output.failure(format!(
            "{} of {} partitions are still moving after {} s: the reassignment continues; follow it with \
             `weir partition reassign --list --wait`",
            still.len(),
            targets.len(),
            deadline.limit.as_secs()
        ));
    }
    Ok(output)
}

#[derive(Default)]
struct Poll {
    /// The partitions that are still moving.
    still: BTreeSet<NamedPartition>,
    bytes: CopyProgress,
    /// The targets that are down.
    dead: BTreeSet<i32>,
}

async fn poll(
    client: &Client,
    targets: &Assignment,
    followers: &BTreeSet<(i32, NamedPartition)>,
) -> Result<Poll, String> {
    let mut ongoing = cluster_state::reassignments(client).await?;
    let own = targets.iter().filter_map(|(key, _)| ongoing.remove_entry(key)).collect_map();
    if own.is_empty() {
        return Ok(Poll::default());
    }
    let state = read_topics(client, targets).await?;
    let leaders = state.partitions.iter().filter_map(|p| Some((p.key(), p.leader?))).collect();
    let bytes = copy_progress(client, followers, &leaders).await;
    let dead = dead_targets(&state.brokers, &own);
    Ok(Poll { still: own.into_keys().collect(), bytes, dead })
}

/// The replicas before the reassignment.
fn stays(p: &PartitionState) -> Vec<i32> {
    p.replicas.iter().copied().filter(|id| !p.adding.contains(id)).collect()
}

/// Shows running moves of all or some partitions. With a plan, also shows completed ones.
pub(super) async fn moving(
    client: &Client,
    wait_limit: WaitLimit,
    state: &ClusterState,
    wanted: Option<(Vec<NamedPartition>, Option<Assignment>)>,
    wait: bool,
) -> Result<Output, String> {
    let (keys, plan) = match wanted {
        Some((keys, plan)) => (Some(keys.into_iter().collect::<BTreeSet<_>>()), plan),
        None => (None, None),
    };
    let under_way: Assignment = state
        .partitions
        .iter()
        .filter(|p| p.is_moving())
        .filter(|p| keys.as_ref().is_none_or(|keys| keys.contains(&p.key())))
        .map(|p| (p.key(), p.target_replicas()))
        .collect();
    if wait {
        let ended = until_done(client, wait_limit, state, &under_way).await?;
        if plan.is_none() || ended.failed().is_err() {
            return Ok(ended);
        }
    }
    let targets = plan.as_ref().unwrap_or(&under_way);
    let still: BTreeSet<NamedPartition> = match wait {
        true => BTreeSet::new(),
        false => under_way.iter().map(|(key, _)| key.clone()).collect(),
    };
    let mut output = report(client, state, targets, &still).await?;
    if targets.is_empty() {
        output.note("nothing is being reassigned");
    }
    note_down_brokers(&mut output, state, &still);
    Ok(output)
}

/// Adds a note for each broker that is down and blocks a move.
fn note_down_brokers(output: &mut Output, state: &ClusterState, still: &BTreeSet<NamedPartition>) {
    let moving = state.partitions.iter().filter(|p| still.contains(&p.key()));
    for id in moving.flat_map(|p| &p.adding).filter(|id| !state.is_up(**id)).collect::<BTreeSet<_>>() {
        output.note(blocked_by(*id));
    }
}

fn blocked_by(id: i32) -> String {
    format!(
        "broker {id} is down: moves to it are blocked until it is back or you cancel them with --cancel; a new run \
         of `weir broker drain` or `weir cluster rebalance` selects other brokers"
    )
}

/// One row for each target. A partition that has stopped moving on other brokers than planned is a failure.
async fn report(
    client: &Client,
    before: &ClusterState,
    targets: &Assignment,
    still: &BTreeSet<NamedPartition>,
) -> Result<Output, String> {
    let now = seen(client, targets, still).await?;
    let mut output = Output::new(COLUMNS);
    for (key, target) in targets {
        let word = match now.partition(&key.0, key.1) {
            _ if still.contains(key) => MOVING,
            Some(p) if p.replicas == *target => DONE,
            Some(PartitionState { replicas, .. }) => {
                output.failure(format!(
                    "partition {}-{} is on brokers {replicas:?} instead of {target:?} and is not moving: \
                     the plan was not executed, was cancelled or was replaced by another plan",
                    key.0, key.1
                ));
                OTHERWISE
            }
            None => DELETED,
        };
        let replicas = before.partition(&key.0, key.1).map(stays).unwrap_or_default();
        output.row(row(key, &replicas, target, word));
    }
    Ok(output)
}
