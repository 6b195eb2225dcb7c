//! Finds records that have another offset in this replica than in the others, and corrects it.
//!
//! The CRC of a batch does not cover its base offset. In a compacted log, a damaged one may still fit between its neighbours.

use std::collections::BTreeMap;

use protocol::CollectMap;
use protocol::stored_batches::REPAIRED;
use replica::partition::comparison::{RecordKind, RecordSum};

use super::gaps::finding;
use super::{Comparison, Stop};

/// The own offset of each such record, by its offset in the other replica.
pub(super) type Moves = BTreeMap<i64, i64>;

/// Both lists cover the same offsets. Compaction cannot explain a result: of two equal records, it removes the earlier first.
pub(super) fn find(own: &[RecordSum], other: &[RecordSum]) -> Moves {
    let own_only = only_in(own, other);
    only_in(other, own)
        .into_iter()
        .filter_map(|(content, offset)| Some((offset, *own_only.get(&content)?)))
        .collect_map()
}

fn only_in(one: &[RecordSum], other: &[RecordSum]) -> BTreeMap<(u64, u32, i32), i64> {
    let content = |record: &RecordSum| (record.key, record.checksum, record.leader_epoch);
    let is_shared = |record: &RecordSum| {
        other
            .binary_search_by_key(&record.offset, |it| it.offset)
            .is_ok_and(|at| content(&other[at]) == content(record))
    };
    let records = one.iter().filter(|it| !it.is_aborted && it.kind != RecordKind::Marker && !is_shared(it));
    records.map(|record| (content(record), record.offset)).collect_map()
}

/// The first right offset on which all other replicas agree, if they are at least two, and the own offset.
pub(super) fn agreed(of_others: &[&Moves]) -> Option<(i64, i64)> {
    let [first, _, ..] = of_others else { return None };
    let mut moves = first.iter().map(|(right, own)| (*right, *own));
    moves.find(|(right, own)| of_others.iter().all(|it| it.get(right) == Some(own)))
}

impl Comparison<'_> {
    /// Returns whether the log has changed.
    pub(super) async fn move_back(&mut self, moved: Option<(i64, i64)>) -> Result<bool, Stop> {
        let Some((offset, wrong_offset)) = moved else { return Ok(false) };
        let is_moved = self.partition.move_batch(wrong_offset, offset).await?;
        if is_moved {
            let (topic, partition) = (&self.partition.topic, self.partition.id.partition);
            logging::error!( %topic, partition, offset, wrong_offset, "corrected the offset of a batch; check the disk of this log dir");
            let detail = format!("the record had the offset {wrong_offset}");
            self.report.findings.push(finding(offset..offset + 1, REPAIRED, detail));
        }
        Ok(is_moved)
    }
}
