//! `weir topic`: create, list, describe, alter, repair, delete, restore, set-aside, delete-records, offsets.

use std::collections::BTreeMap;

use admin::client::{Client, check_code, to_message};
use admin::topics;
use admin::wait_limit::WaitLimit;
use protocol::messages::DescribeTopicPartitionsRequest;
use protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use protocol::{ErrorCode, Str};
use serde_json::Value;
use wire::client::{CallError, ClusterError};

use crate::cli::TopicCommand;
use crate::commands::restore;
use crate::output::Output;

pub(crate) mod records;
pub(crate) mod repair;
mod set_aside;
mod storage;

pub use records::timestamp;

/// Runs the command and returns its output.
pub async fn run(client: Client, wait_limit: WaitLimit, command: TopicCommand) -> Result<Output, String> {
    match command {
        TopicCommand::Create { name, partitions, replication_factor, configs, if_not_exists } => {
            if if_not_exists && exists(&client, &name).await? {
                let mut output = Output::new(TOPIC_COLUMNS);
                output.note(format!("topic {name} exists and was not changed"));
                return Ok(output);
            }
            create(&client, &name, partitions.unwrap_or(-1), replication_factor.unwrap_or(-1), &configs).await
        }
        TopicCommand::List { internal } => list(&client, internal).await,
        TopicCommand::Describe { names, under_replicated, unavailable } => {
            describe(&client, &names, Filter { under_replicated, unavailable }).await
        }
        TopicCommand::Alter { name, partitions } => alter(&client, &name, partitions).await,
        TopicCommand::Repair { dry_run } => repair::run(&client, dry_run).await,
        TopicCommand::Delete { names } => delete(&client, &names).await,
        TopicCommand::Restore(args) => restore::deleted_topic::run(&client, wait_limit, args).await,
        TopicCommand::SetAside { name, discard, bucket } => {
            set_aside::run(&client, wait_limit, name.as_deref(), discard, &bucket).await
        }
        TopicCommand::DeleteRecords { name, before, partitions } => {
            records::delete(&client, &name, &before, &partitions).await
        }
        TopicCommand::Offsets { names, at } => records::offsets(&client, &names, at.as_deref()).await,
    }
}

const TOPIC_COLUMNS: &[&str] = &["topic", "id", "partitions", "replication_factor"];

async fn exists(client: &Client, name: &str) -> Result<bool, String> {
    let topics = client.metadata(None).await?.topics;
    Ok(topics.iter().any(|topic| topic.name.as_deref() == Some(name)))
}

async fn create(
    client: &Client,
    name: &str,
    partitions: i32,
    replicas: i16,
    configs: &[String],
) -> Result<Output, String> {
    let configs = configs
        .iter()
        .map(|text| text.split_once('=').ok_or_else(|| format!("--config expects name=value, not {text:?}")));
    let configs = configs.collect::<Result<Vec<_>, String>>()?;
    let created = topics::create(client, name, partitions, replicas, &configs).await?;
    let mut output = Output::new(TOPIC_COLUMNS);
    output.row(vec![
        name.into(),
        created.topic_id.to_string().into(),
        created.num_partitions.into(),
        created.replication_factor.into(),
    ]);
    Ok(output)
}

async fn list(client: &Client, internal: bool) -> Result<Output, String> {
    let metadata = client.metadata(None).await?;
    let mut topics: Vec<_> = metadata.topics.iter().filter(|t| internal || !t.is_internal).collect();
    topics.sort_by_key(|t| t.name.clone());
    let mut output = Output::new(TOPIC_COLUMNS);
    for t in topics {
        let replicas = t.partitions.iter().map(|p| p.replica_nodes.len()).max().unwrap_or(0);
        output.row(vec![
            t.name.as_deref().unwrap_or_default().into(),
            t.topic_id.to_string().into(),
            t.partitions.len().into(),
            replicas.into(),
        ]);
    }
    Ok(output)
}

/// Selects the partitions to show. If no flag is set, all are shown.
#[derive(Clone, Copy)]
struct Filter {
    under_replicated: bool,
    unavailable: bool,
}

async fn describe(client: &Client, names: &[String], filter: Filter) -> Result<Output, String> {
    let metadata = client.metadata(if names.is_empty() { None } else { Some(names) }).await?;
    let mut topics = metadata.topics;
    topics.sort_by_key(|t| t.name.clone());
    for t in &topics {
        let name = t.name.as_deref().unwrap_or_default();
        if ErrorCode::from_code(t.error_code) == ErrorCode::UnknownTopicOrPartition {
            return Err(format!("topic {name} does not exist; see `weir topic list`"));
        }
        check_code(&format!("topic {name}"), t.error_code, None)?;
    }
    let elrs = eligible_leaders(client, topics.iter().filter_map(|t| t.name.clone()).collect()).await?;
    let storage = storage::Storage::read(client, &topics).await;
    let columns = [
        "topic",
        "partition",
        "leader",
        "leader_epoch",
        "replicas",
        "isr",
        "elr",
        "last_known_elr",
        "offline",
        "dirty_bytes",
    ];
    let mut output = Output::new(&columns).with_optional(storage::TIER_COLUMNS);
    for t in &topics {
        let name = t.name.clone().unwrap_or_default();
        let mut partitions: Vec<_> = t.partitions.iter().collect();
        partitions.sort_by_key(|p| p.partition_index);
        for p in partitions {
            let is_under_replicated = p.isr_nodes.len() < p.replica_nodes.len();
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
            output.row(row);
        }
    }
    output.remarks.notes.extend(storage.incomplete(&topics));
    if topics.iter().any(|t| t.is_internal) {
        repair::advise(client, &mut output).await;
    }
    Ok(output)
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

async fn alter(client: &Client, name: &str, partitions: i32) -> Result<Output, String> {
    topics::grow(client, name, partitions).await?;
    Ok(Output::single(&[("topic", name.into()), ("partitions", partitions.into())]))
}

async fn delete(client: &Client, names: &[String]) -> Result<Output, String> {
    let mut output = Output::new(&["topic", "deleted"]);
    for (name, result) in topics::delete(client, names).await? {
        output.row(vec![name.as_str().into(), result.is_ok().into()]);
        if let Err(why) = result {
            output.failure(why);
        }
    }
    Ok(output)
}
