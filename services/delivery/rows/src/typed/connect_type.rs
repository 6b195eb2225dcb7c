//! The logical types of Kafka Connect and Debezium. JSON and Avro share this mapping.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemas::avro::TimeUnit;
use schemas::temporal::{self, NANOS_PER_SECOND};

use super::large_decimal;
use crate::column::PRECISION_MAX;
use crate::fault::Fault;
use crate::fit::{DAY_MICROS, parse};
use crate::{Type, Value, from_big_endian};

/// A longer string of bits is not padded. An empty value could otherwise become a large text.
const PADDED_BITS_MAX: usize = 1024;
/// The microseconds by which PostgreSQL's driver means `-infinity` and `infinity`.
const INFINITE_MICROS: [i64; 2] = [-9_223_372_036_832_400_000, 9_223_372_036_825_200_000];

/// Which logical types are converted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mapping {
    #[default]
    All,
    /// Not Debezium's, as in most sinks of Kafka Connect.
    Kafka,
    /// Those of release 0.2, so that its tables keep their columns.
    Basic,
}

impl Mapping {
    pub(super) fn ignores(self, name: &str) -> bool {
        self == Mapping::Kafka && name.starts_with("io.debezium.")
    }
}

/// An infinite date or timestamp becomes the largest number of its type, with its sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectType {
    Date,
    Time(TimeUnit),
    Timestamp(TimeUnit),
    /// A text, or milliseconds.
    ZonedTimestamp,
    Duration(TimeUnit),
    /// The length is 0 if it varies.
    Bits {
        length: usize,
    },
    Decimal {
        precision: u32,
        scale: i32,
    },
    VariableDecimal,
    Uuid,
    Bytes,
    /// It stays as it is. A database can store it with this type.
    Text(&'static str),
}

impl ConnectType {
    /// What Debezium sends instead of a large value that an update has not changed.
    pub const PLACEHOLDER: &str = "__debezium_unavailable_value";

    /// The placeholder of an array of integers has one byte in each item. The items may since have got another type.
    pub fn is_placeholder_list(items: &[Value<'_>]) -> bool {
        use ConnectType::{Duration, Time, Timestamp};
        use TimeUnit::{Micros, Nanos};
        let is_byte = |(item, byte): (&Value<'_>, u8)| match *item {
            Value::Date { days } => days == i32::from(byte),
            Value::Time { micros } | Value::Timestamp { micros, .. } => {
                [1, 1000, 1_000_000].iter().any(|unit| micros == i64::from(byte) * unit)
            }
            Value::List(_) | Value::Map(_) | Value::Struct(_) => false,
            _ => {
                let texts = [Time(Nanos), Timestamp(Nanos), Duration(Micros), Duration(Nanos)];
                item.text().parse::<f64>() == Ok(f64::from(byte))
                    || texts
                        .iter()
                        .filter_map(|it| it.read_integer(byte.into()))
                        .any(|it| it.as_str() == item.as_str())
            }
        };
        items.len() == Self::PLACEHOLDER.len() && items.iter().zip(Self::PLACEHOLDER.bytes()).all(is_byte)
    }

    pub(super) fn named<'p>(name: &str, parameter: impl Fn(&str) -> Option<&'p str>) -> Option<ConnectType> {
        use TimeUnit::{Micros, Millis, Nanos};
        Some(match name.strip_prefix("io.debezium.").or_else(|| name.strip_prefix("org.apache.kafka."))? {
            "connect.data.Date" | "time.Date" | "time.IsoDate" => ConnectType::Date,
            "connect.data.Time" | "time.Time" => ConnectType::Time(Millis),
            "time.MicroTime" | "time.IsoTime" => ConnectType::Time(Micros),
            "time.NanoTime" => ConnectType::Time(Nanos),
            "time.Timestamp" => ConnectType::Timestamp(Millis),
            "time.MicroTimestamp" | "time.IsoTimestamp" => ConnectType::Timestamp(Micros),
            "time.NanoTimestamp" => ConnectType::Timestamp(Nanos),
            "connect.data.Timestamp" | "time.ZonedTimestamp" => ConnectType::ZonedTimestamp,
            "time.MicroDuration" => ConnectType::Duration(Micros),
            "time.NanoDuration" => ConnectType::Duration(Nanos),
            "time.Interval" => ConnectType::Text("interval"),
            "time.ZonedTime" => ConnectType::Text("time with time zone"),
            "data.Json" => ConnectType::Text("json"),
            "data.Xml" => ConnectType::Text("xml"),
            "data.Uuid" => ConnectType::Uuid,
            "data.VariableScaleDecimal" => ConnectType::VariableDecimal,
            "data.Bits" => {
                let is_varying = parameter("__debezium.source.column.type") == Some("VARBIT");
                let length = parameter("length").filter(|_| !is_varying).and_then(|it| it.parse().ok());
                ConnectType::Bits { length: length.unwrap_or(0) }
            }
            "connect.data.Decimal" => {
                let precision = parameter("connect.decimal.precision").and_then(|it| it.parse().ok());
                ConnectType::Decimal {
                    precision: precision.filter(|digits| *digits > 0).unwrap_or(PRECISION_MAX.into()),
                    scale: parameter("scale")?.parse().ok()?,
                }
            }
            _ => return None,
        })
    }

    pub(super) fn column_type(self) -> Type {
        match self {
            ConnectType::Date => Type::Date,
            ConnectType::Time(TimeUnit::Nanos) | ConnectType::Timestamp(TimeUnit::Nanos) => Type::String,
            ConnectType::Time(_) => Type::Time,
            ConnectType::Timestamp(_) => Type::Timestamp { has_zone: false },
            ConnectType::ZonedTimestamp => Type::Timestamp { has_zone: true },
            ConnectType::Duration(_) | ConnectType::Bits { .. } | ConnectType::Text(_) => Type::String,
            ConnectType::Decimal { precision: precision @ ..=38, scale: scale @ 0..=38 } => {
                Type::Decimal { precision: (precision as u8).max(scale as u8), scale: scale as u8 }
            }
            ConnectType::Decimal { .. } | ConnectType::VariableDecimal => Type::Json,
            ConnectType::Uuid => Type::Uuid,
            ConnectType::Bytes => Type::Bytes,
        }
    }

    /// Only if it says more than `column_type`.
    pub(super) fn sql_type(self) -> Option<&'static str> {
        match self {
            ConnectType::Text(name) => Some(name),
            ConnectType::Duration(_) => Some("interval"),
            ConnectType::Bits { .. } => Some("bit varying"),
            _ => (self.column_type() == Type::Json).then_some("numeric"),
        }
    }

    /// None if the value is not an encoding of this type. Bytes may be given as Base64.
    pub fn convert(self, value: &Value<'_>) -> Option<Value<'static>> {
        match (self, value) {
            (ConnectType::Bytes, _) => Some(Value::Bytes(bytes(value)?.into_owned().into())),
            (ConnectType::Bits { length }, _) => Some(Value::String(bits(&bytes(value)?, length).into())),
            (ConnectType::Decimal { scale, .. }, _) => decimal(value, &self.column_type(), scale),
            (ConnectType::VariableDecimal, _) => {
                let Value::Long(scale) = value.member("scale")? else { return None };
                large_decimal(&bytes(value.member("value")?)?, i32::try_from(*scale).ok()?).ok()
            }
            (_, Value::Long(number)) => self.read_integer(*number),
            (_, Value::String(text)) => self.read_text(text),
            _ => None,
        }
    }

    /// An invalid encoding is an error, because a column could store it as if it were the value.
    pub(super) fn convert_checked(self, value: &Value<'_>) -> Result<Option<Value<'static>>, Fault> {
        use ConnectType::{Bits, Bytes, Decimal, VariableDecimal};
        let is_encoded = matches!(
            (self, value),
            (Bytes | Bits { .. } | Decimal { .. }, Value::String(_) | Value::Bytes(_))
                | (VariableDecimal, Value::Struct(_))
        );
        match self.convert(value) {
            None if is_encoded && value.as_str() != Some(ConnectType::PLACEHOLDER) => {
                Err(Fault::new("the value does not fit its type in the schema"))
            }
            converted => Ok(converted),
        }
    }

    fn read_integer(self, number: i64) -> Option<Value<'static>> {
        let nanos = |unit: TimeUnit| i128::from(number) * unit.nanos();
        let string = |text: String| Value::String(text.into());
        match self {
            ConnectType::Date => date(number),
            ConnectType::Time(TimeUnit::Nanos) => temporal::format_time(number.into()).map(string),
            ConnectType::Time(unit) => Some(Value::Time { micros: (nanos(unit) / 1000).try_into().ok()? }),
            ConnectType::Timestamp(TimeUnit::Nanos) => {
                temporal::format_local_timestamp(number.into()).map(string)
            }
            ConnectType::Timestamp(unit) => Some(timestamp(nanos(unit) / 1000, false)),
            ConnectType::ZonedTimestamp => Some(timestamp(i128::from(number) * 1000, true)),
            ConnectType::Duration(unit) => Some(string(duration(nanos(unit)))),
            _ => None,
        }
    }

    /// With `time.precision.mode=isostring`, the types without a zone also end with Z.
    fn read_text(self, text: &str) -> Option<Value<'static>> {
        let kind = self.column_type();
        let text = if self == ConnectType::ZonedTimestamp { text } else { text.trim_end_matches('Z') };
        match (&kind, text) {
            (Type::Timestamp { has_zone }, "infinity") => Some(timestamp(i128::MAX, *has_zone)),
            (Type::Timestamp { has_zone }, "-infinity") => Some(timestamp(i128::MIN, *has_zone)),
            (Type::Date | Type::Timestamp { .. }, _) => with_any_year(text, &kind),
            _ => parse(text, &kind),
        }
    }
}

fn bytes<'v>(value: &'v Value<'_>) -> Option<Cow<'v, [u8]>> {
    match value {
        Value::Bytes(bytes) => Some(Cow::Borrowed(bytes)),
        Value::String(text) => STANDARD.decode(&**text).ok().map(Cow::Owned),
        _ => None,
    }
}

fn decimal(value: &Value<'_>, kind: &Type, scale: i32) -> Option<Value<'static>> {
    // The converter writes numbers with `decimal.format=NUMERIC`.
    if matches!(value, Value::Long(_) | Value::Number(_)) {
        return parse(&value.text(), kind);
    }
    let bytes = bytes(value)?;
    match (kind, from_big_endian(&bytes)) {
        (Type::Decimal { scale, .. }, Some(unscaled)) => Some(Value::Decimal { unscaled, scale: *scale }),
        // Debezium reads PostgreSQL's negative scales as unsigned numbers of 11 bits.
        _ if (1048..2048).contains(&scale) => large_decimal(&without_zeros(&bytes, scale as u32)?, 0).ok(),
        _ => large_decimal(&bytes, scale).ok(),
    }
}

/// Divides a big-endian two's complement integer by a power of ten. None if that leaves a remainder.
fn without_zeros(number: &[u8], zeros: u32) -> Option<Vec<u8>> {
    const BYTES_MAX: usize = 2048;
    const ZEROS_PER_PASS: u32 = 16;
    let is_negative = *number.first().filter(|_| number.len() <= BYTES_MAX)? >= 0x80;
    let mut number = number.to_vec();
    for removed in (0..zeros).step_by(ZEROS_PER_PASS as usize) {
        let divisor = 10_u64.pow(ZEROS_PER_PASS.min(zeros - removed));
        let mut remainder = if is_negative { divisor - 1 } else { 0 };
        for byte in &mut number {
            let part = remainder * 256 + u64::from(*byte);
            *byte = (part / divisor) as u8;
            remainder = part % divisor;
        }
        if remainder != 0 {
            return None;
        }
    }
    let sign = if is_negative { 0xff } else { 0 };
    let sign_bytes = number.iter().take_while(|byte| **byte == sign).count();
    Some(number.split_off(sign_bytes.saturating_sub(1)))
}

/// The bytes are a little-endian number.
fn bits(bytes: &[u8], length: usize) -> String {
    if bytes == ConnectType::PLACEHOLDER.as_bytes() {
        return ConnectType::PLACEHOLDER.to_owned();
    }
    let digits = |byte: u8| (0..8).rev().map(move |at| char::from(b'0' + ((byte >> at) & 1)));
    let text: String =
        bytes.iter().rev().copied().flat_map(digits).skip_while(|digit| *digit == '0').collect();
    let width = if length > PADDED_BITS_MAX { 1 } else { length.max(1) };
    format!("{text:0>width$}")
}

/// Debezium's infinite dates are numbers that have overflowed: in a snapshot, in the log, and as a snapshot's text.
/// Debezium 3.7 has another number for `infinity`, which is after PostgreSQL's last date.
fn date(days: i64) -> Option<Value<'static>> {
    let days = match days {
        -622_191_234 | -2_147_472_692 | 106_751_991_166 | 2_146_033_979 => i32::MAX,
        -625_821_272 | -2_147_472_691 | 106_748_361_128 => -i32::MAX,
        _ => days.try_into().ok()?,
    };
    Some(Value::Date { days })
}

fn timestamp(micros: i128, has_zone: bool) -> Value<'static> {
    let [lowest, highest] = INFINITE_MICROS.map(i128::from);
    let micros = match micros {
        _ if micros <= lowest => -i64::MAX,
        _ if micros >= highest => i64::MAX,
        _ => micros as i64,
    };
    Value::Timestamp { micros, has_zone }
}

/// Also reads years such as `-0043` and `+12345`. The calendar repeats after 400 years.
fn with_any_year(text: &str, kind: &Type) -> Option<Value<'static>> {
    const CYCLE_DAYS: i64 = 146_097;
    if !text.starts_with(['+', '-']) {
        return parse(text, kind);
    }
    let (year, rest) = text.split_at(text[1..].find('-')? + 1);
    let year = i64::from(year.parse::<i32>().ok()?);
    let shift = (year - 2000).div_euclid(400) * CYCLE_DAYS;
    match parse(&format!("{}{rest}", 2000 + year.rem_euclid(400)), kind)? {
        Value::Date { days } => date(i64::from(days) + shift),
        Value::Timestamp { micros, has_zone } => {
            Some(timestamp(i128::from(micros) + i128::from(shift) * i128::from(DAY_MICROS), has_zone))
        }
        _ => None,
    }
}

/// In ISO 8601, with a sign on each part, as PostgreSQL reads it.
fn duration(nanos: i128) -> String {
    let seconds = nanos / NANOS_PER_SECOND;
    let sign = if nanos % (60 * NANOS_PER_SECOND) < 0 { "-" } else { "" };
    let fraction = temporal::format_fraction((nanos % NANOS_PER_SECOND).unsigned_abs() as u32);
    format!(
        "P{}DT{}H{}M{sign}{}{fraction}S",
        seconds / 86_400,
        seconds / 3600 % 24,
        seconds / 60 % 60,
        (seconds % 60).abs()
    )
}
