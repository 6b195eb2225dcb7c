//! The average and the maximum of the durations in the last two windows.

use std::time::Duration;

use host::Mutex;

use super::MetricsText;
use super::names::Name;

#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    count: u32,
    sum: Duration,
    longest: Duration,
}

#[derive(Debug, Default)]
pub(super) struct RecentDurations(Mutex<[Totals; 2]>);

impl RecentDurations {
    pub(super) fn record(&self, window: usize, took: Duration) {
        let totals = &mut self.0.lock()[window];
        *totals =
            Totals { count: totals.count + 1, sum: totals.sum + took, longest: totals.longest.max(took) };
    }

    pub(super) fn clear(&self, window: usize) {
        self.0.lock()[window] = Totals::default();
    }

    /// Writes both values in milliseconds.
    pub(super) fn write(&self, text: &mut MetricsText, max: &Name, average: &Name) {
        let [one, other] = *self.0.lock();
        text.single(max, one.longest.max(other.longest).as_secs_f64() * 1e3);
        text.single(average, ((one.sum + other.sum) / (one.count + other.count).max(1)).as_secs_f64() * 1e3);
    }
}
