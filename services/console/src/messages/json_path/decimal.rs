//! Compares decimal numbers of any length exactly.

use std::cmp::Ordering;

/// The value is `0.digits` times ten to the power of `exponent`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Decimal {
    /// -1, 0 or 1.
    sign: i8,
    exponent: i64,
    /// Without leading and trailing zeros.
    digits: String,
}

impl Decimal {
    pub(super) fn parse(text: &str) -> Option<Decimal> {
        let (sign, text) =
            text.strip_prefix('-').map_or((1, text.strip_prefix('+').unwrap_or(text)), |rest| (-1, rest));
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = || whole.bytes().chain(fraction.bytes());
        if all().next().is_none() || !all().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let zeros = all().take_while(|byte| *byte == b'0').count();
        let exponent = i64::from(exponent.parse::<i32>().ok()?) + whole.len() as i64 - zeros as i64;
        let digits = [whole, fraction].concat().trim_matches('0').to_owned();
        Some(if digits.is_empty() {
            Decimal { sign: 0, exponent: 0, digits }
        } else {
            Decimal { sign, exponent, digits }
        })
    }

    pub(super) fn compare(&self, other: &Decimal) -> Ordering {
        let magnitude = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { magnitude.reverse() } else { magnitude })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_ordered_by_value() {
        let ascending =
            ["-1e40", "-10", "-9.5", "-0.0", ".05", "0.5", "9.50", "10", "10.000000000000000000001", "1E+3"];
        let numbers = ascending.map(|text| Decimal::parse(text).unwrap());
        assert!(numbers.is_sorted_by(|one, other| one.compare(other).is_lt()));
        assert_eq!(Decimal::parse("0120.0"), Decimal::parse("1.2e2"));
        assert!(
            ["", "-", ".", "1.2.3", "1e", "inf", "0x1"].iter().all(|text| Decimal::parse(text).is_none())
        );
    }
}
