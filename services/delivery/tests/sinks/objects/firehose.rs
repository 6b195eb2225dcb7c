//! The settings with which the streams of Firehose write their objects and errors.

use bucket::sim::SimStore;
use bytes::{Buf, Bytes};
use delivery::definition::Definition;
use delivery::destination::Context;
use rows::{ParquetReader, Value};

use super::{decoded, simulated, written};
use crate::sinks::{indexes, mock};
use crate::support::{batch_of, context};

#[tokio::test]
async fn a_value_stays_as_it_is_unless_it_could_leave_its_prefix() {
    let keys = ["a@b/ü c", "", "..", "a/../../b", "/a", "a/", "..\\a", "a\n", ".weir-lock"];
    let values = keys.map(|key| serde_json::json!({ "k": key }).to_string());
    let settings = [
        ("prefix.rules", "firehose"),
        ("prefix", "!{field:k}/!{timestamp:MMM hh:mm:ss}+!{field:day}/"),
        ("prefix.jq", r#"{k, day: now | strftime("%j")}"#),
    ];
    let (files, rejected) = written(&settings, &batch_of(0, 0, &values.each_ref().map(String::as_str))).await;
    assert!(files[0].0.starts_with("a@b/ü c/May 07:08:09+127/test-"), "{files:?}");
    assert_eq!(rejected, Vec::from_iter(1..keys.len()));
}

#[tokio::test]
async fn fixed_columns_take_all_documents_of_a_record_or_none() {
    let settings = [
        ("format", "parquet"),
        ("compression", "gzip"),
        ("columns.fixed", "true"),
        ("column.types", "price:double, sold_at:timestamptz, shop.id:string"),
        ("columns.sources", r#"{"price":"cost"}"#),
        ("names.ignore.case", "true"),
        ("names.replace.dots", "true"),
    ];
    let values = [
        r#"{"COST":10,"sold.at":1704164645,"other":1}{"cost":"10.5","sold_at":1704164645000}"#,
        r#"{"cost":1} {"cost":"free"}"#,
        r#"[{"cost":1}]"#,
        r#"{"sold_at":"2024-01-02 03:04:05","shop":{"ID":7,"other":1}}"#,
    ];
    let (files, rejected) = written(&settings, &decoded(&settings, batch_of(0, 0, &values)).await).await;
    let rows =
        ParquetReader::all(files[0].1.clone()).unwrap().map(|row| Value::Struct(row.unwrap()).to_json());
    let expected = [("10.0", "null"), ("10.5", "null"), ("null", r#"{"id":"7"}"#)].map(|(price, shop)| {
        format!(r#"{{"price":{price},"sold_at":"2024-01-02T03:04:05Z","shop":{shop}}}"#)
    });
    assert_eq!(rows.collect::<Vec<_>>(), expected);
    assert_eq!(rejected, [1, 2]);
}

#[tokio::test]
async fn snappy_has_the_framing_of_java_or_of_hadoop() {
    let value = "abc".repeat(50_000);
    for (compression, start) in [("snappy", &b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01"[..]), ("hadoop-snappy", &[])]
    {
        let (files, _) =
            written(&[("format", "raw"), ("compression", compression)], &batch_of(0, 0, &[&value])).await;
        let mut rest = Bytes::copy_from_slice(files[0].1.strip_prefix(start).unwrap());
        let mut content = Vec::new();
        while !rest.is_empty() {
            let declared = start.is_empty().then(|| rest.get_u32() as usize);
            let length = rest.get_u32() as usize;
            let block = snap::raw::Decoder::new().decompress_vec(&rest.split_to(length)).unwrap();
            assert!(declared.is_none_or(|it| it == block.len()));
            content.extend(block);
        }
        assert!(content == format!("{value}\n").as_bytes() && files[0].0.ends_with(".snappy"));
    }
}

#[tokio::test]
async fn the_retry_time_ends_only_failing_requests_and_a_backlog_does_not_wait_again() {
    let (url, _) = mock(|_, body| (if body.contains("bad") { 503 } else { 200 }, String::new())).await;
    let context =
        Context { allowed: context(&["loopback", "s3://lake"]).allowed, ..simulated(&SimStore::new(1)) };
    let settings = [
        ("topic", "t"),
        ("to", url.as_str()),
        ("protocol", "single"),
        ("error.output", "s3://lake"),
        ("error.retry.time", "20ms"),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let mut webhook =
        delivery::destinations::open(&Definition::parse("d", &settings).unwrap(), &context).unwrap();
    let mixed = |number| batch_of(number, 0, &["{}", r#"{"bad":1}"#, "{}"]);
    assert!(webhook.write(&mixed(0)).await.is_err());
    while webhook.write(&mixed(0)).await.is_err() {}
    assert_eq!(indexes(&webhook.write(&mixed(1)).await.unwrap()), [1]);
    assert_eq!(webhook.write(&batch_of(2, 0, &["{}"])).await, Ok(Vec::new()));
    assert!(webhook.write(&mixed(3)).await.is_err());
}

#[tokio::test]
async fn the_retry_time_ends_the_whole_batch_of_a_table_or_an_index() {
    let (url, _) = mock(|_, _| (503, String::new())).await;
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let context =
        Context { allowed: context(&["loopback", "s3://lake"]).allowed, ..simulated(&SimStore::new(1)) };
    for (to, own) in [
        (format!("iceberg+{url}"), "table=a.b"),
        (format!("opensearch+{url}"), "index=a"),
        (format!("redshift://{}/a", closed.local_addr().unwrap()), "table=b user=c staging.url=s3://lake"),
    ] {
        let text = format!("topic=t to={to} error.output=s3://lake error.retry.time=0s {own}");
        let pairs = text.split(' ').filter_map(|it| it.split_once('='));
        let settings = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let mut destination =
            delivery::destinations::open(&Definition::parse("d", &settings).unwrap(), &context).unwrap();
        let rejections = destination.write(&batch_of(0, 0, &[r#"{"a":1}"#; 2])).await.unwrap();
        assert_eq!(indexes(&rejections), [0, 1], "{to}");
        assert!(rejections[0].reason.contains("error.retry.time"), "{rejections:?}");
    }
}
