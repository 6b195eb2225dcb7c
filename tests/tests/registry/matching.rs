//! Which version a registration or a look-up finds, and which config applies to it.

use serde_json::{Value, json};

use crate::registry::records::{self, SCHEMAS};
use crate::registry::support::{self, avro, avro_record};

fn protobuf(text: &str) -> Value {
    json!({"schemaType": "PROTOBUF", "schema": text})
}

#[test]
fn a_match_never_changes_which_message_an_index_selects() {
    let (_node, api) = support::start(&[]);
    let file = |map: &str| {
        format!("syntax = \"proto3\"; message Order {{ {map} message Created {{}} message Paid {{}} }}")
    };
    let written = protobuf(&file("map<string, string> labels = 1;"));
    let compiled = file(
        "repeated LabelsEntry labels = 1;
         message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }",
    );
    api.register("compiled", "PROTOBUF", &compiled);
    let descriptor = protobuf(&api.get("/subjects/compiled/versions/1/schema?format=serialized").text);
    api.post("/subjects/written/versions", &written).id();
    for (subject, query, body) in [("written", "", &descriptor), ("compiled", "?normalize=true", &written)] {
        api.post(&format!("/subjects/{subject}{query}"), body).error(40403);
        for _ in 0..2 {
            assert_eq!(api.post(&format!("/subjects/{subject}/versions{query}"), body).ok()["version"], 2);
        }
    }

    api.register("flat", "PROTOBUF", "syntax = \"proto3\"; message M { string a = 1 [(rule) = 1]; }");
    let descriptor = protobuf(&api.get("/subjects/flat/versions/1/schema?format=serialized").text);
    assert_eq!(api.post("/subjects/flat", &descriptor).ok()["version"], 1);
    assert_eq!(api.post("/subjects/flat/versions", &descriptor).ok()["version"], 2);
}

#[test]
fn avro_ignores_the_order_of_properties_and_aliases_but_not_their_values() {
    let (_node, api) = support::start(&[]);
    let with = |more: &str| avro(&avro_record("R", &format!(r#"{{"name":"f","type":"double",{more}}}"#)));
    let original = r#""aliases":["x","y"],"a":{"k":1,"l":2},"b":3,"default":4"#;
    let id = api.post("/subjects/s/versions", &with(original)).id();
    let reordered = with(r#""default":4,"b":3,"a":{"l":2,"k":1},"aliases":["y","x"]"#);
    assert_eq!(["/subjects/s", "/subjects/s/versions"].map(|path| api.post(path, &reordered).id()), [id; 2]);
    for (old, new) in [("x", "z"), ("2", "5"), ("4", "4.0"), ("3", r#"3,"doc":"d""#)] {
        api.post("/subjects/s", &with(&original.replace(old, new))).error(40403);
    }
    api.post("/subjects/s/versions", &json!({"schema": reordered["schema"], "version": 1})).error(42201);

    api.put("/config/s", &json!({"overrideMetadata": {"properties": {"owner": "shop"}}})).ok();
    for _ in 0..2 {
        assert_eq!(api.post("/subjects/s/versions", &with(original)).ok()["version"], 2);
    }
}

#[test]
fn a_subject_with_a_config_inherits_at_most_the_level_from_its_context() {
    let (node, api) = support::start(&["weir.registry.compatibility.level=full_transitive"]);
    let applied = |scope: &str| api.get(&format!("/config/{scope}?defaultToGlobal=true")).ok();
    assert_eq!(applied("s"), json!({"compatibilityLevel": "FULL_TRANSITIVE"}));
    api.register("s", "AVRO", r#""int""#);
    api.post("/subjects/s/versions", &avro(r#""long""#)).error(409);
    for (scope, config) in [
        (
            "",
            json!({"compatibility": "NONE", "normalize": true, "defaultMetadata": {"properties": {"a": "b"}}}),
        ),
        (":.__GLOBAL:", json!({"compatibility": "FORWARD", "validateRules": true})),
        (":.c:", json!({"compatibility": "NONE", "compatibilityGroup": "major"})),
        (":.c:own", json!({"compatibility": "FULL"})),
        ("own", json!({"normalize": false})),
    ] {
        api.put(&format!("/config/{scope}"), &config).ok();
    }
    assert_eq!(applied(":.c:own"), json!({"compatibilityLevel": "FULL", "normalize": true}));
    assert_eq!(applied(":.c:s"), json!({"compatibilityLevel": "NONE", "compatibilityGroup": "major"}));
    assert_eq!(applied(":.d:s"), json!({"compatibilityLevel": "FORWARD", "validateRules": true}));
    assert_eq!(applied("own"), json!({"compatibilityLevel": "NONE", "normalize": false}));

    let key = br#"{"keytype":"CONFIG","subject":"moved","magic":0}"#;
    records::write(&node.bootstrap(), SCHEMAS, key, Some(br#"{"normalize":false}"#), None);
    assert_eq!(applied("moved"), json!({"compatibilityLevel": "FULL_TRANSITIVE", "normalize": false}));
}

#[test]
fn reserved_fields_are_refused_unless_the_registration_is_forced() {
    let (_node, api) = support::start(&[]);
    api.put("/config", &json!({"validateFields": true})).ok();
    for (format, text) in [
        ("AVRO", avro_record("R", r#"{"name":"a","type":"int"}"#).as_str()),
        ("PROTOBUF", "message M { optional int32 a = 1; }"),
        ("JSON", r#"{"properties":{"a":{}}}"#),
    ] {
        let register = |query: &str, names: &str| {
            let metadata = json!({"properties": {"confluent:reserved": names}});
            let body = json!({"schemaType": format, "schema": text, "metadata": metadata});
            api.post(&format!("/subjects/{format}/versions{query}"), &body)
        };
        assert!(register("", "b, a").error(409).contains("lists the field a"));
        register("", "b").id();
        assert!(register("", "c").error(409).contains("no longer lists b"));
        register("?force=true", "c").id();
    }
}
