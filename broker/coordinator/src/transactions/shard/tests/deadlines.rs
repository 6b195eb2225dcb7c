//! Time-outs, the expiry of ids, and clock jumps.

use super::*;
use crate::transactions::shard::expiry::STEP_IDS_MAX;

const HOUR_MS: i64 = 3_600_000;
const WEEK_MS: i64 = 7 * 24 * HOUR_MS;

#[test]
fn the_time_out_counts_from_the_first_partition_and_ignores_the_wall_clock() {
    for (version, jump_ms) in [(0, WEEK_MS), (2, -WEEK_MS)] {
        let mut bench = Bench::in_state(version, State::Ongoing, 5);
        bench.now.wall_ms += jump_ms;
        bench.now.earliest_ms += jump_ms;
        bench.advance(TIMEOUT_MS - 1);
        assert_eq!(bench.add(epoch(5), &[1]), ErrorCode::None);
        bench.advance(1);
        assert!(bench.markers[0].is_timed_out);
        assert_eq!(bench.write_markers(), (epoch(6), ABORT, version));
    }
}

#[test]
fn the_time_of_a_decision_goes_back_only_after_a_wrong_clock() {
    for (behind_ms, expected_ms) in [(499, START.wall_ms), (HOUR_MS, START.wall_ms - HOUR_MS)] {
        let mut bench = Bench::in_state(1, State::CompleteCommit, 5);
        bench.now.wall_ms -= behind_ms;
        bench.reload();
        assert_eq!(bench.add(epoch(5), &[0]), ErrorCode::None);
        assert!(bench.end(epoch(5), COMMIT).is_ok());
        assert_eq!(bench.markers[0].decided_ms, expected_ms);
    }
}

#[test]
fn a_prepared_commit_never_times_out() {
    let mut bench = Bench::in_state(1, State::PrepareCommit, 5);
    bench.advance(2 * WEEK_MS);
    assert_eq!(bench.write_markers(), (epoch(5), COMMIT, 0));
}

#[test]
fn a_commit_after_the_time_out_is_fenced_also_after_a_load() {
    for (version, reloads) in [(1, false), (1, true), (2, false), (2, true)] {
        let mut bench = Bench::in_state(version, State::CompleteAbort, 5);
        let producer = bench.current().producer;
        bench.add(producer, &[0]);
        bench.advance(TIMEOUT_MS);
        if reloads {
            bench.reload();
        }
        assert_eq!(bench.end(producer, COMMIT), Err(ProducerFenced.into()));
        bench.write_markers();
        assert_eq!(bench.end(producer, COMMIT), Err(ProducerFenced.into()));
        // With version 2 the producer can abort and continue.
        assert_eq!(bench.end(producer, ABORT).is_ok(), version == 2);
    }
}

#[test]
fn a_load_keeps_the_remaining_time_within_the_time_out() {
    for (wall_ms, earliest_ms, remaining_ms) in [
        (10_000, 10_000, 50_000),
        (WEEK_MS, WEEK_MS, 0),
        (WEEK_MS, 10_000, 50_000),
        (-WEEK_MS, -WEEK_MS, TIMEOUT_MS),
        (WEEK_MS, -START.earliest_ms, TIMEOUT_MS),
    ] {
        let mut bench = Bench::in_state(2, State::Ongoing, 5);
        bench.now = Moment {
            wall_ms: START.wall_ms + wall_ms,
            earliest_ms: START.wall_ms + earliest_ms,
            timer_ms: 77,
        };
        bench.reload();
        assert_eq!(bench.shard.next_deadline_ms(), Some(77 + remaining_ms));
    }
}

#[test]
fn only_idle_ids_expire_and_not_because_of_a_clock_jump() {
    for state in State::ALL {
        let mut bench = Bench::in_state(2, state, 5);
        bench.now.wall_ms += 9 * WEEK_MS;
        bench.advance(WEEK_MS - 1);
        assert_eq!(bench.shard.transaction_count(), 1);
        bench.advance(HOUR_MS);
        assert_eq!(bench.shard.transaction_count(), usize::from(!state.is_idle()));
        if state.is_idle() {
            assert_eq!(bench.add(epoch(5), &[0]), InvalidProducerIdMapping);
            assert_eq!(bench.init(Some(epoch(5))), Ok(ROLLED));
        }
    }
}

/// With a scan in any operation, this test would take hours.
#[test]
fn a_hundred_thousand_open_transactions_time_out_and_expire_in_steps() {
    const COUNT: usize = 100_000;
    let mut bench = Bench::new(2);
    for number in 0..COUNT {
        (bench.id, bench.spare_id) = (number.to_string().into(), Some(number as i64));
        let producer = bench.init(None).expect("a new id");
        assert_eq!(bench.add(producer, &[0]), ErrorCode::None);
        bench.call(TransactionShard::expire);
    }
    bench.advance(TIMEOUT_MS - 1);
    for _ in 0..COUNT / STEP_IDS_MAX {
        bench.advance(1);
        assert_eq!(bench.markers.len(), STEP_IDS_MAX);
        for markers in std::mem::take(&mut bench.markers) {
            bench.id = markers.transactional_id;
            bench.markers_written(markers.producer);
        }
    }
    bench.advance(WEEK_MS);
    for step in 1..=COUNT / STEP_IDS_MAX {
        assert_eq!(bench.shard.transaction_count(), COUNT - step * STEP_IDS_MAX);
        bench.advance(1);
    }
}
