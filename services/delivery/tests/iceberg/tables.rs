//! Tables without a catalog, on the simulated store.

use bucket::sim::{Faults, SimStore};
use delivery::batch::Batch;
use delivery::destination::{Context, Destination};
use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::iceberg::{LOCATION, deliver, environment, indexes, rows_of, simulate};
use crate::support::{batch, batch_of, record};

pub(crate) const UPSERT: [(&str, &str); 2] = [("mode", "upsert"), ("key.fields", "id")];

pub(crate) fn open(settings: &[(&str, &str)], context: &Context) -> Box<dyn Destination> {
    crate::iceberg::open(&format!("iceberg+{LOCATION}"), settings, context)
}

pub(crate) async fn read(context: &Context, names: &[&str]) -> Vec<String> {
    rows_of(iceberg::Table::at(environment(context), LOCATION), names).await
}

/// The key and the content of the current metadata.
pub(crate) fn metadata(store: &SimStore) -> (String, Value) {
    let hint = store.object("metadata/version-hint.text").unwrap();
    let key = format!("metadata/v{}.metadata.json", str::from_utf8(&hint).unwrap());
    let json = serde_json::from_slice(&store.object(&key).unwrap()).unwrap();
    (key, json)
}

/// Makes the table look like one that another program has created.
pub(crate) fn disown(store: &SimStore) {
    let (key, mut json) = metadata(store);
    json["properties"].as_object_mut().unwrap().retain(|name, _| name.starts_with("weir.offsets."));
    store.insert(&key, json.to_string());
}

pub(crate) fn data_files(store: &SimStore) -> Vec<String> {
    store.keys().into_iter().filter(|key| key.starts_with("data/")).collect()
}

pub(crate) fn one(number: u64, value: Value) -> Batch {
    batch_of(number, number as i64, &[&value.to_string()])
}

/// `WEIR_SIM_SEEDS` changes their number.
fn seeds() -> std::ops::Range<u64> {
    host::sim::seeds(4)
}

/// Two owners for each of two tasks write the same batches, and maintain the table.
async fn race(store: &SimStore, context: &Context, settings: &[(&str, &str)]) {
    store.set_faults(Faults::all(5_000));
    let owners = [0, 0, 1, 1].map(|task: i32| {
        let mut destination = open(&[settings, &[("snapshots.max", "8")]].concat(), context);
        async move {
            for number in 0..10 {
                let value = json!({"id": i64::from(task) * 2 + number % 2, "v": number}).to_string();
                let records = vec![
                    record(task, 2 * number, None, Some(&value)),
                    record(task, 2 * number + 1, None, Some("{")),
                ];
                let mut batch = batch(number as u64, records);
                batch.plan.task = task as u32;
                assert_eq!(indexes(&deliver(&mut *destination, &batch).await), [1]);
                let _ = destination.maintain().await;
            }
        }
    });
    join_all(owners).await;
    store.set_faults(Faults::default());
    store.apply_pending_writes();
}

#[test]
fn tasks_and_former_owners_append_each_record_once_despite_faults() {
    for seed in seeds() {
        simulate(seed, |store, context| async move {
            race(&store, &context, &[]).await;
            let mut expected: Vec<_> = (0..20).map(|at| format!("{} {}", at / 10, at % 10 * 2)).collect();
            expected.sort();
            assert_eq!(read(&context, &["_kafka_partition", "_kafka_offset"]).await, expected);
        });
    }
}

#[test]
fn tasks_and_former_owners_leave_the_last_row_of_each_key_despite_faults() {
    for seed in seeds() {
        simulate(seed, |store, context| async move {
            race(&store, &context, &UPSERT).await;
            assert_eq!(read(&context, &["id", "v"]).await, ["0 8", "1 9", "2 8", "3 9"]);
        });
    }
}

#[test]
fn a_paused_writer_does_not_commit_to_a_deleted_version() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[], &context);
        destination.write(&one(0, json!({"id": 0}))).await.unwrap();
        let mut paused = iceberg::Table::at(environment(&context), LOCATION);
        let base = paused.load().await.unwrap().unwrap();
        for number in 1..30 {
            destination.write(&one(number, json!({"id": number}))).await.unwrap();
        }
        assert_eq!(store.object("metadata/v3.metadata.json"), None);
        let schema = &base.schema().unwrap();
        let commit = iceberg::Commit::new("late", schema);
        assert_eq!(paused.commit(&base, commit).await, Ok(false));
        assert_eq!(read(&context, &["id"]).await.len(), 30);
    });
}

#[test]
fn a_batch_with_other_boundaries_adds_only_its_new_records() {
    simulate(1, |_, context| async move {
        let mut destination = open(&[], &context);
        destination.write(&batch_of(5, 0, &[r#"{"id":0}"#, r#"{"id":1}"#])).await.unwrap();
        destination.write(&batch_of(2, 1, &[r#"{"id":1}"#, r#"{"id":2}"#])).await.unwrap();
        assert_eq!(read(&context, &["id"]).await, ["0", "1", "2"]);
    });
}

#[test]
fn columns_are_added_and_bad_records_are_rejected_the_same_way_each_time() {
    simulate(1, |_, context| async move {
        let mut destination = open(&[("partition.by", "bucket(2, id)")], &context);
        let first =
            batch_of(0, 0, &[r#"{"id":1,"s":{"a":1},"any":1}"#, r#"{"id":"odd"}"#, r#"{"id":2,"any":"x"}"#]);
        assert_eq!(indexes(&destination.write(&first).await.unwrap()), [1]);
        let values = [
            r#"{"id":3,"s":{"b":"new"},"any":[1]}"#,
            r#"{"s":{"a":1.9}}"#,
            r#"{"s.a":1}"#,
            r#"{"_kafka_offset":1}"#,
            r#"{"ID":1}"#,
            r#"{"_deleted":true}"#,
        ];
        let second = batch_of(1, 3, &values);
        let rejections = destination.write(&second).await.unwrap();
        assert_eq!(indexes(&rejections), [1, 2, 3, 4, 5]);
        let mut fixed = open(&[("schema.evolution", "false")], &context);
        assert_eq!(fixed.write(&second).await.unwrap(), rejections);
        assert_eq!(indexes(&fixed.write(&one(9, json!({"more": 1}))).await.unwrap()), [0]);
        let expected = [r#"1 {"a":1,"b":null} 1"#, r#"2 null "x""#, r#"3 {"a":null,"b":"new"} [1]"#];
        assert_eq!(read(&context, &["id", "s", "any"]).await, expected);
    });
}

#[test]
fn debezium_changes_move_rows_between_partitions_and_keep_unchanged_values() {
    simulate(1, |_, context| async move {
        let mut destination = open(&[("mode", "debezium"), ("partition.by", "city")], &context);
        let toast = "__debezium_unavailable_value";
        let events = [
            ("c", 1, "a", "long"),
            ("c", 2, "a", "x"),
            ("u", 1, "b", toast),
            ("d", 2, "a", "x"),
            ("u", 3, "a", toast),
        ];
        for (at, (op, id, city, text)) in events.into_iter().enumerate() {
            let row = json!({"id": id, "city": city, "text": text});
            let (before, after) = if op == "d" { (row, Value::Null) } else { (Value::Null, row) };
            let value = json!({"op": op, "before": before, "after": after, "source": {}}).to_string();
            let batch = batch(
                at as u64,
                vec![record(0, at as i64, Some(&json!({"id": id}).to_string()), Some(&value))],
            );
            assert_eq!(destination.write(&batch).await.unwrap().len(), usize::from(id == 3), "{value}");
        }
        assert_eq!(read(&context, &["id", "city", "text"]).await, [r#"1 "b" "long""#]);
    });
}

#[test]
fn a_location_outside_of_the_allowed_list_and_a_rollback_stop_the_delivery() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[], &context);
        for number in 0..2 {
            destination.write(&one(number, json!({"id": 1}))).await.unwrap();
        }
        let (key, good) = metadata(&store);
        for (place, value, reason) in [
            ("/snapshots/1/manifest-list", json!("s3://lake/other/a.avro"), "not allowed"),
            ("/snapshots/1/manifest-list", json!("s3://lake/t/../other/a.avro"), "relative"),
            ("/snapshots/1/manifest-list", json!("http://catalog/api/a.avro"), "does not start with s3://"),
            ("/current-snapshot-id", good["snapshots"][0]["snapshot-id"].clone(), "rolled back"),
            ("/format-version", json!(3), "format version 3"),
        ] {
            let mut changed = good.clone();
            *changed.pointer_mut(place).unwrap() = value;
            store.insert(&key, changed.to_string());
            let error = destination.write(&one(2, json!({"id": 1}))).await.unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    });
}

#[test]
fn a_missing_table_rejects_the_records_if_their_field_has_named_it() {
    simulate(1, |_, context| async move {
        let mut destination = open(&[("table.create", "false")], &context);
        let mut batch = batch_of(0, 0, &["{}", "{}"]);
        assert!(destination.write(&batch).await.is_err());
        batch.is_sparse = true;
        assert_eq!(indexes(&destination.preview(&batch).await.unwrap().rejections), [0, 1]);
        assert_eq!(indexes(&destination.write(&batch).await.unwrap()), [0, 1]);
    });
}
