//! Checks that a copy ends with records that its source has at the same offsets.

use futures_util::future::try_join;
use futures_util::{StreamExt, TryStreamExt, stream};
use protocol::Str;
use protocol::batch::Batch;
use wire::client::{Cluster, ClusterError, NamedPartition};

use super::offsets;
use super::transactions::some_of;
use crate::AdminError;
use crate::client::Client;

const PARTITIONS_AT_ONCE: usize = 32;

/// The first topic that differs, and a message about all partitions that do.
pub(super) async fn differences(
    client: &Client,
    source: &Client,
    partitions: &[NamedPartition],
) -> Result<Option<(Str, String)>, AdminError> {
    // The copy comes first, so that it is ahead only if the source has lost records.
    let (here, there) = (offsets(client, partitions).await?, offsets(source, partitions).await?);
    let compare = async |key: &NamedPartition, end: i64| {
        let at = match end > there[key] {
            true => Some(there[key]),
            false => last_batches(&source.cluster, &client.cluster, key, end)
                .await?
                .and_then(|(there, here)| Some(there.first_different_record(&here)?.0)),
        };
        Ok::<_, AdminError>(at.map(|at| (key.0.clone(), format!("{}-{} at offset {at}", key.0, key.1))))
    };
    let comparisons: Vec<_> = here.iter().map(|(key, end)| compare(key, *end)).collect();
    let found: Vec<_> = stream::iter(comparisons).buffered(PARTITIONS_AT_ONCE).try_collect().await?;
    let (topics, places): (Vec<Str>, Vec<String>) = found.into_iter().flatten().unzip();
    let why = format!("the source has lost or replaced records that were copied: {}", some_of(places));
    Ok(topics.into_iter().next().map(|topic| (topic, why)))
}

/// The batches of the source and of the copy that contain the offset before `end`, or that follow it after a compaction.
/// None if either has no such batch.
pub async fn last_batches(
    source: &Cluster,
    copy: &Cluster,
    (topic, index): &NamedPartition,
    end: i64,
) -> Result<Option<(Batch, Batch)>, ClusterError> {
    if end <= 0 {
        return Ok(None);
    }
    let both = try_join(source.batch_at(topic, *index, end - 1), copy.batch_at(topic, *index, end - 1));
    let (there, here) = Box::pin(both).await?;
    Ok(there.zip(here))
}
