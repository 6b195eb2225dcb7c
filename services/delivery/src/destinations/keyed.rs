//! Orders the changes of a key for stores that have versions instead of transactions: OpenSearch and ClickHouse.
//!
//! **Invariant:** marks and versions derive from the plan and the records, so a repeated batch recognizes its changes.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use rows::RowError;
use serde::{Deserialize, Serialize};

use super::payload::derived_id;
use super::tables::field_error;
use crate::batch::{Batch, Record};
use crate::changes::Position;
use crate::destination::Rejection;

/// Identifies a change. The destination stores that of each key's last change as JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    /// Only positions of the same history can be compared.
    history: u64,
    /// A hash of the name of the topic.
    #[serde(default)]
    topic: u64,
    partition: i32,
    offset: i64,
    row: u32,
    order: Option<i64>,
    timestamp_ms: i64,
    batch_ms: i64,
    is_delete: bool,
    #[serde(skip)]
    needs_free_key: bool,
}

/// How a change relates to the stored one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Age {
    Newer,
    /// An earlier attempt at the batch has stored this change.
    Same,
    /// An earlier attempt at the batch has stored a later change. To get the same rejections, the destination sends
    /// this one with a lower version.
    Superseded,
    Older,
}

impl Mark {
    pub(super) fn new(batch: &Batch, record: &Record, position: Position) -> Mark {
        Mark {
            history: batch.plan.topic_id.0 as u64 ^ batch.history,
            topic: derived_id(0, batch.plan.topic.as_bytes()) as u64,
            partition: position.partition,
            offset: record.offset,
            row: record.part().unwrap_or(0),
            order: position.order,
            timestamp_ms: position.timestamp_ms,
            batch_ms: batch.plan.time_ms,
            is_delete: false,
            needs_free_key: position.needs_free_key,
        }
    }

    /// A change in the only partition of one batch.
    #[cfg(test)]
    pub(super) fn at_offset(offset: i64) -> Mark {
        let stored = serde_json::json!({
            "history": 1, "partition": 0, "offset": offset, "row": 0, "timestamp_ms": 0, "batch_ms": 0, "is_delete": false,
        });
        serde_json::from_value(stored).unwrap()
    }

    pub(super) fn deleting(self) -> Mark {
        Mark { is_delete: true, needs_free_key: false, ..self }
    }

    pub(super) fn position(&self) -> Position {
        let Mark { partition, order, timestamp_ms, needs_free_key, .. } = *self;
        Position { partition, order, timestamp_ms, needs_free_key, commit: None }
    }

    pub(super) fn to_json(self) -> String {
        serde_json::to_string(&self).expect("it has only numbers and a flag")
    }

    /// Compares it with the last change of its key, and with the last truncate.
    pub(super) fn age(&self, of_key: Option<Mark>, of_truncate: Option<Mark>) -> Age {
        match self.compare(of_truncate) {
            Age::Newer | Age::Same => self.compare(of_key),
            Age::Superseded | Age::Older => Age::Older,
        }
    }

    pub(super) fn compare(&self, stored: Option<Mark>) -> Age {
        let Some(stored) = stored.filter(|it| it.history == self.history) else { return Age::Newer };
        // Debezium's tombstone has a less exact position than the delete before it.
        if self.is_delete && stored.is_delete && self.order.is_none() && stored.order.is_some() {
            return Age::Older;
        }
        if self.partition != stored.partition {
            return if self.position().replaces(&stored.position()) { Age::Newer } else { Age::Older };
        }
        match (self.batch_ms.cmp(&stored.batch_ms), (self.offset, self.row).cmp(&(stored.offset, stored.row)))
        {
            // A later batch with lower offsets follows a reset or a stop.
            (Ordering::Greater, _) | (_, Ordering::Greater) => Age::Newer,
            (Ordering::Equal, Ordering::Equal) => Age::Same,
            (Ordering::Equal, Ordering::Less) => Age::Superseded,
            (Ordering::Less, _) => Age::Older,
        }
    }

    /// For the mark of a delete: whether it is part of a truncate, and another topic has written the row.
    pub(super) fn spares(&self, of_key: Option<Mark>) -> bool {
        !self.is_delete && of_key.is_some_and(|it| it.topic != self.topic)
    }

    /// Whether the source is sending its changes again.
    pub(super) fn repeats(&self, stored: Option<Mark>) -> bool {
        stored.is_some_and(|it| it.history == self.history && self.position().repeats(&it.position()))
    }

    /// See `Position::keeping`.
    pub(super) fn keeping(self, of_key: Option<Mark>) -> Mark {
        let stored = of_key.filter(|it| it.history == self.history).map(|it| it.position());
        Mark { order: self.position().keeping(stored).order, ..self }
    }

    /// See `Position::check_free_key`.
    pub(super) fn check_free_key(
        &self,
        of_key: Option<Mark>,
        of_truncate: Option<Mark>,
    ) -> Result<(), RowError> {
        let has_row =
            |it: &Mark| it.history == self.history && !it.is_delete && it.compare(of_truncate) == Age::Newer;
        of_key.filter(has_row).map_or(Ok(()), |it| self.position().check_free_key(&it.position()))
    }

    /// Whether a move takes the row of its former key to the new one.
    pub(super) fn moves_row(&self, of_former_key: Option<Mark>, of_truncate: Option<Mark>) -> bool {
        self.age(of_former_key, of_truncate) == Age::Newer && !self.repeats(of_former_key)
    }
}

/// Raises `Plan::version` where it does not follow the order of a batch: between partitions, and within one record.
#[derive(Default)]
pub(super) struct Versions {
    by_key: BTreeMap<u128, i64>,
    of_truncate: i64,
}

impl Versions {
    pub(super) fn of_change(&mut self, key: &[u8], lowest: i64) -> i64 {
        let last = self.by_key.entry(derived_id(0, key)).or_insert(self.of_truncate);
        *last = lowest.max(*last + 1);
        *last
    }

    pub(super) fn of_truncate(&mut self, lowest: i64) -> i64 {
        let highest = std::mem::take(&mut self.by_key).into_values().max().unwrap_or(self.of_truncate);
        self.of_truncate = lowest.max(highest + 1);
        self.of_truncate
    }
}

pub(super) fn without_stored_value(field: &str) -> RowError {
    field_error(field, "has a placeholder, and no stored value can replace it")
}

/// The rejections of a batch, which may be found in any order.
#[derive(Default)]
pub(super) struct Rejections {
    reasons: BTreeMap<usize, String>,
    /// Where a batch ends that stops at a rejection.
    end: Option<usize>,
}

impl Rejections {
    pub(super) fn add(&mut self, batch: &Batch, index: usize, reason: String) {
        self.reasons.entry(index).or_insert(reason);
        if batch.stops_at_rejection && self.end.is_none_or(|end| index < end) {
            self.end = Some(batch.record_start(index));
        }
    }

    /// Whether the record is still to be written.
    pub(super) fn allows(&self, index: usize) -> bool {
        self.end.is_none_or(|end| index < end) && !self.reasons.contains_key(&index)
    }

    pub(super) fn finish(self) -> Vec<Rejection> {
        let count = if self.end.is_some() { 1 } else { usize::MAX };
        self.reasons.into_iter().take(count).map(|(index, reason)| Rejection { index, reason }).collect()
    }
}
