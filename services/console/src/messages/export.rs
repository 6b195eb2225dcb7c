//! Writes decoded messages as JSON lines or CSV.
//!
//! **Invariant:** no text of a message becomes a formula when a spreadsheet opens the CSV.

use std::borrow::Cow;
use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use protocol::batch::Record;
use schemas::json::Quoted;

use super::HEADERS_MAX;
use super::decode::json::{self, Kind};
use super::decode::{Decoded, Decoder, Format, Part, hex};
use super::json_path::PreviewField;
use super::source::Uncommitted;

/// The characters that start a formula, and their full-width forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

pub(crate) enum Layout {
    JsonLines,
    /// With a further column for each field.
    Csv(Vec<PreviewField>),
}

impl Layout {
    pub(crate) fn extension(&self) -> &'static str {
        if matches!(self, Layout::JsonLines) { "jsonl" } else { "csv" }
    }

    /// The start of the file. Excel needs the byte order mark to read UTF-8.
    pub(crate) fn head(&self) -> String {
        let Layout::Csv(fields) = self else { return String::new() };
        let labels: String = fields.iter().flat_map(|field| [",".to_owned(), cell(&field.label)]).collect();
        format!("\u{feff}partition,offset,transaction,time,key,value,headers{labels}\r\n")
    }

    /// `content` is the result of `Layout::content`.
    pub(crate) fn line(
        &self,
        partition: i32,
        offset: i64,
        state: Option<Uncommitted>,
        content: &str,
    ) -> String {
        let state = state.map(|state| if state == Uncommitted::Aborted { "aborted" } else { "open" });
        match self {
            Layout::JsonLines => {
                let state = state.map(|state| format!("\"transaction\":\"{state}\",")).unwrap_or_default();
                format!("{{\"partition\":{partition},\"offset\":{offset},{state}{content}}}\n")
            }
            Layout::Csv(_) => format!("{partition},{offset},{},{content}\r\n", state.unwrap_or_default()),
        }
    }

    /// The part of a line that does not depend on the message's position.
    pub(crate) fn content(&self, record: &Record, decoder: &mut Decoder) -> String {
        let [key, value] = Part::BOTH.map(|part| decoder.decode(record, part));
        let plain = |bytes| as_json(&Decoded::plain(bytes), false);
        let headers = record.headers.iter().take(HEADERS_MAX);
        let headers = headers
            .map(|header| format!("[{},{}]", plain(Some(&header.key)), plain(header.value.as_deref())));
        let (headers, timestamp) = (format!("[{}]", Vec::from_iter(headers).join(",")), record.timestamp);
        let Layout::Csv(fields) = self else {
            let mut line = format!("\"timestamp\":{timestamp}");
            for (name, decoded) in [("key", &key), ("value", &value)] {
                let _ = write!(line, ",\"{name}\":{}", as_json(decoded, true));
                if let Some(problem) = &decoded.problem {
                    let _ = write!(line, ",\"{name}Problem\":{}", Quoted(problem));
                }
            }
            return line + ",\"headers\":" + &headers;
        };
        let time = Timestamp::from_millisecond(timestamp).ok().filter(|_| timestamp >= 0);
        let mut cells = vec![time.map(|time| format!("{time:.3}")).unwrap_or_default()];
        cells.extend([as_cell(&key), as_cell(&value), cell(&headers)]);
        let of_field = |field: &PreviewField| Some(json_cell(field.value(value.json()?)?));
        cells.extend(fields.iter().map(|field| of_field(field).unwrap_or_default()));
        cells.join(",")
    }
}

fn compact(json: &str) -> String {
    json::tokens(json).map(|token| token.readable()).collect()
}

/// Binary data has the form that `weir consume --output json` uses.
fn as_json(decoded: &Decoded<'_>, embeds_json: bool) -> String {
    match (decoded.format, decoded.json().filter(|_| embeds_json), str::from_utf8(&decoded.content)) {
        (Format::Null, ..) => "null".to_owned(),
        (_, Some(json), _) => compact(json),
        (Format::Binary, ..) | (.., Err(_)) => {
            format!("{{\"base64\":\"{}\"}}", STANDARD.encode(&decoded.content))
        }
        (.., Ok(text)) => Quoted(text).to_string(),
    }
}

fn as_cell(decoded: &Decoded<'_>) -> String {
    match (decoded.format, decoded.json(), str::from_utf8(&decoded.content)) {
        (Format::Null, ..) => String::new(),
        (_, Some(json), _) => json_cell(json),
        (Format::Binary, ..) | (.., Err(_)) => format!("hex:{}", hex::Digits(&decoded.content)),
        (.., Ok(text)) => cell(text),
    }
}

/// A JSON number stays a number, also if it is negative.
fn json_cell(json: &str) -> String {
    match json::tokens(json).next() {
        Some(token) if token.kind == Kind::Literal => token.text.to_owned(),
        Some(token) if token.kind == Kind::String => cell(&token.unquoted()),
        _ => cell(&compact(json)),
    }
}

/// Quotes a text, and puts an apostrophe in front of a formula. Spreadsheets that expect semicolons or tabs between
/// cells ignore the quotes, so they also start a cell after these characters and after a line break.
fn cell(text: &str) -> String {
    let pieces = text.split_inclusive([';', '\t', '\r', '\n']).map(|piece| {
        let start = piece.trim_start_matches(|c: char| c.is_whitespace() || c.is_control() || c == '"');
        if start.starts_with(FORMULA_STARTS) { Cow::Owned(format!("'{piece}")) } else { Cow::Borrowed(piece) }
    });
    format!("\"{}\"", pieces.collect::<String>().replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_never_starts_a_formula() {
        for (text, expected) in [
            ("=1+1", r#""'=1+1""#),
            (" \u{1}@SUM(A1)", "\"' \u{1}@SUM(A1)\""),
            ("\t-2+3", "\"\t'-2+3\""),
            ("a;\"=1\"\r\n＋1", "\"a;'\"\"=1\"\"\r\n'＋1\""),
            ("a=b, \"c\"", r#""a=b, ""c""""#),
        ] {
            assert_eq!(cell(text), expected);
        }
        assert_eq!(["-1.5", r#""\u003d1""#].map(json_cell), ["-1.5", r#""'=1""#]);
    }
}
