//! What files, HTTP requests and Splunk events contain for one record.

use std::borrow::Cow;

use aws_lc_rs::digest::{Context, SHA256};
use rows::{Column, Fitting, Row, RowError, Rules, Value};

use crate::batch::{Batch, Decoded, Plan, Record};
use crate::options::{Choice, Options, SettingError, Text, settings};
use crate::unpacking::{PARTS_MAX, json_documents};

settings! { SETTINGS;
    TOMBSTONES: Choice<Tombstones> =
        Choice(&[("skip", Tombstones::Skip), ("store", Tombstones::Store), ("reject", Tombstones::Reject)]),
        "tombstones" = "skip", Output, "What happens to a record without a value. `store` needs `metadata.field`.";
    METADATA_FIELD: Text = Text, "metadata.field", Output,
        "Adds a field of this name with the topic, partition, offset, timestamp and key.";
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tombstones {
    Skip,
    Store,
    Reject,
}

/// The settings `tombstones` and `metadata.field`.
pub(super) struct Payload {
    is_raw: bool,
    tombstones: Tombstones,
    metadata_field: Option<String>,
    /// Release 0.2 writes JSON that is no object as the field `value`.
    keeps_shape: bool,
}

/// A row, and the columns of its schema.
type Typed<'a> = (Row<'a>, Option<&'a [Column]>);

impl Payload {
    pub(super) fn new(is_raw: bool, options: &mut Options) -> Result<Payload, SettingError> {
        let tombstones = options.get(&TOMBSTONES)?;
        let metadata_field = options.find(&METADATA_FIELD)?;
        if is_raw && (metadata_field.is_some() || tombstones == Tombstones::Store) {
            return Err(SettingError::conflict(
                "format=raw cannot be combined with metadata.field or tombstones=store",
            ));
        }
        if tombstones == Tombstones::Store && metadata_field.is_none() {
            return Err(SettingError::conflict(
                "tombstones=store needs metadata.field, which contains the key",
            ));
        }
        Ok(Payload { is_raw, tombstones, metadata_field, keeps_shape: options.has_new_defaults() })
    }

    /// The fields that `row` adds to those of the record.
    pub(super) fn added_fields(&self) -> &[String] {
        self.metadata_field.as_slice()
    }

    /// The added fields never overflow.
    pub(super) fn rules<'a>(&'a self, fitting: &'a Fitting, has_schema: bool) -> Rules<'a> {
        Rules { key: self.added_fields(), ..fitting.rules(has_schema) }
    }

    /// None if the record is skipped.
    pub(super) fn row<'a>(
        &'a self,
        batch: &'a Batch,
        record: &'a Record,
    ) -> Result<Option<Typed<'a>>, RowError> {
        let (mut row, columns) = match (batch.decoder.value(record)?, self.tombstones) {
            (Decoded::Row { row, columns }, _) => (row, columns),
            (Decoded::Filtered, _) | (Decoded::Tombstone, Tombstones::Skip) => return Ok(None),
            (Decoded::Tombstone, Tombstones::Store) => (Row::new(), None),
            (Decoded::Tombstone, Tombstones::Reject) => {
                return Err(RowError("the record is a tombstone, and tombstones=reject".to_owned()));
            }
        };
        if let Some(name) = &self.metadata_field {
            if rows::field(&row, name).is_some() {
                return Err(RowError(format!(
                    "the record has a field {name:?}, which is the metadata.field"
                )));
            }
            row.push((name.into(), metadata(batch, record)?));
        }
        Ok(Some((row, columns)))
    }

    /// The value as it was produced, unless it must be decoded. An expression applies to every format.
    pub(super) fn raw<'a>(&self, batch: &Batch, record: &'a Record) -> Option<&'a [u8]> {
        record.value.as_deref().filter(|_| self.is_raw && !batch.decoder.has_expression())
    }

    /// Appends the raw value, or JSON on one line. False if the record is skipped.
    pub(super) fn write(&self, batch: &Batch, record: &Record, out: &mut Vec<u8>) -> Result<bool, RowError> {
        if let Some(value) = self.raw(batch, record) {
            out.extend_from_slice(value);
            return Ok(true);
        }
        let Some((row, _)) = self.row(batch, record)? else { return Ok(false) };
        match &row[..] {
            [(name, value)] if name == "value" && self.keeps_shape && batch.decoder.is_other_json(record) => {
                value.write_json(out)
            }
            _ => rows::write_row(&row, out),
        }
        Ok(true)
    }
}

/// The records for a value that consists of several JSON documents, as a transform may return it.
pub(super) fn documents(record: &Record) -> Option<Vec<Record>> {
    let documents = json_documents(record.value.as_ref()?, PARTS_MAX).filter(|all| all.len() > 1)?;
    Some(documents.into_iter().map(|it| Record { value: Some(it), ..record.clone() }).collect())
}

fn metadata<'a>(batch: &'a Batch, record: &'a Record) -> Result<Value<'a>, RowError> {
    let key = batch.decoder.key(record)?.map_or(Value::Null, |key| match &key[..] {
        [(name, value)] if name == "key" => Value::String(value.text().into_owned().into()),
        _ => Value::String(Value::Struct(key).to_json().into()),
    });
    let (partition, offset) = record.position_in_topic();
    let fields = [
        ("topic", Value::String(Cow::Borrowed(&batch.plan.topic))),
        ("partition", Value::Long(partition.into())),
        ("offset", Value::Long(offset)),
        ("timestamp_ms", Value::Long(record.timestamp_ms)),
        ("key", key),
        ("tombstone", Value::Boolean(record.value.is_none())),
    ];
    let row = record.row.map(|row| ("row", Value::Long(row.into())));
    Ok(Value::Struct(fields.into_iter().chain(row).map(|(name, value)| (name.into(), value)).collect()))
}

/// JSON in characters that an HTTP header and every encoding of a database can have.
pub(super) fn ascii_json(value: &impl serde::Serialize) -> String {
    let json = serde_json::to_string(value).expect("numbers and strings are valid JSON");
    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..0x7f) => ascii.push(byte.into()),
            _ => ascii.push_str(&format!("\\u{unit:04x}")),
        }
    }
    ascii
}

/// Identifies a batch. The offsets count too, because a delivery that is restored from a backup uses its numbers again
/// for other records. Names of objects derive from it, so it must not change between releases.
pub(super) fn batch_id(plan: &Plan) -> u128 {
    let head = [plan.topic_id.0, plan.task.into(), plan.number.into()];
    let ranges =
        plan.offsets.iter().flat_map(|(partition, range)| [(*partition).into(), range.start, range.end]);
    let bytes = head.into_iter().flat_map(u128::to_be_bytes).chain(ranges.flat_map(i64::to_be_bytes));
    derived_id(plan.delivery_id.0, &bytes.collect::<Vec<_>>())
}

/// Identifies a part of what `id` identifies.
pub(super) fn derived_id(id: u128, part: &[u8]) -> u128 {
    let mut hash = Context::new(&SHA256);
    hash.update(&id.to_be_bytes());
    hash.update(part);
    u128::from_be_bytes(*hash.finish().as_ref().first_chunk().expect("the hash has 32 bytes"))
}

/// In the form of a random UUID.
pub(crate) fn guid(id: u128) -> String {
    let hex = format!("{id:032x}");
    format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..])
}
