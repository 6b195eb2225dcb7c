//! The order of changes, and where a batch stops.

use std::time::Duration;

use bucket::sim::Faults;
use delivery::batch::{Batch, Record};
use delivery::destination::Context;
use futures_util::future::join_all;
use serde_json::json;

use crate::iceberg::tables::{UPSERT, data_files, metadata, one, open, read};
use crate::iceberg::{deliver, indexes, simulate};
use crate::support::model::{Features, History};
use crate::support::{batch, batch_of, record};

const ORDERED: [(&str, &str); 2] = [("defaults", "0.3"), ("mode", "upsert")];

async fn rows_of_model(context: &Context) -> Vec<String> {
    read(context, &["id", "n", "body"]).await.iter().map(|it| it.replace(' ', "|").replace('"', "")).collect()
}

fn change(partition: i32, offset: i64, timestamp_ms: i64, value: Option<&str>) -> Batch {
    batch(
        offset as u64,
        vec![Record { timestamp_ms, ..record(partition, offset, Some(r#"{"id":1}"#), value) }],
    )
}

#[test]
fn the_rows_equal_the_model_wherever_batches_end() {
    for seed in host::sim::seeds(4) {
        let history = History::new(seed, if seed % 4 == 3 { Features::UPSERTS } else { Features::ALL });
        for (cut, batches) in history.cuts().into_iter().enumerate() {
            let expected = history.expected();
            let mut settings = history.settings();
            settings.extend((seed % 2 == 1).then_some(("partition.by", "bucket(2, body)")));
            let copies = seed % 3 == 1;
            if copies {
                settings.extend([("write.mode", "copy-on-write"), ("table.identifier.fields", "false")]);
            }
            simulate(seed, |store, context| async move {
                let mut destination = open(&settings, &context);
                for batch in &batches {
                    assert_eq!(destination.write(batch).await, Ok(Vec::new()), "{seed} {cut}");
                    if batch.plan.number % 9 == 8 {
                        destination = open(&settings, &context);
                        assert_eq!(destination.write(batch).await, Ok(Vec::new()));
                        destination.maintain().await.unwrap();
                    }
                }
                assert_eq!(rows_of_model(&context).await, expected, "{seed} {cut}");
                assert_eq!(metadata(&store).1["schemas"][0]["identifier-field-ids"].is_null(), copies);
                assert!(!copies || data_files(&store).iter().all(|it| !it.contains("deletes")));
            });
        }
    }
}

#[test]
fn racing_tasks_leave_the_newest_change_of_each_key_despite_faults() {
    for seed in host::sim::seeds(4) {
        simulate(seed, |store, context| async move {
            let history = History::new(seed, Features { moves: false, placeholders: false, ..Features::ALL });
            store.set_faults(Faults::all(5_000));
            let tasks = [0, 1, 2].map(|task| {
                let records: Vec<_> =
                    history.records.iter().filter(|it| it.partition == task).cloned().collect();
                let mut destination = open(&history.settings(), &context);
                async move {
                    for (number, records) in (0..).zip(records.chunks(3)) {
                        let mut batch = batch(number, records.to_vec());
                        batch.plan.task = task as u32;
                        assert_eq!(deliver(&mut *destination, &batch).await, []);
                    }
                }
            });
            join_all(tasks).await;
            store.set_faults(Faults::default());
            store.apply_pending_writes();
            assert_eq!(rows_of_model(&context).await, history.expected(), "{seed}");
        });
    }
}

#[test]
fn the_position_of_a_delete_outlasts_maintenance_and_other_tasks_but_not_a_reset() {
    simulate(1, |store, context| async move {
        let mut destination = open(&ORDERED, &context);
        for offset in 0..20 {
            destination.write(&change(1, offset, 100, (offset < 19).then_some("{}"))).await.unwrap();
        }
        assert!(store.keys().iter().filter(|it| it.ends_with(".positions")).count() <= 8);
        context.host.clock().sleep(Duration::from_secs(5 * 86_400)).await;
        destination.maintain().await.unwrap();
        for (id, mut older, rows) in [
            (1, change(0, 0, 50, Some("{}")), 0),
            (2, change(1, 0, 10, None), 0),
            (2, change(0, 0, 50, Some("{}")), 1),
        ] {
            older.plan.delivery_id = protocol::Uuid(id);
            if older.records[0].value.is_none() {
                older.records[0].key = Some(r#"{"id":2}"#.into());
            }
            open(&ORDERED, &context).write(&older).await.unwrap();
            assert_eq!(read(&context, &["id"]).await.len(), rows);
        }
    });
}

#[test]
fn a_delete_counts_although_the_table_does_not_exist_yet() {
    for partition_by in ["", "id"] {
        simulate(1, |_, context| async move {
            let mut destination = open(&[&ORDERED[..], &[("partition.by", partition_by)]].concat(), &context);
            destination.write(&change(1, 0, 100, None)).await.unwrap();
            if partition_by.is_empty() {
                destination = open(&ORDERED, &context);
            }
            destination.write(&change(0, 1, 50, Some("{}"))).await.unwrap();
            assert!(read(&context, &["id"]).await.is_empty());
        });
    }
}

/// The second record has three rows, of which the second does not fit.
fn with_rows() -> Batch {
    let mut batch =
        batch_of(1, 1, &[r#"{"id":1}"#, r#"{"id":2}"#, r#"{"id":3,"v":"x"}"#, r#"{"id":4}"#, r#"{"id":5}"#]);
    for (number, record) in (0..).zip(&mut batch.records[1..4]) {
        let mut packed = Vec::new();
        rows::pack(&rows::parse_json(record.value.as_ref().unwrap()).unwrap(), &mut packed);
        *record = Record { offset: 2, row: Some(number), value: Some(packed.into()), ..record.clone() };
    }
    batch
}

#[test]
fn a_batch_stops_before_the_rejected_record_and_its_retries_store_nothing() {
    for settings in [&[][..], &UPSERT] {
        simulate(1, |store, context| async move {
            let mut destination = open(settings, &context);
            destination.write(&one(0, json!({"id": 0, "v": 0}))).await.unwrap();
            let stopping = Batch { stops_at_rejection: true, ..with_rows() };
            assert_eq!(indexes(&destination.write(&stopping).await.unwrap()), [2]);
            let keys = store.keys();
            assert_eq!(indexes(&destination.write(&stopping).await.unwrap()), [2]);
            assert_eq!(store.keys(), keys);
            assert_eq!(read(&context, &["id"]).await, ["0", "1"]);
            let mut continuing = with_rows();
            continuing.plan.number = 2;
            for _ in 0..2 {
                assert_eq!(indexes(&destination.write(&continuing).await.unwrap()), [2]);
            }
            assert_eq!(read(&context, &["id"]).await, ["0", "1", "2", "4", "5"]);
        });
    }
}

#[test]
fn upserts_read_a_large_file_in_ranges() {
    simulate(1, |store, context| async move {
        let text: String = (0..40_000).map(|_| format!("{:x}", context.host.entropy().u128())).collect();
        open(&[], &context).write(&one(0, json!({"id": 1, "text": text}))).await.unwrap();
        // A reader of the whole object would find no footer at its end.
        let key = &data_files(&store)[0];
        let bytes = store.object(key).unwrap();
        store.insert(key, [&bytes[..], &[0; 8]].concat());
        open(&UPSERT, &context).write(&one(1, json!({"id": 1, "text": "new"}))).await.unwrap();
        assert_eq!(read(&context, &["text"]).await, [r#""new""#]);
    });
}

#[test]
fn two_rows_cannot_share_a_key() {
    simulate(1, |_, context| async move {
        crate::support::model::assert_rejects_a_shared_key(|settings| open(settings, &context)).await;
    });
}

#[test]
fn a_new_table_does_not_depend_on_where_its_first_batch_ends() {
    let cases = [("schema.evolution", "false"), ("order.check", "true"), ("partition.by", "b")];
    for setting in cases {
        let schemas = std::sync::Arc::new(std::sync::OnceLock::new());
        for size in [1, 3] {
            let first = std::sync::Arc::clone(&schemas);
            simulate(1, |store, context| async move {
                let values = [None, Some(r#"{"a":1}"#), Some(r#"{"a":2,"b":3}"#)];
                let records: Vec<_> =
                    (0..).zip(values).map(|(at, it)| record(0, at, Some("k"), it)).collect();
                let mut destination = open(&[("defaults", "0.3"), ("mode", "upsert"), setting], &context);
                for (number, part) in (0..).zip(records.chunks(size)) {
                    destination.write(&batch(number, part.to_vec())).await.unwrap();
                }
                let fields =
                    metadata(&store).1["schemas"].as_array().unwrap().last().unwrap()["fields"].clone();
                assert_eq!(first.get_or_init(|| fields.clone()), &fields, "{setting:?}");
            });
        }
    }
}

#[test]
fn a_write_names_its_snapshot() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[], &context);
        destination.write(&one(0, json!({"id": 1}))).await.unwrap();
        let start = format!("snapshot {} of ", metadata(&store).1["current-snapshot-id"]);
        assert!(destination.written_place().unwrap().starts_with(&start));
    });
}

#[test]
fn key_fields_must_be_the_identifier_fields_of_a_filled_table() {
    for has_identifier_fields in ["true", "false"] {
        simulate(1, |_, context| async move {
            let with_key = |key| {
                let identifiers = ("table.identifier.fields", has_identifier_fields);
                open(&[("mode", "upsert"), ("key.fields", key), identifiers], &context)
            };
            with_key("c").check_declarations().await.unwrap();
            let rejections = with_key("a,b").write(&one(0, json!({"a": 1, "b": 2, "c": 3}))).await;
            assert_eq!(rejections, Ok(Vec::new()));
            with_key("b,a").check_declarations().await.unwrap();
            for other in ["a", "c", "a,b,c"] {
                let refusal = with_key(other).check_declarations().await.err().map(|it| it.to_string());
                let is_refused = refusal.map(|it| it.contains(r#"the identifier fields ["a", "b"]"#));
                assert_eq!(is_refused, (has_identifier_fields == "true").then_some(true), "{other}");
            }
        });
    }
}

#[test]
fn a_declaration_is_refused_for_a_field_beside_the_column_of_its_twin() {
    simulate(1, |_, context| async move {
        let defaults = ("defaults", "0.3");
        let rejections = open(&[defaults], &context).write(&one(0, json!({"e": "a", "E": "b"}))).await;
        assert_eq!(rejections, Ok(Vec::new()));
        let mut refusals = Vec::new();
        for types in ["e:json", "E:json"] {
            let settings = [defaults, ("column.types", types), ("schema.rewrite", "true")];
            refusals.extend(open(&settings, &context).check_declarations().await.err());
        }
        assert!(matches!(&refusals[..], [it] if it.to_string().contains("rename the field")), "{refusals:?}");
    });
}

#[test]
fn the_positions_of_a_former_key_hold_back_no_change_of_another_key() {
    simulate(1, |_, context| async move {
        for (partition, timestamp_ms, key, value) in
            [(0, 100, "a", r#"{"a":1,"b":2}"#), (1, 50, "b", r#"{"a":3,"b":1}"#)]
        {
            let own = [("key.fields", key), ("table.identifier.fields", "false")];
            let record = Record { timestamp_ms, ..record(partition, 0, None, Some(value)) };
            let batch = batch(partition as u64, vec![record]);
            assert_eq!(open(&[ORDERED, own].concat(), &context).write(&batch).await, Ok(Vec::new()));
        }
        assert_eq!(read(&context, &["a", "b"]).await, ["1 2", "3 1"]);
    });
}
