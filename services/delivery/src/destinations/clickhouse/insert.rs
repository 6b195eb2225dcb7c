//! Sends rows, and finds those that the server rejects.

use std::io::Write;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use rows::RowError;

use super::ClickHouse;
use super::binary::is_written;
use super::catalog::Stored;
use super::server::Exception;
use super::types::quoted;
use crate::batch::{Batch, share_thread};
use crate::destination::{Failure, Rejection};
use crate::destinations::payload::{derived_id, guid};
use crate::destinations::tables::search::Search;

/// The body of an insert may be this much larger than twice the values of its batch.
const GROWTH_BYTES_MAX: usize = 64 << 20;
/// For a table without a deduplication window. The server's default is too low for a backfill.
const PARTITIONS_MAX: u64 = 1000;

/// The server drops an insert whose token it remembers.
#[derive(Clone, Copy)]
pub(super) enum Token {
    Fixed(u128),
    /// Derives from this id and the rows.
    OfRows(u128),
    Random,
}

pub(super) struct Insert<'a> {
    pub(super) destination: &'a ClickHouse,
    pub(super) stored: &'a Stored,
    pub(super) batch: &'a Batch,
    /// The columns that follow the written ones in each row.
    pub(super) own_columns: &'a [&'a str],
    /// Returns the row with this number. Rows are compressed one at a time.
    pub(super) encode: &'a (dyn Fn(usize) -> Result<Vec<u8>, RowError> + Sync),
}

impl Insert<'_> {
    /// The server checks constraints before it stores or deduplicates.
    pub(super) async fn send(&self, rows: &[usize], token: Token) -> Result<Option<Exception>, Failure> {
        if rows.is_empty() {
            return Ok(None);
        }
        self.send_to(&self.destination.name, rows, token).await
    }

    async fn send_to(&self, name: &str, rows: &[usize], token: Token) -> Result<Option<Exception>, Failure> {
        let server = &self.destination.server;
        let body = self.body(name, rows).await.map_err(|why| Failure::Refused(why.0))?;
        let token = guid(match token {
            Token::Fixed(id) => id,
            Token::OfRows(id) => derived_id(id, &body),
            Token::Random => self.destination.host.entropy().u128(),
        });
        let partitions_max = self.stored.window.unwrap_or(PARTITIONS_MAX);
        let mut settings =
            format!("&insert_deduplication_token={token}&max_partitions_per_insert_block={partitions_max}");
        if self.stored.has_json() {
            settings.push_str("&input_format_binary_read_json_as_string=1");
        }
        if self.stored.is_distributed {
            settings.push_str("&insert_distributed_sync=1");
        }
        match server.send(&settings, &[("content-encoding", "gzip")], body.into()).await? {
            Ok(body) if !body.trim_ascii().is_empty() => Err(server.unexpected(&body)),
            Err(why) if why.is_of_header() => Err(server.failure(&why)),
            result => Ok(result.err()),
        }
    }

    /// The statement, and what precedes the rows.
    fn head(&self, name: &str) -> Vec<u8> {
        let Stored { table, format, .. } = self.stored;
        let own = self.own_columns.iter().filter_map(|name| Some(&table.columns[table.position(name)?]));
        let columns: Vec<_> = table.columns.iter().filter(|it| is_written(it)).chain(own).collect();
        let names = columns.iter().map(|it| quoted(&it.name, '`')).collect::<Vec<_>>().join(", ");
        let mut head = format!("INSERT INTO {name} ({names}) FORMAT {}\n", format.name()).into_bytes();
        format.write_header(&columns, &mut head);
        head
    }

    async fn body(&self, name: &str, rows: &[usize]) -> Result<Vec<u8>, RowError> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&self.head(name)).expect("a vector accepts every write");
        let mut bytes_max = None;
        for (at, &row) in rows.iter().enumerate() {
            share_thread(at).await;
            let size = encoder.get_ref().len();
            if size > GROWTH_BYTES_MAX && size > *bytes_max.get_or_insert_with(|| self.bytes_max()) {
                return Err(RowError(format!(
                    "the rows of one batch take more than {} MiB: select fewer fields with jq, or reset the delivery \
                     with a lower batch.bytes",
                    self.bytes_max() >> 20
                )));
            }
            encoder.write_all(&(self.encode)(row)?).expect("a vector accepts every write");
        }
        Ok(encoder.finish().expect("a vector accepts every write"))
    }

    fn bytes_max(&self) -> usize {
        let values = self.batch.records.iter().filter_map(|record| record.value.as_ref());
        2 * values.map(Bytes::len).sum::<usize>() + GROWTH_BYTES_MAX
    }

    /// Returns the bad rows, and stores nothing. An empty copy of the table has the same constraints and computed
    /// columns, and one more column that computes the keys and indexes.
    pub(super) async fn check(&self, rows: &[usize], stops: bool) -> Result<Vec<Rejection>, Failure> {
        let ClickHouse { server, database, name, .. } = self.destination;
        let plan = &self.batch.plan;
        let id = derived_id(plan.delivery_id.0, name.as_bytes());
        let copy = format!("{}.weir_check_{id:x}_{}", quoted(database, '`'), plan.task);
        let drop = format!("DROP TABLE IF EXISTS {copy}");
        server.execute(&drop).await?;
        server.execute(&format!("CREATE TABLE {copy} AS {name} ENGINE = Null")).await?;
        let found = async {
            let expressions = self.destination.key_expressions().await?;
            if !expressions.is_empty() {
                let column = format!("weir_check UInt8 MATERIALIZED ignore({})", expressions.join(", "));
                server.execute(&format!("ALTER TABLE {copy} ADD COLUMN {column}")).await?;
            }
            self.bisect(&copy, rows, stops).await
        };
        let found = found.await;
        server.execute(&drop).await?;
        found
    }

    /// Inserts the good rows into this table, and returns the bad ones.
    pub(super) async fn bisect(
        &self,
        name: &str,
        rows: &[usize],
        stops: bool,
    ) -> Result<Vec<Rejection>, Failure> {
        let server = &self.destination.server;
        let mut search = Search::new(rows.len(), rows.len());
        let mut rejections = Vec::new();
        while let Some(range) = search.range().filter(|_| !stops || rejections.is_empty()) {
            match self.send_to(name, &rows[range.clone()], Token::Random).await? {
                Some(why) => {
                    let bad = search.failed(&range);
                    rejections
                        .extend(bad.map(|at| Rejection { index: rows[at], reason: server.reason(&why) }));
                }
                None => search.succeeded(&range),
            }
            // No row is the cause of what also fails without rows.
            if range.len() == rows.len()
                && let Some(why) = self.send_to(name, &[], Token::Random).await?
            {
                return Err(server.refusal(&why));
            }
        }
        Ok(rejections)
    }

    /// For an error that the copy of the table does not have.
    pub(super) fn unexplained(&self, why: &Exception) -> Failure {
        let ClickHouse { server, name, .. } = self.destination;
        if !why.is_of_computation() {
            return server.failure(why);
        }
        let advice = if self.destination.is_keyed() {
            ""
        } else {
            "; with guarantee=at-least-once, only that row is rejected"
        };
        Failure::Refused(format!(
            "a materialized view or a projection of {name} rejects a row: {}{advice}",
            server.reason(why)
        ))
    }
}
