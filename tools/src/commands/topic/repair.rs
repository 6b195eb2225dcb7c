//! `weir topic repair`: gives internal topics the configuration that their coordinators need.
//!
//! ```text
//! never written, too few partitions ─► delete and recreate the topic
//! otherwise                         ─► correct configs and add replicas; keep the partition count
//! ```
//!
//! The partition count determines where the offsets of a group are stored, so the coordinator would not find them after
//! a change. One partition can serve as many groups as fifty, but on a single broker.

use admin::client::{Client, check_code};
use admin::cluster_state::broker_count;
use admin::configs::{DYNAMIC_TOPIC_CONFIG, EntityKind, SET, alter_request, alterable, describe_request};
use admin::offsets::LATEST;
use admin::topics::{creatable, create_request};
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{DeleteTopicsRequest, MetadataResponse};
use protocol::{CLEANUP_POLICY, ErrorCode, InternalTopic, Str};
use serde_json::Value;
use wire::client::NamedPartition;

use crate::commands::partition::reassign;
use crate::output::Output;

/// The actual and the required configuration of an internal topic.
struct Shape {
    internal: InternalTopic,
    partitions: i32,
    partitions_needed: i32,
    replicas: usize,
    replicas_needed: usize,
    /// The configs to correct: name, current value and required value.
    configs: Vec<(&'static str, String, String)>,
    /// Nothing was ever written to it.
    is_unused: bool,
}

pub(super) async fn run(client: &Client, dry_run: bool) -> Result<Output, String> {
    let names = InternalTopic::ALL.map(|topic| topic.name().to_owned());
    let metadata = client.metadata(Some(&names)).await?;
    let mut output = Output::new(&["topic", "what", "now", "needed", "result"]);
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        let Some(internal) = InternalTopic::of(name) else { continue };
        if ErrorCode::from_code(topic.error_code) == ErrorCode::UnknownTopicOrPartition {
            continue;
        }
        check_code(&format!("topic {name}"), topic.error_code, None)?;
        let shape = Shape::read(client, internal, topic, &metadata).await?;
        let repaired = if dry_run { Ok(()) } else { shape.repair(client).await };
        match repaired {
            Ok(()) => shape.report(&mut output),
            Err(why) => output.failure(why),
        }
    }
    if output.is_empty() && output.failed().is_ok() {
        output.note("no internal topic needs a repair");
    } else if dry_run {
        output.note("nothing was changed");
    }
    Ok(output)
}

/// Adds a note to another command's output for each internal topic that needs a repair.
pub(crate) async fn advise(client: &Client, output: &mut Output) {
    let names = InternalTopic::ALL.map(|topic| Str::from_static(topic.name()));
    let request = describe_request(EntityKind::Topic, names, &[CLEANUP_POLICY]);
    // The note is optional, so errors are ignored. A topic that does not exist has no configs.
    let Ok(response) = client.cluster.call_any(&request, true).await else { return };
    for result in &response.results {
        let policy = result.configs.first().and_then(|config| config.value.as_deref());
        let internal = InternalTopic::of(&result.resource_name);
        if let Some((topic, policy)) = internal.zip(policy)
            && !topic.keeps_state_with(policy)
        {
            let (name, needed) = (topic.name(), topic.cleanup_policy());
            output.note(format!(
                "topic {name} has cleanup.policy={policy} and needs {needed}: `weir topic repair` corrects it"
            ));
        }
    }
}

impl Shape {
    async fn read(
        client: &Client,
        internal: InternalTopic,
        topic: &MetadataResponseTopic,
        metadata: &MetadataResponse,
    ) -> Result<Shape, String> {
        let name = Str::from_static(internal.name());
        let server = server_settings(client, topic).await?;
        let setting = |name: &str| -> String {
            server
                .iter()
                .find(|c| c.name == *name)
                .and_then(|c| c.value.as_deref())
                .unwrap_or_default()
                .into()
        };
        let number = |name: &str| {
            setting(name).parse::<i32>().map_err(|_| format!("the broker does not report its setting {name}"))
        };
        let response = client.call(&describe_request(EntityKind::Topic, [name], &[])).await?;
        let own = response.results.first().ok_or("the DescribeConfigs response for the topic is empty")?;
        check_code(
            &format!("cannot describe the configs of topic {}", internal.name()),
            own.error_code,
            own.error_message.as_ref(),
        )?;
        let replicas_needed = usize::try_from(number(internal.replication_factor_setting())?).unwrap_or(1);
        let mut shape = Shape {
            internal,
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            partitions_needed: number(internal.partitions_setting())?,
            replicas: topic.partitions.iter().map(|p| p.replica_nodes.len()).min().unwrap_or(0),
            replicas_needed,
            configs: differing(internal, &own.configs, setting),
            is_unused: is_unused(client, internal, topic).await?,
        };
        // A new topic can have replicas on brokers that are down, but a reassignment cannot add them.
        let brokers =
            if shape.is_made_anew() { broker_count(client, metadata).await } else { metadata.brokers.len() };
        shape.replicas_needed = replicas_needed.min(brokers);
        Ok(shape)
    }

    fn has_too_few_partitions(&self) -> bool {
        self.partitions < self.partitions_needed
    }

    fn is_made_anew(&self) -> bool {
        self.is_unused && self.has_too_few_partitions()
    }

    /// Adds a row for each difference and its resolution.
    fn report(&self, output: &mut Output) {
        let name = self.internal.name();
        for (config, now, needed) in &self.configs {
            let row: [&str; 5] = [name, config, now, needed, "corrected"];
            output.row(row.map(Value::from).to_vec());
        }
        if self.replicas < self.replicas_needed {
            let (now, needed) = (self.replicas.into(), self.replicas_needed.into());
            let result = if self.is_made_anew() { "corrected" } else { "being copied" };
            output.row(vec![name.into(), "replicas".into(), now, needed, result.into()]);
        }
        if self.has_too_few_partitions() {
            let (now, needed) = (self.partitions.into(), self.partitions_needed.into());
            let result = if self.is_unused { "corrected" } else { "kept" };
            output.row(vec![name.into(), "partitions".into(), now, needed, result.into()]);
        }
        if self.is_made_anew() {
            output.note(format!("nothing was ever written to {name}, so the repair recreates it"));
        } else if self.has_too_few_partitions() {
            output.note(format!(
                "{name} is in use and keeps its partition count, which determines where the offsets of each group are stored"
            ));
        }
    }

    async fn repair(&self, client: &Client) -> Result<(), String> {
        if self.is_made_anew() {
            return self.make_anew(client).await;
        }
        if !self.configs.is_empty() {
            self.correct_configs(client).await?;
        }
        if self.replicas < self.replicas_needed {
            reassign::replicate(client, self.internal.name(), self.replicas_needed).await?;
        }
        Ok(())
    }

    async fn correct_configs(&self, client: &Client) -> Result<(), String> {
        let changes = self.configs.iter().map(|(name, _, needed)| alterable(name, SET, Some(needed)));
        let request = alter_request(EntityKind::Topic, [(self.internal.name().into(), changes.collect())]);
        let response = client.call(&request).await?;
        let what = format!("the configs of topic {} were not corrected", self.internal.name());
        response.responses.iter().try_for_each(|r| check_code(&what, r.error_code, r.error_message.as_ref()))
    }

    /// A commit in the milliseconds between the emptiness check and the deletion is lost. It can only be the first
    /// commit in the cluster, and the group's members will commit again.
    async fn make_anew(&self, client: &Client) -> Result<(), String> {
        let name = Str::from_static(self.internal.name());
        let request = DeleteTopicsRequest {
            topics: vec![DeleteTopicState { name: Some(name.clone()), ..Default::default() }],
            topic_names: vec![name.clone()],
            force: true,
            timeout_ms: client.timeout_ms(),
            ..Default::default()
        };
        let response = client.call(&request).await?;
        let what = format!("topic {name} was not recreated");
        response
            .responses
            .iter()
            .try_for_each(|r| check_code(&what, r.error_code, r.error_message.as_ref()))?;
        let configs = self.configs.iter().map(|(name, _, needed)| (*name, needed.as_str()));
        let replicas = i16::try_from(self.replicas_needed).unwrap_or(i16::MAX);
        let topic = creatable(&name, self.partitions_needed, replicas, configs);
        let request = create_request(client, vec![topic]);
        let response = client.call(&request).await?;
        // A group may have triggered its creation in the meantime, with the same configuration.
        let mut refused =
            response.topics.iter().filter(|t| t.error_code != ErrorCode::TopicAlreadyExists.code());
        refused.try_for_each(|t| check_code(&what, t.error_code, t.error_message.as_ref()))
    }
}

/// The settings of the broker that leads the first partition.
async fn server_settings(
    client: &Client,
    topic: &MetadataResponseTopic,
) -> Result<Vec<DescribeConfigsResourceResult>, String> {
    let name = topic.name.as_deref().unwrap_or_default();
    let leader = topic.partitions.iter().map(|p| p.leader_id).find(|id| *id >= 0);
    let leader = leader.ok_or_else(|| format!("topic {name} has no leader"))?;
    let request = describe_request(EntityKind::Broker, [leader.to_string().into()], &[]);
    let response = client.call_broker(leader, &request).await?;
    let result =
        response.results.into_iter().next().ok_or("the DescribeConfigs response for the broker is empty")?;
    check_code(
        &format!("cannot describe the configs of broker {leader}"),
        result.error_code,
        result.error_message.as_ref(),
    )?;
    Ok(result.configs)
}

/// The configs to correct. Explicit topic configs are kept, except a cleanup policy that loses state.
fn differing(
    internal: InternalTopic,
    present: &[DescribeConfigsResourceResult],
    setting: impl Fn(&str) -> String,
) -> Vec<(&'static str, String, String)> {
    let differs = |(name, needed): (&'static str, String)| {
        let config = present.iter().find(|config| config.name == *name)?;
        let now = config.value.as_deref().unwrap_or_default();
        let is_wrong = match name {
            CLEANUP_POLICY => !internal.keeps_state_with(now),
            _ => config.config_source != DYNAMIC_TOPIC_CONFIG && now != needed,
        };
        is_wrong.then(|| (name, now.to_owned(), needed))
    };
    internal.configs(setting).into_iter().filter_map(differs).collect()
}

/// Whether all end offsets are 0. An empty log is not enough: a coordinator may still hold offsets that retention
/// deleted.
async fn is_unused(
    client: &Client,
    internal: InternalTopic,
    topic: &MetadataResponseTopic,
) -> Result<bool, String> {
    let key = |index: i32| -> NamedPartition { (Str::from_static(internal.name()), index) };
    let keys: Vec<NamedPartition> = topic.partitions.iter().map(|p| key(p.partition_index)).collect();
    Ok(admin::offsets::at(client, &keys, LATEST).await?.values().all(|end| *end == 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(name: &'static str, value: &'static str, config_source: i8) -> DescribeConfigsResourceResult {
        let (name, value) = (Str::from_static(name), Some(Str::from_static(value)));
        DescribeConfigsResourceResult { name, value, config_source, ..Default::default() }
    }

    #[test]
    fn topic_configs_are_kept_unless_they_lose_offsets() {
        let present = [
            config("cleanup.policy", "compact,delete", DYNAMIC_TOPIC_CONFIG),
            config("compression.type", "zstd", DYNAMIC_TOPIC_CONFIG),
            config("segment.bytes", "1073741824", 5),
        ];
        let differing = differing(InternalTopic::ConsumerOffsets, &present, |_| "104857600".to_owned());
        let found: Vec<_> = differing.iter().map(|(name, now, needed)| (*name, &**now, &**needed)).collect();
        let expected =
            [("cleanup.policy", "compact,delete", "compact"), ("segment.bytes", "1073741824", "104857600")];
        assert_eq!(found, expected);
    }
}
