//! The workloads of `sim::chaos` in three zones, with replication through the bucket (`sim::zones`).

use tests::sim::chaos::{self, ACKNOWLEDGED, Outcome};
use tests::sim::transactions::workload::PROCESSED;
use tests::sim::zones::{CHANGING, FELL_BACK, THROUGH_BUCKET};
use tests::sim::{Broken, seeds};

/// Unlike `seeds::check`, it does not expect every kind of fault.
fn check(run: fn(u64, Broken) -> Outcome, count: u64, expected: &[&'static str]) {
    let (selected, mut missing, mut failed) = (seeds::selected(count), expected.to_vec(), Vec::new());
    for seed in selected.clone() {
        let outcome = seeds::outcome(run, seed, Broken::default());
        missing.retain(|what| outcome.happened.get(what).is_none_or(|times| *times == 0));
        println!("WEIR_SIM_SEED={seed}: {:#?}", outcome.broken);
        failed.extend(outcome.broken.first().map(|_| seed));
    }
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
    assert!(missing.is_empty() || selected.count() < count as usize, "this never happened: {missing:?}");
}

#[test]
fn sim_records_stay_intact_and_replicas_identical() {
    check(chaos::run_in_zones, 16, &[ACKNOWLEDGED, THROUGH_BUCKET, FELL_BACK]);
}

#[test]
fn sim_overlapping_fetches_resolve_references() {
    check(|seed, broken| chaos::run_distant(seed | CHANGING, broken), 4, &[ACKNOWLEDGED, THROUGH_BUCKET]);
}

#[test]
fn sim_transactions_stay_atomic() {
    check(|seed, broken| chaos::transactions::run(seed | CHANGING, broken), 8, &[PROCESSED, THROUGH_BUCKET]);
}

#[test]
fn sim_switches_and_a_downgrade_cause_no_anomaly() {
    check(chaos::transactions::run_switches, 2, &[PROCESSED, THROUGH_BUCKET]);
}

#[test]
fn sim_share_groups_finish_all_records() {
    check(|seed, broken| chaos::shares::run(seed | CHANGING, broken), 4, &[THROUGH_BUCKET]);
}

#[test]
fn sim_tiered_topics_keep_their_records() {
    check(|seed, broken| chaos::tiered::run(seed | CHANGING, broken), 4, &[THROUGH_BUCKET]);
}

#[test]
fn sim_finds_two_entries_in_one_epoch() {
    let controller = controller::decide::Broken { keeps_epoch_of_entries: true, ..Default::default() };
    seeds::find_with(
        chaos::run_in_zones,
        0,
        16,
        Broken { controller, ..Default::default() },
        "two leaders in one epoch",
    );
}

#[test]
fn sim_zones_repeat_the_trace_of_a_seed() {
    let trace = || chaos::run_in_zones(2, Broken::default()).trace;
    assert_eq!(trace(), trace());
}
