//! Ties a cluster to its store. The store has a mark, and the metadata has the id of that mark.
//!
//! A leader records the id before it writes a first manifest, or when it finds a manifest of an earlier release.
//!
//! **Invariant:** once the id is recorded, a missing manifest counts only in a store that has the mark.

use std::sync::Arc;
use std::time::Duration;

use host::Instant;
use metadata::{ConfigResource, Image, ResourceType};
use replica::replication::local_logs::LocalLogs;
use tiered::RemoteError;
use tokio::sync::Mutex;

use super::round::Round;

const STORE_ID: &str = "weir.remote.storage.id";
/// With this value, an operator accepts the store that the brokers use now.
const ADOPT: &str = "adopt";
/// The rounds of all partitions share the outcome of one attempt for this time.
const OUTCOME_TIME: Duration = Duration::from_secs(1);

/// The last attempt of this broker to record the id.
#[derive(Default)]
pub(super) struct Marking(Mutex<Option<(Instant, Result<(), RemoteError>)>>);

/// The value of `weir.remote.storage.id`.
pub(crate) fn store_id(image: &Image) -> Option<&str> {
    image.configs.value(&ConfigResource::cluster_default(), STORE_ID).map(|id| id.trim())
}

fn recorded_id<'a>(logs: &LocalLogs, image: &'a Image) -> Option<&'a str> {
    store_id(image).filter(|id| !id.is_empty() && *id != ADOPT && !logs.config.broken.ignores_store_mark)
}

/// Fails if the metadata names a mark that the store lacks. Returns whether it names one.
pub(crate) async fn check_store(logs: &LocalLogs, image: &Image) -> Result<bool, RemoteError> {
    match (recorded_id(logs, image), &logs.replicas.remote) {
        (Some(id), Some(store)) => store.check_mark(id).await.map(|()| true),
        _ => Ok(false),
    }
}

/// Like `check_store`, but without a request if the last one found the mark.
pub(super) async fn check_store_once(round: &Round<'_>) -> Result<(), RemoteError> {
    match recorded_id(round.logs, &round.image) {
        Some(id) if !round.store.has_seen_mark(id) => round.store.check_mark(id).await,
        _ => Ok(()),
    }
}

/// Whether the cluster should have a recorded id, and has none.
pub(super) fn is_unrecorded(round: &Round<'_>) -> bool {
    round.image.features.has_weir_formats_2()
        && !round.logs.config.broken.ignores_store_mark
        && recorded_id(round.logs, &round.image).is_none()
}

/// Whether an operator has accepted the store, even if it is empty.
pub(super) fn is_accepted(round: &Round<'_>) -> bool {
    store_id(&round.image) == Some(ADOPT)
}

/// Whether another round is recording the id.
pub(super) fn is_being_recorded(round: &Round<'_>) -> bool {
    round.marking.0.try_lock().is_err()
}

/// Marks the store unless it has a mark, and records the id of that mark.
pub(super) async fn record(round: &Round<'_>) -> Result<(), RemoteError> {
    // Cancellation is safe: both steps can be repeated.
    let mut last = round.marking.0.lock().await;
    let clock = round.logs.host.clock();
    if let Some((_, outcome)) = last.as_ref().filter(|(at, _)| clock.now() - *at < OUTCOME_TIME) {
        return outcome.clone();
    }
    let attempt = async {
        let (id, link) = (round.store.mark(is_accepted(round)).await?, Arc::clone(round.link));
        // The request has its own task for the same reason as that for a leader epoch.
        let request = round.logs.host.spawn("record store id", async move {
            link.set_config(ResourceType::BROKER, "", STORE_ID, &id).await
        });
        let outcome =
            request.await.map_err(|_| RemoteError::Unrecorded("the broker is stopping".to_owned()))?;
        outcome.map_err(|why| RemoteError::Unrecorded(why.to_string()))
    };
    let outcome = attempt.await;
    *last = Some((clock.now(), outcome.clone()));
    outcome
}
