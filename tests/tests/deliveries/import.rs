//! `weir delivery import` as a command, and beside the real sinks of Kafka Connect.

use std::process::Command;

use serde_json::json;
use tests::command::Cli;
use tests::process::{Node, runtimes, weir_binary};

use crate::deliveries::debezium::database::{Database, software};
use crate::deliveries::support::Lake;

#[test]
fn a_printed_definition_continues_at_the_offsets_of_the_connector() {
    let lake = Lake::new();
    let node = Node::start(&[&lake.setting()]);
    let cli = Cli(node.bootstrap());
    let file = lake.path().join(".definition");
    cli.run("topic create t").out();
    crate::deliveries::support::produce(&cli, 1, 0..5);
    cli.run("group reset-offsets connect-old --topic t --to-offset 3 --execute").out();
    let import = |format: &str| {
        let connector = json!({"name": "old", "config": {
            "connector.class": "io.confluent.connect.s3.S3SinkConnector", "topics": "t", "s3.bucket.name": "lake",
            "format.class": format, "rotate.interval.ms": 1000, "s3.acl.canned": "private", "transforms": "add",
            "transforms.add.type": "org.apache.kafka.connect.transforms.InsertField$Value",
            "transforms.add.static.field": "text", "transforms.add.static.value": "\"é\\(1)\n\\=#",
        }});
        let output = runtimes::output(cli.command("delivery import -"), connector.to_string().as_bytes());
        assert!(output.err.contains("no equivalent: s3.acl.canned"), "{output:?}");
        std::fs::write(&file, &output.out).unwrap();
        output.code
    };
    let create = format!("delivery create d --file {} --to {} --set aws.region=", file.display(), lake.url());
    assert_eq!(import("AvroFormat"), 1);
    cli.assert_fails(&create, "import.unresolved");
    assert_eq!(import("JsonFormat"), 0);
    cli.run(&create).out();
    lake.await_numbers(3..5);
    assert_eq!(lake.rows()[0]["text"], "\"é\\(1)\n\\=#");
    assert!(lake.path().join("topics/t/partition=0").is_dir());
}

#[test]
#[ignore = "starts Kafka Connect; run `make deliveries`"]
fn imported_deliveries_store_every_record_that_the_sinks_of_connect_store() {
    let [Some(python), Some(iceberg), Some(jdbc)] =
        ["pyiceberg", "iceberg-connect", "jdbc-connect"].map(software)
    else {
        return;
    };
    let Some(database) = Database::start() else { return };
    let lake = Lake::new();
    let node = Node::start(&[&format!("{},loopback", lake.setting())]);
    let mut command = Command::new(python);
    command.args(["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/deliveries/import/compare.py")]);
    command.arg(weir_binary()).arg(lake.path()).args([&iceberg, &jdbc]);
    command.env("PYTHONPATH", format!("{jdbc}/python")).env("WEIR_BOOTSTRAP", node.bootstrap());
    command.env("PGPORT", database.port.to_string()).envs([("PGUSER", "weir"), ("PGPASSWORD", "unused")]);
    assert!(command.status().unwrap().success());
}
