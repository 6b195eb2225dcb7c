//! The JSON of release 0.2.0. Commands and brokers of different releases exchange it, so these texts never change.

use admin::configurations::RevisionId;
use admin::service::*;
use admin::{Call, ErrorKind};
use protocol::messages::DescribeClusterResponse;

use super::*;

fn response(reply: &str) -> DescribeClusterResponse {
    DescribeClusterResponse { service_reply: reply.to_owned().into(), ..Default::default() }
}

fn pin(call: impl Call<Refusal = Refusal>, json: &str, result: &str) {
    assert_eq!(request(&call).service_call, json);
    assert!(serde_json::from_str::<Received>(json).is_ok(), "{json}");
    assert_eq!(reply(&call, reply_in(&call, &response(result)).unwrap()), result);
}

#[test]
fn calls_about_keys_keep_their_json() {
    pin(ListKeys, r#""ListKeys""#, r#"{"Ok":[{"created_ms":1,"id":"K","user":"u"}]}"#);
    pin(
        CreateKey { user: "u".into(), given: Some(("K".into(), "s".into())) },
        r#"{"CreateKey":{"user":"u","given":["K","s"]}}"#,
        r#"{"Ok":["K","s"]}"#,
    );
    pin(DeleteKey { id: "K".into() }, r#"{"DeleteKey":{"id":"K"}}"#, r#"{"Ok":null}"#);
}

#[test]
fn calls_about_configurations_keep_their_json() {
    let id = RevisionId { name: "c".into(), number: 2 };
    let catalog = concat!(
        r#"{"Ok":{"history":[{"after":{"name":"c","number":2},"before":null,"changes":[],"time_ms":3,"user":"u"}],"#,
        r#""revisions":[{"created_ms":1,"description":"d","id":{"name":"c","number":2},"user":"u"}]}}"#
    );
    pin(ListConfigurations, r#""ListConfigurations""#, catalog);
    pin(ReadRevision(id.clone()), r#"{"ReadRevision":{"name":"c","number":2}}"#, r#"{"Ok":[97]}"#);
    pin(
        StoreRevision { name: "c".into(), description: "d".into(), file: vec![97] },
        r#"{"StoreRevision":{"name":"c","description":"d","file":[97]}}"#,
        r#"{"Ok":[2,["n"]]}"#,
    );
    pin(
        DeleteConfiguration { name: "c".into() },
        r#"{"DeleteConfiguration":{"name":"c"}}"#,
        r#"{"Ok":null}"#,
    );
    let plan = concat!(
        r#"{"Ok":{"changes":[{"after":"1","before":null,"name":"a"}],"notes":["n"],"token":"x","#,
        r#""topic_count":1,"topics":{"t":{"a":"1"}}}}"#
    );
    pin(
        ApplyRevision { revision: Some(id), token: None },
        r#"{"ApplyRevision":{"revision":{"name":"c","number":2},"token":null}}"#,
        plan,
    );
}

#[test]
fn calls_about_shards_restores_and_reboots_keep_their_json() {
    pin(
        Shards { topic: "t".into(), known_version: 1 },
        r#"{"Shards":{"topic":"t","known_version":1}}"#,
        r#"{"Ok":{"fields":{"a":"1"},"partitions":3,"version":2}}"#,
    );
    for (kind, name) in [
        (DocumentKind::AccessKey, "AccessKey"),
        (DocumentKind::Stream, "Stream"),
        (DocumentKind::Other, "Other"),
    ] {
        pin(
            Restore { kind, name: "n".into(), fields: [("a".into(), "1".into())].into() },
            &r#"{"Restore":{"kind":"KIND","name":"n","fields":{"a":"1"}}}"#.replace("KIND", name),
            r#"{"Ok":true}"#,
        );
    }
    pin(
        RestoreDefault { name: "a".into(), value: "1".into() },
        r#"{"RestoreDefault":{"name":"a","value":"1"}}"#,
        r#"{"Ok":null}"#,
    );
    pin(Reboot, r#""Reboot""#, r#"{"Ok":null}"#);
}

#[test]
fn claims_keep_their_json() {
    let acl = r#"{"Acl":{"host":"*","kind":2,"name":"t","operation":3,"pattern":3,"permission":3,"principal":"User:u"}}"#;
    let quota = r#"{"Quota":{"entity":{"client-id":null,"user":"u"},"name":"n"}}"#;
    let named = ["Topic", "Group", "User", "Schema", "Delivery"].map(|kind| format!(r#"{{"{kind}":"n"}}"#));
    for object in named.iter().map(String::as_str).chain([acl, quota]) {
        let claim = r#"{"file":"f","is_owned":true,"section":"users"}"#;
        pin(
            ReadClaims,
            r#""ReadClaims""#,
            &format!(r#"{{"Ok":{{"all":[[{object},{claim}]],"principal":"User:u"}}}}"#),
        );
    }
}

#[test]
fn refusals_keep_their_json() {
    for (sent, json, received) in [
        (Kind::Unavailable, r#"{"Err":{"Unavailable":"why"}}"#, ErrorKind::Unavailable),
        (Kind::Denied, r#"{"Err":{"Forbidden":"why"}}"#, ErrorKind::Forbidden),
        (Kind::NotFound, r#"{"Err":{"NotFound":"why"}}"#, ErrorKind::NotFound),
        (Kind::Invalid, r#"{"Err":{"Invalid":"why"}}"#, ErrorKind::Invalid),
    ] {
        assert_eq!(Refusal::from(sent.error("why")).encode(), json);
        let error = reply_in(&Reboot, &response(json)).unwrap_err();
        assert_eq!((error.kind(), error.to_string().as_str()), (received, "why"));
    }
}
