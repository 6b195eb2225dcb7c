//! Finds where one partition must end, so that it has no transaction that was committed after a point in time.
//!
//! ```text
//!   a b c | commit a, late | b | commit c, early      cut at the first late commit, and commit c again
//! ```

use std::collections::{BTreeMap, BTreeSet};

use protocol::batch::Batch;

use crate::mirrors::lost_markers::is_commit;

/// The records of one producer that have no marker yet.
#[derive(Clone, Copy)]
struct Open {
    first_offset: i64,
    last_offset: i64,
    /// The scan has seen where the transaction begins.
    is_whole: bool,
}

/// The findings in the last batches of a partition.
#[derive(Default)]
pub(super) struct Scan {
    point_ms: i64,
    /// The fail-over itself has written the markers from this leader epoch on.
    own_epoch: i32,
    open: BTreeMap<i64, Open>,
    has_marker: BTreeSet<i64>,
    /// The offset of the first late commit.
    pub(super) cut: Option<i64>,
    /// The late commits, as producer id and time of the decision.
    pub(super) late: BTreeSet<(i64, i64)>,
    /// The first offsets of late transactions that begin before the cut, by producer id.
    pub(super) undone: BTreeMap<i64, i64>,
    /// The producer ids and epochs of early commits after the cut.
    pub(super) commits: Vec<(i64, i16)>,
    /// The cut would remove records of a transaction with this time, because the clocks of two brokers differ.
    pub(super) conflict_ms: Option<i64>,
    /// A late transaction may begin before the first batch.
    pub(super) is_short: bool,
}

impl Scan {
    pub(super) fn new(point_ms: i64, own_epoch: i32) -> Scan {
        Scan { point_ms, own_epoch, ..Scan::default() }
    }

    pub(super) fn visit(&mut self, batch: &Batch) {
        let header = &batch.header;
        let id = header.producer_id.0;
        let offset = header.base_offset.0;
        if !header.is_transactional() || header.leader_epoch.0 >= self.own_epoch {
            return;
        } else if !header.is_control() {
            let is_whole = header.base_sequence == 0 || self.has_marker.contains(&id);
            let new = Open { first_offset: offset, last_offset: offset, is_whole };
            self.open.entry(id).or_insert(new).last_offset = offset;
            return;
        }
        let open = self.open.remove(&id);
        let is_first_marker = self.has_marker.insert(id);
        if is_commit(batch) != Some(true) || (open.is_none() && !is_first_marker) {
            return;
        }
        // Compaction replaces the time of the decision with a delete horizon.
        let decided_ms =
            if header.attributes.has_delete_horizon() { header.max_timestamp } else { header.base_timestamp };
        if decided_ms > self.point_ms {
            let cut = *self.cut.get_or_insert(offset);
            self.late.insert((id, decided_ms));
            self.undone.extend(open.filter(|it| it.first_offset < cut).map(|it| (id, it.first_offset)));
            self.is_short |= open.is_none_or(|it| !it.is_whole);
        } else if let Some(cut) = self.cut {
            match open.is_some_and(|it| it.last_offset > cut) {
                true => self.conflict_ms = Some(decided_ms.min(self.conflict_ms.unwrap_or(i64::MAX))),
                false => self.commits.push((id, header.producer_epoch)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchOptions, decided_transaction_batch};
    use protocol::ids::{Offset, ProducerId};

    use super::*;

    fn records(id: i64, base_sequence: i32) -> Batch {
        let options = BatchOptions {
            transactional: true,
            producer_id: ProducerId(id),
            producer_epoch: 0,
            base_sequence,
            ..Default::default()
        };
        let mut batch = BatchBuilder::new(options);
        batch.append(0, None, Some(b"v"), &[]);
        batch.finish()
    }

    fn commit(id: i64, decided_ms: i64) -> Batch {
        decided_transaction_batch(true, (ProducerId(id), 1), 0, decided_ms, 200)
    }

    fn scanned(log: Vec<Batch>) -> Scan {
        let mut scan = Scan::new(100, i32::MAX);
        for (offset, mut batch) in (0..).zip(log) {
            batch.header.base_offset = Offset(offset);
            scan.visit(&batch);
        }
        scan
    }

    #[test]
    fn an_early_commit_behind_a_late_one_is_kept() {
        let scan = scanned(vec![records(1, 0), records(2, 0), commit(2, 101), commit(1, 100)]);
        assert_eq!((scan.cut, scan.conflict_ms, scan.is_short), (Some(2), None, false));
        assert_eq!(scan.commits, [(1, 1)]);
        assert_eq!(scan.undone, BTreeMap::from([(2, 1)]));
    }

    #[test]
    fn early_records_behind_the_cut_need_an_earlier_point() {
        let scan = scanned(vec![records(2, 7), commit(2, 101), records(1, 0), commit(1, 99)]);
        assert_eq!((scan.conflict_ms, scan.is_short), (Some(99), true));
    }
}
