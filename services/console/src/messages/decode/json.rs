//! Reads JSON as a sequence of tokens. Numbers stay text, so they keep every digit, and no tree is built.
//!
//! This is not a parser: it also splits truncated values and the filters that users type, which `schemas::json::Scanner`
//! rejects. serde_json checks the syntax.

use std::borrow::Cow;

use schemas::json::escape;
use serde::de::IgnoredAny;

/// The deepest nesting that is accepted.
const DEPTH_MAX: usize = 128;

/// The type of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Open,
    Close,
    Comma,
    Colon,
    /// The name of an object's member.
    Name,
    String,
    /// A number, `true`, `false` or `null`.
    Literal,
}

/// A token with its source text, which includes the quotes of a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Token<'a> {
    pub(crate) kind: Kind,
    pub(crate) text: &'a str,
}

impl<'a> Token<'a> {
    /// The text without quotes and escapes.
    pub(crate) fn unquoted(self) -> Cow<'a, str> {
        match self.text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(inner) if inner.contains('\\') => {
                serde_json::from_str::<String>(self.text).map_or(inner.into(), Into::into)
            }
            Some(inner) => inner.into(),
            None => self.text.into(),
        }
    }

    /// The text without the escapes that JSON does not require, such as `\u00fc` and `\/`. It may be truncated.
    pub(crate) fn readable(self) -> Cow<'a, str> {
        if !self.text.contains('\\') {
            return self.text.into();
        }
        let mut readable = String::new();
        let mut rest = self.text;
        while let Some(at) = rest.find('\\') {
            readable.push_str(&rest[..at]);
            rest = &rest[at..];
            let (character, length) = escape::read(rest.as_bytes()).unwrap_or((None, 1));
            match character.filter(|c| !c.is_control() && !matches!(c, '"' | '\\')) {
                Some(character) => readable.push(character),
                None => readable.push_str(&rest[..length]),
            }
            rest = &rest[length..];
        }
        (readable + rest).into()
    }
}

/// Splits text into tokens without validating it. The text may be truncated.
pub(crate) fn tokens(mut rest: &str) -> impl Iterator<Item = Token<'_>> {
    std::iter::from_fn(move || {
        rest = rest.trim_ascii_start();
        let (kind, length) = match rest.as_bytes().first()? {
            b'{' | b'[' => (Kind::Open, 1),
            b'}' | b']' => (Kind::Close, 1),
            b',' => (Kind::Comma, 1),
            b':' => (Kind::Colon, 1),
            b'"' => {
                let length = string_length(rest);
                let is_name = rest[length..].trim_ascii_start().starts_with(':');
                (if is_name { Kind::Name } else { Kind::String }, length)
            }
            _ => {
                let ends = |byte: u8| byte.is_ascii_whitespace() || matches!(byte, b',' | b']' | b'}');
                (Kind::Literal, rest.bytes().position(ends).unwrap_or(rest.len()))
            }
        };
        let (text, after) = rest.split_at(length);
        rest = after;
        Some(Token { kind, text })
    })
}

pub(crate) fn pretty(json: &str) -> String {
    indented(json).map(|(space, token)| space + token.text).collect()
}

/// The length of the string at the start of `text`, with both quotes.
fn string_length(text: &str) -> usize {
    let mut end = 1;
    while let Some(quote) = text[end..].find('"') {
        let backslashes = text[..end + quote].bytes().rev().take_while(|byte| *byte == b'\\').count();
        end += quote + 1;
        if backslashes % 2 == 0 {
            return end;
        }
    }
    text.len()
}

/// Whether the text is one JSON object or array.
pub(crate) fn is_document(text: &str) -> bool {
    check_document(text).is_ok()
}

/// Validates an object or array by RFC 8259.
pub(crate) fn check_document(text: &str) -> Result<(), Cow<'static, str>> {
    if !text.trim_ascii_start().starts_with(['{', '[']) {
        return Err("it does not start with a bracket".into());
    }
    let mut depth = 0usize;
    for token in tokens(text) {
        depth = (depth + usize::from(token.kind == Kind::Open))
            .saturating_sub(usize::from(token.kind == Kind::Close));
        if depth > DEPTH_MAX {
            return Err("it is nested too deeply".into());
        }
    }
    // This checks the syntax without converting numbers or building a tree.
    serde_json::from_str::<IgnoredAny>(text).map(drop).map_err(|error| error.to_string().into())
}

/// Whether the text is any JSON value.
pub(crate) fn is_value(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Whether two texts differ only in white space and escapes.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    let plain = |text| tokens(text).map(|token| (token.kind, token.unquoted()));
    plain(one).eq(plain(other))
}

/// The values of some members of an object: strings without their quotes, others as compact JSON. Empty if absent.
pub(crate) fn members<const N: usize>(object: &str, names: [&str; N]) -> [String; N] {
    let mut values = names.map(|_| String::new());
    let mut depth = 0usize;
    let mut current = None::<usize>;
    for token in tokens(object) {
        depth += usize::from(token.kind == Kind::Open);
        match (depth, token.kind, current) {
            (1, Kind::Name, _) => current = names.iter().position(|name| token.unquoted() == *name),
            (1, Kind::String | Kind::Literal, Some(index)) => values[index] = token.unquoted().into_owned(),
            (2.., _, Some(index)) => values[index].push_str(token.text),
            _ => {}
        }
        depth = depth.saturating_sub(usize::from(token.kind == Kind::Close));
    }
    values
}

/// Pairs each token with the white space that precedes it in an indented layout.
pub(crate) fn indented(text: &str) -> impl Iterator<Item = (String, Token<'_>)> {
    let mut depth = 0usize;
    let mut previous = None;
    tokens(text).map(move |token| {
        depth = depth.saturating_sub(usize::from(token.kind == Kind::Close));
        let space = match (previous, token.kind) {
            (Some(Kind::Open), Kind::Close) => String::new(),
            (Some(Kind::Open | Kind::Comma), _) | (_, Kind::Close) => {
                format!("\n{}", "  ".repeat(depth.min(DEPTH_MAX)))
            }
            (Some(Kind::Colon), _) => " ".to_owned(),
            _ => String::new(),
        };
        depth += usize::from(token.kind == Kind::Open);
        previous = Some(token.kind);
        (space, token)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indenting_keeps_digits_order_and_repeated_names() {
        let text = r#"{"z":9223372036854775807,"a":[0.10000000000000000001,{}],"z":"\\\":"}"#;
        assert!(is_document(text));
        let shown: String = indented(text).map(|(space, token)| space + token.text).collect();
        let expected = "{\n  \"z\": 9223372036854775807,\n  \"a\": [\n    0.10000000000000000001,\n    {}\n  ],\n  \
                        \"z\": \"\\\\\\\":\"\n}";
        assert_eq!(shown, expected);
    }

    #[test]
    fn optional_escapes_are_shown_as_characters() {
        let readable = |text| Token { kind: Kind::String, text }.readable();
        assert_eq!(readable(r#""M\u00fcller\/\ud83d\ude00\u5c71""#), "\"Müller/😀山\"");
        for kept in [r#""\\u00fc \" \n \u0022 \u0000 \ud83d""#, r#""\u00f"#, r#""\é\"#] {
            assert_eq!(readable(kept), kept);
        }
        assert!(is_document("[1e999, -0.0, 123456789012345678901234567890]"));
    }

    #[test]
    fn only_members_of_the_outermost_object_are_found() {
        let found = members(r#"{"a":"x", "b":{"a":[1], "c":2}}"#, ["a", "b", "c"]);
        assert_eq!(found, ["x", r#"{"a":[1],"c":2}"#, ""]);
    }

    #[test]
    fn malformed_and_deeply_nested_text_is_not_a_document() {
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        let malformed = [
            "",
            "null",
            "[1,]",
            "[1 2]",
            "{1}",
            "[}",
            "[]]",
            "[][]",
            "[],",
            "[INFO]",
            "{\"a\"}",
            "[\"a\":1]",
            "[\"é",
            r#"{"path":"C:\data"}"#,
            r#"["\u12"]"#,
            "[01234]",
            "[1.]",
            "[-]",
            "[1e]",
            "[\"two\nlines\"]",
            "[\"a\tb\"]",
            "[\u{c}1]",
        ];
        for text in malformed.into_iter().chain([deep.as_str()]) {
            assert!(!is_document(text), "{text:.20}");
        }
    }
}
