//! Finds the schema ids of keys and values.

use rows::RowError;
use schemas::framing::{Framed, FramingError, KEY_HEADER, VALUE_HEADER};

use crate::batch::Record;

/// The setting `schemas`: the parts of a record that may have a schema id. Other binary data can look like one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Framing {
    #[default]
    KeysAndValues,
    Values,
    None,
}

/// A key and a value with the same id may be in different contexts of the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Key,
    Value,
}

impl Framing {
    /// None if the part has no schema id. JSON text never starts like one.
    pub(crate) fn split(self, record: &Record, part: Part) -> Result<Option<Framed<'_>>, RowError> {
        let (data, name) = match (part, self) {
            (Part::Key, Framing::KeysAndValues) => (&record.key, KEY_HEADER),
            (Part::Value, Framing::KeysAndValues | Framing::Values) if record.row.is_none() => {
                (&record.value, VALUE_HEADER)
            }
            _ => return Ok(None),
        };
        let Some(data) = data else { return Ok(None) };
        let header = record.headers.iter().rfind(|(key, _)| key == name);
        // Small integers from Java's serializers start like this, and no schema has the id 0.
        if part == Part::Key && header.is_none() && data.get(..5).is_none_or(|start| start == [0; 5]) {
            return Ok(None);
        }
        match Framed::split(data, header.and_then(|(_, value)| value.as_deref())) {
            Ok(framed) => Ok(Some(framed)),
            Err(FramingError::NoId) => Ok(None),
            Err(error) => Err(RowError(error.to_string())),
        }
    }
}
