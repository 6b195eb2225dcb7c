//! The operators of a filter pattern.

use std::cmp::Ordering;

use metadata::acls::HostPattern;
use serde_json::{Number, Value};

use super::FilterError;
use super::wildcard::Wildcard;

type Comparison = (fn(Ordering) -> bool, Number);

pub(super) enum Rule {
    Equals(Value),
    /// The pattern is in lower case if it `ignores_case`.
    Text {
        pattern: Wildcard,
        ignores_case: bool,
    },
    Network(HostPattern),
    Numeric(Vec<Comparison>),
    AnythingBut(Vec<Rule>),
    Exists(bool),
}

/// The name and the operand.
fn operator(json: &Value) -> Option<(&str, &Value)> {
    let (name, operand) = json.as_object().filter(|fields| fields.len() == 1)?.iter().next()?;
    Some((name, operand))
}

fn one_or_many(json: &Value) -> &[Value] {
    json.as_array().map_or(std::slice::from_ref(json), Vec::as_slice)
}

fn literal(json: &Value) -> Option<Rule> {
    (!json.is_object() && !json.is_array()).then(|| Rule::Equals(json.clone()))
}

fn text(name: &str, operand: &Value) -> Option<Rule> {
    const IGNORE_CASE: &str = "equals-ignore-case";
    let (part, ignores_case) = match operator(operand) {
        Some((IGNORE_CASE, inner)) if name != "wildcard" => (inner.as_str()?, true),
        _ => (operand.as_str()?, name == IGNORE_CASE),
    };
    let part = if ignores_case { part.to_lowercase() } else { part.to_owned() };
    let pattern = match name {
        "wildcard" => Wildcard::parse(&part)?,
        "prefix" => Wildcard(vec![part, String::new()]),
        "suffix" => Wildcard(vec![String::new(), part]),
        IGNORE_CASE => Wildcard(vec![part]),
        _ => return None,
    };
    Some(Rule::Text { pattern, ignores_case })
}

fn comparison(pair: &[Value]) -> Option<Comparison> {
    let test: fn(Ordering) -> bool = match pair[0].as_str()? {
        "=" => Ordering::is_eq,
        "<" => Ordering::is_lt,
        "<=" => Ordering::is_le,
        ">" => Ordering::is_gt,
        ">=" => Ordering::is_ge,
        _ => return None,
    };
    Some((test, pair.get(1)?.as_number()?.clone()))
}

/// Whole numbers are compared exactly.
fn compare(left: &Number, right: &Number) -> Option<Ordering> {
    match left.as_i128().zip(right.as_i128()) {
        Some((left, right)) => Some(left.cmp(&right)),
        None => left.as_f64().partial_cmp(&right.as_f64()),
    }
}

impl Rule {
    pub(super) fn parse(json: &Value) -> Result<Rule, FilterError> {
        let rule = match operator(json) {
            None => literal(json),
            Some(("exists", operand)) => operand.as_bool().map(Rule::Exists),
            Some(("cidr", Value::String(text))) if text.contains('/') => {
                Some(HostPattern::parse(text)).filter(|it| *it != HostPattern::Nowhere).map(Rule::Network)
            }
            Some(("numeric", Value::Array(pairs))) if !pairs.is_empty() => {
                pairs.chunks(2).map(comparison).collect::<Option<_>>().map(Rule::Numeric)
            }
            Some(("anything-but", operand)) => {
                let excluded: Option<_> = match operator(operand) {
                    Some((name, parts)) => one_or_many(parts).iter().map(|part| text(name, part)).collect(),
                    None => one_or_many(operand).iter().map(literal).collect(),
                };
                excluded.map(Rule::AnythingBut)
            }
            Some((name, operand)) => text(name, operand),
        };
        rule.ok_or_else(|| FilterError::Rule(json.clone()))
    }

    /// None stands for a missing field.
    pub(super) fn holds(&self, leaf: Option<&Value>) -> bool {
        match (self, leaf) {
            (Rule::Exists(exists), _) => *exists == leaf.is_some(),
            (Rule::Equals(Value::Number(left)), Some(Value::Number(right))) => {
                compare(left, right) == Some(Ordering::Equal)
            }
            (Rule::Equals(value), _) => Some(value) == leaf,
            (Rule::Text { pattern, ignores_case: true }, Some(Value::String(text))) => {
                pattern.matches(&text.to_lowercase())
            }
            (Rule::Text { pattern, .. }, Some(Value::String(text))) => pattern.matches(text),
            (Rule::Network(network), Some(Value::String(text))) => {
                text.parse().is_ok_and(|it| network.holds(it))
            }
            (Rule::Numeric(all), Some(Value::Number(number))) => {
                all.iter().all(|(test, limit)| compare(number, limit).is_some_and(test))
            }
            (Rule::AnythingBut(rules), Some(_)) => !rules.iter().any(|rule| rule.holds(leaf)),
            _ => false,
        }
    }
}
