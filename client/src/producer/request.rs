//! One Produce request: finishes its batches, sends them to the leader, and reads the result of each.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::batch::{Batch, NO_SEQUENCE, TimestampType};
use protocol::ids::{Offset, ProducerId};
use protocol::messages::produce_request::PartitionProduceData;
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::messages::{ApiVersionsRequest, ProduceRequest, ProduceResponse};
use protocol::{ApiKey, CollectMap, Str, Uuid};
use wire::client::{CallError, ClusterError, Leader, Node};

use super::partition::{Attempt, AttemptId, Content, Identity};
use super::state::PartitionId;
use super::ticket::BatchResult;
use super::{Acks, Shared};

/// From version 12 on, a Produce request selects the second version of transactions.
const TRANSACTIONAL_VERSION_MAX: i16 = 11;

pub(super) struct Request {
    node: Node,
    broker_id: i32,
    pub(super) entries: Vec<Entry>,
    pub(super) size_bytes: usize,
}

pub(super) struct Entry {
    pub(super) id: PartitionId,
    pub(super) topic: Str,
    pub(super) topic_id: Uuid,
    pub(super) index: i32,
    pub(super) attempt: Attempt,
}

pub(super) struct Response {
    pub(super) broker_id: i32,
    /// None if the request got no response.
    pub(super) throttle: Option<Duration>,
    pub(super) results: Vec<(PartitionId, AttemptId, Batch, BatchResult)>,
}

impl Request {
    pub(super) fn new(leader: &Leader) -> Request {
        Request { node: leader.node.clone(), broker_id: leader.broker_id, entries: Vec::new(), size_bytes: 0 }
    }

    pub(super) async fn send(self, shared: &Shared) -> Response {
        let transactional_id = shared.options.transaction.as_ref().map(|it| it.transactional_id.clone());
        let mut topics = BTreeMap::new();
        let mut sent = Vec::with_capacity(self.entries.len());
        for Entry { id, topic, topic_id, index, attempt } in self.entries {
            let batch = finish(attempt.content, attempt.identity, transactional_id.is_some());
            let (_, _, partitions) =
                topics.entry(topic.clone()).or_insert_with(|| (topic.clone(), topic_id, Vec::new()));
            partitions.push(PartitionProduceData::new(index, &batch));
            sent.push((id, attempt.id, batch, (topic, index)));
        }
        // A leader that is cut off holds a request for this long, so a long limit must leave time for a retry.
        let timeout =
            shared.cluster.options().node.request_timeout.min(protocol::bounds::CLIENT_REQUEST_TIMEOUT);
        let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        let mut request = ProduceRequest::new(shared.options.acks as i16, timeout_ms, topics.into_values());
        request.transactional_id = transactional_id;
        let response = call(&self.node, &request).await;
        let received = response.as_ref().ok().and_then(Option::as_ref);
        let by_partition = received.map(|response| by_partition(&request, response)).unwrap_or_default();
        let result_of = |key: &(Str, i32)| -> BatchResult {
            if response.as_ref().map_err(Clone::clone)?.is_none() {
                return Ok(None);
            }
            let found = by_partition.get(key);
            let found = found.ok_or_else(|| ClusterError::Incomplete(self.node.name().to_owned()))?;
            let name = || format!("{}-{}", key.0, key.1);
            ClusterError::check(name, found.error_code, found.error_message.as_ref())?;
            Ok(Some(found.base_offset))
        };
        let results = sent.into_iter().map(|(id, attempt, batch, key)| (id, attempt, batch, result_of(&key)));
        let throttle_ms = received.map_or(0, |response| response.throttle_time_ms.max(0) as u64);
        let throttle = response.is_ok().then_some(Duration::from_millis(throttle_ms));
        Response { broker_id: self.broker_id, throttle, results: results.collect() }
    }
}

/// Returns None with acks=0.
async fn call(node: &Node, request: &ProduceRequest) -> Result<Option<ProduceResponse>, CallError> {
    let session = node.session().await?;
    if request.acks == Acks::None as i16 {
        session.connection().send_one_way(session.version(ApiKey::Produce)?, request)?;
        // The response to a later request shows that the batch has left this process, so the memory budget holds. A
        // broker reports a failed write by closing the connection, which acks=0 ignores.
        drop(session.call_up_to(0, &ApiVersionsRequest::default()).await);
        return Ok(None);
    }
    let version_max = if request.transactional_id.is_some() { TRANSACTIONAL_VERSION_MAX } else { i16::MAX };
    session.call_up_to(version_max, request).await.map(Some)
}

/// Depending on its version, a response has the names or the ids of the topics.
fn by_partition<'a>(
    request: &ProduceRequest,
    response: &'a ProduceResponse,
) -> BTreeMap<(Str, i32), &'a PartitionProduceResponse> {
    let names: BTreeMap<Uuid, &Str> = request.topic_data.iter().map(|t| (t.topic_id, &t.name)).collect_map();
    let mut found = BTreeMap::new();
    for topic in &response.responses {
        let name =
            if topic.name.is_empty() { names.get(&topic.topic_id).copied() } else { Some(&topic.name) };
        let Some(name) = name else { continue };
        found.extend(topic.partition_responses.iter().map(|p| ((name.clone(), p.index), p)));
    }
    found
}

/// Compresses the batch if necessary, and sets the header fields that belong to the producer.
fn finish(content: Content, identity: Option<(Identity, i32)>, is_transactional: bool) -> Batch {
    let mut batch = match content {
        Content::Records(builder) => builder.finish(),
        Content::Finished(batch) => batch,
    };
    let (identity, base_sequence) =
        identity.unwrap_or((Identity { id: ProducerId::NONE, epoch: -1 }, NO_SEQUENCE));
    let header = &mut batch.header;
    header.base_offset = Offset::ZERO;
    // The broker sets the timestamp type.
    header.attributes =
        header.attributes.with_timestamp_type(TimestampType::CreateTime).with_transactional(is_transactional);
    header.producer_id = identity.id;
    header.producer_epoch = identity.epoch;
    header.base_sequence = base_sequence;
    header.set_payload(&batch.payload);
    batch
}
