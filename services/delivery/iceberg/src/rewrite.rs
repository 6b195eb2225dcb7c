//! Copies rows into new files: for compaction, for copy-on-write, and to replace a column with one of another type.

use std::collections::{BTreeMap, BTreeSet};

use rows::{Column, ParquetWriter, Row, Type, Value};

use crate::commit::Commit;
use crate::deletes::Positions;
use crate::file_reader::FileReader;
use crate::manifest::{Content, DataFile};
use crate::metadata::Metadata;
use crate::partition::Partition;
use crate::schema::Schema;
use crate::storage::own_prefix;
use crate::table::{Table, unreadable};
use crate::{Error, Guesses, cast, has_change, is_replaced};

/// A file is written in memory.
const FILE_BYTES: usize = 48 << 20;
const ATTEMPTS_MAX: usize = 20;

/// Imported files lack field ids, and may lack the columns of their partition.
pub(crate) fn may_be_imported(base: &Metadata, file: &DataFile) -> bool {
    base.properties.contains_key("schema.name-mapping.default") && !file.path.contains(&own_prefix(base))
}

/// What happens to the stored values of columns that get another type.
#[derive(Clone, Copy, Default)]
pub struct Replacement<'a> {
    /// The overflow column. A column that becomes JSON takes its values from there.
    pub overflow: Option<&'a str>,
    /// These columns must not round a value.
    pub exact: &'a [Column],
}

/// Moves the value of the column at `at` out of the overflow column.
fn take_overflow(row: &mut Row<'_>, at: usize, overflow_at: usize) {
    let parsed = row[overflow_at].1.as_str().and_then(|text| rows::parse_json(text.as_bytes()).ok());
    let Some(Value::Struct(mut fields)) = parsed.map(Value::into_owned) else { return };
    let Some(found) = fields.iter().position(|(name, _)| *name == row[at].0) else { return };
    let own = std::mem::replace(&mut row[at].1, Value::Null);
    row[at].1 = rows::joined(own.into_owned(), fields.remove(found).1);
    row[overflow_at].1 =
        if fields.is_empty() { Value::Null } else { Value::String(Value::Struct(fields).to_json().into()) };
}

/// The new files of one partition.
pub(crate) struct Rewrite<'a> {
    table: &'a Table,
    base: &'a Metadata,
    partition: &'a Partition,
    /// The columns that are read. Each is written to the column of `schema` at the same position.
    sources: Vec<Column>,
    schema: Schema,
    replacement: Replacement<'a>,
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
            replacement: Replacement::default(),
            writer: schema.writer(),
            schema,
            written: Vec::new(),
        }
    }

    /// JSON is copied as text, except where a column becomes JSON.
    fn replacing(mut self, old: &Schema, new: &Schema, replacement: Replacement<'a>) -> Rewrite<'a> {
        self.sources = old.clone().without_json().columns;
        for (at, (old, new)) in old.columns.iter().zip(&new.columns).enumerate() {
            if has_change(old, new, &|old, new| old.kind != Type::Json && new.kind == Type::Json) {
                self.sources[at] = old.clone();
                self.schema.columns[at] = new.clone();
            }
        }
        Rewrite { writer: self.schema.writer(), replacement, ..self }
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
        let Replacement { overflow, exact } = self.replacement;
        let overflow_at = self.sources.iter().position(|it| Some(&*it.name) == overflow);
        let mut rounded = None;
        let reader = FileReader::open(&self.table.storage, file).await?;
        for group in reader.groups() {
            reader
                .scan_group(group, &self.sources, |position, mut row| {
                    if is_deleted(position) {
                        return Ok(());
                    }
                    for &at in &replaced {
                        let Column { name, kind, .. } = &self.schema.columns[at];
                        if let Some(overflow_at) = overflow_at.filter(|_| *kind == Type::Json) {
                            take_overflow(&mut row, at, overflow_at);
                        }
                        if cast(&mut row[at].1, kind)
                            && exact.iter().any(|it| it.name.eq_ignore_ascii_case(name))
                        {
                            rounded = Some(name.clone());
                        }
                    }
                    self.writer.push(&row)
                })
                .await?;
            if let Some(name) = rounded.take() {
                return Err(Error::Refused(format!(
                    "the new type of the column {name:?} would round stored values; declare it as json in column.types, or set \
                     rounding=true"
                )));
            }
            if self.writer.size_bytes() >= FILE_BYTES {
                self.close_file().await?;
            }
        }
        Ok(())
    }

    async fn close_file(&mut self) -> Result<(), Error> {
        let file = std::mem::replace(&mut self.writer, self.schema.writer()).finish()?;
        if file.rows > 0 {
            self.written.push(self.table.write(self.base, Content::Data, self.partition, file).await?);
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
            let positions = self.read_deletes(&[&file]).await?;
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
        replacement: Replacement<'_>,
    ) -> Result<(), Error> {
        guesses.added_bytes = 0;
        let old = base.schema()?;
        let first = base.guesses().first_affected(&old.columns, &schema.columns);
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
                    let mut rewrite = Rewrite::new(self, &base, schema, &file.partition).replacing(
                        &old,
                        schema,
                        replacement,
                    );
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
            let guesses = guesses.clone();
            if self.commit(&base, Commit { added, removed, guesses, ..Commit::new("types", schema) }).await? {
                break;
            }
            let Some(next) = self.load().await?.filter(|it| it.has_layout_of(&base)) else { break };
            base = next;
        }
        Ok(())
    }
}
