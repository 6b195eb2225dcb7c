//! ShareFetch (key 78): applies the acknowledgements of a member, and acquires records for it.
//!
//! Records are acquired after the acknowledgements are stored. The response must wait for that write in any case, and
//! other members can take the records in the meantime.

mod response;
mod steering;

use std::sync::Arc;
use std::time::Duration;

use coordination::share_partitions::{Delivered, ShareRead, ShareSession, ShareSource};
use coordinator::share_partition::{Acknowledgement, Demand};
use metrics::Held;
use protocol::ids::PartitionId;
use protocol::messages::share_fetch_request::FetchPartition;
use protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use protocol::{ErrorCode, bounds};
use replica::partition::read_set::Budget;
use wire::{Context, Reply};

use super::consumer_quotas;
use super::share_request::{Outcome, ShareRequest, explained, member};
use crate::broker::Broker;

/// The value of `share_acquire_mode` for a strict record limit.
const RECORD_LIMIT: i8 = 1;
/// A session keeps this many unknown or unauthorized partitions. It reports further ones once.
const REFUSED_PARTITIONS_MAX: usize = 1000;

/// The partitions of the session.
#[derive(Default)]
struct Partitions {
    sources: Vec<ShareSource>,
    refused: Vec<(PartitionId, Outcome)>,
}

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ShareFetchRequest,
) -> Reply<ShareFetchResponse> {
    let arrived = broker.host.clock().now();
    let deadline =
        arrived + Duration::from_millis(request.max_wait_ms.max(0) as u64).min(bounds::CLIENT_WAIT_MAX);
    let refused = |error: ErrorCode| ShareFetchResponse { error_code: error.code(), ..Default::default() };
    let mut share = match session(&broker, &cx, &request) {
        Ok(session) => ShareRequest::new(broker, cx, session),
        // The wait keeps clients from retrying in a tight loop.
        Err(error @ ErrorCode::ShareSessionLimitReached) => {
            return Reply::later(async move {
                broker.host.clock().sleep_until(deadline).await;
                refused(error)
            });
        }
        Err(error) => return refused(error).into(),
    };
    if has_acknowledgements(&request) {
        for (id, partition) in requested(&request) {
            let batches = partition.acknowledgement_batches.iter();
            let batches =
                batches.map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
            share.acknowledge(id, Acknowledgement::parse(batches, request.is_renew_ack));
        }
    }
    let mut partitions = if request.share_session_epoch == ShareSession::CLOSING_EPOCH {
        share.broker.share_partitions.close_session(&share.session);
        Partitions::default()
    } else {
        resolve(&mut share, &request)
    };
    let budget = budget(&share, &request, &partitions.sources);
    let demand = Demand {
        records_max: i64::from(request.max_records),
        is_strict: request.share_acquire_mode == RECORD_LIMIT,
        range_records: i64::from(request.batch_size),
    };
    Reply::later(async move {
        let _held = Held::new(&share.broker.metrics.waiting.share_fetch);
        let acknowledged = share.acknowledged().await;
        if !partitions.refused.is_empty() {
            Box::pin(steering::end(&share.broker, &share.cx, &partitions.refused)).await;
        }
        let clock = share.broker.host.clock();
        let session = &*share.session;
        let settings = &*share.settings;
        ShareRead { clock, session, settings, demand, budget, arrived, deadline }
            .run(&mut partitions.sources)
            .await;
        response::build(&share, partitions, acknowledged)
    })
}

fn requested(request: &ShareFetchRequest) -> impl Iterator<Item = (PartitionId, &FetchPartition)> {
    request.topics.iter().flat_map(|topic| {
        let topic_id = topic.topic_id;
        topic
            .partitions
            .iter()
            .map(move |each| (PartitionId { topic_id, partition: each.partition_index }, each))
    })
}

fn has_acknowledgements(request: &ShareFetchRequest) -> bool {
    requested(request).any(|(_, partition)| !partition.acknowledgement_batches.is_empty())
}

/// Validates the request, and opens or resumes its session.
fn session(
    broker: &Broker,
    cx: &Context,
    request: &ShareFetchRequest,
) -> Result<Arc<ShareSession>, ErrorCode> {
    let member = member(broker, cx, request.group_id.as_ref(), request.member_id.as_ref())?;
    if request.is_renew_ack
        && [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records] != [0; 4]
    {
        return Err(ErrorCode::InvalidRequest);
    }
    match request.share_session_epoch {
        ShareSession::OPENING_EPOCH if has_acknowledgements(request) => Err(ErrorCode::InvalidRequest),
        ShareSession::OPENING_EPOCH => broker.share_partitions.open_session(&member, cx),
        epoch => broker.share_partitions.sessions.resume(&member, epoch),
    }
}

/// Updates the session and finds the queues of its partitions.
fn resolve(share: &mut ShareRequest, request: &ShareFetchRequest) -> Partitions {
    let epoch = request.share_session_epoch;
    let forgotten =
        request.forgotten_topics_data.iter().filter(|_| epoch != ShareSession::OPENING_EPOCH).flat_map(
            |topic| {
                topic
                    .partitions
                    .iter()
                    .map(|partition| PartitionId { topic_id: topic.topic_id, partition: *partition })
            },
        );
    let mut partitions = Partitions::default();
    for (id, is_reported) in share.session.update(requested(request).map(|(id, _)| id), forgotten, epoch) {
        if let Err(error) = share.check_partition(id) {
            if partitions.refused.len() >= REFUSED_PARTITIONS_MAX {
                share.session.forget(id);
            }
            partitions.refused.push((id, (error, None)));
        } else if request.max_records != 0 && request.max_bytes != 0 {
            match share.broker.share_partitions.find_or_load(&share.session.member.group_id, id) {
                Ok(queue) => partitions.sources.push(ShareSource {
                    queue,
                    is_new: !is_reported,
                    result: Ok(Delivered::default()),
                }),
                Err(error) => partitions.refused.push((id, explained(error))),
            }
        }
    }
    if request.is_renew_ack { Partitions::default() } else { partitions }
}

fn budget(share: &ShareRequest, request: &ShareFetchRequest, sources: &[ShareSource]) -> Budget {
    let topics = sources.iter().map(|source| &source.queue.partition.topic);
    let quota =
        consumer_quotas::bytes_max(&share.broker, &share.cx, &share.image, topics).unwrap_or(u64::MAX);
    let bytes_max = (request.max_bytes.max(0) as u64).min(share.broker.config.fetch_bytes_max).min(quota);
    Budget { bytes_min: (request.min_bytes.max(0) as u64).min(bytes_max), bytes_max }
}
