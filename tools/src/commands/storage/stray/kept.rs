//! Recovers a topic that was deleted at the primary of a pair, or ends its grace period. Its logs are stray logs.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::AdminError;
use admin::client::{Client, check_code};
use admin::configs::{self, Entity, EntityKind, SET, alterable};
use admin::offsets::{self, LATEST};
use admin::topics::{creatable, create_request};
use admin::transactions::open;
use admin::wait_limit::WaitLimit;
use metadata::deletions::KeptTopic;
use metadata::mirrors::TOPIC_SOURCE_ID;
use protocol::messages::DeleteTopicsRequest;
use protocol::messages::create_topics_request::CreatableReplicaAssignment;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::{ErrorCode, Str};

use super::adopt::{self, KEEP_EVERYTHING};
use super::{Found, Stray};
use crate::commands::partition::reassign;

/// The beginnings of the settings that a recovered topic does not get back. They could delete its records at once, or
/// belong to the objects of the former topic in the bucket.
const LEFT_OUT: [&str; 4] = ["retention.", "local.retention.", "remote.", "weir.remote."];
/// Leaves room for `-recovered` and a number in the name of a topic.
const NAME_CHARS_MAX: usize = 230;

/// A deleted topic, and the stray logs of its cluster.
pub(crate) struct Recovery {
    topic: KeptTopic,
    found: Found,
}

impl Recovery {
    /// The last deleted topic of this name that has logs. None if the cluster keeps no such topic, or does not say so.
    pub(crate) async fn find(client: &Client, name: &str) -> Option<Recovery> {
        Recovery::choose(Found::read(client, None, true).await.ok()?, name)
    }

    fn choose(mut found: Found, name: &str) -> Option<Recovery> {
        let has_logs = |id: &str| found.strays.iter().any(|it| it.log.topic_id.to_string() == id);
        let kept = found.kept.values().filter(|it| it.name == name);
        let topic =
            kept.max_by_key(|it| (has_logs(&it.id) || !found.gaps.is_empty(), it.deleted_ms))?.clone();
        for (broker, _) in found.kept_by_broker.iter().filter(|(_, ids)| !ids.contains(&topic.id)) {
            found.gaps.push(format!("broker {broker} has not set its log aside yet, so try again"));
        }
        Some(Recovery { topic, found })
    }

    /// Returns notes for the user. A second run continues an interrupted one.
    pub(crate) async fn run(&self, client: &Client, force: bool) -> Result<Vec<String>, String> {
        let former = &self.topic.name;
        if let Some(gap) = self.found.gaps.first().filter(|_| !force) {
            return Err(format!(
                "the deleted topic {former} was not recovered: {gap}. That log may have more records; --force uses the \
                 other logs"
            ));
        }
        let logs = self.longest_logs();
        let sources = configs::of_all_topics(client, TOPIC_SOURCE_ID).await?;
        let begun =
            sources.into_iter().find(|(_, id)| *id == *self.topic.id).map(|(name, _)| name.to_string());
        if logs.is_empty() && begun.is_none() {
            return Err(format!(
                "the deleted topic {former} has no logs: it was empty, or they were discarded"
            ));
        }
        let name = begun.clone().unwrap_or_else(|| self.free_name());
        if client.is_dry_run {
            return Ok(vec![format!("the deleted topic {former} would be recovered as {name}")]);
        }
        if begun.is_none() {
            self.create(client, &name, &logs).await?;
        }
        let is_complete = adopt_logs(client, &name, logs).await?;
        self.restore_settings(client, &name).await?;
        let brokers = client.metadata(Some(&[])).await?.brokers.len();
        reassign::replicate(client, &name, self.topic.replicas.min(brokers)).await?;
        let mut notes = self.notes(&name, brokers);
        notes.extend(note_open_transactions(client, &name, self.topic.partitions).await);
        if !is_complete || self.is_tiered() || !self.found.gaps.is_empty() {
            notes.push("its grace period continues, because some of its records may be elsewhere".to_owned());
        } else {
            give_up(client, former, [&self.topic]).await?;
        }
        Ok(notes)
    }

    fn is_tiered(&self) -> bool {
        self.topic
            .configs
            .get("remote.storage.enable")
            .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }

    /// The log with the most records of each partition. A partition that never had a record has none.
    fn longest_logs(&self) -> BTreeMap<i32, Stray> {
        let is_of_topic =
            |it: &&Stray| it.log.failure.is_empty() && it.log.topic_id.to_string() == self.topic.id;
        let mut strays: Vec<&Stray> = self.found.strays.iter().filter(is_of_topic).collect();
        strays.retain(|it| !it.log.is_purged);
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

    /// Each partition begins with one replica, beside its log.
    async fn create(&self, client: &Client, name: &str, logs: &BTreeMap<i32, Stray>) -> Result<(), String> {
        let assignment = |(partition_index, other): (i32, &Stray)| CreatableReplicaAssignment {
            partition_index,
            broker_ids: vec![logs.get(&partition_index).unwrap_or(other).broker],
            ..Default::default()
        };
        let settings = KEEP_EVERYTHING.into_iter().chain([(TOPIC_SOURCE_ID, self.topic.id.as_str())]);
        let mut topic = creatable(name, -1, -1, settings);
        topic.assignments = (0..self.topic.partitions).zip(logs.values().cycle()).map(assignment).collect();
        let created =
            client.call(&create_request(client, vec![topic])).await?.topics.pop().unwrap_or_default();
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

    fn notes(&self, name: &str, brokers: usize) -> Vec<String> {
        let KeptTopic { name: former, id, replicas, .. } = &self.topic;
        let others = self.found.kept.values().filter(|it| it.name == *former && it.id != *id).count();
        let notes = [
            Some(format!(
                "recovered the deleted topic {former} as {name}, which keeps its records until you set its retention"
            )),
            (name != former).then(|| format!("the ACLs of {former}, including a DENY, do not apply to {name}")),
            (brokers < *replicas).then(|| {
                format!("it has {brokers} replica(s) instead of {replicas}; add the others with `weir partition reassign`")
            }),
            self.is_tiered().then(|| {
                format!("it has only the local records; `weir topic restore` gets those of topic id {id} from the bucket")
            }),
            (others > 0).then(|| format!("{others} more deleted topic(s) had this name; run the command again for the next")),
        ];
        notes.into_iter().flatten().collect()
    }
}

/// Waits for the leaders of a new topic. The broker that responds may not have applied its creation yet.
async fn await_created(client: &Client, topic: &str) -> Result<(), AdminError> {
    let clock = client.host.clock();
    let deadline = WaitLimit { timeout: Some(client.timeout) }.deadline(clock.now());
    loop {
        let found = client.topic(topic).await;
        let is_unknown =
            found.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::UnknownTopicOrPartition));
        if !is_unknown || !deadline.pause(clock, Duration::ZERO).await {
            return found.map(drop);
        }
    }
}

/// Leaves out the partitions that an earlier run has filled. Returns false if one of them has a longer log now.
async fn adopt_logs(client: &Client, topic: &str, logs: BTreeMap<i32, Stray>) -> Result<bool, String> {
    await_created(client, topic).await?;
    let keys: Vec<_> = logs.keys().map(|index| (Str::from(topic), *index)).collect();
    let ends = offsets::at(client, &keys, LATEST).await?;
    let end_of = |it: &Stray| ends.get(&(Str::from(topic), it.log.partition_index)).copied().unwrap_or(0);
    let (due, unused): (Vec<_>, Vec<_>) = logs.into_values().partition(|it| end_of(it) == 0);
    if !due.is_empty() {
        adopt::run(client, due, Some(topic), false, true).await?.failed()?;
    }
    Ok(unused.iter().all(|it| it.log.end_offset <= end_of(it)))
}

/// No coordinator would end them, and a standby accepts no marker.
async fn note_open_transactions(client: &Client, topic: &str, partitions: i32) -> Option<String> {
    let partitions = (0..partitions).map(|index| (Str::from(topic), index)).collect();
    let count = open::read(client, partitions, &mut Vec::new()).await.len();
    (count > 0).then(|| {
        format!(
            "{count} open transaction(s) stop its read_committed consumers; when this cluster is the primary, find them \
             with `weir transaction find-hanging --topic {topic}`, and abort them"
        )
    })
}

/// Gives up all kept topics of this name. Returns false if there is none.
pub(crate) async fn end_grace_period(client: &Client, name: &str) -> Result<bool, String> {
    let Ok(found) = Found::read(client, None, false).await else { return Ok(false) };
    let kept: Vec<_> = found.kept.values().filter(|it| it.name == name).collect();
    if kept.is_empty() {
        return Ok(false);
    }
    give_up(client, name, kept).await.map(|()| true)
}

async fn give_up(
    client: &Client,
    name: &str,
    kept: impl IntoIterator<Item = &KeptTopic>,
) -> Result<(), String> {
    let ids = kept.into_iter().filter_map(|it| it.id.parse().ok());
    let topics =
        ids.map(|topic_id| DeleteTopicState { name: None, topic_id, ..Default::default() }).collect();
    let request = DeleteTopicsRequest { topics, timeout_ms: client.timeout_ms(), ..Default::default() };
    let what = format!("the grace period of the deleted topic {name} was not ended");
    let results = client.call(&request).await?.responses;
    results.iter().try_for_each(|it| check_code(&what, it.error_code, it.error_message.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gaps_with(kept_by_broker: [&[&str]; 2]) -> Vec<String> {
        let topic = KeptTopic {
            id: "new".to_owned(),
            name: "t".to_owned(),
            deleted_ms: 0,
            partitions: 2,
            replicas: 1,
            configs: BTreeMap::new(),
        };
        let ids = kept_by_broker.map(|ids| ids.iter().map(ToString::to_string).collect());
        let found = Found {
            kept: BTreeMap::from([(topic.id.clone(), topic)]),
            kept_by_broker: (1..).zip(ids).collect(),
            ..Found::default()
        };
        Recovery::choose(found, "t").unwrap().found.gaps
    }

    #[test]
    fn a_recovery_needs_the_broker_that_has_not_applied_the_deletion() {
        assert_eq!(gaps_with([&["new"], &["new"]]), [""; 0]);
        let gaps = ["broker 2 has not set its log aside yet, so try again"];
        assert_eq!(gaps_with([&["new"], &[]]), gaps);
        assert_eq!(gaps_with([&["new"], &["older"]]), gaps);
    }
}
