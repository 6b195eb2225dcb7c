//! The registry has the users and the ACLs of Kafka.

use std::process::Command;

use serde_json::{Value, json};
use tests::process::runtimes;
use tests::secured::Secured;
use tests::wait::WAIT;

use crate::registry::support::{self, Api, avro};

const PASSWORD: &str = "a long enough password";

fn as_user(api: &Api, user: &str, password: &str) -> Api {
    let credentials = protocol::value::base64(format!("{user}:{password}").as_bytes());
    api.with_header("Authorization", &format!("Basic {credentials}"))
}

fn allow(cluster: &Secured, user: &str, what: &str) {
    let line = format!("acl add --allow-principal User:{user} {what}");
    cluster.administer(&line.split(' ').collect::<Vec<_>>(), "");
}

#[test]
fn subjects_follow_the_acls_of_their_topics() {
    let api = Api::on_free_port();
    let cluster = Secured::start(1, &[&api.setting()]);
    let [writer, reader, stranger, operator] = ["writer", "reader", "stranger", "operator"].map(|user| {
        cluster.set_user(user, PASSWORD);
        as_user(&api, user, PASSWORD)
    });
    allow(&cluster, "writer", "--operation write --operation read --topic orders");
    allow(&cluster, "reader", "--operation read --topic orders");
    allow(&cluster, "operator", "--operation all --topic *");
    allow(&cluster, "operator", "--operation all --cluster");
    let (schema, mode) = (avro(r#""string""#), json!({"mode": "READWRITE"}));
    WAIT.until("the last ACL applies", || operator.put("/mode", &mode).status == 200);

    for wrong in [&api, &as_user(&api, "writer", "wrong"), &api.with_header("Authorization", "Bearer wrong")]
    {
        let refused = wrong.get("/subjects");
        assert!(refused.status == 401 && refused.header("www-authenticate").is_some(), "{refused:?}");
        assert_eq!(wrong.post("/subjects/orders-value/versions", &schema).status, 401);
    }
    let id = writer.post("/subjects/orders-value/versions", &schema).id();
    writer.post("/subjects/orders-key/versions", &schema).id();
    let secret = operator.register("salaries-value", "AVRO", r#""long""#);
    for denied in [
        writer.post("/subjects/salaries-value/versions", &schema),
        writer.post("/subjects/shop.Order/versions", &schema),
        writer.put("/mode", &mode),
        writer.put("/config", &json!({"compatibility": "NONE"})),
        reader.post("/subjects/orders-value/versions", &avro(r#""bytes""#)),
        reader.put("/config/orders-value", &json!({"compatibility": "NONE"})),
        reader.delete("/subjects/orders-value"),
        stranger.get("/subjects/orders-value/versions/1"),
    ] {
        assert!(denied.status == 403 && denied.json()["message"].is_string(), "{denied}");
    }
    assert_eq!(reader.get(&format!("/schemas/ids/{id}")).ok()["schema"], r#""string""#);
    assert_eq!(reader.get("/subjects").ok(), json!(["orders-key", "orders-value"]));
    assert_eq!(reader.get("/schemas").ok().as_array().unwrap().len(), 2);
    assert_eq!(stranger.get("/subjects").ok(), json!([]));
    let guid = operator.get(&format!("/schemas/ids/{secret}")).ok()["guid"].as_str().unwrap().to_owned();
    let references = json!([{"name": "n", "subject": "salaries-value", "version": 1}]);
    for hidden in [
        reader.get(&format!("/schemas/ids/{secret}")),
        reader.get(&format!("/schemas/ids/{secret}/schema")),
        reader.get(&format!("/schemas/ids/{secret}/subjects")),
        reader.get(&format!("/schemas/guids/{guid}")),
        reader.post("/compatibility/subjects/salaries-value/versions?verbose=true", &schema),
        writer.post(
            "/subjects/orders-value/versions",
            &json!({"schema": r#""bytes""#, "references": references}),
        ),
    ] {
        assert!((400..500).contains(&hidden.status) && !hidden.text.contains("long"), "{hidden}");
    }
    operator.put("/config/salaries-old", &json!({"alias": "orders-value"})).ok();
    operator.put("/config/:.c:orders-key", &json!({"alias": ":.:salaries-value"})).ok();
    let listed = reader.get("/schemas?aliases=true&subjectPrefix=:*:");
    assert!(listed.text.contains("orders-value") && !listed.text.contains("salaries"), "{listed}");
    assert_eq!(stranger.get("/associations/resources/-/orders").ok(), json!([]));
}

#[test]
fn only_the_versions_that_a_readable_schema_references_are_readable_too() {
    let api = Api::on_free_port();
    let cluster = Secured::start(1, &[&api.setting()]);
    let [user, operator] = ["user", "operator"].map(|name| {
        cluster.set_user(name, PASSWORD);
        as_user(&api, name, PASSWORD)
    });
    allow(&cluster, "user", "--operation write --topic orders");
    allow(&cluster, "operator", "--operation all --topic *");
    let titled = |title: &str| json!({"schemaType": "JSON", "schema": json!({"title": title}).to_string()});
    let using = |subject: &str, version: i32| {
        let references = json!([{"name": subject, "subject": subject, "version": version}]);
        json!({"schemaType": "JSON", "schema": json!({"$ref": subject}).to_string(), "references": references})
    };
    WAIT.until("the last ACL applies", || {
        operator.post("/subjects/money/versions", &titled("shared")).status == 200
    });
    operator.post("/subjects/money/versions", &titled("secret")).id();
    operator.post("/subjects/:.c:money/versions", &titled("secret")).id();
    operator.post("/subjects/price/versions", &using("money", 1)).id();
    user.get("/subjects/money/versions/1").error(40301);
    operator.post("/subjects/orders-value/versions", &using("price", 1)).id();

    for path in ["/subjects/price/versions/latest", "/subjects/money/versions/1", "/schemas/ids/1"] {
        user.get(path).ok();
    }
    assert_eq!(user.post("/subjects/price", &using("money", 1)).id(), 3);
    user.post("/subjects/orders-value/versions", &using("money", 1)).id();
    user.post("/subjects/money", &titled("secret")).error(40403);
    operator.put("/config/orders-key", &json!({"alias": ":.c:orders-key"})).ok();
    for denied in [
        user.get("/subjects/money/versions/2"),
        user.get("/subjects/money/versions/3"),
        user.get("/subjects/money/versions/latest"),
        user.get("/subjects/:.c:money/versions/1"),
        user.get("/schemas/ids/2"),
        user.post("/subjects/absent", &titled("shared")),
        user.post("/subjects/money/versions", &titled("new")),
        user.post("/subjects/orders-value/versions", &using("money", 2)),
        user.post("/subjects/orders-value/versions", &using("money", -1)),
        user.post("/subjects/orders-value/versions?force=true", &avro(r#""int""#)),
        user.post("/compatibility/subjects/orders-key/versions", &using("money", 1)),
    ] {
        denied.error(40301);
    }
    assert_eq!(user.get("/subjects").ok(), json!(["orders-value"]));
}

#[test]
fn security_init_serves_the_registry_with_https() {
    let api = Api::on_free_port();
    let cluster = Secured::start_with(1, &["--schema-registry"], &[&api.setting()]);
    cluster.set_user("alice", PASSWORD);
    let curl = |options: &[&str]| {
        let mut command = Command::new("curl");
        command.current_dir(&cluster.dir).args(["-sS", "--noproxy", "*", "--cacert", "authority.pem"]);
        command.args(options).arg(format!("https://127.0.0.1:{}/subjects", api.port));
        serde_json::from_str::<Value>(&runtimes::output(command, b"").out).ok()
    };
    let is_empty = |subjects: &Option<Value>| *subjects == Some(json!([]));
    WAIT.until_value("a password works", || curl(&["--user", &format!("alice:{PASSWORD}")]), is_empty);
    assert!(is_empty(&curl(&["--cert", "admin.pem"])));
    assert!(curl(&[]).unwrap()["error_code"].to_string().starts_with("401"));
    let settings = std::fs::read_to_string(cluster.dir.join("admin.properties")).unwrap();
    assert!(settings.contains("\nschema.registry.url=https://"), "{settings}");
}

#[test]
fn without_authentication_other_web_sites_cannot_use_the_registry() {
    let (_node, api) = support::start(&["weir.registry.hosts=schemas.example"]);
    let register = |name, value| api.with_header(name, value).post("/subjects/s/versions", &avro(r#""int""#));
    assert_eq!(
        [register("Host", "other.example").status, register("Origin", "https://other.example").status],
        [403; 2]
    );
    assert_eq!(api.get("/subjects").ok(), json!([]));
    assert_eq!([register("Host", "localhost:8081").id(), register("Host", "schemas.example").id()], [1, 1]);
}
