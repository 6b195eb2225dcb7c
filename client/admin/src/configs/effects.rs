//! Estimates which records a config change deletes. The command prints this with and without `--dry-run`.
//!
//! **Invariant:** a change that may delete records has a note, also if the estimate fails.

mod estimates;
mod grace_period;

use std::collections::{BTreeMap, BTreeSet};

use protocol::ErrorCode;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::messages::incremental_alter_configs_request::AlterableConfig;

use super::{APPEND, DELETE, DYNAMIC_TOPIC_CONFIG, Entity, EntityKind, SUBTRACT, describe_configs, send};
use crate::client::Client;
use crate::error::check_about;
use crate::words::{format_bytes, format_duration};
use crate::{AdminError, ErrorKind};
use estimates::in_time;

const POLICY: &str = "cleanup.policy";
const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const TOMBSTONES_MS: &str = "delete.retention.ms";
const COMPACTION_LAG_MS: &str = "min.compaction.lag.ms";
const TIERING: &str = "remote.storage.enable";
const UNCLEAN: &str = "unclean.leader.election.enable";
const BACKUP: &str = "weir.remote.backup.enable";
/// The topic configs that decide which records are deleted.
pub const OF_TOPICS: [&str; 8] =
    [POLICY, RETENTION_MS, RETENTION_BYTES, TOMBSTONES_MS, COMPACTION_LAG_MS, TIERING, BACKUP, UNCLEAN];

/// Broker settings that affect deletion, with the topic configs for which they are the default.
const OF_BROKERS: [(&str, &str); 8] = [
    ("log.cleanup.policy", POLICY),
    ("log.retention.ms", RETENTION_MS),
    ("log.retention.minutes", RETENTION_MS),
    ("log.retention.hours", RETENTION_MS),
    ("log.retention.bytes", RETENTION_BYTES),
    ("log.cleaner.delete.retention.ms", TOMBSTONES_MS),
    ("log.cleaner.min.compaction.lag.ms", COMPACTION_LAG_MS),
    (UNCLEAN, UNCLEAN),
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
    compaction_lag_ms: i64,
    is_tiered: bool,
    has_backup: bool,
    elects_unclean: bool,
}

impl Rules {
    fn of(values: &BTreeMap<&str, String>) -> Option<Rules> {
        let number = |name: &str| values.get(name)?.trim().parse::<i64>().ok();
        let is_on =
            |name: &str| values.get(name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let has = |policy: &str| {
            values.get(POLICY).is_some_and(|all| all.split(',').any(|one| one.trim() == policy))
        };
        Some(Rules {
            deletes: has("delete"),
            compacts: has("compact"),
            age_ms_max: Some(number(RETENTION_MS)?).filter(|ms| *ms >= 0),
            bytes_max: u64::try_from(number(RETENTION_BYTES)?).ok(),
            tombstones_ms: number(TOMBSTONES_MS)?,
            compaction_lag_ms: number(COMPACTION_LAG_MS).unwrap_or(0),
            is_tiered: is_on(TIERING),
            has_backup: is_on(BACKUP),
            elects_unclean: is_on(UNCLEAN),
        })
    }
}

/// Notes about the records that a change deletes or may delete. An invalid change has none, because it will fail.
pub async fn of_change(client: &Client, entity: &Entity, changes: &[AlterableConfig]) -> Vec<String> {
    if entity.kind == EntityKind::Broker {
        let topics_own = |change: &AlterableConfig| OF_BROKERS.iter().find(|(name, _)| change.name == **name);
        let of_topics: BTreeSet<&str> =
            changes.iter().filter_map(topics_own).map(|(_, name)| *name).collect();
        let of_bucket = grace_period::note(client, entity, changes).await;
        return of_topics
            .iter()
            .map(|name| {
                format!("this change affects which records are deleted in all topics that do not set {name}")
            })
            .chain(of_bucket)
            .collect();
    }
    let is_relevant = |change: &AlterableConfig| OF_TOPICS.contains(&change.name.as_str());
    if entity.kind != EntityKind::Topic || !changes.iter().any(is_relevant) {
        return Vec::new();
    }
    match in_time(client, rules(client, entity, changes)).await {
        Ok(Some((before, after))) => of_topic(client, &entity.name, &before, &after).await,
        Ok(None) => Vec::new(),
        Err(why) => {
            vec![format!("may delete records; the effect of this change is unknown: {}", why.full_message())]
        }
    }
}

/// Whether a topic will delete records earlier, even if it has none that are old enough now.
pub async fn shortens_retention(client: &Client, entity: &Entity, changes: &[AlterableConfig]) -> bool {
    let limits = |it: &Rules| {
        [it.age_ms_max.map(i64::unsigned_abs), it.bytes_max]
            .map(|limit| limit.filter(|_| it.deletes).unwrap_or(u64::MAX))
    };
    let both = in_time(client, rules(client, entity, changes)).await.ok().flatten();
    both.is_some_and(|(before, after)| {
        limits(&after).into_iter().zip(limits(&before)).any(|(new, old)| new < old)
    })
}

/// The rules before and after a change. None if the topic does not exist or the change is invalid.
async fn rules(
    client: &Client,
    entity: &Entity,
    changes: &[AlterableConfig],
) -> Result<Option<(Rules, Rules)>, AdminError> {
    let present = describe_configs(client, entity, &OF_TOPICS).await?.pop().unwrap_or_default();
    if present.error_code == ErrorCode::UnknownTopicOrPartition.code() {
        return Ok(None);
    }
    check_about(
        &entity.to_string(),
        "cannot read the settings",
        present.error_code,
        present.error_message.as_ref(),
    )?;
    let values = |changes: &[AlterableConfig]| {
        let value = |config: &DescribeConfigsResourceResult| {
            let name = *OF_TOPICS.iter().find(|name| config.name == ***name)?;
            Some((name, changed(config, changes.iter().find(|change| change.name == *name))?))
        };
        Rules::of(&present.configs.iter().filter_map(value).collect())
    };
    if let Some(both) = values(&[]).zip(values(changes)) {
        return Ok(Some(both));
    }
    match send(client, entity, changes.to_vec(), true).await {
        Err(why) if why.code() == Some(ErrorCode::InvalidConfig) => Ok(None),
        _ => Err(AdminError::new(
            ErrorKind::Unsupported,
            "the broker does not report the value that will apply",
        )),
    }
}

/// The value of a config after a change. None if the broker does not report the value that the topic inherits.
fn changed(config: &DescribeConfigsResourceResult, change: Option<&AlterableConfig>) -> Option<String> {
    let present = config.value.as_deref().unwrap_or_default();
    let Some(change) = change else { return Some(present.to_owned()) };
    let given = change.value.as_deref().unwrap_or_default();
    Some(match change.config_operation {
        DELETE if config.config_source != DYNAMIC_TOPIC_CONFIG => present.to_owned(),
        DELETE => {
            let below = config.synonyms.iter().find(|synonym| synonym.source != DYNAMIC_TOPIC_CONFIG)?;
            in_topic_unit(&below.name, below.value.as_deref()?)
        }
        APPEND => format!("{present},{given}"),
        SUBTRACT => present
            .split(',')
            .filter(|one| !given.split(',').any(|other| other.trim() == one.trim()))
            .collect::<Vec<_>>()
            .join(","),
        _ => given.to_owned(),
    })
}

/// Converts a synonym such as `log.retention.hours` to the unit of `retention.ms`.
fn in_topic_unit(name: &str, value: &str) -> String {
    let factor = match name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return value.to_owned(),
    };
    value.parse::<i64>().map_or_else(|_| value.to_owned(), |number| number.saturating_mul(factor).to_string())
}

async fn of_topic(client: &Client, topic: &str, before: &Rules, after: &Rules) -> Vec<String> {
    let mut notes = Vec::new();
    let is_less = |new: Option<u64>, old: Option<u64>| {
        new.is_some_and(|new| !before.deletes || old.is_none_or(|old| new < old))
    };
    let age = |rules: &Rules| rules.age_ms_max.map(i64::unsigned_abs);
    if after.deletes
        && let Some(age_ms_max) = after.age_ms_max.filter(|_| is_less(age(after), age(before)))
    {
        let (age, count) =
            (format_duration(age_ms_max), estimates::older_than(client, topic, age_ms_max).await);
        notes.extend(count.note(
            |count| format!("deletes about {count} records, which are older than {age}"),
            &format!("deletes all records that are older than {age}"),
        ));
    }
    if after.deletes
        && let Some(bytes_max) = after.bytes_max.filter(|_| is_less(after.bytes_max, before.bytes_max))
    {
        notes.extend(estimates::larger_than(client, topic, bytes_max).await.note(
            |bytes| format!("deletes up to {} of the oldest records", format_bytes(bytes)),
            &format!("deletes the oldest records of each partition that exceeds {}", format_bytes(bytes_max)),
        ));
    }
    if after.compacts && !before.compacts {
        notes.push(
            "compaction deletes all records of a key except the newest; existing records without a key are \
             kept, but new ones are rejected"
                .to_owned(),
        );
    }
    if after.compacts && after.tombstones_ms < before.tombstones_ms {
        let time = format_duration(after.tombstones_ms);
        notes.push(format!("consumers that are more than {time} behind may miss deletions of keys"));
    }
    if after.compacts && before.compacts && after.compaction_lag_ms < before.compaction_lag_ms {
        let time = format_duration(after.compaction_lag_ms);
        notes.push(format!("compaction deletes the replaced records of a key that are older than {time}"));
    }
    if before.has_backup && !after.has_backup {
        notes.push(
            "deletes the topic's backup from the bucket after weir.remote.deleted.retention.ms".to_owned(),
        );
    }
    if after.elects_unclean && !before.elects_unclean {
        notes.push(
            "a replica that is out of sync may become the leader, which deletes the records that it lacks"
                .to_owned(),
        );
    }
    if before.is_tiered && !after.is_tiered {
        notes.extend(of_disabled_tiering(client, topic).await);
    }
    notes
}

/// The note for a change that turns tiered storage off.
async fn of_disabled_tiering(client: &Client, topic: &str) -> Option<String> {
    const ONLY_REMOTE: &str = "which are only in the object store";
    estimates::only_remote(client, topic).await.note(
        |bytes| format!("deletes {} of the oldest records, {ONLY_REMOTE}", format_bytes(bytes)),
        &format!("deletes the oldest records, {ONLY_REMOTE}"),
    )
}

#[cfg(test)]
mod tests {
    use protocol::Str;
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
            config_source: DYNAMIC_TOPIC_CONFIG,
            synonyms: vec![synonym(name, value, 1), below],
            ..Default::default()
        };
        let change = |config: &DescribeConfigsResourceResult, config_operation, value: &str| {
            let value = Some(Str::from(value));
            let change =
                AlterableConfig { name: config.name.clone(), config_operation, value, ..Default::default() };
            changed(config, Some(&change)).unwrap_or_else(|| "unknown".to_owned())
        };
        let retention = config(RETENTION_MS, "5", synonym("log.retention.hours", "2", 4));
        assert_eq!(change(&retention, SET, "7"), "7");
        assert_eq!(change(&retention, DELETE, ""), "7200000");
        let same_number = config(RETENTION_MS, "2", synonym("log.retention.hours", "2", 4));
        assert_eq!(change(&same_number, DELETE, ""), "7200000");
        let alone = DescribeConfigsResourceResult { synonyms: Vec::new(), ..retention };
        assert_eq!(change(&alone, DELETE, ""), "unknown");
        let policy = config(POLICY, "delete", synonym("log.cleanup.policy", "delete", 5));
        assert_eq!(change(&policy, APPEND, "compact"), "delete,compact");
        assert_eq!(change(&policy, SUBTRACT, "delete"), "");
    }
}
