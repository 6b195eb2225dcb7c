//! Decodes text files that users provide.
//!
//! ```text
//!   bytes --decode--> text --> properties::read | JSON | lines
//! ```
//! A byte-order mark selects UTF-8, UTF-16LE or UTF-16BE. A file without one is read as UTF-8 or, if that fails, as the
//! Windows variant of Latin-1. Java's `PropertyResourceBundle` has the same fallback.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};

/// The file is not valid text. The message is for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextFileError {
    #[error("the file is binary, or UTF-16 without a byte-order mark: save the file as UTF-8")]
    ZeroByte { line: usize },
    #[error("the content does not match its {encoding} byte-order mark: save the file as UTF-8")]
    Mark { encoding: &'static str },
}

impl TextFileError {
    /// The line number of the error, starting at 1.
    pub fn line(&self) -> usize {
        match self {
            TextFileError::ZeroByte { line } => *line,
            TextFileError::Mark { .. } => 1,
        }
    }
}

/// The text without its byte-order mark.
///
/// # Errors
/// See [`TextFileError`].
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextFileError> {
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let bytes = &bytes[mark..];
    let text = match encoding.decode_without_bom_handling_and_without_replacement(bytes) {
        Some(text) => text,
        None if mark == 0 => from_latin_1(bytes),
        None => return Err(TextFileError::Mark { encoding: encoding.name() }),
    };
    match text.find('\0') {
        Some(at) => Err(TextFileError::ZeroByte { line: lines(&text[..=at]).count() }),
        None => Ok(text),
    }
}

/// Decodes Windows-1252, which adds printable characters to Latin-1.
pub fn from_latin_1(bytes: &[u8]) -> Cow<'_, str> {
    WINDOWS_1252.decode_without_bom_handling(bytes).0
}

/// Splits at `\n`, `\r\n` or `\r`, as Java does. A final line break does not start another line.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let end = rest.find(['\n', '\r']).unwrap_or(rest.len());
        let (line, after) = rest.split_at(end);
        rest = after.strip_prefix("\r\n").or_else(|| after.get(1..)).unwrap_or_default();
        Some(line)
    })
}

/// Whether a character is invisible: any whitespace, including non-breaking and zero-width spaces, or a byte-order mark
/// from concatenated files.
pub fn is_blank(c: char) -> bool {
    c.is_whitespace() || c.is_control() || matches!(c, '\u{200b}' | '\u{2060}' | '\u{feff}')
}

/// Removes leading and trailing invisible characters.
pub fn trim(text: &str) -> &str {
    text.trim_matches(is_blank)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_detected_from_the_byte_order_mark_or_the_content() {
        let text = "a=\u{e9}\n";
        let utf16 = |order: fn(u16) -> [u8; 2]| {
            "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(order).collect::<Vec<u8>>()
        };
        let marked = format!("\u{feff}{text}").into_bytes();
        let latin_1 = b"a=\xe9\n".to_vec();
        let all =
            [text.as_bytes().to_vec(), marked, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), latin_1];
        for bytes in all {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:x?}");
        }
    }

    #[test]
    fn invalid_text_is_reported_with_its_line() {
        let unmarked: Vec<u8> = "ab\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(decode(&unmarked).map_err(|e| e.line()), Err(1));
        assert_eq!(decode(b"a\r\nb\r\0").map_err(|e| e.line()), Err(3));
        let odd = decode(b"\xff\xfea\0b").expect_err("half a character").to_string();
        assert!(odd.contains("UTF-16LE") && odd.contains("save the file as UTF-8"), "{odd}");
        assert!(decode(b"\xef\xbb\xbfa\xe9").is_err());
    }

    #[test]
    fn all_line_endings_are_accepted() {
        for (text, expected) in [
            ("", vec![]),
            ("a", vec!["a"]),
            ("a\nb\n", vec!["a", "b"]),
            ("a\r\nb", vec!["a", "b"]),
            ("a\rb\r", vec!["a", "b"]),
            ("\n\r\n\r", vec!["", "", ""]),
        ] {
            assert_eq!(lines(text).collect::<Vec<_>>(), expected, "{text:?}");
        }
        assert_eq!(trim("\u{feff}\u{a0} a b\t\r\u{200b}"), "a b");
    }
}
