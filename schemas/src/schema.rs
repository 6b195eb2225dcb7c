//! A schema of any format. Each function calls the one of the same name in the format's module.

use crate::compatibility::{Direction, Level};
use crate::{
    Format, Incompatibility, JsonWriter, Origin, PayloadError, Policy, Reference, SchemaError, Style, avro,
    json_schema, protobuf,
};

/// A payload is what follows the schema id. For Protobuf it starts with the message indexes.
#[derive(Debug)]
pub enum Schema {
    Avro(Box<avro::Schema>),
    Protobuf(Box<protobuf::Schema>),
    Json(Box<json_schema::Schema>),
}

macro_rules! dispatch {
    ($any:expr, $schema:ident => $call:expr) => {
        match $any {
            Schema::Avro($schema) => $call,
            Schema::Protobuf($schema) => $call,
            Schema::Json($schema) => $call,
        }
    };
}

impl Schema {
    /// `references` are all transitive references, with dependencies first.
    pub fn parse(
        format: Format,
        text: &str,
        references: &[Reference],
        origin: Origin,
    ) -> Result<Schema, SchemaError> {
        Ok(match format {
            Format::Avro => Schema::Avro(avro::Schema::parse(text, references, origin)?.into()),
            Format::Protobuf => Schema::Protobuf(protobuf::Schema::parse(text, references, origin)?.into()),
            Format::Json => Schema::Json(json_schema::Schema::parse(text, references, origin)?.into()),
        })
    }

    pub fn format(&self) -> Format {
        match self {
            Schema::Avro(_) => Format::Avro,
            Schema::Protobuf(_) => Format::Protobuf,
            Schema::Json(_) => Format::Json,
        }
    }

    /// The text that Confluent's registry stores and returns. Ids and GUIDs depend on it.
    pub fn stored_text(&self) -> &str {
        dispatch!(self, schema => schema.stored_text())
    }

    /// The text for `normalize=true`.
    pub fn normalized_text(&self) -> String {
        dispatch!(self, schema => schema.normalized_text())
    }

    /// A registry compares this text within a subject when a look-up finds no equal stored text.
    pub fn lookup_text(&self) -> String {
        match self {
            Schema::Protobuf(schema) => schema.lookup_text(),
            Schema::Avro(schema) => schema.lookup_text(),
            Schema::Json(schema) => schema.normalized_text(),
        }
    }

    /// The text for `format=serialized`. Only Protobuf has such a form.
    pub fn serialized_text(&self) -> Option<String> {
        if let Schema::Protobuf(schema) = self { Some(schema.serialized_text()) } else { None }
    }

    /// The Protobuf messages that `encode` can select. Empty for the other formats.
    pub fn message_names(&self) -> Vec<&str> {
        if let Schema::Protobuf(schema) = self { schema.message_names() } else { Vec::new() }
    }

    /// Empty if `reader` can read the data that was written with `writer`.
    pub fn incompatibilities(reader: &Schema, writer: &Schema, policy: Policy) -> Vec<Incompatibility> {
        match (reader, writer) {
            (Schema::Avro(a), Schema::Avro(b)) => avro::Schema::incompatibilities(a, b, policy),
            (Schema::Protobuf(a), Schema::Protobuf(b)) => protobuf::Schema::incompatibilities(a, b, policy),
            (Schema::Json(a), Schema::Json(b)) => json_schema::Schema::incompatibilities(a, b, policy),
            _ => vec![Incompatibility {
                kind: "SCHEMA_TYPE_CHANGED",
                path: "/".to_owned(),
                reason: format!(
                    "the reader uses {}, but the writer uses {}",
                    reader.format(),
                    writer.format()
                ),
            }],
        }
    }

    /// Compares this new schema with one of the versions that `Level::versions` selects.
    pub fn violations(
        &self,
        old: &Schema,
        level: Level,
        policy: Policy,
    ) -> Vec<(Direction, Incompatibility)> {
        let in_direction = |direction: &Direction| {
            let (reader, writer) = direction.reader_and_writer(self, old);
            std::iter::repeat(*direction).zip(Schema::incompatibilities(reader, writer, policy))
        };
        level.directions().iter().flat_map(in_direction).collect()
    }

    /// The name for `RecordNameStrategy`: the Avro record, the Protobuf message, or the title of a JSON Schema.
    pub fn record_name(&self, payload: &[u8]) -> Option<&str> {
        dispatch!(self, schema => schema.record_name(payload))
    }

    pub fn check(&self, payload: &[u8]) -> Result<(), PayloadError> {
        dispatch!(self, schema => schema.check(payload))
    }

    /// After an error, `out` contains incomplete JSON.
    pub fn decode(&self, payload: &[u8], style: Style, out: &mut JsonWriter) -> Result<(), PayloadError> {
        dispatch!(self, schema => schema.decode(payload, style, out))
    }

    /// Accepts the JSON of both styles. `style` decides where an Avro string for bytes fits both.
    /// `message_name` selects a Protobuf message other than the first.
    pub fn encode(
        &self,
        json: &str,
        style: Style,
        message_name: Option<&str>,
    ) -> Result<Vec<u8>, PayloadError> {
        match self {
            Schema::Avro(schema) => schema.encode(json, style),
            Schema::Protobuf(schema) => schema.encode(json, message_name),
            Schema::Json(schema) => schema.encode(json),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::framing::{Framed, SchemaId};

    /// A record `User` whose field `age` has the given type.
    fn user(format: Format, age: &str) -> Schema {
        let text = match format {
            Format::Avro => r#"{"type":"record","name":"User","fields":[{"name":"age","type":"@"}]}"#,
            Format::Protobuf => "syntax = \"proto3\"; message User { @ age = 1; }",
            Format::Json => r#"{"title":"User","type":"object","properties":{"age":{"type":"@"}}}"#,
        };
        Schema::parse(format, &text.replace('@', age), &[], Origin::New).unwrap()
    }

    #[test]
    fn threads_can_share_a_schema() {
        fn assert_shared<T: Send + Sync>() {}
        assert_shared::<Schema>();
    }

    #[test]
    fn each_format_round_trips_through_a_framed_record() {
        for (format, age, payload) in [
            (Format::Avro, "int", &b"\x0e"[..]),
            (Format::Protobuf, "int32", b"\0\x08\x07"),
            (Format::Json, "integer", br#"{"age":7}"#),
        ] {
            let schema = user(format, age);
            let record =
                SchemaId::Number(1).frame(&schema.encode(r#"{ "age": 7 }"#, Style::Readable, None).unwrap());
            assert_eq!(Framed::split(&record, None).unwrap().payload(schema.format()), payload);
            assert_eq!((schema.check(payload), schema.record_name(payload)), (Ok(()), Some("User")));
            assert!(schema.check(&payload[..payload.len() - 1]).is_err(), "{format}");
            let mut out = JsonWriter::for_input(payload);
            schema.decode(payload, Style::Readable, &mut out).unwrap();
            assert_eq!(out.finish(), r#"{"age":7}"#);
            assert_eq!(schema.encode(r#"{"age":"old"}"#, Style::Readable, None).unwrap_err().path(), "age");
        }
    }

    #[test]
    fn a_wider_type_violates_only_the_forward_direction() {
        for (format, old, new) in [(Format::Avro, "int", "long"), (Format::Json, "integer", "number")] {
            let (old, new) = (user(format, old), user(format, new));
            assert_eq!(new.violations(&old, Level::Backward, Policy::Strict), []);
            let violations = new.violations(&old, Level::Full, Policy::Strict);
            assert!(matches!(violations[..], [(Direction::Forward, _)]), "{violations:?}");
        }
    }

    #[test]
    fn another_format_passes_only_without_a_level() {
        let (old, new) = (user(Format::Avro, "string"), user(Format::Protobuf, "string"));
        assert_eq!(new.violations(&old, Level::Backward, Policy::Strict)[0].1.kind, "SCHEMA_TYPE_CHANGED");
        assert_eq!(new.violations(&old, Level::None, Policy::Strict), []);
    }
}
