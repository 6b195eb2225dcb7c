//! Builds a ShareFetch response. It lists the partitions that are new or have records, errors or acknowledgements.

use std::collections::BTreeMap;
use std::time::Duration;

use coordination::share_partitions::{Delivered, ShareSource};
use coordinator::share_partition::Acquired;
use protocol::ids::PartitionId;
use protocol::messages::ShareFetchResponse;
use protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use protocol::{ErrorCode, Records};

use super::Partitions;
use crate::handlers::consumer_quotas;
use crate::handlers::share_request::{Leaders, Outcome, ShareRequest, by_topic, explained};

pub(super) fn build(
    share: &ShareRequest,
    Partitions { sources, mut refused }: Partitions,
    acknowledged: BTreeMap<PartitionId, Outcome>,
) -> ShareFetchResponse {
    let throttle_time_ms = charge(share, &sources).as_millis() as i32;
    let mut partitions = BTreeMap::new();
    let mut leaders = Leaders::new();
    for ShareSource { queue, is_new, result } in sources {
        let id = queue.partition.id;
        match result {
            Ok(Delivered { acquired, records }) if is_new || !acquired.is_empty() => {
                share.session.set_reported(id, true);
                let acquired_records = acquired.iter().map(acquired_records).collect();
                partitions
                    .insert(id, PartitionData { records: records.into(), acquired_records, ..empty(id) });
            }
            Ok(_) => {}
            Err(error @ ErrorCode::NotLeaderOrFollower) => refused.push((id, (error, None))),
            Err(error) => refused.push((id, explained(error))),
        }
    }
    for (id, (error, error_message)) in refused {
        share.session.set_reported(id, false);
        let (leader_id, leader_epoch) = share.current_leader(id, error, &mut leaders);
        let current_leader = LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() };
        partitions.insert(
            id,
            PartitionData { error_code: error.code(), error_message, current_leader, ..empty(id) },
        );
    }
    for (id, (error, message)) in acknowledged {
        let data = partitions.entry(id).or_insert_with(|| empty(id));
        data.acknowledge_error_code = error.code();
        data.acknowledge_error_message = message;
    }
    let topic =
        |(topic_id, partitions)| ShareFetchableTopicResponse { topic_id, partitions, ..Default::default() };
    let endpoints = leaders.into_iter().map(|(node_id, (endpoint, rack))| NodeEndpoint {
        node_id,
        host: endpoint.host,
        port: i32::from(endpoint.port),
        rack,
        ..Default::default()
    });
    ShareFetchResponse {
        throttle_time_ms,
        acquisition_lock_timeout_ms: share.settings.lock_duration_ms,
        responses: by_topic(partitions).into_iter().map(topic).collect(),
        node_endpoints: endpoints.collect(),
        ..Default::default()
    }
}

fn empty(id: PartitionId) -> PartitionData {
    PartitionData { partition_index: id.partition, records: Records::default().into(), ..Default::default() }
}

fn acquired_records(Acquired { offsets, delivery_count }: &Acquired) -> AcquiredRecords {
    AcquiredRecords {
        first_offset: offsets.start,
        last_offset: offsets.end - 1,
        delivery_count: *delivery_count,
        ..Default::default()
    }
}

/// Records the response in the metrics and the quotas, and returns the throttle time. A throttled member still gets
/// its records, because they are locked and their delivery counts.
fn charge(share: &ShareRequest, sources: &[ShareSource]) -> Duration {
    let bytes = |source: &ShareSource| source.result.as_ref().map_or(0, |delivered| delivered.records.len());
    for source in sources {
        let metrics = &source.queue.partition.metrics;
        metrics.share_fetches.inc();
        zones::count_consumed(&share.broker.config, &share.image, &share.cx, None, metrics, bytes(source));
        match source.result {
            Ok(_) => source.queue.partition.count_consumed(bytes(source)),
            Err(_) => metrics.failed_share_fetches.inc(),
        }
    }
    let by_topic = sources.iter().map(|source| (&source.queue.partition.topic, bytes(source)));
    consumer_quotas::charge(&share.broker, &share.cx, &share.image, sources.iter().map(bytes).sum(), by_topic)
}
