//! A compact form of a value that keeps its types. It exists only in memory, so it may change.

use std::borrow::Cow;

use crate::value::DEPTH_MAX;
use crate::{RowError, Value};

pub fn unpack(bytes: &[u8]) -> Result<Value<'_>, RowError> {
    let mut reader = Reader(bytes);
    reader
        .value(0)
        .filter(|_| reader.0.is_empty())
        .ok_or_else(|| RowError("a packed row is invalid".to_owned()))
}

fn pack_length(length: usize, out: &mut Vec<u8>) {
    out.push(length.try_into().unwrap_or(u8::MAX));
    if length >= u8::MAX.into() {
        out.extend(length.to_le_bytes());
    }
}

fn pack_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    pack_length(bytes.len(), out);
    out.extend_from_slice(bytes);
}

fn tagged(tag: u8, out: &mut Vec<u8>) -> &mut Vec<u8> {
    out.push(tag);
    out
}

pub fn pack(value: &Value<'_>, out: &mut Vec<u8>) {
    match value {
        Value::Null => out.push(b'-'),
        Value::Boolean(flag) => out.extend([b'?', u8::from(*flag)]),
        Value::Long(number) => tagged(b'l', out).extend(number.to_le_bytes()),
        Value::Float(number) => tagged(b'f', out).extend(number.to_le_bytes()),
        Value::Double(number) => tagged(b'd', out).extend(number.to_le_bytes()),
        Value::Number(text) => pack_bytes(text.as_bytes(), tagged(b'n', out)),
        Value::Decimal { unscaled, scale } => {
            out.extend([b'.', *scale]);
            out.extend(unscaled.to_le_bytes());
        }
        Value::Date { days } => tagged(b'D', out).extend(days.to_le_bytes()),
        Value::Time { micros } => tagged(b't', out).extend(micros.to_le_bytes()),
        Value::Timestamp { micros, has_zone } => {
            out.extend([b'T', u8::from(*has_zone)]);
            out.extend(micros.to_le_bytes());
        }
        Value::String(text) => pack_bytes(text.as_bytes(), tagged(b's', out)),
        Value::Uuid(bytes) => tagged(b'u', out).extend(bytes),
        Value::Bytes(bytes) => pack_bytes(bytes, tagged(b'b', out)),
        Value::List(items) => {
            pack_length(items.len(), tagged(b'[', out));
            items.iter().for_each(|item| pack(item, out));
        }
        Value::Map(entries) => {
            pack_length(entries.len(), tagged(b'<', out));
            entries.iter().flat_map(|(key, item)| [key, item]).for_each(|it| pack(it, out));
        }
        Value::Struct(row) => {
            pack_length(row.len(), tagged(b'{', out));
            for (name, value) in row {
                pack_bytes(name.as_bytes(), out);
                pack(value, out);
            }
        }
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    fn length(&mut self) -> Option<usize> {
        match self.byte()? {
            u8::MAX => self.array().map(usize::from_le_bytes),
            short => Some(short.into()),
        }
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.length()?;
        self.0.split_off(..length)
    }

    fn text(&mut self) -> Option<Cow<'a, str>> {
        str::from_utf8(self.bytes()?).ok().map(Cow::Borrowed)
    }

    fn items<T>(&mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.length()?).map(|_| read(self)).collect()
    }

    fn value(&mut self, depth: usize) -> Option<Value<'a>> {
        Some(match self.byte().filter(|_| depth <= DEPTH_MAX)? {
            b'-' => Value::Null,
            b'?' => Value::Boolean(self.byte()? != 0),
            b'l' => Value::Long(i64::from_le_bytes(self.array()?)),
            b'f' => Value::Float(f32::from_le_bytes(self.array()?)),
            b'd' => Value::Double(f64::from_le_bytes(self.array()?)),
            b'n' => Value::Number(self.text()?),
            b'.' => Value::Decimal { scale: self.byte()?, unscaled: i128::from_le_bytes(self.array()?) },
            b'D' => Value::Date { days: i32::from_le_bytes(self.array()?) },
            b't' => Value::Time { micros: i64::from_le_bytes(self.array()?) },
            b'T' => {
                Value::Timestamp { has_zone: self.byte()? != 0, micros: i64::from_le_bytes(self.array()?) }
            }
            b's' => Value::String(self.text()?),
            b'u' => Value::Uuid(self.array()?),
            b'b' => Value::Bytes(self.bytes()?.into()),
            b'[' => Value::List(self.items(|reader| reader.value(depth + 1))?),
            b'<' => {
                Value::Map(self.items(|reader| Some((reader.value(depth + 1)?, reader.value(depth + 1)?)))?)
            }
            b'{' => Value::Struct(self.items(|reader| Some((reader.text()?, reader.value(depth + 1)?)))?),
            _ => return None,
        })
    }
}
