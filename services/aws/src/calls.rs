//! Serves the calls of `admin::service`, which reach every broker through the Kafka protocol.

mod claims;
mod ownership;
mod secrets;

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::service::{self, Refusal, reply};
use admin::streams::{ShardMap, StoredShards, is_of_map, values_of};
use bytes::Bytes;
use metadata::Image;
use metadata::documents::{DocumentKind, RUN_TIME_SETTINGS, Transaction};
use security::Caller;
use serde_json::json;
use wire::{BoxFuture, Context, Operation, Principal, Resource};

use crate::error::{Kind, Result};
use crate::store::{Document, Store, set};
use crate::user::User;
use crate::{configurations, keys, kinesis};

const CALL_BYTES_MAX: usize = 256 << 10;
/// For the documents of a restore.
const ADMINISTRATOR_CALL_BYTES_MAX: usize = 16 << 20;
/// A larger document is restored in several transactions.
const FIELDS_PER_TRANSACTION: usize = 100;

#[derive(serde::Deserialize)]
enum Received {
    ListKeys,
    CreateKey(service::CreateKey),
    DeleteKey(service::DeleteKey),
    Shards(service::Shards),
    ListStreams(service::ListStreams),
    ReadOwnership(service::ReadOwnership),
    ListConfigurations,
    ReadRevision(service::ReadRevision),
    StoreRevision(service::StoreRevision),
    DeleteConfiguration(service::DeleteConfiguration),
    ApplyRevision(service::ApplyRevision),
    Restore(service::Restore),
    RestoreDefault(service::RestoreDefault),
    Reboot,
    FindRegistry,
    ReadClaims,
    ChangeClaims(service::ChangeClaims),
    ReadSalts(service::ReadSalts),
    CompareSecrets(service::CompareSecrets),
    /// Checks a change without making it.
    Validate(Box<Received>),
}

impl Store {
    pub fn call(self: Arc<Self>, cx: Context, call: Bytes) -> BoxFuture<'static, Bytes> {
        Box::pin(self.respond(cx, call))
    }

    async fn respond(self: Arc<Self>, cx: Context, call: Bytes) -> Bytes {
        let (principal, address, listener) =
            (Principal::clone(&cx.principal), cx.client_ip(), cx.listener().name.to_string());
        let mut user = User {
            store: self,
            principal,
            address,
            listener,
            operation: String::new(),
            only_validates: false,
        };
        let fits = call.len() <= CALL_BYTES_MAX
            || call.len() <= ADMINISTRATOR_CALL_BYTES_MAX && user.may(Operation::Alter, Resource::CLUSTER);
        let mut received = fits.then(|| serde_json::from_slice(&call).ok()).flatten();
        if let Some(Received::Validate(change)) = received {
            user.only_validates = true;
            received = Some(*change).filter(can_be_validated);
        }
        let result = match received {
            None => Kind::Invalid.fail("the call is too large, or this release does not know it"),
            Some(Received::CreateKey(_) | Received::Restore(_))
                if security::delivery_author(&cx, false, 0).is_by_token =>
            {
                Kind::Denied.fail("a delegation token cannot create a key, because the key would outlast it")
            }
            Some(call) => {
                name_of(&call).clone_into(&mut user.operation);
                Box::pin(serve(&user, call)).await
            }
        };
        result.unwrap_or_else(|error| Refusal::from(error).encode())
    }
}

fn can_be_validated(call: &Received) -> bool {
    use Received::{ChangeClaims, CreateKey, DeleteConfiguration, DeleteKey, StoreRevision};
    matches!(call, CreateKey(_) | DeleteKey(_) | StoreRevision(_) | DeleteConfiguration(_) | ChangeClaims(_))
}

fn name_of(call: &Received) -> &'static str {
    match call {
        Received::ListKeys => "ListAccessKeys",
        Received::CreateKey(_) => "CreateAccessKey",
        Received::DeleteKey(_) => "DeleteAccessKey",
        Received::Shards(_) => "ListShards",
        Received::ListStreams(_) => "ListStreams",
        Received::ReadOwnership(_) => "ReadOwnership",
        Received::ListConfigurations | Received::ReadRevision(_) => "DescribeConfiguration",
        Received::StoreRevision(_) => "UpdateConfiguration",
        Received::DeleteConfiguration(_) => "DeleteConfiguration",
        Received::ApplyRevision(_) => "UpdateClusterConfiguration",
        Received::Restore(_) | Received::RestoreDefault(_) => "RestoreServiceState",
        Received::Reboot => "RebootBroker",
        Received::FindRegistry => "FindRegistry",
        Received::ReadClaims => "ReadClaims",
        Received::ChangeClaims(_) => "ChangeClaims",
        Received::ReadSalts(_) | Received::CompareSecrets(_) => "CompareSecrets",
        Received::Validate(change) => name_of(change),
    }
}

async fn serve(user: &User, call: Received) -> Result<Bytes> {
    if matches!(
        call,
        Received::ListKeys
            | Received::ListConfigurations
            | Received::ReadRevision(_)
            | Received::ReadSalts(_)
            | Received::CompareSecrets(_)
    ) {
        // The user's last change may have passed another broker. Without a controller, the known state is the best one.
        let _ = user.store.catch_up().await;
    }
    Ok(match &call {
        Received::ListKeys => reply(&service::ListKeys, keys::list(user)?),
        Received::CreateKey(call) => reply(call, keys::create(user, &call.user, call.given.clone()).await?),
        Received::DeleteKey(call) => keys::delete(user, &call.id).await.map(|()| reply(call, ()))?,
        Received::Shards(call) => reply(call, shards(user, &call.topic, call.known_version)?),
        Received::ListStreams(call) => reply(call, kinesis::summaries(user, call.name.as_deref())),
        Received::ReadOwnership(call) => reply(call, ownership::read(user, &call.topics)),
        Received::ListConfigurations => reply(&service::ListConfigurations, configurations::catalog(user)?),
        Received::ReadRevision(call) => {
            user.check_cluster(Operation::DescribeConfigs)?;
            reply(call, configurations::file_of(&user.store.image(), &call.0)?)
        }
        Received::StoreRevision(call) => {
            reply(call, configurations::store(user, &call.name, &call.description, &call.file, None).await?)
        }
        Received::DeleteConfiguration(call) => {
            configurations::delete(user, &call.name).await.map(|()| reply(call, ()))?
        }
        Received::ApplyRevision(call) => {
            let consent = call.token.as_deref().map(configurations::Consent::Plan);
            let id = user.store.new_uuid();
            reply(call, configurations::apply(user, call.revision.as_ref(), consent, &id).await?)
        }
        Received::Restore(call) => reply(call, restore(user, call.kind, &call.name, &call.fields).await?),
        Received::RestoreDefault(call @ service::RestoreDefault { name, value }) => {
            user.check_cluster(Operation::AlterConfigs)?;
            if !RUN_TIME_SETTINGS.contains(&name.as_str()) {
                return Kind::Invalid.fail("use IncrementalAlterConfigs for this setting");
            }
            let transaction = Transaction { defaults: [set(name, value)].into(), ..Transaction::default() };
            user.update(json!({name: value}), &mut |_| Ok(transaction.clone())).await?;
            reply(call, ())
        }
        Received::FindRegistry => reply(&service::FindRegistry, user.store.registry_port.get().copied()),
        Received::ReadClaims => reply(&service::ReadClaims, claims::read(user).await?),
        Received::ChangeClaims(call) => {
            claims::change(user, &call.changes).await.map(|()| reply(call, ()))?
        }
        Received::ReadSalts(call) => reply(call, secrets::salts(user, &call.users)?),
        Received::CompareSecrets(call) => reply(call, secrets::compare(user, &call.secrets)),
        Received::Validate(_) => unreachable!("`respond` has unwrapped it"),
        Received::Reboot => {
            user.check_cluster(Operation::Alter)?;
            user.audit(json!({"broker": user.store.node_id}));
            user.store.broker.reboot();
            reply(&service::Reboot, ())
        }
    })
}

fn partitions_of(image: &Image, topic: &str) -> Result<i32> {
    let found = image.topics.by_name(topic).map(|topic| topic.partition_count());
    found.ok_or_else(|| Kind::Unavailable.error(format!("this broker does not know the topic {topic}")))
}

fn shards(user: &User, topic: &str, known_version: i64) -> Result<StoredShards> {
    user.check(Operation::Describe, Resource::topic(topic))?;
    let image = user.store.image();
    let Document { version, values, .. } = Document::read(&image, DocumentKind::Stream, topic);
    let fields = values.iter().take_while(|_| version > known_version).filter(|(name, _)| is_of_map(name));
    let fields = fields.map(|(name, value)| (name.to_string(), value.to_string())).collect();
    Ok(StoredShards { version, partitions: partitions_of(&image, topic)?, fields })
}

/// A document that has only some of the fields is the rest of an interrupted restore. A map counts from its first gate on,
/// so that comes last.
async fn restore(
    user: &User,
    kind: DocumentKind,
    name: &str,
    fields: &BTreeMap<String, String>,
) -> Result<bool> {
    user.check_cluster(Operation::Alter)?;
    user.store.catch_up().await?;
    if kind == DocumentKind::Stream {
        if metadata::documents::has_shard_map(&user.store.image().configs, name) {
            return Ok(true);
        }
        ShardMap::read(name, partitions_of(&user.store.image(), name)?, 0, &values_of(fields))?;
    }
    let present = Document::read(&user.store.image(), kind, name);
    let mut content = present.values.iter().filter(|(name, _)| metadata::documents::is_content(name));
    if kind != DocumentKind::Stream
        && content.any(|(name, value)| fields.get(name.as_str()).is_none_or(|it| it != value.as_str()))
    {
        return Ok(false);
    }
    let mut missing: Vec<_> = fields
        .iter()
        .filter(|(name, value)| present.text(name) != Some(value))
        .map(|(name, value)| set(name, value))
        .collect();
    missing.sort_by_key(|(name, _)| *name == metadata::documents::Gate::field(0));
    for some in missing.chunks(FIELDS_PER_TRANSACTION) {
        let decide =
            &mut |image: &Image| Ok(Document::read(image, kind, name).change(some.iter().cloned().collect()));
        user.update(json!({"kind": kind, "name": name}), decide).await?;
    }
    Ok(true)
}

#[cfg(test)]
mod tests;
