//! Decodes the records of a fetch response as a consumer sees them.

use protocol::batch::{Batch, BatchError, Record, batches};
use protocol::bounds;
use wire::client::Fetched;

/// The batches without markers and aborted transactions, and the offset after the last whole batch. The caller must
/// check the CRCs of the batches that it uses.
pub fn data_batches(
    fetched: &Fetched,
    read_committed: bool,
) -> Result<(Vec<Batch>, Option<i64>), BatchError> {
    let mut aborted = if read_committed { fetched.aborted.clone() } else { Vec::new() };
    let (mut found, mut next) = (Vec::new(), None);
    for batch in batches(fetched.records.to_bytes().unwrap_or_default()) {
        let batch = batch?;
        next = next.max(Some(batch.header.next_offset().0));
        let (producer, first) = (batch.header.producer_id.0, batch.header.base_offset.0);
        let aborted_at = aborted.iter().position(|(id, from)| *id == producer && *from <= first);
        if batch.header.is_control() {
            batch.check_crc()?;
            // A marker ends the transaction that began before it.
            aborted_at.map(|at| aborted.remove(at));
        } else if !batch.header.is_transactional() || aborted_at.is_none() {
            found.push(batch);
        }
    }
    Ok((found, next))
}

/// The data records at or after `from`, and the next offset.
pub fn decode(fetched: &Fetched, from: i64, read_committed: bool) -> Result<(Vec<Record>, i64), BatchError> {
    let (batches, next) = data_batches(fetched, read_committed)?;
    let mut records = Vec::new();
    for batch in batches {
        batch.check_crc()?;
        for record in batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX)? {
            records.extend(Some(record?).filter(|record| record.offset.0 >= from));
        }
    }
    Ok((records, next.map_or(from, |next| next.max(from))))
}
