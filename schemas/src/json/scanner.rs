//! The grammar of JSON (RFC 8259). A caller reads the parts of a text in order, and builds its own kind of value.
//!
//! The methods are inlined, because brokers and deliveries call them for every value of every record.

use std::borrow::Cow;
use std::marker::PhantomData;
use std::ops::Range;

use super::{escape, plain_length};

/// What a caller accepts, and how it reports errors.
pub trait Dialect {
    /// Whether `// ...` and `/* ... */` count as white space.
    const HAS_COMMENTS: bool = false;
    /// Replaces half of a surrogate pair, which is otherwise an error.
    const LONE_SURROGATE: Option<char> = None;
    type Error;

    fn error(text: &str, offset: usize, expected: Expected) -> Self::Error;
}

/// What is missing at an offset. The first `valid_bytes` after that offset are correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    Value { valid_bytes: usize },
    Escape { valid_bytes: usize },
    SurrogatePair,
    Digit,
    Name,
    Colon,
    ArrayEnd,
    ObjectEnd,
    StringEnd,
    CommentEnd,
    TextEnd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

impl Kind {
    pub(crate) fn description(self) -> &'static str {
        ["null", "a boolean", "a number", "a string", "an array", "an object"][self as usize]
    }
}

pub struct Scanner<'a, D> {
    text: &'a str,
    /// Always at a character boundary.
    offset: usize,
    dialect: PhantomData<D>,
}

impl<'a, D: Dialect> Scanner<'a, D> {
    pub fn new(text: &'a str, offset: usize) -> Self {
        Scanner { text, offset, dialect: PhantomData }
    }

    pub fn offset(&self) -> usize {
        self.offset
    }

    /// The text from `start` to the current offset.
    #[inline(always)]
    pub fn text_from(&self, start: usize) -> &'a str {
        &self.text[start..self.offset]
    }

    /// Moves to the start of the next value. The caller then reads it with the method for its kind.
    #[inline(always)]
    pub fn next_kind(&mut self) -> Result<Kind, D::Error> {
        Ok(match self.skip_space()? {
            b'"' => Kind::String,
            b'-' | b'0'..=b'9' => Kind::Number,
            b'{' => Kind::Object,
            b'[' => Kind::Array,
            b't' | b'f' => Kind::Boolean,
            _ => Kind::Null,
        })
    }

    pub fn finish(&mut self) -> Result<(), D::Error> {
        self.skip_space()?;
        self.require(self.offset == self.text.len(), Expected::TextEnd)
    }

    /// Reads the bracket or comma before an item of an array. Returns false after the closing bracket.
    #[inline(always)]
    pub fn next_item(&mut self, is_first: bool) -> Result<bool, D::Error> {
        self.next_element(is_first, b']', Expected::ArrayEnd)
    }

    /// Like `next_item`, for an object. The caller then reads a string, the colon and a value.
    #[inline(always)]
    pub fn next_member(&mut self, is_first: bool) -> Result<bool, D::Error> {
        if !self.next_element(is_first, b'}', Expected::ObjectEnd)? {
            return Ok(false);
        }
        let has_name = self.byte() == b'"' || self.skip_space()? == b'"';
        self.require(has_name, Expected::Name).map(|()| true)
    }

    #[inline(always)]
    pub fn colon(&mut self) -> Result<(), D::Error> {
        let has_colon = self.skip_token(b':')?;
        self.require(has_colon, Expected::Colon)
    }

    #[inline(always)]
    pub fn null(&mut self) -> Result<(), D::Error> {
        self.word(b"null")
    }

    #[inline(always)]
    pub fn boolean(&mut self) -> Result<bool, D::Error> {
        if self.byte() == b't' {
            self.word(b"true").map(|()| true)
        } else {
            self.word(b"false").map(|()| false)
        }
    }

    /// Returns the value if an `i64` prints as the same text.
    #[inline(always)]
    pub fn number(&mut self) -> Result<Option<i64>, D::Error> {
        let is_negative = self.skip(b'-');
        let start = self.offset;
        let size = if self.skip(b'0') { 0 } else { self.digits()? };
        let whole_end = self.offset;
        if self.skip(b'.') {
            self.digits()?;
        }
        if matches!(self.byte(), b'e' | b'E') {
            self.offset += 1;
            self.offset += usize::from(matches!(self.byte(), b'+' | b'-'));
            self.digits()?;
        }
        if self.offset != whole_end || whole_end > start + 19 || is_negative && size == 0 {
            return Ok(None);
        }
        Ok(if is_negative { 0_i64.checked_sub_unsigned(size) } else { size.try_into().ok() })
    }

    #[inline(always)]
    pub fn string(&mut self) -> Result<Cow<'a, str>, D::Error> {
        if let Some(range) = self.plain_string() {
            return Ok(self.text[range].into());
        }
        let mut text = String::new();
        self.append_string(&mut text).map(|()| text.into())
    }

    /// Reads a string only if it is valid and has no escapes. Returns the range between its quotes.
    #[inline(always)]
    pub(crate) fn plain_string(&mut self) -> Option<Range<usize>> {
        let start = self.offset + 1;
        let end = start + plain_length(&self.text.as_bytes()[start..]);
        self.text.as_bytes().get(end).filter(|byte| **byte == b'"')?;
        self.offset = end + 1;
        Some(start..end)
    }

    #[inline(never)]
    pub(crate) fn append_string(&mut self, out: &mut String) -> Result<(), D::Error> {
        self.offset += 1;
        loop {
            let start = self.offset;
            self.offset += plain_length(self.rest());
            out.push_str(self.text_from(start));
            if self.skip(b'"') {
                return Ok(());
            }
            self.require(self.byte() == b'\\', Expected::StringEnd)?;
            let (character, length) = escape::read(self.rest())
                .map_err(|valid_bytes| self.error(Expected::Escape { valid_bytes }))?;
            out.push(character.or(D::LONE_SURROGATE).ok_or_else(|| self.error(Expected::SurrogatePair))?);
            self.offset += length;
        }
    }

    #[inline(always)]
    fn next_element(&mut self, is_first: bool, close: u8, end: Expected) -> Result<bool, D::Error> {
        if is_first {
            self.offset += 1;
        } else if self.skip_token(b',')? {
            return Ok(true);
        }
        if self.skip_token(close)? { Ok(false) } else { self.require(is_first, end).map(|()| true) }
    }

    #[inline(always)]
    fn word(&mut self, word: &[u8]) -> Result<(), D::Error> {
        if !self.rest().starts_with(word) {
            let valid_bytes = word.iter().zip(self.rest()).take_while(|(one, other)| one == other).count();
            return Err(self.error(Expected::Value { valid_bytes }));
        }
        self.offset += word.len();
        Ok(())
    }

    /// Returns the value of the digits, which is only right for up to 19.
    #[inline(always)]
    fn digits(&mut self) -> Result<u64, D::Error> {
        let (rest, mut count, mut sum) = (self.rest(), 0, 0_u64);
        while let Some(digit @ b'0'..=b'9') = rest.get(count) {
            sum = sum.wrapping_mul(10).wrapping_add((digit - b'0').into());
            count += 1;
        }
        self.offset += count;
        self.require(count > 0, Expected::Digit).map(|()| sum)
    }

    /// Returns the byte after the white space without consuming it.
    #[inline]
    fn skip_space(&mut self) -> Result<u8, D::Error> {
        loop {
            self.offset += match self.byte() {
                b'/' if D::HAS_COMMENTS && self.rest().starts_with(b"//") => {
                    self.rest().iter().take_while(|byte| !matches!(byte, b'\n' | b'\r')).count()
                }
                b'/' if D::HAS_COMMENTS && self.rest().starts_with(b"/*") => {
                    self.offset += 2;
                    2 + self.text[self.offset..].find("*/").ok_or_else(|| self.error(Expected::CommentEnd))?
                }
                byte if byte > b' ' || !matches!(byte, b' ' | b'\t' | b'\n' | b'\r') => return Ok(byte),
                _ => 1,
            };
        }
    }

    #[inline(always)]
    fn skip_token(&mut self, token: u8) -> Result<bool, D::Error> {
        Ok(self.skip(token) || self.skip_space()? == token && self.skip(token))
    }

    #[inline]
    fn skip(&mut self, byte: u8) -> bool {
        let is_next = self.byte() == byte;
        if is_next {
            self.offset += 1;
        }
        is_next
    }

    /// Zero at the end.
    #[inline]
    fn byte(&self) -> u8 {
        self.text.as_bytes().get(self.offset).copied().unwrap_or(0)
    }

    #[inline]
    fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.offset..]
    }

    #[inline]
    fn require(&self, is_valid: bool, expected: Expected) -> Result<(), D::Error> {
        if is_valid { Ok(()) } else { Err(self.error(expected)) }
    }

    #[cold]
    fn error(&self, expected: Expected) -> D::Error {
        D::error(self.text, self.offset, expected)
    }
}
