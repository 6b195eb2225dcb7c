//! Avro schemas and Avro's binary encoding. Stored texts and verdicts are those of Apache Avro's Java library.

mod check;
mod compatibility;
mod decode;
mod defaults;
mod encode;
#[cfg(test)]
pub(crate) mod generator;
mod input;
mod logical;
mod model;
mod numbers;
mod parser;
mod plan;
mod printer;
mod sample;
mod shrink;
#[cfg(test)]
mod tests;

pub use encode::{put_bytes, put_long};
pub use input::{Block, Input};
pub use logical::{Logical, TimeUnit};
pub use model::{Enum, Field, Kind, Name, Named, Order, Record, Type, TypeId, Types};

use crate::limits::{SCHEMA_BYTES_MAX, check_schema_size};
use crate::{Incompatibility, JsonWriter, Origin, PayloadError, Policy, Reference, SchemaError, Style};
use plan::Plan;
use printer::Form;

#[derive(Debug)]
pub struct Schema {
    types: Types,
    root: TypeId,
    /// The top-level types of the references. The stored text has only their names.
    referenced: Vec<TypeId>,
    plan: Plan,
    stored_text: String,
}

impl Schema {
    /// A new schema needs valid names and defaults. References are always treated as stored.
    pub fn parse(text: &str, references: &[Reference], origin: Origin) -> Result<Schema, SchemaError> {
        check_schema_size(text, references)?;
        let mut parser = parser::Parser::new();
        let mut referenced = Vec::new();
        for Reference { name, text } in references {
            referenced.push(parser.document(text, Origin::Stored).map_err(|error| error.in_reference(name))?);
        }
        let root = parser.document(text, origin)?;
        let types = parser.finish();
        let stored_text = printer::print(&types, root, &referenced, Form::Stored)?;
        if stored_text.len() > SCHEMA_BYTES_MAX {
            return Err(SchemaError::Limit { what: "bytes", limit: SCHEMA_BYTES_MAX });
        }
        Ok(Schema { plan: Plan::new(&types), types, root, referenced, stored_text })
    }

    pub fn root(&self) -> TypeId {
        self.root
    }

    pub fn types(&self) -> &Types {
        &self.types
    }

    pub fn stored_text(&self) -> &str {
        &self.stored_text
    }

    /// The stored text with sorted properties and aliases, and with one spelling for each default.
    pub fn normalized_text(&self) -> String {
        printer::print(&self.types, self.root, &self.referenced, Form::Normalized)
            .expect("the normalized text is nested as deeply as the stored text")
    }

    /// The normalized text with the referenced types defined in it, as in the schema of a generated Java class.
    pub fn lookup_text(&self) -> String {
        printer::print(&self.types, self.root, &[], Form::Normalized)
            .unwrap_or_else(|_| self.normalized_text())
    }

    /// The text for `format=resolved`, which defines the referenced types. It may exceed the limit on nesting.
    pub fn resolved_text(&self) -> Result<String, SchemaError> {
        printer::print(&self.types, self.root, &[], Form::Stored)
    }

    /// Ignores the order of properties and aliases, and whether a type is inline or in a reference.
    pub(crate) fn is_equivalent(&self, other: &Schema) -> bool {
        let text = |it: &Schema| {
            printer::print(&it.types, it.root, &[], Form::Sorted).unwrap_or_else(|_| it.stored_text.clone())
        };
        text(self) == text(other)
    }

    pub(crate) fn shrink_to_checks(&mut self) -> usize {
        let size_bytes = shrink::shrink(&mut self.types, &mut self.root);
        self.plan = Plan::new(&self.types);
        self.referenced = Vec::new();
        self.stored_text = String::new();
        size_bytes
    }

    pub(crate) fn top_level_fields(&self) -> Vec<&str> {
        let Kind::Record(record) = &self.types[self.root].kind else { return Vec::new() };
        record.fields.iter().map(|field| field.name.as_str()).collect()
    }

    pub(crate) fn sample(&self) -> Option<String> {
        sample::sample(self).map(|json| json.to_string())
    }

    /// Empty if `reader` can read all data that was written with `writer`.
    pub fn incompatibilities(reader: &Schema, writer: &Schema, _: Policy) -> Vec<Incompatibility> {
        compatibility::compare(reader, writer)
    }

    /// The full name of the top-level record. For a top-level union, the payload selects the branch.
    pub fn record_name(&self, payload: &[u8]) -> Option<&str> {
        let id = match &self.types[self.root].kind {
            Kind::Union(branches) => *Input::new(payload).branch(branches).ok()?,
            _ => self.root,
        };
        matches!(self.types[id].kind, Kind::Record(_)).then(|| self.types[id].name())
    }

    /// Checks the encoding, but not the values of logical types. Allocates only for an error.
    pub fn check(&self, payload: &[u8]) -> Result<(), PayloadError> {
        if self.is_raw_bytes() { Ok(()) } else { check::check(self, payload) }
    }

    pub fn decode(&self, payload: &[u8], style: Style, out: &mut JsonWriter) -> Result<(), PayloadError> {
        decode::decode(self, payload, style, out)
    }

    /// Accepts the JSON of both styles. `style` decides only where a string for bytes fits both: `"0x01"` is one
    /// byte in `Readable` and four in `Exact`, and `"1"` for a decimal is a number or a byte.
    pub fn encode(&self, json: &str, style: Style) -> Result<Vec<u8>, PayloadError> {
        encode::encode(self, json, style)
    }

    /// Confluent's serializer writes top-level bytes without a length.
    fn is_raw_bytes(&self) -> bool {
        matches!(self.types[self.root].kind, Kind::Bytes)
    }
}
