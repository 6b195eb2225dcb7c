//! Checks that a copy ends with records that its source has at the same offsets.

use futures_util::future::try_join;
use futures_util::{StreamExt, TryStreamExt, stream};
use protocol::Str;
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
            false => replaced_before(&source.cluster, &client.cluster, key, end).await?,
        };
        Ok::<_, AdminError>(at.map(|at| (key.0.clone(), format!("{}-{} at offset {at}", key.0, key.1))))
    };
    let comparisons: Vec<_> = here.iter().map(|(key, end)| compare(key, *end)).collect();
    let found: Vec<_> = stream::iter(comparisons).buffered(PARTITIONS_AT_ONCE).try_collect().await?;
    let (topics, places): (Vec<Str>, Vec<String>) = found.into_iter().flatten().unzip();
    let why = format!("the source has lost or replaced records that were copied: {}", some_of(places));
    Ok(topics.into_iter().next().map(|topic| (topic, why)))
}

/// Compares the last batch before `end`. Returns an offset at which the source has another record than the copy.
pub async fn replaced_before(
    source: &Cluster,
    copy: &Cluster,
    (topic, index): &NamedPartition,
    end: i64,
) -> Result<Option<i64>, ClusterError> {
    if end <= 0 {
        return Ok(None);
    }
    let last_batches =
        try_join(copy.batch_at(topic, *index, end - 1), source.batch_at(topic, *index, end - 1));
    let (here, there) = Box::pin(last_batches).await?;
    Ok(here.zip(there).and_then(|(here, there)| there.first_different_record(&here)).map(|at| at.0))
}
