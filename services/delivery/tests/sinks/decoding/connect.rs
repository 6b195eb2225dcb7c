//! The JSON of Kafka Connect, with and without its schema.

use delivery::batch::{Decoder, Record};
use delivery::decoding::RecordDecoder;
use serde_json::json;

use super::{decoding, shown, text, value};

fn order() -> Record {
    let schema = json!({ "type": "struct", "fields": [
        { "field": "price", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": { "scale": "2" } },
        { "field": "took", "type": "int64", "name": "io.debezium.time.MicroDuration" },
        { "field": "n", "type": "int32" },
    ]});
    text(&format!(r#"{{"schema":{schema},"payload":{{"price":"BNI=","took":0,"n":null}}}}"#))
}

const ORDER: &str = r#"{"price":12.34,"took":"P0DT0H0M0S","n":null} price:decimal(38, 2) took:string n:int"#;

#[tokio::test]
async fn an_expression_sees_the_typed_payload_or_the_envelope_that_it_names() {
    assert_eq!(shown(&[], &order()).await, ORDER);
    for jq in [
        "select(.price < 13)",
        ".payload",
        "select(.payload.price < 13)",
        "select(.schema.type) | .payload",
        "del(.payload)",
    ] {
        assert_eq!(shown(&[("jq", jq)], &order()).await, ORDER, "{jq}");
    }
    assert_eq!(shown(&[("jq", "del(.payload.price, .payload.took)")], &order()).await, r#"{"n":null} n:int"#);
    let outbox = text(r#"{"payload": {"payload": {"a": 1}}, "schema": {"type": "struct"}}"#);
    assert_eq!(shown(&[("jq", ".payload")], &outbox).await, r#"{"a":1}"#);
}

#[tokio::test]
async fn a_stored_delivery_keeps_its_columns() {
    let old = ("defaults", "0.2");
    assert!(shown(&[old], &order()).await.starts_with(r#"{"schema":"#));
    assert_eq!(shown(&[old, ("jq", ".payload")], &order()).await, r#"{"price":"BNI=","took":0,"n":null}"#);
    assert_eq!(shown(&[old, ("mode", "upsert")], &order()).await, r#"{"price":12.34,"took":0,"n":null}"#);
    assert_eq!(shown(&[old, ("connect.types", "all")], &order()).await, ORDER);
    assert!(shown(&[("connect.types", "kafka")], &order()).await.ends_with("decimal(38, 2) took:long n:int"));
}

#[tokio::test]
async fn other_json_is_not_taken_for_an_envelope() {
    for plain in [
        r#"{"schema":"v1","payload":{"a":1}}"#,
        r#"{"schema":{"version":1},"payload":{"a":1}}"#,
        r#"{"schema":{"type":"struct"},"payload":{"a":1},"id":1}"#,
    ] {
        assert_eq!(shown(&[], &text(plain)).await, plain);
        assert!(!RecordDecoder::json().has_schema(&text(plain)));
    }
    assert!(RecordDecoder::json().has_schema(&order()));
    assert!(shown(&[], &text(r#"{"schema":{"type":"bytes"},"payload":"?"}"#)).await.contains("does not fit"));
}

#[test]
fn a_batch_with_too_many_schemas_still_converts_its_values() {
    let decoder = RecordDecoder::json();
    for number in 0..1010 {
        let record = text(&format!(r#"{{"schema":{{"type":"double","version":{number}}},"payload":1}}"#));
        assert_eq!(value(&decoder, &record), (r#"{"value":1.0}"#.to_owned(), (number < 1000).then_some(1)));
    }
}

#[tokio::test]
async fn a_field_has_its_sql_type_unless_the_settings_change_it() {
    for (setting, expected) in [
        (("jq", "{took}"), Some("interval")),
        (("jq", ".took |= length"), None),
        (("column.types", "took:string"), None),
        (("defaults", "0.2"), None),
    ] {
        assert_eq!(decoding(&[setting]).decoder(&[]).await.unwrap().sql_type(&order(), "took"), expected);
    }
}

#[tokio::test]
async fn declared_types_decode_events_without_a_schema() {
    let types = ("column.types", "price:decimal(10,2), day:date(days), at:timestamp(us), tree:json");
    let mode = ("mode", "debezium");
    assert_eq!(
        shown(&[mode, types], &text(r#"{"after":{"price":"BNI=","day":1,"at":0,"tree":"[1]"}}"#)).await,
        r#"{"after":{"price":12.34,"day":"1970-01-02","at":"1970-01-01T00:00:00","tree":[1]}} after:struct"#
    );
    let ambiguous = text(r#"{"after":{"price":"1234"}}"#);
    assert!(shown(&[mode, types], &ambiguous).await.contains("decimal.format"));
    assert!(shown(&[mode, types, ("decimal.format", "text")], &ambiguous).await.contains(":1234.00"));
    assert!(shown(&[mode, types, ("decimal.format", "base64")], &ambiguous).await.contains(":-26588.24"));
}
