//! Finds a text in bytes as they are stored, and in JSON as a page shows it.
//!
//! Pages change the white space and the escapes of JSON. The search therefore also reads JSON as its tokens with a
//! separator between them, which no UTF-8 text contains. White space in the query matches that separator.

use std::borrow::Cow;

use regex::bytes::{Regex, RegexBuilder};

use crate::messages::decode::json::{self, Kind, Token};

const SEPARATOR: u8 = 0xff;
const SEPARATOR_PATTERN: &str = r"(?-u:\xff)";

/// Matches in upper or lower case.
#[derive(Clone, Debug)]
pub(super) struct Text {
    literal: Regex,
    /// None if the query lies within one token.
    across_tokens: Option<Regex>,
}

fn is_punctuation(c: char) -> bool {
    matches!(c, '{' | '}' | '[' | ']' | ':' | ',')
}

impl Text {
    pub(super) fn parse(query: &str) -> Result<Text, String> {
        let build = |pattern: &str| {
            RegexBuilder::new(pattern).case_insensitive(true).build().map_err(|error| error.to_string())
        };
        let (mut pattern, mut rest) = (String::new(), query);
        while let Some(first) = rest.chars().next() {
            let spaces = rest.len() - rest.trim_start().len();
            let (piece, after) = rest.split_at(spaces.max(first.len_utf8()));
            let piece = regex::escape(piece);
            pattern += &match first {
                _ if spaces > 0 => format!("(?:{piece}|{SEPARATOR_PATTERN})"),
                _ if is_punctuation(first) => format!("{SEPARATOR_PATTERN}?{piece}{SEPARATOR_PATTERN}?"),
                _ => piece,
            };
            rest = after;
        }
        let across_tokens = query.contains(is_punctuation).then(|| build(&pattern)).transpose()?;
        Ok(Text { literal: build(&regex::escape(query))?, across_tokens })
    }

    pub(super) fn occurs_in(&self, bytes: &[u8]) -> bool {
        if self.literal.is_match(bytes) {
            return true;
        }
        if !matches!(bytes.trim_ascii_start().first(), Some(b'{' | b'[' | b'"')) {
            return false;
        }
        let has_escapes = bytes.contains(&b'\\');
        let Some(regex) = self.across_tokens.as_ref().or(has_escapes.then_some(&self.literal)) else {
            return false;
        };
        let Ok(text) = str::from_utf8(bytes) else { return false };
        regex.is_match(&separated(text, Token::readable))
            || has_escapes && regex.is_match(&separated(text, unescaped))
    }
}

/// Keeps the quotes.
fn unescaped(token: Token<'_>) -> Cow<'_, str> {
    match token.kind {
        Kind::Name | Kind::String => format!("\"{}\"", token.unquoted()).into(),
        _ => token.text.into(),
    }
}

fn separated<'a>(text: &'a str, show: impl Fn(Token<'a>) -> Cow<'a, str>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for token in json::tokens(text) {
        bytes.extend_from_slice(show(token).as_bytes());
        bytes.push(SEPARATOR);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_found_in_its_stored_displayed_and_unescaped_forms() {
        let json = r#"{"name":"M\u00fcller \u5c71\u7530","url":"http:\/\/a\/b", "n" : [1,{}],
            "in":"{\"\u00e4\":\"C:\\x\"}"}"#;
        for (query, expected) in [
            ("MÜLLER 山田", true),
            (r"M\u00fcller", true),
            ("http://a/b", true),
            (r#""name": "Müller"#, true),
            (r#"b","n":[1,{}]"#, true),
            (r#""n": [    1,    {}  ], "#, true),
            (r#"{\"ä\":"#, true),
            (r#""ä":"C:\x""#, true),
            (r#""n": [2"#, false),
            ("http: //a", false),
            ("nameMüller", false),
        ] {
            assert_eq!(Text::parse(query).unwrap().occurs_in(json.as_bytes()), expected, "{query}");
        }
        assert!(Text::parse(&"{ ".repeat(500)).is_ok());
    }
}
