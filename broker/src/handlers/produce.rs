//! Produce (key 0): appends record batches to the partitions that this broker leads.
//!
//! ```text
//!   admit    admission.rs   authorizes and validates each batch, outside of the disk job
//!   order    order.rs       rejects a batch that would overtake the retry of an earlier one
//!   route    here           the local log, unless a feature takes the batch (mirror_source.rs, entry.rs)
//!   append   here           the log writes a slice of the frame, so the batch is not copied
//!   wait     waiting.rs     flushes, and commits for acks=all
//! ```
//! The ordered part of the request ends with the last append, so the requests of one connection can share a flush.

mod admission;
mod carried;
mod duplicates;
mod entry;
mod flushes;
mod mirror_source;
mod order;
mod paired;
mod response;
mod validation;
mod verification;
mod waiting;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use host::Instant;
use metadata::Image;
use mirrors::SourceProducer;
use protocol::ErrorCode;
use protocol::batch::BatchHeader;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::messages::{ProduceRequest, ProduceResponse};
use replica::partition::waiters::Commit;
use replica::partition::{AppendRequest, CommitWait, Partition, RequiredFlush};
use security::Rate;
use settings::topic_settings::TopicSettings;
use storage::Appended;
use wire::{Context, Reply};
use zones::parcels::Transport;

use self::admission::{admit_to_log, refuse_all};
pub use self::carried::appender;
pub(super) use self::carried::serve_entry;
use self::duplicates::merge_duplicates;
use self::response::{accepted, explained, failed, pending, topic_response};
use self::verification::Target;
use self::waiting::{BatchStage, PendingCommit, Waiting};
use super::standby;
use crate::broker::Broker;

/// KIP-516.
const NAMES_TOPICS_BY_ID_FROM: i16 = 13;

/// The positions of a topic and of its partition in the response.
type ResponseIndex = (usize, usize);

pub async fn handle(broker: Arc<Broker>, cx: Context, mut request: ProduceRequest) -> Reply<ProduceResponse> {
    let acks = request.acks;
    merge_duplicates(&mut request);
    let image = broker.metadata.current();
    let timeout_ms = request.timeout_ms;
    let received = OnceLock::new();
    let is_stopped = standby::close_if_retired(&cx) || broker.check_access(&cx).is_err();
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
            let earlier = order::take_rejection(&cx, topic, data);
            let reply = match found {
                Ok(target) => {
                    let reply = match earlier {
                        Some(refusal) => explained(data.index, refusal),
                        None => {
                            let written = produce.write(&target, data, &mut waiting, (at, partitions.len()));
                            written.await.unwrap_or_else(|it| *it)
                        }
                    };
                    count(&target.partition, &reply);
                    reply
                }
                Err(refusal) => explained(data.index, refusal),
            };
            order::note_response(&cx, topic, data, &reply);
            partitions.push(reply);
        }
        response.responses.push(topic_response(topic, partitions));
    }
    if is_stopped && image.configs.pair().is_some() {
        paired::explain_stop(&cx, &request, &mut response);
    }
    response.throttle_time_ms = charge(&broker, &cx, &image, &request).as_millis() as i32;
    produce.wait(response, waiting).await
}

fn count(partition: &Partition, reply: &PartitionProduceResponse) {
    partition.metrics.produce_requests.inc();
    if reply.error_code != ErrorCode::None.code() {
        partition.metrics.failed_produce_requests.inc();
    }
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
    let quotas = &broker.client_quotas;
    let limits = &image.client_quotas;
    let now = broker.host.clock().now();
    let topics = request.topic_data.iter().filter_map(|topic| {
        let found = broker.resolve(image, cx.version >= NAMES_TOPICS_BY_ID_FROM, &topic.name, topic.topic_id);
        Some((found.ok()?.name.clone(), bytes(topic)))
    });
    let uncharged = zones::steering::uncharged_bytes(&broker.config, image, cx, topics.clone());
    let charged = u64::from(cx.request_bytes).saturating_sub(uncharged);
    let of_client = quotas.charge(limits, cx, now, Rate::ProducerBytes, charged as f64);
    of_client.max(quotas.charge_topics(limits, cx, now, Rate::ProducerBytes, topics))
}

fn records(data: &PartitionProduceData) -> Option<Bytes> {
    data.records.as_ref()?.to_bytes()
}

/// The header of an idempotent producer's batch.
fn sequenced_header(data: &PartitionProduceData) -> Option<BatchHeader> {
    BatchHeader::read(&records(data)?).ok().filter(BatchHeader::has_producer_id)
}

fn is_transactional(records: &[u8]) -> bool {
    BatchHeader::read(records).is_ok_and(|header| header.is_transactional())
}

/// The values that all appends of one request share.
struct Produce<'a> {
    broker: &'a Arc<Broker>,
    cx: &'a Context,
    image: &'a Image,
    /// The cluster accepts no writes, or has refused an earlier request of this connection for that reason.
    is_stopped: bool,
    acks: i16,
    timeout_ms: i32,
    /// When schema validation began.
    received: OnceLock<Instant>,
}

/// Where an admitted batch goes.
enum Route {
    Log,
    MirrorSource(Arc<SourceProducer>),
    EntryQueue(Transport),
}

impl Produce<'_> {
    /// Admits, routes and appends one batch, and adds to `waiting` what its response still needs.
    async fn write(
        &self,
        target: &Target,
        data: &PartitionProduceData,
        waiting: &mut Waiting,
        at: ResponseIndex,
    ) -> Result<PartitionProduceResponse, Box<PartitionProduceResponse>> {
        let partition = &target.partition;
        let settings = self.settings(partition);
        let source = self.source_for(&settings, data);
        let request = self.admit(target, data, Arc::clone(&settings), source.is_some()).await?;
        let requires_min_isr = request.requires_min_isr || source.is_some();
        let route = match source {
            Some(source) => Route::MirrorSource(source),
            None => self.transport(target, &request).map_or(Route::Log, Route::EntryQueue),
        };
        let (response, progress) = match route {
            Route::Log => {
                let (appended, leader_epoch, flush) = append(self.broker, partition, request).await?;
                waiting.flushes.extend(flush.map(|flush| (at, flush)));
                let response = accepted(data.index, &appended);
                if !requires_min_isr {
                    return Ok(response);
                }
                match partition.committed_for_producer(appended.last_offset, leader_epoch) {
                    CommitWait::Ready(Commit::Reached) if !partition.lacks_replicas(&settings) => {
                        return Ok(response);
                    }
                    commit => (response, BatchStage::Appended(commit)),
                }
            }
            // The boxes keep the future of other requests small.
            Route::MirrorSource(source) => {
                let append = Box::pin(self.forward(&source, partition, data, request)).await;
                (
                    pending(data.index),
                    BatchStage::PassedOn(append.map_err(|refusal| explained(data.index, refusal))?),
                )
            }
            Route::EntryQueue(transport) => {
                let append = Box::pin(self.enqueue(target, data, request, transport)).await;
                (pending(data.index), BatchStage::PassedOn(append))
            }
        };
        let min_isr_of = requires_min_isr.then_some(settings);
        waiting.commits.push(PendingCommit { at, progress, partition: Arc::clone(partition), min_isr_of });
        Ok(response)
    }

    fn settings(&self, partition: &Partition) -> Arc<TopicSettings> {
        partition.settings(self.image, &self.broker.config.server, self.broker.config.node_id)
    }
}

/// The only way of a producer's batch into a log. Also returns the leader epoch, and the flush that the batch needs.
async fn append(
    broker: &Broker,
    partition: &Arc<Partition>,
    request: AppendRequest,
) -> Result<(Appended, i32, Option<RequiredFlush>), Box<PartitionProduceResponse>> {
    let _space = admit_to_log(broker, partition, &request)
        .map_err(|refusal| explained(partition.id.partition, refusal))?;
    partition.append_before_flush(request).await.map_err(|error| failed(broker, partition, &error).into())
}
