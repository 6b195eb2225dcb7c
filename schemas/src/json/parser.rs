//! Builds a `Value` from JSON text.

use std::collections::BTreeMap;

use super::{Dialect, Expected, Kind, Scanner, Value};
use crate::limits::JSON_DEPTH_MAX;

/// Lines and columns start at 1. Columns count characters.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason} at line {line}, column {column}")]
pub struct SyntaxError {
    pub reason: String,
    pub line: usize,
    pub column: usize,
}

impl SyntaxError {
    /// An error at a byte offset of `text`.
    pub fn at(text: &str, offset: usize, reason: impl Into<String>) -> SyntaxError {
        let before = &text[..text.floor_char_boundary(offset)];
        let line = before.bytes().filter(|byte| *byte == b'\n').count() + 1;
        let column = before.chars().rev().take_while(|character| *character != '\n').count() + 1;
        SyntaxError { reason: reason.into(), line, column }
    }

    pub(crate) fn expected(text: &str, offset: usize, expected: Expected) -> SyntaxError {
        let reason = match expected {
            Expected::Value { .. } => "expected a value",
            Expected::Escape { .. } | Expected::SurrogatePair => "invalid escape",
            Expected::Digit => "expected a digit",
            Expected::Name => "expected a key in double quotes",
            Expected::Colon => "expected ':'",
            Expected::ArrayEnd => "expected ',' or ']'",
            Expected::ObjectEnd => "expected ',' or '}'",
            Expected::StringEnd if offset == text.len() => "unclosed string",
            Expected::StringEnd => "unescaped control character in a string",
            Expected::CommentEnd => "unclosed comment",
            Expected::TextEnd => "unexpected text after the value",
        };
        SyntaxError::at(text, offset, reason)
    }
}

/// Whether `// ...` and `/* ... */` count as white space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comments {
    Allowed,
    Rejected,
}

/// Parses one value. Skips a leading byte order mark, and rejects nesting beyond `JSON_DEPTH_MAX`.
pub fn parse(text: &str, comments: Comments) -> Result<Value, SyntaxError> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    match comments {
        Comments::Allowed => Parser::<true>(Scanner::new(text, 0)).document(),
        Comments::Rejected => Parser::<false>(Scanner::new(text, 0)).document(),
    }
}

struct Text<const HAS_COMMENTS: bool>;

impl<const HAS_COMMENTS: bool> Dialect for Text<HAS_COMMENTS> {
    const HAS_COMMENTS: bool = HAS_COMMENTS;
    type Error = SyntaxError;

    fn error(text: &str, offset: usize, expected: Expected) -> SyntaxError {
        SyntaxError::expected(text, offset, expected)
    }
}

struct Parser<'a, const HAS_COMMENTS: bool>(Scanner<'a, Text<HAS_COMMENTS>>);

/// Scalars have their own methods, which keeps the stack frames of the recursion small.
impl<const HAS_COMMENTS: bool> Parser<'_, HAS_COMMENTS> {
    fn document(mut self) -> Result<Value, SyntaxError> {
        let value = self.value(0)?;
        self.0.finish().map(|()| value)
    }

    fn value(&mut self, depth: usize) -> Result<Value, SyntaxError> {
        match self.0.next_kind()? {
            Kind::Array | Kind::Object if depth == JSON_DEPTH_MAX => {
                let reason = format!("more than {JSON_DEPTH_MAX} levels of nesting");
                Err(SyntaxError::at(self.0.text_from(0), self.0.offset(), reason))
            }
            Kind::Array => self.array(depth + 1),
            Kind::Object => self.object(depth + 1),
            kind => self.scalar(kind),
        }
    }

    fn scalar(&mut self, kind: Kind) -> Result<Value, SyntaxError> {
        let start = self.0.offset();
        match kind {
            Kind::Boolean => self.0.boolean().map(Value::Bool),
            Kind::Number => self.0.number().map(|_| Value::Number(self.0.text_from(start).to_owned())),
            Kind::String => self.0.string().map(|text| Value::String(text.into_owned())),
            _ => self.0.null().map(|()| Value::Null),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Value, SyntaxError> {
        let mut items = Vec::new();
        while self.0.next_item(items.is_empty())? {
            items.push(self.value(depth)?);
        }
        items.shrink_to_fit();
        Ok(Value::Array(items))
    }

    fn object(&mut self, depth: usize) -> Result<Value, SyntaxError> {
        let mut members = Vec::new();
        while self.0.next_member(members.is_empty())? {
            members.push((self.key()?, self.value(depth)?));
        }
        Ok(Value::Object(without_repeated_keys(members)))
    }

    fn key(&mut self) -> Result<String, SyntaxError> {
        let key = self.0.string()?;
        self.0.colon().map(|()| key.into_owned())
    }
}

fn without_repeated_keys(mut members: Vec<(String, Value)>) -> Vec<(String, Value)> {
    let mut first_positions = BTreeMap::new();
    let firsts: Vec<usize> = members
        .iter()
        .enumerate()
        .map(|(at, (key, _))| *first_positions.entry(key.as_str()).or_insert(at))
        .collect();
    for (at, first) in firsts.iter().enumerate() {
        members.swap(at, *first);
    }
    let mut is_first = firsts.iter().enumerate().map(|(at, first)| at == *first);
    members.retain(|_| is_first.next() == Some(true));
    members.shrink_to_fit();
    members
}
