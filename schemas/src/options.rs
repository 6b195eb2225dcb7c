//! The arguments that the functions of all formats share.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Format {
    Avro,
    Protobuf,
    Json,
}

impl Format {
    pub const ALL: [Format; 3] = [Format::Json, Format::Protobuf, Format::Avro];

    /// The value of `schemaType` in the registry's API.
    pub fn name(self) -> &'static str {
        match self {
            Format::Avro => "AVRO",
            Format::Protobuf => "PROTOBUF",
            Format::Json => "JSON",
        }
    }

    /// The names that `Schema::formatted_text` knows.
    pub fn forms(self) -> &'static [&'static str] {
        match self {
            Format::Avro => &["resolved"],
            Format::Protobuf => &["serialized", "ignore_extensions"],
            Format::Json => &[],
        }
    }

    /// Ignores case.
    pub fn from_name(name: &str) -> Option<Format> {
        Format::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for Format {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Format::Avro => "Avro",
            Format::Protobuf => "Protobuf",
            Format::Json => "JSON Schema",
        })
    }
}

/// A schema that another schema uses. Parsers take all transitive references, with dependencies first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// An Avro type name, a Protobuf import path, or the target of a JSON Schema's `$ref`.
    pub name: String,
    pub text: String,
}

/// Selects how strictly a schema is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A client registers the schema now.
    New,
    /// A registry has already accepted the schema, possibly under older rules.
    Stored,
}

/// Confluent's `compatibilityPolicy`. It only affects JSON Schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    #[default]
    Strict,
    Lenient,
}

/// Selects the JSON that a decoder writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Dates, decimals, money and maps as people read them.
    Readable,
    /// The standard JSON encoding of the format.
    Exact,
}
