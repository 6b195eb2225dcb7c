//! Checks whether it is safe to stop a broker, for rolling restarts and before shutdown.
//!
//! ```text
//!   rolling restart: node 3 restarts ─► each of its replicas has been in sync once ─► node 2 may stop
//!   shutdown:        no partition would fall below min.insync.replicas, or time-out ─► move leaderships
//! ```
//!
//! Both checks consider only this broker's replicas. If readiness depended on the whole cluster, one unhealthy
//! partition would take every node out of service.

use std::time::Duration;

use metadata::{Image, Partition};

use crate::replication::local_logs::LocalLogs;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl LocalLogs {
    /// The metadata of the partitions that have a local replica on a healthy disk.
    fn registered_partitions<'a>(&self, image: &'a Image) -> impl Iterator<Item = (&'a Partition, usize)> {
        let all = self.replicas.all().into_iter();
        let usable = all.filter(|partition| !self.log_dirs.is_offline(&partition.place().log_dir));
        usable.filter_map(|partition| {
            let min_isr = self.settings(&partition, image).min_insync_replicas;
            let registered = image.topics.partition(partition.id.topic_id, partition.id.partition)?;
            Some((registered.as_ref(), min_isr))
        })
    }

    /// Whether no leader is waiting for this broker to catch up. Replicas that a reassignment is adding have never been
    /// in sync and are ignored.
    pub fn is_in_sync(&self) -> bool {
        let image = self.metadata.applied();
        let id = self.config.node_id;
        let lags = |p: &Partition| p.has_leader() && !p.isr.contains(&id) && !p.adding.contains(&id);
        !self.registered_partitions(&image).any(|(partition, _)| lags(partition))
    }

    /// Keeps serving while stopping would block producers and another replica may still catch up.
    pub async fn wait_until_dispensable(&self) {
        let clock = self.host.clock();
        let wait_ms = self.config.server.long("weir.shutdown.wait.ms").unsigned_abs();
        let deadline = clock.now() + Duration::from_millis(wait_ms);
        let mut is_logged = false;
        while clock.now() < deadline {
            let image = self.metadata.applied();
            let needs_this = |(partition, min_isr): &(&Partition, usize)| {
                is_needed(partition, *min_isr, self.config.node_id, |id| image.cluster.is_active(id))
            };
            let needed = self.registered_partitions(&image).filter(needs_this).count();
            if needed == 0 {
                return;
            }
            if !is_logged {
                logging::info!(partitions = needed, "waiting for other replicas before this broker stops");
                is_logged = true;
            }
            clock.sleep(CHECK_INTERVAL).await;
        }
        if is_logged {
            logging::warn!("timed out waiting for other replicas to catch up; stopping anyway");
        }
    }
}

/// Whether a writable partition would reject writes without this broker, and a missing replica may return.
fn is_needed(partition: &Partition, min_isr: usize, id: i32, is_active: impl Fn(i32) -> bool) -> bool {
    let in_sync = partition.isr.iter().filter(|other| **other == id || is_active(**other)).count();
    let is_missing_one = in_sync < partition.replicas.len();
    partition.isr.contains(&id) && is_missing_one && in_sync >= min_isr && in_sync - 1 < min_isr
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_needed_where_the_others_are_too_few_and_more_may_come() {
        let needs = |replicas: &[i32], isr: &[i32], min_isr, leaving: &[i32]| {
            let partition = Partition { replicas: replicas.into(), isr: isr.into(), ..Partition::default() };
            is_needed(&partition, min_isr, 1, |id| !leaving.contains(&id))
        };
        assert!(!needs(&[1, 2, 3], &[1, 2, 3], 2, &[]), "two are left");
        assert!(needs(&[1, 2, 3], &[1, 2], 2, &[]));
        assert!(needs(&[1, 2, 3], &[1, 2, 3], 2, &[3]), "another one leaves just now");
        assert!(needs(&[1, 2, 3], &[1], 1, &[]), "it would have no leader");
        assert!(!needs(&[1, 2], &[1, 2], 2, &[]), "nobody can come: waiting is of no use");
        assert!(!needs(&[1, 2, 3], &[1], 2, &[]), "producers are refused anyway");
        assert!(!needs(&[1, 2, 3], &[2, 3], 2, &[]), "it is not in sync itself");
    }
}
