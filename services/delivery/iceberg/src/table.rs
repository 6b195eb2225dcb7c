//! One table: its catalog, its files, and what is cached between commits.

use std::collections::{BTreeMap, BTreeSet};

use rows::ParquetFile;

use crate::catalog::{Catalog, Rest, RestSettings};
use crate::change_log::ChangeLog;
use crate::key_index::KeyIndex;
use crate::manifest::{self, Content, DataFile, Entry, Manifest};
use crate::metadata::{Metadata, Snapshot};
use crate::partition::Partition;
use crate::storage::Storage;
use crate::{Environment, Error};

/// Each operation gets the metadata that it is based on. The caches hold only the contents of immutable files, so a
/// future may be dropped at any time.
pub struct Table {
    pub(crate) catalog: Catalog,
    pub(crate) storage: Storage,
    /// The live files of each manifest, without details.
    pub(crate) manifests: BTreeMap<String, Vec<DataFile>>,
    pub(crate) key_index: KeyIndex,
    pub(crate) change_log: ChangeLog,
    /// The catalog has rejected `remove-schemas`.
    pub(crate) keeps_schemas: bool,
    pub(crate) orphans_deleted_ms: Option<i64>,
    pub(crate) last_commit: Option<String>,
}

pub(crate) fn unreadable(location: &str, why: impl std::fmt::Display) -> Error {
    Error::Refused(format!("cannot read the table's file {location:?}: {why}"))
}

impl Table {
    /// How many small files a writer should store at the same time.
    pub const WRITES_MAX: usize = 16;

    pub fn in_catalog(environment: Environment, settings: RestSettings) -> Table {
        Table::new(Catalog::Rest(Box::new(Rest::new(settings))), environment)
    }

    /// A table without a catalog.
    pub fn at(environment: Environment, location: &str) -> Table {
        Table::new(Catalog::Versions { location: location.trim_end_matches('/').to_owned() }, environment)
    }

    fn new(catalog: Catalog, environment: Environment) -> Table {
        let storage = Storage::new(environment);
        Table {
            catalog,
            storage,
            manifests: BTreeMap::new(),
            key_index: KeyIndex::default(),
            change_log: ChangeLog::default(),
            keeps_schemas: false,
            orphans_deleted_ms: None,
            last_commit: None,
        }
    }

    /// Checks that the files of the table can be read, and that a file can be written.
    pub async fn test_files(&mut self, metadata: Option<&Metadata>) -> Result<(), Error> {
        match (metadata, &mut self.catalog) {
            (Some(metadata), _) => drop(self.manifests_of(metadata.current()).await?),
            (None, Catalog::Rest(rest)) => match rest.location_to_test(&self.storage).await? {
                Some(location) => self.storage.set_table(&location, BTreeMap::new())?,
                None => return Ok(()),
            },
            (None, Catalog::Versions { .. }) => {}
        }
        let (bucket, key) =
            (self.storage.bucket()?, format!("metadata/weir-test-{:032x}", self.storage.random()));
        bucket.put(&key, "test".into(), bucket::Condition::Always).await?;
        // A table without maintenance needs no permission to delete.
        let _ = bucket.delete(&[key]).await;
        Ok(())
    }

    /// Stores a file. It is invisible until a commit adds it.
    pub async fn write(
        &self,
        base: &Metadata,
        content: Content,
        partition: &Partition,
        file: ParquetFile,
    ) -> Result<DataFile, Error> {
        let extension = if content == Content::Data { "parquet" } else { "deletes.parquet" };
        let written = DataFile::new(
            content,
            self.storage.new_location(base, "data", extension),
            partition.clone(),
            &file,
        );
        self.storage.write(&written.path, file.bytes).await?;
        Ok(written)
    }

    pub(crate) async fn manifests_of(&self, snapshot: Option<&Snapshot>) -> Result<Vec<Manifest>, Error> {
        let Some(Snapshot { manifest_list, summary, .. }) = snapshot else { return Ok(Vec::new()) };
        let bytes = self.storage.read(manifest_list).await?;
        let (manifests, _) = manifest::read_list(&bytes).map_err(|why| unreadable(manifest_list, why))?;
        // An Avro file that is cut between two blocks is still valid, and the next commit would drop its files.
        let expected = summary.get(crate::commit::MANIFESTS);
        if expected.is_some_and(|count| *count != manifests.len().to_string()) {
            return Err(unreadable(manifest_list, "it is truncated"));
        }
        Ok(manifests)
    }

    pub(crate) async fn entries(&self, manifest: &Manifest, with_details: bool) -> Result<Vec<Entry>, Error> {
        let bytes = self.storage.read(&manifest.path).await?;
        manifest.read(&bytes, with_details).map_err(|why| unreadable(&manifest.path, why))
    }

    /// The files of the current snapshot, without details.
    pub(crate) async fn live_files(&mut self, metadata: &Metadata) -> Result<Vec<DataFile>, Error> {
        let manifests = self.manifests_of(metadata.current()).await?;
        let paths: BTreeSet<_> = manifests.iter().map(|it| &it.path).collect();
        self.manifests.retain(|path, _| paths.contains(path));
        for manifest in &manifests {
            if !self.manifests.contains_key(&manifest.path) {
                let files = self.entries(manifest, false).await?.into_iter().map(|it| it.file).collect();
                self.manifests.insert(manifest.path.clone(), files);
            }
        }
        Ok(self.manifests.values().flatten().cloned().collect())
    }

    /// The ids of the columns whose bounds, if they are longs, are too large for a double to hold each integer.
    pub async fn columns_beyond_double(&self, metadata: &Metadata) -> Result<BTreeSet<i32>, Error> {
        let mut ids = BTreeSet::new();
        for Manifest { path, .. } in self.manifests_of(metadata.current()).await? {
            let bytes = self.storage.read(&path).await?;
            manifest::add_columns_beyond_double(&bytes, &mut ids).map_err(|why| unreadable(&path, why))?;
        }
        Ok(ids)
    }

    /// Names the last snapshot that this writer has committed, for users.
    pub fn last_commit(&self) -> Option<&str> {
        self.last_commit.as_deref()
    }

    /// The catalog's reason, if it has reported a conflict for the last commit.
    pub fn last_conflict(&self) -> Option<&Error> {
        if let Catalog::Rest(rest) = &self.catalog { rest.conflict.as_ref() } else { None }
    }

    /// The note of the commit with this name. None if its snapshot has expired.
    pub async fn note(&self, metadata: &Metadata, name: &str) -> Result<Option<Vec<u8>>, Error> {
        let has_name = |it: &&Snapshot| it.summary.get(crate::commit::NAME).is_some_and(|it| it == name);
        let Some(Snapshot { manifest_list, .. }) = metadata.snapshots.iter().rfind(has_name) else {
            return Ok(None);
        };
        let bytes = self.storage.read(manifest_list).await?;
        Ok(manifest::read_list(&bytes).map_err(|why| unreadable(manifest_list, why))?.1.map(<[u8]>::to_vec))
    }
}
