//! Rebuilds the batches that a leader has replaced with references, from those that this broker holds.
//!
//! **Invariant:** the result has the bytes of the leader's log. If one batch is missing, the partition is fetched again.

use bytes::Bytes;
use protocol::Records;
use protocol::batch::{Batch, NO_TIMESTAMP, TimestampType, batches};
use protocol::ids::{LeaderEpoch, Offset};
use protocol::messages::fetch_response::{BatchReference, PartitionData};
use settings::broken::Broken;

/// The batches that reached this broker before their leader appended them.
pub trait HeldBatches: Send + Sync {
    /// The batch as the leader has received it. A second call may return None.
    fn take(&self, reference: &BatchReference) -> Option<Batch>;

    fn count_miss(&self);
}

/// Completes the records of a response. Returns false if that is impossible.
pub(super) fn resolve(
    memory: &dyn HeldBatches,
    broken: &Broken,
    data: &mut PartitionData,
    leader_epoch: i32,
) -> bool {
    let checks_crc = !broken.skips_rebuilt_crc;
    let held = |reference: &BatchReference| {
        let batch = memory.take(reference)?;
        (!checks_crc || is_referenced(&batch, reference)).then(|| stamp(batch, reference, leader_epoch))
    };
    // All are taken before the first miss counts, which releases their memory.
    let referenced: Vec<Option<Batch>> = data.references.iter().map(held).collect();
    let sent = data.records.take().unwrap_or_default().to_bytes().expect("fetched records are in memory");
    data.records = merge(referenced, sent).map(Records::from);
    if data.records.is_none() {
        memory.count_miss();
    }
    data.records.is_some()
}

/// The append checks the records against the checksum, but a new timestamp replaces that checksum.
fn is_referenced(batch: &Batch, reference: &BatchReference) -> bool {
    batch.header.crc == reference.crc as u32
        && (reference.append_time_ms == NO_TIMESTAMP || batch.check_crc().is_ok())
}

fn stamp(mut batch: Batch, reference: &BatchReference, leader_epoch: i32) -> Batch {
    if reference.append_time_ms != NO_TIMESTAMP {
        batch.header.set_timestamps(TimestampType::LogAppendTime, reference.append_time_ms, &batch.payload);
    }
    batch.header.base_offset = Offset(reference.base_offset);
    batch.header.leader_epoch = LeaderEpoch(leader_epoch);
    batch
}

/// None unless all batches are complete and consecutive. A leader that is replaced may overwrite the bytes while it
/// sends them, and a log accepts gaps.
fn merge(referenced: Vec<Option<Batch>>, sent: Bytes) -> Option<Bytes> {
    let mut all: Vec<Batch> = referenced.into_iter().collect::<Option<_>>()?;
    let mut sent = batches(sent);
    for batch in &mut sent {
        all.push(batch.ok()?);
    }
    all.sort_by_key(|batch| batch.header.base_offset);
    let continues = |two: &[Batch]| {
        let first = &two[0].header;
        let second = &two[1].header;
        first.next_offset() == second.base_offset && first.leader_epoch == second.leader_epoch
    };
    if !sent.rest().is_empty() || !all.windows(2).all(continues) {
        return None;
    }
    let mut bytes = Vec::with_capacity(all.iter().map(Batch::size_bytes).sum());
    for batch in &all {
        bytes.extend_from_slice(&batch.header.to_bytes());
        bytes.extend_from_slice(&batch.payload);
    }
    Some(Bytes::from(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_and_sent_batches_must_form_a_run_without_gaps() {
        let [first, second, third] = [0..2, 2..3, 3..7].map(Batch::empty);
        let expected = [first.to_bytes(), second.to_bytes(), third.to_bytes()].concat();
        let held = vec![Some(first), Some(third.clone())];
        assert_eq!(merge(held.clone(), second.to_bytes()), Some(Bytes::from(expected)));
        assert_eq!(merge(held, Bytes::new()), None);
        assert_eq!(merge(vec![None, Some(third.clone())], second.to_bytes()), None);
        assert_eq!(merge(vec![Some(third)], second.to_bytes().slice(..30)), None);
    }

    struct WrongBatch;

    impl HeldBatches for WrongBatch {
        fn take(&self, _: &BatchReference) -> Option<Batch> {
            Some(Batch::empty(0..3))
        }

        fn count_miss(&self) {}
    }

    #[test]
    fn only_the_checksum_keeps_a_wrong_batch_out_of_the_log() {
        for skips_rebuilt_crc in [false, true] {
            let reference =
                BatchReference { crc: Batch::empty(0..2).header.crc as i32, ..Default::default() };
            let mut data = PartitionData { references: vec![reference], ..Default::default() };
            let broken = Broken { skips_rebuilt_crc, ..Default::default() };
            assert_eq!(resolve(&WrongBatch, &broken, &mut data, 1), skips_rebuilt_crc);
        }
    }

    #[test]
    fn another_batch_at_the_place_of_a_reference_is_rejected() {
        let mut batch = Batch::empty(0..2);
        let reference =
            BatchReference { crc: batch.header.crc as i32, append_time_ms: 5, ..Default::default() };
        assert!(is_referenced(&batch, &reference) && !is_referenced(&Batch::empty(0..3), &reference));
        assert!(stamp(batch.clone(), &reference, 1).check_crc().is_ok());
        batch.payload = Bytes::from_static(b"damage");
        assert!(!is_referenced(&batch, &reference));
    }
}
