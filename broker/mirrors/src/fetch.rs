//! Sends consumer Fetch requests to a source broker, in the newest version that it supports.

use std::collections::BTreeMap;

use host::Instant;
use protocol::batch::batches;
use protocol::ids::{Offset, PartitionId};
use protocol::messages::fetch_request::{FetchPartition, ForgottenTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{ApiKey, CollectMap, ErrorCode, Str, Uuid, bounds};
use replica::fetch_sessions::INITIAL_EPOCH;
use replica::replication::replica_fetchers::FollowedPartition;
use replica::replication::replica_fetchers::session::{FetchSession, FetchState};
use wire::client::{CallError, ClusterError, FetchOptions, Node, fetch_request};

use super::rate_limit::response_bytes_max;
use super::replaced_records::ComparedCopies;
use super::source::to_message;
use crate::local_copy::MirrorPosition;

/// The first Fetch version with the last fetched epoch and the diverging epoch (KIP-595).
const DIVERGENCE_FROM: i16 = 12;
/// From this version on topics have ids and no names (KIP-516).
const TOPIC_IDS_FROM: i16 = 13;

/// The connection to a source broker, and its fetch session.
pub(super) struct SourceLink {
    pub(super) node: Node,
    pub(super) session: FetchSession,
    pub(super) compared: ComparedCopies,
    /// The source name and id of each requested topic, by local topic id. Needed to list forgotten topics.
    names: BTreeMap<Uuid, (Str, Uuid)>,
    /// The largest first batch of a partition in the last full response.
    batch_bytes: u64,
}

impl SourceLink {
    pub(super) fn new(node: Node) -> SourceLink {
        SourceLink {
            node,
            session: FetchSession::default(),
            compared: ComparedCopies::new(),
            names: BTreeMap::new(),
            batch_bytes: 0,
        }
    }

    fn record_response(&mut self, session_epoch: i32, response: &FetchResponse, max_bytes: i32) {
        let all = response.responses.iter().flat_map(|topic| &topic.partitions);
        let records = all.filter_map(|data| data.records.clone()?.to_bytes());
        // The source may have omitted records of other partitions.
        let is_full = records.clone().map(|it| it.len()).sum::<usize>() >= max_bytes as usize / 2;
        self.session.record_response(session_epoch, response, is_full);
        if is_full {
            let first_batches = records.filter_map(|it| batches(it).next()?.ok());
            self.batch_bytes = first_batches.map(|it| it.header.size_bytes() as u64).max().unwrap_or(0);
        }
    }

    fn name_forgotten(&self, forgotten: impl IntoIterator<Item = (Uuid, Vec<i32>)>) -> Vec<ForgottenTopic> {
        let named = |(id, partitions)| {
            let (topic, topic_id) = self.names.get(&id)?;
            Some(ForgottenTopic {
                topic: topic.clone(),
                topic_id: *topic_id,
                partitions,
                ..Default::default()
            })
        };
        forgotten.into_iter().filter_map(named).collect()
    }
}

/// A copy in a request.
#[derive(Clone)]
pub(super) struct CopyItem {
    pub(super) followed: FollowedPartition,
    pub(super) position: MirrorPosition,
    /// The local log end offset. After a gap, the fetch position is greater.
    pub(super) log_end: Offset,
    /// The topic id at the source; zero if it has none.
    pub(super) source_id: Uuid,
    /// The response describes the source at this time or later.
    pub(super) requested_at: Instant,
    /// Under a rate limit, the copy has had a backlog and no records since this time.
    pub(super) backlog_since: Option<Instant>,
}

impl CopyItem {
    pub(super) fn id(&self) -> PartitionId {
        self.followed.partition.id
    }

    /// The key that identifies this partition in a response of the given version.
    fn called(&self, version: i16) -> (Uuid, Str, i32) {
        let index = self.id().partition;
        match version >= TOPIC_IDS_FROM {
            true => (self.source_id, Str::default(), index),
            false => (Uuid::ZERO, self.followed.partition.topic.clone(), index),
        }
    }
}

/// Why a fetch returned no usable response.
#[derive(Debug, thiserror::Error)]
pub(super) enum SourceFailure {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the source returned {0}")]
    Refused(ErrorCode),
    /// The next full fetch creates a new session.
    #[error("the source has lost the session: {0}")]
    SessionLost(ErrorCode),
}

impl SourceFailure {
    pub(super) fn into_message(self) -> String {
        match self {
            SourceFailure::Call(error) => to_message(&ClusterError::Call(error)),
            error => error.to_string(),
        }
    }
}

/// Fetches the given partitions, which are sorted by id.
///
/// Cancellation is safe: the next request starts a new session.
pub(super) async fn fetch(
    line: &mut SourceLink,
    items: &[CopyItem],
    bytes_per_second_max: Option<u64>,
) -> Result<Vec<(CopyItem, PartitionData)>, SourceFailure> {
    let max_bytes = response_bytes_max(bytes_per_second_max, line.batch_bytes);
    let connection = line.node.session().await?;
    line.compared.follow(&connection);
    let version = connection.version(ApiKey::Fetch)?;
    let wanted = items.iter().map(|one| {
        // After a gap, the epoch of the last record does not apply to the fetch offset.
        let is_joined = one.position.offset == one.log_end;
        let last_epoch = if version >= DIVERGENCE_FROM && is_joined { one.position.last_epoch } else { -1 };
        let offset = one.position.offset.0;
        (one.id(), FetchState { leader_epoch: -1, offset, last_epoch, log_start: -1, awaits_commits: false })
    });
    let wanted: Vec<_> = wanted.collect();
    let mut saying = line.session.next(&wanted);
    // The source fills its response in this order, so the copy that has waited longest comes first.
    saying.named.sort_by_key(|place| items[*place].backlog_since.unwrap_or(items[*place].requested_at));
    let session_epoch = saying.session_epoch;
    for one in items {
        line.names.insert(one.id().topic_id, (one.followed.partition.topic.clone(), one.source_id));
    }
    let partitions = saying.named.into_iter().map(|place| {
        let (one, (id, wanted)) = (&items[place], wanted[place]);
        let partition = FetchPartition {
            partition: id.partition,
            fetch_offset: wanted.offset,
            last_fetched_epoch: wanted.last_epoch,
            partition_max_bytes: bounds::MIRROR_PARTITION_FETCH_BYTES_MAX,
            ..Default::default()
        };
        (&one.followed.partition.topic, one.source_id, partition)
    });
    let options = FetchOptions { max_wait: bounds::MIRROR_FETCH_WAIT, max_bytes, ..FetchOptions::default() };
    let request = FetchRequest {
        session_id: saying.session_id,
        session_epoch,
        forgotten_topics_data: line.name_forgotten(saying.forgotten),
        ..fetch_request(partitions, options)
    };
    let response =
        connection.call_within(bounds::MIRROR_FETCH_WAIT + bounds::CLIENT_REQUEST_TIMEOUT, &request).await?;
    line.record_response(session_epoch, &response, max_bytes);
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => Ok(match_responses(items, version, response)),
        error @ (ErrorCode::FetchSessionIdNotFound
        | ErrorCode::InvalidFetchSessionEpoch
        | ErrorCode::FetchSessionTopicIdError)
            if session_epoch != INITIAL_EPOCH =>
        {
            Err(SourceFailure::SessionLost(error))
        }
        error => Err(SourceFailure::Refused(error)),
    }
}

fn match_responses(
    items: &[CopyItem],
    version: i16,
    response: FetchResponse,
) -> Vec<(CopyItem, PartitionData)> {
    let by_name: BTreeMap<_, &CopyItem> = items.iter().map(|one| (one.called(version), one)).collect_map();
    let mut found = Vec::new();
    for topic in response.responses {
        for data in topic.partitions {
            // Ignore partitions that were not requested.
            if let Some(one) = by_name.get(&(topic.topic_id, topic.topic.clone(), data.partition_index)) {
                found.push((CopyItem::clone(one), data));
            }
        }
    }
    found
}
