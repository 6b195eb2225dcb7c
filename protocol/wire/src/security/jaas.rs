//! Parses `sasl.jaas.config`: one Java login module with its options.
//!
//!     org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password='a "b"';

use std::collections::BTreeMap;

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// It never quotes the text, which contains passwords.
#[derive(PartialEq, Debug, thiserror::Error)]
pub(crate) enum JaasError {
    #[error("a control flag must follow the login module: {}", FLAGS.join(", "))]
    NoFlag,
    #[error("it must have one module and nothing after the semicolon")]
    Trailing,
    #[error("it must end with a semicolon")]
    NoSemicolon,
    #[error("an option has no value")]
    NoValue,
    #[error("a name or a value is missing")]
    NoWord,
    #[error("a quote is not closed")]
    OpenQuote,
}

/// A login module. A client has one, and a listener has one for each mechanism.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Jaas {
    /// The name of a Java class.
    pub(crate) module: String,
    pub(crate) options: BTreeMap<String, String>,
}

impl Jaas {
    /// # Errors
    /// If the syntax is invalid. The message never quotes the text, which contains a password.
    pub(crate) fn parse(text: &str) -> Result<Jaas, JaasError> {
        let (module, rest) = word(after_blanks(text), "=;")?;
        let (flag, mut rest) = word(after_blanks(rest), "=;")?;
        if !FLAGS.iter().any(|known| known.eq_ignore_ascii_case(&flag)) {
            return Err(JaasError::NoFlag);
        }
        let mut options = BTreeMap::new();
        loop {
            rest = after_blanks(rest);
            if let Some(behind) = rest.strip_prefix(';') {
                return match after_blanks(behind) {
                    "" => Ok(Jaas { module, options }),
                    _ => Err(JaasError::Trailing),
                };
            }
            if rest.is_empty() {
                return Err(JaasError::NoSemicolon);
            }
            let (name, behind) = word(rest, "=;")?;
            let behind = after_blanks(behind).strip_prefix('=').ok_or(JaasError::NoValue)?;
            // Java requires quotes around most special characters. Weir also accepts such passwords without them.
            let (value, behind) = word(behind.trim_start(), ";")?;
            options.insert(name, value);
            rest = behind;
        }
    }
}

/// Skips leading whitespace and Java comments.
fn after_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        text = if let Some(line) = text.strip_prefix("//") {
            line.split_once('\n').map_or("", |(_, behind)| behind)
        } else if let Some(comment) = text.strip_prefix("/*") {
            comment.split_once("*/").map_or("", |(_, behind)| behind)
        } else {
            return text;
        };
    }
}

/// Splits off a word in single or double quotes, or up to the next whitespace or character of `ends`.
fn word<'a>(text: &'a str, ends: &str) -> Result<(String, &'a str), JaasError> {
    if let Some(quote @ ('"' | '\'')) = text.chars().next() {
        return quoted(&text[1..], quote);
    }
    let end = text.find(|c: char| c.is_whitespace() || ends.contains(c)).unwrap_or(text.len());
    match end {
        0 => Err(JaasError::NoWord),
        end => Ok((text[..end].to_owned(), &text[end..])),
    }
}

/// Parses a quoted string with Java's escapes, such as `\n` and `\101`. Other escaped characters are literals.
fn quoted(text: &str, quote: char) -> Result<(String, &str), JaasError> {
    let mut value = String::new();
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        if c == quote {
            return Ok((value, &text[at + 1..]));
        }
        if c != '\\' {
            value.push(c);
            continue;
        }
        let Some((_, escaped)) = chars.next() else { break };
        value.push(match escaped {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            '0'..='7' => {
                let mut code = escaped as u32 - '0' as u32;
                // Three digits at most, and the first of three is 3 at most.
                for _ in 0..if escaped <= '3' { 2 } else { 1 } {
                    let Some((_, digit)) = chars.next_if(|(_, c)| c.is_digit(8)) else { break };
                    code = code * 8 + (digit as u32 - '0' as u32);
                }
                char::from_u32(code).unwrap_or_default()
            }
            other => other,
        });
    }
    Err(JaasError::OpenQuote)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_read_as_java_reads_them() {
        let text = "m required username='alice' password='it is \"quoted\"';";
        for (text, expected) in [
            (
                " a.b.PlainLoginModule  required\n username=\"alice\" password = \"a \\\"b\\\\ =;\" x=1 ; ",
                &[("password", "a \"b\\ =;"), ("username", "alice"), ("x", "1")][..],
            ),
            ("m required;", &[]),
            // This is the format that Confluent Cloud displays.
            (text, &[("password", "it is \"quoted\""), ("username", "alice")]),
            ("m REQUIRED\tusername=\"it's\"password='\\'';", &[("password", "'"), ("username", "it's")]),
            (r#"m required p="a\tb\101\0411\n";"#, &[("p", "a\tbA!1\n")]),
            ("m required // one of many\n /* a; b */ user_a=\"//x\";", &[("user_a", "//x")]),
            ("m required p=a/b//c+d== q=1;", &[("p", "a/b//c+d=="), ("q", "1")]),
        ] {
            let options = Jaas::parse(text).expect(text).options;
            let options: Vec<_> =
                options.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
            assert_eq!(options, expected, "{text}");
        }
        assert_eq!(Jaas::parse("a.b.Module required;").expect("read").module, "a.b.Module");
    }

    #[test]
    fn errors_do_not_contain_the_secret() {
        for text in [
            "",
            "m required password=\"secret\"",
            "m required password=\"secret;",
            "m required password='secret\";",
            "secret;",
            "m required secret;",
            "m secret x=1;",
            "m required password=;",
            "m required x=secret; m2 required y=secret;",
        ] {
            let why = Jaas::parse(text).expect_err("refused");
            assert!(!why.to_string().contains("secret"), "{why}");
        }
    }
}
