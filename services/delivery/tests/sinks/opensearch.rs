//! Bulk writes, against a mock and against OpenSearch.

mod changes;
mod fake;

use std::process::Command;

use delivery::batch::Batch;
use delivery::destinations::{endpoint::Endpoint, opensearch};
use delivery::options::Options;
use serde_json::{Value, json};

use crate::sinks::{Server, indexes, later, local, mock, open};
use crate::support::{batch, batch_of, record};

const INDEX: [(&str, &str); 1] = [("index", "logs-!{field:app}-!{timestamp:yyyy.MM.dd}")];

fn changes() -> Batch {
    let changes = [("a", Some(r#"{"n":1}"#)), ("a", None), ("b\"", Some(r#"{"n":2}"#)), ("", Some("{}"))];
    batch(0, (0..).zip(changes).map(|(at, (key, value))| record(0, at, Some(key), value)).collect())
}

fn response(items: &[(u16, &str)]) -> String {
    let item = |(status, kind): &(u16, &str)| json!({ "index": { "status": status, "error": (!kind.is_empty()).then(|| json!({ "type": kind })) } });
    json!({ "items": items.iter().map(item).collect::<Vec<_>>() }).to_string()
}

#[tokio::test]
async fn only_failed_items_are_repeated() {
    let first =
        [(409, "version_conflict_engine_exception"), (429, "busy"), (400, "mapper_parsing_exception")];
    let mut responses = vec![response(&[(201, "")]), response(&[(403, "block")]), response(&first)];
    let (url, requests) = mock(move |_, _| (200, responses.pop().unwrap())).await;
    let mut search = open(opensearch::open, &format!("opensearch+{url}"), &INDEX, &local());
    let batch = batch_of(0, 0, &["{}", r#"{"app":"A,*\""}"#, "{}"]);
    assert!(search.write(&batch).await.unwrap_err().to_string().contains("403 block"));
    assert_eq!(indexes(&search.write(&batch).await.unwrap()), [2]);
    let lines: Vec<Value> = requests.lock().unwrap()[2].1.lines().map(|it| it.parse().unwrap()).collect();
    let action =
        json!({ "_index": "logs-a~2c~2a~22-2024.05.06", "_id": format!("{}-0-1", batch.plan.topic_id) });
    assert_eq!(lines, [json!({ "create": action }), json!({ "app": "A,*\"" })]);
}

#[tokio::test]
async fn a_failed_upsert_is_not_repeated_after_the_deletion_of_its_key() {
    let (url, requests) = mock(|_, _| (200, response(&[(429, "busy"), (404, ""), (201, "")]))).await;
    let mut search = open(opensearch::open, &url, &[("mode", "upsert")], &local());
    assert_eq!(indexes(&search.write(&changes()).await.unwrap()), [3]);
    let delete =
        r#"{"delete":{"_index":"events","_id":"a","version":1714979289000000001,"version_type":"external"}}"#;
    assert_eq!(requests.lock().unwrap()[0].1.lines().nth(2), Some(delete));
}

#[tokio::test]
async fn repeated_batches_and_all_kinds_of_change_work_in_opensearch() {
    let Some(installed) = crate::support::software("opensearch") else { return };
    let jars = format!("{installed}/lib/*");
    let (dir, mut java) = (tempfile::tempdir().unwrap(), Command::new("java"));
    java.args(["-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", &jars, "tests/software/Search.java"]);
    let (_server, url) = Server::start(java.arg(dir.path()), "/_cluster/health").await;
    let logs = batch_of(0, 0, &[r#"{"app":"A,*","n":1}"#, r#"{"app":"A,*","n":"x"}"#, r#"{"n":3}"#]);
    for _ in 0..2 {
        let mut search = open(opensearch::open, &url, &INDEX, &local());
        search.test().await.unwrap();
        assert_eq!(indexes(&search.write(&logs).await.unwrap()), [1]);
        let settings = [("mode", "upsert"), ("compression", "gzip")];
        let mut search = open(opensearch::open, &url, &settings, &local());
        assert_eq!(indexes(&search.write(&changes()).await.unwrap()), [3]);
    }
    // A topic that was created again has lower offsets.
    let of_new_topic = vec![record(1, 0, Some("b\""), Some(r#"{"n":2,"is_new":true}"#))];
    let mut search = open(opensearch::open, &url, &[("mode", "upsert"), ("key.fields", "_id")], &local());
    assert_eq!(search.write(&later(1, batch(0, of_new_topic))).await, Ok(vec![]));
    assert_eq!(
        indexes(
            &open(opensearch::open, &url, &[("mode", "upsert")], &local()).write(&changes()).await.unwrap()
        ),
        [3]
    );
    let endpoint = Endpoint::open(&url, &mut Options::default(), &local()).unwrap();
    endpoint.call(hyper::Method::GET, "/_refresh", &[], Default::default()).await.unwrap();
    let found = endpoint.call(hyper::Method::GET, "/_search?sort=n", &[], Default::default()).await.unwrap();
    let found: Value = serde_json::from_slice(&found).unwrap();
    let names: Vec<_> = found["hits"]["hits"].as_array().unwrap().iter().map(|hit| &hit["_index"]).collect();
    assert_eq!(json!(names), json!(["logs-a~2c~2a-2024.05.06", "events", "logs-~none-2024.05.06"]));
    assert_eq!(found["hits"]["hits"][1]["_source"], json!({ "n": 2, "is_new": true }));
    changes::check_real_server(&url).await;
}

#[tokio::test]
async fn a_request_that_is_too_large_is_divided() {
    let respond =
        |_: &str, body: &str| (if body.contains("large") { 413 } else { 200 }, response(&[(201, "")]));
    let (url, requests) = mock(respond).await;
    let mut search = open(opensearch::open, &url, &[("timestamp.field", "@timestamp")], &local());
    assert_eq!(indexes(&search.write(&batch_of(0, 0, &[r#"{"large":1}"#, "{}"])).await.unwrap()), [0]);
    assert!(requests.lock().unwrap()[2].1.contains(r#"{"@timestamp":"2024-05-06T07:08:09"#));
}

#[tokio::test]
async fn documents_that_would_fail_without_end_are_rejected() {
    let items = [(500, "fail_processor_exception"), (400, "script_exception"), (201, "")];
    let (url, _) = mock(move |_, _| (200, response(&items))).await;
    let dotted = format!(r#"{{"a":[{{"{}q":1}}]}}"#, "q.".repeat(3000));
    let batch = batch_of(0, 0, &["{}", "{}", &dotted, r#"{"a.b":1}"#]);
    assert_eq!(indexes(&open(opensearch::open, &url, &[], &local()).write(&batch).await.unwrap()), [0, 1, 2]);
}

#[tokio::test]
async fn an_unknown_error_blames_a_document_only_if_a_probe_does_not_get_it() {
    let missing = (404, "document_missing_exception");
    let shards = (400, "validation_exception");
    let cases = [
        ((500, "find_match"), missing, true),
        (shards, shards, false),
        ((500, "other"), (503, "down"), false),
        ((500, "node_closed_exception"), missing, false),
    ];
    for (error, of_probe, is_rejected) in cases {
        let (url, _) =
            mock(move |_, body| (200, response(&[if body.contains("update") { of_probe } else { error }])))
                .await;
        let result = open(opensearch::open, &url, &[], &local()).write(&batch_of(0, 0, &["{}"])).await;
        assert_eq!(result.ok().map(|it| indexes(&it)), is_rejected.then(|| vec![0]), "{error:?}");
    }
}
