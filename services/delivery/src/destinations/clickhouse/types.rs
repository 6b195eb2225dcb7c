//! The names and types of ClickHouse.

use std::collections::BTreeSet;

use jiff::tz::TimeZone;
use rows::{Row, Type, Value};

use super::nested::Nesting;
use crate::destinations::tables::cell::{Cell, Converted, Kind};
use crate::destinations::tables::{Dialect, NameError, Reading, Rules, Table, TableColumn};

/// The columns of a table for upserts: the version of a change, and 1 for a delete.
pub(super) const VERSION: &str = "_version";
pub(super) const DELETED: &str = "_deleted";
/// The `Mark` of a change. The default of the column is that of the last truncate.
pub(super) const POSITION: &str = "_weir_position";

/// Unlike `Float64`, it holds every `Int64`. There is only one such type, so that concurrent tasks choose the same.
const WIDE_NUMBER: &str = "Nullable(Decimal(38, 18))";
const WIDE_SCALE: i64 = 18;

/// The name of a type comes from the server, and is read recursively.
const NESTING_MAX: usize = 32;

#[derive(Default)]
pub(super) struct Types {
    /// The server's time zone, which applies to a column without one.
    pub(super) zone: String,
    /// Null stands for the default in a column or a tuple's member that is not `Nullable`.
    pub(super) has_null_as_default: bool,
    /// The setting `types.convert`.
    pub(super) converts: bool,
    /// What precedes a dot in the name of a column.
    pub(super) parents: BTreeSet<String>,
}

/// A name in backticks, or a string in single quotes.
pub(super) fn quoted(text: &str, quote: char) -> String {
    format!("{quote}{}{quote}", text.replace('\\', "\\\\").replace(quote, &format!("\\{quote}")))
}

impl Dialect for Types {
    fn spread(&self, table: &Table, rules: &Rules, row: &mut Row<'_>) {
        Nesting { table, rules, parents: &self.parents }.flatten(row);
    }

    fn columns_of(&self, table: &Table, rules: &Rules, field: &str) -> Vec<usize> {
        Nesting { table, rules, parents: &self.parents }.columns_of(field)
    }

    fn check_name(&self, name: &str) -> Result<(), NameError> {
        if self.parents.contains(name) {
            return Err(NameError::Nested);
        }
        let is_reserved = name.starts_with("_block_")
            || name.starts_with("_part")
            || ["_row_exists", VERSION, DELETED, POSITION].contains(&name);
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
        self.column_kind("", sql_type)
    }

    fn cell<'r>(&self, column: &TableColumn, value: &'r Value<'_>, reading: Reading) -> Converted<Cell<'r>> {
        let cell = column.kind.cell(value, reading.rounds);
        if cell.is_ok() || !self.converts || column.is_added {
            return cell;
        }
        let mut value = value.clone();
        convert(&column.kind, &mut value);
        column.kind.cell(&value, reading.rounds).map(Cell::into_owned)
    }

    fn common_type(&self, stored: &str, wanted: &str) -> Option<String> {
        let scale = |sql_type| match self.kind(sql_type).without_null() {
            Kind::Integer { bytes: 8, .. } => Some(0),
            Kind::Decimal(Some((_, scale))) => Some(*scale),
            _ => None,
        };
        match (stored, wanted) {
            (
                "Nullable(Int64)" | "Nullable(UUID)" | "Nullable(Bool)" | "Nullable(Date32)",
                "Nullable(String)",
            ) => Some(wanted.to_owned()),
            _ => (scale(stored)? + 1..=WIDE_SCALE).contains(&scale(wanted)?).then(|| WIDE_NUMBER.to_owned()),
        }
    }

    fn wider_types(&self, sql_type: &str, is_new: bool) -> &'static [&'static str] {
        match sql_type {
            "Nullable(Int64)" if is_new => &["Nullable(Float64)"],
            "Nullable(Int64)" => &[WIDE_NUMBER],
            _ => &[],
        }
    }
}

impl Types {
    /// The elements of a `Nested` column are the members of objects, so they have a default too.
    pub(super) fn column_kind(&self, name: &str, sql_type: &str) -> Kind {
        match self.exact_kind(sql_type, 0) {
            Some(Kind::Array(member)) if name.contains('.') => {
                self.with_default(Kind::Array(Box::new(self.with_default(*member))))
            }
            kind => kind.map(|it| self.with_default(it)).unwrap_or_default(),
        }
    }

    fn with_default(&self, kind: Kind) -> Kind {
        let has_default = self.has_null_as_default && !matches!(kind, Kind::Nullable(_));
        if has_default { Kind::Defaulted(Box::new(kind)) } else { kind }
    }

    /// None if deliveries cannot write the type.
    fn exact_kind(&self, sql_type: &str, depth: usize) -> Option<Kind> {
        if depth > NESTING_MAX {
            return None;
        }
        let (head, rest) = sql_type.split_once('(').unwrap_or((sql_type, ")"));
        let arguments = arguments(rest);
        let exact = |inner: &str| self.exact_kind(inner, depth + 1);
        let value = |inner: &str| exact(inner).map(|it| self.with_default(it));
        let zone = || self.zone_of(&arguments);
        let tuple = || {
            let members =
                arguments.iter().map(|it| member(it)).map(|(name, kind)| Some((name, value(kind)?)));
            members.collect::<Option<_>>().map(Kind::Tuple)
        };
        Some(match (head, &arguments[..]) {
            ("Nullable", [inner]) => Kind::Nullable(Box::new(exact(inner)?)),
            ("Array", [inner]) => Kind::Array(Box::new(exact(inner)?)),
            ("LowCardinality", [inner]) | ("SimpleAggregateFunction", [_, inner]) => exact(inner)?,
            ("Map", [key, inner]) => Kind::Map(Box::new([exact(key)?, exact(inner)?])),
            ("Tuple", _) => tuple()?,
            ("Nested", _) => Kind::Array(Box::new(tuple()?)),
            ("JSON", _) => Kind::JsonObject,
            ("Point", _) => exact("Tuple(x Float64, y Float64)")?,
            ("Ring" | "LineString", _) => exact("Array(Point)")?,
            ("Polygon" | "MultiLineString", _) => exact("Array(Ring)")?,
            ("MultiPolygon", _) => exact("Array(Polygon)")?,
            ("DateTime", _) => {
                Kind::Timestamp { years: 1970..=2105, digits: 0, bytes: 4, zone: Some(zone()?) }
            }
            ("DateTime64", [digits, ..]) => {
                let digits = digits.parse().ok().filter(|digits| *digits <= 9)?;
                Kind::Timestamp { years: 1900..=2261, digits, bytes: 8, zone: Some(zone()?) }
            }
            _ => plain_kind(head, &arguments)?,
        })
    }

    fn zone_of(&self, arguments: &[&str]) -> Option<TimeZone> {
        let own = arguments.last().and_then(|it| it.strip_prefix('\'')?.strip_suffix('\''));
        TimeZone::get(own.unwrap_or(&self.zone)).ok()
    }
}

/// The conversions of the server's `JSONEachRow` that lose nothing.
fn convert(kind: &Kind, value: &mut Value<'_>) {
    match (kind.without_null(), &mut *value) {
        (Kind::Integer { .. }, Value::Boolean(flag)) => *value = Value::Long(i64::from(*flag)),
        (Kind::Boolean, Value::Long(number)) if (0..=1).contains(&*number) => {
            *value = Value::Boolean(*number == 1)
        }
        (Kind::Bytes { length: Some(length) }, Value::String(text)) => {
            let padding = "\0".repeat(length.saturating_sub(text.len()));
            text.to_mut().push_str(&padding);
        }
        (Kind::Array(kind), Value::List(items)) => items.iter_mut().for_each(|it| convert(kind, it)),
        (Kind::Map(kinds), Value::Map(entries)) => {
            entries.iter_mut().for_each(|it| convert(&kinds[1], &mut it.1))
        }
        (Kind::Map(kinds), Value::Struct(fields)) => {
            fields.iter_mut().for_each(|it| convert(&kinds[1], &mut it.1))
        }
        (Kind::Tuple(members), Value::List(items)) => {
            members.iter().zip(items).for_each(|(member, it)| convert(&member.1, it))
        }
        (Kind::Tuple(members), Value::Struct(fields)) => {
            for (name, field) in fields {
                members.iter().filter(|it| it.0 == *name).for_each(|it| convert(&it.1, field));
            }
        }
        _ => {}
    }
}

fn plain_kind(head: &str, arguments: &[&str]) -> Option<Kind> {
    let numbers: Vec<u8> = arguments.iter().filter_map(|it| it.parse().ok()).collect();
    let values = || arguments.iter().filter_map(|it| enum_value(it)).collect();
    Some(match (head, &numbers[..]) {
        ("Enum8", _) => Kind::Enum { bytes: 1, values: values() },
        ("Enum16", _) => Kind::Enum { bytes: 2, values: values() },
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
        _ => {
            let bits: usize = head.trim_start_matches('U').strip_prefix("Int")?.parse().ok()?;
            (bits <= 128).then_some(Kind::Integer { bytes: bits / 8, is_signed: !head.starts_with('U') })?
        }
    })
}

/// Reads `'a' = 1`. None for a name with control characters, which have other escapes.
fn enum_value(argument: &str) -> Option<(String, i16)> {
    let (literal, number) = argument.rsplit_once(" = ")?;
    let name = unquoted(&mut literal.chars().skip(1), '\'');
    (quoted(&name, '\'') == literal).then_some((name, number.parse().ok()?))
}

/// Splits the arguments of a type or an engine, up to the parenthesis that ends them.
pub(super) fn arguments(list: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut start = 0;
    let mut depth = 0;
    let mut chars = list.char_indices().chain([(list.len(), ')')]);
    while let Some((at, c)) = chars.next() {
        match c {
            '\'' | '`' => drop(unquoted(&mut chars.by_ref().map(|(_, c)| c), c)),
            '(' => depth += 1,
            ')' if depth > 0 => depth -= 1,
            ',' | ')' if depth == 0 => {
                found.push(list[start..at].trim());
                start = at + 1;
                if c == ')' {
                    break;
                }
            }
            _ => {}
        }
    }
    found
}

/// Reads up to the closing quote.
fn unquoted(chars: &mut impl Iterator<Item = char>, quote: char) -> String {
    let mut text = String::new();
    while let Some(c) = chars.next().filter(|c| *c != quote) {
        text.extend(if c == '\\' { chars.next() } else { Some(c) });
    }
    text
}

/// The name and the type of a tuple's member. The name may be empty.
fn member(text: &str) -> (String, &str) {
    if let Some(rest) = text.strip_prefix('`') {
        let mut chars = rest.chars();
        return (unquoted(&mut chars, '`'), chars.as_str().trim());
    }
    let (name, kind) = text.split_once(' ').filter(|(name, _)| !name.contains('(')).unwrap_or(("", text));
    (name.to_owned(), kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_of_extreme_depth_is_unwritable() {
        let nested =
            |depth| Types::default().kind(&format!("{}Bool{}", "Array(".repeat(depth), ")".repeat(depth)));
        assert_eq!([nested(1), nested(100_000)], [Kind::Array(Box::new(Kind::Boolean)), Kind::Unwritable]);
    }
}
