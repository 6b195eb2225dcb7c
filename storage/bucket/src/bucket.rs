//! The handle through which all code uses an object store. It limits the duration of requests and counts them.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use host::Clock;
use tokio::sync::Semaphore;

use crate::store::{Condition, Listed, Object, ObjectStore, Parts, Pieces, StoreError, StoreFuture, Version};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Listing a large directory takes many requests, and a copy moves a whole segment.
const LONG_TIMEOUT: Duration = Duration::from_secs(600);
/// For a store that detects stalls. It ends an operation that makes progress for ever, such as an endless listing.
const PROGRESSING_TIMEOUT: Duration = Duration::from_secs(3600);
/// Thousands of partitions need their manifests at once when a broker starts.
const SMALL_REQUESTS_MAX: usize = 64;
const DELETED_KEYS_MAX: usize = 1000;

/// The kinds of requests that stores bill separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Get,
    Put,
    /// A piece of a large object.
    Upload,
    Copy,
    Delete,
    List,
}

impl Operation {
    pub const ALL: [Operation; 6] = [
        Operation::Get,
        Operation::Put,
        Operation::Upload,
        Operation::Copy,
        Operation::Delete,
        Operation::List,
    ];

    pub fn name(self) -> &'static str {
        ["get", "put", "upload", "copy", "delete", "list"][self as usize]
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestCounts {
    pub sent: u64,
    /// A missing object or a failed condition is a regular response.
    pub failed: u64,
}

/// A location in an object store. Cloning is cheap.
#[derive(Clone)]
pub struct Bucket(Arc<Shared>);

struct Shared {
    store: Arc<dyn ObjectStore>,
    clock: Clock,
    small_requests: Semaphore,
    /// Sent and failed requests, by operation.
    counts: [(AtomicU64, AtomicU64); Operation::ALL.len()],
}

/// A large object that is being written. See [`Parts`].
pub struct Upload {
    bucket: Bucket,
    parts: Box<dyn Parts>,
}

/// A part of an object that is being read. Dropping it ends the request.
pub struct RangeReader {
    bucket: Bucket,
    pieces: Pieces,
    received: VecDeque<Bytes>,
}

impl Bucket {
    pub fn new(store: Arc<dyn ObjectStore>, clock: Clock) -> Bucket {
        let small_requests = Semaphore::new(SMALL_REQUESTS_MAX);
        Bucket(Arc::new(Shared { store, clock, small_requests, counts: Default::default() }))
    }

    pub fn location(&self) -> String {
        self.0.store.location()
    }

    pub fn requests(&self, operation: Operation) -> RequestCounts {
        let (sent, failed) = &self.0.counts[operation as usize];
        RequestCounts { sent: sent.load(Ordering::Relaxed), failed: failed.load(Ordering::Relaxed) }
    }

    /// Reads a small object. None if it does not exist.
    pub async fn get(&self, key: &str) -> Result<Option<Object>, StoreError> {
        match self.send_small(Operation::Get, self.0.store.get(key, None)).await {
            Err(StoreError::NotFound(_)) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Reads a part of an object. The caller limits how many reads run at once, and verifies the bytes.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        Ok(self.send(Operation::Get, self.0.store.get(key, Some(range))).await?.bytes)
    }

    /// Like `get_range`, for a caller that does not need all bytes at once.
    pub async fn read_range(&self, key: &str, range: Range<u64>) -> Result<RangeReader, StoreError> {
        let pieces = self.send(Operation::Get, self.0.store.get_pieces(key, range)).await?;
        Ok(RangeReader { bucket: self.clone(), pieces, received: VecDeque::new() })
    }

    pub async fn put(&self, key: &str, bytes: Bytes, condition: Condition) -> Result<Version, StoreError> {
        self.send_small(Operation::Put, self.0.store.put(key, bytes, condition)).await
    }

    /// Writes an object without waiting behind other requests. The caller limits how many such writes run at once.
    pub async fn put_now(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.send(Operation::Put, self.0.store.put(key, bytes, Condition::Always)).await.map(drop)
    }

    pub async fn upload(&self, key: &str) -> Result<Upload, StoreError> {
        let parts = self.send(Operation::Upload, self.0.store.begin(key)).await?;
        Ok(Upload { bucket: self.clone(), parts })
    }

    pub async fn copy(&self, from: &str, to: &str) -> Result<(), StoreError> {
        self.send_small(Operation::Copy, self.0.store.copy(from, to)).await
    }

    pub async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        for keys in keys.chunks(DELETED_KEYS_MAX) {
            self.send_small(Operation::Delete, self.0.store.delete(keys)).await?;
        }
        Ok(())
    }

    pub async fn list(&self, dir: &str) -> Result<Vec<Listed>, StoreError> {
        self.send_small(Operation::List, self.0.store.list(dir)).await
    }

    pub async fn list_dirs(&self, dir: &str) -> Result<Vec<String>, StoreError> {
        self.send_small(Operation::List, self.0.store.list_dirs(dir)).await
    }

    async fn send_small<T>(
        &self,
        operation: Operation,
        request: StoreFuture<'_, T>,
    ) -> Result<T, StoreError> {
        let _permit = self.0.small_requests.acquire().await.expect("the semaphore is never closed");
        self.send(operation, request).await
    }

    async fn send<T>(&self, operation: Operation, request: StoreFuture<'_, T>) -> Result<T, StoreError> {
        self.0.counts[operation as usize].0.fetch_add(1, Ordering::Relaxed);
        self.receive(operation, request).await
    }

    async fn receive<T>(&self, operation: Operation, request: StoreFuture<'_, T>) -> Result<T, StoreError> {
        let (_, failed) = &self.0.counts[operation as usize];
        let limit = match (operation, self.0.store.detects_stalls()) {
            // An upload also waits for the memory that other uploads use.
            (Operation::Upload, true) => None,
            (_, true) => Some(PROGRESSING_TIMEOUT),
            (Operation::List | Operation::Copy, false) => Some(LONG_TIMEOUT),
            (_, false) => Some(TIMEOUT),
        };
        let result = match limit {
            Some(limit) => self.within(limit, request).await,
            None => request.await,
        };
        let has_failed = matches!(result, Err(StoreError::Failed(_) | StoreError::Refused(_)));
        failed.fetch_add(u64::from(has_failed), Ordering::Relaxed);
        result
    }

    async fn within<T>(&self, limit: Duration, request: StoreFuture<'_, T>) -> Result<T, StoreError> {
        self.0.clock.timeout(limit, request).await.unwrap_or_else(|_| {
            Err(StoreError::Failed(format!(
                "{} did not respond within {} s: check the network and weir.remote.storage.endpoint",
                self.location(),
                limit.as_secs()
            )))
        })
    }
}

impl RangeReader {
    /// The next bytes, up to `bytes_max` together. Returns none at the end of the response.
    pub async fn read(&mut self, mut bytes_max: usize) -> Result<Vec<Bytes>, StoreError> {
        if self.received.is_empty() {
            let next = self.bucket.receive(Operation::Get, Box::pin(self.pieces.try_next())).await?;
            self.received = next.unwrap_or_default().into();
        }
        let mut taken = Vec::new();
        while let Some(first) = self.received.front_mut().filter(|_| bytes_max > 0) {
            let part = first.split_to(first.len().min(bytes_max));
            bytes_max -= part.len();
            taken.push(part);
            self.received.pop_front_if(|rest| rest.is_empty());
        }
        Ok(taken)
    }
}

impl Upload {
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), StoreError> {
        self.bucket.send(Operation::Upload, self.parts.write(bytes)).await
    }

    pub async fn finish(self) -> Result<(), StoreError> {
        self.bucket.send(Operation::Upload, self.parts.finish()).await
    }
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Bucket({})", self.location())
    }
}
