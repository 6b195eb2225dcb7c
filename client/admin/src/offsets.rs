//! Looks up the offsets of partitions by time.

use std::collections::BTreeMap;

use wire::client::NamedPartition;
pub use wire::client::{EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED, MAX_TIMESTAMP};

use crate::AdminError;
use crate::client::Client;

pub type Offsets = BTreeMap<NamedPartition, i64>;

/// The first offsets at or after a time, or -1 where all records are older. Fails if any partition fails.
pub async fn at(
    client: &Client,
    partitions: &[NamedPartition],
    timestamp: i64,
) -> Result<Offsets, AdminError> {
    let found = client.cluster.offsets_for(partitions.to_vec(), timestamp).await;
    found.into_iter().map(|(key, offset)| Ok((key, offset?))).collect()
}
