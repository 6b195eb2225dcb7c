//! Decimal numbers of any size, to check that a column stores a number exactly.

use std::fmt::LowerExp;
use std::str::FromStr;

/// Beyond every double. It limits what a short text such as `1e999999` becomes.
const EXPONENT_MAX: i64 = 1000;

/// `digits` times ten to the power of `exponent`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Digits {
    is_negative: bool,
    /// Without zeros at either end, so it is empty for zero.
    digits: String,
    exponent: i64,
}

impl Digits {
    pub(crate) fn parse(text: &str) -> Option<Digits> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        if whole.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let zeros = all.len() - all.trim_end_matches('0').len();
        let exponent = i64::from(exponent.parse::<i32>().ok()?) - fraction.len() as i64 + zeros as i64;
        match all.trim_matches('0') {
            "" => Some(Digits::default()),
            _ if exponent.abs() > EXPONENT_MAX => None,
            digits => Some(Digits { is_negative: text != unsigned, digits: digits.to_owned(), exponent }),
        }
    }

    pub(crate) fn fits(&self, precision: i64, scale: i64) -> bool {
        self.digits.is_empty()
            || -self.exponent <= scale && self.digits.len() as i64 + self.exponent <= precision - scale
    }

    /// The number times ten to the power of `scale`, if that is a whole number.
    pub(crate) fn unscaled(&self, scale: i64) -> Option<i128> {
        if self.digits.is_empty() {
            return Some(0);
        }
        let factor = 10_i128.checked_pow((self.exponent + scale).try_into().ok()?)?;
        self.digits.parse::<i128>().ok()?.checked_mul(if self.is_negative { -factor } else { factor })
    }

    /// The nearest float, if it prints as the same digits.
    pub(crate) fn float<F: FromStr + LowerExp>(&self, text: &str) -> Option<F> {
        let float: F = text.parse().ok()?;
        let is_same = |printed: String| Digits::parse(&printed).as_ref() == Some(self);
        let fraction = self.digits.len().clamp(1, 800) - 1;
        (is_same(format!("{float:e}")) || is_same(format!("{float:.fraction$e}"))).then_some(float)
    }

    /// Without an exponent.
    pub(crate) fn plain(&self) -> String {
        let sign = if self.is_negative { "-" } else { "" };
        let shift = self.exponent.unsigned_abs() as usize;
        if self.exponent >= 0 {
            return format!("{sign}{:0<1}{}", self.digits, "0".repeat(shift));
        }
        let (whole, fraction) = self.digits.split_at(self.digits.len().saturating_sub(shift));
        format!("{sign}{whole:0<1}.{fraction:0>shift$}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_notation_of_a_number_has_the_same_digits() {
        for (text, plain) in [("1.50", "1.5"), ("-15e-3", "-0.015"), ("1.5E+3", "1500"), ("-0.00e9", "0")] {
            assert_eq!(Digits::parse(text).unwrap().plain(), plain);
        }
        for text in ["", "-", ".5", "1e", " 1", "0x1", "1e1001", "1e99999999999", "NaN"] {
            assert_eq!(Digits::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_float_must_print_as_the_same_digits() {
        let double = |text| Digits::parse(text).unwrap().float::<f64>(text);
        assert_eq!([double("0.1"), double("0.10000000000000001")], [Some(0.1); 2]);
        assert_eq!([double("9007199254740993"), double("1e400"), double("1e-400")], [None; 3]);
    }
}
