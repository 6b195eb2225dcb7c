//! The memory that all uploads of a store share (`weir.remote.upload.memory.bytes`).
//!
//! **Invariant:** an upload waits for the memory of a part only after it has begun to send its other parts. Sent parts
//! free their memory without help from their upload, so uploads cannot block each other for good.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::multipart::PART_BYTES;

const DEFAULT_BYTES: u64 = 64 << 20;
/// Keeps the permits within the range of a semaphore.
const BYTES_MAX: u64 = 1 << 40;
/// An upload holds one block of its segment while it waits for the memory of a part.
const BLOCK_BYTES: u64 = 4 << 20;
const BORROW_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 10 } else { 10_000 });

#[derive(Clone)]
pub(crate) struct Budget {
    uploads: Arc<Semaphore>,
    parts: Arc<Semaphore>,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget::new(DEFAULT_BYTES)
    }
}

impl Budget {
    /// A quarter is for blocks, and the rest for parts. There is always room for one of each.
    pub(crate) fn new(bytes: u64) -> Budget {
        let bytes = bytes.min(BYTES_MAX);
        let uploads = (bytes / 4 / BLOCK_BYTES).max(1);
        let parts = (bytes.saturating_sub(uploads * BLOCK_BYTES) / PART_BYTES as u64).max(1);
        let [uploads, parts] = [uploads, parts].map(|count| Arc::new(Semaphore::new(count as usize)));
        Budget { uploads, parts }
    }

    /// Reserves the block of a new upload. It borrows unused memory of parts if the running uploads are slow, so that
    /// those that wait for a disk do not stop all others.
    pub(crate) async fn admit(&self) -> OwnedSemaphorePermit {
        let mut regular = pin!(Arc::clone(&self.uploads).acquire_owned());
        loop {
            if let Ok(permit) = tokio::time::timeout(BORROW_INTERVAL, &mut regular).await {
                return permit.expect("the semaphore is never closed");
            }
            // The second permit shows that one part can still be sent.
            if let Ok(mut two) = Arc::clone(&self.parts).try_acquire_many_owned(2) {
                return two.split(1).expect("it has two permits");
            }
        }
    }

    pub(crate) async fn part(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.parts).acquire_owned().await.expect("the semaphore is never closed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_and_parts_fit_the_budget() {
        for (bytes, expected) in
            [(0, (1, 1)), (32 << 20, (2, 3)), (64 << 20, (4, 6)), (u64::MAX, (65536, 98304))]
        {
            let Budget { uploads, parts } = Budget::new(bytes);
            assert_eq!((uploads.available_permits(), parts.available_permits()), expected);
        }
    }

    #[tokio::test]
    async fn idle_uploads_leave_room_for_another_one() {
        let (budget, mut idle) = (Budget::default(), Vec::new());
        for _ in 0..4 {
            idle.push((budget.admit().await, budget.part().await));
        }
        let _borrowed = budget.admit().await;
        assert_eq!(budget.parts.available_permits(), 1);
        assert!(tokio::time::timeout(5 * BORROW_INTERVAL, budget.admit()).await.is_err());
    }
}
