//! Recognizes repeated changes in stores that have versions instead of transactions: OpenSearch and ClickHouse.
//!
//! **Invariant:** marks and versions derive from the plan and the records, so a repeated batch recognizes its changes.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use rows::RowError;
use serde::{Deserialize, Serialize};

use super::payload::derived_id;
use super::tables::field_error;
use crate::batch::{Batch, Record};
use crate::changes::{Applied, KeyAction, KeyState, Position};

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

/// What is stored for a key.
#[derive(Clone, Copy)]
pub(super) struct Marks {
    pub(super) of_key: Option<Mark>,
    pub(super) of_truncate: Option<Mark>,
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

    /// See `KeyState::decide`. It also returns whether an earlier attempt has stored the change.
    pub(super) fn decide(self, action: KeyAction, stored: Marks) -> Result<Option<(Age, Mark)>, RowError> {
        let age = self.age(stored);
        let is_skipped = match action {
            KeyAction::Replace => false,
            KeyAction::Update { .. } | KeyAction::Copy { .. } => age == Age::Superseded,
            // A truncate spares the rows that another topic has written.
            KeyAction::Delete => !self.is_delete && stored.of_key.is_some_and(|it| it.topic != self.topic),
        };
        if is_skipped || age == Age::Older {
            return Ok(None);
        }
        let applied = self.state(stored).decide(action, self.position())?;
        Ok(applied.map(|it| (age, Mark { order: it.position.order, ..self })))
    }

    /// The action of a move. An earlier attempt may have changed its former key.
    pub(super) fn copy_from(self, former: Marks, has_row: bool) -> KeyAction {
        KeyAction::Copy { from: self.state(former), has_row: has_row && self.age(former) == Age::Newer }
    }

    fn state(self, Marks { of_key, of_truncate }: Marks) -> KeyState {
        let last = of_key.filter(|it| it.history == self.history && it.compare(of_truncate) == Age::Newer);
        KeyState {
            last: last.map(|it| Applied { position: it.position(), is_delete: it.is_delete }),
            truncate: of_truncate.filter(|it| it.history == self.history).map(|it| it.position()),
        }
    }

    fn age(self, stored: Marks) -> Age {
        match self.age_in_partition(stored.of_truncate) {
            Age::Newer | Age::Same => self.age_in_partition(stored.of_key),
            Age::Superseded | Age::Older => Age::Older,
        }
    }

    pub(super) fn compare(self, stored: Option<Mark>) -> Age {
        match stored.filter(|it| it.history == self.history) {
            Some(it) if !self.position().replaces(&it.position()) => Age::Older,
            _ => self.age_in_partition(stored),
        }
    }

    /// It is newer than the changes of other partitions, which `KeyState` compares.
    fn age_in_partition(self, stored: Option<Mark>) -> Age {
        let stored = stored.filter(|it| (it.history, it.partition) == (self.history, self.partition));
        let Some(stored) = stored else { return Age::Newer };
        match (self.batch_ms.cmp(&stored.batch_ms), (self.offset, self.row).cmp(&(stored.offset, stored.row)))
        {
            // A later batch with lower offsets follows a reset or a stop.
            (Ordering::Greater, _) | (_, Ordering::Greater) => Age::Newer,
            (Ordering::Equal, Ordering::Equal) => Age::Same,
            (Ordering::Equal, Ordering::Less) => Age::Superseded,
            (Ordering::Less, _) => Age::Older,
        }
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
