//! Tasks spread over brokers and workers, and move when one fails. Each record still arrives once.

use std::time::Duration;

use tests::command::Cli;
use tests::process::{Node, signal, wait_or_kill};
use tests::wait::LONG_WAIT;

use crate::deliveries::support::{Lake, WorkerProcess, await_workers, has_delivery_threads, produce};

#[test]
fn the_tasks_of_a_killed_dispatcher_move_to_the_other_brokers() {
    let lake = Lake::new();
    let fast = [
        "broker.session.timeout.ms=3000",
        "broker.heartbeat.interval.ms=300",
        "default.replication.factor=3",
    ];
    let mut nodes =
        Node::cluster(3, &[&fast[..], &["cluster.id=MkU3OEVBNTcwNTJENDM2Qk", &lake.setting()]].concat());
    let cli = Cli(Node::bootstrap_of(&nodes));
    cli.run("topic create t -p 6").out();
    produce(&cli, 6, 0..600);
    let options = "--tasks 3 --interval 1s --batch-bytes 2048 --from earliest";
    cli.run(&format!("delivery create d --topic t --to {} {options}", lake.url())).out();
    await_workers(&cli, &["broker 1", "broker 2", "broker 3"]);
    produce(&cli, 6, 600..1200);
    nodes[0].kill();
    let cli = Cli(Node::bootstrap_of(&nodes[1..]));
    produce(&cli, 6, 1200..1800);
    lake.await_numbers(0..1800);
    let running = r#"weir_delivery_state{delivery="d",state="running"}"#;
    LONG_WAIT.until("the next broker has the metrics", || nodes[1].sample(running) == Some(1.0));
    assert_eq!(nodes[2].sample(running), None);

    nodes[0].launch();
    await_workers(&cli, &["broker 1", "broker 2", "broker 3"]);
    produce(&cli, 6, 1800..1860);
    lake.await_numbers(0..1860);
}

#[test]
fn separate_workers_share_the_tasks_and_survive_each_other() {
    let lake = Lake::new();
    let node = Node::start(&[&lake.setting(), "weir.delivery.run.on.brokers=false"]);
    let cli = Cli(node.bootstrap());
    cli.run("topic create t -p 2").out();
    let create =
        format!("delivery create d --topic t --to {} --tasks 2 --interval 1s --batch-bytes 1024", lake.url());
    cli.assert_fails(&create, "no worker is running");
    let start = |name: &str| WorkerProcess::start(cli.command(&format!("delivery worker --name {name}")));
    let (mut a, b) = (start("a"), start("b"));
    cli.run(&create).out();
    produce(&cli, 2, 0..500);
    await_workers(&cli, &["a", "b"]);

    // A worker that hangs loses its task, and must not write its batch again when it continues.
    produce(&cli, 2, 500..1000);
    signal(b.0.id(), "-STOP");
    await_workers(&cli, &["a", "a"]);
    produce(&cli, 2, 1000..1100);
    lake.await_numbers(0..1100);
    signal(b.0.id(), "-CONT");
    await_workers(&cli, &["a", "b"]);

    produce(&cli, 2, 1100..1500);
    signal(a.0.id(), "-TERM");
    assert!(wait_or_kill(&mut a.0, Duration::from_secs(60)).success());
    await_workers(&cli, &["b", "b"]);
    lake.await_numbers(0..1500);
    assert!(has_delivery_threads(b.0.id()) && !has_delivery_threads(node.pid()));
}
