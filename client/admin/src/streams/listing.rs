//! Lists and describes Kinesis streams through the Kafka protocol.

use serde::{Deserialize, Serialize};

use super::{ShardMap, values_of};
use crate::service::{self, ListStreams, Shards};
use crate::{AdminError, Client, ErrorKind};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamSummary {
    pub name: String,
    /// `PROVISIONED` or `ON_DEMAND`.
    pub mode: String,
    pub is_resharding: bool,
    pub open_shards: usize,
    /// None if records do not expire by time.
    pub retention_ms: Option<i64>,
    /// None for a topic that was created through the Kafka protocol.
    pub created_ms: Option<i64>,
    pub consumers: Vec<FanOutConsumer>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FanOutConsumer {
    pub name: String,
    pub created_ms: i64,
}

/// The topics that the Kinesis API has created or changed, by name.
pub async fn list(client: &Client) -> Result<Vec<StreamSummary>, AdminError> {
    service::send(client, &ListStreams { name: None }).await
}

/// Describes any topic that the Kinesis API serves.
pub async fn describe(client: &Client, name: &str) -> Result<(StreamSummary, ShardMap), AdminError> {
    let summary = service::send(client, &ListStreams { name: Some(name.to_owned()) }).await?.pop();
    let missing = || AdminError::new(ErrorKind::NotFound, format!("the stream {name} does not exist"));
    let summary = summary.ok_or_else(missing)?;
    let stored = service::send(client, &Shards { topic: name.to_owned(), known_version: 0 }).await?;
    Ok((summary, ShardMap::read(name, stored.partitions, stored.version, &values_of(&stored.fields))?))
}
