//! Decimal numbers of any size, to check that a column stores a number exactly.

use std::fmt::LowerExp;
use std::str::FromStr;

use schemas::decimal::Number;

/// Beyond every double. It limits what a short text such as `1e999999` becomes.
const EXPONENT_MAX: i64 = 1000;
/// No double has more significant digits.
const FLOAT_DIGITS_MAX: usize = 800;

/// None beyond `EXPONENT_MAX`.
pub(super) fn parse(text: &str) -> Option<Number<'_>> {
    Number::parse(text).filter(|number| number.last_place().abs() <= EXPONENT_MAX)
}

/// Rounds a half away from zero, as PostgreSQL does.
pub(super) fn rounded(number: &Number<'_>, scale: i64) -> Option<Number<'static>> {
    let shifted = parse(&format!("{}e{scale}", number.plain()))?.plain();
    let (sign, size) = shifted.split_at(shifted.starts_with('-').into());
    let (whole, fraction) = size.split_once('.').unwrap_or((size, "0"));
    let mut digits = format!("0{whole}").into_bytes();
    if fraction >= "5" {
        let last = digits.iter().rposition(|digit| *digit != b'9')?;
        digits[last] += 1;
        digits[last + 1..].fill(b'0');
    }
    parse(&format!("{sign}{}e{}", str::from_utf8(&digits).ok()?, -scale)).map(Number::into_owned)
}

/// The float nearest to the text of `number`, if it prints as the same digits.
pub(super) fn float<F: FromStr + LowerExp>(number: &Number<'_>, text: &str) -> Option<F> {
    text.parse().ok().filter(|float| number.is_printed_by(float, FLOAT_DIGITS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounding_carries_and_goes_away_from_zero() {
        for (text, scale, plain) in
            [("1.25", 1, "1.3"), ("-99.96", 1, "-100"), ("0.049", 1, "0"), ("150", -2, "200")]
        {
            assert_eq!(rounded(&parse(text).unwrap(), scale).unwrap().plain(), plain);
        }
    }

    #[test]
    fn every_notation_of_a_number_has_the_same_digits() {
        for (text, plain) in [("1.50", "1.5"), ("-15e-3", "-0.015"), ("1.5E+3", "1500"), ("-0.00e9", "0")] {
            assert_eq!(parse(text).unwrap().plain(), plain);
        }
        for text in ["", "-", ".5", "1e", " 1", "0x1", "1e1001", "1e99999999999", "NaN"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_float_must_print_as_the_same_digits() {
        let double = |text| float::<f64>(&parse(text).unwrap(), text);
        assert_eq!([double("0.1"), double("0.10000000000000001")], [Some(0.1); 2]);
        assert_eq!([double("9007199254740993"), double("1e400"), double("1e-400")], [None; 3]);
    }
}
