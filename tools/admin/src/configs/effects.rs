//! Estimates which records a config change deletes. The command prints this with and without `--dry-run`.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Str;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::messages::incremental_alter_configs_request::AlterableConfig;
use wire::client::NamedPartition;

use super::{APPEND, DELETE, Entity, EntityKind, SUBTRACT, ask};
use crate::client::Client;
use crate::offsets::{EARLIEST, LATEST};
use crate::replica_sizes::{self, ReplicaSize};
use crate::words::{bytes_in_words, time_in_words};

const POLICY: &str = "cleanup.policy";
const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const TOMBSTONES_MS: &str = "delete.retention.ms";

/// Broker settings that affect deletion, with the topic configs for which they are the default.
const OF_BROKERS: [(&str, &str); 6] = [
    ("log.cleanup.policy", POLICY),
    ("log.retention.ms", RETENTION_MS),
    ("log.retention.minutes", RETENTION_MS),
    ("log.retention.hours", RETENTION_MS),
    ("log.retention.bytes", RETENTION_BYTES),
    ("log.cleaner.delete.retention.ms", TOMBSTONES_MS),
];

/// The settings of a topic that decide what is deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Rules {
    deletes: bool,
    compacts: bool,
    /// None means unlimited.
    age_ms_max: Option<i64>,
    bytes_max: Option<u64>,
    tombstones_ms: i64,
}

impl Rules {
    fn of(values: &BTreeMap<&str, String>) -> Option<Rules> {
        let number = |name: &str| values.get(name)?.parse::<i64>().ok();
        let has = |policy: &str| {
            values.get(POLICY).is_some_and(|all| all.split(',').any(|one| one.trim() == policy))
        };
        Some(Rules {
            deletes: has("delete"),
            compacts: has("compact"),
            age_ms_max: Some(number(RETENTION_MS)?).filter(|ms| *ms >= 0),
            bytes_max: u64::try_from(number(RETENTION_BYTES)?).ok(),
            tombstones_ms: number(TOMBSTONES_MS)?,
        })
    }
}

/// Notes about the records that a change deletes. Errors are ignored here, because the change itself reports them.
pub async fn of_change(client: &Client, entity: &Entity, changes: &[AlterableConfig]) -> Vec<String> {
    if entity.kind == EntityKind::Broker {
        let topics_own = |change: &AlterableConfig| OF_BROKERS.iter().find(|(name, _)| change.name == **name);
        let of_topics: BTreeSet<&str> =
            changes.iter().filter_map(topics_own).map(|(_, name)| *name).collect();
        return of_topics
            .iter()
            .map(|name| {
                format!("this change affects which records are deleted in all topics that do not set {name}")
            })
            .collect();
    }
    if entity.kind != EntityKind::Topic {
        return Vec::new();
    }
    let mut notes = of_rules(client, entity, changes).await;
    notes.extend(of_disabled_tiering(client, &entity.name, changes).await);
    notes
}

async fn of_rules(client: &Client, entity: &Entity, changes: &[AlterableConfig]) -> Vec<String> {
    let names = [POLICY, RETENTION_MS, RETENTION_BYTES, TOMBSTONES_MS];
    if !changes.iter().any(|change| names.contains(&change.name.as_str())) {
        return Vec::new();
    }
    let keys = Some(names.map(Str::from_static).to_vec());
    let Ok(described) = ask(client, entity, keys).await else { return Vec::new() };
    let present: Vec<DescribeConfigsResourceResult> =
        described.into_iter().flat_map(|one| one.configs).collect();
    let values = |changes: &[AlterableConfig]| {
        let value = |config: &DescribeConfigsResourceResult| {
            let name = *names.iter().find(|name| config.name == ***name)?;
            Some((name, changed(config, changes.iter().find(|change| change.name == *name))))
        };
        Rules::of(&present.iter().filter_map(value).collect())
    };
    match (values(&[]), values(changes)) {
        (Some(before), Some(after)) => of_topic(client, &entity.name, &before, &after).await,
        _ => Vec::new(),
    }
}

/// The value of a config after a change.
fn changed(config: &DescribeConfigsResourceResult, change: Option<&AlterableConfig>) -> String {
    let present = config.value.as_deref().unwrap_or_default();
    let Some(change) = change else { return present.to_owned() };
    let given = change.value.as_deref().unwrap_or_default();
    match change.config_operation {
        DELETE => {
            let below =
                config.synonyms.iter().find(|synonym| synonym.name != config.name || synonym.source != 1);
            let below = below.and_then(|synonym| synonym.value.as_deref());
            in_topic_unit(below.unwrap_or(present), config)
        }
        APPEND => format!("{present},{given}"),
        SUBTRACT => present
            .split(',')
            .filter(|one| !given.split(',').any(|other| other == *one))
            .collect::<Vec<_>>()
            .join(","),
        _ => given.to_owned(),
    }
}

/// Converts a synonym such as `log.retention.hours` to the unit of `retention.ms`.
fn in_topic_unit(value: &str, config: &DescribeConfigsResourceResult) -> String {
    let below = config.synonyms.iter().find(|synonym| synonym.value.as_deref() == Some(value));
    let factor = match below.map(|synonym| synonym.name.as_str()) {
        Some(name) if name.ends_with(".hours") => 3_600_000,
        Some(name) if name.ends_with(".minutes") => 60_000,
        _ => return value.to_owned(),
    };
    value.parse::<i64>().map_or_else(|_| value.to_owned(), |number| (number * factor).to_string())
}

async fn of_topic(client: &Client, topic: &str, before: &Rules, after: &Rules) -> Vec<String> {
    let mut told = Vec::new();
    let is_less = |new: Option<u64>, old: Option<u64>| {
        new.is_some_and(|new| !before.deletes || old.is_none_or(|old| new < old))
    };
    let age = |rules: &Rules| rules.age_ms_max.map(i64::unsigned_abs);
    if after.deletes
        && let Some(age_ms_max) = after.age_ms_max.filter(|_| is_less(age(after), age(before)))
    {
        let count = older_than(client, topic, age_ms_max).await;
        told.extend(count.filter(|count| *count > 0).map(|count| {
            format!("deletes about {count} records, which are older than {}", time_in_words(age_ms_max))
        }));
    }
    if after.deletes
        && let Some(bytes_max) = after.bytes_max.filter(|_| is_less(after.bytes_max, before.bytes_max))
    {
        let surplus = larger_than(client, topic, bytes_max).await;
        told.extend(
            surplus
                .filter(|bytes| *bytes > 0)
                .map(|bytes| format!("deletes up to {} of the oldest records", bytes_in_words(bytes))),
        );
    }
    if after.compacts && !before.compacts {
        told.push(
            "compaction deletes all records of a key except the newest; existing records without a key are \
             kept, but new ones are rejected"
                .to_owned(),
        );
    }
    if after.compacts && after.tombstones_ms < before.tombstones_ms {
        let time = time_in_words(after.tombstones_ms);
        told.push(format!("consumers that are more than {time} behind may miss deletions of keys"));
    }
    told
}

async fn partitions(client: &Client, topic: &str) -> Option<Vec<(NamedPartition, i32)>> {
    let found = client.topic(topic).await.ok()?;
    Some(found.partitions.iter().map(|p| ((Str::from(topic), p.partition_index), p.leader_id)).collect())
}

/// Counts the records that are older than `age_ms`.
async fn older_than(client: &Client, topic: &str, age_ms: i64) -> Option<i64> {
    let keys: Vec<NamedPartition> =
        partitions(client, topic).await?.into_iter().map(|(key, _)| key).collect();
    let limit_ms = client.host.clock().wall_ms().saturating_sub(age_ms).max(0);
    let first = client.cluster.offsets_for(keys.clone(), EARLIEST).await;
    let end = client.cluster.offsets_for(keys.clone(), LATEST).await;
    let younger = client.cluster.offsets_for(keys, limit_ms).await;
    let mut count = 0;
    for (key, first) in first {
        // An offset of -1 means that all records are older.
        let younger = younger.get(&key)?.as_ref().ok().filter(|offset| **offset >= 0);
        let until = *younger.or(end.get(&key)?.as_ref().ok())?;
        count += until.saturating_sub(first.ok()?).max(0);
    }
    Some(count)
}

/// The total bytes by which partitions exceed `bytes_max`.
async fn larger_than(client: &Client, topic: &str, bytes_max: u64) -> Option<u64> {
    let sizes = leader_sizes(client, topic).await?;
    Some(sizes.iter().map(|size| size.total_bytes().saturating_sub(bytes_max)).sum())
}

async fn leader_sizes(client: &Client, topic: &str) -> Option<Vec<ReplicaSize>> {
    let leaders: BTreeSet<(i32, NamedPartition)> =
        partitions(client, topic).await?.into_iter().map(|(key, leader)| (leader, key)).collect();
    Some(replica_sizes::read(client, &leaders).await.into_values().collect())
}

/// The note for a change that turns tiered storage off.
async fn of_disabled_tiering(client: &Client, topic: &str, changes: &[AlterableConfig]) -> Option<String> {
    let value = changes.iter().find(|change| change.name == *"remote.storage.enable")?.value.as_deref();
    if value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
        return None;
    }
    let sizes = leader_sizes(client, topic).await?;
    let bytes: u64 = sizes.iter().map(|size| size.total_bytes().saturating_sub(size.local_bytes)).sum();
    let words = bytes_in_words(bytes);
    (bytes > 0).then(|| format!("deletes {words} of the oldest records, which are only in the object store"))
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_configs_response::DescribeConfigsSynonym;

    use super::super::SET;
    use super::*;

    #[test]
    fn the_value_after_a_change_is_known() {
        let synonym = |name: &str, value: &str, source| DescribeConfigsSynonym {
            name: Str::from(name),
            value: Some(Str::from(value)),
            source,
        };
        let config = |name: &str, value: &str, below: DescribeConfigsSynonym| DescribeConfigsResourceResult {
            name: Str::from(name),
            value: Some(Str::from(value)),
            synonyms: vec![synonym(name, value, 1), below],
            ..Default::default()
        };
        let change = |config: &DescribeConfigsResourceResult, config_operation, value: &str| {
            let value = Some(Str::from(value));
            let change =
                AlterableConfig { name: config.name.clone(), config_operation, value, ..Default::default() };
            changed(config, Some(&change))
        };
        let retention = config(RETENTION_MS, "5", synonym("log.retention.hours", "2", 4));
        assert_eq!(change(&retention, SET, "7"), "7");
        assert_eq!(change(&retention, DELETE, ""), "7200000");
        let policy = config(POLICY, "delete", synonym("log.cleanup.policy", "delete", 5));
        assert_eq!(change(&policy, APPEND, "compact"), "delete,compact");
        assert_eq!(change(&policy, SUBTRACT, "delete"), "");
    }
}
