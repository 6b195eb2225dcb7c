//! Reads the records that `weir consume -o json` prints, also after jq has indented them or put them into an array.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use protocol::batch::RecordHeader;
use protocol::text_file;
use serde_json::from_str;
use serde_json::value::RawValue;

use super::input::{Data, Input};
use crate::cli::schema_id;

const OBJECT_BYTES_MAX: usize = 256 << 20;

/// The values stay JSON text, because parsing could round their numbers.
type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Finds the objects in a sequence of lines.
#[derive(Default)]
pub(super) struct Objects {
    /// The start of an object that continues in the next line.
    open: Vec<u8>,
    depth: usize,
}

impl Objects {
    pub(super) fn is_open(&self) -> bool {
        self.depth > 0
    }

    /// Takes the next object that ends in this line.
    pub(super) fn take(&mut self, line: &mut &[u8]) -> Result<Option<Input<'static>>, String> {
        let mut rest = *line;
        while !self.is_open() {
            rest = match rest {
                [] => return Ok(None),
                [b'{', ..] => break,
                // Files that were joined have a byte-order mark each.
                [b' ' | b'\t' | b'\r' | b'\n' | b'[' | b',' | b']', after @ ..]
                | [0xef, 0xbb, 0xbf, after @ ..] => after,
                _ => return Err(r#"expected a record such as {"key": "k", "value": "v"}"#.to_owned()),
            };
        }
        let mut bytes = rest.iter();
        let mut is_in_string = false;
        while let Some(byte) = bytes.next() {
            match (byte, is_in_string) {
                (b'"', _) => is_in_string = !is_in_string,
                (b'\\', true) => _ = bytes.next(),
                (b'{', false) => self.depth += 1,
                (b'}', false) => self.depth -= 1,
                _ => {}
            }
            if !self.is_open() {
                break;
            }
        }
        *line = bytes.as_slice();
        self.open.extend_from_slice(&rest[..rest.len() - line.len()]);
        if is_in_string || self.open.len() > OBJECT_BYTES_MAX {
            return Err("a string or an object does not end".to_owned());
        }
        if self.is_open() {
            self.open.push(b'\n');
            return Ok(None);
        }
        let object = std::mem::take(&mut self.open);
        record(&text_file::decode(&object).map_err(|error| error.to_string())?).map(Some)
    }
}

fn record(json: &str) -> Result<Input<'static>, String> {
    let mut fields: Fields =
        from_str(json).map_err(|error| format!("invalid JSON ({error} of the record)"))?;
    // A misspelled field must not delete a key.
    if !fields.contains_key("value") {
        return Err("the record has no field \"value\"; a tombstone has the value null".to_owned());
    }
    let key = data(&mut fields, "key")?;
    let value = data(&mut fields, "value")?;
    let mut input = Input { key, value, ..Input::default() };
    for (name, raw) in fields {
        let must_be = |kind: &str| format!("the field {name:?} must be {kind}");
        match name.as_str() {
            "headers" => input.headers = headers(raw)?.into(),
            "timestamp" => {
                let ms: Option<i64> = from_str(raw.get()).map_err(|_| must_be("milliseconds since 1970"))?;
                if ms.is_some_and(|ms| ms < -1) {
                    return Err(must_be("milliseconds since 1970, or -1 for no time"));
                }
                input.timestamp_ms = ms;
            }
            "partition" => input.partition = from_str(raw.get()).map_err(|_| must_be("a whole number"))?,
            "topic" => input.topic = from_str(raw.get()).map_err(|_| must_be("a string"))?,
            "offset" => {}
            _ => {
                return Err(format!(
                    "unknown field {name:?}; expected key, value, headers, timestamp or partition"
                ));
            }
        }
    }
    Ok(input)
}

fn data(fields: &mut Fields, name: &str) -> Result<Data<'static>, String> {
    let Some(raw) = fields.remove(name) else { return Ok(Data::default()) };
    let mut word = |suffix| fields.remove(&format!("{name}_{suffix}")).map(|raw| raw.get().trim_matches('"'));
    let Some(id) = word("schema_id") else {
        return Ok(Data { bytes: bytes(raw)?.map(Cow::Owned), schema: None });
    };
    let id = schema_id(id).map_err(|why| format!("{name}_schema_id: {why}"))?;
    let schema = Some((id, word("message").map(str::to_owned)));
    Ok(Data { bytes: Some(raw.get().as_bytes().to_vec().into()), schema })
}

/// Null, a string, or an object with only base64. Other JSON stands for its own text.
fn bytes(raw: &RawValue) -> Result<Option<Vec<u8>>, String> {
    let json = raw.get();
    if json.starts_with(['"', 'n']) {
        let text: Option<String> = from_str(json).map_err(|error| format!("invalid string ({error})"))?;
        return Ok(text.map(String::into_bytes));
    }
    let object = from_str::<BTreeMap<String, String>>(json).unwrap_or_default();
    match object.get("base64").filter(|_| object.len() == 1) {
        Some(text) => STANDARD.decode(text).map(Some).map_err(|error| format!("invalid base64 ({error})")),
        None => Ok(Some(json.into())),
    }
}

fn headers(raw: &RawValue) -> Result<Vec<RecordHeader>, String> {
    let header = |name: Vec<u8>, value: &RawValue| -> Result<RecordHeader, String> {
        Ok(RecordHeader { key: name.into(), value: bytes(value)?.map(Into::into) })
    };
    if let Ok(object) = from_str::<Option<Fields>>(raw.get()) {
        return object.into_iter().flatten().map(|(name, value)| header(name.into(), value)).collect();
    }
    let malformed = "the field \"headers\" must have pairs of a name and a value";
    let pairs: Vec<(&RawValue, &RawValue)> = from_str(raw.get()).map_err(|_| malformed)?;
    pairs.into_iter().map(|(name, value)| header(bytes(name)?.ok_or(malformed)?, value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<Input<'static>>, String> {
        let mut objects = Objects::default();
        let mut all = Vec::new();
        for mut line in text.lines().map(str::as_bytes) {
            while let Some(input) = objects.take(&mut line)? {
                all.push(input);
            }
        }
        Ok(all)
    }

    #[test]
    fn lines_indented_objects_and_arrays_give_the_same_records() {
        let one = r#"{"key":"}\"\\","value":{"base64":"/w=="},"headers":[["h",null]]}"#;
        let expected = read(&format!("{one}\n\n{one}")).unwrap();
        assert_eq!(expected[1].key.bytes.as_deref(), Some(&b"}\"\\"[..]));
        assert_eq!(expected[1].value.bytes.as_deref(), Some(&[0xff][..]));
        let array = format!("[{one},{one}]");
        for text in [array.replace(',', ",\n  "), array.replace(r#"[["h",null]]"#, r#"{"h":null}"#)] {
            assert_eq!(read(&text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn a_record_without_a_time_stays_without_one() {
        assert_eq!(read(r#"{"value":1,"timestamp":-1}"#).unwrap()[0].timestamp_ms, Some(-1));
    }

    #[test]
    fn a_mistake_never_becomes_a_record() {
        for text in [
            "text",
            "}",
            r#"{"key":"k"}"#,
            r#"{"value":1,"timestamp":-2}"#,
            r#"{"Key":"k","value":1}"#,
            r#"{"value":"v"#,
            r#"{"value":{"base64":"?"}}"#,
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
