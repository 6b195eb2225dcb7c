//! Keys and values with schema ids.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use admin::registry::RegistryClient;
use bytes::Bytes;
use delivery::batch::{Decoded, Decoder, Record};
use delivery::decoding::{Decoding, Framing, RecordDecoder};
use delivery::destination::Failure;
use rows::Value;
use serde_json::json;

fn decoding(framing: Framing) -> Decoding {
    let registry = RegistryClient::local(|request| async move {
        let avro = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"long"}]}"#;
        let protobuf = "syntax = \"proto3\"; message A {} message B { int32 n = 1; }";
        let (status, body) = match request.uri().path() {
            "/schemas/ids/1" => (200, json!({ "schema": avro })),
            "/schemas/ids/2" => (200, json!({ "schema": protobuf, "schemaType": "PROTOBUF" })),
            "/schemas/ids/3" => (404, json!({ "error_code": 40403, "message": "Schema 3 not found" })),
            "/schemas/ids/4" => (503, json!({})),
            _ => (404, json!({})),
        };
        hyper::Response::builder().status(status).body(Bytes::from(body.to_string())).unwrap()
    });
    Decoding::new("t", framing, None, Some(Arc::new(registry)))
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
    let decoder = decoding(Framing::KeysAndValues).decoder(&records).await.unwrap();
    for (record, columns) in records.iter().zip([Some(1), Some(1), None]) {
        assert_eq!(value(&decoder, record), (r#"{"n":7}"#.to_owned(), columns));
    }
    assert_eq!(decoder.key(&records[0]).unwrap().unwrap(), [("n".into(), Value::Long(7))]);
    assert!(decoder.value(&records[3]).unwrap_err().0.contains("Schema 3 not found"));
}

#[tokio::test]
async fn a_failing_registry_or_a_wrong_url_delays_the_batch() {
    let mut decoding = decoding(Framing::Values);
    assert!(matches!(decoding.decoder(&[record(b"\0\0\0\0\x04")]).await, Err(Failure::Unavailable(_))));
    assert!(matches!(decoding.decoder(&[record(b"\0\0\0\0\x05")]).await, Err(Failure::Refused(_))));
}

#[tokio::test]
async fn a_key_without_a_schema_stays_text_or_bytes() {
    let records = [record(b"\0\0\0\0\x04\xff"), record(b"1.0")];
    let decoder = decoding(Framing::None).decoder(&records).await.unwrap();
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
    let mut decoding = Decoding::new("t", Framing::Values, None, Some(Arc::new(registry)));
    assert_eq!(decoding.decoder(&records).await.unwrap().unusable_ids().count(), 5000);
    // The client asks with the subject, and then without it.
    assert_eq!(requests.load(Ordering::Relaxed), 2 * 1000);
}
