//! Candidates for the numbers and strings of a sample message.

use crate::json::Value;
use crate::json_schema::model::Node;
use crate::sample::{self, DATE, Effort, TEXT, TIMESTAMP, UUID};

const EXAMPLE_BYTES_MAX: usize = 200;

/// A short scalar from `examples` or `default`, or a string in the schema's `format`.
pub(in crate::json_schema) fn example(schema: &Value) -> Option<Value> {
    let is_short = |value: &&Value| {
        value.as_bool().is_some()
            || value.as_str().or(value.as_number()).is_some_and(|it| it.len() <= EXAMPLE_BYTES_MAX)
    };
    let given = schema.get("examples").and_then(|list| list.as_array()?.first()).or(schema.get("default"));
    given.filter(is_short).cloned().or_else(|| in_format(schema.get("format")?.as_str()?).map(Value::from))
}

fn in_format(format: &str) -> Option<&'static str> {
    Some(match format {
        "date-time" => TIMESTAMP,
        "date" => DATE,
        "time" => "14:30:00Z",
        "duration" => "PT1H",
        "uuid" => UUID,
        "email" | "idn-email" => "user@example.com",
        "hostname" | "idn-hostname" => "example.com",
        "uri" | "iri" | "url" => "https://example.com/",
        "ipv4" => "192.0.2.1",
        "ipv6" => "2001:db8::1",
        "json-pointer" => "/key",
        _ => return None,
    })
}

pub(super) fn number(nodes: &[&Node], choice: usize) -> Option<Value> {
    let all = || nodes.iter().filter_map(|node| node.number.as_deref());
    let parse = |text: &Option<Box<str>>| text.as_ref()?.parse::<f64>().ok();
    let low =
        all().flat_map(|it| [&it.minimum, &it.exclusive_minimum]).filter_map(parse).fold(f64::MIN, f64::max);
    let high =
        all().flat_map(|it| [&it.maximum, &it.exclusive_maximum]).filter_map(parse).fold(f64::MAX, f64::min);
    let step = all().find_map(|it| parse(&it.multiple_of)).unwrap_or(1.0);
    let upwards = ((low.max(1.0) / step).ceil() + choice as f64) * step;
    let downwards = ((high / step).floor() - choice as f64) * step;
    let text = match [upwards, downwards].into_iter().find(|value| (low..=high).contains(value)) {
        // A multiple of a fraction has a rounding error.
        Some(value) => format!("{value:.9}").trim_end_matches('0').trim_end_matches('.').to_owned(),
        None => Some(low.midpoint(high)).filter(|value| value.is_finite())?.to_string(),
    };
    Some(sample::number(text))
}

pub(super) fn string(nodes: &[&Node], choice: usize, effort: &mut Effort) -> Option<String> {
    let all = || nodes.iter().filter_map(|node| node.string.as_deref());
    let length_min = all().filter_map(|rules| rules.length.min).max().unwrap_or(0) as usize;
    effort.spend(length_min)?;
    let mut text = match all().find_map(|rules| rules.pattern.as_ref()) {
        Some(pattern) => pattern.example(length_min, choice, effort)?,
        None => numbered(TEXT, choice),
    };
    text.push_str(&"x".repeat(length_min.saturating_sub(text.chars().count())));
    let length_max = all().filter_map(|rules| rules.length.max).min().unwrap_or(u64::MAX);
    Some(text.chars().take(length_max as usize).collect())
}

pub(super) fn numbered(text: &str, choice: usize) -> String {
    if choice == 0 { text.to_owned() } else { format!("{text}{choice}") }
}
