//! The partitions that a fetcher requests, with their positions.
//!
//! The list is kept between fetches, so that a fetch costs nothing for the partitions that its response omits. It is
//! built again when the fetcher's partitions or the metadata change, and once in each `replica.fetch.wait.max.ms`.

use std::time::Duration;

use host::Instant;
use protocol::bounds;

use super::fetch::FetchItem;
use super::{Fetcher, FetcherContext, FollowedPartition};
use crate::partition::{Partition, Position};
use crate::replication::stalls::full_disks;

#[derive(Default)]
pub(super) struct DueList {
    /// Sorted by id.
    pub(super) items: Vec<FetchItem>,
    /// The indexes of the items that may differ from the last request. None if all may.
    pub(super) changed: Option<Vec<usize>>,
    /// When the next delayed partition is due.
    pub(super) next_due: Option<Instant>,
    /// No partition is delayed or has failed.
    pub(super) is_steady: bool,
    pub(super) is_urgent: bool,
    /// The version of the fetcher's partitions and the end offset of the metadata when the list was built.
    basis: (u64, i64),
    expires: Instant,
}

impl DueList {
    /// Prepares the list for the next request.
    pub(super) async fn update(&mut self, context: &FetcherContext, fetcher: &Fetcher, age_max: Duration) {
        let now = context.host.clock().now();
        let basis = (fetcher.version(), context.metadata.current().end_offset);
        let is_exceeded = context.quotas.follower.is_exceeded() || context.quotas.balancer.is_exceeded();
        let is_current = basis == self.basis && now < self.expires && !is_exceeded;
        if is_current && self.update_changed(context, fetcher).await.is_some() {
            return;
        }
        self.items.clear();
        for followed in fetcher.due(now) {
            if is_exceeded && followed.partition.lags() && is_throttled(context, &followed.partition) {
                fetcher.waits(&followed, now + bounds::REPLICATION_THROTTLE_WAIT);
            } else if let Some(position) = position(context, fetcher, &followed).await {
                self.items.push(FetchItem { followed, position });
            }
        }
        // This must follow the loop, which delays throttled partitions.
        self.next_due = fetcher.next_due(now);
        self.is_steady = self.next_due.is_none() && self.items.iter().all(|item| item.followed.failures == 0);
        self.is_urgent = self.items.iter().any(|item| item.position.is_urgent);
        self.expires = self.next_due.map_or(now + age_max, |next| next.min(now + age_max));
        self.basis = basis;
        self.changed = None;
    }

    /// Reads the positions of the changed items. None if the list must be built again.
    async fn update_changed(&mut self, context: &FetcherContext, fetcher: &Fetcher) -> Option<()> {
        for index in self.changed.as_ref()? {
            let item = &mut self.items[*index];
            item.position = position(context, fetcher, &item.followed).await?;
        }
        Some(())
    }

    /// Records that the list was requested.
    pub(super) fn requested(&mut self) {
        let mut changed = self.changed.take().unwrap_or_else(|| (0..self.items.len()).collect());
        // DeleteRecords waits for this report, which follows a checkpoint instead of a response.
        changed.retain(|index| self.items[*index].position.awaits_checkpoint);
        self.changed = Some(changed);
    }

    /// Records which items are in a response.
    pub(super) fn received(&mut self, in_response: impl Iterator<Item = usize>) {
        if let Some(changed) = &mut self.changed {
            changed.extend(in_response);
            changed.sort_unstable();
            changed.dedup();
        }
    }

    /// The version of the fetcher's partitions from which the list was built.
    pub(super) fn version(&self) -> u64 {
        self.basis.0
    }
}

/// The fetch position of a partition, after a flush if it requires one. None if the fetcher gives the partition up.
async fn position(
    context: &FetcherContext,
    fetcher: &Fetcher,
    followed: &FollowedPartition,
) -> Option<Position> {
    let partition = &followed.partition;
    // The log of an offline directory may still work and would rejoin the ISR, although the controller considers it lost.
    let is_offline = context.log_dirs.is_offline(&partition.place().log_dir);
    // If the role or the leader epoch changed, the metadata update decides whether fetching resumes.
    let Some(position) = partition.position(followed.leader_epoch).filter(|_| !is_offline) else {
        fetcher.gives_up(followed);
        return None;
    };
    if partition.is_stalled() || partition.is_restoring() || full_disks::is_paused(context, partition) {
        fetcher.waits(followed, context.host.clock().now() + bounds::LOG_DIR_CHECK_INTERVAL_MAX);
        return None;
    }
    if position.must_flush
        && let Err(error) = partition.flush_to(position.offset, true).await
    {
        if host::is_transient(&error) {
            fetcher.waits(followed, context.host.clock().now() + bounds::LOG_DIR_CHECK_INTERVAL_MAX);
            return None;
        }
        partition.log_failed(&context.log_dirs, &error.to_string());
        fetcher.gives_up(followed);
        return None;
    }
    Some(position)
}

/// Whether the partition's records count against a throttle that is exceeded.
fn is_throttled(context: &FetcherContext, partition: &Partition) -> bool {
    let settings = partition.settings(&context.metadata.current(), &context.server, context.node_id);
    let index = partition.id.partition;
    settings.follower_throttled.contains(index) && context.quotas.follower.is_exceeded()
        || settings.balancer_throttled.contains(&index) && context.quotas.balancer.is_exceeded()
}
