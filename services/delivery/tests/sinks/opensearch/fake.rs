//! A store with OpenSearch's versions, for the tests that run without a JVM. The real server runs them too.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// The version and the source, which is null after a delete, by index and id.
#[derive(Default)]
struct Store(BTreeMap<[String; 2], (i64, Value)>);

pub(super) async fn start() -> String {
    let mut store = Store::default();
    crate::sinks::mock(move |path, body| (200, store.respond(path, body).to_string())).await.0
}

fn place(item: &Value) -> [String; 2] {
    ["_index", "_id"].map(|name| item[name].as_str().unwrap().to_owned())
}

impl Store {
    fn respond(&mut self, path: &str, body: &str) -> Value {
        let mut lines = body.lines().map(|line| line.parse::<Value>().unwrap());
        let mut results = Vec::new();
        match path.split(['/', '?']).nth(1).unwrap() {
            "_bulk" => {
                while let Some(action) = lines.next() {
                    let (verb, item) = action.as_object().unwrap().iter().next().unwrap();
                    let source = if verb == "delete" { Value::Null } else { lines.next().unwrap() };
                    results.push(json!({ verb: self.write(item, source) }));
                }
                json!({ "items": results })
            }
            "_mget" => {
                let request = lines.next().unwrap();
                results.extend(request["docs"].as_array().unwrap().iter().map(|it| self.get(&place(it))));
                json!({ "docs": results })
            }
            index => {
                results.extend(self.0.keys().filter(|it| it[0] == index).map(|it| self.get(it)));
                results.retain(|it| it["found"] == true);
                json!({ "_shards": { "failed": 0 }, "hits": { "hits": results } })
            }
        }
    }

    fn get(&self, place: &[String; 2]) -> Value {
        let (version, source) = self.0.get(place).cloned().unwrap_or_default();
        json!({ "_id": place[1], "found": !source.is_null(), "_source": source, "_seq_no": version })
    }

    fn write(&mut self, item: &Value, source: Value) -> Value {
        if source["n"].is_string() {
            return json!({ "status": 400, "error": { "type": "mapper_parsing_exception" } });
        }
        let stored = self.0.entry(place(item)).or_default();
        let version = item["version"].as_i64().unwrap_or(item["if_seq_no"].as_i64().unwrap_or(0) + 1);
        if version <= stored.0 {
            return json!({ "status": 409, "error": { "type": "version_conflict_engine_exception" } });
        }
        *stored = (version, source);
        json!({ "status": 200 })
    }
}
