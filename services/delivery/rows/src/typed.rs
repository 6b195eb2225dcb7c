//! Decodes payloads that have a schema, and derives their columns.

mod avro;
mod connect_json;
mod connect_type;
mod json_schema;
mod plain;
mod protobuf;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use schemas::{PayloadError, Schema};

use crate::column::{COLUMNS_MAX, NESTING_MAX};
use crate::fault::Fault;
use crate::json_parser::{too_deep, too_many_values};
use crate::value::{DEPTH_MAX, VALUES_MAX};
use crate::{Column, RowError, Type, Value, parse_json};
pub use connect_json::ConnectSchema;
pub use connect_type::{ConnectType, Mapping};

/// Decodes the payloads of one schema.
#[derive(Debug)]
pub struct SchemaDecoder {
    schema: Arc<Schema>,
    mapping: Mapping,
    /// For Avro and JSON Schema.
    columns: Vec<Column>,
    /// For each Protobuf message that a payload can select.
    messages: BTreeMap<String, OnceLock<Vec<Column>>>,
}

impl SchemaDecoder {
    pub fn new(schema: Arc<Schema>, mapping: Mapping) -> SchemaDecoder {
        let columns = match &*schema {
            Schema::Avro(avro) => columns_of(Some(avro::row_type(avro, mapping))),
            Schema::Json(json) => json_schema::columns(json.stored_text()),
            Schema::Protobuf(_) => Vec::new(),
        };
        let messages =
            schema.message_names().into_iter().map(|name| (name.into(), OnceLock::new())).collect();
        SchemaDecoder { schema, mapping, columns, messages }
    }

    /// `payload` follows the schema id, and starts with the message indexes for Protobuf. The columns are those of
    /// `value.into_row("value")`. A value may need another type than its column has, or have no column, so pass both to
    /// `Columns::fit`.
    pub fn decode<'s: 'a, 'a>(&'s self, payload: &'a [u8]) -> Result<(Value<'a>, &'s [Column]), RowError> {
        match &*self.schema {
            Schema::Avro(schema) => Ok((avro::decode(schema, self.mapping, payload)?, &self.columns)),
            Schema::Json(_) => Ok((parse_json(payload)?, &self.columns)),
            Schema::Protobuf(schema) => {
                let (message, bytes) = schema.message(payload).map_err(Fault::from)?;
                let columns = self.messages.get(&message.name).map_or(&[][..], |columns| {
                    columns.get_or_init(|| columns_of(protobuf::row_type(schema.types(), message)))
                });
                Ok((protobuf::decode(schema.types(), message, bytes)?, columns))
            }
        }
    }

    /// For Protobuf, those of the first message.
    pub fn columns(&self) -> Result<&[Column], RowError> {
        match &*self.schema {
            // The index of the first message, and no fields.
            Schema::Protobuf(_) => Ok(self.decode(&[0])?.1),
            _ => Ok(&self.columns),
        }
    }

    /// Gives plain JSON the types of the schema, and returns its columns.
    pub fn convert(&self, value: &mut Value<'_>) -> Result<&[Column], RowError> {
        let columns = self.columns()?;
        if let Schema::Avro(schema) = &*self.schema {
            avro::convert_times(schema.types(), schema.root(), value);
        }
        if let Value::Struct(row) = value {
            plain::convert_row(row, columns);
        }
        Ok(columns)
    }

    /// The type at the source of a field whose column is text or JSON. For a list, that of its elements.
    pub fn sql_type(&self, path: &[&str]) -> Option<&'static str> {
        if let Schema::Avro(schema) = &*self.schema { avro::sql_type(schema, path) } else { None }
    }
}

fn columns_of(kind: Option<Type>) -> Vec<Column> {
    match kind {
        Some(Type::Struct(columns)) => columns,
        Some(kind) => vec![Column::new("value", kind)],
        None => Vec::new(),
    }
}

impl From<PayloadError> for Fault {
    fn from(error: PayloadError) -> Fault {
        Fault::new(error.to_string())
    }
}

/// Limits a decoded value. Names and symbols count too, because a payload can repeat them at no cost.
#[derive(Default)]
struct Size {
    values: usize,
}

impl Size {
    fn add(&mut self, name: &str, depth: usize) -> Result<(), Fault> {
        self.values += 1 + name.len() / 64;
        match (self.values > VALUES_MAX, depth >= DEPTH_MAX) {
            (true, _) => Err(too_many_values()),
            (_, true) => Err(too_deep()),
            _ => Ok(()),
        }
    }
}

/// Expands a schema, whose types may be recursive or used many times, into a tree of limited size.
struct Expansion<T> {
    open: Vec<T>,
    count: usize,
    count_max: usize,
}

impl<T: PartialEq> Expansion<T> {
    fn new() -> Expansion<T> {
        Expansion { open: Vec::new(), count: 0, count_max: COLUMNS_MAX / 2 }
    }

    /// Returns `Json` instead of a type that contains itself, is too deep or large, or is a struct without fields. Half
    /// of the limit on columns is left for the fields that follow.
    fn nested(
        &mut self,
        id: T,
        children: usize,
        expand: impl FnOnce(&mut Self) -> Option<Type>,
    ) -> Option<Type> {
        let is_root = self.open.is_empty();
        let is_large = self.count + children > self.count_max || self.open.len() >= NESTING_MAX;
        if !is_root && (is_large || children == 0 || self.open.contains(&id)) {
            return Some(Type::Json);
        }
        self.count += children;
        self.open.push(id);
        let kind = expand(self);
        self.open.pop();
        kind
    }
}

/// The number of fields for `Expansion::nested`. A long name counts as several, because each use copies it.
fn weight<'n>(names: impl Iterator<Item = &'n str>) -> usize {
    names.take(COLUMNS_MAX).map(|name| 1 + name.len() / 256).sum()
}

/// A decimal of any size and scale, as text.
fn large_decimal(unscaled: &[u8], scale: i32) -> Result<Value<'static>, Fault> {
    let text = schemas::decimal::format(unscaled, scale);
    text.map(|text| Value::Number(text.into())).ok_or_else(|| Fault::new("a decimal is empty or too large"))
}
