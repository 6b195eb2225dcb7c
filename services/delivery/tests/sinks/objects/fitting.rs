//! Records that do not fit: the overflow column, stops, previews, and batches that end anywhere.

use bucket::sim::SimStore;
use bytes::Bytes;
use delivery::batch::Batch;
use delivery::destinations::objects;
use rows::ParquetReader;
use serde_json::{Value, json};

use super::{decoded, simulated, written};
use crate::sinks::{indexes, open};
use crate::support::batch_of;

const PARQUET: [(&str, &str); 2] = [("format", "parquet"), ("defaults", "0.3")];

/// The integers of plain JSON are in columns of doubles.
fn whole(number: f64) -> Value {
    assert_eq!(number.fract(), 0.0);
    json!(number as i64)
}

/// Puts the values of `rest` that are not null at their places.
fn overlay(value: &mut Value, rest: &Value) {
    match rest {
        Value::Object(fields) => {
            fields.iter().filter(|it| !it.1.is_null()).for_each(|(name, it)| overlay(&mut value[name], it));
        }
        Value::Null => {}
        Value::Array(items) => {
            *value = items.iter().map(|it| it.as_f64().map_or(it.clone(), whole)).collect()
        }
        Value::Number(number) => *value = whole(number.as_f64().unwrap()),
        _ => *value = rest.clone(),
    }
}

/// The records in a file.
fn restored((key, file): (String, Bytes)) -> Vec<Value> {
    if key.starts_with("_weir-columns-") {
        return Vec::new();
    }
    if key.ends_with(".json") {
        return serde_json::Deserializer::from_slice(&file).into_iter().map(Result::unwrap).collect();
    }
    let restore = |row| {
        let mut stored: Value = serde_json::from_str(&rows::Value::Struct(row).to_json()).unwrap();
        let rest = stored["_overflow"].take();
        let mut record = json!({});
        overlay(&mut record, &stored);
        overlay(&mut record, &rest);
        record
    };
    ParquetReader::all(file).unwrap().map(Result::unwrap).map(restore).collect()
}

/// Writes each batch twice, and continues behind a stop. Returns the stored records and the rejected offsets.
async fn deliver(
    settings: &[(&str, &str)],
    texts: &[&str],
    length: usize,
    stops: bool,
) -> (Vec<Value>, Vec<usize>) {
    let store = SimStore::new(1);
    let mut files = open(objects::open, "s3://lake", settings, &simulated(&store));
    let mut rejected = Vec::new();
    let mut start = 0;
    while start < texts.len() {
        let end = texts.len().min(start + length);
        let batch =
            Batch { stops_at_rejection: stops, ..batch_of(start as u64, start as i64, &texts[start..end]) };
        let rejections = files.write(&batch).await.unwrap();
        assert_eq!(files.write(&batch).await.unwrap(), rejections);
        rejected.extend(rejections.iter().map(|it| start + it.index));
        start = rejections.first().filter(|_| stops).map_or(end, |it| start + it.index + 1);
    }
    let mut stored: Vec<_> = store.objects().into_iter().flat_map(restored).collect();
    stored.sort_by_key(|record| record["id"].as_u64());
    (stored, rejected)
}

#[tokio::test]
async fn the_stored_records_do_not_depend_on_where_batches_end() {
    let values = [json!(1), json!(true), json!([1, 2]), json!({"b": "x"}), json!({"b": [true], "": 1})];
    for seed in 1..=4_u64 {
        let pick = |id: u64, count: u64| {
            (((id + 1) * seed).pow(3).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) % count
        };
        let records = (0..30).map(|id| match pick(id, 7) {
            0 => json!({}),
            1 => json!({"id": id, "kind": []}),
            _ => json!({"id": id, "kind": pick(id, 2), "a": values[pick(id, 5) as usize]}),
        });
        let mut expected: Vec<_> = records.collect();
        let texts: Vec<_> = expected.iter().map(Value::to_string).collect();
        let texts: Vec<_> = texts.iter().map(String::as_str).collect();
        let rejected: Vec<_> = (0..texts.len()).filter(|at| expected[*at]["kind"].is_array()).collect();
        expected.retain(|record| !record["kind"].is_array());
        expected.sort_by_key(|record| record["id"].as_u64());
        for format in ["json", "parquet"] {
            let settings = [("format", format), ("defaults", "0.3"), ("prefix", "!{field:kind}/")];
            for (length, stops) in [(1, false), (4, true), (7, false), (30, false), (30, true)] {
                let result = deliver(&settings, &texts, length, stops).await;
                assert_eq!(result, (expected.clone(), rejected.clone()), "{seed} {format} {length} {stops}");
            }
        }
    }
}

#[tokio::test]
async fn events_with_more_fields_than_columns_keep_all_values() {
    let fields: serde_json::Map<_, _> = (0..300).map(|at| (format!("f{at}"), json!(at))).collect();
    let events: Vec<_> = (0..5).map(|id| json!({"id": id, format!("kind{id}"): fields})).collect();
    let texts: Vec<_> = events.iter().map(Value::to_string).collect();
    let texts: Vec<_> = texts.iter().map(String::as_str).collect();
    assert_eq!(deliver(&PARQUET, &texts, 5, false).await, (events, vec![]));
    assert_eq!(deliver(&PARQUET[..1], &texts, 5, false).await.1, [3, 4]);
}

#[tokio::test]
async fn a_stop_writes_no_row_of_its_record() {
    let records = [r#"[{"k":1},{"k":1}]"#, r#"[{"k":1},{"k":[]}]"#, r#"[{"k":1}]"#];
    let batch = Batch {
        stops_at_rejection: true,
        ..decoded(&[("jq", ".[]"), ("defaults", "0.3")], batch_of(0, 0, &records)).await
    };
    let (files, rejected) = written(&[("prefix", "!{field:k}/"), ("metadata.field", "m")], &batch).await;
    let places = files.into_iter().flat_map(restored).map(|it| json!([it["m"]["offset"], it["m"]["row"]]));
    assert_eq!((places.collect::<Value>(), rejected), (json!([[0, 0], [0, 1]]), vec![3]));
}

#[tokio::test]
async fn a_preview_has_the_columns_and_rejections_of_the_write_and_stores_nothing() {
    let settings = [PARQUET[0], PARQUET[1], ("column.types", "total:double, at:timestamptz(ms)")];
    let batch = decoded(&settings, batch_of(0, 0, &[r#"{"total":5,"at":1}"#, "{", r#"{"total":"x"}"#])).await;
    let store = SimStore::new(1);
    let mut files = open(objects::open, "s3://lake", &settings, &simulated(&store));
    let forecast = files.preview(&batch).await.unwrap();
    let columns: Vec<_> = forecast.columns.iter().map(|it| format!("{} {}", it.name, it.kind)).collect();
    assert_eq!(columns, ["total double", "at timestamptz", "_overflow json"]);
    assert!(batch.overflows.counts(|_| true) == [("total".to_owned(), 1)].into() && store.keys().is_empty());
    assert_eq!(indexes(&forecast.rejections), [1]);
    assert_eq!(files.write(&batch).await, Ok(forecast.rejections));
}

/// The name and the type of each column, for each file.
fn columns_of_files(store: &SimStore) -> Vec<String> {
    let files = store.objects().into_iter().filter(|(key, _)| key.ends_with(".parquet"));
    let columns = |file| {
        Vec::from_iter(
            ParquetReader::all(file).unwrap().columns().iter().map(|it| format!("{} {}", it.name, it.kind)),
        )
    };
    files.map(|(_, file)| columns(file).join(", ")).collect()
}

#[tokio::test]
async fn a_field_has_one_type_in_the_files_of_all_tasks() {
    let store = SimStore::new(1);
    let mut tasks = [(); 2].map(|()| open(objects::open, "s3://lake", &PARQUET, &simulated(&store)));
    let values = [r#"{"km":4,"id":9007199254740993}"#, r#"{"km":9.6,"a":"x"}"#, r#"{"a":1,"id":1}"#];
    for (number, value) in values.into_iter().enumerate() {
        let batch = batch_of(number as u64, number as i64, &[value]);
        assert_eq!(tasks[number % 2].write(&batch).await, Ok(Vec::new()));
    }
    let later = "km double, id long, a string";
    assert_eq!(columns_of_files(&store), ["km double, id long", later, later]);
}

#[tokio::test]
async fn a_delivery_with_files_of_release_0_3_keeps_its_integers_and_reports_a_fraction() {
    let store = SimStore::new(1);
    let mut files = open(objects::open, "s3://lake", &PARQUET, &simulated(&store));
    let batches = [batch_of(7, 7, &[r#"{"km":4}"#]), batch_of(8, 8, &[r#"{"km":9.6}"#])];
    for batch in &batches {
        assert_eq!(files.write(batch).await, Ok(Vec::new()));
    }
    assert_eq!(columns_of_files(&store), ["km long", "km long, _overflow json"]);
    assert_eq!(batches[1].overflows.counts(|_| true), [("km".to_owned(), 1)].into());
}

#[tokio::test]
async fn json_that_passes_through_keeps_its_shape() {
    let values = ["[1,2]", "7", r#"{"value":7}"#, r#"{"a":1,"a":2}"#];
    let (files, _) = written(&[PARQUET[1]], &batch_of(0, 0, &values)).await;
    assert_eq!(files[0].1, "[1,2]\n7\n{\"value\":7}\n{\"a\":2}\n");
}

#[tokio::test]
async fn each_json_document_of_a_value_becomes_a_row_of_parquet() {
    let texts = ["{\"id\":1}\n{\"id\":2,\"a\":true}\n", "{\"id\":3}{"];
    let rows = vec![json!({"id": 1}), json!({"id": 2, "a": true})];
    assert_eq!(deliver(&PARQUET, &texts, 2, false).await, (rows, vec![1]));
}

#[tokio::test]
async fn without_an_overflow_column_all_documents_of_a_value_become_rows_or_none() {
    let texts = ["{\"id\":1}\n{\"id\":2}\n", "{\"id\":3}\n{\"id\":4,\"\":5}"];
    let rows = vec![json!({"id": 1}), json!({"id": 2})];
    assert_eq!(deliver(&PARQUET[..1], &texts, 2, false).await, (rows, vec![1]));
}

#[tokio::test]
async fn a_field_that_has_occurred_beside_its_twin_never_takes_its_column_again() {
    let texts = [r#"{"id":1,"e":1,"E":2}"#, r#"{"id":2,"E":3}"#, r#"{"id":3,"e":4}"#];
    let records = Vec::from_iter(texts.map(|text| serde_json::from_str::<Value>(text).unwrap()));
    for length in [1, 3] {
        assert_eq!(deliver(&PARQUET, &texts, length, false).await, (records.clone(), vec![]));
    }
}

#[tokio::test]
async fn another_prefix_keeps_the_columns() {
    let store = SimStore::new(1);
    for (number, (prefix, value)) in (0..).zip([("a/", r#"{"km":9.6}"#), ("b/", r#"{"km":4}"#)]) {
        let settings = [PARQUET[0], PARQUET[1], ("prefix", prefix)];
        let mut files = open(objects::open, "s3://lake", &settings, &simulated(&store));
        assert_eq!(files.write(&batch_of(number, 0, &[value])).await, Ok(Vec::new()));
    }
    assert_eq!(columns_of_files(&store), ["km double"; 2]);
}
