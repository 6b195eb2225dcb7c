//! `weir topic describe`: a table of partitions, and one of the configs that are set on their topics.

use std::collections::BTreeMap;

use admin::client::{Client, check_code, to_message};
use admin::configs::{DYNAMIC_TOPIC_CONFIG, EntityKind, describe_request};
use admin::ownership;
use admin::reassignments::additions::Additions;
use protocol::messages::DescribeTopicPartitionsRequest;
use protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::{ErrorCode, Str};
use serde_json::{Map, Value, json};
use wire::client::{CallError, ClusterError};

use super::repair;
use super::storage::{Storage, TIER_COLUMNS};
use crate::output::{Output, tables};

const COLUMNS: &[&str] = &[
    "topic",
    "partition",
    "leader",
    "leader_epoch",
    "replicas",
    "isr",
    "elr",
    "last_known_elr",
    "offline",
    "earliest",
    "latest",
    "size_bytes",
    "dirty_bytes",
];

/// Selects the partitions to show. If no flag is set, all are shown.
#[derive(Clone, Copy)]
pub(super) struct Filter {
    pub(super) under_replicated: bool,
    pub(super) unavailable: bool,
}

pub(super) async fn run(client: &Client, names: &[String], filter: Filter) -> Result<Output, String> {
    let topics = read_topics(client, names).await?;
    let all_names: Vec<Str> = topics.iter().filter_map(|t| t.name.clone()).collect();
    let elrs = eligible_leaders(client, all_names.clone()).await?;
    let mut output = Output::new(&[&["configs"], COLUMNS].concat()).with_optional(TIER_COLUMNS);
    let configs = own_configs(client, all_names, &mut output).await?;
    note_services(client, names, &mut output).await;
    let storage = Box::pin(Storage::read(client, &topics)).await;
    let additions =
        if filter.under_replicated { Additions::of(client, &topics).await } else { Additions::default() };
    let mut table = Output::new(COLUMNS).with_optional(TIER_COLUMNS);
    for topic in &topics {
        let name = topic.name.clone().unwrap_or_default();
        for p in &topic.partitions {
            let is_under_replicated = p.isr_nodes.len() < additions.replication_factor(topic, p);
            if filter.under_replicated && !is_under_replicated || filter.unavailable && p.leader_id >= 0 {
                continue;
            }
            let (elr, last_known) = elrs.get(&(name.clone(), p.partition_index)).cloned().unwrap_or_default();
            let mut row = vec![
                name.as_str().into(),
                p.partition_index.into(),
                if p.leader_id < 0 { Value::Null } else { p.leader_id.into() },
                p.leader_epoch.into(),
                p.replica_nodes.clone().into(),
                p.isr_nodes.clone().into(),
                elr.into(),
                last_known.into(),
                p.offline_replicas.clone().into(),
            ];
            row.extend(storage.cells(&(name.clone(), p.partition_index)));
            output.row([vec![json!(configs.get(&name))], row.clone()].concat());
            table.row(row);
        }
    }
    output.remarks.notes.extend(storage.incomplete(&topics));
    if topics.iter().any(|t| t.is_internal) {
        repair::advise(client, &mut output).await;
    }
    let mut settings = Output::new(&["topic", "config", "value"]);
    for (topic, own) in configs.into_iter().filter(|_| !filter.under_replicated && !filter.unavailable) {
        own.into_iter()
            .for_each(|(name, value)| settings.row(vec![topic.as_str().into(), name.into(), value]));
    }
    Ok(output.with_text(tables(&table, &[settings])))
}

/// Sorted by name and partition.
async fn read_topics(client: &Client, names: &[String]) -> Result<Vec<MetadataResponseTopic>, String> {
    let metadata = client.metadata(if names.is_empty() { None } else { Some(names) }).await?;
    let mut topics = metadata.topics;
    topics.sort_by_key(|t| t.name.clone());
    for t in &mut topics {
        t.partitions.sort_by_key(|p| p.partition_index);
        let name = t.name.as_deref().unwrap_or_default();
        if ErrorCode::from_code(t.error_code) == ErrorCode::UnknownTopicOrPartition {
            return Err(format!("topic {name} does not exist; see `weir topic list`"));
        }
        check_code(&format!("topic {name}"), t.error_code, None)?;
    }
    Ok(topics)
}

/// Omits the topics whose configs the user may not describe.
async fn own_configs(
    client: &Client,
    names: Vec<Str>,
    output: &mut Output,
) -> Result<BTreeMap<Str, Map<String, Value>>, String> {
    let mut found = BTreeMap::new();
    // Each result has all configs of a topic, so one response for a large cluster would be too large.
    for some in names.chunks(1000) {
        let response = client.call(&describe_request(EntityKind::Topic, some.to_vec(), &[])).await?;
        for result in response.results.iter().filter(|it| it.error_code == ErrorCode::None.code()) {
            let own = result.configs.iter().filter(|it| it.config_source == DYNAMIC_TOPIC_CONFIG);
            let values = own.map(|it| (it.name.to_string(), json!(it.value.as_deref())));
            found.insert(result.resource_name.detached(), values.collect());
        }
    }
    if let count @ 1.. = names.len().saturating_sub(found.len()) {
        output.note(format!(
            "the configs of {count} topic(s) are unknown: they need the DescribeConfigs permission"
        ));
    }
    Ok(found)
}

async fn note_services(client: &Client, names: &[String], output: &mut Output) {
    let Ok(ownership) = ownership::read(client, names).await else { return };
    for name in names {
        output
            .remarks
            .notes
            .extend(ownership.of_topic(name).map(|owner| format!("{name} belongs to {owner}")));
        output.remarks.notes.extend(ownership.notes(name));
    }
}

type EligibleLeaders = BTreeMap<(Str, i32), (Vec<i32>, Vec<i32>)>;

/// The eligible leader replicas (KIP-966) and the last known ones. Empty if the brokers do not support the request.
async fn eligible_leaders(client: &Client, mut names: Vec<Str>) -> Result<EligibleLeaders, String> {
    names.sort_unstable();
    let mut found = BTreeMap::new();
    let mut cursor: Option<Cursor> = None;
    loop {
        // Omit topics before the cursor, as Kafka's client does.
        let from = cursor.as_ref().map_or(0, |c| names.partition_point(|name| *name < c.topic_name));
        let topics =
            names[from..].iter().map(|name| TopicRequest { name: name.clone(), ..Default::default() });
        let request = DescribeTopicPartitionsRequest {
            topics: topics.collect(),
            cursor: cursor.take(),
            ..Default::default()
        };
        let response = match client.cluster.call_any(&request, true).await {
            Err(ClusterError::Call(CallError::NoVersion { .. })) => return Ok(found),
            response => response.map_err(to_message)?,
        };
        for topic in response.topics {
            let name = topic.name.unwrap_or_default().detached();
            for p in topic.partitions {
                let elr = p.eligible_leader_replicas.unwrap_or_default();
                found.insert((name.clone(), p.partition_index), (elr, p.last_known_elr.unwrap_or_default()));
            }
        }
        let Some(next) = response.next_cursor else { return Ok(found) };
        cursor = Some(Cursor {
            topic_name: next.topic_name,
            partition_index: next.partition_index,
            ..Default::default()
        });
    }
}
