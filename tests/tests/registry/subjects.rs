//! Subjects, ids, references, deletion, modes and contexts behave as in Confluent's registry.

use serde_json::{Value, json};
use tests::command::weir;
use tests::wait::WAIT;

use crate::registry::records::{self, SCHEMAS};
use crate::registry::support::{self, Api, avro, avro_record};

const STRING_GUID: &str = "095d71cf-1255-6b9d-5e33-0ad575b3df5d";

/// Records that differ only in their `doc`, so each can follow any other.
fn documented(doc: impl std::fmt::Display) -> String {
    format!(r#"{{"type":"record","name":"R","doc":"{doc}","fields":[]}}"#)
}

fn register(api: &Api, subject: &str, doc: &str) -> i32 {
    api.register(subject, "AVRO", &documented(doc))
}

#[test]
fn equal_schemas_share_their_id_and_guid() {
    let (node, api) = support::start(&[]);
    assert_eq!(api.get("/subjects").ok(), json!([]));
    assert!(
        !weir(&node.bootstrap(), "topic list --internal").out().contains(SCHEMAS),
        "a read creates no topic"
    );
    let registered = api.post("/subjects/a/versions?normalize=False", &avro(r#"{"type": "string"}"#));
    assert_eq!((registered.id(), &registered.ok()["guid"]), (1, &json!(STRING_GUID)));
    for path in ["/schemas/ids/1", &format!("/schemas/guids/{STRING_GUID}"), "/subjects/a/versions/-1"] {
        assert_eq!(api.get(path).ok()["schema"], r#""string""#, "{path}");
    }
    assert_eq!(api.get("/subjects/a/versions/latest/schema").text, r#""string""#);
    assert_eq!(api.get("/schemas/ids/1/schema").text, r#""string""#);
    assert_eq!([api.register("a", "AVRO", r#""string""#), api.register("b", "AVRO", r#""string""#)], [1, 1]);
    assert_eq!(api.get("/subjects/a/versions").ok(), json!([1]));
    assert_eq!(api.get("/schemas/ids/1/subjects").ok(), json!(["a", "b"]));
    let versions = json!([{"subject": "a", "version": 1}, {"subject": "b", "version": 1}]);
    assert_eq!(api.get("/schemas/ids/1/versions").ok(), versions);
    assert_eq!(
        api.get(&format!("/schemas/guids/{STRING_GUID}/ids")).ok(),
        json!([{"context": ".", "id": 1}])
    );
    assert_eq!([register(&api, "c", "one"), register(&api, "c", "two")], [2, 3]);
    let found = api.post("/subjects/c", &avro(&documented("one").replace(',', " , "))).ok();
    assert_eq!([&found["subject"], &found["version"], &found["id"]], [&json!("c"), &json!(1), &json!(2)]);
    api.post("/subjects/c", &avro(&documented("three"))).error(40403);
    api.post("/subjects/none", &avro(&documented("one"))).error(40401);
}

#[test]
fn a_normalized_proto_is_found_by_its_descriptor() {
    let (_node, api) = support::start(&[]);
    let text = r#"syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
        // A comment
        message Order { optional string note = 2; map<string, int32> counts = 1; google.protobuf.Timestamp at = 3; }"#;
    // From protoc --descriptor_set_out.
    let descriptor = "CgtvcmRlci5wcm90bxIEc2hvcBofZ29vZ2xlL3Byb3RvYnVmL3RpbWVzdGFtcC5wcm90byLBAQoFT3JkZXISFwoEbm90ZRgCIAEo\
        CUgAUgRub3RliAEBEi8KBmNvdW50cxgBIAMoCzIXLnNob3AuT3JkZXIuQ291bnRzRW50cnlSBmNvdW50cxIqCgJhdBgDIAEoCzIa\
        Lmdvb2dsZS5wcm90b2J1Zi5UaW1lc3RhbXBSAmF0GjkKC0NvdW50c0VudHJ5EhAKA2tleRgBIAEoCVIDa2V5EhQKBXZhbHVlGAIg\
        ASgFUgV2YWx1ZToCOAFCBwoFX25vdGViBnByb3RvMw==";
    let body = |schema: &str| json!({"schemaType": "PROTOBUF", "schema": schema});
    let id = api.post("/subjects/p/versions?normalize=true", &body(text)).id();
    assert_eq!(api.post("/subjects/p?normalize=true", &body(descriptor)).id(), id);
    assert_eq!(api.post("/subjects/p/versions?normalize=true", &body(descriptor)).id(), id);
    let stored = api.get(&format!("/schemas/ids/{id}")).ok();
    assert_eq!(stored["schemaType"], "PROTOBUF");
    let stored = stored["schema"].as_str().unwrap();
    assert!(stored.contains("  optional string note = 2;\n") && !stored.contains("comment"), "{stored}");
    for path in [format!("/schemas/ids/{id}"), "/subjects/p/versions/1".to_owned()] {
        let serialized = api.get(&format!("{path}?format=serialized")).ok();
        let serialized = serialized["schema"].as_str().unwrap();
        assert!(!serialized.contains(' '), "{serialized}");
        assert_eq!(api.post("/subjects/p?normalize=true", &body(serialized)).id(), id);
    }
}

#[test]
fn nested_references_resolve_and_protect_their_versions() {
    let (_node, api) = support::start(&[]);
    let file = |import: &str, message: &str| {
        let schema = format!("syntax = \"proto3\"; import \"{import}\"; {message}");
        let references = json!([{"name": import, "subject": import, "version": 1}]);
        json!({"schemaType": "PROTOBUF", "schema": schema, "references": references})
    };
    let (middle, outer) =
        (file("a/b.proto", "message C { B b = 1; }"), file("a/c.proto", "message D { C c = 1; }"));
    api.post("/subjects/a%2Fc.proto/versions", &middle).error(42201);
    api.register("a%2Fb.proto", "PROTOBUF", "syntax = \"proto3\"; message B { int32 n = 1; }");
    let middle_id = api.post("/subjects/a%2Fc.proto/versions", &middle).id();
    let outer_id = api.post("/subjects/d-value/versions", &outer).id();
    assert_eq!(api.get("/subjects").ok(), json!(["a/b.proto", "a/c.proto", "d-value"]));
    assert_eq!(api.get(&format!("/schemas/ids/{outer_id}")).ok()["references"], outer["references"]);
    assert_eq!(api.get("/subjects/a%2Fb.proto/versions/1/referencedby").ok(), json!([middle_id]));
    api.delete("/subjects/a%2Fb.proto/versions/1").error(42206);
    api.delete("/subjects/a%2Fc.proto").error(42206);
    for subject in ["d-value", "a%2Fc.proto", "a%2Fb.proto"] {
        assert_eq!(api.delete(&format!("/subjects/{subject}")).ok(), json!([1]));
    }
}

#[test]
fn a_soft_deleted_schema_keeps_its_id() {
    let (_node, api) = support::start(&[]);
    let (first, _) = (register(&api, "s", "one"), register(&api, "s", "two"));
    api.delete("/subjects/s?permanent=true").error(40405);
    api.delete("/subjects/s/versions/1?permanent=true").error(40407);
    assert_eq!(api.delete("/subjects/s/versions/1").ok(), 1);
    api.delete("/subjects/s/versions/1").error(40406);
    api.get("/subjects/s/versions/1").error(40402);
    assert_eq!(api.get("/subjects/s/versions/1?deleted=true").id(), first);
    assert_eq!(api.get("/subjects/s/versions?deleted=true").ok(), json!([1, 2]));
    assert_eq!(api.get("/subjects/s/versions?deletedOnly=true").ok(), json!([1]));
    assert_eq!(api.delete("/subjects/s").ok(), json!([2]));
    api.delete("/subjects/s").error(40404);
    api.get("/subjects/s/versions").error(40401);
    assert_eq!(
        [api.get("/subjects").ok(), api.get("/subjects?deleted=true").ok()],
        [json!([]), json!(["s"])]
    );
    assert_eq!(api.get(&format!("/schemas/ids/{first}")).ok()["schema"], documented("one"));
    assert_eq!(register(&api, "s", "one"), first);
    assert_eq!(api.get("/subjects/s/versions").ok(), json!([3]));
}

#[test]
fn a_hard_deletion_survives_compaction_and_its_id_is_not_reused() {
    let (mut node, api) = support::start(&["log.cleaner.backoff.ms=50"]);
    let here = node.bootstrap();
    let (kept, gone) = (register(&api, "kept", "kept"), register(&api, "gone", "gone"));
    api.delete("/subjects/gone").ok();
    assert_eq!(api.delete("/subjects/gone?permanent=true").ok(), json!([1]));
    let eager = "segment.ms=1 min.cleanable.dirty.ratio=0 delete.retention.ms=0";
    weir(&here, &format!("config set topic {SCHEMAS} {eager}")).out();
    let mut levels = ["FULL", "NONE"].into_iter().cycle();
    WAIT.until("compaction has removed the schema and its tombstone", || {
        api.put("/config/kept", &json!({"compatibility": levels.next()})).ok();
        let mut keys = records::read(&here, SCHEMAS).into_iter().filter_map(|record| record.key);
        !keys.any(|key| key == records::schema_key("gone", 1))
    });
    node.kill();
    node.launch();
    api.wait_until_ready();
    assert_eq!(api.get("/subjects?deleted=true").ok(), json!(["kept"]));
    api.get(&format!("/schemas/ids/{gone}")).error(40403);
    assert_eq!(api.get("/subjects/kept/versions/1").id(), kept);
    assert!(register(&api, "new", "new") > gone);
    register(&api, "gone", "again");
    assert_eq!(api.get("/subjects/gone/versions").ok(), json!([1]));
}

#[test]
fn an_import_keeps_ids_and_versions() {
    let (_node, api) = support::start(&[]);
    let import = |subject: &str, id: i32, version: i32, schema: &str| {
        api.post(
            &format!("/subjects/{subject}/versions"),
            &json!({"id": id, "version": version, "schema": schema}),
        )
    };
    let set_mode = |path: &str, mode: &str| api.put(path, &json!({"mode": mode}));
    assert_eq!(api.get("/mode").ok(), json!({"mode": "READWRITE"}));
    api.get("/mode/s").error(40409);
    set_mode("/mode", "SOMETIMES").error(42204);
    import("s", 100, 7, r#""int""#).error(42205);
    register(&api, "own", "own");
    set_mode("/mode", "IMPORT").error(42205);
    assert_eq!(set_mode("/mode?force=true", "IMPORT").ok(), json!({"mode": "IMPORT"}));
    assert_eq!(import("s", 100, 7, r#""int""#).id(), 100);
    assert_eq!(import("s", 50, 9, r#""string""#).id(), 50, "an import skips the compatibility check");
    import("t", 100, 1, r#""long""#).error(42205);
    api.post("/subjects/t/versions", &avro(r#""long""#)).error(42205);
    assert_eq!(api.get("/subjects/s/versions").ok(), json!([7, 9]));

    set_mode("/mode", "READONLY").ok();
    api.post("/subjects/t/versions", &avro(r#""long""#)).error(42205);
    api.delete("/subjects/s").error(42205);
    api.delete("/subjects/s/versions/7").error(42205);
    api.put("/config/s", &json!({"compatibility": "NONE"})).error(42205);
    assert_eq!(api.get("/mode/s?defaultToGlobal=true").ok(), json!({"mode": "READONLY"}));
    set_mode("/mode/s", "READWRITE").ok();
    assert!(api.register("s", "AVRO", r#""bytes""#) > 100);
    assert_eq!(api.get("/subjects/s/versions/latest").ok()["version"], 10);
}

#[test]
fn each_context_has_its_own_ids() {
    let (_node, api) = support::start(&[]);
    assert_eq!([register(&api, "s", "default"), register(&api, ":.a:s", "a")], [1, 1]);
    assert_eq!(api.post("/contexts/.b/subjects/s/versions", &avro(&documented("b"))).id(), 1);
    assert_eq!(api.get("/contexts").ok(), json!([".", ".a", ".b"]));
    for (path, doc) in [
        ("/schemas/ids/1", "default"),
        ("/schemas/ids/1?subject=:.a:s", "a"),
        ("/schemas/ids/1?subject=:.b:", "b"),
        ("/contexts/.b/schemas/ids/1", "b"),
        ("/subjects/:.b:s/versions/1", "b"),
        ("/subjects/:.:s/versions/1", "default"),
    ] {
        assert_eq!(api.get(path).ok()["schema"], documented(doc), "{path}");
    }
    assert_eq!(api.get("/subjects?subjectPrefix=:.a:").ok(), json!([":.a:s"]));
    api.put("/config/:.a:", &json!({"compatibility": "NONE"})).ok();
    let level = |subject: &str| api.get(&format!("/config/{subject}?defaultToGlobal=true")).ok();
    assert_eq!(level(":.a:s")["compatibilityLevel"], "NONE");
    assert_eq!(level(":.b:s")["compatibilityLevel"], "BACKWARD");
}

#[test]
fn metadata_and_rules_return_unchanged_and_are_inherited() {
    let (mut node, api) = support::start(&[]);
    let metadata =
        json!({"tags": {"R.card": ["PII"]}, "properties": {"owner": "billing"}, "sensitive": ["owner"]});
    let rules = json!({"domainRules": [{"name": "positive", "kind": "CONDITION", "mode": "WRITE", "type": "CEL",
        "tags": ["PII"], "params": {"a": "b"}, "expr": "message.n > 0", "onFailure": "ERROR", "disabled": false}]});
    let plain = register(&api, "plain", "one");
    let body = json!({"schema": documented("one"), "metadata": metadata, "ruleSet": rules});
    let id = api.post("/subjects/s/versions", &body).id();
    assert_ne!(id, plain);
    assert_eq!(api.post("/subjects/s/versions", &body).id(), id);
    register(&api, "s", "two");
    node.kill();
    node.launch();
    api.wait_until_ready();
    for path in [&format!("/schemas/ids/{id}"), "/subjects/s/versions/1", "/subjects/s/versions/2"] {
        let found = api.get(path).ok();
        assert_eq!(found["ruleSet"], rules, "{path}");
        assert_eq!(
            [&found["metadata"]["tags"], &found["metadata"]["sensitive"]],
            [&metadata["tags"], &metadata["sensitive"]]
        );
        assert_eq!(found["metadata"]["properties"]["owner"], "billing");
    }
    assert_eq!(api.get("/subjects/s/versions/1").ok()["metadata"], metadata);
    assert_eq!(api.get("/subjects/s/metadata?key=owner&value=billing").ok()["version"], 2);
    api.get("/subjects/s/metadata?key=owner&value=sales").error(40403);
}

#[test]
fn errors_are_objects_with_confluents_codes() {
    let (_node, api) = support::start(&[]);
    register(&api, "s", "one");
    for (path, code) in [
        ("/nothing", 404),
        ("/subjects/s/versions/1/nothing", 404),
        ("/subjects/none/versions", 40401),
        ("/subjects/none/versions/latest", 40401),
        ("/subjects/s/versions/2", 40402),
        ("/subjects/s/versions/0", 42202),
        ("/subjects/s/versions/first", 42202),
        ("/schemas/ids/2", 40403),
        ("/schemas/guids/00000000-0000-0000-0000-000000000000", 40403),
        ("/config/s", 40408),
    ] {
        api.get(path).error(code);
    }
    api.put("/config", &json!({"compatibility": "SOMETIMES"})).error(42203);
    assert_eq!(api.get("/").ok(), json!({}));
    assert_eq!(api.get("/associations/resources/-/orders?resourceType=topic").ok(), json!([]));
    let mut types: Vec<String> = serde_json::from_value(api.get("/schemas/types").ok()).unwrap();
    types.sort();
    assert_eq!(types, ["AVRO", "JSON", "PROTOBUF"]);
    for name in
        ["vnd.schemaregistry.v1+json", "vnd.schemaregistry+json", "json; charset=utf-8", "octet-stream"]
    {
        let api = api.with_header("Content-Type", &format!("application/{name}"));
        let reply = api.post("/subjects/s", &json!({"schema": documented("one"), "unknown": [1]}));
        assert!(reply.id() == 1 && reply.header("content-type").unwrap().contains("json"), "{reply:?}");
    }
}

#[test]
fn paging_lists_each_entry_once() {
    let (_node, api) = support::start(&[]);
    for number in 0..7 {
        register(&api, "many", &number.to_string());
        api.register(&format!("s{number}"), "AVRO", &avro_record("Shared", ""));
    }
    for (path, count) in [
        ("/subjects?", 8),
        ("/subjects?subjectPrefix=s&", 7),
        ("/subjects/many/versions?", 7),
        ("/schemas?", 14),
        ("/schemas?latestOnly=true&", 8),
        ("/schemas/ids/2/subjects?", 7),
        ("/schemas/ids/2/versions?", 7),
    ] {
        let list = |query: &str| api.get(&format!("{path}{query}")).ok().as_array().unwrap().clone();
        let paged: Vec<Value> =
            (0..6).flat_map(|page| list(&format!("offset={}&limit=3", page * 3))).collect();
        assert_eq!((paged.len(), list("limit=3").len()), (count, 3), "{path}");
        assert_eq!(paged, list("limit=-1"), "{path}");
    }
}

#[test]
fn aliases_a_null_mode_quoted_booleans_and_the_version_are_served() {
    let (_node, api) = support::start(&[]);
    assert_eq!(api.get("/v1/metadata/version").ok()["version"], env!("CARGO_PKG_VERSION"));
    let config = api.put("/config/new", &json!({"normalize": "true", "compatibilityGroup": "true"})).ok();
    assert_eq!(config, json!({"normalize": true, "compatibilityGroup": "true"}));
    api.put("/config/new", &json!({"normalize": "yes"})).error(400);
    assert_eq!(api.put("/config/new", &json!({"validateFields": "true"})).ok()["validateFields"], true);

    api.put("/mode/new", &json!({"mode": "READONLY"})).ok();
    api.put("/mode/new", &json!({})).error(42204);
    for _ in 0..2 {
        assert_eq!(api.put("/mode/new", &json!({"mode": null})).ok(), json!({"mode": null}));
        api.get("/mode/new").error(40409);
    }

    api.register("new", "AVRO", &documented(1));
    api.register("other", "AVRO", &documented(2));
    for alias in ["old", "older", ":.c:old"] {
        api.put(&format!("/config/{alias}"), &json!({"alias": ":.:new"})).ok();
    }
    let listed = |query: &str| -> Value {
        let schemas = api.get(&format!("/schemas?{query}")).ok();
        schemas.as_array().unwrap().iter().map(|it| json!([it["subject"], it["aliases"]])).collect()
    };
    assert_eq!(listed(""), json!([["new", null], ["other", null]]));
    assert_eq!(listed("aliases=true"), json!([["new", ["old", "older"]], ["other", null]]));
    assert_eq!(listed("aliases=true&subjectPrefix=olde"), json!([["new", ["older"]]]));
    assert_eq!(listed("aliases=true&subjectPrefix=:.c:"), json!([["new", [":.c:old"]]]));
}
