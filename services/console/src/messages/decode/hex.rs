//! Converts between bytes and hexadecimal text.

use std::fmt;

const LINE_BYTES: usize = 16;

/// Displays two digits for each byte. The alternate form (`{:#}`) puts spaces between the bytes.
pub(crate) struct Digits<'a>(pub(crate) &'a [u8]);

impl fmt::Display for Digits<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.iter().enumerate() {
            let space = if f.alternate() && index > 0 { " " } else { "" };
            write!(f, "{space}{byte:02x}")?;
        }
        Ok(())
    }
}

/// Lines with a position, the bytes, and their ASCII characters.
pub(crate) fn dump(bytes: &[u8]) -> String {
    let line = |(index, bytes): (usize, &[u8])| {
        let character = |byte: &u8| if matches!(byte, b' '..=b'~') { char::from(*byte) } else { '.' };
        let (digits, text) = (format!("{:#}", Digits(bytes)), String::from_iter(bytes.iter().map(character)));
        format!("{:08x}  {digits:<47}  {text}\n", index * LINE_BYTES)
    };
    bytes.chunks(LINE_BYTES).enumerate().map(line).collect()
}

/// Parses pairs of digits and ignores white space.
pub(crate) fn parse(text: &str) -> Result<Vec<u8>, String> {
    let digits = text.chars().filter(|c| !c.is_whitespace()).map(|c| c.to_digit(16).map(|digit| digit as u8));
    let digits = digits.collect::<Option<Vec<u8>>>().filter(|digits| digits.len() % 2 == 0);
    let digits = digits.ok_or("Invalid hex. Enter two digits for each byte, such as 00 ff 1a.")?;
    Ok(digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect())
}
