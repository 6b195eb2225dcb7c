//! Serves the calls of an entry: downloads a parcel, or appends batches that the entry has authorized and validated.

use std::sync::Arc;

use futures_util::future::join_all;
use protocol::ErrorCode;
use protocol::batch::{Batch, BatchHeader};
use protocol::ids::{Offset, PartitionId};
use protocol::messages::envelope_request::{CarriedBatch, CarriedRun};
use protocol::messages::envelope_response::AppendResult;
use protocol::messages::fetch_response::BatchReference;
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use replica::cluster::topic_view::is_internal;
use replica::partition::{AppendError, AppendRequest, Holders, Partition, RequiredFlush};
use settings::write_policy::WriteConditions;
use wire::{Context, Reply};
use zones::parcels::{Appender, after_failure, fails_later_batches, failure};

use super::append;
use super::response::{accepted, explained, failed};
use super::verification::{Target, verify_batches};
use crate::broker::Broker;

/// Serves the calls of this broker to itself.
pub fn appender(broker: &Arc<Broker>) -> Appender {
    let broker = Arc::clone(broker);
    Arc::new(move |request, batches| Box::pin(append_all(Arc::clone(&broker), request, batches)))
}

/// The caller has checked that a node sent the request.
pub(crate) fn serve_entry(
    broker: &Arc<Broker>,
    cx: &Context,
    request: EnvelopeRequest,
) -> Reply<EnvelopeResponse> {
    let image = broker.metadata.current();
    cx.mark_as_follower();
    zones::note_broker(&broker.config, &image, cx, request.entry_id);
    let not_held = EnvelopeResponse { error_code: ErrorCode::ResourceNotFound.code(), ..Default::default() };
    if request.runs.is_empty() {
        let is_held = Arc::clone(&broker.parcels).receive(request);
        return Reply::later(
            async move { if is_held.await { EnvelopeResponse::default() } else { not_held } },
        );
    }
    let Some(batches) = broker.parcels.batches_of(&request) else { return Reply::Now(not_held) };
    if !batches.iter().all(|batch| is_of_producer(&batch.header)) {
        return Reply::Close("an append call has a batch that no producer may send");
    }
    let mut sizes = batches.iter().map(|batch| batch.size_bytes() as u64);
    for run in &request.runs {
        let attached = run.batches.iter().zip(&mut sizes).filter(|(it, _)| it.is_attached);
        let bytes: u64 = attached.map(|(_, bytes)| bytes).sum();
        if let Some(partition) = find(broker, run) {
            zones::count_replicated(&broker.config, &image, cx, request.entry_id, &partition.metrics, bytes);
        }
    }
    // The task continues if the entry disconnects, because the high watermark may wait for its flushes.
    let task = broker.host.spawn_isolated("carried append", append_all(Arc::clone(broker), request, batches));
    Reply::later_reply(async move {
        match task.await {
            Ok(results) => Reply::Now(EnvelopeResponse { results, ..Default::default() }),
            Err(_) => Reply::Close("an append call has no result"),
        }
    })
}

/// The properties on which the log relies.
fn is_of_producer(header: &BatchHeader) -> bool {
    header.base_offset == Offset::ZERO
        && header.record_count > 0
        && header.last_offset_delta == header.record_count - 1
        && !header.is_control()
        && (!header.has_producer_id() || header.base_sequence >= 0)
}

fn find(broker: &Broker, run: &CarriedRun) -> Option<Arc<Partition>> {
    let id = PartitionId { topic_id: run.topic_id, partition: run.partition };
    broker.replicas.find(id).filter(|partition| !is_internal(&partition.topic))
}

async fn append_all(broker: Arc<Broker>, request: EnvelopeRequest, batches: Vec<Batch>) -> Vec<AppendResult> {
    if !broker.parcels.run_order.may_append(broker.host.clock(), &request.runs).await {
        return Vec::new();
    }
    let mut batches = batches.into_iter();
    let mut runs: Vec<(Option<Target>, Vec<Batch>)> = Vec::new();
    for run in &request.runs {
        runs.push((find(&broker, run).map(Target::new), batches.by_ref().take(run.batches.len()).collect()));
    }
    if request.produce_version >= 0 {
        let mut firsts = Vec::new();
        for (target, batches) in &mut runs {
            firsts.extend(target.as_mut().zip(batches.first().map(|batch| batch.header)));
        }
        verify_batches(&broker, &request.transactional_id, request.produce_version, firsts).await;
    }
    let mut appends = Vec::new();
    for (run, (target, batches)) in request.runs.iter().zip(runs) {
        appends.push(append_run(&broker, target, run, batches));
    }
    join_all(appends).await.into_iter().flatten().collect()
}

/// One verification serves a whole run: its first batch opens the transaction, and a marker invalidates the guard.
async fn append_run(
    broker: &Broker,
    target: Option<Target>,
    run: &CarriedRun,
    batches: Vec<Batch>,
) -> Vec<AppendResult> {
    let Some(target) = target else {
        broker.parcels.run_order.end(run, false);
        return vec![failure(ErrorCode::NotLeaderOrFollower, ""); batches.len()];
    };
    let mut results = Vec::new();
    let mut flushes = Vec::new();
    for (carried, batch) in run.batches.iter().zip(batches) {
        let (result, flush) = match results.last().is_some_and(fails_later_batches) {
            true => (after_failure(), None),
            false => append_one(broker, &target, carried, batch).await,
        };
        flushes.extend(flush.map(|flush| (results.len(), flush)));
        results.push(result);
    }
    broker.parcels.run_order.end(run, !results.iter().any(fails_later_batches));
    for (at, flush) in flushes {
        if let Err(error) = flush.run().await {
            results[at] = result_of(failed(broker, &target.partition, &AppendError::Flush(error)));
        }
    }
    results
}

async fn append_one(
    broker: &Broker,
    Target { partition, origin, .. }: &Target,
    carried: &CarriedBatch,
    batch: Batch,
) -> (AppendResult, Option<RequiredFlush>) {
    let index = partition.id.partition;
    let settings = broker.logs.settings(partition, &broker.metadata.current());
    let origin = match origin {
        Ok(origin) => *origin,
        Err(refusal) => return (result_of(explained(index, refusal.clone())), None),
    };
    let request = AppendRequest {
        batch,
        origin,
        now_ms: settings.rules(i16::MAX, broker.host.clock().bounds()).now_ms,
        settings,
        requires_min_isr: carried.requires_min_isr,
        leader_epoch: None,
        conditions: WriteConditions::new(carried.expected_offset, carried.stream_shard),
        holders: holders_of(carried),
    };
    match append(broker, partition, request).await {
        Ok((appended, leader_epoch, flush)) => {
            (AppendResult { leader_epoch, ..result_of(accepted(index, &appended)) }, flush)
        }
        Err(response) => (result_of(*response), None),
    }
}

fn holders_of(carried: &CarriedBatch) -> Option<Box<Holders>> {
    let reference = BatchReference { parcel: carried.parcel, index: carried.index, ..Default::default() };
    (!carried.holders.is_empty()).then(|| Box::new(Holders { brokers: carried.holders.clone(), reference }))
}

fn result_of(response: PartitionProduceResponse) -> AppendResult {
    AppendResult {
        error_code: response.error_code,
        base_offset: response.base_offset,
        log_start_offset: response.log_start_offset,
        leader_epoch: response.current_leader.leader_epoch,
        append_time_ms: response.log_append_time_ms,
        error_message: response.error_message.unwrap_or_default(),
        leader_id: response.current_leader.leader_id,
        ..Default::default()
    }
}
