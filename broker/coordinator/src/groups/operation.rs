//! The operations of the group coordinator and the types of their responses.
//!
//! An operation uses Kafka's request and response if they concern a single group. Handlers split the other requests by
//! group and merge the responses.

use bytes::Bytes;
use protocol::messages::describe_groups_response::DescribedGroup;
use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, OffsetCommitValue, SyncGroupRequest,
    SyncGroupResponse, consumer_group_describe_response,
};
use protocol::{ErrorCode, Str, Uuid};

use crate::groups::consumer::ClientRights;
use crate::groups::offsets::{OffsetAndMetadata, TopicPartition};
use crate::groups::refusal::Refusal;
use crate::groups::shard::MeasuredPage;
use crate::groups::share::operation::ShareOperation;
use crate::groups::streams::StreamsOperation;
use crate::machine::Ticket;

/// A JoinGroup request with its context.
#[derive(Clone, Debug)]
pub struct Join {
    pub request: JoinGroupRequest,
    pub version: i16,
    pub client_id: Str,
    /// `/` and the address, as Kafka writes it.
    pub client_host: Str,
    /// The random part of a new member id.
    pub unique: Uuid,
}

/// A ConsumerGroupHeartbeat request with its context.
#[derive(Clone, Debug)]
pub struct ConsumerHeartbeat {
    pub request: ConsumerGroupHeartbeatRequest,
    pub version: i16,
    pub client_id: Str,
    /// `/` and the address, as Kafka writes it.
    pub client_host: Str,
    /// The id for a new member that uses version 0.
    pub unique: Uuid,
    /// None if the cluster has no authorizer, so that all topics are visible.
    pub rights: Option<ClientRights>,
}

/// OffsetCommit or TxnOffsetCommit of one group.
#[derive(Clone, Debug)]
pub struct Commit {
    pub version: i16,
    pub group: Str,
    pub member_id: Str,
    pub instance_id: Option<Str>,
    /// The generation or member epoch; negative if the client is not a member.
    pub generation: i32,
    pub offsets: Vec<(TopicPartition, OffsetCommitValue)>,
}

impl Commit {
    pub(crate) fn names_member(&self) -> bool {
        self.generation >= 0 || !self.member_id.is_empty() || self.instance_id.is_some()
    }
}

/// OffsetFetch of one group.
#[derive(Clone, Debug)]
pub struct Fetch {
    pub group: Str,
    /// The member id and epoch, if a member of a consumer group sends the request.
    pub member: Option<(Str, i32)>,
    /// None requests all committed offsets.
    pub partitions: Option<Vec<TopicPartition>>,
    pub require_stable: bool,
}

/// An operation with the ticket for its response. Lists of error codes have the order of the request's partitions.
#[derive(Debug)]
pub enum GroupOperation {
    Join(Join, Ticket<JoinGroupResponse>),
    Sync(SyncGroupRequest, Ticket<SyncGroupResponse>),
    Heartbeat(HeartbeatRequest, Ticket<ErrorCode>),
    /// In the form of version 3 and later: a list of members.
    Leave(LeaveGroupRequest, Ticket<LeaveGroupResponse>),
    ConsumerHeartbeat(ConsumerHeartbeat, Ticket<Result<ConsumerGroupHeartbeatResponse, Refusal>>),
    ConsumerDescribe(Str, Ticket<consumer_group_describe_response::DescribedGroup>),
    Share(ShareOperation),
    Streams(StreamsOperation),
    Commit(Commit, Ticket<Result<Vec<ErrorCode>, ErrorCode>>),
    /// The caller must have the entries written as a transactional batch of this producer.
    CommitInTransaction {
        commit: Commit,
        producer_id: i64,
        ticket: Ticket<Result<Vec<ErrorCode>, ErrorCode>>,
    },
    Fetch(Fetch, Ticket<Result<Vec<FetchedOffset>, ErrorCode>>),
    DeleteOffsets {
        group: Str,
        partitions: Vec<TopicPartition>,
        ticket: Ticket<Result<Vec<ErrorCode>, ErrorCode>>,
    },
    Describe(Str, Ticket<DescribedGroup>),
    List {
        states: Vec<Str>,
        types: Vec<Str>,
        ticket: Ticket<Vec<ListedGroup>>,
    },
    DeleteGroup(Str, Ticket<ErrorCode>),
    Presence(Str, Ticket<Presence>),
    /// A page of groups, for metrics.
    Measure {
        after: Option<Str>,
        offsets_max: usize,
        ticket: Ticket<MeasuredPage>,
    },
    /// Deletes the offsets of topics that were deleted from the cluster.
    TopicsDeleted(Vec<Str>, Ticket<()>),
}

/// The members that a group has, or had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The group has never had members, but may have offsets.
    None,
    Former,
    Members,
}

/// The committed offset of a requested partition, or its error.
#[derive(Clone, Debug, PartialEq)]
pub struct FetchedOffset {
    pub partition: TopicPartition,
    pub committed: Result<Option<OffsetAndMetadata>, ErrorCode>,
}

/// Copies the bytes, so that the state does not keep the frame of a request in memory.
pub(crate) fn detached(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
