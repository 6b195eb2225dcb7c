//! What a record does to a table: it appends a row, or it replaces, moves or deletes the row with its key.

mod debezium;
mod decimals;
mod key_state;
mod keys;
mod null_arrays;
mod position;
mod settings;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use rows::{Column, Row, RowError, Value};

pub(crate) use self::debezium::is_placeholder;
use self::debezium::{Event, NEW_KEY, OLD_KEY, Operation, other_key};
pub use self::decimals::Decimals;
pub(crate) use self::key_state::{Applied, KeyAction, KeyState};
use self::keys::Keys;
pub(crate) use self::keys::WHOLE_KEY;
use self::null_arrays::NullArrays;
use self::position::Order;
pub use self::position::Position;
use self::settings::Handling;
pub(crate) use self::settings::{KEY_FIELDS, MODE, SETTINGS, TABLES, decimals, deleted_field};
use crate::batch::{Decoded, Decoder, Record};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    #[default]
    Append,
    Upsert,
    Debezium,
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
    /// The source has changed a key. The stored row, if any, gets the new key, unless that has a newer change: then the
    /// row is only deleted. An `Upsert` of the new key follows, whose placeholders need the row's values.
    Move {
        from: Row<'a>,
        to: Row<'a>,
    },
    /// Deletes the rows whose positions it replaces.
    Truncate,
    Skip,
}

/// Reads records as changes.
#[derive(Clone, Debug)]
pub struct Changes {
    mode: Mode,
    keys: Keys,
    tombstones: Handling,
    truncates: Handling,
    deleted_field: Option<String>,
    order: Order,
    keeps_positions: bool,
    decimals: Decimals,
    null_arrays: NullArrays,
}

impl Changes {
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Empty if the key consists of all fields of the record's key.
    pub fn key_fields(&self) -> &[String] {
        &self.keys.fields
    }

    /// Whether the destination must remember the position of each key's last change, and skip older changes.
    pub fn keeps_positions(&self) -> bool {
        self.keeps_positions
    }

    pub fn decimals(&self) -> Decimals {
        self.decimals
    }

    /// The key of a document is its id, so it is not added to the row.
    pub fn for_documents(mut self) -> Changes {
        self.keys.is_in_row = false;
        self
    }

    pub fn change<'a>(&self, decoder: &'a dyn Decoder, record: &'a Record) -> Result<Change<'a>, RowError> {
        self.read(decoder, record, &mut Position::default())
    }

    pub fn ordered<'a>(
        &self,
        decoder: &'a dyn Decoder,
        record: &'a Record,
    ) -> Result<(Change<'a>, Position), RowError> {
        let partition = record.position_in_topic().0;
        let mut position = Position::new(partition, None, record.timestamp_ms);
        let change = self.read(decoder, record, &mut position)?;
        // The insert that follows has the same position, possibly in another partition, and must replace the move.
        if matches!(change, Change::Move { .. }) {
            position.order = position.order.map(|order| order.saturating_sub(1));
            position.timestamp_ms = position.timestamp_ms.saturating_sub(1);
        }
        position.needs_free_key = self.checks_new_keys()
            && match &change {
                Change::Move { .. } => true,
                Change::Upsert { key, .. } => other_key(decoder, record.header(OLD_KEY), key).is_some(),
                _ => false,
            };
        Ok((change, position))
    }

    fn checks_new_keys(&self) -> bool {
        self.mode == Mode::Debezium && self.keys.is_checked && matches!(self.order, Order::Source)
    }

    fn read<'a>(
        &self,
        decoder: &'a dyn Decoder,
        record: &'a Record,
        position: &mut Position,
    ) -> Result<Change<'a>, RowError> {
        let mut event = match decoder.value(record)? {
            Decoded::Row { row, columns } if self.mode == Mode::Append => {
                return Ok(Change::Append { row, columns });
            }
            Decoded::Row { row, columns } => {
                Event::new(self.mode, self.deleted_field.as_deref(), row, columns)?
            }
            Decoded::Tombstone => return self.tombstone(decoder, record),
            Decoded::Filtered => return Ok(self.filtered(decoder, record, position).unwrap_or(Change::Skip)),
        };
        self.order.locate(&event, position)?;
        self.null_arrays.handle(&mut event, |name| decoder.sql_type(record, name))?;
        let Event { operation, mut row, columns, mut unchanged, before, .. } = event;
        match (operation, self.truncates) {
            (Operation::Upsert, _) => {
                self.keys.check_unchanged(&before, &row)?;
                let key = self.keys.of(decoder, record, &row)?;
                self.keys.add_to_row(&key, &mut row)?;
                unchanged.retain(|name| rows::field(&key, name).is_none());
                Ok(Change::Upsert { key, row, columns, unchanged })
            }
            (Operation::Delete, _) => {
                let key = self.keys.of(decoder, record, &row)?;
                let may_move =
                    |_: &Row<'_>| !decoder.has_expression() || self.unfiltered(decoder, record).is_some();
                Ok(match other_key(decoder, record.header(NEW_KEY), &key).filter(may_move) {
                    Some(to) => Change::Move { from: key, to },
                    None => Change::Delete { key },
                })
            }
            (Operation::Truncate, Handling::Apply) => Ok(Change::Truncate),
            (Operation::Truncate, Handling::Reject) => Err(RowError(
                "the source table was truncated; set truncates=apply to follow it, or truncates=skip"
                    .to_owned(),
            )),
            (Operation::Truncate, Handling::Skip) | (Operation::Message, _) => Ok(Change::Skip),
        }
    }

    /// None if the expression could leave a moved row behind.
    fn unfiltered<'a>(&self, decoder: &'a dyn Decoder, record: &'a Record) -> Option<Event<'a>> {
        let row = decoder.unfiltered(record).filter(|_| self.keys.follow_records())?;
        Event::new(self.mode, self.deleted_field.as_deref(), row, None).ok()
    }

    /// A key change also counts if the expression drops one of its events. The row must move before its tombstone
    /// deletes it, and must go if the insert is dropped.
    fn filtered<'a>(
        &self,
        decoder: &'a dyn Decoder,
        record: &'a Record,
        position: &mut Position,
    ) -> Option<Change<'a>> {
        let new_key = record.header(NEW_KEY).filter(|_| self.tombstones == Handling::Apply);
        let header = new_key.or_else(|| record.header(OLD_KEY)).filter(|_| self.mode != Mode::Append)?;
        let event = self.unfiltered(decoder, record)?;
        let key = self.keys.of(decoder, record, &Row::new()).ok()?;
        let other = other_key(decoder, Some(header), &key)?;
        // A dropped event is never rejected.
        let _ = self.order.locate(&event, position);
        Some(if new_key.is_some() { Change::Move { from: key, to: other } } else { Change::Delete { key } })
    }

    fn tombstone<'a>(&self, decoder: &'a dyn Decoder, record: &'a Record) -> Result<Change<'a>, RowError> {
        match self.tombstones {
            Handling::Skip => Ok(Change::Skip),
            Handling::Reject => Err(RowError("the record is a tombstone, and tombstones=reject".to_owned())),
            Handling::Apply => match self.keys.of(decoder, record, &Row::new()) {
                Ok(key) => Ok(Change::Delete { key }),
                // The record's key is not the table's. The event before the tombstone has deleted the row.
                Err(_)
                    if self.mode == Mode::Debezium
                        && decoder
                            .key(record)
                            .is_ok_and(|key| key.is_none() || !self.keys.fields.is_empty()) =>
                {
                    Ok(Change::Skip)
                }
                Err(error) => Err(error),
            },
        }
    }
}

/// None if the field is missing or null.
fn field<'r, 'a>(row: &'r Row<'a>, name: &str) -> Option<&'r Value<'a>> {
    row.iter().find(|(it, _)| it == name).map(|(_, value)| value).filter(|value| **value != Value::Null)
}

/// The bytes of a `Bytes`, and the text of any other value.
pub(crate) fn value_bytes<'v>(value: &'v Value<'_>) -> Cow<'v, [u8]> {
    match (value, value.text()) {
        (Value::Bytes(bytes), _) => Cow::Borrowed(bytes),
        (_, Cow::Borrowed(text)) => Cow::Borrowed(text.as_bytes()),
        (_, Cow::Owned(text)) => Cow::Owned(text.into_bytes()),
    }
}
