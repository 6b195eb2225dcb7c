//! A table without a catalog. A commit creates the next `vN.metadata.json`, and then raises `version-hint.text`.
//!
//! **Invariant:** the hint never decreases, and a version is deleted only after the hint is `KEPT` higher. A slow writer
//! can create a deleted version again, so a version counts only if a later read of the hint is less than `KEPT` higher.

use std::collections::BTreeMap;

use bucket::{Bucket, Condition, StoreError};
use serde_json::{Value as Json, json};

use crate::Error;
use crate::metadata::Metadata;
use crate::storage::{Storage, url};

const HINT: &str = "metadata/version-hint.text";
const KEPT: u64 = 20;
const ATTEMPTS_MAX: usize = 20;

fn key(version: u64) -> String {
    format!("metadata/v{version}.metadata.json")
}

/// The hint, which is 0 if it is missing, and the condition for replacing it.
async fn hint(bucket: &Bucket) -> Result<(u64, Condition), Error> {
    let Some(object) = bucket.get(HINT).await? else { return Ok((0, Condition::Absent)) };
    let number = str::from_utf8(&object.bytes).ok().and_then(|text| text.trim().parse::<u32>().ok());
    let number = number.ok_or_else(|| Error::Refused(format!("the table's {HINT} is not a number")))?;
    Ok((number.into(), Condition::Unchanged(object.version)))
}

/// Raises the hint to a version that exists, and returns whether that version counts.
async fn publish(bucket: &Bucket, version: u64) -> Result<bool, Error> {
    for _ in 0..ATTEMPTS_MAX {
        let (current, condition) = hint(bucket).await?;
        if current >= version {
            return Ok(current - version < KEPT);
        }
        // A truncated read would look like a much lower hint.
        if current + 1 < version && hint(bucket).await?.0 != current {
            continue;
        }
        match bucket.put(HINT, version.to_string().into(), condition).await {
            Err(StoreError::Changed(_)) => {}
            result => return Ok(result.map(|_| true)?),
        }
    }
    Err(Error::Unavailable(format!("other writers keep changing the table's {HINT}")))
}

pub(super) async fn load(location: &str, storage: &mut Storage) -> Result<Option<Metadata>, Error> {
    storage.set_table(location, BTreeMap::new())?;
    let bucket = storage.bucket()?;
    for _ in 0..ATTEMPTS_MAX {
        let (hinted, _) = hint(&bucket).await?;
        let (mut version, mut newest) = (hinted, None);
        while let Some(object) = bucket.get(&key(version + 1)).await? {
            (version, newest) = (version + 1, Some(object));
        }
        if newest.is_none() && version > 0 {
            newest = bucket.get(&key(version)).await?;
        }
        // This also completes the commit of a writer that stopped before it raised the hint.
        if !publish(&bucket, version).await? {
            continue;
        }
        let Some(object) = newest else {
            let missing = Error::Refused(format!("the table's file {} does not exist", key(version)));
            return if version == 0 { Ok(None) } else { Err(missing) };
        };
        let mut metadata = Metadata::parse(&object.bytes)?;
        if url(&metadata.location) != url(location) {
            return Err(Error::Refused(
                "the table's metadata names another location: a table cannot be moved or copied".to_owned(),
            ));
        }
        metadata.version = version;
        return Ok(Some(metadata));
    }
    Err(Error::Unavailable("the table changes faster than it can be read".to_owned()))
}

pub(super) async fn create(location: &str, storage: &Storage, request: &Json) -> Result<(), Error> {
    let bucket = storage.bucket()?;
    let is_foreign = |name: &str| name.contains(".metadata.json") && name != key(1);
    if bucket.list("metadata").await?.iter().any(|it| is_foreign(&it.key)) && hint(&bucket).await?.0 == 0 {
        return Err(Error::Refused(format!(
            "the location has a table without {HINT}: deliver to its catalog instead"
        )));
    }
    let metadata = Metadata::create(request, location, storage.random(), storage.now_ms())?;
    write(&bucket, &metadata, 1).await.map(drop)
}

pub(super) async fn commit(storage: &Storage, base: &Metadata, updates: &[Json]) -> Result<bool, Error> {
    let mut next = base.clone();
    next.apply(updates, storage.now_ms())?;
    let previous = format!("{}/{}", base.location, key(base.version));
    next.metadata_log.push(json!({"metadata-file": previous, "timestamp-ms": base.last_updated_ms}));
    next.metadata_log.drain(..next.metadata_log.len().saturating_sub(KEPT as usize - 1));
    write(&storage.bucket()?, &next, base.version + 1).await
}

async fn write(bucket: &Bucket, metadata: &Metadata, version: u64) -> Result<bool, Error> {
    let bytes = serde_json::to_vec(metadata).expect("all keys are strings");
    match bucket.put(&key(version), bytes.into(), Condition::Absent).await {
        Err(StoreError::Changed(_)) => return Ok(false),
        result => result?,
    };
    if !publish(bucket, version).await? {
        bucket.delete(&[key(version)]).await?;
        return Ok(false);
    }
    if version.is_multiple_of(10) && version > KEPT {
        // The range overlaps earlier ones, whose deletion may have failed.
        let old: Vec<_> = (version.saturating_sub(KEPT + 40).max(1)..=version - KEPT).map(key).collect();
        if let Err(error) = bucket.delete(&old).await {
            tracing::warn!(%error, "cannot delete old metadata files of an Iceberg table");
        }
    }
    Ok(true)
}
