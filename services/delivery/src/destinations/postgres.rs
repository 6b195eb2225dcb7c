//! Copies rows into PostgreSQL or Redshift.
//!
//! **Invariant:** rows, their rejections and the progress are committed in one transaction, under a lock of the task.

mod catalog;
mod commit;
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
mod versions;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use host::Host;

use super::objects;
use super::tables::{self, Rules};
use crate::batch::{Batch, Plan};
use crate::changes::{self, Mode};
use crate::destination::{Context, Destination, Failure, Forecast, Rejection};
use crate::fitting;
use crate::options::{self, Options, SettingError};
use catalog::{Catalog, TableName};
use connection::{Connection, Server};
use pool::Pool;
use positions::Positions;
use progress::Progress;
use redshift::Staging;
use step::Missing;
use types::Product;

pub(crate) const TABLES: &[options::Table] =
    &[settings::SETTINGS, tables::SETTINGS, changes::SETTINGS, fitting::SETTINGS, objects::STORE_SETTINGS];

const ALL_PRIVILEGES: &[&str] = &["SELECT", "INSERT", "UPDATE", "DELETE"];
/// After this time, the status reports a lock. The wait doubles with each further attempt.
const LOCK_WAIT_MIN: Duration = Duration::from_secs(5);
const LOCK_WAIT_MAX: Duration = Duration::from_secs(80);
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    context.allowed.check(url)?;
    let pool_key = format!("{url} {:?}", options.peek(&settings::USER)?);
    let server = Server::new(url, options, context)?;
    let product = server.product;
    let has_example_schema = options.is_example(settings::SCHEMA.name)
        || options.is_example(settings::TABLE.name)
            && options.peek(&settings::TABLE)?.is_some_and(|it| it.contains('.'));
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
        catalog: Catalog { product, table, rules, missing },
        progress: Progress::new(progress, &context.name),
        pool: context.pools.share(&pool_key, Pool::new(server)),
        host: context.host.clone(),
        has_example_schema,
        has_own_tables: false,
        lock_wait: LOCK_WAIT_MIN,
    }))
}

struct Postgres {
    host: Host,
    pool: Arc<Pool>,
    catalog: Catalog,
    progress: Progress,
    positions: Option<Positions>,
    staging: Option<Staging>,
    /// The schema may come from a topic or a field that is not known yet, so the test cannot check tables.
    has_example_schema: bool,
    /// The last write has found the tables for the progress and the positions.
    has_own_tables: bool,
    lock_wait: Duration,
}

enum Attempt {
    Done(Vec<Rejection>),
    /// Another transaction holds a lock.
    Blocked(Failure),
}

impl Destination for Postgres {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let lease = self.pool.lease().await?;
            if !self.has_example_schema {
                self.test_tables(&lease.connection).await?;
            }
            lease.release();
            match &self.staging {
                Some(staging) => staging.test().await,
                None => Ok(()),
            }
        })
    }

    fn check_declarations(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let rules = &self.catalog.rules;
            if rules.fitting.declared.is_empty() {
                return Ok(());
            }
            let lease = self.pool.lease().await?;
            let table = self.catalog.describe(&lease.connection).await?;
            lease.release();
            table.check_declarations(&self.catalog, rules)
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(async move {
            let mut attempt = self.attempt(batch, None).await?;
            let pool = Arc::clone(&self.pool);
            if matches!(attempt, Attempt::Blocked(_)) {
                let permit = self.host.clock().timeout(LOCK_WAIT_MIN, Box::pin(pool.waiters.acquire())).await;
                attempt = self.attempt(batch, permit.is_ok().then_some(self.lock_wait)).await?;
            }
            match attempt {
                Attempt::Done(rejections) => {
                    self.lock_wait = LOCK_WAIT_MIN;
                    Ok(rejections)
                }
                Attempt::Blocked(failure) => {
                    self.lock_wait = LOCK_WAIT_MAX.min(self.lock_wait * 2);
                    Err(failure)
                }
            }
        })
    }

    fn check<'a>(&'a mut self, next: &'a Plan) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            // Redshift Serverless charges for each query.
            if self.staging.is_some() {
                return Ok(());
            }
            let check = Box::pin(async {
                let lease = self.pool.lease().await?;
                self.progress.check(&lease.connection, next).await?;
                lease.release();
                Ok(())
            });
            let result = self.host.clock().timeout(CHECK_TIME_MAX, check).await.unwrap_or(Ok(()));
            self.has_own_tables &= result.is_ok();
            result
        })
    }

    fn maintain(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            if let Some(positions) = self.positions.as_ref().filter(|_| self.has_own_tables) {
                let lease = self.pool.lease().await?;
                positions.prune(&lease.connection).await?;
                lease.release();
            }
            Ok(())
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
    async fn test_tables(&self, connection: &Connection) -> Result<(), Failure> {
        let Catalog { table, rules, .. } = &self.catalog;
        let privileges = if rules.changes.mode() == Mode::Append { &["INSERT"][..] } else { ALL_PRIVILEGES };
        if rules.has_new_defaults {
            table.check_case(connection).await?;
        }
        table.check_privileges(connection, privileges).await?;
        self.progress.table.check_privileges(connection, &["SELECT", "INSERT", "DELETE"]).await?;
        if let Some(positions) = &self.positions {
            positions.table.check_privileges(connection, ALL_PRIVILEGES).await?;
        }
        self.catalog.describe(connection).await.map(drop)
    }

    /// A `lock_wait` needs a permit of `Pool::waiters`.
    async fn attempt(&mut self, batch: &Batch, lock_wait: Option<Duration>) -> Result<Attempt, Failure> {
        let mut lease = self.pool.lease().await?;
        let connection = &mut lease.connection;
        if !self.has_own_tables
            && let Some(rejections) = self.catalog.table.rejections(connection, batch).await?
        {
            lease.release();
            return Ok(Attempt::Done(rejections));
        }
        connection.lock_wait = lock_wait.unwrap_or(connection.lock_wait);
        let result = Box::pin(self.create_and_commit(connection, batch)).await;
        self.has_own_tables = result.is_ok();
        if result.is_err() && *connection.was_blocked.get_mut() {
            let is_usable = connection.run("ROLLBACK").await.is_ok();
            let failure = self.catalog.table.blocked(connection).await;
            if is_usable {
                lease.release();
            }
            return Ok(Attempt::Blocked(failure));
        }
        let rejections = result?;
        self.progress.note_commit(batch);
        lease.release();
        Ok(Attempt::Done(rejections))
    }

    async fn create_and_commit(
        &self,
        connection: &Connection,
        batch: &Batch,
    ) -> Result<Vec<Rejection>, Failure> {
        if !self.has_own_tables {
            self.progress.create(connection).await?;
            if let Some(positions) = &self.positions {
                positions.create(connection).await?;
            }
        }
        self.commit(connection, batch).await
    }
}
