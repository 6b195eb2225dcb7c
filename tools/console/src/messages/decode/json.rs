//! Reads JSON as a sequence of tokens. Numbers stay text, so they keep every digit, and no tree is built.

use std::borrow::Cow;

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
    let mut open: Vec<&str> = Vec::new();
    let mut previous = None;
    for token in tokens(text) {
        let in_object = open.last() == Some(&"{");
        let starts_item = matches!(previous, Some(Kind::Open | Kind::Comma));
        let starts_value = previous == Some(Kind::Colon) || starts_item && !in_object;
        let follows_value = matches!(previous, Some(Kind::Close | Kind::String | Kind::Literal));
        let is_valid = match token.kind {
            Kind::Open => {
                open.push(token.text);
                (starts_value || previous.is_none()) && open.len() <= DEPTH_MAX
            }
            Kind::Close => {
                let is_pair = open.pop().is_some() && in_object == (token.text == "}");
                is_pair && (follows_value || previous == Some(Kind::Open))
            }
            Kind::Comma => follows_value && !open.is_empty(),
            Kind::Colon => previous == Some(Kind::Name),
            Kind::Name => in_object && starts_item,
            Kind::String => starts_value,
            Kind::Literal => starts_value && is_literal(token.text),
        };
        if !is_valid {
            return false;
        }
        previous = Some(token.kind);
    }
    previous.is_some() && open.is_empty()
}

fn is_literal(text: &str) -> bool {
    let has_digit = text.trim_start_matches('-').starts_with(|c: char| c.is_ascii_digit());
    matches!(text, "true" | "false" | "null") || has_digit && text.parse::<f64>().is_ok()
}

/// The values of some members of an object: strings without their quotes, others as compact JSON. Empty if absent.
pub(crate) fn members<const N: usize>(object: &str, names: [&str; N]) -> [String; N] {
    let (mut values, mut depth, mut current) = (names.map(|_| String::new()), 0usize, None::<usize>);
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
    let (mut depth, mut previous) = (0usize, None);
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
        ];
        for text in malformed.into_iter().chain([deep.as_str()]) {
            assert!(!is_document(text), "{text:.20}");
        }
    }
}
