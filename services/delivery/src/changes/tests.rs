//! Keys, tombstones and Debezium's events.

use bytes::Bytes;

use super::*;
use crate::decoding::RecordDecoder;
use crate::options::Options;

const NEW: (&str, &str) = ("defaults", "0.3");

fn changes(settings: &[(&str, &str)]) -> Changes {
    Changes::new(&mut Options::new(settings.iter().copied())).unwrap()
}

fn record(key: Option<&'static str>, value: Option<&'static str>) -> Record {
    Record { key: key.map(Bytes::from), value: value.map(Bytes::from), ..Record::default() }
}

fn change(settings: &[(&str, &str)], key: Option<&'static str>, value: Option<&'static str>) -> String {
    shown(&changes(settings), &record(key, value))
}

/// The change as text, or the reason of its rejection.
fn shown(changes: &Changes, record: &Record) -> String {
    let decoder = RecordDecoder::json();
    let json = |row| Value::Struct(row).to_json();
    match changes.change(&decoder, record) {
        Ok(Change::Move { from, to }) => format!("move {} {}", json(from), json(to)),
        Ok(Change::Truncate) => "truncate".to_owned(),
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

#[test]
fn an_upsert_and_its_tombstone_have_the_same_key() {
    let by_id = [NEW, ("mode", "upsert"), ("key.fields", "id")];
    let value = Some(r#"{"id":"u1"}"#);
    for key in ["u1", r#""u1""#, r#"{"id":"u1"}"#, r#"{"schema":{"type":"string"},"payload":"u1"}"#] {
        assert_eq!(change(&by_id, Some(key), value), r#"upsert {"id":"u1"} "#);
        assert_eq!(change(&by_id, Some(key), None), r#"delete {"id":"u1"}"#);
    }
    for key in ["user:u1", r#"{"id":"u2"}"#, "\0\0\0\0\0\0\0\x07"] {
        assert!(change(&by_id, Some(key), value).contains("differs"), "{key}");
        for other in [("tombstones", "skip"), ("tombstones", "reject"), ("defaults", "0.2")] {
            assert!(change(&[&by_id[..], &[other]].concat(), Some(key), value).starts_with("upsert"));
        }
    }
    let unrelated = Some(r#"{"customer":"u1"}"#);
    assert!(change(&by_id, unrelated, value).starts_with("upsert"));
    assert!(change(&by_id, unrelated, None).contains("missing"));
}

#[test]
fn a_document_does_not_gain_its_key() {
    let documents = changes(&[("mode", "upsert")]).for_documents();
    for value in [r#"{"a":1}"#, r#"{"key":"own"}"#] {
        assert_eq!(shown(&documents, &record(Some("k"), Some(value))), format!("upsert {value} "));
    }
}

#[test]
fn flattened_events_have_placeholders_and_deletes() {
    let key = Some(r#"{"id":1}"#);
    let update = Some(r#"{"id":1,"a":"__debezium_unavailable_value","__deleted":"false"}"#);
    let delete = Some(r#"{"id":1,"__deleted":"true"}"#);
    for mode in ["upsert", "debezium"] {
        assert_eq!(change(&[NEW, ("mode", mode)], key, update), r#"upsert {"id":1} a"#);
        assert_eq!(change(&[NEW, ("mode", mode)], key, delete), r#"delete {"id":1}"#);
    }
    assert_eq!(change(&[("mode", "upsert")], key, update), r#"upsert {"id":1,"__deleted":"false"} a"#);
    assert!(change(&[NEW, ("mode", "upsert"), ("deleted.field", "none")], key, delete).starts_with("upsert"));
}

#[test]
fn a_truncate_does_what_the_settings_say() {
    let event = Some(r#"{"op":"t"}"#);
    assert_eq!(change(&[NEW, ("mode", "debezium")], None, event), "truncate");
    assert_eq!(change(&[NEW, ("mode", "debezium"), ("truncates", "skip")], None, event), "skip");
}

#[test]
fn a_changed_key_is_a_move_that_its_insert_replaces() {
    let debezium = changes(&[NEW, ("mode", "debezium")]);
    let key = r#"{"schema":{"type":"struct","fields":[{"field":"d","name":"io.debezium.time.Date"}]},"payload":{"d":0}}"#;
    let delete = |header: &'static str| Record {
        partition: 1,
        headers: vec![("__debezium.newkey".to_owned(), Some(header.into()))],
        ..record(Some(key), Some(r#"{"op":"d","source":{"lsn":50}}"#))
    };
    let moved = delete(r#"{"d":1}"#);
    assert_eq!(shown(&debezium, &moved), r#"move {"d":"1970-01-01"} {"d":"1970-01-02"}"#);
    for unusable in ["Struct{d=1}", r#"{"e":1}"#, r#"{"d":[]}"#, r#"{"d":0}"#] {
        assert!(shown(&debezium, &delete(unusable)).starts_with("delete"), "{unusable}");
    }
    let position = debezium.ordered(&RecordDecoder::json(), &moved).unwrap().1;
    for order in [Some(50), None] {
        assert!(Position { order, ..Position::default() }.replaces(&position));
    }
}

#[test]
fn between_partitions_the_order_decides_and_then_the_timestamp() {
    let at = |partition, order, timestamp_ms| Position { partition, order, timestamp_ms };
    assert!(at(0, Some(1), 1).replaces(&at(0, Some(2), 2)));
    for (newer, older) in [
        (at(0, Some(2), 1), at(1, Some(1), 2)),
        (at(0, Some(1), 2), at(1, Some(1), 1)),
        (at(0, None, 2), at(1, Some(1), 1)),
        (at(0, Some(1), 1), at(1, None, 1)),
        (at(1, None, 1), at(0, None, 1)),
    ] {
        assert!(newer.replaces(&older) && !older.replaces(&newer), "{newer:?}");
    }
    let by_field = changes(&[("mode", "upsert"), ("order.field", "v")]);
    let decoder = RecordDecoder::json();
    let order = |value| by_field.ordered(&decoder, &record(Some("k"), Some(value))).map(|it| it.1.order);
    assert_eq!(order(r#"{"v":7}"#), Ok(Some(7)));
    assert_eq!(order(r#"{"v":"1970-01-01T01:00:00.000002001+01:00"}"#), Ok(Some(2)));
    assert!(order(r#"{"w":7}"#).is_err());
}
