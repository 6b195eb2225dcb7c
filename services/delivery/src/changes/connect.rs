//! The JSON of Kafka Connect with `schemas.enable=true`, which writes dates as numbers and decimals as Base64.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rows::{Row, RowError, Value};

use super::{field, take};

fn is_envelope(row: &Row<'_>) -> bool {
    row.len() == 2
        && ["schema", "payload"].iter().all(|name| row.iter().any(|(it, _)| it == name))
        && matches!(field(row, "schema"), None | Some(Value::Struct(_)))
}

pub(super) fn is_tombstone(row: &Row<'_>) -> bool {
    is_envelope(row) && field(row, "payload").is_none()
}

/// The payload with the types of its schema. Returns any other row unchanged.
pub(super) fn payload(mut row: Row<'_>) -> Result<Row<'_>, RowError> {
    if !is_envelope(&row) {
        return Ok(row);
    }
    let mut payload = take(&mut row, "payload");
    if let Some(Value::Struct(schema)) = field(&row, "schema") {
        convert(&mut payload, schema, "payload")?;
    }
    match payload {
        Value::Struct(fields) => Ok(fields),
        other => Ok(vec![(Cow::Borrowed("key"), other)]),
    }
}

fn text<'r>(row: &'r Row<'_>, name: &str) -> Option<&'r str> {
    match field(row, name) {
        Some(Value::String(text)) => Some(text),
        _ => None,
    }
}

fn nested<'r, 'a>(row: &'r Row<'a>, name: &str) -> Option<&'r Row<'a>> {
    match field(row, name) {
        Some(Value::Struct(fields)) => Some(fields),
        _ => None,
    }
}

/// The decoder has limited the depth of the value.
fn convert(value: &mut Value<'_>, schema: &Row<'_>, name: &str) -> Result<(), RowError> {
    let logical = text(schema, "name").unwrap_or_default();
    let converted = match (&mut *value, logical) {
        (Value::Long(number), _) => temporal(*number, logical),
        (Value::String(encoded), "org.apache.kafka.connect.data.Decimal") => {
            let scale = nested(schema, "parameters").and_then(|it| text(it, "scale"));
            scale.and_then(|scale| decimal(encoded, scale.parse().ok()?))
        }
        (Value::String(encoded), _) if text(schema, "type") == Some("bytes") => {
            STANDARD.decode(&**encoded).ok().map(|bytes| Value::Bytes(bytes.into()))
        }
        (Value::Struct(fields), "io.debezium.data.VariableScaleDecimal") => variable_decimal(fields),
        (Value::Struct(fields), _) => {
            let Some(Value::List(schemas)) = field(schema, "fields") else { return Ok(()) };
            let named = schemas.iter().filter_map(|schema| match schema {
                Value::Struct(schema) => Some((text(schema, "field")?, schema)),
                _ => None,
            });
            let schemas: BTreeMap<_, _> = named.collect();
            return fields.iter_mut().try_for_each(|(name, value)| {
                schemas.get(&**name).map_or(Ok(()), |schema| convert(value, schema, name))
            });
        }
        (Value::List(items), _) => {
            // Elements with a schema of unlimited size would take quadratic time.
            let is_small =
                |it: &&Row| it.len() <= 16 && nested(it, "parameters").is_none_or(|it| it.len() <= 16);
            let Some(schema) = nested(schema, "items").filter(is_small) else { return Ok(()) };
            if field(schema, "fields").is_some() {
                return Ok(());
            }
            return items.iter_mut().try_for_each(|item| convert(item, schema, name));
        }
        _ => return Ok(()),
    };
    *value = converted
        .ok_or_else(|| RowError(format!("the field {name:?} does not fit its type in the schema")))?;
    Ok(())
}

/// Nanoseconds stay numbers, because a timestamp has only microseconds.
fn temporal(number: i64, logical: &str) -> Option<Value<'static>> {
    let short = ["io.debezium.time.", "org.apache.kafka.connect.data."]
        .iter()
        .find_map(|it| logical.strip_prefix(it));
    Some(match short {
        Some("Date") => Value::Date { days: number.try_into().ok()? },
        Some("Time") => Value::Time { micros: number.checked_mul(1000)? },
        Some("MicroTime") => Value::Time { micros: number },
        Some("Timestamp") => Value::Timestamp { micros: number.checked_mul(1000)?, has_zone: false },
        Some("MicroTimestamp") => Value::Timestamp { micros: number, has_zone: false },
        _ => Value::Long(number),
    })
}

fn unscaled(encoded: &str) -> Option<i128> {
    let bytes = STANDARD.decode(encoded).ok()?;
    let mut extended = [if *bytes.first()? >= 0x80 { 0xff } else { 0 }; 16];
    extended[16_usize.checked_sub(bytes.len())?..].copy_from_slice(&bytes);
    Some(i128::from_be_bytes(extended))
}

fn decimal(encoded: &str, scale: u8) -> Option<Value<'static>> {
    (scale <= 38).then_some(Value::Decimal { unscaled: unscaled(encoded)?, scale })
}

/// Becomes a JSON number, because each value has its own scale.
fn variable_decimal(fields: &Row<'_>) -> Option<Value<'static>> {
    let Value::Long(scale @ 0..=1000) = field(fields, "scale")? else { return None };
    let (unscaled, scale) = (unscaled(text(fields, "value")?)?, *scale as usize);
    let digits = format!("{:0>width$}", unscaled.unsigned_abs(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let sign = if unscaled < 0 { "-" } else { "" };
    Some(Value::Number(format!("{sign}{whole}.{fraction:0<1}").into()))
}
