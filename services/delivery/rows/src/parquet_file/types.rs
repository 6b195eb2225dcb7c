//! Maps column types to those of Parquet, and stored values back to values.

use std::sync::Arc;

use parquet::basic::{ConvertedType, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::schema::types::{Type as Node, TypePtr};

use crate::column::PRECISION_MAX;
use crate::number::from_big_endian;
use crate::{Column, Type, Value};

pub(super) fn physical(kind: &Type) -> Physical {
    match kind {
        Type::Boolean => Physical::BOOLEAN,
        Type::Int | Type::Date | Type::Decimal { precision: ..=9, .. } => Physical::INT32,
        Type::Long | Type::Time | Type::Timestamp { .. } | Type::Decimal { precision: ..=18, .. } => {
            Physical::INT64
        }
        Type::Float => Physical::FLOAT,
        Type::Double => Physical::DOUBLE,
        Type::Uuid | Type::Decimal { .. } => Physical::FIXED_LEN_BYTE_ARRAY,
        _ => Physical::BYTE_ARRAY,
    }
}

/// The bytes that a value takes in a buffer. It is 0 if that varies, and for nested types.
pub(super) fn width(kind: &Type) -> usize {
    match (physical(kind), kind) {
        (Physical::BOOLEAN, _) => 1,
        (Physical::INT32 | Physical::FLOAT, _) => 4,
        (Physical::INT64 | Physical::DOUBLE, _) => 8,
        (_, Type::Decimal { precision, .. }) => decimal_bytes(*precision),
        (_, Type::Uuid) => 16,
        _ => 0,
    }
}

/// The fewest bytes that hold every decimal of this precision.
fn decimal_bytes(precision: u8) -> usize {
    let largest = 10_u128.saturating_pow(precision.into()) - 1;
    (largest.checked_ilog2().unwrap_or(0) as usize + 2).div_ceil(8).min(16)
}

pub(super) fn primitive(column: &Column, repetition: Repetition) -> Result<TypePtr> {
    let mut builder = Node::primitive_type_builder(&column.name, physical(&column.kind));
    if physical(&column.kind) == Physical::FIXED_LEN_BYTE_ARRAY {
        builder = builder.with_length(width(&column.kind) as i32);
    }
    let logical = match column.kind {
        Type::Decimal { precision, scale } => {
            builder = builder.with_precision(precision.into()).with_scale(scale.into());
            Some(LogicalType::decimal(scale.into(), precision.into()))
        }
        Type::Uuid => Some(LogicalType::Uuid),
        Type::Date => Some(LogicalType::Date),
        Type::Time => Some(LogicalType::time(false, TimeUnit::MICROS)),
        Type::Timestamp { has_zone } => Some(LogicalType::timestamp(has_zone, TimeUnit::MICROS)),
        // A column with an id belongs to an Iceberg table, where its type is string.
        Type::Json if column.id.is_none() => Some(LogicalType::Json),
        Type::String | Type::Json => Some(LogicalType::String),
        _ => None,
    };
    Ok(Arc::new(builder.with_logical_type(logical).with_repetition(repetition).with_id(column.id).build()?))
}

pub(super) fn group(column: &Column, repetition: Repetition, mut fields: Vec<TypePtr>) -> Result<TypePtr> {
    let repeated = match column.kind {
        Type::List(_) => Some((LogicalType::List, "list")),
        Type::Map(_) => Some((LogicalType::Map, "key_value")),
        _ => None,
    };
    let mut builder = Node::group_type_builder(&column.name).with_repetition(repetition).with_id(column.id);
    if let Some((logical, name)) = repeated {
        let entries =
            Node::group_type_builder(name).with_repetition(Repetition::REPEATED).with_fields(fields);
        fields = vec![Arc::new(entries.build()?)];
        builder = builder.with_logical_type(Some(logical));
    }
    Ok(Arc::new(builder.with_fields(fields).build()?))
}

/// How a file of any writer stores a primitive column.
#[derive(Clone, Debug)]
pub(super) struct Stored {
    pub(super) kind: Type,
    /// The nanoseconds in one unit of a time or timestamp.
    pub(super) unit_nanos: i128,
    pub(super) is_unsigned: bool,
}

impl Stored {
    /// Returns None for a type that no column can have.
    pub(super) fn of(node: &Node) -> Option<Stored> {
        use ConvertedType as Old;
        let (info, mut unit_nanos) = (node.get_basic_info(), 1000);
        let nanos = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => 1_000_000,
            TimeUnit::MICROS => 1000,
            TimeUnit::NANOS => 1,
        };
        if matches!(info.converted_type(), Old::TIME_MILLIS | Old::TIMESTAMP_MILLIS) {
            unit_nanos = 1_000_000;
        }
        let kind = match (info.logical_type_ref(), info.converted_type(), node.get_physical_type()) {
            (Some(LogicalType::Timestamp(timestamp)), ..) => {
                unit_nanos = nanos(&timestamp.unit);
                Type::Timestamp { has_zone: timestamp.is_adjusted_to_u_t_c }
            }
            (Some(LogicalType::Time(time)), ..) => {
                unit_nanos = nanos(&time.unit);
                Type::Time
            }
            (Some(LogicalType::Uuid), ..) => Type::Uuid,
            (Some(LogicalType::Float16), ..) | (_, Old::INTERVAL, _) => return None,
            (_, Old::DECIMAL, _) => Type::Decimal {
                precision: u8::try_from(node.get_precision())
                    .ok()
                    .filter(|digits| *digits <= PRECISION_MAX)?,
                scale: node.get_scale().try_into().ok()?,
            },
            (_, Old::TIMESTAMP_MILLIS | Old::TIMESTAMP_MICROS, _) => Type::Timestamp { has_zone: true },
            (_, Old::TIME_MILLIS | Old::TIME_MICROS, _) => Type::Time,
            (_, Old::DATE, _) => Type::Date,
            (_, Old::UTF8 | Old::ENUM, _) => Type::String,
            (_, Old::JSON, _) => Type::Json,
            (_, Old::UINT_64, _) => Type::Decimal { precision: 20, scale: 0 },
            (_, Old::UINT_32, _) | (.., Physical::INT64) => Type::Long,
            (.., Physical::INT96) => {
                unit_nanos = 1;
                Type::Timestamp { has_zone: true }
            }
            (.., Physical::INT32) => Type::Int,
            (.., Physical::BOOLEAN) => Type::Boolean,
            (.., Physical::FLOAT) => Type::Float,
            (.., Physical::DOUBLE) => Type::Double,
            (.., Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY) => Type::Bytes,
        };
        Some(Stored {
            kind,
            unit_nanos,
            is_unsigned: matches!(info.converted_type(), Old::UINT_32 | Old::UINT_64),
        })
    }
}

pub(super) fn from_integer(kind: &Type, number: i128, unit_nanos: i128) -> Option<Value<'static>> {
    let micros = || crate::fit::whole_micros(number * unit_nanos);
    Some(match *kind {
        Type::Decimal { scale, .. } => Value::Decimal { unscaled: number, scale },
        Type::Date => Value::Date { days: number.try_into().ok()? },
        Type::Time => Value::Time { micros: micros()? },
        Type::Timestamp { has_zone } => Value::Timestamp { micros: micros()?, has_zone },
        _ => Value::Long(number.try_into().ok()?),
    })
}

/// Reads a value of a buffer.
pub(super) fn from_plain<'a>(kind: &Type, bytes: &'a [u8]) -> Option<Value<'a>> {
    match physical(kind) {
        Physical::BOOLEAN => Some(Value::Boolean(bytes == [1])),
        Physical::INT32 => from_integer(kind, i32::from_le_bytes(*bytes.first_chunk()?).into(), 1000),
        Physical::INT64 => from_integer(kind, i64::from_le_bytes(*bytes.first_chunk()?).into(), 1000),
        Physical::FLOAT => Some(Value::Float(f32::from_le_bytes(*bytes.first_chunk()?))),
        Physical::DOUBLE => Some(Value::Double(f64::from_le_bytes(*bytes.first_chunk()?))),
        _ => from_bytes(kind, bytes),
    }
}

pub(super) fn from_bytes<'a>(kind: &Type, bytes: &'a [u8]) -> Option<Value<'a>> {
    Some(match *kind {
        Type::Decimal { scale, .. } => Value::Decimal { unscaled: from_big_endian(bytes)?, scale },
        Type::Uuid => Value::Uuid(bytes.try_into().ok()?),
        Type::String => Value::String(str::from_utf8(bytes).ok()?.into()),
        Type::Json => crate::parse_json(bytes).ok()?,
        _ => Value::Bytes(bytes.into()),
    })
}
