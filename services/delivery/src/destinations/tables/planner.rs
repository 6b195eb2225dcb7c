//! Decides which columns a batch adds or widens, and which records fit.
//!
//! **Invariant:** with the new defaults, the decision for a record depends only on the records before it, and not on
//! whether they are in the same batch.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use rows::{Column, Overflow, Row, RowError, Type, Value};

use super::cell::Kind;
use super::{Dialect, Evolution, Reading, Rules, Table, TableColumn, field_error};
use crate::batch::{Batch, Decoder, Record, share_thread};
use crate::changes::Change;
use crate::destination::{Forecast, ForecastColumn, Rejection};
use crate::destinations::keyed::without_stored_value;

/// A delivery adds no column beyond this number, except the overflow column.
const COLUMNS_MAX: usize = 1000;
const NOTES_MAX: usize = 20;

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
        let mut planner = Planner {
            dialect,
            rules,
            stored: self.columns.len(),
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
            let change = planner.table.change(dialect, rules, planner.decoder, record);
            match change.and_then(|(it, _)| planner.add_change(record, &it).map(|()| it)) {
                Ok(Change::Skip) => {}
                Ok(change) => {
                    accepted.push(index);
                    batch.overflows.note(index, &std::mem::take(&mut planner.overflowed));
                    if std::mem::take(&mut planner.has_retyped) && first_retyping.is_none() {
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
        Layout { table: planner.table, accepted, truncates, rejections, first_retyping, notes: planner.notes }
    }
}

struct Planner<'a> {
    dialect: &'a dyn Dialect,
    rules: &'a Rules,
    /// The number of columns that exist.
    stored: usize,
    table: Table,
    decoder: &'a dyn Decoder,
    /// The last schema whose types the columns have followed.
    followed: Vec<Column>,
    has_retyped: bool,
    /// The fields of the latest row that are in the overflow column.
    overflowed: Vec<String>,
    notes: BTreeSet<String>,
}

/// What one record needs. It changes the table only if the record is accepted.
#[derive(Default)]
struct Draft<'r> {
    record: Option<&'r Record>,
    schema: &'r [Column],
    has_schema: bool,
    /// Sorted names of columns.
    key: Vec<String>,
    added: Table,
    widened: BTreeMap<usize, TableColumn>,
    overflow: Overflow<'r>,
    /// Why the first fields are in `overflow`.
    misfits: Vec<RowError>,
}

impl<'a> Planner<'a> {
    fn evolution(&self) -> Evolution {
        let is_new = if self.rules.has_new_defaults { !self.table.exists() } else { self.stored == 0 };
        match self.rules.evolution {
            _ if is_new => Evolution::Widen,
            Evolution::Widen | Evolution::Add if self.table.is_fixed => Evolution::None,
            evolution => evolution,
        }
    }

    fn add_change(&mut self, record: &Record, change: &Change<'_>) -> Result<(), RowError> {
        match change {
            Change::Skip | Change::Truncate => Ok(()),
            // Such a delete leaves the type of the key to the first row.
            _ if !self.table.exists() && self.rules.untyped_key(change).is_some() => Ok(()),
            Change::Append { row, columns } => self.add(record, &Row::new(), row, *columns),
            Change::Delete { key } => self.add(record, key, key, None),
            Change::Move { from, to } => {
                [from, to].into_iter().try_for_each(|key| self.add(record, key, key, None))
            }
            Change::Upsert { key, row, columns, unchanged } => {
                let is_lost =
                    |name: &&String| self.dialect.columns_of(&self.table, self.rules, name).is_empty();
                match unchanged.iter().find(is_lost).filter(|_| self.evolution() != Evolution::Ignore) {
                    Some(name) => Err(without_stored_value(name)),
                    None => self.add(record, key, row, *columns),
                }
            }
        }
    }

    /// Changes nothing if it fails. `columns` may be declared ones, also if the record has no schema.
    fn add(
        &mut self,
        record: &Record,
        key: &Row<'_>,
        row: &Row<'_>,
        columns: Option<&[Column]>,
    ) -> Result<(), RowError> {
        let schema = columns.unwrap_or_default();
        let has_schema = self.decoder.has_schema(record);
        let mut draft =
            Draft { record: Some(record), schema, has_schema, key: self.key(key)?, ..Draft::default() };
        let is_new_schema = !schema.is_empty() && self.followed != schema;
        if is_new_schema {
            draft.widened = schema.iter().filter_map(|column| self.follow(column, &draft)).collect();
        }
        let overflow = self.overflow_name();
        let targets = self.table.targets(self.dialect, self.rules, row);
        for ((field, value), target) in row.iter().zip(&targets) {
            let name = target.map_or_else(
                || self.dialect.column_name(field),
                |at| Cow::from(&self.table.columns[at].name),
            );
            let fitted = match target {
                _ if overflow.as_deref().is_some_and(|it| it.eq_ignore_ascii_case(&name)) => match value {
                    Value::Null => Ok(()),
                    _ => Err(field_error(field, "has the name of overflow.column")),
                },
                Some(at) => self.fit(*at, value, &mut draft),
                None if self.evolution() == Evolution::Ignore => Ok(()),
                None => self
                    .add_column(&name, value, &mut draft)
                    .or_else(|why| value.is_null().then_some(()).ok_or(why)),
            };
            let Err(error) = fitted else { continue };
            let is_required = target
                .is_some_and(|at| self.table.columns[at].is_required && !self.can_round(at, value, &draft));
            if overflow.is_none() || is_required || draft.key.iter().any(|it| *it == name) {
                return Err(error);
            }
            draft.overflow.push(name.into_owned().into(), value.clone());
            draft.misfits.extend((draft.misfits.len() < NOTES_MAX).then_some(error));
        }
        match overflow.filter(|_| !draft.misfits.is_empty()) {
            Some(name) => self.add_overflow(&name, &mut draft)?,
            None if draft.added.exists() || targets.iter().any(Option::is_some) => {}
            None => return Err(RowError("the record has no field that a column can store".to_owned())),
        }
        if is_new_schema {
            self.followed = schema.to_vec();
        }
        self.apply(draft);
        Ok(())
    }

    fn apply(&mut self, draft: Draft<'_>) {
        if !self.table.exists() {
            self.table.key = draft.key;
            self.table.is_own = true;
        }
        self.has_retyped |= !draft.widened.is_empty();
        draft.widened.into_iter().for_each(|(at, column)| self.table.columns[at] = column);
        draft.added.columns.into_iter().for_each(|column| self.table.push(column));
    }

    /// The sorted columns of a record's key.
    fn key(&self, key: &Row<'_>) -> Result<Vec<String>, RowError> {
        let column = |name: &str| match self.table.find(self.rules, name) {
            Some(at) => self.table.columns[at].name.clone(),
            None => name.to_owned(),
        };
        let mut names: Vec<_> = key.iter().map(|(name, _)| column(name)).collect();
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
    fn overflow_name(&self) -> Option<Cow<'a, str>> {
        let name = self.dialect.column_name(self.rules.fitting.overflow.as_ref()?);
        let may_add = (self.table.is_own || !self.table.exists())
            && matches!(self.evolution(), Evolution::Widen | Evolution::Add);
        (may_add || self.table.find(self.rules, &name).is_some()).then_some(name)
    }

    fn add_overflow(&mut self, name: &str, draft: &mut Draft<'_>) -> Result<(), RowError> {
        let overflow = std::mem::take(&mut draft.overflow);
        let fields = overflow.names().map(str::to_owned).collect();
        if let Some(at) = self.table.find(self.rules, name) {
            self.table.columns[at].overflow_cell(self.dialect, overflow)?;
        } else {
            self.check_name(name)?;
            let column = self.column(name, self.dialect.new_type(Some(&Type::Json), false));
            column.overflow_cell(self.dialect, overflow)?;
            draft.added.push(column);
        }
        self.overflowed = fields;
        let misfits = draft.misfits.iter().take(NOTES_MAX - self.notes.len());
        self.notes.extend(misfits.map(|why| format!("the column {name} gets a value, because {why}")));
        Ok(())
    }

    fn column(&self, name: &str, sql_type: String) -> TableColumn {
        let kind = self.dialect.kind(&sql_type);
        TableColumn {
            name: name.to_owned(),
            sql_type,
            kind,
            is_added: true,
            is_widenable: true,
            ..Default::default()
        }
    }

    fn retyped(&self, column: &TableColumn, sql_type: String) -> TableColumn {
        TableColumn { kind: self.dialect.kind(&sql_type), sql_type, ..column.clone() }
    }

    fn check(
        &self,
        column: &TableColumn,
        value: &Value<'_>,
        draft: &Draft<'_>,
        rounds: bool,
    ) -> Result<(), RowError> {
        let reading =
            Reading { rounds: rounds && !draft.key.contains(&column.name), has_schema: draft.has_schema };
        self.table.cell(self.dialect, self.rules, column, value, reading).map(drop)
    }

    fn can_round(&self, at: usize, value: &Value<'_>, draft: &Draft<'_>) -> bool {
        self.check(&self.table.columns[at], value, draft, true).is_ok()
    }

    fn may_widen(&self, column: &TableColumn) -> bool {
        column.is_widenable && self.evolution() == Evolution::Widen
    }

    fn declared_type(&self, field: &Column, is_key: bool, draft: &Draft<'_>) -> String {
        let name = draft.record.and_then(|record| self.decoder.sql_type(record, &field.name));
        let named = name.and_then(|name| self.dialect.source_type(name, &field.kind));
        named.unwrap_or_else(|| self.dialect.new_type(Some(&field.kind), is_key))
    }

    /// The column of a schema's field, if it needs a wider type.
    fn follow(&self, field: &Column, draft: &Draft<'_>) -> Option<(usize, TableColumn)> {
        let at = self.table.find(self.rules, &self.dialect.column_name(&field.name))?;
        let column = &self.table.columns[at];
        if !self.rules.has_new_defaults || !self.may_widen(column) {
            return None;
        }
        let wanted = Some(self.declared_type(field, self.table.is_key(at), draft))
            .filter(|it| *it != column.sql_type)?;
        Some((at, self.retyped(column, self.dialect.common_type(&column.sql_type, &wanted)?)))
    }

    /// Prefers widening to rounding.
    fn fit(&self, at: usize, value: &Value<'_>, draft: &mut Draft<'_>) -> Result<(), RowError> {
        let column = draft.widened.get(&at).unwrap_or(&self.table.columns[at]);
        if self.check(column, value, draft, false).is_ok() {
            return Ok(());
        }
        let wider = self.wider_types(at, column, value, draft.has_schema);
        let find = |rounds: bool| {
            wider
                .iter()
                .map(|it| self.retyped(column, it.clone()))
                .find(|it| self.check(it, value, draft, rounds).is_ok())
        };
        let wider =
            find(false).or_else(|| find(true).filter(|_| self.check(column, value, draft, true).is_err()));
        let checked = self.check(wider.as_ref().unwrap_or(column), value, draft, self.rules.fitting.rounds);
        draft.widened.extend(wider.map(|it| (at, it)));
        checked.map_err(|why| self.with_declaration(at, why, draft))
    }

    /// Adds the remedy if a column has not got its declared type.
    fn with_declaration(&self, at: usize, error: RowError, draft: &Draft<'_>) -> RowError {
        let column = &self.table.columns[at];
        let declared =
            self.rules.fitting.declared.iter().find(|it| it.name == column.name && column.is_added);
        match declared.map(|it| self.declared_type(it, self.table.is_key(at), draft)) {
            Some(wanted) if wanted != column.sql_type => RowError(format!(
                "column.types needs ALTER TABLE or a new table to give the column the type {wanted}; {error}"
            )),
            _ => error,
        }
    }

    fn wider_types(
        &self,
        at: usize,
        column: &TableColumn,
        value: &Value<'_>,
        has_schema: bool,
    ) -> Vec<String> {
        let is_new = at >= self.stored && !self.rules.has_new_defaults;
        let is_text = matches!(value, Value::String(_));
        let is_declared = self.rules.fitting.declared.iter().any(|it| it.name == column.name);
        if !is_new && !self.may_widen(column) || is_text && !self.rules.has_new_defaults || is_declared {
            return Vec::new();
        }
        // Without a schema, only a value shows that the source's column has become text.
        if is_text
            && self.rules.is_debezium()
            && matches!(
                (column.kind.without_null(), has_schema),
                (Kind::Integer { .. } | Kind::Boolean, _) | (Kind::Decimal(None), false)
            )
        {
            let text = self.dialect.new_type(Some(&Type::String), self.table.is_key(at));
            return self.dialect.common_type(&column.sql_type, &text).into_iter().collect();
        }
        self.dialect.wider_types(&column.sql_type, is_new).iter().map(|it| (*it).to_owned()).collect()
    }

    /// Adds nothing if the value is null and the schema does not have the field.
    fn add_column(&self, name: &str, value: &Value<'_>, draft: &mut Draft<'_>) -> Result<(), RowError> {
        if value.is_null() && draft.schema.is_empty() {
            return Ok(());
        }
        let is_key = draft.key.iter().any(|it| it == name);
        if !is_key {
            self.check_addition(name, draft)?;
        }
        self.check_name(name)?;
        let declared = draft.schema.iter().find(|it| self.dialect.column_name(&it.name) == name);
        let sql_type = match declared {
            Some(field) => self.declared_type(field, is_key, draft),
            None if value.is_null() => return Ok(()),
            None => self.dialect.new_type(inferred(value).as_ref(), is_key),
        };
        let kind = declared.map_or_else(|| inferred(value), |field| Some(field.kind.clone()));
        let is_scalar = kind.is_none_or(|it| it != Type::Json && !it.is_nested());
        let column = TableColumn { is_scalar, ..self.column(name, sql_type) };
        let checked = self.check(&column, value, draft, self.rules.fitting.rounds);
        // A value that goes to the overflow column may also be stored rounded.
        draft.added.push(column);
        checked
    }

    fn check_name(&self, name: &str) -> Result<(), RowError> {
        let checked = self.dialect.check_name(name);
        checked.map_err(|why| field_error(name, &format!("cannot be a column: {why}")))
    }

    fn check_addition(&self, name: &str, draft: &Draft<'_>) -> Result<(), RowError> {
        if self.table.position(name).or(draft.added.position(name)).is_some() {
            return Err(field_error(name, "has the same column as another field"));
        }
        let is_plain = self.rules.has_new_defaults && !draft.has_schema && !self.rules.is_debezium();
        if let Some(at) = self.table.position_without_case(name).filter(|_| is_plain) {
            let column = &self.table.columns[at].name;
            let why = match self.rules.fitting.ignores_case {
                true => "which another field has",
                false => "and names.ignore.case=false",
            };
            return Err(field_error(
                name,
                &format!("differs only in case from the column {column:?}, {why}"),
            ));
        }
        if self.evolution() == Evolution::None {
            let why = match self.table.is_fixed {
                true => "the user does not own the table, or it is a view",
                false => "schema.evolution=none",
            };
            return Err(field_error(name, &format!("has no column, and {why}")));
        }
        if self.table.columns.len() + draft.added.columns.len() >= COLUMNS_MAX {
            return Err(RowError(format!("the table would have more than {COLUMNS_MAX} columns")));
        }
        Ok(())
    }
}

/// None for a JSON number with a fraction.
fn inferred(value: &Value<'_>) -> Option<Type> {
    match value {
        Value::Number(_) => None,
        Value::Decimal { scale, .. } => Some(Type::Decimal { precision: 38.max(*scale), scale: *scale }),
        _ => Some(value.primitive_type().unwrap_or(Type::Json)),
    }
}
