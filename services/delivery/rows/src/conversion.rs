//! The conversions that a setting must permit: to another type without loss, and to fewer digits.

use std::borrow::Cow;

use schemas::decimal::Number;

use crate::column::{PRECISION_MAX, position_of};
use crate::fit::{DAY_MICROS, decimal, parse_nanos};
use crate::number::{parse_number, unscaled_of_text};
use crate::{Type, Value};

impl Value<'_> {
    /// The value in a primitive type, if it has the same text there: `"12"` can be a number, but `"012"` cannot.
    pub(crate) fn converted(&self, kind: &Type) -> Option<Value<'static>> {
        if let Some(value) = self.fit_primitive(kind) {
            return Some(value.into_owned());
        }
        match (self, kind) {
            (Value::Bytes(_), _) => None,
            (_, Type::String) => Some(Value::String(self.text().into_owned().into())),
            (Value::String(text), Type::Boolean) => text.parse().ok().map(Value::Boolean),
            (Value::String(text), _) => {
                let number = match &**text {
                    "NaN" | "Infinity" | "-Infinity" => Value::Double(text.parse().ok()?),
                    _ => parse_number(text)?,
                };
                let value = number.fit_primitive(kind)?.into_owned();
                let is_same = matches!(value.text().strip_prefix(&**text), Some("" | ".0"));
                is_same.then_some(value)
            }
            _ => None,
        }
    }

    /// Whether `Declarations::convert` has given each declared part its type. A time may have nanoseconds.
    pub fn has_declared_type(&self, kind: &Type, ignores_case: bool) -> bool {
        let has = |part: &Value<'_>, kind| part.has_declared_type(kind, ignores_case);
        match (self, kind) {
            (Value::Struct(row), Type::Struct(fields)) => fields.iter().all(|it| {
                position_of(row, &it.name, ignores_case).is_none_or(|at| has(&row[at].1, &it.kind))
            }),
            (Value::Null, _) | (_, Type::Json | Type::Struct(_)) => true,
            (Value::List(items), Type::List(element)) => items.iter().all(|it| has(it, &element.kind)),
            (Value::Map(entries), Type::Map(entry)) => {
                entries.iter().all(|(key, it)| has(key, &entry[0].kind) && has(it, &entry[1].kind))
            }
            (Value::String(_), Type::Time | Type::Timestamp { .. }) => self.rounded(kind).is_some(),
            _ => self.fit_primitive(kind).is_some(),
        }
    }

    /// The nearest float, double or decimal with a fraction. A time is cut to microseconds, so that it keeps its day.
    pub fn rounded(&self, kind: &Type) -> Option<Value<'static>> {
        match *kind {
            Type::Float => {
                self.number_text()?.parse().ok().filter(|it: &f32| it.is_finite()).map(Value::Float)
            }
            Type::Double => {
                self.number_text()?.parse().ok().filter(|it: &f64| it.is_finite()).map(Value::Double)
            }
            Type::Decimal { precision, scale: scale @ 1.. } => {
                decimal(self.rounded_unscaled(scale)?, precision, scale)
            }
            _ => time_of_nanos(parse_nanos(self.as_str()?, kind)?, kind),
        }
    }

    /// The number times ten to the power of `scale`. As in SQL, a half is rounded away from zero.
    pub(crate) fn rounded_unscaled(&self, scale: u8) -> Option<i128> {
        let text = self.as_str().map(Cow::Borrowed).or_else(|| self.number_text())?;
        let number = Number::parse(&text)?;
        let places = -number.last_place();
        if places <= scale.into() {
            return number.unscaled(scale.into());
        }
        if places > text.len() as i64 + i64::from(PRECISION_MAX) {
            return Some(0);
        }
        let plain = number.plain();
        let (kept, dropped) = plain.split_at(plain.find('.')? + 1 + usize::from(scale));
        let step = if plain.starts_with('-') { -1 } else { 1 };
        unscaled_of_text(kept, scale)?.checked_add(if dropped >= "5" { step } else { 0 })
    }
}

/// Drops the digits below a microsecond.
pub(crate) fn time_of_nanos(nanos: i128, kind: &Type) -> Option<Value<'static>> {
    let micros = nanos.div_euclid(1000).try_into().ok()?;
    match *kind {
        Type::Time if (0..DAY_MICROS).contains(&micros) => Some(Value::Time { micros }),
        Type::Timestamp { has_zone } => Some(Value::Timestamp { micros, has_zone }),
        _ => None,
    }
}
