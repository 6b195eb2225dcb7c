//! Lambda's filter criteria for Kafka and Kinesis.
//!
//! As on AWS, a pattern that expects another format than the record has excludes it for Kinesis, but not for Kafka.

mod rule;
mod wildcard;

use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::RawValue;

use self::rule::Rule;
use super::event::timestamp_type;
use super::mapping::EventSource;
use crate::batch::Record;

const PATTERNS_MAX: usize = 10;
const PATTERN_BYTES_MAX: usize = 4096;
const FIELDS: [&str; 7] = ["value", "key", "topic", "partition", "offset", "timestamp", "timestampType"];
const STREAM_FIELDS: [&str; 3] = ["data", "partitionKey", "approximateArrivalTimestamp"];
/// How far a search follows arrays inside of arrays.
const ARRAY_DEPTH_MAX: usize = 8;
/// Dots nest a pattern beyond the limit of the JSON parser.
const PATTERN_DEPTH_MAX: usize = 128;

/// A record passes if there is no pattern, or if one matches.
pub(super) struct Filter(Vec<Pattern>);

/// All fields must match, and one alternative if there are any.
#[derive(Default)]
struct Pattern {
    fields: Vec<(String, Expectation)>,
    alternatives: Vec<Pattern>,
}

enum Expectation {
    /// One must hold.
    Rules(Vec<Rule>),
    Object(Pattern),
}

/// Only the fields that a pattern names are parsed further.
type Object<'a> = BTreeMap<String, &'a RawValue>;
/// The members of one or several objects. In patterns and records, `a.b` is the same as `b` inside of `a`.
type Members<'a> = [(&'a str, &'a RawValue)];

fn members<'a>(object: &'a Object<'a>) -> impl Iterator<Item = (&'a str, &'a RawValue)> {
    object.iter().map(|(name, json)| (name.as_str(), *json))
}

/// Each text follows the name of the setting.
#[derive(Debug, thiserror::Error)]
pub enum FilterError {
    #[error(
        "has the invalid rule {0}; use a value, prefix, suffix, equals-ignore-case, wildcard, cidr, \
         anything-but, numeric or exists"
    )]
    Rule(Value),
    #[error("is not JSON: {0}")]
    NotJson(serde_json::Error),
    #[error("may have {PATTERNS_MAX} patterns of {PATTERN_BYTES_MAX} bytes and {PATTERN_DEPTH_MAX} levels")]
    TooLarge,
    #[error("has {0} where it needs an object with fields")]
    NotObject(Value),
    #[error("names {name:?}, but a record has only {known}")]
    UnknownField { name: String, known: String },
    #[error("needs an object for \"data\"")]
    DataNotObject,
    #[error(r#"needs a list of values for {0:?}, such as ["a"]"#)]
    NotList(String),
}

impl Filter {
    /// Reads a pattern, AWS's `FilterCriteria`, or a list of either.
    pub(super) fn parse(text: &str, source: EventSource) -> Result<Filter, FilterError> {
        let known: &[&str] = if source == EventSource::Kinesis { &STREAM_FIELDS } else { &FIELDS };
        let mut filter = Filter(Vec::new());
        filter.add(&text.into(), known).map(|()| filter)
    }

    fn add(&mut self, json: &Value, known: &[&str]) -> Result<(), FilterError> {
        let is_alone = json.as_object().is_some_and(|fields| fields.len() == 1);
        match (json, json.get("Filters").or(json.get("Pattern")).filter(|_| is_alone)) {
            (_, Some(inner)) => self.add(inner, known),
            (Value::Array(items), _) => items.iter().try_for_each(|item| self.add(item, known)),
            (Value::String(text), _) => {
                self.add(&serde_json::from_str(text).map_err(FilterError::NotJson)?, known)
            }
            _ if self.0.len() == PATTERNS_MAX || json.to_string().len() > PATTERN_BYTES_MAX => {
                Err(FilterError::TooLarge)
            }
            _ => Pattern::parse(json, known, PATTERN_DEPTH_MAX).map(|pattern| self.0.push(pattern)),
        }
    }

    /// Whether a pattern has this field of a record.
    pub(super) fn names(&self, field: &str) -> bool {
        self.0.iter().any(|pattern| pattern.names(field))
    }

    pub(super) fn passes(&self, topic: &str, record: &Record) -> bool {
        let (partition, offset) = record.position_in_topic();
        let has_field = |name: &str, expected: &Expectation| match name {
            "value" => expected.accepts_bytes(record.value.as_deref()),
            "key" => expected.accepts_bytes(record.key.as_deref()),
            "data" => match (expected, serde_json::from_slice(record.value.as_deref().unwrap_or_default())) {
                (Expectation::Object(pattern), Ok(object)) => pattern.matches_object(&object),
                _ => false,
            },
            "partitionKey" => expected.accepts_leaf(Some(&super::kinesis::key_of(record))),
            "approximateArrivalTimestamp" => {
                expected.accepts_leaf(Some(&(record.timestamp_ms as f64 / 1000.0).into()))
            }
            "topic" => expected.accepts_leaf(Some(&topic.into())),
            "partition" => expected.accepts_leaf(Some(&partition.into())),
            "offset" => expected.accepts_leaf(Some(&offset.into())),
            "timestamp" => expected.accepts_leaf(Some(&record.timestamp_ms.into())),
            _ => expected.accepts_leaf(Some(&timestamp_type(record).into())),
        };
        self.0.is_empty() || self.0.iter().any(|pattern| pattern.matches(&has_field))
    }
}

impl Pattern {
    /// `known` has the fields of a record, and is empty for a nested pattern.
    fn parse(json: &Value, known: &[&str], depth_left: usize) -> Result<Pattern, FilterError> {
        let depth_left = depth_left.checked_sub(1).ok_or(FilterError::TooLarge)?;
        let is_of_record = !known.is_empty();
        let fields = json.as_object().filter(|fields| !fields.is_empty());
        let mut pattern = Pattern::default();
        for (name, value) in fields.ok_or_else(|| FilterError::NotObject(json.clone()))? {
            let nested = name.split_once('.').map(|(first, rest)| (first, serde_json::json!({rest: value})));
            let (name, value) =
                nested.as_ref().map_or((name.as_str(), value), |(first, rest)| (*first, rest));
            let expected = match value {
                Value::Array(items) if name == "$or" && !items.is_empty() => {
                    pattern.alternatives = items
                        .iter()
                        .map(|it| Pattern::parse(it, known, depth_left))
                        .collect::<Result<_, _>>()?;
                    continue;
                }
                _ if is_of_record && !known.contains(&name) => {
                    return Err(FilterError::UnknownField { name: name.to_owned(), known: known.join(", ") });
                }
                Value::Array(_) if is_of_record && name == "data" => {
                    return Err(FilterError::DataNotObject);
                }
                Value::Array(items) if !items.is_empty() => {
                    Expectation::Rules(items.iter().map(Rule::parse).collect::<Result<_, _>>()?)
                }
                Value::Object(_) if !is_of_record || ["value", "key", "data"].contains(&name) => {
                    Expectation::Object(Pattern::parse(value, &[], depth_left)?)
                }
                _ => return Err(FilterError::NotList(name.to_owned())),
            };
            pattern.insert(name.to_owned(), expected);
        }
        Ok(pattern)
    }

    /// `a.b` and `a.c` must match the same item of an array `a`.
    fn insert(&mut self, name: String, expected: Expectation) {
        match (self.fields.iter_mut().find(|(own, _)| *own == name), expected) {
            (Some((_, Expectation::Object(own))), Expectation::Object(other))
                if other.alternatives.is_empty() =>
            {
                other.fields.into_iter().for_each(|(name, expected)| own.insert(name, expected));
            }
            (_, expected) => self.fields.push((name, expected)),
        }
    }

    fn names(&self, field: &str) -> bool {
        self.fields.iter().any(|(name, _)| name == field)
            || self.alternatives.iter().any(|it| it.names(field))
    }

    fn matches(&self, has_field: &dyn Fn(&str, &Expectation) -> bool) -> bool {
        self.fields.iter().all(|(name, expected)| has_field(name, expected))
            && (self.alternatives.is_empty() || self.alternatives.iter().any(|it| it.matches(has_field)))
    }

    fn matches_object(&self, object: &Object<'_>) -> bool {
        self.matches_members(&Vec::from_iter(members(object)))
    }

    fn matches_members(&self, all: &Members<'_>) -> bool {
        self.matches(&|name, expected| expected.accepts_member(name, all))
    }
}

impl Expectation {
    fn accepts_member(&self, name: &str, all: &Members<'_>) -> bool {
        let values = || all.iter().filter(|(own, _)| *own == name).map(|(_, json)| json.get());
        let accepts = |json: &str| self.accepts_json(json, ARRAY_DEPTH_MAX);
        let Expectation::Object(pattern) = self else {
            return values().map(accepts).max().unwrap_or_else(|| self.accepts_leaf(None));
        };
        let in_array = values().filter(|json| json.starts_with('[')).map(accepts).max();
        let objects: Vec<Object<'_>> = values().filter_map(|json| serde_json::from_str(json).ok()).collect();
        let dotted =
            all.iter().filter_map(|(own, json)| Some((own.strip_prefix(name)?.strip_prefix('.')?, *json)));
        let mut inner: Vec<(&str, &RawValue)> = dotted.collect();
        for object in &objects {
            inner.extend(members(object));
        }
        in_array
            .filter(|matches| *matches || inner.is_empty())
            .unwrap_or_else(|| pattern.matches_members(&inner))
    }

    fn accepts_bytes(&self, bytes: Option<&[u8]>) -> bool {
        let Ok(text) = bytes.map(str::from_utf8).transpose() else { return true };
        match (self, text.and_then(|text| serde_json::from_str::<Object<'_>>(text).ok())) {
            (Expectation::Object(pattern), Some(object)) => pattern.matches_object(&object),
            (Expectation::Rules(rules), None) if text.is_none() => {
                rules.iter().any(|rule| rule.holds(None) || matches!(rule, Rule::Equals(Value::Null)))
            }
            (Expectation::Rules(_), None) => self.accepts_leaf(text.map(Value::from).as_ref()),
            _ => true,
        }
    }

    /// An array matches if one of its items does.
    fn accepts_json(&self, json: &str, depth_left: usize) -> bool {
        match (self, json.as_bytes().first()) {
            (_, Some(b'[')) if depth_left > 0 => {
                match &serde_json::from_str::<Vec<&RawValue>>(json).unwrap_or_default()[..] {
                    [] => self.accepts_leaf(None),
                    items => items.iter().any(|item| self.accepts_json(item.get(), depth_left - 1)),
                }
            }
            (Expectation::Object(pattern), Some(b'{')) => {
                pattern.matches_object(&serde_json::from_str(json).unwrap_or_default())
            }
            (_, Some(b'[' | b'{')) => self.accepts_leaf(None),
            _ => self.accepts_leaf(serde_json::from_str(json).ok().as_ref()),
        }
    }

    /// None stands for a missing field.
    fn accepts_leaf(&self, leaf: Option<&Value>) -> bool {
        match self {
            Expectation::Rules(rules) => rules.iter().any(|rule| rule.holds(leaf)),
            Expectation::Object(pattern) => pattern.matches_members(&[]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Filter, FilterError> {
        Filter::parse(text, EventSource::Msk)
    }

    fn passes(filter: &str, value: &[u8]) -> bool {
        let record = Record { partition: 2, value: Some(value.to_vec().into()), ..Record::default() };
        parse(filter).unwrap().passes("t", &record)
    }

    #[test]
    fn each_operator_accepts_and_excludes() {
        for (rule, accepted, excluded) in [
            (r#""a","b""#, r#""b""#, r#""B""#),
            ("5", "5.0", r#""5""#),
            ("9007199254740993", "9007199254740993", "9007199254740992"),
            ("null", "null", r#""""#),
            ("true", "[false,[true]]", "[]"),
            (r#"{"prefix":"ab"}"#, r#""abc""#, r#""cab""#),
            (r#"{"suffix":{"equals-ignore-case":".PNG"}}"#, r#""a.png""#, r#""png""#),
            (r#"{"equals-ignore-case":"É"}"#, r#""é""#, r#""e""#),
            (r#"{"anything-but":["a",1]}"#, r#""b""#, "1"),
            (r#"{"anything-but":{"prefix":["a","b"]}}"#, r#""ca""#, r#""ba""#),
            (r#"{"numeric":[">",1,"<=",2]}"#, "2", "1"),
            (r#"{"wildcard":"ab*b*ba"}"#, r#""abxbba""#, r#""abba""#),
            (r#"{"wildcard":"a\\*"}"#, r#""a*""#, r#""a*b""#),
            (r#"{"anything-but":{"wildcard":["*/lib/*","x"]}}"#, r#""/bin/a""#, r#""/lib/a""#),
            (r#"{"cidr":"10.0.0.7/24"}"#, r#""10.0.0.255""#, r#""10.0.1.0""#),
            (r#"{"cidr":"2001:db8::/32"}"#, r#""2001:db8::1""#, r#""32.1.13.184""#),
            (r#"{"exists":true}"#, "null", r#"{"b":1}"#),
            (r#"{"exists":false}"#, "[]", "0"),
        ] {
            let filter = format!(r#"{{"value":{{"o":{{"a":[{rule}]}}}}}}"#);
            let with = |value| passes(&filter, format!(r#"{{"o": {{"a": {value}}}}}"#).as_bytes());
            assert_eq!((with(accepted), with(excluded)), (true, false), "{rule}");
            assert_eq!(passes(&filter, b"{}"), rule.contains("false"), "{rule}");
        }
    }

    #[test]
    fn a_name_with_dots_is_the_same_as_nested_names() {
        for filter in
            [r#"{"value":{"a":{"b":{"c":[1]},"d":[2]}}}"#, r#"{"value.a.b.c":[1],"value":{"a.d":[2]}}"#]
        {
            assert!(passes(filter, br#"{"a":{"b":{"c":1},"d":2}}"#), "{filter}");
            assert!(passes(filter, br#"{"a.b":{"c":1},"a":{"d":2,"b":{}}}"#), "{filter}");
            assert!(passes(filter, br#"{"a":[{"b.c":1,"d":2}]}"#), "{filter}");
            assert!(!passes(filter, br#"{"a":[{"b.c":1},{"d":2}]}"#), "{filter}");
            assert!(!passes(filter, br#"{"ab.c":1,"a.d":2}"#), "{filter}");
        }
        assert!(!passes(r#"{"value":{"a":{"b":[{"exists":false}]}}}"#, br#"{"a":{},"a.b":1}"#));
        assert!(parse(&format!(r#"{{"value{}":[1]}}"#, ".".repeat(4000))).is_err());
    }

    #[test]
    fn fields_are_combined_with_and_and_patterns_with_or() {
        let either = r#"{"value":{"c":[1],"$or":[{"a":[1]},{"b":[1]}]}}"#;
        assert!(
            passes(either, br#"{"b":1,"c":1}"#)
                && !passes(either, br#"{"b":1}"#)
                && !passes(either, br#"{"c":1}"#)
        );
        let criteria = r#"{"Filters":[{"Pattern":"{\"partition\":[1]}"},{"Pattern":"{\"value\":[\"a\"]}"}]}"#;
        assert!(passes(criteria, b"a") && !passes(criteria, b"b"));
    }

    #[test]
    fn a_record_in_another_format_is_judged_only_by_its_other_fields() {
        assert!(passes(r#"{"value":{"a":[1]}}"#, b"text") && passes(r#"{"value":["a"]}"#, b"{}"));
        assert!(
            passes(r#"{"value":["a"],"partition":[2]}"#, b"\xff")
                && !passes(r#"{"value":["a"],"partition":[3]}"#, b"\xff")
        );
        assert!(parse(r#"{"value":[null]}"#).unwrap().passes("t", &Record::default()));
        let deep = format!(r#"{{"a":{}1{}}}"#, "[".repeat(100_000), "]".repeat(100_000));
        assert!(!passes(r#"{"value":{"a":[1]}}"#, deep.as_bytes()));
    }

    #[test]
    fn a_pattern_that_could_never_match_is_refused() {
        let invalid = r#"{} {"data":["a"]} {"value":"a"} {"value":[]} {"value":[{"wildcard":"**"}]} {"topic":{"a":[1]}}
            {"value":[{"numeric":[">"]}]} {"value":[[1]]} {"$or":[{"a":[1]}]} {"value":[{"prefix":1}]}
            {"value":[{"cidr":"10.0.0.0/33"}]} {"value":[{"cidr":"*"}]} {"topic.a":[1]}"#;
        invalid.split_whitespace().for_each(|text| assert!(parse(text).is_err(), "{text}"));
    }
}
