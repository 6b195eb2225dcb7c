//! A store that fails, hangs, loses or damages objects causes no error for producers, and keeps no object.

use std::collections::BTreeSet;

use bucket::Operation;
use bucket::sim::{Fault, Faults, Outage};
use host::sim::CrashKind;

use super::rig::{BROKERS, MS, Rig, SECOND, s3};
use super::writer::{LOAD, Load, NO_ERRORS, errors, percentile};

#[test]
fn sim_writes_continue_during_an_outage_of_ten_minutes() {
    let rig = Rig::new("bucket", 3, &[]);
    let epochs = || [0, 1, 2].map(|index| rig.partition(index).partition_epoch);
    let (before, store) = (epochs(), &rig.cluster.parcel_store);
    let writers = rig.write_in_all_zones(Load { interval: 700 * MS, duration: 605 * SECOND, ..LOAD });
    assert_eq!(rig.bucket_share(5 * SECOND), 1.0);
    for outage in [Outage::Silent, Outage::Rejecting] {
        store.set_outage(Some(outage));
        assert!(rig.bucket_share(300 * SECOND) < 0.01);
        assert_eq!(rig.each(|it| it.store_bypassed.get() as u64), [1; 3]);
    }
    let written = rig.finish(writers);
    assert_eq!((errors(&written), epochs()), (vec![], before));
    // The first twelve records of each writer wait for the store, before or at the start of the outage.
    let slowest =
        |skipped| written.iter().flat_map(|it| it.latencies.iter().skip(skipped)).max().copied().unwrap();
    assert!(slowest(12) < 20 * MS && slowest(0) < 800 * MS, "{:?} {:?}", slowest(12), slowest(0));

    let writers = rig.write_in_all_zones(Load { interval: 300 * MS, ..LOAD });
    rig.run_for(2 * SECOND);
    store.end_outages();
    rig.run_for(5 * SECOND);
    assert_eq!((rig.bucket_share(5 * SECOND), rig.sum(|it| it.store_bypassed.get() as u64)), (1.0, 0));
    assert_eq!(errors(&rig.finish(writers)), NO_ERRORS);
}

#[test]
fn sim_brokers_restart_while_the_store_hangs() {
    let rig = Rig::new("bucket", 3, &[]);
    rig.cluster.parcel_store.set_outage(Some(Outage::Silent));
    let writers = rig.write_in_all_zones(Load { interval: 200 * MS, duration: 60 * SECOND, ..LOAD });
    for id in BROKERS {
        rig.run_for(10 * SECOND);
        let broker = rig.cluster.live_brokers().remove(&id).unwrap();
        rig.wait(rig.cluster.machine(id).host().spawn("stop", async move { broker.stop().await })).unwrap();
        rig.cluster.crash(id, CrashKind::Process);
        rig.cluster.restart(id);
    }
    rig.cluster.parcel_store.end_outages();
    rig.run_for(10 * SECOND);
    assert_eq!(rig.bucket_share(5 * SECOND), 1.0);
    rig.finish(writers);
}

#[test]
fn sim_a_broker_without_access_to_the_store_does_not_delay_the_others() {
    let rig = Rig::new("bucket", 3, &[]);
    rig.cluster.parcel_store.cut_off(12, Outage::Silent);
    let written = rig.finish(vec![rig.write(11, LOAD)]);
    assert!(errors(&written).is_empty() && percentile(&written, 90) < 450 * MS);
    assert_eq!(rig.each(|it| it.store_bypassed.get() as u64), [0, 1, 0]);
    rig.cluster.parcel_store.end_outages();
    let writer = rig.write(11, LOAD);
    assert!(rig.bucket_share(10 * SECOND) > 0.8);
    rig.finish(vec![writer]);
}

#[test]
fn sim_deleting_or_damaging_every_parcel_changes_no_record() {
    for deletes in [true, false] {
        let rig = Rig::new("bucket", 3, &[]);
        let (store, mut seen) = (&rig.cluster.parcel_store, BTreeSet::new());
        store.set_faults(Faults { delay_min: 10 * MS, delay_max: 20 * MS, ..Faults::default() });
        let writers = rig.write_in_all_zones(Load { duration: 9 * SECOND, ..LOAD });
        for _ in 0..1000 {
            rig.run_for(10 * MS);
            // The probes stay intact, so that the brokers keep trying.
            for (key, object) in
                store.objects().into_iter().filter(|it| it.1.len() > 100 && seen.insert(it.0.clone()))
            {
                let mut damaged = object.to_vec();
                damaged[rig.cluster.world.random() as usize % object.len()] ^= 1;
                if deletes { drop(store.remove(&key)) } else { store.insert(&key, damaged) }
            }
        }
        assert_eq!((errors(&rig.finish(writers)), rig.sum(|it| it.bucket_bytes.get())), (vec![], 0));
        assert!(seen.len() > 20 && rig.sum(|it| it.get_errors.get()) > 20);
    }
}

#[test]
fn sim_all_faults_of_the_store_together_cause_no_error() {
    let rig = Rig::new("bucket", 3, &[]);
    rig.cluster.parcel_store.set_faults(Faults { has_s3_delays: true, ..Faults::all(50_000) });
    let writers = rig.write_in_all_zones(LOAD);
    assert!((0.1..0.9).contains(&rig.bucket_share(LOAD.duration)));
    assert_eq!(errors(&rig.finish(writers)), NO_ERRORS);
}

#[test]
fn sim_an_idle_cluster_uploads_nothing_and_keeps_no_object() {
    let rig = Rig::new("network", 3, &[]);
    let (store, load) = (&rig.cluster.parcel_store, Load { duration: 2 * SECOND, ..LOAD });
    let mut requests = store.steps();
    rig.finish(rig.write_in_all_zones(load));
    rig.run_for(40 * SECOND);
    assert!(requests.try_recv().is_err(), "the feature is unused");
    rig.set_via("t", "bucket");
    rig.run_for(SECOND);
    rig.finish(rig.write_in_all_zones(load));
    let puts = rig.sum(|it| it.puts.get());
    assert!(!store.keys().is_empty());
    rig.run_for(60 * SECOND);
    assert_eq!((store.keys(), rig.sum(|it| it.puts.get())), (vec![], puts));
}

#[test]
fn sim_the_sweep_deletes_what_crashes_and_throttled_deletions_leave() {
    let rig = Rig::new("bucket", 3, &[]);
    let store = &rig.cluster.parcel_store;
    store.refuse(Some((Operation::Delete, "")));
    rig.finish(rig.write_in_all_zones(Load { duration: 3 * SECOND, ..LOAD }));
    rig.cluster.crash(11, CrashKind::Power);
    rig.run_for(40 * SECOND);
    rig.cluster.restart(11);
    rig.run_for(15 * SECOND);
    rig.set_via("t", "network");
    assert!(store.keys().len() > 20 && rig.sum(|it| it.delete_errors.get()) > 0);
    let foreign = format!("{}/store", store.keys()[0].split_once('/').unwrap().0);
    store.insert(&foreign, "mark");
    store.refuse(None);
    store.set_faults(Faults {
        per_million: [(Fault::Partial, 500_000), (Fault::Rejected, 300_000)].into(),
        ..s3()
    });
    for _ in 0..23 {
        rig.wait(rig.cluster.suspend(300 * SECOND));
        rig.run_for(2 * SECOND);
    }
    assert_eq!(store.keys(), [foreign]);
}
