//! The connections that the tables of one task share.

use tokio::sync::{Semaphore, SemaphorePermit};

use super::connection::{Connection, Server};
use crate::destination::Failure;

const CONNECTIONS_MAX: usize = 4;

pub(super) struct Pool {
    server: Server,
    /// Outside of a transaction.
    idle: host::Mutex<Vec<Connection>>,
    permits: Semaphore,
}

/// Dropping it closes the connection, and so ends the transaction of a write that failed or was cancelled.
pub(super) struct Lease<'a> {
    pub(super) connection: Connection,
    pool: &'a Pool,
    _permit: SemaphorePermit<'a>,
}

impl Pool {
    pub(super) fn new(server: Server) -> Pool {
        Pool { server, idle: Default::default(), permits: Semaphore::new(CONNECTIONS_MAX) }
    }

    pub(super) async fn lease(&self) -> Result<Lease<'_>, Failure> {
        let permit = self.permits.acquire().await.expect("the semaphore is never closed");
        let idle = std::iter::from_fn(|| self.idle.lock().pop()).find(Connection::is_open);
        let connection = match idle {
            Some(connection) => connection,
            None => self.server.connect().await?,
        };
        Ok(Lease { connection, pool: self, _permit: permit })
    }
}

impl Lease<'_> {
    /// The transaction must have ended.
    pub(super) fn release(self) {
        self.pool.idle.lock().push(self.connection);
    }
}
