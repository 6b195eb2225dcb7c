//! Parses `.proto` files into the tables that the Protobuf decoder needs.
//!
//! Options and imports are ignored. Registries omit the files that their clients have built in, so a type may be
//! undefined. The decoder shows such a field like an unknown one.

use std::collections::BTreeMap;

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto};

use super::TYPE_NAME_BYTES_MAX;

/// Limits the lookups for one type name.
const SCOPES_MAX: usize = 32;
const WELL_KNOWN_TYPES: &str = "syntax = 'proto3'; package google.protobuf;
    message Timestamp { int64 seconds = 1; int32 nanos = 2; }
    message Duration { int64 seconds = 1; int32 nanos = 2; }
    message Any { string type_url = 1; bytes value = 2; }
    message Empty {}
    message FieldMask { repeated string paths = 1; }
    message BoolValue { bool value = 1; }
    message BytesValue { bytes value = 1; }
    message StringValue { string value = 1; }
    message FloatValue { float value = 1; }
    message DoubleValue { double value = 1; }
    message Int32Value { int32 value = 1; }
    message Int64Value { int64 value = 1; }
    message UInt32Value { uint32 value = 1; }
    message UInt64Value { uint64 value = 1; }
    message Struct { map<string, Value> fields = 1; }
    message ListValue { repeated Value values = 1; }
    message Value { oneof kind { int32 null_value = 1; double number_value = 2; string string_value = 3;
        bool bool_value = 4; Struct struct_value = 5; ListValue list_value = 6; } }";

pub(super) struct Field {
    pub(super) name: String,
    /// None for messages and enums, which have a type name.
    pub(super) scalar: Option<Type>,
    pub(super) type_name: String,
    pub(super) is_repeated: bool,
    /// Whether writers omit the field if it has its default value.
    pub(super) omits_default: bool,
}

pub(super) struct Message {
    /// The full name, with a leading dot.
    pub(super) name: String,
    pub(super) fields: BTreeMap<u64, Field>,
    /// The full names of the messages that are declared inside this one.
    pub(super) nested: Vec<String>,
    pub(super) is_map_entry: bool,
}

pub(super) enum Definition {
    Message(Message),
    Enum(BTreeMap<i32, String>),
}

/// The types of a file and of the files that it references.
#[derive(Default)]
pub(crate) struct ProtobufSchema {
    /// The full names of the file's top-level messages.
    pub(super) roots: Vec<String>,
    definitions: BTreeMap<String, Definition>,
}

impl ProtobufSchema {
    /// The parser limits the nesting of messages, and with it the depth of the recursion.
    pub(crate) fn parse(source: &str, references: &[String]) -> Result<ProtobufSchema, String> {
        let mut schema = ProtobufSchema::default();
        let references = references.iter().map(String::as_str);
        for source in [WELL_KNOWN_TYPES].into_iter().chain(references).chain([source]) {
            // The lexer recurses for each character outside of ASCII. Only comments and strings can contain one.
            let source = source.replace(|c: char| !c.is_ascii(), " ");
            let file = protox_parse::parse("schema.proto", &source).map_err(|error| error.to_string())?;
            let scope = file.package.as_ref().map_or(String::new(), |package| format!(".{package}"));
            let is_proto3 = file.syntax() == "proto3";
            schema.roots = schema.define(&scope, &file.message_type, &file.enum_type, is_proto3)?;
        }
        Ok(schema)
    }

    /// Adds the types of a scope. Returns the names of the messages that the source declares in it.
    fn define(
        &mut self,
        scope: &str,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
        is_proto3: bool,
    ) -> Result<Vec<String>, String> {
        let used_names = messages.iter().flat_map(|message| &message.field).map(|field| field.type_name());
        let is_too_long =
            |name: &str| name.len() > TYPE_NAME_BYTES_MAX || name.matches('.').count() > SCOPES_MAX;
        if used_names.chain([scope]).any(is_too_long) {
            return Err("a type name is too long".to_owned());
        }
        for declared in enums {
            // The first of several aliases wins.
            let symbols = declared.value.iter().rev().map(|value| (value.number(), value.name().to_owned()));
            self.definitions
                .insert(format!("{scope}.{}", declared.name()), Definition::Enum(symbols.collect()));
        }
        let mut names = Vec::new();
        for declared in messages {
            let name = format!("{scope}.{}", declared.name());
            let message = Message {
                nested: self.define(&name, &declared.nested_type, &declared.enum_type, is_proto3)?,
                fields: declared.field.iter().map(|declared| field(declared, is_proto3)).collect(),
                is_map_entry: declared.options.as_ref().is_some_and(|options| options.map_entry()),
                name: name.clone(),
            };
            if !message.is_map_entry {
                names.push(name.clone());
            }
            self.definitions.insert(name, Definition::Message(message));
        }
        Ok(names)
    }

    /// Finds a type by its full name, or in `scope` and the scopes around it.
    pub(super) fn resolve(&self, scope: &str, name: &str) -> Option<&Definition> {
        if name.is_empty() || name.starts_with('.') {
            return self.definitions.get(name);
        }
        let mut scopes = std::iter::successors(Some(scope), |scope| Some(scope.rsplit_once('.')?.0));
        scopes.find_map(|scope| self.definitions.get(&format!("{scope}.{name}")))
    }
}

fn field(declared: &FieldDescriptorProto, is_proto3: bool) -> (u64, Field) {
    let field = Field {
        name: declared.name().to_owned(),
        scalar: declared.type_name.is_none().then(|| declared.r#type()),
        type_name: declared.type_name().to_owned(),
        is_repeated: declared.label() == Label::Repeated,
        omits_default: is_proto3 && declared.oneof_index.is_none() && !declared.proto3_optional(),
    };
    (declared.number().unsigned_abs().into(), field)
}
