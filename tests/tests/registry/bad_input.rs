//! Bad schemas, requests and stored records get an error quickly, and the registry continues.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests::process::rss_kib;

use crate::registry::records::{self, SCHEMAS, schema_key, schema_value, write_entry};
use crate::registry::support::{self, Api, Reply, avro, avro_record};

/// Generous, because other tests run beside this one. Unbounded work takes hours.
const QUICKLY: Duration = Duration::from_secs(20);

fn post(api: &Api, schema_type: &str, schema: &str) -> Reply {
    let (body, begun) = (json!({"schemaType": schema_type, "schema": schema}), Instant::now());
    let reply = api.post(&format!("/subjects/{schema_type}/versions"), &body);
    assert!(begun.elapsed() < QUICKLY, "{:?} for {reply}", begun.elapsed());
    reply
}

fn nested(open: &str, inner: &str, close: &str) -> String {
    format!("{}{inner}{}", open.repeat(1_000), close.repeat(1_000))
}

#[test]
fn invalid_deep_and_large_schemas_are_refused() {
    let (node, api) = support::start(&[]);
    let large = "x".repeat(10_000_000);
    let before_kib = rss_kib(node.pid());
    for (schema_type, schema) in [
        ("AVRO", String::new()),
        ("AVRO", "{".to_owned()),
        ("AVRO", r#""Unknown""#.to_owned()),
        ("AVRO", avro_record("not-a-name", "")),
        ("AVRO", avro_record("R", r#"{"name":"a","type":"int","default":"text"}"#)),
        ("AVRO", nested(r#"{"type":"array","items":"#, r#""int""#, "}")),
        ("JSON", r#"{"type":"nothing"}"#.to_owned()),
        ("JSON", r##"{"$ref":"#/definitions/missing"}"##.to_owned()),
        ("JSON", nested(r#"{"items":"#, "{}", "}")),
        ("PROTOBUF", "message {".to_owned()),
        ("PROTOBUF", "syntax = \"proto3\"; message M { Unknown a = 1; }".to_owned()),
        // A descriptor whose first field claims 4 GiB.
        ("PROTOBUF", "Cv////8P".to_owned()),
        ("PROTOBUF", nested("message M {", "", "}")),
        ("XML", "<schema/>".to_owned()),
    ] {
        assert!(post(&api, schema_type, &schema).error(42201).len() < 10_000);
    }
    for (schema_type, schema) in [
        ("AVRO", format!(r#"{{"type":"string","doc":"{large}"}}"#)),
        ("JSON", format!(r#"{{"title":"{large}"}}"#)),
        ("PROTOBUF", format!("message M {{}} // {large}")),
    ] {
        assert!(post(&api, schema_type, &schema).error(42209).len() < 10_000);
    }
    assert!(rss_kib(node.pid()) < before_kib + 200_000);
    assert_eq!(api.get("/subjects").ok(), json!([]));
}

#[test]
fn malformed_requests_get_error_objects() {
    let (_node, api) = support::start(&[]);
    api.register("s", "AVRO", r#""int""#);
    let is_refused = |reply: Reply| {
        let code = reply.json()["error_code"].as_u64().unwrap_or_default();
        assert!((400..500).contains(&reply.status) && reply.error(code as u32).len() < 10_000, "{reply}");
    };
    let deep = format!(r#"{{"metadata":{{"properties":{{"a":{}}}}}}}"#, nested("[", "", "]"));
    let bodies =
        ["", "{", "[]", "null", "{}", r#"{"schema":1}"#, r#"{"schema":"\"int\"","references":[1]}"#, &deep];
    for body in bodies.map(str::as_bytes).into_iter().chain([&b"\xff\xfe"[..]]) {
        is_refused(api.send("POST", "/subjects/s/versions", body));
    }
    for path in
        ["/schemas/ids/2147483648", "/schemas/ids/x", "/schemas/guids/x", "/subjects/s/versions/2147483648"]
    {
        is_refused(api.get(path));
    }
    is_refused(api.send("PATCH", "/subjects/s", b""));
    is_refused(api.post(&format!("/subjects/{}/versions", "s".repeat(20_000)), &avro(r#""int""#)));
    api.post("/subjects/a%00b/versions", &avro(r#""int""#)).error(42208);
    let claimed = api.with_header("Content-Length", "1000000000000");
    claimed.send("POST", "/subjects/s/versions", b"").error(42209);
    assert_eq!(api.get("/subjects?offset=2147483647&limit=2147483647").ok(), json!([]));
    assert_eq!(api.get("/subjects").ok(), json!(["s"]));
}

#[test]
fn recursive_schemas_and_backtracking_patterns_finish() {
    let (_node, api) = support::start(&[]);
    let list = |more: &str| avro_record("L", &format!(r#"{{"name":"next","type":["null","L"]}}{more}"#));
    post(&api, "AVRO", &list("")).id();
    post(&api, "AVRO", &list(r#",{"name":"n","type":"int","default":0}"#)).id();
    post(&api, "AVRO", &list(r#",{"name":"m","type":"int"}"#)).error(409);
    let object = |properties: Value| json!({"type": "object", "patternProperties": {"^(a+)+$": {}}, "properties": properties, "additionalProperties": false});
    post(&api, "JSON", &object(json!({"self": {"$ref": "#"}})).to_string()).id();
    let name = format!("{}!", "a".repeat(200));
    post(&api, "JSON", &object(json!({"self": {"$ref": "#"}, name: {"type": "null"}})).to_string()).id();
    assert!(post(&api, "JSON", r##"{"$ref":"#"}"##).status < 500);
}

#[test]
fn a_ref_opens_no_url_or_file() {
    let (node, api) = support::start(&[]);
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    let file = node.dir.path().join("valid.json");
    std::fs::write(&file, r#"{"type":"string"}"#).unwrap();
    let url = format!("http://{}/valid.json", server.local_addr().unwrap());
    for target in [url, format!("file://{}", file.display()), file.display().to_string()] {
        post(&api, "JSON", &json!({"$ref": target}).to_string()).error(42201);
    }
    assert_eq!(server.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn unreadable_records_and_circular_references_do_not_stop_the_registry() {
    let (node, api) = support::start(&[]);
    let here = node.bootstrap();
    records::create_schemas_topic(&here);
    let referring = |name: &str| json!([{"name": name, "subject": name, "version": 1}]);
    for (subject, other, id) in [("A", "B", 1), ("B", "A", 2)] {
        let schema = avro_record(subject, &format!(r#"{{"name":"other","type":["null","{other}"]}}"#));
        let mut value = schema_value(subject, 1, id, &schema);
        value["references"] = referring(other);
        write_entry(&here, &schema_key(subject, 1), &value);
    }
    let (key, deep) = (schema_key("bad", 1), nested("[", "", "]"));
    let entries: [(&[u8], &[u8]); 7] = [
        (b"\xff", b"{}"),
        (b"[]", b"{}"),
        (deep.as_bytes(), b"{}"),
        (br#"{"keytype":"FUTURE","magic":0}"#, b"{}"),
        (key.as_bytes(), b"{"),
        (key.as_bytes(), deep.as_bytes()),
        (br#"{"keytype":"CONFIG","subject":null,"magic":0}"#, br#"{"compatibilityLevel":7}"#),
    ];
    entries.iter().for_each(|(key, value)| records::write(&here, SCHEMAS, key, Some(value), None));
    write_entry(&here, &schema_key("bad", 2), &schema_value("bad", 2, 1 << 31, r#""int""#));
    write_entry(&here, &schema_key("bad", 1 << 31), &schema_value("bad", 1 << 31, 3, r#""int""#));
    write_entry(&here, &schema_key("text", 1), &schema_value("text", 1, 4, "no schema"));
    let last = i64::from(i32::MAX);
    write_entry(&here, &schema_key("last", last), &schema_value("last", last, 5, r#""int""#));

    assert_eq!(api.get("/schemas/ids/5").ok()["schema"], r#""int""#);
    assert_eq!(api.get("/subjects").ok(), json!(["A", "B", "last", "text"]));
    assert_eq!(api.get("/schemas/ids/4").ok()["schema"], "no schema");
    assert_eq!(api.get("/schemas/ids/1").ok()["references"], referring("B"));
    let outer = avro_record("C", r#"{"name":"a","type":"A"}"#);
    assert!(
        api.post("/subjects/C/versions", &json!({"schema": outer, "references": referring("A")})).status
            < 500
    );
    api.post("/subjects/D/versions", &json!({"schema": r#""int""#, "references": referring("D")}))
        .error(42201);
    assert!((400..500).contains(&api.post("/subjects/last/versions", &avro(r#""long""#)).status));
    assert!(api.register("new", "AVRO", r#""bytes""#) > 5);
}
