//! Runs parsing and comparisons outside of the threads that serve Kafka clients.

use std::sync::Arc;
use std::time::Duration;

use host::Host;
use tokio::sync::Semaphore;

use crate::RegistryError;

const WAIT_MAX: Duration = Duration::from_secs(20);

/// Where jobs run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Threads {
    Separate,
    /// For the simulation, which has one thread.
    OfCaller,
}

pub(crate) struct Workers {
    host: Host,
    threads: Threads,
    permits: Arc<Semaphore>,
}

impl Workers {
    pub(crate) fn new(host: &Host, threads: Threads, count: usize) -> Workers {
        Workers { host: host.clone(), threads, permits: Arc::new(Semaphore::new(count)) }
    }

    /// The job finishes even if the future is dropped. Its panic fails only this call.
    #[allow(clippy::disallowed_methods)] // A panic in a disk job would stop the node.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T, RegistryError> + Send + 'static,
    ) -> Result<T, RegistryError> {
        let permit = self.host.clock().timeout(WAIT_MAX, Arc::clone(&self.permits).acquire_owned()).await;
        let permit = permit.map_err(|_| RegistryError::timed_out("the registry of this node is busy"))?;
        let host = self.host.clone();
        let attempt = move || {
            let _permit = permit;
            host.attempt("schema registry job", job)
        };
        let result = match self.threads {
            Threads::Separate => tokio::task::spawn_blocking(attempt).await.ok().flatten(),
            Threads::OfCaller => attempt(),
        };
        result.unwrap_or_else(|| Err(RegistryError::internal()))
    }
}
