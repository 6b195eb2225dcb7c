//! Encodes the values that contain no other values, including the readable forms of logical types.

use crate::avro::logical::DURATION_PARTS;
use crate::avro::{Kind, Logical, Type, numbers};
use crate::decimal::{self, Decimal};
use crate::json::Value;
use crate::{Guid, PayloadError, Style};

pub(super) fn put(out: &mut Vec<u8>, of: &Type, json: &Value, style: Style) -> Result<(), PayloadError> {
    let mismatch = || expected(&description(of), json);
    match (&of.kind, json) {
        (Kind::Null, Value::Null) => {}
        (Kind::Boolean, Value::Bool(value)) => out.push(u8::from(*value)),
        (Kind::Int | Kind::Long, _) => {
            let value = json.as_i64().or_else(|| of.logical?.parse_time(json.as_str()?));
            let value = value.filter(|value| matches!(of.kind, Kind::Long) || i32::try_from(*value).is_ok());
            put_long(out, value.ok_or_else(mismatch)?);
        }
        (Kind::Float, _) => out.extend(float::<f32>(json).ok_or_else(mismatch)?.to_le_bytes()),
        (Kind::Double, _) => out.extend(float::<f64>(json).ok_or_else(mismatch)?.to_le_bytes()),
        (Kind::String, Value::String(text)) => put_bytes(out, text.as_bytes()),
        (Kind::Enum(symbols), Value::String(symbol)) => {
            put_long(out, symbols.position(symbol).ok_or_else(mismatch)? as i64);
        }
        (Kind::Bytes, _) => put_bytes(out, &bytes(of, json, style)?.ok_or_else(mismatch)?),
        (Kind::Fixed { size }, _) => {
            out.extend(bytes(of, json, style)?.filter(|bytes| bytes.len() == *size).ok_or_else(mismatch)?);
        }
        (Kind::Record(_), Value::Number(text) | Value::String(text)) if of.logical.is_some() => {
            let number = parse_decimal(text, None)?;
            put_long(out, number.scale.into());
            put_bytes(out, &number.unscaled);
        }
        _ => return Err(mismatch()),
    }
    Ok(())
}

pub fn put_long(out: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_long(out, bytes.len() as i64);
    out.extend(bytes);
}

pub(super) fn expected(what: &str, json: &Value) -> PayloadError {
    let is_short = json.as_str().or(json.as_number()).is_some_and(|text| text.len() <= 40);
    let found = if is_short { json.to_string() } else { json.description().to_owned() };
    PayloadError::mismatch(format!("expected {what}, but found {found}"))
}

fn description(of: &Type) -> String {
    let example = match of.logical {
        Some(Logical::Date) => "a date such as \"2027-01-04\"",
        Some(Logical::Time(_)) => "a time such as \"14:30:00.250\"",
        Some(Logical::Timestamp(_)) => "a timestamp such as \"2027-01-04T14:30:00.250Z\"",
        Some(Logical::LocalTimestamp(_)) => "a timestamp such as \"2027-01-04T14:30:00.250\"",
        Some(Logical::Decimal { .. } | Logical::BigDecimal | Logical::VariableScaleDecimal) => {
            "a decimal number"
        }
        Some(Logical::Uuid) => "a UUID",
        Some(Logical::Duration) => "an object with months, days and milliseconds",
        None => match of.kind {
            Kind::Fixed { size } => return format!("{size} bytes"),
            Kind::Enum(_) => return format!("a symbol of {}", of.name()),
            _ => of.name(),
        },
    };
    example.to_owned()
}

/// Rejects a number that would become infinite.
fn float<T: std::str::FromStr + Into<f64> + Copy>(json: &Value) -> Option<T> {
    let value: T = numbers::float_text(json)?.parse().ok()?;
    (value.into().is_finite() || json.as_str().is_some()).then_some(value)
}

fn bytes(of: &Type, json: &Value, style: Style) -> Result<Option<Vec<u8>>, PayloadError> {
    let readable = json.as_str().filter(|_| style == Style::Readable);
    if let Some(bytes) = readable.and_then(hex) {
        return Ok(Some(bytes));
    }
    // A mistyped number such as "12,50" must be an error, not five bytes.
    let number =
        json.as_number().or(readable.filter(|text| text.bytes().all(|byte| matches!(byte, b' '..=b'~'))));
    Ok(match (of.logical, number, json) {
        (Some(Logical::Decimal { precision, scale }), Some(text), _) => {
            Some(unscaled(of, text, precision, scale)?)
        }
        (Some(Logical::BigDecimal), Some(text), _) => {
            let (number, mut bytes) = (parse_decimal(text, None)?, Vec::new());
            put_bytes(&mut bytes, &number.unscaled);
            put_long(&mut bytes, number.scale.into());
            Some(bytes)
        }
        (Some(Logical::Duration), _, Value::Object(members)) if members.len() == DURATION_PARTS.len() => {
            let part = |name: &&str| Some(u32::try_from(json.get(name)?.as_i64()?).ok()?.to_le_bytes());
            DURATION_PARTS.iter().map(part).collect::<Option<Vec<_>>>().map(|parts| parts.concat())
        }
        (logical, _, Value::String(text)) => {
            let uuid = Guid::parse(text).filter(|_| logical == Some(Logical::Uuid));
            uuid.map(|uuid| uuid.0.to_vec())
                .or_else(|| text.chars().map(|byte| u8::try_from(byte).ok()).collect())
        }
        _ => None,
    })
}

fn unscaled(of: &Type, text: &str, precision: i32, scale: i32) -> Result<Vec<u8>, PayloadError> {
    let number = parse_decimal(text, Some(scale))?;
    if number.precision > precision as usize {
        return Err(PayloadError::mismatch(format!("the number has more than {precision} digits")));
    }
    let size = if let Kind::Fixed { size } = of.kind { size } else { 0 };
    let sign = if number.unscaled.first().is_some_and(|first| *first >= 0x80) { 0xff } else { 0 };
    Ok([vec![sign; size.saturating_sub(number.unscaled.len())], number.unscaled].concat())
}

fn parse_decimal(text: &str, scale: Option<i32>) -> Result<Decimal, PayloadError> {
    decimal::parse(text, scale).map_err(|error| PayloadError::mismatch(error.to_string()))
}

fn hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.strip_prefix("0x")?.as_bytes().as_chunks::<2>() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    pairs.iter().map(|[high, low]| Some((digit(*high)? << 4 | digit(*low)?) as u8)).collect()
}
