//! Exact conversions between the kinds of numbers.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt::LowerExp;

use crate::Value;

/// Above it, a double has gaps between integers, and prints as another integer than it holds.
pub(crate) const DOUBLE_INTEGER_MAX: u64 = 1 << 53;

/// A decimal number without leading and trailing zeros: 0.DIGITS times ten to the power of `magnitude`.
struct Digits<'a> {
    is_negative: bool,
    /// May contain the decimal point.
    text: &'a str,
    magnitude: i64,
}

impl<'a> Digits<'a> {
    /// Returns None unless `text` is digits with an optional minus, fraction and exponent.
    fn parse(text: &'a str) -> Option<Digits<'a>> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        if whole.is_empty() || !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let zeros = whole.bytes().chain(fraction.bytes()).take_while(|digit| *digit == b'0').count();
        Some(Digits {
            is_negative: unsigned.len() < text.len(),
            text: mantissa.trim_matches(['0', '.']),
            magnitude: i64::from(exponent.parse::<i32>().ok()?) + whole.len() as i64 - zeros as i64,
        })
    }

    fn digits(&self) -> impl Iterator<Item = u8> {
        self.text.bytes().filter(|byte| *byte != b'.').map(|byte| byte - b'0')
    }

    fn sign(&self) -> i8 {
        i8::from(!self.text.is_empty()) * if self.is_negative { -1 } else { 1 }
    }

    fn compare(&self, other: &Digits) -> Ordering {
        let by_size = || self.magnitude.cmp(&other.magnitude).then_with(|| self.digits().cmp(other.digits()));
        self.sign().cmp(&other.sign()).then_with(|| match self.sign() {
            0 => Ordering::Equal,
            1 => by_size(),
            _ => by_size().reverse(),
        })
    }
}

pub(crate) fn compare_texts(left: &str, right: &str) -> Option<Ordering> {
    Some(Digits::parse(left)?.compare(&Digits::parse(right)?))
}

/// The number times ten to the power of `scale`, if that is an integer.
pub(crate) fn unscaled_of_text(text: &str, scale: u8) -> Option<i128> {
    let number = Digits::parse(text)?;
    if number.sign() == 0 {
        return Some(0);
    }
    let zeros = u32::try_from(number.magnitude + i64::from(scale) - number.digits().count() as i64).ok()?;
    let digits =
        number.digits().try_fold(0_i128, |sum, digit| sum.checked_mul(10)?.checked_add(digit.into()))?;
    digits.checked_mul(10_i128.checked_pow(zeros)?)?.checked_mul(number.sign().into())
}

/// Whether `float` prints as `text` again, in its shortest form or with as many digits as `text` has.
fn reads_back(float: impl LowerExp, text: &str) -> bool {
    /// Programs print a double with at most this many digits.
    const DIGITS_MAX: usize = 17;
    let Some(number) = Digits::parse(text) else { return false };
    let is_equal =
        |printed: String| Digits::parse(&printed).is_some_and(|back| back.compare(&number).is_eq());
    let places = number.digits().count().clamp(1, DIGITS_MAX) - 1;
    is_equal(format!("{float:e}")) || is_equal(format!("{float:.places$e}"))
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
pub(crate) fn from_big_endian(bytes: &[u8]) -> Option<i128> {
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
