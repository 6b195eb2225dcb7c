//! Converts a value to a declared primitive type. The user has chosen the type, so `"007"` may become 7.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemas::temporal::{self, NANOS_PER_SECOND};

use crate::conversion::time_of_nanos;
use crate::fit::parse_nanos;
use crate::number::parse_number;
use crate::{Type, Value};

pub(super) const NANOS_PER_DAY: i128 = 86_400 * NANOS_PER_SECOND;

#[derive(Clone, Debug)]
pub struct Cast {
    pub kind: Type,
    /// What a number counts, if it may be a date or a time.
    pub unit_nanos: Option<i128>,
}

impl Cast {
    /// Leaves a value that it cannot convert.
    pub fn apply(&self, value: &mut Value<'_>, rounds: bool) {
        let cast = match (&self.kind, &*value) {
            (Type::Json, _) | (_, Value::Null) | (Type::String, Value::String(_)) => None,
            (Type::String, _) => Some(Value::String(value.text().into_owned().into())),
            (Type::Bytes, Value::String(text)) => {
                STANDARD.decode(&**text).ok().map(|it| Value::Bytes(it.into()))
            }
            (Type::Bytes, _) => None,
            (Type::Uuid, Value::Bytes(bytes)) => bytes[..].try_into().ok().map(Value::Uuid),
            (Type::Uuid, _) => value.converted(&self.kind),
            (Type::Boolean, _) => boolean(value),
            (Type::Date | Type::Time | Type::Timestamp { .. }, _) => self.time(value, rounds),
            (_, Value::Boolean(flag)) => self.number(&Value::Long((*flag).into()), rounds),
            (_, Value::String(text)) => self.number(parse_number(text).as_ref().unwrap_or(value), rounds),
            _ => self.number(value, rounds),
        };
        if let Some(cast) = cast {
            *value = cast;
        }
    }

    /// The key of a map keeps its text, so that no two keys become equal.
    pub(super) fn apply_to_key(&self, key: &mut Value<'_>) {
        if key.is_null() || (self.kind == Type::String && key.as_str().is_some()) {
            return;
        }
        if let Some(cast) = key.converted(&self.kind).filter(|cast| cast.text() == key.text()) {
            *key = cast;
        }
    }

    fn number(&self, value: &Value<'_>, rounds: bool) -> Option<Value<'static>> {
        value.converted(&self.kind).or_else(|| match self.kind {
            _ if !rounds => None,
            Type::Int | Type::Long | Type::Decimal { scale: 0, .. } => {
                Value::Decimal { unscaled: value.rounded_unscaled(0)?, scale: 0 }.converted(&self.kind)
            }
            _ => value.rounded(&self.kind),
        })
    }

    fn time(&self, value: &Value<'_>, rounds: bool) -> Option<Value<'static>> {
        let nanos = self.nanos_of_count(value, rounds).or_else(|| self.nanos_of_time(value))?;
        let text = match self.kind {
            Type::Date => {
                let days = nanos.div_euclid(NANOS_PER_DAY).try_into().ok()?;
                return (rounds || nanos % NANOS_PER_DAY == 0).then_some(Value::Date { days });
            }
            _ if rounds || nanos % 1000 == 0 => return time_of_nanos(nanos, &self.kind),
            // Only a text has room for nanoseconds. The destination stores it, puts it aside or rejects it.
            Type::Time => temporal::format_time(nanos),
            Type::Timestamp { has_zone: true } => temporal::format_timestamp(nanos),
            _ => temporal::format_local_timestamp(nanos),
        };
        text.map(|text| Value::String(text.into()))
    }

    /// A count outside the years 1 to 9999 most likely has another unit.
    fn nanos_of_count(&self, value: &Value<'_>, rounds: bool) -> Option<i128> {
        const DAYS: std::ops::RangeInclusive<i128> = -719_162..=2_932_896;
        let unit = self.unit_nanos.or((self.kind == Type::Date).then_some(NANOS_PER_DAY))?;
        let parsed = value.as_str().and_then(parse_number);
        let count = parsed.as_ref().unwrap_or(value);
        let scale = unit.min(NANOS_PER_SECOND).ilog10() as u8;
        let unscaled =
            count.exact_unscaled(scale).or_else(|| count.rounded_unscaled(scale).filter(|_| rounds))?;
        let nanos = unscaled.checked_mul((unit / NANOS_PER_SECOND).max(1))?;
        DAYS.contains(&nanos.div_euclid(NANOS_PER_DAY)).then_some(nanos)
    }

    /// A time without an offset is in UTC.
    fn nanos_of_time(&self, value: &Value<'_>) -> Option<i128> {
        match value {
            _ if self.kind == Type::Time => parse_nanos(value.as_str()?, &self.kind),
            Value::Date { days } => Some(i128::from(*days) * NANOS_PER_DAY),
            Value::Timestamp { micros, .. } => Some(i128::from(*micros) * 1000),
            Value::String(text) => [true, false]
                .into_iter()
                .find_map(|has_zone| parse_nanos(text, &Type::Timestamp { has_zone }))
                .or_else(|| Some(i128::from(temporal::parse_date(text)?) * NANOS_PER_DAY)),
            _ => None,
        }
    }
}

fn boolean(value: &Value<'_>) -> Option<Value<'static>> {
    match value.text().to_ascii_lowercase().as_str() {
        "true" | "1" => Some(Value::Boolean(true)),
        "false" | "0" => Some(Value::Boolean(false)),
        _ => None,
    }
}
