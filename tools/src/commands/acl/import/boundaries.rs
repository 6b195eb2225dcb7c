//! Keeps the ACLs of one service out of the others. On AWS they have separate names, but here all use topics and groups.

use std::collections::BTreeSet;

use admin::configs::{Entity, EntityKind, describe_configs};
use admin::ownership::{self, Use};
use admin::{AdminError, Client};
use metadata::acls::{WILDCARD, services};
use metadata::deliveries::group_of;
use metadata::ownership::{BUFFER_PREFIX, SCHEMAS_TOPIC};
use protocol::access::Operation::{self, All, AlterConfigs, Delete, Describe, Write};
use protocol::access::ResourceType::{self, Group, Topic, TransactionalId};

use super::conversion::Service::{self, AuditLog, Firehose, Kafka, Kinesis, Registry};
use super::conversion::{Conversion, Entry, covers, overlap};
use super::policy::Statement;

/// The operations on subjects, and the actions of Glue that correspond to them.
const GLUE_ACTIONS: [(Operation, &[&str]); 4] = [
    (Describe, &["glue:GetSchemaVersion", "glue:GetSchemaByDefinition"]),
    (Write, &["glue:RegisterSchemaVersion"]),
    (Delete, &["glue:DeleteSchema"]),
    (AlterConfigs, &["glue:UpdateSchema"]),
];

/// The existing topics, each with its service.
#[derive(Default)]
pub(super) struct Topics(pub Vec<(Service, String)>);

impl Topics {
    pub(super) async fn read(client: &Client) -> Result<Topics, AdminError> {
        let all = client.metadata(None).await?.topics;
        let names: Vec<String> =
            all.iter().filter_map(|topic| Some(topic.name.as_ref()?.to_string())).collect();
        let ownership = ownership::read(client, &names).await?;
        let audit_topic = audit_topic(client).await;
        let service_of = |name: &str| {
            let uses = ownership.uses.get(name).map_or(&[][..], Vec::as_slice);
            let is_of_delivery = matches!(ownership.of_topic(name), Some(ownership::Owner::Delivery(_)))
                || uses.iter().any(|it| matches!(it, Use::DeadLetters(_)));
            match uses.contains(&Use::Stream) {
                _ if audit_topic.as_deref() == Some(name) => AuditLog,
                _ if is_of_delivery || name.starts_with(BUFFER_PREFIX) => Firehose,
                true => Kinesis,
                false => Kafka,
            }
        };
        Ok(Topics(names.into_iter().map(|name| (service_of(&name), name)).collect()))
    }
}

/// None also if the user may not read the settings of brokers.
async fn audit_topic(client: &Client) -> Option<protocol::Str> {
    let broker =
        Entity { kind: EntityKind::Broker, name: client.cluster.view().brokers.keys().next()?.to_string() };
    describe_configs(client, &broker, &["weir.audit.topic"]).await.ok()?.pop()?.configs.pop()?.value
}

fn has_topic_wildcard(entry: &Entry) -> bool {
    entry.kind == Topic && entry.service != Firehose && entry.name.ends_with('*')
}

pub(super) fn depend_on_topics(conversion: &Conversion) -> bool {
    conversion.allowed.iter().any(has_topic_wildcard)
}

pub(super) fn apply(conversion: &mut Conversion, statements: &[Statement], topics: &Topics) {
    let names_kinesis = conversion.allowed.iter().any(|it| it.service == Kinesis);
    let count = conversion.denied.len();
    let deliveries = group_of(WILDCARD);
    if names_kinesis && depend_on_topics(conversion) {
        conversion.notes.push(
            "Kinesis streams and Kafka topics share their names, so a wildcard separates only those that exist now; \
             repeat the import after you create a stream"
                .to_owned(),
        );
    }
    name_all_streams(&mut conversion.allowed, topics);
    name_all_streams(&mut conversion.denied, topics);
    for (owner, kind, name) in [
        (Registry, Topic, SCHEMAS_TOPIC),
        (Firehose, Topic, format!("{BUFFER_PREFIX}*").as_str()),
        (Firehose, Group, deliveries.as_str()),
        (Firehose, TransactionalId, deliveries.as_str()),
    ] {
        exclude(conversion, owner, kind, name, |_| false);
    }
    for (owner, name) in &topics.0 {
        // A policy with the exact name means this topic, whichever API has created it.
        exclude(conversion, *owner, Topic, name, |it| it.name == *name);
    }
    if conversion.allowed.iter().any(|it| it.kind == Topic) {
        let entry =
            |service, operation, name: &str| Entry { service, kind: Topic, operation, name: name.to_owned() };
        conversion.denied.extend((!names_kinesis).then(|| entry(Kinesis, All, services::KINESIS)));
        conversion.denied.extend(
            closed_in_registry(statements).into_iter().map(|it| entry(Registry, it, services::REGISTRY)),
        );
    }
    if conversion.denied.len() > count {
        conversion.notes.push(format!(
            "DENY ACLs keep the user out of the services that the policies do not name; delete those for the topic {} \
             if the user needs schemas",
            services::REGISTRY
        ));
    }
}

/// An ACL for all topics would reach far beyond Kinesis.
fn name_all_streams(entries: &mut BTreeSet<Entry>, topics: &Topics) {
    let of_all: Vec<Entry> =
        entries.extract_if(.., |it| it.service == Kinesis && it.name == WILDCARD).collect();
    for (_, name) in topics.0.iter().filter(|(service, _)| *service == Kinesis) {
        entries.extend(of_all.iter().map(|entry| Entry { name: name.clone(), ..entry.clone() }));
    }
}

/// Denies what only the ACLs of other services allow on these names.
fn exclude(
    conversion: &mut Conversion,
    owner: Service,
    kind: ResourceType,
    name: &str,
    is_intended: impl Fn(&Entry) -> bool,
) {
    let (own, foreign): (Vec<&Entry>, Vec<&Entry>) = (conversion.allowed.iter())
        .filter(|it| it.kind == kind && overlap(&it.name, name).is_some())
        .partition(|it| it.service == owner || is_intended(it));
    for entry in foreign {
        let operation = if own.is_empty() { All } else { entry.operation };
        let is_granted = operation == Describe || own.iter().any(|it| it.operation == operation);
        let is_denied = |it: &Entry| {
            it.kind == kind && [All, operation].contains(&it.operation) && covers(&it.name, name)
        };
        if !is_granted && !conversion.denied.iter().any(is_denied) {
            conversion.denied.insert(Entry { service: owner, kind, operation, name: name.to_owned() });
        }
    }
}

/// Glue's names of schemas differ from subjects, so only an Allow with a wildcard counts, and any Deny does.
fn closed_in_registry(statements: &[Statement]) -> Vec<Operation> {
    let is_wide =
        |it: &String| it == WILDCARD || it.contains(":glue:") && (it.ends_with("/*") || it.ends_with(":*"));
    let is_allowed = |action: &&str| {
        let naming = || statements.iter().filter(|it| it.has_action(action));
        !naming().any(|it| it.is_deny)
            && naming().any(|it| it.unsupported().is_none() && it.resources.iter().any(is_wide))
    };
    let closed: Vec<_> =
        GLUE_ACTIONS.iter().filter(|(_, actions)| !actions.iter().any(is_allowed)).map(|it| it.0).collect();
    if closed.len() == GLUE_ACTIONS.len() { vec![All] } else { closed }
}
