//! Inserts rows into ClickHouse.
//!
//! **Invariant:** a batch is one insert with one deduplication token. The search for bad rows uses a table that stores
//! nothing, so it cannot change what a repetition inserts.

mod types;

use std::io::Write;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::BoxFuture;
use hyper::Method;
use rows::RowError;

use super::endpoint::Endpoint;
use super::payload::{batch_id, guid};
use super::tables::cell::Kind;
use super::tables::search::Search;
use super::tables::{Dialect, Evolution, PLANS_MAX, Table, TableColumn};
use crate::batch::{Batch, share_thread};
use crate::changes::{Change, Changes, Mode};
use crate::destination::{Context, Destination, Failure, Rejection};
use crate::options::{Options, SettingError};
use types::{DELETED, Types, VERSION, quoted};

/// The least number of parts whose tokens a table must remember.
const WINDOW_MIN: u64 = 100;
const SETTINGS: &str =
    "wait_end_of_query=1&async_insert=0&insert_deduplicate=1&max_insert_block_size=1000000000";
/// A violated constraint, and the errors of the expressions of computed columns.
const ROW_ERRORS: [u32; 20] =
    [469, 395, 6, 27, 32, 36, 38, 41, 69, 70, 72, 117, 153, 190, 349, 376, 407, 675, 676, 691];
/// The body of an insert may be this much larger than twice the values of its batch.
const GROWTH_BYTES_MAX: usize = 64 << 20;
/// Unknown names, and errors of syntax, authentication and permissions.
const REFUSALS: [u32; 9] = [16, 60, 62, 81, 115, 164, 452, 497, 516];

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    let endpoint = Endpoint::open(url, options, context)?;
    let (database, table) =
        (options.text("database").unwrap_or_else(|| "default".to_owned()), options.required("table")?);
    let changes = Changes::new(options)?;
    let name = format!("{}.{}", quoted(&database, '`'), quoted(&table, '`'));
    Ok(Box::new(ClickHouse { endpoint, database, table, name, changes, evolution: Evolution::new(options)? }))
}

struct ClickHouse {
    endpoint: Endpoint,
    database: String,
    table: String,
    /// The database and the table in quotes.
    name: String,
    changes: Changes,
    evolution: Evolution,
}

impl Destination for ClickHouse {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let statement =
                format!("SELECT name FROM system.databases WHERE name = {}", quoted(&self.database, '\''));
            if self.query::<1>(&statement).await?.is_empty() {
                return Err(Failure::Refused(format!("the database {:?} does not exist", self.database)));
            }
            self.describe().await.map(drop)
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(async move {
            for _ in 0..PLANS_MAX {
                let (stored, window) = self.describe().await?;
                let layout = stored.layout(&Types, self.evolution, &self.changes, batch).await;
                if layout.table != stored {
                    self.change(&stored, &layout.table).await?;
                    continue;
                }
                let (mut rejections, mut indexes) = (layout.rejections, layout.accepted);
                let insert = Insert { server: self, table: &stored, window, batch };
                if insert.send(&self.name, &indexes).await?.is_some() {
                    indexes = insert.search(&indexes, &mut rejections).await?;
                    if let Some(why) = insert.send(&self.name, &indexes).await? {
                        return Err(Failure::Refused(format!(
                            "a materialized view or a projection of {} rejects a row: {why}",
                            self.name
                        )));
                    }
                }
                rejections.sort_by_key(|rejection| rejection.index);
                return Ok(rejections);
            }
            Err(Failure::Unavailable(format!("the columns of the table {} keep changing", self.name)))
        })
    }
}

impl ClickHouse {
    /// The inner error is caused by a row. An error may follow the status 200.
    async fn send(
        &self,
        settings: &str,
        headers: &[(&'static str, &str)],
        body: Bytes,
    ) -> Result<Result<Bytes, RowError>, Failure> {
        let response =
            self.endpoint.send(Method::POST, &format!("/?{SETTINGS}{settings}"), headers, body).await?;
        let text = String::from_utf8_lossy(response.body());
        let is_success = response.status().is_success();
        let error = text.lines().filter(|line| !is_success || !line.starts_with('[')).find_map(|line| {
            let message = &line[line.find("Code: ")?..];
            Some((
                message["Code: ".len()..].split('.').next()?.parse::<u32>().ok()?,
                self.endpoint.excerpt(message),
            ))
        });
        let server = self.endpoint.server();
        match error {
            None if is_success => Ok(Ok(response.into_body())),
            None => Err(self.endpoint.failure(&response)),
            Some((code, why)) if ROW_ERRORS.contains(&code) => Ok(Err(RowError(why))),
            Some((code, why)) if REFUSALS.contains(&code) => {
                Err(Failure::Refused(format!("{server} refused a request: {why}")))
            }
            Some((_, why)) => Err(Failure::Unavailable(format!("a request to {server} failed: {why}"))),
        }
    }

    fn unexpected(&self, body: &[u8]) -> Failure {
        let text = self.endpoint.excerpt(&String::from_utf8_lossy(body));
        Failure::Unavailable(format!("{} sent an unexpected response: {text}", self.endpoint.server()))
    }

    async fn query<const N: usize>(&self, statement: &str) -> Result<Vec<[String; N]>, Failure> {
        let body = Bytes::copy_from_slice(statement.as_bytes());
        let body = self
            .send("&default_format=JSONCompactEachRow", &[], body)
            .await?
            .map_err(|why| Failure::Refused(why.0))?;
        let rows = serde_json::Deserializer::from_slice(&body).into_iter::<Vec<String>>();
        rows.map(|row| row.ok().and_then(|row| row.try_into().ok()).ok_or_else(|| self.unexpected(&body)))
            .collect()
    }

    /// Also returns the number of parts whose tokens the table remembers.
    async fn describe(&self) -> Result<(Table, u64), Failure> {
        let (database, name) = (quoted(&self.database, '\''), quoted(&self.table, '\''));
        let statement = format!(
            "SELECT engine, engine_full, sorting_key FROM system.tables WHERE database = {database} AND name = {name}"
        );
        let mut table = Table::default();
        let Some([engine, definition, sorting_key]) = self.query(&statement).await?.pop() else {
            return Ok((table, 0));
        };
        let is_replicated = engine.starts_with("Replicated") || engine.starts_with("Shared");
        let setting = format!("{}replicated_deduplication_window", if is_replicated { "" } else { "non_" });
        let window = match definition.rsplit_once(&format!(" {setting} = ")) {
            Some((_, rest)) => rest.split(',').next().unwrap_or_default().trim_matches('\'').to_owned(),
            None => {
                let statement =
                    format!("SELECT value FROM system.merge_tree_settings WHERE name = '{setting}'");
                self.query::<1>(&statement).await?.concat().concat()
            }
        };
        let window =
            window.parse().ok().filter(|window| *window >= WINDOW_MIN && engine.ends_with("MergeTree"));
        let window = window.ok_or_else(|| {
            let name = &self.name;
            Failure::Refused(format!(
                "{name} does not deduplicate: it must be a MergeTree with {setting} of at least {WINDOW_MIN}"
            ))
        })?;
        let statement = format!(
            "SELECT name, type, default_kind, toString(is_in_sorting_key), toString(is_in_partition_key) \
             FROM system.columns WHERE database = {database} AND table = {name} ORDER BY position"
        );
        for [name, sql_type, default, is_key, is_partitioning] in self.query(&statement).await? {
            let is_own = self.is_keyed() && [VERSION, DELETED].contains(&&*name);
            // A deletion has only the key, and must reach the partition of its row.
            let is_outside_of_key = self.is_keyed() && is_partitioning == "1" && is_key != "1";
            if is_outside_of_key || name == VERSION && is_own && sql_type != "UInt64" {
                return Err(self.not_for_upserts());
            }
            let is_writable = ["", "DEFAULT"].contains(&&*default) && !is_own;
            let kind = if is_writable { Types.kind(&sql_type) } else { Kind::Unwritable };
            table.key.extend((self.is_keyed() && is_key == "1").then(|| name.clone()));
            table.push(TableColumn { name, sql_type, kind, ..Default::default() });
        }
        table.key.sort();
        let mut wanted = self.changes.key_fields().to_vec();
        wanted.sort();
        let sorting_key =
            sorting_key.strip_prefix('(').and_then(|it| it.strip_suffix(')')).unwrap_or(&sorting_key);
        // An expression in the sorting key would merge the rows of different keys.
        let has_key = !table.key.is_empty()
            && sorting_key
                .split(", ")
                .all(|part| table.key.iter().any(|it| it == part || quoted(it, '`') == part))
            && (wanted.is_empty() || wanted == table.key);
        let replaces =
            engine.ends_with("ReplacingMergeTree") && definition.contains(&format!("{VERSION}, {DELETED})"));
        if self.is_keyed() && !(has_key && replaces) {
            return Err(self.not_for_upserts());
        }
        Ok((table, window))
    }

    /// The expressions of the partition key, the sorting key and the indexes.
    async fn key_expressions(&self) -> Result<Vec<String>, Failure> {
        let (database, name) = (quoted(&self.database, '\''), quoted(&self.table, '\''));
        let keys = format!(
            "SELECT arrayJoin([partition_key, sorting_key]) FROM system.tables WHERE database = {database} AND name = {name}"
        );
        let indexes = format!(
            "SELECT expr FROM system.data_skipping_indices WHERE database = {database} AND table = {name}"
        );
        let mut expressions = self.query::<1>(&keys).await?.concat();
        match self.query::<1>(&indexes).await {
            Ok(rows) => expressions.extend(rows.concat()),
            // The user may lack the permission to list them.
            Err(Failure::Refused(_)) => {}
            Err(failure) => return Err(failure),
        }
        expressions.retain(|it| !it.is_empty());
        Ok(expressions)
    }

    fn is_keyed(&self) -> bool {
        self.changes.mode() != Mode::Append
    }

    fn not_for_upserts(&self) -> Failure {
        Failure::Refused(format!(
            "{} cannot take upserts: it must be a ReplacingMergeTree({VERSION}, {DELETED}) with {VERSION} UInt64, \
             ordered by exactly the fields of the key, and partitioned by no other field",
            self.name
        ))
    }

    async fn change(&self, stored: &Table, new: &Table) -> Result<(), Failure> {
        let prefix = if stored.exists() { "ADD COLUMN IF NOT EXISTS " } else { "" };
        let added = new.columns[stored.columns.len()..].iter();
        let added: Vec<_> =
            added.map(|it| format!("{prefix}{} {}", quoted(&it.name, '`'), it.sql_type)).collect();
        let (name, added) = (&self.name, added.join(", "));
        let fields = Some(self.changes.key_fields()).filter(|it| !it.is_empty()).unwrap_or(&new.key);
        let key = fields.iter().map(|name| quoted(name, '`')).collect::<Vec<_>>().join(", ");
        let settings = "SETTINGS non_replicated_deduplication_window = 1000";
        let statement = match (stored.exists(), self.is_keyed()) {
            (true, _) => format!("ALTER TABLE {name} {added}"),
            (false, false) => {
                format!(
                    "CREATE TABLE IF NOT EXISTS {name} ({added}) ENGINE = MergeTree ORDER BY tuple() {settings}"
                )
            }
            (false, true) => format!(
                "CREATE TABLE IF NOT EXISTS {name} ({added}, {VERSION} UInt64, {DELETED} UInt8) \
                 ENGINE = ReplacingMergeTree({VERSION}, {DELETED}) ORDER BY ({key}) {settings}"
            ),
        };
        self.query::<0>(&statement).await.map(drop)
    }
}

struct Insert<'a> {
    server: &'a ClickHouse,
    table: &'a Table,
    window: u64,
    batch: &'a Batch,
}

impl Insert<'_> {
    /// Returns the server's reason if it rejects a row. It checks constraints before it stores or deduplicates.
    async fn send(&self, name: &str, indexes: &[usize]) -> Result<Option<String>, Failure> {
        if indexes.is_empty() {
            return Ok(None);
        }
        let body = self.body(name, indexes).await.map_err(|why| Failure::Refused(why.0))?;
        let token = guid(batch_id(&self.batch.plan));
        let settings =
            format!("&insert_deduplication_token={token}&max_partitions_per_insert_block={}", self.window);
        match self.server.send(&settings, &[("content-encoding", "gzip")], body.into()).await? {
            Ok(body) if !body.trim_ascii().is_empty() => Err(self.server.unexpected(&body)),
            result => Ok(result.err().map(|why| without_table(why.0))),
        }
    }

    /// The format is binary, because the server's parsers of text round some numbers.
    async fn body(&self, name: &str, indexes: &[usize]) -> Result<Vec<u8>, RowError> {
        let is_written = |column: &TableColumn| column.kind != Kind::Unwritable;
        let columns = self.table.columns.iter().filter(|it| is_written(it)).map(|it| &*it.name);
        let own = [VERSION, DELETED].into_iter().filter(|_| self.server.is_keyed());
        let names = columns.chain(own).map(|name| quoted(name, '`')).collect::<Vec<_>>().join(", ");
        let mut pending = format!("INSERT INTO {name} ({names}) FORMAT RowBinaryWithDefaults\n").into_bytes();
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        let values = self.batch.records.iter().filter_map(|record| record.value.as_ref());
        let bytes_max = 2 * values.map(Bytes::len).sum::<usize>() + GROWTH_BYTES_MAX;
        for &index in indexes {
            share_thread(index).await;
            if encoder.get_ref().len() > bytes_max {
                return Err(RowError(format!(
                    "the rows of one batch take more than {} MiB: select fewer fields with jq, or reset the delivery \
                     with a lower batch.bytes",
                    bytes_max >> 20
                )));
            }
            let record = &self.batch.records[index];
            let change = self.server.changes.change(&*self.batch.decoder, record)?;
            let (Change::Append { row, .. } | Change::Upsert { row, .. } | Change::Delete { key: row }) =
                &change
            else {
                continue;
            };
            for (column, cell) in self.table.columns.iter().zip(self.table.cells(&Types, row)?) {
                if is_written(column) {
                    pending.push(cell.is_none().into());
                    cell.iter().for_each(|cell| types::write(&column.kind, cell, &mut pending));
                }
            }
            if self.server.is_keyed() {
                pending.push(0);
                pending.extend(self.batch.plan.version(record).to_le_bytes());
                pending.extend([0, matches!(change, Change::Delete { .. }).into()]);
            }
            encoder.write_all(&pending).expect("a vector accepts every write");
            pending.clear();
        }
        Ok(encoder.finish().expect("a vector accepts every write"))
    }

    /// Returns the good records. An empty copy of the table has the same constraints and computed columns, and one
    /// more column that computes the keys and indexes.
    async fn search(
        &self,
        indexes: &[usize],
        rejections: &mut Vec<Rejection>,
    ) -> Result<Vec<usize>, Failure> {
        let (server, plan) = (self.server, &self.batch.plan);
        let copy =
            format!("{}.weir_check_{:x}_{}", quoted(&server.database, '`'), plan.delivery_id.0, plan.task);
        let drop = format!("DROP TABLE IF EXISTS {copy}");
        server.query::<0>(&drop).await?;
        server.query::<0>(&format!("CREATE TABLE {copy} AS {} ENGINE = Null", server.name)).await?;
        let expressions = server.key_expressions().await?;
        if !expressions.is_empty() {
            let column = format!("weir_check UInt8 MATERIALIZED ignore({})", expressions.join(", "));
            server.query::<0>(&format!("ALTER TABLE {copy} ADD COLUMN {column}")).await?;
        }
        let (mut search, mut good) = (Search::new(indexes.len(), indexes.len()), Vec::new());
        while let Some(range) = search.range() {
            match self.send(&copy, &indexes[range.clone()]).await? {
                Some(reason) => rejections
                    .extend(search.failed(&range).map(|at| Rejection { index: indexes[at], reason })),
                None => {
                    search.succeeded(&range);
                    good.extend(&indexes[range]);
                }
            }
        }
        server.query::<0>(&drop).await?;
        Ok(good)
    }
}

/// The message names the copy of the table with its random id, which a repetition would not have.
fn without_table(message: String) -> String {
    let parts = message
        .split_once(" for table ")
        .and_then(|(head, rest)| Some((head, rest.split_once(" is violated")?.1)));
    match parts {
        Some((head, tail)) => format!("{head} is violated{tail}"),
        None => message,
    }
}
