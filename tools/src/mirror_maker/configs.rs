//! Copies topic configs as MirrorMaker does.
//!
//! ```text
//! at the source                               on the target topic
//! set on the topic or as a dynamic default    set
//! Kafka's default                             deleted; set if use.defaults.from=source
//! set in server.properties                    unchanged
//! ```
//!
//! The target may not support a config, for example that of another product, or may reject its value. Such configs are
//! skipped, because a single one would make topic creation fail.

use std::collections::{BTreeMap, BTreeSet};

use admin::client::{Client, check_code};
use admin::configs::{EntityKind, alter_request, describe_request};
use admin::topics::create_request;
use metadata::copying::{self, TOPICS_PER_REQUEST_MAX};
use metadata::pair::objects::is_state_of_topic;
use protocol::messages::CreateTopicsRequest;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::messages::incremental_alter_configs_request::AlterableConfig;
use protocol::{CollectMap, ErrorCode, Str};

use super::plan::Flow;
use super::topics::remote;

/// Kafka's `ConfigSource`.
const SET_BY_TOPIC: i8 = 1;
const SET_IN_FILE: i8 = 4;
const DEFAULT: i8 = 5;
/// Never skipped: without it, retention would delete the data of a compacted topic.
const CLEANUP_POLICY: &str = "cleanup.policy";

/// The configs of a source topic that are copied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) set: BTreeMap<Str, Str>,
    /// Configs that use their defaults.
    unset: BTreeSet<Str>,
}

/// The target topic, name and value of each config that the target rejected. They are not retried.
pub(super) type Refused = BTreeSet<(Str, Str, Option<Str>)>;

impl Wanted {
    fn of(flow: &Flow, topic: DescribeConfigsResult) -> Wanted {
        let mut wanted = Wanted::default();
        for config in topic.configs {
            let is_left = config.read_only
                || config.is_sensitive
                || config.config_source == SET_IN_FILE
                || is_state_of_topic(&config.name);
            if is_left || !flow.configs.has(&config.name) {
                continue;
            }
            let name = config.name.detached();
            if config.config_source == DEFAULT && !flow.copies_defaults {
                wanted.unset.insert(name);
            } else if let Some(value) = config.value {
                wanted.set.insert(name, value.detached());
            }
        }
        wanted
    }

    /// The changes for a target topic that has the overrides `own` and supports the configs in `known`.
    fn changes(&self, own: &BTreeMap<Str, Str>, known: &BTreeSet<Str>) -> Vec<AlterableConfig> {
        let mut wanted = self.set.clone();
        wanted.retain(|name, _| known.contains(name));
        copying::config_changes(own, &wanted, |name| self.unset.contains(name))
    }
}

/// Describes all configs of the topics. Omits topics with an error.
async fn describe(client: &Client, names: &[Str]) -> Result<Vec<DescribeConfigsResult>, String> {
    let request = describe_request(EntityKind::Topic, names.iter().cloned(), &[]);
    let mut topics = client.call(&request).await?.results;
    topics.retain(|topic| {
        let what = format!("cannot describe the configs of topic {}", topic.resource_name);
        let checked = check_code(&what, topic.error_code, topic.error_message.as_ref());
        checked.inspect_err(|why| tracing::warn!(why, "cannot describe topic configs")).is_ok()
    });
    Ok(topics)
}

/// The configs to copy, by source topic name.
pub(super) async fn wanted(
    flow: &Flow,
    source: &Client,
    names: &[Str],
) -> Result<BTreeMap<Str, Wanted>, String> {
    let topics = describe(source, names).await?.into_iter();
    Ok(topics.map(|topic| (topic.resource_name.detached(), Wanted::of(flow, topic))).collect_map())
}

/// The config names that the target supports, read from one of its topics. `None` if the request fails.
pub(super) async fn known_at(target: &Client, topic: &str) -> Option<BTreeSet<Str>> {
    let topic = describe(target, &[Str::from(topic)]).await.ok()?.pop()?;
    Some(topic.configs.iter().map(|config| config.name.detached()).collect())
}

/// Removes the configs that prevent topic creation. Tests each one separately with `validate_only`.
pub(super) async fn without_refused(
    target: &Client,
    mut topic: CreatableTopic,
) -> Result<CreatableTopic, String> {
    for config in std::mem::take(&mut topic.configs) {
        let tried = CreatableTopic { configs: vec![config.clone()], ..topic.clone() };
        let request = CreateTopicsRequest { validate_only: true, ..create_request(target, vec![tried]) };
        let result = target.call_controller(&request).await?.topics.pop().unwrap_or_default();
        if ErrorCode::from_code(result.error_code) != ErrorCode::InvalidConfig {
            topic.configs.push(config);
            continue;
        }
        let CreatableTopicConfig { name, value, .. } = &config;
        let (value, why) = (value.as_deref().unwrap_or_default(), result.error_message.unwrap_or_default());
        if name == CLEANUP_POLICY {
            return Err(format!("the target rejected {name}={value}: {why}"));
        }
        tracing::warn!(topic = %topic.name, config = %name, value, %why, "the target rejected a config; creating the topic without it");
    }
    Ok(topic)
}

/// Applies config changes of the source to the target.
pub(super) async fn compare(
    flow: &Flow,
    (source, target): (&Client, &Client),
    names: &[Str],
    refused: &mut Refused,
) -> Result<(), String> {
    for names in names.chunks(TOPICS_PER_REQUEST_MAX) {
        let wanted = wanted(flow, source, names).await?;
        let wanted: BTreeMap<Str, Wanted> =
            wanted.into_iter().map(|(name, wanted)| (remote(flow, &name), wanted)).collect_map();
        let remotes: Vec<Str> = wanted.keys().cloned().collect();
        let mut changes = Vec::new();
        for topic in describe(target, &remotes).await? {
            let known = topic.configs.iter().map(|config| config.name.detached()).collect();
            let own = topic.configs.into_iter().filter(|config| config.config_source == SET_BY_TOPIC);
            let own = own.filter(|config| flow.configs.has(&config.name));
            let own =
                own.filter_map(|config| Some((config.name.detached(), config.value?.detached()))).collect();
            let topic = topic.resource_name.detached();
            let Some(wanted) = wanted.get(&topic) else { continue };
            let mut configs = wanted.changes(&own, &known);
            configs.retain(|config| {
                !refused.contains(&(topic.clone(), config.name.clone(), config.value.clone()))
            });
            if !configs.is_empty() {
                changes.push((topic, configs));
            }
        }
        for (topic, configs) in alter(target, changes).await? {
            // Retry each config separately to find the invalid ones.
            for config in configs {
                let alone = vec![(topic.clone(), vec![config.clone()])];
                if !alter(target, alone).await?.is_empty() {
                    refused.insert((topic.clone(), config.name, config.value));
                }
            }
        }
    }
    Ok(())
}

type Changes = Vec<(Str, Vec<AlterableConfig>)>;

/// Applies the changes and returns the rejected ones.
async fn alter(target: &Client, mut changes: Changes) -> Result<Changes, String> {
    if changes.is_empty() {
        return Ok(changes);
    }
    let request = alter_request(EntityKind::Topic, changes.clone());
    let mut refused = BTreeSet::new();
    for topic in target.call(&request).await?.responses {
        let what = format!("topic {}", topic.resource_name);
        if let Err(why) = check_code(&what, topic.error_code, topic.error_message.as_ref()) {
            tracing::warn!(why, "cannot copy topic configs");
            refused.insert(topic.resource_name.detached());
        }
    }
    changes.retain(|(topic, _)| refused.contains(topic));
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use admin::configs::{DELETE, SET};
    use protocol::messages::describe_configs_response::DescribeConfigsResourceResult as Config;

    use super::*;
    use crate::mirror_maker::plan::tests::flow;

    /// Set for all topics while the brokers run.
    const DYNAMIC_DEFAULT: i8 = 3;

    fn topic() -> DescribeConfigsResult {
        let config = |(name, value, config_source)| Config {
            name: Str::from_static(name),
            value: Some(Str::from_static(value)),
            config_source,
            ..Default::default()
        };
        let configs = [
            ("cleanup.policy", "compact", SET_BY_TOPIC),
            ("retention.ms", "5", DYNAMIC_DEFAULT),
            ("segment.bytes", "6", SET_IN_FILE),
            ("flush.ms", "7", DEFAULT),
            ("min.insync.replicas", "2", SET_BY_TOPIC),
            ("weir.own", "1", SET_BY_TOPIC),
            ("weir.mirror", "m", SET_BY_TOPIC),
            ("weir.remote.restored.from", "cluster/topic", SET_BY_TOPIC),
        ];
        DescribeConfigsResult { configs: configs.map(config).into(), ..Default::default() }
    }

    fn names<'a>(configs: impl IntoIterator<Item = &'a Str>) -> Vec<&'a str> {
        configs.into_iter().map(Str::as_str).collect()
    }

    #[test]
    fn a_topic_gets_the_configs_of_its_source() {
        let wanted = Wanted::of(&flow("a->b.enabled=true"), topic());
        assert_eq!(names(wanted.set.keys()), ["cleanup.policy", "retention.ms", "weir.own"]);
        let wanted = Wanted::of(&flow("a->b.enabled=true\nuse.defaults.from=source"), topic());
        assert_eq!(names(wanted.set.keys()), ["cleanup.policy", "flush.ms", "retention.ms", "weir.own"]);
    }

    #[test]
    fn only_configs_that_have_their_default_at_the_source_are_removed() {
        let wanted = Wanted::of(&flow("a->b.enabled=true"), topic());
        let text = |text: &&'static str| Str::from_static(text);
        let own = ["flush.ms", "segment.bytes", "only.here", "cleanup.policy"];
        let own: BTreeMap<Str, Str> = own.iter().map(|name| (text(name), text(&"compact"))).collect();
        let known = ["cleanup.policy", "retention.ms", "flush.ms", "segment.bytes", "only.here"];
        let changes = wanted.changes(&own, &known.iter().map(text).collect());
        let changes: Vec<_> =
            changes.iter().map(|change| (change.name.as_str(), change.config_operation)).collect();
        assert_eq!(changes, [("retention.ms", SET), ("flush.ms", DELETE)]);
    }
}
