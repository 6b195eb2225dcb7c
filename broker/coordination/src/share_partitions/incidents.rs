//! Reports records that a share group has lost, and share state that is missing. Both outlive the queue that finds them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use coordinator::share_state::ShareKey;
use host::{Clock, Instant, Mutex};
use metrics::ShareMetrics;

use super::Queue;

/// How long the verdict of a group shows a loss.
const LOSS_SHOWN_FOR: Duration = Duration::from_secs(3600);
const MISSING_STATE_LOG_INTERVAL: Duration = Duration::from_secs(600);
const LOSSES_MAX: usize = 100_000;
/// Also limits the log lines that clients can cause with made-up groups.
const MISSING_STATES_MAX: usize = 1000;

pub(super) struct Incidents {
    clock: Clock,
    metrics: Arc<ShareMetrics>,
    /// The time of the last loss, and the state epoch of the share-partition.
    losses: Mutex<BTreeMap<ShareKey, (Instant, i32)>>,
    /// The time of the last log line.
    missing_states: Mutex<BTreeMap<ShareKey, Instant>>,
}

impl Incidents {
    pub(super) fn new(clock: &Clock, metrics: &Arc<ShareMetrics>) -> Incidents {
        let (losses, missing_states) = Default::default();
        Incidents { clock: clock.clone(), metrics: Arc::clone(metrics), losses, missing_states }
    }

    /// Reports unfinished offsets that were deleted from the log, unless they had no records.
    pub(super) async fn deleted(&self, queue: &Queue, skipped: &[Range<i64>], state_epoch: i32) {
        let gaps = queue.partition.deleted_gaps().await;
        let lost = |offsets: &Range<i64>| {
            let overlap = |gap: &Range<i64>| (gap.end.min(offsets.end) - gap.start.max(offsets.start)).max(0);
            gaps.iter().map(overlap).fold(offsets.end - offsets.start, i64::saturating_sub)
        };
        let mut lost =
            skipped.iter().map(|offsets| (offsets.start, lost(offsets))).filter(|(_, count)| *count > 0);
        let Some((first_offset, count)) = lost.next() else { return };
        let records = lost.fold(count, |sum, (_, count)| sum.saturating_add(count));
        let group = &queue.key.group_id;
        let topic = &queue.partition.topic;
        let partition = queue.key.partition;
        logging::warn!(
            %group, %topic, partition, first_offset, records,
            "records were deleted before a share group had processed them; raise the topic's retention.ms or \
             retention.bytes, and keep weir.share.delivery.delay.ms below the retention"
        );
        self.metrics.lost_records(group, records.unsigned_abs());
        let mut losses = self.losses.lock();
        let now = self.clock.now();
        if losses.len() >= LOSSES_MAX {
            losses.retain(|_, (at, _)| now - *at < LOSS_SHOWN_FOR);
        }
        if losses.len() < LOSSES_MAX {
            losses.insert(queue.key.detached(), (now, state_epoch));
        }
    }

    pub(super) fn has_lost(&self, key: &ShareKey) -> bool {
        self.losses.lock().get(key).is_some_and(|(at, _)| self.clock.now() - *at < LOSS_SHOWN_FOR)
    }

    /// Forgets the loss of a group that was reset since. `state_epoch` is None for a group that has not started yet.
    pub(super) fn loaded(&self, key: &ShareKey, state_epoch: Option<i32>) {
        let mut losses = self.losses.lock();
        if losses.get(key).is_some_and(|(_, epoch)| Some(*epoch) != state_epoch) {
            losses.remove(key);
        }
    }

    /// The broker does not choose a new start offset, because it would either skip or repeat records.
    pub(super) fn state_is_missing(&self, queue: &Queue) {
        let mut logged = self.missing_states.lock();
        let now = self.clock.now();
        logged.retain(|_, at| now - *at < MISSING_STATE_LOG_INTERVAL);
        if logged.len() >= MISSING_STATES_MAX || logged.contains_key(&queue.key) {
            return;
        }
        logged.insert(queue.key.detached(), now);
        let group = &queue.key.group_id;
        let topic = &queue.partition.topic;
        let partition = queue.key.partition;
        logging::warn!(
            %group, %topic, partition,
            "a share group fetches a partition that has no state in __share_group_state; unless the group or its \
             offsets were deleted, the state was lost: stop the members and set the start offsets with \
             `weir group reset-offsets`"
        );
    }
}
