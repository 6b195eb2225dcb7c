//! Rewrites small data files, and the deletes of their partition, into larger files.

use std::collections::{BTreeMap, BTreeSet};

use crate::Error;
use crate::commit::{COMPACTION, Commit};
use crate::manifest::{Content, DataFile};
use crate::metadata::Metadata;
use crate::partition::Partition;
use crate::rewrite::{Rewrite, may_be_imported};
use crate::schema::Schema;
use crate::table::Table;

/// A partition is compacted when it has this many small files, or this many delete files.
const FILES_MIN: usize = 8;
const SMALL_FILE_BYTES: i64 = 16 << 20;
/// The limits for one round, because the delivery waits for it.
const ROUND_BYTES_MAX: i64 = 128 << 20;
const ROUND_FILES_MAX: usize = 1000;
const ATTEMPTS_MAX: usize = 5;

#[derive(Default)]
struct Round {
    added: Vec<DataFile>,
    removed: BTreeSet<String>,
    partitions: BTreeSet<Partition>,
    read_bytes: i64,
}

impl Round {
    fn is_full(&self) -> bool {
        self.read_bytes >= ROUND_BYTES_MAX || self.removed.len() >= ROUND_FILES_MAX
    }

    /// Whether no other writer has removed a file of the round, or deleted rows in its partitions.
    fn applies_to(&self, live: &[DataFile]) -> bool {
        let is_new_delete = |it: &DataFile| match it.content {
            Content::Data => false,
            Content::PositionDeletes => {
                self.partitions.contains(&it.partition) && !self.removed.contains(&it.path)
            }
            Content::EqualityDeletes => true,
        };
        live.iter().filter(|it| self.removed.contains(&it.path)).count() == self.removed.len()
            && !live.iter().any(is_new_delete)
    }
}

/// The small files that are worth merging. A file waits until the smaller ones together are twice its size, so that a
/// row is rewritten only a few times.
fn small_files<'a>(files: &[&'a DataFile]) -> Vec<&'a DataFile> {
    let mut small: Vec<_> = files.iter().copied().filter(|it| it.size_bytes < SMALL_FILE_BYTES).collect();
    small.sort_by_key(|it| it.size_bytes);
    let mut total: i64 = small.iter().map(|it| it.size_bytes).sum();
    while let Some(largest) = small.pop_if(|it| it.size_bytes * 3 > total) {
        total -= largest.size_bytes;
    }
    if small.len() < FILES_MIN { Vec::new() } else { small }
}

impl Table {
    pub(super) async fn compact(&mut self, mut base: Metadata) -> Result<(), Error> {
        let (live, started_ms) = (self.live_files(&base).await?, self.storage.now_ms());
        // A rewritten row would escape an equality delete, which applies only to older files.
        if live.iter().any(|it| it.content == Content::EqualityDeletes) {
            return Ok(());
        }
        let mut partitions: BTreeMap<&Partition, Vec<&DataFile>> = BTreeMap::new();
        for file in &live {
            partitions.entry(&file.partition).or_default().push(file);
        }
        let (schema, mut round) = (base.schema()?, Round::default());
        for (partition, files) in partitions {
            if !round.is_full() && base.spec(partition.spec_id, &schema).is_ok() {
                self.compact_partition(&base, &schema, partition, files, &mut round).await?;
            }
        }
        for _ in 0..ATTEMPTS_MAX {
            if round.removed.is_empty() || self.storage.now_ms() - started_ms > Table::UNCOMMITTED_AGE_MS_MAX
            {
                break;
            }
            let added = round.added.iter().collect();
            let commit = Commit {
                added,
                removed: round.removed.clone(),
                guesses: base.guesses(),
                ..Commit::new(COMPACTION, &schema)
            };
            if self.commit(&base, commit).await? {
                break;
            }
            let Some(next) = self.load().await?.filter(|it| it.has_layout_of(&base)) else { break };
            if !round.applies_to(&self.live_files(&next).await?) {
                break;
            }
            base = next;
        }
        Ok(())
    }

    async fn compact_partition(
        &self,
        base: &Metadata,
        schema: &Schema,
        partition: &Partition,
        files: Vec<&DataFile>,
        round: &mut Round,
    ) -> Result<(), Error> {
        let (data, deletes): (Vec<_>, Vec<_>) = files.into_iter().partition(|it| it.content == Content::Data);
        let is_usable =
            |it: &&DataFile| it.is_parquet && it.size_bytes <= ROUND_BYTES_MAX && !may_be_imported(base, it);
        let usable: Vec<_> = data.iter().copied().filter(is_usable).collect();
        let mut inputs = small_files(&usable);
        if inputs.is_empty() && deletes.len() < FILES_MIN || deletes.iter().any(|it| !it.is_parquet) {
            return Ok(());
        }
        let mut positions = self.read_deletes(&deletes).await?;
        let is_sparse = |it: &&DataFile| {
            positions.get(&it.path).is_some_and(|deleted| deleted.len() as i64 * 3 >= it.rows)
        };
        inputs.extend(usable.iter().copied().filter(is_sparse));
        let mut rewrite = Rewrite::new(self, base, schema, partition);
        for file in inputs {
            if round.is_full() || !round.removed.insert(file.path.clone()) {
                continue;
            }
            round.read_bytes += file.size_bytes;
            let deleted = positions.remove(&file.path).unwrap_or_default();
            rewrite.add(file, |position| deleted.contains(&position)).await?;
        }
        round.added.extend(rewrite.finish().await?);
        let paths: BTreeSet<_> = data.iter().map(|it| &it.path).collect();
        positions.retain(|path, _| paths.contains(path));
        if !positions.is_empty() {
            round.added.push(self.write_deletes(base, partition, &positions).await?);
        }
        round.removed.extend(deletes.iter().map(|it| it.path.clone()));
        round.partitions.insert(partition.clone());
        Ok(())
    }
}
