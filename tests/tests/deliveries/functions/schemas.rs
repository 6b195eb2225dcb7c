//! Functions that decode and filter with the schema registry.

use tests::process::free_port;

use super::Rig;
use super::mappings::{LOOPBACK, serve};

const FILTER: &str = r#"{"value":{"n":[48]}}"#;

#[test]
fn the_filter_and_the_handler_get_decoded_records_and_failures_keep_their_bytes() {
    let registry = format!("weir.registry.address=127.0.0.1:{}", free_port());
    let Some(rig) = Rig::start(&[LOOPBACK, &registry]) else { return };
    let schema = rig.state.path().join("r.avsc");
    std::fs::write(&schema, r#"{"type":"record","name":"r","fields":[{"name":"n","type":"int"}]}"#).unwrap();
    rig.cli.run(&format!("schema register t-value {}", schema.display())).out();
    // In Avro, the letter b is 49 and the backtick is 48.
    let unreadable = ["plain", "\0\0\0\0\x07b", "\0\0\0\0\x01"];
    rig.produce(0, &unreadable);
    rig.produce(0, &["\0\0\0\0\x01`", "\0\0\0\0\x01b"]);
    let as_json = [r#"JSON b'{"n":48}'"#];

    let function =
        rig.run_with(&format!("--decode value --filter {FILTER} --output-topic out"), "python decoded");
    rig.await_offsets("f", [5, 0]);
    assert_eq!(function.await_seen(1), as_json);
    assert_eq!(rig.await_values("out", 1), [r#"{"n":48}"#]);
    assert_eq!(rig.await_values("f.dead-letters", 3), unreadable);

    let source = format!("--group source --decode all --decode-format source --filter {FILTER}");
    assert_eq!(rig.run_with(&source, "python decoded").await_seen(1), ["AVRO b'`'"]);
    rig.run_with(&format!("--group raw --filter {FILTER}"), "go empty").await_lines("use --decode value", 1);

    let (server, url) = serve(&rig, "decoded", "function");
    let create = format!("delivery create d --topic t --from earliest --to {url} --set filter={FILTER}");
    rig.await_text(&format!("{create} --dry-run"), "decode=value");
    rig.await_text(
        &format!("{create} --set decode=value --dry-run"),
        "cannot decode the value: it has no schema id",
    );
    rig.cli.run(&format!("{create} --set decode=value")).out();
    rig.await_offsets("weir.delivery.d", [5, 0]);
    assert_eq!(server.await_seen(1), as_json);
}

#[test]
fn protobuf_and_json_schema_are_decoded_and_filtered() {
    let registry = format!("weir.registry.address=127.0.0.1:{}", free_port());
    let Some(rig) = Rig::start(&[LOOPBACK, &registry]) else { return };
    for (format, text) in
        [("protobuf", r#"syntax = "proto3"; message M { int32 n = 1; }"#), ("json", r#"{"type":"object"}"#)]
    {
        let schema = rig.state.path().join(format);
        std::fs::write(&schema, text).unwrap();
        rig.cli.run(&format!("schema register {format} {} --format {format}", schema.display())).out();
    }
    rig.produce(0, &["\0\0\0\0\x01\0\x08\x31", "\0\0\0\0\x01\0\x08\x30"]);
    rig.produce(0, &["\0\0\0\0\x02{\"n\":49}", "\0\0\0\0\x02{\"n\":48}"]);
    let function = rig.run_with(&format!("--decode value --filter {FILTER}"), "python decoded");
    assert_eq!(function.await_seen(2), [r#"JSON b'{"n":48}'"#; 2]);
}
