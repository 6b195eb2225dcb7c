//! One segment: a `.log` file of record batches, and its three indexes.
//!
//!     00000000000000001200.log        [batch 1200..1203][batch 1204..1204][batch 1205..1250] ...
//!     00000000000000001200.index      1250 -> where the batch that ends with 1250 begins, ...
//!     00000000000000001200.timeindex  ...       .txnindex, if a transaction was aborted here
//!
//! Only the last segment of a log is written. Files are opened on demand and closed when idle, so thousands of idle
//! partitions hold almost no descriptors.
//!
//! Invariant: `size_bytes` counts only complete batches. Opening the log truncates any partial batch that a crash left.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use host::{File, Fs, OpenMode, lasting};
use protocol::batch::{BatchHeader, HEADER_BYTES, NO_TIMESTAMP};

use crate::offset_index::OffsetIndex;
use crate::scan::{self, LOOKUP_BYTES, Located, SCAN_BYTES};
use crate::time_index::TimeIndex;
use crate::txn_index::TxnIndex;

/// A position in a segment is an i32 in Kafka's index.
pub(crate) const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;
/// Disk space is allocated ahead of the writes by this fraction of the segment, within the limits below.
const AHEAD_DIVISOR: u64 = 32;
/// Smaller pieces would fragment the file.
const AHEAD_BYTES_MIN: u64 = 2 << 20;
const AHEAD_BYTES_MAX: u64 = 8 << 20;

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base_offset: i64,
    dir: Arc<Path>,
    log: Option<File>,
    pub(crate) size_bytes: u64,
    pub(crate) offset_index: OffsetIndex,
    pub(crate) time_index: TimeIndex,
    pub(crate) txn_index: TxnIndex,
    bytes_since_index_entry: u64,
    /// The largest timestamp, and the last offset of the first batch that has it.
    max_timestamp: Option<(i64, i64)>,
    /// The largest timestamp of the first batch: rolling by time counts from it.
    pub(crate) first_timestamp: Option<i64>,
    /// Whether the two timestamps are loaded. Older segments load them on demand.
    timestamps_known: bool,
    /// The size that the last sync has made durable; None if that is not known.
    durable_bytes: Option<u64>,
    /// The wall-clock time of this incarnation's first write here. It gives the age of batches without timestamps.
    pub(crate) written_since_ms: Option<i64>,
    /// The file is longer than its data because of `preallocate`.
    is_longer: bool,
    /// The end of the range that `allocate_ahead` has covered.
    allocated_bytes: u64,
    /// Whether the warning about future timestamps was logged for this segment.
    pub(crate) told_of_future: bool,
    /// The offset and position after the batch that was listed last. Share groups make many small consecutive reads,
    /// which then need no index search.
    pub(crate) listed_end: Option<(i64, u64)>,
}

/// Which of a segment's files exist.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Existing {
    pub(crate) index: bool,
    pub(crate) timeindex: bool,
    pub(crate) txnindex: bool,
}

/// Updates the largest timestamp and its batch's last offset. Ignores batches that compaction has emptied.
fn later(max: Option<(i64, i64)>, header: &BatchHeader) -> Option<(i64, i64)> {
    let is_later = header.max_timestamp > max.map_or(NO_TIMESTAMP, |(t, _)| t) && header.record_count > 0;
    if is_later { Some((header.max_timestamp, header.last_offset().0)) } else { max }
}

impl Existing {
    /// Checks the files of the segment at `base_offset`.
    pub(crate) fn of(base_offset: i64, exists: impl Fn(&String) -> bool) -> Existing {
        let exists = |suffix| exists(&file_name(base_offset, suffix));
        Existing { index: exists("index"), timeindex: exists("timeindex"), txnindex: exists("txnindex") }
    }
}

pub(crate) fn file_name(base_offset: i64, suffix: &str) -> String {
    format!("{base_offset:020}.{suffix}")
}

impl Segment {
    /// A segment that starts at `base_offset`. `existing` describes the files from before the restart.
    pub(crate) fn new(dir: &Arc<Path>, base_offset: i64, existing: Existing) -> Segment {
        Segment {
            base_offset,
            dir: Arc::clone(dir),
            log: None,
            size_bytes: 0,
            offset_index: OffsetIndex::new(dir, base_offset, existing.index),
            time_index: TimeIndex::new(dir, base_offset, existing.timeindex),
            txn_index: TxnIndex::new(dir, base_offset, existing.txnindex),
            bytes_since_index_entry: 0,
            max_timestamp: None,
            first_timestamp: None,
            timestamps_known: false,
            durable_bytes: None,
            written_since_ms: None,
            is_longer: false,
            allocated_bytes: 0,
            told_of_future: false,
            listed_end: None,
        }
    }

    /// Creates the file of a new segment.
    pub(crate) fn create(fs: &Fs, dir: &Arc<Path>, base_offset: i64) -> io::Result<Segment> {
        let mut segment = Segment::new(dir, base_offset, Existing::default());
        segment.timestamps_known = true;
        // A file may remain from before a restart, but a new segment must be empty.
        segment.log_file(fs)?.set_len(0)?;
        Ok(segment)
    }

    fn path(&self) -> PathBuf {
        self.dir.join(file_name(self.base_offset, "log"))
    }

    pub(crate) fn log_file(&mut self, fs: &Fs) -> io::Result<&File> {
        if self.log.is_none() {
            self.log = Some(fs.open(&self.path(), OpenMode::Create)?);
        }
        Ok(self.log.as_ref().expect("just opened"))
    }

    /// `preallocate`: extends the file to the segment size. As in Kafka, the file is sparse; otherwise empty segments
    /// would fill a small disk. If extending fails, the file grows with each write.
    pub(crate) fn preallocate(&mut self, fs: &Fs, bytes: u64) -> io::Result<()> {
        self.is_longer = self.log_file(fs)?.set_len(bytes).is_ok();
        Ok(())
    }

    /// Truncates a preallocated file to its data.
    pub(crate) fn trim(&mut self, fs: &Fs) -> io::Result<()> {
        if self.is_longer {
            let end = self.size_bytes;
            self.log_file(fs)?.set_len(end)?;
            self.is_longer = false;
        }
        Ok(())
    }

    /// Allocates disk space for a write that ends at `end`, and for the next ones.
    fn allocate_ahead(&mut self, fs: &Fs, end: u64) -> io::Result<()> {
        let (from, ahead) = (self.size_bytes, (end / AHEAD_DIVISOR).min(AHEAD_BYTES_MAX));
        if end > self.allocated_bytes && ahead >= AHEAD_BYTES_MIN {
            self.log_file(fs)?.allocate(from, end + ahead - from);
            self.allocated_bytes = end + ahead;
        }
        Ok(())
    }

    /// Appends batches with one write. Call `note` afterwards to index them.
    pub(crate) fn write(&mut self, fs: &Fs, parts: &[&[u8]]) -> io::Result<()> {
        let position = self.size_bytes;
        self.allocate_ahead(fs, position + parts.iter().map(|part| part.len() as u64).sum::<u64>())?;
        let file = self.log_file(fs)?;
        match file.write_all_vectored_at(parts, position) {
            // Remove a partial write. Its bytes after the next append could be mistaken for records.
            Err(error) if host::is_passing(&error) => {
                file.set_len(position).map_err(lasting)?;
                Err(error)
            }
            written => written,
        }
    }

    /// Updates the size, timestamps and indexes for the next batch in the file.
    pub(crate) fn note(
        &mut self,
        fs: &Fs,
        header: &BatchHeader,
        index_interval_bytes: u64,
    ) -> io::Result<()> {
        let (position, last_offset) = (self.size_bytes, header.last_offset().0);
        self.max_timestamp = later(self.max_timestamp, header);
        if position == 0 {
            self.first_timestamp = Some(header.max_timestamp);
        }
        if self.bytes_since_index_entry > index_interval_bytes {
            self.offset_index.append(fs, last_offset, position)?;
            if let Some((timestamp, offset)) = self.max_timestamp {
                self.time_index.append(fs, timestamp, offset)?;
            }
            self.bytes_since_index_entry = 0;
        }
        self.bytes_since_index_entry += header.size_bytes() as u64;
        self.size_bytes += header.size_bytes() as u64;
        Ok(())
    }

    /// The first batch whose last offset is not below `offset`.
    pub(crate) fn locate(&mut self, fs: &Fs, offset: i64) -> io::Result<Option<Located>> {
        if let Some((_, position)) = self.listed_end.filter(|(end, _)| *end == offset) {
            return self.batch_at(fs, position);
        }
        self.offset_index.check(fs, self.size_bytes)?;
        let from = self.offset_index.lookup(fs, offset)?;
        self.first(fs, from, |located| located.header.last_offset().0 >= offset)
    }

    /// The first batch that ends at or after `from` and has a timestamp of at least `timestamp`.
    pub(crate) fn locate_timestamp(
        &mut self,
        fs: &Fs,
        timestamp: i64,
        from: i64,
    ) -> io::Result<Option<Located>> {
        self.time_index.check(fs)?;
        self.offset_index.check(fs, self.size_bytes)?;
        let start = self.time_index.lookup(fs, timestamp)?.max(from);
        let position = self.offset_index.lookup(fs, start)?;
        self.first(fs, position, |located| {
            let header = &located.header;
            header.max_timestamp >= timestamp && header.last_offset().0 >= from && header.record_count > 0
        })
    }

    fn first(
        &mut self,
        fs: &Fs,
        from: u64,
        mut fits: impl FnMut(&Located) -> bool,
    ) -> io::Result<Option<Located>> {
        let end = self.size_bytes;
        let mut found = None;
        scan::headers(self.log_file(fs)?, from, end, LOOKUP_BYTES, |located| {
            if fits(&located) {
                found = Some(located);
            }
            found.is_none()
        })?;
        Ok(found)
    }

    /// The batch that begins at a position.
    pub(crate) fn batch_at(&mut self, fs: &Fs, position: u64) -> io::Result<Option<Located>> {
        let end = self.size_bytes;
        let mut found = None;
        scan::headers(self.log_file(fs)?, position, end, HEADER_BYTES, |located| {
            found = Some(located);
            false
        })?;
        Ok(found)
    }

    pub(crate) fn read_batch(&mut self, fs: &Fs, located: &Located) -> io::Result<Bytes> {
        scan::batch(self.log_file(fs)?, located)
    }

    /// Every batch's header from `position` on, until `visit` returns false.
    pub(crate) fn scan(
        &mut self,
        fs: &Fs,
        position: u64,
        visit: impl FnMut(Located) -> bool,
    ) -> io::Result<()> {
        let end = self.size_bytes;
        scan::headers(self.log_file(fs)?, position, end, SCAN_BYTES, visit)
    }

    /// Durably truncates the segment and its indexes at a position. Returns the next offset.
    ///
    /// A power failure must not restore removed records among their replacements.
    pub(crate) fn truncate(&mut self, fs: &Fs, position: u64) -> io::Result<i64> {
        self.log_file(fs)?.set_len(position)?;
        (self.size_bytes, self.listed_end, self.allocated_bytes) = (position, None, 0);
        let last_entry = self.offset_index.keep_sound(fs, i64::MAX, position)?;
        let mut next = self.base_offset;
        self.scan(fs, last_entry.map_or(0, |(_, position)| position), |located| {
            next = located.header.next_offset().0;
            true
        })?;
        self.time_index.keep_sound(fs, next)?;
        self.txn_index.truncate(fs, next)?;
        self.bytes_since_index_entry = 0;
        self.timestamps_known = false;
        self.load_timestamps(fs)?;
        self.durable_bytes = None;
        self.sync(fs)?;
        Ok(next)
    }

    /// The largest timestamp and the last offset of its batch; None if no batch has a timestamp.
    pub(crate) fn max_timestamp(&mut self, fs: &Fs) -> io::Result<Option<(i64, i64)>> {
        self.load_timestamps(fs)?;
        Ok(self.max_timestamp)
    }

    /// Like `max_timestamp`, for the batches that end at or after `offset`.
    pub(crate) fn max_timestamp_from(&mut self, fs: &Fs, offset: i64) -> io::Result<Option<(i64, i64)>> {
        let Some(first) = self.locate(fs, offset)? else { return Ok(None) };
        let mut max: Option<(i64, i64)> = None;
        self.scan(fs, first.position, |located| {
            max = later(max, &located.header);
            true
        })?;
        Ok(max)
    }

    /// The modification time of the file. It gives the age of records without timestamps.
    pub(crate) fn modified_ms(&mut self, fs: &Fs) -> io::Result<i64> {
        self.log_file(fs)?.modified_ms()
    }

    /// Loads the segment's timestamps from the time index and the batches after its last entry.
    pub(crate) fn load_timestamps(&mut self, fs: &Fs) -> io::Result<()> {
        if self.timestamps_known {
            return Ok(());
        }
        self.time_index.check(fs)?;
        self.offset_index.check(fs, self.size_bytes)?;
        // The entry is only a hint, because a power failure may have left it partly written.
        let mut max: Option<(i64, i64)> = None;
        let from = match self.time_index.last() {
            Some((_, offset)) => self.offset_index.lookup(fs, offset)?,
            None => 0,
        };
        let first = self.batch_at(fs, 0)?.map(|l| l.header.max_timestamp);
        self.scan(fs, from, |located| {
            max = later(max, &located.header);
            true
        })?;
        (self.max_timestamp, self.first_timestamp, self.timestamps_known) = (max, first, true);
        Ok(())
    }

    /// Resets the in-memory state to `position` at the start of a recovery.
    pub(crate) fn restart_at(&mut self, fs: &Fs, position: u64) -> io::Result<()> {
        (self.size_bytes, self.listed_end) = (position, None);
        self.bytes_since_index_entry = 0;
        (self.max_timestamp, self.first_timestamp, self.timestamps_known) = (None, None, false);
        self.load_timestamps(fs)
    }

    /// Indexes the largest timestamp, as Kafka does when it rolls or closes a segment.
    pub(crate) fn finish_time_index(&mut self, fs: &Fs) -> io::Result<()> {
        if let Some((timestamp, offset)) = self.max_timestamp(fs)? {
            self.time_index.append(fs, timestamp, offset)?;
        }
        Ok(())
    }

    pub(crate) fn is_dirty(&self) -> bool {
        self.durable_bytes != Some(self.size_bytes)
    }

    /// The bytes of batches that a power failure could lose.
    pub(crate) fn unflushed_bytes(&self) -> u64 {
        self.size_bytes.saturating_sub(self.durable_bytes.unwrap_or(0))
    }

    /// Marks the whole segment as unsynced.
    pub(crate) fn mark_dirty(&mut self) {
        self.durable_bytes = None;
    }

    /// Marks the first `bytes` as durable. The active segment's indexes need not be, because recovery rebuilds them.
    pub(crate) fn mark_durable(&mut self, bytes: u64) {
        self.durable_bytes = Some(bytes);
    }

    /// Makes everything durable; does nothing if nothing was written since the last time.
    pub(crate) fn sync(&mut self, fs: &Fs) -> io::Result<()> {
        if self.is_dirty() {
            self.log_file(fs)?.sync()?;
            self.index_files(fs)?.iter().try_for_each(File::sync)?;
            self.durable_bytes = Some(self.size_bytes);
        }
        Ok(())
    }

    /// Writes the buffered index entries and returns the index files to sync with the log.
    pub(crate) fn index_files(&mut self, fs: &Fs) -> io::Result<Vec<File>> {
        let mut files = vec![self.offset_index.whole(fs)?.clone(), self.time_index.whole(fs)?.clone()];
        files.extend(self.txn_index.unsynced(fs)?);
        Ok(files)
    }

    /// Completes the indexes and closes the files after the last write.
    pub(crate) fn retire(&mut self, fs: &Fs) -> io::Result<()> {
        self.finish_time_index(fs)?;
        self.trim(fs)?;
        self.offset_index.write_pending(fs)?;
        self.time_index.write_pending(fs)?;
        // Flushes skip the indexes of the active segment, so the next flush must sync them.
        self.mark_dirty();
        self.release();
        Ok(())
    }

    /// Closes the files. They are reopened on demand.
    pub(crate) fn release(&mut self) {
        self.log = None;
        self.offset_index.release();
        self.time_index.release();
    }

    /// Finds damaged transaction indexes. Returns the point from which batches must be read to rebuild them.
    pub(crate) fn find_damaged_txn_indexes(fs: &Fs, segments: &mut [Segment]) -> io::Result<i64> {
        let mut from = i64::MAX;
        for segment in segments.iter_mut().rev() {
            if segment.txn_index.find_damage(fs)? {
                from = segment.base_offset;
            }
        }
        Ok(from)
    }

    /// Deletes segments in the given order.
    pub(crate) fn delete_all(fs: &Fs, dir: &Path, segments: Vec<Segment>) -> io::Result<()> {
        Segment::take_away(fs, dir, segments, |path| fs.remove_file(path))
    }

    /// Renames the segments' files to `.deleted` in order, like Kafka, and returns the paths to remove. Opening the log
    /// removes any that remain.
    pub(crate) fn mark_deleted(fs: &Fs, dir: &Path, segments: Vec<Segment>) -> io::Result<Vec<PathBuf>> {
        let mut marked = Vec::new();
        Segment::take_away(fs, dir, segments, |path| {
            let to = deleted_name(fs, path);
            fs.rename(path, &to)?;
            marked.push(to);
            Ok(())
        })?;
        Ok(marked)
    }

    /// Removes the `.log` files first, durably if there is a transaction index. A segment that reappeared without that
    /// index would expose aborted records. Orphaned indexes are removed when the log is opened.
    fn take_away(
        fs: &Fs,
        dir: &Path,
        segments: Vec<Segment>,
        mut away: impl FnMut(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        for segment in &segments {
            away(&segment.path())?;
        }
        if segments.iter().any(|segment| segment.txn_index.exists()) {
            fs.sync_dir(dir)?;
        }
        for segment in &segments {
            let indexes = [segment.offset_index.path(), segment.time_index.path(), segment.txn_index.path()];
            for path in indexes.iter().filter(|path| fs.exists(path)) {
                away(path)?;
            }
        }
        Ok(())
    }

    /// `segment.index.bytes`: a segment with a full index is rolled.
    pub(crate) fn index_is_full(&mut self, fs: &Fs, bytes_max: u64) -> io::Result<bool> {
        Ok(self.offset_index.is_full(fs, bytes_max)? || self.time_index.is_full(fs, bytes_max)?)
    }
}

/// Limits the search for an unused name, because on a failing disk every name appears to exist.
const DELETED_NAMES_MAX: usize = 16;

/// Returns an unused name if possible. Renaming over a large file is as slow as deleting it, and would happen for a
/// segment that is cleaned often.
fn deleted_name(fs: &Fs, path: &Path) -> PathBuf {
    let name = |number: usize| {
        let mut name = path.as_os_str().to_owned();
        name.push(if number == 0 { ".deleted".to_owned() } else { format!(".{number}.deleted") });
        PathBuf::from(name)
    };
    (0..DELETED_NAMES_MAX).map(name).find(|name| !fs.exists(name)).unwrap_or_else(|| name(0))
}
