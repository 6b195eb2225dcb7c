//! The conditions of a search. A message must satisfy all of them.

mod text;
mod whole;

use protocol::batch::{Record, RecordHeader};

use super::decode::{Decoded, Decoder, Part, hex};
use super::json_path::JsonPath;
use text::Text;
use whole::Whole;

const CONDITION_BYTES_MAX: usize = 1000;
/// Marks a key or header value that is entered in hex.
const HEX_PREFIX: &str = "hex:";

#[derive(Clone, Debug, Default)]
pub(crate) struct Filter {
    /// Occurs in the key, the value or a header, in upper or lower case.
    text: Option<Text>,
    pub(crate) key: Option<Whole>,
    /// Without a value, the header only has to exist.
    header: Option<(String, Option<Whole>)>,
    path: Option<JsonPath>,
}

impl Filter {
    /// Parses the fields of the search form. An empty field matches every message.
    pub(crate) fn parse(text: &str, key: &str, header: &str, path: &str) -> Result<Filter, String> {
        if text.len().max(path.len()) > CONDITION_BYTES_MAX {
            return Err(format!("A search text or JSON path can have at most {CONDITION_BYTES_MAX} bytes."));
        }
        let given = |field| Some(field).filter(|field: &&str| !field.is_empty());
        let named = |text: &str| match text.split_once('=') {
            Some((name, value)) => Whole::parse(value).map(|value| (name.to_owned(), Some(value))),
            None => Ok((text.to_owned(), None)),
        };
        Ok(Filter {
            text: given(text).map(Text::parse).transpose()?,
            key: given(key).map(Whole::parse).transpose()?,
            header: given(header).map(named).transpose()?,
            path: given(path).map(JsonPath::parse).transpose()?,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.text.is_none() && self.key.is_none() && self.header.is_none() && self.path.is_none()
    }

    /// Sets `problem` if a value had to be searched without its schema.
    pub(super) fn matches(
        &self,
        record: &Record,
        decoder: &mut Decoder,
        problem: &mut Option<String>,
    ) -> bool {
        let has_header = |(name, wanted): &(String, Option<Whole>)| {
            let named = record.headers.iter().filter(|header| header.key == name.as_bytes());
            named.map(|header| header.value.as_deref()).any(|value| {
                wanted
                    .as_ref()
                    .is_none_or(|wanted| wanted.matches(value, || Decoded::plain(value), &mut None))
            })
        };
        let has_key =
            |key: &Whole| key.matches(record.key.as_deref(), || decoder.decode(record, Part::Key), problem);
        self.key.as_ref().is_none_or(has_key)
            && self.header.as_ref().is_none_or(has_header)
            && self.text.as_ref().is_none_or(|text| {
                let mut headers =
                    record.headers.iter().flat_map(|header| header.value.iter().chain([&header.key]));
                contains(record, Part::Value, text, decoder, problem)
                    // Numeric keys often look as if they started with a schema id.
                    || contains(record, Part::Key, text, decoder, &mut None)
                    || headers.any(|bytes| text.occurs_in(bytes))
            })
            && self.path.as_ref().is_none_or(|path| {
                let decoded = noted(decoder.decode(record, Part::Value), problem);
                let json = decoded.json();
                if json.is_none() && decoded.content.starts_with(b"{") {
                    problem.get_or_insert_with(|| {
                        "A JSON path does not match values that are not valid JSON.".to_owned()
                    });
                }
                json.is_some_and(|json| path.matches(json))
            })
    }
}

fn contains(
    record: &Record,
    part: Part,
    text: &Text,
    decoder: &mut Decoder,
    problem: &mut Option<String>,
) -> bool {
    match decoder.convert(record, part) {
        Some(decoded) => text.occurs_in(&noted(decoded, problem).content),
        None => text.occurs_in(part.of(record).unwrap_or_default()),
    }
}

/// Keeps the first problem of a search.
fn noted<'a>(mut decoded: Decoded<'a>, problem: &mut Option<String>) -> Decoded<'a> {
    if problem.is_none() {
        *problem = decoded.problem.take();
    }
    decoded
}

/// Parses text, or hex digits after `hex:`.
pub(crate) fn parse_bytes(text: &str) -> Result<Vec<u8>, String> {
    text.strip_prefix(HEX_PREFIX).map_or_else(|| Ok(text.into()), hex::parse)
}

/// The inverse of `parse_bytes`. The result is never empty and fits into a one-line field.
pub(crate) fn format_bytes(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if !text.is_empty() && !text.starts_with(HEX_PREFIX) && !text.contains(char::is_control) => {
            text.to_owned()
        }
        _ => format!("{HEX_PREFIX}{}", hex::Digits(bytes)),
    }
}

/// Parses `name=value`, or `name` for a header without a value.
pub(crate) fn parse_header(text: &str) -> Result<RecordHeader, String> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(parse_bytes(value)?.into())),
        None => (text, None),
    };
    Ok(RecordHeader { key: name.to_owned().into(), value })
}

#[cfg(test)]
mod tests {
    use protocol::ids::Offset;

    use super::*;
    use crate::messages::decode::tests::decoder;

    fn record() -> Record {
        let headers = ["trace=a.b", "trace=second"].map(|text| parse_header(text).unwrap()).to_vec();
        let (key, value) = (Some("Ärger".into()), Some("\0\0\0\0\x01\x54".into()));
        Record { offset: Offset(0), timestamp: 0, sequence: -1, key, value, headers }
    }

    #[test]
    fn all_conditions_must_match_the_decoded_message() {
        let source = r#"{"type":"record","name":"A","fields":[{"name":"n","type":"int"}]}"#;
        let mut decoder = decoder(schemas::Format::Avro, source);
        for (fields, expected) in [
            (["äRG", "", "", ""], true),
            (["42", "Ärger", "trace=second", "n = 42"], true),
            (["SECOND", "hex:c384 72676572", "trace", ""], true),
            (["s.cond", "", "", ""], false),
            (["42", "Ärg", "", ""], false),
            (["42", "", "trace=", ""], false),
            (["42", "", "", "n > 42"], false),
        ] {
            let filter = Filter::parse(fields[0], fields[1], fields[2], fields[3]).unwrap();
            assert_eq!(filter.matches(&record(), &mut decoder, &mut None), expected, "{fields:?}");
        }
    }

    #[test]
    fn a_missing_schema_is_reported() {
        let (filter, mut problem) = (Filter::parse("42", "", "", "").unwrap(), None);
        let mut decoder = Decoder::new(Box::new(|_, _, _| Err("no answer".to_owned())));
        assert!(!filter.matches(&record(), &mut decoder, &mut problem));
        assert_eq!(problem.unwrap(), "Not decoded with schema 1: no answer.");
    }

    #[test]
    fn any_key_can_be_entered() {
        for key in [&b""[..], b"a", b"hex:00", b"a\nb", b"\xff"] {
            assert_eq!(Filter::parse("", &format_bytes(key), "", "").unwrap().key.unwrap().encodings, [key]);
        }
    }

    #[test]
    fn a_key_is_found_in_the_form_that_a_page_shows() {
        let source = r#"{"type":"record","name":"A","fields":[{"name":"id","type":"int"}]}"#;
        let mut decoder = decoder(schemas::Format::Avro, source);
        let cases: [(&str, &[u8], bool); 8] = [
            (r#"{"id": 1001}"#, b"\0\0\0\0\x01\xd2\x0f", true),
            (r#"{"id": 1001}"#, br#"{"id":1001}"#, true),
            (r#"{"id": "ü"}"#, br#"{"id":"\u00fc"}"#, true),
            (r#"{"id": 1001}"#, br#"{"id":"1001"}"#, false),
            (r#"{"id": 100}"#, b"\0\0\0\0\x01\xd2\x0f", false),
            ("hex 00 ff", b"\0\xff", true),
            ("1001", b"\0\0\x03\xe9", true),
            ("01001", b"\0\0\x03\xe9", false),
        ];
        for (text, key, expected) in cases {
            let record = Record { key: Some(key.to_vec().into()), ..record() };
            let filter = Filter::parse("", text, "", "").unwrap();
            assert_eq!(filter.matches(&record, &mut decoder, &mut None), expected, "{text} {key:?}");
        }
    }
}
