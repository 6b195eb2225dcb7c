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
use jiff::tz::{AmbiguousOffset, TimeZone};
use rows::{Type, Value};
use schemas::decimal::Number;

use super::digits;
use crate::changes::value_bytes;

pub(crate) const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// The values that a column stores exactly. `digits` are those of a fraction of a second, and `bytes` is the size in
/// a binary format.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Kind {
    Nullable(Box<Kind>),
    /// Null stands for the default value.
    Defaulted(Box<Kind>),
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
        /// For dates, and for texts without an offset. None is UTC.
        zone: Option<TimeZone>,
    },
    Uuid,
    Json,
    /// Like `Json`, but a string is the text of the JSON.
    JsonText,
    /// An object, or a string with its JSON.
    JsonObject,
    Array(Box<Kind>),
    /// A list by position, or an object by name.
    Tuple(Vec<(String, Kind)>),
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
    /// The server computes the column.
    Generated,
    /// A type that deliveries cannot write.
    #[default]
    Unwritable,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cell<'a> {
    Null,
    Boolean(bool),
    Integer(i128),
    /// The text is a valid number, and keeps the zeros at its end.
    Decimal(Number<'static>, Cow<'a, str>),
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

impl Cell<'_> {
    pub(crate) fn into_owned(self) -> Cell<'static> {
        match self {
            Cell::Null => Cell::Null,
            Cell::Boolean(flag) => Cell::Boolean(flag),
            Cell::Integer(number) => Cell::Integer(number),
            Cell::Decimal(digits, text) => Cell::Decimal(digits, text.into_owned().into()),
            Cell::Float(number) => Cell::Float(number),
            Cell::Double(number) => Cell::Double(number),
            Cell::Text(text) => Cell::Text(text.into_owned().into()),
            Cell::Bytes(bytes) => Cell::Bytes(bytes.into_owned().into()),
            Cell::Date(date) => Cell::Date(date),
            Cell::Time(time) => Cell::Time(time),
            Cell::Timestamp(time) => Cell::Timestamp(time),
            Cell::Uuid(number) => Cell::Uuid(number),
            Cell::Array(items) => Cell::Array(items.into_iter().map(Cell::into_owned).collect()),
            Cell::Map(entries) => Cell::Map(entries.into_iter().map(|it| it.map(Cell::into_owned)).collect()),
        }
    }

    /// Whether the text from which this number was read is its usual notation. `12e3` may be a code.
    pub(super) fn is_written_as(&self, text: &str) -> bool {
        match self {
            Cell::Integer(number) => number.to_string() == text,
            // The dialect has decoded the text.
            Cell::Decimal(_, read) if read != text => true,
            Cell::Text(_) => true,
            _ => !text.contains(['e', 'E']) && !text.ends_with('.') && text != "-0",
        }
    }
}

pub(crate) type Converted<T> = Result<T, &'static str>;

const OTHER_TYPE: &str = "it has another type";
const INEXACT: &str = "it would be rounded or is out of range";
const OTHER_YEAR: &str =
    "its year is out of range; make it a column of strings with ALTER TABLE, or change it with jq";
const NEEDS_ROUNDING: &str = "it would be rounded, which needs rounding=true";
pub(super) const CHANGED_TEXT: &str =
    "it is a text that would change as a number; declare its type in column.types";
const NEEDS_UNIT: &str = "it is a number; declare its unit in column.types, such as NAME:timestamptz(ms)";

impl Kind {
    pub(crate) fn without_null(&self) -> &Kind {
        match self {
            Kind::Nullable(kind) | Kind::Defaulted(kind) => kind,
            kind => kind,
        }
    }

    /// The nearest type of rows. It is `Json` if the column may have been created for a nested value.
    pub(super) fn row_type(&self) -> Type {
        match self.without_null() {
            Kind::Boolean => Type::Boolean,
            Kind::Integer { .. } => Type::Long,
            Kind::Decimal(_) | Kind::Float | Kind::Double => Type::Double,
            Kind::Text { bytes_max: usize::MAX, .. } => Type::String,
            Kind::Date { .. } => Type::Date,
            Kind::Time { .. } => Type::Time,
            Kind::Timestamp { .. } => Type::Timestamp { has_zone: true },
            Kind::Uuid => Type::Uuid,
            Kind::Array(element) => Type::list(element.row_type()),
            _ => Type::Json,
        }
    }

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

    /// `rounds` permits rounding a fraction, except for an integer, and cutting one of a second.
    pub(crate) fn cell<'a>(&self, value: &'a Value<'_>, rounds: bool) -> Converted<Cell<'a>> {
        Ok(match (self, value) {
            (Kind::Nullable(_) | Kind::Defaulted(_) | Kind::Generated | Kind::Unwritable, Value::Null) => {
                Cell::Null
            }
            (Kind::Nullable(kind) | Kind::Defaulted(kind), _) => return kind.cell(value, rounds),
            (Kind::Generated, _) => return Err("the server computes it; schema.evolution=ignore drops it"),
            (Kind::Unwritable, _) => return Err("deliveries cannot write this column"),
            (_, Value::Null) => return Err("it is null"),
            (Kind::Boolean, Value::Boolean(flag)) => Cell::Boolean(*flag),
            (Kind::Integer { bytes, is_signed }, _) => Cell::Integer(integer(value, *bytes, *is_signed)?),
            (Kind::Decimal(limits), _) => decimal(value, *limits, rounds)?,
            (Kind::Float, Value::Float(float)) => Cell::Float(*float),
            (Kind::Float, _) => Cell::Float(float(value, rounds)?),
            (Kind::Double, Value::Double(float)) => Cell::Double(*float),
            (Kind::Double, _) => Cell::Double(float(value, rounds)?),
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
                let time = timestamp(value, years, None)?;
                (time.time() == Time::midnight())
                    .then_some(Cell::Date(time.date()))
                    .ok_or("it has a time of day")?
            }
            (Kind::Time { digits }, _) => Cell::Time(cut(time(value)?, *digits, rounds)?),
            (Kind::Timestamp { years, digits, zone, .. }, _) => {
                let time = timestamp(value, years, zone.as_ref())?;
                Cell::Timestamp(time.date().to_datetime(cut(time.time(), *digits, rounds)?))
            }
            (Kind::Uuid, Value::Uuid(bytes)) => Cell::Uuid(u128::from_be_bytes(*bytes)),
            (Kind::Uuid, Value::String(text)) => Cell::Uuid(uuid(text).ok_or("it is not a UUID")?),
            (Kind::Parsed | Kind::JsonText, Value::String(text)) => Cell::Text(Cow::Borrowed(text)),
            (Kind::Json | Kind::JsonText, _) => Cell::Text(value.to_json().into()),
            (Kind::JsonObject, _) => Cell::Text(json_object(value)?),
            (Kind::Tuple(members), _) => Cell::Array(tuple(value, members, rounds)?),
            (Kind::Array(kind), Value::List(items)) => {
                Cell::Array(items.iter().map(|item| kind.cell(item, rounds)).collect::<Converted<_>>()?)
            }
            (Kind::Enum { values, .. }, Value::String(text)) => {
                let found = values.iter().find(|(name, _)| name == text);
                Cell::Integer(found.ok_or("the enum does not have this value")?.1.into())
            }
            (Kind::Address { is_v6 }, Value::String(text)) => address(text, *is_v6)?,
            (Kind::Map(kinds), _) => Cell::Map(map(value, kinds, rounds)?),
            _ => return Err(OTHER_TYPE),
        })
    }
}

fn number<'a>(value: &'a Value<'_>) -> Converted<Cow<'a, str>> {
    Ok(match value {
        Value::String(text) if matches!(text.trim_start_matches('-').as_bytes(), [b'0', b'0'..=b'9', ..]) => {
            return Err(CHANGED_TEXT);
        }
        Value::Number(text) | Value::String(text) => Cow::Borrowed(text),
        Value::Long(number) => number.to_string().into(),
        Value::Float(number) => format!("{number:?}").into(),
        Value::Double(number) => format!("{number:?}").into(),
        Value::Decimal { .. } => value.text(),
        _ => return Err(OTHER_TYPE),
    })
}

fn integer(value: &Value<'_>, bytes: usize, is_signed: bool) -> Converted<i128> {
    let number = match value {
        Value::Long(number) => i128::from(*number),
        _ => digits::parse(&number(value)?).ok_or("it is not a number")?.unscaled(0).ok_or(INEXACT)?,
    };
    let bits = (8 * bytes - usize::from(is_signed)).min(127);
    let fits = number >> bits == 0 || is_signed && number >> bits == -1;
    fits.then_some(number).ok_or(INEXACT)
}

fn decimal<'a>(value: &'a Value<'_>, limits: Option<(i64, i64)>, rounds: bool) -> Converted<Cell<'a>> {
    let text = number(value)?;
    let digits = digits::parse(&text).ok_or("it is not a number, or is out of range")?.into_owned();
    let Some((precision, scale)) = limits.filter(|(precision, scale)| !digits.fits(*precision, *scale))
    else {
        return Ok(Cell::Decimal(digits, text));
    };
    let rounded = digits::rounded(&digits, scale).filter(|it| it.fits(precision, scale)).ok_or(INEXACT)?;
    let text = rounded.plain().into();
    rounds.then_some(Cell::Decimal(rounded, text)).ok_or(NEEDS_ROUNDING)
}

fn float<F: FromStr + LowerExp + Copy + Into<f64>>(value: &Value<'_>, rounds: bool) -> Converted<F> {
    let text = number(value)?;
    if ["NaN", "inf", "-inf", "Infinity", "-Infinity"].contains(&&*text) {
        return text.parse().map_err(|_| OTHER_TYPE);
    }
    let number = digits::parse(&text).ok_or("it is not a number, or is out of range")?;
    if let Some(exact) = digits::float(&number, &text) {
        return Ok(exact);
    }
    let nearest = text.parse().ok().filter(|it: &F| f64::is_finite((*it).into())).ok_or(INEXACT)?;
    rounds.then_some(nearest).ok_or(NEEDS_ROUNDING)
}

fn bytes<'a>(value: &'a Value<'_>, length: Option<usize>) -> Converted<Cow<'a, [u8]>> {
    let bytes = value_bytes(value);
    length.is_none_or(|length| length == bytes.len()).then_some(bytes).ok_or("it has another length")
}

/// Keeps so many digits of the fraction of a second.
fn cut(time: Time, digits: u32, rounds: bool) -> Converted<Time> {
    match time.subsec_nanosecond() % 10_i32.pow(9_u32.saturating_sub(digits)) {
        0 => Ok(time),
        excess if rounds => Ok(time.wrapping_sub(SignedDuration::from_nanos(excess.into()))),
        _ => Err(NEEDS_ROUNDING),
    }
}

/// The parser turns a leap second into the second before it, so the text must contain the time as it prints.
fn is_written_in(time: Time, text: &str) -> bool {
    time.second() != 59 || text.contains(&format!("{:02}:{:02}:59", time.hour(), time.minute()))
}

fn time(value: &Value<'_>) -> Converted<Time> {
    let time = match value {
        Value::Time { micros } => Time::midnight().checked_add(SignedDuration::from_micros(*micros)).ok(),
        Value::String(text) if text.bytes().all(|byte| b"0123456789:.".contains(&byte)) => {
            text.parse().ok().filter(|time| is_written_in(*time, text))
        }
        _ => return Err(OTHER_TYPE),
    };
    time.ok_or(INEXACT)
}

fn timestamp(value: &Value<'_>, years: &RangeInclusive<i16>, zone: Option<&TimeZone>) -> Converted<DateTime> {
    let after_epoch = |duration: SignedDuration| EPOCH.checked_add(duration).map_err(|_| INEXACT);
    let (time, offset_seconds) = match value {
        Value::Date { days } => (after_epoch(SignedDuration::from_hours(24 * i64::from(*days)))?, None),
        Value::Timestamp { micros, .. } => (after_epoch(SignedDuration::from_micros(*micros))?, Some(0)),
        Value::String(text) => {
            let pieces = Pieces::parse(text.as_bytes()).map_err(|_| "it is not a time in ISO 8601")?;
            let time = pieces.time().unwrap_or(Time::midnight());
            let offset = pieces.to_numeric_offset();
            if !is_written_in(time, text) || offset.is_none() && text.contains('[') {
                return Err(INEXACT);
            }
            (pieces.date().to_datetime(time), offset.map(|it| it.seconds()))
        }
        Value::Long(_) | Value::Number(_) => return Err(NEEDS_UNIT),
        _ => return Err(OTHER_TYPE),
    };
    let offset_seconds = match (offset_seconds, zone) {
        (None, Some(zone)) => match zone.to_ambiguous_timestamp(time).offset() {
            AmbiguousOffset::Unambiguous { offset } | AmbiguousOffset::Fold { before: offset, .. } => {
                offset.seconds()
            }
            _ => return Err("the time zone of the column does not have this time"),
        },
        (seconds, _) => seconds.unwrap_or(0),
    };
    let time = time.checked_sub(SignedDuration::from_secs(offset_seconds.into()));
    time.ok().filter(|time| years.contains(&time.year())).ok_or(OTHER_YEAR)
}

fn json_object<'a>(value: &'a Value<'_>) -> Converted<Cow<'a, str>> {
    let is_object = match value {
        Value::String(text) => matches!(rows::parse_json(text.as_bytes()), Ok(Value::Struct(_))),
        _ => matches!(value, Value::Struct(_) | Value::Map(_)),
    };
    is_object.then(|| value.text()).ok_or("it is not an object")
}

fn tuple<'a>(value: &'a Value<'_>, members: &[(String, Kind)], rounds: bool) -> Converted<Vec<Cell<'a>>> {
    match value {
        Value::List(items) if items.len() == members.len() => {
            // A default would change the list.
            let cell = |kind: &Kind, item| match kind {
                Kind::Defaulted(kind) => kind.cell(item, rounds),
                kind => kind.cell(item, rounds),
            };
            members.iter().zip(items).map(|((_, kind), item)| cell(kind, item)).collect()
        }
        Value::Struct(fields) if fields.iter().all(|(name, _)| members.iter().any(|it| it.0 == *name)) => {
            let member = |name: &str| rows::field(fields, name).unwrap_or(&Value::Null);
            members.iter().map(|(name, kind)| kind.cell(member(name), rounds)).collect()
        }
        Value::List(_) | Value::Struct(_) => Err("it has other members"),
        _ => Err(OTHER_TYPE),
    }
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

fn map<'a>(value: &'a Value<'_>, [keys, values]: &[Kind; 2], rounds: bool) -> Converted<Vec<[Cell<'a>; 2]>> {
    match value {
        Value::Map(entries) => {
            entries.iter().map(|(key, it)| Ok([keys.cell(key, false)?, values.cell(it, rounds)?])).collect()
        }
        Value::Struct(fields) => {
            let key = |name: &'a str| match keys {
                Kind::Bytes { length: None } => Ok(Cell::Bytes(name.as_bytes().into())),
                Kind::Integer { bytes, is_signed } => {
                    integer(&Value::String(name.into()), *bytes, *is_signed).map(Cell::Integer)
                }
                _ => Err(OTHER_TYPE),
            };
            fields.iter().map(|(name, it)| Ok([key(name)?, values.cell(it, rounds)?])).collect()
        }
        _ => Err(OTHER_TYPE),
    }
}
