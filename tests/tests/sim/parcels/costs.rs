//! The requests, bytes, latency and memory of the mode `bucket`.
#![allow(clippy::print_stdout)] // `--nocapture` shows the measured values.

use bucket::sim::{Faults, Outage};

use super::rig::{BROKERS, MS, Rig, SECOND};
use super::writer::{LOAD, Load, NO_ERRORS, errors, percentile};

#[test]
fn sim_a_parcel_costs_one_put_and_two_gets_for_any_number_of_consumers() {
    const OBJECT_BYTES: f64 = 262_144.0;
    for (interval, consumers) in [(70 * MS, 10), (8 * MS, 1)] {
        let rig = Rig::new("bucket", 3, &[("weir.replication.bucket.object.bytes", "262144")]);
        for broker in BROKERS.into_iter().cycle().take(consumers) {
            drop(rig.cluster.world.host().spawn("reader", rig.client(broker).read_for_ever("t", 0)));
        }
        let crossed_before = rig.cluster.bytes_between_zones();
        let load = Load { batch_bytes: 16_384, interval, in_flight: 100, duration: 4 * SECOND, ..LOAD };
        assert_eq!(errors(&rig.finish(rig.write_in_all_zones(load))), NO_ERRORS);
        let crossed = rig.cluster.bytes_between_zones() - crossed_before;
        let [puts, gets, bytes] =
            [rig.sum(|it| it.puts.get()), rig.sum(|it| it.gets.get()), rig.sum(|it| it.bucket_bytes.get())];
        println!("{puts} PUTs, {gets} GETs, {bytes} bytes through the bucket, {crossed} between zones");
        let per_second = |total: u64| total as f64 / 3.0 / 4.0;
        assert!(per_second(puts) <= 1.1 * (per_second(bytes) / OBJECT_BYTES).max(4.0));
        assert!(bytes as f64 / puts as f64 <= 1.1 * OBJECT_BYTES && gets == 2 * puts);
        assert!(crossed < bytes / 10);
        assert_eq!(rig.sum(|it| it.missed_references.get() + it.memory_bytes.get() as u64), 0);
    }
}

#[test]
fn sim_a_producer_waits_for_the_window_one_put_and_one_get() {
    // The 99th percentiles of the simulated store.
    let limit = ((250 + 118 + 114) * MS).mul_f64(1.1);
    for (interval, duration) in [(37 * MS, 15 * SECOND), (1300 * MS, 130 * SECOND)] {
        let rig = Rig::new("bucket", 3, &[]);
        let written = rig.finish(rig.write_in_all_zones(Load { interval, duration, ..LOAD }));
        let (median, p99) = (percentile(&written, 50), percentile(&written, 99));
        println!("a batch every {interval:?}: median {median:?}, p99 {p99:?}");
        assert!(median > 150 * MS && p99 <= limit && errors(&written).is_empty());
    }
}

#[test]
fn sim_a_connection_may_have_many_small_requests_in_a_parcel() {
    let rig = Rig::new("bucket", 3, &[]);
    let load = Load { batch_bytes: 10, interval: MS, in_flight: 1000, duration: 2 * SECOND, ..LOAD };
    assert!(percentile(&rig.finish(vec![rig.write(11, load)]), 99) < 600 * MS);
}

#[test]
fn sim_overload_with_a_stalled_store_stays_in_the_budget_and_spares_other_topics() {
    const BUDGET: u64 = 1 << 20;
    for hangs in [true, false] {
        let rig = Rig::new("bucket", 3, &[("weir.replication.bucket.memory.bytes", "1048576")]);
        rig.create("classic", "network", 3);
        let classic = Load { topic: "classic", interval: 10 * MS, duration: 3 * SECOND, ..LOAD };
        let before = percentile(&rig.finish(vec![rig.write(11, classic)]), 99);
        // A store that is just fast enough is never bypassed, and so limits a broker to about 1 MB/s.
        rig.cluster.parcel_store.set_faults(Faults {
            delay_min: 110 * MS,
            delay_max: 120 * MS,
            ..Faults::default()
        });
        rig.cluster.parcel_store.set_outage(hangs.then_some(Outage::Silent));
        let flood = Load { batch_bytes: 50_000, interval: 5 * MS, in_flight: 1000, duration: SECOND, ..LOAD };
        let mut writers = rig.write_in_all_zones(flood);
        writers.push(rig.write(11, classic));
        let mut peak = 0;
        for _ in 0..600 {
            rig.run_for(5 * MS);
            peak = rig.each(|it| it.memory_bytes.get() as u64).into_iter().fold(peak, u64::max);
        }
        let written = rig.finish(writers);
        let during = percentile(&written[3..], 99);
        println!("peak {peak} bytes; p99 of the other topic {before:?}, then {during:?}");
        assert!((BUDGET / 2..=BUDGET).contains(&peak) && during <= before.mul_f64(1.1));
        assert_eq!(errors(&written), NO_ERRORS);
        rig.run_for(7 * SECOND);
        assert_eq!(rig.sum(|it| it.memory_bytes.get() as u64), 0);
    }
}

#[test]
fn sim_a_queue_that_stays_full_rejects_batches_without_reordering_them() {
    let rig = Rig::new("bucket", 1, &[("weir.replication.bucket.memory.bytes", "1048576")]);
    let replicas = rig.partition(0).replicas;
    rig.cluster.world.partition(rig.cluster.machine(replicas[0]), rig.cluster.machine(replicas[1]));
    let load = Load { partitions: 1, batch_bytes: 200_000, in_flight: 5, duration: SECOND, ..LOAD };
    let writer = rig.write(replicas[1], load);
    rig.run_for(6 * SECOND);
    rig.cluster.world.heal_all();
    assert!(!errors(&rig.finish(vec![writer])).is_empty());
}
