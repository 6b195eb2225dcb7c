//! The format string of `weir consume --format`.

use std::io::Write;
use std::str::FromStr;

use protocol::batch::Record;
use protocol::calendar::in_utc;

use super::decoder::Decoded;
use crate::cli::values::unescaped;

#[derive(Clone, Debug)]
pub struct Template(Vec<Piece>);

#[derive(Clone, Debug)]
enum Piece {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Key,
    KeySize,
    Value,
    ValueSize,
    Headers,
    Header(String),
    Milliseconds,
    Time,
}

impl FromStr for Template {
    type Err = &'static str;

    fn from_str(mut rest: &str) -> Result<Template, &'static str> {
        if !rest.contains('%') {
            return Err(r"expected placeholders, such as '%k\t%v\n'; for JSON, use -o json");
        }
        let mut pieces = Vec::new();
        while let Some((text, after)) = rest.split_once('%') {
            pieces.push(Piece::Text(unescaped(text)));
            if let Some(named) = after.strip_prefix("h{") {
                let (name, after) = named.split_once('}').ok_or("%h{NAME} lacks its closing brace")?;
                pieces.push(Piece::Header(name.to_owned()));
                rest = after;
            } else {
                let piece = after.chars().next().and_then(placeholder);
                pieces.push(piece.ok_or("after %, expected one of t p o k K v V h T d %")?);
                rest = &after[1..];
            }
        }
        pieces.push(Piece::Text(unescaped(rest)));
        Ok(Template(pieces))
    }
}

/// kcat has `s` for the value.
fn placeholder(letter: char) -> Option<Piece> {
    Some(match letter {
        '%' => Piece::Text(b"%".into()),
        't' => Piece::Topic,
        'p' => Piece::Partition,
        'o' => Piece::Offset,
        'k' => Piece::Key,
        'K' => Piece::KeySize,
        'v' | 's' => Piece::Value,
        'V' | 'S' => Piece::ValueSize,
        'h' => Piece::Headers,
        'T' => Piece::Milliseconds,
        'd' => Piece::Time,
        _ => return None,
    })
}

impl Template {
    pub(super) fn write(
        &self,
        out: &mut Vec<u8>,
        topic: &str,
        partition: i32,
        record: &Record,
        decoded: &Decoded,
    ) -> std::io::Result<()> {
        let key = decoded.key.as_ref().map(|it| it.json.as_bytes()).or(record.key.as_deref());
        let value = decoded.value.as_ref().map(|it| it.json.as_bytes()).or(record.value.as_deref());
        let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len() as i64);
        self.0.iter().try_for_each(|piece| match piece {
            Piece::Text(text) => out.write_all(text),
            Piece::Topic => out.write_all(topic.as_bytes()),
            Piece::Partition => write!(out, "{partition}"),
            Piece::Offset => write!(out, "{}", record.offset.0),
            Piece::Key => out.write_all(key.unwrap_or_default()),
            Piece::KeySize => write!(out, "{}", size(key)),
            Piece::Value => out.write_all(value.unwrap_or_default()),
            Piece::ValueSize => write!(out, "{}", size(value)),
            Piece::Headers => {
                let pairs =
                    record.headers.iter().map(|it| [&it.key[..], it.value.as_deref().unwrap_or_default()]);
                out.write_all(&pairs.map(|pair| pair.join(&b'=')).collect::<Vec<_>>().join(&b','))
            }
            Piece::Header(name) => {
                let last = record.headers.iter().rfind(|header| header.key == name.as_bytes());
                out.write_all(last.and_then(|header| header.value.as_deref()).unwrap_or_default())
            }
            Piece::Milliseconds => write!(out, "{}", record.timestamp),
            Piece::Time => out.write_all(in_utc(record.timestamp).as_bytes()),
        })
    }
}
