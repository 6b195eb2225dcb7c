//! Hides new records until `weir.share.delivery.delay.ms` has passed since their append.
//!
//! The log knows append times, but they depend on the wall clock, and old ones lose precision if the timestamps of the
//! records are irregular. Samples of the log end offset bound them from both sides.

use std::collections::VecDeque;

use host::Clock;
use storage::BatchList;

use super::millis;

const SAMPLES_PER_DELAY: i64 = 500;

/// Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Delay {
    /// The offset and the append time of the first batch that was too new.
    hidden: Option<(i64, i64)>,
    /// Log end offsets and their times. Only the first is older than the delay.
    samples: VecDeque<(i64, i64)>,
}

impl Delay {
    pub(super) fn sample(&mut self, log_end: i64, delay_ms: i64, clock: &Clock) {
        if delay_ms == 0 {
            return;
        }
        let now_ms = millis(clock.now());
        if self.samples.back().is_none_or(|(_, at_ms)| now_ms - at_ms > delay_ms / SAMPLES_PER_DELAY) {
            self.samples.push_back((log_end, now_ms));
        }
        while self.samples.get(1).is_some_and(|(_, at_ms)| now_ms - at_ms >= delay_ms) {
            self.samples.pop_front();
        }
    }

    /// The first offset that is known to be hidden, and when it becomes visible.
    pub(super) fn hidden(&self, delay_ms: i64, clock: &Clock) -> Option<(i64, i64)> {
        let (offset, appended_ms) = self.hidden?;
        let visible_ms = appended_ms.saturating_add(delay_ms);
        (visible_ms > millis(clock.now())).then_some((offset, visible_ms))
    }

    /// Ends the list before its first batch that is too new. Batches below `delivered_end` stay visible.
    pub(super) fn truncate(
        &mut self,
        list: &mut BatchList,
        delivered_end: i64,
        delay_ms: i64,
        clock: &Clock,
    ) {
        let now_ms = millis(clock.now());
        let wall_ms = clock.wall_ms();
        let first_hidden = list.batches.iter().enumerate().find_map(|(index, batch)| {
            let offset = batch.header.base_offset;
            let after = self.samples.partition_point(|(log_end, _)| *log_end <= offset.0);
            let age_ms_min = self.samples.get(after).map_or(0, |(_, at_ms)| now_ms - at_ms);
            let age_ms_max = after.checked_sub(1).map_or(i64::MAX, |before| now_ms - self.samples[before].1);
            let age_ms = wall_ms.saturating_sub(batch.appended_ms).min(age_ms_max).max(age_ms_min);
            (offset.0 >= delivered_end && age_ms < delay_ms).then_some((index, offset, age_ms))
        });
        let Some((index, offset, age_ms)) = first_hidden else { return };
        list.batches.truncate(index);
        list.end = offset;
        self.hidden = Some((offset.0, now_ms.saturating_sub(age_ms)));
    }
}
