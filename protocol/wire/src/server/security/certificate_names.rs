//! Derives a principal from a certificate: formats the distinguished name as Java does and applies
//! `ssl.principal.mapping.rules`.
//!
//! ```text
//!   RULE:^CN=(.*?),OU=people.*$/$1/L,RULE:^CN=(.*)$/$1/,DEFAULT          the first that matches; L and U change the case
//! ```

use protocol::access::Principal;
use protocol::{Str, pattern};
use regex::Regex;
use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::Tag;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use crate::server::security::handshake_error::HandshakeError;

#[derive(Debug, thiserror::Error)]
pub(super) enum RuleError {
    #[error("invalid rule {0:?}; expected DEFAULT or RULE:pattern/replacement/")]
    Syntax(String),
    #[error("{pattern:?}: {why}")]
    Part { pattern: String, why: crate::BoxError },
    #[error("the replacement ends with a backslash")]
    LastBackslash,
    #[error("the pattern has no group {0}")]
    NoGroup(String),
    #[error("$ must be followed by a group; write \\$ for a dollar sign")]
    Dollar,
}

/// The principal mapping rules of a listener.
pub(super) struct CertificateNames {
    rules: Vec<Rule>,
}

enum Rule {
    Default,
    Mapped { whole: Regex, pattern: Regex, replacement: Vec<Part>, case: Option<Case> },
}

/// A part of a rule's replacement.
#[derive(Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    /// The text of a capture group. 0 is the whole match.
    Group(usize),
}

#[derive(Clone, Copy)]
enum Case {
    Lower,
    Upper,
}

impl CertificateNames {
    /// # Errors
    /// If a rule is invalid.
    pub(super) fn parse(text: &str) -> Result<CertificateNames, RuleError> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (rule, after) = rule(rest)?;
            rules.push(rule);
            let after = after.trim_start();
            // Empty rules are ignored, as in Kafka.
            rest = after.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if rest.len() == after.len() && !rest.is_empty() {
                return Err(RuleError::Syntax(rest.to_owned()));
            }
        }
        Ok(CertificateNames { rules })
    }

    /// # Errors
    /// If the certificate cannot be parsed or no rule matches its subject.
    pub(super) fn principal(&self, certificate: &CertificateDer<'_>) -> Result<Principal, HandshakeError> {
        let (_, read) = x509_parser::parse_x509_certificate(certificate)
            .map_err(|error| HandshakeError::Certificate(error.to_string()))?;
        let name = distinguished_name(read.subject());
        let mapped = self.rules.iter().find_map(|rule| rule.apply(&name));
        let mapped = mapped.ok_or(HandshakeError::NoRule(name))?;
        Ok(Principal::user(Str::from(mapped)))
    }
}

/// Parses the first rule and returns it with the remaining text.
fn rule(text: &str) -> Result<(Rule, &str), RuleError> {
    if let Some(rest) = text.strip_prefix("DEFAULT") {
        return Ok((Rule::Default, rest));
    }
    let wrong = || RuleError::Syntax(text.to_owned());
    let rest = text.strip_prefix("RULE:").ok_or_else(wrong)?;
    let (pattern, rest) = up_to_slash(rest).ok_or_else(wrong)?;
    let (replacement, rest) = up_to_slash(rest).ok_or_else(wrong)?;
    let (case, rest) = match rest.as_bytes().first() {
        Some(b'L') => (Some(Case::Lower), &rest[1..]),
        Some(b'U') => (Some(Case::Upper), &rest[1..]),
        _ => (None, rest),
    };
    let translated = pattern::from_java(pattern)
        .map_err(|why| RuleError::Part { pattern: pattern.to_owned(), why: why.into() })?;
    let compiled = |text: &str| {
        Regex::new(text).map_err(|error| RuleError::Part { pattern: pattern.to_owned(), why: error.into() })
    };
    let whole = compiled(&format!("^(?:{translated})$"))?;
    let replacement = parts_of(replacement, &whole)
        .map_err(|why| RuleError::Part { pattern: replacement.to_owned(), why: why.into() })?;
    Ok((Rule::Mapped { whole, pattern: compiled(&translated)?, replacement, case }, rest))
}

/// Splits at the first slash that is not escaped with a backslash.
fn up_to_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    for (at, c) in text.char_indices() {
        match c {
            '/' if !is_escaped => return Some((&text[..at], &text[at + 1..])),
            '\\' => is_escaped = !is_escaped,
            _ => is_escaped = false,
        }
    }
    None
}

/// Parses Java's replacement syntax: `$0`, `$1`, `${name}` and backslash escapes. As in Kafka, `$4` is literal text if
/// there are fewer groups.
fn parts_of(java: &str, pattern: &Regex) -> Result<Vec<Part>, RuleError> {
    let groups = pattern.captures_len() - 1;
    let mut parts = Vec::new();
    let mut text = String::new();
    let mut chars = java.chars().peekable();
    while let Some(c) = chars.next() {
        let group = match c {
            '\\' => {
                text.push(chars.next().ok_or(RuleError::LastBackslash)?);
                continue;
            }
            '$' if chars.next_if_eq(&'{').is_some() => {
                let name: String = chars.by_ref().take_while(|c| *c != '}').collect();
                let named = pattern.capture_names().position(|known| known == Some(&name));
                named.ok_or(RuleError::NoGroup(name))?
            }
            '$' => {
                let digit = chars.next_if(char::is_ascii_digit).and_then(|c| c.to_digit(10));
                let first = digit.ok_or(RuleError::Dollar)? as usize;
                if first > groups {
                    if groups == 0 {
                        return Err(RuleError::NoGroup(first.to_string()));
                    }
                    text.push_str(&format!("${first}"));
                    continue;
                }
                let mut group = first;
                while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10)) {
                    let longer = group * 10 + digit as usize;
                    if longer > groups {
                        break;
                    }
                    group = longer;
                    chars.next();
                }
                group
            }
            c => {
                text.push(c);
                continue;
            }
        };
        parts.extend([Part::Text(std::mem::take(&mut text)), Part::Group(group)]);
    }
    parts.push(Part::Text(text));
    Ok(parts)
}

/// Like Java's `replaceAll`, also replaces an empty match directly after another match. `.*` therefore matches twice.
fn replace_all(name: &str, pattern: &Regex, replacement: &[Part]) -> String {
    let mut replaced = String::new();
    let mut copied = 0;
    let mut from = 0;
    while let Some(found) = (from <= name.len()).then(|| pattern.captures_at(name, from)).flatten() {
        let whole = found.get_match();
        replaced.push_str(&name[copied..whole.start()]);
        for part in replacement {
            replaced.push_str(match part {
                Part::Text(text) => text,
                Part::Group(group) => found.get(*group).map_or("", |group| group.as_str()),
            });
        }
        copied = whole.end();
        let next = name[copied..].chars().next().map_or(1, char::len_utf8);
        from = if whole.is_empty() { copied + next } else { copied };
    }
    replaced.push_str(&name[copied..]);
    replaced
}

impl Rule {
    fn apply(&self, name: &str) -> Option<String> {
        let Rule::Mapped { whole, pattern, replacement, case } = self else { return Some(name.to_owned()) };
        if !whole.is_match(name) {
            return None;
        }
        // As in Kafka, the whole name must match, and then every occurrence of the pattern is replaced.
        let mapped = replace_all(name, pattern, replacement);
        Some(match case {
            Some(Case::Lower) => mapped.to_lowercase(),
            Some(Case::Upper) => mapped.to_uppercase(),
            None => mapped,
        })
    }
}

/// Formats a name like Java's `X500Principal.getName` (RFC 2253), with the most specific part first.
pub(super) fn distinguished_name(name: &X509Name<'_>) -> String {
    let parts: Vec<_> = name.iter_rdn().collect();
    let part = |attributes: Vec<String>| attributes.join("+");
    let parts = parts.into_iter().rev().map(|rdn| part(rdn.iter().map(attribute).collect()));
    parts.collect::<Vec<_>>().join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let keyword = match oid.as_str() {
        "2.5.4.3" => "CN",
        "2.5.4.6" => "C",
        "2.5.4.7" => "L",
        "2.5.4.8" => "ST",
        "2.5.4.9" => "STREET",
        "2.5.4.10" => "O",
        "2.5.4.11" => "OU",
        "0.9.2342.19200300.100.1.25" => "DC",
        "0.9.2342.19200300.100.1.1" => "UID",
        _ => "",
    };
    let value = attribute.attr_value();
    match (keyword, text_of(value.tag(), value.data)) {
        ("", _) => format!("{oid}=#{}", hex_of_der(value.tag(), value.data)),
        (keyword, Some(text)) => format!("{keyword}={}", escaped(&text)),
        (keyword, None) => format!("{keyword}=#{}", hex_of_der(value.tag(), value.data)),
    }
}

/// Decodes the string types that Java shows as text. Older types have no consistent encoding, so they are read as UTF-8
/// if valid and as Latin-1 otherwise.
fn text_of(tag: Tag, content: &[u8]) -> Option<String> {
    match tag {
        Tag::PrintableString | Tag::T61String | Tag::Ia5String | Tag::GeneralString | Tag::Utf8String => {
            let latin_1 = || content.iter().map(|byte| char::from(*byte)).collect();
            Some(std::str::from_utf8(content).map_or_else(|_| latin_1(), str::to_owned))
        }
        Tag::BmpString => {
            let units =
                content.chunks(2).map(|pair| pair.iter().fold(0, |unit, byte| unit << 8 | u16::from(*byte)));
            Some(String::from_utf16_lossy(&units.collect::<Vec<_>>()))
        }
        _ => None,
    }
}

/// Escapes special characters and leading or trailing whitespace with a backslash.
fn escaped(text: &str) -> String {
    let is_blank = |c: char| c == ' ' || c == '\r';
    let begins = text.len() - text.trim_start_matches(is_blank).len();
    let ends = text.trim_end_matches(is_blank).len();
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if c == '\0' {
            escaped.push_str("\\00");
            continue;
        }
        let is_outer_blank = is_blank(c) && !(begins..ends).contains(&at);
        if is_outer_blank || ",=+<>#;\"\\".contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

/// The DER encoding (tag, length, content) in hexadecimal.
fn hex_of_der(tag: Tag, content: &[u8]) -> String {
    let length = match u8::try_from(content.len()) {
        Ok(short @ 0..=127) => vec![short],
        _ => {
            let bytes = content.len().to_be_bytes();
            let bytes: Vec<u8> = bytes.into_iter().skip_while(|byte| *byte == 0).collect();
            [vec![0x80 | bytes.len() as u8], bytes].concat()
        }
    };
    let whole = std::iter::once(tag.0 as u8).chain(length).chain(content.iter().copied());
    whole.map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "CN=Duke Smith,OU=Service Users,O=Org,C=US";

    fn mapped(rules: &str, name: &str) -> Option<String> {
        CertificateNames::parse(rules).expect(rules).rules.iter().find_map(|rule| rule.apply(name))
    }

    #[test]
    fn the_first_rule_that_matches_names_the_user() {
        let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:^CN=(.*?), ?OU=(.*?),.*$/$1@$2/L,DEFAULT";
        assert_eq!(mapped(rules, NAME).as_deref(), Some("duke smith@service users"));
        assert_eq!(mapped(rules, "CN=x,OU=ServiceUsers,C=US").as_deref(), Some("x"));
        assert_eq!(mapped(rules, "CN=y").as_deref(), Some("CN=y"));
        assert_eq!(mapped("RULE:^CN=(.*)$/$1/", "OU=z"), None);
        assert_eq!(
            mapped("RULE:^CN=(.*?),.*$/$12-$1\\$/U", NAME).as_deref(),
            Some("DUKE SMITH2-DUKE SMITH$")
        );
        assert_eq!(mapped("RULE:^CN=a\\/(.*)$/$1/", "CN=a/b").as_deref(), Some("b"));
    }

    #[test]
    fn groups_are_named_as_in_java() {
        for (rule, name, expected) in [
            ("RULE:^CN=.*$/$0/", "CN=a", "CN=a"),
            ("RULE:^CN=(.*)$/<$0>/L", "CN=A", "<cn=a>"),
            ("RULE:^CN=(?<who>[^,]+),O=(?<where>.*)$/${where}-${who}/", "CN=a,O=b", "b-a"),
            ("RULE:^CN=(.*)$/$01/", "CN=a", "a"),
            ("RULE:^CN=(.*)$/$2-$1/", "CN=a", "$2-a"),
            ("RULE:^CN=(.*)$/\\$1/", "CN=a", "$1"),
            ("RULE:^(CN)=(x)?.*$/$1$2/", "CN=a", "CN"),
            // Java's replaceAll also matches the empty string at the end.
            ("RULE:CN=.*/a/", "CN=b", "a"),
            ("RULE:.*/a/", "CN=b", "aa"),
            ("RULE:(x?)./é/", "ü", "é"),
            // Syntax that only Java has.
            ("RULE:^\\QCN=a.b\\E,.*$/ab/", "CN=a.b,O=c", "ab"),
            ("RULE:^CN=([\\w&&[^_]]+).*$/$1/", "CN=a_b", "a"),
        ] {
            assert_eq!(mapped(rule, name).as_deref(), Some(expected), "{rule}");
        }
    }

    #[test]
    fn invalid_rules_are_rejected() {
        let of_shape = ["default", "RULE:^a$", "RULE:^a$/b", "RULE:(/b/", "DEFAULT DEFAULT", "RULE:a/b/Lx"];
        let of_groups = ["RULE:a/$1/", "RULE:(a)/${b}/", "RULE:(a)/$/", "RULE:(a)/$b/"];
        for bad in of_shape.into_iter().chain(of_groups) {
            assert!(CertificateNames::parse(bad).is_err(), "{bad}");
        }
        assert_eq!(CertificateNames::parse(" DEFAULT, ,DEFAULT,").expect("read").rules.len(), 2);
    }

    #[test]
    fn names_in_older_string_types_are_text() {
        for (tag, content, expected) in [
            (Tag::T61String, &b"Ann"[..], Some("Ann")),
            (Tag::T61String, b"M\xfcller", Some("Müller")),
            (Tag::GeneralString, "Müller".as_bytes(), Some("Müller")),
            (Tag::BmpString, b"\0A\x20\xac", Some("A€")),
            (Tag::NumericString, b"1", None),
            (Tag::VisibleString, b"a", None),
        ] {
            assert_eq!(text_of(tag, content).as_deref(), expected, "{tag}");
        }
    }

    #[test]
    fn special_characters_are_escaped() {
        assert_eq!(escaped(" a, b=c\\ "), "\\ a\\, b\\=c\\\\\\ ");
        assert_eq!(escaped("Ünal #1"), "Ünal \\#1");
        assert_eq!(escaped("\0a\r"), "\\00a\\\r");
        assert_eq!(hex_of_der(Tag::Ia5String, b"a@b"), "1603614062");
        assert_eq!(hex_of_der(Tag::Utf8String, &[0; 300])[..8], *"0c82012c");
    }
}
