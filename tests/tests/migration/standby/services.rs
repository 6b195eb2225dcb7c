//! The schema registry, access keys and Kinesis streams in a pair.

use std::process::Command;

use serde_json::{Value, json};
use tests::command::Arguments as _;
use tests::process::{free_port, runtimes};
use tests::secured::Secured;

use super::{SMALL, Site, WAIT, mirrored};

const KEY_ID: &str = "FAKEKEYOFTHESTANDBY0";
const SECRET: &str = "fake-secret-of-the-standby";

/// Returns the status and the body. A request without a body is a GET.
fn call(port: u16, path: &str, options: &[&str], body: &Value) -> (u16, Value) {
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--max-time", "60", "--noproxy", "*", "-w", "\n%{http_code}"]).args(options);
    if !body.is_null() {
        curl.args(["--data-raw", &body.to_string()]);
    }
    curl.arg(format!("http://127.0.0.1:{port}{path}"));
    let output = runtimes::run(curl, b"");
    let (body, status) = output.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), serde_json::from_str(body).unwrap_or_default())
}

/// Repeats a request until it succeeds.
fn await_body(request: impl Fn() -> (u16, Value)) -> Value {
    WAIT.every_ms(200).until_value("the request succeeds", request, |(status, _)| *status == 200).1
}

struct Registry(u16);

impl Registry {
    fn start(site: &mut Site) -> Registry {
        let port = free_port();
        site.node.stop();
        site.node.add_settings([format!("weir.registry.address=127.0.0.1:{port}")]);
        site.node.launch();
        Registry(port)
    }

    fn register(&self, subject: &str, primitive: &str) -> (u16, Value) {
        let body = json!({"schema": format!("{primitive:?}")});
        call(
            self.0,
            &format!("/subjects/{subject}/versions"),
            &["-H", "Content-Type: application/json"],
            &body,
        )
    }

    fn await_schema(&self, subject: &str, primitive: &str) {
        let read = || call(self.0, &format!("/subjects/{subject}/versions/1"), &[], &Value::Null).1;
        let schema = format!("{primitive:?}");
        WAIT.every_ms(200).until_value("the registry has the schema", read, |it| it["schema"] == schema);
    }
}

#[test]
fn schemas_are_copied_and_a_failover_never_reuses_the_id_of_a_lost_one() {
    let [mut east, mut west] = mirrored("--standby", &[]);
    let [old, new] = [&mut east, &mut west].map(Registry::start);
    await_body(|| old.register("copied", "int"));
    new.await_schema("copied", "int");
    assert_eq!(new.register("early", "long").0, 500, "clients retry it");

    west.run("mirror pause dr");
    let lost = await_body(|| old.register("both", "long"));
    west.run("mirror failover dr --force --execute");
    assert_ne!(await_body(|| new.register("both", "string"))["id"], lost["id"]);
    west.run("mirror rejoin dr --execute");
    old.await_schema("both", "string");

    let replay = west.cli.run("mirror replay dr --execute");
    assert!(replay.code == 0 && replay.err.contains("--topic _schemas"), "{replay:?}");
    await_body(|| new.register("later", "float"));
    new.await_schema("both", "string");
    west.run("mirror replay dr --topic _schemas --execute");
    new.await_schema("both", "long");
    await_body(|| new.register("last", "double"));
}

fn kinesis(port: u16, operation: &str, mut body: Value) -> (u16, Value) {
    body["StreamName"] = "clicks".into();
    let options = format!(
        "--aws-sigv4 aws:amz:us-east-1:kinesis --user {KEY_ID}:{SECRET} -H X-Amz-Target:Kinesis_20131202.{operation} \
         -H Content-Type:application/x-amz-json-1.1"
    );
    call(port, "/", &options.to_list(), &body)
}

#[test]
fn a_stream_and_its_access_key_work_after_each_promotion() {
    let ports = [free_port(), free_port()];
    let [east, mut west] =
        ports.map(|port| Secured::start(1, &[&format!("weir.aws.address=127.0.0.1:{port}"), SMALL[0]]));
    let run = |site: &Secured, line: &str| site.administer(&line.to_list(), SECRET);
    let [from, back] = [&east, &west].map(Secured::link_file);
    run(&west, &format!("mirror create dr --standby --from {from} --back {back}"));
    run(&east, &format!("user key create ann --id {KEY_ID} --secret-file -"));
    run(&east, "acl add --allow-principal User:ann --topic clicks");
    await_body(|| kinesis(ports[0], "CreateStream", json!({"ShardCount": 2})));
    let put = |site: usize| kinesis(ports[site], "PutRecord", json!({"PartitionKey": "key", "Data": "MQ=="}));
    let first = await_body(|| put(0));
    let shards = |site: usize| kinesis(ports[site], "ListShards", json!({}));
    WAIT.until_value("the stream is copied", || shards(1), |copy| *copy == shards(0));
    assert!(put(1).0 >= 500, "the SDKs retry it");

    run(&west, "mirror switchover dr --execute");
    let start = json!({"ShardId": first["ShardId"], "ShardIteratorType": "TRIM_HORIZON"});
    let iterator = await_body(|| kinesis(ports[1], "GetShardIterator", start.clone()));
    let page = await_body(|| kinesis(ports[1], "GetRecords", iterator.clone()));
    assert_eq!(page["Records"][0]["SequenceNumber"], first["SequenceNumber"]);

    run(&east, "mirror pause dr");
    let lost = await_body(|| put(1));
    assert_eq!(lost["ShardId"], first["ShardId"]);
    west.nodes[0].kill();
    run(&east, "mirror failover dr --execute");
    let next = await_body(|| put(0));
    assert!(next["ShardId"] != lost["ShardId"] && next["SequenceNumber"] != lost["SequenceNumber"], "{next}");
}
