//! Finds the rows that the server would reject, in a transaction that is never committed.
//!
//! It does not alter or truncate an existing table, because that would block the table's users.

use std::time::Duration;

use host::Host;
use rows::Growth;

use super::catalog::Catalog;
use super::connection::Connection;
use super::load::Load;
use super::types::Product;
use super::versions::Versions;
use crate::batch::Batch;
use crate::destination::{Failure, Forecast, Rejection};
use crate::destinations::tables::layout::Layout;
use crate::destinations::tables::{Rules, Table};

/// How long the transaction may hold locks of rows.
const TRIAL_TIME: Duration = Duration::from_secs(5);
/// Below the default of `deadlock_timeout`, so that a deadlock ends the trial and not the other transaction.
const LOCK_WAIT_MS: u32 = 500;

const NO_SCHEMA: &str = "the events have no schema, so the new table stores dates and times as numbers, and decimals \
    as Base64: set schemas.enable=true in Kafka Connect, or create the table with the source's definition";

/// The caller must close the connection, which may still have a transaction.
pub(super) async fn forecast(
    catalog: &Catalog,
    connection: &Connection,
    batch: &Batch,
    host: &Host,
) -> Result<Forecast, Failure> {
    if let Some(rejections) = catalog.table.rejections(connection, batch).await? {
        return Ok(Forecast { rejections, ..Forecast::default() });
    }
    let stored = catalog.describe(connection).await?;
    let layout = stored.layout(catalog, &catalog.rules, batch).await;
    let mut forecast = layout.forecast(&stored);
    if layout.accepted.is_empty() {
        return Ok(forecast);
    }
    if !stored.exists()
        && catalog.rules.is_debezium()
        && !batch.records.iter().any(|it| batch.decoder.has_schema(it))
    {
        forecast.notes.push(NO_SCHEMA.to_owned());
    }
    let indexes = testable(catalog, &stored, &layout, batch).await;
    if indexes.len() < layout.accepted.len() {
        forecast.notes.push(format!(
            "the server has not checked {} records, because a dry run neither alters nor truncates a table",
            layout.accepted.len() - indexes.len()
        ));
    }
    if catalog.product == Product::Redshift {
        let load = Load::new(connection, catalog, &layout.table, batch, None).await?;
        forecast.rejections.extend(super::redshift::check(&load, &layout.accepted).await);
        forecast
            .notes
            .push("Redshift has not checked the rows, because a dry run stages no objects".to_owned());
    } else {
        let new = (!stored.exists()).then_some(&layout.table);
        let trial = Box::pin(try_rows(catalog, connection, new, batch, &indexes));
        let late = |_| Err(Failure::Unavailable(format!("it needs more than {} s", TRIAL_TIME.as_secs())));
        match host.clock().timeout(TRIAL_TIME, trial).await.unwrap_or_else(late) {
            Ok(rejections) => forecast.rejections.extend(rejections),
            Err(Failure::Unavailable(why)) => {
                forecast.notes.push(format!("the server has not checked the rows: {why}"))
            }
            Err(failure) => return Err(failure),
        }
    }
    forecast.rejections.sort_by_key(|rejection| rejection.index);
    Ok(forecast)
}

/// The accepted records that precede a truncation, and whose values fit the columns that exist.
async fn testable(catalog: &Catalog, stored: &Table, layout: &Layout, batch: &Batch) -> Vec<usize> {
    let mut indexes = layout.accepted.clone();
    indexes.retain(|index| layout.truncates.first().is_none_or(|first| index < first));
    if stored.exists() && *stored != layout.table {
        let rules = Rules { growth: Growth::Ignore, ..catalog.rules.clone() };
        let fitting = stored.layout(catalog, &rules, batch).await.accepted;
        indexes.retain(|index| fitting.binary_search(index).is_ok());
    }
    indexes
}

async fn try_rows(
    catalog: &Catalog,
    connection: &Connection,
    new: Option<&Table>,
    batch: &Batch,
    mut indexes: &[usize],
) -> Result<Vec<Rejection>, Failure> {
    let trial_ms = TRIAL_TIME.as_millis();
    let limits = format!(
        "SET LOCAL lock_timeout = {LOCK_WAIT_MS}; SET LOCAL statement_timeout = {trial_ms}; \
         SET LOCAL idle_in_transaction_session_timeout = {trial_ms}"
    );
    connection.begin().await?;
    connection.run(&limits).await?;
    if let Some(new) = new.filter(|it| it.exists()) {
        connection.run(&catalog.statements(&Table::default(), new).join("; ")).await?;
    }
    let table = catalog.lock(connection).await?;
    let load = Load::new(connection, catalog, &table, batch, None).await?;
    let mut rejections = Vec::new();
    while !indexes.is_empty() {
        let mut versions = Versions::default();
        rejections.extend(load.run(indexes, &mut versions).await?);
        indexes = &indexes[indexes.partition_point(|it| versions.admits(*it))..];
    }
    connection.run("ROLLBACK").await?;
    Ok(rejections)
}
