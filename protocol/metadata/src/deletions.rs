//! What the metadata remembers of deleted topics.
//!
//! ```text
//!   deletion                       ─► proof: brokers delete the logs and the objects in the bucket
//!   deletion at a pair's primary   ─► the standby keeps the topic: its logs are stray logs ─► proof, after a grace period
//! ```
//!
//! **Invariant:** a kept topic has neither a proof nor a name among the topics.

use std::collections::BTreeMap;

use protocol::{Str, Uuid};
use serde::{Deserialize, Serialize};

use crate::configs::Values;
use crate::mirrors::GRACE_MS;
use crate::pair::objects::{PARTITIONS, REPLICAS, is_state_of_topic};
use crate::{ConfigResource, Image, ResourceType, Topic};

const NAME: &str = "name";
const DELETED_MS: &str = "deleted";
/// With the index of a partition, the name of its log start offset. A stray log does not record it.
pub const START_OF: &str = "start-of-";
/// The end of the proof of a topic that was kept. A proof begins with the offset of the metadata.
const WAS_KEPT: &str = " kept";

/// A deleted topic whose records can still be recovered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptTopic {
    pub id: String,
    pub name: String,
    pub deleted_ms: i64,
    pub partitions: i32,
    pub replicas: usize,
    pub configs: BTreeMap<String, String>,
}

impl KeptTopic {
    pub fn resource(id: Uuid) -> ConfigResource {
        ConfigResource { kind: ResourceType::DELETED_TOPICS, name: Str::from(id.to_string()) }
    }

    /// The values of the resource that keeps a topic.
    pub fn values_of(image: &Image, topic: &Topic, deleted_ms: i64) -> Vec<(Str, Str)> {
        let shape = [
            (NAME, topic.name.to_string()),
            (DELETED_MS, deleted_ms.to_string()),
            (PARTITIONS, topic.partition_count().to_string()),
            (REPLICAS, topic.replication_factor().to_string()),
        ];
        let configs = image.configs.values(&ConfigResource::topic(&topic.name));
        let configs = configs.into_iter().flat_map(|values| values.iter());
        let configs = configs.filter(|(name, _)| !is_state_of_topic(name));
        let shape = shape.into_iter().map(|(name, value)| (Str::from_static(name), Str::from(value)));
        configs.map(|(name, value)| (name.clone(), value.clone())).chain(shape).collect()
    }

    pub fn find(image: &Image, id: Uuid) -> Option<KeptTopic> {
        let resource = KeptTopic::resource(id);
        KeptTopic::parse(&resource.name, image.configs.values(&resource)?)
    }

    pub fn all(image: &Image) -> Vec<KeptTopic> {
        let kept = image.configs.of_kind(ResourceType::DELETED_TOPICS).filter(|(id, _)| !id.is_empty());
        kept.filter_map(|(id, values)| KeptTopic::parse(id, values)).collect()
    }

    fn parse(id: &str, values: &Values) -> Option<KeptTopic> {
        let mut configs = BTreeMap::new();
        let values = values.iter().filter(|(name, _)| !name.starts_with(START_OF));
        configs.extend(values.map(|(name, value)| (name.to_string(), value.to_string())));
        Some(KeptTopic {
            id: id.to_owned(),
            name: configs.remove(NAME)?,
            deleted_ms: configs.remove(DELETED_MS)?.parse().ok()?,
            partitions: configs.remove(PARTITIONS)?.parse().ok()?,
            replicas: configs.remove(REPLICAS)?.parse().ok()?,
            configs,
        })
    }
}

pub fn is_kept(image: &Image, id: Uuid) -> bool {
    image.configs.values(&KeptTopic::resource(id)).is_some()
}

/// Only the mirror of a pair ends a grace period.
pub fn will_expire(image: &Image, id: Uuid) -> bool {
    is_kept(image, id) && image.configs.pair().is_some()
}

/// The offset below which the records of a kept topic were already deleted. It is 0 for all other topics.
pub fn start_offset(image: &Image, id: Uuid, partition: i32) -> i64 {
    let start = image.configs.value(&KeptTopic::resource(id), &format!("{START_OF}{partition}"));
    start.and_then(|start| start.parse().ok()).unwrap_or(0)
}

/// Whether the topic was kept, and its grace period has ended. Its stray logs are then obsolete.
pub fn has_expired(image: &Image, id: Uuid) -> bool {
    let proof = image.configs.value(&ConfigResource::deleted_topics(), &id.to_string());
    proof.is_some_and(|proof| proof.ends_with(WAS_KEPT))
}

/// The proof for a deletion that follows this image.
pub fn proof(image: &Image, id: Uuid) -> Str {
    Str::from(format!("{}{}", image.end_offset, if is_kept(image, id) { WAS_KEPT } else { "" }))
}

pub fn offset_of_proof(proof: &str) -> i64 {
    proof.trim_end_matches(WAS_KEPT).parse().unwrap_or(0)
}

/// How long a standby keeps what its primary has deleted. None outside of a pair.
pub fn grace(image: &Image) -> Option<std::time::Duration> {
    let pair = image.configs.pair()?;
    let text = match image.configs.value(&ConfigResource::mirror(&pair.mirror), GRACE_MS) {
        Some(text) => text.to_string(),
        None => protocol::config::mirror().get(GRACE_MS)?.default_value()?.to_string(),
    };
    text.trim().parse().ok().map(std::time::Duration::from_millis)
}
