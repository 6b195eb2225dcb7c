//! The records that a task writes in one step.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use protocol::Uuid;
use protocol::batch::TimestampType;
use rows::{Column, Row, RowError};

use crate::overflows::Overflows;

/// What a task commits before it writes. Its successor repeats the batch with the same plan and the same records,
/// unless retention or compaction has removed some of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Differs for a delivery that was deleted and created again, or was reset.
    pub delivery_id: Uuid,
    pub topic: String,
    pub topic_id: Uuid,
    pub task: u32,
    /// Counts the batches of the task from 0, without gaps.
    pub number: u64,
    /// By partition, only for those that advance. Each range starts where the previous one of its partition ended.
    pub offsets: BTreeMap<i32, Range<i64>>,
    /// Rises with each batch of the task, also if the clock does not.
    pub time_ms: i64,
}

const VERSIONS_PER_MS: i64 = 1_000_000;

impl Plan {
    /// Orders the changes of a key: by batch, and then by offset. An offset alone would be too low after the topic is
    /// created again, or after the key has moved to another partition.
    pub fn version(&self, record: &Record) -> i64 {
        let start = self.offsets.get(&record.partition).map_or(0, |range| range.start);
        self.time_ms.saturating_mul(VERSIONS_PER_MS).saturating_add(record.offset - start)
    }

    /// The earliest time with which the next batch has only higher versions.
    pub(crate) fn next_time_ms(&self) -> i64 {
        let longest = self.offsets.values().map(|range| range.end - range.start).max();
        self.time_ms + 1 + longest.unwrap_or(0) / VERSIONS_PER_MS
    }
}

#[derive(Clone, Debug, Default)]
pub struct Record {
    pub partition: i32,
    pub offset: i64,
    pub timestamp_ms: i64,
    /// Whether the broker has set the timestamp.
    pub has_append_time: bool,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
    /// Only if the record has become several rows: the number of this one. `Decoder::value` decodes it as usual.
    pub row: Option<u32>,
    /// Only for a dead letter that is sent again. `partition` and `offset` are then those of the letter.
    pub origin: Option<Box<Origin>>,
}

/// The number of a record in its KPL aggregate, or in a value that was split.
pub(crate) const PART_HEADER: &str = "weir.kpl.part";

/// Where a record was in the delivery's topic.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
}

impl Record {
    /// `keep` may copy a field out of its fetch response.
    pub(crate) fn new(
        partition: i32,
        read: protocol::batch::Record,
        timestamp_type: TimestampType,
        mut keep: impl FnMut(Bytes) -> Bytes,
    ) -> Record {
        let headers = read
            .headers
            .into_iter()
            .map(|it| (String::from_utf8_lossy(&it.key).into_owned(), it.value.map(&mut keep)));
        Record {
            partition,
            offset: read.offset.0,
            timestamp_ms: read.timestamp,
            has_append_time: timestamp_type == TimestampType::LogAppendTime,
            headers: headers.collect(),
            key: read.key.map(&mut keep),
            value: read.value.map(keep),
            row: None,
            origin: None,
        }
    }

    /// The last header of this name, if it is text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.headers.iter().rfind(|(key, _)| key == name)?.1.as_deref()?).ok()
    }

    /// Distinguishes the records of an aggregate, or the rows of a record, in an id. Empty for other records.
    pub(crate) fn part_suffix(&self) -> String {
        self.part().map(|part| format!("-{part}")).unwrap_or_default()
    }

    pub(crate) fn part(&self) -> Option<u32> {
        self.row.or_else(|| self.header(PART_HEADER)?.parse().ok())
    }

    /// The partition and offset that users see in the destination.
    pub fn position_in_topic(&self) -> (i32, i64) {
        self.origin.as_ref().map_or((self.partition, self.offset), |it| (it.partition, it.offset))
    }
}

/// What a record's value becomes after decoding and the delivery's jq expression.
#[derive(Debug, PartialEq)]
pub enum Decoded<'a> {
    Row {
        row: Row<'a>,
        /// The columns of the record's schema. None for plain JSON, and if an expression has changed the row.
        columns: Option<&'a [Column]>,
    },
    /// The value is null.
    Tombstone,
    /// The expression has no output.
    Filtered,
}

/// Decodes records without I/O. The runner has loaded the schemas of the batch.
pub trait Decoder: Send + Sync {
    fn value<'a>(&'a self, record: &'a Record) -> Result<Decoded<'a>, RowError>;

    /// The key's fields. A key that is not a record or a JSON object has the one field `key`.
    fn key<'a>(&'a self, record: &'a Record) -> Result<Option<Row<'a>>, RowError>;

    /// Those of `schema.subject` and `column.types`.
    fn declared_columns(&self) -> Result<Vec<Column>, RowError> {
        Ok(Vec::new())
    }

    /// False for plain JSON.
    fn has_schema(&self, _: &Record) -> bool {
        false
    }

    /// Whether plain JSON, or the result of the expression, is no object. Its row has it as the field `value`.
    fn is_other_json(&self, _: &Record) -> bool {
        false
    }

    /// The SQL type at the source of a field that the row has as text or JSON.
    fn sql_type(&self, _: &Record, _field: &str) -> Option<&str> {
        None
    }

    /// Gives the fields of a key the types of `column.types`.
    fn apply_declarations(&self, _: &mut Row<'_>) -> Result<(), RowError> {
        Ok(())
    }

    /// The value before the expression. None if records can become several rows, or go to several tables.
    fn unfiltered<'a>(&'a self, _: &'a Record) -> Option<Row<'a>> {
        None
    }

    /// Whether a jq expression filters or changes values, so that a destination must not copy their bytes.
    fn has_expression(&self) -> bool {
        false
    }
}

/// Records stay encoded, and a destination decodes one at a time, so that memory follows the size of the batch.
pub struct Batch {
    pub plan: Plan,
    /// The committed offsets before this batch, also of the task's partitions that do not advance.
    pub starts: BTreeMap<i32, i64>,
    /// In the order of application; each partition ascends by offset and row. Empty if the offsets of the plan hold
    /// only markers or aborted records.
    pub records: Vec<Record>,
    pub decoder: Box<dyn Decoder>,
    /// The destination writes the records before the first one that it rejects, and returns only that rejection. It
    /// writes no row of that record.
    pub stops_at_rejection: bool,
    /// The table, index or prefix gets only some batches of the task, so their numbers and offsets have gaps.
    pub is_sparse: bool,
    /// Changes with each reset to the earliest records. Stored positions of another history must not hold changes back.
    pub history: u64,
    /// The destination fills it, also in a repetition.
    pub overflows: Overflows,
}

impl Batch {
    /// The index of the first row of the record that has the row at `index`.
    pub fn record_start(&self, index: usize) -> usize {
        let Some(own) = self.records.get(index) else { return index };
        let is_other = |it: &Record| (it.partition, it.offset) != (own.partition, own.offset);
        self.records[..index].iter().rposition(is_other).map_or(0, |at| at + 1)
    }

    /// The offsets that the task commits if the batch stops at the record at `index`.
    pub fn ends_before(&self, index: usize) -> BTreeMap<i32, i64> {
        let ends = self.plan.offsets.iter().map(|(partition, range)| (*partition, range.end));
        ends_without(ends.collect(), &self.records[index..])
    }
}

/// Lowers the ends of a batch, so that they exclude its last records.
pub(crate) fn ends_without(mut ends: BTreeMap<i32, i64>, rest: &[Record]) -> BTreeMap<i32, i64> {
    ends.extend(rest.iter().rev().map(|record| (record.partition, record.offset)));
    ends
}

const RECORDS_PER_TURN: usize = 64;

/// Call it in a loop that decodes records, with the index of each. Deliveries share their threads, and a batch with an
/// expensive expression can take minutes.
pub async fn share_thread(index: usize) {
    if (index + 1).is_multiple_of(RECORDS_PER_TURN) {
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortened_batch_ends_at_the_first_remaining_record_of_each_partition() {
        let rest = [(1, 4), (2, 0), (1, 7)].map(|(partition, offset)| Record {
            partition,
            offset,
            ..Record::default()
        });
        assert_eq!(ends_without([(0, 9), (1, 9), (2, 9)].into(), &rest), [(0, 9), (1, 4), (2, 0)].into());
    }

    #[test]
    fn the_next_batch_has_higher_versions_also_after_millions_of_offsets() {
        let record = |offset| Record { offset, ..Record::default() };
        for end in [6, 1_000_005, 1_000_006, 7_000_000] {
            let (delivery_id, topic, topic_id) = (Uuid(1), "t".to_owned(), Uuid(2));
            let offsets = [(0, 5..end)].into();
            let plan = Plan { delivery_id, topic, topic_id, task: 0, number: 0, offsets, time_ms: 100 };
            let next = Plan { offsets: [(0, 0..1)].into(), time_ms: plan.next_time_ms(), ..plan.clone() };
            assert!(plan.version(&record(end - 1)) < next.version(&record(0)), "{end}");
        }
    }
}
