//! Decoded values. Texts and bytes borrow from the record where they can.

use std::borrow::Cow;

use crate::Type;
use crate::column::PRECISION_MAX;
use crate::fit::DAY_MICROS;

/// The most levels of lists, maps and structs in a decoded value.
pub(crate) const DEPTH_MAX: usize = 64;
/// The most values in one record. A value takes up to 64 bytes of memory, but only 2 in JSON and none in Avro.
pub(crate) const VALUES_MAX: usize = 500_000;

/// The fields of a record or a struct, in their given order. Names are unique.
pub type Row<'a> = Vec<(Cow<'a, str>, Value<'a>)>;

#[derive(Clone, Debug, PartialEq)]
pub enum Value<'a> {
    Null,
    Boolean(bool),
    Long(i64),
    Float(f32),
    Double(f64),
    /// A JSON number with a fraction or an exponent, or beyond 64 bits, as it was written.
    Number(Cow<'a, str>),
    Decimal {
        unscaled: i128,
        scale: u8,
    },
    /// Since 1970-01-01.
    Date {
        days: i32,
    },
    /// Since midnight.
    Time {
        micros: i64,
    },
    Timestamp {
        micros: i64,
        has_zone: bool,
    },
    String(Cow<'a, str>),
    Uuid([u8; 16]),
    Bytes(Cow<'a, [u8]>),
    List(Vec<Value<'a>>),
    Map(Vec<(Value<'a>, Value<'a>)>),
    Struct(Row<'a>),
}

/// Why one record cannot become a row. The text names the field, and is the reason of the dead letter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RowError(pub String);

/// The field of a row with exactly this name.
pub fn field<'r, 'a>(row: &'r Row<'a>, name: &str) -> Option<&'r Value<'a>> {
    row.iter().find(|(known, _)| known == name).map(|(_, value)| value)
}

/// A row that borrows nothing.
pub fn owned_row(row: Row<'_>) -> Row<'static> {
    row.into_iter().map(|(name, value)| (name.into_owned().into(), value.into_owned())).collect()
}

/// Faster than `drop`, which calls a recursive destructor also for the values that own nothing.
pub fn drop_row(row: Row<'_>) {
    let owns_nothing = |field: &(Cow<str>, Value)| {
        matches!(
            field,
            (
                Cow::Borrowed(_),
                Value::Null
                    | Value::Boolean(_)
                    | Value::Long(_)
                    | Value::Timestamp { .. }
                    | Value::String(Cow::Borrowed(_))
                    | Value::Number(Cow::Borrowed(_))
            )
        )
    };
    if row.iter().all(owns_nothing) {
        row.into_iter().for_each(std::mem::forget);
    }
}

impl<'a> Value<'a> {
    pub fn as_str(&self) -> Option<&str> {
        if let Value::String(text) = self { Some(text) } else { None }
    }

    /// The field of a struct with exactly this name.
    pub fn member(&self, name: &str) -> Option<&Value<'a>> {
        if let Value::Struct(row) = self { field(row, name) } else { None }
    }

    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    pub fn is_nested(&self) -> bool {
        matches!(self, Value::List(_) | Value::Map(_) | Value::Struct(_))
    }

    /// The type of a new column for it. None if it is null or nested, or has too many digits.
    pub fn primitive_type(&self) -> Option<Type> {
        let widest = |scale| Type::Decimal { precision: PRECISION_MAX, scale };
        Some(match self {
            Value::Boolean(_) => Type::Boolean,
            Value::Long(_) => Type::Long,
            Value::Float(_) => Type::Float,
            Value::Number(text) if text != "-0" && !text.contains(['.', 'e', 'E']) => widest(0),
            Value::Double(_) | Value::Number(_) => Type::Double,
            Value::Decimal { scale: scale @ ..=PRECISION_MAX, .. } => widest(*scale),
            Value::Date { .. } => Type::Date,
            Value::Time { .. } => Type::Time,
            Value::Timestamp { has_zone, .. } => Type::Timestamp { has_zone: *has_zone },
            Value::String(_) => Type::String,
            Value::Uuid(_) => Type::Uuid,
            Value::Bytes(_) => Type::Bytes,
            _ => return None,
        })
    }

    /// The fields of a struct. Any other value becomes the one field `name`.
    pub fn into_row(self, name: &'a str) -> Row<'a> {
        if let Value::Struct(row) = self { row } else { vec![(name.into(), self)] }
    }

    pub fn into_owned(self) -> Value<'static> {
        match self {
            Value::Null => Value::Null,
            Value::Boolean(value) => Value::Boolean(value),
            Value::Long(value) => Value::Long(value),
            Value::Float(value) => Value::Float(value),
            Value::Double(value) => Value::Double(value),
            Value::Number(text) => Value::Number(text.into_owned().into()),
            Value::Decimal { unscaled, scale } => Value::Decimal { unscaled, scale },
            Value::Date { days } => Value::Date { days },
            Value::Time { micros } => Value::Time { micros },
            Value::Timestamp { micros, has_zone } => Value::Timestamp { micros, has_zone },
            Value::String(text) => Value::String(text.into_owned().into()),
            Value::Uuid(bytes) => Value::Uuid(bytes),
            Value::Bytes(bytes) => Value::Bytes(bytes.into_owned().into()),
            Value::List(items) => Value::List(items.into_iter().map(Value::into_owned).collect()),
            Value::Map(entries) => Value::Map(
                entries.into_iter().map(|(key, value)| (key.into_owned(), value.into_owned())).collect(),
            ),
            Value::Struct(row) => Value::Struct(owned_row(row)),
        }
    }

    /// For messages, which do not show the data of records.
    pub(crate) fn description(&self) -> &'static str {
        match self {
            Value::Null => "null",
            Value::Boolean(_) => "a boolean",
            Value::Long(_) => "an integer",
            Value::Float(_) | Value::Double(_) | Value::Number(_) | Value::Decimal { .. } => "a number",
            Value::Date { .. } => "a date",
            Value::Time { micros: 0..DAY_MICROS } => "a time",
            Value::Time { .. } => "a time outside of a day",
            Value::Timestamp { has_zone: true, .. } => "a timestamp with a time zone",
            Value::Timestamp { .. } => "a timestamp without a time zone",
            Value::String(_) => "a string",
            Value::Uuid(_) => "a UUID",
            Value::Bytes(_) => "a binary value",
            Value::List(_) => "an array",
            Value::Map(_) => "a map",
            Value::Struct(_) => "an object",
        }
    }
}
