//! Checks before a cut-over that each copy ends with records that its source has at the same offsets.

use futures_util::future::try_join;
use futures_util::{StreamExt, TryStreamExt, stream};
use protocol::ErrorCode;
use wire::client::NamedPartition;

use super::offsets;
use super::transactions::some_of;
use crate::AdminError;
use crate::client::Client;

pub(super) const REMEDY: &str =
    "delete those copies so that the mirror copies them again, or keep them with --accept-differences";
const PARTITIONS_AT_ONCE: usize = 32;

/// The messages about partitions that differ. None if the user may not read the topics.
pub(super) async fn differences(
    client: &Client,
    source: &Client,
    partitions: &[NamedPartition],
) -> Result<Option<Vec<String>>, AdminError> {
    // The copy comes first, so that it is ahead only if the source has lost records.
    let (here, there) = (offsets(client, partitions).await?, offsets(source, partitions).await?);
    let comparisons: Vec<_> =
        here.iter().map(|(key, end)| difference(client, source, key, (*end, there[key]))).collect();
    let found: Vec<_> = match stream::iter(comparisons).buffered(PARTITIONS_AT_ONCE).try_collect().await {
        Ok(found) => found,
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => return Ok(None),
        Err(error) => return Err(error),
    };
    let places: Vec<String> = found.into_iter().flatten().collect();
    let message =
        |places| format!("the source has lost or replaced records that were copied: {}", some_of(places));
    Ok(Some(Vec::from_iter((!places.is_empty()).then(|| message(places)))))
}

/// The partition and an offset at which it differs.
async fn difference(
    client: &Client,
    source: &Client,
    (topic, index): &NamedPartition,
    (end, source_end): (i64, i64),
) -> Result<Option<String>, AdminError> {
    let place = |offset: i64| format!("{topic}-{index} at offset {offset}");
    if end > source_end {
        return Ok(Some(place(source_end)));
    } else if end == 0 {
        return Ok(None);
    }
    let last_batches = try_join(
        client.cluster.batch_at(topic, *index, end - 1),
        source.cluster.batch_at(topic, *index, end - 1),
    );
    let (here, there) = Box::pin(last_batches).await?;
    let at = here.zip(there).and_then(|(here, there)| there.first_different_record(&here));
    Ok(at.map(|at| place(at.0)))
}
