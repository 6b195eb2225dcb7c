//! Keys, tombstones and Debezium's events.

use bytes::Bytes;
use serde_json::json;

use super::*;
use crate::decoding::{self, Decoding, RecordDecoder};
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
    shown_with(changes, &RecordDecoder::json(), record)
}

/// The decoder gets the settings too.
async fn decoded(settings: &[(&str, &str)], record: &Record) -> String {
    let mut options = Options::new(settings.iter().copied());
    let mut decoding = Decoding::new("t", decoding::Settings::new(&mut options).unwrap(), None);
    shown_with(&changes(settings), &decoding.decoder(std::slice::from_ref(record)).await.unwrap(), record)
}

fn shown_with(changes: &Changes, decoder: &RecordDecoder, record: &Record) -> String {
    let json = |row| Value::Struct(row).to_json();
    match changes.change(decoder, record) {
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
    let at = Position::new;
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

#[test]
fn an_array_of_times_can_be_a_placeholder() {
    let upsert = changes(&[NEW, ("mode", "upsert")]);
    for name in [
        "Date",
        "Time",
        "MicroTime",
        "NanoTime",
        "Timestamp",
        "MicroTimestamp",
        "NanoTimestamp",
        "MicroDuration",
    ] {
        let field =
            json!({"field": "a", "type": "array", "items": {"name": format!("io.debezium.time.{name}")}});
        for (bytes, is_kept) in
            [(b"__debezium_unavailable_value", true), (b"__debezium_unavailable_valuf", false)]
        {
            let value = json!({"schema": {"fields": [field]}, "payload": {"a": bytes}});
            let record = Record { value: Some(value.to_string().into()), ..record(Some("k"), None) };
            assert_eq!(shown(&upsert, &record) == r#"upsert {"key":"k"} a"#, is_kept, "{name}");
        }
    }
}

#[tokio::test]
async fn a_plain_key_gets_the_declared_type_of_its_field() {
    for (kind, key, value, stored) in [
        ("id:timestamptz(ms)", "1000", r#"{"id":1000}"#, r#"{"id":"1970-01-01T00:00:01Z"}"#),
        ("id:long", r#""007""#, r#"{"id":"007"}"#, r#"{"id":7}"#),
        ("id:decimal(4,2)", "1.5", r#"{"id":1.5}"#, r#"{"id":1.50}"#),
    ] {
        let settings = [NEW, ("mode", "upsert"), ("key.fields", "id"), ("column.types", kind)];
        assert_eq!(decoded(&settings, &record(Some(key), Some(value))).await, format!("upsert {stored} "));
        assert_eq!(decoded(&settings, &record(Some(key), None)).await, format!("delete {stored}"));
    }
}

#[tokio::test]
async fn a_row_moves_despite_an_expression_and_goes_if_its_insert_is_dropped() {
    let keys = [r#"{"id":1}"#, r#"{"id":2}"#];
    let event = |own: usize, header: &str, value| Record {
        headers: vec![(header.to_owned(), Some(keys[1 - own].into()))],
        ..record(Some(keys[own]), Some(value))
    };
    let delete = event(0, NEW_KEY, r#"{"op":"d","before":{"id":1}}"#);
    let insert = event(1, OLD_KEY, r#"{"op":"c","after":{"id":2}}"#);
    let moved = r#"move {"id":1} {"id":2}"#;
    let stored = r#"upsert {"id":2} "#;
    let deleted = r#"delete {"id":1}"#;
    for (jq, more, expected) in [
        ("del(.source)", &[][..], [moved, stored]),
        ("select(.after)", &[], [moved, stored]),
        (".after | values", &[("mode", "upsert")], [moved, stored]),
        ("select(.before)", &[], [moved, r#"delete {"id":2}"#]),
        ("select(.after)", &[("tombstones", "skip")], ["skip", stored]),
        ("select(.before)", &[("table", "!{field:t}")], [deleted, "skip"]),
        ("select(.before)", &[("key.fields", "id"), ("key.check", "false")], [deleted, "skip"]),
        ("empty", &[("mode", "append")], ["skip", "skip"]),
    ] {
        let settings = [&[NEW, ("mode", "debezium"), ("jq", jq)], more].concat();
        assert_eq!(
            [decoded(&settings, &delete).await, decoded(&settings, &insert).await],
            expected,
            "{settings:?}"
        );
    }
}

#[test]
fn the_logs_of_other_databases_give_an_order_unless_a_failover_could_lower_it() {
    let order = |operation: &str, source: &serde_json::Value| {
        let event = json!({"op": operation, "after": {}, "source": source});
        let record = Record { value: Some(event.to_string().into()), ..record(Some("k"), None) };
        changes(&[NEW, ("mode", "debezium")]).ordered(&RecordDecoder::json(), &record).unwrap().1.order
    };
    let mysql = |file: &str, pos: u32| json!({"connector": "mysql", "file": file, "pos": pos, "gtid": null});
    let sql_server = |lsn: &str| json!({"connector": "sqlserver", "change_lsn": lsn});
    for rising in [
        [mysql("a.b.999999", 4), mysql("a.b.999999", u32::MAX), mysql("a.b.1000000", 4)],
        ["00000027:00000758:000a", "00000027:000fffff:0001", "0000002a:00000010:0001"].map(sql_server),
    ] {
        assert!(rising.iter().map(|it| order("u", it).unwrap()).is_sorted_by(|a, b| a + 1 < *b));
        assert_eq!(order("r", &rising[0]), None);
    }
    let with_gtid = json!({"connector": "mysql", "file": "a.1", "pos": 4, "gtid": "x:1"});
    for unusable in [with_gtid, mysql("a", 4), sql_server("ffffffff:0:0"), sql_server("1:2")] {
        assert_eq!(order("u", &unusable), None, "{unusable}");
    }
}

#[tokio::test]
async fn an_expression_cannot_turn_a_placeholder_into_a_value() {
    let update = record(Some(r#"{"id":1}"#), Some(r#"{"id":1,"v":["__debezium_unavailable_value"]}"#));
    let with = async |setting| decoded(&[NEW, ("mode", "upsert"), setting], &update).await;
    let kept = r#"upsert {"id":1} v"#;
    assert_eq!(with(("column.types", "v:string")).await, kept);
    for jq in [
        "{v: .v[0:20]}",
        "{v: .v[5:]}",
        ".v |= ascii_upcase",
        r#"{v: (.v + "!")}"#,
        r#"{v: "<\(.v)>"}"#,
        "{v: (.v | fromjson | .a // 0)}",
        "{v: [.v[] | length]}",
        ". as $all | {v: ($all.v | length)}",
        "select(.v != null) | del(.[] | nulls)",
        r#"walk(if type == "string" then .[:3] end)"#,
    ] {
        assert_eq!(with(("jq", jq)).await, kept, "{jq}");
    }
    for jq in
        ["select(.v | length > 5)", "{n: ((.v | length) + .id)?}", "{s: {v}}", "{s: tojson}", ".v | fromjson"]
    {
        assert!(with(("jq", jq)).await.contains("REPLICA IDENTITY FULL"), "{jq}");
    }
    assert_eq!(with(("jq", "del(.v)")).await, r#"upsert {"id":1} "#);
    for jq in [".v = .id", r#".v |= if . == ["__debezium_unavailable_value"] then 1 end"#] {
        assert_eq!(with(("jq", jq)).await, r#"upsert {"id":1,"v":1} "#);
    }
}

#[tokio::test]
async fn a_flattened_delete_outlasts_an_expression_that_does_not_read_its_field() {
    let delete = record(Some(r#"{"id":1}"#), Some(r#"{"id":1,"__deleted":"true"}"#));
    for (jq, expected) in
        [("{id}", "delete"), ("del(.__deleted)", "delete"), ("{gone: .__deleted}", "upsert")]
    {
        assert!(decoded(&[NEW, ("mode", "upsert"), ("jq", jq)], &delete).await.starts_with(expected), "{jq}");
    }
}

#[tokio::test]
async fn an_array_that_debezium_can_erase_needs_a_decision() {
    let result = async |setting, op, kind, array: serde_json::Value| {
        let fields = json!([{ "field": "a", "type": "array", "optional": true, "items": { "type": kind } }]);
        let schema =
            json!({ "type": "struct", "fields": [{ "field": "after", "type": "struct", "fields": fields }] });
        let payload = json!({ "op": op, "after": { "a": array }, "source": { "connector": "postgresql" } });
        let value = Some(json!({ "schema": schema, "payload": payload }).to_string().into());
        let record = Record { value, ..record(Some("k"), None) };
        decoded(&[NEW, ("mode", "debezium"), setting], &record).await
    };
    for kind in ["double", "int16"] {
        assert!(result(NEW, "c", kind, json!(vec![1; 500])).await.contains("null.arrays=keep"));
        assert!(result(NEW, "c", kind, json!(vec![1; 50])).await.starts_with("upsert"));
        assert!(result(("null.arrays", "store"), "c", kind, json!(vec![1; 500])).await.starts_with("upsert"));
    }
    assert!(result(NEW, "c", "int32", json!(vec![1; 500])).await.starts_with("upsert"));
    for jq in [".after |= {b: .a}", ".after |= del(.b)", "{op, after}"] {
        assert!(
            result(("jq", jq), "c", "double", json!(vec![1; 500])).await.contains("null.arrays=keep"),
            "{jq}"
        );
    }
    let keep = ("null.arrays", "keep");
    assert_eq!(result(keep, "u", "double", json!(null)).await, r#"upsert {"key":"k"} a"#);
    for (setting, op, kind) in [(keep, "c", "double"), (keep, "u", "int32"), (NEW, "u", "double")] {
        assert_eq!(result(setting, op, kind, json!(null)).await, r#"upsert {"key":"k","a":null} "#);
    }
}
