//! Decodes keys and values with the schema registry, for the filter and for events.
//!
//! **Invariant:** the record itself stays unchanged, so dead letters and failure records have its original bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use schemas::framing::SchemaId;
use schemas::{Format, JsonWriter, Schema, Style};

use super::Function;
use super::event::RECORDS_BYTES_MAX;
use super::failures::Condition;
use crate::batch::Record;
use crate::decoding::framing::Part;
use crate::decoding::{Framing, LoadError};
use crate::task::TaskError;

const SCHEMAS_MAX: usize = 200;
/// `valueSchemaMetadata` with a GUID, and the padding of base64.
const METADATA_BYTES_MAX: usize = 110;

/// A key or a value as the event has it.
pub(super) struct Field {
    pub(super) data: Bytes,
    pub(super) format: Format,
    pub(super) id: SchemaId,
}

/// The parts of a record that were decoded.
pub(super) type View = BTreeMap<Part, Field>;
/// By offset.
pub(super) type Views = BTreeMap<i64, View>;
pub(super) type Schemas = BTreeMap<(Part, SchemaId), Arc<Schema>>;

pub(super) enum Selected {
    Wanted(View),
    Filtered,
    /// No event can have the record.
    Unfit(Condition, String),
}

pub(super) fn name_of(part: Part) -> &'static str {
    if part == Part::Key { "key" } else { "value" }
}

pub(super) fn data_of(record: &Record, part: Part) -> Option<&Bytes> {
    if part == Part::Key { record.key.as_ref() } else { record.value.as_ref() }
}

/// An upper bound of what a decoded record adds to an event.
pub(super) fn event_bytes_max(record: &Record, view: &View) -> usize {
    let growth = |(part, field): (&Part, &Field)| {
        field.data.len().saturating_sub(data_of(record, *part).map_or(0, Bytes::len)) / 3 * 4
            + METADATA_BYTES_MAX
    };
    super::event::size_bytes_max(record) + view.iter().map(growth).sum::<usize>()
}

impl Function {
    async fn schema(&self, part: Part, id: SchemaId) -> Result<Arc<Schema>, LoadError> {
        if let Some(schema) = self.state.schemas.lock().get(&(part, id)) {
            return Ok(Arc::clone(schema));
        }
        let source = self.registry.as_ref().expect("a function that decodes has a registry");
        let schema =
            Arc::new(source.schema(id, &format!("{}-{}", self.definition.topic, name_of(part))).await?);
        let mut cache = self.state.schemas.lock();
        if cache.len() == SCHEMAS_MAX {
            cache.pop_first();
        }
        cache.insert((part, id), Arc::clone(&schema));
        Ok(schema)
    }

    /// Decodes the record and applies the filter. An error concerns the registry, and not the record.
    pub(super) async fn select(&self, record: &Record) -> Result<Selected, TaskError> {
        let mut view = View::new();
        let mut as_json = record.clone();
        for part in self.mapping.decoded_parts {
            let (json, field) = match self.decode(record, *part).await {
                Ok(Some(decoded)) => decoded,
                Ok(None) => continue,
                Err(LoadError::Unusable(why)) => {
                    let reason = format!("cannot decode the {}: {why}", name_of(*part));
                    return Ok(Selected::Unfit(Condition::DeserializationError, reason));
                }
                Err(LoadError::Failed(failure)) => return Err(failure.into()),
            };
            // A pattern for text compares the text itself.
            let json = Some(serde_json::from_slice::<String>(&json).map_or(json, Bytes::from));
            match part {
                Part::Key => as_json.key = json,
                Part::Value => as_json.value = json,
            }
            view.insert(*part, field);
        }
        Ok(if !self.mapping.filter.passes(&self.definition.topic, &as_json) {
            Selected::Filtered
        } else if !view.is_empty() && event_bytes_max(record, &view) > RECORDS_BYTES_MAX {
            let reason = "the decoded record is too large for an event".to_owned();
            Selected::Unfit(Condition::MaximumPayloadSizeExceeded, reason)
        } else {
            Selected::Wanted(view)
        })
    }

    /// Also returns the part as JSON. None if it is null.
    async fn decode(&self, record: &Record, part: Part) -> Result<Option<(Bytes, Field)>, LoadError> {
        let Some(data) = data_of(record, part) else { return Ok(None) };
        let framed = Framing::KeysAndValues.split(record, part).map_err(|why| LoadError::Unusable(why.0))?;
        let framed = framed.ok_or_else(|| LoadError::Unusable("it has no schema id".to_owned()))?;
        let schema = self.schema(part, framed.id).await?;
        let payload = framed.payload(schema.format());
        let mut json = JsonWriter::for_input(data);
        // The other formats cannot be decoded unless they match their schema.
        let checked = if schema.format() == Format::Json { schema.check(&payload) } else { Ok(()) };
        checked
            .and_then(|()| schema.decode(&payload, Style::Readable, &mut json))
            .map_err(|why| LoadError::Unusable(why.to_string()))?;
        let json = Bytes::from(json.finish());
        let field = match self.mapping.keeps_source_format {
            true => Field { data: payload.into_owned().into(), format: schema.format(), id: framed.id },
            false => Field { data: json.clone(), format: Format::Json, id: framed.id },
        };
        Ok(Some((json, field)))
    }

    /// A sentence if the filter names a part that it cannot read without its schema.
    pub(crate) fn filter_warning(&self, record: &Record) -> Option<String> {
        let is_unreadable = |part: &Part| {
            self.mapping.filter.names(name_of(*part))
                && !self.mapping.decoded_parts.contains(part)
                && matches!(Framing::KeysAndValues.split(record, *part), Ok(Some(_)))
        };
        let name = name_of([Part::Value, Part::Key].into_iter().find(is_unreadable)?);
        Some(format!(
            "the filter cannot read a {name} that has a schema id; use --decode {name}, or decode={name} in a mapping"
        ))
    }
}
