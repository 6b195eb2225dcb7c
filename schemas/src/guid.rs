//! The GUID of a schema, which is the same in every registry.

use std::fmt;

use md5::{Digest, Md5};

use crate::json::Value;

/// `Display` prints it like a UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guid(pub [u8; 16]);

/// A direct reference, as the registry's API lists it.
#[derive(Clone, Copy, Debug)]
pub struct GuidReference<'a> {
    pub name: &'a str,
    pub subject: &'a str,
    pub version: i32,
}

impl Guid {
    /// The MD5 of all parts, without separators. Different schemas can therefore have the same GUID, and a registry
    /// must compare the parts before it reuses an id. `metadata` and `rule_set` are the JSON of the registry's API.
    pub fn of<'a>(
        stored_text: &str,
        references: impl IntoIterator<Item = GuidReference<'a>>,
        metadata: Option<&Value>,
        rule_set: Option<&Value>,
    ) -> Guid {
        let mut hash = Md5::new_with_prefix(stored_text);
        for reference in references {
            hash.update(reference.name);
            hash.update(reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        if let Some(metadata) = metadata.filter(|json| **json != Value::Null) {
            hash.update([1]);
            add_members(&mut hash, metadata, &["tags", "properties", "sensitive"]);
        }
        if let Some(rule_set) = rule_set.filter(|json| **json != Value::Null) {
            hash.update([1]);
            for list in ["migrationRules", "domainRules", "encodingRules"] {
                let rules = rule_set.get(list).and_then(Value::as_array).unwrap_or_default();
                rules.iter().for_each(|rule| add_rule(&mut hash, rule));
            }
            add_members(&mut hash, rule_set, &["enableAt"]);
        }
        Guid(hash.finalize().into())
    }

    /// Parses text such as `095d71cf-1255-6b9d-5e33-0ad575b3df5d`, in either case.
    pub fn parse(text: &str) -> Option<Guid> {
        let is_valid = text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && !text.starts_with('+');
        let number = u128::from_str_radix(&is_valid.then(|| text.replace('-', ""))?, 16).ok()?;
        Some(Guid(number.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        out.write_str(&[&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
    }
}

fn add_rule(hash: &mut Md5, rule: &Value) {
    add_members(hash, rule, &["name", "doc"]);
    hash.update(rule.get("kind").and_then(Value::as_str).unwrap_or("TRANSFORM"));
    hash.update(rule.get("mode").and_then(Value::as_str).unwrap_or("WRITEREAD"));
    add_members(hash, rule, &["type", "tags", "params", "expr", "onSuccess", "onFailure"]);
    if rule.get("disabled") == Some(&Value::Bool(true)) {
        hash.update([1]);
    }
}

fn add_members(hash: &mut Md5, object: &Value, keys: &[&str]) {
    keys.iter().filter_map(|key| object.get(key)).for_each(|value| add(hash, value));
}

/// Arrays are sets of strings. Sets and keys are sorted as in Java, by UTF-16 units.
fn add(hash: &mut Md5, value: &Value) {
    match value {
        Value::Null => {}
        Value::Bool(_) | Value::Number(_) => hash.update(value.to_string()),
        Value::String(text) => hash.update(text),
        Value::Array(items) => {
            let mut texts: Vec<&str> = items.iter().filter_map(Value::as_str).collect();
            texts.sort_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
            texts.dedup();
            texts.into_iter().for_each(|text| hash.update(text));
        }
        Value::Object(members) => {
            let mut members: Vec<_> = members.iter().collect();
            members.sort_by(|a, b| a.0.encode_utf16().cmp(b.0.encode_utf16()));
            for (key, value) in members {
                hash.update(key);
                add(hash, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::{Comments, parse};

    #[test]
    fn the_guid_of_a_plain_schema_is_the_md5_of_its_text() {
        let guid = Guid::of("\"string\"", [], None, Some(&Value::Null));
        assert_eq!(guid.to_string(), "095d71cf-1255-6b9d-5e33-0ad575b3df5d");
        assert_eq!(Guid::parse("095D71CF-1255-6b9d-5e33-0ad575b3df5d"), Some(guid));
    }

    #[test]
    fn references_metadata_and_rules_are_hashed_in_a_fixed_order() {
        let json = |text| parse(text, Comments::Rejected).unwrap();
        let metadata = json(r#"{"sensitive":["s"],"properties":{"b":"2","a":1},"tags":{"f":["Y","X","Y"]}}"#);
        let rules =
            json(r#"{"domainRules":[{"disabled":true,"type":"CEL","name":"r","doc":null,"expr":"e"}]}"#);
        let reference = GuidReference { name: "N", subject: "S", version: 258 };
        let expected = Md5::digest(b"TNS\0\0\x01\x02\x01fXYa1b2s\x01rTRANSFORMWRITEREADCELe\x01");
        assert_eq!(Guid::of("T", [reference], Some(&metadata), Some(&rules)).0[..], expected[..]);
    }

    #[test]
    fn malformed_guids_are_rejected() {
        for text in ["", "095d71cf12556b9d5e330ad575b3df5d", "+95d71cf-1255-6b9d-5e33-0ad575b3df5d"] {
            assert_eq!(Guid::parse(text), None, "{text}");
        }
    }
}
