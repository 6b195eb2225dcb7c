//! The archive `services`: what a node and its bucket store from `weir.version` 2 on.
//!
//! It has schemas, deliveries, the state of the AWS listener, configurations, and the backup of these. Its secrets are
//! valid only there.

mod aws;
mod deliveries;

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use tests::archive::unpack;
use tests::command::weir_command;
use tests::kafka::CommandOutput;
use tests::process::{Node, free_port, runtimes};
use tests::wait::{WAIT, ensure};

use super::log_ins::{self, PASSWORD, USER};
use super::{SERVICES, archive, description, save};

/// 32 zero bytes.
const BACKUP_KEY: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
const TIERED: &str = "remote.storage.enable=true";
/// Each format has a topic with its name.
const SCHEMAS: [(&str, &str); 3] = [
    ("avro", r#"{"type":"record","name":"Row","fields":[{"name":"n","type":"int"}]}"#),
    ("protobuf", r#"syntax = "proto3"; message Row { int32 n = 1; }"#),
    ("json", r#"{"type":"object","properties":{"n":{"type":"integer"}}}"#),
];
/// Commands whose output is the same after a start and after a restore.
const QUERIES: &[&str] = &[
    "acl list",
    "quota list",
    "user list",
    "user key list",
    "configuration list",
    "configuration history",
    "configuration show main:1",
    "configuration show main:2",
    "schema list",
    "schema list --deleted",
    "schema show avro-value",
    "schema show protobuf-value",
    "schema show json-value",
    "schema show outer",
    "schema compatibility avro-value",
    "schema mode json-value",
    "consume avro --decode --allow-undecodable --from earliest -e",
    "consume protobuf --decode --from earliest -e",
    "consume json --decode --from earliest -e",
    "consume compacted --from earliest -e",
    "consume trimmed --from earliest -e",
    "consume plain.dead-letters --read-committed --from earliest -e",
];

/// One node with all services, which require authentication.
struct Cluster {
    node: Node,
    registry_port: u16,
    aws_port: u16,
    function_url: String,
}

impl Cluster {
    fn unstarted(bucket: &Path, function: deliveries::Function) -> Cluster {
        let mut node = SERVICES.unstarted(bucket).remove(0);
        let (registry_port, aws_port, function_url) = (free_port(), free_port(), function.serve());
        log_ins::require(&mut node);
        node.working_dir = node.dir.path().to_owned();
        std::fs::create_dir(node.working_dir.join("lake")).unwrap();
        node.add_settings([
            format!("weir.registry.address=127.0.0.1:{registry_port}"),
            format!("weir.aws.address=127.0.0.1:{aws_port}"),
            format!("weir.aws.destinations=lake={}/firehose", deliveries::LAKE),
            format!("weir.aws.functions=handler=function+{function_url}"),
            format!("weir.delivery.allowed.destinations={},{function_url}", deliveries::LAKE),
            format!("weir.remote.backup.key={BACKUP_KEY}"),
            format!("super.users=User:ANONYMOUS;User:{USER}"),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
            "weir.remote.copy.max.delay.ms=1000".to_owned(),
            "weir.remote.backup.interval.ms=1000".to_owned(),
            "offsets.topic.num.partitions=2".to_owned(),
            "transaction.state.log.num.partitions=2".to_owned(),
        ]);
        Cluster { node, registry_port, aws_port, function_url }
    }

    fn try_run(&self, line: &str, input: &str) -> CommandOutput {
        let mut command = weir_command(&self.node.bootstrap(), line);
        let registry = format!("http://{USER}:{PASSWORD}@127.0.0.1:{}", self.registry_port);
        command.env("WEIR_SCHEMA_REGISTRY", registry);
        runtimes::output(command, input.as_bytes())
    }

    fn run_with_input(&self, line: &str, input: &str) -> String {
        let output = self.try_run(line, input);
        assert_eq!(output.code, 0, "{line}: {output:?}");
        output.out
    }

    fn run(&self, line: &str) -> String {
        self.run_with_input(line, "")
    }

    /// The rows or records that a command prints. It is repeated while a service loads its state.
    fn rows(&self, line: &str) -> Vec<Value> {
        let output =
            WAIT.until_value(line, || self.try_run(&format!("{line} -o json"), ""), |it| it.code == 0);
        let values = serde_json::Deserializer::from_str(&output.out).into_iter::<Value>().map(Result::unwrap);
        values.flat_map(|value| value.as_array().cloned().unwrap_or_else(|| vec![value])).collect()
    }

    fn values(&self, topic: &str) -> String {
        self.run(&format!("consume {topic} --from earliest -e"))
    }

    fn contents(&self) -> Value {
        let commands: Value = QUERIES.iter().map(|line| (*line, self.rows(line))).collect();
        json!({"commands": commands, "aws": aws::describe(self), "deliveries": deliveries::describe(self)})
    }
}

pub(super) fn write(release: &Path) {
    let all = tempfile::tempdir().unwrap();
    let bucket = all.path().join("bucket");
    std::fs::create_dir(&bucket).unwrap();
    let mut cluster = Cluster::unstarted(&bucket, deliveries::Function::Archived);
    if let Some(binary) = std::env::var_os("RELEASED_WEIR") {
        cluster.node.binary = std::fs::canonicalize(binary).unwrap();
    }
    cluster.node.launch();
    fill_metadata(&cluster);
    fill_schemas(&cluster);
    for (topic, config) in [("trimmed", TIERED), ("gone", TIERED), ("compacted", "cleanup.policy=compact")] {
        cluster.run(&format!("topic create {topic} -p 1 -c {config}"));
        cluster.run_with_input(&format!("produce {topic} -k ="), "a=1\nb=2\n");
    }
    cluster.run("config set topic compacted weir.remote.backup.enable=true");
    aws::fill(&cluster);
    deliveries::fill(&cluster);
    await_backup(&bucket);
    cluster.run_with_input("produce trimmed", "3\n");
    cluster.run_with_input("produce compacted -k =", "c=3\n");
    cluster.run("topic delete-records trimmed --before 2");
    cluster.run("topic delete gone");
    await_backup(&bucket);
    save(release, &SERVICES, &cluster.contents(), &mut [cluster.node], all.path());
}

fn fill_metadata(cluster: &Cluster) {
    cluster.run_with_input(&format!("user set {USER} --password-file -"), PASSWORD);
    cluster.run("acl add --allow-principal User:reader --operation Read --topic avro");
    cluster.run("quota set --user reader consumer_byte_rate=1000000");
    for (revision, file) in [(1, "num.partitions=2\n"), (2, "num.partitions=3\n")] {
        cluster.run_with_input(
            &format!("configuration store main /dev/stdin --description step-{revision}"),
            file,
        );
        cluster.run(&format!("configuration apply main:{revision} --execute"));
    }
}

fn fill_schemas(cluster: &Cluster) {
    cluster.rows("schema list");
    for (format, schema) in SCHEMAS {
        cluster.run_with_input(&format!("schema register {format}-value - --format {format}"), schema);
        cluster.run(&format!("topic create {format} -p 1 -c {TIERED}"));
        cluster.run_with_input(&format!("produce {format} --encode"), "{\"n\":1}\n{\"n\":2}\n");
    }
    let outer = r#"{"type":"record","name":"Outer","fields":[{"name":"row","type":"Row"}]}"#;
    cluster.run_with_input("schema register outer - --format avro --reference Row=avro-value", outer);
    cluster.run_with_input("schema register deleted - --format avro", r#""string""#);
    cluster.run("schema delete deleted");
    cluster.run("schema compatibility avro-value --set FULL");
    cluster.run("schema mode json-value --set READONLY");
    cluster.run("config set topic protobuf weir.value.schema.payload.validation=true");
}

/// Waits until the bucket has a point in time with all earlier changes.
fn await_backup(bucket: &Path) {
    // The offsets of a point are up to a second older than the point.
    let point_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64 + 1000;
    let point = protocol::calendar::in_utc(point_ms);
    let mut other = Cluster::unstarted(bucket, deliveries::Function::Current);
    other.node.launch();
    WAIT.every_ms(300).until(&format!("the bucket has the point {point}"), || {
        let report = other.rows("cluster restore --time latest --dry-run");
        ensure(report[0]["restored_until"].as_str() > Some(&point), &report[0])
    });
}

/// Opens the directory twice, because the first start may rewrite files.
pub(super) fn open(release: &Path) {
    let (expected, _) = description(release, &SERVICES);
    let bucket = tempfile::tempdir().unwrap();
    unpack(&archive(release, &SERVICES), Some("bucket"), bucket.path());
    let mut cluster = Cluster::unstarted(bucket.path(), deliveries::Function::Current);
    unpack(&archive(release, &SERVICES), Some("node-1"), cluster.node.dir.path());
    cluster.node.launch();
    assert_contains(&cluster.contents(), &expected, &format!("{}, first start", release.display()));
    assert_eq!(cluster.node.stop(), Some(0));
    cluster.node.launch();
    assert_contains(&cluster.contents(), &expected, &format!("{}, second start", release.display()));

    deliveries::check_opened(&cluster);
    cluster.run("topic restore trimmed --expired --as untrimmed");
    assert_eq!(cluster.values("untrimmed"), "1\n2\n3\n");
    check_changes(&cluster);
}

/// Starts an empty node beside the bucket of the archive.
pub(super) fn restore(release: &Path) {
    let (expected, _) = description(release, &SERVICES);
    let bucket = tempfile::tempdir().unwrap();
    unpack(&archive(release, &SERVICES), Some("bucket"), bucket.path());
    let mut cluster = Cluster::unstarted(bucket.path(), deliveries::Function::Current);
    cluster.node.launch();
    cluster.run_with_input("cluster restore --time latest --key-file /dev/stdin", BACKUP_KEY);
    assert_contains(&cluster.contents(), &expected, &format!("{}, restored", release.display()));

    deliveries::check_restored(&cluster);
    check_changes(&cluster);
}

/// Checks that the stored state applies to new requests.
fn check_changes(cluster: &Cluster) {
    cluster.run("topic restore gone");
    assert_eq!(cluster.values("gone"), "1\n2\n");

    let rejected = cluster.try_run("produce protobuf", "no schema\n");
    assert!(rejected.code == 1 && rejected.err.contains("is invalid"), "{rejected:?}");
    cluster.run_with_input("produce protobuf --encode", "{\"n\":3}\n");
    cluster.run_with_input("schema register new - --format avro", r#""long""#);
    assert_eq!(cluster.rows("schema show new")[0]["id"], 6, "the archive has five schemas");

    assert_eq!(cluster.rows("topic create second-revision")[0]["partitions"], 3);
    cluster.run("configuration rollback --execute");
    assert_eq!(cluster.rows("topic create first-revision")[0]["partitions"], 2);
    aws::check_changes(cluster);
}

/// Like `assert_eq!`, but allows the fields that a later release adds to an object.
fn assert_contains(found: &Value, expected: &Value, path: &str) {
    match (found, expected) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().for_each(|(name, it)| assert_contains(&found[name], it, &format!("{path}/{name}")));
        }
        (Value::Array(found), Value::Array(rows)) if found.len() == rows.len() => {
            found.iter().zip(rows).for_each(|(found, row)| assert_contains(found, row, path));
        }
        _ => assert_eq!(found, expected, "{path}"),
    }
}
