//! Finds the columns that a series of rows needs, starting from none or from those of a table.
//!
//! A column of the table is fixed: it can at most be widened. A new column is open: it moves to a type that holds all of
//! its values, and `Json` holds any. `Rules` decide what happens to a value that does not fit.

mod change;
mod draft;
mod guess;
mod values;

use crate::column::position_of;
use crate::fault::Fault;
use crate::{Column, Overflow, Row, RowError, Rules, Type, Value};
use change::Change;
use draft::{Draft, Shape, count, fields_hold};
pub use guess::Guess;

/// The number of merged schemas that are recognized without merging them again.
const SCHEMAS_MAX: usize = 8;

/// How the columns of an existing table may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    None,
    /// New columns, also in structs.
    Add,
    /// Also int to long, float to double, and more digits for a decimal.
    AddAndWiden,
}

/// The columns that a series of rows needs. `default()` starts without any, for a new file or table.
#[derive(Clone, Debug)]
pub struct Columns {
    fields: Vec<Draft>,
    /// Including the nested columns.
    count: usize,
    growth: Growth,
    schemas: Vec<Vec<Column>>,
    overflowed: Vec<String>,
}

impl Default for Columns {
    fn default() -> Columns {
        Columns::existing(&[], Growth::AddAndWiden)
    }
}

impl Columns {
    /// The columns keep their order and ids. A table must remember which of its text columns are `Json`.
    pub fn existing(columns: &[Column], growth: Growth) -> Columns {
        let fields: Vec<_> = columns.iter().map(Draft::fixed).collect();
        Columns { count: count(&fields), fields, growth, schemas: Vec::new(), overflowed: Vec::new() }
    }

    /// Makes room for a row and the columns of its schema, changes the row as the rules permit, and returns whether the
    /// columns may have changed. After an error they are unchanged. Every accepted row fits the final columns, and a
    /// second call changes nothing.
    pub fn fit(
        &mut self,
        row: &mut Row<'_>,
        schema: Option<&[Column]>,
        rules: &Rules<'_>,
    ) -> Result<bool, RowError> {
        let schema = schema.filter(|schema| !self.schemas.iter().any(|known| known == schema));
        self.overflowed.clear();
        let has_reserved = !rules.reserved.is_empty() && row.iter().any(|(name, _)| rules.is_reserved(name));
        if schema.is_none() && !has_reserved && fields_hold(&self.fields, row) {
            return Ok(false);
        }
        Ok(self.change(row, schema, rules)?)
    }

    /// The fields that the latest `fit` has moved to the overflow column, completely or in part.
    pub fn overflowed(&self) -> &[String] {
        &self.overflowed
    }

    /// Gives new columns of integers the type double if that holds their values, so that a fraction can follow. Declared
    /// types and the columns in `spared` stay.
    pub fn prefer_doubles(&mut self, spared: &[String]) {
        self.fields.iter_mut().filter(|draft| !spared.contains(&draft.name)).for_each(Draft::prefer_doubles);
    }

    fn change(
        &mut self,
        row: &mut Row<'_>,
        schema: Option<&[Column]>,
        rules: &Rules<'_>,
    ) -> Result<bool, Fault> {
        let column = rules.overflow.and_then(|name| self.overflow_column(name));
        let mut change = Change {
            growth: self.growth,
            rules: Rules { overflow: column.as_ref().map(|it| it.name.as_str()), ..*rules },
            count: self.count,
            is_changed: schema.is_some(),
            originals: Vec::new(),
        };
        let overflow = if let Some(schema) = schema {
            let mut fields = self.fields.clone();
            change.merge_fields(&mut fields, schema, 0)?;
            change.fix_declared(&mut fields, rules.declared);
            let overflow = change.fit_fields(&mut fields, row, 0)?;
            self.fields = fields;
            self.schemas.truncate(SCHEMAS_MAX - 1);
            self.schemas.insert(0, schema.to_vec());
            overflow
        } else {
            let length = self.fields.len();
            change.fit_fields(&mut self.fields, row, 0).inspect_err(|_| {
                change.originals.drain(..).for_each(|(at, draft)| self.fields[at] = draft);
                self.fields.truncate(length);
            })?
        };
        self.overflowed = overflow.names().map(str::to_owned).collect();
        // The destination adds its own values under these names.
        row.retain(|(name, value)| !(value.is_null() && rules.is_reserved(name)));
        if let Some(column) = &column
            && store(overflow, row, column)
            && position_of(&self.fields, &column.name, false).is_none()
        {
            self.fields.push(Draft::fixed(column));
            change.is_changed = true;
        }
        if change.is_changed {
            self.count = count(&self.fields);
        }
        Ok(change.is_changed)
    }

    /// None if the column cannot hold JSON, or is missing and cannot be added.
    fn overflow_column(&self, name: &str) -> Option<Column> {
        let Some(at) = position_of(&self.fields, name, true) else {
            return (self.growth != Growth::None).then(|| Column::new(name, Type::Json));
        };
        let draft = &self.fields[at];
        matches!(draft.shape, Shape::Primitive(Type::Json | Type::String)).then(|| draft.to_column())
    }

    /// New columns come last and have no id. A field that was always null and is in no schema has no column.
    pub fn to_vec(&self) -> Vec<Column> {
        self.fields.iter().map(Draft::to_column).collect()
    }
}

/// Returns whether the row has a value for the column. If the record has a field of that name too, it joins the others.
fn store<'a>(mut overflow: Overflow<'a>, row: &mut Row<'a>, column: &Column) -> bool {
    let mut value = position_of(row, &column.name, false).map_or(Value::Null, |at| row.remove(at).1);
    if !overflow.is_empty() {
        overflow.push(column.name.clone().into(), value);
        value = overflow.into_value();
    }
    if value.is_null() {
        return false;
    }
    if column.kind == Type::String && value.as_str().is_none() {
        value = Value::String(value.to_json().into());
    }
    row.push((column.name.clone().into(), value));
    true
}
