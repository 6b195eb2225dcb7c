//! The types that a user has chosen for fields, such as `total:double, order.at:timestamptz(ms)`.

mod cast;
mod parser;

use crate::column::{Named, position_of};
use crate::{Column, Row, RowError, Type, Value};
pub use cast::Cast;

#[derive(Clone, Debug, Default)]
pub struct Declarations {
    fields: Vec<(String, Declared)>,
    pub rounds: bool,
    pub ignores_case: bool,
}

#[derive(Clone, Debug)]
enum Declared {
    Primitive(Cast),
    List(Box<Declared>),
    Map(Cast, Box<Declared>),
    /// Only the declared fields. The struct may have others.
    Struct(Vec<(String, Declared)>),
}

impl Type {
    /// The types that a name alone describes.
    pub const PLAIN: [Type; 13] = [
        Type::Boolean,
        Type::Int,
        Type::Long,
        Type::Float,
        Type::Double,
        Type::String,
        Type::Uuid,
        Type::Bytes,
        Type::Json,
        Type::Date,
        Type::Time,
        Type::Timestamp { has_zone: false },
        Type::Timestamp { has_zone: true },
    ];
}

impl Declarations {
    pub fn parse(text: &str) -> Result<Declarations, RowError> {
        Ok(Declarations { fields: parser::parse(text)?, ..Declarations::default() })
    }

    pub fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// A value that cannot have its type stays in the row, for the destination to put aside or reject.
    pub fn convert(&self, row: &mut Row<'_>) {
        self.convert_fields(&self.fields, row);
    }

    /// The columns of a schema with their declared types, and then the declared columns that it lacks.
    pub fn columns(&self, schema: &[Column]) -> Vec<Column> {
        self.apply(&self.fields, schema, true)
    }

    /// Like `columns`, for a schema that lists all fields of its records. It adds no columns.
    pub fn retype(&self, schema: &[Column]) -> Vec<Column> {
        self.apply(&self.fields, schema, false)
    }

    fn find(&self, items: &[impl Named], name: &str) -> Option<usize> {
        position_of(items, name, self.ignores_case)
    }

    fn convert_fields(&self, fields: &[(String, Declared)], row: &mut Row<'_>) {
        for (name, declared) in fields {
            if let Some(at) = self.find(row, name) {
                self.convert_value(declared, &mut row[at].1);
            }
        }
    }

    fn convert_value(&self, declared: &Declared, value: &mut Value<'_>) {
        match (declared, &mut *value) {
            (Declared::Primitive(cast), value) => cast.apply(value, self.rounds),
            (Declared::Struct(fields), Value::Struct(row)) => self.convert_fields(fields, row),
            (Declared::List(element), Value::List(items)) => {
                items.iter_mut().for_each(|item| self.convert_value(element, item));
            }
            (Declared::Map(..), Value::Struct(row)) => {
                *value = Value::Map(row.drain(..).map(|(name, item)| (Value::String(name), item)).collect());
                self.convert_value(declared, value);
            }
            (Declared::Map(keys, items), Value::Map(entries)) => {
                for (key, item) in entries {
                    keys.apply_to_key(key);
                    self.convert_value(items, item);
                }
            }
            _ => {}
        }
    }

    fn apply(&self, fields: &[(String, Declared)], schema: &[Column], adds: bool) -> Vec<Column> {
        let mut columns = schema.to_vec();
        for (name, declared) in fields {
            match self.find(&columns, name) {
                Some(at) => {
                    columns[at] =
                        Column::new(&columns[at].name, self.kind(declared, Some(&columns[at].kind), adds))
                }
                None if adds => columns.push(Column::new(name, self.kind(declared, None, adds))),
                None => {}
            }
        }
        columns
    }

    fn kind(&self, declared: &Declared, known: Option<&Type>, adds: bool) -> Type {
        match (declared, known) {
            (Declared::Primitive(cast), _) => cast.kind.clone(),
            (Declared::List(element), Some(Type::List(own))) => {
                Type::list(self.kind(element, Some(&own.kind), adds))
            }
            (Declared::List(element), _) => Type::list(self.kind(element, None, true)),
            (Declared::Map(keys, items), _) => Type::map(keys.kind.clone(), self.kind(items, None, true)),
            (Declared::Struct(fields), Some(Type::Struct(own))) => {
                Type::Struct(self.apply(fields, own, adds))
            }
            (Declared::Struct(_), Some(own)) if *own != Type::Json => own.clone(),
            (Declared::Struct(fields), _) => Type::Struct(self.apply(fields, &[], true)),
        }
    }
}
