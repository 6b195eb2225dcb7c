//! The calls in which an entry asks leaders to append its batches.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use metadata::Image;
use protocol::ErrorCode;
use protocol::batch::Batch;
use protocol::messages::EnvelopeRequest;
use protocol::messages::envelope_request::{CarriedBatch, CarriedRun};
use protocol::messages::envelope_response::AppendResult;
use replica::replication::replica_fetchers::HeldBatches;
use wire::BoxFuture;

use super::Parcels;
use super::queues::{CALL_BYTES, Queued, Run, failure};

const NO_RESPONSE: &str = "the leader of the partition did not respond to this broker";

/// Serves an append call on this broker. It takes the batches in the order of the call, and returns a result for each,
/// or none if the call must be repeated.
pub type Appender =
    Arc<dyn Fn(EnvelopeRequest, Vec<Batch>) -> BoxFuture<'static, Vec<AppendResult>> + Send + Sync>;

pub(super) struct Call {
    leader: i32,
    runs: Vec<Run>,
    bytes: usize,
}

/// Each transaction gets its own calls, so that its verification delays no other producer.
pub(super) fn combine(image: &Image, runs: Vec<Run>) -> Vec<Call> {
    let mut open = BTreeMap::new();
    let mut calls = Vec::new();
    for run in runs {
        let id = run.batches[0].contents.queue.1;
        let leader = image.topics.partition(id.topic_id, id.partition).map_or(-1, |it| it.leader);
        let key = (leader, run.batches[0].transaction.clone());
        let call = open.entry(key.clone()).or_insert_with(|| Call { leader, runs: Vec::new(), bytes: 0 });
        call.bytes += run.batches.iter().map(|it| it.contents.bytes.len()).sum::<usize>();
        call.runs.push(run);
        if call.bytes >= CALL_BYTES {
            calls.extend(open.remove(&key));
        }
    }
    calls.extend(open.into_values());
    calls
}

/// As after a change of the leader, the batches may be in the log. The producer refreshes its metadata and retries.
fn no_response(batches: usize) -> Vec<AppendResult> {
    vec![failure(ErrorCode::NotLeaderOrFollower, NO_RESPONSE); batches]
}

impl Parcels {
    pub(super) async fn append(self: Arc<Self>, call: Call, appender: Appender) {
        let request = self.request(&call);
        let results = if call.leader == self.logs.config.node_id {
            let batches: Vec<Batch> =
                call.runs.iter().flat_map(|run| &run.batches).map(|it| it.contents.batch.clone()).collect();
            let count = batches.len();
            let results = self.logs.host.spawn_isolated("carried append", appender(request, batches)).await;
            results.unwrap_or_else(|_| no_response(count))
        } else {
            self.call_leader(call.leader, &request).await
        };
        let mut state = self.state.lock();
        let now = self.logs.host.clock().now();
        let mut results = results.into_iter();
        for run in call.runs {
            let of_run = results.by_ref().take(run.batches.len()).collect();
            state.queues.finish(run, of_run, now);
        }
        self.changed.notify_one();
    }

    fn request(&self, call: &Call) -> EnvelopeRequest {
        let own = self.logs.config.node_id;
        let direct_parcel = self.logs.host.entropy().u64() as i64;
        let mut count = 0;
        let mut attached: Vec<Bytes> = Vec::new();
        let mut describe = |queued: &Queued| {
            let mut it = CarriedBatch { parcel: direct_parcel, index: count, ..queued.conditions.clone() };
            count += 1;
            if let Some(Some(carried)) = queued.contents.delivered.get() {
                it.parcel = carried.parcel;
                it.index = carried.index;
                it.holders = carried.holders.to_vec();
            }
            if call.leader != own {
                it.is_attached = queued.is_resent || !it.holders.contains(&call.leader);
                attached.extend(it.is_attached.then(|| queued.contents.bytes.clone()));
                // The fetcher may get the reference before the call returns.
                it.holders.extend(
                    self.holding.hold_one(it.parcel, it.index, &queued.contents.batch).then_some(own),
                );
            }
            it.holders.retain(|id| *id != call.leader);
            it
        };
        let mut request = EnvelopeRequest { entry_id: own, ..Default::default() };
        for run in &call.runs {
            let id = run.batches[0].contents.queue.1;
            let batches = run.batches.iter().map(&mut describe).collect();
            request.runs.push(CarriedRun {
                topic_id: id.topic_id,
                partition: id.partition,
                batches,
                id: run.id,
                follows: run.follows,
                ..Default::default()
            });
        }
        request.request_data =
            if let [only] = &attached[..] { only.clone() } else { Bytes::from(attached.concat()) };
        if let Some(transaction) = &call.runs[0].batches[0].transaction {
            request.transactional_id = transaction.id.clone();
            request.produce_version = transaction.produce_version;
        }
        request
    }

    /// Empty if the leader has appended nothing, because it lacks a download or an earlier run.
    async fn call_leader(&self, leader: i32, request: &EnvelopeRequest) -> Vec<AppendResult> {
        let response = self.to_leaders.call(leader, request).await;
        let batches: Vec<&CarriedBatch> = request.runs.iter().flat_map(|run| &run.batches).collect();
        let results = match response {
            Ok(response) if response.results.len() == batches.len() => response.results,
            Ok(_) if batches.iter().any(|it| !it.is_attached) => Vec::new(),
            Ok(_) if request.runs.iter().any(|run| run.follows != 0) => Vec::new(),
            _ => no_response(batches.len()),
        };
        for (at, batch) in batches.iter().enumerate() {
            if results.get(at).is_none_or(|result| result.error_code != ErrorCode::None.code()) {
                self.holding.remove(batch.parcel, batch.index);
            }
        }
        results
    }

    /// The batches of an append call from another broker. None if one is missing or damaged.
    pub fn batches_of(&self, request: &EnvelopeRequest) -> Option<Vec<Batch>> {
        let mut attached = request.request_data.clone();
        let mut batches = Vec::new();
        for carried in request.runs.iter().flat_map(|run| &run.batches) {
            // A download that came too late is released here too.
            match self.holding.remove(carried.parcel, carried.index) {
                _ if carried.is_attached => {
                    let batch = Batch::read(&attached).ok().filter(|batch| batch.check_crc().is_ok())?;
                    attached.advance(batch.size_bytes());
                    batches.push(batch);
                }
                Some(batch) => batches.push(batch),
                None => {
                    self.holding.count_miss();
                    return None;
                }
            }
        }
        Some(batches)
    }
}
