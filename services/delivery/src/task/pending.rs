//! Records that were read and are not yet in a batch. They usually become one batch. They become several if a transform
//! or an expression makes them larger, or if a partition stops at one of them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};

use super::ledger::{Input, Progress};
use super::letters::RowSet;
use super::staging::Staged;
use crate::batch::{Decoder, Plan, Record, ends_without, share_thread};
use crate::changes::{Change, Changes, Position};
use crate::function::transform::Verdict;

/// The partition, the offset and the number in an aggregate.
type Place = (i32, i64, Option<u32>);

fn place_of(record: &Record) -> Place {
    (record.partition, record.offset, record.part())
}

/// The greatest comes first. It has the commit, the order, the timestamp, whether it is not a move, and the partition.
pub(super) type Rank = Reverse<(Option<i64>, Option<i64>, i64, bool, i32)>;

pub(super) fn rank(changes: &Changes, decoder: &dyn Decoder, record: &Record) -> Rank {
    let ordered = changes.ordered(decoder, record).ok();
    // The two records of a changed key have the same position, and the second needs the first.
    let is_move = matches!(ordered, Some((Change::Move { .. }, _)));
    let Position { commit, order, .. } = ordered.map(|(_, position)| position).unwrap_or_default();
    Reverse((commit.or(order), order, record.timestamp_ms, !is_move, record.partition))
}

struct Transformed {
    /// Dead letters have the record of the topic, so that a resend transforms it.
    original: Record,
    failure: Option<String>,
}

#[derive(Default)]
pub(super) struct Pending {
    /// Each partition ascends by offset.
    pub(super) records: Vec<Record>,
    pub(super) ends: BTreeMap<i32, i64>,
    /// For dead letters that are sent again, by partition and offset: the rows that the destination lacks.
    pub(super) missing_rows: BTreeMap<(i32, i64), RowSet>,
    pub(super) staged: Option<Staged>,
    /// The number of records that the transform has dropped.
    pub(super) dropped: usize,
    transformed: BTreeMap<Place, Transformed>,
    is_merged: bool,
}

impl Pending {
    pub(super) fn new(mut records: Vec<Record>, ends: BTreeMap<i32, i64>) -> Pending {
        records.sort_by_cached_key(|record| (record.partition, record.offset));
        Pending { records, ends, ..Pending::default() }
    }

    /// For records that are not yet transformed or merged.
    pub(super) fn take_first(&mut self, count: usize) -> Pending {
        assert!(self.transformed.is_empty() && !self.is_merged);
        let records: Vec<Record> = self.records.drain(..count).collect();
        let missing_rows = records
            .iter()
            .filter_map(|it| self.missing_rows.remove_entry(&(it.partition, it.offset)))
            .collect();
        Pending {
            records,
            missing_rows,
            ends: ends_without(self.ends.clone(), &self.records),
            ..Pending::default()
        }
    }

    /// Removes the partitions that are finished or must wait.
    pub(super) fn keep_open(&mut self, stored: &Progress, input: &Input) {
        self.ends
            .retain(|partition, end| *end > stored.offsets[partition] && !stored.waits(*partition, input));
        self.records.retain(|record| self.ends.contains_key(&record.partition));
    }

    /// A record for which the transform has failed keeps its place, without its key and value.
    pub(super) fn apply_verdicts(&mut self, mut verdict_of: impl FnMut(&Record) -> Verdict) {
        for original in std::mem::take(&mut self.records) {
            let mut failure = None;
            match verdict_of(&original) {
                Verdict::Value(value, keys) => {
                    let mut record = Record { value: Some(value), ..original.clone() };
                    if record.value != original.value {
                        // That header names the schema of the former value.
                        record.headers.retain(|(key, _)| key != schemas::framing::VALUE_HEADER);
                    }
                    let header =
                        |(name, key): (String, String)| (format!("weir.key.{name}"), Some(key.into()));
                    record.headers.extend(keys.into_iter().map(header));
                    self.records.push(record);
                }
                Verdict::Unchanged => self.records.push(original.clone()),
                Verdict::Dropped => self.dropped += 1,
                Verdict::Failed(reason) => {
                    self.records.push(Record { key: None, value: None, ..original.clone() });
                    failure = Some(reason);
                }
            }
            self.transformed.insert(place_of(&original), Transformed { original, failure });
        }
    }

    pub(super) fn has_failures(&self) -> bool {
        self.transformed.values().any(|it| it.failure.is_some())
    }

    /// Why the transform has failed.
    pub(super) fn failure(&self, record: &Record) -> Option<&String> {
        self.transformed.get(&place_of(record))?.failure.as_ref()
    }

    /// The record as it is in the topic.
    pub(super) fn original<'a>(&'a self, record: &'a Record) -> &'a Record {
        self.transformed.get(&place_of(record)).map_or(record, |it| &it.original)
    }

    /// The records of a batch as they are in the topic, including those that the transform has dropped.
    pub(super) fn originals(&self, plan: &Plan) -> Vec<Record> {
        if self.transformed.is_empty() {
            return self.records.clone();
        }
        let ranges = plan.offsets.iter().map(|(index, it)| (*index, it.start, None)..(*index, it.end, None));
        ranges.flat_map(|range| self.transformed.range(range)).map(|(_, it)| it.original.clone()).collect()
    }

    /// Interleaves the partitions, so that the older change of a key comes first. Each step takes the least of the first
    /// records. The start and the rest of the result therefore get the same order if they are merged alone.
    pub(super) async fn merge(&mut self, changes: &Changes, decoder: &dyn Decoder) {
        if std::mem::replace(&mut self.is_merged, true) || self.ends.len() < 2 {
            return;
        }
        let rank = |record: &Record| rank(changes, decoder, record);
        let mut queues: BTreeMap<i32, VecDeque<Record>> = BTreeMap::new();
        for record in self.records.drain(..) {
            queues.entry(record.partition).or_default().push_back(record);
        }
        let mut firsts: BinaryHeap<_> = queues.values().map(|queue| rank(&queue[0])).collect();
        while let Some(Reverse((.., partition))) = firsts.pop() {
            let queue = queues.get_mut(&partition).expect("each rank is of a queued record");
            self.records.extend(queue.pop_front());
            firsts.extend(queue.front().map(rank));
            share_thread(self.records.len()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decoding::RecordDecoder;
    use crate::options::Options;

    /// Each record is a partition, an offset and the value of `order.field`.
    async fn merged(records: &[(i32, i64, i64)]) -> Vec<(i32, i64, i64)> {
        let changes =
            Changes::new(&mut Options::new([("defaults", "0.3"), ("mode", "upsert"), ("order.field", "v")]))
                .unwrap();
        let record = |&(partition, offset, order): &(i32, i64, i64)| Record {
            partition,
            offset,
            timestamp_ms: 100 - order,
            key: Some("k".into()),
            value: Some(format!(r#"{{"v":{order}}}"#).into()),
            ..Record::default()
        };
        let mut pending = Pending::new(records.iter().map(record).collect(), [(0, 9), (1, 9), (2, 9)].into());
        pending.merge(&changes, &RecordDecoder::json()).await;
        pending.records.iter().map(|it| (it.partition, it.offset, 100 - it.timestamp_ms)).collect()
    }

    #[tokio::test]
    async fn concurrent_transactions_merge_in_the_order_of_their_commits() {
        let changes = Changes::new(&mut Options::new([("defaults", "0.3"), ("mode", "debezium")])).unwrap();
        for connector in ["postgresql", "sqlserver", "oracle"] {
            let record = |(partition, offset, commit, change): (i32, i64, i64, i64)| {
                let source = serde_json::json!({
                    "connector": connector, "lsn": change, "sequence": format!(r#"["{commit}","{change}"]"#),
                    "change_lsn": format!("1:{change}:1"), "commit_lsn": format!("1:{commit}:1"),
                    "commit_scn": commit.to_string(),
                });
                let value = format!(r#"{{"op":"d","source":{source}}}"#);
                Record {
                    partition,
                    offset,
                    key: Some("k".into()),
                    value: Some(value.into()),
                    ..Record::default()
                }
            };
            let records = [(0, 0, 120, 60), (1, 0, 110, 100), (1, 1, 120, 50)].map(record);
            let mut pending = Pending::new(records.into(), [(0, 9), (1, 9)].into());
            pending.merge(&changes, &RecordDecoder::json()).await;
            let partitions: Vec<_> = pending.records.iter().map(|it| it.partition).collect();
            assert_eq!(partitions, [1, 1, 0], "{connector}");
        }
    }

    #[tokio::test]
    async fn partitions_merge_by_position_wherever_the_batch_ends() {
        let expected = [(2, 0, 1), (1, 0, 2), (0, 0, 5), (0, 1, 3), (1, 1, 5), (2, 1, 6), (0, 2, 7)];
        for cut in 0..=expected.len() {
            assert_eq!([merged(&expected[..cut]).await, merged(&expected[cut..]).await].concat(), expected);
        }
    }
}
