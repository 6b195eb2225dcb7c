//! Checks a list of aborted transactions against the markers of the batches. The list comes from files without a
//! checksum, and a wrong entry shows aborted records to consumers or hides committed ones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use protocol::batch::{Batch, ControlRecord, batches};
use protocol::bounds::DECOMPRESSED_BATCH_BYTES_MAX;
use storage::ProducerState;

use crate::error::RemoteError;
use crate::replica::Replica;

/// An aborted transaction: the producer id, the first offset, and the offset of the marker.
pub type Abort = (i64, i64, i64);

/// Whether a marker commits, and its coordinator epoch. None for other batches.
pub(crate) fn marker_of(batch: &Batch) -> Option<(bool, i32)> {
    let mut records = batch.header.is_control().then(|| batch.records(DECOMPRESSED_BATCH_BYTES_MAX))?.ok()?;
    match ControlRecord::read(&records.next()?.ok()?).ok()?? {
        ControlRecord::Commit(marker) => Some((true, marker.coordinator_epoch)),
        ControlRecord::Abort(marker) => Some((false, marker.coordinator_epoch)),
        _ => None,
    }
}

/// A transaction whose marker has not been read yet.
struct Open {
    first_offset: i64,
    /// The entry of the list that covers its first batch.
    listed: Option<Abort>,
}

pub(crate) struct AbortScan {
    offsets: Range<i64>,
    /// The offsets of the listed markers, by producer and first offset.
    listed: BTreeMap<(i64, i64), i64>,
    open: BTreeMap<i64, Open>,
    /// The producers that have a marker among the batches so far.
    ended: BTreeSet<i64>,
    found: Vec<Abort>,
    /// Consumers of these offsets would get wrong records.
    is_wrong: bool,
    /// An entry has a wrong marker after the offsets.
    is_inexact: bool,
}

impl AbortScan {
    pub(crate) fn new(offsets: Range<i64>, list: &[Abort]) -> AbortScan {
        AbortScan {
            offsets,
            listed: list.iter().map(|&(producer_id, first, marker)| ((producer_id, first), marker)).collect(),
            open: BTreeMap::new(),
            ended: BTreeSet::new(),
            found: Vec::new(),
            is_wrong: !list.is_sorted_by_key(|(.., marker)| *marker),
            is_inexact: false,
        }
    }

    fn covering(&self, producer_id: i64, offset: i64) -> Option<Abort> {
        let (&(_, first), &marker) =
            self.listed.range((producer_id, i64::MIN)..=(producer_id, offset)).next_back()?;
        (offset <= marker).then_some((producer_id, first, marker))
    }

    /// Takes the next batch within the offsets.
    pub(crate) fn add(&mut self, batch: &Batch) {
        let header = &batch.header;
        if header.is_control() {
            self.end(batch);
        } else if header.is_transactional() && header.record_count > 0 {
            let (producer_id, first_offset) = (header.producer_id.0, header.base_offset.0);
            let listed = self.covering(producer_id, first_offset);
            let open = self.open.entry(producer_id).or_insert(Open { first_offset, listed });
            self.is_wrong |= open.listed != listed;
        }
    }

    /// Adds the transactions that are open at the end, but have no batch within the offsets.
    pub(crate) fn add_open(&mut self, producers: &ProducerState) {
        for (producer_id, producer) in producers.producers() {
            if let Some(first_offset) = producer.transaction_first_offset {
                let listed = self.covering(*producer_id, self.offsets.end - 1);
                let open = self.open.entry(*producer_id).or_insert(Open { first_offset, listed });
                open.first_offset = open.first_offset.min(first_offset);
            }
        }
    }

    fn end(&mut self, batch: &Batch) {
        let (producer_id, offset) = (batch.header.producer_id.0, batch.header.base_offset.0);
        let is_first = self.ended.insert(producer_id);
        let start = self.offsets.start;
        let began_earlier = |listed: &Abort| is_first && listed.1 < start;
        let is_commit = marker_of(batch).map(|(is_commit, _)| is_commit);
        let Some(Open { first_offset, listed }) = self.open.remove(&producer_id) else {
            let listed = self.covering(producer_id, offset).filter(began_earlier);
            self.found.extend(listed.filter(|listed| listed.2 == offset && is_commit != Some(true)));
            return;
        };
        // Compaction may have emptied the marker.
        let is_abort = is_commit.map_or(listed.is_some(), |is_commit| !is_commit);
        self.is_wrong |= is_abort != listed.is_some();
        if let Some((.., marker)) = listed.filter(|listed| listed.2 != offset) {
            self.is_inexact = true;
            self.is_wrong |= marker.min(offset) < self.offsets.end;
        }
        if is_abort {
            let first = listed.filter(began_earlier).map_or(first_offset, |listed| listed.1);
            self.found.push((producer_id, first, offset));
        }
    }

    /// Reads the batches after the offsets until all open transactions have ended, or the committed ones have.
    pub(crate) async fn read_markers(&mut self, replica: &dyn Replica) -> Result<(), RemoteError> {
        let (mut from, mut count) = (self.offsets.end, 0);
        while !self.open.is_empty() {
            if std::mem::replace(&mut count, self.open.len()) != self.open.len() {
                from = replica.skip_open(from, self.open.keys().copied().collect()).await?;
            }
            let Some((bytes, next)) = replica.read(from..i64::MAX).await? else { break };
            for batch in batches(bytes).map_while(Result::ok) {
                if batch.header.is_control() && self.open.contains_key(&batch.header.producer_id.0) {
                    self.end(&batch);
                }
            }
            from = next;
        }
        Ok(())
    }

    /// Counts the open transactions as aborted by markers from `marker` on, unless the list has them.
    pub(crate) fn abort_open(&mut self, marker: i64) {
        for ((producer_id, open), marker) in self.open.iter_mut().zip(marker..) {
            open.listed.get_or_insert((*producer_id, open.first_offset, marker));
        }
    }

    pub(crate) fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    pub(crate) fn is_wrong(&self) -> bool {
        self.is_wrong
    }

    pub(crate) fn is_exact(&self) -> bool {
        !self.is_wrong && !self.is_inexact
    }

    /// The list that the batches show. A transaction whose marker was not read keeps its entry.
    pub(crate) fn into_list(mut self) -> Vec<Abort> {
        self.found.extend(self.open.values().filter_map(|open| open.listed));
        self.found.sort_by_key(|(.., marker)| *marker);
        self.found
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchOptions, end_transaction_batch};
    use protocol::ids::{Offset, ProducerId};

    use super::*;

    /// Producer 1 commits at offset 2, and aborts at 5 and 9. Producer 2 aborts at 6.
    fn scan(list: &[Abort]) -> AbortScan {
        let (data, commit, abort) = (None, Some(true), Some(false));
        let log = [(1, data), (2, data), (1, commit), (1, data), (1, data), (1, abort), (2, abort)];
        let log = log.into_iter().chain([(1, data), (1, data), (1, abort)]);
        let mut scan = AbortScan::new(0..10, list);
        for ((id, is_commit), offset) in log.zip(0..) {
            let producer_id = ProducerId(id);
            let mut data =
                BatchBuilder::new(BatchOptions { transactional: true, producer_id, ..Default::default() });
            data.append(0, None, Some(b"v"), &[]);
            let mut batch = match is_commit {
                Some(is_commit) => end_transaction_batch(is_commit, producer_id, 0, 0, 0),
                None => data.finish(),
            };
            batch.header.base_offset = Offset(offset);
            scan.add(&batch);
        }
        scan
    }

    #[test]
    fn every_changed_or_missing_entry_is_found_and_corrected() {
        let right = [(1, 3, 5), (2, 1, 6), (1, 7, 9)];
        assert!(scan(&right).is_exact());
        for at in 0..right.len() {
            let (id, first, marker) = right[at];
            let changes = [(id ^ 4, first, marker), (id, first + 1, marker), (id, first, marker + 16)];
            for change in changes.map(Some).into_iter().chain([Some((1, 0, marker)), None]) {
                let mut list = right.to_vec();
                list.splice(at..=at, change);
                let scan = scan(&list);
                assert!(scan.is_wrong(), "{list:?}");
                assert_eq!(scan.into_list(), right, "{list:?}");
            }
        }
    }
}
