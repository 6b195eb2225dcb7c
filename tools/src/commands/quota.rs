//! `weir quota`: lists, sets and deletes the quotas of users, client ids, IP addresses and topics.

use admin::quotas::{alter, describe, parse_change, removal};
use admin::{Client, pasted};
use protocol::Str;
use protocol::messages::alter_client_quotas_request::{EntityData, OpData};
use serde_json::{Value, json};

use crate::cli::{QuotaCommand, QuotaEntity};
use crate::output::Output;

/// The display name of a default entity.
const DEFAULT: &str = "<default>";

/// Runs the command and returns its output.
pub async fn run(client: Client, command: QuotaCommand) -> Result<Output, String> {
    let (entity, ops): (_, Vec<OpData>) = match command {
        QuotaCommand::List => return list(&client, &[]).await,
        QuotaCommand::Describe(entity) => {
            return list(&client, &parts(&entity, |_, name| pasted::name(name)).unwrap_or_default()).await;
        }
        QuotaCommand::Set { entity, quotas } => {
            let ops = quotas.iter().map(|text| parse_change(text)).collect::<Result<_, _>>()?;
            (parts(&entity, |_, name| pasted::name(name))?, ops)
        }
        QuotaCommand::Delete { entity, quotas } => {
            let known = describe(&client).await?;
            let is_known = |kind: &str, name: &str| {
                let mut parts = known.iter().flat_map(|entry| &entry.entity);
                parts.any(|part| part.entity_type == *kind && part.entity_name.as_deref() == Some(name))
            };
            let parts = parts(&entity, |kind, name| pasted::existing(name, |name| is_known(kind, name)))?;
            (parts, quotas.iter().map(|name| removal(pasted::name(name))).collect())
        }
    };
    let mut changes = Output::new(&["quota", "value"]);
    for op in &ops {
        changes.row(vec![op.key.as_str().into(), (!op.remove).then_some(op.value).into()]);
    }
    alter(&client, entity, ops).await?;
    if client.is_dry_run { Ok(changes) } else { list(&client, &[]).await }
}

/// Builds the components of a quota entity. `name_of` maps an entity type and the user's input to a name.
fn parts(
    entity: &QuotaEntity,
    name_of: impl for<'a> Fn(&str, &'a str) -> &'a str,
) -> Result<Vec<EntityData>, String> {
    let part = |kind: &'static str, name: &Option<String>, is_default: bool| {
        let entity_name = name.as_deref().map(|name| Str::from(name_of(kind, name)));
        (entity_name.is_some() || is_default).then(|| EntityData {
            entity_type: Str::from_static(kind),
            entity_name,
            ..Default::default()
        })
    };
    let parts = [
        part("user", &entity.user, entity.user_default),
        part("client-id", &entity.client_id, entity.client_id_default),
        part("ip", &entity.ip, entity.ip_default),
        part("topic", &entity.topic, entity.topic_default),
    ];
    let parts: Vec<EntityData> = parts.into_iter().flatten().collect();
    let missing =
        "no quota entity given; use --user, --client-id, --ip, --topic, or a default such as --user-default";
    if parts.is_empty() { Err(missing.to_owned()) } else { Ok(parts) }
}

/// The quotas of the entities that have all the `wanted` components.
async fn list(client: &Client, wanted: &[EntityData]) -> Result<Output, String> {
    let mut output = Output::new(&["user", "client_id", "ip", "topic", "quota", "value"]);
    for entry in describe(client).await? {
        let has = |part: &EntityData| {
            entry
                .entity
                .iter()
                .any(|it| it.entity_type == part.entity_type && it.entity_name == part.entity_name)
        };
        if !wanted.iter().all(has) {
            continue;
        }
        let named = |kind: &str| -> Value {
            let part = entry.entity.iter().find(|part| part.entity_type == *kind);
            part.map_or(Value::Null, |part| json!(part.entity_name.as_deref().unwrap_or(DEFAULT)))
        };
        for value in &entry.values {
            let whole = value.value.fract() == 0.0 && value.value.abs() < 1e15;
            let shown = if whole { json!(value.value as i64) } else { json!(value.value) };
            output.row(vec![
                named("user"),
                named("client-id"),
                named("ip"),
                named("topic"),
                value.key.to_string().into(),
                shown,
            ]);
        }
    }
    Ok(output)
}
