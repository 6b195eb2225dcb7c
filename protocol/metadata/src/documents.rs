//! The state that services keep in the metadata: streams, access keys and others.
//!
//! A document is a config resource that clients cannot name. Only a node can change it, with a `Transaction`.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::Str;
use serde::{Deserialize, Serialize};

use crate::configs::Values;
use crate::{ConfigResource, Configs, ResourceType};

/// The controller raises it with each change.
pub const VERSION: &str = "version";
/// The id of the transaction that made the last change.
pub const TRANSACTION: &str = "transaction";
/// The fields of an access key. The document has the name of the key's id.
pub const KEY_USER: &str = "user";
pub const KEY_SECRET: &str = "secret";

/// Kafka needs a restart for these settings. Weir also reads them from the defaults of all brokers, where only a
/// transaction can set them.
pub const RUN_TIME_SETTINGS: [&str; 9] = [
    "auto.create.topics.enable",
    "default.replication.factor",
    "delete.topic.enable",
    "log.retention.hours",
    "log.retention.minutes",
    "log.roll.hours",
    "log.roll.jitter.hours",
    "num.partitions",
    "replica.selector.class",
];
pub const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";
pub const RACK_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// New values by name. None deletes a field.
pub type Fields = BTreeMap<String, Option<String>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DocumentKind {
    AccessKey,
    /// It has the name of its topic, and is deleted with it.
    Stream,
    /// It contains no secrets.
    Other,
}

impl DocumentKind {
    pub fn resource(self, name: &str) -> ConfigResource {
        let kind = match self {
            DocumentKind::AccessKey => ResourceType::ACCESS_KEY,
            DocumentKind::Stream => ResourceType::STREAM,
            DocumentKind::Other => ResourceType::SERVICE_STATE,
        };
        ConfigResource { kind, name: Str::from(name) }
    }

    pub fn find<'a>(self, configs: &'a Configs, name: &str) -> Option<&'a Arc<Values>> {
        configs.values(&self.resource(name))
    }

    /// Sorted by name.
    pub fn all(self, configs: &Configs) -> impl Iterator<Item = (&Str, &Arc<Values>)> {
        configs.of_kind(self.resource("").kind)
    }

    /// 0 if the document does not exist.
    pub fn version(self, configs: &Configs, name: &str) -> i64 {
        self.find(configs, name).and_then(|values| values.get(VERSION)?.parse().ok()).unwrap_or(0)
    }
}

/// Whether a field belongs to the service, and not to the controller.
pub fn is_content(field: &str) -> bool {
    field != VERSION && field != TRANSACTION
}

/// Changes that apply together or not at all. Not `Debug`, because it contains secrets.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Transaction {
    /// Random. The controller recognizes a repetition by it.
    pub transaction_id: u64,
    pub documents: Vec<DocumentChange>,
    /// Required for a change of a stream.
    pub topic: Option<TopicChange>,
    /// Changes the defaults of all brokers.
    pub defaults: Fields,
    pub only_validates: bool,
}

/// A document ends with its last field.
#[derive(Clone, Serialize, Deserialize)]
pub struct DocumentChange {
    pub kind: DocumentKind,
    pub name: String,
    /// The version on which the change is based.
    pub version: i64,
    pub fields: Fields,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct TopicChange {
    pub name: String,
    /// The id and the number of partitions on which the change is based.
    pub id: String,
    pub partitions: i32,
    pub added_partitions: i32,
}

/// An offset is the end of an image that has the result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Done(i64),
    /// A document or the topic has changed meanwhile.
    Outdated(i64),
    Invalid(String),
}

/// Which records a partition of a stream accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    /// Those for this shard, and those of Kafka's producers.
    Open(i32),
    /// Only those of Kafka's producers. The partition is between two shards.
    Changing,
    /// None, because no shard would contain them.
    Idle,
}

impl Gate {
    pub fn field(partition: i32) -> String {
        format!("gate.{partition}")
    }

    /// Without a shard map, each partition is the shard with its number.
    pub fn of(stream: Option<&Values>, partition: i32) -> Gate {
        match stream.and_then(|values| values.get(Gate::field(partition).as_str())).map(Str::as_str) {
            None => Gate::Open(partition),
            Some("idle") => Gate::Idle,
            Some(text) => text.parse().map_or(Gate::Changing, Gate::Open),
        }
    }

    pub fn value(self) -> String {
        match self {
            Gate::Open(shard) => shard.to_string(),
            Gate::Changing => "changing".to_owned(),
            Gate::Idle => "idle".to_owned(),
        }
    }
}

pub fn has_shard_map(configs: &Configs, topic: &str) -> bool {
    DocumentKind::Stream.find(configs, topic).is_some_and(|it| it.contains_key(Gate::field(0).as_str()))
}
