//! `weir produce --encode` and `weir consume --decode`.

use serde_json::{Value, json};
use tests::command::weir_with_input;
use tests::process::free_port;

use super::{ORDER, Registry, STATE, USER};

const ALL: &str = "--from earliest --exit-at-end";

fn records(weir: &Registry, arguments: &str) -> Vec<Value> {
    let out = weir.out(&format!("consume {arguments} {ALL} -o json"));
    out.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn all_formats_round_trip_with_the_id_in_front_and_the_guid_in_a_header() {
    let weir = Registry::start(&[]);
    weir.register("state", "protobuf", STATE);
    let order = r#"{"id":7,"state":"PAID"}"#;
    for (topic, format, schema, (of_schema, of_producer), value, indexes, body) in [
        ("a", "avro", USER, ("", ""), r#"{"name":"Ann"}"#, "", "\x06Ann"),
        ("j", "json", r#"{"type":"object"}"#, ("", ""), r#"{"n":1.10}"#, "", r#"{"n":1.10}"#),
        (
            "p",
            "protobuf",
            ORDER,
            ("--reference state.proto=state@1", "--value-message Order"),
            order,
            "\x02\x02",
            "\x08\x07\x10\x01",
        ),
    ] {
        let id = weir.register(&format!("{topic}-value {of_schema}"), format, schema)["id"].take();
        weir.run(&format!("produce {topic} --encode {of_producer}"), &format!("{value}\r\n\r\n")).out();
        weir.run(&format!("produce {topic} --encode {of_producer} --schema-header"), value).out();
        let byte = char::from(id.as_u64().unwrap() as u8);
        assert_eq!(
            weir.out(&format!("consume {topic} {ALL}")),
            format!("\0\0\0\0{byte}{indexes}{body}\n{body}\n")
        );
        assert_eq!(weir.out(&format!("consume {topic} {ALL} --decode")), format!("{value}\n{value}\n"));
        let decoded = records(&weir, &format!("{topic} --decode"));
        assert_eq!((&decoded[0]["value_schema_id"], &decoded[0]["headers"]), (&id, &json!([])));
        assert_eq!(decoded[1]["value_schema_id"], weir.json(&format!("schema show {topic}-value"))["guid"]);
        assert_eq!(decoded[1]["headers"][0][0], "__value_schema_id");
        let printed = weir.out(&format!("consume {topic} {ALL} --decode -o json"));
        weir.run(&format!("produce {topic}2 --input json"), &printed).out();
        let mut copies = records(&weir, &format!("{topic}2"));
        copies.iter_mut().for_each(|copy| copy["topic"] = topic.into());
        assert_eq!(copies, records(&weir, topic));
    }

    weir.register("day", "avro", r#"{"type":"int","logicalType":"date"}"#);
    weir.run("produce k -k | --key-schema day@1", "\"1970-01-03\"|text\n").out();
    let record = records(&weir, "k --decode-keys").remove(0);
    assert_eq!((&record["key"], &record["value"]), (&json!("1970-01-03"), &json!("text")));
    assert_eq!(records(&weir, "k --decode-keys --exact")[0]["key"], 2);
    weir.fails("consume k --decode-keys", "", "--output json");
    assert_eq!(weir.run("produce k --schema-header", "").code, 2);
}

#[test]
fn a_record_that_does_not_fit_stops_the_command_exactly_there() {
    let weir = Registry::start(&["share.coordinator.state.topic.num.partitions=1"]);
    weir.register("u-value", "avro", USER);
    let ann = "{\"name\":\"Ann\"}\n";
    weir.fails("produce u --encode", &format!("{ann}{{\"name\":5}}\n{ann}"), "value of line 2: field name");
    weir.run("produce u", "plain\n\0\0\0\0\x09unknown\n").out();
    weir.run("produce u --encode", ann).out();

    for membership in ["", "--group g", "--share s"] {
        let stopped =
            weir.fails(&format!("consume u {ALL} --decode {membership}"), "", "offset 1 of partition 0");
        assert_eq!(stopped.out, ann, "{membership}");
    }
    for membership in ["--group g", "--share s"] {
        let rest = weir.out(&format!("consume u {ALL} --decode --allow-undecodable {membership}"));
        assert_eq!(rest, format!("plain\n\0\0\0\0\x09unknown\n{ann}"), "{membership}");
    }
    weir.fails("consume u --from 2 --decode", "", "the registry has no schema 9");
    let unreachable = format!("--registry http://127.0.0.1:{}", free_port());
    weir.fails(&format!("consume u {ALL} --decode --allow-undecodable {unreachable}"), "", "cannot reach");
    assert_eq!(weir.out(&format!("consume u --from 1 --max 1 {unreachable}")), "plain\n");
}

#[test]
fn commands_use_the_registry_of_their_cluster() {
    let weir = Registry::start(&[]);
    weir.register("u-value", "avro", USER);
    weir.register("u-value", "avro", &super::user_with(super::AGE));
    let run = |line: &str, input: &str| weir_with_input(&weir.node.bootstrap(), line, input).out();
    run("produce u --value-schema u-value@1 -k | -Z", "a|{\"name\":\"Ann\"}\nb|\n");
    assert_eq!(
        run(&format!("consume u {ALL} --decode --format %k:%V:%v;"), ""),
        r#"a:14:{"name":"Ann"};b:-1:;"#
    );
    assert_eq!(run("schema describe u-value@1", ""), weir.out("schema show u-value --version 1"));
    run("schema delete u-value@2", "");
    assert_eq!(weir.json("schema describe u-value")["version"], 1);
}
