//! Flushes a log with fdatasync and advances its recovery point.
//!
//!     prepare_flush   with the log     collects the files to sync and the offset that will be durable
//!     Flush::files    without it       the files are synced, then the directory. Appends continue meanwhile,
//!                                      because syncing a gigabyte of dirty pages takes a quarter of a second
//!     finish_flush    with the log     the recovery point moves, or the log fails
//!
//! The indexes of the active segment are not synced each time, because recovery rebuilds them from the batches. Epochs,
//! file names and older segments are durable before the recovery point passes them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use host::{File, Fs};
use protocol::ids::Offset;

use super::Log;
use crate::{partition_metadata, producer_snapshot};

/// After this many appended bytes, a flush also writes a producer snapshot and the active segment's indexes. This
/// limits how much is read below the recovery point after a crash.
const STATE_EVERY_BYTES: u64 = 32 << 20;

/// The files to sync to make a log durable up to an offset.
#[derive(Debug)]
pub struct Flush {
    /// Base offset and size of each segment that is synced.
    segments: Vec<(i64, u64, File)>,
    /// The indexes and producer snapshots of closed segments.
    beside_segments: Vec<File>,
    dir: Arc<Path>,
    has_names: bool,
    /// The log's `names_changed` when the flush began.
    names_changed: u64,
    cuts: u64,
    /// The base offset of the active segment when the flush began.
    active: i64,
    end: i64,
}

impl Flush {
    /// The offset up to which this flush makes the log durable.
    pub fn end(&self) -> Offset {
        Offset(self.end)
    }

    /// The files to sync first. Appends may continue meanwhile.
    pub fn files(&self) -> impl Iterator<Item = &File> {
        self.segments.iter().map(|(.., file)| file).chain(&self.beside_segments)
    }

    /// Whether the directory must be synced too.
    pub fn has_names(&self) -> bool {
        self.has_names
    }

    /// Syncs the directory. Call it after the files are synced.
    ///
    /// # Errors
    /// When a sync fails. Do not retry; pass the error to `finish_flush`.
    pub fn sync_names(&self, fs: &Fs) -> io::Result<()> {
        if !self.has_names {
            return Ok(());
        }
        let dir = &self.dir;
        partition_metadata::sync(fs, dir)?;
        fs.sync_dir(dir)?;
        // A new log directory is durable only after its parent is synced.
        dir.parent().map_or(Ok(()), |parent| fs.sync_dir(parent))
    }

    /// Syncs the files, then the directory.
    pub(super) fn run(&self, fs: &Fs) -> io::Result<()> {
        self.files().try_for_each(File::sync)?;
        self.sync_names(fs)
    }
}

impl Log {
    /// Makes everything below the log end durable.
    ///
    /// # Errors
    /// When writing or syncing fails. The log is then offline.
    pub fn flush(&mut self, fs: &Fs) -> io::Result<()> {
        let flush = self.prepare_flush(fs)?;
        let result = flush.run(fs);
        self.finish_flush(&flush, result)
    }

    /// Collects the files to sync.
    ///
    /// # Errors
    /// When writing fails, or the log is already offline.
    pub fn prepare_flush(&mut self, fs: &Fs) -> io::Result<Flush> {
        self.guarded(|log| {
            log.clear_unsynced(fs)?;
            log.unflushed.forget_below(fs, &log.dir, log.recovery_point)?;
            let is_much = log.bytes_since_snapshot >= STATE_EVERY_BYTES;
            if is_much {
                log.write_snapshot(fs, false)?;
                log.drop_snapshots(fs)?;
            }
            log.leader_epochs.write(fs)?;
            log.store_txn_index_count(fs);
            let (mut segments, mut beside_segments) = (Vec::new(), Vec::new());
            let last = log.segments.len() - 1;
            let bases: Vec<i64> = log.segments.iter().map(|s| s.base_offset).collect();
            for (at, segment) in log.segments.iter_mut().enumerate().filter(|(_, s)| s.is_dirty()) {
                if at == last && is_much {
                    beside_segments.extend(segment.index_files(fs)?);
                } else if at == last {
                    segment.txn_index.sync(fs)?;
                } else {
                    beside_segments.extend(segment.index_files(fs)?);
                    beside_segments.extend(producer_snapshot::file(fs, &log.dir, bases[at + 1])?);
                }
                segments.push((segment.base_offset, segment.size_bytes, segment.log_file(fs)?.clone()));
            }
            Ok(Flush {
                segments,
                beside_segments,
                dir: Arc::clone(&log.dir),
                has_names: log.names_changed != log.names_synced,
                names_changed: log.names_changed,
                cuts: log.cuts,
                active: bases[last],
                end: log.log_end_offset,
            })
        })
    }

    /// Records on disk which closed segments are durable, so that recovery does not take damage in them for the effect
    /// of a power failure. Call it after `finish_flush`; otherwise the next flush does it.
    ///
    /// # Errors
    /// When removing a marker fails. The log is then offline.
    pub fn confirm_flush(&mut self, fs: &Fs) -> io::Result<()> {
        self.guarded(|log| log.unflushed.forget_below(fs, &log.dir, log.recovery_point))
    }

    /// Advances the recovery point after a successful sync.
    ///
    /// # Errors
    /// When the sync failed, or the log is already offline.
    pub fn finish_flush(&mut self, flush: &Flush, result: io::Result<()>) -> io::Result<()> {
        if !Arc::ptr_eq(&flush.dir, &self.dir) {
            // The log has since moved to another log dir, where it started fully durable.
            return Ok(());
        }
        self.guarded(|log| {
            result?;
            if log.cuts != flush.cuts {
                // The truncation synced the log, and this flush does not cover later appends.
                return Ok(());
            }
            for (base_offset, size_bytes, _) in &flush.segments {
                let at = log.segment_of(*base_offset);
                // A segment that was rolled during the flush was synced without its indexes.
                let is_whole = *base_offset != flush.active || at + 1 == log.segments.len();
                if log.segments[at].base_offset == *base_offset && is_whole {
                    log.segments[at].mark_durable(*size_bytes);
                }
            }
            log.names_synced = log.names_synced.max(flush.names_changed);
            log.recovery_point = log.recovery_point.max(flush.end);
            Ok(())
        })
    }
}
