//! `weir export`: writes the objects of any Kafka cluster as a file for `weir apply`, without secrets.

use std::collections::BTreeMap;

use admin::acls::{self, AclNames};
use admin::configs::{self, EntityKind};
use admin::reassignments::additions::Additions;
use admin::registry::{Deleted, RegistryClient, RegistryError, Version};
use admin::{AdminError, Client, ErrorKind, Remarks, ownership, quotas, users};
use metadata::acls::{Acl, WILDCARD};
use metadata::deliveries::{DEFAULTS, NEW_DEFAULTS, OWNER, SECRET_PREFIX};
use protocol::access::{Operation, PatternType, ResourceType};
use protocol::config::{self, Definitions};
use protocol::scram::ScramMechanism;
use protocol::{CollectMap, Str};
use serde_json::{Map, Value, json};

use crate::cluster_file::{DEFAULT_ENTITY, QUOTA_ENTITIES, RESOURCES, is_of_a_topic, yaml};
use crate::commands::schema::connection::Settings;
use crate::output::{Format, Output, printable};

/// The starts of the topic settings that hold the state of a mirror, a restore or a move.
const STATE_OF_TOPICS: [&str; 4] = [
    "weir.mirror",
    "weir.remote.restored.",
    "leader.replication.throttled.",
    "follower.replication.throttled.",
];

/// The text of the output is the file.
pub async fn run(client: Client, registry: Settings, format: Format) -> Result<Output, String> {
    let mut remarks = Remarks::default();
    let mut file = Map::new();
    for (section, read) in [
        ("topics", Box::pin(topics(&client, &mut remarks)).await),
        ("groups", groups(&client, &mut remarks).await),
        ("users", users(&client, &mut remarks).await),
        ("acls", acls(&client, &mut remarks).await),
        ("quotas", quotas(&client).await),
        ("deliveries", Box::pin(deliveries(&client)).await),
    ] {
        match read {
            Ok(value) => _ = file.insert(section.to_owned(), value),
            // Older brokers have no such objects.
            Err(error) if error.kind() == ErrorKind::Unsupported => {}
            Err(error) if error.kind() == ErrorKind::Forbidden => {
                remarks.failure(format!("the file lacks the section {section}: {}", error.full_message()));
            }
            Err(error) => return Err(error.into()),
        }
    }
    if let Some(registry) = registry.connect_if_any(&client.host).await? {
        let schemas = Box::pin(schemas(&registry.client)).await;
        file.insert("schemas".to_owned(), schemas.map_err(|error| registry.explain(&error))?);
    }
    // An empty section would revoke.
    file.retain(|_, section| *section != json!({}) && *section != json!([]));
    let file = Value::Object(file);
    let text = if format == Format::Json { format!("{file:#}") } else { yaml::write(&file) };
    let mut output = Output::new(&[]).with_text(text);
    remarks.notes.iter().for_each(|note| output.note(printable(note)));
    output.remarks.failures = remarks.failures;
    Ok(output)
}

async fn topics(client: &Client, remarks: &mut Remarks) -> Result<Value, AdminError> {
    let (mut topics, ownership) = (client.metadata(None).await?.topics, ownership::read(client, &[]).await?);
    topics.retain(|it| {
        !it.is_internal && it.name.as_deref().is_some_and(|name| ownership.of_topic(name).is_none())
    });
    let additions = Additions::of(client, &topics).await;
    let names = topics.iter().filter_map(|it| it.name.clone()).collect();
    let mut settings =
        configs::set_on_each(client, EntityKind::Topic, names).await?.into_iter().collect_map();
    let mut all = Map::new();
    for topic in &topics {
        let name = topic.name.clone().unwrap_or_default();
        let factor = topic.partitions.iter().map(|it| additions.replication_factor(topic, it)).max();
        let mut entry = json!({"partitions": topic.partitions.len(), "replication_factor": factor});
        let mut own = settings.remove(&name).unwrap_or_default();
        own.retain(|name, _| !STATE_OF_TOPICS.iter().any(|start| name.starts_with(start)));
        let own = known(own, config::topic(), &format!("topic {name}"), remarks);
        if !own.is_empty() {
            entry["config"] = own.into();
        }
        all.insert(name.to_string(), entry);
    }
    Ok(all.into())
}

/// The settings that `weir apply` accepts.
fn known(
    all: BTreeMap<String, String>,
    definitions: &Definitions,
    entity: &str,
    remarks: &mut Remarks,
) -> Map<String, Value> {
    let mut known = Map::new();
    for (name, value) in all {
        match definitions.get(&name).and_then(|it| it.parse(&value).ok()) {
            Some(value) => _ = known.insert(name, value.to_string().into()),
            None => {
                remarks.note(format!("{entity}: {name}={value} is omitted, because Weir does not accept it"))
            }
        }
    }
    known
}

async fn groups(client: &Client, remarks: &mut Remarks) -> Result<Value, AdminError> {
    let names = configs::names(client, EntityKind::Group).await?.into_iter().map(Str::from).collect();
    let mut all = Map::new();
    for (name, own) in configs::set_on_each(client, EntityKind::Group, names).await? {
        let own = known(own, config::group(), &format!("group {name}"), remarks);
        all.extend((!own.is_empty()).then(|| (name.to_string(), own.into())));
    }
    Ok(all.into())
}

async fn users(client: &Client, remarks: &mut Remarks) -> Result<Value, AdminError> {
    let mut all = Map::new();
    for user in users::list(client).await? {
        let has = |it: &ScramMechanism| user.credential_infos.iter().any(|info| info.mechanism == it.code());
        let mechanisms =
            Vec::from_iter(ScramMechanism::ALL.into_iter().filter(has).map(ScramMechanism::name));
        all.insert(user.user.to_string(), json!({"mechanisms": mechanisms}));
    }
    if !all.is_empty() {
        remarks
            .note("passwords are not exported; for a new cluster, add `password: {file: PATH}` to each user");
    }
    Ok(all.into())
}

/// One entry for the ACLs that differ only in their operation.
async fn acls(client: &Client, remarks: &mut Remarks) -> Result<Value, AdminError> {
    let mut operations: BTreeMap<Acl, Vec<String>> = BTreeMap::new();
    for acl in acls::all_if_any(client).await?.unwrap_or_default() {
        let known = ResourceType::from_code(acl.resource_type).zip(Operation::from_code(acl.operation));
        let applies = known.is_some_and(|(kind, operation)| acls::check_operation(kind, operation).is_ok());
        let is_prefix = acl.pattern_type == PatternType::Prefixed.code();
        let has_no_topic = is_prefix
            && acl.resource_type == ResourceType::Topic.code()
            && !acl.resource_name.chars().all(is_of_a_topic);
        if applies
            && !has_no_topic
            && acls::check_host(&acl.host).is_ok()
            && acls::principal_of(&acl.principal).is_ok()
        {
            let operation = AclNames::of(&acl).operation.to_ascii_lowercase();
            operations.entry(Acl { operation: 0, ..acl }).or_default().push(operation);
        } else {
            remarks
                .note(format!("the ACL {} is omitted, because it matches no request", acls::in_short(&acl)));
        }
    }
    Ok(operations.into_iter().map(|(acl, operations)| acl_entry(&acl, operations)).collect())
}

fn acl_entry(acl: &Acl, operations: Vec<String>) -> Value {
    let mut entry = json!({"principal": acl.principal.as_str()});
    entry[AclNames::of(acl).permission.to_ascii_lowercase()] = operations.into();
    let (key, kind) =
        RESOURCES.into_iter().find(|(_, kind)| kind.code() == acl.resource_type).expect("it was checked");
    let (name, is_prefix) = (acl.resource_name.as_str(), acl.pattern_type == PatternType::Prefixed.code());
    entry[key] = match kind {
        ResourceType::Cluster => true.into(),
        _ if is_prefix => format!("{name}*").into(),
        _ => name.into(),
    };
    let is_plain =
        |c: char| c != '*' && (kind != ResourceType::Topic || c.is_ascii_alphanumeric() || "._-".contains(c));
    if !is_prefix && name != WILDCARD && !name.chars().all(is_plain) {
        entry["literal"] = true.into();
    }
    if acl.host != *WILDCARD {
        entry["host"] = acl.host.as_str().into();
    }
    entry
}

async fn quotas(client: &Client) -> Result<Value, AdminError> {
    let mut all = Vec::new();
    for (entity, values) in quotas::by_entity(client).await? {
        let mut entry: Map<String, Value> =
            values.into_iter().map(|(name, it)| (name, it.to_string().into())).collect();
        for (key, kind) in QUOTA_ENTITIES {
            entry.extend(
                entity
                    .get(kind)
                    .map(|name| (key.to_owned(), name.as_deref().unwrap_or(DEFAULT_ENTITY).into())),
            );
        }
        all.push(entry);
    }
    Ok(all.into())
}

/// Each secret becomes a reference to a variable, because a file without it would delete the secret.
async fn deliveries(client: &Client) -> Result<Value, AdminError> {
    let mut all = Map::new();
    for delivery in admin::deliveries::list(client).await? {
        let mut entry = json!({"settings": delivery.definition()});
        entry["settings"][OWNER] = delivery.owner.as_str().into();
        if delivery.defaults() != NEW_DEFAULTS {
            entry["settings"][DEFAULTS] = delivery.defaults().into();
        }
        for name in delivery.secrets.iter().map(|it| it.strip_prefix(SECRET_PREFIX).unwrap_or(it)) {
            let variable = format!("{}_{name}", delivery.name).to_ascii_uppercase().replace(['.', '-'], "_");
            entry["secrets"][name] = json!({"env": variable});
        }
        all.insert(delivery.name, entry);
    }
    Ok(all.into())
}

/// The latest version of each subject.
async fn schemas(client: &RegistryClient) -> Result<Value, RegistryError> {
    let mut latest = BTreeMap::new();
    for subject in client.subjects(None, Deleted::Hidden).await? {
        latest.insert(subject.clone(), client.version(&subject, Version::Latest, Deleted::Hidden).await?);
    }
    let mut all = Map::new();
    for (subject, it) in &latest {
        let mut entry =
            json!({"format": it.definition.format.name().to_ascii_lowercase(), "text": it.definition.text});
        for to in &it.definition.references {
            let is_latest = latest.get(&to.subject).is_some_and(|other| other.version == to.version);
            let version = if is_latest { String::new() } else { format!("@{}", to.version) };
            entry["references"][&to.name] = format!("{}{version}", to.subject).into();
        }
        if let (level, true) = client.level(Some(subject)).await? {
            entry["compatibility"] = level.name().into();
        }
        all.insert(subject.clone(), entry);
    }
    Ok(all.into())
}
