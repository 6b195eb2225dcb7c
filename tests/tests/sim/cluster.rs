//! Simulates the life of a cluster and its clients in one process. `sim::chaos` describes the faults.
//!
//! `WEIR_SIM_SEED` replays one seed, and `RUST_LOG` enables the nodes' logs, whose timestamps are not simulated time.
//! `WEIR_SIM_SEEDS` sets the number of seeds.

mod disk_moves;
mod distance;
mod failed_syncs;
mod slowness;
mod stalled_disks;
mod unclean_recovery;
mod unreachable_nodes;

use std::collections::BTreeMap;

use tests::sim::chaos::{ACKNOWLEDGED, COMMITTED, Overlaps, run, run_replication};
use tests::sim::{Broken, seeds};

const SEEDS: u64 = 80;
/// An injected bug must show within this many seeds.
const SEEDS_TO_FIND_A_BUG: u64 = 2000;
/// So many seeds show each kind of fault, and whatever else must happen.
const SEEDS_THAT_SHOW_ALL: usize = 80;
/// In so many seeds, each operation overlaps with each fault.
const SEEDS_THAT_OVERLAP_ALL: usize = 1000;

#[test]
fn sim_cluster_keeps_its_promises() {
    let mut failed = Vec::new();
    let (mut count, mut happened) = (0, BTreeMap::new());
    let mut overlaps = Overlaps::new();
    for seed in seeds::selected(SEEDS) {
        let outcome = seeds::outcome(run, seed, Broken::default());
        let is_missing = |what: &&str| outcome.happened.get(what).is_none_or(|times| *times == 0);
        if !outcome.broken.is_empty() {
            println!("WEIR_SIM_SEED={seed}: {:#?}", outcome.broken);
            failed.push(format!("WEIR_SIM_SEED={seed}"));
        } else if let Some(missing) = [ACKNOWLEDGED, COMMITTED].into_iter().find(is_missing) {
            failed.push(format!("WEIR_SIM_SEED={seed} shows nothing: never {missing}"));
        }
        count += 1;
        for (pair, has_overlapped) in outcome.overlaps {
            *overlaps.entry(pair).or_default() |= has_overlapped;
        }
        for (what, times) in outcome.happened {
            *happened.entry(what).or_insert(0) += times;
        }
    }
    println!("{count} seeds: {happened:#?}");
    overlaps.retain(|_, has_overlapped| !*has_overlapped);
    if std::env::var("SIM").is_ok_and(|form| form == "long") {
        overlaps.keys().for_each(|(operation, fault)| println!("never overlapped: {operation}; {fault}"));
    }
    assert!(failed.is_empty(), "{} seeds break promises: {}", failed.len(), failed.join("\n"));
    assert!(
        count < SEEDS_THAT_OVERLAP_ALL || overlaps.is_empty(),
        "{} pairs never overlapped",
        overlaps.len()
    );
    let missing: Vec<&str> =
        happened.iter().filter(|(_, times)| **times == 0).map(|(what, _)| *what).collect();
    assert!(
        count < SEEDS_THAT_SHOW_ALL || missing.is_empty(),
        "in {count} seeds this never happened: {missing:?}"
    );
}

/// With this seed, a power failure empties a log that is about to move to another log dir.
#[test]
fn an_interrupted_move_does_not_look_like_a_lost_directory() {
    assert_eq!(seeds::outcome(run, 1_799_440_030, Broken::default()).broken, [""; 0]);
}

/// With this seed, a stalled disk creates a log after its topic was deleted, and a new topic needs its name.
#[test]
fn an_empty_log_of_a_deleted_topic_does_not_become_a_stray() {
    assert_eq!(seeds::outcome(run, 1_799_462_737, Broken::default()).broken, [""; 0]);
}

/// With this seed, a broker loses power and a tombstone after a crash, before it has opened its logs again.
#[test]
fn the_model_knows_what_a_crashed_process_has_left_unflushed() {
    assert_eq!(seeds::outcome(run, 1_799_504_291, Broken::default()).broken, [""; 0]);
}

/// With this seed, a start rebuilds an offset index, and the transaction index is damaged after the next crash.
#[test]
fn a_rebuilt_offset_index_leaves_the_aborted_transactions_protected() {
    assert_eq!(seeds::outcome(run, 1_799_520_018, Broken::default()).broken, [""; 0]);
}

/// Asserts that some seed detects the injected bug through the expected invariant.
#[track_caller]
fn find(pinned_seed: u64, broken: Broken, promise: &str) {
    seeds::search(pinned_seed, SEEDS_TO_FIND_A_BUG, |seed| {
        let violations = seeds::outcome(run_replication, seed, broken).broken;
        println!("seed {seed}: {violations:#?}");
        violations.iter().any(|violation| violation.contains(promise))
    });
}

const LOST: &str = "was: \"acknowledged\"";

#[test]
fn sim_finds_lost_records_if_a_leader_acknowledges_before_replication() {
    let broker = broker::Broken { commits_alone: true, ..Default::default() };
    find(1, Broken { broker, ..Default::default() }, LOST);
}

#[test]
fn sim_finds_logs_that_differ_where_a_follower_does_not_truncate() {
    let broker = broker::Broken { never_truncates: true, ..Default::default() };
    find(22, Broken { broker, ..Default::default() }, "differ below");
}

/// This alone loses no records, because a follower also sends the epoch of its last record and truncates by the response. But readers
/// get values of another leader's epoch. A controller that ignores epochs admits a replica that lacks records to the ISR in one of 100 seeds:
/// its own tests (`decide/tests/partitions.rs`) hold it to them.
#[test]
fn sim_finds_brokers_that_ignore_leader_epochs() {
    let broker = broker::Broken { ignores_epochs: true, ..Default::default() };
    find(47, Broken { broker, ..Default::default() }, "a reader got the high watermark");
}

#[test]
fn sim_finds_reads_of_uncommitted_records() {
    let broker = broker::Broken { reads_ahead: true, ..Default::default() };
    find(3, Broken { broker, ..Default::default() }, "was: \"read\"");
}

#[test]
fn sim_finds_lost_records_if_a_broker_is_trusted_after_an_unclean_shutdown() {
    let controller = controller::decide::Broken { trusts_unclean: true, ..Default::default() };
    find(6, Broken { controller, ..Default::default() }, LOST);
}

#[test]
fn sim_finds_lost_records_after_a_total_power_loss_without_flushes() {
    find(11, Broken { never_flushes: true, ..Default::default() }, LOST);
}

#[test]
fn sim_finds_groups_that_respond_before_their_records_are_durable() {
    find(75, Broken { never_flushes: true, ..Default::default() }, "was acknowledged, and");
}

#[test]
fn sim_finds_offsets_that_regress_if_responses_precede_the_commit() {
    let broker = broker::Broken { responds_to_groups_early: true, ..Default::default() };
    find(3, Broken { broker, ..Default::default() }, "was acknowledged, and");
}

#[test]
fn sim_finds_records_and_offsets_that_are_deleted_because_a_clock_jumped() {
    let broker = broker::Broken { believes_clock: true, ..Default::default() };
    find(5, Broken { broker, ..Default::default() }, LOST);
    find(16, Broken { broker, ..Default::default() }, "the group committed");
}

#[test]
fn sim_cluster_trace_of_a_seed_is_the_same_in_two_processes() {
    let variable = "WEIR_TEST_TRACE";
    let here = run(7, Broken::default()).trace;
    if let Ok(expected) = std::env::var(variable) {
        assert_eq!(here.to_string(), expected, "this process is the second one");
        return;
    }
    let second = std::process::Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "cluster::sim_cluster_trace_of_a_seed_is_the_same_in_two_processes"])
        .env(variable, here.to_string())
        .output()
        .unwrap();
    assert!(second.status.success(), "{}", String::from_utf8_lossy(&second.stdout));
    assert!(String::from_utf8_lossy(&second.stdout).contains("1 passed"));
}
