//! Exact arithmetic on the text of numbers. With floats, 19.99 would not be a multiple of 0.01, and
//! 64-bit limits would be rounded.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt::{self, LowerExp, Write};

/// The significant digits of a divisor. Ten times the remainder must fit into 128 bits.
pub(crate) const DIVISOR_DIGITS_MAX: usize = 37;
/// Larger exponents count as this one.
const EXPONENT_MAX: i64 = 1 << 50;

/// The parts of a number as it is written.
pub(crate) struct Notation<'a> {
    pub(crate) is_negative: bool,
    /// `whole`, the point and `fraction`.
    mantissa: &'a str,
    pub(crate) whole: &'a str,
    pub(crate) fraction: &'a str,
    /// Not validated, because the callers accept different ranges.
    pub(crate) exponent: &'a str,
}

impl<'a> Notation<'a> {
    /// Requires at least one digit. The sign, the point and the exponent are optional.
    #[inline(always)]
    pub(crate) fn split(text: &'a str) -> Option<Notation<'a>> {
        let digits = |text: &'a str| text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (whole, rest) = digits(unsigned);
        let (fraction, rest) = rest.strip_prefix('.').map_or(("", rest), digits);
        let exponent = if rest.is_empty() { "0" } else { rest.strip_prefix(['e', 'E'])? };
        let mantissa = &unsigned[..unsigned.len() - rest.len()];
        let notation = Notation { is_negative: text.starts_with('-'), mantissa, whole, fraction, exponent };
        (!whole.is_empty() || !fraction.is_empty()).then_some(notation)
    }

    #[inline(always)]
    fn with_exponent(&self, exponent: i64) -> Number<'a> {
        let is_significant = |byte| byte > b'0';
        let Some(start) = self.mantissa.bytes().position(is_significant) else { return Number::default() };
        let end = self.mantissa.bytes().rposition(is_significant).unwrap_or(start) + 1;
        let point = self.whole.len();
        Number {
            sign: if self.is_negative { -1 } else { 1 },
            digits: self.mantissa[start..end].into(),
            digit_count: end - start - usize::from((start..end).contains(&point)),
            magnitude: exponent + point as i64 - start as i64 + i64::from(start > point),
        }
    }
}

/// The value is `sign * 0.DIGITS * 10^magnitude`. The default is zero.
#[derive(Clone, Debug, Default, Eq)]
pub struct Number<'a> {
    sign: i8,
    /// Without leading and trailing zeros. It may contain the point of the text, which has no meaning here.
    digits: Cow<'a, str>,
    digit_count: usize,
    magnitude: i64,
}

impl<'a> Number<'a> {
    /// `text` is a valid JSON number.
    pub(crate) fn new(text: &'a str) -> Number<'a> {
        let Some(notation) = Notation::split(text) else { return Number::default() };
        let size = notation.exponent.bytes().filter(u8::is_ascii_digit);
        let size = size.fold(0, |size, digit| (size * 10 + i64::from(digit - b'0')).min(EXPONENT_MAX));
        notation.with_exponent(if notation.exponent.starts_with('-') { -size } else { size })
    }

    /// Accepts digits with an optional minus, fraction and exponent. The exponent must fit 32 bits.
    pub fn parse(text: &'a str) -> Option<Number<'a>> {
        matches!(text.as_bytes(), [b'0'..=b'9', ..] | [b'-', b'0'..=b'9', ..])
            .then(|| Number::parse_lenient(text))?
    }

    /// Also accepts `+1` and `.5`.
    pub fn parse_lenient(text: &'a str) -> Option<Number<'a>> {
        let notation = Notation::split(text)?;
        Some(notation.with_exponent(notation.exponent.parse::<i32>().ok()?.into()))
    }

    pub fn into_owned(self) -> Number<'static> {
        Number { digits: self.digits.into_owned().into(), ..self }
    }

    fn digits(&self) -> impl Iterator<Item = u8> {
        self.digits.bytes().filter_map(|byte| byte.checked_sub(b'0'))
    }

    /// Whether SQL's `decimal(precision, scale)` holds the number exactly.
    pub fn fits(&self, precision: i64, scale: i64) -> bool {
        self.sign == 0 || -self.last_place() <= scale && self.magnitude <= precision - scale
    }

    /// The number times ten to the power of `scale`, if that is an integer.
    pub fn unscaled(&self, scale: i64) -> Option<i128> {
        if self.sign == 0 {
            return Some(0);
        }
        let factor = 10_i128.checked_pow((self.last_place() + scale).try_into().ok()?)?;
        let digits =
            self.digits().try_fold(0_i128, |sum, digit| sum.checked_mul(10)?.checked_add(digit.into()))?;
        digits.checked_mul(if self.sign < 0 { -factor } else { factor })
    }

    /// Whether `float` prints as this number, in its shortest form or with up to `digits_max` digits.
    pub fn is_printed_by(&self, float: impl LowerExp, digits_max: usize) -> bool {
        let is_equal = |printed: String| Number::parse(&printed).as_ref() == Some(self);
        let places = self.digit_count.clamp(1, digits_max) - 1;
        is_equal(format!("{float:e}")) || is_equal(format!("{float:.places$e}"))
    }

    /// The text without an exponent. The caller must limit `last_place`, which determines the length.
    pub fn plain(&self) -> String {
        let sign = if self.sign < 0 { "-" } else { "" };
        let digits = self.digits.replace('.', "");
        let shift = self.last_place().unsigned_abs() as usize;
        if self.is_integer() {
            return format!("{sign}{digits:0<1}{}", "0".repeat(shift));
        }
        let (whole, fraction) = digits.split_at(digits.len().saturating_sub(shift));
        format!("{sign}{whole:0<1}.{fraction:0>shift$}")
    }

    /// The power of ten of the last digit.
    pub fn last_place(&self) -> i64 {
        self.magnitude - self.digit_count as i64
    }

    pub(crate) fn is_integer(&self) -> bool {
        self.last_place() >= 0
    }

    pub(crate) fn is_divisor(&self) -> bool {
        self.sign != 0 && self.digit_count <= DIVISOR_DIGITS_MAX
    }

    /// Returns None for negative numbers and fractions. Saturates.
    pub(crate) fn as_count(&self) -> Option<u64> {
        let zeros = std::iter::repeat_n(0, self.last_place().clamp(0, 20) as usize);
        let append = |count: u64, digit: u8| count.saturating_mul(10).saturating_add(digit.into());
        (self.sign >= 0 && self.is_integer()).then(|| self.digits().chain(zeros).fold(0, append))
    }

    pub fn compare(&self, other: &Number<'_>) -> Ordering {
        let size = || self.magnitude.cmp(&other.magnitude).then_with(|| self.digits().cmp(other.digits()));
        self.sign.cmp(&other.sign).then_with(|| if self.sign < 0 { size().reverse() } else { size() })
    }

    /// `divisor.is_divisor()` must hold.
    pub(crate) fn is_multiple_of(&self, divisor: &Number<'_>) -> bool {
        let zeros = self.last_place() - divisor.last_place();
        if self.sign == 0 || zeros < 0 {
            return self.sign == 0;
        }
        let modulus = divisor.digits().fold(0, |value, digit| value * 10 + u128::from(digit));
        // Zeros only add the factors 2 and 5, and a modulus has fewer than four of them for each digit.
        let zeros = std::iter::repeat_n(0, zeros.min(4 * divisor.digit_count as i64) as usize);
        self.digits().chain(zeros).fold(0, |rest, digit| (rest * 10 + u128::from(digit)) % modulus) == 0
    }
}

/// Equal numbers have the same text.
impl fmt::Display for Number<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if self.sign < 0 { "-." } else { "." })?;
        self.digits().try_for_each(|digit| out.write_char(char::from(b'0' + digit)))?;
        write!(out, "e{}", self.magnitude)
    }
}

impl PartialEq for Number<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.compare(other).is_eq()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_ordered_by_value() {
        let ascending =
            ["-1e40", "-10", "-9.5", "-0.0", ".05", "0.5", "9.50", "10", "10.000000000000000000001", "1E+3"];
        let numbers = ascending.map(|text| Number::parse_lenient(text).unwrap());
        assert!(numbers.is_sorted_by(|one, other| one.compare(other).is_lt()));
        assert_eq!(Number::parse_lenient("0120.0"), Number::parse_lenient("1.2e2"));
        assert!(
            ["", "-", ".", "1.2.3", "1e", "inf", "0x1"]
                .iter()
                .all(|text| Number::parse_lenient(text).is_none())
        );
    }

    #[test]
    fn the_position_of_the_point_does_not_change_a_result() {
        for text in ["-12.50", "-0012.5", "-0.0125e3", "-1250.e-2", "-125E-1"] {
            let number = Number::parse(text).unwrap();
            assert_eq!(number.plain(), "-12.5");
            assert_eq!([0, 2, 38].map(|scale| number.unscaled(scale)), [None, Some(-1250), None]);
            assert_eq!([number.fits(3, 1), number.fits(3, 2), number.fits(3, 0)], [true, false, false]);
        }
        assert_eq!(["+1", ".5", "-.5"].map(Number::parse), [None, None, None]);
    }
}
