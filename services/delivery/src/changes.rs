//! What a record does to a table: it appends a row, replaces the row with its key, or deletes that row.

mod connect;
mod debezium;
mod latest;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use rows::{Column, Row, RowError, Value};

use crate::batch::{Decoded, Decoder, Record};
use crate::options::{Options, SettingError};
pub use latest::Latest;

/// PostgreSQL's limit for an index.
const KEY_FIELDS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Append,
    Upsert,
    Debezium,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tombstones {
    Delete,
    Skip,
    Reject,
}

/// A key has at least one field, and its values are neither null nor nested. Its fields are in the order of
/// `key.fields`, or else sorted by name.
#[derive(Debug, PartialEq)]
pub enum Change<'a> {
    Append {
        row: Row<'a>,
        columns: Option<&'a [Column]>,
    },
    Upsert {
        key: Row<'a>,
        /// Contains the fields of the key, also those that `columns` lacks.
        row: Row<'a>,
        columns: Option<&'a [Column]>,
        /// The fields for which Debezium sent a placeholder. They are not in `row`. The destination must keep their
        /// stored values, or reject the record.
        unchanged: Vec<String>,
    },
    Delete {
        key: Row<'a>,
    },
    Skip,
}

/// The settings `mode`, `key.fields` and `tombstones`.
#[derive(Clone, Debug)]
pub struct Changes {
    mode: Mode,
    key_fields: Vec<String>,
    tombstones: Tombstones,
}

impl Changes {
    pub fn new(options: &mut Options) -> Result<Changes, SettingError> {
        let modes = [("append", Mode::Append), ("upsert", Mode::Upsert), ("debezium", Mode::Debezium)];
        let mode = options.choice("mode", &modes)?;
        let choices =
            [("delete", Tombstones::Delete), ("skip", Tombstones::Skip), ("reject", Tombstones::Reject)];
        let tombstones = options.choice("tombstones", &choices[usize::from(mode == Mode::Append)..])?;
        let mut key_fields: Vec<String> = Vec::new();
        for name in options.text("key.fields").iter().flat_map(|list| list.split(',')).map(str::trim) {
            if mode == Mode::Append {
                return Err(SettingError::conflict("key.fields needs mode=upsert or mode=debezium"));
            }
            if name.is_empty() || key_fields.len() == KEY_FIELDS_MAX || key_fields.iter().any(|it| it == name)
            {
                return Err(SettingError::invalid(
                    "key.fields",
                    format!("must list 1 to {KEY_FIELDS_MAX} different names"),
                ));
            }
            key_fields.push(name.to_owned());
        }
        Ok(Changes { mode, key_fields, tombstones })
    }

    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Empty if the key consists of all fields of the record's key.
    pub fn key_fields(&self) -> &[String] {
        &self.key_fields
    }

    pub fn change<'a>(&self, decoder: &'a dyn Decoder, record: &'a Record) -> Result<Change<'a>, RowError> {
        let (row, columns) = match decoder.value(record)? {
            Decoded::Row { row, columns } => (row, columns),
            Decoded::Tombstone => return self.tombstone(decoder, record),
            Decoded::Filtered => return Ok(Change::Skip),
        };
        match self.mode {
            Mode::Append => Ok(Change::Append { row, columns }),
            _ if columns.is_none() && connect::is_tombstone(&row) => self.tombstone(decoder, record),
            Mode::Upsert if columns.is_some() => self.upsert(decoder, record, row, columns, Vec::new()),
            Mode::Upsert => self.upsert(decoder, record, connect::payload(row)?, None, Vec::new()),
            Mode::Debezium => match debezium::event(connect::payload(row)?, columns)? {
                debezium::Event::Upsert { row, columns, unchanged, before } => {
                    self.check_key_stays(&before, &row)?;
                    self.upsert(decoder, record, row, columns, unchanged)
                }
                debezium::Event::Delete { before } => {
                    Ok(Change::Delete { key: self.key(decoder, record, &before)? })
                }
                debezium::Event::Message => Ok(Change::Skip),
            },
        }
    }

    /// Debezium reports a change of its own key as a deletion and an insertion, but it does not know `key.fields`.
    fn check_key_stays(&self, before: &Row<'_>, after: &Row<'_>) -> Result<(), RowError> {
        let differs =
            |name: &&String| field(before, name).zip(field(after, name)).is_some_and(|(a, b)| a != b);
        self.key_fields.iter().find(differs).map_or(Ok(()), |name| {
            Err(RowError(format!(
                "the update changes the key field {name:?}, which would leave the former row"
            )))
        })
    }

    fn tombstone<'a>(&self, decoder: &'a dyn Decoder, record: &'a Record) -> Result<Change<'a>, RowError> {
        match self.tombstones {
            Tombstones::Skip => Ok(Change::Skip),
            Tombstones::Reject => {
                Err(RowError("the record is a tombstone, and tombstones=reject".to_owned()))
            }
            Tombstones::Delete => match self.key(decoder, record, &Row::new()) {
                Ok(key) => Ok(Change::Delete { key }),
                // The record's key is not the table's. The event before the tombstone has deleted the row.
                Err(_)
                    if self.mode == Mode::Debezium
                        && decoder
                            .key(record)
                            .is_ok_and(|key| key.is_none() || !self.key_fields.is_empty()) =>
                {
                    Ok(Change::Skip)
                }
                Err(error) => Err(error),
            },
        }
    }

    fn upsert<'a>(
        &self,
        decoder: &'a dyn Decoder,
        record: &'a Record,
        mut row: Row<'a>,
        columns: Option<&'a [Column]>,
        mut unchanged: Vec<String>,
    ) -> Result<Change<'a>, RowError> {
        let key = self.key(decoder, record, &row)?;
        for (name, value) in key.iter().rev() {
            unchanged.retain(|it| it != name);
            match row.iter_mut().find(|(it, _)| it == name) {
                None => row.insert(0, (name.clone(), value.clone())),
                Some((_, own @ Value::Null)) => *own = value.clone(),
                Some((_, own)) if own == value || value_bytes(own) == value_bytes(value) => {}
                Some(_) => {
                    return Err(RowError(format!(
                        "the field {name:?} differs between the key and the value"
                    )));
                }
            }
        }
        Ok(Change::Upsert { key, row, columns, unchanged })
    }

    /// A field of `key.fields` comes from the row, or else from the record's key.
    fn key<'a>(
        &self,
        decoder: &'a dyn Decoder,
        record: &'a Record,
        row: &Row<'a>,
    ) -> Result<Row<'a>, RowError> {
        let mut record_key = Row::new();
        if self.key_fields.is_empty() || self.key_fields.iter().any(|name| field(row, name).is_none()) {
            record_key = connect::payload(decoder.key(record)?.unwrap_or_default())?;
        }
        let mut key = Row::new();
        for name in &self.key_fields {
            let is_whole_key = self.key_fields.len() == 1 && record_key.len() == 1;
            let whole_key = || field(&record_key, "key").filter(|_| is_whole_key);
            let value = field(row, name).or_else(|| field(&record_key, name)).or_else(whole_key);
            let value =
                value.ok_or_else(|| RowError(format!("the key field {name:?} is missing or null")))?;
            key.push((Cow::Owned(name.clone()), value.clone()));
        }
        if self.key_fields.is_empty() {
            key = record_key;
            key.sort_by(|a, b| a.0.cmp(&b.0));
        }
        if key.is_empty() || key.len() > KEY_FIELDS_MAX {
            return Err(RowError(format!(
                "the record needs a key of 1 to {KEY_FIELDS_MAX} fields, or key.fields"
            )));
        }
        let is_unusable =
            |it: &Value| matches!(it, Value::Null | Value::List(_) | Value::Map(_) | Value::Struct(_));
        match key.iter().find(|(_, value)| is_unusable(value)) {
            Some((name, _)) => Err(RowError(format!("the key field {name:?} is null or nested"))),
            None => Ok(key),
        }
    }
}

/// None if the field is missing or null.
fn field<'r, 'a>(row: &'r Row<'a>, name: &str) -> Option<&'r Value<'a>> {
    row.iter().find(|(it, _)| it == name).map(|(_, value)| value).filter(|value| **value != Value::Null)
}

fn take<'a>(row: &mut Row<'a>, name: &str) -> Value<'a> {
    let found = row.iter_mut().find(|(it, _)| it == name);
    found.map_or(Value::Null, |(_, value)| std::mem::replace(value, Value::Null))
}

/// Identifies a key within a batch; do not store it. The number 1 and the text "1" are the same key, because a key is
/// often the text of a field.
pub fn key_bytes(key: &Row<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (name, value) in key {
        for part in [name.as_bytes(), &value_bytes(value)] {
            bytes.extend((part.len() as u32).to_be_bytes());
            bytes.extend(part);
        }
    }
    bytes
}

/// The bytes of a `Bytes`, and the text of any other value.
pub(crate) fn value_bytes<'v>(value: &'v Value<'_>) -> Cow<'v, [u8]> {
    match (value, value.text()) {
        (Value::Bytes(bytes), _) => Cow::Borrowed(bytes),
        (_, Cow::Borrowed(text)) => Cow::Borrowed(text.as_bytes()),
        (_, Cow::Owned(text)) => Cow::Owned(text.into_bytes()),
    }
}
