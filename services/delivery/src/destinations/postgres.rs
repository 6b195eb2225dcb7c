//! Copies rows into PostgreSQL or Redshift.
//!
//! **Invariant:** the rows of a batch, its number and its rejections are committed in one transaction, under a lock of
//! the task.

mod catalog;
mod connection;
mod load;
mod progress;
mod redshift;
mod tls;
mod types;

use futures_util::future::BoxFuture;

use super::tables::{Evolution, PLANS_MAX};
use crate::batch::Batch;
use crate::changes::{Changes, Mode};
use crate::destination::{Context, Destination, Failure, Rejection};
use crate::options::{Options, SettingError};
use catalog::{Catalog, TableName};
use connection::{Connection, QueryError, Server};
use progress::Progress;
use redshift::Staging;
use types::Product;

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    context.allowed.check(url)?;
    let server = Server::new(url, options, context)?;
    let product = server.product;
    let schema = options.text("schema").unwrap_or_else(|| "public".to_owned());
    let table = TableName::new(product, &schema, &options.required("table")?)?;
    let progress = options.text("progress.table").unwrap_or_else(|| "weir_deliveries".to_owned());
    let progress = TableName::new(product, &schema, &progress)?;
    if table == progress {
        return Err(SettingError::conflict("table and progress.table must differ"));
    }
    let changes = Changes::new(options)?;
    if product == Product::Redshift && changes.mode() != Mode::Append {
        return Err(SettingError::conflict("Redshift supports only mode=append"));
    }
    let writer = Writer {
        staging: (product == Product::Redshift).then(|| Staging::new(options, context)).transpose()?,
        evolution: Evolution::new(options)?,
        catalog: Catalog { product, table, changes },
        progress: Progress { product, table: progress, delivery: context.name.clone() },
    };
    Ok(Box::new(Postgres { server, writer, idle: None }))
}

struct Postgres {
    server: Server,
    writer: Writer,
    /// Outside of a transaction. A write owns the connection, so a write that fails or is dropped closes it.
    idle: Option<Connection>,
}

struct Writer {
    catalog: Catalog,
    progress: Progress,
    evolution: Evolution,
    staging: Option<Staging>,
}

impl Destination for Postgres {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let connection = self.server.connect().await?;
            let Writer { catalog, progress, staging, .. } = &self.writer;
            let privileges: &[&str] = match catalog.changes.mode() {
                Mode::Append => &["INSERT"],
                _ => &["SELECT", "INSERT", "UPDATE", "DELETE"],
            };
            catalog.table.check_privileges(&connection, privileges).await?;
            progress.table.check_privileges(&connection, &["SELECT", "INSERT", "DELETE"]).await?;
            catalog.describe(&connection).await?;
            match staging {
                Some(staging) => staging.test().await,
                None => Ok(()),
            }
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(async move {
            let connection = match self.idle.take().filter(Connection::is_open) {
                Some(connection) => connection,
                None => {
                    let connection = self.server.connect().await?;
                    self.writer.progress.create(&connection).await?;
                    connection
                }
            };
            let rejections = self.writer.write(&connection, batch).await?;
            self.idle = Some(connection);
            Ok(rejections)
        })
    }
}

impl Writer {
    async fn write(&self, connection: &Connection, batch: &Batch) -> Result<Vec<Rejection>, Failure> {
        let Catalog { product, table: name, changes } = &self.catalog;
        // The rows that Redshift has rejected, in the order of the batch.
        let mut bad_rows: Vec<Rejection> = Vec::new();
        for _ in 0..PLANS_MAX {
            connection.begin().await?;
            if let Some(rejections) = self.progress.lock(connection, batch).await? {
                connection.run("ROLLBACK").await?;
                return Ok(rejections);
            }
            let stored = self.catalog.lock(connection).await?;
            let layout = stored.layout(product, self.evolution, changes, batch).await;
            if layout.table != stored {
                // In a transaction of its own, because it blocks readers, and two tasks with locks would deadlock.
                connection.run("ROLLBACK").await?;
                self.catalog.change(connection, &stored, &layout.table).await?;
                continue;
            }
            let (mut rejections, mut indexes) = (layout.rejections, layout.accepted);
            indexes.retain(|index| bad_rows.binary_search_by_key(index, |it| it.index).is_err());
            let load = load::Load { connection, catalog: &self.catalog, table: &stored, batch };
            rejections.extend(match &self.staging {
                None => Box::pin(load.run(&indexes)).await?,
                Some(staging) => match Box::pin(staging.load(&load, &indexes)).await {
                    Err(QueryError::Row(_)) if bad_rows.is_empty() => {
                        connection.run("ROLLBACK").await?;
                        bad_rows = Box::pin(staging.search(&load, &indexes)).await?;
                        continue;
                    }
                    result => result?,
                },
            });
            rejections.append(&mut bad_rows);
            rejections.sort_by_key(|rejection| rejection.index);
            rejections.dedup_by_key(|rejection| rejection.index);
            self.progress.store(connection, batch, &rejections).await?;
            connection.run("COMMIT").await?;
            return Ok(rejections);
        }
        Err(Failure::Unavailable(format!("the columns of the table {name} keep changing")))
    }
}
