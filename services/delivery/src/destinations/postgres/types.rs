//! The names and types of PostgreSQL and Redshift, and values as their text.

use std::borrow::Cow;
use std::fmt::Write;

use rows::{Type, Value};

use super::catalog::Catalog;
use super::values::Target;
use crate::destinations::tables::cell::{Cell, Converted, Kind};
use crate::destinations::tables::{Dialect, NameError, Reading, TableColumn};

/// The types that a schema may name. The name becomes part of a statement.
const SOURCE_TYPES: [&str; 6] = ["json", "numeric", "interval", "time with time zone", "bit varying", "xml"];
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

/// A string that does not depend on `standard_conforming_strings`. Only for PostgreSQL.
pub(super) fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

/// A part of an array or of an `hstore`.
pub(super) fn element(text: Option<&str>) -> String {
    text.map_or_else(
        || "NULL".to_owned(),
        |it| format!("\"{}\"", it.replace('\\', "\\\\").replace('"', "\\\"")),
    )
}

pub(super) fn array(texts: impl Iterator<Item = Option<impl AsRef<str>>>) -> String {
    let elements: Vec<_> = texts.map(|text| element(text.as_ref().map(AsRef::as_ref))).collect();
    format!("{{{}}}", elements.join(","))
}

/// The name of a type, and the numbers in its parentheses.
pub(super) fn split_type(sql_type: &str) -> (String, Vec<i64>) {
    let (head, rest) = sql_type.split_once('(').unwrap_or((sql_type, ")"));
    let (numbers, tail) = rest.split_once(')').unwrap_or_default();
    (format!("{head}{tail}"), numbers.split(',').filter_map(|it| it.trim().parse().ok()).collect())
}

impl Product {
    pub(super) fn folded(self, name: &str) -> Cow<'_, str> {
        match self {
            Product::Postgres => Cow::Borrowed(name),
            Product::Redshift => Cow::Owned(name.to_ascii_lowercase()),
        }
    }

    /// The server would shorten a long name silently.
    pub(super) fn check_identifier(self, name: &str) -> Result<(), NameError> {
        let bytes_max = if self == Product::Postgres { 63 } else { 127 };
        let is_valid = (1..=bytes_max).contains(&name.len()) && !name.contains('\0');
        is_valid.then_some(()).ok_or(NameError::Postgres { bytes_max })
    }

    fn scalar_kind(self, sql_type: &str) -> Kind {
        let (name, numbers) = split_type(sql_type);
        let length = numbers.first().map_or(usize::MAX, |length| *length as usize);
        let digits = length.min(6) as u32;
        let is_redshift = self == Product::Redshift;
        match &*name {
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
                Kind::Timestamp { years: 1..=9999, digits, bytes: 8, zone: None }
            }
            "uuid" => Kind::Uuid,
            "json" | "jsonb" | "super" => Kind::Json,
            _ => Kind::Parsed,
        }
    }
}

impl Catalog {
    fn has_arrays_of(&self, element: &Type) -> bool {
        let is_nested = *element == Type::Json || element.is_nested();
        self.product == Product::Postgres && self.rules.has_new_defaults && !is_nested
    }
}

/// The digits before and after the point, for the types of exact numbers that limit them.
fn places(sql_type: &str) -> Option<(i64, i64)> {
    let (name, numbers) = split_type(sql_type);
    match (&*name, &numbers[..]) {
        ("integer", _) => Some((10, 0)),
        ("bigint", _) => Some((19, 0)),
        ("numeric", &[precision, scale]) => Some((precision - scale, scale)),
        _ => None,
    }
}

impl Dialect for Catalog {
    fn column_name<'a>(&self, field: &'a str) -> Cow<'a, str> {
        self.product.folded(field)
    }

    fn check_name(&self, name: &str) -> Result<(), NameError> {
        if SYSTEM_COLUMNS.contains(&name)
            || self.product == Product::Redshift && REDSHIFT_SYSTEM_COLUMNS.contains(&name)
        {
            return Err(NameError::SystemColumn);
        }
        self.product.check_identifier(name)
    }

    fn new_type(&self, kind: Option<&Type>, _: bool) -> String {
        let choose = |postgres, redshift| if self.product == Product::Postgres { postgres } else { redshift };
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
            Some(Type::List(element)) if self.has_arrays_of(&element.kind) => {
                return self.new_type(Some(&element.kind), false) + "[]";
            }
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
            None if self.rules.is_debezium() => self.product.scalar_kind(sql_type).for_debezium(),
            None => self.product.scalar_kind(sql_type),
        }))
    }

    fn source_type(&self, name: &str, kind: &Type) -> Option<String> {
        let brackets = if matches!(kind, Type::List(_)) { "[]" } else { "" };
        (self.product == Product::Postgres && SOURCE_TYPES.contains(&name))
            .then(|| format!("{name}{brackets}"))
    }

    fn cell<'r>(&self, column: &TableColumn, value: &'r Value<'_>, reading: Reading) -> Converted<Cell<'r>> {
        let TableColumn { sql_type, kind, is_added, .. } = column;
        match self.product {
            Product::Postgres => {
                Target { catalog: self, sql_type, kind, is_added: *is_added, reading }.cell(value)
            }
            Product::Redshift => kind.cell(value, reading.rounds),
        }
    }

    /// The server must convert a stored value to what a delivery would write into the new type.
    fn common_type(&self, stored: &str, wanted: &str) -> Option<String> {
        if let Some((stored, wanted)) = stored.strip_suffix("[]").zip(wanted.strip_suffix("[]")) {
            return Some(self.common_type(stored, wanted)? + "[]");
        }
        let is_wider = match (stored, wanted) {
            _ if self.product == Product::Redshift => false,
            ("integer", "bigint") | ("integer" | "real", "double precision") => true,
            ("date", "timestamp without time zone") | ("boolean" | "uuid" | "numeric" | "json", "text") => {
                true
            }
            ("real" | "double precision" | "date" | "time without time zone", "text") => true,
            (_, "text") if stored.starts_with("timestamp") => true,
            (_, "text" | "numeric") => places(stored).is_some(),
            _ => {
                let (whole, scale) = places(stored)?;
                let (wanted_whole, wanted_scale) =
                    places(wanted).filter(|it| it.0 > whole || it.1 > scale)?;
                let scale = scale.max(wanted_scale);
                return Some(format!("numeric({},{scale})", whole.max(wanted_whole) + scale));
            }
        };
        is_wider.then(|| wanted.to_owned())
    }

    fn wider_types(&self, sql_type: &str, is_new: bool) -> &'static [&'static str] {
        match (self.product, sql_type) {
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
        Cell::Array(items) => array(items.into_iter().map(text)),
    }))
}
