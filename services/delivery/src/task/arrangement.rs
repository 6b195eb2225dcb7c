//! Turns the records of a batch into rows and assigns these to tables. It later traces rejections back to the records.
//!
//! **Invariant:** only the number of records depends on the free memory. A repeated plan gets the same arrangement.

mod known_tables;

use std::collections::{BTreeMap, BTreeSet};

use rows::RowError;

pub(super) use self::known_tables::KnownTables;
use super::letters::RowSet;
use super::pending::Pending;
use super::shared::Shared;
use super::source::size_bytes;
use super::tables::Part;
use crate::batch::{Batch, Decoded, Decoder, Record, share_thread};
use crate::changes::{Change, Mode};
use crate::decoding::RecordDecoder;
use crate::destination::Rejection;
use crate::destinations::{Fields, Routes};
use crate::service::Room;

/// The memory for rows grows in steps of this size.
const STEP_BYTES: usize = 256 << 10;

/// Why a record, or some of its rows, was not stored.
pub(super) struct Rejected {
    pub(super) reason: String,
    /// None stands for all.
    pub(super) rows: Option<RowSet>,
}

/// What one table gets.
#[derive(Default)]
struct TableRows {
    rows: Vec<Record>,
    /// For each row, the index of its record.
    indexes: Vec<usize>,
}

/// An index always refers to `Pending::records`.
#[derive(Default)]
pub(super) struct Arrangement {
    /// The batch has this many of the pending records.
    pub(super) count: usize,
    /// Why the batch stops at the record after these.
    pub(super) stop: Option<String>,
    pub(super) known_tables: KnownTables,
    /// None if one table gets the records as they are.
    tables: Option<BTreeMap<Fields, TableRows>>,
    /// For each record with several rows, their number.
    row_counts: BTreeMap<usize, usize>,
    /// The first reason, and the rejected rows.
    rejected: BTreeMap<usize, (String, Vec<u32>)>,
    /// The names that have passed the checks.
    checked: BTreeSet<Fields>,
    row_bytes: usize,
    room: Option<Room>,
}

pub(super) struct Rules<'a> {
    pub(super) task: &'a Shared,
    pub(super) topic: &'a str,
    pub(super) decoder: &'a RecordDecoder,
    pub(super) known_tables: &'a KnownTables,
    /// Whether partitions are merged, and records can become several rows.
    pub(super) may_rearrange: bool,
    pub(super) stops_at_rejection: bool,
    /// The batch ends when the rows of expanded records have this size, or lack memory. None for a repeated plan.
    pub(super) row_bytes_max: Option<usize>,
}

impl Rules<'_> {
    fn routes(&self) -> Option<&Routes> {
        self.task.routes.as_deref().filter(|routes| routes.reads_fields())
    }

    /// A record has only one number for its part, which an aggregate already uses.
    fn expands(&self) -> bool {
        self.may_rearrange && self.decoder.may_expand() && !self.task.definition.unpacking.is_on()
    }

    /// None if the record changes no table.
    fn fields_of(&self, routes: &Routes, record: &Record) -> Result<Option<Fields>, RowError> {
        let changes = self.task.changes(self.topic);
        let fields = match self.decoder.value(record)? {
            Decoded::Row { row, .. } => routes.fields_of(&row),
            Decoded::Tombstone if changes.is_some_and(|it| it.mode() == Mode::Upsert) => {
                let fields = routes.fields_of(&self.decoder.key(record)?.unwrap_or_default());
                fields.map_err(|why| {
                    RowError(format!("the record is a tombstone, so its key selects the table: {why}"))
                })
            }
            // Debezium's event before a tombstone has deleted the row.
            Decoded::Tombstone | Decoded::Filtered => return Ok(None),
        };
        match fields {
            Err(_)
                if changes.is_some_and(|it| matches!(it.change(self.decoder, record), Ok(Change::Skip))) =>
            {
                Ok(None)
            }
            fields => fields.map(Some),
        }
    }
}

impl Arrangement {
    pub(super) async fn new(pending: &mut Pending, rules: &Rules<'_>) -> Arrangement {
        if let Some(changes) = rules.task.changes(rules.topic).filter(|_| rules.may_rearrange) {
            pending.merge(changes, rules.decoder).await;
        }
        let mut arrangement = Arrangement::default();
        if rules.routes().is_some() {
            arrangement.known_tables =
                rules.known_tables.for_settings(&rules.task.definition.output_text_with(None));
        } else if !rules.expands() && !pending.has_failures() && pending.missing_rows.is_empty() {
            return Arrangement { count: pending.records.len(), ..arrangement };
        }
        // The only table also gets an empty batch, because it counts them.
        let only = (!rules.task.splits_batches()).then(Default::default);
        arrangement.tables = Some(only.into_iter().collect());
        let mut room = rules.task.budget.room();
        let mut reserved_bytes = STEP_BYTES;
        for record in &pending.records {
            arrangement.add(pending, record, rules);
            let mut has_room = true;
            if arrangement.row_bytes > reserved_bytes {
                reserved_bytes = arrangement.row_bytes + STEP_BYTES;
                has_room = room.try_resize(reserved_bytes);
            }
            let is_full = rules.row_bytes_max.is_some_and(|max| arrangement.row_bytes >= max || !has_room);
            if is_full || arrangement.stop.is_some() {
                break;
            }
            share_thread(arrangement.count).await;
        }
        arrangement.room = Some(room);
        arrangement
    }

    fn add(&mut self, pending: &Pending, record: &Record, rules: &Rules<'_>) {
        let index = self.count;
        let mut routed = Vec::new();
        for row in self.rows_of(pending, record, rules) {
            match self.route(&row, rules) {
                Ok(fields) => routed.extend(fields.map(|fields| (fields, row))),
                Err(RowError(reason)) => self.reject(index, row.row, reason),
            }
        }
        if rules.stops_at_rejection
            && let Some((reason, _)) = self.rejected.remove(&index)
        {
            self.stop = Some(reason);
            return;
        }
        for (fields, row) in routed {
            let TableRows { rows, indexes } = self.tables.get_or_insert_default().entry(fields).or_default();
            rows.push(row);
            indexes.push(index);
        }
        self.count += 1;
    }

    fn rows_of(&mut self, pending: &Pending, record: &Record, rules: &Rules<'_>) -> Vec<Record> {
        if let Some(reason) = pending.failure(record) {
            self.reject(self.count, None, reason.clone());
            return Vec::new();
        }
        let expanded = if rules.expands() { rules.decoder.expand(record) } else { Ok(None) };
        let missing = pending.missing_rows.get(&(record.partition, record.offset));
        let expanded = expanded.and_then(|rows| match missing.map(|it| it.total) {
            Some(total) if rows.as_ref().map(Vec::len) != Some(total) => Err(RowError(format!(
                "some of the record's {total} rows are stored, so jq must still have {total} outputs"
            ))),
            _ => Ok(rows),
        });
        let mut rows = match expanded {
            Ok(None) => return vec![record.clone()],
            Ok(Some(rows)) => rows,
            Err(RowError(reason)) => {
                self.reject(self.count, None, reason);
                Vec::new()
            }
        };
        self.row_counts.insert(self.count, rows.len());
        if let Some(missing) = missing {
            rows.retain(|it| it.row.is_some_and(|row| missing.contains(row)));
        }
        self.row_bytes += rows.iter().map(size_bytes).sum::<usize>();
        rows
    }

    /// None if no table gets the row.
    fn route(&mut self, row: &Record, rules: &Rules<'_>) -> Result<Option<Fields>, RowError> {
        let Some(routes) = rules.routes() else { return Ok(Some(Fields::new())) };
        let fields = rules.fields_of(routes, row)?;
        if let Some(fields) = fields.as_ref().filter(|it| !self.checked.contains(*it)) {
            let count_max = routes.tables_max;
            if count_max > 0 && !self.known_tables.admit(fields, count_max) {
                return Err(RowError(format!(
                    "the records name more than {count_max} tables; see tables.max"
                )));
            }
            if routes.splits_batches() {
                routes.open(rules.topic, fields).map_err(|why| RowError(why.to_string()))?;
            }
            self.checked.insert(fields.clone());
        }
        Ok(if routes.splits_batches() { fields } else { Some(Fields::new()) })
    }

    fn reject(&mut self, index: usize, row: Option<u32>, reason: String) {
        let first = || (row.map(|row| format!("row {row}: {reason}")).unwrap_or(reason), Vec::new());
        self.rejected.entry(index).or_insert_with(first).1.extend(row);
    }

    pub(super) fn has_expanded(&self) -> bool {
        !self.row_counts.is_empty()
    }

    /// `pending` must have only the records of the batch. It may lack them until `finish`.
    pub(super) fn parts(
        &mut self,
        pending: &mut Pending,
        batch_of: impl Fn(&Fields, Vec<Record>) -> Batch,
    ) -> Vec<Part> {
        assert_eq!(pending.records.len(), self.count);
        let part = |fields: &Fields, records: &mut Vec<Record>| Part {
            fields: fields.clone(),
            batch: batch_of(fields, std::mem::take(records)),
            rejections: None,
        };
        match &mut self.tables {
            Some(tables) => tables.iter_mut().map(|(fields, table)| part(fields, &mut table.rows)).collect(),
            None => vec![part(&Fields::new(), &mut pending.records)],
        }
    }

    /// Returns the records that were rejected, here or by their tables.
    pub(super) fn finish(mut self, pending: &mut Pending, parts: Vec<Part>) -> BTreeMap<usize, Rejected> {
        for Part { fields, batch, rejections } in parts {
            for Rejection { index, reason } in rejections.expect("each part was written") {
                let of_record = self.tables.as_ref().map_or(index, |tables| tables[&fields].indexes[index]);
                self.reject(of_record, batch.records[index].row, reason);
            }
            if self.tables.is_none() {
                pending.records = batch.records;
            }
        }
        drop(self.room);
        let mut all = BTreeMap::new();
        for (index, (reason, rows)) in self.rejected {
            let Record { partition, offset, .. } = pending.records[index];
            let rows = match self.row_counts.get(&index) {
                Some(count) if rows.len() < *count => Some(RowSet::new(rows, *count)),
                _ => pending.missing_rows.get(&(partition, offset)).cloned(),
            };
            all.insert(index, Rejected { reason, rows });
        }
        all
    }
}
