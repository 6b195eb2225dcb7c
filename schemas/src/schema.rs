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

    /// Whether Confluent's registry regards both as the same schema.
    pub fn is_equivalent(&self, other: &Schema) -> bool {
        match (self, other) {
            (Schema::Avro(a), Schema::Avro(b)) => a.is_equivalent(b),
            _ => self.format() == other.format() && self.stored_text() == other.stored_text(),
        }
    }

    /// False if a Protobuf payload of one schema can select another message in the other one.
    pub fn has_same_indexes(&self, other: &Schema) -> bool {
        match (self, other) {
            (Schema::Protobuf(a), Schema::Protobuf(b)) => a.has_same_indexes(b),
            _ => true,
        }
    }

    /// The text for a registry's parameter `format`. None if this kind of schema has no form with that name.
    pub fn formatted_text(&self, form: &str) -> Result<Option<String>, SchemaError> {
        Ok(match (self, form) {
            (Schema::Avro(schema), "resolved") => Some(schema.resolved_text()?),
            (Schema::Protobuf(schema), "serialized") => Some(schema.serialized_text()),
            (Schema::Protobuf(schema), "ignore_extensions") => Some(schema.text_without_extensions()),
            _ => None,
        })
    }

    /// Drops the texts, and the parts of references that no payload can reach. Returns an estimate of the remaining
    /// memory in bytes. Afterwards, use the schema only to check payloads and for `record_name`.
    pub fn shrink_to_checks(&mut self) -> usize {
        dispatch!(self, schema => schema.shrink_to_checks())
    }

    /// A message in the readable style that `encode` accepts. `message_name` is as in `encode`.
    pub fn sample(&self, message_name: Option<&str>) -> Result<String, PayloadError> {
        let json = match self {
            Schema::Avro(schema) => schema.sample(),
            Schema::Protobuf(schema) => schema.sample(message_name)?,
            Schema::Json(schema) => schema.sample(),
        };
        let json =
            json.ok_or_else(|| PayloadError::mismatch("cannot find a message that matches the schema"))?;
        self.encode(&json, Style::Readable, message_name)?;
        Ok(json)
    }

    /// The Protobuf messages that `encode` can select. Empty for the other formats.
    pub fn message_names(&self) -> Vec<&str> {
        if let Schema::Protobuf(schema) = self { schema.message_names() } else { Vec::new() }
    }

    /// The fields of the top-level record, messages or object.
    pub fn top_level_fields(&self) -> Vec<&str> {
        dispatch!(self, schema => schema.top_level_fields())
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
    fn a_shrunk_schema_checks_as_before_and_does_not_count_unused_types() {
        let cases = [
            (
                Format::Protobuf,
                "message M { optional T7 a = 1; map<string, T9> b = 2; }",
                "message T@ { required E@ e = 1; optional T@ next = 2; } enum E@ { A@ = 0; }",
                ["", " ", ""],
            ),
            (
                Format::Avro,
                r#"{"type":"record","name":"M","fields":[{"name":"a","type":{"type":"map","values":"T7"}}]}"#,
                r#"{"type":"record","name":"T@","fields":[{"name":"e","type":["T@","string"]}]}"#,
                ["[", ",", "]"],
            ),
            (Format::Json, r#"{"$ref":"shared#/T7"}"#, r#""T@":{"required":["e"]}"#, ["{", ",", "}"]),
        ];
        for (format, text, item, [open, comma, close]) in cases {
            let parse = |count: usize| {
                let items: Vec<String> = (0..count).map(|at| item.replace('@', &at.to_string())).collect();
                let shared =
                    Reference { name: "shared".into(), text: [open, &items.join(comma), close].concat() };
                Schema::parse(format, text, &[shared], Origin::New).unwrap()
            };
            let whole = parse(200);
            let mut shrunk = parse(200);
            assert_eq!(shrunk.shrink_to_checks(), parse(10).shrink_to_checks(), "{format}");
            let valid = whole.encode(&whole.sample(None).unwrap(), Style::Readable, None).unwrap();
            assert_eq!(shrunk.check(&valid), Ok(()));
            let mut random = crate::seeded::Random(1);
            for _ in 0..500 {
                let payload = random.mutate(&valid);
                assert_eq!(shrunk.check(&payload), whole.check(&payload));
                assert_eq!(shrunk.record_name(&payload), whole.record_name(&payload));
            }
        }
    }

    #[test]
    fn a_wider_type_violates_only_the_forward_direction() {
        for (format, old, new) in [(Format::Avro, "int", "long"), (Format::Json, "integer", "number")] {
            let old = user(format, old);
            let new = user(format, new);
            assert_eq!(new.violations(&old, Level::Backward, Policy::Strict), []);
            let violations = new.violations(&old, Level::Full, Policy::Strict);
            assert!(matches!(violations[..], [(Direction::Forward, _)]), "{violations:?}");
        }
    }

    #[test]
    fn another_format_passes_only_without_a_level() {
        let old = user(Format::Avro, "string");
        let new = user(Format::Protobuf, "string");
        assert_eq!(new.violations(&old, Level::Backward, Policy::Strict)[0].1.kind, "SCHEMA_TYPE_CHANGED");
        assert_eq!(new.violations(&old, Level::None, Policy::Strict), []);
    }
}
