//! What SQL databases have in common: the columns that a batch needs, exact values, and the search for bad rows.
//!
//! **Invariant:** a value reaches the server only if its column stores it exactly, the user permits rounding, or the
//! overflow column has the exact value. Servers round and truncate silently.

pub(super) mod cell;
mod digits;
pub(super) mod layout;
pub(super) mod search;
mod sql_store;

use std::borrow::Cow;
use std::collections::BTreeMap;

use rows::{Column, Fault, Fitting, Growth, Named, Overflow, Row, RowError, Type, Value};

use crate::batch::{Decoder, Record};
use crate::changes::{Change, Changes, Mode, Position};
use crate::destination::Failure;
use crate::options::{Choice, Options, SettingError, settings};
use cell::{Cell, Converted, Kind};

/// Only a table with this comment gets an overflow column.
pub(super) const TABLE_COMMENT: &str = "Created by Weir";
/// Only a column with this comment is widened. The types of other columns are the user's choice.
pub(super) const COLUMN_COMMENT: &str = "Added by Weir, which widens its type if a value needs it";
/// Replaces `COLUMN_COMMENT` for a column with `TableColumn::has_plain_unions`.
pub(super) const JSON_COMMENT: &str = "Added by Weir for JSON without the names of branches";
/// How often a write plans again, because it or another task has changed the table.
pub(super) const PLANS_MAX: usize = 8;
/// For a key with 38 digits, a sign and a point.
const NUMBER_BYTES_MAX: usize = 40;

const EVOLUTIONS: &[(&str, Growth)] = &[
    ("widen", Growth::AddAndWiden),
    ("add", Growth::Add),
    ("none", Growth::None),
    ("ignore", Growth::Ignore),
];

settings! { SETTINGS;
    EVOLUTION: Choice<Growth> = Choice(EVOLUTIONS), "schema.evolution" = "widen", Output,
        "`widen` adds and widens columns, `add` only adds them, and `none` does neither. `ignore` also drops the fields \
         that have no column.";
}

/// The settings that decide what a record becomes in a table.
#[derive(Clone)]
pub(super) struct Rules {
    pub(super) changes: Changes,
    pub(super) growth: Growth,
    pub(super) fitting: Fitting,
    pub(super) has_new_defaults: bool,
}

impl Rules {
    pub(super) fn new(options: &mut Options) -> Result<Rules, SettingError> {
        Ok(Rules {
            // It reads `mode` before `Changes` takes it.
            fitting: crate::fitting::read(options)?,
            changes: Changes::new(options)?,
            growth: options.get(&EVOLUTION)?,
            has_new_defaults: options.has_new_defaults(),
        })
    }

    /// The key of a delete, if it is a text that the rows may have as a number. Such a delete creates no table.
    pub(super) fn untyped_key<'c>(&self, change: &'c Change<'_>) -> Option<&'c str> {
        let Change::Delete { key } = change else { return None };
        let [(_, Value::String(text))] = &key[..] else { return None };
        let is_number = text.len() <= NUMBER_BYTES_MAX && text.parse::<f64>().is_ok();
        (is_number && self.has_new_defaults && !self.changes.key_fields().is_empty()).then_some(&**text)
    }

    pub(super) fn is_debezium(&self) -> bool {
        self.changes.mode() == Mode::Debezium
    }
}

/// How a value of one record may be converted.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pub(super) rounds: bool,
    pub(super) has_schema: bool,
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
    #[error("the table has nested columns below this name")]
    Nested,
}

/// The names and types of one database.
pub(super) trait Dialect: Sync {
    fn column_name<'a>(&self, field: &'a str) -> Cow<'a, str> {
        Cow::Borrowed(field)
    }

    /// Divides the fields that have several columns.
    fn spread(&self, _table: &Table, _rules: &Rules, _row: &mut Row<'_>) {}

    fn columns_of(&self, table: &Table, rules: &Rules, field: &str) -> Vec<usize> {
        table.find(rules, field).into_iter().collect()
    }

    /// Whether a new column can have this name.
    fn check_name(&self, name: &str) -> Result<(), NameError>;

    /// The type of a new column. `kind` is None for a JSON number with a fraction.
    fn new_type(&self, kind: Option<&Type>, is_key: bool) -> String;

    /// The type of a new column for which `Decoder::sql_type` has this name.
    fn source_type(&self, _name: &str, _kind: &Type) -> Option<String> {
        None
    }

    fn kind(&self, sql_type: &str) -> Kind;

    fn cell<'r>(&self, column: &TableColumn, value: &'r Value<'_>, reading: Reading) -> Converted<Cell<'r>>;

    /// A type for the values of two different types, to which a column of the first one can change.
    fn common_type(&self, stored: &str, wanted: &str) -> Option<String>;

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
    /// It is `NOT NULL`.
    pub(super) is_required: bool,
    /// Only an insert can set it.
    pub(super) is_identity: bool,
    /// A delivery has chosen its type.
    pub(super) is_added: bool,
    pub(super) is_widenable: bool,
    /// It was not created for nested values. ClickHouse has one type for text, bytes and JSON.
    pub(super) is_scalar: bool,
    /// It was created for a nested field without a union. A part that becomes one later keeps its form.
    pub(super) has_plain_unions: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Table {
    /// Empty if the table does not exist.
    pub(super) columns: Vec<TableColumn>,
    /// Sorted. Empty for appends, and if the table does not exist.
    pub(super) key: Vec<String>,
    /// The user may not alter the table.
    pub(super) is_fixed: bool,
    /// A delivery has created it.
    pub(super) is_own: bool,
    positions: BTreeMap<String, usize>,
    /// The first column with each name in lower case.
    lower_positions: BTreeMap<String, usize>,
    /// The columns as `rows::keep_forms` needs them.
    row_columns: Vec<Column>,
}

impl Table {
    pub(super) fn push(&mut self, column: TableColumn) {
        self.positions.insert(column.name.clone(), self.columns.len());
        self.lower_positions.entry(column.name.to_lowercase()).or_insert(self.columns.len());
        let is_text = column.is_scalar && *column.kind.without_null() == Kind::Bytes { length: None };
        let kind = if is_text { Type::String } else { column.kind.row_type() };
        self.row_columns.push(Column::new(&column.name, kind));
        self.columns.push(column);
    }

    /// The change of a record, with its values in the forms of the columns.
    pub(super) fn change<'a>(
        &self,
        dialect: &dyn Dialect,
        rules: &Rules,
        decoder: &'a dyn Decoder,
        record: &'a Record,
    ) -> Result<(Change<'a>, Position), RowError> {
        let (mut change, position) = rules.changes.ordered(decoder, record)?;
        let (key, row, schema) = match &mut change {
            Change::Append { row, columns } => (&[][..], row, columns),
            Change::Upsert { key, row, columns, .. } => (&key[..], row, columns),
            _ => return Ok((change, position)),
        };
        if let Some(schema) = schema {
            let key: Vec<_> = key.iter().map(|(name, _)| name.to_string()).collect();
            rows::keep_forms(row, schema, &self.row_columns, &key);
            for field in schema.iter().filter(|it| it.has_union()) {
                if self.find(rules, &field.name).is_some_and(|at| self.columns[at].has_plain_unions)
                    && let Some((_, value)) = row.iter_mut().find(|it| it.0 == field.name)
                {
                    field.unwrap_unions(value);
                }
            }
        }
        dialect.spread(self, rules, row);
        Ok((change, position))
    }

    /// See `Destination::check_declarations`. The types of the user's own columns are their choice.
    pub(super) fn check_declarations(&self, dialect: &dyn Dialect, rules: &Rules) -> Result<(), Failure> {
        for Column { name, kind, .. } in &rules.fitting.declared {
            let Some(at) = self.find(rules, &dialect.column_name(name)) else { continue };
            let TableColumn { sql_type, is_added, is_widenable, kind: stored, .. } = &self.columns[at];
            let wanted = dialect.new_type(Some(kind), self.is_key(at));
            let may_widen = rules.has_new_defaults && rules.growth == Growth::AddAndWiden && !self.is_fixed;
            let is_widened = may_widen && *is_widenable && dialect.common_type(sql_type, &wanted).is_some();
            let has_it = match (stored.without_null(), dialect.kind(&wanted).without_null()) {
                (Kind::Integer { bytes, .. }, Kind::Integer { bytes: needed, .. }) => bytes >= needed,
                (Kind::Timestamp { .. }, _) => *sql_type == wanted,
                (stored, wanted) if stored.row_type() == Type::Double => {
                    matches!(wanted.row_type(), Type::Long | Type::Double)
                }
                (stored, wanted) => stored == wanted,
            };
            if *is_added && !is_widened && !has_it {
                return Err(Failure::Refused(format!(
                    "the column {name:?} has the type {sql_type}, and column.types needs ALTER TABLE or a new table to \
                     give it the type {wanted}"
                )));
            }
        }
        Ok(())
    }

    pub(super) fn position(&self, name: &str) -> Option<usize> {
        self.positions.get(name).copied()
    }

    /// The column with this name, or else one that differs in case, if the rules allow it.
    pub(super) fn find(&self, rules: &Rules, name: &str) -> Option<usize> {
        let is_allowed =
            |at: &usize| rules.fitting.ignores_case || !rules.has_new_defaults && !self.columns[*at].is_added;
        self.position(name)
            .or_else(|| self.lower_positions.get(&name.to_lowercase()).copied().filter(is_allowed))
    }

    /// The name of the column that `find` returns, or else `name`.
    pub(super) fn column_name<'n>(&'n self, rules: &Rules, name: &'n str) -> &'n str {
        self.find(rules, name).map_or(name, |at| &self.columns[at].name)
    }

    pub(super) fn exists(&self) -> bool {
        !self.columns.is_empty()
    }

    pub(super) fn is_key(&self, at: usize) -> bool {
        self.key.contains(&self.columns[at].name)
    }

    /// The column for the fields of a record that do not fit.
    pub(super) fn overflow(&self, dialect: &dyn Dialect, rules: &Rules) -> Option<usize> {
        self.find(rules, &dialect.column_name(rules.fitting.overflow.as_ref()?))
    }

    /// One entry for each column. It is None if the row lacks the field. A `Layout` must have accepted the row.
    pub(super) fn cells<'r>(
        &self,
        dialect: &dyn Dialect,
        rules: &Rules,
        row: &'r Row<'_>,
        has_schema: bool,
    ) -> Result<Vec<Option<Cell<'r>>>, RowError> {
        let mut cells: Vec<_> = self.columns.iter().map(|_| None).collect();
        let overflow_at = self.overflow(dialect, rules);
        let mut overflow = Overflow::default();
        let reading = Reading { rounds: rules.fitting.rounds, has_schema };
        let similar = |name: &str| self.find(rules, &dialect.column_name(name));
        let targets = rows::match_fields(row, self.columns.len(), |name| self.position(name), similar);
        for ((name, value), target) in row.iter().zip(targets) {
            let Some(at) = target.filter(|_| target != overflow_at) else {
                if !value.is_null() && rules.growth != Growth::Ignore {
                    overflow.push(name.clone(), value.clone());
                }
                continue;
            };
            let column = &self.columns[at];
            cells[at] = match self.cell(dialect, rules, column, value, reading) {
                Ok(cell) => Some(cell),
                Err(why) if overflow_at.is_none() || self.is_key(at) => {
                    return Err(column.misfit(why).in_field(name).into());
                }
                Err(_) => {
                    overflow.push(column.name.clone().into(), value.clone());
                    let rounded =
                        self.cell(dialect, rules, column, value, Reading { rounds: true, ..reading });
                    rounded.ok().or_else(|| column.kind.cell(&Value::Null, false).ok())
                }
            };
        }
        if let Some(at) = overflow_at.filter(|_| !overflow.is_empty()) {
            let (column, value) = (&self.columns[at], overflow.into_value());
            let cell = self.cell(dialect, rules, column, &value, reading);
            cells[at] = Some(cell.map_err(|why| column.misfit(why).in_field(&column.name))?.into_owned());
        }
        Ok(cells)
    }

    /// `column` may be one that the table does not have yet.
    fn cell<'r>(
        &self,
        dialect: &dyn Dialect,
        rules: &Rules,
        column: &TableColumn,
        value: &'r Value<'_>,
        mut reading: Reading,
    ) -> Converted<Cell<'r>> {
        let is_key = || self.key.contains(&column.name);
        if column.kind == Kind::Generated && (rules.is_debezium() || rules.growth == Growth::Ignore) {
            return Ok(Cell::Null);
        }
        // Rounding would merge different keys.
        reading.rounds = reading.rounds && !is_key();
        let cell = dialect.cell(column, value, reading)?;
        if self.lacks_declared_parts(dialect, rules, column, value) {
            return Err("a part of it does not have its type in column.types");
        }
        let is_converted = match (column.kind.without_null(), value) {
            (Kind::Integer { .. } | Kind::Decimal(_) | Kind::Float | Kind::Double, Value::String(text)) => {
                if column.is_added && !cell.is_written_as(text) {
                    return Err(cell::CHANGED_TEXT);
                }
                true
            }
            (Kind::Text { .. }, _)
                if rules
                    .fitting
                    .overflow
                    .as_ref()
                    .is_some_and(|it| it.eq_ignore_ascii_case(&column.name)) =>
            {
                false
            }
            (Kind::Text { .. }, _) => !matches!(value, Value::String(_) | Value::Null),
            _ => false,
        };
        let is_typed = reading.has_schema || rules.is_debezium();
        if is_converted && rules.has_new_defaults && !rules.fitting.converts && !is_typed && !is_key() {
            return Err("it has another type, and types.convert=false");
        }
        Ok(cell)
    }

    /// A column of JSON takes any value, so its type does not enforce the declarations for the parts of a value.
    fn lacks_declared_parts(
        &self,
        dialect: &dyn Dialect,
        rules: &Rules,
        column: &TableColumn,
        value: &Value<'_>,
    ) -> bool {
        let mut nested = rules.fitting.declared.iter().filter(|it| column.is_added && it.kind.is_nested());
        nested.any(|Column { name, kind, .. }| {
            let name = dialect.column_name(name);
            column.kind.row_type() == Type::Json
                && self.column_name(rules, &name) == column.name
                && !value.has_declared_type(kind, rules.fitting.ignores_case)
        })
    }
}

impl TableColumn {
    /// For a column that a delivery adds.
    pub(super) fn comment(&self) -> &'static str {
        if self.has_plain_unions { JSON_COMMENT } else { COLUMN_COMMENT }
    }

    fn misfit(&self, why: &str) -> Fault {
        Fault::new(format!("the value does not fit its column ({}): {why}", self.sql_type))
    }
}

impl Named for TableColumn {
    fn name(&self) -> &str {
        &self.name
    }
}

pub(super) fn field_error(name: &str, what: &str) -> RowError {
    let name: String = name.chars().take(80).collect();
    RowError(format!("the field {name:?} {what}"))
}
