//! Values that do not fit their columns, and the preview of a batch.

use delivery::batch::Batch;
use delivery::decoding::{Decoding, Settings};
use delivery::destination::{Context, Failure};
use delivery::options::Options;
use serde_json::json;

use crate::iceberg::columns::{COPY, type_of};
use crate::iceberg::tables::{disown, metadata, one, open, read};
use crate::iceberg::{indexes, simulate};
use crate::support::batch_of;

const NEW: (&str, &str) = ("defaults", "0.3");

#[test]
fn a_row_is_stored_with_its_misfits_in_the_overflow_column() {
    simulate(1, |_, context| async move {
        let mut destination = open(&[NEW], &context);
        let values = [
            json!({"id": 1, "n": 1}),
            json!({"ID": 2, "n": "x"}),
            json!({"Id": 3, "_deleted": true}),
            json!({"id": 4, "_kafka_offset": 9}),
        ];
        for (number, value) in (0..).zip(values) {
            assert_eq!(destination.write(&one(number, value)).await, Ok(Vec::new()));
        }
        let rows = ["1 null", r#"2 {"n":"x"}"#, r#"3 {"_deleted":true}"#, r#"4 {"_kafka_offset":9}"#];
        assert_eq!(read(&context, &["id", "_overflow"]).await, rows);
    });
}

#[test]
fn the_table_of_another_program_gets_no_overflow_column() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[NEW], &context);
        destination.write(&one(0, json!({"n": 1, "rest": "a"}))).await.unwrap();
        disown(&store);
        assert_eq!(indexes(&destination.write(&one(1, json!({"n": 1.5}))).await.unwrap()), [0]);
        let mut with_column = open(&[NEW, ("overflow.column", "rest")], &context);
        assert_eq!(with_column.write(&one(2, json!({"n": 1.5}))).await, Ok(Vec::new()));
        let refusal = open(&[NEW, REWRITE, ("column.types", "n:json")], &context).check_declarations().await;
        assert!(refusal.unwrap_err().to_string().contains("weir.created=true"));
        open(&[NEW, ("column.types", "n:long, rest:json")], &context).check_declarations().await.unwrap();
    });
}

#[test]
fn a_placeholder_keeps_a_value_in_the_overflow_column() {
    simulate(1, |_, context| async move {
        let mut destination = open(&COPY, &context);
        let mut states = Vec::new();
        let bodies = [
            json!({"a": 1, "b": 1, "l": [1]}),
            json!({"a": 2, "b": "x", "l": [2, "y"]}),
            json!("__debezium_unavailable_value"),
        ];
        for (number, body) in (0..).zip(bodies) {
            assert_eq!(destination.write(&one(number, json!({"id": 1, "body": body}))).await, Ok(Vec::new()));
            if number > 0 {
                states.push(read(&context, &["body", "_overflow"]).await);
            }
        }
        assert_eq!(states[0], states[1]);
    });
}

#[test]
fn a_time_with_nanoseconds_can_be_a_partition_field() {
    for setting in [NEW, ("rounding", "true")] {
        simulate(1, |store, context| async move {
            let batch = |number| one(number, json!({"at": "2026-03-01T10:00:00.123456789Z"}));
            let settings = [("partition.by", "day(at)"), setting];
            let rejections = open(&settings[..1], &context).write(&batch(0)).await.unwrap();
            assert!(rejections[0].reason.contains("rounding=true"), "{rejections:?}");
            for number in 1..3 {
                assert_eq!(open(&settings, &context).write(&batch(number)).await, Ok(Vec::new()));
            }
            assert_eq!(type_of(&metadata(&store).1, "at"), "timestamptz");
            assert_eq!(read(&context, &["at"]).await, [r#""2026-03-01T10:00:00.123456Z""#; 2]);
        });
    }
}

#[test]
fn a_preview_shows_the_columns_and_rejections_of_the_write_and_changes_nothing() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[("partition.by", "day(at)")], &context);
        for (batch, changed) in [
            (batch_of(0, 0, &[r#"{"at":1}"#, r#"{"at":"2026-03-01"}"#, "{"]), "at date"),
            (batch_of(1, 3, &[r#"{"at":1}"#, r#"{"s":{"l":[1]}}"#, "{"]), "s struct<l: list<long>>"),
        ] {
            let keys = store.keys();
            let forecast = destination.preview(&batch).await.unwrap();
            assert_eq!(store.keys(), keys);
            let first = forecast.columns.iter().find(|it| it.is_changed).unwrap();
            assert_eq!(format!("{} {}", first.name, first.kind), changed);
            assert_eq!(indexes(&forecast.rejections), [0, 2]);
            assert_eq!(destination.write(&batch).await, Ok(forecast.rejections));
        }
    });
}

#[test]
fn fields_without_a_column_can_be_dropped_at_all_levels() {
    simulate(1, |_, context| async move {
        let mut destination = open(&[("schema.evolution", "ignore")], &context);
        destination.write(&one(0, json!({"l": [{"a": 1}]}))).await.unwrap();
        assert_eq!(
            destination.write(&one(1, json!({"l": [{"a": 2, "b": 1}], "c": 1}))).await,
            Ok(Vec::new())
        );
        assert_eq!(read(&context, &["l"]).await, [r#"[{"a":1}]"#, r#"[{"a":2}]"#]);
    });
}

#[test]
fn the_encodings_of_connect_fit_existing_columns_with_a_setting() {
    simulate(1, |_, context| async move {
        let schema = json!({"fields": [
            {"field": "d", "name": "io.debezium.time.Date"},
            {"field": "t", "name": "io.debezium.time.Timestamp"},
            {"field": "l", "type": "array", "items": {"name": "io.debezium.time.ZonedTimestamp"}},
            {"field": "b", "type": "bytes"},
        ]});
        let value =
            json!({"d": 1, "t": "2020-01-01T00:00:00Z", "l": [1000, "2020-01-01T00:00:00"], "b": "AQ=="});
        let mut strict = open(&[], &context);
        strict.write(&one(0, json!({"schema": schema, "payload": {}}))).await.unwrap();
        assert_eq!(indexes(&strict.write(&one(1, value.clone())).await.unwrap()), [0]);
        assert_eq!(open(&[("types.decode", "true")], &context).write(&one(2, value)).await, Ok(Vec::new()));
        let expected =
            r#""1970-01-02" "2020-01-01T00:00:00" ["1970-01-01T00:00:01Z","2020-01-01T00:00:00Z"] "AQ==""#;
        assert_eq!(read(&context, &["d", "t", "l", "b"]).await[0], expected);
    });
}

/// Writes with the settings also for the decoder, as the runner does.
async fn write_declared(
    settings: &[(&str, &str)],
    context: &Context,
    batch: Batch,
) -> Result<Batch, Failure> {
    let decoding = Settings::new(&mut Options::new(settings.iter().copied())).unwrap();
    let decoder = Decoding::new("events", decoding, None).decoder(&batch.records).await.unwrap();
    let batch = Batch { decoder: Box::new(decoder), ..batch };
    assert_eq!(open(settings, context).write(&batch).await?, []);
    Ok(batch)
}

const REWRITE: (&str, &str) = ("schema.rewrite", "true");

#[test]
fn a_column_that_is_declared_as_json_gets_its_values_back_from_the_overflow_column() {
    simulate(1, |_, context| async move {
        let values = [
            r#"{"g":{"k":"a","c":[1.5]},"s":"x","n":1}"#,
            r#"{"g":{"k":"b","C":[[2.5],1]},"S":[1],"n":"y"}"#,
        ];
        write_declared(&[NEW], &context, batch_of(0, 0, &values)).await.unwrap();
        assert_eq!(read(&context, &["g"]).await, [r#"{"k":"a","c":[1.5]}"#, r#"{"k":"b","c":null}"#]);
        let settings = [NEW, ("column.types", "g:json, s:json"), REWRITE];
        let refusal = open(&settings[..2], &context).check_declarations().await.unwrap_err();
        assert!(refusal.to_string().contains("schema.rewrite=true"), "{refusal}");
        open(&settings, &context).check_declarations().await.unwrap();
        let batch = write_declared(&settings, &context, one(2, json!({"g": 3}))).await.unwrap();
        assert_eq!(batch.overflows.repaired(), ["g", "s"]);
        let rows =
            ["3 null null", r#"{"k":"a","c":[1.5]} "x" null"#, r#"{"k":"b","c":[[2.5],1]} [1] {"n":"y"}"#];
        assert_eq!(read(&context, &["g", "s", "_overflow"]).await, rows);
        // A task that has not done the rewrite learns of it too.
        let batch = write_declared(&settings, &context, one(3, json!({"g": 4}))).await.unwrap();
        assert_eq!(batch.overflows.repaired(), ["g", "s"]);
    });
}

#[test]
fn a_declaration_rounds_stored_values_only_if_the_user_asks() {
    simulate(1, |_, context| async move {
        let first = [NEW, ("column.types", "d:decimal(30,18)")];
        write_declared(&first, &context, one(0, json!({"d": 1, "n": (1_i64 << 53) + 1, "small": 1})))
            .await
            .unwrap();
        open(&[NEW, REWRITE, ("column.types", "small:double")], &context).check_declarations().await.unwrap();
        let rounding = "rounding=true";
        for (types, reason) in
            [("d:double", rounding), ("n:double", rounding), ("n:timestamptz(ms)", "a new table")]
        {
            let refusal = open(&[NEW, REWRITE, ("column.types", types)], &context).check_declarations().await;
            assert!(refusal.unwrap_err().to_string().contains(reason), "{types}");
        }
        let settings = [NEW, REWRITE, ("column.types", "n:double"), ("rounding", "true")];
        let refusal =
            write_declared(&settings[..3], &context, one(1, json!({"n": 0.5}))).await.err().unwrap();
        assert!(refusal.to_string().contains("rounding=true"), "{refusal}");
        assert_eq!(read(&context, &["n"]).await, ["9007199254740993"]);
        write_declared(&settings, &context, one(1, json!({"n": 0.5}))).await.unwrap();
    });
}

#[test]
fn one_setting_keeps_nested_values_as_json() {
    simulate(1, |_, context| async move {
        let values = [r#"{"a":{"b":1},"l":[1]}"#, r#"{"a":{"b":[]},"l":"x"}"#];
        let batch =
            write_declared(&[NEW, ("nested.values", "json")], &context, batch_of(0, 0, &values)).await;
        assert_eq!(batch.unwrap().overflows.counts(|_| true), [].into());
        assert_eq!(read(&context, &["a", "l"]).await, [r#"{"b":1} [1]"#, r#"{"b":[]} "x""#]);
    });
}

#[test]
fn binary_keys_share_one_column_whether_or_not_they_are_valid_text() {
    simulate(1, |_, context| async move {
        let mut destination = open(&[NEW, ("mode", "upsert")], &context);
        for (number, key) in (0..).zip([1, 200, 0x4141_4141_4141_4141_i64, 1]) {
            let mut batch = one(number, json!({"n": number}));
            batch.records[0].key = Some(key.to_be_bytes().to_vec().into());
            assert_eq!(destination.write(&batch).await, Ok(Vec::new()));
        }
        assert_eq!(read(&context, &["n"]).await, ["1", "2", "3"]);
    });
}

#[test]
fn a_time_outside_of_a_day_is_rejected() {
    simulate(1, |_, context| async move {
        let schema =
            json!({"type": "struct", "fields": [{"field": "t", "name": "io.debezium.time.MicroTime"}]});
        let mut destination = open(&[NEW, ("overflow.column", "none")], &context);
        for (number, (micros, rejected)) in
            (0..).zip([(0_i64, 0), (86_400_000_000, 1), (135_000_000_000, 1), (-1, 1)])
        {
            let batch = one(number, json!({"schema": schema, "payload": {"t": micros}}));
            assert_eq!(destination.write(&batch).await.unwrap().len(), rejected, "{micros}");
        }
    });
}

#[test]
fn a_value_that_does_not_fit_a_required_column_is_rejected_with_its_cause() {
    for mode in [&[NEW][..], &[NEW, ("mode", "upsert"), ("key.fields", "id")]] {
        simulate(1, |store, context| async move {
            let good = json!({"id": 1, "n": 1.5, "s": {"b": true}, "l": [true], "other": true});
            let first =
                batch_of(0, 0, &[&good.to_string(), &good.to_string().replace(r#"r":true"#, r#"r":[]"#)]);
            open(mode, &context).write(&first).await.unwrap();
            let (key, mut table) = metadata(&store);
            let fields =
                table["schemas"].as_array_mut().unwrap().last_mut().unwrap()["fields"].as_array_mut();
            for field in fields.unwrap() {
                match field["name"].as_str().unwrap() {
                    "n" | "l" => field["required"] = true.into(),
                    "s" => field["type"]["fields"][0]["required"] = true.into(),
                    _ => {}
                }
            }
            store.insert(&key, table.to_string());
            let cases = [
                (
                    json!({"n": "x", "other": []}),
                    "field n: the value is a string that a column of type double",
                ),
                (json!({"s": {"b": 2}}), "field b: the value is an integer that a column of type boolean"),
                (json!({"l": [true, 2]}), "field l[1]: the value is an integer"),
                (json!({"n": null, "other": []}), r#"the field "n" is missing or null"#),
            ];
            for (number, (change, reason)) in (2..).zip(cases) {
                let mut value = good.clone();
                value.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
                let rejections = open(mode, &context).write(&one(number, value)).await.unwrap();
                assert!(rejections[0].reason.starts_with(reason), "{rejections:?}");
            }
        });
    }
}
