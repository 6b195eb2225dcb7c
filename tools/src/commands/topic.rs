//! `weir topic`: create, list, describe, alter, repair, delete, restore, set-aside, delete-records, offsets.

use admin::configs::{Entity, EntityKind};
use admin::ownership::{self, Ownership};
use admin::permissions::{self, Operation};
use admin::reassignments::additions::Additions;
use admin::wait_limit::WaitLimit;
use admin::{AdminError, Client, ErrorKind, topics, units};
use protocol::ErrorCode;
use protocol::messages::incremental_alter_configs_request::AlterableConfig;

use crate::cli::TopicCommand;
use crate::commands::storage::stray::kept;
use crate::commands::{config, restore};
use crate::output::Output;

mod describe;
mod records;
pub(crate) mod repair;
mod set_aside;
mod storage;

/// Runs the command and returns its output.
pub async fn run(client: Client, wait_limit: WaitLimit, command: TopicCommand) -> Result<Output, String> {
    match command {
        TopicCommand::Create { name, partitions, replication_factor, configs, if_not_exists } => {
            if if_not_exists && exists(&client, &name).await? {
                return Ok(unchanged(&name));
            }
            let size = (partitions.unwrap_or(-1), replication_factor.unwrap_or(-1));
            create(&client, &name, size, &configs, if_not_exists).await
        }
        TopicCommand::List { internal } => list(&client, internal).await,
        TopicCommand::Describe { names, under_replicated, unavailable } => {
            describe::run(&client, &names, describe::Filter { under_replicated, unavailable }).await
        }
        TopicCommand::Alter { name, partitions, configs, unset, force } => {
            alter(&client, name, partitions, config::changes(&configs, &unset)?, force).await
        }
        TopicCommand::Repair { dry_run } => repair::run(&client, dry_run).await,
        TopicCommand::Delete { names, force } => delete(&client, &names, force).await,
        TopicCommand::Restore(args) => restore::deleted_topic::run(&client, wait_limit, args).await,
        TopicCommand::SetAside { name, discard, bucket } => {
            set_aside::run(&client, wait_limit, name.as_deref(), discard, &bucket).await
        }
        TopicCommand::DeleteRecords { name, before, force, partitions } => {
            records::delete(&client, &name, &before, &partitions, force).await
        }
        TopicCommand::Offsets { names, at } => records::offsets(&client, &names, at.as_ref()).await,
    }
}

const TOPIC_COLUMNS: &[&str] = &["topic", "id", "partitions", "replication_factor"];

async fn exists(client: &Client, name: &str) -> Result<bool, String> {
    let topics = client.metadata(None).await?.topics;
    Ok(topics.iter().any(|topic| topic.name.as_deref() == Some(name)))
}

fn unchanged(name: &str) -> Output {
    let mut output = Output::new(TOPIC_COLUMNS);
    output.note(format!("topic {name} exists and was not changed"));
    output
}

async fn create(
    client: &Client,
    name: &str,
    (partitions, replicas): (i32, i16),
    configs: &[String],
    may_exist: bool,
) -> Result<Output, String> {
    let mut values = Vec::new();
    for text in configs {
        let (name, value) =
            text.split_once('=').ok_or_else(|| format!("--config expects name=value, not {text:?}"))?;
        values.push((name, units::setting(name.trim(), value)?));
    }
    let configs: Vec<_> = values.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let created = match topics::create(client, name, partitions, replicas, &configs).await {
        // Another client may have just created it, or an attempt whose response was lost.
        Err(error) if may_exist && error.code() == Some(ErrorCode::TopicAlreadyExists) => {
            return Ok(unchanged(name));
        }
        created => created?,
    };
    let mut output = Output::new(TOPIC_COLUMNS);
    output.row(vec![
        name.into(),
        (!client.is_dry_run).then(|| created.topic_id.to_string()).into(),
        created.num_partitions.into(),
        created.replication_factor.into(),
    ]);
    Ok(output)
}

async fn list(client: &Client, internal: bool) -> Result<Output, String> {
    let metadata = client.metadata(None).await?;
    let ownership = ownership::read(client, &[]).await?;
    let owner_of = |name: Option<&str>| ownership.of_topic(name?).map(|owner| owner.to_string());
    let mut topics = metadata.topics;
    topics.retain(|t| internal || !t.is_internal && owner_of(t.name.as_deref()).is_none());
    topics.sort_by_key(|t| t.name.clone());
    let mut output = Output::new(TOPIC_COLUMNS).with_optional(&["owner"]);
    let additions = Additions::of(client, &topics).await;
    for t in topics {
        let replicas = t.partitions.iter().map(|p| additions.replication_factor(&t, p)).max().unwrap_or(0);
        let mut row = vec![
            t.name.as_deref().unwrap_or_default().into(),
            t.topic_id.to_string().into(),
            t.partitions.len().into(),
            replicas.into(),
        ];
        row.extend(owner_of(t.name.as_deref()).map(serde_json::Value::from));
        output.row(row);
    }
    Ok(output)
}

async fn alter(
    client: &Client,
    name: String,
    partitions: Option<i32>,
    changes: Vec<AlterableConfig>,
    force: bool,
) -> Result<Output, String> {
    let topic = Entity { kind: EntityKind::Topic, name };
    let Some(partitions) = partitions else { return config::alter(client, &topic, changes, force).await };
    let mut output =
        Output::single(&[("topic", topic.name.as_str().into()), ("partitions", partitions.into())]);
    if !changes.is_empty() {
        // A mistake in one part must leave the other unchanged too.
        topics::grow(&client.clone().with_dry_run(true), &topic.name, partitions).await?;
        output.remarks = config::alter(client, &topic, changes, force).await?.remarks;
    }
    topics::grow(client, &topic.name, partitions).await?;
    Ok(output)
}

async fn delete(client: &Client, names: &[String], force: bool) -> Result<Output, String> {
    let ownership = ownership::read(client, names).await?;
    let mut results: Vec<(protocol::Str, _)> = Vec::new();
    let mut accepted = Vec::new();
    for name in names {
        match check_deletion(client, &ownership, name, "topic delete", force).await {
            Ok(()) if !client.is_dry_run => accepted.push(name.clone()),
            result => results.push((name.as_str().into(), result)),
        }
    }
    if !accepted.is_empty() {
        results.extend(topics::delete_or_force(client, &accepted, force).await?);
    }
    let mut output = Output::new(&["topic", "deleted"]);
    for (name, mut result) in results {
        let is_missing = result.as_ref().is_err_and(|why| why.kind() == ErrorKind::NotFound);
        if is_missing && !client.is_dry_run && kept::end_grace_period(client, &name).await? {
            result = Ok(());
        }
        output.row(vec![name.as_str().into(), result.is_ok().into()]);
        match result {
            Ok(()) => output.remarks.notes.extend(ownership.notes(&name)),
            Err(why) => output.failure(why),
        }
    }
    Ok(output)
}

/// Kafka and earlier releases protect no topic. A request that deletes cannot be validated.
async fn check_deletion(
    client: &Client,
    ownership: &Ownership,
    name: &str,
    command: &str,
    force: bool,
) -> Result<(), AdminError> {
    if !force {
        ownership.check_topic(name, command)?;
    }
    if client.is_dry_run {
        permissions::check_topic(client, name, Operation::Delete).await?;
    }
    Ok(())
}
