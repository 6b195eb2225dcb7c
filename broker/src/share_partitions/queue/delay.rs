//! Hides new records until `weir.share.delivery.delay.ms` has passed since their append.

use host::Clock;
use storage::BatchList;

use super::millis;

/// Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Delay {
    /// The offset and the append time of the first batch that was too new.
    hidden: Option<(i64, i64)>,
    /// All records below this offset existed at this time. This limits the wait if the wall clock is set back.
    seen: (i64, i64),
}

impl Delay {
    /// The first offset that is known to be hidden, and when it becomes visible.
    pub(super) fn hidden(&self, delay_ms: i64, clock: &Clock) -> Option<(i64, i64)> {
        let (offset, appended_ms) = self.hidden?;
        let visible_ms = appended_ms.saturating_add(delay_ms);
        (visible_ms > millis(clock.now())).then_some((offset, visible_ms))
    }

    /// Ends the list before its first batch that is too new. Only batches in `undelivered` are checked.
    pub(super) fn truncate(
        &mut self,
        list: &mut BatchList,
        undelivered: std::ops::Range<i64>,
        delay_ms: i64,
        clock: &Clock,
    ) {
        let (now_ms, wall_ms) = (millis(clock.now()), clock.wall_ms());
        let first_hidden = list.batches.iter().enumerate().find_map(|(index, batch)| {
            let offset = batch.header.base_offset;
            let age_ms_min = if offset.0 < self.seen.0 { now_ms - self.seen.1 } else { 0 };
            let age_ms = wall_ms.saturating_sub(batch.appended_ms).max(age_ms_min);
            (offset.0 >= undelivered.start && age_ms < delay_ms).then_some((index, offset, age_ms))
        });
        let Some((index, offset, age_ms)) = first_hidden else { return };
        list.batches.truncate(index);
        list.end = offset;
        self.hidden = Some((offset.0, now_ms - age_ms));
        if offset.0 >= self.seen.0 {
            self.seen = (undelivered.end, now_ms);
        }
    }
}
