//! Copies rows into PostgreSQL or Redshift.
//!
//! **Invariant:** the rows of a batch, its number and its rejections are committed in one transaction, under a lock of
//! the task.

mod catalog;
mod connection;
mod load;
mod pool;
mod positions;
mod preview;
mod progress;
mod redshift;
mod schedule;
mod settings;
mod statements;
mod step;
mod tls;
mod traits;
mod types;
mod values;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use host::Host;

use super::objects;
use super::tables::{self, PLANS_MAX, Rules};
use crate::batch::Batch;
use crate::changes::{self, Mode};
use crate::destination::{Context, Destination, Failure, Forecast, Rejection};
use crate::fitting;
use crate::options::{self, Options, SettingError};
use catalog::{Catalog, TableName};
use connection::{Connection, QueryError, Server};
use load::Load;
use pool::Pool;
use positions::Positions;
use progress::{Progress, State};
use redshift::Staging;
use step::Missing;
use types::{Product, Types};

pub(crate) const TABLES: &[options::Table] =
    &[settings::SETTINGS, tables::SETTINGS, changes::SETTINGS, fitting::SETTINGS, objects::STORE_SETTINGS];

const ALL_PRIVILEGES: &[&str] = &["SELECT", "INSERT", "UPDATE", "DELETE"];

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    context.allowed.check(url)?;
    let pool_key = format!("{url} {:?}", options.peek(&settings::USER)?);
    let server = Server::new(url, options, context)?;
    let product = server.product;
    let [schema, table] = settings::table_name(options)?;
    let named = |table: String| -> Result<TableName, SettingError> {
        let name = TableName::new(product, &schema, &table)?;
        context.allowed.check_below(url, &name.parts())?;
        Ok(name)
    };
    let table = named(table)?;
    let progress = named(options.get(&settings::PROGRESS_TABLE)?)?;
    let positions = named(options.get(&settings::POSITIONS_TABLE)?)?;
    if table == progress {
        return Err(SettingError::conflict("table and progress.table must differ"));
    }
    if positions == table || positions == progress {
        return Err(SettingError::conflict("positions.table must differ from table and progress.table"));
    }
    let rules = Rules::new(options)?;
    let is_keyed = rules.changes.mode() != Mode::Append;
    if product == Product::Redshift && is_keyed {
        return Err(SettingError::conflict("Redshift supports only mode=append"));
    }
    let missing = match rules.has_new_defaults {
        true => options.get(&settings::MISSING)?,
        false => options.find(&settings::MISSING)?.unwrap_or(Missing::Null),
    };
    Ok(Box::new(Postgres {
        staging: (product == Product::Redshift).then(|| Staging::new(options, context)).transpose()?,
        positions: (is_keyed && rules.changes.keeps_positions())
            .then(|| Positions::new(positions, &context.name, &table)),
        catalog: Catalog { types: Types::new(product, &rules), table, rules, missing },
        progress: Progress { product, table: progress, delivery: context.name.clone() },
        pool: context.pools.share(&pool_key, Pool::new(server)),
        host: context.host.clone(),
        has_own_tables: false,
    }))
}

struct Postgres {
    host: Host,
    pool: Arc<Pool>,
    catalog: Catalog,
    progress: Progress,
    positions: Option<Positions>,
    staging: Option<Staging>,
    /// The last write has found the tables for the progress and the positions.
    has_own_tables: bool,
}

impl Destination for Postgres {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let lease = self.pool.lease().await?;
            let connection = &lease.connection;
            let Catalog { table, rules, .. } = &self.catalog;
            let privileges =
                if rules.changes.mode() == Mode::Append { &["INSERT"][..] } else { ALL_PRIVILEGES };
            if rules.has_new_defaults {
                table.check_case(connection).await?;
            }
            table.check_privileges(connection, privileges).await?;
            self.progress.table.check_privileges(connection, &["SELECT", "INSERT", "DELETE"]).await?;
            if let Some(positions) = &self.positions {
                positions.table.check_privileges(connection, ALL_PRIVILEGES).await?;
            }
            self.catalog.describe(connection).await?;
            lease.release();
            match &self.staging {
                Some(staging) => staging.test().await,
                None => Ok(()),
            }
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(async move {
            let lease = self.pool.lease().await?;
            if !std::mem::take(&mut self.has_own_tables) {
                self.progress.create(&lease.connection).await?;
                if let Some(positions) = &self.positions {
                    positions.create(&lease.connection).await?;
                }
            }
            let rejections = self.commit(&lease.connection, batch).await?;
            lease.release();
            self.has_own_tables = true;
            Ok(rejections)
        })
    }

    fn preview<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Forecast, Failure>> {
        Box::pin(async move {
            let lease = self.pool.lease().await?;
            preview::forecast(&self.catalog, &lease.connection, batch, &self.host).await
        })
    }
}

impl Postgres {
    async fn commit(&self, connection: &Connection, batch: &Batch) -> Result<Vec<Rejection>, Failure> {
        let Catalog { types, table: name, rules, .. } = &self.catalog;
        // The rows that Redshift has rejected, in the order of the batch.
        let mut bad_rows: Vec<Rejection> = Vec::new();
        for _ in 0..PLANS_MAX {
            connection.begin().await?;
            let state = self.progress.lock(connection, batch).await?;
            if let State::Committed(rejections) = state {
                connection.run("ROLLBACK").await?;
                return Ok(rejections);
            }
            let stored = self.catalog.lock(connection).await?;
            let layout = stored.layout(types, rules, batch).await;
            if layout.table != stored {
                // In a transaction of its own, because it blocks readers, and two tasks with locks would deadlock.
                connection.run("ROLLBACK").await?;
                let forget = self.positions.as_ref().filter(|_| !stored.exists()).map(Positions::forget_rows);
                self.catalog.change(connection, &stored, &layout.table, forget).await?;
                continue;
            }
            if let Some(positions) = &self.positions {
                positions.lock(connection, !layout.truncates.is_empty()).await?;
                if matches!(state, State::First) {
                    positions.rewind(connection, batch).await?;
                }
            }
            let mut load = Load::new(connection, &self.catalog, &stored, batch).await?;
            load.positions = self.positions.as_ref();
            let mut rejections = [layout.rejections, bad_rows.clone()].concat();
            let mut indexes = layout.accepted;
            if self.staging.is_some() {
                rejections.extend(redshift::check(&load, &indexes).await);
            }
            remove_rejected(batch, &mut rejections, &mut indexes);
            match &self.staging {
                _ if indexes.is_empty() => {}
                None => rejections.extend(Box::pin(load.run(&indexes)).await?),
                Some(staging) => match Box::pin(staging.load(&load, &indexes)).await {
                    Err(QueryError { reason: Some(_), .. }) if bad_rows.is_empty() => {
                        connection.run("ROLLBACK").await?;
                        bad_rows = Box::pin(staging.search(&load, &indexes)).await?;
                        continue;
                    }
                    result => result?,
                },
            }
            remove_rejected(batch, &mut rejections, &mut indexes);
            self.progress.store(connection, batch, &rejections).await?;
            connection.run("COMMIT").await?;
            return Ok(rejections);
        }
        Err(Failure::Unavailable(format!("the columns of the table {name} keep changing")))
    }
}

/// Sorts the rejections. If the batch stops at the first one, the later records and rejections are removed too.
fn remove_rejected(batch: &Batch, rejections: &mut Vec<Rejection>, indexes: &mut Vec<usize>) {
    rejections.sort_by_key(|rejection| rejection.index);
    rejections.dedup_by_key(|rejection| rejection.index);
    if let Some(first) = rejections.first().filter(|_| batch.stops_at_rejection) {
        let end = batch.record_start(first.index);
        indexes.retain(|index| *index < end);
        rejections.truncate(1);
    }
    indexes.retain(|index| rejections.binary_search_by_key(index, |it| it.index).is_err());
}
