//! Decides which columns a row adds or widens, and where each of its values goes. All destinations with columns use it.
//!
//! A value gets the first place that holds it: its column, a wider column, its column after a conversion or a rounding
//! that the rules permit, or the overflow column. Otherwise its row is rejected. A key is never rounded or put aside.

use std::mem::replace;

use crate::column::{
    COLUMNS_MAX, Named, find_from, is_equal_without_case, is_same_name, match_fields, position_of,
};
use crate::fault::{Fault, shown};
use crate::{Column, Growth, Overflow, Row, RowError, Rules, Store, Type, Value};

/// What remains of a value for the overflow column. It has the shape of the value, and only the fields that did not fit.
/// It is null if everything has a column.
pub type Rest<'a> = Result<Value<'a>, Fault>;

/// The most twins that a table remembers.
const TWINS_MAX: usize = 100;

/// The changes for one row.
pub struct Planner<'r, S: Store> {
    pub store: S,
    pub(crate) rules: Rules<'r>,
    pub(crate) growth: Growth,
    /// The number of columns, including the nested ones.
    pub(crate) count: usize,
    /// Whether the columns may have changed.
    pub is_changed: bool,
    /// See `Columns::twins`.
    pub(crate) twins: Vec<String>,
    /// The names of the columns around the current field, each with a dot.
    path: String,
    schema: &'r [Column],
    /// The outermost columns that may have changed, by position. An error restores them.
    originals: Vec<(usize, S::Column)>,
}

pub(crate) fn reserved() -> Fault {
    Fault::new("the name is reserved")
}

impl<'r, S: Store> Planner<'r, S> {
    /// `rules.overflow` must be the exact name of that column, if it exists.
    pub fn new(store: S, rules: Rules<'r>, growth: Growth, count: usize) -> Planner<'r, S> {
        Planner {
            store,
            rules,
            growth,
            count,
            is_changed: false,
            twins: Vec::new(),
            path: String::new(),
            schema: &[],
            originals: Vec::new(),
        }
    }

    /// Changes the columns and the row so that they fit, and returns the fields that have gone to the overflow column.
    /// The columns first follow the types of a new schema. After an error they are unchanged.
    pub fn fit(
        &mut self,
        columns: &mut Vec<S::Column>,
        row: &mut Row<'_>,
        schema: &'r [Column],
        is_new_schema: bool,
    ) -> Result<Vec<String>, RowError> {
        let length = columns.len();
        self.schema = schema;
        self.is_changed = is_new_schema;
        let merged = if is_new_schema { self.merge_fields(columns, schema, 0) } else { Ok(()) };
        merged.and_then(|()| self.fit_row(columns, row)).map_err(|fault| {
            self.originals.drain(..).rev().for_each(|(at, column)| columns[at] = column);
            columns.truncate(length);
            fault.into()
        })
    }

    fn fit_row(&mut self, columns: &mut Vec<S::Column>, row: &mut Row<'_>) -> Result<Vec<String>, Fault> {
        let mut overflow = self.fit_fields(columns, row, 0)?;
        let names = overflow.names().map(str::to_owned).collect();
        // The destination adds its own values under these names.
        row.retain(|(name, value)| !(value.is_null() && self.rules.is_reserved(name)));
        let Some(name) = self.rules.overflow else { return Ok(names) };
        // If the record has a field of that name too, it joins the others.
        let mut value = position_of(row, name, false).map_or(Value::Null, |at| row.remove(at).1);
        if !overflow.is_empty() {
            overflow.push(name.to_owned().into(), value);
            value = overflow.into_value();
        }
        if !value.is_null() {
            self.fit_overflow(columns, name, &mut value).map_err(|fault| fault.in_field(name))?;
            row.push((name.to_owned().into(), value));
        }
        Ok(names)
    }

    /// The overflow column is added also beyond the limit on columns.
    fn fit_overflow(
        &mut self,
        columns: &mut Vec<S::Column>,
        name: &str,
        value: &mut Value<'_>,
    ) -> Result<(), Fault> {
        self.rules = Rules { converts: true, ..self.rules.for_key() };
        let at = position_of(columns, name, false).unwrap_or(columns.len());
        if at == columns.len() {
            let field = Column::new(name, Type::Json);
            let mut column = self.store.new_column(columns, name, Some(&field), value, &self.rules)?;
            S::follow(self, &mut column, &field, 0)?;
            columns.push(column);
            self.is_changed = true;
        }
        if self.store.holds(&columns[at], value) { Ok(()) } else { self.fit_value(&mut columns[at], value) }
    }

    pub(crate) fn merge_fields(
        &mut self,
        columns: &mut Vec<S::Column>,
        schema: &[Column],
        depth: usize,
    ) -> Result<(), Fault> {
        let mut next = 0;
        for field in schema {
            let found = find_from(columns, &mut next, |it| it.name() == field.name).or_else(|| {
                let similar = self.store.similar(columns, &field.name, &self.rules);
                similar.filter(|at| position_of(schema, columns[*at].name(), false).is_none())
            });
            let position = match found {
                Some(at) => Ok(at),
                None if S::ADDS_ABSENT_FIELDS => {
                    self.add(columns, &field.name, Some(field), &Value::Null, depth)
                }
                None => continue,
            };
            let merged = position.and_then(|at| {
                self.remember(columns, at, depth);
                S::follow(self, &mut columns[at], field, depth)
            });
            // In the other cases, only a value of the field needs a place.
            if self.growth.adds() && self.rules.overflow.is_none() {
                merged.map_err(|fault| fault.in_field(&field.name))?;
            }
        }
        Ok(())
    }

    pub(crate) fn fit_fields<'a>(
        &mut self,
        columns: &mut Vec<S::Column>,
        row: &mut Row<'a>,
        depth: usize,
    ) -> Result<Overflow<'a>, Fault> {
        let rules = self.rules;
        let mut next = 0;
        let exact = |name: &str| find_from(columns, &mut next, |it| is_same_name(it.name(), name));
        let similar = |name: &str| self.store.similar(columns, name, &rules).filter(|_| !self.is_twin(name));
        let mut positions = match_fields(row, columns.len(), exact, similar);
        if self.growth == Growth::Ignore {
            let mut has_column = positions.iter().map(Option::is_some);
            row.retain(|_| has_column.next() == Some(true));
            positions.retain(Option::is_some);
        }
        let mut overflow = Overflow::default();
        for ((name, value), position) in row.iter_mut().zip(positions) {
            if depth == 0 && rules.overflow == Some(&**name) && !rules.is_reserved(name) {
                continue;
            }
            let column = position.map_or(&**name, |at| columns[at].name());
            if depth == 0 && rules.key.iter().any(|key| key == name || key == column) {
                self.rules = rules.for_key();
            }
            let rest = self.fit_field(columns, position, name, value, depth);
            self.rules = rules;
            let rest = rest.map_err(|fault| fault.in_field(name))?;
            if let Some(column) = position.map(|at| columns[at].name())
                && column != name
                && rules.overflow != Some(column)
            {
                *name = column.to_owned().into();
            }
            if position.is_none() && !rest.is_null() {
                self.note_twin(columns, name, depth);
            }
            overflow.push(name.clone(), rest);
        }
        Ok(overflow)
    }

    fn is_twin(&self, name: &str) -> bool {
        self.rules.twins.iter().chain(&self.twins).any(|it| it.strip_prefix(&self.path) == Some(name))
    }

    /// For a field that has found no column. A key column keeps taking each spelling, because the key of a record does.
    fn note_twin(&mut self, columns: &[S::Column], name: &str, depth: usize) {
        let Some(column) = self.store.similar(columns, name, &self.rules).map(|at| columns[at].name()) else {
            return;
        };
        let is_key = depth == 0 && self.rules.key.iter().any(|key| key == column);
        let has_room = self.rules.twins.len() + self.twins.len() < TWINS_MAX;
        if column != name && !is_key && has_room && !self.is_twin(name) {
            self.twins.push(format!("{}{name}", self.path));
        }
    }

    fn fit_field<'a>(
        &mut self,
        columns: &mut Vec<S::Column>,
        position: Option<usize>,
        name: &str,
        value: &mut Value<'a>,
        depth: usize,
    ) -> Rest<'a> {
        let schema = if depth == 0 { self.schema } else { &[] };
        let found = match position {
            Some(at) => self.check_not_reserved(name, depth).map(|()| at),
            None => match position_of(schema, name, false) {
                None if value.is_null() => return Ok(Value::Null),
                field => self.add(columns, name, field.map(|at| &schema[at]), value, depth),
            },
        };
        let at = match found {
            Ok(at) if self.store.holds(&columns[at], value) => return Ok(Value::Null),
            Ok(at) => at,
            Err(_) if value.is_null() => return Ok(Value::Null),
            Err(fault) => return self.put_aside(None, name, value, fault),
        };
        self.remember(columns, at, depth);
        let outer_bytes = self.path.len();
        if value.is_nested() {
            self.path.extend([columns[at].name(), "."]);
        }
        let rest = S::place(self, &mut columns[at], value, depth);
        self.path.truncate(outer_bytes);
        rest.or_else(|fault| self.put_aside(Some(&columns[at]), name, value, fault))
    }

    fn remember(&mut self, columns: &[S::Column], at: usize, depth: usize) {
        let may_fail = S::HAS_CONSTRAINTS || self.rules.overflow.is_none() || !self.rules.key.is_empty();
        if depth == 0 && may_fail {
            self.originals.push((at, columns[at].clone()));
        }
    }

    /// The column keeps the rounded value, or gets null.
    fn put_aside<'a>(
        &mut self,
        column: Option<&S::Column>,
        name: &str,
        value: &mut Value<'a>,
        fault: Fault,
    ) -> Rest<'a> {
        let rounded = column.and_then(|it| self.store.rounded(it, value));
        let is_required = rounded.is_none() && column.is_some_and(|it| self.store.is_required(it));
        if self.rules.overflow.is_none() || is_required || value.is_null() {
            return Err(fault);
        }
        self.store.note_overflow(name, fault);
        Ok(replace(value, rounded.unwrap_or(Value::Null)))
    }

    /// For a value that the column does not hold as it is. It tries what changes the value least first.
    pub(crate) fn fit_value(&mut self, column: &mut S::Column, value: &mut Value<'_>) -> Result<(), Fault> {
        if self.widen(column, value, |store, it| store.holds(it, value)) {
            return Ok(());
        }
        if let Some(converted) = self.store.converted(column, value, &self.rules) {
            *value = converted;
            if !self.store.holds(column, value) {
                self.widen(column, value, |store, it| store.holds(it, value));
            }
            return Ok(());
        }
        if self.store.rounded(column, value).is_none() {
            self.widen(column, value, |store, it| store.rounded(it, value).is_some());
        }
        let rounded = self.store.rounded(column, value).filter(|_| self.rules.rounds);
        *value = rounded.ok_or_else(|| self.store.misfit(column, value))?;
        Ok(())
    }

    /// Returns whether a wider column suffices.
    fn widen(
        &mut self,
        column: &mut S::Column,
        value: &Value<'_>,
        suffices: impl Fn(&S, &S::Column) -> bool,
    ) -> bool {
        let mut candidates = self.store.wider(column, value, self.growth).into_iter();
        let Some(wider) = candidates.find(|it| suffices(&self.store, it)) else { return false };
        *column = wider;
        self.is_changed = true;
        true
    }

    /// Returns the position of the new column.
    fn add(
        &mut self,
        columns: &mut Vec<S::Column>,
        name: &str,
        field: Option<&Column>,
        value: &Value<'_>,
        depth: usize,
    ) -> Result<usize, Fault> {
        if !self.growth.adds() {
            return Err(self.store.lacks_column());
        }
        self.check_room(name, 1)?;
        self.check_not_reserved(name, depth)?;
        if let Some(at) = position_of(columns, name, true).filter(|at| !self.store.permits_twin(*at)) {
            let twin = shown(columns[at].name());
            let why = match self.rules.ignores_case {
                true => "which another field has",
                false => "and names.ignore.case=false",
            };
            return Err(Fault::new(format!("the name differs only in case from the column {twin}, {why}")));
        }
        columns.push(self.store.new_column(columns, name, field, value, &self.rules)?);
        self.count += 1;
        self.is_changed = true;
        Ok(columns.len() - 1)
    }

    pub(crate) fn check_room(&self, name: &str, columns: usize) -> Result<(), Fault> {
        if self.count + columns > self.store.columns_max(name, &self.rules) {
            return Err(Fault::new(format!("there would be more than {COLUMNS_MAX} columns")));
        }
        Ok(())
    }

    fn check_not_reserved(&self, name: &str, depth: usize) -> Result<(), Fault> {
        let is_overflow = || self.rules.overflow.is_some_and(|column| is_equal_without_case(column, name));
        if depth == 0 && (is_overflow() || self.rules.is_reserved(name)) { Err(reserved()) } else { Ok(()) }
    }
}
