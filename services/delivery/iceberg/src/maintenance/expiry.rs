//! Expires snapshots, and deletes the files that no snapshot needs. It deletes nothing outside of the table's location.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::Maintenance;
use crate::Error;
use crate::commit::NAME;
use crate::manifest::Manifest;
use crate::metadata::{CREATED, MAIN, Metadata, Snapshot};
use crate::storage::own_prefix;
use crate::table::Table;

const SNAPSHOT_AGE_MS: i64 = 24 * 3_600_000;
const SNAPSHOTS: usize = 500;
/// For the schemas of the snapshots that are kept by default. Catalogs limit the size of the metadata.
const SCHEMA_BYTES_MAX: usize = 2 << 20;
const ROUND_SNAPSHOTS_MAX: usize = 1000;
const ORPHAN_AGE_MS: i64 = 12 * Table::UNCOMMITTED_AGE_MS_MAX;
const ORPHAN_INTERVAL_MS: i64 = 24 * 3_600_000;

/// With `gc.enabled=false`, the table shares its files with another one.
fn owns_files(metadata: &Metadata) -> bool {
    metadata.properties.get("gc.enabled").is_none_or(|it| it.eq_ignore_ascii_case("true"))
}

/// A retention setting of the main branch, or else of the table.
fn retention(metadata: &Metadata, name: &str) -> Option<i64> {
    let of_table = || metadata.properties.get(&format!("history.expire.{name}"))?.trim().parse().ok();
    metadata.refs.get(MAIN).and_then(|it| it[name].as_i64()).or_else(of_table)
}

fn schema_id(snapshot: &Snapshot) -> Option<i32> {
    snapshot.other.get("schema-id")?.as_i64()?.try_into().ok()
}

/// The age and the number of snapshots.
fn default_limits(metadata: &Metadata) -> (i64, usize) {
    if !metadata.is_own() {
        return (i64::MAX, usize::MAX);
    }
    let mut sizes: BTreeMap<_, _> = metadata.schemas.iter().map(|it| (it.id, it.text.get().len())).collect();
    let mut bytes = 0;
    let fitting = metadata.ancestry(metadata.current().map(|it| it.snapshot_id)).into_iter().position(|it| {
        bytes += schema_id(it).and_then(|id| sizes.remove(&id)).unwrap_or(0);
        bytes > SCHEMA_BYTES_MAX
    });
    (SNAPSHOT_AGE_MS, fitting.unwrap_or(SNAPSHOTS).min(SNAPSHOTS))
}

/// The snapshots to expire, oldest first. Empty until a limit is exceeded by a tenth, because each round reads manifests.
fn expired<'a>(metadata: &'a Metadata, settings: &Maintenance, now_ms: i64) -> Vec<&'a Snapshot> {
    let mut kept: BTreeSet<_> = metadata.current().map(|it| it.snapshot_id).into_iter().collect();
    for (name, reference) in &metadata.refs {
        let id = reference["snapshot-id"].as_i64();
        kept.extend(id);
        if name != MAIN && reference["type"] == "branch" {
            kept.extend(metadata.ancestry(id).iter().map(|it| it.snapshot_id));
        }
    }
    let mut all: Vec<_> = metadata.snapshots.iter().filter(|it| !kept.contains(&it.snapshot_id)).collect();
    all.sort_by_key(|it| (it.sequence_number, it.timestamp_ms));
    let older_than =
        |age_ms: i64| all.iter().take_while(|it| now_ms.saturating_sub(it.timestamp_ms) > age_ms).count();
    // The history that the owner of the table asks for stays.
    let kept_min = retention(metadata, "min-snapshots-to-keep").unwrap_or(1).max(1) as usize;
    let removable = retention(metadata, "max-snapshot-age-ms")
        .map_or(all.len(), older_than)
        .min((all.len() + 1).saturating_sub(kept_min));
    let count = |age_ms_max: i64, count_max: usize| {
        older_than(age_ms_max).max((all.len() + 1).saturating_sub(count_max.max(1))).min(removable)
    };
    let defaults = default_limits(metadata);
    let age_ms = settings.snapshot_age_ms_max.unwrap_or(defaults.0);
    let snapshots_max = settings.snapshots_max.unwrap_or(defaults.1);
    let is_due =
        count(age_ms.saturating_add(age_ms / 10), snapshots_max.saturating_add(snapshots_max / 10)) > 0;
    let length = if is_due { count(age_ms, snapshots_max).min(ROUND_SNAPSHOTS_MAX) } else { 0 };
    all.truncate(length);
    all
}

impl Table {
    async fn all_manifests(&self, snapshots: Vec<&Snapshot>) -> Result<BTreeMap<String, Manifest>, Error> {
        let mut manifests = BTreeMap::new();
        for snapshot in snapshots {
            manifests
                .extend(self.manifests_of(Some(snapshot)).await?.into_iter().map(|it| (it.path.clone(), it)));
        }
        Ok(manifests)
    }

    /// The keys of a manifest and of its live files.
    async fn keys_of(&self, manifest: &Manifest) -> Result<Vec<String>, Error> {
        let paths: Vec<_> = match self.manifests.get(&manifest.path) {
            Some(files) => files.iter().map(|it| it.path.clone()).collect(),
            None => self.entries(manifest, false).await?.into_iter().map(|it| it.file.path).collect(),
        };
        Ok(paths.iter().chain([&manifest.path]).filter_map(|path| self.storage.key(path)).collect())
    }

    async fn retain_unused(
        &self,
        keys: &mut BTreeSet<String>,
        used: &BTreeMap<String, Manifest>,
    ) -> Result<(), Error> {
        for manifest in used.values() {
            if keys.is_empty() {
                break;
            }
            for key in self.keys_of(manifest).await? {
                keys.remove(&key);
            }
        }
        Ok(())
    }

    pub(super) async fn expire(&mut self, settings: &Maintenance) -> Result<(), Error> {
        let Some(base) = self.load().await?.filter(owns_files) else { return Ok(()) };
        let mut expired = expired(&base, settings, self.storage.now_ms());
        if expired.is_empty() {
            return Ok(());
        }
        // Some catalogs accept only one id in each update.
        let updates: Vec<_> = expired
            .iter()
            .map(|it| json!({"action": "remove-snapshots", "snapshot-ids": [it.snapshot_id]}))
            .collect();
        self.commit_updates(&base, &updates).await?;
        let is_same = |it: &Metadata| it.table_uuid == base.table_uuid;
        let Some(after) = self.load().await?.filter(is_same) else { return Ok(()) };
        let ids: BTreeSet<_> = after.snapshots.iter().map(|it| it.snapshot_id).collect();
        expired.retain(|it| !ids.contains(&it.snapshot_id));
        if expired.is_empty() {
            return Ok(());
        }
        // A snapshot of this crate has only the files of its parent and new ones, which no earlier snapshot has. If its
        // parent remains and only earlier ones have expired, it need not be read.
        let newest_expired = expired.iter().map(|it| it.sequence_number).max();
        let is_covered = |it: &Snapshot| {
            it.summary.contains_key(NAME)
                && Some(it.sequence_number) > newest_expired
                && it.parent_snapshot_id.is_some_and(|id| ids.contains(&id))
        };
        let used = self.all_manifests(after.snapshots.iter().filter(|it| !is_covered(it)).collect()).await?;
        let mut keys: BTreeSet<_> = BTreeSet::new();
        for (path, manifest) in self.all_manifests(expired.clone()).await? {
            if !used.contains_key(&path) {
                keys.extend(self.keys_of(&manifest).await?);
            }
        }
        self.retain_unused(&mut keys, &used).await?;
        keys.extend(expired.iter().filter_map(|it| self.storage.key(&it.manifest_list)));
        self.storage.bucket()?.delete(&Vec::from_iter(keys)).await?;
        self.remove_unused_schemas(&after).await
    }

    async fn remove_unused_schemas(&mut self, base: &Metadata) -> Result<(), Error> {
        let mut used: BTreeSet<_> = base.snapshots.iter().filter_map(schema_id).collect();
        used.insert(base.current_schema_id);
        // Without the mark, the first schema shows who has created the table.
        used.extend((!base.properties.contains_key(CREATED)).then_some(0));
        let unused: Vec<_> = base.schemas.iter().map(|it| it.id).filter(|id| !used.contains(id)).collect();
        if unused.is_empty() || self.keeps_schemas {
            return Ok(());
        }
        let update = json!({"action": "remove-schemas", "schema-ids": unused});
        if let Err(error) = self.commit_updates(base, &[update]).await {
            // Older catalogs do not know this update.
            tracing::warn!(%error, "cannot remove the old schemas of an Iceberg table");
            self.keeps_schemas = matches!(error, Error::Refused(_));
        }
        Ok(())
    }

    /// Deletes the old files of failed commits. A listing has no times, so it deletes only files whose name has one.
    pub(super) async fn delete_orphans(&mut self) -> Result<(), Error> {
        let now_ms = self.storage.now_ms();
        if self.orphans_deleted_ms.is_some_and(|last_ms| now_ms - last_ms < ORPHAN_INTERVAL_MS) {
            return Ok(());
        }
        let Some(metadata) = self.load().await?.filter(owns_files) else { return Ok(()) };
        let (bucket, mut keys) = (self.storage.bucket()?, BTreeSet::new());
        for directory in ["data", "metadata"] {
            let prefix = format!("{directory}/{}", own_prefix(&metadata));
            let time_ms = |key: &str| key.strip_prefix(&prefix)?.split_once('-')?.0.parse::<i64>().ok();
            let listed = bucket.list(directory).await?.into_iter().map(|it| it.key);
            keys.extend(listed.filter(|key| time_ms(key).is_some_and(|it| it < now_ms - ORPHAN_AGE_MS)));
        }
        for key in metadata.snapshots.iter().filter_map(|it| self.storage.key(&it.manifest_list)) {
            keys.remove(&key);
        }
        for path in crate::change_log::paths(&metadata) {
            keys.remove(&self.storage.key(&path).unwrap_or_default());
        }
        if !keys.is_empty() {
            let used = self.all_manifests(metadata.snapshots.iter().collect()).await?;
            // After a table's location has changed its spelling, a used file could look like an orphan.
            if used.keys().all(|path| self.storage.key(path).is_some()) {
                self.retain_unused(&mut keys, &used).await?;
                bucket.delete(&Vec::from_iter(keys)).await?;
            }
        }
        self.orphans_deleted_ms = Some(now_ms);
        Ok(())
    }
}
