//! Seeded simulations of controllers with elections, crashes, pauses and network partitions.
//!
//! The tests check continuously, on every node, that an epoch has one active controller, that images at equal offsets
//! are equal, and that offsets never decrease within an incarnation. After all faults are healed, they check that every
//! acknowledged change exists and that the quorum makes progress.
#![allow(clippy::unwrap_used)]

mod brokers;
mod chaos;
mod cluster;
mod discovery;
mod panics;
mod restored;
mod slowness;
mod voters;

use std::time::Duration;

use chaos::Chaos;
use cluster::Cluster;
use host::sim::{CrashKind, World};
use metadata::documents::Transaction;
use protocol::ErrorCode;
use protocol::messages::EnvelopeRequest;

const LIMIT: Duration = Duration::from_secs(120);

fn seeds(default: u64) -> Vec<u64> {
    host::sim::seeds(default).collect()
}

#[test]
fn sim_a_sole_voter_forms_a_quorum_and_keeps_acknowledged_writes_through_power_cuts() {
    for seed in seeds(30) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, 1);
        cluster.start_all(&world);
        for round in 0..4 {
            cluster.create_topics(&world, 5);
            let kind = if round % 2 == 0 { CrashKind::Power } else { CrashKind::Process };
            cluster.crash(0, kind);
            cluster.start(&world, 0);
        }
        cluster.create_topics(&world, 1);
        cluster.check_all_acknowledged(&world);
    }
}

#[test]
fn sim_three_voters_elect_a_leader_and_replace_it_when_it_dies() {
    for seed in seeds(20) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, 3);
        cluster.start_all(&world);
        cluster.create_topics(&world, 3);
        let first = cluster.wait_active(&world, LIMIT);
        cluster.crash(first, CrashKind::Process);
        let before = world.now();
        let second = cluster.wait_active(&world, LIMIT);
        let took = world.now() - before;
        assert_ne!(first, second);
        assert!(took < Duration::from_millis(2_500), "seed {seed}: no active controller for {took:?}");
        cluster.create_topics(&world, 3);
        cluster.start(&world, first);
        cluster.check_all_acknowledged(&world);
    }
}

#[test]
fn sim_two_of_three_without_a_quorum_acknowledge_nothing() {
    for seed in seeds(10) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, 3);
        cluster.start_all(&world);
        cluster.create_topics(&world, 2);
        let active = cluster.wait_active(&world, LIMIT);
        for node in (0..3).filter(|n| *n != active) {
            cluster.crash(node, CrashKind::Power);
        }
        assert!(!cluster.try_create_topic(&world, active), "seed {seed}");
        for node in (0..3).filter(|n| *n != active) {
            cluster.start(&world, node);
        }
        cluster.create_topics(&world, 1);
        cluster.check_all_acknowledged(&world);
    }
}

/// Otherwise brokers that still reach it would stay with it, and the next active controller would fence them.
#[test]
fn sim_an_isolated_active_controller_resigns() {
    for seed in seeds(10) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, 3);
        cluster.start_all(&world);
        cluster.create_topics(&world, 2);
        let first = cluster.wait_active(&world, LIMIT);
        for other in (0..3).filter(|n| *n != first) {
            world.partition(&cluster.node(first), &cluster.node(other));
        }
        world.run_for(Duration::from_secs(3));
        let active_at = |n: usize| *cluster.controller(n).unwrap().active().borrow();
        assert!(
            !active_at(first).here && active_at(first).node_id.is_none(),
            "seed {seed}: {:?}",
            active_at(first)
        );
        assert_ne!(cluster.wait_active(&world, LIMIT), first, "seed {seed}");
        world.heal_all();
        cluster.create_topics(&world, 1);
        cluster.check_all_acknowledged(&world);
    }
}

/// Until it resigns, another controller may already have committed more.
#[test]
fn sim_an_isolated_active_controller_does_not_confirm_the_end_of_the_metadata() {
    for seed in seeds(10) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, 3);
        cluster.start_all(&world);
        cluster.create_topics(&world, 2);
        let first = cluster.wait_active(&world, LIMIT);
        let request_data = security::console::encode(&Transaction::default());
        let request = EnvelopeRequest { request_data, ..Default::default() };
        let error =
            || ErrorCode::from_code(cluster::call(&world, &cluster, first, request.clone()).error_code);
        assert_eq!(error(), ErrorCode::None, "seed {seed}");
        for other in (0..3).filter(|n| *n != first) {
            world.partition(&cluster.node(first), &cluster.node(other));
        }
        assert_eq!(error(), ErrorCode::NotController, "seed {seed}");
    }
}

#[test]
fn sim_a_voter_that_lost_its_disk_has_no_vote_and_forms_no_quorum() {
    for seed in seeds(5) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, 3);
        cluster.start_all(&world);
        cluster.create_topics(&world, 3);
        let stopped = (seed % 3) as usize;
        cluster.crash(stopped, CrashKind::Process);
        cluster.wipe(&world, stopped);
        cluster.start(&world, stopped);
        let active = cluster.wait_active(&world, LIMIT);
        assert_ne!(active, stopped, "seed {seed}: an empty directory must not lead");
        // If one of the two voters fails, there is no leader: the new directory is not a voter and cannot become one.
        let other = (0..3).find(|n| *n != stopped && *n != active).unwrap();
        cluster.crash(other, CrashKind::Process);
        world.run_for(Duration::from_secs(10));
        assert!(!cluster.try_create_topic(&world, active), "seed {seed}: the new directory has voted");
        assert!(!cluster.voters(active).contains(&cluster.id(stopped)), "seed {seed}");
        cluster.start(&world, other);
        cluster.create_topics(&world, 1);
        cluster.check_all_acknowledged(&world);
    }
}

#[test]
fn sim_chaos_loses_no_writes_and_converges() {
    let seeds = seeds(60);
    let acknowledged: usize = seeds.iter().map(|seed| Chaos::run(*seed).1).sum();
    assert!(
        acknowledged > 3 * seeds.len(),
        "{acknowledged} topics in {} seeds: too little happens",
        seeds.len()
    );
}

#[test]
fn sim_chaos_with_voter_changes_loses_no_writes_and_converges() {
    let seeds = seeds(40);
    let (mut acknowledged, mut changed) = (0, 0);
    for seed in &seeds {
        let (_, topics, changes) = Chaos::run_with_changes(*seed);
        (acknowledged, changed) = (acknowledged + topics, changed + changes);
    }
    let count = seeds.len();
    assert!(acknowledged > 3 * count, "{acknowledged} topics in {count} seeds: too little happens");
    assert!(changed > 2 * count, "{changed} changes of voters in {count} seeds: too little happens");
}

#[test]
fn sim_the_same_seed_gives_the_same_trace() {
    for seed in seeds(2) {
        assert_eq!(Chaos::run_with_changes(seed), Chaos::run_with_changes(seed), "seed {seed}");
    }
    for seed in seeds(3) {
        let (first, second) = (Chaos::run(seed), Chaos::run(seed));
        assert_eq!(first, second, "seed {seed}");
        assert_ne!(first.0, Chaos::run(seed + 1000).0, "different seeds differ");
    }
}
