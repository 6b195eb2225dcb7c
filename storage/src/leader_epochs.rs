//! The `leader-epoch-checkpoint` file: the start offset of each leader epoch.
//!
//!     epoch      3          5                7
//!     offset     0 -------- 120 ------------ 300 ------> log end
//!
//! A follower that was disconnected asks for the end offset of an epoch and truncates to it (KIP-101, KIP-279).
//!
//! Every batch carries its epoch, so the file is only a cache. It is written when the log is flushed, and a new epoch
//! needs no extra sync. Recovery reads the epochs after the recovery point from the batches, or all epochs if the file
//! was lost.
//!
//! Kafka's format has no room for a checksum, so the name of an empty file has it: `leader-epoch-checkpoint.<CRC>.crc`.
//! A list that matches no such name counts as lost. While it is replaced, the old and the new name both exist. A list
//! from Kafka or an earlier release has none, and gets one when it is first loaded.
//!
//! Invariant: epochs and start offsets ascend strictly.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use host::{Fs, OpenMode};
use protocol::batch::BatchHeader;

use crate::checkpoint;
use crate::segment::Segment;

pub(crate) const FILE_NAME: &str = "leader-epoch-checkpoint";

#[derive(Debug)]
pub(crate) struct LeaderEpochs {
    path: PathBuf,
    entries: Vec<(i32, i64)>,
    /// The checksums that have a file.
    checksums: Vec<u32>,
    /// The file is out of date.
    dirty: bool,
    /// Built from the batches at this start, so it lacks the epochs of damaged ones.
    pub(crate) is_rebuilt: bool,
    /// The base offset of the last batch for `assign_stored`.
    last_stored: Option<i64>,
}

/// The epoch of an offset in a list of epochs and their start offsets.
pub(crate) fn epoch_in(entries: &[(i32, i64)], offset: i64) -> Option<i32> {
    entries[..entries.partition_point(|(_, start)| *start <= offset)].last().map(|(epoch, _)| *epoch)
}

/// Whether a batch has the listed epoch, or none is listed. Batches that Kafka converted from an old format have none.
pub(crate) fn has_listed_epoch(entries: &[(i32, i64)], header: &BatchHeader) -> bool {
    let epoch = header.leader_epoch.0;
    epoch == -1 || epoch_in(entries, header.base_offset.0).is_none_or(|listed| listed == epoch)
}

impl LeaderEpochs {
    /// `names` is the listing of the log's directory.
    pub(crate) fn load(fs: &Fs, dir: &Path, names: &[String]) -> io::Result<LeaderEpochs> {
        let path = dir.join(FILE_NAME);
        let parse =
            |words: &[&str]| Some((words.first()?.parse::<i32>().ok()?, words.get(1)?.parse::<i64>().ok()?));
        let mut entries: Vec<(i32, i64)> = Vec::new();
        for entry in checkpoint::read(fs, &path, parse)? {
            if entries.last().is_none_or(|(epoch, start)| *epoch < entry.0 && *start <= entry.1) {
                entries.push(entry);
            }
        }
        let checksum_in = |name: &String| {
            u32::from_str_radix(name.strip_prefix(FILE_NAME)?.strip_prefix('.')?.strip_suffix(".crc")?, 16)
                .ok()
        };
        let checksums = names.iter().filter_map(checksum_in).collect();
        let mut epochs =
            LeaderEpochs { path, entries, checksums, dirty: false, is_rebuilt: false, last_stored: None };
        if !epochs.entries.is_empty()
            && !epochs.checksums.is_empty()
            && !epochs.checksums.contains(&epochs.checksum())
        {
            tracing::warn!(file = %epochs.path.display(), "rebuilding leader epochs that do not match their checksum");
            epochs.clear();
        }
        Ok(epochs)
    }

    fn checksum(&self) -> u32 {
        self.entries.iter().fold(0, |crc, (epoch, start)| {
            crc32c::crc32c_append(crc32c::crc32c_append(crc, &epoch.to_be_bytes()), &start.to_be_bytes())
        })
    }

    fn checksum_path(&self, checksum: u32) -> PathBuf {
        self.path.with_extension(format!("{checksum:08x}.crc"))
    }

    /// Creates the file for the checksum of the current entries, unless it exists.
    fn add_checksum(&mut self, fs: &Fs) -> io::Result<()> {
        let checksum = self.checksum();
        if !self.checksums.contains(&checksum) {
            fs.open(&self.checksum_path(checksum), OpenMode::Create)?;
            self.checksums.push(checksum);
        }
        Ok(())
    }

    fn remove_former_checksums(&mut self, fs: &Fs) -> io::Result<()> {
        let current = self.checksum();
        for former in std::mem::replace(&mut self.checksums, vec![current]) {
            let path = self.checksum_path(former);
            if former != current && fs.exists(&path) {
                fs.remove_file(&path)?;
            }
        }
        Ok(())
    }

    /// Rebuilds the epochs below `end` from the batches if there are none, because the file was lost or damaged.
    /// Otherwise it gives them a checksum, if they lack one.
    pub(crate) fn confirm_or_rebuild(
        &mut self,
        fs: &Fs,
        segments: &mut [Segment],
        end: i64,
    ) -> io::Result<()> {
        if !self.entries.is_empty() {
            // A full disk must not prevent the start.
            return self
                .add_checksum(fs)
                .or_else(|error| if host::is_transient(&error) { Ok(()) } else { Err(error) });
        }
        if self.dirty {
            // The next start would believe the damaged file, if its checksum were lost too.
            fs.remove_file(&self.path)?;
        }
        self.is_rebuilt = end > 0;
        for segment in segments.iter_mut().take_while(|segment| segment.base_offset < end) {
            segment.scan(fs, segment.base_offset, |located| {
                let (epoch, start) = (located.header.leader_epoch.0, located.header.base_offset.0);
                if start < end {
                    self.assign_stored(epoch, start);
                }
                start < end
            })?;
        }
        Ok(())
    }

    /// Writes and syncs the file if it is out of date.
    pub(crate) fn write(&mut self, fs: &Fs) -> io::Result<()> {
        if self.dirty {
            let lines: Vec<String> =
                self.entries.iter().map(|(epoch, start)| format!("{epoch} {start}")).collect();
            self.add_checksum(fs)?;
            checkpoint::write(fs, &self.path, &lines)?;
            self.remove_former_checksums(fs)?;
            self.dirty = false;
        }
        Ok(())
    }

    pub(crate) fn latest(&self) -> Option<i32> {
        self.entries.last().map(|(epoch, _)| *epoch)
    }

    pub(crate) fn entries(&self) -> &[(i32, i64)] {
        &self.entries
    }

    /// Records that the offsets from `start` on have `epoch`. Does nothing if an earlier offset has a later epoch.
    pub(crate) fn assign(&mut self, epoch: i32, start: i64) {
        if epoch < 0 || self.latest() == Some(epoch) || self.epoch_of(start - 1) > Some(epoch) {
            return;
        }
        self.truncate_from_end(start);
        if self.latest() != Some(epoch) {
            self.entries.push((epoch, start));
            self.dirty = true;
        }
    }

    /// Like `assign`, for consecutive batches from the disk, whose CRC does not cover the epoch. One batch with a later
    /// epoch than its successor is left out. It would hide all following epochs, and then no check could find it.
    pub(crate) fn assign_stored(&mut self, epoch: i32, start: i64) {
        if let Some(previous) = self.last_stored.replace(start)
            && self.entries.last().is_some_and(|(latest, from)| *latest > epoch && *from == previous)
        {
            let before = self.epoch_of(previous - 1).unwrap_or(epoch);
            if (0..=epoch).contains(&before) {
                self.assign(before, previous);
            }
        }
        self.assign(epoch, start);
    }

    /// Gives `epoch` to the offsets of a batch, and drops the entries that contradict it.
    pub(crate) fn correct(&mut self, epoch: i32, offsets: Range<i64>) {
        let mut later: Vec<_> = self.epoch_of(offsets.end).map(|e| (e, offsets.end)).into_iter().collect();
        later.extend(self.entries.iter().filter(|(_, start)| *start > offsets.end));
        self.entries.retain(|(e, start)| *e <= epoch && *start < offsets.start);
        self.assign(epoch, offsets.start);
        later.into_iter().for_each(|(epoch, start)| self.assign(epoch, start));
        self.dirty = true;
    }

    /// Adds the entries of `earlier` that begin before `end`, where the known ones begin.
    pub(crate) fn prepend(&mut self, earlier: &[(i32, i64)], end: i64) {
        let known = std::mem::take(&mut self.entries);
        let epoch_max = known.first().map_or(i32::MAX, |(epoch, _)| *epoch);
        let earlier = earlier.iter().filter(|(epoch, start)| *start < end && *epoch <= epoch_max);
        earlier.chain(&known).for_each(|(epoch, start)| self.assign(*epoch, *start));
    }

    /// The epoch of an offset.
    pub(crate) fn epoch_of(&self, offset: i64) -> Option<i32> {
        epoch_in(&self.entries, offset)
    }

    /// Returns the largest epoch up to `epoch`, and its end offset. Returns None if `epoch` is negative or above the
    /// latest epoch, or if no epoch is known.
    pub(crate) fn end_of(&self, epoch: i32, log_end: i64) -> Option<(i32, i64)> {
        if self.latest() == Some(epoch) {
            return Some((epoch, log_end));
        }
        if epoch < 0 || self.latest().is_none_or(|latest| epoch > latest) {
            return None;
        }
        let after = self.entries.iter().position(|(e, _)| *e > epoch)?;
        let floor = after.checked_sub(1).map(|i| self.entries[i].0);
        match floor {
            Some(floor) => Some((floor, self.entries[after].1)),
            // All known epochs are later. As in Kafka, the log before the first entry counts as the requested epoch.
            None => Some((epoch, self.entries[after].1)),
        }
    }

    /// Drops epochs that begin at or beyond a truncated end.
    pub(crate) fn truncate_from_end(&mut self, end: i64) {
        let before = self.entries.len();
        self.entries.retain(|(_, start)| *start < end);
        self.dirty |= self.entries.len() != before;
    }

    /// Drops epochs that end before the new log start, and makes the epoch at that offset begin there.
    pub(crate) fn truncate_from_start(&mut self, start: i64) {
        let Some(in_force) = self.entries.iter().rposition(|(_, s)| *s <= start) else { return };
        if in_force == 0 && self.entries[0].1 == start {
            return;
        }
        self.entries.drain(..in_force);
        self.entries[0].1 = start;
        self.dirty = true;
    }

    pub(crate) fn clear(&mut self) {
        self.entries.clear();
        self.dirty = true;
    }
}
