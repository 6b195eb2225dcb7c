//! Produce (key 0): appends record batches to the partitions that this broker leads.
//!
//! The ordered part of the request ends with the last append. Flushes and the wait for commits (acks=all) follow it, so
//! the requests of one connection can share a flush. A batch is validated outside the disk job. It is not copied: the
//! log writes a slice of the frame. For replication through the bucket, `entry` queues the batch and `carried` appends it.

mod carried;
mod entry;
mod flushes;
mod paired;
mod validation;
mod verification;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use host::Instant;
use metadata::Image;
use protocol::batch::{self, BatchHeader};
use protocol::ids::PartitionId;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use protocol::messages::{ProduceRequest, ProduceResponse};
use protocol::{ErrorCode, Str, Uuid};
use security::Rate;
use wire::{BoxFuture, Context, Operation, Reply, Resource};

pub use self::carried::appender;
pub(super) use self::carried::serve_entry;
use self::flushes::{FLUSH_ENDED, start_flushes, wait_for_flushes};
use self::verification::{Refusal, Target};
use crate::broker::Broker;
use crate::clients::{steering, zones};
use crate::errors::Coded;
use crate::metrics::Held;
use crate::partition::waiters::Commit;
use crate::partition::{AppendError, AppendRequest, CommitWait, Partition, RequiredFlush};
use crate::settings::topic_settings::TopicSettings;
use crate::settings::write_policy::{CopyEnd, WriteConditions, WriteRefusal};

/// The valid values: all in-sync replicas (-1), none (0), the leader (1).
const ACKS: std::ops::RangeInclusive<i16> = -1..=1;
/// KIP-516.
const NAMES_TOPICS_BY_ID_FROM: i16 = 13;

/// The positions of a topic and of its partition in the response.
type ResponseIndex = (usize, usize);

/// What the response of a request waits for.
#[derive(Default)]
struct Waiting {
    flushes: Vec<(ResponseIndex, RequiredFlush)>,
    commits: Vec<PendingCommit>,
    has_queued: bool,
}

impl Waiting {
    fn add_commit(
        &mut self,
        at: ResponseIndex,
        commit: CommitWait,
        of: &Arc<Partition>,
        settings: Arc<TopicSettings>,
    ) {
        if !matches!(commit, CommitWait::Ready(Commit::Reached)) || of.lacks_replicas(&settings) {
            self.commits.push(PendingCommit::new(at, commit, of, settings));
        }
    }
}

/// An append that is not committed yet, and its position in the response.
struct PendingCommit {
    topic: usize,
    partition: usize,
    /// For a batch that is queued, or forwarded to a mirror's source: its response, and the local commit to wait for.
    source: Option<BoxFuture<'static, (PartitionProduceResponse, CommitWait)>>,
    commit: CommitWait,
    requires_min_isr: bool,
    of: Arc<Partition>,
    settings: Arc<TopicSettings>,
}

impl PendingCommit {
    fn new(
        at: ResponseIndex,
        commit: CommitWait,
        of: &Arc<Partition>,
        settings: Arc<TopicSettings>,
    ) -> PendingCommit {
        PendingCommit {
            topic: at.0,
            partition: at.1,
            source: None,
            commit,
            requires_min_isr: true,
            of: Arc::clone(of),
            settings,
        }
    }
}

pub async fn handle(broker: Arc<Broker>, cx: Context, mut request: ProduceRequest) -> Reply<ProduceResponse> {
    let acks = request.acks;
    merge_duplicates(&mut request);
    let image = broker.metadata.current();
    let (timeout_ms, received) = (request.timeout_ms, OnceLock::new());
    let is_stopped = paired::is_stopped(&broker, &cx);
    let produce = Produce { broker: &broker, cx: &cx, is_stopped, image: &image, acks, timeout_ms, received };
    let refusal = refuse_all(&cx, &request);
    if refusal.is_none() && produce.has_null_records(&request) {
        // Kafka never responds to such a request, so the client would wait for its time-out.
        return Reply::Close("a produce request has null records");
    }
    let mut verified = match &request.transactional_id {
        // The box keeps the future of other requests small.
        Some(id) if refusal.is_none() => Box::pin(produce.verify(id, &request)).await.into_iter(),
        _ => Vec::new().into_iter(),
    };
    let mut response = ProduceResponse::default();
    response.responses.reserve_exact(request.topic_data.len());
    let mut waiting = Waiting::default();
    for topic in written_topics(&request) {
        let at = response.responses.len();
        let mut partitions = Vec::with_capacity(topic.partition_data.len());
        for data in &topic.partition_data {
            let found = match refusal {
                Some(error) => Err((error, None)),
                None => verified.next().unwrap_or_else(|| produce.target(topic, data.index)),
            };
            let target = match found {
                Ok(target) => target,
                Err(refusal) => {
                    partitions.push(explained(data.index, refusal));
                    continue;
                }
            };
            target.partition.metrics.produce_requests.inc();
            let reply = produce.append(&target, data, &mut waiting, (at, partitions.len())).await;
            if reply.error_code != ErrorCode::None.code() {
                target.partition.metrics.failed_produce_requests.inc();
            }
            partitions.push(reply);
        }
        response.responses.push(topic_response(topic, partitions));
    }
    if image.configs.pair().is_some() {
        Box::pin(produce.finish_in_pair(&request, &mut response)).await;
    }
    response.throttle_time_ms = charge(&broker, &cx, &image, &request).as_millis() as i32;
    let Waiting { flushes, commits, has_queued } = waiting;
    if has_queued {
        // A name would keep the whole frame in memory.
        response.responses.iter_mut().for_each(|topic| topic.name = topic.name.detached());
    }
    let flushing = (!flushes.is_empty()).then(|| start_flushes(&broker, flushes));
    if acks == 0 {
        let has_flushed = wait_for_flushes(&mut response, flushing).await;
        return if has_flushed { reply_to_acks_0(&response) } else { Reply::Close(FLUSH_ENDED) };
    }
    broker.add_current_leaders(&cx, &image, &mut response);
    if flushing.is_none() && commits.is_empty() {
        return Reply::Now(response);
    }
    Reply::later_reply(async move {
        if !wait_for_flushes(&mut response, flushing).await {
            return Reply::Close(FLUSH_ENDED);
        }
        wait_for_commits(&broker, &mut response, commits, u64::try_from(timeout_ms).unwrap_or(0)).await;
        Reply::Now(response)
    })
}

/// The topics that the response has, in its order.
fn written_topics(request: &ProduceRequest) -> impl Iterator<Item = &TopicProduceData> {
    request.topic_data.iter().filter(|topic| !topic.partition_data.is_empty())
}

/// Charges the whole request to the client's quota, and its batches to their topics. Returns the throttle time.
fn charge(broker: &Broker, cx: &Context, image: &Image, request: &ProduceRequest) -> Duration {
    if image.client_quotas.is_empty() {
        return Duration::ZERO;
    }
    let bytes = |topic: &TopicProduceData| {
        let records = topic.partition_data.iter().filter_map(|data| data.records.as_ref());
        records.map(protocol::Records::len).sum::<u64>()
    };
    let (quotas, limits, now) = (&broker.client_quotas, &image.client_quotas, broker.host.clock().now());
    let of_client = quotas.charge(limits, cx, now, Rate::ProducerBytes, cx.request_bytes.into());
    let topics = request.topic_data.iter().filter_map(|topic| {
        let found = broker.resolve(image, cx.version >= NAMES_TOPICS_BY_ID_FROM, &topic.name, topic.topic_id);
        Some((found.ok()?.name.clone(), bytes(topic)))
    });
    of_client.max(quotas.charge_topics(limits, cx, now, Rate::ProducerBytes, topics))
}

/// A request with acks=0 has no response. As in Kafka, the broker reports an error by closing the connection.
fn reply_to_acks_0(response: &ProduceResponse) -> Reply<ProduceResponse> {
    let mut responses = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    if responses.any(|reply| reply.error_code != ErrorCode::None.code()) {
        return Reply::Close("a produce request with acks=0 failed");
    }
    Reply::Nothing
}

/// Merges repeated topics and partitions at the position of their first occurrence. As in Kafka, only the last records
/// of a repeated partition are written.
fn merge_duplicates(request: &mut ProduceRequest) {
    if let [topic] = &request.topic_data[..]
        && topic.partition_data.is_sorted_by(|a, b| a.index < b.index)
    {
        return;
    }
    let mut all = Vec::new();
    for topic in &request.topic_data {
        all.extend(topic.partition_data.iter().map(|data| (topic.topic_id, &topic.name, data.index)));
    }
    all.sort_unstable();
    let is_next = |pair: &&[(Uuid, &Str, i32)]| (pair[0].0, pair[0].1) != (pair[1].0, pair[1].1);
    let topics = all.windows(2).filter(is_next).count() + usize::from(!all.is_empty());
    let named = request.topic_data.iter().filter(|topic| !topic.partition_data.is_empty()).count();
    if topics == named && all.windows(2).all(|pair| pair[0] != pair[1]) {
        return;
    }
    let mut places: BTreeMap<(Uuid, Str), usize> = BTreeMap::new();
    let mut first: BTreeMap<(usize, i32), usize> = BTreeMap::new();
    let mut merged: Vec<TopicProduceData> = Vec::with_capacity(topics);
    for mut topic in std::mem::take(&mut request.topic_data) {
        let partitions = std::mem::take(&mut topic.partition_data);
        let at = *places.entry((topic.topic_id, topic.name.clone())).or_insert(merged.len());
        if at == merged.len() {
            merged.push(topic);
        }
        for data in partitions {
            let known = &mut merged[at].partition_data;
            match first.entry((at, data.index)) {
                Entry::Occupied(place) => known[*place.get()] = data,
                Entry::Vacant(vacant) => {
                    vacant.insert(known.len());
                    known.push(data);
                }
            }
        }
    }
    request.topic_data = merged;
}

/// The error that rejects the whole request, if any.
fn refuse_all(cx: &Context, request: &ProduceRequest) -> Option<ErrorCode> {
    let has_transactional = || {
        let mut partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
        partitions.any(|data| records(data).is_some_and(|bytes| is_transactional(&bytes)))
    };
    let may_write = |id: &Str| cx.allowed(Operation::Write, Resource::transactional_id(id));
    let is_authorized = request.transactional_id.as_ref().is_some_and(may_write);
    (!is_authorized && has_transactional()).then_some(ErrorCode::TransactionalIdAuthorizationFailed)
}

fn records(data: &PartitionProduceData) -> Option<Bytes> {
    data.records.as_ref()?.to_bytes()
}

fn is_transactional(records: &[u8]) -> bool {
    BatchHeader::read(records).is_ok_and(|header| header.is_transactional())
}

/// Whether a batch for a copy may go to the source of its mirror.
fn may_forward(settings: &TopicSettings, data: &PartitionProduceData, records: &[u8]) -> bool {
    settings.writes.copy_end != CopyEnd::Returned && data.expected_offset == -1 && !is_transactional(records)
}

fn topic_response(
    topic: &TopicProduceData,
    partition_responses: Vec<PartitionProduceResponse>,
) -> TopicProduceResponse {
    TopicProduceResponse {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partition_responses,
        ..Default::default()
    }
}

fn accepted(index: i32, appended: &storage::Appended) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: ErrorCode::None.code(),
        base_offset: appended.first_offset.0,
        log_append_time_ms: appended.log_append_time_ms,
        log_start_offset: appended.log_start_offset.0,
        ..Default::default()
    }
}

fn refused(index: i32, error: ErrorCode) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: error.code(),
        base_offset: -1,
        log_append_time_ms: -1,
        log_start_offset: -1,
        ..Default::default()
    }
}

fn explained(index: i32, (error, error_message): Refusal) -> PartitionProduceResponse {
    PartitionProduceResponse { error_message, ..refused(index, error) }
}

/// The values that all appends of one request share.
struct Produce<'a> {
    broker: &'a Arc<Broker>,
    cx: &'a Context,
    image: &'a Image,
    /// The cluster is in a pair, and does not accept writes.
    is_stopped: bool,
    acks: i16,
    timeout_ms: i32,
    /// When schema validation began.
    received: OnceLock<Instant>,
}

impl Produce<'_> {
    /// Whether the request has null records for a partition that it could otherwise write to.
    fn has_null_records(&self, request: &ProduceRequest) -> bool {
        request.topic_data.iter().any(|topic| {
            let mut partitions = topic.partition_data.iter();
            partitions.any(|data| data.records.is_none() && self.partition(topic, data.index).is_ok())
        })
    }

    fn settings(&self, partition: &Partition) -> Arc<TopicSettings> {
        partition.settings(self.image, &self.broker.config.server, self.broker.config.node_id)
    }

    fn target(&self, topic: &TopicProduceData, index: i32) -> Result<Target, Refusal> {
        self.partition(topic, index).map(Target::new).map_err(|error| (error, None))
    }

    /// Authorizes the write and finds the local replica.
    fn partition(&self, topic: &TopicProduceData, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        let by_id = self.cx.version >= NAMES_TOPICS_BY_ID_FROM;
        let found = self.broker.resolve(self.image, by_id, &topic.name, topic.topic_id);
        // A client without write permission must not learn whether the topic exists.
        let name = if by_id { found.as_ref().ok().map(|topic| &topic.name) } else { Some(&topic.name) };
        if name.is_some_and(|name| !self.cx.allowed(Operation::Write, Resource::topic(name))) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        let topic = found?;
        // Only coordinators write to internal topics.
        if crate::cluster::topic_view::is_internal(&topic.name) {
            return Err(ErrorCode::InvalidTopicException);
        }
        let id = PartitionId { topic_id: topic.id, partition: index };
        match (self.broker.replicas.find(id), topic.partition(index)) {
            (Some(partition), Some(_))
                if self.is_stopped && self.settings(&partition).writes.phase.is_some() =>
            {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            (Some(partition), Some(_)) => Ok(partition),
            (None, Some(_)) => Err(ErrorCode::NotLeaderOrFollower),
            (_, None) => Err(ErrorCode::UnknownTopicOrPartition),
        }
    }

    async fn append(
        &self,
        target: &Target,
        data: &PartitionProduceData,
        waiting: &mut Waiting,
        at: ResponseIndex,
    ) -> PartitionProduceResponse {
        let (index, Target { partition, origin, .. }) = (data.index, target);
        let Some(records) = records(data) else { return refused(index, ErrorCode::InvalidRecord) };
        let (settings, bytes) = (self.settings(partition), records.len() as u64);
        zones::count_produced(&self.broker.config, self.image, self.cx, &partition.metrics, bytes);
        let route = self.route(target, &settings, &records);
        let space =
            route.is_none().then(|| self.broker.log_dirs.take_space(&partition.place().log_dir, bytes));
        if let Some(Err(why)) = space {
            return explained(index, (ErrorCode::KafkaStorageError, Some(why)));
        }
        let rules = settings.rules(self.cx.version, self.broker.host.clock().bounds());
        let mirror = settings.writes.mirror.as_ref().filter(|_| may_forward(&settings, data, &records));
        let forwarder = mirror.and_then(|mirror| self.broker.mirrors.producer(mirror));
        // The source validates a forwarded batch. The box keeps the future of other requests small.
        let validation = settings.validation.as_ref().filter(|_| forwarder.is_none());
        let checked = match self.validate_now(validation, &records, &rules) {
            Some(checked) => checked,
            None => match Box::pin(self.validate(partition, validation, &records, &rules)).await {
                Ok(checked) => checked,
                Err(refusal) => return explained(index, refusal),
            },
        };
        let (batch, origin) = match (checked, origin) {
            (Err(error), _) if is_reported_first(&error) => return invalid(index, partition, &error),
            (_, Err(refusal)) => return explained(index, refusal.clone()),
            _ if !ACKS.contains(&self.acks) => return refused(index, ErrorCode::InvalidRequiredAcks),
            (Err(error), _) => return invalid(index, partition, &error),
            (Ok(batch), Ok(origin)) => (batch, *origin),
        };
        if let Some(producer) = forwarder {
            let Ok(source) = producer.forward(partition, records, self.timeout_ms).await else {
                return refused(index, ErrorCode::NotLeaderOrFollower);
            };
            let pending = PendingCommit::new(at, CommitWait::Ready(Commit::Reached), partition, settings);
            waiting.commits.push(PendingCommit { source: Some(source), ..pending });
            return PartitionProduceResponse { index, ..Default::default() };
        }
        if let Some(route) = route {
            return Box::pin(self.enqueue(target, data, (batch, route), (waiting, at))).await;
        }
        let request = AppendRequest {
            batch,
            origin,
            settings: Arc::clone(&settings),
            now_ms: rules.now_ms,
            requires_min_isr: self.acks == -1,
            leader_epoch: None,
            conditions: WriteConditions::new(data.expected_offset, data.stream_shard),
            holders: None,
        };
        let (appended, leader_epoch, flush) = match partition.append_before_flush(request).await {
            Ok(appended) => appended,
            Err(error) => return failed(self.broker, partition, &error),
        };
        waiting.flushes.extend(flush.map(|flush| (at, flush)));
        if self.acks == -1 {
            let commit = partition.committed_for_producer(appended.last_offset, leader_epoch);
            waiting.add_commit(at, commit, partition, settings);
        }
        accepted(index, &appended)
    }
}

fn failed(broker: &Broker, partition: &Partition, error: &AppendError) -> PartitionProduceResponse {
    let code = error.code();
    if error.is_failure() {
        partition.log_failed(&broker.log_dirs, &error.to_string());
    }
    let mut response = refused(partition.id.partition, code);
    if let AppendError::Refused(WriteRefusal::ClosedShard { leader_epoch }) = error {
        response.current_leader.leader_id = broker.config.node_id;
        response.current_leader.leader_epoch = *leader_epoch;
    }
    let reports_log_start = matches!(
        error,
        AppendError::NotEnoughReplicas { .. } | AppendError::Log(storage::AppendError::Producer(_))
    );
    if reports_log_start {
        response.log_start_offset = partition.offsets().log_start.0;
    }
    let is_final = matches!(error, AppendError::Refused(refusal) if refusal.is_final());
    if is_final || matches!(error, AppendError::UnexpectedOffset { .. }) {
        response.error_message = Some(Str::from(error.to_string()));
    }
    response
}

/// Whether the error of a batch takes precedence over a failed verification and an invalid `acks`.
fn is_reported_first(error: &batch::AppendError) -> bool {
    use batch::AppendError as E;
    matches!(error, E::BatchCount(_) | E::OldFormat(_) | E::ZstdBefore7(_))
}

/// The response for a batch that failed validation.
fn invalid(index: i32, partition: &Partition, error: &batch::AppendError) -> PartitionProduceResponse {
    use batch::AppendError as E;
    partition.metrics.refused(error);
    let mut response = refused(index, error.code());
    // Kafka reports the log start offset only if the batch reached the log.
    let before_the_log = matches!(
        error,
        E::BatchCount(_) | E::OldFormat(_) | E::Corrupt(_) | E::TooLarge { .. } | E::ZstdBefore7(_)
    );
    if !before_the_log {
        response.log_start_offset = partition.offsets().log_start.0;
    }
    let record_error = |record: &batch::RecordError| BatchIndexAndErrorMessage {
        batch_index: record.index,
        batch_index_error_message: Some(Str::from(record.fault.to_string())),
        ..Default::default()
    };
    response.record_errors = error.record_errors().iter().map(record_error).collect();
    // Kafka sends a message for rejected records and malformed batches, but not for a wrong CRC.
    let is_no_batch = matches!(error, E::Corrupt(what) if !matches!(what, batch::BatchError::Crc { .. }));
    if !response.record_errors.is_empty() || is_no_batch {
        response.error_message = Some(Str::from(error.to_string()));
    }
    response
}

/// Waits for all commits of a request, up to its time-out.
async fn wait_for_commits(
    broker: &Broker,
    response: &mut ProduceResponse,
    waiting: Vec<PendingCommit>,
    timeout_ms: u64,
) {
    let clock = broker.host.clock();
    let limit = std::time::Duration::from_millis(timeout_ms).min(protocol::bounds::CLIENT_WAIT_MAX);
    let deadline = clock.now() + limit;
    let _held = Held::new(&broker.metrics.waiting.produce);
    for PendingCommit { topic, partition, source, mut commit, requires_min_isr, of, settings } in waiting {
        let reply = &mut response.responses[topic].partition_responses[partition];
        if let Some(source) = source {
            (*reply, commit) = match clock.timeout_at(deadline, source).await {
                Ok(reported) => reported,
                Err(_) => {
                    reply.error_code = ErrorCode::RequestTimedOut.code();
                    continue;
                }
            };
        }
        // The source or the flush has failed.
        if reply.error_code != ErrorCode::None.code() {
            continue;
        }
        let error = match clock.timeout_at(deadline, commit.wait()).await {
            Ok(Commit::Reached) if requires_min_isr && of.lacks_replicas(&settings) => {
                ErrorCode::NotEnoughReplicasAfterAppend
            }
            Ok(Commit::Reached) => continue,
            Ok(Commit::Lost) => ErrorCode::NotLeaderOrFollower,
            Err(_) => {
                broker.metrics.waiting.produce_expires.inc();
                ErrorCode::RequestTimedOut
            }
        };
        reply.error_code = error.code();
    }
}

impl Broker {
    /// Adds the current leader of each partition that this broker does not lead (version 10 and later).
    fn add_current_leaders(&self, cx: &Context, image: &Image, response: &mut ProduceResponse) {
        let mut replies = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let has_moved = replies.any(|reply| reply.error_code == ErrorCode::NotLeaderOrFollower.code());
        if !has_moved || cx.version < 10 || !self.metadata.write_switch.is_on() {
            return;
        }
        let mut reported = BTreeMap::new();
        for topic in &mut response.responses {
            for reply in &mut topic.partition_responses {
                if reply.error_code != ErrorCode::NotLeaderOrFollower.code() {
                    continue;
                }
                let Ok(found) = self.resolve(image, cx.version >= 13, &topic.name, topic.topic_id) else {
                    continue;
                };
                let Some(partition) = found.partition(reply.index) else { continue };
                let leader = steering::leader_for(&self.config, image, cx, &found.name, partition);
                reply.current_leader = LeaderIdAndEpoch {
                    leader_id: leader,
                    leader_epoch: partition.leader_epoch,
                    ..Default::default()
                };
                if let Some((endpoint, rack)) = self.endpoint(image, leader, &cx.listener().name) {
                    reported.entry(leader).or_insert_with(|| NodeEndpoint {
                        node_id: leader,
                        host: endpoint.host,
                        port: i32::from(endpoint.port),
                        rack,
                        ..Default::default()
                    });
                }
            }
        }
        response.node_endpoints = reported.into_values().collect();
    }
}
