//! Writes rows to an Iceberg table. See docs/guides/delivery-iceberg.md.
//!
//! **Invariant:** rows and their offsets enter the table in one commit, which succeeds only on the snapshot from which
//! those offsets were read. Only the table says whether a batch is done.

mod appends;
mod assembly;
mod catalog;
mod creation;
mod encodings;
mod files;
mod history;
mod inference;
mod note;
mod origin;
mod preview;
mod selection;
mod settings;
mod shape;
mod written;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use host::Host;
use iceberg::{Guesses, Metadata, Replacement, Schema, Table};
use rows::{Column, Fitting, Type};

use self::creation::{EARLY_DELETES_MAX, EarlyDeletes, Start};
use self::selection::{Selection, Target};
use self::settings::Settings;
use self::shape::Shape;
use self::written::{Outcome, Written};
use crate::batch::{Batch, Plan};
use crate::destination::{Context, Destination, Failure, Forecast, Rejection};
use crate::options::{self, Options, SettingError};

pub(crate) const TABLES: &[options::Table] = &[
    settings::SETTINGS,
    catalog::SETTINGS,
    crate::changes::SETTINGS,
    crate::fitting::SETTINGS,
    super::endpoint::SETTINGS,
    super::objects::STORE_SETTINGS,
];

/// Conflicts with other writers in one call. The runner then repeats the batch.
const ATTEMPTS_MAX: u32 = 20;
/// The other tasks maintain the table only in one of this many calls, in case the first task has stopped.
const SPARE_MAINTENANCE_CALLS: u64 = 10;

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    Ok(Box::new(Iceberg {
        table: catalog::table(url, options, context)?,
        settings: Settings::new(options)?,
        host: context.host.clone(),
        name: context.name.clone(),
        early: EarlyDeletes::new(),
        task: 0,
        maintenance_calls: 0,
    }))
}

struct Iceberg {
    table: Table,
    settings: Settings,
    host: Host,
    /// Of the delivery.
    name: String,
    early: EarlyDeletes,
    /// The task of the last batch.
    task: u32,
    maintenance_calls: u64,
}

/// The rows whose commit has met a conflict.
struct Uncommitted {
    base: Metadata,
    /// The records that the table lacked.
    indexes: Vec<usize>,
    time_ms: i64,
    written: Box<Written>,
}

impl From<iceberg::Error> for Failure {
    fn from(error: iceberg::Error) -> Failure {
        match error {
            iceberg::Error::Unavailable(text) => Failure::Unavailable(text),
            iceberg::Error::Refused(text) => Failure::Refused(text),
            iceberg::Error::Throttled(text, wait) => Failure::Throttled(text, wait),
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
                    self.settings.key_columns(metadata, &schema)?;
                }
                None => self.settings.check_creation()?,
            }
            Ok(self.table.test_files(metadata.as_ref()).await?)
        })
    }

    fn check_declarations(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            let has_types = !self.settings.fitting.declared.is_empty();
            if !has_types && self.settings.changes.key_fields().is_empty() {
                return Ok(());
            }
            let Some(base) = self.table.load().await? else { return Ok(()) };
            let schema = base.schema()?;
            if !base.is_own() {
                return check_json_columns(&self.settings, &schema);
            }
            let key = self.settings.key_columns(&base, &schema)?;
            check_key(&base, &schema, &key)?;
            if !has_types {
                return Ok(());
            }
            let wide_ids = self.table.columns_beyond_double(&base).await?;
            Shape::new(&self.settings, &base, &schema, &key, self.settings.growth)
                .check_declarations(&wide_ids)
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(self.write_batch(batch))
    }

    fn written_place(&self) -> Option<String> {
        self.table.last_commit().map(str::to_owned)
    }

    fn preview<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Forecast, Failure>> {
        Box::pin(preview::forecast(&self.settings, &mut self.table, batch))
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

/// In the table of another program, declarations only convert values, and json converts none.
fn check_json_columns(settings: &Settings, schema: &Schema) -> Result<(), Failure> {
    let is_declared = |column: &Column| {
        let mut declared = settings.fitting.declared.iter();
        declared.any(|it| it.kind == Type::Json && settings.is_same_name(&column.name, &it.name))
    };
    match schema.columns.iter().find(|it| !matches!(it.kind, Type::Json | Type::String) && is_declared(it)) {
        None => Ok(()),
        Some(Column { name, kind, .. }) => Err(Failure::Refused(format!(
            "the column {name:?} has the type {kind}, and Weir replaces columns only in its own tables: set the \
             table's property weir.created=true, or change the column with a query engine"
        ))),
    }
}

/// Writes would follow another key, but the schema would still declare that its identifier fields are unique.
fn check_key(base: &Metadata, schema: &Schema, key: &[Column]) -> Result<(), Failure> {
    let is_identifier = |it: &&Column| it.id.is_some_and(|id| schema.key_ids.contains(&id));
    let identifiers: Vec<_> = schema.columns.iter().filter(is_identifier).map(|it| &it.name).collect();
    let names: Vec<_> = key.iter().map(|it| &it.name).collect();
    if !base.has_snapshot() || identifiers.is_empty() || names.is_empty() || identifiers == names {
        return Ok(());
    }
    Err(Failure::Refused(format!(
        "the table has the identifier fields {identifiers:?}, and key.fields names {names:?}: \
         use a new table, or first change the identifier fields with a query engine"
    )))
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
        let mut uncommitted = None;
        for attempt in 0..ATTEMPTS_MAX {
            let rejections = match self.table.load().await? {
                Some(base) => Box::pin(self.write_on(base, batch, &mut uncommitted)).await?,
                None => self.create(batch).await?,
            };
            if let Some(rejections) = rejections {
                return Ok(rejections);
            }
            if uncommitted.is_some() {
                let wait_ms = self.host.entropy().below(20 << attempt.min(6));
                self.host.clock().sleep(Duration::from_millis(wait_ms)).await;
            }
        }
        let reason = self.table.last_conflict().map(|it| format!("; {it}")).unwrap_or_default();
        Err(Failure::Unavailable(format!(
            "other writers changed the table during {ATTEMPTS_MAX} attempts to commit{reason}"
        )))
    }

    /// Returns the rejections if the batch needs no table.
    async fn create(&mut self, batch: &Batch) -> Result<Option<Vec<Rejection>>, Failure> {
        match creation::start(&self.settings, batch, batch.stops_at_rejection).await? {
            Start::Table(table) => Ok(self.table.create(table).await.map(|()| None)?),
            Start::Nothing(rejections, deletes) => {
                self.early.extend(deletes.into_iter().take(EARLY_DELETES_MAX - self.early.len()));
                Ok(Some(note::in_order(rejections)))
            }
        }
    }

    /// None if the table must be loaded again.
    async fn write_on(
        &mut self,
        base: Metadata,
        batch: &Batch,
        uncommitted: &mut Option<Uncommitted>,
    ) -> Result<Option<Vec<Rejection>>, Failure> {
        let offsets = base.offsets(&format!("{}.{}", batch.plan.delivery_id, batch.plan.topic_id))?;
        let is_new =
            |partition: i32, offset: i64| offsets.next.get(&partition).is_none_or(|next| offset >= *next);
        if self.early.extract_if(.., |at, _| !is_new(at.0, at.1)).count() > 0 {
            *uncommitted = None;
        }
        let records = batch.records.iter().enumerate();
        let indexes: Vec<_> =
            records.filter(|(_, it)| is_new(it.partition, it.offset)).map(|(at, _)| at).collect();
        let target = Target::new(&self.settings, batch, &base)?;
        if indexes.is_empty() {
            return earlier_rejections(&target, &mut self.table).await.map(Some);
        }
        load_keys(&target, &mut self.table, &self.name, &indexes).await?;
        let now_ms = self.host.clock().wall_ms();
        let reusable = uncommitted.take().filter(|it| {
            it.base.has_layout_of(&base)
                && it.indexes == indexes
                && now_ms - it.time_ms < Table::UNCOMMITTED_AGE_MS_MAX
                && it.written.effects.hold_for(&self.table)
        });
        let time_ms = reusable.as_ref().map_or(now_ms, |it| it.time_ms);
        let written = match reusable {
            Some(earlier) => earlier.written,
            None => match written::write(&target, &self.table, &self.early, &indexes).await? {
                Outcome::Written(written) => written,
                Outcome::NeedsRewrite(schema, guesses) => {
                    Box::pin(self.replace_columns(base, &schema, guesses)).await?;
                    return Ok(None);
                }
            },
        };
        if written.commit(&target, &mut self.table, offsets).await? {
            self.early.clear();
            return self.note_repairs(&base, batch).map(|()| Some(written.rejections));
        }
        *uncommitted = Some(Uncommitted { base, indexes, time_ms, written });
        Ok(None)
    }

    async fn replace_columns(
        &mut self,
        base: Metadata,
        schema: &Schema,
        guesses: Guesses,
    ) -> Result<(), Failure> {
        if base.has_snapshot() {
            tracing::info!(delivery = self.name, "rewriting an Iceberg table to change the type of a column");
        }
        let Fitting { overflow, rounds, declared, .. } = &self.settings.fitting;
        let exact = if self.settings.follows_with_rounding() { declared } else { &schema.columns };
        let replacement =
            Replacement { overflow: overflow.as_deref(), exact: if *rounds { &[] } else { exact } };
        Ok(self.table.replace_columns(base, schema, guesses, replacement).await?)
    }

    /// Another task may have done the rewrite that has brought the values back.
    fn note_repairs(&self, base: &Metadata, batch: &Batch) -> Result<(), Failure> {
        let declared = &self.settings.fitting.declared;
        if declared.iter().any(|it| it.kind == Type::Json) {
            let columns = base.schema()?.columns;
            let repaired = columns.iter().filter(|column| {
                column.kind == Type::Json
                    && declared.iter().any(|it| it.name.eq_ignore_ascii_case(&column.name))
            });
            repaired.for_each(|column| batch.overflows.note_repair(&column.name));
        }
        Ok(())
    }
}

/// Reads the keys of the table, and the positions of their last changes.
async fn load_keys(
    target: &Target<'_>,
    table: &mut Table,
    delivery: &str,
    indexes: &[usize],
) -> Result<(), Failure> {
    let Batch { plan, records, .. } = target.batch;
    if !target.key_columns.is_empty() {
        table.index_keys(target.base, &target.key_columns).await?;
    }
    if target.settings.changes.keeps_positions() {
        let mut starts = BTreeMap::new();
        for index in indexes {
            starts.entry(records[*index].partition).or_insert(records[*index].offset);
        }
        let name = format!("{delivery}.{}", plan.topic);
        table.load_log(target.base, &name, &plan.topic_id.to_string(), &target.key_columns, &starts).await?;
    }
    Ok(())
}

/// The rejections of the attempt that committed the batch. The table may have changed since, so they are computed again
/// only if its snapshot has expired.
async fn earlier_rejections(target: &Target<'_>, table: &mut Table) -> Result<Vec<Rejection>, Failure> {
    target.note_overflows().await;
    if target.stops {
        return Ok(Vec::new());
    }
    let text = table.note(target.base, &commit_name(&target.batch.plan)).await?;
    if let Some(rejections) = text.and_then(|text| note::read(target.batch, &text)) {
        return Ok(rejections);
    }
    if !target.key_columns.is_empty() {
        table.index_keys(target.base, &target.key_columns).await?;
    }
    let all: Vec<_> = (0..target.batch.records.len()).collect();
    Ok(note::in_order(Selection::new(target, table, &EarlyDeletes::new(), &all).await.rejections))
}
