//! A follower's requests to its leader: Fetch, and ListOffsets when a fetch offset is out of range.

use std::time::Duration;

use protocol::ErrorCode;
use protocol::config::Configs;
use protocol::ids::{Offset, PartitionId};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic, ReplicaState};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{FetchRequest, FetchResponse, ListOffsetsRequest};
use wire::client::{CallError, Node};

use super::due::DueList;
use super::session::{FetchSession, FetchState, SessionUpdate};
use super::{FetcherContext, FollowedPartition};
use crate::partition::Position;

/// The special timestamps of ListOffsets.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
pub(super) const EARLIEST_LOCAL: i64 = -4;

/// A partition in a request.
pub(super) struct FetchItem {
    pub(super) followed: FollowedPartition,
    pub(super) position: Position,
}

impl FetchItem {
    fn id(&self) -> PartitionId {
        self.followed.partition.id
    }

    fn wanted(&self) -> (PartitionId, FetchState) {
        let FetchItem { followed, position } = self;
        let wanted = FetchState {
            leader_epoch: followed.leader_epoch,
            offset: position.offset.0,
            last_epoch: position.last_epoch,
            log_start: position.log_start.0,
            awaits_commits: position.high_watermark.is_some(),
        };
        (self.id(), wanted)
    }
}

/// Why a fetch returned no usable response.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoResponse {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the leader returned {0}")]
    Refused(ErrorCode),
    #[error("the leader's response is invalid")]
    Malformed,
    /// The next full fetch creates a new session.
    #[error("the leader has lost the session: {0}")]
    SessionLost(ErrorCode),
    /// The next full fetch overlaps with no other, and gets the same report.
    #[error("a fetch that overlaps with another reports an error or a diverging log")]
    Overlapping,
}

/// The settings of a fetch.
#[derive(Clone, Copy)]
pub(super) struct FetchLimits {
    pub(super) wait: Duration,
    /// The time allowed for a response, in addition to `wait`.
    pub(super) call_timeout: Duration,
    min_bytes: i32,
    pub(super) max_bytes: i32,
    pub(super) partition_max_bytes: i32,
    pub(super) in_flight_max: u32,
}

impl FetchLimits {
    pub(super) fn new(server: &Configs) -> FetchLimits {
        let millis = |name| Duration::from_millis(u64::from(server.int(name).unsigned_abs()));
        let min_bytes = server.int("replica.fetch.min.bytes");
        // An overlapping fetch would restart the wait for these bytes.
        let in_flight_max = if min_bytes > 1 { 1 } else { server.int("weir.replica.fetch.max.in.flight") };
        FetchLimits {
            wait: millis("replica.fetch.wait.max.ms"),
            call_timeout: millis("replica.socket.timeout.ms"),
            min_bytes,
            max_bytes: server.int("replica.fetch.response.max.bytes"),
            partition_max_bytes: server.int("replica.fetch.max.bytes"),
            in_flight_max: in_flight_max.unsigned_abs().max(1),
        }
    }

    pub(super) fn waiting_at_most(self, limit: Duration) -> FetchLimits {
        FetchLimits { wait: self.wait.min(limit), ..self }
    }
}

/// The next request of a session, for the partitions of a list.
pub(super) fn next_request(
    context: &FetcherContext,
    session: &mut FetchSession,
    due: &DueList,
    limits: FetchLimits,
) -> FetchRequest {
    let items = &due.items;
    let update = match &due.changed {
        Some(changed) if session.is_open() => {
            session.next_changed(changed.iter().map(|index| (*index, items[*index].wanted())))
        }
        _ => session.next(&items.iter().map(FetchItem::wanted).collect::<Vec<_>>()),
    };
    request(context, items, update, limits)
}

fn request(
    context: &FetcherContext,
    items: &[FetchItem],
    update: SessionUpdate,
    limits: FetchLimits,
) -> FetchRequest {
    let FetchLimits { wait, min_bytes, max_bytes, partition_max_bytes, .. } = limits;
    let mut topics: Vec<FetchTopic> = Vec::new();
    for place in update.named {
        let (id, wanted) = items[place].wanted();
        let partition = FetchPartition {
            partition: id.partition,
            current_leader_epoch: wanted.leader_epoch,
            fetch_offset: wanted.offset,
            last_fetched_epoch: wanted.last_epoch,
            log_start_offset: wanted.log_start,
            high_watermark: items[place].position.high_watermark.map_or(i64::MAX, |offset| offset.0),
            partition_max_bytes,
            ..Default::default()
        };
        match topics.last_mut().filter(|topic| topic.topic_id == id.topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(FetchTopic {
                topic_id: id.topic_id,
                partitions: vec![partition],
                ..Default::default()
            }),
        }
    }
    let forgotten = update.forgotten.into_iter().map(|(topic_id, partitions)| ForgottenTopic {
        topic_id,
        partitions,
        ..Default::default()
    });
    let (replica_id, replica_epoch) = context.link.registration();
    FetchRequest {
        max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes,
        max_bytes,
        session_id: update.session_id,
        session_epoch: update.session_epoch,
        topics,
        forgotten_topics_data: forgotten.collect(),
        replica_state: ReplicaState { replica_id, replica_epoch, ..Default::default() },
        ..Default::default()
    }
}

/// The partitions of a response, each with its index in `items`.
pub(super) fn match_responses(items: &[FetchItem], response: FetchResponse) -> Vec<(usize, PartitionData)> {
    let mut found = Vec::with_capacity(response.responses.iter().map(|topic| topic.partitions.len()).sum());
    for topic in response.responses {
        for data in topic.partitions {
            let id = PartitionId { topic_id: topic.topic_id, partition: data.partition_index };
            // Ignore partitions that were not requested.
            if let Ok(at) = items.binary_search_by_key(&id, FetchItem::id) {
                found.push((at, data));
            }
        }
    }
    found
}

/// Requests the earliest or latest offset of the leader's log.
pub(super) async fn offset(
    context: &FetcherContext,
    node: &Node,
    followed: &FollowedPartition,
    timestamp: i64,
) -> Result<Offset, NoResponse> {
    let partition = ListOffsetsPartition {
        partition_index: followed.partition.id.partition,
        current_leader_epoch: followed.leader_epoch,
        timestamp,
        ..Default::default()
    };
    let topic = ListOffsetsTopic {
        name: followed.partition.topic.clone(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request =
        ListOffsetsRequest { replica_id: context.node_id, topics: vec![topic], ..Default::default() };
    let response = node.call(&request).await?;
    let reported =
        response.topics.first().and_then(|topic| topic.partitions.first()).ok_or(NoResponse::Malformed)?;
    match ErrorCode::from_code(reported.error_code) {
        ErrorCode::None if reported.offset >= 0 => Ok(Offset(reported.offset)),
        ErrorCode::None => Err(NoResponse::Malformed),
        error => Err(NoResponse::Refused(error)),
    }
}
