//! Compaction, expiry and orphans, on the simulated store.

use std::time::Duration;

use serde_json::json;

use crate::iceberg::simulate;
use crate::iceberg::tables::{UPSERT, data_files, disown, metadata, one, open, read};
use crate::support::{batch, record};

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

#[test]
fn the_history_of_another_programs_table_expires_only_on_request() {
    simulate(1, |store, context| async move {
        for number in 0..5 {
            open(&[], &context).write(&one(number, json!({"id": number}))).await.unwrap();
        }
        disown(&store);
        context.host.clock().sleep(Duration::from_secs(9 * 86_400)).await;
        for (settings, kept) in [(&[][..], 5), (&[("snapshots.max", "3")], 3)] {
            open(settings, &context).maintain().await.unwrap();
            assert_eq!(metadata(&store).1["snapshots"].as_array().unwrap().len(), kept);
        }
    });
}

#[test]
fn old_schemas_expire_with_their_snapshots_also_in_a_table_without_the_mark() {
    for (removed, schemas) in [("", 1), ("weir.created", 2)] {
        simulate(1, |store, context| async move {
            let mut destination = open(&[], &context);
            for number in 0..5 {
                destination.write(&one(number, json!({format!("n{number}"): 1}))).await.unwrap();
            }
            let (key, mut json) = metadata(&store);
            json["properties"].as_object_mut().unwrap().remove(removed);
            store.insert(&key, json.to_string());
            context.host.clock().sleep(Duration::from_secs(2 * 86_400)).await;
            destination.maintain().await.unwrap();
            assert_eq!(metadata(&store).1["schemas"].as_array().unwrap().len(), schemas);
            assert_eq!(read(&context, &["n0"]).await.len(), 5);
        });
    }
}

#[test]
fn summaries_have_all_totals_also_after_a_snapshot_without_them() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[&UPSERT[..], &[("snapshots.max", "1")]].concat(), &context);
        for number in 0..10 {
            destination.write(&one(number, json!({"id": 1}))).await.unwrap();
            if number == 3 {
                let (key, json) = metadata(&store);
                store.insert(&key, json.to_string().replace("total-position-deletes", "other"));
            }
        }
        for [records, deletes] in [[10, 9], [1, 0]] {
            let bytes: usize = data_files(&store).iter().map(|key| store.object(key).unwrap().len()).sum();
            let summary =
                metadata(&store).1["snapshots"].as_array().unwrap().last().unwrap()["summary"].clone();
            let totals = ["records", "position-deletes", "equality-deletes", "files-size"]
                .map(|it| summary[format!("total-{it}")].clone());
            assert_eq!(totals, [records, deletes, 0, bytes].map(|it| it.to_string()));
            destination.maintain().await.unwrap();
        }
    });
}
