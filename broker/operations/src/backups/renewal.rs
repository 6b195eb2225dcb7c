//! Keeps the objects that never change from expiring. A lifecycle rule that is later than any retention looks harmless,
//! but it deletes the mark of the store and the backup of an unchanged cluster.

use bucket::{Condition, StoreError};
use metadata::Image;
use tiered::RemoteError;

use super::{BackupContext, Term};
use crate::tiering::store_id;

/// The topics whose directories are searched for a manifest.
const TOPICS_MAX: usize = 16;

/// Writes the objects again with the same content.
pub(super) async fn renew(context: &BackupContext<'_>, term: Term) -> Result<(), RemoteError> {
    let (bucket, keys) = (context.bucket, context.keys(term.lineage));
    let history = keys.cluster_history();
    let newest = history.times(bucket).await?.last().map(|ms| history.key(*ms));
    for key in [context.layout.mark(), keys.cluster()].into_iter().chain(newest) {
        let Some(object) = bucket.get(&key).await? else { continue };
        // An incomplete response must not replace the object.
        if tiered::has_valid_checksum(&object.bytes) {
            match bucket.put(&key, object.bytes, Condition::Unchanged(object.version)).await {
                Ok(_) | Err(StoreError::Changed(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(())
}

/// Writes a missing or damaged mark again, if a manifest of this cluster shows that the store is the right one.
/// Returns whether it did.
pub(super) async fn restore_mark(
    context: &BackupContext<'_>,
    image: &Image,
    term: Term,
) -> Result<bool, RemoteError> {
    let (bucket, layout) = (context.bucket, context.layout);
    let Some(id) = store_id(image) else { return Ok(false) };
    let topics = bucket.list_dirs(&layout.topics_dir()).await?;
    let live =
        topics.iter().filter_map(|dir| dir.parse().ok()).filter(|id| image.topics.by_id(*id).is_some());
    let mut dirs = vec![context.keys(term.lineage).dir];
    dirs.extend(live.take(TOPICS_MAX).map(|id| layout.topic_dir(id)));
    for dir in dirs {
        if bucket.list(&dir).await?.iter().any(|object| object.key.ends_with("/manifest")) {
            let is_written = context.store.restore_mark(id).await?;
            if is_written {
                logging::warn!(
                    key = layout.mark(),
                    "the mark of this cluster's store was missing or damaged, and was written again; check that no lifecycle rule expires current objects"
                );
            }
            return Ok(is_written);
        }
    }
    Ok(false)
}
