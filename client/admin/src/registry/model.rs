//! The objects of the REST API, and the names of subjects in contexts.

use std::fmt;

use schemas::{Format, Guid};
use serde_json::{Value, json};

use super::RegistryError;

/// Whether a request also finds soft-deleted subjects and versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deleted {
    Hidden,
    Included,
}

impl Deleted {
    pub fn included_if(is_included: bool) -> Deleted {
        if is_included { Deleted::Included } else { Deleted::Hidden }
    }

    pub(super) fn parameter(self) -> (&'static str, Option<&'static str>) {
        super::flag("deleted", self == Deleted::Included)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    Latest,
    Number(i32),
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Version::Latest => out.write_str("latest"),
            Version::Number(number) => number.fmt(out),
        }
    }
}

impl std::str::FromStr for Version {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Version, Self::Err> {
        match text.parse() {
            Ok(number @ 1..) => Ok(Version::Number(number)),
            _ if text == "latest" => Ok(Version::Latest),
            _ => Err("a version is a number from 1, or `latest`"),
        }
    }
}

/// `SUBJECT[@VERSION]`. Only digits or `latest` after the last `@` are a version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionName {
    pub subject: String,
    pub version: Version,
}

impl VersionName {
    pub fn parse(text: &str) -> Result<VersionName, &'static str> {
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let parts = text.rsplit_once('@').filter(|(_, version)| *version == "latest" || is_number(version));
        let (subject, version) = parts.unwrap_or((text, "latest"));
        Ok(VersionName { subject: subject.to_owned(), version: version.parse()? })
    }

    /// `NAME=SUBJECT[@VERSION]`
    pub fn parse_reference(text: &str) -> Result<(String, VersionName), &'static str> {
        let parts = text.split_once('=').filter(|(name, subject)| !name.is_empty() && !subject.is_empty());
        let (name, subject) = parts.ok_or("expected NAME=SUBJECT or NAME=SUBJECT@VERSION")?;
        Ok((name.to_owned(), VersionName::parse(subject)?))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaReference {
    /// An Avro type name, a Protobuf import path, or the target of a `$ref`.
    pub name: String,
    /// Without a prefix, it is in the context of the schema that has the reference.
    pub subject: String,
    pub version: i32,
}

impl SchemaReference {
    pub fn to_json(&self) -> Value {
        json!({ "name": self.name, "subject": self.subject, "version": self.version })
    }

    fn from_json(json: &Value) -> Result<SchemaReference, RegistryError> {
        let (name, subject) = (text(&json["name"])?, text(&json["subject"])?);
        Ok(SchemaReference { name, subject, version: integer(&json["version"])? })
    }
}

/// Everything that an id stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    pub format: Format,
    pub text: String,
    pub references: Vec<SchemaReference>,
    pub metadata: Option<Value>,
    pub rule_set: Option<Value>,
}

impl Definition {
    pub fn new(format: Format, text: String) -> Definition {
        Definition { format, text, references: Vec::new(), metadata: None, rule_set: None }
    }

    /// Omits absent parts, because some registries refuse fields that they do not know.
    pub(super) fn to_json(&self) -> Value {
        let mut json = json!({ "schemaType": self.format.name(), "schema": self.text });
        if !self.references.is_empty() {
            json["references"] = self.references.iter().map(SchemaReference::to_json).collect();
        }
        for (name, part) in [("metadata", &self.metadata), ("ruleSet", &self.rule_set)] {
            if let Some(part) = part {
                json[name] = part.clone();
            }
        }
        json
    }

    pub(super) fn from_json(json: &Value) -> Result<Definition, RegistryError> {
        let part = |name| json.get(name).filter(|part| !part.is_null());
        let format = json["schemaType"].as_str().map_or(Some(Format::Avro), Format::from_name);
        let references = part("references").map(|all| list(all, SchemaReference::from_json));
        Ok(Definition {
            format: format.ok_or(RegistryError::InvalidResponse("the schema type is unknown"))?,
            text: text(&json["schema"])?,
            references: references.transpose()?.unwrap_or_default(),
            metadata: part("metadata").cloned(),
            rule_set: part("ruleSet").cloned(),
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubjectVersion {
    pub subject: String,
    pub version: i32,
    pub id: i32,
    /// Older registries have no GUIDs.
    pub guid: Option<Guid>,
    pub definition: Definition,
}

impl SubjectVersion {
    pub(super) fn from_json(subject: &str, json: &Value) -> Result<SubjectVersion, RegistryError> {
        Ok(SubjectVersion {
            subject: qualified(json["subject"].as_str().unwrap_or(subject), subject),
            version: integer(&json["version"])?,
            id: integer(&json["id"])?,
            guid: json["guid"].as_str().and_then(Guid::parse),
            definition: Definition::from_json(json)?,
        })
    }
}

/// The result of a compatibility check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub is_compatible: bool,
    /// As the registry wrote them.
    pub messages: Vec<String>,
}

impl Verdict {
    /// The messages as sentences. Confluent's notation is `{errorType:'T', description:'D', additionalInfo:'I'}`, followed
    /// by entries about the old version.
    pub fn reasons(&self) -> Vec<String> {
        let version =
            self.messages.iter().find_map(|it| it.strip_prefix("{oldSchemaVersion: ")?.strip_suffix('}'));
        let prefix = version.map(|version| format!("version {version}: ")).unwrap_or_default();
        let is_reason =
            |message: &&String| !["{oldSchema", "{validateFields"].iter().any(|it| message.starts_with(it));
        let sentence = |message: &String| {
            let Some((_, rest)) = message.split_once("description:") else { return message.clone() };
            let description =
                rest.split_once(", additionalInfo:").map_or(rest.trim_end_matches('}'), |parts| parts.0);
            let description = description.strip_prefix(['\'', '"']).unwrap_or(description);
            format!("{prefix}{}", description.strip_suffix(['\'', '"']).unwrap_or(description))
        };
        self.messages.iter().filter(is_reason).map(sentence).collect()
    }

    pub(super) fn from_json(json: &Value) -> Result<Verdict, RegistryError> {
        let is_compatible = json["is_compatible"].as_bool().ok_or(MISSING)?;
        Ok(Verdict { is_compatible, messages: list(&json["messages"], text).unwrap_or_default() })
    }
}

fn split_context(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(":.") {
        Some(rest) => subject.split_at(rest.find(':').map_or(subject.len(), |end| end + 3)),
        None => ("", subject),
    }
}

/// `:.staging:` for `:.staging:orders`. It is empty for the default context.
pub fn context_prefix(subject: &str) -> &str {
    Some(split_context(subject).0).filter(|prefix| *prefix != ":.:").unwrap_or_default()
}

/// `orders` for `:.staging:orders`.
pub fn unqualified(subject: &str) -> &str {
    split_context(subject).1
}

/// The full name of a subject that a schema of the subject `parent` refers to.
pub fn qualified(subject: &str, parent: &str) -> String {
    let owner = if subject.starts_with(":.") { subject } else { parent };
    format!("{}{}", context_prefix(owner), unqualified(subject))
}

/// `:.staging:` for `.staging`.
pub(super) fn prefix_of(context: &str) -> String {
    match context.trim_matches(':').trim_start_matches('.') {
        "" => String::new(),
        name => format!(":.{name}:"),
    }
}

const MISSING: RegistryError = RegistryError::InvalidResponse("a field is missing or has the wrong type");

pub(super) fn text(json: &Value) -> Result<String, RegistryError> {
    json.as_str().map(str::to_owned).ok_or(MISSING)
}

pub(super) fn integer(json: &Value) -> Result<i32, RegistryError> {
    json.as_i64().and_then(|number| number.try_into().ok()).ok_or(MISSING)
}

pub(super) fn list<T>(
    json: &Value,
    item: impl Fn(&Value) -> Result<T, RegistryError>,
) -> Result<Vec<T>, RegistryError> {
    json.as_array().ok_or(MISSING)?.iter().map(item).collect()
}
