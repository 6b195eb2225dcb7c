//! The runtime of a server: one thread for each core, and a spare one.
//!
//! The spare thread sleeps until disk jobs block all the others. An additional active thread would cost context
//! switches.

use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use super::{OnPanic, new_host};
use crate::{Host, Mutex};

pub struct Runtime {
    /// Dropped first, because tokio waits for all its threads.
    spare: ReleasedAtDrop,
    tokio: tokio::runtime::Runtime,
}

struct ReleasedAtDrop(Arc<SpareThread>);

impl Drop for ReleasedAtDrop {
    fn drop(&mut self) {
        self.0.release();
    }
}

pub(super) struct SpareThread {
    /// The number of the other threads.
    pub(super) beside: usize,
    /// The thread sleeps until this is dropped.
    held: Mutex<Option<mpsc::Sender<()>>>,
}

impl SpareThread {
    pub(super) fn release(&self) {
        self.held.lock().take();
    }
}

impl Runtime {
    /// `TOKIO_WORKER_THREADS` overrides the number of cores.
    pub fn new() -> io::Result<Runtime> {
        let set = std::env::var("TOKIO_WORKER_THREADS").ok().and_then(|count| count.parse().ok());
        let threads = set.or_else(|| std::thread::available_parallelism().ok());
        Runtime::with_threads(threads.map_or(1, usize::from))
    }

    pub(super) fn with_threads(threads: usize) -> io::Result<Runtime> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let tokio =
            builder.worker_threads(threads.saturating_add(1)).enable_all().thread_name("weir").build()?;
        let ((held, released), (start, started)) = (mpsc::channel(), mpsc::channel::<()>());
        tokio.spawn(async move {
            drop(start);
            released.recv()
        });
        // No other task exists yet, so none can be waiting on that thread. Both channels signal by closing.
        let _ = started.recv();
        let spare = Arc::new(SpareThread { beside: threads, held: Mutex::new(Some(held)) });
        Ok(Runtime { spare: ReleasedAtDrop(spare), tokio })
    }

    /// Creates a host that exits the process if a critical task panics.
    pub fn host_of_process(&self) -> Host {
        self.host(OnPanic::Exits)
    }

    pub(super) fn host(&self, on_panic: OnPanic) -> Host {
        let _entered = self.tokio.enter();
        new_host(on_panic, Some(Arc::clone(&self.spare.0)))
    }

    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.tokio.block_on(future)
    }

    /// Drops all tasks, and waits at most `timeout` for blocked threads.
    pub fn shut_down(self, timeout: Duration) {
        drop(self.spare);
        self.tokio.shutdown_timeout(timeout);
    }
}
