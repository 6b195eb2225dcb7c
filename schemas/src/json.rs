//! A JSON value that keeps the order of keys and the text of numbers.
//!
//! serde_json offers both only as features, which would change the output of every other crate.

pub mod escape;
mod parser;
mod plain_text;
mod scanner;

use std::fmt::{self, Display, Write};

pub use parser::{Comments, SyntaxError, parse};
pub use plain_text::plain_length;
pub use scanner::{Dialect, Expected, Kind, Scanner};

/// `Display` prints compact JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Null,
    Bool(bool),
    /// The text of a valid JSON number.
    Number(String),
    String(String),
    Array(Vec<Value>),
    /// The parser returns each key once, at its first position and with its last value, as Jackson does.
    Object(Vec<(String, Value)>),
}

impl Value {
    /// Searches linearly. Build a map to look up many keys of one object.
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.as_object()?.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    pub fn as_bool(&self) -> Option<bool> {
        if let Value::Bool(value) = self { Some(*value) } else { None }
    }

    pub fn as_number(&self) -> Option<&str> {
        if let Value::Number(text) = self { Some(text) } else { None }
    }

    /// Returns None for a number with a fraction or an exponent.
    pub fn as_i64(&self) -> Option<i64> {
        self.as_number()?.parse().ok()
    }

    pub fn as_f64(&self) -> Option<f64> {
        self.as_number()?.parse().ok()
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Value::String(text) = self { Some(text) } else { None }
    }

    pub fn as_array(&self) -> Option<&[Value]> {
        if let Value::Array(items) = self { Some(items) } else { None }
    }

    pub fn as_object(&self) -> Option<&[(String, Value)]> {
        if let Value::Object(members) = self { Some(members) } else { None }
    }

    /// For error messages, such as "a string".
    pub fn description(&self) -> &'static str {
        match self {
            Value::Null => "null",
            Value::Bool(_) => "a boolean",
            Value::Number(_) => "a number",
            Value::String(_) => "a string",
            Value::Array(_) => "an array",
            Value::Object(_) => "an object",
        }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::String(text.to_owned())
    }
}

impl Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |index| if index == 0 { "" } else { "," };
        match self {
            Value::Null => out.write_str("null"),
            Value::Bool(value) => write!(out, "{value}"),
            Value::Number(text) => out.write_str(text),
            Value::String(text) => Quoted(text).fmt(out),
            Value::Array(items) => {
                out.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    out.write_str(comma(index))?;
                    item.fmt(out)?;
                }
                out.write_char(']')
            }
            Value::Object(members) => {
                out.write_char('{')?;
                for (index, (name, value)) in members.iter().enumerate() {
                    write!(out, "{}{}:", comma(index), Quoted(name))?;
                    value.fmt(out)?;
                }
                out.write_char('}')
            }
        }
    }
}

/// Prints a JSON string with the escapes that Jackson uses, because stored texts must match Confluent's.
#[derive(Clone, Copy, Debug)]
pub struct Quoted<'a>(pub &'a str);

impl Display for Quoted<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_char('"')?;
        let mut rest = self.0;
        while let Some(at) = rest.bytes().position(|byte| byte < 0x20 || byte == b'"' || byte == b'\\') {
            out.write_str(&rest[..at])?;
            match rest.as_bytes()[at] {
                b'"' => out.write_str("\\\""),
                b'\\' => out.write_str("\\\\"),
                b'\n' => out.write_str("\\n"),
                b'\r' => out.write_str("\\r"),
                b'\t' => out.write_str("\\t"),
                0x08 => out.write_str("\\b"),
                0x0c => out.write_str("\\f"),
                byte => write!(out, "\\u{byte:04X}"),
            }?;
            rest = &rest[at + 1..];
        }
        out.write_str(rest)?;
        out.write_char('"')
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seeded::Random;

    const TEXT: &str = r#" {"z":[1.10,-0,1E+400,true,null], "a":"\ud83d\ude00\u00e9\/\n\u0001", "z2":{}} "#;

    #[test]
    fn key_order_and_the_text_of_numbers_are_kept() {
        let printed = r#"{"z":[1.10,-0,1E+400,true,null],"a":"😀é/\n\u0001","z2":{}}"#;
        assert_eq!(parse(TEXT, Comments::Rejected).unwrap().to_string(), printed);
    }

    #[test]
    fn a_repeated_key_keeps_its_first_position_and_last_value() {
        let value = parse(r#"{"a":1,"b":2,"a":3,"c":4,"a":5}"#, Comments::Rejected).unwrap();
        assert_eq!(value.to_string(), r#"{"a":5,"b":2,"c":4}"#);
    }

    #[test]
    fn text_outside_the_grammar_is_rejected() {
        let strings = [r#""\ud83d""#, r#""\ude00""#, r#""\u+123""#, r#""\x""#, "\"\t\"", "\"a"];
        for text in ["", "01", "1.", "-", "1e", "[1,]", "[,1]", "{\"a\":1,}", "{a:1}", "1 2", "NaN", "/**/1"]
        {
            assert!(parse(text, Comments::Rejected).is_err(), "{text}");
        }
        assert!(strings.iter().all(|text| parse(text, Comments::Rejected).is_err()));
        assert_eq!(parse("/* a */ null // b", Comments::Allowed), Ok(Value::Null));
    }

    #[test]
    fn errors_have_a_line_and_a_column() {
        let error = parse("[\r\n\"é\" 1]", Comments::Rejected).unwrap_err();
        assert_eq!(error.to_string(), "expected ',' or ']' at line 2, column 5");
    }

    #[test]
    fn mutated_text_gives_an_error_or_a_value_that_parses_again() {
        let mut random = Random(1);
        for _ in 0..20_000 {
            if let Ok(value) =
                parse(&String::from_utf8_lossy(&random.mutate(TEXT.as_bytes())), Comments::Allowed)
            {
                assert_eq!(parse(&value.to_string(), Comments::Rejected), Ok(value));
            }
        }
    }
}
