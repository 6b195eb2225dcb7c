//! What this crate reads of a local log, to compare it with the bucket.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use host::Disk;

use crate::error::RemoteError;

/// The committed batches of a replica.
pub trait Replica: Sync {
    fn disk(&self) -> Disk;

    /// The first batches within `offsets`, and the offset at which the next call continues. None if there are no
    /// more. Damage is an error.
    fn read(&self, offsets: Range<i64>) -> BoxFuture<'_, Result<Option<(Bytes, i64)>, RemoteError>>;

    /// An offset from `from` on, before which none of these producers ends the transaction that is open at `from`.
    fn skip_open(&self, from: i64, producers: Vec<i64>) -> BoxFuture<'_, Result<i64, RemoteError>>;
}
