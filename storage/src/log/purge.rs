//! Keeps the records of a *purge* in a stray log, if the log has a grace period for that. A purge is every deletion
//! that the retention does not explain.
//!
//! **Invariant:** a failure to keep the records never stops their deletion.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use host::{Fs, OpenMode};
use protocol::batch::NO_TIMESTAMP;

use super::{Log, Retention};
use crate::deletion::Authority;
use crate::deletion::segments::{Fate, create_stray};
use crate::log_dirs::Purge;
use crate::segment::{Found, copy_bytes, file_name};

/// Which deleted records a log keeps, and for how long. The default keeps none.
#[derive(Clone, Copy, Debug, Default)]
pub struct PurgeRule {
    pub grace: Duration,
    /// The longest retention of the last grace period, because a shorter one may be a mistake.
    pub retention: Retention,
    pub now_ms: i64,
}

impl PurgeRule {
    /// `youngest_ms` is the timestamp of the last deleted batch.
    fn is_purge(&self, deleted_bytes: u64, left_bytes: u64, youngest_ms: i64) -> bool {
        let Retention { age_ms_max, size_bytes_max } = self.retention;
        let has_expired = age_ms_max.is_some_and(|max| self.now_ms.saturating_sub(youngest_ms) > max)
            || size_bytes_max.is_some_and(|max| left_bytes >= max);
        deleted_bytes > 0 && !has_expired
    }
}

/// The batch that has an offset, or the end of the segment.
struct Place {
    segment: usize,
    base_offset: i64,
    position: u64,
    end_position: u64,
    timestamp_ms: i64,
}

impl Log {
    /// Call this before each deletion, because the rule has the present time.
    pub fn set_purge_rule(&mut self, rule: PurgeRule) {
        self.purge_rule = rule;
    }

    /// What happens to the segments below a new log start. The bucket has its own grace period.
    pub(super) fn fate_below(&mut self, fs: &Fs, start: i64, authority: Authority) -> Fate {
        if self.purge_rule.grace.is_zero() || self.is_tiered {
            return Fate::Deleted(authority);
        }
        let kept = self.begin_keeping(fs, start).unwrap_or_else(|error| {
            tracing::warn!(log = %self.dir.display(), %error, "cannot keep purged records; deleting them");
            None
        });
        kept.map_or(Fate::Deleted(authority), Fate::SetAside)
    }

    /// Creates the stray log, and copies its part of the segment that stays. None if the deletion is no purge.
    fn begin_keeping(&mut self, fs: &Fs, start: i64) -> io::Result<Option<PathBuf>> {
        let (first, last) = (self.place_of(fs, self.log_start_offset)?, self.place_of(fs, start - 1)?);
        let bytes_before = |segment| self.segments[..segment].iter().map(|it| it.size_bytes).sum::<u64>();
        let hidden_bytes = bytes_before(first.segment) + first.position;
        let purged_bytes = (bytes_before(last.segment) + last.end_position).saturating_sub(hidden_bytes);
        let left_bytes = self.size_bytes() - hidden_bytes - purged_bytes;
        if !self.purge_rule.is_purge(purged_bytes, left_bytes, last.timestamp_ms) {
            return Ok(None);
        }
        if start == self.log_end_offset {
            self.roll(fs)?;
        }
        let to = create_stray(fs, &self.dir, self.log_start_offset..start)?;
        Purge::mark(fs, &to, self.purge_rule.grace, self.log_start_offset)?;
        if self.segment_of(start) == last.segment {
            let segment = &mut self.segments[last.segment];
            let (base_offset, position) = match first.segment == last.segment {
                true => (first.base_offset, first.position),
                false => (segment.base_offset, 0),
            };
            let copy = fs.open(&to.join(file_name(base_offset, "log")), OpenMode::Create)?;
            copy_bytes(segment.log_file(fs)?, position..last.end_position, &copy, 0)?;
            copy.sync()?;
            fs.sync_dir(&to)?;
        }
        tracing::info!(log = %self.dir.display(), start, path = %to.display(), "keeping purged records");
        Ok(Some(to))
    }

    fn place_of(&mut self, fs: &Fs, offset: i64) -> io::Result<Place> {
        let segment = self.segment_of(offset);
        let size_bytes = self.segments[segment].size_bytes;
        let (base_offset, position, end_position, timestamp_ms) =
            match self.segments[segment].find(fs, offset)? {
                Found::Batch(it) => (it.header.base_offset.0, it.position, it.end(), it.header.max_timestamp),
                Found::Damage(it) => (it.offsets.start, it.positions.start, it.positions.end, NO_TIMESTAMP),
                Found::End => (offset, size_bytes, size_bytes, NO_TIMESTAMP),
            };
        Ok(Place { segment, base_offset, position, end_position, timestamp_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_deletion_that_the_retention_explains_is_no_purge() {
        let retention = Retention { age_ms_max: Some(100), size_bytes_max: Some(5000) };
        let rule = PurgeRule { retention, now_ms: 1000, ..PurgeRule::default() };
        assert!(rule.is_purge(1, 4000, 950), "one recent record");
        assert!(!rule.is_purge(1000, 4000, 800) && !rule.is_purge(1000, 5000, 950), "too old, or too much");
        assert!(!rule.is_purge(9000, 0, 800), "a quiet topic has expired");
        assert!(!rule.is_purge(0, 0, 950));
    }
}
