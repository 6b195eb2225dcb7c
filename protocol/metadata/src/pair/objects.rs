//! The metadata that both clusters of a pair share, as a flat map that can be sent and compared.

pub mod calls;
pub mod comparison;
pub mod notes;

use std::collections::BTreeMap;
use std::fmt;

use protocol::{InternalTopic, Str};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::config_layers::definition_of;
use crate::configs::Values;
use crate::documents::is_content;
use crate::mirrors::TOPIC_MIRROR;
use crate::{Acl, ConfigResource, Image, Mirror, ResourceType, Topic, deliveries};

/// The fields that a topic has besides its configs.
pub const TOPIC_ID: &str = "id";
pub const PARTITIONS: &str = "partitions";
pub const REPLICAS: &str = "replicas";
/// The only field of a default or an ACL.
pub const VALUE: &str = "value";
/// With a time in milliseconds, the `weir.mirror` of a topic that was deleted at the primary before `weir.version` 4. No
/// mirror has this name, so the topic is read-only.
pub const DELETED_AT: &str = "deleted-at-";

/// The beginnings of the defaults that describe the machines or the bucket of one cluster.
const LOCAL_DEFAULTS: [&str; 11] = [
    "default.replication.factor",
    "listener.name.",
    "log.local.retention.",
    "min.insync.replicas",
    "remote.",
    "replica.alter.log.dirs.",
    "weir.balancer.",
    "weir.log.dir.",
    "weir.remote.",
    "weir.storage.",
    "cordoned.",
];

/// In the order in which a standby stores them. Defaults come first, because they decide the retention of topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    Default,
    /// Its fields are `Verifier`s, by the code of the mechanism.
    User,
    AccessKey,
    Acl,
    Quota,
    Group,
    Topic,
    Stream,
    ServiceState,
    Delivery,
}

/// Iterations, salt, stored key and server key.
pub type Verifier = (i32, Vec<u8>, Vec<u8>, Vec<u8>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key {
    pub kind: Kind,
    pub name: String,
}

/// An object has at least one. They can be secrets.
pub type Fields = BTreeMap<String, String>;
pub type Objects = BTreeMap<Key, Fields>;

impl Key {
    pub fn new(kind: Kind, name: &str) -> Key {
        Key { kind, name: name.to_owned() }
    }

    pub fn of_acl(acl: &Acl) -> Key {
        let names = [&acl.principal, &acl.host, &acl.resource_name].map(Str::as_str);
        let codes = [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type];
        Key { kind: Kind::Acl, name: to_json(&(names, codes)) }
    }

    pub fn acl(&self) -> Option<Acl> {
        let (names, codes): ([String; 3], [i8; 4]) = from_json(&self.name)?;
        let [principal, host, resource_name] = names.map(Str::from);
        let [resource_type, pattern_type, operation, permission_type] = codes;
        Some(Acl { resource_type, resource_name, pattern_type, principal, host, operation, permission_type })
    }

    pub fn of_quota<'a>(entity: impl Iterator<Item = (&'a Str, &'a Option<Str>)>) -> Key {
        let parts: BTreeMap<_, _> = entity.map(|(kind, name)| (kind.as_str(), name.as_deref())).collect();
        Key { kind: Kind::Quota, name: to_json(&parts) }
    }

    /// The object to which a config belongs. None if each cluster has its own value.
    pub fn of_config(kind: ResourceType, resource: &str, name: &str) -> Option<Key> {
        let kind = match kind {
            ResourceType::BROKER if resource.is_empty() && is_shared_default(name) => {
                return Some(Key::new(Kind::Default, name));
            }
            ResourceType::TOPIC if is_shared_by_topic(name) => Kind::Topic,
            ResourceType::GROUP => Kind::Group,
            ResourceType::DELIVERY => Kind::Delivery,
            ResourceType::ACCESS_KEY if is_content(name) => Kind::AccessKey,
            ResourceType::STREAM if is_content(name) => Kind::Stream,
            ResourceType::SERVICE_STATE if is_content(name) => Kind::ServiceState,
            _ => return None,
        };
        Some(Key::new(kind, resource))
    }

    pub fn is_wanted_by(&self, mirror: &Mirror) -> bool {
        match self.kind {
            Kind::Topic | Kind::Stream => {
                InternalTopic::of(&self.name).is_none() && mirror.has_topic(&self.name)
            }
            Kind::Group => mirror.has_group(&self.name),
            Kind::Acl => mirror.syncs_acls,
            Kind::Quota => mirror.syncs_quotas,
            _ => true,
        }
    }

    /// Whether it is, or belongs to, a topic that awaits the end of its grace period.
    pub fn is_deleted_in(&self, image: &Image) -> bool {
        matches!(self.kind, Kind::Topic | Kind::Stream) && deleted_ms(image, &self.name).is_some()
    }

    pub fn has_secret(&self, fields: &Fields) -> bool {
        match self.kind {
            Kind::User | Kind::AccessKey => true,
            Kind::Default | Kind::Delivery => {
                fields.iter().any(|(name, value)| deliveries::is_secret(name, value))
            }
            _ => false,
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            Kind::Default => "the default",
            Kind::User => "user",
            Kind::AccessKey => "access key",
            Kind::Acl => match self.acl() {
                Some(acl) => return write!(f, "the ACL of {} on {}", acl.principal, acl.resource_name),
                None => "the ACL",
            },
            Kind::Quota => "the quota of",
            Kind::Group => "the configuration of group",
            Kind::Topic => "topic",
            Kind::Stream => "stream",
            Kind::ServiceState => "the state of",
            Kind::Delivery => "delivery",
        };
        write!(f, "{kind} {}", self.name)
    }
}

/// A setting without a definition may be a secret, such as the parameter of a config provider.
fn is_shared_default(name: &str) -> bool {
    definition_of(name).is_some_and(|definition| !definition.is_sensitive())
        && !is_throttle(name)
        && !LOCAL_DEFAULTS.iter().any(|start| name.starts_with(start))
}

fn is_shared_by_topic(name: &str) -> bool {
    !is_state_of_topic(name) && !is_throttle(name)
}

fn is_throttle(name: &str) -> bool {
    name.contains(".replication.throttled.")
}

/// Whether Weir keeps its own state in this config of a topic.
pub fn is_state_of_topic(name: &str) -> bool {
    name.starts_with(TOPIC_MIRROR) || name == "weir.remote.restored.from"
}

/// When this cluster learned that the primary has deleted the topic.
pub fn deleted_ms(image: &Image, topic: &str) -> Option<i64> {
    Mirror::of_topic(image, topic)?.strip_prefix(DELETED_AT)?.parse().ok()
}

pub fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("it contains only JSON's types")
}

pub fn from_json<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_str(text).ok()
}

/// All objects of a cluster, with their secrets.
pub fn of(image: &Image) -> Objects {
    let mut objects: Objects =
        image.topics.iter().map(|it| (Key::new(Kind::Topic, &it.name), shape(it))).collect();
    for (resource, values) in image.configs.iter() {
        add_configs(&mut objects, resource, values);
    }
    for (mechanism, name, it) in image.scram.iter() {
        let verifier: Verifier =
            (it.iterations, it.salt.to_vec(), it.stored_key.to_vec(), it.server_key.to_vec());
        objects
            .entry(Key::new(Kind::User, name))
            .or_default()
            .insert(mechanism.to_string(), to_json(&verifier));
    }
    for (_, acl) in image.acls.iter() {
        objects.insert(Key::of_acl(acl), Fields::from([(VALUE.to_owned(), String::new())]));
    }
    for (entity, limits) in image.client_quotas.iter() {
        let fields = limits.iter().map(|(name, limit)| (name.to_string(), limit.to_string()));
        objects.insert(Key::of_quota(entity.iter()), fields.collect());
    }
    let is_internal = |key: &Key| key.kind == Kind::Topic && InternalTopic::of(&key.name).is_some();
    objects.retain(|key, _| !is_internal(key) && !key.is_deleted_in(image));
    objects
}

fn shape(topic: &Topic) -> Fields {
    Fields::from([
        (TOPIC_ID.to_owned(), topic.id.to_string()),
        (PARTITIONS.to_owned(), topic.partition_count().to_string()),
        (REPLICAS.to_owned(), topic.replication_factor().to_string()),
    ])
}

fn add_configs(objects: &mut Objects, resource: &ConfigResource, values: &Values) {
    for (name, value) in values {
        if let Some(key) = Key::of_config(resource.kind, &resource.name, name) {
            let field = if key.kind == Kind::Default { VALUE } else { name.as_str() };
            objects.entry(key).or_default().insert(field.to_owned(), value.to_string());
        }
    }
}
