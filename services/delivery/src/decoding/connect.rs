//! Recognizes the envelope of Kafka Connect's JSON, `{"schema": ..., "payload": ...}`.
//!
//! The schema is most of a record. A batch parses each one once, and afterwards only compares its bytes.

use rows::{ConnectSchema, Mapping, RowError, Value};

use super::memo::Memo;
use crate::batch::Record;

#[derive(Default)]
pub(super) struct ConnectJson {
    mapping: Mapping,
    known: Memo<Known>,
}

pub(super) struct Known {
    /// Without white space, as the converter writes it.
    pub(super) text: String,
    pub(super) schema: ConnectSchema,
}

/// A converted payload, and its schema unless the batch has too many.
type Payload<'a> = (Value<'a>, Option<&'a Known>);

impl ConnectJson {
    pub(super) fn new(mapping: Mapping) -> ConnectJson {
        ConnectJson { mapping, known: Memo::default() }
    }

    /// None for other data.
    #[inline]
    pub(super) fn read<'a>(&'a self, data: &'a [u8]) -> Result<Option<Payload<'a>>, RowError> {
        if may_be_envelope(data) { self.parse(data) } else { Ok(None) }
    }

    fn parse<'a>(&'a self, data: &'a [u8]) -> Result<Option<Payload<'a>>, RowError> {
        if let Some((known, text)) = self.split(data)
            && let Ok(mut payload) = rows::parse_json(text)
        {
            known.schema.convert(&mut payload)?;
            return Ok(Some((payload, Some(known))));
        }
        rows::parse_json(data).map_or(Ok(None), |mut value| self.take_payload(&mut value))
    }

    /// The known schema with which the data starts, and the text of the payload.
    fn split<'d>(&self, data: &'d [u8]) -> Option<(&Known, &'d [u8])> {
        let members = data.strip_prefix(br#"{"schema":"#)?.strip_suffix(b"}")?;
        self.known.iter().find_map(|known| {
            let (schema, rest) = members.split_at_checked(known.text.len())?;
            let payload = rest.strip_prefix(br#","payload":"#)?;
            (schema == known.text.as_bytes()).then_some((known, payload))
        })
    }

    /// Leaves any other value as it is.
    pub(super) fn take_payload<'a>(&'a self, value: &mut Value<'a>) -> Result<Option<Payload<'a>>, RowError> {
        let Some((schema, payload)) = members(value) else { return Ok(None) };
        let text = schema.to_json();
        let known = match self.known.iter().find(|known| known.text == text) {
            Some(known) => Ok(known),
            None => {
                let Some(schema) = ConnectSchema::new(schema, self.mapping) else { return Ok(None) };
                self.known.push(Known { text, schema })
            }
        };
        match &known {
            Ok(known) => known.schema.convert(payload)?,
            Err(unlisted) => unlisted.schema.convert(payload)?,
        }
        Ok(Some((std::mem::replace(payload, Value::Null), known.ok())))
    }

    /// That of the record's value.
    pub(super) fn schema_of<'a>(&'a self, record: &'a Record) -> Option<&'a Known> {
        let data = record.value.as_deref().filter(|_| record.row.is_none())?;
        let known = self.split(data).map(|(known, _)| known).or_else(|| self.read(data).ok()??.1);
        known.filter(|known| known.text != "null")
    }
}

/// Looks only at the start of most other JSON, which would otherwise be parsed twice.
#[inline]
fn may_be_envelope(data: &[u8]) -> bool {
    const SCHEMA: &[u8] = br#""schema""#;
    let members = data.trim_ascii_start().strip_prefix(b"{").unwrap_or_default().trim_ascii_start();
    match members.strip_prefix(SCHEMA) {
        Some(rest) => !rest.starts_with(b":\""),
        None => members.starts_with(br#""payload""#) && members.windows(SCHEMA.len()).any(|it| it == SCHEMA),
    }
}

/// The schema and the payload.
fn members<'v, 'a>(value: &'v mut Value<'a>) -> Option<(&'v Value<'a>, &'v mut Value<'a>)> {
    let Value::Struct(row) = value else { return None };
    let [first, second] = &mut row[..] else { return None };
    match (&*first.0, &*second.0) {
        ("schema", "payload") => Some((&first.1, &mut second.1)),
        ("payload", "schema") => Some((&second.1, &mut first.1)),
        _ => None,
    }
}

/// Where an expression has seen the envelope.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Envelope {
    Absent,
    InInput,
    /// As after `select(.payload.id > 0)`.
    AlsoInOutput,
}

impl Envelope {
    pub(super) fn remove_from(self, output: &mut Value<'_>) -> Envelope {
        let Some((_, payload)) = members(output).filter(|_| self == Envelope::InInput) else { return self };
        *output = std::mem::replace(payload, Value::Null);
        Envelope::AlsoInOutput
    }
}
