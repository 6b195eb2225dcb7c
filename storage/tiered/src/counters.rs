//! The transfers of one topic, for metrics.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Default)]
pub struct Counters {
    pub copy_bytes: AtomicU64,
    /// Segments that a leader began to upload.
    pub copy_requests: AtomicU64,
    pub copy_errors: AtomicU64,
    pub fetch_bytes: AtomicU64,
    /// Blocks that a broker began to download.
    pub fetch_requests: AtomicU64,
    pub fetch_errors: AtomicU64,
    /// Segments that a leader began to delete.
    pub delete_requests: AtomicU64,
    pub delete_errors: AtomicU64,
    /// Attempts of a replica to continue its log after the records in the bucket.
    pub rebuild_requests: AtomicU64,
    pub rebuild_errors: AtomicU64,
}

pub(crate) fn add(counter: &AtomicU64, count: u64) {
    counter.fetch_add(count, Ordering::Relaxed);
}

/// Counts an attempt, and its failure.
pub(crate) async fn counted<T, E>(
    (requests, errors): (&AtomicU64, &AtomicU64),
    attempt: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    add(requests, 1);
    attempt.await.inspect_err(|_| add(errors, 1))
}
