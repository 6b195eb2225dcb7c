//! What an object store must provide. Keys are relative to the configured location and use `/` as the separator.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::{BoxStream, StreamExt, once};

/// Why a request failed. The texts contain no credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store is reachable and has no object with this key.
    #[error("the object {0} does not exist")]
    NotFound(String),
    /// The condition of a write did not hold. If the client library retried, its first attempt may have succeeded.
    #[error("the object {0} was changed by another writer")]
    Changed(String),
    /// A person must act, for example on wrong credentials. Only the stores of deliveries distinguish it from `Failed`.
    #[error("{0}")]
    Refused(String),
    /// Any other failure: one sentence with the setting to check and the remedy.
    #[error("{0}")]
    Failed(String),
}

/// Identifies one content of an object. Two writes of the same bytes may get the same version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Version {
    pub e_tag: Option<String>,
    pub generation: Option<String>,
}

/// When a write takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    Always,
    Absent,
    /// The object exists and has this version. Otherwise the write fails with `Changed`.
    Unchanged(Version),
}

#[derive(Clone, Debug)]
pub struct Object {
    pub bytes: Bytes,
    /// Valid only if the whole object was read.
    pub version: Version,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The full key.
    pub key: String,
    pub size_bytes: u64,
}

pub type StoreFuture<'a, T> = BoxFuture<'a, Result<T, StoreError>>;
/// The bytes of a response in order. Each item has what arrived since the previous one, and is not empty.
pub type Pieces = BoxStream<'static, Result<Vec<Bytes>, StoreError>>;

/// An object store with read-after-write consistency. `Bucket` adds time-outs and counts the requests.
pub trait ObjectStore: Send + Sync {
    /// The location for messages, without credentials.
    fn location(&self) -> String;

    /// Whether the store ends each request that makes no progress. `Bucket` then lets a slow transfer continue.
    fn detects_stalls(&self) -> bool {
        false
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, Object>;

    /// Like `get`, but a store may return the first bytes before it has received the last.
    fn get_pieces<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreFuture<'a, Pieces> {
        let whole = self.get(key, Some(range));
        Box::pin(async move { Ok(once(ready(Ok(vec![whole.await?.bytes]))).boxed()) })
    }

    /// Writes an object atomically and durably.
    fn put<'a>(&'a self, key: &'a str, bytes: Bytes, condition: Condition) -> StoreFuture<'a, Version>;

    /// Begins to write a large object.
    fn begin<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Box<dyn Parts>>;

    /// Copies an object within the store.
    fn copy<'a>(&'a self, from: &'a str, to: &'a str) -> StoreFuture<'a, ()>;

    /// Deletes up to 1,000 objects. A missing object is not an error.
    fn delete<'a>(&'a self, keys: &'a [String]) -> StoreFuture<'a, ()>;

    /// All objects below a directory, at any depth. `dir` has no trailing `/`, and is empty for the root.
    fn list<'a>(&'a self, dir: &'a str) -> StoreFuture<'a, Vec<Listed>>;

    /// The last components of the directories directly below `dir` that contain objects.
    fn list_dirs<'a>(&'a self, dir: &'a str) -> StoreFuture<'a, Vec<String>>;
}

/// An object that is being written. It is invisible until `finish`. Dropping it before that abandons the upload.
pub trait Parts: Send {
    /// Appends bytes of any length. Waits while too many are buffered.
    fn write(&mut self, bytes: Bytes) -> StoreFuture<'_, ()>;

    fn finish(self: Box<Self>) -> StoreFuture<'static, ()>;
}
