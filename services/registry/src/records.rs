//! The records of `_schemas`, in Confluent's format. Weir writes no other key type or field, so that Confluent's
//! registry, Redpanda and Karapace can read the topic again.

use std::borrow::Cow;
use std::collections::BTreeMap;

use schemas::Format;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::content::{Content, Extras, Fields, Reference, to_json};
use crate::contract::{Metadata, RuleSet, or_default};
use crate::settings::{Config, Mode};
use crate::subject;

/// The meaning of a record's key. The text of a config or a mode is a subject or a context.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Schema(String, i32),
    Config(String),
    Mode(String),
    DeleteSubject(String),
    ClearSubject(String),
    Context(String),
    Noop,
}

/// The meaning of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Schema {
        subject: String,
        version: i32,
        id: i32,
        is_deleted: bool,
        content: Content,
    },
    Config(String, Box<Config>),
    Mode(String, Mode),
    /// Soft-deletes the versions up to this one.
    DeleteSubject(String, i32),
    /// Removes the soft-deleted versions of a subject or a context.
    ClearSubject(String),
    Context(String),
    /// The highest id of each context. Without it, compaction would forget the ids of removed schemas.
    MaxIds(BTreeMap<String, i32>),
    /// A tombstone.
    Remove(Key),
}

/// A record that was read.
pub(crate) struct Decoded {
    pub(crate) change: Change,
    /// The key, if its bytes differ from those of `Key::encode`. A removal must also write a tombstone for it.
    pub(crate) other_spelling: Option<(Key, Vec<u8>)>,
}

#[derive(Deserialize)]
struct KeyFields {
    keytype: String,
    subject: Option<String>,
    version: Option<i32>,
    context: Option<String>,
    /// Redpanda writes the offset that it expects. A record at another offset has lost against another writer.
    seq: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaFields<'a> {
    id: i32,
    schema_type: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    references: Vec<Reference>,
    metadata: Option<Metadata>,
    rule_set: Option<RuleSet>,
    #[serde(borrow)]
    schema: Cow<'a, str>,
    #[serde(default, deserialize_with = "or_default")]
    deleted: bool,
}

#[derive(Serialize)]
struct SchemaValue<'a> {
    subject: &'a str,
    version: i32,
    id: i32,
    #[serde(flatten)]
    fields: Fields<'a>,
    deleted: bool,
}

/// The fields of the small values.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SmallFields {
    id: Option<i32>,
    version: Option<i32>,
    mode: Option<String>,
    max_ids: BTreeMap<String, i32>,
}

impl Key {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let of_scope = |kind: &str, scope: &str| {
            format!(r#"{{"keytype":"{kind}","subject":{},"magic":0}}"#, scope_json(scope))
        };
        let text = match self {
            Key::Schema(subject, version) => {
                format!(
                    r#"{{"keytype":"SCHEMA","subject":{},"version":{version},"magic":1}}"#,
                    to_json(subject)
                )
            }
            Key::Config(scope) => of_scope("CONFIG", scope),
            Key::Mode(scope) => of_scope("MODE", scope),
            Key::DeleteSubject(subject) => of_scope("DELETE_SUBJECT", subject),
            Key::ClearSubject(scope) => of_scope("CLEAR_SUBJECT", scope),
            Key::Context(context) => {
                let name = json!(subject::context_name(context));
                format!(r#"{{"keytype":"CONTEXT","tenant":"default","context":{name},"magic":0}}"#)
            }
            Key::Noop => r#"{"keytype":"NOOP","magic":0}"#.to_owned(),
        };
        text.into_bytes()
    }
}

fn scope_json(scope: &str) -> Value {
    if scope.is_empty() { Value::Null } else { scope.into() }
}

impl Change {
    /// The key and the value of the record.
    pub(crate) fn encode(&self) -> (Key, Option<String>) {
        let with_scope = |scope: &str, mut value: Value| {
            if !scope.is_empty() {
                value["subject"] = scope.into();
            }
            value.to_string()
        };
        let (key, value) = match self {
            Change::Schema { subject, version, id, is_deleted, content } => {
                let mut fields = content.fields();
                fields.schema_type.take_if(|_| content.format == Format::Avro);
                let value = SchemaValue { subject, version: *version, id: *id, fields, deleted: *is_deleted };
                (Key::Schema(subject.clone(), *version), to_json(&value))
            }
            Change::Config(scope, config) => {
                (Key::Config(scope.clone()), with_scope(scope, config.to_map().into()))
            }
            Change::Mode(scope, mode) => {
                (Key::Mode(scope.clone()), with_scope(scope, json!({"mode": mode.name()})))
            }
            Change::DeleteSubject(subject, version) => {
                (Key::DeleteSubject(subject.clone()), with_scope(subject, json!({"version": version})))
            }
            Change::ClearSubject(scope) => (Key::ClearSubject(scope.clone()), with_scope(scope, json!({}))),
            Change::Context(context) => {
                let value = json!({"tenant": "default", "context": subject::context_name(context)});
                (Key::Context(context.clone()), value.to_string())
            }
            Change::MaxIds(ids) => (Key::Noop, json!({"maxIds": ids}).to_string()),
            Change::Remove(key) => return (key.clone(), None),
        };
        (key, Some(value))
    }
}

/// None if the record has no meaning for Weir. An error names the fault of an unreadable record.
pub(crate) fn decode(offset: i64, key_bytes: &[u8], value: Option<&[u8]>) -> Result<Option<Decoded>, String> {
    let fields: KeyFields =
        serde_json::from_slice(key_bytes).map_err(|error| format!("invalid key: {error}"))?;
    let scope = subject::qualify("", fields.subject.as_deref().unwrap_or_default());
    let key = match fields.keytype.as_str() {
        "SCHEMA" => Key::Schema(scope, fields.version.ok_or("the key has no version")?),
        "CONFIG" => Key::Config(scope),
        "MODE" => Key::Mode(scope),
        "DELETE_SUBJECT" => Key::DeleteSubject(scope),
        "CLEAR_SUBJECT" => Key::ClearSubject(scope),
        "CONTEXT" => Key::Context(subject::context_named(&fields.context.ok_or("the key has no context")?)),
        "NOOP" => Key::Noop,
        _ => return Ok(None),
    };
    let is_removable = matches!(key, Key::Schema(..) | Key::Config(_) | Key::Mode(_) | Key::Context(_));
    let other_spelling =
        (is_removable && key.encode() != key_bytes).then(|| (key.clone(), key_bytes.to_vec()));
    let change = match value {
        None => Change::Remove(key),
        Some(_) if fields.seq.is_some_and(|seq| seq != offset) => return Ok(None),
        Some([]) if key == Key::Noop => return Ok(None),
        Some(value) => decode_value(key, value).map_err(|error| format!("invalid value: {error}"))?,
    };
    Ok(Some(Decoded { change, other_spelling }))
}

fn decode_value(key: Key, value: &[u8]) -> Result<Change, serde_json::Error> {
    let small = || serde_json::from_slice::<SmallFields>(value);
    let missing = serde::de::Error::missing_field;
    Ok(match key {
        Key::Schema(subject, version) => {
            let fields: SchemaFields = serde_json::from_slice(value)?;
            let format = fields.schema_type.as_deref().map_or(Some(Format::Avro), Format::from_name);
            let format = format.ok_or_else(|| serde::de::Error::custom("unknown schemaType"))?;
            let extras = Extras {
                references: fields.references,
                metadata: fields.metadata,
                rule_set: fields.rule_set,
            };
            let content = Content::new(format, &fields.schema, extras);
            Change::Schema { subject, version, id: fields.id, is_deleted: fields.deleted, content }
        }
        Key::Config(scope) => Change::Config(scope, serde_json::from_slice(value)?),
        Key::Mode(scope) => Change::Mode(
            scope,
            small()?.mode.as_deref().and_then(Mode::from_name).ok_or_else(|| missing("mode"))?,
        ),
        Key::DeleteSubject(subject) => {
            Change::DeleteSubject(subject, small()?.version.ok_or_else(|| missing("version"))?)
        }
        Key::ClearSubject(scope) => Change::ClearSubject(scope),
        Key::Context(context) => Change::Context(context),
        Key::Noop => Change::MaxIds(small()?.max_ids),
    })
}

/// The id in an unreadable record. Messages may have that id, so no other schema may get it.
pub(crate) fn reserved_id(key: &[u8], value: Option<&[u8]>) -> Option<Change> {
    let subject = subject::qualify("", &serde_json::from_slice::<KeyFields>(key).ok()?.subject?);
    let id = serde_json::from_slice::<SmallFields>(value?).ok()?.id?;
    Some(Change::MaxIds([(subject::context_name(subject::split(&subject).0).to_owned(), id)].into()))
}
