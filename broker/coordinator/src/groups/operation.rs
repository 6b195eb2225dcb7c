//! The operations of the group coordinator and the types of their responses.
//!
//! An operation uses Kafka's request and response if they concern a single group. Handlers split the other requests by
//! group and merge the responses.

use protocol::ids::PartitionId;
use protocol::messages::describe_groups_response::DescribedGroup;
use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::{
    ConsumerGroupHeartbeatResponse, HeartbeatRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse, consumer_group_describe_response,
};
use protocol::{ErrorCode, Str};

use crate::groups::offsets::{OffsetAndMetadata, TopicPartition};
use crate::groups::refusal::Refusal;
use crate::groups::request::{Commit, ConsumerHeartbeat, Fetch, Join};
use crate::groups::share::operation::ShareOperation;
use crate::groups::streams::StreamsOperation;
use crate::machine::Ticket;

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

/// The metric values of a group of any type.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupMeasure {
    pub id: Str,
    /// Kafka's names of the kind and of the state.
    pub kind: &'static str,
    pub state: &'static str,
    pub members: usize,
    /// The number of group epochs since the last measurement.
    pub rebalances: u64,
    pub offsets: Vec<MeasuredOffset>,
    /// What the log showed when this coordinator loaded it.
    pub replayed_gaps: CommitGaps,
    /// The partitions that members have, and for which no offset is committed.
    pub uncommitted: Vec<TopicPartition>,
    /// The partitions whose offsets the share coordinator stores.
    pub share_partitions: Vec<PartitionId>,
}

/// The last two long times between the commits of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CommitGaps {
    last_commit_ms: Option<i64>,
    /// Each has its length and its end. The older one is first, and a missing one is 0.
    pub long_ms: [(i64, i64); 2],
}

impl CommitGaps {
    /// Every group may pause for longer than this.
    pub const LONG_MS_MIN: i64 = 30_000;

    /// Before `complete_since_ms`, compaction may have removed commits.
    pub(crate) fn note(&mut self, commit_ms: i64, complete_since_ms: i64) {
        let last = self.last_commit_ms.replace(commit_ms).filter(|last| *last >= complete_since_ms);
        let gap_ms = last.map_or(0, |last| commit_ms.saturating_sub(last));
        if (Self::LONG_MS_MIN..i64::from(i32::MAX)).contains(&gap_ms) && commit_ms > 0 {
            self.long_ms = [self.long_ms[1], (gap_ms, commit_ms)];
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct MeasuredOffset {
    pub partition: TopicPartition,
    pub offset: i64,
    pub committed_ms: i64,
    /// False if the group has members, and none of them subscribes to the topic.
    pub may_be_read: bool,
}

/// One page of the groups of a shard.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MeasuredPage {
    pub groups: Vec<GroupMeasure>,
    /// More groups follow this page.
    pub has_more: bool,
}

#[test]
fn the_commits_that_compaction_has_left_give_no_gaps() {
    let gaps = |complete_since_ms| {
        let mut gaps = CommitGaps::default();
        [100_000, 200_000, 200_005, 400_005]
            .into_iter()
            .for_each(|at_ms| gaps.note(at_ms, complete_since_ms));
        gaps.long_ms
    };
    assert_eq!(gaps(0), [(100_000, 200_000), (200_000, 400_005)]);
    assert_eq!(gaps(200_000), [(0, 0), (200_000, 400_005)]);
}
