//! Follows the bytes that are left, to estimate the end of the moves and to notice that they are stuck.

use std::time::Duration;

use host::Instant;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    moves: usize,
    first_bytes: u64,
    began: Instant,
    lowest_bytes: u64,
    advanced: Instant,
}

impl Progress {
    /// It starts again when there are more moves than before.
    pub(crate) fn next(earlier: Option<Progress>, moves: usize, bytes: u64, now: Instant) -> Progress {
        let new = Progress { moves, first_bytes: bytes, began: now, lowest_bytes: bytes, advanced: now };
        match earlier.filter(|earlier| moves <= earlier.moves) {
            None => new,
            Some(it) if moves < it.moves || bytes < it.lowest_bytes => {
                Progress { first_bytes: it.first_bytes, began: it.began, ..new }
            }
            Some(it) => it,
        }
    }

    pub(crate) fn stuck_for(&self, now: Instant) -> Duration {
        now - self.advanced
    }

    /// At the average rate so far. None before the first progress.
    pub(crate) fn done_in_ms(&self, now: Instant) -> Option<u64> {
        let copied = self.first_bytes.saturating_sub(self.lowest_bytes);
        let scaled = (now - self.began).as_millis() * u128::from(self.lowest_bytes);
        scaled.checked_div(copied.into())?.try_into().ok()
    }
}
