//! Rebuilds the indexes of aborted transactions that have disappeared with their checksums, or have disappeared or
//! changed while the log was open.
//!
//! Most segments have no such index, so only their number in a landmark shows that one is gone.

use std::io;

use host::Fs;

use super::open::replay_segment;
use super::{Landmark, Log};
use crate::segment::Segment;

impl Log {
    fn txn_index_count(&self) -> i64 {
        self.segments.iter().filter(|segment| segment.txn_index.exists()).count() as i64
    }

    pub(super) fn store_txn_index_count(&mut self, fs: &Fs) {
        let count = self.txn_index_count();
        // The next flush tries again. An outdated number costs at most a needless rebuild.
        let _ = self.landmarks.set(fs, &self.dir, Landmark::Aborts, count);
    }

    pub(super) fn check_txn_index_count(&mut self, fs: &Fs) -> io::Result<()> {
        if self.txn_index_count() < self.landmarks.get(Landmark::Aborts) {
            self.rebuild_txn_indexes(fs, |segment| Ok(!segment.txn_index.exists()))?;
        }
        self.store_txn_index_count(fs);
        Ok(())
    }

    /// Rebuilds the indexes whose files were removed or changed while the log was open. Removed segments become damage.
    ///
    /// # Errors
    /// When reading or writing fails, or the directory is gone too.
    pub fn replace_lost_files(&mut self, fs: &Fs) -> io::Result<()> {
        self.check_failed()?;
        if !fs.exists(&self.dir) {
            return Err(io::Error::other(format!("the directory {} is gone", self.dir.display())));
        }
        self.replace_removed_segments(fs)?;
        self.rebuild_txn_indexes(fs, |segment| segment.txn_index.is_lost(fs))
    }

    fn rebuild_txn_indexes(
        &mut self,
        fs: &Fs,
        is_lost: impl Fn(&Segment) -> io::Result<bool>,
    ) -> io::Result<()> {
        let mut carried = None;
        for at in 0..self.segments.len() {
            let before = carried.take();
            if !is_lost(&self.segments[at])? {
                continue;
            }
            let mut producers = before.map_or_else(|| self.producers_before(fs, at), Ok)?;
            let segment = &mut self.segments[at];
            let aborted = replay_segment(fs, segment, 0, &mut producers)?;
            if !aborted.is_empty() {
                tracing::warn!(file = %segment.txn_index.path().display(), "rebuilding a missing transaction index");
            }
            segment.txn_index.replace(fs, &aborted)?;
            self.lacks_producer_batches |= !aborted.is_empty() && !segment.damage.is_empty();
            segment.release();
            carried = segment.damage.is_empty().then_some(producers);
        }
        Ok(())
    }
}
