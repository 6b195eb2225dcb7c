//! The syntax of `java.util.Properties`, in which `server.properties`, clients' settings and `meta.properties` are written.
//!
//! ```text
//!   # a comment        ! another one
//!   name=value         name: value        name value      whitespace around both is ignored
//!   name=one,\
//!        two           a backslash at the end of a line continues it
//!   \t \n \r \f \u00e9 \=                                  escapes; any other character stands for itself
//! ```
//! Weir rejects two things that Java accepts. A line without `=` or `:` is a mistake in a hand-written file. Whitespace
//! after the backslash at the end of a line is invisible and would truncate the value.

use std::fmt::Write;

use crate::text_file::{self, is_blank};

/// A name, its value including trailing whitespace, and its first line number (from 1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    pub name: String,
    pub value: String,
    pub line: usize,
}

/// A line that is not a valid property, with a message for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct PropertiesError {
    pub line: usize,
    pub reason: String,
}

/// Parses a file. Returns the properties in file order, including duplicates.
///
/// # Errors
/// The first line that cannot be read.
pub fn read(bytes: &[u8]) -> Result<Vec<Property>, PropertiesError> {
    parse(bytes, true)
}

/// Like `read`, for the file of a Java program. It also accepts the two things that `read` rejects.
///
/// # Errors
/// The first line that cannot be read.
pub fn read_like_java(bytes: &[u8]) -> Result<Vec<Property>, PropertiesError> {
    parse(bytes, false)
}

fn parse(bytes: &[u8], is_strict: bool) -> Result<Vec<Property>, PropertiesError> {
    let text = text_file::decode(bytes)
        .map_err(|error| PropertiesError { line: error.line(), reason: error.to_string() })?;
    let mut properties = Vec::new();
    let mut lines = text_file::lines(&text).zip(1..);
    while let Some((first, line)) = lines.next() {
        let first = first.trim_start_matches(is_blank);
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let bad = |line, reason| Err(PropertiesError { line, reason });
        let mut whole = String::new();
        let mut next = Some((first, line));
        while let Some((part, at)) = next {
            let seen = part.trim_end_matches(is_blank);
            if is_strict && seen.len() < part.len() && is_continued(seen) {
                return bad(
                    at,
                    "whitespace follows the backslash at the end of the line; remove it".to_owned(),
                );
            }
            whole.push_str(part);
            next = None;
            if is_continued(part) {
                whole.pop();
                next = lines.next().map(|(part, at)| (part.trim_start_matches(is_blank), at));
            }
        }
        if is_strict && !whole.contains(['=', ':']) {
            return bad(line, format!("{:?} is not name=value", whole.trim_end_matches(is_blank)));
        }
        let (name, value) = split(&whole);
        if is_strict && name.is_empty() {
            return bad(line, format!("a name is missing before {value:?}"));
        }
        let unescaped = |text| unescape(text).map_err(|reason| PropertiesError { line, reason });
        properties.push(Property { name: unescaped(name)?, value: unescaped(value)?, line });
    }
    Ok(properties)
}

/// The number of the first line with a backslash that `read` drops, as in `\d` of a regular expression.
pub fn line_with_lost_backslash(text: &str) -> Option<usize> {
    let mut continues = false;
    for (line, number) in text_file::lines(text).zip(1..) {
        if !continues && line.trim_start_matches(is_blank).starts_with(['#', '!']) {
            continue;
        }
        continues = is_continued(line);
        let mut rest = line.chars();
        while rest.any(|c| c == '\\') {
            if rest.next().is_some_and(|escaped| !"tnrfu\\ =:#!".contains(escaped)) {
                return Some(number);
            }
        }
    }
    None
}

/// A line continues if it ends with an odd number of backslashes.
fn is_continued(line: &str) -> bool {
    (line.len() - line.trim_end_matches('\\').len()) % 2 == 1
}

fn split(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let ends_name = |c: char| {
        let ends = !is_escaped && (is_blank(c) || matches!(c, '=' | ':'));
        is_escaped = c == '\\' && !is_escaped;
        ends
    };
    let (name, rest) = line.split_at(line.find(ends_name).unwrap_or(line.len()));
    let rest = rest.trim_start_matches(is_blank);
    (name, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(is_blank))
}

fn unescape(text: &str) -> Result<String, String> {
    // Characters beyond 16 bits are written as two escapes.
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        let c = match c {
            '\\' => match rest.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some('u') => {
                    let digits: String = rest.by_ref().take(4).collect();
                    let is_code = digits.len() == 4 && digits.bytes().all(|b| b.is_ascii_hexdigit());
                    let code = u16::from_str_radix(&digits, 16).ok().filter(|_| is_code);
                    units.push(code.ok_or_else(|| {
                        format!("invalid escape \\u{digits}: \\u needs four hexadecimal digits; write \\\\ for a backslash")
                    })?);
                    continue;
                }
                Some(other) => other,
                None => break,
            },
            c => c,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map_err(|_| "a \\u escape is an unpaired surrogate".to_owned())
}

/// Like `line`, without the escapes that a value does not need, so that URLs and expressions stay legible.
pub fn legible_line(name: &str, value: &str) -> String {
    ["=", ":", "#", "!"]
        .into_iter()
        .fold(line(name, value), |line, sign| line.replace(&format!("\\{sign}"), sign))
}

/// Formats a name and value as a line that every properties parser reads the same way.
pub fn line(name: &str, value: &str) -> String {
    let mut line = format!("{name}=");
    for (at, c) in value.chars().enumerate() {
        match c {
            ' ' if at > 0 => line.push(c),
            ' ' | '\\' | '=' | ':' | '#' | '!' => line.extend(['\\', c]),
            ' '..='~' => line.push(c),
            _ => c.encode_utf16(&mut [0; 2]).iter().for_each(|unit| {
                write!(line, "\\u{unit:04x}").expect("a string takes all");
            }),
        }
    }
    line + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String, usize)> {
        let read = read(text.as_bytes()).unwrap_or_else(|e| panic!("{text:?}: {e}"));
        read.into_iter().map(|p| (p.name, p.value, p.line)).collect()
    }

    #[test]
    fn the_syntax_is_javas() {
        for (text, name, value) in [
            ("a=b", "a", "b"),
            (" a : b c ", "a", "b c "),
            ("a b=c", "a", "b=c"),
            ("a\\=b=c", "a=b", "c"),
            ("a=", "a", ""),
            ("a==b", "a", "=b"),
            ("a=b,\\\r\n   c", "a", "b,c"),
            ("a=b\\\\", "a", "b\\"),
            ("a=b\\", "a", "b"),
            ("a\\\n=b", "a", "b"),
            ("a=\\u00e9\\t\\x\\ud83d\\ude00", "a", "\u{e9}\tx\u{1f600}"),
            // Java's Properties.store writes this for " pad:#".
            ("a=\\ pad\\:\\#", "a", " pad:#"),
        ] {
            assert_eq!(pairs(text), [(name.to_owned(), value.to_owned(), 1)], "{text:?}");
        }
    }

    #[test]
    fn comments_are_not_read_and_lines_are_counted_as_an_editor_does() {
        let text = "# C:\\users\\x \\\n\r\n! b=\r\na=1,\\\n2\n\n  # c\nb=3\n";
        assert_eq!(pairs(text), [("a".to_owned(), "1,2".to_owned(), 4), ("b".to_owned(), "3".to_owned(), 8)]);
        assert_eq!(pairs(&text.replace("\r\n", "\n").replace('\n', "\r")), pairs(text), "old Mac line ends");
    }

    #[test]
    fn syntax_mistakes_are_reported_with_their_line() {
        for (text, line, reason) in [
            ("a=1\njust words\n", 2, "\"just words\" is not name=value"),
            ("a=1\n\n= value\n", 3, "a name is missing"),
            ("a=\\uZZZZ", 1, "invalid escape \\uZZZZ"),
            ("a=\\u+123", 1, "invalid escape"),
            ("a=C:\\users", 1, "\\\\ for a backslash"),
            ("a=\\ud83d", 1, "unpaired surrogate"),
            ("a=1,\\\n2,\\ \n3=4", 2, "follows the backslash"),
        ] {
            let error = read(text.as_bytes()).expect_err(text);
            assert!(error.line == line && error.reason.contains(reason), "{text:?}: {error}");
        }
    }

    #[test]
    fn written_properties_round_trip() {
        for value in ["abc", " my cluster:=x ", "\\a#!\t", "\u{e9}\u{1f600}", ""] {
            let line = line("cluster.id", value);
            assert!(line.is_ascii(), "{line}");
            assert_eq!(pairs(&line), [("cluster.id".to_owned(), value.to_owned(), 1)]);
        }
    }
}
