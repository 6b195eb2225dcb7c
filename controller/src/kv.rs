//! The key-value interface under the Raft log store, with three operations and two implementations.
//!
//! ```text
//!            log store, snapshots, vote            the same code in production and simulation
//!   ------------------------------------------- Kv: write(batch, sync), get, scan
//!     Rocks (production)   |   Journal (an ordered map backed by a journal file on the host's disk)
//! ```
//!
//! **Invariant:** writes become durable in order, and each batch is atomic. A write with `sync` survives a power loss,
//! as do all earlier writes.
//!
//! All calls are synchronous and run inside jobs of `host.disk(dir)`. A write that fails with `StorageFull` may be
//! repeated. After any other failure the state on disk is unknown, so the store rejects all further writes.

mod journal;
mod rocks;
mod sequence_file;
#[cfg(test)]
mod tests;
mod wal;

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use host::Fs;

pub use journal::Journal;
pub use rocks::Rocks;

/// Which implementation holds the metadata log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KvKind {
    #[default]
    Rocks,
    /// An ordered map stored in the host's files. Simulations use it because RocksDB accesses the disk directly.
    Journal,
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Put(Bytes, Bytes),
    Delete(Bytes),
    /// Deletes the keys from the first (inclusive) to the second (exclusive).
    DeleteRange(Bytes, Bytes),
}

/// Changes that are applied atomically and in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    ops: Vec<Op>,
}

impl Batch {
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.ops.push(Op::Put(key.into(), value.into()));
    }

    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.ops.push(Op::Delete(key.into()));
    }

    pub fn delete_range(&mut self, from: impl Into<Bytes>, to: impl Into<Bytes>) {
        self.ops.push(Op::DeleteRange(from.into(), to.into()));
    }

    /// Adds the changes of `other` after these.
    pub fn extend(&mut self, other: Batch) {
        self.ops.extend(other.ops);
    }

    pub fn ops(&self) -> &[Op] {
        &self.ops
    }

    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }
}

/// A small ordered key-value store with optional sync on write.
pub trait Kv: Send + Sync {
    /// Applies the batch; with `sync` it is durable when this returns, and all earlier writes with it.
    fn write(&self, fs: &Fs, batch: &Batch, sync: bool) -> io::Result<()>;

    fn get(&self, fs: &Fs, key: &[u8]) -> io::Result<Option<Bytes>>;

    /// The entries with `from <= key < to`, in order of their keys.
    fn scan(&self, fs: &Fs, from: &[u8], to: &[u8]) -> io::Result<Vec<(Bytes, Bytes)>>;
}

/// Creates a directory and its ancestors, and syncs the entries of new ancestors. A power loss would otherwise lose
/// even the synced files below them.
pub(crate) fn create_dir_durably(fs: &Fs, dir: &Path) -> io::Result<()> {
    let missing: Vec<&Path> =
        dir.ancestors().take_while(|d| !d.as_os_str().is_empty() && !fs.exists(d)).collect();
    fs.create_dir_all(dir)?;
    // Opening the store syncs the deepest directory, which may already exist without a durable entry.
    for made in missing.iter().skip(1).rev() {
        let parent = made.parent().filter(|parent| !parent.as_os_str().is_empty());
        fs.sync_dir(parent.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

/// Whether `dir` contains a store. RocksDB treats a directory without a `CURRENT` file as new.
pub(crate) fn is_made(fs: &Fs, dir: &Path, kind: KvKind) -> bool {
    match kind {
        KvKind::Rocks => fs.exists(&dir.join("CURRENT")),
        KvKind::Journal => fs.exists(&dir.join("kv.journal")),
    }
}

/// Opens the store in `dir`, creating it if necessary.
pub fn open(fs: &Fs, dir: &Path, kind: KvKind) -> io::Result<Arc<dyn Kv>> {
    create_dir_durably(fs, dir)?;
    if fs.list(dir)?.is_empty() {
        // This directory and its parent are new, or an earlier process may have died before syncing their entries.
        for above in dir.ancestors().skip(1).take(2).filter(|above| !above.as_os_str().is_empty()) {
            fs.sync_dir(above)?;
        }
    }
    Ok(match kind {
        KvKind::Rocks => Arc::new(Rocks::open(fs, dir)?),
        KvKind::Journal => Arc::new(Journal::open(fs, dir)?),
    })
}
