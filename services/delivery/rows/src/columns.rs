//! The columns of Iceberg and Parquet that a series of rows needs, starting from none or from those of a table.
//!
//! A column of the table is fixed: it can at most be widened. A new column is open: it moves to a type that holds all of
//! its values, and `Json` holds any.

mod change;
mod draft;
mod guess;
mod nested_store;
mod values;

use crate::column::position_of;
use crate::{Column, Growth, Planner, Row, RowError, Rules, Type};
use draft::{Draft, Shape, count, fields_hold};
pub use guess::Guess;
use nested_store::NestedStore;

type Change<'r> = Planner<'r, NestedStore>;

/// The number of merged schemas that are recognized without merging them again.
const SCHEMAS_MAX: usize = 8;

/// The columns that a series of rows needs. `default()` starts without any, for a new file or table.
#[derive(Clone, Debug)]
pub struct Columns {
    fields: Vec<Draft>,
    /// Including the nested columns.
    count: usize,
    growth: Growth,
    schemas: Vec<Vec<Column>>,
    overflowed: Vec<String>,
    twins: Vec<String>,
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
        Columns {
            count: count(&fields),
            fields,
            growth,
            schemas: Vec::new(),
            overflowed: Vec::new(),
            twins: Vec::new(),
        }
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
        self.twins.clear();
        let has_reserved = !rules.reserved.is_empty() && row.iter().any(|(name, _)| rules.is_reserved(name));
        if schema.is_none() && !has_reserved && fields_hold(&self.fields, row) {
            return Ok(false);
        }
        let column = rules.overflow.and_then(|name| self.overflow_column(name));
        let rules = Rules { overflow: column.as_deref(), ..*rules };
        let mut change = Change::new(NestedStore, rules, self.growth, self.count);
        self.overflowed = change.fit(&mut self.fields, row, schema.unwrap_or_default(), schema.is_some())?;
        self.twins = change.twins;
        if let Some(schema) = schema {
            self.schemas.truncate(SCHEMAS_MAX - 1);
            self.schemas.insert(0, schema.to_vec());
        }
        if change.is_changed {
            self.count = count(&self.fields);
        }
        Ok(change.is_changed)
    }

    /// The fields that the latest `fit` has moved to the overflow column, completely or in part.
    pub fn overflowed(&self) -> &[String] {
        &self.overflowed
    }

    /// The paths of the new twins in the latest row. A twin has overflowed because another field, whose name differs
    /// only in case, has its column. The caller stores them for `Rules::twins`, so that a twin keeps one place.
    pub fn twins(&self) -> &[String] {
        &self.twins
    }

    /// Gives new columns of integers the type double if that holds their values, so that a fraction can follow. Declared
    /// types and the columns in `spared` stay.
    pub fn prefer_doubles(&mut self, spared: &[String]) {
        self.fields.iter_mut().filter(|draft| !spared.contains(&draft.name)).for_each(Draft::prefer_doubles);
    }

    /// None if the column cannot hold JSON, or is missing and cannot be added.
    fn overflow_column(&self, name: &str) -> Option<String> {
        let Some(at) = position_of(&self.fields, name, true) else {
            return self.growth.adds().then(|| name.to_owned());
        };
        let draft = &self.fields[at];
        matches!(draft.shape, Shape::Primitive(Type::Json | Type::String)).then(|| draft.name.clone())
    }

    /// New columns come last and have no id. A field that was always null and is in no schema has no column.
    pub fn to_vec(&self) -> Vec<Column> {
        self.fields.iter().map(Draft::to_column).collect()
    }
}
