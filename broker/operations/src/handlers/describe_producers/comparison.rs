//! Serves the actions of `protocol::stored_batches` that compare copies: for a client, and for another replica.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use broker::Broker;
use bytes::Bytes;
use protocol::messages::describe_producers_response::{DamagedRange, PartitionResponse};
use protocol::stored_batches::{DIGEST, LIST_RECORDS};
use replica::partition::Partition;
use replica::partition::comparison::{Counterpart, Mismatch, RangeSummary, Sum};

use crate::maintenance::comparison::{self, DIGEST_BYTES_MAX};

/// Starts a comparison unless the request `continues` one, and waits some seconds for its result.
pub(super) async fn compare(
    broker: &Broker,
    partition: &Arc<Partition>,
    with: Counterpart,
    continues: bool,
) -> Result<PartitionResponse, (protocol::ErrorCode, String)> {
    if !continues {
        comparison::start(&broker.logs, broker.link_security.clone(), partition, with);
    }
    let response = PartitionResponse { from_offset: 0, to_offset: i64::MAX, ..Default::default() };
    let Some(report) = comparison::wait(&broker.logs, partition, with).await else {
        return Ok(PartitionResponse { is_running: true, ..response });
    };
    if let Some(failure) = &report.failure {
        return Err((protocol::ErrorCode::KafkaStorageError, failure.clone()));
    }
    let range = |finding: &Mismatch| DamagedRange {
        detail: finding.detail.clone().into(),
        ..super::damaged_range(&finding.offsets, &finding.object, finding.state)
    };
    Ok(PartitionResponse {
        checked_bytes: i64::try_from(report.read_bytes).unwrap_or(i64::MAX),
        damage: report.findings.iter().map(range).collect(),
        omissions: report.omissions.iter().map(|omission| omission.clone().into()).collect(),
        ..response
    })
}

pub(super) async fn summarize(
    partition: &Arc<Partition>,
    action: i8,
    offsets: Range<i64>,
) -> io::Result<PartitionResponse> {
    let response = if action == LIST_RECORDS {
        response_with(&partition.summarize_records(offsets).await?, Sum::encode)
    } else {
        let batches = partition.summarize_batches(offsets, DIGEST_BYTES_MAX).await?;
        response_with(&batches, if action == DIGEST { Sum::digest } else { Sum::encode })
    };
    Ok(PartitionResponse { was_compacted: partition.checkpoint().cleaned_to > 0, ..response })
}

fn response_with<T>(summary: &RangeSummary<T>, encode: fn(&[T]) -> Bytes) -> PartitionResponse {
    PartitionResponse {
        from_offset: summary.offsets.start,
        to_offset: summary.offsets.end,
        checked_bytes: i64::try_from(summary.read_bytes).unwrap_or(i64::MAX),
        summary: encode(&summary.entries),
        ..Default::default()
    }
}
