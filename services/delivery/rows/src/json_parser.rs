//! Builds a `Value` from JSON text. Strings without escapes and numbers borrow from the input.

use std::borrow::Cow;
use std::collections::BTreeMap;

use schemas::json::{Dialect, Expected, Kind, Scanner};

use crate::fault::Fault;
use crate::value::{DEPTH_MAX, VALUES_MAX};
use crate::{Row, RowError, Value};

/// Parses one JSON value, after an optional byte order mark. A repeated name has its first position and its last
/// value, as in Kafka Connect and jq.
pub fn parse_json(text: &[u8]) -> Result<Value<'_>, RowError> {
    let text = str::from_utf8(text)
        .map_err(|error| RowError(format!("invalid JSON at byte {}: expected UTF-8", error.valid_up_to())))?;
    let at = if text.starts_with('\u{feff}') { 3 } else { 0 };
    let mut parser = Parser { scanner: Scanner::new(text, at), values_left: VALUES_MAX };
    let mut value = Value::Null;
    parser.value(0, &mut value)?;
    parser.scanner.finish()?;
    Ok(value)
}

struct Record;

impl Dialect for Record {
    type Error = Fault;
    const LONE_SURROGATE: Option<char> = Some(char::REPLACEMENT_CHARACTER);

    fn error(_: &str, offset: usize, expected: Expected) -> Fault {
        const CODE: &str = "the code of a Unicode character";
        // In a `\u` escape, the error is at the `u` of an invalid code, or at the end of the last code that was read.
        let (skipped, what) = match expected {
            Expected::Escape { valid_bytes: 1 } => (1, "an escape sequence"),
            Expected::Escape { valid_bytes } => (if valid_bytes < 6 { 1 } else { 7 }, CODE),
            Expected::SurrogatePair => (0, CODE),
            Expected::Value { .. } | Expected::CommentEnd => (0, "a value"),
            Expected::Digit => (0, "a digit"),
            Expected::Name => (0, "a name in quotes"),
            Expected::Colon => (0, "a colon"),
            Expected::ArrayEnd => (0, "a comma or ]"),
            Expected::ObjectEnd => (0, "a comma or }"),
            Expected::StringEnd => (0, "a closing quote"),
            Expected::TextEnd => (0, "the end of the text"),
        };
        Fault::new(format!("invalid JSON at byte {}: expected {what}", offset + skipped))
    }
}

struct Parser<'a> {
    scanner: Scanner<'a, Record>,
    values_left: usize,
}

impl<'a> Parser<'a> {
    /// Replaces the null in `into`. Returning the value would copy it several times.
    #[inline(always)]
    fn value(&mut self, depth: usize, into: &mut Value<'a>) -> Result<(), Fault> {
        if self.values_left == 0 {
            return Err(too_many_values());
        }
        self.values_left -= 1;
        match self.scanner.next_kind()? {
            Kind::Null => self.scanner.null()?,
            Kind::Boolean => fill(into, Value::Boolean(self.scanner.boolean()?)),
            Kind::Number => {
                let start = self.scanner.offset();
                match self.scanner.number()? {
                    Some(value) => fill(into, Value::Long(value)),
                    None => fill(into, Value::Number(self.scanner.text_from(start).into())),
                }
            }
            Kind::String => fill(into, Value::String(self.scanner.string()?)),
            Kind::Array | Kind::Object if depth == DEPTH_MAX => return Err(too_deep()),
            Kind::Array => fill(into, Value::List(self.array(depth + 1)?)),
            Kind::Object => fill(into, Value::Struct(self.object(depth + 1)?)),
        }
        Ok(())
    }

    fn array(&mut self, depth: usize) -> Result<Vec<Value<'a>>, Fault> {
        let mut items = Vec::new();
        while self.scanner.next_item(items.is_empty())? {
            let index = items.len();
            items.push(Value::Null);
            self.value(depth, &mut items[index]).map_err(|fault| fault.in_item(index))?;
        }
        Ok(items)
    }

    fn object(&mut self, depth: usize) -> Result<Row<'a>, Fault> {
        /// Larger objects are sorted to find a repeated name.
        const SCANNED_MAX: usize = 32;
        let mut row: Row = if depth == 1 { Vec::with_capacity(16) } else { Vec::new() };
        // One bit for each name. Only a name whose bit is set can be a repetition.
        let mut seen = 0_u64;
        let mut has_repetition = false;
        while self.scanner.next_member(row.is_empty())? {
            let name = self.scanner.string()?;
            self.scanner.colon()?;
            let bit = 1 << ((name.len() * 7 + usize::from(name.bytes().next_back().unwrap_or(0))) % 64);
            has_repetition |=
                seen & bit != 0 && row.len() < SCANNED_MAX && row.iter().any(|(known, _)| *known == name);
            seen |= bit;
            // Unlike `push`, this builds the field in its place.
            row.resize_with(row.len() + 1, || (Cow::Borrowed(""), Value::Null));
            let field = row.last_mut().expect("it was just added");
            field.0 = name;
            self.value(depth, &mut field.1).map_err(|fault| fault.in_field(&field.0))?;
        }
        if has_repetition || row.len() > SCANNED_MAX && check_unique(row.iter().map(|it| &*it.0)).is_err() {
            return Ok(with_last_values(row));
        }
        Ok(row)
    }
}

#[cold]
fn with_last_values(row: Row<'_>) -> Row<'_> {
    let (mut unique, mut positions) = (Row::new(), BTreeMap::new());
    for (name, value) in row {
        let position = *positions.entry(name.clone()).or_insert(unique.len());
        match unique.get_mut(position) {
            Some(earlier) => earlier.1 = value,
            None => unique.push((name, value)),
        }
    }
    unique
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
