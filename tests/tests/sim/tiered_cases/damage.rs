//! Operators and hardware damage objects and files. Brokers must neither return wrong records nor give up good ones.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bucket::Operation;
use bucket::sim::{Outage, SimStore};
use bytes::Bytes;
use host::sim::DiskFaults;
use metadata::ConfigResource;
use protocol::ErrorCode;
use protocol::batch::BatchOptions;
use tests::sim::invariants::tiered_logs;
use tests::sim::tiered::requests::{self, EARLIEST, EARLIEST_LOCAL};

use super::case::{Case, HOUR, ONE_BROKER, Setup, TOPIC, TWO_REPLICAS, simulate, with_configs};

const MINUTE: Duration = Duration::from_secs(60);

/// Asserts that fetches get no records, and no error that makes a consumer skip the offset.
async fn assert_unavailable(case: &Case, offset: i64) {
    let mut errors = 0;
    for _ in 0..4 {
        match case.fetch(11, offset).await {
            Ok(fetched) => assert_eq!(fetched.records, []),
            Err(ErrorCode::KafkaStorageError) => errors += 1,
            Err(code) => panic!("a consumer would stop, or skip offset {offset}: {code:?}"),
        }
    }
    assert!(errors > 0, "the consumer must learn of the failure");
    assert_eq!(case.offset(EARLIEST).await, 0);
}

/// Returns what to store instead of an object, given the object of the neighbouring segment. None deletes it.
type Change = fn(Bytes, Bytes) -> Option<Bytes>;

const CHANGES: [Change; 4] = [
    |_, _| None,
    |bytes, _| Some(bytes.slice(..bytes.len() / 2)),
    // In records, this bit belongs to an offset, which the checksum of a batch does not cover.
    |bytes, _| Some([&bytes[..7], &[bytes[7] ^ 1], &bytes[8..]].concat().into()),
    |_, other| Some(other),
];

#[test]
fn a_changed_or_deleted_object_makes_only_its_records_unavailable_until_it_is_restored() {
    for change in CHANGES {
        simulate(ONE_BROKER, async move |case: Case| {
            case.write(35).await;
            let (store, keys) = (&case.cluster.store, tiered_logs::layout().partition(case.id));
            let [key, other] = [1, 2].map(|at| keys.records(&case.manifest().segments[at].name));
            let original = store.remove(&key).unwrap();
            if let Some(changed) = change(original.clone(), store.object(&other).unwrap()) {
                store.insert(&key, changed);
            }
            assert_unavailable(&case, 10).await;
            assert_eq!(case.fetch(11, 0).await.unwrap().records, case.written(0..10));
            assert_eq!(case.read(20, false).await, Ok(case.written(20..35)));
            store.insert(&key, original);
            // The broker reports the last failure for up to ten seconds.
            case.sleep(11).await;
            case.assert_log(0..35).await;
        });
    }
}

#[test]
fn a_changed_or_deleted_index_is_rebuilt_when_a_consumer_needs_it() {
    for change in CHANGES {
        simulate(ONE_BROKER, async move |case: Case| {
            case.write(35).await;
            let (store, keys) = (&case.cluster.store, tiered_logs::layout().partition(case.id));
            let [key, other] = [1, 2].map(|at| keys.index(&case.manifest().segments[at].name));
            if let Some(changed) = change(store.remove(&key).unwrap(), store.object(&other).unwrap()) {
                store.insert(&key, changed);
            }
            assert_eq!(case.fetch(11, 10).await.map(|it| it.records).unwrap_or_default(), []);
            case.sleep(11).await;
            case.assert_log(0..35).await;
        });
    }
}

#[test]
fn a_changed_or_deleted_manifest_is_rebuilt_from_the_indexes() {
    for (change, loses_disk) in CHANGES[..3].iter().flat_map(|change| [(change, false), (change, true)]) {
        simulate(ONE_BROKER, async move |case: Case| {
            case.write(15).await;
            case.restart(11).await;
            case.write(20).await;
            let (store, key) = (&case.cluster.store, tiered_logs::layout().partition(case.id).manifest());
            let before = case.manifest();
            case.kill(11).await;
            if let Some(changed) = change(store.remove(&key).unwrap(), Bytes::new()) {
                store.insert(&key, changed);
            }
            if loses_disk {
                case.cluster.machine(11).replace_disk();
            }
            case.start(11).await;
            case.sleep(3).await;
            assert_eq!((case.manifest().segments, case.manifest().epochs), (before.segments, before.epochs));
            case.write(if loses_disk { 25 } else { 20 }).await;
            case.assert_tiers(0..50, 50).await;
            case.assert_log(0..55).await;
        });
    }
}

#[test]
fn an_earlier_version_of_the_manifest_is_completed_from_the_indexes() {
    simulate(ONE_BROKER, async |case: Case| {
        let (store, key) = (&case.cluster.store, tiered_logs::layout().partition(case.id).manifest());
        case.write(15).await;
        let earlier = store.object(&key).unwrap();
        case.write(20).await;
        store.insert(&key, earlier);
        case.write(10).await;
        case.skip(MINUTE).await;
        case.assert_tiers(0..40, 40).await;
        case.assert_log(0..45).await;
    });
}

#[test]
fn a_segment_that_is_in_neither_tier_is_reported_and_stops_nothing_else() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(35).await;
        let key = tiered_logs::layout().partition(case.id).records(&case.manifest().segments[1].name);
        let original = case.cluster.store.remove(&key).unwrap();
        case.skip(7 * HOUR).await;
        case.write(20).await;
        let error = || case.replica(11).remote_status().unwrap().error;
        assert!(error().unwrap().contains("from offset 10 to 20"), "{:?}", error());
        assert_eq!(case.offset(EARLIEST_LOCAL).await, 50);
        case.cluster.store.insert(&key, original);
        case.sleep(2).await;
        assert_eq!(error(), None);
    });
}

#[test]
fn a_step_that_the_store_refuses_does_not_stop_the_others() {
    let configs = &[("local.retention.bytes", "-2")];
    let settings = &[("weir.remote.deleted.retention.ms", "0")];
    for (refused, copied_end) in
        [((Operation::Delete, ""), 50), ((Operation::List, ""), 50), ((Operation::Put, ".log"), 30)]
    {
        simulate(Setup { configs, settings, ..ONE_BROKER }, async move |case: Case| {
            case.write(35).await;
            case.cluster.store.refuse(Some(refused));
            case.restart(11).await;
            assert_eq!(requests::delete_records(&case.any(), (TOPIC, 0), 10).await, Ok(10));
            case.write(20).await;
            case.configure(&[("local.retention.bytes", "1")]).await.unwrap();
            assert!(case.replica(11).remote_status().unwrap().error.is_some(), "{refused:?}");
            assert_eq!((case.manifest().start(), case.manifest().end()), (10, copied_end), "{refused:?}");
            assert_eq!(case.offset(EARLIEST_LOCAL).await, copied_end, "{refused:?}");
            case.cluster.store.refuse(None);
            case.sleep(5).await;
            case.assert_tiers(10..50, 50).await;
        });
    }
}

#[test]
fn a_cluster_adopts_the_store_of_an_earlier_release() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(35).await;
        let (store, key) = (&case.cluster.store, tiered_logs::layout().mark());
        let recorded = || {
            let configs = Arc::clone(&case.cluster.committed().unwrap().image.configs);
            configs.value(&ConfigResource::cluster_default(), "weir.remote.storage.id").unwrap().to_string()
        };
        let wrong = SimStore::new(2);
        case.cluster.use_store(11, wrong.clone());
        case.restart(11).await;
        store.remove(&key).unwrap();
        case.configure_brokers(&[("weir.remote.storage.id", "")]).await;
        case.write(10).await;
        assert_eq!((recorded(), wrong.object(&key)), (String::new(), None));
        case.cluster.use_store(11, store.clone());
        case.restart(11).await;
        case.sleep(3).await;
        let mark = store.object(&key).unwrap();
        assert!(recorded().len() == 32 && String::from_utf8_lossy(&mark).contains(&recorded()));
        case.assert_log(0..45).await;
    });
}

#[test]
fn an_unused_partition_accepts_records_after_a_restart_while_the_store_is_down() {
    for (outage, leader) in [(Outage::Rejecting, 11), (Outage::Silent, 11), (Outage::Rejecting, 12)] {
        simulate(TWO_REPLICAS, async move |case: Case| {
            case.sleep(3).await;
            case.cluster.store.set_outage(Some(outage));
            case.kill(23 - leader).await;
            case.restart(leader).await;
            case.sleep(3).await;
            assert_eq!(
                case.send(case.node(leader), BatchOptions::default(), case.now_ms(), "first").await,
                Ok(0)
            );
        });
    }
}

#[test]
fn a_broker_with_an_empty_wrong_bucket_keeps_its_log_start_and_its_local_records() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(35).await;
        case.cluster.use_store(11, SimStore::new(2));
        case.restart(11).await;
        case.write(20).await;
        assert_unavailable(&case, 0).await;
        assert_eq!(case.offset(EARLIEST_LOCAL).await, 30);
        let error = case.replica(11).remote_status().unwrap().error.unwrap();
        assert!(error.contains("weir.remote.storage.url"), "{error}");
        case.cluster.use_store(11, case.cluster.store.clone());
        case.restart(11).await;
        case.assert_tiers(0..50, 50).await;
        case.assert_log(0..55).await;
    });
}

#[test]
fn delete_records_gives_up_the_records_of_a_lost_bucket_and_copying_resumes() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(35).await;
        case.cluster.store.keys().iter().for_each(|key| drop(case.cluster.store.remove(key)));
        case.restart(11).await;
        case.write(20).await;
        assert_eq!(requests::delete_records(&case.any(), (TOPIC, 0), 30).await, Ok(30));
        case.skip(MINUTE).await;
        assert_eq!(case.offset(EARLIEST_LOCAL).await, 30, "the store may be the wrong one");
        case.configure_brokers(&[("weir.remote.storage.id", "adopt")]).await;
        case.skip(MINUTE).await;
        case.assert_tiers(30..50, 50).await;
        case.assert_log(30..55).await;
    });
}

#[test]
fn lost_or_corrupt_checkpoints_do_not_hide_remote_records() {
    const FILES: [&str; 5] = [
        "replication-offset-checkpoint",
        "recovery-point-offset-checkpoint",
        "log-start-offset-checkpoint",
        "cleaner-offset-checkpoint",
        "t-0/leader-epoch-checkpoint",
    ];
    for content in [None, Some(""), Some("0\n3\nnot a checkpoint")] {
        simulate(ONE_BROKER, async move |case: Case| {
            case.write(15).await;
            case.restart(11).await;
            case.write(20).await;
            assert_eq!(requests::delete_records(&case.any(), (TOPIC, 0), 5).await, Ok(5));
            case.sleep(2).await;
            let (earliest, dir) = (case.lookup(EARLIEST).await, case.replica(11).place().log_dir.clone());
            let damage = move |fs: &host::Fs| {
                for path in FILES.map(|file| Path::join(&dir, file)) {
                    match content {
                        Some(text) => fs.atomic_write(&path, text.as_bytes()).unwrap(),
                        None if fs.exists(&path) => fs.remove_file(&path).unwrap(),
                        None => {}
                    }
                }
            };
            case.restart_after(11, damage).await;
            case.assert_log(5..35).await;
            assert_eq!(case.lookup(EARLIEST).await, earliest);
            case.write(10).await;
            case.assert_tiers(5..40, 40).await;
        });
    }
}

#[test]
fn a_full_disk_during_an_outage_rejects_producers_loses_nothing_and_recovers() {
    let configs = &[("internal.segment.bytes", "50000"), ("local.retention.bytes", "-2")];
    simulate(with_configs(configs), async |case: Case| {
        case.cluster
            .machine(11)
            .set_disk_faults(DiskFaults { capacity_bytes: 1_000_000, ..Default::default() });
        case.cluster.store.set_outage(Some(Outage::Rejecting));
        let send = async |n: i64| {
            case.admin.client.pause(Duration::from_millis(200)).await;
            case.send(case.any(), BatchOptions::default(), case.now_ms(), &format!("{n:10000}")).await
        };
        let mut count = 0;
        let refusal = loop {
            match send(count).await {
                Ok(_) => count += 1,
                Err(code) => break code,
            }
        };
        assert!(refusal == ErrorCode::KafkaStorageError && count > 80, "{refusal:?} after {count} records");
        case.sleep(10).await;
        assert_eq!(send(count).await, Err(ErrorCode::KafkaStorageError));
        case.assert_log(0..count).await;
        case.cluster.store.end_outages();
        case.sleep(40).await;
        // Low space overrides local retention.
        assert!(case.offset(EARLIEST_LOCAL).await > 0);
        assert_eq!(send(count).await, Ok(count));
        // The cache shares the disk, and must not fill it.
        case.assert_log(0..count + 1).await;
        case.sleep(2).await;
        assert_eq!(send(count + 1).await, Ok(count + 1));
    });
}
