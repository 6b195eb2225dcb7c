//! Reads the manifest of a source, or rebuilds it in memory from the objects of its directory.

use std::collections::{BTreeMap, BTreeSet};

use bucket::Bucket;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::stored::{READS_MAX, intact_index, sizes};
use crate::document::Document;
use crate::error::{RemoteError, repeated};
use crate::layout::{PartitionKeys, base_offset_of, leader_epoch_of};
use crate::manifest::{LocalView, Manifest, RemoteSegment};
use crate::reindex::{Neighbours, reindex};

type Sizes = BTreeMap<String, u64>;

#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) manifest: Manifest,
    /// The stored manifest is damaged, or missing although the directory has segments.
    pub(super) is_rebuilt: bool,
}

/// A manifest that ends before `expected_end` may be an earlier version. It gets the complete segments that follow it.
pub(super) async fn read(
    bucket: &Bucket,
    keys: &PartitionKeys,
    expected_end: i64,
) -> Result<Listing, RemoteError> {
    let key = keys.manifest();
    let mut stored = repeated(|| Manifest::read(bucket, &key)).await;
    let objects = match &stored {
        Ok(Some((manifest, _))) if manifest.end() >= expected_end => Sizes::new(),
        Ok(_) | Err(RemoteError::Damaged { .. }) => sizes(bucket, keys).await?,
        Err(error) => return Err(error.clone()),
    };
    if matches!(stored, Ok(None)) && objects.contains_key(&key) {
        // A running source has just written its first one.
        stored = repeated(|| Manifest::read(bucket, &key)).await;
    }
    match stored {
        Ok(Some((mut manifest, _))) => {
            while manifest.end() < expected_end
                && let Some(next) = successor(bucket, keys, &manifest, &objects).await?
            {
                let epochs = next.epochs.clone();
                manifest.append(next, &epochs);
            }
            Ok(Listing { manifest, is_rebuilt: false })
        }
        Ok(None) | Err(RemoteError::Damaged { .. }) => {
            let manifest = rebuild(bucket, keys, &objects).await?;
            Ok(Listing { is_rebuilt: stored.is_err() || !manifest.segments.is_empty(), manifest })
        }
        Err(error) => Err(error),
    }
}

/// The unlisted segment at the end of a manifest, unless a former leader has uploaded it.
async fn successor(
    bucket: &Bucket,
    keys: &PartitionKeys,
    manifest: &Manifest,
    objects: &Sizes,
) -> Result<Option<RemoteSegment>, RemoteError> {
    let prefix = format!("{}/{:020}-", keys.dir, manifest.end());
    let following = objects.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
    let names: BTreeSet<&str> = following.filter_map(|(key, _)| keys.segment_of(key)).collect();
    for name in names {
        let is_kept = manifest.abandoned.iter().chain(&manifest.expired).any(|(kept, _)| kept.name == name);
        if !is_kept
            && leader_epoch_of(name) >= Some(manifest.leader_epoch)
            && objects.contains_key(&keys.records(name))
            && let Some(entry) = intact_index(bucket, keys, name).await?.and_then(|index| index.segment)
            && entry.base_offset == manifest.end()
            && entry.end_offset > entry.base_offset
        {
            return Ok(Some(entry));
        }
    }
    Ok(None)
}

async fn rebuild(bucket: &Bucket, keys: &PartitionKeys, objects: &Sizes) -> Result<Manifest, RemoteError> {
    let names: BTreeSet<&str> = objects.keys().filter_map(|key| keys.segment_of(key)).collect();
    let reads: Vec<_> = names.iter().map(|name| intact_index(bucket, keys, name)).collect();
    let entries = stream::iter(reads).buffered(READS_MAX).map_ok(|index| index?.entry(0));
    let entries: Vec<Option<RemoteSegment>> = entries.try_collect().await?;
    let (mut found, mut incomplete) = (Vec::new(), Vec::new());
    for (name, entry) in names.into_iter().zip(entries) {
        match (entry, objects.get(&keys.records(name))) {
            (Some(entry), Some(_)) => found.push(entry),
            (entry, size_bytes) => incomplete.push((name, entry, size_bytes)),
        }
    }
    for (name, entry, size_bytes) in incomplete {
        let Some(base_offset) = base_offset_of(name) else { continue };
        // A failed upload leaves such objects too.
        if found.iter().any(|other| (other.base_offset..other.end_offset).contains(&base_offset)) {
            continue;
        }
        // An entry without its records is reported as a gap.
        found.extend(entry);
        if let Some(&size_bytes) = size_bytes {
            let name = name.to_owned();
            let open =
                RemoteSegment { name, base_offset, end_offset: i64::MAX, size_bytes, ..Default::default() };
            let youngest_ms = found.iter().map(|other| other.youngest_ms).max().unwrap_or(0);
            let neighbours = Neighbours { before: None, after: Some(Vec::new()) };
            let Some(mut rebuilt) = reindex(bucket, (keys, &open), size_bytes, &neighbours).await? else {
                continue;
            };
            rebuilt.index.segment = None;
            found.extend(
                rebuilt
                    .index
                    .entry(youngest_ms)
                    .map(|entry| RemoteSegment { epochs: rebuilt.epochs, ..entry }),
            );
        }
    }
    Ok(Manifest::default().rebuilt(&found, &[], &LocalView::default(), 0))
}
