//! The fields and the forms of schemas that each client gets.

use serde_json::json;

use crate::registry::support::{self, Api, avro, avro_record};

#[test]
fn old_java_clients_get_only_the_fields_that_they_know() {
    let (_node, api) = support::start(&[]);
    let fields = |api: &Api| {
        let schema = avro(r#""int""#);
        let replies = [
            api.post("/subjects/s/versions", &schema),
            api.get("/schemas/ids/1?subject=s"),
            api.post("/subjects/s", &schema),
        ];
        assert_eq!(api.get("/subjects/s/versions/latest").ok(), replies[2].ok());
        assert_eq!(api.get("/schemas").ok()[0], replies[2].ok());
        replies.map(|reply| Vec::from_iter(reply.ok().as_object().unwrap().keys().cloned()).join(" "))
    };
    let old = api.with_header("User-Agent", "shop/1.0 Java/1.8.0_292");
    assert_eq!(fields(&old), ["id", "schema schemaType", "id schema schemaType subject version"]);
    assert_eq!(
        fields(&api),
        [
            "guid id schema schemaType version",
            "guid schema schemaType subject version",
            "guid id schema schemaType subject version"
        ]
    );
    let new = old.with_header("Confluent-Accept-Unknown-Properties", "true");
    assert_eq!(fields(&new)[1], "deleted guid schema schemaType subject ts version");

    let metadata = json!({"properties": {"a": "b"}});
    api.put("/config/t", &json!({"defaultMetadata": metadata})).ok();
    let level = json!({"compatibility": "FULL"});
    assert_eq!(old.put("/config/t", &level).ok(), level);
    assert_eq!(old.post("/subjects/t/versions", &avro(r#""int""#)).ok()["metadata"], metadata);
}

#[test]
fn parameters_select_the_form_of_a_schema_and_the_context() {
    let (_node, api) = support::start(&[]);
    let address = avro_record("Address", "");
    let user = |home: &str| avro_record("User", &format!(r#"{{"name":"home","type":{home}}}"#));
    api.register(":.c:address", "AVRO", &address);
    let references = json!([{"name": "Address", "subject": "address", "version": 1}]);
    api.post(
        "/subjects/:.c:user/versions",
        &json!({"schema": user(r#""Address""#), "references": references}),
    )
    .id();
    let found = api.get("/subjects/:.c:user/versions/1?format=resolved&referenceFormat=qualified").ok();
    assert_eq!(found["schema"], user(&address));
    assert_eq!(found["references"][0]["subject"], ":.c:address");
    let refusal = api.post("/subjects/:.c:address/versions", &avro(r#""int""#)).error(409);
    assert!(refusal.contains(&format!("{{oldSchema: '{address}'}}")), "{refusal}");

    api.register("p", "PROTOBUF", "message M { optional int32 a = 1 [(rule) = 1]; extensions 5 to 9; }");
    let plain = api.get("/schemas/ids/1/schema?format=ignore_extensions").text;
    assert_eq!(plain.trim(), "message M {\n  optional int32 a = 1;\n}");
    assert_eq!(api.get("/contexts/:.:/subjects").ok(), json!(["p"]));
}
