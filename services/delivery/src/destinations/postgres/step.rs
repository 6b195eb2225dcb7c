//! Encodes the change of one record as the parameters of a statement.

use rows::{Row, RowError, Value};

use super::load::Load;
use super::types::{array, text};
use crate::batch::Record;
use crate::changes::{Change, Position};
use crate::destinations::tables::TableColumn;
use crate::destinations::tables::cell::{Cell, Kind};

/// The memory of a value, without its text.
const VALUE_BYTES: usize = 32;

/// The setting `missing.fields`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Missing {
    Auto,
    Keep,
    Null,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Action {
    Append,
    Upsert,
    /// For a row with unchanged fields, which must exist.
    Update,
    Delete,
    /// Its columns are those of the key, twice: for the former values and for the new ones.
    Move,
    Truncate,
    /// The server only parses the values, because a later step replaces them.
    Check,
}

/// Steps of the same shape have the same statements.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Shape {
    pub(super) action: Action,
    /// Positions in the table.
    pub(super) columns: Vec<usize>,
    /// The overflow column, if it keeps the fields that the record lacks.
    pub(super) merged: Option<usize>,
}

pub(super) struct Step {
    pub(super) shape: Shape,
    /// One for each column of the shape.
    pub(super) texts: Vec<Option<String>>,
    /// The keys of the rows that it changes. Each is an array, in the order of `Table::key`.
    pub(super) keys: Vec<String>,
    pub(super) position: Position,
    pub(super) offset: i64,
}

impl Step {
    pub(super) fn bytes(&self) -> usize {
        let texts = self.texts.iter().flatten().chain(&self.keys);
        VALUE_BYTES * self.texts.len() + texts.map(String::len).sum::<usize>()
    }

    /// Reduces a move to the deletion of the former key.
    pub(super) fn drop_new_key(&mut self) {
        self.shape.action = Action::Delete;
        self.texts.truncate(self.texts.len() / 2);
        self.shape.columns.truncate(self.texts.len());
        self.keys.truncate(1);
    }
}

impl Load<'_> {
    /// The layout must have accepted the record.
    pub(super) fn step(&self, index: usize) -> Result<Step, RowError> {
        let record = &self.batch.records[index];
        let (change, position) =
            self.table.change(self.catalog, &self.catalog.rules, &*self.batch.decoder, record)?;
        let (action, rows, unchanged) = match &change {
            Change::Skip => (Action::Check, [None, None], &[][..]),
            Change::Truncate => (Action::Truncate, [None, None], &[][..]),
            Change::Append { row, .. } => (Action::Append, [Some(row), None], &[][..]),
            Change::Delete { key } => (Action::Delete, [Some(key), None], &[][..]),
            Change::Move { from, to } => (Action::Move, [Some(from), Some(to)], &[][..]),
            Change::Upsert { row, unchanged, .. } => {
                let action = if unchanged.is_empty() { Action::Upsert } else { Action::Update };
                (action, [Some(row), None], &unchanged[..])
            }
        };
        let shape = Shape { action, columns: Vec::new(), merged: None };
        let mut step = Step { shape, texts: Vec::new(), keys: Vec::new(), position, offset: record.offset };
        if !self.table.exists()
            && let Some(key) = self.catalog.rules.untyped_key(&change)
        {
            step.keys.push(array([Some(key)].into_iter()));
            return Ok(step);
        }
        for row in rows.into_iter().flatten() {
            self.add(record, row, unchanged, &mut step)?;
        }
        if step.texts.is_empty() && action != Action::Truncate {
            return Err(RowError("the record has no field that a column can store".to_owned()));
        }
        Ok(step)
    }

    fn add(
        &self,
        record: &Record,
        row: &Row<'_>,
        unchanged: &[String],
        step: &mut Step,
    ) -> Result<(), RowError> {
        let rules = &self.catalog.rules;
        let action = step.shape.action;
        let has_schema = self.batch.decoder.has_schema(record);
        let mut cells = self.table.cells(self.catalog, rules, row, has_schema)?;
        if has_schema && !rules.is_debezium() {
            self.read_json_texts(record, row, &mut cells);
        }
        if action != Action::Append {
            step.keys.push(self.key(&cells));
        }
        if matches!(action, Action::Upsert | Action::Update) {
            let keeps =
                |at: &usize| action == Action::Update || !self.becomes_null(&self.table.columns[*at], action);
            step.shape.merged = self.table.overflow(self.catalog, rules).filter(keeps);
        }
        let unchanged: Vec<_> = unchanged.iter().filter_map(|name| self.table.find(rules, name)).collect();
        for (at, (column, cell)) in self.table.columns.iter().zip(cells).enumerate() {
            step.texts.push(match cell {
                _ if matches!(column.kind, Kind::Generated | Kind::Unwritable) => continue,
                Some(cell) => text(cell).map(String::from),
                None if step.shape.merged == Some(at) => column.is_required.then(|| "{}".to_owned()),
                None if self.becomes_null(column, action) && !unchanged.contains(&at) => None,
                None => continue,
            });
            step.shape.columns.push(at);
        }
        Ok(())
    }

    /// For a column whose field the record lacks.
    fn becomes_null(&self, column: &TableColumn, action: Action) -> bool {
        match (action, self.catalog.missing) {
            _ if column.has_default => false,
            (Action::Append, _) | (Action::Upsert | Action::Update, Missing::Null) => true,
            (Action::Upsert | Action::Update, Missing::Auto) => column.is_added,
            _ => false,
        }
    }

    /// In flattened events, only the schema says that a string is the text of JSON.
    fn read_json_texts<'r>(&self, record: &Record, row: &'r Row<'_>, cells: &mut [Option<Cell<'r>>]) {
        for (name, value) in row.iter().filter(|(_, it)| matches!(it, Value::String(_) | Value::List(_))) {
            let Some(at) = self.table.find(&self.catalog.rules, name) else { continue };
            let column = &self.table.columns[at];
            if column.sql_type.starts_with("json")
                && self.batch.decoder.sql_type(record, name) == Some("json")
                && let Ok(cell) = column.kind.clone().for_debezium().cell(value, false)
            {
                cells[at] = Some(cell);
            }
        }
    }

    /// The same for all spellings that the server takes for one key, such as `1.5` and `1.50`. It is stored.
    fn key(&self, cells: &[Option<Cell<'_>>]) -> String {
        array(self.table.key.iter().map(|name| {
            let at = self.table.position(name)?;
            let cast = &self.table.columns[at].cast;
            match cells[at].clone()? {
                Cell::Decimal(digits, _) => Some(digits.plain()),
                Cell::Text(text) if cast == "bpchar" => Some(text.trim_end_matches(' ').to_owned()),
                Cell::Text(text) if cast.ends_with("citext") => Some(text.to_lowercase()),
                other => text(other).map(String::from),
            }
        }))
    }
}
