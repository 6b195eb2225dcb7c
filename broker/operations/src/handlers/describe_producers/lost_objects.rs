//! Finds and gives up the records whose objects in the bucket are lost, on the leader of a tiered partition.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker::Broker;
use protocol::ErrorCode;
use protocol::messages::describe_producers_response::PartitionResponse;
use protocol::stored_batches::{DAMAGED, DISCARDED};
use replica::partition::{Partition, Role};
use replica::replication::peers::Peers;
use tiered::batch_actions::{DISCARD_LOST_FORCED, FIND_LOST};
use tiered::{FlawKind, RemoteError, missing_in};

use super::damaged_range;
use crate::tiering::{OtherReplicas, check_store};

/// One request searches for about this long. The client continues with another.
const SEARCH_TIME: Duration = Duration::from_secs(1);
const STEP_BYTES: u64 = 64 << 20;

pub(super) async fn serve(
    broker: &Broker,
    partition: &Arc<Partition>,
    action: i8,
    offsets: Range<i64>,
) -> Result<PartitionResponse, (ErrorCode, String)> {
    if partition.role() != Role::Leader {
        return Err((ErrorCode::NotLeaderOrFollower, "Only the leader checks the bucket.".to_owned()));
    }
    let failed = |why: String| (ErrorCode::KafkaStorageError, why);
    if action == FIND_LOST {
        return find(broker, partition, offsets).await.map_err(|error| failed(error.to_string()));
    }
    let lost = partition.discard_in_bucket(offsets.clone(), action == DISCARD_LOST_FORCED).await;
    Ok(PartitionResponse {
        from_offset: offsets.start,
        to_offset: offsets.end,
        damage: lost
            .map_err(|error| failed(error.to_string()))?
            .iter()
            .map(|lost| damaged_range(lost, "", DISCARDED))
            .collect(),
        ..Default::default()
    })
}

/// Searches the offsets that only the bucket has. Their end is the `log_end_offset` of the response.
async fn find(
    broker: &Broker,
    partition: &Arc<Partition>,
    offsets: Range<i64>,
) -> Result<PartitionResponse, RemoteError> {
    let (start, end) = (offsets.start.max(partition.offsets().log_start.0), partition.local_start().0);
    let mut response = PartitionResponse {
        from_offset: offsets.start,
        to_offset: start,
        log_end_offset: end,
        ..Default::default()
    };
    let end = end.min(offsets.end);
    if start >= end {
        return Ok(response);
    }
    // In a wrong or unmounted store, every object would look lost.
    check_store(&broker.logs, &broker.metadata.current()).await?;
    let loaded = partition.remote().ok_or(RemoteError::NoStore)?.load().await?;
    let manifest = loaded.map(|(manifest, _)| manifest).unwrap_or_default();
    let peers = Peers::new(&broker.logs, broker.link_security.clone());
    let others = OtherReplicas { logs: &broker.logs, peers: &peers, partition, needs_all: false };
    let deadline = broker.host.clock().now() + SEARCH_TIME;
    while response.to_offset < end && (response.to_offset == start || broker.host.clock().now() < deadline) {
        let from = response.to_offset;
        let segment = manifest.segments_from(from).first().ok_or(RemoteError::Missing { from, to: end })?;
        let steps = segment.size_bytes.div_ceil(STEP_BYTES).max(1) as i64;
        let from = from.max(segment.base_offset);
        let to = segment.end_offset.min(from + (segment.end_offset - segment.base_offset) / steps + 1);
        let flaw = partition.check_part_in_bucket(segment, from..to).await?;
        response.to_offset = to;
        let Some(mut flaw) = flaw.filter(|flaw| matches!(flaw.kind, FlawKind::Records | FlawKind::Index))
        else {
            continue;
        };
        response.to_offset = to.max(flaw.span().end);
        flaw.offsets.iter_mut().for_each(|own| own.end = own.end.min(response.log_end_offset));
        // The leader's next round repairs the other offsets.
        let lost = missing_in(&others, segment, &flaw.offsets).await?;
        response.damage.extend(lost.iter().map(|lost| damaged_range(lost, &flaw.key, DAMAGED)));
    }
    Ok(response)
}
