//! Keys, tombstones and Debezium's events.

use bytes::Bytes;
use futures_util::FutureExt;

use super::*;
use crate::batch::{Batch, Plan};
use crate::decoding::RecordDecoder;

/// The change as text, or the reason of its rejection.
fn change(settings: &[(&str, &str)], key: Option<&'static str>, value: Option<&'static str>) -> String {
    let changes = Changes::new(&mut Options::new(settings.iter().copied())).unwrap();
    let (key, value) = (key.map(Bytes::from), value.map(Bytes::from));
    let record = Record { key, value, ..Record::default() };
    let (decoder, json) = (RecordDecoder::json(), |row| Value::Struct(row).to_json());
    match changes.change(&decoder, &record) {
        Ok(Change::Append { row, .. }) => format!("append {}", json(row)),
        Ok(Change::Upsert { row, unchanged, .. }) => format!("upsert {} {}", json(row), unchanged.join(",")),
        Ok(Change::Delete { key }) => format!("delete {}", json(key)),
        Ok(Change::Skip) => "skip".to_owned(),
        Err(RowError(reason)) => reason,
    }
}

#[test]
fn a_tombstone_does_what_the_settings_say() {
    let key = Some(r#"{"b":2,"a":1}"#);
    assert_eq!(change(&[], key, None), "skip");
    assert_eq!(change(&[("mode", "upsert")], key, None), r#"delete {"a":1,"b":2}"#);
    assert_eq!(change(&[("mode", "upsert"), ("key.fields", "id")], Some("x"), None), r#"delete {"id":"x"}"#);
    assert_eq!(change(&[("mode", "debezium"), ("key.fields", "id")], key, None), "skip");
    assert_eq!(change(&[("mode", "debezium")], None, None), "skip");
    assert!(change(&[("mode", "debezium")], Some("\0\0\0\0\x01"), None).contains("cannot use schema 1"));
    assert!(change(&[("tombstones", "reject")], key, None).contains("is a tombstone"));
    assert!(Changes::new(&mut Options::new([("tombstones", "delete")])).is_err());
}

#[test]
fn a_row_contains_its_key() {
    let (upsert, key) = ([("mode", "upsert")], Some(r#"{"id":1}"#));
    assert_eq!(change(&upsert, key, Some(r#"{"a":2}"#)), r#"upsert {"id":1,"a":2} "#);
    assert!(change(&upsert, key, Some(r#"{"id":2}"#)).contains("differs"));
    assert!(change(&upsert, None, Some(r#"{"id":2}"#)).contains("needs a key"));
    assert!(change(&upsert, Some(r#"{"id":[1]}"#), Some("{}")).contains("nested"));
}

#[test]
fn upserts_read_the_json_of_kafka_connect() {
    let (upsert, key) = ([("mode", "upsert")], Some(r#"{"schema":{"type":"struct"},"payload":{"id":1}}"#));
    assert_eq!(change(&upsert, key, Some(r#"{"schema":{},"payload":{"a":2}}"#)), r#"upsert {"id":1,"a":2} "#);
    for tombstone in [None, Some(r#"{"schema":null,"payload":null}"#)] {
        assert_eq!(change(&upsert, key, tombstone), r#"delete {"id":1}"#);
    }
}

#[test]
fn every_form_of_the_placeholder_is_an_unchanged_field() {
    let event = r#"{"op":"u","after":{"id":1,"a":"__debezium_unavailable_value","b":["__debezium_unavailable_value"],
        "c":"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==","d":["b68a35a7-17ad-35b3-af2a-ae46edb4545a"],"e":["x"]}}"#;
    let debezium = [("mode", "debezium"), ("key.fields", "id")];
    assert_eq!(change(&debezium, None, Some(event)), r#"upsert {"id":1,"e":["x"]} a,b,c,d"#);
    assert_eq!(change(&debezium, None, Some(r#"{"op":"d","before":{"id":3,"a":1}}"#)), r#"delete {"id":3}"#);
    assert!(change(&debezium, None, Some(r#"{"op":"t"}"#)).contains("truncated"));
    assert!(change(&debezium, None, Some(r#"{"id":1}"#)).contains("not a Debezium event"));
}

#[test]
fn an_update_must_not_change_the_key_fields() {
    let update = Some(r#"{"op":"u","before":{"id":1,"mail":"a"},"after":{"id":1,"mail":"b"}}"#);
    let with_key = |name| change(&[("mode", "debezium"), ("key.fields", name)], None, update);
    assert_eq!(with_key("id"), r#"upsert {"id":1,"mail":"b"} "#);
    assert!(with_key("mail").contains("changes the key field"));
}

#[tokio::test]
async fn reducing_a_large_batch_lets_other_tasks_run() {
    let changes = Changes::new(&mut Options::new([("mode", "upsert")])).unwrap();
    let (key, value) = (Some(Bytes::from("k")), Some(Bytes::from(r#"{"a":1}"#)));
    let record = Record { key, value, ..Record::default() };
    let (id, topic, offsets) = (protocol::Uuid(1), "t".to_owned(), [(0, 0..1000)].into());
    let plan = Plan { delivery_id: id, topic, topic_id: id, task: 0, number: 0, offsets, time_ms: 0 };
    let batch = Batch { plan, records: vec![record; 1000], decoder: Box::new(RecordDecoder::json()) };
    let mut reducing = Box::pin(changes.latest(&batch, 0..1000, |_, _, _| Ok(())));
    assert!((&mut reducing).now_or_never().is_none());
    assert_eq!(reducing.await.0.len(), 1);
}
