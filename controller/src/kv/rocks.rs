//! Implements `Kv` with RocksDB, tuned for a small database: cluster metadata takes only megabytes.
//!
//! **Invariant:** every change goes through the write-ahead log, so syncing a batch also makes all earlier batches
//! durable.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use host::{Fs, Mutex};
use protocol::bounds;
use rocksdb::{
    DB, DBCompressionType, DBRecoveryMode, Direction, ErrorKind, IteratorMode, Options, ReadOptions,
    WriteBatch, WriteOptions,
};

use super::{Batch, Kv, Op, sequence_file, wal};

/// Opening the database creates files. Without this much room, each attempt would only leave more of them.
const OPEN_BYTES_MIN: u64 = 128 << 10;

pub struct Rocks {
    dir: PathBuf,
    /// None after the disk was full. RocksDB rejects all writes from then on, until it is opened again.
    db: Mutex<Option<DB>>,
}

impl Rocks {
    /// # Errors
    /// `InvalidData` for a corrupt database, or a disk error.
    pub fn open(fs: &Fs, dir: &Path) -> io::Result<Rocks> {
        Ok(Rocks { dir: dir.to_owned(), db: Mutex::new(Some(open_db(fs, dir)?)) })
    }

    fn with_db<T>(&self, fs: &Fs, act: impl FnOnce(&DB) -> Result<T, rocksdb::Error>) -> io::Result<T> {
        let mut slot = self.db.lock();
        let db = slot.take().map_or_else(|| open_db(fs, &self.dir), Ok)?;
        let result = act(&db).map_err(io_error);
        let is_full = result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull);
        *slot = (!is_full).then_some(db);
        result
    }
}

fn open_db(fs: &Fs, dir: &Path) -> io::Result<DB> {
    if fs.room_bytes(dir).is_ok_and(|(size, free)| size > 0 && free < OPEN_BYTES_MIN) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    wal::cut_torn_end(fs, dir)?;
    let db = DB::open(&options(), dir).map_err(io_error)?;
    sequence_file::check(fs, dir, db.latest_sequence_number())?;
    Ok(db)
}

/// Converts a RocksDB error. A referenced file that is missing also counts as corruption.
fn io_error(error: rocksdb::Error) -> io::Error {
    let says = |text| error.kind() == ErrorKind::IOError && error.as_ref().contains(text);
    if error.kind() == ErrorKind::Corruption || says("No such file") {
        io::Error::new(io::ErrorKind::InvalidData, error)
    } else if says("No space left on device") && !says("While fdatasync") && !says("While fsync") {
        io::Error::new(io::ErrorKind::StorageFull, error)
    } else {
        io::Error::other(error)
    }
}

fn options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    // The default mode drops everything after a corrupt record. A torn tail has already been truncated.
    options.set_wal_recovery_mode(DBRecoveryMode::AbsoluteConsistency);
    options.set_write_buffer_size(bounds::CONTROLLER_KV_BUFFER_BYTES);
    options.set_max_write_buffer_number(2);
    options.set_max_background_jobs(1);
    options.set_max_total_wal_size(4 * bounds::CONTROLLER_KV_BUFFER_BYTES as u64);
    options.set_max_open_files(64);
    // The default of 4 MiB can take the last space of a disk before the database is open.
    options.set_manifest_preallocation_size(32 << 10);
    // The default starts 16 threads for a few files.
    options.set_max_file_opening_threads(1);
    options.set_compression_type(DBCompressionType::Lz4);
    // Each of these costs a thread, a file or a write when opening, and is useless for such a small database.
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_skip_stats_update_on_db_open(true);
    options.set_keep_log_file_num(1);
    options.set_max_log_file_size(1 << 20);
    options.set_log_level(rocksdb::LogLevel::Warn);
    options
}

impl Kv for Rocks {
    fn write(&self, fs: &Fs, batch: &Batch, sync: bool) -> io::Result<()> {
        let mut writes = WriteBatch::default();
        for op in batch.ops() {
            match op {
                Op::Put(key, value) => writes.put(key, value),
                Op::Delete(key) => writes.delete(key),
                Op::DeleteRange(from, to) => writes.delete_range(from, to),
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(sync);
        self.with_db(fs, |db| {
            // The number leaves out the last write, which `wal` may take for a torn one.
            let before = db.latest_sequence_number();
            db.write_opt(writes, &options)?;
            // After a failure, the file keeps an earlier number.
            let _ = sync.then(|| sequence_file::write(fs, &self.dir, before));
            Ok(())
        })
    }

    fn get(&self, fs: &Fs, key: &[u8]) -> io::Result<Option<Bytes>> {
        Ok(self.with_db(fs, |db| db.get(key))?.map(Bytes::from))
    }

    fn scan(&self, fs: &Fs, from: &[u8], to: &[u8]) -> io::Result<Vec<(Bytes, Bytes)>> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(to.to_vec());
        self.with_db(fs, |db| {
            let entries = db.iterator_opt(IteratorMode::From(from, Direction::Forward), options);
            entries.map(|entry| entry.map(|(k, v)| (Bytes::from(k), Bytes::from(v)))).collect()
        })
    }
}
