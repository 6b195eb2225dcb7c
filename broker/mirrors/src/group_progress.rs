//! What a mirror remembers about groups.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::TopicPartition;
use host::{Instant, Mutex};
use protocol::{Str, bounds};
use wire::client::CommittedOffset;

/// The result of the last synchronization of one partition of a group by this broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LastSync {
    /// The committed offset at the source.
    pub(super) source: i64,
    /// The offset that the mirror committed here; None if a client has committed here since.
    pub(super) left: Option<CommittedOffset>,
}

/// By group.
pub(super) type LastSyncs = BTreeMap<Str, BTreeMap<TopicPartition, LastSync>>;

/// The groups that this broker coordinates.
#[derive(Debug, Default)]
pub(super) struct GroupOffsets(pub(super) Mutex<LastSyncs>);

/// The groups of this cluster.
#[derive(Default)]
pub(super) struct Readers {
    /// The groups with members, by topic. They may have read any amount since their last commit.
    pub(super) running: BTreeMap<Str, BTreeSet<Str>>,
    /// The other groups, with their offsets.
    pub(super) stopped: BTreeMap<TopicPartition, Vec<(Str, i64)>>,
}

/// The last reading and its time. It serves all partitions of a fetch, which often diverge together.
#[derive(Default)]
pub(super) struct LocalReaders(pub(super) tokio::sync::Mutex<Option<(Instant, Option<Readers>)>>);

/// A group that waits for its offsets.
pub(super) struct WaitingGroup {
    /// The progress of the copy of the group's partitions, and the time of its last change.
    pub(super) copied: i64,
    pub(super) since: Instant,
    pub(super) requested_at: Instant,
}

/// Groups that wait, by name.
#[derive(Default)]
pub(super) struct Arrivals(pub(super) Mutex<BTreeMap<Str, WaitingGroup>>);

impl Arrivals {
    pub(super) fn forget(&self, group: &Str) {
        self.0.lock().remove(group);
    }

    /// Whether the copy has made no progress for too long.
    pub(super) fn is_given_up(&self, group: &Str, copied: i64, now: Instant) -> bool {
        let mut waiting = self.0.lock();
        // Clients that are still waiting retry soon.
        waiting.retain(|_, arrival| now - arrival.requested_at < bounds::MIRROR_GROUP_WAIT_MAX);
        let arrival =
            waiting.entry(group.detached()).or_insert(WaitingGroup { copied, since: now, requested_at: now });
        if arrival.copied != copied {
            arrival.copied = copied;
            arrival.since = now;
        }
        arrival.requested_at = now;
        now - arrival.since >= bounds::MIRROR_GROUP_WAIT_MAX
    }
}
