//! Decides what to do when the source lacks the next offset of a copy.
//!
//! ```text
//!   source          [500 ............ 900]     copy [0 .. 300]      overtaken: 300 to 499 are gone
//!   source  [0 .... 250]                       copy [0 .. 300]      cut: the source has lost 250 to 299, an unclean election
//!   source          [500 ............ 900]     copy []              it begins there
//!   source  [0 . 7 .... 80 ..... 300 . 412]    copy [0 .. 300]      compacted, and paused for too long: deletions are missing
//! ```
//!
//! MirrorMaker 2 silently ignores these cases. In Weir, the mirror's configuration determines the action.

use std::ops::Range;

use host::{Instant, TimeBounds};
use metadata::mirrors::OnDivergence;
use protocol::batch::BatchHeader;
use protocol::ids::Offset;

use super::status::CopyState;
use crate::local_copy::MirrorPosition;

/// How a copy differs from its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Divergence {
    /// Nothing was copied yet.
    BeginsLater { start: Offset },
    /// Retention at the source deleted records before they were copied.
    Overtaken { from: Offset, start: Offset },
    /// The copy has records that the source no longer has.
    Cut { end: Offset, here: Offset },
    /// The source has the offset, but not the leader epoch of the preceding record.
    Unrelated { here: Offset, last_epoch: i32 },
    /// The source may have removed tombstones for local keys before they were copied.
    Outdated { here: Offset },
}

/// How a copy is realigned with its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    /// Skips to this offset and leaves a gap.
    ResumeAt(Offset),
    CutTo(Offset),
    RestartAt(Offset),
    /// Like `RestartAt`, but the source still has all local offsets, so consumers wait until they are copied again.
    CopyAgainFrom(Offset),
}

impl Remedy {
    /// The copy resumes at this offset or at its log end, whichever is greater. A truncation or restart cancels an
    /// earlier skip, because the source may reuse those offsets.
    pub(super) fn skips_to(self) -> Offset {
        match self {
            Remedy::ResumeAt(offset) => offset,
            Remedy::CutTo(_) | Remedy::RestartAt(_) | Remedy::CopyAgainFrom(_) => Offset::ZERO,
        }
    }
}

impl Divergence {
    /// Classifies a fetch position that the source rejected. The source's log runs from `start` to `end`.
    pub(super) fn of(position: MirrorPosition, start: Offset, end: Offset) -> Divergence {
        let here = position.offset;
        match here {
            _ if position.is_new => Divergence::BeginsLater { start },
            _ if here < start => Divergence::Overtaken { from: here, start },
            _ if here > end => Divergence::Cut { end, here },
            _ => Divergence::Unrelated { here, last_epoch: position.last_epoch },
        }
    }

    /// Selects the remedy that the mirror's setting allows. `source_start` is the source's log start offset.
    pub(super) fn remedy(self, setting: OnDivergence, source_start: Offset) -> Result<Remedy, CopyState> {
        match (self, setting) {
            (Divergence::BeginsLater { start }, _) => Ok(Remedy::RestartAt(start)),
            // Copying again loses no data, so it is allowed with every setting.
            (Divergence::Outdated { .. }, _) => Ok(Remedy::CopyAgainFrom(source_start)),
            (_, OnDivergence::Fail) | (Divergence::Unrelated { .. }, OnDivergence::Skip) => {
                Err(CopyState::Diverged(self.to_message()))
            }
            (Divergence::Overtaken { start, .. }, OnDivergence::Skip) => Ok(Remedy::ResumeAt(start)),
            // A truncation that removes nothing would be retried forever.
            (Divergence::Cut { end, here }, OnDivergence::Skip) if end >= here => {
                Err(CopyState::Diverged(self.to_message()))
            }
            (Divergence::Cut { end, .. }, OnDivergence::Skip) => Ok(Remedy::CutTo(end)),
            (_, OnDivergence::Restart) => Ok(Remedy::RestartAt(source_start)),
        }
    }

    /// A standby drops only the records that its primary has deleted. A rejoin saves all others first.
    pub(super) fn remedy_in_pair(self, source_start: Offset) -> Result<Remedy, CopyState> {
        match self {
            Divergence::Overtaken { start, .. } => Ok(Remedy::RestartAt(start)),
            Divergence::Cut { here, .. } | Divergence::Unrelated { here, .. } => {
                Err(CopyState::Diverged(format!(
                    "the primary lacks records that were copied before offset {here}; run `weir mirror rejoin`, which \
                 saves them"
                )))
            }
            _ => self.remedy(OnDivergence::Fail, source_start),
        }
    }

    pub(super) fn to_message(self) -> String {
        const CURE: &str = "set on.divergence=skip to continue with the source's records, or restart to copy the \
             partition again";
        match self {
            Divergence::BeginsLater { start } => format!("the source begins at {start}"),
            Divergence::Overtaken { from, start } => format!(
                "the source has deleted offsets {from} to {} before they were copied (retention); {CURE}",
                start.0 - 1
            ),
            Divergence::Cut { end, here } => format!(
                "the source has lost offsets {end} to {}, which were already copied (an unclean \
                 election); {CURE}",
                here.0 - 1
            ),
            Divergence::Unrelated { here, last_epoch } => format!(
                "the source does not know leader epoch {last_epoch} of the copied record before \
                 offset {here}, so it has a different log; set on.divergence=restart to copy that log"
            ),
            Divergence::Outdated { here } => format!(
                "the copy ended at offset {here} for longer than delete.retention.ms, and the source has compacted the topic since: it is copied \
                 again, so that deleted keys are deleted here"
            ),
        }
    }
}

/// Shorter pauses are ignored, so a running copy is never outdated, even with a tiny `delete.retention.ms`.
const PAUSE_MS_MIN: i64 = 2_000;

/// Whether the source can have removed a tombstone that was written while the copy was paused.
pub(super) fn outlasts_tombstones(paused_ms: i64, delete_retention_ms: i64) -> bool {
    paused_ms > delete_retention_ms.max(PAUSE_MS_MIN)
}

/// The longest possible time between what two fetches have seen. A response can be as old as its request, because a
/// broken link delays it. Fetches that follow each other within `PAUSE_MS_MIN` have no pause.
pub(super) fn paused_ms_between(previous: Range<Instant>, next: Range<Instant>) -> i64 {
    let ms =
        |from: Instant, to: Instant| i64::try_from(to.saturating_since(from).as_millis()).unwrap_or(i64::MAX);
    let interval_ms = ms(previous.start, next.start).max(ms(previous.end, next.end));
    if interval_ms > PAUSE_MS_MIN { ms(previous.start, next.end) } else { 0 }
}

/// The longest possible time since a log file was modified, or `None` while the time is not confirmed.
pub(super) fn paused_ms_max(now: TimeBounds, written_ms: i64) -> Option<i64> {
    let paused_ms = now.latest_ms.saturating_sub(written_ms);
    // A modification time in the future comes from a wrong clock, so the pause can have had any length.
    now.is_known().then_some(if paused_ms < -PAUSE_MS_MIN { i64::MAX } else { paused_ms })
}

/// Whether the batches have a record at every offset from `from` to `end`, which proves that no tombstone was removed.
/// Record timestamps cannot prove it, because clients choose them.
pub(super) fn has_every_offset(
    headers: impl IntoIterator<Item = BatchHeader>,
    from: Offset,
    end: Offset,
) -> bool {
    let mut next = from;
    for header in headers {
        if header.base_offset > next || header.record_count <= header.last_offset_delta {
            return false;
        }
        next = header.next_offset();
    }
    next >= end
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchOptions};

    use super::*;

    #[test]
    fn a_delayed_response_or_request_is_a_pause_and_steady_slow_fetches_are_not() {
        let at = |ms| Instant::default() + std::time::Duration::from_millis(ms);
        assert_eq!(paused_ms_between(at(0)..at(5_000), at(5_000)..at(5_100)), 5_100);
        assert_eq!(paused_ms_between(at(0)..at(100), at(100)..at(5_100)), 5_100);
        assert_eq!(paused_ms_between(at(0)..at(1_900), at(1_900)..at(3_800)), 0);
    }

    #[test]
    fn only_a_complete_range_of_offsets_proves_that_no_tombstone_is_missing() {
        let is_complete = |batches: &[(i64, i32)]| {
            let headers = batches.iter().map(|&(base, record_count)| BatchHeader {
                base_offset: Offset(base),
                last_offset_delta: 9,
                record_count,
                ..header()
            });
            has_every_offset(headers, Offset(300), Offset(330))
        };
        assert!(is_complete(&[(300, 10), (310, 10), (320, 10)]));
        assert!(!is_complete(&[(300, 10), (320, 10)]), "a batch was removed");
        assert!(!is_complete(&[(300, 10), (310, 9), (320, 10)]), "a record was removed");
        assert!(!is_complete(&[(300, 10)]), "the rest is unknown");
    }

    #[test]
    fn a_clock_jump_does_not_shorten_a_pause() {
        let jumped = TimeBounds { earliest_ms: 1_800_000, latest_ms: 9_000_000 };
        assert_eq!(paused_ms_max(jumped, 8_000_000), Some(1_000_000));
        assert_eq!(paused_ms_max(jumped, 10_000_000), Some(i64::MAX), "written with the clock ahead");
        assert_eq!(paused_ms_max(TimeBounds { earliest_ms: 0, ..jumped }, 5), None);
        assert!(outlasts_tombstones(60_001, 60_000) && !outlasts_tombstones(60_000, 60_000));
    }

    fn header() -> BatchHeader {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(0, Some(b"k"), None, &[]);
        batch.finish().header
    }

    fn at(offset: i64) -> MirrorPosition {
        MirrorPosition { offset: Offset(offset), last_epoch: 1, is_new: offset == 0 }
    }

    #[test]
    fn each_divergence_reports_its_offsets_and_gets_the_configured_remedy() {
        let of = |here, start, end| Divergence::of(at(here), Offset(start), Offset(end));
        let begins = of(0, 500, 900);
        assert_eq!(begins.remedy(OnDivergence::Fail, Offset(500)), Ok(Remedy::RestartAt(Offset(500))));
        let overtaken = of(300, 500, 900);
        let why = overtaken.remedy(OnDivergence::Fail, Offset(500)).expect_err("it stops");
        assert!(why.name() == "diverged" && why.obstacle().contains("300 to 499"), "{why:?}");
        assert_eq!(overtaken.remedy(OnDivergence::Skip, Offset(500)), Ok(Remedy::ResumeAt(Offset(500))));
        let cut = of(300, 0, 250);
        let why = cut.remedy(OnDivergence::Fail, Offset(0)).expect_err("it stops");
        assert!(why.obstacle().contains("250 to 299"), "{why:?}");
        assert_eq!(cut.remedy(OnDivergence::Skip, Offset(0)), Ok(Remedy::CutTo(Offset(250))));
        assert_eq!(cut.remedy(OnDivergence::Restart, Offset(0)), Ok(Remedy::RestartAt(Offset(0))));
        let nothing = Divergence::Cut { end: Offset(300), here: Offset(300) };
        assert!(nothing.remedy(OnDivergence::Skip, Offset(0)).is_err(), "it would be tried again for ever");
        let unrelated = of(300, 0, 400);
        assert!(unrelated.remedy(OnDivergence::Skip, Offset(0)).is_err(), "nothing can be skipped");
        assert_eq!(unrelated.remedy(OnDivergence::Restart, Offset(7)), Ok(Remedy::RestartAt(Offset(7))));
        let outdated = Divergence::Outdated { here: Offset(300) };
        assert_eq!(outdated.remedy(OnDivergence::Fail, Offset(0)), Ok(Remedy::CopyAgainFrom(Offset(0))));
    }

    #[test]
    fn a_truncation_or_a_restart_undoes_an_earlier_skip() {
        assert_eq!(Remedy::ResumeAt(Offset(500)).skips_to(), Offset(500));
        assert_eq!(Remedy::CutTo(Offset(250)).skips_to(), Offset::ZERO);
        assert_eq!(Remedy::RestartAt(Offset(7)).skips_to(), Offset::ZERO);
    }
}
