//! Changes of documents with keys. Each check has its own index, so that one server can run them all.

use std::ops::Range;

use delivery::batch::Record;
use delivery::destination::{Context, Destination};
use delivery::destinations::{endpoint::Endpoint, opensearch};
use delivery::options::Options;
use hyper::Method;
use serde_json::{Value, json};

use super::fake;
use crate::sinks::{NEW, expanded, indexes, keyed_batch, later, local, open, stopping};
use crate::support::model::{Features, History};
use crate::support::{batch, batch_of, record};

const UPSERT: (&str, &str) = ("mode", "upsert");

struct Search {
    url: String,
    context: Context,
}

impl Search {
    fn open(&self, index: &str, settings: &[(&str, &str)]) -> Box<dyn Destination> {
        open(opensearch::open, &self.url, &[&[NEW, ("index", index)], settings].concat(), &self.context)
    }

    async fn call(&self, method: Method, path: &str, body: &str) -> Value {
        let endpoint = Endpoint::open(&self.url, &mut Options::default(), &self.context).unwrap();
        let response = endpoint
            .call(method, path, &[("content-type", "application/json")], body.to_owned().into())
            .await;
        serde_json::from_slice(&response.unwrap()).unwrap()
    }

    /// Sorted by id.
    async fn documents(&self, index: &str) -> Vec<Value> {
        self.call(Method::POST, &format!("/{index}/_refresh"), "").await;
        let found = self.call(Method::GET, &format!("/{index}/_search?size=100"), "").await;
        let mut hits = found["hits"]["hits"].as_array().unwrap().clone();
        hits.sort_by_key(|hit| hit["_id"].to_string());
        hits.iter().map(|hit| hit["_source"].clone()).collect()
    }

    async fn check_histories(&self, seeds: Range<u64>) {
        for seed in seeds {
            let (features, checks) = match seed % 4 {
                0 => (Features::UPSERTS, "true"),
                1 => (Features { partitions: 1, ..Features::ALL }, "false"),
                _ => (Features::ALL, "true"),
            };
            let history = History::new(seed, features);
            let settings = [history.settings(), vec![("order.check", checks)]].concat();
            for (cut, batches) in history.cuts().iter().enumerate() {
                let index = format!("history-{seed}-{cut}");
                // A successor repeats some batches.
                let attempts = if checks == "true" && cut != 1 { 2 } else { 1 };
                for batch in batches.iter().flat_map(|it| std::iter::repeat_n(it, attempts)) {
                    assert_eq!(self.open(&index, &settings).write(batch).await, Ok(vec![]), "{index}");
                }
                let line = |it: &Value| format!("{}|{}|{}", it["id"], it["n"], it["body"].as_str().unwrap());
                assert_eq!(
                    self.documents(&index).await.iter().map(line).collect::<Vec<_>>(),
                    history.expected(),
                    "{index}"
                );
            }
        }
    }

    async fn check_concurrent_tasks(&self) {
        let of_task = |task: i32| {
            let value = json!({ "n": task }).to_string();
            let change = |key: i64| Record {
                timestamp_ms: task.into(),
                ..record(task, key, Some(&key.to_string()), Some(&value))
            };
            later((-task).into(), batch(0, (0..20).map(change).collect()))
        };
        let writes = [1, 3, 0, 2]
            .map(of_task)
            .map(|batch| async move { self.open("tasks", &[UPSERT]).write(&batch).await });
        assert_eq!(futures_util::future::join_all(writes).await, vec![Ok(vec![]); 4]);
        assert_eq!(self.documents("tasks").await, vec![json!({ "n": 3 }); 20]);
    }

    async fn check_documents(&self) {
        let changes = keyed_batch(
            0,
            &[
                r#"a|{"n":1,"o":{"x":1,"y":1},"key":"own"}"#,
                r#"a|{"n":"bad","z":1}"#,
                r#"a|{"o":{"y":2}}"#,
                r#"b|{"n":1}"#,
                "b|",
                "b|{}",
            ],
        );
        assert_eq!(
            indexes(&self.open("merged", &[UPSERT, ("update", "merge")]).write(&changes).await.unwrap()),
            [1]
        );
        assert_eq!(
            self.documents("merged").await,
            [json!({ "n": 1, "o": { "x": 1, "y": 2 }, "key": "own" }), json!({})]
        );
        self.open("old", &[UPSERT, ("defaults", "0.2")]).write(&keyed_batch(0, &["a|{}"])).await.unwrap();
        assert_eq!(self.documents("old").await, [json!({ "key": "a" })]);
        let rows = expanded(0, &[r#"{"id":1,"n":1}"#, r#"{"id":1,"n":2}"#]);
        assert_eq!(self.open("appended", &[]).write(&rows).await, Ok(vec![]));
        assert_eq!(self.documents("appended").await.len(), 2);
        assert_eq!(self.open("rows", &[UPSERT, ("key.fields", "id")]).write(&rows).await, Ok(vec![]));
        assert_eq!(self.documents("rows").await, [json!({ "id": 1, "n": 2 })]);
    }

    async fn check_stop(&self) {
        let lines = [
            r#"a|{"n":1,"t":"large"}"#,
            r#"b|{"n":"bad"}"#,
            r#"a|{"n":2,"t":"__debezium_unavailable_value"}"#,
            r#"c|{"t":"__debezium_unavailable_value"}"#,
            "a|",
            "d|{",
        ];
        for (number, start, n) in [(0, 0, 1), (0, 0, 1), (1, 2, 2)] {
            let rejections =
                self.open("stop", &[UPSERT]).write(&stopping(keyed_batch(number, &lines[start..]))).await;
            assert_eq!(indexes(&rejections.unwrap()), [1]);
            assert_eq!(self.documents("stop").await, [json!({ "n": n, "t": "large" })]);
        }
    }

    async fn check_routing(&self) {
        let definition = r#"{"settings":{"number_of_shards":4},"mappings":{"_routing":{"required":true}}}"#;
        self.call(Method::PUT, "/routed", definition).await;
        self.call(Method::PUT, "/routed/_doc/foreign?routing=x&refresh=true", "{}").await;
        let mut search = self.open("routed", &[UPSERT, ("routing.field", "r"), ("update", "merge")]);
        let first =
            keyed_batch(0, &[r#"a|{"r":1,"n":1}"#, r#"b|{"r":1}"#, "c|{}", r#"a|{"r":2}"#, r#"a|{"r":3}"#]);
        assert_eq!(indexes(&search.write(&first).await.unwrap()), [2]);
        let second =
            keyed_batch(1, &[r#"a|{"r":4}"#, r#"a|{"r":5,"n":"bad"}"#, "b|", "foreign|", "unknown|"]);
        assert_eq!(indexes(&search.write(&second).await.unwrap()), [1]);
        assert_eq!(self.documents("routed").await, [json!({ "r": 4, "n": 1 })]);
        assert_eq!(self.call(Method::GET, "/routed/_doc/a?routing=4", "").await["_routing"], "4");
    }

    async fn check_rejections_and_preview(&self) {
        let pipeline = r#"{"processors":[{"dissect":{"field":"m","pattern":"%{a} %{b}"}}]}"#;
        self.call(Method::PUT, "/_ingest/pipeline/lines", pipeline).await;
        let lines = batch_of(0, 0, &[r#"{"m":"a b","n":1}"#, r#"{"m":"odd"}"#]);
        assert_eq!(indexes(&self.open("piped", &[("pipeline", "lines")]).write(&lines).await.unwrap()), [1]);
        let batch = batch_of(1, 2, &[r#"{"n":"x"}"#, r#"{"new":1.5}"#, r#"{"":1}"#, "{"]);
        let state = async || self.call(Method::GET, "/_all/_mapping?expand_wildcards=all", "").await;
        let before = state().await;
        let forecast = self.open("piped", &[]).preview(&batch).await.unwrap();
        assert_eq!(indexes(&self.open("missing", &[]).preview(&batch).await.unwrap().rejections), [2, 3]);
        assert_eq!(state().await, before);
        let added =
            forecast.columns.iter().filter(|it| it.is_changed).map(|it| format!("{} {}", it.name, it.kind));
        assert_eq!(added.collect::<Vec<_>>(), ["new float"], "{forecast:?}");
        assert!(forecast.rejections[1].reason.contains("cannot be an empty string"), "{forecast:?}");
        assert_eq!(self.open("piped", &[]).write(&batch).await, Ok(forecast.rejections));
    }

    async fn check_long_truncate(&self) {
        let mut lines: Vec<_> =
            (0..2500).map(|id| format!(r#"{id}|{{"op":"c","after":{{"n":1}}}}"#)).collect();
        lines.extend([r#"|{"op":"t"}"#.to_owned(), lines[0].clone()]);
        let batch = keyed_batch(0, &lines.iter().map(String::as_str).collect::<Vec<_>>());
        let mut search = self.open("long", &[("mode", "debezium")]);
        search.test().await.unwrap();
        assert_eq!(search.write(&batch).await, Ok(vec![]));
        assert_eq!(self.documents("long").await.len(), 1);
    }
}

pub(super) async fn check_real_server(url: &str) {
    let search = Search { url: url.to_owned(), context: local() };
    search.check_concurrent_tasks().await;
    search.check_documents().await;
    search.check_stop().await;
    search.check_routing().await;
    search.check_rejections_and_preview().await;
    search.check_long_truncate().await;
    search.check_histories(0..4).await;
    a_search_returns_each_value_or_a_rejection_names_its_field(&search).await;
    a_union_has_the_form_of_its_mapping(&search).await;
}

async fn fake() -> Search {
    Search { url: fake::start().await, context: local() }
}

#[tokio::test]
async fn the_documents_do_not_depend_on_where_batches_end() {
    fake().await.check_histories(0..12).await;
}

#[tokio::test]
async fn a_reset_to_the_earliest_records_refills_an_emptied_index() {
    let search = fake().await;
    for seed in 0..8 {
        let history = History::new(seed, Features::ALL);
        let index = format!("refilled-{seed}");
        let mut contents = Vec::new();
        for run in 0..2 {
            for mut batch in history.cuts().into_iter().next().unwrap() {
                batch.history = run;
                batch.plan.time_ms += run as i64 * 60_000;
                assert_eq!(search.open(&index, &history.settings()).write(&batch).await, Ok(vec![]));
            }
            contents.push(search.documents(&index).await);
            // Without `order.check`, a truncate leaves the positions.
            let mut truncate = batch_of(0, 0, &[r#"{"op":"t","source":{}}"#]);
            truncate.plan.time_ms += 30_000 + run as i64 * 60_000;
            search
                .open(&index, &[("mode", "debezium"), ("order.check", "false")])
                .write(&truncate)
                .await
                .unwrap();
            assert!(search.documents(&index).await.is_empty());
        }
        assert_eq!(contents[0], contents[1], "{index}");
    }
}

#[tokio::test]
async fn the_newest_change_wins_among_concurrent_tasks() {
    fake().await.check_concurrent_tasks().await;
}

#[tokio::test]
async fn a_document_is_its_value_or_the_merged_values() {
    fake().await.check_documents().await;
}

#[tokio::test]
async fn a_stop_leaves_the_documents_that_later_records_need() {
    fake().await.check_stop().await;
}

#[tokio::test]
async fn a_truncate_keeps_the_documents_of_other_topics() {
    let search = fake().await;
    for batch in crate::sinks::truncate_of_one_topic() {
        assert_eq!(search.open("t", &[("mode", "debezium")]).write(&batch).await, Ok(vec![]));
    }
    assert_eq!(search.documents("t").await, [json!({ "id": 2 })]);
}

#[tokio::test]
async fn two_rows_cannot_share_a_key() {
    let search = fake().await;
    crate::support::model::assert_rejects_a_shared_key(|settings| search.open("shifted", settings)).await;
}

async fn a_union_has_the_form_of_its_mapping(search: &Search) {
    let plain = json!({ "s": "paid", "l": [7] });
    let with_branches = json!({ "s": { "string": "paid" }, "l": [{ "int": 7 }] });
    for (index, order, expected) in
        [("plain", [0, 1, 0, 1], plain), ("branches", [1, 0, 1, 1], with_branches)]
    {
        let topic = crate::sinks::values::Topic::of_nested_unions(&order);
        for (number, offsets) in [(0, 0..3), (1, 3..4)] {
            let batch = topic.batch(number, offsets).await;
            assert_eq!(search.open(index, &[]).write(&batch).await, Ok(vec![]), "{index}");
        }
        let values: Vec<_> = search.documents(index).await.iter().map(|it| it["v"].clone()).collect();
        assert_eq!(values, vec![expected; 4]);
    }
}

async fn a_search_returns_each_value_or_a_rejection_names_its_field(search: &Search) {
    for mut topic in crate::sinks::values::Topic::all() {
        topic.expect_documents();
        topic.deliver_or_reject(search.open(&topic.name, &[])).await;
        let documents = search.documents(&topic.name).await;
        topic.check(&documents.iter().map(Value::to_string).collect::<String>(), Default::default());
    }
}
