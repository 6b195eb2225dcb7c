//! Inserts rows into ClickHouse.
//!
//! **Invariant:** with `guarantee=exactly-once`, a batch of appends is one insert with one deduplication token. The
//! search for bad rows uses a table that stores nothing, so it cannot change what a repetition inserts.

mod binary;
mod catalog;
mod insert;
mod lookups;
mod nested;
mod round;
mod server;
mod types;
mod upserts;

use futures_util::future::BoxFuture;
use host::Host;
use rows::RowError;

use self::catalog::Stored;
use self::insert::{Insert, Token};
use self::server::Server;
use self::types::{POSITION, quoted};
use self::upserts::Upserts;
use super::endpoint::{self, Endpoint};
use super::keyed::{Age, Mark};
use super::payload::batch_id;
use super::rejections::Rejections;
use super::tables::layout::Layout;
use super::tables::{self, PLANS_MAX, Rules};
use crate::batch::Batch;
use crate::changes::{self, Change, Mode};
use crate::destination::{Context, Destination, Failure, Forecast, Rejection};
use crate::fitting;
use crate::options::{Choice, Options, SettingError, Table, Text, settings};

settings! { SETTINGS;
    TABLE: Text = Text, "table", Output, "The table; required. The delivery creates a missing one.";
    DATABASE: Text = Text, "database" = "default", Output, "The database of the table.";
    IS_EXACTLY_ONCE: Choice<bool> = Choice(&[("exactly-once", true), ("at-least-once", false)]),
        "guarantee" = "exactly-once", Output, "`at-least-once` also accepts tables that cannot drop a repeated batch.";
    HAS_NULL_AS_DEFAULT: Choice<bool> = Choice(&[("default", true), ("reject", false)]), "nulls", Output,
        "What null does in a column that is not `Nullable`. The default is `default`, and `reject` with `defaults=0.2`.";
}

const EARLY_DELETES_MAX: usize = 100_000;

pub(crate) const TABLES: &[Table] =
    &[SETTINGS, tables::SETTINGS, changes::SETTINGS, fitting::SETTINGS, endpoint::SETTINGS];

/// Stored values arrive in hexadecimal.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    let mut endpoint = Endpoint::open(url, options, context)?;
    endpoint.response_bytes_max = Some(RESPONSE_BYTES_MAX);
    // The server would run that statement, on a table that the operator's list was not checked for.
    if form_urlencoded::parse(endpoint.query().unwrap_or_default().as_bytes())
        .any(|(name, _)| name == "query")
    {
        return Err(SettingError::Url("the URL and secret.query must not have the parameter query"));
    }
    let database = options.get(&DATABASE)?;
    let table = options.get(&TABLE)?;
    context.allowed.check_below(url, &[&database, &table])?;
    Ok(Box::new(ClickHouse {
        server: Server { endpoint },
        host: context.host.clone(),
        name: format!("{}.{}", quoted(&database, '`'), quoted(&table, '`')),
        has_example_database: options.is_example(DATABASE.name),
        database,
        table,
        rules: Rules::new(options)?,
        is_exactly_once: options.get(&IS_EXACTLY_ONCE)?,
        has_null_as_default: options.find(&HAS_NULL_AS_DEFAULT)?.unwrap_or(options.has_new_defaults()),
        early_truncate: None,
        early_deletes: Vec::new(),
    }))
}

struct ClickHouse {
    server: Server,
    host: Host,
    database: String,
    /// It comes from a topic or a field that is not known yet.
    has_example_database: bool,
    table: String,
    /// The database and the table in quotes.
    name: String,
    rules: Rules,
    is_exactly_once: bool,
    has_null_as_default: bool,
    /// The last truncate before the table was created.
    early_truncate: Option<Mark>,
    /// The keys that were deleted before the table existed.
    early_deletes: Vec<(String, Mark)>,
}

impl ClickHouse {
    /// Returns the text of the error.
    async fn missing_database(&self) -> Result<Option<String>, Failure> {
        let statement =
            format!("SELECT name FROM system.databases WHERE name = {}", quoted(&self.database, '\''));
        let is_missing = self.server.texts(&statement).await?.is_empty();
        Ok(is_missing.then(|| format!("the database {:?} does not exist", self.database)))
    }
}

impl Destination for ClickHouse {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            if let Some(reason) = self.missing_database().await?.filter(|_| !self.has_example_database) {
                return Err(Failure::Refused(reason));
            }
            self.describe().await.map(drop)
        })
    }

    fn check_declarations(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            if self.rules.fitting.declared.is_empty() {
                return Ok(());
            }
            let stored = self.describe().await?;
            stored.table.check_declarations(&stored.types, &self.rules)
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(async move {
            if batch.is_sparse
                && let Some(reason) = self.missing_database().await?
            {
                return Ok(Rejection::of_all(batch, &reason));
            }
            let (stored, layout) = self.prepare(batch).await?;
            let mut rejections = Rejections::default();
            let mut records = layout.accepted;
            rejections.exclude(batch, layout.rejections, &mut records);
            if !stored.table.exists() {
                self.remember_deletions(batch, &records);
            } else if self.is_keyed() {
                Upserts::new(self, &stored, batch, &mut rejections).write(&records).await?;
                self.early_deletes = Vec::new();
            } else {
                self.append(&stored, batch, records, &mut rejections).await?;
            }
            Ok(rejections.finish())
        })
    }

    fn preview<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Forecast, Failure>> {
        Box::pin(self.forecast(batch))
    }
}

impl ClickHouse {
    fn is_keyed(&self) -> bool {
        self.rules.changes.mode() != Mode::Append
    }

    /// Gives the table the columns that the batch needs.
    async fn prepare(&self, batch: &Batch) -> Result<(Stored, Layout), Failure> {
        let mut previous = None;
        for _ in 0..PLANS_MAX {
            let stored = self.describe().await?;
            batch.overflows.forget_rows();
            let layout = stored.table.layout(&stored.types, &self.rules, batch).await;
            if !layout.table.columns.starts_with(&stored.table.columns) {
                for (old, new) in stored.table.columns.iter().zip(&layout.table.columns) {
                    if old != new {
                        self.widen(new).await?;
                    }
                }
                continue;
            }
            let added = layout.table.columns.get(stored.table.columns.len()).map(|it| it.name.as_str());
            let Some(missing) = added.or(self.lacks_positions(&stored).then_some(POSITION)) else {
                return Ok((stored, layout));
            };
            if previous.as_ref() == Some(&stored.table) {
                return Err(Failure::Unavailable(format!(
                    "the column {missing:?} was added to {}, but the server does not list it",
                    self.name
                )));
            }
            self.change(&stored, &layout.table).await?;
            previous = Some(stored.table);
        }
        Err(Failure::Unavailable(format!("the columns of the table {} keep changing", self.name)))
    }

    /// Every other change would have created the table.
    fn remember_deletions(&mut self, batch: &Batch, records: &[usize]) {
        for record in records.iter().map(|index| &batch.records[*index]) {
            let Ok((change, position)) = self.rules.changes.ordered(&*batch.decoder, record) else {
                continue;
            };
            let mark = Mark::new(batch, record, position);
            if let Some(key) = self.rules.untyped_key(&change) {
                let has_room = self.early_deletes.len() < EARLY_DELETES_MAX;
                self.early_deletes.extend(has_room.then(|| (key.to_owned(), mark.deleting())));
            } else if mark.compare(self.early_truncate) == Age::Newer {
                self.early_truncate = Some(mark);
            }
        }
    }

    /// Empty unless the record has a whole row.
    fn whole_row(&self, stored: &Stored, batch: &Batch, index: usize) -> Result<Vec<u8>, RowError> {
        let record = &batch.records[index];
        let row = match stored.table.change(&stored.types, &self.rules, &*batch.decoder, record)?.0 {
            Change::Append { row, .. } => row,
            Change::Upsert { row, unchanged, .. } if unchanged.is_empty() => row,
            _ => return Ok(Vec::new()),
        };
        Ok(stored.encode(&self.rules, &row, batch.decoder.has_schema(record))?.bytes)
    }

    async fn append(
        &self,
        stored: &Stored,
        batch: &Batch,
        mut records: Vec<usize>,
        rejections: &mut Rejections,
    ) -> Result<(), Failure> {
        let encode = |index| self.whole_row(stored, batch, index);
        let insert = Insert { destination: self, stored, batch, own_columns: &[], encode: &encode };
        let stops = batch.stops_at_rejection;
        let id = batch_id(&batch.plan);
        // If the user repairs the table, a repetition has a longer prefix, which the server must not drop.
        let token = |records: &[usize]| Token::Fixed(if stops { id ^ records.len() as u128 } else { id });
        // A failed insert may store some partitions, with records that follow the rejected one.
        let checks_first = stops && stored.is_partitioned;
        if !checks_first && insert.send(&records, token(&records)).await?.is_none() {
            return Ok(());
        }
        let found = insert.check(&records, stops).await?;
        rejections.exclude(batch, found, &mut records);
        let Some(why) = insert.send(&records, token(&records)).await? else { return Ok(()) };
        if self.is_exactly_once || !why.is_of_computation() {
            return Err(insert.unexplained(&why));
        }
        // Only the table itself has its views and shards.
        let found = insert.bisect(&self.name, &records, stops).await?;
        rejections.exclude(batch, found, &mut records);
        Ok(())
    }

    async fn forecast(&self, batch: &Batch) -> Result<Forecast, Failure> {
        let stored = &self.describe().await?;
        let layout = stored.table.layout(&stored.types, &self.rules, batch).await;
        let mut forecast = layout.forecast(&stored.table);
        if !stored.table.exists() {
            return Ok(forecast);
        }
        if self.lacks_positions(stored) {
            forecast.notes.push(format!("the table gets the column {POSITION}, for order.check"));
        }
        if self.is_keyed() && !stored.has_versions {
            forecast
                .notes
                .push("the engine of the table decides which row of a key stays, not order.check".to_owned());
        }
        // New columns have no constraints. A row that needs a wider column or a new overflow column is left out.
        let encode = |index| Ok(self.whole_row(stored, batch, index).unwrap_or_default());
        let insert = Insert { destination: self, stored, batch, own_columns: &[], encode: &encode };
        match insert.check(&layout.accepted, false).await {
            Err(Failure::Refused(why)) => {
                forecast.notes.push(format!("the constraints were not checked: {why}"))
            }
            found => forecast.rejections.extend(found?),
        }
        forecast.rejections.sort_by_key(|it| it.index);
        Ok(forecast)
    }
}
