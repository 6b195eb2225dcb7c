//! Tests of `weir cluster rebalance` and `weir broker drain` with traffic, disks, throttles and lost brokers.

use std::time::Duration;

use serde_json::json;
use tests::command::{Cli, weir, weir_json, weir_with_input};
use tests::process::{CLUSTER_ID, Node};
use tests::wait::{Wait, ensure};

const WAIT: Wait = Wait::up_to(Duration::from_secs(30));

fn write_megabytes(cli: &Cli, count: usize) {
    weir_with_input(&cli.0, "produce t", ("x".repeat(99_999) + "\n").repeat(10 * count)).out();
}

fn is_throttled(cli: &Cli) -> bool {
    cli.run("config describe broker 1").out().contains("leader.replication.throttled.rate")
}

#[test]
fn traffic_is_measured_and_includes_reads() {
    let node = Node::start(&[]);
    let cli = Cli(node.bootstrap());
    cli.run("topic create t -p 1").out();
    write_megabytes(&cli, 1);
    for times in [1.0, 2.0, 3.0] {
        let row = &weir_json(&cli.0, "cluster rebalance")[0];
        let rate = |name: &str| row[format!("{name}_bytes_per_second")].as_f64().unwrap();
        assert!((rate("traffic") / rate("written") - times).abs() < 0.1, "{row}");
        cli.run("consume t --from earliest -e").out();
    }
}

#[test]
fn a_cordon_outlasts_a_drain_and_a_rebalance_empties_or_fills_the_disk() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [first, second] = dirs.each_ref().map(|dir| dir.path().to_str().unwrap());
    let node = Node::start(&[&format!("log.dirs={first},{second}")]);
    let cli = Cli(node.bootstrap());
    let await_open = |count: usize| {
        WAIT.until("the cordons apply", || {
            cli.run("cluster log-dirs").out().matches("online").count() == count
        });
    };
    let on_first = || {
        cli.rows("cluster log-dirs --partitions --topic t", &["log_dir"]).to_string().matches(first).count()
    };
    let cordon = format!("config set broker 1 cordoned.log.dirs={first}");
    cli.run(&cordon).out();
    cli.run("broker drain 1 --execute").out();
    await_open(0);
    cli.run("broker drain 1 --cancel").out();
    await_open(1);
    WAIT.until("the broker accepts replicas", || cli.run("topic create t -p 6").code == 0);
    cli.produce("t", 0..100);
    assert_eq!(on_first(), 0);

    cli.run("config delete broker 1 cordoned.log.dirs").out();
    await_open(2);
    cli.run("cluster rebalance --execute").out();
    assert_eq!(on_first(), 3);
    cli.run(&cordon).out();
    await_open(1);
    cli.run("cluster rebalance --execute --throttle 100MB/s").out();
    assert_eq!(on_first(), 0);
    assert_eq!(cli.run("consume t --from earliest -e").out().lines().count(), 100);
}

#[test]
fn a_second_drain_replaces_a_dead_target_and_clears_the_throttle_of_the_first() {
    let mut nodes = Node::cluster(3, &[CLUSTER_ID, "replica.fetch.max.bytes=100000"]);
    let cli = Cli(nodes[0].bootstrap());
    cli.run("topic create t -p 1 -r 1").out();
    cli.run("partition reassign t --brokers 1 --execute").out();
    write_megabytes(&cli, 4);
    cli.run("broker drain 1 --execute --throttle 1000 --no-wait").out();
    cli.await_rows("partition reassign --list", &["new_replicas"], &json!([[[2]]]));
    assert_eq!(nodes[1].stop(), Some(0));
    WAIT.until("the waiting command names the target", || {
        let output = weir(&cli.0, "partition reassign --list --wait --timeout 1");
        ensure(output.err.contains("broker 2 is down"), format!("{output:?}"))
    });
    cli.run("broker drain 1 --execute --throttle 1GB/s --no-wait").out();
    cli.await_rows("partition list t", &["replicas"], &json!([[[3]]]));
    cli.run("broker drain 1 --execute").out();
    assert!(!is_throttled(&cli));
}

#[test]
fn replicas_of_an_unregistered_broker_are_replaced_and_leftover_throttles_are_cleared() {
    let mut nodes = Node::cluster(3, &[CLUSTER_ID, "weir.balancer.mode=off"]);
    let cli = Cli(nodes[0].bootstrap());
    cli.run("topic create t -p 6 -r 2").out();
    assert_eq!(nodes[2].stop(), Some(0));
    WAIT.until("the plan names the broker", || cli.run("cluster rebalance").err.contains("broker 3 is down"));
    cli.run("broker unregister 3 --force").out();
    for command in ["cluster rebalance --execute", "partition reassign --verify"] {
        cli.run("config set topic t leader.replication.throttled.replicas=0:1").out();
        cli.run("config set broker 1 leader.replication.throttled.rate=1000000").out();
        assert!(is_throttled(&cli));
        cli.run(command).out();
        assert!(!is_throttled(&cli), "{command}");
    }
    cli.await_rows("broker list", &["replicas", "out_of_sync"], &json!([[6, 0], [6, 0]]));
}
