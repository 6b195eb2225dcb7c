//! The names and types of PostgreSQL and Redshift, and values as their text.

use std::borrow::Cow;
use std::fmt::Write;

use rows::Type;

use crate::destinations::tables::cell::{Cell, Kind};
use crate::destinations::tables::{Dialect, NameError};

const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"];
const REDSHIFT_SYSTEM_COLUMNS: [&str; 3] = ["oid", "insertxid", "deletexid"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Product {
    Postgres,
    Redshift,
}

pub(super) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

impl Product {
    /// The server would shorten a long name silently.
    pub(super) fn check_identifier(self, name: &str) -> Result<(), NameError> {
        let bytes_max = if self == Product::Postgres { 63 } else { 127 };
        let is_valid = (1..=bytes_max).contains(&name.len()) && !name.contains('\0');
        is_valid.then_some(()).ok_or(NameError::Postgres { bytes_max })
    }

    fn scalar_kind(self, sql_type: &str) -> Kind {
        let (head, rest) = sql_type.split_once('(').unwrap_or((sql_type, ")"));
        let (numbers, tail) = rest.split_once(')').unwrap_or_default();
        let numbers: Vec<i64> = numbers.split(',').filter_map(|it| it.trim().parse().ok()).collect();
        let length = numbers.first().map_or(usize::MAX, |length| *length as usize);
        let digits = length.min(6) as u32;
        let is_redshift = self == Product::Redshift;
        match &*format!("{head}{tail}") {
            "boolean" => Kind::Boolean,
            "smallint" => Kind::Integer { bytes: 2, is_signed: true },
            "integer" => Kind::Integer { bytes: 4, is_signed: true },
            "bigint" => Kind::Integer { bytes: 8, is_signed: true },
            "numeric" => Kind::Decimal(numbers.first().map(|it| (*it, numbers.get(1).copied().unwrap_or(0)))),
            "money" => Kind::Decimal(Some((18, 2))),
            "real" => Kind::Float,
            "double precision" => Kind::Double,
            "text" | "character varying" | "character" | "bpchar" => {
                Kind::Text { chars_max: length, bytes_max: if is_redshift { length } else { usize::MAX } }
            }
            "name" => Kind::Text { chars_max: 63, bytes_max: 63 },
            "\"char\"" => Kind::Text { chars_max: 1, bytes_max: 1 },
            "bytea" | "varbyte" | "binary varying" => Kind::Bytes { length: None },
            "date" => Kind::Date { years: 1..=9999, bytes: 4 },
            "time without time zone" => Kind::Time { digits },
            "timestamp without time zone" | "timestamp with time zone" => {
                Kind::Timestamp { years: 1..=9999, digits, bytes: 8 }
            }
            "uuid" => Kind::Uuid,
            "json" | "jsonb" | "super" => Kind::Json,
            _ => Kind::Parsed,
        }
    }
}

impl Dialect for Product {
    fn column_name<'a>(&self, field: &'a str) -> Cow<'a, str> {
        match self {
            Product::Postgres => Cow::Borrowed(field),
            Product::Redshift => Cow::Owned(field.to_ascii_lowercase()),
        }
    }

    fn check_name(&self, name: &str) -> Result<(), NameError> {
        if SYSTEM_COLUMNS.contains(&name)
            || *self == Product::Redshift && REDSHIFT_SYSTEM_COLUMNS.contains(&name)
        {
            return Err(NameError::SystemColumn);
        }
        self.check_identifier(name)
    }

    fn new_type(&self, kind: Option<&Type>, _: bool) -> String {
        let choose = |postgres, redshift| if *self == Product::Postgres { postgres } else { redshift };
        let name = match kind {
            None => choose("numeric", "double precision"),
            Some(Type::Boolean) => "boolean",
            Some(Type::Int) => choose("integer", "bigint"),
            Some(Type::Long) => "bigint",
            Some(Type::Float) => choose("real", "double precision"),
            Some(Type::Double) => "double precision",
            Some(Type::Decimal { precision, scale }) => return format!("numeric({precision},{scale})"),
            Some(Type::Date) => "date",
            Some(Type::Time) => "time without time zone",
            Some(Type::Timestamp { has_zone: true }) => "timestamp with time zone",
            Some(Type::Timestamp { has_zone: false }) => "timestamp without time zone",
            Some(Type::String) => choose("text", "character varying(65535)"),
            Some(Type::Uuid) => choose("uuid", "character varying(36)"),
            Some(Type::Bytes) => choose("bytea", "varbyte(1024000)"),
            Some(Type::Json | Type::List(_) | Type::Map(_) | Type::Struct(_)) => {
                choose("jsonb", "character varying(65535)")
            }
        };
        name.to_owned()
    }

    fn kind(&self, sql_type: &str) -> Kind {
        Kind::Nullable(Box::new(match sql_type.strip_suffix("[]") {
            // The server's types have one pair of brackets for any number of dimensions.
            Some(element) if element.ends_with("[]") => Kind::Unwritable,
            Some(element) => Kind::Array(Box::new(self.kind(element))),
            None => self.scalar_kind(sql_type),
        }))
    }

    fn keeps_values(&self) -> bool {
        true
    }

    fn wider_types(&self, sql_type: &str, is_new: bool) -> &'static [&'static str] {
        match (self, sql_type) {
            (Product::Redshift, "bigint") if is_new => &["double precision"],
            (Product::Redshift, _) => &[],
            (_, "integer") => &["bigint", "numeric"],
            (_, "real") => &["double precision"],
            _ if sql_type == "bigint" || sql_type.starts_with("numeric(") => &["numeric"],
            _ => &[],
        }
    }
}

/// What the input function of the column's type reads. None for null.
pub(super) fn text(cell: Cell<'_>) -> Option<Cow<'_, str>> {
    Some(Cow::Owned(match cell {
        Cell::Null => return None,
        Cell::Map(_) => unreachable!("no type of PostgreSQL makes this cell"),
        Cell::Text(text) => return Some(text),
        Cell::Decimal(_, text) if !text.contains(['e', 'E']) => return Some(text),
        Cell::Decimal(digits, _) => digits.plain(),
        Cell::Boolean(flag) => flag.to_string(),
        Cell::Integer(number) => number.to_string(),
        Cell::Float(number) => format!("{number:?}").replace("inf", "Infinity"),
        Cell::Double(number) => format!("{number:?}").replace("inf", "Infinity"),
        Cell::Bytes(bytes) => bytes.iter().fold("\\x".to_owned(), |mut hex, byte| {
            write!(hex, "{byte:02x}").expect("a string accepts every write");
            hex
        }),
        Cell::Date(date) => date.to_string(),
        Cell::Time(time) => time.to_string(),
        Cell::Timestamp(time) => format!("{time}Z"),
        Cell::Uuid(number) => format!("{number:032x}"),
        Cell::Array(items) => {
            let quote = |text: Cow<str>| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
            let items: Vec<_> =
                items.into_iter().map(|it| text(it).map_or("NULL".to_owned(), quote)).collect();
            format!("{{{}}}", items.join(","))
        }
    }))
}
