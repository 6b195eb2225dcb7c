//! Copies rows into new files: for compaction, for copy-on-write, and to replace a column with one of another type.

use std::collections::{BTreeMap, BTreeSet};

use rows::{Column, ParquetWriter};

use crate::commit::Commit;
use crate::deletes::Positions;
use crate::file_reader::FileReader;
use crate::manifest::{Content, DataFile};
use crate::metadata::Metadata;
use crate::partition::Partition;
use crate::schema::Schema;
use crate::storage::own_prefix;
use crate::table::{Table, unreadable};
use crate::{Error, Guesses, cast, is_replaced};

/// A file is written in memory.
const FILE_BYTES: usize = 48 << 20;
const ATTEMPTS_MAX: usize = 20;

/// Imported files lack field ids, and may lack the columns of their partition.
pub(crate) fn may_be_imported(base: &Metadata, file: &DataFile) -> bool {
    base.properties.contains_key("schema.name-mapping.default") && !file.path.contains(&own_prefix(base))
}

/// The new files of one partition.
pub(crate) struct Rewrite<'a> {
    table: &'a Table,
    base: &'a Metadata,
    partition: &'a Partition,
    /// The columns that are read. Each is written to the column of `schema` at the same position.
    sources: Vec<Column>,
    schema: Schema,
    writer: ParquetWriter,
    written: Vec<DataFile>,
}

impl<'a> Rewrite<'a> {
    pub(crate) fn new(
        table: &'a Table,
        base: &'a Metadata,
        schema: &Schema,
        partition: &'a Partition,
    ) -> Rewrite<'a> {
        let schema = schema.clone().without_json();
        Rewrite {
            table,
            base,
            partition,
            sources: schema.columns.clone(),
            writer: schema.writer(),
            schema,
            written: Vec::new(),
        }
    }

    pub(crate) async fn add(
        &mut self,
        file: &DataFile,
        is_deleted: impl Fn(i64) -> bool,
    ) -> Result<(), Error> {
        assert_eq!(file.partition, *self.partition, "a file has the rows of one partition");
        if may_be_imported(self.base, file) {
            return Err(unreadable(&file.path, "it may be imported, and Weir does not rewrite such files"));
        }
        let replaced: Vec<_> = (0..self.sources.len())
            .filter(|at| is_replaced(&self.sources[*at], &self.schema.columns[*at]))
            .collect();
        let reader = FileReader::open(&self.table.storage, file).await?;
        for group in reader.groups() {
            reader
                .scan_group(group, &self.sources, |position, mut row| {
                    if is_deleted(position) {
                        return Ok(());
                    }
                    replaced.iter().for_each(|at| cast(&mut row[*at].1, &self.schema.columns[*at].kind));
                    self.writer.push(&row, None)
                })
                .await?;
            if self.writer.size_bytes() >= FILE_BYTES {
                self.close_file().await?;
            }
        }
        Ok(())
    }

    async fn close_file(&mut self) -> Result<(), Error> {
        let file = std::mem::replace(&mut self.writer, self.schema.writer()).finish()?;
        if file.rows > 0 {
            self.written.push(self.table.write_rows(self.base, self.partition, file).await?);
        }
        Ok(())
    }

    pub(crate) async fn finish(mut self) -> Result<Vec<DataFile>, Error> {
        self.close_file().await.map(|()| self.written)
    }
}

impl Table {
    /// The files from the sequence number `first` on, and their deleted rows. A delete file that an older data file
    /// needs is left out.
    async fn files_since(
        &mut self,
        base: &Metadata,
        first: i64,
    ) -> Result<(Vec<DataFile>, Positions), Error> {
        let (newer, older): (Vec<_>, Vec<_>) =
            self.live_files(base).await?.into_iter().partition(|it| it.sequence_number >= first);
        let older: BTreeSet<_> = older.into_iter().map(|it| it.path).collect();
        let mut files = Vec::new();
        let mut deleted = Positions::new();
        for file in newer {
            let positions = self.all_deletes(std::slice::from_ref(&file)).await?;
            files.extend(positions.keys().all(|path| !older.contains(path)).then_some(file));
            for (path, positions) in positions {
                deleted.entry(path).or_default().extend(positions);
            }
        }
        Ok((files, deleted))
    }

    /// Gives some columns new ids and types in one commit, and rewrites the files that can have them. Only the table
    /// shows whether it took effect.
    pub async fn replace_columns(
        &mut self,
        mut base: Metadata,
        schema: &Schema,
        mut guesses: Guesses,
    ) -> Result<(), Error> {
        guesses.added_bytes = 0;
        let sources = base.schema()?.without_json().columns;
        let first = base.guesses().first_affected(&sources, &schema.columns);
        let started_ms = self.storage.now_ms();
        // After a conflict, only the files with other deleted rows are copied again.
        let mut copies = BTreeMap::new();
        for _ in 0..ATTEMPTS_MAX {
            let (live, mut deleted) = self.files_since(&base, first).await?;
            if live.iter().any(|it| it.content == Content::EqualityDeletes) {
                return Err(Error::Refused(
                    "cannot change the type of a column while the table has equality deletes: compact it"
                        .to_owned(),
                ));
            }
            let mut earlier = std::mem::take(&mut copies);
            for file in &live {
                let input = (file.path.clone(), deleted.remove(&file.path).unwrap_or_default());
                if let Some(files) = earlier.remove(&input) {
                    copies.insert(input, files);
                } else if file.content == Content::Data {
                    let mut rewrite = Rewrite {
                        sources: sources.clone(),
                        ..Rewrite::new(self, &base, schema, &file.partition)
                    };
                    rewrite.add(file, |position| input.1.contains(&position)).await?;
                    copies.insert(input, rewrite.finish().await?);
                }
            }
            if self.storage.now_ms() - started_ms > Table::UNCOMMITTED_AGE_MS_MAX {
                return Err(Error::Refused(
                    "the table is too large to change the type of a column: change it with a query engine"
                        .to_owned(),
                ));
            }
            let added = copies.values().flatten().collect();
            let removed = live.into_iter().map(|it| it.path).collect();
            let guesses = Some(guesses.clone());
            if self.commit(&base, Commit { added, removed, guesses, ..Commit::new("types", schema) }).await? {
                break;
            }
            let Some(next) = self.load().await?.filter(|it| it.has_layout_of(&base)) else { break };
            base = next;
        }
        Ok(())
    }
}
