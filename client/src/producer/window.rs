//! Limits what is in flight to one broker, so that requests do not time out while they wait for each other on a slow
//! link or a throttled connection.

use std::time::Duration;

use host::Instant;

use super::partition::IN_FLIGHT_MAX;

const BYTES_MIN: usize = 256 << 10;
const BYTES_MAX: usize = 16 << 20;
/// Bounds the effect of a wrong throttle time.
const THROTTLE_MAX: Duration = Duration::from_secs(600);

/// It starts small, grows while responses are fast, and starts again after a slow one.
#[derive(Debug)]
pub(super) struct Window {
    request_timeout: Duration,
    requests: usize,
    bytes: usize,
    bytes_max: usize,
    /// The end of the broker's throttle time (KIP-219).
    pub(super) not_before: Instant,
}

/// A request in the window.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flight {
    size_bytes: usize,
    sent_at: Instant,
    has_filled_window: bool,
    /// If such a request times out, the cause may be the size of the window and not the broker.
    pub(super) is_in_grown_window: bool,
}

impl Window {
    pub(super) fn new(request_timeout: Duration) -> Window {
        Window {
            request_timeout,
            requests: 0,
            bytes: 0,
            bytes_max: BYTES_MIN,
            not_before: Instant::default(),
        }
    }

    /// Whether a new request of this size may take another batch.
    pub(super) fn has_room(&self, request_bytes: usize, now: Instant) -> bool {
        self.requests < IN_FLIGHT_MAX && self.bytes + request_bytes < self.bytes_max && now >= self.not_before
    }

    pub(super) fn begin(&mut self, size_bytes: usize, now: Instant) -> Flight {
        self.requests += 1;
        self.bytes += size_bytes;
        Flight {
            size_bytes,
            sent_at: now,
            has_filled_window: self.bytes >= self.bytes_max,
            is_in_grown_window: self.bytes_max > BYTES_MIN,
        }
    }

    /// `throttle` is None if the request got no response.
    pub(super) fn end(&mut self, flight: Flight, throttle: Option<Duration>, now: Instant) {
        self.requests -= 1;
        self.bytes -= flight.size_bytes;
        self.not_before = self.not_before.max(now + throttle.unwrap_or_default().min(THROTTLE_MAX));
        let taken = now - flight.sent_at;
        if throttle != Some(Duration::ZERO) || taken > self.request_timeout / 4 {
            self.bytes_max = BYTES_MIN;
        } else if flight.has_filled_window && taken < self.request_timeout / 16 {
            self.bytes_max = (self.bytes_max + flight.size_bytes.max(BYTES_MIN)).min(BYTES_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::from_start(Duration::from_millis(millis))
    }

    /// Sends requests that fill the window, and returns its size afterwards.
    fn size_after(window: &mut Window, taken_ms: u64, throttle: Option<Duration>) -> usize {
        for _ in 0..10 {
            let flight = window.begin(window.bytes_max, at(0));
            assert!(!window.has_room(0, at(0)));
            window.end(flight, throttle, at(taken_ms));
        }
        window.bytes_max
    }

    #[test]
    fn the_window_grows_only_while_responses_are_fast() {
        let mut window = Window::new(Duration::from_secs(10));
        let unthrottled = Some(Duration::ZERO);
        assert_eq!(size_after(&mut window, 1000, unthrottled), BYTES_MIN);
        for (taken_ms, throttle) in [(3000, unthrottled), (1, None), (1, Some(Duration::from_secs(5)))] {
            assert_eq!(size_after(&mut window, 1, unthrottled), BYTES_MAX);
            assert_eq!(size_after(&mut window, taken_ms, throttle), BYTES_MIN);
        }
        assert!(!window.has_room(0, at(5000)) && window.has_room(0, at(5001)));
    }
}
