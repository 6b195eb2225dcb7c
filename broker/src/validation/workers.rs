//! Runs payload checks and recompression outside of the threads that serve clients.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use host::{Disk, Host, Instant, Mutex};
use tokio::sync::Semaphore;

const THREADS_MAX: usize = 8;
/// A topic with expensive records leaves the other threads to other topics.
const THREADS_PER_TOPIC_MAX: usize = 4;

pub(super) struct Workers {
    host: Host,
    threads: Arc<Semaphore>,
    threads_by_topic: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

impl Workers {
    pub(super) fn new(host: &Host) -> Workers {
        let threads = Arc::new(Semaphore::new(THREADS_MAX));
        Workers { host: host.clone(), threads, threads_by_topic: Mutex::default() }
    }

    /// None if no thread became free before the deadline, or if the job panicked. `disk` only provides the thread.
    ///
    /// Cancellation is safe: a job that has started keeps its permits until it ends.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        topic: &str,
        disk: &Disk,
        deadline: Instant,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let acquire = async {
            let of_topic = self.threads_of(topic).acquire_owned().await.ok()?;
            Some((of_topic, Arc::clone(&self.threads).acquire_owned().await.ok()?))
        };
        let permits = self.host.clock().timeout_at(deadline, acquire).await.ok()??;
        let host = self.host.clone();
        let running = disk.read_slow(move |_| {
            let _permits = permits;
            host.attempt("schema validation", job)
        });
        running.await.ok()?
    }

    fn threads_of(&self, topic: &str) -> Arc<Semaphore> {
        let mut by_topic = self.threads_by_topic.lock();
        by_topic.get(topic).and_then(Weak::upgrade).unwrap_or_else(|| {
            let threads = Arc::new(Semaphore::new(THREADS_PER_TOPIC_MAX));
            by_topic.retain(|_, threads| threads.strong_count() > 0);
            by_topic.insert(topic.to_owned(), Arc::downgrade(&threads));
            threads
        })
    }
}
