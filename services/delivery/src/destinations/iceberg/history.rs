//! Applies the changes of a batch to its keys, one after the other. It notes where values are, and holds none.

use std::collections::BTreeMap;

use iceberg::{Key, LastChange, Place, Table};
use rows::RowError;

use crate::changes::{Applied, KeyAction, KeyState, Position};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// In `Batch::records`.
    Record(usize),
    Stored(Place),
}

/// A row that will be written.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    /// The last record that has changed it. If that is not `base`, it has moved the row to another key.
    pub(super) index: usize,
    pub(super) base: Source,
    /// The fields for which `base` has a placeholder.
    pub(super) kept: Vec<(String, Source)>,
    /// In `Selection::partitions`. None if it depends on values that the record lacks.
    pub(super) partition: Option<usize>,
    /// How many of `Schema::twins` were known at its record. Later ones must not move its values.
    pub(super) twins: usize,
}

impl Draft {
    pub(super) fn new(index: usize, base: Source) -> Draft {
        Draft { index, base, kept: Vec::new(), partition: None, twins: 0 }
    }

    pub(super) fn source_of(&self, field: &str) -> Source {
        self.kept.iter().find(|it| it.0 == field).map_or(self.base, |it| it.1)
    }

    /// It has values of at most one stored row.
    pub(super) fn place(&self) -> Option<Place> {
        let mut sources = self.kept.iter().map(|it| it.1).chain([self.base]);
        sources.find_map(|it| if let Source::Stored(place) = it { Some(place) } else { None })
    }
}

fn position_of(change: LastChange) -> Position {
    Position::new(change.partition, change.order, change.timestamp_ms)
}

fn stored(Applied { position, is_delete }: Applied) -> LastChange {
    let Position { partition, order, timestamp_ms, .. } = position;
    LastChange { partition, order, timestamp_ms, is_delete }
}

/// What a batch does to stored rows, and what it has assumed about them.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) changes: BTreeMap<Key, LastChange>,
    pub(super) last_truncate: Option<LastChange>,
    /// The last truncate of each partition in this batch.
    truncates: BTreeMap<i32, Position>,
    seen_changes: BTreeMap<Key, Option<LastChange>>,
    seen_places: BTreeMap<Key, Option<Place>>,
    seen_truncate: Option<LastChange>,
}

impl Effects {
    pub(super) fn has_truncate(&self) -> bool {
        !self.truncates.is_empty()
    }

    /// Whether the stored row with this key goes away.
    pub(super) fn removes(&self, table: &Table, key: Key) -> bool {
        let is_replaced_by =
            |it: &Position| table.last_change(key).is_none_or(|last| it.replaces(&position_of(last)));
        self.changes.contains_key(&key) || self.truncates.values().any(is_replaced_by)
    }

    /// Whether the batch has the same effects after the commits of other writers.
    pub(super) fn hold_for(&self, table: &Table) -> bool {
        self.seen_truncate == table.last_truncate()
            && self.seen_changes.iter().all(|(key, seen)| table.last_change(*key) == *seen)
            && self.seen_places.iter().all(|(key, seen)| table.place_of(*key) == *seen)
    }
}

pub(super) struct History<'a> {
    table: &'a Table,
    keeps_positions: bool,
    pub(super) rows: BTreeMap<Key, Draft>,
    pub(super) effects: Effects,
}

impl<'a> History<'a> {
    pub(super) fn new(table: &'a Table, keeps_positions: bool) -> History<'a> {
        let last_truncate = table.last_truncate();
        let effects = Effects { last_truncate, seen_truncate: last_truncate, ..Effects::default() };
        History { table, keeps_positions, rows: BTreeMap::new(), effects }
    }

    fn last_change(&mut self, key: Key) -> Option<LastChange> {
        if !self.keeps_positions {
            return None;
        }
        let stored = *self.effects.seen_changes.entry(key).or_insert_with(|| self.table.last_change(key));
        self.effects.changes.get(&key).copied().or(stored)
    }

    /// `position` is that of the next change.
    pub(super) fn state(&mut self, key: Key, position: Position) -> KeyState {
        // A truncate removes a row, and leaves its last change.
        let is_free = position.needs_free_key && self.row(key, 0).is_none();
        let applied =
            |it: LastChange| Applied { position: position_of(it), is_delete: it.is_delete || is_free };
        KeyState {
            last: self.last_change(key).map(applied),
            truncate: self.effects.last_truncate.map(position_of),
        }
    }

    /// The row that the key has before the record `index`.
    pub(super) fn row(&mut self, key: Key, index: usize) -> Option<Draft> {
        if self.effects.removes(self.table, key) {
            return self.rows.get(&key).cloned();
        }
        let place = *self.effects.seen_places.entry(key).or_insert_with(|| self.table.place_of(key));
        place.map(|it| Draft::new(index, Source::Stored(it)))
    }

    pub(super) fn put(&mut self, key: Key, change: Applied, row: Draft) {
        self.effects.changes.insert(key, stored(change));
        self.rows.insert(key, row);
    }

    pub(super) fn delete(&mut self, key: Key, position: Position) -> Result<(), RowError> {
        if let Some(change) = self.state(key, position).decide(KeyAction::Delete, position)? {
            self.effects.changes.insert(key, stored(change));
            self.rows.remove(&key);
        }
        Ok(())
    }

    pub(super) fn move_row(
        &mut self,
        [from, to]: [Key; 2],
        position: Position,
        index: usize,
    ) -> Result<(), RowError> {
        let row = self.row(from, index);
        let copy = KeyAction::Copy { from: self.state(from, position), has_row: row.is_some() };
        let change = self.state(to, position).decide(copy, position)?;
        self.delete(from, position)?;
        if let Some((change, row)) = change.zip(row) {
            self.put(to, change, Draft { index, partition: None, ..row });
        }
        Ok(())
    }

    pub(super) fn truncate(&mut self, position: Position) {
        let effects = &mut self.effects;
        if effects.last_truncate.is_some_and(|last| !position.replaces(&position_of(last))) {
            return;
        }
        self.rows
            .retain(|key, _| self.keeps_positions && !position.replaces(&position_of(effects.changes[key])));
        effects.last_truncate = self.keeps_positions.then(|| stored(Applied { position, is_delete: true }));
        let last = effects.truncates.entry(position.partition).or_insert(position);
        if !position.repeats(last) {
            *last = position;
        }
    }
}
