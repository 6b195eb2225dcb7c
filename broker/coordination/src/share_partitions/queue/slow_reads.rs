//! Keeps a slow disk from delaying the other partitions of a fetch.
//!
//! A fetch waits a limited time for a read. The read then continues in the background, and fetches pass over the queue
//! until it has ended.

use std::sync::Arc;
use std::time::Duration;

use super::Queue;

const WAIT_MIN: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct SlowReads {
    running: usize,
    /// How long the last read took, if it exceeded its wait. The next one may take longer, so that a disk that is
    /// always slow still delivers.
    took: Duration,
}

impl SlowReads {
    pub(super) fn are_running(&self) -> bool {
        self.running > 0
    }
}

impl Queue {
    /// Returns None if the read takes too long. Waiting fetches are woken when it ends.
    pub(super) async fn read_in_time<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let wait = (2 * std::mem::take(&mut self.state.lock().slow_reads.took)).clamp(WAIT_MIN, WAIT_MAX);
        let mut read = Box::pin(read);
        if let Ok(result) = self.clock().timeout(wait, &mut read).await {
            return Some(result);
        }
        self.state.lock().slow_reads.running += 1;
        let queue = Arc::clone(self);
        let given_up = self.clock().now();
        self.logs.host.spawn_isolated("slow share read", async move {
            read.await;
            let mut state = queue.state.lock();
            state.slow_reads.running -= 1;
            state.slow_reads.took = wait + (queue.clock().now() - given_up);
            state.wake_fetches();
        });
        None
    }
}
