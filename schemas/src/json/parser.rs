//! Parses JSON text (RFC 8259) into a `Value`.

use std::collections::BTreeMap;

use super::Value;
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
}

/// Whether `// ...` and `/* ... */` count as white space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comments {
    Allowed,
    Rejected,
}

/// Parses one value. Skips a leading byte order mark, and rejects nesting beyond `JSON_DEPTH_MAX`.
pub fn parse(text: &str, comments: Comments) -> Result<Value, SyntaxError> {
    let mut parser = Parser { text: text.strip_prefix('\u{feff}').unwrap_or(text), offset: 0, comments };
    let value = parser.value(0)?;
    match parser.next_token()? {
        None => Ok(value),
        Some(_) => Err(parser.error("unexpected text after the value")),
    }
}

struct Parser<'a> {
    text: &'a str,
    /// Always at a character boundary.
    offset: usize,
    comments: Comments,
}

impl<'a> Parser<'a> {
    fn error(&self, reason: &str) -> SyntaxError {
        SyntaxError::at(self.text, self.offset, reason)
    }

    fn rest(&self) -> &'a str {
        &self.text[self.offset..]
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.offset).copied()
    }

    fn skip(&mut self, word: &str) -> bool {
        let is_next = self.rest().starts_with(word);
        self.offset += if is_next { word.len() } else { 0 };
        is_next
    }

    /// Skips white space and returns the next byte without consuming it.
    fn next_token(&mut self) -> Result<Option<u8>, SyntaxError> {
        loop {
            match self.peek() {
                Some(b' ' | b'\t' | b'\n' | b'\r') => self.offset += 1,
                Some(b'/') if self.comments == Comments::Allowed => {
                    if self.skip("//") {
                        self.offset += self.rest().find(['\n', '\r']).unwrap_or(self.rest().len());
                    } else if self.skip("/*") {
                        self.offset +=
                            2 + self.rest().find("*/").ok_or_else(|| self.error("unclosed comment"))?;
                    } else {
                        return Ok(Some(b'/'));
                    }
                }
                other => return Ok(other),
            }
        }
    }

    fn skip_token(&mut self, token: u8) -> Result<bool, SyntaxError> {
        let is_next = self.next_token()? == Some(token);
        self.offset += usize::from(is_next);
        Ok(is_next)
    }

    fn value(&mut self, depth: usize) -> Result<Value, SyntaxError> {
        match self.next_token()? {
            Some(b'{' | b'[') if depth == JSON_DEPTH_MAX => {
                Err(self.error(&format!("more than {JSON_DEPTH_MAX} levels of nesting")))
            }
            Some(b'{') => self.object(depth + 1),
            Some(b'[') => self.array(depth + 1),
            Some(b'"') => self.string().map(Value::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.skip("null") => Ok(Value::Null),
            _ if self.skip("true") => Ok(Value::Bool(true)),
            _ if self.skip("false") => Ok(Value::Bool(false)),
            _ => Err(self.error("expected a value")),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Value, SyntaxError> {
        self.offset += 1;
        let mut items = Vec::new();
        while !self.skip_token(b']')? {
            if !items.is_empty() && !self.skip_token(b',')? {
                return Err(self.error("expected ',' or ']'"));
            }
            items.push(self.value(depth)?);
        }
        items.shrink_to_fit();
        Ok(Value::Array(items))
    }

    fn object(&mut self, depth: usize) -> Result<Value, SyntaxError> {
        self.offset += 1;
        let mut members = Vec::new();
        while !self.skip_token(b'}')? {
            if !members.is_empty() && !self.skip_token(b',')? {
                return Err(self.error("expected ',' or '}'"));
            }
            members.push((self.key()?, self.value(depth)?));
        }
        Ok(Value::Object(without_repeated_keys(members)))
    }

    fn key(&mut self) -> Result<String, SyntaxError> {
        if self.next_token()? != Some(b'"') {
            return Err(self.error("expected a key in double quotes"));
        }
        let key = self.string()?;
        if self.skip_token(b':')? { Ok(key) } else { Err(self.error("expected ':'")) }
    }

    fn number(&mut self) -> Result<Value, SyntaxError> {
        let start = self.offset;
        self.skip("-");
        if !self.skip("0") {
            self.digits()?;
        }
        if self.skip(".") {
            self.digits()?;
        }
        if self.skip("e") || self.skip("E") {
            self.offset += usize::from(matches!(self.peek(), Some(b'+' | b'-')));
            self.digits()?;
        }
        Ok(Value::Number(self.text[start..self.offset].to_owned()))
    }

    fn digits(&mut self) -> Result<(), SyntaxError> {
        let count = self.rest().bytes().take_while(u8::is_ascii_digit).count();
        self.offset += count;
        if count == 0 { Err(self.error("expected a digit")) } else { Ok(()) }
    }

    fn string(&mut self) -> Result<String, SyntaxError> {
        self.offset += 1;
        let mut text = String::new();
        loop {
            let rest = self.rest();
            let plain =
                rest.bytes().take_while(|byte| *byte >= 0x20 && !matches!(byte, b'"' | b'\\')).count();
            text.push_str(&rest[..plain]);
            self.offset += plain;
            match self.peek() {
                Some(b'"') => {
                    self.offset += 1;
                    return Ok(text);
                }
                Some(b'\\') => text.push(self.escape()?),
                Some(_) => return Err(self.error("unescaped control character in a string")),
                None => return Err(self.error("unclosed string")),
            }
        }
    }

    fn escape(&mut self) -> Result<char, SyntaxError> {
        let Ok((Some(character), length)) = super::escape::read(self.rest().as_bytes()) else {
            return Err(self.error("invalid escape"));
        };
        self.offset += length;
        Ok(character)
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
