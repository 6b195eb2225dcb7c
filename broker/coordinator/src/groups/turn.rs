//! The context in which a group handles one operation, and the deadlines that it can set.

use std::sync::Arc;

use metadata::Image;
use protocol::Str;

use crate::groups::config::GroupConfig;
use crate::groups::share::operation::ShareStateChange;
use crate::groups::streams::StreamsDeadline;
use crate::machine::{self, Moment};
use crate::timers::Timers;

pub(crate) type Effects = machine::Effects<ShareStateChange>;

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

/// The state outside its group that one operation may use.
pub(crate) struct Turn<'a> {
    pub(crate) now: Moment,
    pub(crate) config: &'a GroupConfig,
    /// The cluster's metadata now.
    pub(crate) image: &'a Arc<Image>,
    pub(crate) timers: &'a mut Timers<Deadline>,
    pub(crate) effects: &'a mut Effects,
}
