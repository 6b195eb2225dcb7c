//! What the converters and the transforms make of a record before the sink gets it.

use std::collections::BTreeMap;

use super::converters::Converter;
use super::topics::Topics;
use super::translation::Translation;
use super::unwrap::Unwrap;

#[derive(Clone)]
pub(super) enum Key {
    /// These fields of the record's key, or all if none is named.
    OfRecord(Vec<String>),
    OfValue(Vec<String>),
    /// This setting changes the key in a way that a delivery cannot.
    Unknown(String),
}

pub(super) struct Flow {
    pub(super) topics: Topics,
    pub(super) key_converter: Converter,
    pub(super) value_converter: Converter,
    pub(super) key: Key,
    /// It comes before the steps.
    pub(super) unwrap: Option<Unwrap>,
    /// Filters of jq.
    pub(super) steps: Vec<String>,
    /// The types of `column.types`, by field.
    pub(super) types: BTreeMap<String, &'static str>,
    /// The parts of `metadata.columns`, by field. The steps cannot see them.
    pub(super) metadata: BTreeMap<String, &'static str>,
    /// The setting `null.structs`, or empty.
    pub(super) null_structs: &'static str,
    pub(super) has_cast: bool,
    pub(super) drops_tombstones: bool,
    /// A step skips records that a transform would turn into tombstones.
    pub(super) hides_tombstones: bool,
    /// How the translated transforms differ from those of Connect.
    pub(super) differences: Vec<&'static str>,
}

/// A string literal of jq.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// The name of a field in a path of jq or of `column.types`.
pub(super) fn identifier(name: &str) -> String {
    let is_plain = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if is_plain { name.to_owned() } else { quoted(name) }
}

impl Flow {
    pub(super) fn new(topics: Topics) -> Flow {
        Flow {
            topics,
            key_converter: Converter::Unknown,
            value_converter: Converter::Unknown,
            key: Key::OfRecord(Vec::new()),
            unwrap: None,
            steps: Vec::new(),
            types: BTreeMap::new(),
            metadata: BTreeMap::new(),
            null_structs: "",
            has_cast: false,
            drops_tombstones: false,
            hides_tombstones: false,
            differences: Vec::new(),
        }
    }

    pub(super) fn changes_values(&self) -> bool {
        self.unwrap.is_some() || !self.steps.is_empty() || !self.metadata.is_empty()
    }

    pub(super) fn has_raw_values(&self) -> bool {
        matches!(self.value_converter, Converter::Text | Converter::Bytes)
    }

    fn may_have_schemas(&self) -> bool {
        matches!(self.value_converter, Converter::Unknown | Converter::WithSchema)
    }

    /// For a sink that stores the numbers and strings of Debezium's types as they are.
    pub(super) fn keep_debezium_encodings(&self, work: &mut Translation) {
        if self.may_have_schemas() {
            work.set("connect.types", "kafka");
        }
    }

    /// For a sink that writes JSON, which has no types of columns.
    pub(super) fn write_json(&mut self, work: &mut Translation) {
        self.types.clear();
        self.keep_debezium_encodings(work);
        // Such a converter takes the members `schema` and `payload` for ordinary fields.
        if self.value_converter == Converter::PlainJson {
            work.set("connect.types", "basic");
        }
        if self.may_have_schemas() || self.metadata.values().any(|part| *part == "timestamp") {
            work.differs("value.converter", "the dates and times of a schema or of InsertField are written as RFC 3339 text, and decimals as numbers");
        }
    }

    /// `tombstones` is what the sink does with one, as a value of the delivery's setting.
    pub(super) fn append(&self, work: &mut Translation, tombstones: &str) {
        if tombstones == "reject" && !self.drops_tombstones && self.unwrap.is_none() {
            work.set("tombstones", "reject");
        }
    }

    /// Like `append`, for a sink that replaces the row with the same key. No step may follow.
    pub(super) fn upsert(&mut self, work: &mut Translation, tombstones: &str) {
        let mut tombstones = if self.drops_tombstones { "skip" } else { tombstones };
        match &self.key {
            Key::OfRecord(fields) => {
                work.set("key.fields", fields.join(","));
                match self.key_converter {
                    Converter::Text => work.set("key.format", "text"),
                    Converter::Integer => work.set("key.format", "integer"),
                    Converter::Unsupported => {
                        work.unresolved("key.converter", "a delivery cannot read these keys")
                    }
                    _ => {}
                }
            }
            Key::OfValue(fields) => {
                work.set("key.fields", fields.join(","));
                // A tombstone has no value to take the key from.
                if tombstones == "delete" {
                    tombstones = "reject";
                }
            }
            Key::Unknown(setting) => {
                work.unresolved(setting, "changes the key in a way that has no equivalent")
            }
        }
        if let Some(unwrap) = self.unwrap.take_if(|it| it.is_plain()) {
            return self.apply_events(work, unwrap.applies_truncates, tombstones == "delete");
        }
        if tombstones == "delete" && (self.hides_tombstones || self.unwrap.is_some()) {
            work.differs(
                "transforms",
                "only tombstones in the topic delete rows, not those that a transform makes",
            );
        }
        work.set("mode", "upsert");
        work.set("tombstones", tombstones);
        work.set("deleted.field", "none");
    }

    /// The delivery reads the envelopes itself, which keeps the types and the order of the source.
    fn apply_events(&mut self, work: &mut Translation, truncates: bool, deletes: bool) {
        work.set("mode", "debezium");
        work.set("truncates", if truncates { "apply" } else { "skip" });
        if !self.steps.is_empty() {
            self.steps = vec![format!("(.before, .after | objects) |= ({})", self.steps.join(" | "))];
        }
        if !deletes {
            work.set("tombstones", "skip");
            self.steps.insert(0, r#"select(.op != "d")"#.to_owned());
        }
    }

    pub(super) fn finish(self, work: &mut Translation) {
        if self.has_raw_values() && self.changes_values() {
            work.unresolved(
                "value.converter",
                "transforms get text or bytes from it, but jq gets decoded JSON",
            );
        }
        if self.may_have_schemas() {
            work.set("null.structs", self.null_structs);
        }
        self.differences.iter().for_each(|text| work.differs("transforms", *text));
        self.topics.finish(work);
        let steps: Vec<_> = self.unwrap.map(|it| it.filter()).into_iter().chain(self.steps).collect();
        work.set("jq", steps.join(" | "));
        let types: Vec<_> =
            self.types.iter().map(|(field, kind)| format!("{}:{kind}", identifier(field))).collect();
        work.set("column.types", types.join(", "));
        if self.metadata.keys().any(|field| field.contains([',', ':'])) {
            work.unresolved("transforms", "a name in metadata.columns cannot have a comma or a colon");
        }
        let parts: Vec<_> = self.metadata.iter().map(|(field, part)| format!("{part}:{field}")).collect();
        work.set("metadata.columns", parts.join(", "));
    }
}
