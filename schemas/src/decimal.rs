//! Converts between decimal text and an unscaled big-endian two's complement integer with a scale.
//! Avro, Debezium and `confluent.type.Decimal` all use this form. The value is `unscaled * 10^-scale`.

mod number;

pub use number::Number;
pub(crate) use number::{DIVISOR_DIGITS_MAX, Notation};

use crate::limits::DECIMAL_BYTES_MAX;

/// No value within `DECIMAL_BYTES_MAX` has more digits.
const DIGITS_MAX: usize = DECIMAL_BYTES_MAX * 5 / 2;
const BILLION: u64 = 1_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecimalError {
    #[error("expected a decimal number")]
    Syntax,
    #[error("the number has more than {0} decimal places")]
    Scale(i32),
    #[error("the number has too many digits")]
    TooLarge,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decimal {
    /// In the fewest bytes, but at least one.
    pub unscaled: Vec<u8>,
    pub scale: i32,
    /// The number of digits of the unscaled value.
    pub precision: usize,
}

/// Returns a JSON number that keeps the scale. Returns None if `unscaled` is empty or above `DECIMAL_BYTES_MAX`.
pub fn format(unscaled: &[u8], scale: i32) -> Option<String> {
    let is_negative = *unscaled.first().filter(|_| unscaled.len() <= DECIMAL_BYTES_MAX)? >= 0x80;
    let mut magnitude = unscaled.to_vec();
    if is_negative {
        negate(&mut magnitude);
    }
    let (sign, digits) = (if is_negative { "-" } else { "" }, digits_of(&magnitude));
    Some(match usize::try_from(scale) {
        Ok(0) => format!("{sign}{digits}"),
        Ok(places) if places <= digits.len() + 100 => {
            let padded = format!("{digits:0>width$}", width = places + 1);
            let (whole, fraction) = padded.split_at(padded.len() - places);
            format!("{sign}{whole}.{fraction}")
        }
        _ => format!("{sign}{digits}e{}", -i64::from(scale)),
    })
}

/// Parses a number such as `-12.50` or `1e3`. It keeps its own scale if `scale` is None, and is never rounded.
pub fn parse(text: &str, scale: Option<i32>) -> Result<Decimal, DecimalError> {
    let Notation { is_negative, whole, fraction, exponent, .. } =
        Notation::split(text).ok_or(DecimalError::Syntax)?;
    let exponent: i64 = exponent.parse().map_err(|_| DecimalError::Syntax)?;
    let all = format!("{whole}{fraction}");
    let own_scale = i32::try_from((fraction.len() as i64).saturating_sub(exponent));
    let own_scale = own_scale.map_err(|_| DecimalError::TooLarge)?;
    let scale = scale.unwrap_or(own_scale);
    let digits = rescale(all.trim_start_matches('0'), own_scale, scale)?;
    let unscaled = twos_complement(&digits, is_negative);
    if unscaled.len() > DECIMAL_BYTES_MAX {
        return Err(DecimalError::TooLarge);
    }
    Ok(Decimal { unscaled, scale, precision: digits.len().max(1) })
}

/// `digits` has no leading zeros, so it is empty for zero.
fn rescale(digits: &str, from: i32, to: i32) -> Result<String, DecimalError> {
    if digits.is_empty() {
        return Ok(String::new());
    }
    let significant = digits.trim_end_matches('0');
    let zeros = (digits.len() - significant.len()) as i64 + i64::from(to) - i64::from(from);
    let zeros = usize::try_from(zeros).map_err(|_| DecimalError::Scale(to))?;
    if significant.len() + zeros > DIGITS_MAX {
        return Err(DecimalError::TooLarge);
    }
    Ok(format!("{significant}{}", "0".repeat(zeros)))
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}

fn digits_of(magnitude: &[u8]) -> String {
    // Groups of nine digits, the least significant first.
    let mut groups = vec![0];
    for chunk in magnitude.chunks(4) {
        let mut carry = chunk.iter().fold(0, |value, byte| value << 8 | u64::from(*byte));
        for group in &mut groups {
            carry += *group << (8 * chunk.len());
            (*group, carry) = (carry % BILLION, carry / BILLION);
        }
        while carry > 0 {
            groups.push(carry % BILLION);
            carry /= BILLION;
        }
    }
    let first = groups.pop().unwrap_or(0).to_string();
    groups.iter().rev().fold(first, |text, group| text + &format!("{group:09}"))
}

fn twos_complement(digits: &str, is_negative: bool) -> Vec<u8> {
    let mut bytes = vec![0; digits.len() / 2 + 2];
    for chunk in digits.as_bytes().chunks(9) {
        let mut carry = chunk.iter().fold(0, |value, digit| value * 10 + u64::from(digit - b'0'));
        let factor = 10u64.pow(chunk.len() as u32);
        for byte in bytes.iter_mut().rev() {
            carry += u64::from(*byte) * factor;
            (*byte, carry) = (carry as u8, carry >> 8);
        }
    }
    if is_negative {
        negate(&mut bytes);
    }
    let repeats_sign = |pair: &&[u8]| matches!(pair, [0, 0..0x80] | [0xff, 0x80..=0xff]);
    bytes.split_off(bytes.windows(2).take_while(repeats_sign).count())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seeded::Random;

    #[test]
    fn text_and_bytes_convert_in_both_directions() {
        for (bytes, scale, text) in [
            (&[0][..], 2, "0.00"),
            (&[0x7f], 0, "127"),
            (&[0, 0x80], 1, "12.8"),
            (&[0x80], 4, "-0.0128"),
            (&[0xff, 0x7f], 0, "-129"),
            (&[12], -3, "12e3"),
            (&[1], i32::MAX, "1e-2147483647"),
            (&[1], i32::MIN, "1e2147483648"),
        ] {
            assert_eq!(format(bytes, scale).unwrap(), text);
            let parsed = parse(text, None).unwrap();
            assert_eq!((&parsed.unscaled[..], parsed.scale), (bytes, scale));
        }
    }

    #[test]
    fn digits_match_those_of_native_integers() {
        let mut random = Random(1);
        for _ in 0..2000 {
            let number = (i128::from(random.next()) << 64 | i128::from(random.next())) >> random.below(128);
            assert_eq!(format(&number.to_be_bytes(), 0), Some(number.to_string()));
            assert_eq!(
                format(&parse(&number.to_string(), None).unwrap().unscaled, 0),
                Some(number.to_string())
            );
        }
    }

    #[test]
    fn numbers_are_neither_rounded_nor_unlimited() {
        assert_eq!(parse("1.500", Some(1)).unwrap().unscaled, [15]);
        assert_eq!(parse("1.55", Some(1)), Err(DecimalError::Scale(1)));
        assert_eq!(parse("1e999999999", Some(0)), Err(DecimalError::TooLarge));
        assert_eq!(parse("-", None), Err(DecimalError::Syntax));
        assert_eq!(format(&[1; DECIMAL_BYTES_MAX + 1], 0), None);
        let largest = [0x80; DECIMAL_BYTES_MAX];
        assert_eq!(parse(&format(&largest, 9).unwrap(), None).unwrap().unscaled, largest);
    }
}
