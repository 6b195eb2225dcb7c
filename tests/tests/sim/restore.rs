//! Simulates restores to points in time under random faults. `sim::chaos::restores` describes a run.
//!
//! `WEIR_SIM_SEED` replays one seed, and `RUST_LOG=info` shows its faults. `WEIR_SIM_SEEDS` sets the number of seeds.

use tests::sim::chaos::restores::{RESTORED, run, run_journal};
use tests::sim::life::journal::TORN;
use tests::sim::{Broken, seeds};

const SEEDS: u64 = 12;
const POINTS_PER_SEED_MIN: usize = 8;

#[test]
fn sim_a_restored_point_has_whole_transactions_with_their_offsets() {
    seeds::check(run, SEEDS, &[RESTORED], POINTS_PER_SEED_MIN);
}

/// With this seed, the coordinator of a pipeline moves to a broker whose clock is behind.
#[test]
fn a_point_has_no_transaction_without_the_one_before_it() {
    assert_eq!(seeds::outcome(run, 25001, Broken::default()).broken, [""; 0]);
}

/// With this seed, a leader has lost the snapshot that has an open transaction of its deleted segments.
#[test]
fn a_point_has_no_transaction_that_its_partition_has_forgotten() {
    assert_eq!(seeds::outcome(run, 40013, Broken::default()).broken, [""; 0]);
}

#[test]
fn sim_finds_markers_without_the_time_of_the_decision() {
    seeds::find(
        run_journal,
        0,
        SEEDS,
        broker::Broken { omits_decision_times: true, ..Default::default() },
        TORN,
    );
}
