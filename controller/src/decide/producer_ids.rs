//! Allocates blocks of producer ids. A broker assigns ids from its block without contacting the controller.

use metadata::Record;
use metadata::mirrors::MIRRORING_FROM_BITS;
use protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerIdsRecord};
use protocol::{ErrorCode, bounds};

use super::{Context, Decision, Refusal};

/// Clusters with an object store take their producer ids from here on, above the ranges of clusters with mirrors.
const DATED_IDS_MIN: i64 = 1 << 52;
/// The start of 2020. Ids stay below 2^53, which JavaScript represents exactly, until 2054.
const DATED_IDS_FROM_MS: i64 = 1_577_836_800_000;
/// No cluster uses this many ids in a millisecond, on average.
const IDS_PER_MS: i64 = 4096;

/// The record that moves this cluster's producer ids out of the range that its sources use.
pub(super) fn leave_sources_range(context: &Context<'_>) -> Option<Record> {
    let own = crc32c::crc32c(context.settings.cluster_id.to_string().as_bytes()) >> 2;
    let next_producer_id = (i64::from(own) + 1) << MIRRORING_FROM_BITS;
    (context.image.next_producer_id < next_producer_id).then(|| {
        let unassigned = ProducerIdsRecord { broker_id: -1, broker_epoch: -1, ..Default::default() };
        Record::from(ProducerIdsRecord { next_producer_id, ..unassigned })
    })
}

/// The first id of the next block.
///
/// A cluster with an object store may replace a lost one, whose producers are still running. It therefore derives its
/// first id from the time, which puts it above all ids of earlier clusters, also before a restore begins.
fn next_id(context: &Context<'_>, now_ms: i64) -> i64 {
    let next = context.image.next_producer_id;
    let may_move = next == 0 || (next < DATED_IDS_MIN && context.image.features.has_weir_formats_2());
    if !may_move || !has_store(context) {
        return next;
    }
    dated_producer_id(now_ms)
}

/// An id above all that any cluster has given out until this time.
pub fn dated_producer_id(now_ms: i64) -> i64 {
    DATED_IDS_MIN + now_ms.saturating_sub(DATED_IDS_FROM_MS).clamp(0, 1 << 48) * IDS_PER_MS
}

pub(super) fn has_store(context: &Context<'_>) -> bool {
    context.settings.static_value("remote.log.storage.system.enable").trim().eq_ignore_ascii_case("true")
}

/// AllocateProducerIds: allocates the next block. Ids are never reused, even if the broker fails before using them.
pub fn allocate_producer_ids(
    context: &Context<'_>,
    request: &AllocateProducerIdsRequest,
    now_ms: i64,
) -> Result<Decision<AllocateProducerIdsResponse>, Refusal> {
    context.check_broker_epoch(request.broker_id, request.broker_epoch)?;
    let first = next_id(context, now_ms);
    let next = first.checked_add(i64::from(bounds::PRODUCER_IDS_PER_BLOCK)).ok_or_else(|| {
        let message =
            "Exhausted all producerIds as the next block's end producerId has exceeded the int64 type limit";
        Refusal::new(ErrorCode::UnknownServerError, message)
    })?;
    let record = ProducerIdsRecord {
        broker_id: request.broker_id,
        broker_epoch: request.broker_epoch,
        next_producer_id: next,
        ..Default::default()
    };
    let response = AllocateProducerIdsResponse {
        producer_id_start: first,
        producer_id_len: bounds::PRODUCER_IDS_PER_BLOCK,
        ..Default::default()
    };
    Ok(Decision { records: vec![Record::from(record)], response })
}
