//! Independent readers return each value that was produced, or the delivery names its field. The records change their
//! shape or their schema, the batches end anywhere, and the destination restarts and repeats batches.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;

use admin::registry::RegistryClient;
use bytes::Bytes;
use delivery::batch::{Batch, Record};
use delivery::decoding::{Decoding, Settings};
use delivery::destination::{Destination, Rejection};
use delivery::destinations::{iceberg, objects};
use delivery::options::Options;
use serde_json::{Value, json};

use crate::sinks::{NEW, later, open};
use crate::support::{self, context, software};

const RECORDS: u64 = 40;
pub(super) const APPENDS: &[(&str, &str)] = &[NEW];
pub(super) const UPSERTS: &[(&str, &str)] = &[NEW, ("mode", "upsert"), ("key.fields", "id")];
const SECOND: &str = "2023-11-14T22:13:20";

/// A type of the field `v`, a value of it, and what a column of the first type in its history has for that value.
type Version = (&'static str, &'static [u8], fn() -> Value);

/// Each history has only changes that a registry accepts.
const AVRO: [&[Version]; 6] = [
    &[
        (r#"{"type":"long","logicalType":"timestamp-millis"}"#, b"\x80\xa0\xab\xfe\xf9\x62", || {
            json!(SECOND)
        }),
        (r#""long""#, b"\x0e", || json!(7)),
    ],
    &[(r#""int""#, b"\x0e", || json!(7)), (r#"["int","string"]"#, b"\x02\x02a", || json!("a"))],
    &[
        (r#"["null","string"]"#, b"\x02\x08paid", || json!("paid")),
        (r#"["null","string","long"]"#, b"\x02\x08paid", || json!("paid")),
    ],
    &[
        (r#""long""#, b"\x0e", || json!(7)),
        (r#"{"type":"long","logicalType":"timestamp-millis"}"#, b"\x0e", || json!(7)),
    ],
    &[(r#""string""#, b"\x02a", || json!("a")), (r#""bytes""#, b"\x02b", || json!("b"))],
    &[
        (r#""int""#, b"\x0e", || json!(7)),
        (r#""long""#, b"\x80\x80\x80\x80\x80\x40", || json!(1_i64 << 40)),
        (r#""double""#, b"\0\0\0\0\0\0\x23\x40", || json!(9.5)),
    ],
];
const PROTOBUF: [&[Version]; 4] = [
    &[("int32", b"\x10\x07", || json!(7)), ("bool", b"\x10\x01", || json!(1))],
    &[
        ("google.protobuf.Timestamp", b"\x12\x0b\x08\x80\xe2\xcf\xaa\x06\x10\x95\x9a\xef\x3a", || {
            json!(format!("{SECOND}.123456"))
        }),
        ("google.protobuf.Timestamp", b"\x12\x06\x08\x80\xe2\xcf\xaa\x06", || json!(SECOND)),
    ],
    &[("int32", b"\x10\x07", || json!(7)), ("int64", b"\x10\x80\x80\x80\x80\x80\x20", || json!(1_i64 << 40))],
    &[("string", b"\x12\x01a", || json!("a")), ("bytes", b"\x12\x01b", || json!("b"))],
];

struct Dice(u64);

impl Dice {
    fn below(&mut self, count: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % count
    }

    fn json(&mut self, depth: u64) -> Value {
        match self.below(if depth == 0 { 6 } else { 10 }) {
            0 => Value::Null,
            1 => json!(self.below(2) == 0),
            2 | 3 => json!(self.below(100)),
            4 => json!(self.below(100) as f64 + 0.25),
            5 => json!(format!("text {}", self.below(9))),
            6 | 7 => (0..self.below(3)).map(|_| self.json(depth - 1)).collect(),
            _ => (0..self.below(3)).map(|_| (format!("n{}", self.below(3)), self.json(depth - 1))).collect(),
        }
    }
}

/// The records of one topic.
pub(super) struct Topic {
    pub(super) name: String,
    /// Each value, and its fields as a reader must return them.
    records: Vec<(Vec<u8>, Value)>,
    /// The registry's responses, by id.
    schemas: Vec<Value>,
    dice: Dice,
}

impl Topic {
    fn of_json(seed: u64) -> Topic {
        let mut dice = Dice(seed);
        let record = |id| {
            let mut record = json!({"id": id});
            for _ in 0..4 {
                record[format!("f{}", dice.below(8))] = dice.json(3);
            }
            (record.to_string().into_bytes(), record)
        };
        let records = (0..RECORDS).map(record).collect();
        Topic { name: format!("json{seed}"), records, schemas: Vec::new(), dice }
    }

    fn of_history(name: String, versions: &[Version], is_avro: bool, mut dice: Dice) -> Topic {
        let schema = |(kind, ..): &Version| match is_avro {
            true => {
                json!({"schema": format!(r#"{{"type":"record","name":"E","fields":[{{"name":"id","type":"int"}},{{"name":"v","type":{kind}}}]}}"#)})
            }
            false => {
                json!({"schemaType": "PROTOBUF", "schema": format!(r#"syntax = "proto3"; import "google/protobuf/timestamp.proto"; message E {{ int32 id = 1; {kind} v = 2; }}"#)})
            }
        };
        let record = |id: u8| {
            let at = if id == 0 { 0 } else { dice.below(versions.len() as u64) as u8 };
            let (_, bytes, expected) = versions[usize::from(at)];
            let start = if is_avro { vec![2 * id] } else { vec![0, 8, id] };
            ([&[0, 0, 0, 0, at + 1][..], &start, bytes].concat(), json!({"id": id, "v": expected()}))
        };
        let records = (0..12).map(record).collect();
        Topic { name, records, schemas: versions.iter().map(schema).collect(), dice }
    }

    /// A boolean, an int and a string, whose values the caller checks itself.
    pub(super) fn of_unrelated_types() -> Topic {
        let null = || Value::Null;
        let versions: [Version; 3] =
            [(r#""boolean""#, b"\x01", null), (r#""int""#, b"\x0e", null), (r#""string""#, b"\x02a", null)];
        let record =
            |(id, (_, bytes, _)): (u8, &Version)| ([&[0, 0, 0, 0, id + 1, 2 * id], *bytes].concat(), null());
        let records = (0..).zip(&versions).map(record).collect();
        Topic { records, ..Topic::of_history("unrelated".to_owned(), &versions, true, Dice(0)) }
    }

    /// The fields `s` and `l` of the record `v` become unions in the second of two versions. `order` has the version
    /// of each record, and all records have the value `{"s": "paid", "l": [7]}`.
    pub(super) fn of_nested_unions(order: &[u8]) -> Topic {
        let versions: [Version; 2] = [
            (
                r#"{"type":"record","name":"V","fields":[{"name":"s","type":["null","string"]},
                    {"name":"l","type":{"type":"array","items":"int"}}]}"#,
                b"\x02\x08paid\x02\x0e\0",
                || json!({"s": "paid", "l": [7]}),
            ),
            (
                r#"{"type":"record","name":"V","fields":[{"name":"s","type":["null","string","long"]},
                    {"name":"l","type":{"type":"array","items":["int","string"]}}]}"#,
                b"\x02\x08paid\x02\0\x0e\0",
                || json!({"s": "paid", "l": [7]}),
            ),
        ];
        let record = |(id, at): (u8, &u8)| {
            let (_, bytes, expected) = versions[usize::from(*at)];
            ([&[0, 0, 0, 0, at + 1, 2 * id], bytes].concat(), json!({"id": id, "v": expected()}))
        };
        let records = (0..).zip(order).map(record).collect();
        Topic { records, ..Topic::of_history("unions".to_owned(), &versions, true, Dice(0)) }
    }

    /// `WEIR_SIM_SEEDS` changes the number of seeds.
    pub(super) fn all() -> Vec<Topic> {
        let mut topics = vec![Topic::of_nested_unions(&[0, 1, 1, 0, 1, 0, 1, 1, 1, 0, 1, 1])];
        for seed in host::sim::seeds(1) {
            topics.extend((0..3).map(|at| Topic::of_json(3 * seed + at)));
            for (at, versions) in AVRO.iter().chain(&PROTOBUF).enumerate() {
                let name = format!("history{seed}_{at}");
                topics.push(Topic::of_history(name, versions, at < AVRO.len(), Dice(seed + at as u64)));
            }
        }
        topics
    }

    /// A document has the JSON of its own schema: bytes in Base64, and all digits of a time.
    pub(super) fn expect_documents(&mut self) {
        for (_, record) in self.records.iter_mut().filter(|_| !self.schemas.is_empty()) {
            match record["v"].as_str() {
                Some("b") => record["v"] = json!("Yg=="),
                Some(time) if time.ends_with(".123456") => record["v"] = json!(format!("{time}789")),
                _ => {}
            }
        }
    }

    pub(super) async fn batch(&self, number: u64, offsets: std::ops::Range<usize>) -> Batch {
        let schemas = self.schemas.clone();
        let registry = RegistryClient::local(move |request| {
            let id: usize = request.uri().path().rsplit('/').next().unwrap().parse().unwrap();
            std::future::ready(hyper::Response::new(Bytes::from(schemas[id - 1].to_string())))
        });
        let record = |at: usize| Record {
            value: Some(self.records[at].0.clone().into()),
            ..support::record(0, at as i64, None, None)
        };
        let batch = later(number as i64, support::batch(number, offsets.map(record).collect()));
        let settings = Settings::new(&mut Options::new([NEW])).unwrap();
        let mut decoding = Decoding::new("events", settings, Some(Arc::new(registry)));
        Batch { decoder: Box::new(decoding.decoder(&batch.records).await.unwrap()), ..batch }
    }

    /// Returns the number of rows that the delivery reports for each field.
    pub(super) async fn deliver(&mut self, open: impl Fn() -> Box<dyn Destination>) -> BTreeMap<String, u64> {
        let mut destination = open();
        let mut reported = BTreeMap::new();
        let (mut number, mut start) = (0, 0);
        while start < self.records.len() {
            let end = self.records.len().min(start + 1 + self.dice.below(10) as usize);
            let mut batch = self.batch(number, start..end).await;
            assert_eq!(destination.write(&batch).await, Ok(Vec::new()), "{}", self.name);
            if self.dice.below(3) == 0 {
                (destination, batch) = (open(), self.batch(number, start..end).await);
                assert_eq!(destination.write(&batch).await, Ok(Vec::new()), "{}", self.name);
            }
            for (field, rows) in batch.overflows.counts(|_| true) {
                *reported.entry(field).or_default() += rows;
            }
            (number, start) = (number + 1, end);
        }
        reported
    }

    /// For a destination without an overflow column. It forgets the rejected records, whose reason must name a field.
    pub(super) async fn deliver_or_reject(&mut self, mut destination: Box<dyn Destination>) {
        let batch = self.batch(0, 0..self.records.len()).await;
        for Rejection { index, reason } in destination.write(&batch).await.unwrap().iter().rev() {
            let (_, record) = self.records.remove(*index);
            let mut fields = record.as_object().unwrap().keys().filter(|name| *name != "id");
            assert!(fields.any(|name| reason.contains(name)), "{record}: {reason}");
        }
        assert!(!self.records.is_empty(), "{}", self.name);
    }

    /// `lines` has a JSON object for each row.
    pub(super) fn check(&self, lines: &str, reported: BTreeMap<String, u64>) {
        let mut rows: Vec<Value> =
            serde_json::Deserializer::from_str(lines).into_iter().map(Result::unwrap).collect();
        rows.sort_by_key(|row| row["id"].as_f64().unwrap() as u64);
        assert_eq!(rows.len(), self.records.len(), "{}", self.name);
        let mut missing = BTreeMap::new();
        for (row, (_, produced)) in rows.iter().zip(&self.records) {
            let overflow =
                row["_overflow"].as_str().map_or(row["_overflow"].clone(), |it| it.parse().unwrap());
            for (field, value) in produced.as_object().unwrap() {
                let (stored, aside) = (&row[field], &overflow[field]);
                assert!(has(stored, aside, value), "{}: {field} of {produced} became {row}", self.name);
                if !aside.is_null() {
                    *missing.entry(field.clone()).or_default() += 1;
                }
            }
        }
        assert_eq!(reported, missing, "{}", self.name);
    }
}

/// Whether a value is in its column or in the overflow column. Only the fields of an object may be divided between them.
fn has(stored: &Value, aside: &Value, produced: &Value) -> bool {
    match (stored, produced) {
        (Value::Null, _) if !aside.is_null() => has(aside, &Value::Null, produced),
        (Value::Object(columns), Value::Object(fields)) => {
            columns.keys().chain(fields.keys()).all(|name| has(&stored[name], &aside[name], &produced[name]))
        }
        _ if !aside.is_null() => false,
        (Value::Array(own), Value::Array(items)) => {
            own.len() == items.len() && own.iter().zip(items).all(|(own, item)| has(own, aside, item))
        }
        (Value::Number(own), Value::Number(number)) => own.as_f64() == number.as_f64(),
        (Value::String(time), Value::String(wanted)) if wanted.starts_with(SECOND) => {
            let time = time.replace(' ', "T");
            time.split(['+', 'Z']).next().map(|it| it.trim_end_matches(".000000")) == Some(wanted)
        }
        _ if stored == produced => true,
        // A column of JSON, or of text.
        (Value::String(text), _) => text.parse().is_ok_and(|parsed: Value| has(&parsed, aside, produced)),
        _ => false,
    }
}

async fn check_files(reader: &str, open: impl Fn(&str) -> Box<dyn Destination>) {
    let Some(python) = software(reader) else { return };
    for mut topic in Topic::all() {
        let directory = tempfile::tempdir().unwrap();
        let reported = topic.deliver(|| open(&format!("file://{}", directory.path().display()))).await;
        let mut read = Command::new(&python);
        let output = read
            .args(["tests/sinks/values.py", reader])
            .arg(directory.path())
            .env("TZ", "UTC")
            .output()
            .unwrap();
        assert!(output.status.success(), "{}: {}", topic.name, String::from_utf8_lossy(&output.stderr));
        topic.check(str::from_utf8(&output.stdout).unwrap(), reported);
    }
}

#[tokio::test]
async fn pyiceberg_returns_each_value_or_the_delivery_names_its_field() {
    check_files("pyiceberg", |url| open(iceberg::open, &format!("iceberg+{url}"), APPENDS, &context(&[url])))
        .await;
}

#[tokio::test]
async fn pyiceberg_returns_each_value_of_upserts_or_the_delivery_names_its_field() {
    check_files("pyiceberg", |url| open(iceberg::open, &format!("iceberg+{url}"), UPSERTS, &context(&[url])))
        .await;
}

#[tokio::test]
async fn duckdb_returns_each_value_of_parquet_files_or_the_delivery_names_its_field() {
    check_files("duckdb", |url| open(objects::open, url, &[NEW, ("format", "parquet")], &context(&[url])))
        .await;
}
