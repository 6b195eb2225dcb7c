//! Tests of the simulated store, and of the time-outs and counts of `Bucket`.

use std::time::Duration;

use bytes::Bytes;
use host::Clock;
use host::sim::{CrashKind, World};

use super::{Fault, Faults, Outage, SimStore};
use crate::{Bucket, Condition, Operation, RequestCounts, StoreError};

const HOUR: Duration = Duration::from_secs(3600);
const ONE: Bytes = Bytes::from_static(b"one");
const TWO: Bytes = Bytes::from_static(b"two");

fn simulate<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(SimStore, Bucket, Clock) -> F) {
    let (world, store) = (World::new(1), SimStore::new(1));
    let host = world.host();
    world.block_on(10 * HOUR, test(store.clone(), store.bucket(&host), host.clock().clone())).unwrap();
}

#[test]
fn conditions_compare_versions_that_derive_from_the_content() {
    simulate(|_, bucket, _| async move {
        let changed = Err(StoreError::Changed("a".to_owned()));
        let first = bucket.put("a", ONE, Condition::Absent).await.unwrap();
        assert_eq!(bucket.put("a", TWO, Condition::Absent).await, changed);
        let second = bucket.put("a", TWO, Condition::Unchanged(first.clone())).await.unwrap();
        assert_eq!(bucket.put("a", ONE, Condition::Unchanged(first.clone())).await, changed);
        assert_eq!(bucket.put("a", ONE, Condition::Unchanged(second)).await.unwrap(), first);
        assert_eq!(bucket.get("a").await.unwrap().unwrap().version, first);
        bucket.delete(&["a".to_owned()]).await.unwrap();
        assert_eq!(bucket.put("a", ONE, Condition::Unchanged(first)).await, changed);
        assert_eq!(bucket.requests(Operation::Put), RequestCounts { sent: 6, failed: 0 });
    });
}

#[test]
fn an_upload_is_listed_only_after_it_is_finished() {
    simulate(|store, bucket, _| async move {
        store.insert("ab/other", ONE);
        let mut upload = bucket.upload("a/b/c").await.unwrap();
        upload.write(ONE).await.unwrap();
        upload.write(TWO).await.unwrap();
        assert_eq!(bucket.list("a").await.unwrap(), []);
        upload.finish().await.unwrap();
        bucket.copy("a/b/c", "a/d").await.unwrap();
        assert_eq!(bucket.list("a").await.unwrap().len(), 2);
        assert_eq!(bucket.list_dirs("a").await.unwrap(), ["b"]);
        assert_eq!(bucket.list_dirs("").await.unwrap(), ["a", "ab"]);
        assert_eq!(bucket.get_range("a/d", 2..9).await.unwrap(), "etwo");
        assert!(bucket.get_range("a/d", 6..9).await.is_err());
    });
}

#[test]
fn each_fault_of_a_write_has_its_result_and_its_effect() {
    // The fault; whether the write succeeds; whether the object exists afterwards, and again after its deletion.
    for (fault, expected) in [
        (Fault::Stalled, (true, true, false)),
        (Fault::Rejected, (false, false, false)),
        (Fault::FailedAfterSuccess, (false, true, false)),
        (Fault::LostResponse, (false, true, false)),
        (Fault::Late, (false, false, true)),
        (Fault::Repeated, (true, true, true)),
        (Fault::FalseConflict, (false, true, false)),
    ] {
        simulate(|store, bucket, clock| async move {
            store.set_faults(Faults::always(fault));
            let result = bucket.put("a", ONE, Condition::Absent).await;
            assert_eq!(matches!(result, Err(StoreError::Changed(_))), fault == Fault::FalseConflict);
            store.set_faults(Faults::default());
            let existed = store.remove("a").is_some();
            clock.sleep(HOUR).await;
            let exists = bucket.get("a").await.unwrap().is_some();
            assert_eq!((result.is_ok(), existed, exists), expected, "{fault:?}");
            assert_eq!(store.fault_counts()[&fault], 1);
        });
    }
}

#[test]
fn partial_requests_read_and_delete_only_a_part() {
    simulate(|store, bucket, _| async move {
        (0..50).for_each(|n| store.insert(&n.to_string(), ONE));
        store.set_faults(Faults::always(Fault::Partial));
        assert!(bucket.get("0").await.unwrap().unwrap().bytes.len() < ONE.len());
        assert!(bucket.delete(&store.keys()).await.is_err());
        assert!((1..50).contains(&store.keys().len()));
    });
}

#[test]
fn a_write_takes_effect_after_its_caller_crashed() {
    let (world, store) = (World::new(1), SimStore::new(1));
    let node = world.node("writer");
    let (writer, reader, mut steps) =
        (store.bucket_of(7, &node.host()), store.bucket(&world.host()), store.steps());
    drop(node.host().spawn("put", async move { writer.put("a", ONE, Condition::Always).await }));
    assert_eq!(world.block_on(HOUR, async move { steps.recv().await.unwrap().node }), Ok(7));
    node.crash(CrashKind::Power);
    assert_eq!(store.object("a"), None);
    world.run_for(HOUR);
    assert_eq!(world.block_on(HOUR, async move { reader.get("a").await.unwrap().unwrap().bytes }), Ok(ONE));
}

#[test]
fn a_request_to_a_silent_store_times_out_and_names_the_setting() {
    simulate(|store, bucket, clock| async move {
        store.cut_off(1, Outage::Rejecting);
        bucket.put("a", ONE, Condition::Always).await.unwrap();
        store.cut_off(0, Outage::Silent);
        let error = bucket.put("a", TWO, Condition::Always).await.unwrap_err().to_string();
        assert!(error.contains("within 60 s") && error.contains("weir.remote.storage.endpoint"), "{error}");
        assert_eq!(clock.now().since_start().as_secs(), 60);
        assert_eq!(bucket.requests(Operation::Put), RequestCounts { sent: 2, failed: 1 });
        store.end_outages();
        assert_eq!(bucket.get("a").await.unwrap().unwrap().bytes, ONE);
    });
}

#[test]
fn a_slow_upload_continues_in_a_store_that_detects_stalls() {
    simulate(|store, bucket, _| async move {
        store.set_faults(Faults { delay_min: HOUR, delay_max: HOUR, ..Faults::default() });
        assert!(bucket.upload("a").await.is_err());
        store.0.lock_anyway().detects_stalls = true;
        bucket.upload("a").await.unwrap().finish().await.unwrap();
    });
}
