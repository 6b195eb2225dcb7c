//! What a partition must and may contain, judging only by the requests of its clients and their responses.
//!
//! | an acknowledged record may be absent if | |
//! |---|---|
//! | it is below the log start | and it was late, DeleteRecords has named it, or compaction may have removed it |
//! | compaction was ever enabled | and it is a tombstone, or the replica has a later record of its key, or a tombstone may have followed |
//!
//! A deleted key may return if a replica had not flushed its tombstone when it lost power. The topics keep tombstones for
//! so short a time that the other replicas may already have removed it.
//!
//! A request without a response may take effect at any later time, also on the next topic of the same name.

mod copies;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use protocol::Uuid;

pub(super) const UNEXPECTED: &str = "aborted, or of a deleted topic";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) key: String,
    /// Unique. None for a tombstone.
    pub(super) value: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct TopicModel {
    /// None while the topic is being deleted or created.
    pub(super) id: Option<Uuid>,
    pub(super) partition_count: i32,
    pub(super) may_be_compacted: bool,
    /// By partition, the highest offset of a DeleteRecords with an unknown outcome, or that a replica may have missed.
    pub(super) doubtful_starts: BTreeMap<i32, i64>,
    /// The values of transactions whose commit was requested. They are sent by the name of the topic.
    pub(super) committable: BTreeSet<String>,
    /// The number of the newest claim that was acknowledged.
    pub(super) claim_number: u64,
    pub(super) claim_fault: Option<String>,
    /// From a fail-over until the rejoin: the former primary, and the id of its topic.
    lost: Option<(usize, Uuid)>,
    partitions: BTreeMap<(Uuid, i32), PartitionModel>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct PartitionModel {
    /// A list, so that an offset that was acknowledged twice shows.
    pub(super) acknowledged: Vec<(i64, Record)>,
    pub(super) doubtful: Vec<Record>,
    /// The acknowledged records that a standby lacked after a fail-over.
    uncopied: Vec<(i64, Record)>,
    /// The offsets of the records that are older than the retention.
    pub(super) late: BTreeSet<i64>,
    /// The highest offset of an acknowledged DeleteRecords.
    pub(super) deleted_to: i64,
    /// The offsets that a replica had not flushed when it lost power.
    pub(super) unflushed: Vec<Range<i64>>,
}

/// What a consumer with `read_committed` gets from one replica.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) start: i64,
    pub(super) records: BTreeMap<i64, Record>,
}

impl TopicModel {
    pub(super) fn partition(&mut self, id: Uuid, index: i32) -> &mut PartitionModel {
        self.partitions.entry((id, index)).or_default()
    }

    /// Returns the first broken promise.
    pub(super) fn check(&self, id: Uuid, index: i32, contents: &Contents) -> Result<(), String> {
        let unused = PartitionModel::default();
        let partition = self.partitions.get(&(id, index)).unwrap_or(&unused);
        if contents.start < partition.deleted_to {
            return Err(format!(
                "deleted records return: it starts at {}, not {}",
                contents.start, partition.deleted_to
            ));
        }
        self.check_present(partition, contents)?;
        let deletable_to = partition.deleted_to.max(*self.doubtful_starts.get(&index).unwrap_or(&0));
        for (offset, record) in &partition.acknowledged {
            let is_right = match contents.records.get(offset) {
                Some(found) => found == record,
                None if *offset < contents.start
                    && (*offset < deletable_to || partition.late.contains(offset)) =>
                {
                    true
                }
                None => self.may_be_compacted && partition.may_compact(*offset, record, contents),
            };
            if !is_right {
                let found = contents.records.get(offset);
                let of_key = |(_, other): &(i64, &Record)| other.key == record.key;
                tracing::debug!(
                    acknowledged = ?Vec::from_iter(partition.acknowledged.iter().map(|(at, it)| (*at, it)).filter(of_key)),
                    stored = ?Vec::from_iter(contents.records.iter().map(|(at, it)| (*at, it)).filter(of_key)),
                    "the records of a key are wrong"
                );
                return Err(format!(
                    "lost or changed: {record:?} at {offset} is {found:?}; the log starts at {}",
                    contents.start
                ));
            }
        }
        Ok(())
    }

    fn check_present(&self, partition: &PartitionModel, contents: &Contents) -> Result<(), String> {
        let mut values = BTreeSet::new();
        for (offset, record) in &contents.records {
            if record.value.as_ref().is_some_and(|value| !values.insert(value)) {
                return Err(format!("repeated: {record:?} at {offset}"));
            }
            let is_expected = partition.acknowledged.iter().any(|(at, sent)| at == offset && sent == record)
                || partition.doubtful.contains(record)
                || record.value.as_ref().is_some_and(|value| self.committable.contains(value));
            if !is_expected {
                return Err(format!("{UNEXPECTED}: {record:?} at {offset}"));
            }
        }
        Ok(())
    }
}

impl PartitionModel {
    /// Whether compaction may have removed an acknowledged record.
    fn may_compact(&self, offset: i64, record: &Record, contents: &Contents) -> bool {
        let has_key = |other: &&Record| other.key == record.key;
        if contents.records.range(offset..).any(|(_, other)| has_key(&other)) {
            return true;
        }
        // Otherwise an older value would be the last one of its key.
        if contents.records.values().rfind(has_key).is_some_and(|older| older.value.is_some())
            && !self.unflushed.iter().any(|offsets| offsets.contains(&offset))
        {
            return false;
        }
        let later = self.acknowledged.iter().filter(|(at, _)| *at > offset).map(|(_, other)| other);
        let mut successors = later.chain(&self.doubtful).filter(has_key);
        record.value.is_none() || successors.any(|other| other.value.is_none() || offset < contents.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records are written as `key=value`, or as `key` for a tombstone. `-` is an offset without a record.
    fn records(text: &str) -> impl Iterator<Item = (i64, Record)> {
        let record =
            |word: &str| Record { key: word[..1].to_owned(), value: word.get(2..).map(str::to_owned) };
        (0..).zip(text.split(' ')).filter(|(_, word)| *word != "-").map(move |(at, word)| (at, record(word)))
    }

    fn accepts(may_be_compacted: bool, start: i64, stored: &str) -> bool {
        let mut model = TopicModel { may_be_compacted, ..TopicModel::default() };
        model.partition(Uuid(1), 0).acknowledged = records("a=1 b=2 a=3 b").collect();
        model.partition(Uuid(1), 0).late.insert(0);
        model.check(Uuid(1), 0, &Contents { start, records: records(stored).collect() }).is_ok()
    }

    #[test]
    fn a_loss_of_power_excuses_only_an_unflushed_tombstone() {
        let accepts = |unflushed: Range<i64>, stored: &str| {
            let mut model = TopicModel { may_be_compacted: true, ..TopicModel::default() };
            model.partition(Uuid(1), 0).acknowledged = records("a=1 b=2 a=3 b").collect();
            model.partition(Uuid(1), 0).unflushed.push(unflushed);
            model.check(Uuid(1), 0, &Contents { start: 0, records: records(stored).collect() }).is_ok()
        };
        assert!(accepts(2..4, "- b=2 a=3 -"));
        assert!(!accepts(0..3, "- b=2 a=3 -"), "the tombstone came later");
        assert!(!accepts(2..4, "a=1 - - b"), "the last value is lost");
    }

    #[test]
    fn only_retention_and_compaction_explain_an_absent_record() {
        assert!(accepts(false, 0, "a=1 b=2 a=3 b") && accepts(false, 1, "- b=2 a=3 b"));
        assert!(accepts(true, 0, "- - a=3 b") && accepts(true, 0, "- - a=3 -"));
        assert!(!accepts(false, 2, "- - a=3 b"), "the second record was not late");
        assert!(!accepts(false, 0, "- - a=3 b"), "the topic is not compacted");
        assert!(!accepts(true, 0, "a=1 - - b"), "the last value is lost");
        assert!(!accepts(true, 0, "- b=2 a=3 -"), "a deleted key returns");
        assert!(!accepts(true, 0, "- - a=3 b a=3"), "a record is repeated");
        assert!(!accepts(true, 0, "- - a=3 b c=9"), "no client has sent it");
    }
}
