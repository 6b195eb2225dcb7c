//! The context in which a group handles one operation, the action that it can request, and its deadlines.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::Image;
use protocol::Str;
use protocol::ids::PartitionId;

use crate::groups::config::GroupConfig;
use crate::machine::{self, Moment};
use crate::timers::Timers;

pub(crate) type Effects = machine::Effects<ShareStateChange>;

pub type StartOffsets = BTreeMap<PartitionId, i64>;

/// The action of the group coordinator: requests to the share coordinator. A group has at most one at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStateChange {
    pub group_id: Str,
    /// The group epoch. It fences the delayed requests of earlier changes and earlier coordinators.
    pub state_epoch: i32,
    pub initialize: StartOffsets,
    pub delete: Vec<PartitionId>,
    /// Whether an administrator waits for the outcome. Otherwise the group retries the partitions that fail.
    pub has_caller: bool,
}

impl ShareStateChange {
    /// The start offset that lets the partition's leader apply `share.auto.offset.reset`.
    pub const NO_OFFSET: i64 = -1;
}

/// The time-outs of groups. The fields are the group id and the member id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deadline {
    /// The session of a member or of a pending member id expires.
    Member(Str, Str),
    /// A member of a consumer group has not revoked its partitions.
    Revocation(Str, Str),
    /// A classic member of a consumer group has not rejoined as requested.
    Rejoin(Str, Str),
    /// A classic member of a consumer group has joined but has not sent SyncGroup.
    Resync(Str, Str),
    /// The join phase of a classic group ends.
    Join(Str),
    /// The sync phase of a classic group ends.
    Sync(Str),
    /// The session of a member of a share group expires.
    ShareMember(Str, Str),
    /// A share group checks whether its share state needs another change.
    ShareState(Str),
    Streams(Str, StreamsDeadline),
    /// Offsets may have expired.
    Expiry,
}

impl Deadline {
    /// Whether it removes members, or ends a wait during which they cannot be removed.
    pub(crate) fn ends_sessions(&self) -> bool {
        use Deadline::{Join, Member, ShareMember, Streams, Sync};
        matches!(
            self,
            Member(..) | Join(_) | Sync(_) | ShareMember(..) | Streams(_, StreamsDeadline::Session(_))
        )
    }
}

/// Whether the members of all groups belong to the other cluster of a pair.
pub(crate) fn have_members_moved(image: &Image) -> bool {
    image.configs.pair().is_some_and(|pair| !pair.phase.is_primary())
}

/// The time-outs of a streams group. The field is a member id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StreamsDeadline {
    /// The session may have expired.
    Session(Str),
    /// The member has not given up its tasks within its rebalance time-out.
    Revocation(Str),
    /// The first assignment is due.
    InitialDelay,
}

/// The state outside its group that one operation may use.
pub(crate) struct Turn<'a> {
    pub(crate) now: Moment,
    pub(crate) config: &'a GroupConfig,
    /// The cluster's metadata now.
    pub(crate) image: &'a Arc<Image>,
    pub(crate) timers: &'a mut Timers<Deadline>,
    pub(crate) effects: &'a mut Effects,
}
