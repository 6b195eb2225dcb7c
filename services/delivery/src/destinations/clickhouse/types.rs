//! The names and types of ClickHouse, and values in its format `RowBinary`.

use jiff::civil::Time;
use rows::Type;

use crate::destinations::tables::cell::{Cell, EPOCH, Kind};
use crate::destinations::tables::{Dialect, NameError};

/// The columns of a table for upserts: `Plan::version`, and 1 for a delete.
pub(super) const VERSION: &str = "_version";
pub(super) const DELETED: &str = "_deleted";

/// The name of a type comes from the server, and is read recursively.
const NESTING_MAX: usize = 100;

pub(super) struct Types;

/// A name in backticks, or a string in single quotes.
pub(super) fn quoted(text: &str, quote: char) -> String {
    format!("{quote}{}{quote}", text.replace('\\', "\\\\").replace(quote, &format!("\\{quote}")))
}

impl Dialect for Types {
    fn check_name(&self, name: &str) -> Result<(), NameError> {
        let is_reserved = name.starts_with("_block_")
            || name.starts_with("_part")
            || ["_row_exists", VERSION, DELETED].contains(&name);
        // The name of a column's file has up to three times as many bytes. A dot selects a part of another column.
        let is_valid = (1..=64).contains(&name.len()) && !name.contains(['\0', '.']) && !is_reserved;
        is_valid.then_some(()).ok_or(NameError::ClickHouse)
    }

    fn new_type(&self, kind: Option<&Type>, is_key: bool) -> String {
        let name = match kind {
            None | Some(Type::Float | Type::Double) => "Float64",
            Some(Type::Boolean) => "Bool",
            Some(Type::Int | Type::Long) => "Int64",
            Some(Type::Decimal { scale, .. }) => &format!("Decimal(38, {})", 38.min(*scale)),
            Some(Type::Date) => "Date32",
            Some(Type::Timestamp { .. }) => "DateTime64(6, 'UTC')",
            Some(Type::Uuid) => "UUID",
            Some(_) => "String",
        };
        if is_key { name.to_owned() } else { format!("Nullable({name})") }
    }

    fn kind(&self, sql_type: &str) -> Kind {
        if sql_type.matches('(').count() > NESTING_MAX && !sql_type.starts_with("Enum") {
            return Kind::Unwritable;
        }
        let (head, rest) = sql_type.split_once('(').unwrap_or((sql_type, ")"));
        let inner = rest.strip_suffix(')').unwrap_or_default();
        let numbers: Vec<u8> = inner.split(',').filter_map(|it| it.trim().parse().ok()).collect();
        let wrap = |wrapper: fn(Box<Kind>) -> Kind| match self.kind(inner) {
            Kind::Unwritable => Kind::Unwritable,
            kind => wrapper(Box::new(kind)),
        };
        match (head, &numbers[..]) {
            ("Nullable", _) => wrap(Kind::Nullable),
            ("Array", _) => wrap(Kind::Array),
            ("LowCardinality", _) => self.kind(inner),
            ("Map", _) => match inner.split_once(", ").map(|(key, value)| [self.kind(key), self.kind(value)])
            {
                Some(kinds) if !kinds.contains(&Kind::Unwritable) => Kind::Map(Box::new(kinds)),
                _ => Kind::Unwritable,
            },
            ("Enum8", _) => Kind::Enum { bytes: 1, values: enum_values(inner) },
            ("Enum16", _) => Kind::Enum { bytes: 2, values: enum_values(inner) },
            ("IPv4" | "IPv6", _) => Kind::Address { is_v6: head == "IPv6" },
            ("Bool", _) => Kind::Boolean,
            ("Float32", _) => Kind::Float,
            ("Float64", _) => Kind::Double,
            ("Decimal", &[precision @ ..=38, scale]) => Kind::Decimal(Some((precision.into(), scale.into()))),
            ("String", _) => Kind::Bytes { length: None },
            ("FixedString", &[length]) => Kind::Bytes { length: Some(length.into()) },
            ("UUID", _) => Kind::Uuid,
            ("Date", _) => Kind::Date { years: 1970..=2148, bytes: 2 },
            ("Date32", _) => Kind::Date { years: 1900..=2299, bytes: 4 },
            ("DateTime", _) => Kind::Timestamp { years: 1970..=2105, digits: 0, bytes: 4 },
            ("DateTime64", &[digits @ ..=9]) => {
                Kind::Timestamp { years: 1900..=2261, digits: digits.into(), bytes: 8 }
            }
            _ => match head
                .trim_start_matches('U')
                .strip_prefix("Int")
                .and_then(|bits| bits.parse::<usize>().ok())
            {
                Some(bits @ 8..=128) => Kind::Integer { bytes: bits / 8, is_signed: !head.starts_with('U') },
                _ => Kind::Unwritable,
            },
        }
    }

    fn keeps_values(&self) -> bool {
        false
    }

    fn wider_types(&self, sql_type: &str, is_new: bool) -> &'static [&'static str] {
        if is_new && sql_type == "Nullable(Int64)" { &["Nullable(Float64)"] } else { &[] }
    }
}

/// Reads `'a' = 1, 'b' = 2`. It leaves out names with control characters, which have other escapes.
fn enum_values(list: &str) -> Vec<(String, i16)> {
    let (mut chars, mut values) = (list.chars(), Vec::new());
    while chars.any(|c| c == '\'') {
        let (mut name, mut is_plain) = (String::new(), true);
        while let Some(c) = chars.next().filter(|c| *c != '\'') {
            let escaped = if c == '\\' { chars.next() } else { None };
            is_plain &= escaped.is_none_or(|c| c == '\\' || c == '\'');
            name.push(escaped.unwrap_or(c));
        }
        let number: String = chars.by_ref().take_while(|c| *c != ',').collect();
        let number = number.trim_matches([' ', '=']).parse().ok().filter(|_| is_plain);
        values.extend(number.map(|number| (name, number)));
    }
    values
}

fn write_length(mut length: usize, out: &mut Vec<u8>) {
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
}

/// `kind` has made the cell.
pub(super) fn write(kind: &Kind, cell: &Cell<'_>, out: &mut Vec<u8>) {
    let mut integer = |number: i128, bytes: usize| out.extend(&number.to_le_bytes()[..bytes]);
    match (kind, cell) {
        (_, Cell::Null) => out.push(1),
        (Kind::Nullable(kind), _) => {
            out.push(0);
            write(kind, cell, out);
        }
        (_, Cell::Boolean(flag)) => out.push((*flag).into()),
        (_, Cell::Float(number)) => out.extend(number.to_le_bytes()),
        (_, Cell::Double(number)) => out.extend(number.to_le_bytes()),
        (_, Cell::Uuid(number)) => out.extend(number.rotate_left(64).to_le_bytes()),
        (Kind::Integer { bytes, .. } | Kind::Enum { bytes, .. }, Cell::Integer(number)) => {
            integer(*number, *bytes)
        }
        (Kind::Decimal(Some((precision, scale))), Cell::Decimal(digits, _)) => {
            let bytes = 4 << (usize::from(*precision > 9) + usize::from(*precision > 18));
            integer(digits.unscaled(*scale).expect("the number fits 38 digits"), bytes);
        }
        (Kind::Date { bytes, .. }, Cell::Date(date)) => {
            integer(
                (date.to_datetime(Time::midnight()).duration_since(EPOCH).as_hours() / 24).into(),
                *bytes,
            );
        }
        (Kind::Timestamp { digits, bytes, .. }, Cell::Timestamp(time)) => {
            integer(time.duration_since(EPOCH).as_nanos() / 10_i128.pow(9 - digits), *bytes);
        }
        (Kind::Bytes { length }, Cell::Bytes(bytes)) => {
            if length.is_none() {
                write_length(bytes.len(), out);
            }
            out.extend(&**bytes);
        }
        (Kind::Array(kind), Cell::Array(items)) => {
            write_length(items.len(), out);
            items.iter().for_each(|item| write(kind, item, out));
        }
        (Kind::Address { .. }, Cell::Bytes(bytes)) => out.extend(&**bytes),
        (Kind::Map(kinds), Cell::Map(entries)) => {
            write_length(entries.len(), out);
            for (kind, cell) in entries.iter().flat_map(|entry| kinds.iter().zip(entry)) {
                write(kind, cell, out);
            }
        }
        _ => unreachable!("no type of ClickHouse makes this cell"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_of_extreme_depth_is_unwritable() {
        let nested = |depth| Types.kind(&format!("{}Bool{}", "Array(".repeat(depth), ")".repeat(depth)));
        assert_eq!([nested(1), nested(100_000)], [Kind::Array(Box::new(Kind::Boolean)), Kind::Unwritable]);
    }
}
