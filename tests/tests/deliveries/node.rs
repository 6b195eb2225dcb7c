//! What deliveries get from their node: the allowed list, schemas, and nothing while none exists.

use std::process::Command;

use serde_json::json;
use tests::command::Cli;
use tests::process::{Node, free_port, runtimes, weir_binary};
use tests::wait::WAIT;

use crate::deliveries::support::{Lake, has_delivery_threads, produce};

#[test]
fn a_node_allows_no_destination_and_has_no_threads_or_metrics_for_deliveries() {
    let (node, lake) = (Node::start(&[]), Lake::new());
    let cli = Cli(node.bootstrap());
    cli.run("topic create t").out();
    assert_eq!(cli.rows("delivery list", &["delivery"]), json!([]));
    assert!(!has_delivery_threads(node.pid()));
    assert!(!node.http("/metrics").unwrap().1.contains("weir_delivery"));
    for url in [lake.url(), format!("http://127.0.0.1:{}/", free_port())] {
        cli.assert_fails(&format!("delivery create d --topic t --to {url} --force"), "is not allowed");
    }
}

#[test]
fn an_invalid_allowed_list_stops_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(weir_binary());
    command.current_dir(&dir).args([
        "server",
        "--check",
        "--set",
        "weir.delivery.allowed.destinations=s3://lake/*",
    ]);
    let output = runtimes::output(command, b"");
    assert!(output.code == 1 && output.err.contains("weir.delivery.allowed.destinations"), "{output:?}");
}

#[test]
fn schemas_come_from_the_built_in_registry_or_from_an_allowed_one() {
    let (lake, address) = (Lake::new(), format!("127.0.0.1:{}", free_port()));
    let allowed = format!("{},http://{address}", lake.setting());
    let node = Node::start(&[&allowed, &format!("weir.registry.address={address}")]);
    let (cli, registry) = (Cli(node.bootstrap()), format!("http://{address}"));
    cli.run("topic create t").out();
    let schema = br#"{"type":"record","name":"R","fields":[{"name":"n","type":"long"}]}"#;
    runtimes::run(
        cli.command(&format!("schema register t-value - --format avro --registry {registry}")),
        schema,
    );
    runtimes::run(cli.command(&format!("produce t --encode --registry {registry}")), b"{\"n\":0}\n");
    let create = format!("delivery create d --topic t --to {} --from earliest --interval 1s", lake.url());
    let elsewhere = format!("{create} --dry-run --set schema.registry.url=http://127.0.0.1:{}", free_port());
    cli.assert_fails(&elsewhere, "is not allowed");
    assert!(
        cli.run(&format!("{create} --dry-run --set schema.registry.url={registry}"))
            .out()
            .contains(r#"{"n":0}"#)
    );
    cli.run(&create).out();
    lake.await_numbers(0..1);
}

#[test]
fn a_delivery_continues_after_a_restart_and_reports_a_recreated_topic() {
    let lake = Lake::new();
    let mut node = Node::start(&[&lake.setting()]);
    let cli = Cli(node.bootstrap());
    cli.run("topic create t").out();
    cli.run(&format!("delivery create d --topic t --to {} --interval 1s", lake.url())).out();
    produce(&cli, 1, 0..10);
    node.kill();
    node.launch();
    produce(&cli, 1, 10..20);
    lake.await_numbers(0..20);
    WAIT.until("the records are counted", || {
        node.sample(r#"weir_delivery_records_total{delivery="d"}"#) >= Some(10.0)
    });

    cli.run("topic delete t").out();
    cli.run("topic create t").out();
    produce(&cli, 1, 20..25);
    cli.await_rows("delivery list", &["state"], &json!([["stopped"]]));
    cli.run("delivery reset d --from earliest --execute").out();
    lake.await_numbers(0..25);
}
