//! Where each copy ended at the last fail-over. A rejoin needs that when retention has deleted the records around this
//! point, and their leader epochs with them.

use std::collections::BTreeMap;

use protocol::Str;
use protocol::ids::PartitionId;
use serde::{Deserialize, Serialize};

use super::objects::from_json;
use crate::{ConfigResource, Image, ResourceType};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakenOver {
    /// No record from this offset on was copied.
    pub end: i64,
    /// The leader epoch of the record before `end`. None if the copy had no records.
    pub last_epoch: Option<i32>,
    /// The transactions that the fail-over has aborted: the first offset by producer id.
    pub aborted: BTreeMap<i64, i64>,
}

/// It has a config for each partition, and is emptied whenever the promotion changes.
pub fn resource() -> ConfigResource {
    ConfigResource { kind: ResourceType::PAIR, name: Str::from_static("taken-over") }
}

pub fn key(id: PartitionId) -> String {
    format!("{}-{}", id.topic_id, id.partition)
}

pub fn find(image: &Image, key: &str) -> Option<TakenOver> {
    from_json(image.configs.value(&resource(), key)?)
}
