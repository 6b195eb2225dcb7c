//! Looks up the offsets of partitions by time.

use std::collections::BTreeMap;

use wire::client::NamedPartition;

use crate::AdminError;
use crate::client::Client;

/// Selects the log start offset.
pub const EARLIEST: i64 = -2;
/// Selects the offset after the last readable record.
pub const LATEST: i64 = -1;
/// Selects the first offset on the broker's disk. Earlier records are in tiered storage.
pub const EARLIEST_LOCAL: i64 = -4;
/// Selects the last offset in tiered storage, or -1 if there is none.
pub const LATEST_TIERED: i64 = -5;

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
