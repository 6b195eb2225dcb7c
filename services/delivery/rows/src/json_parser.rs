//! Parses JSON strictly. Strings without escapes and numbers borrow from the input.

use std::borrow::Cow;

use schemas::json::plain_length;

use crate::fault::Fault;
use crate::value::{DEPTH_MAX, VALUES_MAX};
use crate::{Row, RowError, Value};

/// Parses one JSON value, after an optional byte order mark. An object that repeats a name is an error, because
/// readers differ in which of the values they use.
pub fn parse_json(text: &[u8]) -> Result<Value<'_>, RowError> {
    let text = str::from_utf8(text)
        .map_err(|error| RowError(format!("invalid JSON at byte {}: expected UTF-8", error.valid_up_to())))?;
    let at = if text.starts_with('\u{feff}') { 3 } else { 0 };
    let mut parser = Parser { text, at, values_left: VALUES_MAX };
    let mut value = Value::Null;
    parser.value(0, &mut value)?;
    parser.peek();
    if parser.at < text.len() {
        return Err(parser.expected("the end of the text").into());
    }
    Ok(value)
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    values_left: usize,
}

impl<'a> Parser<'a> {
    #[cold]
    fn expected(&self, what: &str) -> Fault {
        Fault::new(format!("invalid JSON at byte {}: expected {what}", self.at))
    }

    /// Zero at the end.
    #[inline(always)]
    fn byte(&self) -> u8 {
        self.text.as_bytes().get(self.at).copied().unwrap_or(0)
    }

    /// Skips white space.
    #[inline(always)]
    fn peek(&mut self) -> u8 {
        loop {
            let byte = self.byte();
            if byte > b' ' || !matches!(byte, b' ' | b'\n' | b'\r' | b'\t') {
                return byte;
            }
            self.at += 1;
        }
    }

    #[inline(always)]
    fn take(&mut self, wanted: u8) -> bool {
        if self.byte() != wanted && self.peek() != wanted {
            return false;
        }
        self.at += 1;
        true
    }

    /// Replaces the null in `into`. Returning the value would copy it several times.
    #[inline(always)]
    fn value(&mut self, depth: usize, into: &mut Value<'a>) -> Result<(), Fault> {
        if self.values_left == 0 {
            return Err(too_many_values());
        }
        self.values_left -= 1;
        match self.peek() {
            b'"' => {
                self.at += 1;
                fill(into, Value::String(self.string()?));
            }
            b'-' | b'0'..=b'9' => self.number(into)?,
            b'{' | b'[' if depth == DEPTH_MAX => return Err(too_deep()),
            b'{' => fill(into, Value::Struct(self.object(depth + 1)?)),
            b'[' => fill(into, Value::List(self.array(depth + 1)?)),
            b't' => self.word(b"true").map(|()| fill(into, Value::Boolean(true)))?,
            b'f' => self.word(b"false").map(|()| fill(into, Value::Boolean(false)))?,
            _ => self.word(b"null")?,
        }
        Ok(())
    }

    #[inline(always)]
    fn word(&mut self, word: &[u8]) -> Result<(), Fault> {
        if !self.text.as_bytes()[self.at..].starts_with(word) {
            return Err(self.expected("a value"));
        }
        self.at += word.len();
        Ok(())
    }

    fn array(&mut self, depth: usize) -> Result<Vec<Value<'a>>, Fault> {
        self.at += 1;
        let mut items = Vec::new();
        while !self.take(b']') {
            if !items.is_empty() && !self.take(b',') {
                return Err(self.expected("a comma or ]"));
            }
            let index = items.len();
            items.push(Value::Null);
            self.value(depth, &mut items[index]).map_err(|fault| fault.in_item(index))?;
        }
        Ok(items)
    }

    fn object(&mut self, depth: usize) -> Result<Row<'a>, Fault> {
        /// Larger objects are sorted to find a repeated name.
        const SCANNED_MAX: usize = 32;
        self.at += 1;
        let mut row: Row = if depth == 1 { Vec::with_capacity(16) } else { Vec::new() };
        // One bit for each name. Only a name whose bit is set can be a repetition.
        let mut seen = 0_u64;
        while !self.take(b'}') {
            if !row.is_empty() && !self.take(b',') {
                return Err(self.expected("a comma or }"));
            }
            if !self.take(b'"') {
                return Err(self.expected("a name in quotes"));
            }
            let name = self.string()?;
            if !self.take(b':') {
                return Err(self.expected("a colon"));
            }
            let bit = 1 << ((name.len() * 7 + usize::from(name.bytes().next_back().unwrap_or(0))) % 64);
            if seen & bit != 0 && row.len() < SCANNED_MAX && row.iter().any(|(known, _)| *known == name) {
                return Err(repeated(&name));
            }
            seen |= bit;
            // Unlike `push`, this builds the field in its place.
            row.resize_with(row.len() + 1, || (Cow::Borrowed(""), Value::Null));
            let field = row.last_mut().expect("it was just added");
            field.0 = name;
            self.value(depth, &mut field.1).map_err(|fault| fault.in_field(&field.0))?;
        }
        if row.len() > SCANNED_MAX {
            check_unique(row.iter().map(|(name, _)| &**name))?;
        }
        Ok(row)
    }

    /// Returns the value of the digits, which is only right for up to 19.
    #[inline(always)]
    fn digits(&mut self) -> Result<u64, Fault> {
        let (rest, mut count, mut sum) = (&self.text.as_bytes()[self.at..], 0, 0_u64);
        while let Some(digit @ b'0'..=b'9') = rest.get(count) {
            sum = sum.wrapping_mul(10).wrapping_add((digit - b'0').into());
            count += 1;
        }
        self.at += count;
        if count == 0 { Err(self.expected("a digit")) } else { Ok(sum) }
    }

    #[inline(always)]
    fn number(&mut self, into: &mut Value<'a>) -> Result<(), Fault> {
        let (start, is_negative) = (self.at, self.byte() == b'-');
        self.at += usize::from(is_negative);
        let first = self.at;
        let size = if self.byte() == b'0' {
            self.at += 1;
            0
        } else {
            self.digits()?
        };
        let whole_end = self.at;
        if self.byte() == b'.' {
            self.at += 1;
            self.digits()?;
        }
        if matches!(self.byte(), b'e' | b'E') {
            self.at += 1;
            self.at += usize::from(matches!(self.byte(), b'+' | b'-'));
            self.digits()?;
        }
        if self.at == whole_end
            && whole_end - first <= 19
            && !(is_negative && size == 0)
            && let Ok(value) = i64::try_from(if is_negative { -i128::from(size) } else { size.into() })
        {
            fill(into, Value::Long(value));
        } else {
            fill(into, Value::Number(self.text[start..self.at].into()));
        }
        Ok(())
    }

    /// Starts behind the opening quote.
    #[inline(always)]
    fn string(&mut self) -> Result<Cow<'a, str>, Fault> {
        let start = self.plain_text();
        if self.byte() != b'"' {
            return self.escaped_string(start).map(Cow::Owned);
        }
        self.at += 1;
        Ok(start.into())
    }

    #[inline(always)]
    fn plain_text(&mut self) -> &'a str {
        let start = self.at;
        self.at += plain_length(&self.text.as_bytes()[start..]);
        &self.text[start..self.at]
    }

    #[inline(never)]
    fn escaped_string(&mut self, start: &str) -> Result<String, Fault> {
        let mut text = start.to_owned();
        while self.byte() == b'\\' {
            self.at += 1;
            text.push(match self.byte() {
                byte @ (b'"' | b'\\' | b'/') => byte.into(),
                b'b' => '\u{8}',
                b'f' => '\u{c}',
                b'n' => '\n',
                b'r' => '\r',
                b't' => '\t',
                b'u' => self.code_point().ok_or_else(|| self.expected("the code of a Unicode character"))?,
                _ => return Err(self.expected("an escape sequence")),
            });
            self.at += 1;
            text.push_str(self.plain_text());
        }
        if self.byte() != b'"' {
            return Err(self.expected("a closing quote"));
        }
        self.at += 1;
        Ok(text)
    }

    /// Starts at the `u` and stops at the last digit. Half of a surrogate pair has no UTF-8 form.
    fn code_point(&mut self) -> Option<char> {
        let first = self.code_unit()?;
        if !(0xd800..0xdc00).contains(&first) {
            return char::from_u32(first);
        }
        self.text[self.at + 1..].strip_prefix("\\u")?;
        self.at += 2;
        let second = self.code_unit().filter(|unit| (0xdc00..0xe000).contains(unit))?;
        char::from_u32(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00))
    }

    fn code_unit(&mut self) -> Option<u32> {
        let digits = self.text.get(self.at + 1..self.at + 5)?;
        let unit = digits.chars().try_fold(0, |sum, digit| Some(sum * 16 + digit.to_digit(16)?))?;
        self.at += 4;
        Some(unit)
    }
}

/// A null owns nothing, so it needs no call of its destructor.
#[inline(always)]
fn fill<'a>(null: &mut Value<'a>, value: Value<'a>) {
    std::mem::forget(std::mem::replace(null, value));
}

pub(crate) fn check_unique<'n>(names: impl Iterator<Item = &'n str>) -> Result<(), Fault> {
    let mut names: Vec<&str> = names.collect();
    names.sort_unstable();
    names.windows(2).find(|pair| pair[0] == pair[1]).map_or(Ok(()), |pair| Err(repeated(pair[0])))
}

fn repeated(name: &str) -> Fault {
    Fault::new("the name occurs twice").in_field(name)
}

#[cold]
pub(crate) fn too_deep() -> Fault {
    Fault::new(format!("the value has more than {DEPTH_MAX} levels"))
}

#[cold]
pub(crate) fn too_many_values() -> Fault {
    Fault::new(format!("the record has more than {VALUES_MAX} values"))
}
