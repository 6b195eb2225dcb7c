//! Tests schema validation with the real registry. `broker/operations/src/tests/validating.rs` has the details of the checks.

use protocol::ApiKey;
use protocol::batch::{BatchBuilder, BatchOptions, Compression, RecordHeader};
use protocol::value::base64;
use schemas::framing::{SchemaId, VALUE_HEADER};
use serde_json::json;
use tests::command::Cli;
use tests::process::requests::send;
use tests::process::{CLUSTER_ID, Node};
use tests::wait::WAIT;

use crate::registry::support::{self, Api, framed};

const IDS: &str = "confluent.value.schema.validation=true";
const PAYLOADS: &str = "weir.value.schema.payload.validation=true";
const NOT_LEADER_OR_FOLLOWER: i64 = 6;
const NOT_ENOUGH_REPLICAS: i64 = 19;
const INVALID_RECORD: i64 = 87;

#[derive(Debug, PartialEq)]
enum Outcome {
    Written,
    /// The index of the first invalid record, and the message.
    Invalid(i64, String),
    Error(i64),
}

impl Outcome {
    #[track_caller]
    fn assert_invalid(&self, index: i64, words: &str) {
        assert!(
            matches!(self, Outcome::Invalid(at, why) if *at == index && why.contains(words)),
            "{words}: {self:?}"
        );
    }
}

/// Sends one compressed batch to partition 0. Repeats it only if the node does not lead that partition yet.
fn produce_with(node: &Node, topic: &str, values: &[Vec<u8>], headers: &[RecordHeader]) -> Outcome {
    produce_as(BatchOptions::default(), node, topic, values, headers)
}

fn produce_as(
    options: BatchOptions,
    node: &Node,
    topic: &str,
    values: &[Vec<u8>],
    headers: &[RecordHeader],
) -> Outcome {
    let mut batch = BatchBuilder::new(BatchOptions { compression: Compression::Zstd, ..options });
    for value in values {
        batch.append(0, None, Some(value), headers);
    }
    let data = json!([{"name": topic, "partitionData": [{"index": 0, "records": base64(&batch.finish().to_bytes())}]}]);
    let request = json!({"acks": 1, "timeoutMs": 30_000, "topicData": data});
    let attempt = || {
        let response = send(&node.connect(), ApiKey::Produce, request.clone());
        let response = &response["responses"][0]["partitionResponses"][0];
        match response["errorCode"].as_i64().unwrap() {
            0 => Outcome::Written,
            INVALID_RECORD => Outcome::Invalid(
                response["recordErrors"][0]["batchIndex"].as_i64().unwrap(),
                response["errorMessage"].as_str().unwrap().to_owned(),
            ),
            code => Outcome::Error(code),
        }
    };
    WAIT.until_value("the node leads", attempt, |outcome| *outcome != Outcome::Error(NOT_LEADER_OR_FOLLOWER))
}

fn produce(node: &Node, topic: &str, values: &[Vec<u8>]) -> Outcome {
    produce_with(node, topic, values, &[])
}

/// Each number gives another schema, which is compatible with the others.
fn user(number: usize) -> String {
    json!({"type": "record", "name": "User", "doc": number.to_string(), "fields": [{"name": "age", "type": "int"}]})
        .to_string()
}

#[test]
fn a_broker_without_a_registry_address_knows_an_id_as_soon_as_it_is_acknowledged() {
    let mut nodes = Node::unstarted(3, &[CLUSTER_ID]);
    let api = Api::add_to(&mut nodes[0]);
    Node::launch_all(&mut nodes);
    api.wait_until_ready();
    let broker = &nodes[1];
    let assignment = json!([{"partitionIndex": 0, "brokerIds": [broker.id()]}]);
    let topic = json!({"name": "t", "numPartitions": -1, "replicationFactor": -1, "assignments": assignment});
    let created =
        send(&broker.connect(), ApiKey::CreateTopics, json!({"topics": [topic], "timeoutMs": 30_000}));
    assert_eq!(created["topics"][0]["errorCode"], 0, "{created}");
    Cli(broker.bootstrap()).run(&format!("config set topic t {IDS}")).out();
    // The cluster has no topic `_schemas` yet.
    WAIT.until_value(
        "validation is on",
        || produce(broker, "t", &[framed(1, b"")]),
        |it| matches!(it, Outcome::Invalid(..)),
    );

    let mut ids = Vec::new();
    for number in 0..10 {
        ids.push(api.register("t-value", "AVRO", &user(number)));
        assert_eq!(produce(broker, "t", &[framed(ids[number], b"\x02")]), Outcome::Written);
    }
    let mut values = vec![framed(ids[0], b"\x02"); 500];
    values[321] = framed(api.register("other-value", "AVRO", "\"string\""), b"\0");
    produce(broker, "t", &values).assert_invalid(321, "is not registered under the subject t-value");

    let guid =
        schemas::Guid::parse(api.get("/subjects/t-value/versions/1").ok()["guid"].as_str().unwrap()).unwrap();
    let header =
        RecordHeader { key: VALUE_HEADER.into(), value: Some(SchemaId::Guid(guid).frame(b"").into()) };
    assert_eq!(produce_with(broker, "t", &[b"\x02".to_vec()], &[header]), Outcome::Written);

    api.delete("/subjects/t-value/versions/1").ok();
    // The unknown id makes the broker read the deletion.
    produce(broker, "t", &values).assert_invalid(321, "t-value");
    assert_eq!(produce(broker, "t", &values[..1]), Outcome::Written);
    api.delete("/subjects/t-value/versions/1?permanent=true").ok();
    WAIT.until_value(
        "the id is gone",
        || produce(broker, "t", &values[..1]),
        |it| matches!(it, Outcome::Invalid(0, _)),
    );
}

#[test]
fn payloads_of_all_formats_are_checked_also_after_a_restart() {
    let (mut node, api) = support::start(&[]);
    let cli = Cli(node.bootstrap());
    cli.run(&format!(
        "topic create t -p 1 -c {PAYLOADS} -c redpanda.value.subject.name.strategy=RecordNameStrategy"
    ))
    .out();
    api.register("user", "AVRO", &user(0));
    let team = r#"{"type":"record","name":"Team","fields":[{"name":"lead","type":"User"}]}"#;
    let references = json!([{"name": "User", "subject": "user", "version": 1}]);
    let avro = api.post("/subjects/Team/versions", &json!({"schema": team, "references": references})).id();
    let protobuf = api.register(
        "p.Item",
        "PROTOBUF",
        "syntax = \"proto3\"; package p; message Item { string sku = 1; }",
    );
    let json = api.register("Order", "JSON", r#"{"title":"Order","properties":{"count":{"minimum":1}}}"#);
    let valid = [framed(avro, b"\x02"), framed(protobuf, b"\0\x0a\x01a"), framed(json, br#"{"count":1}"#)];
    assert_eq!(produce(&node, "t", &valid), Outcome::Written);
    node.kill();
    node.launch();
    // Valid records get at most a retriable error while the registry starts.
    let first = WAIT.until_value(
        "it decides",
        || produce(&node, "t", &valid),
        |it| *it != Outcome::Error(NOT_ENOUGH_REPLICAS),
    );
    assert_eq!(first, Outcome::Written);
    for (invalid, words) in [
        (framed(avro, b""), "field lead.age: the data ends too early"),
        (framed(avro, b"\x02\x02"), "bytes are left over"),
        (framed(protobuf, b"\0\x0a\x01\xff"), "field sku"),
        (framed(json, br#"{"count":0}"#), "field count"),
        (framed(json, &[b'['; 1_000_000]), "nested more than 64 levels"),
        (framed(1, b"\x02"), "schema 1 is not registered under the subject User"),
    ] {
        produce(&node, "t", &[&valid[..], &[invalid]].concat()).assert_invalid(3, words);
    }
    assert_eq!(node.sample("weir_schema_validation_rejected_total{topic=\"t\"}"), Some(6.0));
}

#[test]
fn a_cluster_without_a_registry_refuses_validation() {
    let mut node = Node::start(&[]);
    let cli = Cli(node.bootstrap());
    cli.assert_fails(&format!("topic create t -c {IDS}"), "weir.registry.address");
    cli.run("topic create t -p 1 -c confluent.value.schema.validation=false").out();
    cli.assert_fails(&format!("config set topic t {PAYLOADS}"), "weir.registry.address");

    node.stop();
    Api::add_to(&mut node);
    node.launch();
    cli.run(&format!("config set topic t {PAYLOADS}")).out();
    node.stop();
    node.add_settings(["weir.registry.address=".to_owned()]);
    node.launch();
    let text = [b"text".to_vec()];
    let outcome = WAIT.until_value(
        "it decides",
        || produce(&node, "t", &text),
        |it| *it != Outcome::Error(NOT_ENOUGH_REPLICAS),
    );
    outcome.assert_invalid(0, "does not start with a schema id");
    cli.assert_fails(&format!("config set topic t {IDS}"), "weir.registry.address");
    cli.run("config set topic t weir.value.schema.payload.validation=false").out();
    WAIT.until_value("validation is off", || produce(&node, "t", &text), |it| *it == Outcome::Written);
}

#[test]
fn the_log_has_the_reasons_of_rejections_at_a_limited_rate() {
    let (node, api) = support::start(&[]);
    let id = api.register("noisy-value", "JSON", r#"{"additionalProperties":{"type":"string"}}"#);
    for topic in ["noisy", "quiet"] {
        Cli(node.bootstrap()).run(&format!("topic create {topic} -p 1 -c {PAYLOADS}")).out();
        for _ in 0..10 {
            produce(&node, topic, &[framed(id, br#"{"a\nb":1}"#)]).assert_invalid(0, "is invalid");
        }
    }
    WAIT.until("the log has the second topic", || node.log().contains("under the subject quiet-value"));
    let is_complete =
        |line: &&str| ["noisy", "client_id", "expected string"].iter().all(|it| line.contains(it));
    assert_eq!(node.log().lines().filter(is_complete).count(), 3, "{}", node.log());
}

#[test]
fn each_replica_validates_the_batches_that_it_sends_through_the_bucket() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("weir.replication.bucket.url=file://{}", store.path().display());
    let timeout = "weir.replication.bucket.timeout.ms=10000";
    let mut nodes = Node::unstarted(3, &[CLUSTER_ID, url.as_str(), timeout]);
    let api = Api::add_to(&mut nodes[0]);
    Node::launch_all(&mut nodes);
    api.wait_until_ready();
    let id = api.register("t-value", "AVRO", &user(0));
    nodes[0].create_replicated("t", &["-c", IDS, "-c", PAYLOADS, "-c", "weir.replication.via=bucket"]);
    for node in &nodes {
        node.wait_for_leader("t", "three in sync", |(_, isr)| isr == 3);
        let valid = [framed(id, b"\x02")];
        // Without sequences, only the batches that reach the client's own entry would use the bucket.
        let producer_id = protocol::ids::ProducerId(node.port.into());
        let options = BatchOptions { producer_id, producer_epoch: 0, base_sequence: 0, ..Default::default() };
        let write = |values: &[Vec<u8>]| produce_as(options, node, "t", values, &[]);
        WAIT.until_value("the node knows the schema", || write(&valid), |it| *it == Outcome::Written);
        for invalid in [framed(id + 1, b"\x02"), framed(id, b"\xff")] {
            assert!(matches!(write(&[valid[0].clone(), invalid]), Outcome::Invalid(1, _)));
        }
        assert!(node.sample("weir_replication_bytes_total{path=\"bucket\"}") > Some(0.0));
    }
}
