//! The connections that the tables of one task share.
//!
//! **Invariant:** tables that others have locked wait on only some of the connections.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};

use super::connection::{Connection, Server};
use crate::destination::Failure;

const CONNECTIONS_MAX: usize = 4;
const WAITERS_MAX: usize = 2;
/// How long a transaction waits for a lock without a permit of `Pool::waiters`.
const SHORT_LOCK_WAIT: Duration = Duration::from_millis(200);

pub(super) struct Pool {
    server: Arc<Server>,
    /// Outside of a transaction.
    idle: host::Mutex<Vec<Connection>>,
    permits: Semaphore,
    pub(super) waiters: Semaphore,
}

/// Dropping it closes the connection, and so ends the transaction of a write that failed or was cancelled.
pub(super) struct Lease<'a> {
    pub(super) connection: Connection,
    pool: &'a Pool,
    _permit: SemaphorePermit<'a>,
}

impl Pool {
    pub(super) fn new(server: Server) -> Pool {
        Pool {
            server: Arc::new(server),
            idle: Default::default(),
            permits: Semaphore::new(CONNECTIONS_MAX),
            waiters: Semaphore::new(WAITERS_MAX),
        }
    }

    pub(super) async fn lease(&self) -> Result<Lease<'_>, Failure> {
        let permit = self.permits.acquire().await.expect("the semaphore is never closed");
        let idle = std::iter::from_fn(|| self.idle.lock().pop()).find(Connection::is_open);
        let mut connection = match idle {
            Some(connection) => connection,
            None => self.server.connect().await?,
        };
        connection.lock_wait = SHORT_LOCK_WAIT;
        connection.was_blocked = false.into();
        Ok(Lease { connection, pool: self, _permit: permit })
    }
}

impl Lease<'_> {
    /// The transaction must have ended.
    pub(super) fn release(self) {
        self.pool.idle.lock().push(self.connection);
    }
}
