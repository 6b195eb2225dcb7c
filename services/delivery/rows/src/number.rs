//! Exact conversions between the kinds of numbers.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt::LowerExp;

use schemas::decimal::Number;

use crate::{Value, parse_json};

/// Above it, a double has gaps between integers, and prints as another integer than it holds.
pub(crate) const DOUBLE_INTEGER_MAX: u64 = 1 << 53;

pub(crate) fn compare_texts(left: &str, right: &str) -> Option<Ordering> {
    Some(Number::parse(left)?.compare(&Number::parse(right)?))
}

/// The number times ten to the power of `scale`, if that is an integer.
pub(crate) fn unscaled_of_text(text: &str, scale: u8) -> Option<i128> {
    Number::parse(text)?.unscaled(scale.into())
}

/// Also reads `007`, `+5`, `.5` and `5.`, which are not JSON, and ignores spaces around the number.
pub(crate) fn parse_number(text: &str) -> Option<Value<'static>> {
    let text = text.trim_ascii();
    Number::parse_lenient(text)?;
    let sign = if text.starts_with('-') { "-" } else { "" };
    let (mantissa, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    let digits = mantissa.trim_start_matches(['+', '-', '0']).trim_end_matches('.');
    let zero = if digits.is_empty() || digits.starts_with('.') { "0" } else { "" };
    parse_json(format!("{sign}{zero}{digits}{exponent}").as_bytes()).ok().map(Value::into_owned)
}

/// Whether `float` prints as `text` again, in its shortest form or with as many digits as `text` has.
fn reads_back(float: impl LowerExp, text: &str) -> bool {
    /// Programs print a double with at most this many digits.
    const DIGITS_MAX: usize = 17;
    Number::parse(text).is_some_and(|number| number.is_printed_by(float, DIGITS_MAX))
}

/// Every decimal of at most 15 digits survives as a double.
#[inline]
pub(crate) fn is_short(text: &str) -> bool {
    text.len() <= 15 && !text.bytes().any(|byte| byte | 0x20 == b'e')
}

pub(crate) fn format_decimal(unscaled: i128, scale: u8) -> String {
    let (sign, scale) = (if unscaled < 0 { "-" } else { "" }, usize::from(scale));
    let mut text = format!("{sign}{:0>width$}", unscaled.unsigned_abs(), width = scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    text
}

/// Reads a big-endian two's complement integer.
pub fn from_big_endian(bytes: &[u8]) -> Option<i128> {
    let start = if *bytes.first()? >= 0x80 { -1 } else { 0 };
    bytes.iter().try_fold(start, |sum: i128, byte| sum.checked_mul(256)?.checked_add((*byte).into()))
}

pub(crate) fn has_precision(unscaled: i128, precision: u8) -> bool {
    10_u128.checked_pow(precision.into()).is_none_or(|limit| unscaled.unsigned_abs() < limit)
}

impl Value<'_> {
    /// None for other values, and for NaN and the infinities.
    pub(crate) fn number_text(&self) -> Option<Cow<'_, str>> {
        Some(match self {
            Value::Long(value) => value.to_string().into(),
            Value::Float(value) if value.is_finite() => format!("{value:?}").into(),
            Value::Double(value) if value.is_finite() => format!("{value:?}").into(),
            Value::Number(text) => Cow::Borrowed(text),
            Value::Decimal { unscaled, scale } => format_decimal(*unscaled, *scale).into(),
            _ => return None,
        })
    }

    pub(crate) fn exact_unscaled(&self, wanted_scale: u8) -> Option<i128> {
        match self {
            Value::Long(value) => i128::from(*value).checked_mul(10_i128.checked_pow(wanted_scale.into())?),
            Value::Decimal { unscaled, scale } if *scale == wanted_scale => Some(*unscaled),
            // The shortest text of a large float ends with zeros that its value does not have.
            Value::Float(value) if value.fract() == 0.0 => {
                unscaled_of_text(&format!("{value:.0}"), wanted_scale)
            }
            Value::Double(value) if value.fract() == 0.0 => {
                unscaled_of_text(&format!("{value:.0}"), wanted_scale)
            }
            _ => unscaled_of_text(&self.number_text()?, wanted_scale),
        }
    }

    pub(crate) fn exact_double(&self) -> Option<f64> {
        match self {
            Value::Long(value) => (value.unsigned_abs() <= DOUBLE_INTEGER_MAX).then_some(*value as f64),
            Value::Float(value) => Some((*value).into()),
            Value::Double(value) => Some(*value),
            Value::Number(text) if is_short(text) => text.parse().ok(),
            _ => {
                let text = self.number_text()?;
                text.parse().ok().filter(|double: &f64| is_short(&text) || reads_back(double, &text))
            }
        }
    }

    pub(crate) fn exact_float(&self) -> Option<f32> {
        match self {
            Value::Long(_) | Value::Float(_) | Value::Double(_) => {
                let double = self.exact_double()?;
                Some(double as f32).filter(|float| f64::from(*float) == double || double.is_nan())
            }
            _ => {
                let text = self.number_text()?;
                text.parse().ok().filter(|float: &f32| reads_back(float, &text))
            }
        }
    }
}
