//! Translates the converters of keys and values. A delivery recognizes most formats in each record.

use super::flow::Flow;
use super::translation::Translation;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Converter {
    /// The connector uses that of the worker.
    Unknown,
    PlainJson,
    WithSchema,
    Text,
    Bytes,
    Integer,
    Unsupported,
}

pub(super) fn translate(work: &mut Translation, flow: &mut Flow) {
    flow.key_converter = read(work, "key.converter");
    flow.value_converter = read(work, "value.converter");
    match flow.value_converter {
        Converter::Unknown if !work.is_set("schema.registry.url") => work.differs(
            "value.converter",
            "is that of the worker; if it uses another registry than Weir's, set schema.registry.url",
        ),
        Converter::Integer | Converter::Unsupported => work.unresolved(
            "value.converter",
            "a delivery reads JSON, and Avro, Protobuf and JSON Schema with Confluent's framing",
        ),
        _ => {}
    }
}

fn read(work: &mut Translation, name: &str) -> Converter {
    let own = |setting: &str| format!("{name}.{setting}");
    let has_schemas = work.word(&own("schemas.enable"), "true") == "true";
    work.copy(&[(&own("schema.registry.url"), "schema.registry.url")]);
    for setting in ["basic.auth.user.info", "schema.registry.basic.auth.user.info"] {
        work.copy(&[(&own(setting), "secret.schema.registry.basic.auth.user.info")]);
    }
    for setting in
        ["basic.auth.credentials.source", "auto.register.schemas", "schemas.cache.*", "decimal.format"]
    {
        work.not_needed(&own(setting));
    }
    work.one_of(&own("encoding"), &["UTF-8", "UTF8"]);
    work.refuse(&own("schema.content"));
    let Some(class) = work.take(name) else { return Converter::Unknown };
    let is_standard =
        !class.contains('.') || ["org.apache.kafka.", "io.confluent."].iter().any(|it| class.starts_with(it));
    match super::simple_name(&class).trim_end_matches("Converter") {
        _ if !is_standard => Converter::Unsupported,
        "Json" if !has_schemas => Converter::PlainJson,
        "Json" | "Avro" | "Protobuf" | "JsonSchema" => Converter::WithSchema,
        "String" => Converter::Text,
        "ByteArray" => Converter::Bytes,
        "Long" | "Integer" => Converter::Integer,
        _ => Converter::Unsupported,
    }
}
