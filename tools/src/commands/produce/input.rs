//! Turns lines of text into keys and values.

use std::borrow::Cow;

use protocol::batch::RecordHeader;
use schemas::framing::SchemaId;

use crate::cli::ProduceArgs;
use crate::cli::values::unescaped;

/// A record as the input gives it.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Input<'a> {
    pub(super) key: Data<'a>,
    pub(super) value: Data<'a>,
    pub(super) headers: Cow<'a, [RecordHeader]>,
    pub(super) timestamp_ms: Option<i64>,
    pub(super) partition: Option<i32>,
    /// The topic from which it was read.
    pub(super) topic: Option<String>,
}

/// A key or a value.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Data<'a> {
    pub(super) bytes: Option<Cow<'a, [u8]>>,
    /// The bytes are the JSON that was decoded with this schema and Protobuf message.
    pub(super) schema: Option<(SchemaId, Option<String>)>,
}

pub(super) struct TextInput<'a> {
    args: &'a ProduceArgs,
    /// With its escapes replaced, and as typed. The first that a line contains applies.
    separators: Vec<Vec<u8>>,
    /// A blank line is a record only where it can be a value.
    skips_blank_lines: bool,
}

impl<'a> TextInput<'a> {
    pub(super) fn new(args: &'a ProduceArgs) -> TextInput<'a> {
        let typed = args.key_separator.iter().filter(|text| !text.is_empty());
        let separators: Vec<_> =
            typed.flat_map(|text| [unescaped(text), text.clone().into_bytes()]).collect();
        let encodes = args.encoding.encode || args.encoding.value_schema.is_some();
        let skips_blank_lines = match args.key {
            Some(_) => encodes && !args.empty_as_null && !args.tombstone,
            None => encodes || args.tombstone || !separators.is_empty(),
        };
        TextInput { args, separators, skips_blank_lines }
    }

    /// Returns None for a line that is no record.
    pub(super) fn read<'b>(&self, line: &'b [u8]) -> Result<Option<Input<'b>>, String>
    where
        'a: 'b,
    {
        let fixed_key = self.args.key.as_deref().map(str::as_bytes);
        let (key, value) = match self.separators.iter().find_map(|separator| split(line, separator)) {
            Some((key, value)) => (Some(key), Some(value)),
            None if self.skips_blank_lines && line.trim_ascii().is_empty() => return Ok(None),
            None if self.args.tombstone => (fixed_key.or(Some(line)), None),
            None if self.separators.is_empty() => (fixed_key, Some(line)),
            None => {
                let typed = self.args.key_separator.as_deref().unwrap_or_default();
                return Err(format!(
                    "it has no key separator '{typed}' (to give all records one key, use --key)"
                ));
            }
        };
        let value = value.filter(|value| !(self.args.empty_as_null && value.is_empty()));
        let data = |bytes: Option<&'b [u8]>| Data { bytes: bytes.map(Cow::Borrowed), schema: None };
        Ok(Some(Input { key: data(key), value: data(value), ..Input::default() }))
    }
}

/// Returns the key and the value.
fn split<'a>(line: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = memchr::memchr_iter(separator[0], line).find(|at| line[*at..].starts_with(separator))?;
    Some((&line[..at], &line[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_split_at_the_first_separator() {
        assert_eq!(split(b"k:v:w", b":"), Some((&b"k"[..], &b"v:w"[..])));
        assert_eq!(split(b"k:v::w", b"::"), Some((&b"k:v"[..], &b"w"[..])));
        assert_eq!(split(b"kv", b":"), None);
    }
}
