//! `weir config`: describes, sets and deletes the configs of topics, brokers, groups, client metrics subscriptions and
//! mirrors.

use admin::AdminError;
use admin::client::{Client, check_code};
use admin::configs::{
    APPEND, DEFAULT_CONFIG, DELETE, Entity, EntityKind, SET, SUBTRACT, alterable, describe_configs, effects,
    every_entity, send_or_force, source, word,
};
use metadata::mirrors::TOPIC_MIRROR;
use protocol::CollectMap;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::messages::incremental_alter_configs_request::AlterableConfig;
use serde_json::{Value, json};

use super::storage::stray::kept::Recovery;
use crate::cli::ConfigCommand;
use crate::output::Output;

/// Runs the command and returns its output.
pub async fn run(client: Client, command: ConfigCommand) -> Result<Output, String> {
    let (kind, name, changes, force, dry_run) = match command {
        ConfigCommand::Describe { kind, name, all, configs } => {
            return describe(&client, kind.into(), name, all, &configs).await;
        }
        ConfigCommand::Set { kind, name, configs, force, dry_run } => {
            (kind, name, changes(&configs, &[])?, force, dry_run)
        }
        ConfigCommand::Delete { kind, name, configs, force, dry_run } => {
            (kind, name, changes(&[], &configs)?, force, dry_run)
        }
    };
    let mut output =
        alter(&client.with_dry_run(dry_run), &Entity { kind: kind.into(), name }, changes, force).await?;
    if dry_run {
        output.note("the change is valid; nothing was changed");
    }
    Ok(output)
}

pub(super) fn changes(to_set: &[String], to_delete: &[String]) -> Result<Vec<AlterableConfig>, String> {
    let deletions = to_delete.iter().map(|name| Ok(alterable(name, DELETE, None)));
    to_set.iter().map(|text| set(text)).chain(deletions).collect()
}

async fn describe(
    client: &Client,
    kind: EntityKind,
    name: Option<String>,
    all: bool,
    only: &[String],
) -> Result<Output, String> {
    let metadata = client.metadata(Some(&[])).await?; // Loads the brokers' addresses.
    let entities = match name {
        Some(name) => vec![Entity { kind, name }],
        None => {
            let brokers = metadata.brokers.iter().map(|b| b.node_id.to_string());
            every_entity(client, kind, brokers.collect()).await?
        }
    };
    let columns =
        ["entity", "name", "config", "value", "source", "type", "sensitive", "read_only", "synonyms"];
    let mut output = Output::new(&columns).only_in_json(4);
    let keys: Vec<&str> = only.iter().map(String::as_str).collect();
    for entity in &entities {
        for result in describe_configs(client, entity, &keys).await? {
            if let Err(why) =
                check_code(&entity.to_string(), result.error_code, result.error_message.as_ref())
            {
                output.failure(why);
                continue;
            }
            let mut configs = result.configs;
            configs.sort_by(|a, b| a.name.cmp(&b.name));
            let is_shown = |c: &&DescribeConfigsResourceResult| {
                all || !only.is_empty() || c.config_source != DEFAULT_CONFIG
            };
            for config in configs.iter().filter(is_shown) {
                output.row(row(entity, config));
            }
        }
    }
    Ok(output)
}

/// The values that apply to an entity, also the inherited ones.
pub(super) async fn described(
    client: &Client,
    entity: &Entity,
    keys: &[&str],
) -> Result<Vec<DescribeConfigsResourceResult>, String> {
    let result = describe_configs(client, entity, keys).await?.pop().unwrap_or_default();
    check_code(
        &format!("cannot read the settings of {entity}"),
        result.error_code,
        result.error_message.as_ref(),
    )?;
    Ok(result.configs)
}

fn row(entity: &Entity, config: &DescribeConfigsResourceResult) -> Vec<Value> {
    let synonym = |s: &protocol::messages::describe_configs_response::DescribeConfigsSynonym| json!({ "name": s.name.as_str(), "value": s.value.as_deref(), "source": source(s.source) });
    // Brokers do not return the values of secrets.
    let value = if config.is_sensitive { Value::from("(secret)") } else { config.value.as_deref().into() };
    vec![
        word(entity.kind).into(),
        entity.name.as_str().into(),
        config.name.as_str().into(),
        value,
        source(config.config_source).into(),
        config_type(config.config_type).into(),
        config.is_sensitive.into(),
        config.read_only.into(),
        config.synonyms.iter().map(synonym).collect::<Vec<_>>().into(),
    ]
}

/// Kafka's `DescribeConfigsResponse.ConfigType`.
fn config_type(code: i8) -> &'static str {
    match code {
        1 => "BOOLEAN",
        2 => "STRING",
        3 => "INT",
        4 => "SHORT",
        5 => "LONG",
        6 => "DOUBLE",
        7 => "LIST",
        8 => "CLASS",
        9 => "PASSWORD",
        _ => "UNKNOWN",
    }
}

/// `name=value`, `name+=item` or `name-=item`.
fn set(text: &str) -> Result<AlterableConfig, String> {
    let (name, value) =
        text.split_once('=').ok_or_else(|| format!("{text:?} is not name=value, e.g. retention.ms=60000"))?;
    let (name, operation) = match (name.strip_suffix('+'), name.strip_suffix('-')) {
        (Some(name), _) => (name, APPEND),
        (_, Some(name)) => (name, SUBTRACT),
        _ => (name, SET),
    };
    Ok(alterable(name.trim(), operation, Some(&admin::units::setting(name.trim(), value.trim())?)))
}

pub(super) async fn alter(
    client: &Client,
    entity: &Entity,
    configs: Vec<AlterableConfig>,
    force: bool,
) -> Result<Output, String> {
    let mut output = Output::new(&["entity", "name", "config", "change", "value"]);
    for config in &configs {
        let change = match config.config_operation {
            SET => "set",
            DELETE => "delete",
            APPEND => "append",
            _ => "subtract",
        };
        output.row(vec![
            word(entity.kind).into(),
            entity.name.as_str().into(),
            config.name.as_str().into(),
            change.into(),
            config.value.as_deref().into(),
        ]);
    }
    if entity.kind == EntityKind::Topic
        && matches!(&configs[..], [only] if only.name == *TOPIC_MIRROR && only.config_operation == DELETE)
        && let Some(recovery) = Box::pin(Recovery::find(client, &entity.name)).await
        && !releases_copy(client, entity, &configs).await
    {
        output.remarks.notes.extend(Box::pin(recovery.run(client, force)).await?);
        return Ok(output);
    }
    // Estimate before the change, because deletion may start immediately.
    for effect in Box::pin(effects::of_change(client, entity, &configs)).await {
        output.note(effect);
    }
    if entity.kind == EntityKind::Broker {
        output
            .remarks
            .notes
            .extend(client.aside(ignored(client, entity, &configs)).await.unwrap_or_default());
    }
    send_or_force(client, entity, configs, client.is_dry_run, force).await?;
    Ok(output)
}

/// Whether deleting `weir.mirror` has its ordinary effect on the live topic. A pair refuses that for its copies.
async fn releases_copy(client: &Client, topic: &Entity, deletion: &[AlterableConfig]) -> bool {
    let present = described(client, topic, &[TOPIC_MIRROR]).await.unwrap_or_default();
    present.iter().any(|it| it.value.as_ref().is_some_and(|mirror| !mirror.is_empty()))
        && send_or_force(client, topic, deletion.to_vec(), true, true).await.is_ok()
}

/// A note for each setting that a broker of Weir would store, but not read.
async fn ignored(
    client: &Client,
    entity: &Entity,
    changes: &[AlterableConfig],
) -> Result<Vec<String>, AdminError> {
    let any = client.metadata(Some(&[])).await?.brokers.iter().map(|it| it.node_id).min();
    let id = entity.name.parse().ok().or(any).unwrap_or_default();
    let broker = Entity { kind: EntityKind::Broker, name: id.to_string() };
    let present = describe_configs(client, &broker, &[]).await?.pop().unwrap_or_default().configs;
    if !present.iter().any(|it| it.name.starts_with("weir.")) {
        return Ok(Vec::new());
    }
    let set = present.iter().filter(|it| it.config_source != DEFAULT_CONFIG);
    let properties =
        set.filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string()))).collect_map();
    let dynamic =
        changes.iter().filter_map(|it| Some((it.name.as_str(), it.value.as_deref()?))).collect_map();
    Ok(protocol::config::unread_dynamic_settings(&properties, &dynamic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_read_from_its_sign() {
        let read = |text: &str| {
            set(text).map(|c| (c.name.to_string(), c.config_operation, c.value.map(|v| v.to_string())))
        };
        let some =
            |name: &str, operation, value: &str| Ok((name.to_owned(), operation, Some(value.to_owned())));
        assert_eq!(read("retention.ms=1"), some("retention.ms", SET, "1"));
        assert_eq!(read("cleanup.policy+=compact"), some("cleanup.policy", APPEND, "compact"));
        assert_eq!(read("cleanup.policy-=delete"), some("cleanup.policy", SUBTRACT, "delete"));
        assert_eq!(read("a=b=c"), some("a", SET, "b=c"), "the first sign counts");
        assert!(read("retention.ms").is_err());
    }
}
