//! The state of one assigned partition.

use host::Instant;
use protocol::Uuid;
use wire::client::{NamedPartition, View};

use super::epochs::Epochs;

/// **Invariant:** the queued events of the partition lead from `position` to `fetch_offset`.
#[derive(Default)]
pub(super) struct Partition {
    /// The offset after the delivered records.
    pub(super) position: Option<i64>,
    /// The leader epoch of the batch before `position`, or -1.
    pub(super) position_epoch: i32,
    /// The offset after the prefetched records. None if the reset policy must select one.
    pub(super) fetch_offset: Option<i64>,
    /// The leader epochs of the records before `fetch_offset`.
    pub(super) epochs: Epochs,
    /// The leader epoch in which the log is known to contain these records.
    pub(super) checked_epoch: Option<i32>,
    /// The topic of these records.
    pub(super) topic_id: Option<Uuid>,
    pub(super) readable_end: Option<i64>,
    pub(super) is_paused: bool,
    /// The application has enough records for now.
    pub(super) is_held: bool,
    /// An `Event::Failed` is queued.
    pub(super) has_failed: bool,
    /// The request in flight. The results of other requests are ignored.
    pub(super) request: Option<Request>,
    /// The ticket of the last fetch that had records.
    pub(super) last_served: u64,
    /// The offset and the high watermark of the last `Event::Idle`.
    pub(super) idle_at: Option<(i64, i64)>,
    pub(super) failing_since: Option<Instant>,
    pub(super) downloading_since: Option<Instant>,
    pub(super) retry_at: Instant,
}

#[derive(Clone, Copy)]
pub(super) struct Request {
    pub(super) ticket: u64,
    /// For a lookup, the leader whose next fetch waits for it.
    pub(super) delays: Option<i32>,
}

/// The leader of a partition in the cached metadata.
#[derive(Clone, Copy)]
pub(super) struct Route {
    pub(super) leader: i32,
    pub(super) leader_epoch: i32,
    pub(super) topic_id: Uuid,
}

impl Partition {
    /// `leader_epoch` is that of the record before `offset`, or -1.
    pub(super) fn at(offset: Option<i64>, leader_epoch: i32) -> Partition {
        let mut epochs = Epochs::default();
        if let Some(offset) = offset {
            epochs.note(leader_epoch, offset);
        }
        Partition {
            position: offset,
            position_epoch: leader_epoch,
            fetch_offset: offset,
            epochs,
            ..Partition::default()
        }
    }

    pub(super) fn is_active(&self) -> bool {
        !self.is_paused && !self.is_held && !self.has_failed
    }

    /// Returns to the position. The caller must discard the queued events.
    pub(super) fn rewind(&mut self) {
        self.fetch_offset = self.position;
        match self.position {
            Some(position) if self.position_epoch >= 0 => {
                self.epochs.truncate(position);
                if self.epochs.last() != Some(self.position_epoch) {
                    self.epochs = Epochs::default();
                    self.epochs.note(self.position_epoch, position);
                }
            }
            _ => self.epochs = Epochs::default(),
        }
        self.checked_epoch = None;
        self.request = None;
        self.has_failed = false;
        self.idle_at = None;
        self.failing_since = None;
        self.downloading_since = None;
    }

    /// None if the partition has no leader, or if the metadata is older than the last leader that was used.
    pub(super) fn route(&self, view: &View, (topic, index): &NamedPartition) -> Option<Route> {
        let topic = view.topics.get(topic)?;
        let found = topic.partitions.get(index)?;
        let is_stale = self.topic_id == Some(topic.id) && Some(found.leader_epoch) < self.checked_epoch;
        if is_stale || !view.brokers.contains_key(&found.leader) {
            return None;
        }
        Some(Route { leader: found.leader, leader_epoch: found.leader_epoch, topic_id: topic.id })
    }
}
