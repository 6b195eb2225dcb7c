//! Recovers a topic that was deleted at the primary of a pair, or ends its grace period. Its logs are stray logs.

use std::collections::BTreeMap;

use admin::client::{Client, check_code};
use admin::configs::{self, Entity, EntityKind, SET, alterable};
use admin::offsets::{self, LATEST};
use admin::topics::{creatable, create_request};
use metadata::deletions::KeptTopic;
use metadata::mirrors::TOPIC_SOURCE_ID;
use protocol::Str;
use protocol::messages::DeleteTopicsRequest;
use protocol::messages::delete_topics_request::DeleteTopicState;

use super::adopt::{self, KEEP_EVERYTHING};
use super::{Found, Stray};

/// The beginnings of the settings that a recovered topic does not get back. They could delete its records at once, or
/// belong to the objects of the former topic in the bucket.
const LEFT_OUT: [&str; 4] = ["retention.", "local.retention.", "remote.", "weir.remote."];
/// Leaves room for `-recovered` and a number in the name of a topic.
const NAME_CHARS_MAX: usize = 230;

/// The deleted topic of this name that was deleted last.
pub(crate) struct Recovery {
    topic: KeptTopic,
    found: Found,
}

impl Recovery {
    /// None if the cluster keeps no such topic, or does not say so.
    pub(crate) async fn find(client: &Client, name: &str) -> Option<Recovery> {
        let found = Found::read(client, None, true).await.ok()?;
        let topic = found.kept.values().filter(|it| it.name == name).max_by_key(|it| it.deleted_ms)?.clone();
        Some(Recovery { topic, found })
    }

    /// Returns notes for the user. A second run continues an interrupted one.
    pub(crate) async fn run(&self, client: &Client) -> Result<Vec<String>, String> {
        let logs = self.longest_logs();
        if let Some(gap) = self.found.gaps.first().filter(|_| logs.len() < self.topic.partitions as usize) {
            return Err(format!("the deleted topic {} was not recovered: {gap}", self.topic.name));
        }
        let sources = configs::of_all_topics(client, TOPIC_SOURCE_ID).await?;
        let begun =
            sources.into_iter().find(|(_, id)| *id == *self.topic.id).map(|(name, _)| name.to_string());
        let name = begun.clone().unwrap_or_else(|| self.free_name());
        if client.is_dry_run {
            return Ok(vec![format!("the deleted topic {} would be recovered as {name}", self.topic.name)]);
        }
        if begun.is_none() {
            self.create(client, &name).await?;
        }
        client.topic(&name).await?;
        let keys: Vec<_> = logs.keys().map(|index| (Str::from(name.as_str()), *index)).collect();
        let ends = offsets::at(client, &keys, LATEST).await?;
        let due = keys.iter().filter(|key| ends.get(*key).is_none_or(|end| *end == 0));
        let due = due.map(|(_, index)| logs[index].clone()).collect();
        adopt::run(client, due, Some(&name), false, true).await?.failed()?;
        self.restore_settings(client, &name).await?;
        Ok(self.notes(&name))
    }

    /// The log with the most records of each partition. A partition that never had a record has none.
    fn longest_logs(&self) -> BTreeMap<i32, Stray> {
        let is_of_topic =
            |it: &&Stray| it.log.failure.is_empty() && it.log.topic_id.to_string() == self.topic.id;
        let mut strays: Vec<&Stray> = self.found.strays.iter().filter(is_of_topic).collect();
        strays.sort_by_key(|it| (it.log.end_offset, -it.log.start_offset));
        let mut longest = BTreeMap::new();
        longest.extend(strays.into_iter().map(|it| (it.log.partition_index, it.clone())));
        longest
    }

    fn free_name(&self) -> String {
        let start: String = self.topic.name.chars().take(NAME_CHARS_MAX).collect();
        let numbered = (2..).map(|number| format!("{start}-recovered-{number}"));
        let mut names = [self.topic.name.clone(), format!("{start}-recovered")].into_iter().chain(numbered);
        names.find(|name| !self.found.topic_ids.contains_key(name.as_str())).expect("the names never end")
    }

    async fn create(&self, client: &Client, name: &str) -> Result<(), String> {
        let brokers = client.metadata(Some(&[])).await?.brokers.len();
        let replicas = i16::try_from(self.topic.replicas.min(brokers)).unwrap_or(i16::MAX);
        let settings = KEEP_EVERYTHING.into_iter().chain([(TOPIC_SOURCE_ID, self.topic.id.as_str())]);
        let request =
            create_request(client, vec![creatable(name, self.topic.partitions, replicas, settings)]);
        let created = client.call(&request).await?.topics.pop().unwrap_or_default();
        check_code(
            &format!("topic {name} was not created"),
            created.error_code,
            created.error_message.as_ref(),
        )
    }

    async fn restore_settings(&self, client: &Client, name: &str) -> Result<(), String> {
        let restored =
            self.topic.configs.iter().filter(|(key, _)| !LEFT_OUT.iter().any(|it| key.starts_with(it)));
        let changes: Vec<_> = restored.map(|(key, value)| alterable(key, SET, Some(value))).collect();
        if !changes.is_empty() {
            let topic = Entity { kind: EntityKind::Topic, name: name.to_owned() };
            configs::send_or_force(client, &topic, changes, false, true).await?;
        }
        Ok(())
    }

    fn notes(&self, name: &str) -> Vec<String> {
        let KeptTopic { name: former, id, configs, .. } = &self.topic;
        let mut notes = vec![format!(
            "recovered the deleted topic {former} as {name}, which keeps its records until you set its retention"
        )];
        if configs.get("remote.storage.enable").is_some_and(|it| it.trim().eq_ignore_ascii_case("true")) {
            notes.push(format!(
                "it has only the records that were on the disks; `weir topic restore` gets those of topic id {id} from \
                 the bucket"
            ));
        }
        notes
    }
}

/// Gives up all kept topics of this name. Returns false if there is none.
pub(crate) async fn end_grace_period(client: &Client, name: &str) -> Result<bool, String> {
    let Ok(found) = Found::read(client, None, false).await else { return Ok(false) };
    let ids = found.kept.values().filter(|it| it.name == name).filter_map(|it| it.id.parse().ok());
    let topics: Vec<_> =
        ids.map(|topic_id| DeleteTopicState { name: None, topic_id, ..Default::default() }).collect();
    if topics.is_empty() {
        return Ok(false);
    }
    let request = DeleteTopicsRequest { topics, timeout_ms: client.timeout_ms(), ..Default::default() };
    for result in client.call(&request).await?.responses {
        check_code(
            &format!("topic {name} was not deleted"),
            result.error_code,
            result.error_message.as_ref(),
        )?;
    }
    Ok(true)
}
