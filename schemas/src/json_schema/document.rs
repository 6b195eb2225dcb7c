//! Parses a payload into a flat list of tokens that point into its text.
//!
//! `json::Value` allocates for every string and number, which is too slow for the broker's check.

use std::fmt::Write;

use crate::decimal::Number;
use crate::json::{Dialect, Expected, Kind, Scanner, SyntaxError};
use crate::limits::PAYLOAD_DEPTH_MAX;
use crate::{PayloadError, PayloadProblem};

/// The number of values and names in a payload. Each takes 12 bytes.
pub(super) const TOKENS_MAX: usize = 4 << 20;
const DISPLAY_DEPTH_MAX: usize = 128;
/// Up to this size, comparing all pairs of names is faster than sorting them.
const SMALL_OBJECT_MEMBERS: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Rejects repeated names, because consumers differ in which of the values they use.
    Check,
    Display,
}

/// A scalar holds the range of its text. A container holds its length and the index after its last token.
#[derive(Clone, Copy)]
struct Token {
    kind: Kind,
    /// The range is in `Document::unescaped`.
    has_escapes: bool,
    start_or_length: u32,
    end: u32,
}

pub(super) struct Document<'a> {
    text: &'a str,
    tokens: Vec<Token>,
    unescaped: String,
}

impl<'a> Document<'a> {
    /// Skips a byte order mark, as RFC 8259 allows.
    pub(super) fn parse(payload: &'a [u8], purpose: Purpose) -> Result<Document<'a>, PayloadError> {
        let text = str::from_utf8(payload).map_err(|error| match error.error_len() {
            None => PayloadProblem::Truncated.into(),
            Some(_) => PayloadError::mismatch("the data is not UTF-8"),
        })?;
        if u32::try_from(text.len()).is_err() {
            return Err(PayloadProblem::TooLarge.into());
        }
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let tokens = Vec::with_capacity((text.len() / 6 + 4).min(1024));
        let document = Document { text, tokens, unescaped: String::new() };
        let mut parser = Parser { document, scanner: Scanner::new(text, 0), purpose };
        parser.value(if purpose == Purpose::Check { PAYLOAD_DEPTH_MAX } else { DISPLAY_DEPTH_MAX })?;
        parser.scanner.finish()?;
        Ok(parser.document)
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.text.len()
    }

    pub(super) fn root(&self) -> Item<'_> {
        self.item(0)
    }

    fn item(&self, index: usize) -> Item<'_> {
        Item { document: self, index }
    }

    /// The text without white space between tokens. Numbers and escapes stay as they are.
    pub(super) fn compact(&self) -> String {
        let (mut text, mut in_string, mut is_escaped) = (self.text.to_owned(), false, false);
        text.retain(|character| {
            in_string ^= character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            in_string || !character.is_ascii_whitespace()
        });
        text
    }
}

/// A value or a name in a document.
#[derive(Clone, Copy)]
pub(super) struct Item<'a> {
    document: &'a Document<'a>,
    index: usize,
}

impl<'a> Item<'a> {
    fn token(self) -> Token {
        self.document.tokens[self.index]
    }

    pub(super) fn kind(self) -> Kind {
        self.token().kind
    }

    /// The text of a scalar. Strings have no quotes or escapes.
    #[inline(always)]
    pub(super) fn text(self) -> &'a str {
        let token = self.token();
        let source = if token.has_escapes { &self.document.unescaped } else { self.document.text };
        &source[token.start_or_length as usize..token.end as usize]
    }

    /// The number of items or members of a container.
    pub(super) fn length(self) -> usize {
        self.token().start_or_length as usize
    }

    fn following(self) -> usize {
        let token = self.token();
        if matches!(token.kind, Kind::Array | Kind::Object) { token.end as usize } else { self.index + 1 }
    }

    pub(super) fn items(self) -> impl Iterator<Item = Item<'a>> {
        let mut next = self.index + 1;
        (0..self.length()).map(move |_| {
            let item = self.document.item(next);
            next = item.following();
            item
        })
    }

    /// The names and values of an object.
    pub(super) fn members(self) -> impl Iterator<Item = (Item<'a>, Item<'a>)> {
        let mut next = self.index + 1;
        (0..self.length()).map(move |_| {
            let (name, value) = (self.document.item(next), self.document.item(next + 1));
            next = value.following();
            (name, value)
        })
    }

    /// The size of all scalars and names in the value, plus four bytes for each token.
    pub(super) fn text_bytes(self) -> usize {
        let size = |token: &Token| match token.kind {
            Kind::Array | Kind::Object => 4,
            _ => 4 + (token.end - token.start_or_length) as usize,
        };
        self.document.tokens[self.index..self.following()].iter().map(size).sum()
    }

    /// Two values have the same key exactly if JSON Schema calls them equal.
    pub(super) fn equality_key(self) -> String {
        let mut key = String::new();
        self.write_key(&mut key).expect("writing to a string succeeds");
        key
    }

    fn write_key(self, key: &mut String) -> std::fmt::Result {
        match self.kind() {
            Kind::Null | Kind::Boolean => key.write_str(self.text()),
            Kind::Number => write!(key, "{},", Number::new(self.text())),
            Kind::String => write!(key, "\"{}:{}", self.text().len(), self.text()),
            Kind::Array => {
                key.push('[');
                self.items().try_for_each(|item| item.write_key(key))?;
                key.write_char(']')
            }
            Kind::Object => {
                let mut members: Vec<_> = self.members().collect();
                members.sort_by_key(|(name, _)| name.text());
                key.push('{');
                for (name, value) in members {
                    name.write_key(key)?;
                    value.write_key(key)?;
                }
                key.write_char('}')
            }
        }
    }

    fn repeated_name(self) -> Option<&'a str> {
        let names = self.members().map(|(name, _)| name.text());
        if self.length() > SMALL_OBJECT_MEMBERS {
            let mut names: Vec<_> = names.collect();
            names.sort_unstable_by_key(|name| (name.len(), *name));
            return names.windows(2).find(|pair| pair[0] == pair[1]).map(|pair| pair[0]);
        }
        let mut seen = [""; SMALL_OBJECT_MEMBERS];
        // One bit for each hash, so that most names need no comparison.
        let mut hashes = 0_u64;
        for (index, name) in names.enumerate() {
            let byte = |byte: Option<&u8>| byte.map_or(0, |byte| usize::from(*byte));
            let bit = 1
                << ((name.len() + 5 * byte(name.as_bytes().first()) + 11 * byte(name.as_bytes().last()))
                    % 64);
            if hashes & bit != 0 && seen[..index].contains(&name) {
                return Some(name);
            }
            hashes |= bit;
            seen[index] = name;
        }
        None
    }
}

struct Payload;

impl Dialect for Payload {
    /// Half of a surrogate pair is valid JSON, and JavaScript writes it.
    const LONE_SURROGATE: Option<char> = Some(char::REPLACEMENT_CHARACTER);
    type Error = PayloadError;

    fn error(text: &str, mut offset: usize, expected: Expected) -> PayloadError {
        if let Expected::Value { valid_bytes } | Expected::Escape { valid_bytes } = expected {
            offset += valid_bytes;
        }
        match expected {
            Expected::TextEnd => PayloadProblem::Trailing.into(),
            _ if offset == text.len() => PayloadProblem::Truncated.into(),
            _ => SyntaxError::expected(text, offset, expected).into(),
        }
    }
}

struct Parser<'a> {
    document: Document<'a>,
    scanner: Scanner<'a, Payload>,
    purpose: Purpose,
}

impl Parser<'_> {
    #[inline(always)]
    fn push(&mut self, kind: Kind, has_escapes: bool, start: usize, end: usize) {
        self.document.tokens.push(Token {
            kind,
            has_escapes,
            start_or_length: start as u32,
            end: end as u32,
        });
    }

    fn value(&mut self, levels_left: usize) -> Result<(), PayloadError> {
        if self.document.tokens.len() >= TOKENS_MAX {
            return Err(PayloadProblem::TooLarge.into());
        }
        let kind = self.scanner.next_kind()?;
        let start = self.scanner.offset();
        match kind {
            Kind::Null => self.scanner.null()?,
            Kind::Boolean => _ = self.scanner.boolean()?,
            Kind::Number => _ = self.scanner.number()?,
            Kind::String => return self.string(),
            Kind::Array | Kind::Object if levels_left == 0 => return Err(PayloadProblem::TooDeep.into()),
            Kind::Array | Kind::Object => return self.container(kind, levels_left - 1),
        }
        self.push(kind, false, start, self.scanner.offset());
        Ok(())
    }

    fn container(&mut self, kind: Kind, levels_left: usize) -> Result<(), PayloadError> {
        let (index, mut length) = (self.document.tokens.len(), 0);
        self.push(kind, false, 0, 0);
        while kind == Kind::Array && self.scanner.next_item(length == 0)? {
            self.value(levels_left).map_err(|error| error.in_item(length))?;
            length += 1;
        }
        while kind == Kind::Object && self.scanner.next_member(length == 0)? {
            let name = self.document.tokens.len();
            self.string()?;
            self.scanner.colon()?;
            self.value(levels_left).map_err(|error| error.in_field(self.document.item(name).text()))?;
            length += 1;
        }
        let end = self.document.tokens.len() as u32;
        self.document.tokens[index] = Token { kind, has_escapes: false, start_or_length: length as u32, end };
        if kind == Kind::Object
            && self.purpose == Purpose::Check
            && let Some(name) = self.document.item(index).repeated_name()
        {
            return Err(PayloadError::mismatch("the property occurs more than once").in_field(name));
        }
        Ok(())
    }

    #[inline(always)]
    fn string(&mut self) -> Result<(), PayloadError> {
        if let Some(range) = self.scanner.plain_string() {
            self.push(Kind::String, false, range.start, range.end);
        } else {
            let start = self.document.unescaped.len();
            self.scanner.append_string(&mut self.document.unescaped)?;
            self.push(Kind::String, true, start, self.document.unescaped.len());
        }
        Ok(())
    }
}
