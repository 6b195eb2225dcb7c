//! Counts the bytes that clients produce to a replica and consume from it, for the planner of moves.
//!
//! A request only adds to a counter. Rates are differences from an earlier reading, on the monotonic clock.

use std::sync::atomic::Ordering;
use std::time::Duration;

use host::Instant;

use super::{Partition, State};

/// The traffic of a recent period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecentTraffic {
    pub period: Duration,
    pub produced_bytes: u64,
    pub consumed_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    at: Instant,
    produced_bytes: u64,
    consumed_bytes: u64,
}

#[derive(Debug)]
pub(super) struct Traffic {
    pub(super) produced_bytes: u64,
    /// The start of the period, and its next start.
    readings: [Reading; 2],
}

impl Traffic {
    pub(super) fn new(now: Instant) -> Traffic {
        Traffic {
            produced_bytes: 0,
            readings: [Reading { at: now, produced_bytes: 0, consumed_bytes: 0 }; 2],
        }
    }
}

impl Partition {
    pub fn count_consumed(&self, bytes: u64) {
        self.metrics.bytes_out.inc_by(bytes);
        if bytes > 0 {
            self.consumed_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    fn traffic_reading(&self, state: &State) -> Reading {
        Reading {
            at: state.context.clock.now(),
            produced_bytes: state.traffic.produced_bytes,
            consumed_bytes: self.consumed_bytes.load(Ordering::Relaxed),
        }
    }

    /// The traffic in an earlier role says nothing about the present one.
    pub(super) fn restart_traffic_period(&self, state: &mut State) {
        state.traffic.readings = [self.traffic_reading(state); 2];
    }

    /// Drops the traffic before the previous call from the period.
    pub fn advance_traffic_period(&self) {
        let mut state = self.state();
        state.traffic.readings = [state.traffic.readings[1], self.traffic_reading(&state)];
    }

    pub fn recent_traffic(&self) -> RecentTraffic {
        let state = self.state();
        let start = state.traffic.readings[0];
        let end = self.traffic_reading(&state);
        RecentTraffic {
            period: end.at - start.at,
            produced_bytes: end.produced_bytes - start.produced_bytes,
            consumed_bytes: end.consumed_bytes - start.consumed_bytes,
        }
    }
}
