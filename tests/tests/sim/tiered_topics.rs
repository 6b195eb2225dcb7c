//! Simulates tiered topics under faults of machines and of the object store. `sim::chaos::tiered` describes a run.
//!
//! `WEIR_SIM_SEED` replays one seed, and `RUST_LOG=info` shows its faults. `WEIR_SIM_SEEDS` sets the number of seeds.

use tests::sim::chaos::tiered::run;
use tests::sim::invariants::tiered_logs::{FORMER_LEADER, IN_NEITHER_TIER, LEAKED};
use tests::sim::tiered::ledger::ABORTED_READ;
use tests::sim::tiered::workload::REMOTE_READ;
use tests::sim::{Broken, seeds};

const SEEDS: u64 = 32;
/// The average of a run is several times higher.
const PROGRESS_PER_SEED_MIN: usize = 10;

#[test]
fn sim_tiered_topics_keep_their_records_and_leak_no_objects_under_faults() {
    seeds::check(run, SEEDS, &[REMOTE_READ], PROGRESS_PER_SEED_MIN);
}

#[test]
fn sim_finds_a_leader_that_trusts_a_failed_write_of_its_manifest() {
    let broken = broker::Broken { trusts_failed_manifest_writes: true, ..Default::default() };
    seeds::find(run, 0, SEEDS, broken, IN_NEITHER_TIER);
}

#[test]
fn sim_finds_a_former_leader_that_overwrites_the_manifest() {
    seeds::find(
        run,
        0,
        SEEDS,
        broker::Broken { overwrites_manifests: true, ..Default::default() },
        FORMER_LEADER,
    );
}

#[test]
fn sim_finds_copies_of_segments_with_open_transactions() {
    seeds::find(
        run,
        0,
        SEEDS,
        broker::Broken { copies_unstable_segments: true, ..Default::default() },
        ABORTED_READ,
    );
}

#[test]
fn sim_finds_objects_that_are_never_deleted() {
    seeds::find(run, 0, SEEDS, broker::Broken { leaks_objects: true, ..Default::default() }, LEAKED);
}

#[test]
fn sim_tiered_topics_repeat_the_trace_of_a_seed() {
    assert_eq!(run(5, Broken::default()).trace, run(5, Broken::default()).trace);
}

#[test]
fn sim_a_read_skips_nothing_when_a_disk_fails_while_copied_segments_are_deleted() {
    assert_eq!(run(390, Broken::default()).broken, Vec::<String>::new());
}
