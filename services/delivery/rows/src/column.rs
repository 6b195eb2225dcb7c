//! The types of columns. They are those of Iceberg, and every value may be null.

use std::fmt;
use std::mem::replace;

use crate::{Form, Row};

/// The most columns of a file or table, including nested ones.
pub const COLUMNS_MAX: usize = 1000;
pub const NAME_BYTES_MAX: usize = 255;
/// Deeper lists, maps and structs are stored as `Json`.
pub(crate) const NESTING_MAX: usize = 16;
/// The most digits of a decimal.
pub(crate) const PRECISION_MAX: u8 = 38;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub name: String,
    pub kind: Type,
    /// Iceberg's field id. The element of a list and the key and value of a map are columns too, and have their own.
    pub id: Option<i32>,
    /// Only the column of a record's schema has another one than `Plain`.
    pub form: Form,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Date,
    Time,
    Timestamp {
        has_zone: bool,
    },
    String,
    Uuid,
    Bytes,
    /// Any value as JSON text, for data without a fixed shape.
    Json,
    List(Box<Column>),
    /// The key and the value.
    Map(Box<[Column; 2]>),
    Struct(Vec<Column>),
}

impl Column {
    pub fn new(name: impl Into<String>, kind: Type) -> Column {
        Column { name: name.into(), kind, id: None, form: Form::Plain }
    }

    /// For a list or a map, it is the form of the innermost values.
    pub(crate) fn with_form(mut self, form: Form) -> Column {
        let mut inner = &mut self;
        while matches!(inner.kind, Type::List(_) | Type::Map(_)) {
            inner = inner.kind.children_mut().last_mut().expect("it has an element or a value");
        }
        inner.form = form;
        self
    }
}

impl Type {
    pub fn list(element: Type) -> Type {
        Type::List(Box::new(Column::new("element", element)))
    }

    pub fn map(key: Type, value: Type) -> Type {
        Type::Map(Box::new([Column::new("key", key), Column::new("value", value)]))
    }

    /// The element, the key and the value, or the fields.
    pub fn children(&self) -> &[Column] {
        match self {
            Type::List(element) => std::slice::from_ref(element),
            Type::Map(entry) => &entry[..],
            Type::Struct(fields) => fields,
            _ => &[],
        }
    }

    pub fn children_mut(&mut self) -> &mut [Column] {
        match self {
            Type::List(element) => std::slice::from_mut(element),
            Type::Map(entry) => &mut entry[..],
            Type::Struct(fields) => fields,
            _ => &mut [],
        }
    }

    pub fn is_nested(&self) -> bool {
        matches!(self, Type::List(_) | Type::Map(_) | Type::Struct(_))
    }
}

impl fmt::Display for Type {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Type::Boolean => "boolean",
            Type::Int => "int",
            Type::Long => "long",
            Type::Float => "float",
            Type::Double => "double",
            Type::Decimal { precision, scale } => return write!(out, "decimal({precision}, {scale})"),
            Type::Date => "date",
            Type::Time => "time",
            Type::Timestamp { has_zone: true } => "timestamptz",
            Type::Timestamp { has_zone: false } => "timestamp",
            Type::String => "string",
            Type::Uuid => "uuid",
            Type::Bytes => "binary",
            Type::Json => "json",
            Type::List(_) => "list",
            Type::Map(_) => "map",
            Type::Struct(_) => "struct",
        })
    }
}

/// Gives each column without an id, also a nested one, the next id after `last_id`. Like Iceberg's catalogs, it
/// numbers the fields of a struct before their children.
pub fn assign_ids(columns: &mut [Column], last_id: &mut i32) {
    for column in columns.iter_mut().filter(|column| column.id.is_none()) {
        *last_id += 1;
        column.id = Some(*last_id);
    }
    for column in columns {
        assign_ids(column.kind.children_mut(), last_id);
    }
}

/// Searches from `next` and moves it behind the match, because the fields of most rows have the order of the columns.
#[inline(always)]
pub(crate) fn find_from<T>(items: &[T], next: &mut usize, is_wanted: impl Fn(&T) -> bool) -> Option<usize> {
    let found = match items.get(*next) {
        Some(item) if is_wanted(item) => *next,
        _ => (*next..items.len()).chain(0..*next).find(|at| is_wanted(&items[*at]))?,
    };
    *next = found + 1;
    Some(found)
}

/// Compares a short name by its two ends, which is faster than a call of `memcmp`.
#[inline(always)]
pub(crate) fn is_same_name(left: &str, right: &str) -> bool {
    fn have_same_ends<const N: usize>(left: &[u8], right: &[u8]) -> bool {
        left.first_chunk::<N>() == right.first_chunk() && left.last_chunk::<N>() == right.last_chunk()
    }
    let (left, right) = (left.as_bytes(), right.as_bytes());
    match left.len() {
        length if length != right.len() => false,
        2..4 => have_same_ends::<2>(left, right),
        4..8 => have_same_ends::<4>(left, right),
        8..=16 => have_same_ends::<8>(left, right),
        _ => left == right,
    }
}

pub fn is_equal_without_case(left: &str, right: &str) -> bool {
    if left.is_ascii() && right.is_ascii() {
        return left.eq_ignore_ascii_case(right);
    }
    left.chars().flat_map(char::to_lowercase).eq(right.chars().flat_map(char::to_lowercase))
}

/// A column or a field.
pub trait Named {
    fn name(&self) -> &str;
}

impl Named for Column {
    fn name(&self) -> &str {
        &self.name
    }
}

impl<N: AsRef<str>, T> Named for (N, T) {
    fn name(&self) -> &str {
        self.0.as_ref()
    }
}

/// Prefers the exact name.
pub(crate) fn position_of(items: &[impl Named], name: &str, ignores_case: bool) -> Option<usize> {
    match items.iter().position(|item| is_same_name(item.name(), name)) {
        None if ignores_case => items.iter().position(|item| is_equal_without_case(item.name(), name)),
        exact => exact,
    }
}

/// The column of each field, out of `count`. No two fields get the same one. The exact name has priority, and then a
/// field that is not null.
pub fn match_fields(
    row: &Row<'_>,
    count: usize,
    mut exact: impl FnMut(&str) -> Option<usize>,
    similar: impl Fn(&str) -> Option<usize>,
) -> Vec<Option<usize>> {
    let mut is_taken = vec![false; count];
    let mut take = |at: &usize| !replace(&mut is_taken[*at], true);
    let mut columns: Vec<_> = row.iter().map(|(name, _)| exact(name).filter(&mut take)).collect();
    for is_null in [false, true] {
        for (column, (name, _)) in columns.iter_mut().zip(row).filter(|(_, it)| it.1.is_null() == is_null) {
            *column = column.or_else(|| similar(name).filter(&mut take));
        }
    }
    columns
}
