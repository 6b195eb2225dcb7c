//! The operations on share groups and the types of their responses.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ids::PartitionId;
use protocol::messages::share_group_describe_response::DescribedGroup;
use protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use protocol::{ErrorCode, Str, Uuid};

use crate::groups::refusal::Refusal;
use crate::groups::turn::{ShareStateChange, StartOffsets};
use crate::machine::Ticket;

/// A ShareGroupHeartbeat request with its context.
#[derive(Clone, Debug)]
pub struct ShareHeartbeat {
    pub request: ShareGroupHeartbeatRequest,
    pub client_id: Str,
    /// `/` and the address, as Kafka writes it.
    pub client_host: Str,
}

/// The partitions whose share state could not be changed.
pub type PartitionErrors = BTreeMap<PartitionId, ErrorCode>;
/// The result of a deletion for each topic that had share state.
pub type DeletedTopics = BTreeMap<Uuid, ErrorCode>;

/// An operation on a share group. The first field is the group id, unless the request contains it.
#[derive(Debug)]
pub enum ShareOperation {
    Heartbeat(ShareHeartbeat, Ticket<Result<ShareGroupHeartbeatResponse, Refusal>>),
    Describe(Str, Ticket<Result<DescribedGroup, Refusal>>),
    /// The partitions that have share state. A missing group has none.
    Partitions(Str, Ticket<Vec<PartitionId>>),
    /// Creates the group if necessary.
    AlterOffsets(Str, StartOffsets, Ticket<Result<PartitionErrors, Refusal>>),
    DeleteOffsets(Str, BTreeSet<Uuid>, Ticket<Result<DeletedTopics, Refusal>>),
    /// The outcome of an action.
    StateChanged(ShareStateChange, PartitionErrors, Ticket<()>),
}
