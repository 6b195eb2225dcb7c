//! Makes a new snapshot from added and removed files, and commits it with the schema and the offsets.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

use crate::Error;
use crate::change_log::LogUpdate;
use crate::guesses::Guesses;
use crate::manifest::{Content, DataFile, Entry, Manifest, NewSnapshot, Status};
use crate::metadata::{MAIN, Metadata, TWINS};
use crate::offsets::{Offsets, checksum};
use crate::schema::Schema;
use crate::table::Table;

/// The entry of a summary that has `Commit::name`. It also marks the snapshots of this crate.
pub(crate) const NAME: &str = "weir.commit";
/// The entry of a summary that counts the manifests.
pub(crate) const MANIFESTS: &str = "weir.manifests";
/// The name of the commits that change no row.
pub(crate) const COMPACTION: &str = "compaction";
/// This many small manifests of one kind become one.
const MERGED_MANIFESTS: usize = 16;
/// It limits the memory for merging. Larger manifests stay as they are.
const SMALL_MANIFEST_FILES: i64 = 500;
const MANIFEST_FILES_MAX: usize = 2000;

/// One atomic change of a table.
pub struct Commit<'a> {
    pub name: &'a str,
    /// `Table::note` returns it for as long as the snapshot exists.
    pub note: Option<&'a str>,
    /// It becomes the table's schema.
    pub schema: &'a Schema,
    pub added: Vec<&'a DataFile>,
    /// The paths of files that `live_files` has returned for the base.
    pub removed: BTreeSet<String>,
    pub offsets: Option<Offsets>,
    pub log: Option<LogUpdate<'a>>,
    pub guesses: Guesses,
    pub merges_manifests: bool,
}

impl<'a> Commit<'a> {
    pub fn new(name: &'a str, schema: &'a Schema) -> Commit<'a> {
        Commit {
            name,
            note: None,
            schema,
            added: Vec::new(),
            removed: BTreeSet::new(),
            offsets: None,
            log: None,
            guesses: Guesses::default(),
            merges_manifests: true,
        }
    }
}

/// The manifests whose entries may share one: whether they hold deletes, and their spec.
type Kind = (bool, i32);

pub(crate) fn set_property(name: &str, value: &str) -> Json {
    json!({"action": "set-properties", "updates": {name: value}})
}

fn unwritable(why: &str) -> Error {
    Error::Refused(format!("cannot write a manifest of the table: {why}"))
}

impl Table {
    /// Succeeds only if the current snapshot and schema are still those of `base`. After false or an error, only the
    /// table shows whether the commit took effect.
    pub async fn commit(&mut self, base: &Metadata, commit: Commit<'_>) -> Result<bool, Error> {
        let mut updates = Vec::from_iter(commit.guesses.update(base));
        let mut schema = commit.schema.to_json(base.current_schema_id);
        let stored = base.schema()?;
        if commit.schema.twins != stored.twins {
            updates.push(set_property(TWINS, &json!(commit.schema.twins).to_string()));
        }
        if commit.schema.columns != stored.columns {
            let highest = base.schemas.iter().map(|it| it.id).max();
            schema["schema-id"] = highest.unwrap_or(0).saturating_add(1).into();
            updates.push(
                json!({"action": "add-schema", "schema": schema, "last-column-id": commit.schema.last_id}),
            );
            updates.push(json!({"action": "set-current-schema", "schema-id": -1}));
        }
        let new = NewSnapshot {
            id: (self.storage.random() as i64 & i64::MAX).max(1),
            parent_id: base.current().map(|it| it.snapshot_id),
            sequence_number: base.last_sequence_number + 1,
            schema,
            marker: self.storage.random(),
        };
        let manifests = self.write_manifests(base, &new, &commit).await?;
        let list = self.storage.new_location(base, "metadata", "list.avro");
        self.storage.write(&list, new.list(&manifests, commit.note).map_err(unwritable)?).await?;
        let mut summary = self.summary(base, &commit, &manifests).await?;
        let merged_log_files = match &commit.log {
            Some(log) => self.write_log(base, log, &mut updates).await?,
            None => Vec::new(),
        };
        if let Some(Offsets { property, next }) = &commit.offsets {
            let text = json!(next).to_string();
            updates.push(set_property(property, &text));
            summary.insert(property.clone(), checksum(&text));
        }
        let mut snapshot = json!({
            "snapshot-id": new.id, "sequence-number": new.sequence_number, "manifest-list": list, "summary": summary,
            "timestamp-ms": self.storage.now_ms().max(base.last_updated_ms), "schema-id": new.schema["schema-id"],
        });
        if let Some(parent) = new.parent_id {
            snapshot["parent-snapshot-id"] = parent.into();
        }
        updates.push(json!({"action": "add-snapshot", "snapshot": snapshot}));
        // The branch keeps its retention settings.
        let mut branch = base.refs.get(MAIN).and_then(Json::as_object).cloned().unwrap_or_default();
        let own = [
            ("action", json!("set-snapshot-ref")),
            ("ref-name", json!(MAIN)),
            ("type", json!("branch")),
            ("snapshot-id", json!(new.id)),
        ];
        branch.extend(own.map(|(name, value)| (name.to_owned(), value)));
        updates.push(branch.into());
        let is_committed = self.commit_updates(base, &updates).await?;
        if is_committed {
            self.last_commit = Some(format!("snapshot {} of {}", new.id, base.location));
        }
        if is_committed && !base.is_managed() {
            // After a failure, they are orphans.
            let _ = self.storage.bucket()?.delete(&merged_log_files).await;
        }
        Ok(is_committed)
    }

    async fn write_manifests(
        &self,
        base: &Metadata,
        new: &NewSnapshot,
        commit: &Commit<'_>,
    ) -> Result<Vec<Manifest>, Error> {
        let removed = &commit.removed;
        let mut kinds: BTreeMap<Kind, (Vec<Entry>, Vec<Manifest>)> = BTreeMap::new();
        for &file in &commit.added {
            kinds.entry((file.content != Content::Data, file.partition.spec_id)).or_default().0.push(Entry {
                status: Status::Added,
                snapshot_id: new.id,
                file_sequence_number: Some(new.sequence_number),
                file: DataFile { sequence_number: new.sequence_number, ..file.clone() },
            });
        }
        for manifest in
            self.manifests_of(base.current()).await?.into_iter().filter(|it| it.live_files() != Some(0))
        {
            kinds.entry((manifest.has_deletes, manifest.spec_id)).or_default().1.push(manifest);
        }
        let is_small = |it: &Manifest| it.live_files().is_some_and(|count| count < SMALL_MANIFEST_FILES);
        let has_removed = |it: &Manifest| {
            !removed.is_empty()
                && self
                    .manifests
                    .get(&it.path)
                    .is_none_or(|all| all.iter().any(|it| removed.contains(&it.path)))
        };
        let mut manifests = Vec::new();
        for ((_, spec_id), (mut entries, old)) in kinds {
            // An old spec may refer to a dropped column. That matters only if its manifests must change.
            let spec = base.spec(spec_id, commit.schema);
            let merges = commit.merges_manifests
                && spec.is_ok()
                && old.iter().filter(|it| is_small(it)).count() >= MERGED_MANIFESTS;
            let (mut rewritten, kept): (Vec<_>, Vec<_>) =
                old.into_iter().partition(|it| merges && is_small(it) || has_removed(it));
            while !entries.is_empty() || !rewritten.is_empty() {
                while entries.len() < MANIFEST_FILES_MAX
                    && let Some(manifest) = rewritten.pop()
                {
                    for mut entry in self.entries(&manifest, true).await? {
                        if removed.contains(&entry.file.path) {
                            (entry.status, entry.snapshot_id) = (Status::Deleted, new.id);
                        }
                        entries.push(entry);
                    }
                }
                let rest = entries.split_off(entries.len().min(MANIFEST_FILES_MAX));
                let (path, spec) = (
                    self.storage.new_location(base, "metadata", "avro"),
                    spec.as_ref().map_err(Error::clone)?,
                );
                let (manifest, bytes) = new.manifest(path, spec, &entries).map_err(unwritable)?;
                self.storage.write(&manifest.path, bytes).await?;
                manifests.push(manifest);
                entries = rest;
            }
            manifests.extend(kept);
        }
        Ok(manifests)
    }
}
