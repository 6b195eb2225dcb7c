//! Delays retention for records that a reader still needs.
//!
//! Such a segment is deleted only if retention would have deleted it `Hold::ms` ago. The decision needs no state, so it
//! is the same after a restart and on every replica.

use protocol::ids::Offset;

use super::Retention;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The first record that is needed.
    pub from: Offset,
    pub ms: i64,
}

/// A segment on a disk or in the bucket.
#[derive(Clone, Copy, Debug)]
pub struct HeldSegment {
    pub end_offset: i64,
    pub size_bytes: u64,
    /// The time from which `retention.ms` counts.
    pub youngest_ms: i64,
    /// When its last batch was appended.
    pub written_ms: i64,
}

impl Hold {
    /// How many of the oldest segments retention may delete despite the hold. A size limit needs all segments of the log.
    pub fn releases(self, segments: &[HeldSegment], retention: Retention, now_ms: i64) -> usize {
        let then_ms = now_ms.saturating_sub(self.ms);
        let existed = |segment: &HeldSegment| segment.written_ms <= then_ms;
        let bytes_then = |segment: &HeldSegment| if existed(segment) { segment.size_bytes } else { 0 };
        let mut later_bytes: u64 = segments.iter().map(bytes_then).sum();
        let is_released = |segment: &&HeldSegment| {
            later_bytes -= bytes_then(segment);
            let was_due =
                retention.age_ms_max.is_some_and(|max| then_ms.saturating_sub(segment.youngest_ms) > max)
                    || retention.size_bytes_max.is_some_and(|max| later_bytes >= max);
            segment.end_offset <= self.from.0 || existed(segment) && was_due
        };
        segments.iter().take_while(is_released).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BY_AGE: Retention = Retention { age_ms_max: Some(50), size_bytes_max: None };
    const BY_SIZE: Retention = Retention { age_ms_max: None, size_bytes_max: Some(200) };

    /// Segments of 10 records and 100 bytes, which were written at 100, 200, 300 and 400.
    fn segments() -> [HeldSegment; 4] {
        [1, 2, 3, 4].map(|n| HeldSegment {
            end_offset: 10 * n,
            size_bytes: 100,
            youngest_ms: 100 * n,
            written_ms: 100 * n,
        })
    }

    fn releases(from: i64, retention: Retention, now_ms: i64) -> usize {
        Hold { from: Offset(from), ms: 1000 }.releases(&segments(), retention, now_ms)
    }

    #[test]
    fn a_segment_is_released_when_its_last_record_is_not_needed() {
        assert_eq!([0, 9, 10, 29, 40].map(|from| releases(from, BY_AGE, 500)), [0, 0, 1, 2, 4]);
    }

    #[test]
    fn the_hold_ends_its_length_after_a_segment_became_too_old() {
        assert_eq!([1150, 1151, 1251].map(|now_ms| releases(0, BY_AGE, now_ms)), [0, 1, 2]);
    }

    #[test]
    fn the_hold_ends_its_length_after_the_log_became_too_large() {
        assert_eq!([1299, 1300, 1400, 9000].map(|now_ms| releases(0, BY_SIZE, now_ms)), [0, 1, 2, 2]);
    }

    #[test]
    fn records_with_old_timestamps_are_held_from_their_append() {
        let backfill = segments().map(|segment| HeldSegment { youngest_ms: -1_000_000, ..segment });
        let releases = |now_ms| Hold { from: Offset(0), ms: 1000 }.releases(&backfill, BY_AGE, now_ms);
        assert_eq!([1099, 1100].map(releases), [0, 1]);
    }

    #[test]
    fn the_longest_hold_does_not_overflow() {
        assert_eq!(Hold { from: Offset(0), ms: i64::MAX }.releases(&segments(), BY_AGE, 1 << 41), 0);
    }
}
