//! Divides the memory of a task among the batches of its topics.
//!
//! **Invariant:** at most one batch of a task exceeds the worker's limit, and only because it could not start otherwise.

use std::sync::Arc;
use std::time::Duration;

use host::Host;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::service::{Budget, Held};

/// Encoding a batch needs as much memory again.
const BYTES_PER_RECORD_BYTE: usize = 2;
const RETRY_WAIT: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub(super) struct Memory {
    host: Host,
    budget: Budget,
    /// The batch that has waited longest has the permit.
    queue: Arc<Semaphore>,
    /// The batch that may exceed the limit has the permit.
    excess: Arc<Semaphore>,
}

impl Memory {
    pub(super) fn new(host: &Host, budget: Budget) -> Memory {
        Memory {
            host: host.clone(),
            budget,
            queue: Arc::new(Semaphore::new(1)),
            excess: Arc::new(Semaphore::new(1)),
        }
    }

    pub(super) fn room(&self) -> Room {
        Room { memory: self.clone(), held: self.budget.hold(), excess: None }
    }

    /// Whether another topic or task waits for memory.
    pub(super) fn is_wanted(&self) -> bool {
        self.queue.available_permits() == 0 || self.budget.is_wanted()
    }
}

/// The memory of one batch. Its sizes are those of the records.
pub(super) struct Room {
    memory: Memory,
    held: Held,
    excess: Option<OwnedSemaphorePermit>,
}

impl Room {
    /// Shrinking always succeeds.
    pub(super) fn try_resize(&mut self, bytes: usize) -> bool {
        self.excess.take_if(|_| bytes == 0);
        self.held.try_resize(bytes.saturating_mul(BYTES_PER_RECORD_BYTE))
    }

    /// For a batch that has no records yet, and therefore keeps no other waiting.
    pub(super) async fn reserve(&mut self, bytes: usize) {
        self.try_resize(0);
        if self.try_resize(bytes) {
            return;
        }
        let _first = Arc::clone(&self.memory.queue).acquire_owned().await;
        while !self.try_resize(bytes) {
            self.excess = Arc::clone(&self.memory.excess).try_acquire_owned().ok();
            match self.excess {
                Some(_) => return self.held.resize(bytes.saturating_mul(BYTES_PER_RECORD_BYTE)).await,
                None => self.memory.host.clock().sleep(RETRY_WAIT).await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_one_batch_at_a_time_exceeds_the_limit() {
        let memory = Memory::new(&host::real::host(), Budget::limited(100));
        let [mut first, mut second] = [(); 2].map(|()| memory.room());
        first.reserve(60).await;
        assert!(!memory.is_wanted());
        let mut waiting = Box::pin(second.reserve(60));
        assert!(waiting.as_mut().now_or_never().is_none() && memory.is_wanted());
        drop(first);
        waiting.await;
    }
}
