//! The threads of one store. Hashing, TLS and file I/O run here, so they never delay the requests of clients.

use bucket::StoreError;
use host::Host;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::{JoinError, JoinHandle};

/// One thread hashes and encrypts several hundred megabytes a second.
const WORKERS_MAX: usize = 4;
/// For file I/O and DNS. They start on demand.
const BLOCKING_THREADS_MAX: usize = 16;

pub(crate) struct Threads {
    /// None only while it is dropped.
    runtime: Option<Runtime>,
    handle: Handle,
}

/// Cancels a task when its result is no longer needed.
struct Cancelling<T>(JoinHandle<T>);

impl<T> Drop for Cancelling<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Threads {
    pub(crate) fn for_requests() -> Result<Threads, String> {
        Threads::start(std::thread::available_parallelism().map_or(1, usize::from).min(WORKERS_MAX))
    }

    pub(crate) fn for_files() -> Result<Threads, String> {
        Threads::start(1)
    }

    fn start(workers: usize) -> Result<Threads, String> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(workers)
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .thread_name("weir-store")
            .enable_all()
            .build()
            .map_err(|e| format!("cannot start the threads for the object store: {e}"))?;
        Ok(Threads { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// A host whose tasks run on these threads.
    pub(crate) fn host(&self) -> Host {
        let _entered = self.handle.enter();
        host::real::host()
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Starts the request at the first poll. Dropping the future cancels it.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> Result<T, StoreError> {
        (&mut Cancelling(self.handle.spawn(request)).0).await.map_err(ended)?
    }

    /// Dropping the future cancels the job only if it has not started.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        (&mut Cancelling(self.handle.spawn_blocking(job)).0).await.map_err(ended)?
    }
}

/// The text of a panic is left out, because it could contain a header of the request.
pub(crate) fn ended(error: JoinError) -> StoreError {
    let how = if error.is_panic() { "panicked: report this as a bug" } else { "was cancelled" };
    StoreError::Failed(format!("a request to the object store {how}"))
}

impl Drop for Threads {
    /// A runtime that is simply dropped waits for its threads, which an async caller must not do.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
