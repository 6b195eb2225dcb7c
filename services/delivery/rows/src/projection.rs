//! Gives a row exactly the columns of a table, as Hive's readers of JSON do.

use std::collections::BTreeMap;

use schemas::temporal::NANOS_PER_SECOND;

use crate::column::position_of;
use crate::declarations::Cast;
use crate::{Column, Row, RowError, Type, Value};

/// In the year 5138. A larger number counts milliseconds, and is after 1973.
const SECONDS_MAX: u128 = 100_000_000_000;

#[derive(Clone, Debug, Default)]
pub struct Projection {
    pub ignores_case: bool,
    /// A dot in the name of a field counts as an underscore.
    pub replaces_dots: bool,
    /// The names of the fields for columns that have other names.
    pub sources: BTreeMap<String, String>,
}

impl Projection {
    /// Drops the fields without a column, and converts the others. The result fits the columns.
    pub fn apply<'a>(&self, row: Row<'a>, columns: &'a [Column]) -> Result<Row<'a>, RowError> {
        let row = self.fields(row, columns);
        for ((name, value), column) in row.iter().zip(columns) {
            value.fit(&column.kind, name)?;
        }
        Ok(row)
    }

    fn fields<'a>(&self, mut row: Row<'a>, columns: &'a [Column]) -> Row<'a> {
        for (name, _) in row.iter_mut().filter(|(name, _)| self.replaces_dots && name.contains('.')) {
            *name = name.replace('.', "_").into();
        }
        let mut fields = Row::with_capacity(columns.len());
        for Column { name, kind, .. } in columns {
            let source = self.sources.get(name).and_then(|it| position_of(&row, it, self.ignores_case));
            let value = match source.or_else(|| position_of(&row, name, self.ignores_case)) {
                Some(at) => self.value(row[at].1.clone(), kind),
                None => Value::Null,
            };
            fields.push((name.into(), value));
        }
        fields
    }

    /// Leaves a value that it cannot convert.
    fn value<'a>(&self, value: Value<'a>, kind: &'a Type) -> Value<'a> {
        match (value, kind) {
            (Value::Struct(row), Type::Struct(columns)) => Value::Struct(self.fields(row, columns)),
            (Value::List(items), Type::List(element)) => {
                Value::List(items.into_iter().map(|item| self.value(item, &element.kind)).collect())
            }
            (Value::Struct(row), Type::Map(entry)) => {
                let entries = row.into_iter().map(|(key, item)| {
                    (self.value(Value::String(key), &entry[0].kind), self.value(item, &entry[1].kind))
                });
                Value::Map(entries.collect())
            }
            (value, _) if kind.is_nested() => value,
            (mut value, _) => {
                let unit_nanos = matches!(kind, Type::Timestamp { .. }).then(|| unit_of(&value));
                Cast { kind: kind.clone(), unit_nanos }
                    .apply(&mut value, !matches!(kind, Type::Int | Type::Long));
                value
            }
        }
    }
}

fn unit_of(count: &Value<'_>) -> i128 {
    let is_large = count.rounded_unscaled(0).is_some_and(|it| it.unsigned_abs() >= SECONDS_MAX);
    if is_large { 1_000_000 } else { NANOS_PER_SECOND }
}
