//! The replication factor and the settings that a mirror gives to a copy.

use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::{CLEANUP_POLICY, Str, config};

use super::Mirror;
use crate::comparison::{self, Kind, Risk, is_same_value, risk_of_setting};
use crate::config_layers::Source;
use crate::configs::Values;
use crate::ownership::SCHEMAS_TOPIC;
use crate::schema_validation;

const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// The operator of the copy may set these. A mirror only makes them stricter.
const OF_REPLICAS: [&str; 2] = [MIN_INSYNC_REPLICAS, "unclean.leader.election.enable"];

/// A copy in the cluster of the mirror. It may not exist yet.
pub struct LocalCopy<'a> {
    pub topic: &'a str,
    pub replicas: usize,
    /// The value of a setting in a topic that does not set it.
    pub default_of: &'a dyn Fn(&str) -> String,
    /// The settings that it has now.
    pub own: Option<&'a Values>,
}

/// Whether the mirror decides this setting of its copies, and also deletes it.
pub fn is_copied(name: &str) -> bool {
    config::topic().get(name).is_some()
        && (!name.starts_with("weir.") || schema_validation::settings().any(|setting| setting == name))
        && !comparison::is_ignored(Kind::TopicSetting, name)
        && !OF_REPLICAS.contains(&name)
}

impl Mirror {
    /// `usual` is the `default.replication.factor` of this cluster.
    pub fn replicas_of_copy(&self, source: usize, brokers: usize, usual: usize) -> usize {
        if self.has_defaults_of_source {
            crate::copying::replicas_of_copy(source, brokers, usual)
        } else {
            usual
        }
    }

    /// The settings that the mirror sets on a copy. `source` has all settings of the source's topic.
    pub fn settings_of_copy(&self, copy: &LocalCopy<'_>, source: &[DescribeConfigsResourceResult]) -> Values {
        let mut settings = Values::new();
        if copy.topic == SCHEMAS_TOPIC {
            // Retention must not delete schemas.
            settings.insert(Str::from_static(CLEANUP_POLICY), Str::from_static("compact"));
        }
        for setting in source.iter().filter(|_| self.syncs_configs) {
            let (name, Some(value)) = (&setting.name, &setting.value) else { continue };
            let wanted = if setting.config_source == Source::Topic as i8 && is_copied(name) {
                Some(value.detached())
            } else if self.has_defaults_of_source && !settings.contains_key(name) {
                copy.instead_of_default(name, value)
            } else {
                None
            };
            settings.extend(wanted.map(|value| (name.detached(), value)));
        }
        settings
    }
}

impl LocalCopy<'_> {
    /// None if the present value is the same or more durable, or if the source's value is invalid here.
    fn instead_of_default(&self, name: &str, source: &str) -> Option<Str> {
        config::topic().get(name)?.parse(source).ok()?;
        let default = (self.default_of)(name);
        if !OF_REPLICAS.contains(&name) {
            let is_weaker = risk_of_setting(name, &default, source) == Some(Risk::Durability);
            return (is_copied(name) && !is_weaker && !is_same_value(source, &default))
                .then(|| source.into());
        }
        let wanted = match name {
            MIN_INSYNC_REPLICAS => source.parse::<usize>().ok()?.min(self.replicas).to_string(),
            _ => source.to_owned(),
        };
        let present = self.own.and_then(|own| own.get(name)).map_or(default.as_str(), Str::as_str);
        risk_of_setting(name, &wanted, present).map(|_| wanted.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_gets_inherited_settings_but_is_never_less_durable_than_the_default() {
        let settings = |defaults: &str, source: &[(&str, &str, Source)]| {
            let values = comparison::table([("bootstrap.servers", "a:1"), ("topic.defaults", defaults)]);
            let described = source.iter().map(|(name, value, source)| DescribeConfigsResourceResult {
                name: (*name).into(),
                value: Some((*value).into()),
                config_source: *source as i8,
                ..Default::default()
            });
            let copy = LocalCopy { topic: "t", replicas: 2, default_of: &|_| "1".to_owned(), own: None };
            Mirror::parse("m", &values).expect("valid").settings_of_copy(&copy, &Vec::from_iter(described))
        };
        let source = [
            ("retention.ms", "-1", Source::Broker),
            ("retention.bytes", "1", Source::Broker),
            ("segment.bytes", "5", Source::Broker),
            ("flush.messages", "100", Source::Broker),
            ("segment.ms", "7", Source::Topic),
            ("min.insync.replicas", "3", Source::Topic),
            ("remote.storage.enable", "true", Source::Topic),
            ("leader.replication.throttled.replicas", "*", Source::Topic),
        ];
        let expected = [("min.insync.replicas", "2"), ("retention.ms", "-1"), ("segment.ms", "7")];
        assert_eq!(settings("source", &source), comparison::table(expected));
        assert_eq!(settings("local", &source), comparison::table([("segment.ms", "7")]));
    }
}
