//! Keys and values with schema ids, and the settings that shape rows.

mod connect;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use admin::registry::RegistryClient;
use bytes::Bytes;
use delivery::batch::{Decoded, Decoder, Record};
use delivery::decoding::{Decoding, RecordDecoder, Settings};
use delivery::destination::Failure;
use delivery::options::Options;
use rows::Value;
use serde_json::json;

fn settings(pairs: &[(&str, &str)]) -> Settings {
    Settings::new(&mut Options::new([("defaults", "0.3")].iter().chain(pairs).copied())).unwrap()
}

const NAMED: &str = r#"{"type":"record","name":"R","fields":[{"name":"price","type":"double"},
    {"name":"at","type":["null",{"type":"long","logicalType":"timestamp-millis"}]},
    {"name":"tags","type":{"type":"map","values":"int"}}]}"#;

fn decoding(pairs: &[(&str, &str)]) -> Decoding {
    let registry = RegistryClient::local(|request| async move {
        let avro = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"long"}]}"#;
        let protobuf = "syntax = \"proto3\"; message A {} message B { int32 n = 1; }";
        let (status, body) = match request.uri().path() {
            "/schemas/ids/1" => (200, json!({ "schema": avro })),
            "/schemas/ids/2" => (200, json!({ "schema": protobuf, "schemaType": "PROTOBUF" })),
            "/schemas/ids/3" => (404, json!({ "error_code": 40403, "message": "Schema 3 not found" })),
            "/schemas/ids/4" => (503, json!({})),
            "/schemas/ids/6" | "/subjects/t-json/versions/latest" => {
                (200, json!({ "schema": NAMED, "subject": "t-json", "id": 6, "version": 1 }))
            }
            _ => (404, json!({})),
        };
        hyper::Response::builder().status(status).body(Bytes::from(body.to_string())).unwrap()
    });
    Decoding::new("t", settings(pairs), Some(Arc::new(registry)))
}

fn record(data: &'static [u8]) -> Record {
    Record { key: Some(data.into()), value: Some(data.into()), ..crate::support::record(0, 0, None, None) }
}

/// The row as JSON, and the number of its schema's columns.
fn value(decoder: &RecordDecoder, record: &Record) -> (String, Option<usize>) {
    let Decoded::Row { row, columns } = decoder.value(record).unwrap() else { panic!("no row") };
    (Value::Struct(row).to_json(), columns.map(<[_]>::len))
}

#[tokio::test]
async fn one_batch_mixes_formats_and_rejects_only_records_with_unknown_ids() {
    let headers = vec![("__value_schema_id".to_owned(), Some(Bytes::from_static(b"\0\0\0\0\x02\x02\x02")))];
    let protobuf = Record { headers, ..record(b"\x08\x07") };
    let records = [record(b"\0\0\0\0\x01\x0e"), protobuf, record(br#"{"n":7}"#), record(b"\0\0\0\0\x03")];
    let decoder = decoding(&[("mode", "upsert")]).decoder(&records).await.unwrap();
    for (record, columns) in records.iter().zip([Some(1), Some(1), None]) {
        assert_eq!(value(&decoder, record), (r#"{"n":7}"#.to_owned(), columns));
    }
    assert_eq!(decoder.key(&records[0]).unwrap().unwrap(), [("n".into(), Value::Long(7))]);
    assert!(decoder.value(&records[3]).unwrap_err().0.contains("Schema 3 not found"));
}

#[tokio::test]
async fn a_failing_registry_or_a_wrong_url_delays_the_batch() {
    let mut decoding = decoding(&[]);
    assert!(matches!(decoding.decoder(&[record(b"\0\0\0\0\x04")]).await, Err(Failure::Unavailable(_))));
    assert!(matches!(decoding.decoder(&[record(b"\0\0\0\0\x05")]).await, Err(Failure::Refused(_))));
}

#[tokio::test]
async fn a_key_without_a_schema_stays_text_or_bytes() {
    let records = [record(b"\0\0\0\0\x04\xff"), record(b"1.0")];
    let decoder = decoding(&[("schemas", "none")]).decoder(&records).await.unwrap();
    let keys = records.each_ref().map(|record| decoder.key(record).unwrap().unwrap().remove(0).1);
    assert_eq!(keys, [Value::Bytes(b"\0\0\0\0\x04\xff"[..].into()), Value::String("1.0".into())]);
    for number in [&b"\0\0\0\xff"[..], b"\0\0\0\0\0\0\0\xff"] {
        let record = record(number);
        assert_eq!(RecordDecoder::json().key(&record).unwrap().unwrap()[0].1, Value::Bytes(number.into()));
    }
}

#[tokio::test]
async fn binary_data_causes_a_limited_number_of_requests() {
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&requests);
    let registry = RegistryClient::local(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        let body = Bytes::from(r#"{"error_code":40403}"#);
        std::future::ready(hyper::Response::builder().status(404).body(body).unwrap())
    });
    let with_id =
        |id: u32| Record { value: Some([&[0][..], &id.to_be_bytes()].concat().into()), ..record(b"") };
    let records: Vec<_> = (1..=5000).map(with_id).collect();
    let mut decoding = Decoding::new("t", settings(&[]), Some(Arc::new(registry)));
    assert_eq!(decoding.decoder(&records).await.unwrap().unusable_ids().count(), 5000);
    // The client asks with the subject, and then without it.
    assert_eq!(requests.load(Ordering::Relaxed), 2 * 1000);
}

fn text(value: &str) -> Record {
    crate::support::record(2, 7, Some(r#"{"id":1}"#), Some(value))
}

/// The row as JSON and its columns, or why there is none.
async fn shown(pairs: &[(&str, &str)], record: &Record) -> String {
    let decoder = decoding(pairs).decoder(std::slice::from_ref(record)).await.unwrap();
    let first = decoder.value(record);
    assert_eq!(first, decoder.value(record), "a known schema gives the same row");
    let Ok(Decoded::Row { row, columns }) = first else { return format!("{first:?}") };
    let mut words = vec![Value::Struct(row).to_json()];
    words.extend(columns.into_iter().flatten().map(|column| format!("{}:{}", column.name, column.kind)));
    words.join(" ")
}

#[tokio::test]
async fn a_subject_gives_plain_json_its_types() {
    assert_eq!(
        shown(&[("schema.subject", "!{topic}-json")], &text(r#"{"price":5,"at":1000,"more":1}"#)).await,
        r#"{"price":5.0,"at":"1970-01-01T00:00:01Z","more":1} price:double at:timestamptz tags:map"#
    );
    assert!(matches!(decoding(&[("schema.subject", "other")]).decoder(&[]).await, Err(Failure::Refused(_))));
}

#[tokio::test]
async fn the_metadata_of_a_record_become_columns() {
    let headers =
        [("n", "1"), ("n", "2"), ("raw", "\0")].map(|(name, data)| (name.to_owned(), Some(data.into())));
    let record = Record { headers: headers.into(), ..text("{}") };
    for (list, expected) in [
        ("key, key.id", r#"{"key":"{\"id\":1}","id":1} key:string"#),
        ("topic:t, partition:p, offset:o", r#"{"t":"t","p":2,"o":7} t:string p:int o:long"#),
        ("timestamp:at", r#"{"at":"2024-05-06T07:08:09Z"} at:timestamptz"#),
        ("headers, header.x", r#"{"headers":{"n":"2","raw":"AA=="},"x":null} headers:map x:string"#),
    ] {
        assert_eq!(shown(&[("metadata.columns", list)], &record).await, expected);
    }
    assert_eq!(
        shown(&[("metadata.columns", "header.n"), ("column.types", "n:int")], &record).await,
        r#"{"n":2} n:int"#
    );
    assert!(
        shown(&[("metadata.columns", "offset")], &text(r#"{"offset":1}"#)).await.contains("another name")
    );
    for invalid in ["value", "key, offset:key", "header", "key:"] {
        assert!(Settings::new(&mut Options::new([("metadata.columns", invalid)])).is_err(), "{invalid}");
    }
}

#[tokio::test]
async fn each_output_of_an_expression_becomes_a_row() {
    let pairs = [("jq", ".items[]"), ("metadata.columns", "offset")];
    let decoder = decoding(&pairs).decoder(&[]).await.unwrap();
    let parts = decoder.expand(&text(r#"{"items":[{"a":1},{}]}"#)).unwrap().unwrap();
    assert_eq!(parts.iter().map(|it| it.row).collect::<Vec<_>>(), [Some(0), Some(1)]);
    assert_eq!(shown(&pairs, &parts[0]).await, r#"{"a":1,"offset":7} offset:long"#);
    assert_eq!(shown(&pairs, &parts[1]).await, r#"{"offset":7} offset:long"#);
    assert!(decoder.expand(&text(r#"{"items":[1]}"#)).unwrap().is_none());
    let with_items = |count| text(&json!({ "items": vec![0; count] }).to_string());
    assert!(decoder.expand(&with_items(10_001)).is_err());
    let headers = vec![("h".repeat(1 << 20), None)];
    assert!(decoder.expand(&Record { headers, ..with_items(100) }).is_err());
    assert!(!decoding(&[pairs[0], ("defaults", "0.2")]).decoder(&[]).await.unwrap().may_expand());
}

#[tokio::test]
async fn a_binary_integer_key_is_not_taken_for_a_schema_id() {
    let record = Record { key: Some(Bytes::from_static(b"\0\0\0\0\x04\0\0\x01")), ..text("{}") };
    let pairs = [("key.format", "integer"), ("metadata.columns", "key")];
    assert_eq!(shown(&pairs, &record).await, r#"{"key":"67108865"} key:string"#);
}
