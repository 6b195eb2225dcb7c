//! Compaction, expiry and orphans, on the simulated store.

use std::time::Duration;

use serde_json::json;

use crate::simulate;
use crate::support::{batch, record};
use crate::tables::{UPSERT, data_files, metadata, one, open, read};

#[test]
fn maintenance_bounds_the_files_and_the_metadata() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[&UPSERT[..], &[("snapshots.max", "3")]].concat(), &context);
        for number in 0..100 {
            assert_eq!(
                destination.write(&one(number, json!({"id": number % 3, "v": number}))).await,
                Ok(Vec::new())
            );
            if number % 10 == 9 {
                destination.maintain().await.unwrap();
                assert!(store.keys().len() < 90, "{:?}", store.keys());
                assert_eq!(metadata(&store).1["snapshots"].as_array().unwrap().len(), 3);
            }
        }
        assert_eq!(read(&context, &["id", "v"]).await, ["0 99", "1 97", "2 98"]);
    });
}

#[test]
fn maintenance_can_be_switched_off() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[("maintenance", "false")], &context);
        for number in 0..20 {
            destination.write(&one(number, json!({"id": number}))).await.unwrap();
        }
        let keys = store.keys();
        destination.maintain().await.unwrap();
        assert_eq!(store.keys(), keys);
        assert_eq!(metadata(&store).1["snapshots"][19]["summary"]["weir.manifests"], "20");
    });
}

#[test]
fn only_old_orphans_are_deleted_and_tags_keep_their_files() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[], &context);
        for number in 0..10 {
            destination.write(&one(number, json!({"id": number}))).await.unwrap();
        }
        let (key, mut json) = metadata(&store);
        json["refs"]["audit"] = json!({"type": "tag", "snapshot-id": json["snapshots"][1]["snapshot-id"]});
        json["future"] = json!("kept");
        store.insert(&key, json.to_string());
        let data = || data_files(&store);
        let orphan = data()[0].replace(".parquet", "0.parquet");
        store.insert(&orphan, "");
        store.insert("data/foreign.parquet", "");
        destination.maintain().await.unwrap();
        assert_eq!(data().len(), 13);
        context.host.clock().sleep(Duration::from_secs(4 * 86_400)).await;
        destination.maintain().await.unwrap();
        // The two files of the tag, the compacted one and the foreign one.
        assert_eq!((data().len(), store.object(&orphan)), (4, None));
        assert_eq!(read(&context, &["id"]).await.len(), 10);
        assert_eq!(metadata(&store).1["future"], "kept");
    });
}

#[test]
fn a_branch_keeps_the_files_that_later_snapshots_shared_with_it() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[("snapshots.max", "1")], &context);
        for number in 0..10 {
            destination.write(&one(number, json!({"id": number}))).await.unwrap();
        }
        let (key, mut json) = metadata(&store);
        json["refs"]["audit"] = json!({"type": "branch", "snapshot-id": json["snapshots"][3]["snapshot-id"]});
        store.insert(&key, json.to_string());
        destination.maintain().await.unwrap();
        // The four files of the branch, and the compacted one.
        assert_eq!(data_files(&store).len(), 5);
    });
}

#[test]
fn the_history_that_a_table_asks_for_does_not_expire() {
    for (name, value, kept) in [
        ("history.expire.min-snapshots-to-keep", "3", 3),
        ("history.expire.max-snapshot-age-ms", "90000", 2),
        ("gc.enabled", "false", 5),
    ] {
        simulate(1, |store, context| async move {
            let mut destination = open(&[("snapshots.max", "1")], &context);
            for number in 0..5 {
                context.host.clock().sleep(Duration::from_secs(60)).await;
                destination.write(&one(number, json!({"id": number}))).await.unwrap();
            }
            let (key, mut json) = metadata(&store);
            json["properties"][name] = value.into();
            store.insert(&key, json.to_string());
            destination.maintain().await.unwrap();
            assert_eq!(metadata(&store).1["snapshots"].as_array().unwrap().len(), kept, "{name}");
        });
    }
}

#[test]
fn another_task_maintains_the_table_if_the_first_does_not() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[("snapshots.max", "1")], &context);
        for number in 0..3 {
            let mut batch = one(number, json!({"id": number}));
            batch.plan.task = 1;
            destination.write(&batch).await.unwrap();
        }
        for (calls, snapshots) in [(1, 3), (9, 1)] {
            for _ in 0..calls {
                destination.maintain().await.unwrap();
            }
            assert_eq!(metadata(&store).1["snapshots"].as_array().unwrap().len(), snapshots);
        }
    });
}

#[test]
fn a_snapshot_does_not_grow_with_the_partitions_of_the_topic() {
    simulate(1, |store, context| async move {
        let records = (0..500).map(|partition| record(partition, 0, None, Some(r#"{"id":1}"#))).collect();
        open(&[], &context).write(&batch(0, records)).await.unwrap();
        assert!(metadata(&store).1["snapshots"][0].to_string().len() < 1000);
    });
}

#[test]
#[ignore = "makes 10,000 commits"]
fn files_metadata_and_commit_time_stay_bounded_after_10_000_commits() {
    simulate(1, |store, context| async move {
        let (mut destination, clock) = (open(&[("snapshots.max", "10")], &context), context.host.clock());
        let mut first = None;
        for round in 0..500 {
            let start = clock.now();
            for number in 20 * round..20 * (round + 1) {
                assert_eq!(destination.write(&one(number, json!({"id": number}))).await, Ok(Vec::new()));
            }
            // Simulated time counts the requests.
            let time_ms = (clock.now() - start).as_millis() as usize;
            destination.maintain().await.unwrap();
            let now = [store.keys().len(), store.object(&metadata(&store).0).unwrap().len(), time_ms];
            let first = first.get_or_insert(now);
            assert!((0..3).all(|at| now[at] < 2 * first[at]), "round {round}: {now:?} after {first:?}");
        }
        assert_eq!(read(&context, &["id"]).await.len(), 10_000);
    });
}
