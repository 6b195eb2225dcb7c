//! Checks that a compacted topic has the same keys and latest values in both clusters.
//!
//! ```text
//!   source   .  k2=b  .   k3=c          the cleaner has removed k1=a and, later, the tombstone of k1
//!   copy    k1=a k2=b  .  k3=c          k1 is still here: a deletion is missing
//! ```
//!
//! Each cluster compacts independently, so a record may be missing in one of them. That is correct if both have a later
//! record for the key, or if neither has the key. A key is held in memory only while its latest record exists in just
//! one cluster.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::batch::{Batch, BatchError, Record};
use protocol::bounds;

/// The maximum number of differing keys held in memory.
const KEYS_MAX: usize = 10_000_000;

/// A key's newest record in each cluster since the last common one: its offset, and whether it has a value.
#[derive(Clone, Copy, Debug, Default)]
struct Newest {
    source: Option<(i64, bool)>,
    copy: Option<(i64, bool)>,
}

impl Newest {
    /// The offsets of the current values. A key without a value counts as deleted, with or without a tombstone.
    fn values(&self) -> (Option<i64>, Option<i64>) {
        let value =
            |newest: Option<(i64, bool)>| newest.filter(|(_, has_value)| *has_value).map(|(at, _)| at);
        (value(self.source), value(self.copy))
    }
}

/// The keys whose latest record differs between the clusters.
#[derive(Debug, Default)]
pub(super) struct Keys(BTreeMap<Bytes, Newest>);

impl Keys {
    /// Drops the keys of a batch that both clusters have, or that the source has after the compared range.
    pub(super) fn superseded_by(&mut self, batch: &Batch) -> Result<(), String> {
        if !self.0.is_empty() {
            records(Some(batch))?.values().for_each(|record| self.forget(record));
        }
        Ok(())
    }

    /// Drops a key whose newest record so far is in both clusters.
    fn forget(&mut self, record: &Record) {
        if let Some(key) = &record.key {
            self.0.remove(key);
        }
    }

    /// Processes a batch that exists in only one cluster or differs between them. Returns the first offset at which
    /// both have a record and the records differ.
    pub(super) fn take(
        &mut self,
        source: Option<&Batch>,
        copy: Option<&Batch>,
    ) -> Result<Option<i64>, String> {
        let (there, here) = (records(source)?, records(copy)?);
        let offsets: BTreeSet<i64> = there.keys().chain(here.keys()).copied().collect();
        for offset in offsets {
            let (one, other) = (there.get(&offset), here.get(&offset));
            if let (Some(one), Some(other)) = (one, other) {
                if !one.has_content_of(other) {
                    return Ok(Some(offset));
                }
                self.forget(one);
                continue;
            }
            let Some(key) = one.or(other).and_then(|record| record.key.as_ref()) else {
                continue;
            };
            // Copy the key, because a slice would keep the whole batch in memory.
            let newest = self.0.entry(Bytes::copy_from_slice(key)).or_default();
            if let Some(record) = one {
                newest.source = Some((offset, record.value.is_some()));
            }
            if let Some(record) = other {
                newest.copy = Some((offset, record.value.is_some()));
            }
        }
        match self.0.len() {
            ..=KEYS_MAX => Ok(None),
            _ => Err(format!(
                "more than {KEYS_MAX} keys differ: retry after both clusters have compacted the topic"
            )),
        }
    }

    /// Whether a key has a value on one side that the other side does not have.
    pub(super) fn have_differences(&self) -> bool {
        self.0.values().any(|newest| newest.values().0 != newest.values().1)
    }

    /// Describes the first difference.
    pub(super) fn difference(&self) -> Option<String> {
        let at = |newest: &Newest| newest.values().0.into_iter().chain(newest.values().1).min();
        let differing = self.0.iter().filter(|(_, newest)| newest.values().0 != newest.values().1);
        let (key, newest) = differing.min_by_key(|(_, newest)| at(newest))?;
        let key = String::from_utf8_lossy(key);
        Some(match newest.values() {
            (None, Some(here)) => format!(
                "at offset {here}: the copy has a value of key {key:?}, which was deleted at the source; delete the \
                 mirror topic, so that it is copied again"
            ),
            (Some(there), None) => {
                format!("at offset {there}: the source has a value of key {key:?}, and the copy has none")
            }
            (there, here) => format!(
                "at offset {}: the newest value of key {key:?} is at offset {} at the source, and at {} in the copy",
                at(newest).unwrap_or_default(),
                there.unwrap_or_default(),
                here.unwrap_or_default()
            ),
        })
    }
}

/// The records of a batch by offset. Empty for a control batch.
fn records(batch: Option<&Batch>) -> Result<BTreeMap<i64, Record>, String> {
    let Some(batch) = batch.filter(|batch| !batch.header.is_control()) else { return Ok(BTreeMap::new()) };
    let at = batch.header.base_offset;
    let unreadable = |error: BatchError| format!("the batch at offset {at} cannot be read: {error}");
    let records = batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX).map_err(unreadable)?;
    records.map(|record| record.map(|record| (record.offset.0, record)).map_err(unreadable)).collect()
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchOptions, RecordHeader};
    use protocol::ids::Offset;

    use super::*;

    /// Records at these offsets; without a value they delete their key.
    fn batch(records: &[(i64, &str, Option<&str>)]) -> Batch {
        let base_offset = Offset(records[0].0);
        let mut batch = BatchBuilder::new(BatchOptions { base_offset, ..Default::default() });
        for (offset, key, value) in records {
            batch.append_at(Offset(*offset), 7, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
        }
        batch.finish()
    }

    #[test]
    fn a_deleted_key_that_the_copy_still_has_is_found() {
        let mut keys = Keys::default();
        assert_eq!(keys.take(None, Some(&batch(&[(0, "k1", Some("a"))]))), Ok(None));
        assert!(keys.have_differences());
        keys.superseded_by(&batch(&[(1, "k2", Some("b"))])).expect("readable");
        let difference = keys.difference().expect("k1 is still there");
        assert!(
            difference.contains("at offset 0") && difference.contains("deleted at the source"),
            "{difference}"
        );
        // A later record at the source is on its way.
        keys.superseded_by(&batch(&[(9, "k1", Some("c"))])).expect("readable");
        assert_eq!((keys.difference(), keys.have_differences()), (None, false));
    }

    #[test]
    fn another_timestamp_or_header_is_a_difference() {
        let with = |timestamp_ms, header: &'static str| {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            let header = RecordHeader { key: "h".into(), value: Some(header.into()) };
            batch.append(timestamp_ms, Some(b"k"), Some(b"v"), &[header]);
            batch.finish()
        };
        for (other, expected) in [(with(7, "a"), None), (with(8, "a"), Some(0)), (with(7, "b"), Some(0))] {
            assert_eq!(Keys::default().take(Some(&with(7, "a")), Some(&other)), Ok(expected));
        }
    }

    #[test]
    fn independent_compaction_is_not_a_difference() {
        let mut keys = Keys::default();
        // The source has cleaned the first value of k1, the copy has cleaned a tombstone and what it has deleted.
        let (there, here) = (
            batch(&[(1, "k2", Some("b")), (2, "k3", Some("c")), (3, "k3", None)]),
            batch(&[(0, "k1", Some("a")), (1, "k2", Some("b"))]),
        );
        assert_eq!(keys.take(Some(&there), Some(&here)), Ok(None));
        keys.superseded_by(&batch(&[(4, "k1", Some("d"))])).expect("readable");
        assert_eq!(keys.difference(), None);
        let other = batch(&[(1, "k2", Some("x"))]);
        assert_eq!(keys.take(Some(&there), Some(&other)), Ok(Some(1)), "another value at the same offset");
    }
}
