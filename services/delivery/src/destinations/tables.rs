//! What SQL databases have in common: the columns that a batch needs, exact values, and the search for bad rows.
//!
//! **Invariant:** a value reaches the server only if its column stores it exactly. Servers round and truncate silently.

pub(super) mod cell;
pub(super) mod digits;
pub(super) mod search;

use std::borrow::Cow;
use std::collections::BTreeMap;

use rows::{Column, Row, RowError, Type, Value};

use crate::batch::{Batch, share_thread};
use crate::changes::{Change, Changes};
use crate::destination::Rejection;
use crate::options::{Options, SettingError};
use cell::{Cell, Kind};

/// A delivery adds no column beyond this number.
const COLUMNS_MAX: usize = 1000;
/// How often a write plans again, because it or another task has changed the table.
pub(super) const PLANS_MAX: usize = 8;

/// The setting `schema.evolution`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evolution {
    Widen,
    Add,
    None,
    /// Drops the fields that have no column.
    Ignore,
}

impl Evolution {
    pub(super) fn new(options: &mut Options) -> Result<Evolution, SettingError> {
        let choices = [
            ("widen", Evolution::Widen),
            ("add", Evolution::Add),
            ("none", Evolution::None),
            ("ignore", Evolution::Ignore),
        ];
        options.choice("schema.evolution", &choices)
    }
}

/// Why a database rejects a name.
#[derive(Debug, thiserror::Error)]
pub enum NameError {
    #[error("a name has 1 to 64 bytes, no dot and no NUL, and is not reserved")]
    ClickHouse,
    #[error("a name has 1 to {bytes_max} bytes and no NUL")]
    Postgres { bytes_max: usize },
    #[error("a system column has this name")]
    SystemColumn,
}

/// The names and types of one database.
pub(super) trait Dialect: Sync {
    fn column_name<'a>(&self, field: &'a str) -> Cow<'a, str> {
        Cow::Borrowed(field)
    }

    /// Whether a new column can have this name.
    fn check_name(&self, name: &str) -> Result<(), NameError>;

    /// The type of a new column. `kind` is None for a JSON number with a fraction.
    fn new_type(&self, kind: Option<&Type>, is_key: bool) -> String;

    fn kind(&self, sql_type: &str) -> Kind;

    /// Whether an upsert can keep the stored values of some columns.
    fn keeps_values(&self) -> bool;

    /// The types to which a column may change, narrowest first. A new column has no stored values.
    fn wider_types(&self, sql_type: &str, is_new: bool) -> &'static [&'static str];
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TableColumn {
    pub(super) name: String,
    pub(super) sql_type: String,
    pub(super) kind: Kind,
    /// The type without its length, for casts.
    pub(super) cast: String,
    pub(super) has_default: bool,
    pub(super) is_widenable: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Table {
    /// Empty if the table does not exist.
    pub(super) columns: Vec<TableColumn>,
    /// Sorted. Empty for appends, and if the table does not exist.
    pub(super) key: Vec<String>,
    /// The user may not alter the table.
    pub(super) is_fixed: bool,
    positions: BTreeMap<String, usize>,
}

/// The table that a batch needs.
pub(super) struct Layout {
    /// New columns come last.
    pub(super) table: Table,
    /// The records that fit.
    pub(super) accepted: Vec<usize>,
    pub(super) rejections: Vec<Rejection>,
}

impl Table {
    pub(super) fn push(&mut self, column: TableColumn) {
        self.positions.insert(column.name.clone(), self.columns.len());
        self.columns.push(column);
    }

    pub(super) fn position(&self, name: &str) -> Option<usize> {
        self.positions.get(name).copied()
    }

    pub(super) fn exists(&self) -> bool {
        !self.columns.is_empty()
    }

    /// One entry for each column. It is None if the row lacks the field.
    pub(super) fn cells<'r>(
        &self,
        dialect: &dyn Dialect,
        row: &'r Row<'_>,
    ) -> Result<Vec<Option<Cell<'r>>>, RowError> {
        let mut cells: Vec<_> = self.columns.iter().map(|_| None).collect();
        for (name, value) in row {
            // `layout` has rejected the rows in which such a field matters.
            let Some(at) = self.position(&dialect.column_name(name)) else { continue };
            if cells[at].replace(self.columns[at].cell(value)?).is_some() {
                return Err(field_error(name, "has the same column as another field"));
            }
        }
        Ok(cells)
    }

    pub(super) async fn layout(
        &self,
        dialect: &dyn Dialect,
        evolution: Evolution,
        changes: &Changes,
        batch: &Batch,
    ) -> Layout {
        let evolution = match (self.exists(), self.is_fixed) {
            (false, _) => Evolution::Widen,
            (true, true) if evolution != Evolution::Ignore => Evolution::None,
            (true, _) => evolution,
        };
        let mut planner = Planner { dialect, evolution, stored: self.columns.len(), table: self.clone() };
        let (mut accepted, mut rejections) = (Vec::new(), Vec::new());
        for (index, record) in batch.records.iter().enumerate() {
            share_thread(index).await;
            let added = changes.change(&*batch.decoder, record).and_then(|change| match &change {
                Change::Skip => Ok(false),
                Change::Append { row, columns } => planner.add(&Row::new(), row, *columns).map(|()| true),
                Change::Delete { key } => planner.add(key, key, None).map(|()| true),
                Change::Upsert { key, row, columns, unchanged } => {
                    let is_lost =
                        |name: &&String| !dialect.keeps_values() || planner.table.position(name).is_none();
                    match unchanged.iter().find(is_lost) {
                        Some(name) => {
                            Err(field_error(name, "has a placeholder, and no stored value can replace it"))
                        }
                        None => planner.add(key, row, *columns).map(|()| true),
                    }
                }
            });
            match added {
                Ok(has_effect) => accepted.extend(has_effect.then_some(index)),
                Err(RowError(reason)) => rejections.push(Rejection { index, reason }),
            }
        }
        Layout { table: planner.table, accepted, rejections }
    }
}

impl TableColumn {
    fn cell<'r>(&self, value: &'r Value<'_>) -> Result<Cell<'r>, RowError> {
        let fail =
            |why| field_error(&self.name, &format!("does not fit its column ({}): {why}", self.sql_type));
        self.kind.cell(value).map_err(fail)
    }
}

pub(super) fn field_error(name: &str, what: &str) -> RowError {
    let name: String = name.chars().take(80).collect();
    RowError(format!("the field {name:?} {what}"))
}

struct Planner<'a> {
    dialect: &'a dyn Dialect,
    evolution: Evolution,
    /// The number of columns that exist.
    stored: usize,
    table: Table,
}

impl Planner<'_> {
    /// Changes nothing if it fails.
    fn add(&mut self, key: &Row<'_>, row: &Row<'_>, schema: Option<&[Column]>) -> Result<(), RowError> {
        let mut key: Vec<&str> = key.iter().map(|(name, _)| &**name).collect();
        key.sort_unstable();
        if self.table.exists() && self.table.key != key {
            let expected = &self.table.key;
            return Err(RowError(format!(
                "the record's key lacks the fields of the table's key {expected:?}"
            )));
        }
        let (mut added, mut widened, mut has_column) = (BTreeMap::new(), Vec::new(), false);
        for (field, value) in row {
            let name = self.dialect.column_name(field);
            if let Some(at) = self.table.position(&name) {
                has_column = true;
                if let Err(error) = self.table.columns[at].cell(value) {
                    widened.push((at, self.widen(at, value).ok_or(error)?));
                }
                continue;
            }
            if *value == Value::Null && schema.is_none() || self.evolution == Evolution::Ignore {
                continue;
            }
            match self.new_column(&name, added.len(), value, schema, key.contains(&&**field)) {
                Ok(Some(column)) => {
                    let order = added.len();
                    added.entry(name).or_insert((order, column));
                }
                Err(error) if *value != Value::Null => return Err(error),
                _ => {}
            }
        }
        if !has_column && added.is_empty() {
            return Err(RowError("the record has no field that a column can store".to_owned()));
        }
        if !self.table.exists() {
            self.table.key = key.into_iter().map(str::to_owned).collect();
        }
        widened.into_iter().for_each(|(at, column)| self.table.columns[at] = column);
        let added: BTreeMap<_, _> = added.into_values().collect();
        added.into_values().for_each(|column| self.table.push(column));
        Ok(())
    }

    fn column(&self, name: &str, sql_type: String) -> TableColumn {
        let kind = self.dialect.kind(&sql_type);
        TableColumn { name: name.to_owned(), sql_type, kind, is_widenable: true, ..Default::default() }
    }

    fn widen(&self, at: usize, value: &Value<'_>) -> Option<TableColumn> {
        let (column, is_new) = (&self.table.columns[at], at >= self.stored);
        let is_allowed = is_new || column.is_widenable && self.evolution == Evolution::Widen;
        // A text that does not fit is not a reason to rewrite a table.
        if !is_allowed || matches!(value, Value::String(_)) {
            return None;
        }
        let types = self.dialect.wider_types(&column.sql_type, is_new).iter();
        types.map(|&it| self.column(&column.name, it.to_owned())).find(|it| it.cell(value).is_ok())
    }

    /// None if the value is null and the schema does not have the field.
    fn new_column(
        &self,
        name: &str,
        pending: usize,
        value: &Value<'_>,
        schema: Option<&[Column]>,
        is_key: bool,
    ) -> Result<Option<TableColumn>, RowError> {
        if self.evolution == Evolution::None {
            let why =
                if self.table.is_fixed { "the user does not own the table" } else { "schema.evolution=none" };
            return Err(field_error(name, &format!("has no column, and {why}")));
        }
        if self.table.columns.len() + pending >= COLUMNS_MAX {
            return Err(RowError(format!("the table would have more than {COLUMNS_MAX} columns")));
        }
        self.dialect
            .check_name(name)
            .map_err(|why| field_error(name, &format!("cannot be a column: {why}")))?;
        let declared = schema.into_iter().flatten().find(|it| self.dialect.column_name(&it.name) == name);
        let kind = match declared {
            Some(column) => Some(column.kind.clone()),
            None if *value == Value::Null => return Ok(None),
            None => inferred(value),
        };
        let column = self.column(name, self.dialect.new_type(kind.as_ref(), is_key));
        column.cell(value)?;
        Ok(Some(column))
    }
}

fn inferred(value: &Value<'_>) -> Option<Type> {
    Some(match value {
        Value::Number(_) => return None,
        Value::Boolean(_) => Type::Boolean,
        Value::Long(_) => Type::Long,
        Value::Float(_) => Type::Float,
        Value::Double(_) => Type::Double,
        Value::Decimal { scale, .. } => Type::Decimal { precision: 38.max(*scale), scale: *scale },
        Value::Date { .. } => Type::Date,
        Value::Time { .. } => Type::Time,
        Value::Timestamp { has_zone, .. } => Type::Timestamp { has_zone: *has_zone },
        Value::String(_) => Type::String,
        Value::Uuid(_) => Type::Uuid,
        Value::Bytes(_) => Type::Bytes,
        Value::Null | Value::List(_) | Value::Map(_) | Value::Struct(_) => Type::Json,
    })
}
