//! Protobuf schemas, as `.proto` text (proto2 and proto3) or as a `FileDescriptorProto` in base64.
//!
//! Both forms become a syntax tree (`syntax`), from which the stored text is printed. `link` resolves its names
//! into `types`, which payloads and the compatibility rules use. Each payload starts with message indexes.

mod built_in;
mod check;
mod compatibility;
mod decode;
mod descriptor;
mod encode;
mod extensions;
mod indexes;
mod link;
mod normalize;
mod parser;
mod printer;
mod sample;
mod scanner;
mod shrink;
mod syntax;
#[cfg(test)]
mod tests;
mod types;
mod validate;
mod well_known;
mod wire;

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use self::syntax::{File, InvalidFile};
pub use self::types::{Enum, Field, Kind, Message, Types, WellKnown};
pub use self::wire::{Raw, Reader, WireType, from_zigzag};
use crate::json::{self, Comments};
use crate::limits::{SCHEMA_BYTES_MAX, check_schema_size};
use crate::{Incompatibility, JsonWriter, Origin, PayloadError, Policy, Reference, SchemaError, Style};

#[derive(Debug)]
pub struct Schema {
    file: File,
    types: Types,
    stored_text: String,
    /// Imports that are neither references nor built in. They can only provide options.
    missing_imports: BTreeSet<String>,
}

impl Schema {
    pub fn parse(text: &str, references: &[Reference], origin: Origin) -> Result<Schema, SchemaError> {
        check_schema_size(text, references)?;
        let file = read_file(text).map_err(invalid)?;
        let mut files = Vec::new();
        let mut token_count = file.token_count;
        for Reference { name, text } in references {
            let reference = read_file(text).map_err(|error| invalid(error).in_reference(name))?;
            token_count += reference.token_count;
            syntax::check_token_count(token_count).map_err(invalid)?;
            files.push((name.as_str(), reference));
        }
        let types = link::link(&file, &files, Some(&built_in::TYPES)).map_err(invalid)?;
        let names: BTreeSet<&str> = files.iter().map(|(name, _)| *name).collect();
        let is_missing = |name: &&String| !names.contains(name.as_str()) && !built_in::has_file(name);
        let missing_imports =
            file.imports.iter().chain(&file.public_imports).filter(is_missing).cloned().collect();
        let schema = Schema { stored_text: printer::print(&file), file, types, missing_imports };
        if origin == Origin::New {
            schema.validate()?;
        }
        Ok(schema)
    }

    fn validate(&self) -> Result<(), SchemaError> {
        if self.stored_text.is_empty() {
            return Err(SchemaError::invalid("the schema is empty"));
        }
        validate::validate(&self.file, &self.types).map_err(invalid)?;
        // The registry must be able to parse what it stores, which can be longer and deeper than what it received.
        for text in [&self.stored_text, &self.normalized_text()] {
            if text.len() > SCHEMA_BYTES_MAX {
                return Err(SchemaError::Limit {
                    what: "bytes when it is formatted",
                    limit: SCHEMA_BYTES_MAX,
                });
            }
            parser::parse(text)
                .map_err(|error| SchemaError::Invalid(format!("in the formatted text: {error}")))?;
        }
        Ok(())
    }

    /// The schema without comments, in the layout of Confluent's registry.
    pub fn stored_text(&self) -> &str {
        &self.stored_text
    }

    /// Sorts imports, options and fields, qualifies names, and writes maps as `map<K, V>`.
    pub fn normalized_text(&self) -> String {
        printer::print(&normalize::normalize(self.file.clone(), &self.types))
    }

    /// The normalized text without the details that descriptors lose, such as custom options. It is the same for
    /// a file and for its descriptor, so a registry compares it when a look-up finds no equal text.
    pub fn lookup_text(&self) -> String {
        let file = descriptor::read(&self.descriptor()).unwrap_or_else(|_| self.file.clone());
        printer::print(&normalize::normalize(file, &self.types))
    }

    /// The `FileDescriptorProto` in base64, for `format=serialized`.
    pub fn serialized_text(&self) -> String {
        STANDARD.encode(self.descriptor())
    }

    pub(crate) fn text_without_extensions(&self) -> String {
        printer::print(&extensions::remove(self.file.clone()))
    }

    /// Whether the indexes of each message select the same message in both schemas.
    pub(crate) fn has_same_indexes(&self, other: &Schema) -> bool {
        let named = |(message, path): (&Message, Vec<usize>)| (message.name.clone(), path);
        indexes::list(&self.types)
            .into_iter()
            .map(named)
            .eq(indexes::list(&other.types).into_iter().map(named))
    }

    pub(crate) fn shrink_to_checks(&mut self) -> usize {
        self.file = File::default();
        self.stored_text = String::new();
        self.missing_imports.clear();
        shrink::shrink(&mut self.types)
    }

    pub(crate) fn top_level_fields(&self) -> Vec<&str> {
        let fields = self.types.roots.iter().flat_map(|id| &self.types.message(*id).fields);
        fields.map(|field| field.name.as_str()).collect()
    }

    pub(crate) fn sample(&self, message_name: Option<&str>) -> Result<Option<String>, PayloadError> {
        let (message, _) = self.select(message_name)?;
        Ok(sample::sample(&self.types, message).map(|json| json.to_string()))
    }

    fn descriptor(&self) -> Vec<u8> {
        descriptor::write(&self.file, &self.types, &self.missing_imports)
    }

    pub fn incompatibilities(reader: &Schema, writer: &Schema, _policy: Policy) -> Vec<Incompatibility> {
        compatibility::compare((&reader.file.package, &reader.types), (&writer.file.package, &writer.types))
    }

    /// The full names of the messages that a payload can have, in the order of the text.
    pub fn message_names(&self) -> Vec<&str> {
        indexes::list(&self.types).into_iter().map(|(message, _)| message.name.as_str()).collect()
    }

    /// The full name of the message that the indexes of the payload select.
    pub fn record_name(&self, payload: &[u8]) -> Option<&str> {
        indexes::read(&self.types, payload).ok().map(|(message, _)| message.name.as_str())
    }

    pub fn types(&self) -> &Types {
        &self.types
    }

    /// The message that the indexes of the payload select, and its bytes.
    pub fn message<'a>(&self, payload: &'a [u8]) -> Result<(&Message, &'a [u8]), PayloadError> {
        indexes::read(&self.types, payload)
    }

    pub fn check(&self, payload: &[u8]) -> Result<(), PayloadError> {
        let (message, bytes) = indexes::read(&self.types, payload)?;
        check::check(&self.types, message, bytes, 0)
    }

    /// Unlike `check`, this accepts a message that lacks required fields.
    pub fn decode(&self, payload: &[u8], style: Style, out: &mut JsonWriter) -> Result<(), PayloadError> {
        let (message, bytes) = indexes::read(&self.types, payload)?;
        decode::decode(&self.types, message, bytes, style, out)
    }

    /// A message and its indexes.
    fn select(&self, message_name: Option<&str>) -> Result<(&Message, Vec<usize>), PayloadError> {
        let messages = indexes::list(&self.types);
        let wanted = message_name.map(|name| name.strip_prefix('.').unwrap_or(name));
        let by_full_name =
            messages.iter().find(|(message, _)| wanted.is_none_or(|name| name == message.name));
        let by_short_name =
            || messages.iter().find(|(message, _)| wanted == Some(message.name_without_package()));
        by_full_name.or_else(by_short_name).cloned().ok_or_else(|| {
            let name = wanted.map_or(String::new(), |name| format!(" {name}"));
            PayloadError::mismatch(format!("the schema has no message{name}"))
        })
    }

    /// `message_name` may omit the package. Without it, the payload has the first message of the schema.
    pub fn encode(&self, json: &str, message_name: Option<&str>) -> Result<Vec<u8>, PayloadError> {
        let (message, path) = self.select(message_name)?;
        let mut out = wire::Writer::default();
        indexes::write(&path, &mut out);
        encode::Encoder::new(&self.types).message(
            message,
            &json::parse(json, Comments::Rejected)?,
            &mut out,
        )?;
        // This finds missing required fields, and ensures that the broker accepts the payload.
        self.check(&out.0)?;
        Ok(out.0)
    }
}

/// Text with a declaration always has a character that base64 lacks.
fn read_file(text: &str) -> Result<File, InvalidFile> {
    parser::parse(text).or_else(|error| {
        let bytes = encode::from_base64(text.trim()).ok_or(error)?;
        let explain = |error| format!("the schema is neither .proto text nor a usable descriptor: {error}");
        descriptor::read(&bytes).map_err(|error| InvalidFile(explain(error)))
    })
}

fn invalid(error: InvalidFile) -> SchemaError {
    SchemaError::Invalid(error.0)
}
