//! The mode `auto` uses the bucket only where that pays, and only for producers that keep their rate.
#![allow(clippy::print_stdout)] // `--nocapture` shows the measured values.

use std::time::Duration;

use metadata::steering::is_steered;
use metadata::zones::{VIA, Via};

use super::rig::{MS, Rig, SECOND, Settings};
use super::writer::{LOAD, Load, NO_ERRORS, errors};

/// Lets small batches reach the rate at which the bucket pays.
const CHEAP_STORE: Settings = &[("weir.replication.bucket.break.even.bytes", "500")];

fn names_a_client(rig: &Rig) -> bool {
    rig.sum(|metrics| u64::from(format!("{metrics:?}").contains("weir_zone=r"))) > 0
}

/// The rate of a producer that writes as fast as it can, in percent of its rate with `network`. It is in the zone of a
/// follower of the first partition.
fn rate_kept(partitions: i32, in_flight: usize, round_trip: Duration) -> usize {
    let duration = 500 * round_trip;
    let [classic, auto] = ["network", "auto"].map(|via| {
        let rig = Rig::new(via, partitions, CHEAP_STORE);
        rig.set_round_trip(round_trip);
        let load = Load { partitions, in_flight, interval: Duration::ZERO, duration, ..LOAD };
        let written = rig.finish(vec![rig.write(rig.partition(0).replicas[1], load)]);
        assert_eq!(errors(&written), NO_ERRORS);
        let has_trial = via == "auto" && duration > 10 * SECOND;
        assert_eq!(
            (names_a_client(&rig), (1..10).contains(&rig.sum(|it| it.puts.get()))),
            (has_trial, has_trial)
        );
        written[0].offsets.len()
    });
    println!("{partitions} partitions, {in_flight} in flight, {round_trip:?}: {auto} of {classic} records");
    100 * auto / classic
}

/// With the long round trip, a trial of the bucket needs few requests.
const ROUND_TRIPS: [Duration; 2] = [MS, Duration::from_millis(40)];

fn lowest_rate_kept(in_flight: usize) -> usize {
    let all = [1, 100].map(|partitions| ROUND_TRIPS.map(|time| rate_kept(partitions, in_flight, time)));
    all.into_iter().flatten().min().unwrap()
}

#[test]
fn sim_a_synchronous_producer_keeps_its_rate() {
    assert!(lowest_rate_kept(1) >= 80);
}

#[test]
fn sim_a_producer_with_five_requests_in_flight_keeps_its_rate() {
    assert!(lowest_rate_kept(5) >= 80);
}

#[test]
fn sim_five_producers_that_share_their_partitions_keep_their_rates() {
    for partitions in [1, 100] {
        let [classic, auto] = ["network", "auto"].map(|via| {
            let rig = Rig::new(via, partitions, &[]);
            let load =
                Load { partitions, in_flight: 5, interval: Duration::ZERO, duration: 200 * MS, ..LOAD };
            let replicas = rig.partition(0).replicas;
            let written = rig.finish([0, 1, 1, 2, 2].map(|at| rig.write(replicas[at], load)).into());
            assert_eq!(errors(&written), NO_ERRORS);
            written.iter().map(|it| it.offsets.len()).collect::<Vec<_>>()
        });
        println!("{partitions} partitions: {auto:?} of {classic:?} records");
        assert!(auto.iter().zip(classic).all(|(auto, classic)| 100 * auto / classic >= 80));
    }
}

#[test]
fn sim_followers_keep_no_spare_fetches_for_an_idle_topic() {
    let rig = Rig::new("auto", 1, &[]);
    let leader = rig.cluster.live_brokers().remove(&rig.partition(0).leader).unwrap();
    let writer = rig.write(11, Load { partitions: 1, duration: 2 * SECOND, ..LOAD });
    rig.run_for(SECOND);
    assert!(leader.metrics.waiting.fetch.get() > 4);
    rig.finish(vec![writer]);
    assert!(leader.metrics.waiting.fetch.get() <= 2);
}

#[test]
fn sim_a_tuned_producer_uses_the_bucket() {
    let rig = Rig::new("auto", 3, CHEAP_STORE);
    let writer = rig.write(11, Load { duration: 300 * SECOND, ..LOAD });
    let share = rig.bucket_share(300 * SECOND);
    println!("{share} of the bytes went through the bucket");
    assert!(share >= 0.95 && !names_a_client(&rig) && errors(&rig.finish(vec![writer])).is_empty());
}

#[test]
fn sim_a_producer_that_falls_behind_leaves_the_bucket_in_both_modes() {
    for via in ["auto", "bucket"] {
        let rig = Rig::new(via, 3, CHEAP_STORE);
        let load = Load { in_flight: 5, interval: 20 * MS, duration: 60 * SECOND, buffers: true, ..LOAD };
        let written = rig.finish(vec![rig.write(11, load)]);
        assert_eq!(errors(&written), NO_ERRORS);
        assert!(written[0].offsets.len() >= 2990, "{via}: {} of 3000 records", written[0].offsets.len());
        assert!(names_a_client(&rig) && rig.sum(|it| it.puts.get()) > 0, "{via}");
    }
}

#[test]
fn sim_a_producer_with_a_short_time_out_never_waits_for_the_store() {
    for via in ["auto", "bucket"] {
        let rig = Rig::new(via, 3, CHEAP_STORE);
        let written = rig.finish(vec![rig.write(11, Load { timeout_ms: 500, ..LOAD })]);
        assert_eq!((errors(&written), rig.sum(|it| it.puts.get())), (vec![], 0));
    }
}

#[test]
fn sim_a_low_rate_causes_no_put_and_crosses_zones_twice() {
    let rig = Rig::new("auto", 3, &[]);
    let before = rig.cluster.bytes_between_zones();
    rig.finish(rig.write_in_all_zones(Load { batch_bytes: 20_000, interval: 200 * MS, ..LOAD }));
    assert_eq!(rig.sum(|it| it.puts.get()), 0);
    let crossings =
        (rig.cluster.bytes_between_zones() - before) as f64 / rig.sum(|it| it.direct_bytes.get()) as f64;
    assert!((2.0..2.15).contains(&crossings), "{crossings}");
}

#[test]
fn sim_only_large_batches_move_the_clients_and_small_ones_cost_no_more_than_the_network() {
    let run = |via, batch_bytes| {
        let rig = Rig::new("network", 1, &[]);
        rig.configure("t", &[(VIA, via)]);
        let (partition, before) = (rig.partition(0), rig.cluster.bytes_between_zones());
        let load = Load { partitions: 1, batch_bytes, in_flight: 1, ..LOAD };
        assert_eq!(errors(&rig.finish(vec![rig.write(partition.leader, load)])), NO_ERRORS);
        let is_steered = is_steered(&rig.cluster.committed().unwrap().image, "t", Via::Network);
        assert_eq!(rig.partition(0).leader_epoch - partition.leader_epoch, i32::from(is_steered));
        (is_steered, rig.cluster.bytes_between_zones() - before)
    };
    let [(_, plain), (is_steered, small)] = ["network", "auto"].map(|via| run(via, 200));
    assert!(!is_steered && 100 * small <= 110 * plain, "{small} bytes instead of {plain}");
    assert!(run("auto", 1000).0);
}
