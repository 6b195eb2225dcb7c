//! Writes rows to an Iceberg table. See docs/guides/delivery-iceberg.md.
//!
//! **Invariant:** rows and their offsets enter the table in one commit, which succeeds only on the snapshot from which
//! those offsets were read. Only the table says whether a batch is done.

mod appends;
mod selection;
mod settings;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use host::Host;
use iceberg::{Commit, DataFile, Key, Metadata, Offsets, Partition, Schema, Table};
use rows::{Column, ParquetFile, ParquetWriter};

use crate::batch::{Batch, Plan, share_thread};
use crate::destination::{Context, Destination, Failure, Rejection};
use crate::options::{Options, SettingError};
use appends::Appends;
use selection::{Origin, Selection, Stored};
use settings::Settings;

/// Conflicts with other writers in one call. The runner then repeats the batch.
const ATTEMPTS_MAX: u32 = 20;
const FILE_BYTES_MAX: usize = 128 << 20;
const WAITING_BYTES_MAX: usize = 4 << 20;
/// For the stored values that replace Debezium's placeholders in one batch.
const STORED_BYTES_MAX: usize = 256 << 20;
const REASON_BYTES_MAX: usize = 300;
/// The other tasks maintain the table only in one of this many calls, in case the first task has stopped.
const SPARE_MAINTENANCE_CALLS: u64 = 10;

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    let table = settings::table(url, options, context)?;
    let (settings, host) = (Settings::new(options)?, context.host.clone());
    Ok(Box::new(Iceberg { table, settings, host, task: 0, maintenance_calls: 0 }))
}

struct Iceberg {
    table: Table,
    settings: Settings,
    host: Host,
    /// The task of the last batch.
    task: u32,
    maintenance_calls: u64,
}

/// The stored rows of a batch. They can be committed again after a conflict.
struct Written {
    base: Metadata,
    /// The records that the table lacked.
    indexes: Vec<usize>,
    time_ms: i64,
    schema: Schema,
    files: Vec<DataFile>,
    key_columns: Vec<Column>,
    keys: Vec<Key>,
    rejections: Vec<Rejection>,
    note: String,
    /// Some rows have values from `base`, which another writer may have changed since.
    has_stored_values: bool,
}

impl From<iceberg::Error> for Failure {
    fn from(error: iceberg::Error) -> Failure {
        match error {
            iceberg::Error::Unavailable(text) => Failure::Unavailable(text),
            iceberg::Error::Refused(text) => Failure::Refused(text),
        }
    }
}

impl Destination for Iceberg {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            let metadata = self.table.load().await?;
            match &metadata {
                Some(metadata) => {
                    let schema = metadata.schema()?;
                    metadata.default_spec(&schema)?;
                    self.settings.key_columns(&schema)?;
                }
                None => self.settings.check_creation()?,
            }
            Ok(self.table.test_files(metadata.as_ref()).await?)
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(self.write_batch(batch))
    }

    fn maintain(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            self.maintenance_calls += 1;
            let turn = self.maintenance_calls + u64::from(self.task);
            let is_due = self.task == 0 || turn.is_multiple_of(SPARE_MAINTENANCE_CALLS);
            match self.settings.maintenance {
                Some(maintenance) if is_due => Ok(self.table.maintain(&maintenance).await?),
                _ => Ok(()),
            }
        })
    }
}

fn commit_name(plan: &Plan) -> String {
    format!("{}.{}.{}", plan.delivery_id, plan.task, plan.number)
}

impl Iceberg {
    async fn write_batch(&mut self, batch: &Batch) -> Result<Vec<Rejection>, Failure> {
        self.task = batch.plan.task;
        if batch.records.is_empty() {
            return Ok(Vec::new());
        }
        let mut previous: Option<Written> = None;
        for attempt in 0..ATTEMPTS_MAX {
            let Some(base) = self.table.load().await? else {
                self.settings.check_creation()?;
                match selection::first_columns(&self.settings, batch).await {
                    Ok((columns, key, time_types)) => {
                        let partition_by = &self.settings.partition_by;
                        let table = iceberg::NewTable { columns, key: &key, partition_by, time_types };
                        self.table.create(table).await?;
                    }
                    Err(rejections) => return Ok(rejections),
                }
                continue;
            };
            let offsets = base.offsets(&format!("{}.{}", batch.plan.delivery_id, batch.plan.topic_id))?;
            let is_new = |at: &usize| {
                let record = &batch.records[*at];
                offsets.next.get(&record.partition).is_none_or(|next| record.offset >= *next)
            };
            let indexes: Vec<_> = (0..batch.records.len()).filter(is_new).collect();
            if indexes.is_empty() {
                return self.earlier_rejections(&base, batch).await;
            }
            let is_young =
                |it: &Written| self.host.clock().wall_ms() - it.time_ms < Table::UNCOMMITTED_AGE_MS_MAX;
            let written = match previous
                .take()
                .filter(|it| it.base.has_layout_of(&base) && it.indexes == indexes && is_young(it))
            {
                Some(written) => written,
                None => self.write_rows(&base, batch, indexes).await?,
            };
            if self.commit(&base, &batch.plan, offsets, &written).await? {
                return Ok(written.rejections);
            }
            previous = Some(written).filter(|it| !it.has_stored_values);
            let wait_ms = self.host.entropy().below(20 << attempt.min(6));
            self.host.clock().sleep(Duration::from_millis(wait_ms)).await;
        }
        Err(Failure::Unavailable(format!(
            "other writers changed the table during {ATTEMPTS_MAX} attempts to commit"
        )))
    }

    async fn select(
        &mut self,
        base: &Metadata,
        batch: &Batch,
        indexes: &[usize],
    ) -> Result<(Selection, Stored), Failure> {
        let selection = Selection::new(&self.settings, base, batch, indexes, &Stored::new()).await?;
        let (keys, names) = &selection.wanted;
        let mut columns = base.schema()?.columns;
        columns.retain(|column| names.contains(&column.name));
        if columns.is_empty() {
            return Ok((selection, Stored::new()));
        }
        let stored =
            self.table.rows_with_keys(base, &selection.key_columns, keys, &columns, STORED_BYTES_MAX).await?;
        Ok((Selection::new(&self.settings, base, batch, indexes, &stored).await?, stored))
    }

    async fn write_rows(
        &mut self,
        base: &Metadata,
        batch: &Batch,
        indexes: Vec<usize>,
    ) -> Result<Written, Failure> {
        let schema = selection::first_schema(&self.settings, base)?;
        let spec = base.default_spec(&schema)?;
        let mut written = Written {
            base: base.clone(),
            indexes,
            time_ms: self.host.clock().wall_ms(),
            schema,
            files: Vec::new(),
            key_columns: Vec::new(),
            keys: Vec::new(),
            rejections: Vec::new(),
            note: String::new(),
            has_stored_values: false,
        };
        let appends = Appends::encode(&self.settings, &written.schema, &spec, batch, &written.indexes).await;
        if let Some((writers, rejections)) = appends.map(|it| (it.files, it.rejections)) {
            let (partitions, writers): (Vec<_>, Vec<_>) = writers.into_iter().unzip();
            let mut files = Files::new(&self.table, base);
            for (partition, writer) in partitions.iter().zip(writers) {
                files.add(partition, writer).await?;
            }
            (written.files, written.rejections) = (files.finish().await?, rejections);
        } else {
            self.write_selection(base, batch, &mut written).await?;
        }
        written.rejections = in_order(written.rejections);
        written.note = note(batch, &written.rejections);
        Ok(written)
    }

    /// Writes one file at a time, so that memory does not depend on the number of partitions.
    async fn write_selection(
        &mut self,
        base: &Metadata,
        batch: &Batch,
        written: &mut Written,
    ) -> Result<(), Failure> {
        let (selection, stored) = self.select(base, batch, &written.indexes).await?;
        let Selection { schema, partitions, key_columns, mut keys, mut rejections, .. } = selection;
        let (origin, mut files) = (Origin::of(&schema), Files::new(&self.table, base));
        for (partition, changes) in &partitions {
            let mut changes = changes.iter().peekable();
            while changes.peek().is_some() {
                let mut writer = schema.writer();
                while writer.size_bytes() < FILE_BYTES_MAX
                    && let Some(change) = changes.next()
                {
                    share_thread(change.index).await;
                    let old = keys.get(&change.index).and_then(|key| stored.get(key));
                    let row = selection::row(&self.settings, origin, batch, change, old);
                    if let Err(error) = row.and_then(|row| writer.push(&row, None)) {
                        rejections.push(Rejection { index: change.index, reason: error.0 });
                        keys.remove(&change.index);
                    }
                }
                files.add(partition, writer).await?;
            }
        }
        written.files = files.finish().await?;
        (written.schema, written.key_columns, written.rejections) = (schema, key_columns, rejections);
        (written.keys, written.has_stored_values) = (keys.into_values().collect(), !stored.is_empty());
        Ok(())
    }

    async fn commit(
        &mut self,
        base: &Metadata,
        plan: &Plan,
        mut offsets: Offsets,
        written: &Written,
    ) -> Result<bool, Failure> {
        if written.files.is_empty() && written.keys.is_empty() && written.rejections.is_empty() {
            return Ok(true);
        }
        let deletes = self.table.write_key_deletes(base, &written.key_columns, &written.keys).await?;
        for (partition, range) in &plan.offsets {
            let next = offsets.next.entry(*partition).or_default();
            *next = range.end.max(*next);
        }
        let commit = Commit {
            name: &commit_name(plan),
            note: Some(&written.note),
            schema: &written.schema,
            added: written.files.iter().chain(&deletes).collect(),
            offsets: Some(offsets),
            merges_manifests: self.settings.maintenance.is_some(),
        };
        Ok(self.table.commit(base, commit).await?)
    }

    /// The rejections of the attempt that committed the batch. The table may have changed since, so they are computed
    /// again only if its snapshot has expired.
    async fn earlier_rejections(
        &mut self,
        base: &Metadata,
        batch: &Batch,
    ) -> Result<Vec<Rejection>, Failure> {
        let note = self.table.note(base, &commit_name(&batch.plan)).await?;
        let Some(note) = note.and_then(|note| serde_json::from_slice::<Note>(&note).ok()) else {
            let all: Vec<_> = (0..batch.records.len()).collect();
            return Ok(in_order(self.select(base, batch, &all).await?.0.rejections));
        };
        let mut rejections = Vec::new();
        for (reason, records) in note {
            let find = |place: &(i32, i64)| {
                batch.records.binary_search_by_key(place, |it| (it.partition, it.offset)).ok()
            };
            rejections.extend(
                records.iter().filter_map(find).map(|index| Rejection { index, reason: reason.clone() }),
            );
        }
        Ok(in_order(rejections))
    }
}

/// Stores small files at the same time, so that many partitions do not delay a batch.
struct Files<'a> {
    table: &'a Table,
    base: &'a Metadata,
    waiting: Vec<(&'a Partition, ParquetFile)>,
    stored: Vec<DataFile>,
}

impl<'a> Files<'a> {
    fn new(table: &'a Table, base: &'a Metadata) -> Files<'a> {
        Files { table, base, waiting: Vec::new(), stored: Vec::new() }
    }

    async fn add(&mut self, partition: &'a Partition, writer: ParquetWriter) -> Result<(), iceberg::Error> {
        // A writer that has failed counts no rows, and only `finish` reports that.
        let file = writer.finish()?;
        if file.rows > 0 {
            self.waiting.push((partition, file));
        }
        let bytes: usize = self.waiting.iter().map(|(_, file)| file.bytes.len()).sum();
        if self.waiting.len() == Table::WRITES_MAX || bytes >= WAITING_BYTES_MAX {
            self.store().await?;
        }
        Ok(())
    }

    async fn store(&mut self) -> Result<(), iceberg::Error> {
        let mut writes = Vec::new();
        for (partition, file) in self.waiting.drain(..) {
            writes.push(self.table.write_rows(self.base, partition, file));
        }
        self.stored.extend(try_join_all(writes).await?);
        Ok(())
    }

    async fn finish(mut self) -> Result<Vec<DataFile>, iceberg::Error> {
        self.store().await.map(|()| self.stored)
    }
}

/// The partitions and offsets of the rejected records, by reason.
type Note = BTreeMap<String, Vec<(i32, i64)>>;

fn note(batch: &Batch, rejections: &[Rejection]) -> String {
    let mut note = Note::new();
    for Rejection { index, reason } in rejections {
        let record = &batch.records[*index];
        note.entry(reason.clone()).or_default().push((record.partition, record.offset));
    }
    serde_json::json!(note).to_string()
}

/// Also shortens the reasons, because the table stores them.
fn in_order(mut rejections: Vec<Rejection>) -> Vec<Rejection> {
    rejections.sort_by_key(|it| it.index);
    rejections.iter_mut().for_each(|it| it.reason.truncate(it.reason.floor_char_boundary(REASON_BYTES_MAX)));
    rejections
}
