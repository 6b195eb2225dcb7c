//! How the values and schemas of records become the columns of a table.

use std::sync::Arc;

use delivery::batch::{Batch, Record};
use delivery::decoding::{Decoding, LoadError, SchemaSource, Settings};
use delivery::options::Options;
use futures_util::future::BoxFuture;
use schemas::framing::SchemaId;
use schemas::{Format, Origin, Schema, Style};
use serde_json::{Value, json};

use crate::iceberg::tables::{data_files, disown, metadata, open, read};
use crate::iceberg::{indexes, simulate};
use crate::support::{batch, batch_of, record};

/// Schemas whose ids are their positions.
#[derive(Clone, Copy)]
struct Registry(Format, &'static [&'static str]);

impl SchemaSource for Registry {
    fn schema<'a>(&'a self, id: SchemaId, _: &'a str) -> BoxFuture<'a, Result<Schema, LoadError>> {
        Box::pin(async move { Ok(self.parse(id.to_string().parse().unwrap())) })
    }
}

impl Registry {
    fn parse(self, id: u8) -> Schema {
        Schema::parse(self.0, self.1[usize::from(id)], &[], Origin::New).unwrap()
    }

    /// Each value has the id of its schema.
    async fn batch(self, number: u64, values: &[(u8, &str)]) -> Batch {
        let encode = |(at, (id, text)): (i64, &(u8, &str))| {
            let payload = self.parse(*id).encode(text, Style::Readable, None).unwrap();
            let value = Some([&[0, 0, 0, 0, *id], &payload[..]].concat().into());
            Record { value, ..record(0, at, None, None) }
        };
        let mut batch = batch(number, (100 * number as i64..).zip(values).map(encode).collect());
        let settings = Settings::new(&mut Options::default()).unwrap();
        let mut decoding = Decoding::new("events", settings, Some(Arc::new(self)));
        batch.decoder = Box::new(decoding.decoder(&batch.records).await.unwrap());
        batch
    }
}

/// The type of a field of the current schema.
pub(crate) fn type_of(metadata: &Value, name: &str) -> Value {
    let fields = metadata["schemas"].as_array().unwrap().last().unwrap()["fields"].as_array().unwrap();
    fields.iter().find(|it| it["name"] == name).unwrap()["type"].clone()
}

const AVRO: Registry = Registry(
    Format::Avro,
    &[
        r#"{"type":"record","name":"R","fields":[{"name":"id","type":"int"},
            {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}},
            {"name":"s","type":{"type":"record","name":"S","fields":[{"name":"f","type":"float"}]}}]}"#,
        r#"{"type":"record","name":"R","fields":[{"name":"id","type":"long"},
            {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":20,"scale":2}},
            {"name":"s","type":{"type":"record","name":"S","fields":[{"name":"f","type":"double"},
                {"name":"note","type":["string","null"],"default":"none"}]}}]}"#,
    ],
);
const OLD: (u8, &str) = (0, r#"{"id":1,"price":1.25,"s":{"f":0.5}}"#);
const NEW: (u8, &str) = (1, r#"{"id":2,"price":-3.00,"s":{"f":0.1,"note":null}}"#);

#[test]
fn alternating_schema_versions_share_a_file_and_widen_the_table() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[], &context);
        for (number, values) in (0..).zip([&[OLD][..], &[OLD, NEW, OLD, NEW], &[NEW, OLD, NEW]]) {
            assert_eq!(destination.write(&AVRO.batch(number, values).await).await, Ok(Vec::new()));
            assert_eq!(data_files(&store).len() as u64, number + 1);
        }
        let table = metadata(&store).1;
        assert_eq!(table["schemas"].as_array().unwrap().len(), 2);
        assert_eq!([type_of(&table, "id"), type_of(&table, "price")], ["long", "decimal(20, 2)"]);
        // A null does not become the default of its field.
        let rows = [r#"1 1.25 {"f":0.5,"note":null}"#, r#"2 -3.00 {"f":0.1,"note":null}"#];
        assert_eq!(read(&context, &["id", "price", "s"]).await, rows.map(|it| [it; 4]).concat());
    });
}

#[test]
fn an_empty_message_in_a_oneof_may_gain_fields() {
    const PROTOBUF: Registry = Registry(
        Format::Protobuf,
        &[
            r#"syntax = "proto3"; message E { oneof kind { A a = 1; B b = 2; } } message A {} message B {}"#,
            r#"syntax = "proto3"; message E { oneof kind { A a = 1; B b = 2; } C c = 3; }
               message A { int32 x = 1; } message B { int32 y = 1; } message C { string z = 1; }"#,
        ],
    );
    simulate(1, |_, context| async move {
        let mut destination = open(&[], &context);
        for (id, text) in [(0, r#"{"a":{}}"#), (1, r#"{"b":{"y":5}}"#)] {
            assert_eq!(
                destination.write(&PROTOBUF.batch(id.into(), &[(id, text)]).await).await,
                Ok(Vec::new())
            );
        }
        assert_eq!(read(&context, &["a", "b", "c"]).await, [r#"null {"y":5} null"#, "{} null null"]);
    });
}

#[test]
fn a_uuid_can_be_the_key_and_the_partition() {
    const UUIDS: Registry = Registry(
        Format::Avro,
        &[
            r#"{"type":"record","name":"R","fields":[{"name":"id","type":{"type":"string","logicalType":"uuid"}}]}"#,
        ],
    );
    const ID: &str = r#"{"id":"f79c3e09-677c-4bbd-a479-3f349cb785e7"}"#;
    simulate(1, |store, context| async move {
        let settings = [("mode", "upsert"), ("key.fields", "id"), ("partition.by", "id, bucket(4, id)")];
        let mut destination = open(&settings, &context);
        for batch in [UUIDS.batch(0, &[(0, ID)]).await, batch_of(1, 1, &[ID])] {
            assert_eq!(destination.write(&batch).await, Ok(Vec::new()));
        }
        assert_eq!(type_of(&metadata(&store).1, "id"), "uuid");
        assert_eq!(read(&context, &["_kafka_offset"]).await, ["1"]);
    });
}

#[test]
fn no_value_changes_silently_after_a_restart() {
    simulate(1, |_, context| async move {
        let first = [r#"{"n":1,"x":1,"s":"a","any":1,"l":[],"z":null}"#, r#"{"x":1.9,"any":"1"}"#];
        assert_eq!(open(&[], &context).write(&batch_of(0, 0, &first)).await, Ok(Vec::new()));
        let second = [
            r#"{"n":1.9}"#,
            r#"{"n":"2"}"#,
            r#"{"n":9223372036854775808}"#,
            r#"{"x":9007199254740993}"#,
            r#"{"s":5}"#,
            r#"{"n":2.0,"x":3,"any":{"a":0.1234567890123456789012},"l":["b"]}"#,
            r#"{"n":3,"any":"text"}"#,
        ];
        let rejections = open(&[], &context).write(&batch_of(1, 2, &second)).await.unwrap();
        assert_eq!(indexes(&rejections), [0, 1, 2, 3, 4]);
        assert_eq!(
            rejections[0].reason,
            "field n: the value is a number that a column of type long cannot hold"
        );
        let rows = [
            "1 1.0 1 []",
            r#"2 3.0 {"a":0.1234567890123456789012} ["b"]"#,
            r#"3 null "text" null"#,
            r#"null 1.9 "1" null"#,
        ];
        assert_eq!(read(&context, &["n", "x", "any", "l"]).await, rows);
    });
}

#[test]
fn tombstones_delete_are_skipped_or_are_rejected() {
    for (mode, tombstones, rows, rejected) in [
        ("append", "", 2, 0),
        ("append", "reject", 2, 1),
        ("upsert", "", 1, 0),
        ("upsert", "skip", 2, 0),
        ("upsert", "reject", 2, 1),
    ] {
        simulate(1, |_, context| async move {
            let mut destination = open(&[("mode", mode), ("tombstones", tombstones)], &context);
            let values = vec![
                record(0, 1, Some("a"), Some(r#"{"v":1}"#)),
                record(0, 2, Some("b"), Some(r#"{"v":2}"#)),
            ];
            let tombstone = |offset| vec![record(0, offset, Some("a"), None)];
            // The first one arrives before the table exists.
            for (number, (records, rejected)) in
                (0..).zip([(tombstone(0), rejected), (values, 0), (tombstone(3), rejected)])
            {
                assert_eq!(destination.write(&batch(number, records)).await.unwrap().len(), rejected);
            }
            assert_eq!(read(&context, &["v"]).await, ["1", "2"][2 - rows..], "{mode} {tombstones}");
        });
    }
}

#[test]
fn the_first_time_gives_a_partition_field_its_type_and_other_values_are_rejected() {
    for (time, kind) in [
        ("2026-03-31T03:17:37.260514+00:00", "timestamptz"),
        ("2026-03-31 03:17:37", "timestamp"),
        ("2026-03-31", "date"),
    ] {
        simulate(1, |store, context| async move {
            let mut destination = open(&[("partition.by", "day(e.at), bucket(2, id)")], &context);
            let odd =
                [r#"{"e":{"at":1714979289000}}"#, r#"{"e":{"at":"today"}}"#, r#"{"id":true}"#, r#"{"ID":1}"#];
            let rejections = destination.write(&batch_of(0, 0, &odd)).await.unwrap();
            assert!(rejections.len() == 4 && rejections[0].reason.contains("RFC 3339"), "{rejections:?}");
            let good = json!({"id": 1, "e": {"at": time}}).to_string();
            let values = [odd[0], odd[3], odd[2], &good, r#"{"id":2,"id_bucket":1}"#];
            assert_eq!(indexes(&destination.write(&batch_of(1, 4, &values[..4])).await.unwrap()), [0, 1, 2]);
            assert_eq!(indexes(&destination.write(&batch_of(2, 8, &values)).await.unwrap()), [0, 1, 2, 4]);
            assert_eq!(type_of(&metadata(&store).1, "e")["fields"][0]["type"], kind);
        });
    }
}

#[test]
fn each_partition_gets_one_file_and_distinct_names_get_a_limited_number_of_columns() {
    simulate(1, |store, context| async move {
        let mut destination = open(&[("partition.by", "p")], &context);
        for (number, partitions, files) in [(0, 3, 3), (1, 40, 43)] {
            let values: Vec<_> =
                (0..80).map(|at| json!({"p": format!("../{}", at % partitions)}).to_string()).collect();
            let values: Vec<_> = values.iter().map(String::as_str).collect();
            assert_eq!(
                destination.write(&batch_of(number, 80 * number as i64, &values)).await,
                Ok(Vec::new())
            );
            assert_eq!(data_files(&store).len(), files);
        }
        let wide = |first: usize| {
            Value::Object((first..first + 400).map(|at| (format!("n{at}"), json!(1))).collect())
        };
        let values = [wide(0), wide(400), wide(800), json!({"p": "a".repeat(1025)})].map(|it| it.to_string());
        let rejections = destination.write(&batch_of(2, 160, &values.each_ref().map(String::as_str))).await;
        assert_eq!(indexes(&rejections.unwrap()), [2, 3]);
    });
}

const CHANGING: Registry = Registry(
    Format::Avro,
    &[
        r#"{"type":"record","name":"R","fields":[{"name":"id","type":"int"},{"name":"code","type":"int"},
            {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":10,"scale":2}}]}"#,
        r#"{"type":"record","name":"R","fields":[{"name":"id","type":"string"},{"name":"code","type":"string"},
            {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":12,"scale":4}}]}"#,
    ],
);
const CHANGES: [(u8, &str); 6] = [
    (0, r#"{"id":1,"code":1,"price":1.00}"#),
    (0, r#"{"id":2,"code":2,"price":2.00}"#),
    (0, r#"{"id":1,"code":7,"price":1.25}"#),
    (1, r#"{"id":"2","code":"b","price":1.2345}"#),
    (1, r#"{"id":"x","code":"c","price":0.0001}"#),
    (0, r#"{"id":3,"code":3,"price":3.00}"#),
];
pub(crate) const COPY: [(&str, &str); 3] = [("defaults", "0.3"), ("mode", "upsert"), ("key.fields", "id")];

#[test]
fn a_table_follows_changed_types_wherever_its_batches_end() {
    for size in [1, 2, 6] {
        simulate(1, |store, context| async move {
            let mut destination = open(&COPY, &context);
            for (number, values) in (0..).zip(CHANGES.chunks(size)) {
                assert_eq!(destination.write(&CHANGING.batch(number, values).await).await, Ok(Vec::new()));
            }
            assert_eq!(type_of(&metadata(&store).1, "price"), "decimal(12, 4)");
            let rows = [r#""1" "7" 1.2500"#, r#""2" "b" 1.2345"#, r#""3" "3" 3.0000"#, r#""x" "c" 0.0001"#];
            assert_eq!(read(&context, &["id", "code", "price"]).await, rows, "{size}");
        });
    }
}

#[test]
fn a_long_that_becomes_a_double_is_not_rounded_silently() {
    const NUMBERS: Registry = Registry(
        Format::Avro,
        &[
            r#"{"type":"record","name":"R","fields":[{"name":"id","type":"int"},{"name":"v","type":"long"}]}"#,
            r#"{"type":"record","name":"R","fields":[{"name":"id","type":"int"},{"name":"v","type":"double"}]}"#,
        ],
    );
    const LARGE: (u8, &str) = (0, r#"{"id":1,"v":9007199254740993}"#);
    const FRACTION: (u8, &str) = (1, r#"{"id":2,"v":1.5}"#);
    simulate(1, |_, context| async move {
        let mut destination = open(&COPY, &context);
        let batch = NUMBERS.batch(0, &[FRACTION, LARGE]).await;
        assert_eq!(destination.write(&batch).await, Ok(Vec::new()));
        assert_eq!(read(&context, &["id", "_overflow"]).await, [r#"1 {"v":9007199254740993}"#, "2 null"]);
        assert_eq!(batch.overflows.counts(|_| true), [("v".to_owned(), 1)].into());
    });
    simulate(1, |_, context| async move {
        let mut destination = open(&COPY, &context);
        destination.write(&NUMBERS.batch(0, &[LARGE]).await).await.unwrap();
        let refusal = destination.write(&NUMBERS.batch(1, &[FRACTION]).await).await.unwrap_err();
        assert!(refusal.to_string().contains("rounding=true"), "{refusal}");
        assert_eq!(read(&context, &["v"]).await, ["9007199254740993"]);
        let mut repaired = open(&[&COPY[..], &[("column.types", "v:json")]].concat(), &context);
        assert_eq!(repaired.write(&NUMBERS.batch(1, &[FRACTION]).await).await, Ok(Vec::new()));
        assert_eq!(read(&context, &["v"]).await, ["1.5", "9007199254740993"]);
    });
}

#[test]
fn the_table_of_another_program_is_not_rewritten() {
    simulate(1, |store, context| async move {
        let mut destination = open(&COPY, &context);
        destination.write(&CHANGING.batch(0, &CHANGES[..1]).await).await.unwrap();
        disown(&store);
        let rejections = destination.write(&CHANGING.batch(1, &CHANGES[3..4]).await).await.unwrap();
        assert!(rejections[0].reason.contains("its new type"), "{rejections:?}");
        assert_eq!(type_of(&metadata(&store).1, "code"), "int");
    });
}

#[tokio::test]
#[ignore = "installs PyIceberg and DuckDB"]
async fn pyiceberg_and_duckdb_read_a_rewritten_table() {
    for mode in ["merge-on-read", "copy-on-write"] {
        let directory = tempfile::tempdir().unwrap();
        let url = format!("file://{}", directory.path().display());
        let settings = [&COPY[..], &[("write.mode", mode)]].concat();
        let mut destination =
            crate::iceberg::open(&format!("iceberg+{url}"), &settings, &crate::support::context(&[&url]));
        change_types(&mut *destination).await;
        for reader in ["pyiceberg", "duckdb"] {
            let found =
                crate::iceberg::lake::read(reader, [&url, "", "id,code,price", "true"], "http://127.0.0.1:1");
            assert_eq!(found, CHANGED_ROWS, "{reader}");
        }
    }
}

pub(crate) const CHANGED_ROWS: &str = "1=7=1.2500 2=b=1.2345 3=3=3.0000 x=c=0.0001";

pub(crate) async fn change_types(destination: &mut dyn delivery::destination::Destination) {
    for (number, values) in (0..).zip(CHANGES.chunks(2)) {
        assert_eq!(destination.write(&CHANGING.batch(number, values).await).await, Ok(Vec::new()));
    }
}
