//! Passes the changes of a batch to the planner, to find the table that they need and the records that fit.
//!
//! **Invariant:** with the new defaults, the decision for a record depends only on the records before it, and not on
//! whether they are in the same batch.

use std::collections::{BTreeMap, BTreeSet};

use rows::{Column, Growth, Planner, Row, RowError};

use super::sql_store::{NOTES_MAX, SqlStore};
use super::{Dialect, Rules, Table, TableColumn};
use crate::batch::{Batch, Decoder, Record, share_thread};
use crate::changes::Change;
use crate::destination::{Forecast, ForecastColumn, Rejection};
use crate::destinations::keyed::without_stored_value;

/// The table that a batch needs.
pub(in crate::destinations) struct Layout {
    /// New columns come last.
    pub(in crate::destinations) table: Table,
    /// The records that fit and have an effect.
    pub(crate) accepted: Vec<usize>,
    /// The accepted records that truncate the table.
    pub(crate) truncates: Vec<usize>,
    pub(crate) rejections: Vec<Rejection>,
    /// The start of the first record that changes the type of a column which earlier records have written.
    pub(crate) first_retyping: Option<usize>,
    notes: BTreeSet<String>,
}

impl Layout {
    pub(crate) fn forecast(&self, stored: &Table) -> Forecast {
        let columns = self.table.columns.iter().enumerate().map(|(at, column)| ForecastColumn {
            name: column.name.clone(),
            kind: column.sql_type.clone(),
            is_changed: stored.columns.get(at) != Some(column),
        });
        Forecast {
            columns: columns.collect(),
            rejections: self.rejections.clone(),
            notes: self.notes.iter().cloned().collect(),
        }
    }
}

impl Table {
    pub(crate) async fn layout(&self, dialect: &dyn Dialect, rules: &Rules, batch: &Batch) -> Layout {
        self.layout_from(dialect, rules, batch, &BTreeMap::new(), batch.records.len()).await
    }

    /// Leaves out the records before these offsets, and those from the index `end`.
    pub(crate) async fn layout_from(
        &self,
        dialect: &dyn Dialect,
        rules: &Rules,
        batch: &Batch,
        starts: &BTreeMap<i32, i64>,
        end: usize,
    ) -> Layout {
        let mut draft = Draft {
            dialect,
            rules,
            stored: self,
            columns: self.columns.clone(),
            table: self.clone(),
            decoder: &*batch.decoder,
            followed: Vec::new(),
            has_retyped: false,
            overflowed: Vec::new(),
            notes: BTreeSet::new(),
        };
        let mut accepted = Vec::new();
        let mut first_retyping = None;
        let mut truncates = Vec::new();
        let mut rejections = Vec::new();
        for (index, record) in batch.records[..end].iter().enumerate() {
            share_thread(index).await;
            if starts.get(&record.partition).is_some_and(|start| record.offset < *start) {
                continue;
            }
            let change = draft.table.change(dialect, rules, draft.decoder, record);
            match change.and_then(|(mut it, _)| draft.add_change(record, &mut it).map(|()| it)) {
                Ok(Change::Skip) => {}
                Ok(change) => {
                    accepted.push(index);
                    batch.overflows.note(index, &std::mem::take(&mut draft.overflowed));
                    if std::mem::take(&mut draft.has_retyped) && first_retyping.is_none() {
                        first_retyping = Some(batch.record_start(index)).filter(|start| *start > accepted[0]);
                    }
                    truncates.extend(matches!(change, Change::Truncate).then_some(index));
                }
                Err(RowError(reason)) => {
                    rejections.push(Rejection { index, reason });
                    if batch.stops_at_rejection {
                        break;
                    }
                }
            }
        }
        Layout { table: draft.table, accepted, truncates, rejections, first_retyping, notes: draft.notes }
    }
}

/// The table after the records so far.
struct Draft<'a> {
    dialect: &'a dyn Dialect,
    rules: &'a Rules,
    stored: &'a Table,
    table: Table,
    /// The planner's copy of its columns.
    columns: Vec<TableColumn>,
    decoder: &'a dyn Decoder,
    /// The last schema whose types the columns have followed.
    followed: Vec<Column>,
    has_retyped: bool,
    /// The fields of the latest row that are in the overflow column.
    overflowed: Vec<String>,
    notes: BTreeSet<String>,
}

impl Draft<'_> {
    fn growth(&self) -> Growth {
        let table = if self.rules.has_new_defaults { &self.table } else { self.stored };
        match self.rules.growth {
            _ if !table.exists() => Growth::AddAndWiden,
            growth if table.is_fixed => growth.fixed(),
            growth => growth,
        }
    }

    fn add_change(&mut self, record: &Record, change: &mut Change<'_>) -> Result<(), RowError> {
        // Such a delete leaves the type of the key to the first row.
        if !self.table.exists() && self.rules.untyped_key(change).is_some() {
            return Ok(());
        }
        match change {
            Change::Skip | Change::Truncate => Ok(()),
            Change::Append { row, columns } => self.add(record, Vec::new(), row, *columns),
            Change::Delete { key } => self.add(record, self.key(key)?, key, None),
            Change::Move { from, to } => {
                [from, to].into_iter().try_for_each(|key| self.add(record, self.key(key)?, key, None))
            }
            Change::Upsert { key, row, columns, unchanged } => {
                let is_lost =
                    |name: &&String| self.dialect.columns_of(&self.table, self.rules, name).is_empty();
                match unchanged.iter().find(is_lost).filter(|_| self.growth() != Growth::Ignore) {
                    Some(name) => Err(without_stored_value(name)),
                    None => self.add(record, self.key(key)?, row, *columns),
                }
            }
        }
    }

    /// `columns` may be declared ones, also if the record has no schema.
    fn add(
        &mut self,
        record: &Record,
        key: Vec<String>,
        row: &mut Row<'_>,
        columns: Option<&[Column]>,
    ) -> Result<(), RowError> {
        let Draft { dialect, rules, stored, decoder, .. } = *self;
        let (growth, overflow) = (self.growth(), self.overflow_name());
        let (table, key_names, notes) = (&self.table, &key[..], Vec::new());
        let has_schema = decoder.has_schema(record);
        let store =
            SqlStore { dialect, rules, stored, table, decoder, record, has_schema, growth, key_names, notes };
        let overflow = overflow.as_deref();
        let reserved = overflow.as_slice();
        let of_row = rows::Rules { overflow, reserved, key: &key, ..rules.fitting.rules(has_schema) };
        let mut planner = Planner::new(store, of_row, growth, self.columns.len());
        let schema = columns.unwrap_or_default();
        let is_new_schema = !schema.is_empty() && self.followed != schema;
        let overflowed = planner.fit(&mut self.columns, row, schema, is_new_schema)?;
        let Planner { store: SqlStore { notes, .. }, is_changed, .. } = planner;
        if is_new_schema {
            self.followed = schema.to_vec();
        }
        if is_changed {
            self.apply(key);
        }
        if !row.iter().any(|(name, _)| self.table.find(rules, &dialect.column_name(name)).is_some()) {
            return Err(RowError("the record has no field that a column can store".to_owned()));
        }
        self.overflowed = overflowed.iter().map(|name| dialect.column_name(name).into_owned()).collect();
        self.notes.extend(notes.into_iter().take(NOTES_MAX - self.notes.len()));
        Ok(())
    }

    fn apply(&mut self, key: Vec<String>) {
        if !self.table.exists() && !self.columns.is_empty() {
            self.table.key = key;
            self.table.is_own = true;
        }
        let (known, added) = self.columns.split_at(self.table.columns.len());
        self.has_retyped |= known != self.table.columns;
        self.table.columns.clone_from_slice(known);
        added.iter().for_each(|column| self.table.push(column.clone()));
    }

    /// The sorted columns of a record's key.
    fn key(&self, key: &Row<'_>) -> Result<Vec<String>, RowError> {
        let mut names: Vec<_> =
            key.iter().map(|(name, _)| self.table.column_name(self.rules, name).to_owned()).collect();
        names.sort_unstable();
        let expected = &self.table.key;
        if self.table.exists() && *expected != names {
            return Err(RowError(format!(
                "the record's key has the fields {names:?}, but the table's key is {expected:?}: change the key of the \
                 table, or set key.fields"
            )));
        }
        Ok(names)
    }

    /// None unless the table has the overflow column or may get it.
    fn overflow_name(&self) -> Option<String> {
        let name = self.dialect.column_name(self.rules.fitting.overflow.as_ref()?);
        let may_add = (self.table.is_own || !self.table.exists()) && self.growth().adds();
        (may_add || self.table.find(self.rules, &name).is_some())
            .then(|| self.table.column_name(self.rules, &name).to_owned())
    }
}
