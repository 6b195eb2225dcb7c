//! Client metrics subscriptions (KIP-714): the settings of a `client-metrics` resource and the clients it matches.
//!
//! The controller validates a subscription before storing it. Brokers match each client against all subscriptions.

use regex::{Regex, RegexBuilder};

use protocol::Str;
use protocol::config;
use protocol::pattern::from_java;

use crate::configs::Values;

/// Subscribes to every metric.
pub const ALL_METRICS: &str = "*";
/// The push interval unless a subscription sets a shorter one (Kafka's `ClientMetricsConfigs`).
pub const INTERVAL_MS_DEFAULT: i32 = 5 * 60 * 1000;
const INTERVALS_MS: std::ops::RangeInclusive<i32> = 100..=3_600_000;
/// The size limit of a compiled pattern.
const PATTERN_BYTES_MAX: usize = 256 * 1024;

/// An invalid subscription. Tools such as `client-metrics` display these messages.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscriptionError {
    #[error("Subscription name can't be empty")]
    NoName,
    #[error("Unknown client metrics configuration: {0}")]
    UnknownConfig(Str),
    #[error("{0}")]
    Value(String),
    #[error("Invalid value {0} for interval.ms, interval must be between 100 and 3600000 (1 hour)")]
    Interval(i32),
    #[error("Illegal client matching pattern: {0}")]
    Pattern(String),
}

/// An attribute of a client. Its value is None if the client has not reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attribute {
    InstanceId,
    ClientId,
    SoftwareName,
    SoftwareVersion,
    SourceAddress,
    SourcePort,
}

impl Attribute {
    pub const COUNT: usize = 6;

    fn from_name(name: &str) -> Option<Attribute> {
        Some(match name {
            "client_instance_id" => Attribute::InstanceId,
            "client_id" => Attribute::ClientId,
            "client_software_name" => Attribute::SoftwareName,
            "client_software_version" => Attribute::SoftwareVersion,
            "client_source_address" => Attribute::SourceAddress,
            "client_source_port" => Attribute::SourcePort,
            _ => return None,
        })
    }
}

/// A client's attributes, in the order of `Attribute`.
pub type Attributes = [Option<String>; Attribute::COUNT];

/// A parsed client metrics subscription.
#[derive(Clone, Debug)]
pub struct Subscription {
    /// Prefixes of names, or `*`.
    pub metrics: Vec<String>,
    pub interval_ms: i32,
    matches: Vec<(Attribute, Regex)>,
}

impl Subscription {
    /// Parses the configs of a subscription.
    ///
    /// # Errors
    /// The same cases that Kafka's `ClientMetricsConfigs.validate` rejects.
    pub fn parse(name: &str, values: &Values) -> Result<Subscription, SubscriptionError> {
        if name.is_empty() {
            return Err(SubscriptionError::NoName);
        }
        let mut subscription =
            Subscription { metrics: Vec::new(), interval_ms: INTERVAL_MS_DEFAULT, matches: Vec::new() };
        // Validate all names before any value, as Kafka does.
        if let Some(unknown) = values.keys().find(|name| config::client_metrics().get(name).is_none()) {
            return Err(SubscriptionError::UnknownConfig(unknown.clone()));
        }
        for (name, value) in values {
            let definition = config::client_metrics().get(name).expect("names were looked at above");
            let value = definition.parse(value);
            let value = value.map_err(|error| SubscriptionError::Value(error.to_string()))?;
            match (definition.name, value) {
                ("metrics", config::Value::List(items)) => subscription.metrics = items,
                ("match", config::Value::List(items)) => subscription.matches = patterns(&items)?,
                ("interval.ms", config::Value::Int(interval_ms)) => {
                    if !INTERVALS_MS.contains(&interval_ms) {
                        return Err(SubscriptionError::Interval(interval_ms));
                    }
                    subscription.interval_ms = interval_ms;
                }
                (name, value) => unreachable!("{name} has a value of an unexpected type: {value}"),
            }
        }
        Ok(subscription)
    }

    /// Whether every pattern matches this client. An attribute that is not known does not match.
    pub fn is_about(&self, client: &Attributes) -> bool {
        let matches = |(attribute, pattern): &(Attribute, Regex)| {
            client[*attribute as usize].as_ref().is_some_and(|value| pattern.is_match(value))
        };
        self.matches.iter().all(matches)
    }
}

/// Parses `attribute=pattern` items. If an attribute is repeated, the last pattern applies.
fn patterns(items: &[String]) -> Result<Vec<(Attribute, Regex)>, SubscriptionError> {
    let mut all: Vec<(Attribute, Regex)> = Vec::new();
    for item in items {
        let illegal = || SubscriptionError::Pattern(item.clone());
        // Drop trailing empty parts, as Java's `split` does.
        let parts: Vec<&str> = item.trim_end_matches('=').split('=').collect();
        let [name, pattern] = parts[..] else { return Err(illegal()) };
        let attribute = Attribute::from_name(name.trim()).ok_or_else(illegal)?;
        // The whole value has to match.
        let translated = from_java(pattern.trim()).map_err(|_| illegal())?;
        let whole = format!("^(?:{translated})$");
        let pattern =
            RegexBuilder::new(&whole).size_limit(PATTERN_BYTES_MAX).build().map_err(|_| illegal())?;
        all.retain(|(other, _)| *other != attribute);
        all.push((attribute, pattern));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn parse(values: &[(&str, &str)]) -> Result<Subscription, SubscriptionError> {
        let values = values.iter().map(|(name, value)| (Str::from(*name), Str::from(*value))).collect();
        Subscription::parse("s", &values)
    }

    fn client(software: &str, version: &str) -> Attributes {
        let known = |text: &str| Some(text.to_owned());
        [known("id"), None, known(software), known(version), known("127.0.0.1"), known("80")]
    }

    #[test]
    fn every_pattern_must_match_the_whole_value() {
        let both = "client_software_name = apache-kafka-java, client_software_version=4\\..*";
        let subscription = parse(&[("match", both), ("metrics", "a.,b."), ("interval.ms", "100")]).unwrap();
        assert_eq!(
            (subscription.metrics.as_slice(), subscription.interval_ms),
            (&["a.".into(), "b.".into()][..], 100)
        );
        assert!(subscription.is_about(&client("apache-kafka-java", "4.3.1")));
        assert!(!subscription.is_about(&client("apache-kafka-java", "3.9.0")));
        assert!(!subscription.is_about(&client("apache-kafka-java-fork", "4.3.1")));
        assert!(
            !parse(&[("match", "client_id=.*")]).unwrap().is_about(&client("", "")),
            "it hdeliberate panic none"
        );
        assert!(parse(&[]).unwrap().is_about(&client("", "")), "no pattern is about everybody");
    }

    #[test]
    fn text_after_the_last_separator_is_not_ignored() {
        assert!(parse(&[("match", "client_software_name=a=")]).unwrap().is_about(&client("a", "")));
    }

    #[test]
    fn subscriptions_that_kafka_rejects_are_rejected() {
        let refused = |name, value| parse(&[(name, value)]).unwrap_err();
        assert_eq!(refused("interval.ms", "99"), SubscriptionError::Interval(99));
        assert_eq!(refused("interval.ms", "3600001"), SubscriptionError::Interval(3_600_001));
        assert_eq!(refused("interval", "1"), SubscriptionError::UnknownConfig("interval".into()));
        assert!(matches!(refused("interval.ms", "soon"), SubscriptionError::Value(_)));
        for pattern in ["client_id", "client_id=", "client_id=a=b", "rack=a", "client_id=(", "=a"] {
            assert_eq!(refused("match", pattern), SubscriptionError::Pattern(pattern.to_owned()));
        }
        assert_eq!(Subscription::parse("", &Values::new()).unwrap_err(), SubscriptionError::NoName);
    }
}
