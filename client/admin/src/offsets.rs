//! Looks up the offsets of partitions by time.

use std::collections::BTreeMap;

use protocol::messages::metadata_response::MetadataResponseTopic;
use wire::client::NamedPartition;
pub use wire::client::{EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED, MAX_TIMESTAMP};

use crate::AdminError;
use crate::client::Client;

pub type Offsets = BTreeMap<NamedPartition, i64>;

pub fn partitions_of(topics: &[MetadataResponseTopic]) -> Vec<NamedPartition> {
    let mut all = Vec::new();
    for topic in topics {
        let name = topic.name.clone().unwrap_or_default();
        all.extend(topic.partitions.iter().map(|it| (name.clone(), it.partition_index)));
    }
    all
}

/// The first offsets at or after a time, or -1 where all records are older. Fails if any partition fails.
pub async fn at(
    client: &Client,
    partitions: &[NamedPartition],
    timestamp: i64,
) -> Result<Offsets, AdminError> {
    let found = client.cluster.offsets_for(partitions.to_vec(), timestamp).await;
    found.into_iter().map(|(key, offset)| Ok((key, offset?))).collect()
}
