//! The parsers of option values, for clap. `admin::units` and `admin::position` define the forms.

pub use admin::units::{duration, duration_ms, size};
use admin::{AdminError, ErrorKind, units};

/// A rate that is not 0.
pub fn bytes_per_second(text: &str) -> Result<u64, AdminError> {
    let rate = units::size(text).or_else(|_| units::rate(text).map(|rate| rate.round() as u64))?;
    let too_low = || AdminError::new(ErrorKind::Invalid, "expected at least 1 byte per second");
    Some(rate).filter(|rate| *rate > 0).ok_or_else(too_low)
}

/// Replaces `\t`, `\n`, `\r`, `\0`, `\\` and `\xHH`, which are hard to type in a shell. Other backslashes stay.
pub fn unescaped(text: &str) -> Vec<u8> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16).unwrap_or(0) as u8;
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    loop {
        let (byte, length) = match rest {
            [] => return bytes,
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b'0', ..] => (0, 2),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', b'x', high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                (digit(high) * 16 + digit(low), 4)
            }
            [byte, ..] => (*byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}
