//! Finds the key of a change.
//!
//! A tombstone has only the record's key. A row that is stored under another key could not be deleted, and the
//! tombstone could delete another row. So with `key.check`, the key in the value must equal that of the record.

use std::borrow::Cow;

use rows::{Row, RowError, Value};

use super::{field, value_bytes};
use crate::batch::{Decoder, Record};

/// PostgreSQL's limit for an index.
pub(super) const KEY_FIELDS_MAX: usize = 32;
/// The name of a record's key that has no fields.
pub(crate) const WHOLE_KEY: &str = "key";

#[derive(Clone, Debug)]
pub(super) struct Keys {
    pub(super) fields: Vec<String>,
    /// A whole key in quotes is a JSON string.
    pub(super) removes_quotes: bool,
    pub(super) is_checked: bool,
    /// The record's key replaces a different one in the value.
    pub(super) prefers_record: bool,
    pub(super) is_in_row: bool,
}

impl Keys {
    /// `row` is empty for a tombstone.
    pub(super) fn of<'a>(
        &self,
        decoder: &'a dyn Decoder,
        record: &'a Record,
        row: &Row<'a>,
    ) -> Result<Row<'a>, RowError> {
        let key = if self.fields.is_empty() {
            let mut key = decoder.key(record)?.unwrap_or_default();
            key.sort_by(|a, b| a.0.cmp(&b.0));
            // Small binary integers are valid text, but larger ones are not, and all need the same column.
            if let [(name, value @ Value::String(_))] = &mut key[..]
                && self.is_in_row
                && name == WHOLE_KEY
                && value.text().contains('\0')
            {
                *value = Value::Bytes(value_bytes(value).into_owned().into());
            }
            key
        } else {
            self.of_fields(decoder, record, row)?
        };
        if key.is_empty() || key.len() > KEY_FIELDS_MAX {
            return Err(RowError(format!(
                "the record needs a key of 1 to {KEY_FIELDS_MAX} fields, or key.fields"
            )));
        }
        match key.iter().find(|(_, value)| value.is_null() || value.is_nested()) {
            Some((name, _)) => Err(RowError(format!("the key field {name:?} is null or nested"))),
            None => Ok(key),
        }
    }

    /// The value has the better type, so it comes first.
    fn of_fields<'a>(
        &self,
        decoder: &'a dyn Decoder,
        record: &'a Record,
        row: &Row<'a>,
    ) -> Result<Row<'a>, RowError> {
        let record_key = if self.fields.iter().any(|name| field(row, name).is_none()) {
            self.record_key(decoder, record)?
        } else if self.is_checked || self.prefers_record {
            // A tombstone with an unreadable key is rejected itself.
            self.record_key(decoder, record).unwrap_or_default()
        } else {
            Row::new()
        };
        let mut key = Row::new();
        for name in &self.fields {
            let value = match (field(row, name), field(&record_key, name)) {
                (Some(own), Some(other)) if self.prefers_record && !is_same(own, other) => other,
                (Some(own), Some(other)) if self.is_checked && !is_same(own, other) => {
                    return Err(RowError(format!(
                        "the field {name:?} differs between the key and the value, so a tombstone could not delete \
                         this row; set tombstones=skip or tombstones=reject to use the value, or correct key.fields \
                         or key.format"
                    )));
                }
                (Some(value), _) | (None, Some(value)) => value,
                (None, None) => return Err(RowError(format!("the key field {name:?} is missing or null"))),
            };
            key.push((Cow::Owned(name.clone()), value.clone()));
        }
        Ok(key)
    }

    /// A key without fields gets the name of the only key field.
    fn record_key<'a>(&self, decoder: &'a dyn Decoder, record: &'a Record) -> Result<Row<'a>, RowError> {
        let mut key = decoder.key(record)?.unwrap_or_default();
        if let ([(name, value)], [only]) = (&mut key[..], &self.fields[..])
            && *name == WHOLE_KEY
        {
            *name = Cow::Owned(only.clone());
            let quoted = record.key.as_deref().filter(|data| self.removes_quotes && data.starts_with(b"\""));
            if let Some(Ok(text)) = quoted.map(rows::parse_json) {
                *value = text;
            }
            decoder.apply_declarations(&mut key)?;
        }
        Ok(key)
    }

    /// Whether no expression can give a row another key than that of its record.
    pub(super) fn follow_records(&self) -> bool {
        self.fields.is_empty() || self.is_checked
    }

    pub(super) fn add_to_row<'a>(&self, key: &Row<'a>, row: &mut Row<'a>) -> Result<(), RowError> {
        for (name, value) in key.iter().rev() {
            // A document's own field of that name is unrelated to its id.
            let is_related = self.is_in_row || name != WHOLE_KEY;
            match row.iter_mut().find(|(it, _)| it == name) {
                None if self.is_in_row => row.insert(0, (name.clone(), value.clone())),
                Some((_, own @ Value::Null)) if self.is_in_row => *own = value.clone(),
                Some((_, own)) if self.prefers_record && self.is_in_row && !is_same(own, value) => {
                    *own = value.clone()
                }
                Some((_, own)) if is_related && !own.is_null() && !is_same(own, value) => {
                    return Err(RowError(format!(
                        "the field {name:?} differs between the key and the value"
                    )));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Debezium reports a change of its own key as a deletion and an insertion, but it does not know `key.fields`.
    pub(super) fn check_unchanged(&self, before: &Row<'_>, after: &Row<'_>) -> Result<(), RowError> {
        let differs =
            |name: &&String| field(before, name).zip(field(after, name)).is_some_and(|(a, b)| a != b);
        self.fields.iter().find(differs).map_or(Ok(()), |name| {
            Err(RowError(format!(
                "the update changes the key field {name:?}, which would leave the former row"
            )))
        })
    }
}

fn is_same(left: &Value<'_>, right: &Value<'_>) -> bool {
    left == right || value_bytes(left) == value_bytes(right)
}
