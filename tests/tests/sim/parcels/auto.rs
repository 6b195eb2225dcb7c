//! The mode `auto` uses the bucket only where that pays, and only for producers that keep their rate.
#![allow(clippy::print_stdout)] // `--nocapture` shows the measured values.

use std::time::Duration;

use super::rig::{MS, Rig, SECOND, Settings};
use super::writer::{LOAD, Load, NO_ERRORS, errors};

/// Lets small batches reach the rate at which the bucket pays.
const CHEAP_STORE: Settings = &[("weir.replication.bucket.break.even.bytes", "500")];

fn names_a_client(rig: &Rig) -> bool {
    rig.sum(|metrics| u64::from(format!("{metrics:?}").contains("weir_zone=r"))) > 0
}

/// The records that a producer in a follower's zone writes as fast as it can, and the PUTs.
fn records(via: &str, partitions: i32, in_flight: usize) -> (usize, u64) {
    let rig = Rig::new(via, partitions, CHEAP_STORE);
    // A long round trip keeps the number of requests small.
    rig.set_round_trip(20 * MS);
    let load = Load { partitions, in_flight, interval: Duration::ZERO, duration: 20 * SECOND, ..LOAD };
    let written = rig.finish(vec![rig.write(rig.partition(0).replicas[1], load)]);
    assert_eq!(errors(&written), NO_ERRORS);
    assert_eq!(names_a_client(&rig), via == "auto");
    (written[0].offsets.len(), rig.sum(|it| it.puts.get()))
}

#[test]
fn sim_producers_with_few_requests_in_flight_keep_their_rate() {
    let kept = [(1, 1), (1, 5), (100, 1), (100, 5)].map(|(partitions, in_flight)| {
        let [(classic, _), (auto, puts)] = ["network", "auto"].map(|via| records(via, partitions, in_flight));
        println!("{partitions} partitions, {in_flight} in flight: {auto} of {classic} records, {puts} PUTs");
        assert!((1..10).contains(&puts), "one trial");
        100 * auto / classic
    });
    assert!(kept.iter().all(|percent| *percent >= 80), "{kept:?}");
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
