//! Exact arithmetic on the text of JSON numbers. With floats, 19.99 would not be a multiple of 0.01, and
//! 64-bit limits would be rounded.

use std::cmp::Ordering;
use std::fmt::{self, Write};

/// The significant digits of a divisor. Ten times the remainder must fit into 128 bits.
pub(crate) const DIVISOR_DIGITS_MAX: usize = 37;
/// Larger exponents count as this one.
const EXPONENT_MAX: i64 = 1 << 50;

/// The value is `sign * 0.DIGITS * 10^magnitude`. The digits have no leading or trailing zeros.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Number<'a> {
    sign: i8,
    /// The digits before and after the dot in the text.
    digits: [&'a [u8]; 2],
    magnitude: i64,
}

impl<'a> Number<'a> {
    /// `text` is a valid JSON number.
    pub(crate) fn new(text: &'a str) -> Number<'a> {
        let (sign, unsigned) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
        let (mantissa, exponent) = split(unsigned.as_bytes(), |byte| matches!(byte, b'e' | b'E'));
        let (whole, fraction) = split(mantissa, |byte| *byte == b'.');
        let size = exponent.iter().filter(|byte| byte.is_ascii_digit());
        let size = size.fold(0, |size, digit| (size * 10 + i64::from(digit - b'0')).min(EXPONENT_MAX));
        let exponent = if exponent.first() == Some(&b'-') { -size } else { size };
        let (digits, point) = match (whole, without_trailing_zeros(fraction)) {
            (b"0", []) => return Number { sign: 0, digits: [&[], &[]], magnitude: 0 },
            (b"0", fraction) => {
                let zeros = fraction.iter().take_while(|digit| **digit == b'0').count();
                ([&[][..], &fraction[zeros..]], -(zeros as i64))
            }
            (_, []) => ([without_trailing_zeros(whole), &[][..]], whole.len() as i64),
            (_, fraction) => ([whole, fraction], whole.len() as i64),
        };
        Number { sign, digits, magnitude: point + exponent }
    }

    fn digits(self) -> impl Iterator<Item = u8> {
        self.digits[0].iter().chain(self.digits[1]).map(|digit| digit - b'0')
    }

    fn digit_count(self) -> usize {
        self.digits[0].len() + self.digits[1].len()
    }

    /// The power of ten of the last digit.
    fn last_place(self) -> i64 {
        self.magnitude - self.digit_count() as i64
    }

    pub(crate) fn is_integer(self) -> bool {
        self.last_place() >= 0
    }

    pub(crate) fn is_divisor(self) -> bool {
        self.sign != 0 && self.digit_count() <= DIVISOR_DIGITS_MAX
    }

    /// Returns None for negative numbers and fractions. Saturates.
    pub(crate) fn as_count(self) -> Option<u64> {
        let zeros = std::iter::repeat_n(0, self.last_place().clamp(0, 20) as usize);
        let append = |count: u64, digit: u8| count.saturating_mul(10).saturating_add(digit.into());
        (self.sign >= 0 && self.is_integer()).then(|| self.digits().chain(zeros).fold(0, append))
    }

    pub(crate) fn compare(self, other: Number<'_>) -> Ordering {
        let size = || self.magnitude.cmp(&other.magnitude).then_with(|| self.digits().cmp(other.digits()));
        self.sign.cmp(&other.sign).then_with(|| if self.sign < 0 { size().reverse() } else { size() })
    }

    /// `divisor.is_divisor()` must hold.
    pub(crate) fn is_multiple_of(self, divisor: Number<'_>) -> bool {
        let zeros = self.last_place() - divisor.last_place();
        if self.sign == 0 || zeros < 0 {
            return self.sign == 0;
        }
        let modulus = divisor.digits().fold(0, |value, digit| value * 10 + u128::from(digit));
        // Zeros only add the factors 2 and 5, and a modulus has fewer than four of them for each digit.
        let zeros = std::iter::repeat_n(0, zeros.min(4 * divisor.digit_count() as i64) as usize);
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

fn split(text: &[u8], is_separator: impl Fn(&u8) -> bool) -> (&[u8], &[u8]) {
    text.iter().position(is_separator).map_or((text, &[]), |at| (&text[..at], &text[at + 1..]))
}

fn without_trailing_zeros(digits: &[u8]) -> &[u8] {
    &digits[..digits.iter().rposition(|digit| *digit != b'0').map_or(0, |last| last + 1)]
}
