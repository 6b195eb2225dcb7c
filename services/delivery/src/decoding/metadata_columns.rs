//! The setting `metadata.columns`: the key, the headers and the position of a record as fields of its row.

use bytes::Bytes;
use protocol::CollectMap;
use rows::{Column, Row, RowError, Type, Value};

use crate::batch::{Decoder, Record};
use crate::options::SettingError;

const ENTRIES_MAX: usize = 100;

#[derive(Clone)]
enum Source {
    Key,
    KeyField(String),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Headers,
    Header(String),
}

/// The name of each column, and its source.
#[derive(Clone, Default)]
pub(super) struct MetadataColumns(Vec<(String, Source)>);

impl MetadataColumns {
    pub(super) fn parse(text: &str) -> Result<MetadataColumns, SettingError> {
        let invalid = |why: String| SettingError::invalid("metadata.columns", why);
        let mut entries: Vec<(String, Source)> = Vec::new();
        for entry in text.split(',').map(str::trim) {
            let default_name = entry.split_once('.').map_or(entry, |(_, name)| name);
            let (source, name) = entry.rsplit_once(':').unwrap_or((entry, default_name));
            let source = Source::parse(source.trim()).ok_or_else(|| {
                invalid(format!(
                    "has {source:?}; use key, key.FIELD, topic, partition, offset, timestamp, headers or header.NAME"
                ))
            })?;
            let name = name.trim();
            if name.is_empty() || entries.len() == ENTRIES_MAX || entries.iter().any(|(it, _)| it == name) {
                return Err(invalid(format!("must list 1 to {ENTRIES_MAX} columns with different names")));
            }
            entries.push((name.to_owned(), source));
        }
        Ok(MetadataColumns(entries))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn reads_keys(&self) -> bool {
        self.0.iter().any(|(_, source)| matches!(source, Source::Key | Source::KeyField(_)))
    }

    /// A column that exists keeps its type.
    pub(super) fn add_to(&self, columns: &mut Vec<Column>) {
        for (name, source) in &self.0 {
            if columns.iter().all(|known| known.name != *name) {
                columns.extend(source.column_type().map(|kind| Column::new(name, kind)));
            }
        }
    }

    pub(super) fn fields<'a>(
        &'a self,
        topic: &'a str,
        decoder: &'a dyn Decoder,
        record: &'a Record,
    ) -> Result<Row<'a>, RowError> {
        let key = if self.reads_keys() { decoder.key(record)? } else { None };
        let fields = self.0.iter().map(|(name, source)| {
            (name.into(), source.value(topic, key.as_ref(), record).unwrap_or(Value::Null))
        });
        Ok(fields.collect())
    }
}

impl Source {
    fn parse(text: &str) -> Option<Source> {
        Some(match text.split_once('.').unwrap_or((text, "")) {
            ("key", "") => Source::Key,
            ("key", name) => Source::KeyField(name.to_owned()),
            ("topic", "") => Source::Topic,
            ("partition", "") => Source::Partition,
            ("offset", "") => Source::Offset,
            ("timestamp", "") => Source::Timestamp,
            ("headers", "") => Source::Headers,
            ("header", name) if !name.is_empty() => Source::Header(name.to_owned()),
            _ => return None,
        })
    }

    fn column_type(&self) -> Option<Type> {
        Some(match self {
            Source::KeyField(_) => return None,
            Source::Key | Source::Topic | Source::Header(_) => Type::String,
            Source::Partition => Type::Int,
            Source::Offset => Type::Long,
            Source::Timestamp => Type::Timestamp { has_zone: true },
            Source::Headers => Type::map(Type::String, Type::String),
        })
    }

    fn value<'a>(&self, topic: &'a str, key: Option<&Row<'a>>, record: &'a Record) -> Option<Value<'a>> {
        let (partition, offset) = record.position_in_topic();
        Some(match self {
            Source::Key => match &key?[..] {
                [(name, value)] if name == "key" => as_string(value),
                fields => as_string(&Value::Struct(fields.to_vec())),
            },
            Source::KeyField(name) => rows::field(key?, name)?.clone(),
            Source::Topic => Value::String(topic.into()),
            Source::Partition => Value::Long(partition.into()),
            Source::Offset => Value::Long(offset),
            Source::Timestamp if record.timestamp_ms == -1 => return None,
            Source::Timestamp => {
                Value::Timestamp { micros: record.timestamp_ms.checked_mul(1000)?, has_zone: true }
            }
            Source::Headers => {
                let last = record.headers.iter().map(|(name, data)| (name, data.as_ref())).collect_map();
                Value::Map(
                    last.into_iter().map(|(name, data)| (Value::String(name.into()), header(data))).collect(),
                )
            }
            Source::Header(name) => header(record.headers.iter().rfind(|(it, _)| it == name)?.1.as_ref()),
        })
    }
}

/// Binary data becomes Base64. That includes text with a NUL, such as a small integer, which databases reject.
fn as_string(value: &Value<'_>) -> Value<'static> {
    match value.text() {
        text if text.contains('\0') => as_string(&Value::Bytes(text.as_bytes().into())),
        text => Value::String(text.into_owned().into()),
    }
}

fn header(data: Option<&Bytes>) -> Value<'static> {
    data.map_or(Value::Null, |data| as_string(&super::text_or_bytes(data)))
}
