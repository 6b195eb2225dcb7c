//! The topic settings with which brokers validate records against their schemas.

use crate::Image;
use crate::configs::Values;

/// A broker that serves the schema registry lists this among the features of its registration. It is never finalized,
/// and controllers of earlier releases store it like any other name.
pub const REGISTRY_FEATURE: &str = "weir.registry";

/// The names of the settings for keys, or of those for values.
#[derive(Clone, Copy, Debug)]
pub struct Names {
    ids: [&'static str; 2],
    strategies: [&'static str; 2],
    payloads: &'static str,
}

pub const KEY: Names = Names {
    ids: ["confluent.key.schema.validation", "redpanda.key.schema.id.validation"],
    strategies: ["confluent.key.subject.name.strategy", "redpanda.key.subject.name.strategy"],
    payloads: "weir.key.schema.payload.validation",
};

pub const VALUE: Names = Names {
    ids: ["confluent.value.schema.validation", "redpanda.value.schema.id.validation"],
    strategies: ["confluent.value.subject.name.strategy", "redpanda.value.subject.name.strategy"],
    payloads: "weir.value.schema.payload.validation",
};

/// How the subject of a key or value is derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// `TOPIC-key` or `TOPIC-value`
    Topic,
    /// The full name of the record type.
    Record,
    /// `TOPIC-` and the full name of the record type.
    TopicRecord,
}

/// What brokers check in the keys, or in the values, of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    pub strategy: Strategy,
    /// Whether the data must match its schema. The schema id is always checked.
    pub checks_payload: bool,
}

impl Names {
    fn switches(self) -> [&'static str; 3] {
        [self.ids[0], self.ids[1], self.payloads]
    }

    /// None if validation is off. Of two strategies, the first that is not the default applies.
    pub fn rule(self, values: &Values) -> Option<Rule> {
        let other_strategy = |name: &str| match values.get(name)?.trim().rsplit('.').next()? {
            "RecordNameStrategy" => Some(Strategy::Record),
            "TopicRecordNameStrategy" => Some(Strategy::TopicRecord),
            _ => None,
        };
        self.switches().into_iter().any(|name| is_on(values, name)).then(|| Rule {
            strategy: self.strategies.into_iter().find_map(other_strategy).unwrap_or(Strategy::Topic),
            checks_payload: is_on(values, self.payloads),
        })
    }
}

/// Whether a boolean setting is set to `true`.
pub fn is_on(values: &Values, name: &str) -> bool {
    values.get(name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The settings that turn validation on.
pub fn switches() -> impl Iterator<Item = &'static str> {
    [KEY, VALUE].into_iter().flat_map(Names::switches)
}

/// All settings of validation.
pub fn settings() -> impl Iterator<Item = &'static str> {
    switches().chain(KEY.strategies).chain(VALUE.strategies)
}

/// Whether a registered broker serves the schema registry. It may be down.
pub fn has_registry(image: &Image) -> bool {
    image.cluster.brokers().any(|broker| broker.features.contains_key(REGISTRY_FEATURE))
}

#[cfg(test)]
mod tests {
    use protocol::Str;

    use super::*;

    #[test]
    fn every_setting_is_defined() {
        assert_eq!(settings().filter(|name| protocol::config::topic().get(name).is_some()).count(), 10);
    }

    #[test]
    fn each_vendors_names_give_the_same_rule() {
        let rule = |pairs: &[(&str, &str)]| {
            let values: Values =
                pairs.iter().map(|(name, value)| (Str::from(*name), Str::from(*value))).collect();
            assert_eq!(KEY.rule(&values), None);
            VALUE.rule(&values).map(|rule| (rule.strategy, rule.checks_payload))
        };
        let ([confluent, redpanda], [long, short]) = (VALUE.ids, VALUE.strategies);
        assert_eq!(rule(&[(confluent, "false"), (short, "RecordNameStrategy")]), None);
        assert_eq!(rule(&[(confluent, "false"), (redpanda, " TRUE")]), Some((Strategy::Topic, false)));
        let class = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
        assert_eq!(rule(&[(confluent, "true"), (long, class)]), Some((Strategy::TopicRecord, false)));
        let both = [(VALUE.payloads, "true"), (long, "TopicNameStrategy"), (short, "RecordNameStrategy")];
        assert_eq!(rule(&both), Some((Strategy::Record, true)));
    }
}
