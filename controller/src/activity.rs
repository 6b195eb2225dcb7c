//! Counts the Raft traffic, commits and unclean elections of a controller, for its metrics.
//!
//! Rates and averages are computed when they are read, so they need no timer.

use std::time::Duration;

use host::{Instant, Mutex};
use metadata::{LeaderRecoveryState, QuorumActivity, Record};

/// Rates and averages cover at least this time, as in Kafka.
const WINDOW: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub struct Activity(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    counts: QuorumActivity,
    totals: Totals,
    /// The totals at two earlier reads. The window starts at the first.
    samples: [(Instant, Totals); 2],
}

#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    records: u64,
    commits: u64,
    commit_time: Duration,
}

impl Activity {
    pub(crate) fn count_request(&self, bytes: usize) {
        let counts = &mut self.0.lock().counts;
        counts.requests += 1;
        counts.request_bytes += bytes as u64;
    }

    pub(crate) fn count_response(&self, bytes: usize) {
        let counts = &mut self.0.lock().counts;
        counts.responses += 1;
        counts.response_bytes += bytes as u64;
    }

    pub(crate) fn count_records(&self, records: u64) {
        self.0.lock().totals.records += records;
    }

    pub(crate) fn count_commit(&self, took: Duration) {
        let totals = &mut self.0.lock().totals;
        totals.commits += 1;
        totals.commit_time += took;
    }

    /// Counts the unclean elections among the records of a decision.
    pub(crate) fn count_elections(&self, records: &[Record]) {
        let recovering = LeaderRecoveryState::Recovering.value();
        let is_unclean = |record: &&Record| matches!(record, Record::PartitionChange(change) if change.leader >= 0 && change.leader_recovery_state == recovering);
        self.0.lock().counts.unclean_elections += records.iter().filter(is_unclean).count() as u64;
    }

    pub(crate) fn read(&self, now: Instant) -> QuorumActivity {
        let mut state = self.0.lock();
        let totals = state.totals;
        if now.saturating_since(state.samples[1].0) >= WINDOW {
            state.samples = [state.samples[1], (now, totals)];
        }
        let (since, before) = state.samples[0];
        let (commits, commit_time) =
            (totals.commits - before.commits, totals.commit_time - before.commit_time);
        let seconds = now.saturating_since(since).max(WINDOW).as_secs_f64();
        QuorumActivity {
            records_per_second: (totals.records - before.records) as f64 / seconds,
            commit_latency_ms: (commits > 0).then(|| commit_time.as_secs_f64() * 1e3 / commits as f64),
            ..state.counts
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::PartitionChangeRecord;

    use super::*;

    #[test]
    fn rates_and_averages_forget_old_commits() {
        let activity = Activity::default();
        let read = |seconds| {
            let read = activity.read(Instant::from_start(Duration::from_secs(seconds)));
            (read.records_per_second, read.commit_latency_ms)
        };
        activity.count_records(120);
        [250, 750].into_iter().for_each(|ms| activity.count_commit(Duration::from_millis(ms)));
        assert_eq!([read(40), read(60), read(70)], [(3.0, Some(500.0)), (2.0, Some(500.0)), (0.0, None)]);
    }

    #[test]
    fn only_a_leader_that_must_recover_was_elected_uncleanly() {
        let activity = Activity::default();
        let elected = |leader_recovery_state| {
            Record::from(PartitionChangeRecord { leader: 1, leader_recovery_state, ..Default::default() })
        };
        activity.count_elections(&[elected(-1), elected(1), elected(0)]);
        assert_eq!(activity.read(Instant::default()).unclean_elections, 1);
    }
}
