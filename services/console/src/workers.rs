//! Limits the CPU time and memory that all users of a node's console spend on messages.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::prelude::*;

const THREADS_MAX: usize = 2;
const READERS_MAX: usize = 4;
const DOWNLOADS_MAX: usize = 4;
const WAIT_MAX: Duration = Duration::from_secs(10);

struct Permits {
    threads: Arc<Semaphore>,
    urgent_threads: Arc<Semaphore>,
    readers: Arc<Semaphore>,
    downloads: Arc<Semaphore>,
}

impl Default for Permits {
    fn default() -> Permits {
        let permits = |count| Arc::new(Semaphore::new(count));
        Permits {
            threads: permits(THREADS_MAX),
            urgent_threads: permits(THREADS_MAX),
            readers: permits(READERS_MAX),
            downloads: permits(DOWNLOADS_MAX),
        }
    }
}

async fn acquire(visit: &Visit, permits: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, String> {
    let permit = visit.host().clock().timeout(WAIT_MAX, Arc::clone(permits).acquire_owned()).await;
    permit.ok().and_then(Result::ok).ok_or_else(|| "the console of this node is busy; try again".to_owned())
}

/// Runs a job outside of the threads that serve Kafka clients. The job finishes even if the future is dropped.
pub(crate) async fn run<T: Send + 'static>(
    visit: &Visit,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    spawn(visit, acquire(visit, &visit.shared::<Permits>().threads).await?, job).await
}

/// Like `run`, on separate threads: for work that must not wait for searches, or that a search waits for.
pub(crate) async fn run_urgent<T: Send + 'static>(
    visit: &Visit,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    spawn(visit, acquire(visit, &visit.shared::<Permits>().urgent_threads).await?, job).await
}

#[allow(clippy::disallowed_methods)] // The console is not simulated, and a panic in a disk job would stop the node.
async fn spawn<T: Send + 'static>(
    visit: &Visit,
    permit: OwnedSemaphorePermit,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let host = visit.host().clone();
    let result = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        host.attempt("console job", job)
    });
    result.await.ok().flatten().ok_or_else(|| "an internal error occurred; see the node's log".to_owned())
}

/// A request holds this permit while it has fetched batches in memory.
pub(crate) async fn reserve_reader(visit: &Visit) -> Result<OwnedSemaphorePermit, String> {
    acquire(visit, &visit.shared::<Permits>().readers).await
}

/// Loads the body of a download, and holds a permit until it is sent. Slow downloads therefore do not block readers.
pub(crate) async fn download(
    visit: &Visit,
    load: impl Future<Output = Result<Bytes, Problem>>,
) -> Result<Bytes, Problem> {
    let permit = acquire(visit, &visit.shared::<Permits>().downloads).await?;
    Ok(Bytes::from_owner(Download { bytes: load.await?, _permit: permit }))
}

struct Download {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Download {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
