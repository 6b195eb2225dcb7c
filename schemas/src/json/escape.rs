//! Reads the escapes of JSON strings.

/// Reads the escape at the start of `bytes`, which begin with its backslash. Returns its character and its length. The
/// character is None for half of a surrogate pair. The error is the position of the first invalid or missing byte.
#[inline]
pub fn read(bytes: &[u8]) -> Result<(Option<char>, usize), usize> {
    let character = match bytes.get(1) {
        Some(b'u') => return unicode(bytes),
        Some(byte @ (b'"' | b'\\' | b'/')) => char::from(*byte),
        Some(b'n') => '\n',
        Some(b'r') => '\r',
        Some(b't') => '\t',
        Some(b'b') => '\u{8}',
        Some(b'f') => '\u{c}',
        _ => return Err(1),
    };
    Ok((Some(character), 2))
}

fn unicode(bytes: &[u8]) -> Result<(Option<char>, usize), usize> {
    let code_unit = |start: usize| {
        (start..start + 4).try_fold(0, |unit, at| {
            let digit = bytes.get(at).and_then(|byte| char::from(*byte).to_digit(16));
            digit.map(|digit| unit << 4 | digit).ok_or(at)
        })
    };
    let first = code_unit(2)?;
    if (0xd800..0xdc00).contains(&first)
        && bytes[6..].starts_with(b"\\u")
        && let second @ 0xdc00..0xe000 = code_unit(8)?
    {
        return Ok((char::from_u32(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00)), 12));
    }
    Ok((char::from_u32(first), 6))
}
