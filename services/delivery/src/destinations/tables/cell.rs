//! Converts a value to the type of a column, or says why that would change it.

use std::borrow::Cow;
use std::fmt::LowerExp;
use std::ops::RangeInclusive;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::temporal::Pieces;
use rows::Value;

use super::digits::Digits;
use crate::changes::value_bytes;

pub(crate) const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// The values that a column stores exactly. `digits` are those of a fraction of a second, and `bytes` is the size in
/// a binary format.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Kind {
    Nullable(Box<Kind>),
    Boolean,
    Integer {
        bytes: usize,
        is_signed: bool,
    },
    /// The precision and the scale, if they are limited.
    Decimal(Option<(i64, i64)>),
    Float,
    Double,
    Text {
        chars_max: usize,
        bytes_max: usize,
    },
    /// Any other value is stored as the UTF-8 of its text.
    Bytes {
        length: Option<usize>,
    },
    /// Bytes, or a string with their Base64.
    Base64,
    Date {
        years: RangeInclusive<i16>,
        bytes: usize,
    },
    Time {
        digits: u32,
    },
    Timestamp {
        years: RangeInclusive<i16>,
        digits: u32,
        bytes: usize,
    },
    Uuid,
    Json,
    /// Like `Json`, but a string is the text of the JSON.
    JsonText,
    Array(Box<Kind>),
    /// The server parses a string.
    Parsed,
    Enum {
        bytes: usize,
        values: Vec<(String, i16)>,
    },
    Address {
        is_v6: bool,
    },
    /// The key and the value.
    Map(Box<[Kind; 2]>),
    /// A computed column, or a type that deliveries cannot write.
    #[default]
    Unwritable,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Cell<'a> {
    Null,
    Boolean(bool),
    Integer(i128),
    /// The text is a valid number, and keeps the zeros at its end.
    Decimal(Digits, Cow<'a, str>),
    Float(f32),
    Double(f64),
    Text(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    Date(Date),
    Time(Time),
    /// In UTC.
    Timestamp(DateTime),
    Uuid(u128),
    Array(Vec<Cell<'a>>),
    Map(Vec<[Cell<'a>; 2]>),
}

type Converted<T> = Result<T, &'static str>;

const OTHER_TYPE: &str = "it has another type";
const INEXACT: &str = "it would be rounded or is out of range";

impl Kind {
    /// Debezium sends JSON as text, and in plain JSON it sends bytes as Base64.
    pub(crate) fn for_debezium(self) -> Kind {
        match self {
            Kind::Bytes { length: None } => Kind::Base64,
            Kind::Json => Kind::JsonText,
            Kind::Nullable(kind) => Kind::Nullable(Box::new(kind.for_debezium())),
            Kind::Array(kind) => Kind::Array(Box::new(kind.for_debezium())),
            other => other,
        }
    }

    pub(crate) fn cell<'a>(&self, value: &'a Value<'_>) -> Converted<Cell<'a>> {
        Ok(match (self, value) {
            (Kind::Nullable(_) | Kind::Unwritable, Value::Null) => Cell::Null,
            (Kind::Nullable(kind), _) => return kind.cell(value),
            (Kind::Unwritable, _) => return Err("deliveries cannot write this column"),
            (_, Value::Null) => return Err("it is null"),
            (Kind::Boolean, Value::Boolean(flag)) => Cell::Boolean(*flag),
            (Kind::Integer { bytes, is_signed }, _) => Cell::Integer(integer(value, *bytes, *is_signed)?),
            (Kind::Decimal(limits), _) => {
                let text = number(value)?;
                let digits = Digits::parse(&text).ok_or("it is not a number, or is out of range")?;
                let is_exact = limits.is_none_or(|(precision, scale)| digits.fits(precision, scale));
                is_exact.then_some(Cell::Decimal(digits, text)).ok_or(INEXACT)?
            }
            (Kind::Float, Value::Float(float)) => Cell::Float(*float),
            (Kind::Float, _) => Cell::Float(float(value)?),
            (Kind::Double, Value::Double(float)) => Cell::Double(*float),
            (Kind::Double, _) => Cell::Double(float(value)?),
            (Kind::Text { .. }, Value::Bytes(_)) => return Err(OTHER_TYPE),
            (Kind::Text { chars_max, bytes_max }, _) => {
                let text = value.text();
                let is_long =
                    text.len() > *bytes_max || text.len() > *chars_max && text.chars().count() > *chars_max;
                (!is_long).then_some(Cell::Text(text)).ok_or("it is too long")?
            }
            (Kind::Bytes { length }, _) => Cell::Bytes(bytes(value, *length)?),
            (Kind::Base64, Value::Bytes(bytes)) => Cell::Bytes(Cow::Borrowed(bytes)),
            (Kind::Base64, Value::String(text)) => {
                Cell::Bytes(STANDARD.decode(&**text).map_err(|_| "it is not Base64")?.into())
            }
            (Kind::Date { years, .. }, _) => {
                let time = timestamp(value, years, 0)?;
                (time.time() == Time::midnight())
                    .then_some(Cell::Date(time.date()))
                    .ok_or("it has a time of day")?
            }
            (Kind::Time { digits }, _) => Cell::Time(time(value, *digits)?),
            (Kind::Timestamp { years, digits, .. }, _) => Cell::Timestamp(timestamp(value, years, *digits)?),
            (Kind::Uuid, Value::Uuid(bytes)) => Cell::Uuid(u128::from_be_bytes(*bytes)),
            (Kind::Uuid, Value::String(text)) => Cell::Uuid(uuid(text).ok_or("it is not a UUID")?),
            (Kind::Parsed | Kind::JsonText, Value::String(text)) => Cell::Text(Cow::Borrowed(text)),
            (Kind::Json | Kind::JsonText, _) => Cell::Text(value.to_json().into()),
            (Kind::Array(kind), Value::List(items)) => {
                Cell::Array(items.iter().map(|item| kind.cell(item)).collect::<Converted<_>>()?)
            }
            (Kind::Enum { values, .. }, Value::String(text)) => {
                let found = values.iter().find(|(name, _)| name == text);
                Cell::Integer(found.ok_or("the enum does not have this value")?.1.into())
            }
            (Kind::Address { is_v6 }, Value::String(text)) => address(text, *is_v6)?,
            (Kind::Map(kinds), _) => Cell::Map(map(value, kinds)?),
            _ => return Err(OTHER_TYPE),
        })
    }
}

fn number<'a>(value: &'a Value<'_>) -> Converted<Cow<'a, str>> {
    Ok(match value {
        Value::Number(text) | Value::String(text) => Cow::Borrowed(text),
        Value::Long(number) => number.to_string().into(),
        Value::Float(number) => format!("{number:?}").into(),
        Value::Double(number) => format!("{number:?}").into(),
        Value::Decimal { unscaled, scale } => format!("{unscaled}e-{scale}").into(),
        _ => return Err(OTHER_TYPE),
    })
}

fn integer(value: &Value<'_>, bytes: usize, is_signed: bool) -> Converted<i128> {
    let number = match value {
        Value::Long(number) => i128::from(*number),
        _ => Digits::parse(&number(value)?).ok_or("it is not a number")?.unscaled(0).ok_or(INEXACT)?,
    };
    let bits = (8 * bytes - usize::from(is_signed)).min(127);
    let fits = number >> bits == 0 || is_signed && number >> bits == -1;
    fits.then_some(number).ok_or(INEXACT)
}

fn float<F: FromStr + LowerExp>(value: &Value<'_>) -> Converted<F> {
    let text = number(value)?;
    if ["NaN", "inf", "-inf", "Infinity", "-Infinity"].contains(&&*text) {
        return text.parse().map_err(|_| OTHER_TYPE);
    }
    Digits::parse(&text).ok_or("it is not a number, or is out of range")?.float(&text).ok_or(INEXACT)
}

fn bytes<'a>(value: &'a Value<'_>, length: Option<usize>) -> Converted<Cow<'a, [u8]>> {
    let bytes = value_bytes(value);
    length.is_none_or(|length| length == bytes.len()).then_some(bytes).ok_or("it has another length")
}

fn has_digits(time: Time, digits: u32) -> bool {
    time.subsec_nanosecond() % 10_i32.pow(9_u32.saturating_sub(digits)) == 0
}

/// The parser turns a leap second into the second before it, so the text must contain the time as it prints.
fn is_written_in(time: Time, text: &str) -> bool {
    time.second() != 59 || text.contains(&format!("{:02}:{:02}:59", time.hour(), time.minute()))
}

fn time(value: &Value<'_>, digits: u32) -> Converted<Time> {
    let time = match value {
        Value::Time { micros } => Time::midnight().checked_add(SignedDuration::from_micros(*micros)).ok(),
        Value::String(text) if text.bytes().all(|byte| b"0123456789:.".contains(&byte)) => {
            text.parse().ok().filter(|time| is_written_in(*time, text))
        }
        _ => return Err(OTHER_TYPE),
    };
    time.filter(|time| has_digits(*time, digits)).ok_or(INEXACT)
}

fn timestamp(value: &Value<'_>, years: &RangeInclusive<i16>, digits: u32) -> Converted<DateTime> {
    let time = match value {
        Value::Date { days } => EPOCH.checked_add(SignedDuration::from_hours(24 * i64::from(*days))),
        Value::Timestamp { micros, .. } => EPOCH.checked_add(SignedDuration::from_micros(*micros)),
        Value::String(text) => {
            let pieces = Pieces::parse(text.as_bytes()).map_err(|_| "it is not a time in ISO 8601")?;
            let (time, offset) = (pieces.time().unwrap_or(Time::midnight()), pieces.to_numeric_offset());
            if !is_written_in(time, text) || offset.is_none() && text.contains('[') {
                return Err(INEXACT);
            }
            let offset = SignedDuration::from_secs(offset.map_or(0, |offset| offset.seconds().into()));
            pieces.date().to_datetime(time).checked_sub(offset)
        }
        _ => return Err(OTHER_TYPE),
    };
    time.ok().filter(|time| years.contains(&time.year()) && has_digits(time.time(), digits)).ok_or(INEXACT)
}

fn uuid(text: &str) -> Option<u128> {
    let hex = text.replace('-', "");
    let is_valid = hex.len() == 32 && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    u128::from_str_radix(&hex, 16).ok().filter(|_| is_valid)
}

/// In ClickHouse's byte order.
fn address(text: &str, is_v6: bool) -> Converted<Cell<'static>> {
    use std::net::IpAddr::{V4, V6};
    let bytes = match (text.parse(), is_v6) {
        (Ok(V4(address)), false) => address.to_bits().to_le_bytes().to_vec(),
        (Ok(V4(address)), true) => address.to_ipv6_mapped().octets().to_vec(),
        (Ok(V6(address)), true) => address.octets().to_vec(),
        _ => return Err("it is not such an address"),
    };
    Ok(Cell::Bytes(bytes.into()))
}

fn map<'a>(value: &'a Value<'_>, [keys, values]: &[Kind; 2]) -> Converted<Vec<[Cell<'a>; 2]>> {
    match value {
        Value::Map(entries) => {
            entries.iter().map(|(key, it)| Ok([keys.cell(key)?, values.cell(it)?])).collect()
        }
        Value::Struct(fields) => {
            let key = |name: &'a str| match keys {
                Kind::Bytes { length: None } => Ok(Cell::Bytes(name.as_bytes().into())),
                Kind::Integer { bytes, is_signed } => {
                    integer(&Value::String(name.into()), *bytes, *is_signed).map(Cell::Integer)
                }
                _ => Err(OTHER_TYPE),
            };
            fields.iter().map(|(name, it)| Ok([key(name)?, values.cell(it)?])).collect()
        }
        _ => Err(OTHER_TYPE),
    }
}
