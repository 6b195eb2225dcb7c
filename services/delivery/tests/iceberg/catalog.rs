//! The REST client against a mock of a catalog, in the simulation.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use delivery::allowed::AllowedDestinations;
use delivery::destination::{Context, Destination, Failure};
use delivery::identity::GrantedIdentity;
use futures_util::future::join_all;
use iceberg::Metadata;
use serde_json::{Value, json};

use crate::iceberg::{LOCATION, deliver, simulate};
use crate::support::{batch, batch_of, record};

const TOKEN_MS: i64 = 10_000;
const ROW: &str = r#"{"id":1}"#;

#[derive(Default)]
struct Catalog {
    has_namespace: bool,
    table: Option<Metadata>,
    location: &'static str,
    prefix: &'static str,
    storage: Value,
    /// When each token was issued.
    tokens: Vec<i64>,
    expired_tokens_seen: usize,
    /// The statuses with which the next commits respond after they have taken effect.
    false_statuses: VecDeque<u16>,
    /// As in Glue, a new table needs a location if this is set.
    namespace_location: Option<&'static str>,
    has_view: bool,
    is_overloaded: bool,
    creation: Value,
}

impl Catalog {
    fn respond(&mut self, request: &str, token: &str, body: &str, now_ms: i64) -> (u16, Value) {
        if request == "POST /api/v1/oauth/tokens" {
            if !body.contains("client_id=weir&client_secret=right") {
                return (401, json!({"error": format!("invalid_client {body}")}));
            }
            self.tokens.push(now_ms);
            return (
                200,
                json!({"access_token": format!("token-{}", self.tokens.len() - 1), "expires_in": TOKEN_MS / 1000}),
            );
        }
        let issued_ms =
            token.strip_prefix("Bearer token-").and_then(|it| self.tokens.get(it.parse::<usize>().unwrap()));
        let is_signed = token.contains("Credential=role/") && token.contains("/eu-west-1/glue/");
        if !is_signed && issued_ms.is_none_or(|issued_ms| now_ms - issued_ms >= TOKEN_MS) {
            self.expired_tokens_seen += 1;
            return (401, Value::Null);
        }
        let body: Value = serde_json::from_str(body).unwrap_or_default();
        if request.ends_with("/tables") {
            self.creation = body.clone();
            if self.has_view {
                return (409, json!({"error": {"message": "a view has this name"}}));
            }
            if self.namespace_location.is_some() && body["location"].is_null() {
                return (400, Value::Null);
            }
        }
        match (request, &self.table) {
            _ if self.is_overloaded => (429, Value::Null),
            ("GET /api/v1/p/namespaces/a%1Fb", _) => {
                (200, json!({"properties": {"location": self.namespace_location}}))
            }
            ("GET /api/v1/config?warehouse=my%20lake", _) => {
                (200, json!({"overrides": {"prefix": self.prefix}}))
            }
            ("POST /api/v1/p/namespaces", _) => {
                self.has_namespace |= body["namespace"] == json!(["a", "b"]);
                (200, Value::Null)
            }
            ("POST /api/v1/p/namespaces/a%1Fb/tables", Some(_)) => (409, Value::Null),
            ("POST /api/v1/p/namespaces/a%1Fb/tables", None) if self.has_namespace => {
                self.table = Some(Metadata::create(&body, self.location, 7, now_ms).unwrap());
                (200, Value::Null)
            }
            ("GET /api/v1/p/namespaces/a%1Fb/tables/events", Some(table)) => (
                200,
                json!({"metadata": table, "storage-credentials": [{"prefix": &self.location[..9], "config": self.storage}]}),
            ),
            ("POST /api/v1/p/namespaces/a%1Fb/tables/events", Some(_)) => {
                (self.commit(&body, now_ms), Value::Null)
            }
            _ => (404, Value::Null),
        }
    }

    fn commit(&mut self, body: &Value, now_ms: i64) -> u16 {
        let current = json!(self.table);
        let holds = |it: &Value| match it["type"].as_str().unwrap() {
            "assert-table-uuid" => it["uuid"] == current["table-uuid"],
            "assert-ref-snapshot-id" => it["snapshot-id"] == current["current-snapshot-id"],
            "assert-current-schema-id" => it["current-schema-id"] == current["current-schema-id"],
            _ => it["last-assigned-field-id"] == current["last-column-id"],
        };
        if !body["requirements"].as_array().unwrap().iter().all(holds) {
            return 409;
        }
        self.table.as_mut().unwrap().apply(body["updates"].as_array().unwrap(), now_ms).unwrap();
        self.false_statuses.pop_front().unwrap_or(200)
    }

    fn total_rows(&self) -> Value {
        json!(self.table)["snapshots"].as_array().unwrap().last().unwrap()["summary"]["total-records"].clone()
    }
}

async fn start(context: &Context) -> (Arc<Mutex<Catalog>>, host::Task<()>) {
    let catalog = Arc::new(Mutex::new(Catalog { location: LOCATION, prefix: "p", ..Catalog::default() }));
    let (shared, clock) = (Arc::clone(&catalog), context.host.clock().clone());
    let handler = move |method: Method, url: Uri, headers: HeaderMap, body: String| {
        let token = headers.get("authorization").map_or("", |it| it.to_str().unwrap());
        let (status, body) =
            shared.lock().unwrap().respond(&format!("{method} {url}"), token, &body, clock.wall_ms());
        let wait = [("retry-after", if status == 429 { "7" } else { "0" })];
        std::future::ready((StatusCode::from_u16(status).unwrap(), wait, body.to_string()))
    };
    let listener = web::Listener::bind(&context.host, "catalog:80", Default::default()).await.unwrap();
    listener.mounts().mount(Router::new().fallback(handler));
    (catalog, context.host.spawn("catalog", listener.serve()))
}

fn open(secret: &str, context: &Context) -> Box<dyn Destination> {
    open_with(secret, &[], context)
}

fn open_with(secret: &str, more: &[(&str, &str)], context: &Context) -> Box<dyn Destination> {
    let settings = [
        ("table", "a.b.events"),
        ("catalog.warehouse", "my lake"),
        ("catalog.client.id", "weir"),
        ("secret.catalog.client.secret", secret),
    ];
    crate::iceberg::open("iceberg+http://catalog/api", &[&settings, more].concat(), context)
}

#[test]
fn commits_that_seem_to_fail_are_not_repeated() {
    simulate(1, |_, context| async move {
        let (catalog, _server) = start(&context).await;
        catalog.lock().unwrap().false_statuses = [500, 409, 200, 504, 409, 502].into();
        let owners = [0, 0, 1].map(|task| {
            let mut destination = open("right", &context);
            async move {
                for number in 0..5 {
                    let mut batch = batch(number, vec![record(task, number as i64, None, Some(ROW))]);
                    batch.plan.task = task as u32;
                    assert_eq!(deliver(&mut *destination, &batch).await, []);
                }
            }
        });
        join_all(owners).await;
        assert_eq!(catalog.lock().unwrap().total_rows(), "10");
    });
}

#[test]
fn tokens_and_storage_credentials_are_renewed() {
    simulate(1, |_, mut context| async move {
        let (catalog, _server) = start(&context).await;
        let (used_keys, open_bucket) = (Arc::new(Mutex::new(Vec::new())), Arc::clone(&context.open_bucket));
        let keys = Arc::clone(&used_keys);
        context.open_bucket = Arc::new(move |url, credentials| {
            keys.lock().unwrap().push(credentials["AWS_ACCESS_KEY_ID"].clone());
            open_bucket(url, credentials)
        });
        let mut destination = open("right", &context);
        for number in 0..6 {
            catalog.lock().unwrap().storage = json!({"s3.access-key-id": format!("key-{}", number / 2)});
            assert_eq!(destination.write(&batch_of(number, number as i64, &[ROW])).await, Ok(Vec::new()));
            context.host.clock().sleep(Duration::from_secs(4)).await;
        }
        assert_eq!(*used_keys.lock().unwrap(), ["key-0", "key-1", "key-2"]);
        assert_eq!(catalog.lock().unwrap().expired_tokens_seen, 0);
        destination.test().await.unwrap();
        catalog.lock().unwrap().tokens.clear();
        assert_eq!(destination.write(&batch_of(6, 6, &[ROW])).await, Ok(Vec::new()));
        assert_eq!(catalog.lock().unwrap().expired_tokens_seen, 1);
    });
}

#[test]
fn the_keys_of_the_catalog_replace_only_the_keys_of_the_delivery() {
    simulate(1, |_, mut context| async move {
        let (catalog, _server) = start(&context).await;
        let (used, open_bucket) = (Arc::new(Mutex::new(Vec::new())), Arc::clone(&context.open_bucket));
        let shared = Arc::clone(&used);
        context.open_bucket = Arc::new(move |url, credentials| {
            shared.lock().unwrap().push(credentials.values().cloned().collect::<Vec<_>>().join(" "));
            open_bucket(url, credentials)
        });
        let own =
            [("aws.access.key.id", "own"), ("secret.aws.session.token", "token"), ("aws.region", "here")];
        let mut destination = open_with("right", &own, &context);
        // Without keys, the catalog cannot choose the server.
        for (number, storage) in
            (0..).zip([json!({"s3.endpoint": "http://catalog/api"}), json!({"s3.access-key-id": "vended"})])
        {
            catalog.lock().unwrap().storage = storage;
            assert_eq!(destination.write(&batch_of(number, number as i64, &[ROW])).await, Ok(Vec::new()));
        }
        assert_eq!(*used.lock().unwrap(), ["own here token", "vended here"]);
    });
}

#[test]
fn a_wrong_secret_is_refused_and_not_shown() {
    simulate(1, |_, context| async move {
        let (_catalog, _server) = start(&context).await;
        let Err(Failure::Refused(text)) = open("wrong one", &context).test().await else {
            panic!("it was not refused")
        };
        assert!(text.contains("invalid_client") && !text.contains("wrong"), "{text}");
    });
}

#[test]
fn what_a_catalog_returns_must_be_allowed() {
    let endpoint = json!({"s3.access-key-id": "key", "s3.endpoint": "http://catalog/other"});
    for (location, prefix, storage, reason) in [
        ("s3://lake/t2", "p", Value::Null, "not allowed"),
        ("s3://lake/t/../u", "p", Value::Null, "relative"),
        (LOCATION, "../../other", Value::Null, "relative"),
        (LOCATION, "p", endpoint, "S3 endpoint"),
    ] {
        simulate(1, |store, context| async move {
            let (catalog, _server) = start(&context).await;
            *catalog.lock().unwrap() = Catalog { location, prefix, storage, ..Catalog::default() };
            let error = open("right", &context).write(&batch_of(0, 0, &[ROW])).await.unwrap_err();
            assert!(matches!(&error, Failure::Refused(text) if text.contains(reason)), "{error}");
            assert!(store.keys().is_empty());
        });
    }
}

#[test]
fn a_dropped_table_is_created_again_unless_that_is_switched_off() {
    simulate(1, |_, context| async move {
        let (catalog, _server) = start(&context).await;
        let mut upserts = open_with("right", &[("mode", "upsert"), ("key.fields", "id")], &context);
        upserts.write(&batch_of(0, 0, &[ROW, r#"{"id":2}"#])).await.unwrap();
        catalog.lock().unwrap().table = None;
        let next = batch_of(1, 2, &[ROW]);
        let error =
            open_with("right", &[("table.create", "false")], &context).write(&next).await.unwrap_err();
        assert!(matches!(&error, Failure::Refused(text) if text.contains("table.create")), "{error}");
        assert_eq!(upserts.write(&next).await, Ok(Vec::new()));
        assert_eq!(catalog.lock().unwrap().total_rows(), "1");
    });
}

fn assert_refused<T: std::fmt::Debug>(result: Result<T, Failure>, reason: &str) {
    assert!(matches!(&result, Err(Failure::Refused(text)) if text.contains(reason)), "{result:?}");
}

#[test]
fn glue_gets_the_signature_of_a_granted_role_and_an_allowed_location() {
    simulate(1, |_, context| async move {
        let (catalog, _server) = start(&context).await;
        let source = wire::client::AwsCredentialSource(Arc::new(|_, _| {
            let keys =
                sigv4::AwsCredentials { key_id: "role".into(), secret: "secret".into(), session_token: None };
            Box::pin(std::future::ready(Ok((keys, None))))
        }));
        GrantedIdentity { source, role: Default::default() }.share(&context.pools);
        let settings =
            [("table", "a.b.events"), ("catalog.warehouse", "my lake"), ("catalog.aws.region", "eu-west-1")];
        let mut destination = crate::iceberg::open("iceberg+http://catalog/api", &settings, &context);
        assert_refused(destination.test().await, "table.location");
        catalog.lock().unwrap().namespace_location = Some("s3://other");
        assert_refused(destination.write(&batch_of(0, 0, &[ROW])).await, "not allowed");
        catalog.lock().unwrap().namespace_location = Some(LOCATION);
        destination.write(&batch_of(0, 0, &[ROW])).await.unwrap();
        assert_eq!(catalog.lock().unwrap().creation["location"], "s3://lake/t/events");
    });
}

#[test]
fn a_new_table_gets_its_location_and_properties_if_they_are_allowed() {
    simulate(1, |_, context| async move {
        let (catalog, _server) = start(&context).await;
        for setting in [
            ("table.location", "s3://other/"),
            ("table.properties", r#"{"write.metadata.path":"s3://other"}"#),
        ] {
            assert_refused(
                open_with("right", &[setting], &context).write(&batch_of(0, 0, &[ROW])).await,
                "not allowed",
            );
        }
        let settings = [("table.location", "s3://lake/t/"), ("table.properties", r#"{"owner":"web"}"#)];
        open_with("right", &settings, &context).write(&batch_of(0, 0, &[ROW])).await.unwrap();
        let request = &catalog.lock().unwrap().creation;
        assert_eq!(
            [&request["location"], &request["properties"]["owner"]],
            ["s3://lake/t/a/b/events", "web"]
        );
    });
}

#[test]
fn the_store_is_tested_before_the_table_exists() {
    simulate(1, |store, context| async move {
        let (_catalog, _server) = start(&context).await;
        let mut destination = open_with(
            "right",
            &[("table.location", LOCATION), ("secret.aws.secret.access.key", "key")],
            &context,
        );
        destination.test().await.unwrap();
        store.refuse(Some((bucket::Operation::Put, "")));
        destination.test().await.unwrap_err();
    });
}

#[test]
fn errors_have_the_message_and_the_wait_of_the_catalog() {
    simulate(1, |_, context| async move {
        let (catalog, _server) = start(&context).await;
        catalog.lock().unwrap().has_view = true;
        assert_refused(open("right", &context).write(&batch_of(0, 0, &[ROW])).await, "a view has this name");
        catalog.lock().unwrap().is_overloaded = true;
        let result = open("right", &context).test().await;
        assert!(matches!(result, Err(Failure::Throttled(_, wait)) if wait.as_secs() == 7), "{result:?}");
        assert_eq!(catalog.lock().unwrap().tokens.len(), 1, "the tables of a task share a token");
    });
}

#[test]
fn a_namespace_can_be_limited_to_other_users() {
    simulate(1, |_, mut context| async move {
        let (_catalog, _server) = start(&context).await;
        let list = [LOCATION, "http://catalog/api", "http://catalog/api/v1/p/namespaces/a users=User:b"];
        context.allowed = Arc::new(AllowedDestinations::parse(&list).unwrap());
        assert_refused(open("right", &context).write(&batch_of(0, 0, &[ROW])).await, "other users");
    });
}

#[test]
fn tables_can_be_in_azure_and_in_s3_tables() {
    for (location, opened, snapshots) in [
        ("abfss://lake@acme.dfs.core.windows.net/t", "az://lake/t acme sig=1", 1),
        ("s3://1a--table-s3", "s3://1a--table-s3", 3),
    ] {
        simulate(1, |store, mut context| async move {
            let (catalog, _server) = start(&context).await;
            let storage = json!({"adls.sas-token.acme.dfs.core.windows.net": "sig=1"});
            *catalog.lock().unwrap() = Catalog { location, prefix: "p", storage, ..Catalog::default() };
            context.allowed = Arc::new(
                AllowedDestinations::parse(&["http://catalog", "az://lake", "s3://*--table-s3"]).unwrap(),
            );
            let bucket = store.bucket(&context.host);
            context.open_bucket = Arc::new(move |url, credentials| {
                assert_eq!(
                    credentials.values().fold(url.to_owned(), |all, it| format!("{all} {it}")),
                    opened
                );
                Ok(bucket.clone())
            });
            let mut destination = open_with("right", &[("snapshots.max", "1")], &context);
            for number in 0..3 {
                destination.write(&batch_of(number, number as i64, &[ROW])).await.unwrap();
            }
            destination.maintain().await.unwrap();
            let table = json!(catalog.lock().unwrap().table);
            assert!(table["snapshots"][0]["manifest-list"].as_str().unwrap().starts_with(location));
            assert_eq!(table["snapshots"].as_array().unwrap().len(), snapshots);
        });
    }
}
