//! The balancer on real nodes in three racks, under load. `BALANCER=long` uses more partitions and restarts every node.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::Stdio;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::{Value, json};
use tests::command::{Cli, weir_json};
use tests::process::{CLUSTER_ID, Node};
use tests::wait::{LONG_WAIT, WAIT, ensure};

const LOST_AFTER_MS: u64 = 2000;

fn is_long() -> bool {
    std::env::var("BALANCER").is_ok_and(|form| form == "long")
}

/// The nodes 1 to 3 are also controllers. The rack of a node is its id modulo 3.
fn unstarted(count: u32) -> Vec<Node> {
    let lost_after = format!("weir.balancer.lost.after.ms={LOST_AFTER_MS}");
    // The disk of the machine may be nearly full.
    let settings =
        [CLUSTER_ID, &lost_after, "weir.balancer.interval.ms=500", "weir.balancer.disk.max.percent=100"];
    let mut nodes = Node::unstarted(count, &settings);
    let voters: Vec<String> =
        nodes[..3].iter().map(|it| format!("{}@127.0.0.1:{}", it.id(), it.controller_port)).collect();
    for node in &mut nodes {
        node.add_settings([
            format!("controller.quorum.voters={}", voters.join(",")),
            format!("broker.rack=r{}", node.id() % 3),
            format!("weir.audit.file={}", node.dir.path().join("audit").display()),
        ]);
        if node.id() > 3 {
            node.add_settings([
                "process.roles=broker".to_owned(),
                format!("listeners=PLAINTEXT://{}", node.bootstrap()),
            ]);
        }
    }
    nodes
}

/// The details of the balancer's actions with this name, from the audit logs.
fn audited(nodes: &[Node], action: &str) -> Vec<Value> {
    let text: String =
        nodes.iter().filter_map(|it| std::fs::read_to_string(it.dir.path().join("audit")).ok()).collect();
    let events = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    events.filter(|event| event["request"] == action).map(|event| event["asked"].clone()).collect()
}

fn ids(list: &Value) -> BTreeSet<u64> {
    list.as_array().unwrap().iter().map(|id| id.as_u64().unwrap()).collect()
}

fn copies(nodes: &[Node]) -> usize {
    audited(nodes, "StartMove").iter().map(|it| ids(&it["to"]).difference(&ids(&it["from"])).count()).sum()
}

fn partitions(cli: &Cli, topic: &str) -> Vec<Value> {
    serde_json::from_value(weir_json(&cli.0, &format!("topic describe {topic}"))).unwrap()
}

fn replicas_on(partitions: &[Value], id: u64) -> usize {
    partitions.iter().filter(|it| ids(&it["replicas"]).contains(&id)).count()
}

/// Waits until all partitions are in sync in three racks and meet the condition, and no move is left.
fn wait_until_settled(cli: &Cli, topic: &str, condition: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    LONG_WAIT.until("the balancer is done", || {
        let output = cli.run("cluster balancer -o json");
        let status: Value = serde_json::from_str(&output.out).map_err(|_| output.err)?;
        let all = partitions(cli, topic);
        let is_whole = |it: &Value| {
            let racks: BTreeSet<u64> = ids(&it["isr"]).iter().map(|id| id % 3).collect();
            racks.len() == 3 && ids(&it["replicas"]).len() == 3
        };
        let is_done = status["moves"] == json!([]) && all.iter().all(is_whole) && condition(&all);
        ensure(is_done, format!("{status} {}", json!(all))).map(|()| all)
    })
}

fn create(cli: &Cli, topic: &str, count: usize) {
    cli.run(&format!("topic create {topic} -p {count} -r 3 -c min.insync.replicas=2")).out();
    WAIT.until("the topic exists", || cli.run(&format!("topic offsets {topic}")).code == 0);
}

/// Writes about 50 numbered records per second.
struct Writer {
    running: mpsc::Sender<()>,
    thread: JoinHandle<u32>,
}

impl Writer {
    fn start(cli: &Cli, topic: &str, key_bytes: usize) -> Writer {
        let mut command = cli.command(&format!("produce {topic} -k :"));
        let mut producer = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        let (running, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let mut count = 0;
            while stopped.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout) {
                let line = format!("{}{count}:{count}\n", "k".repeat(key_bytes));
                producer.stdin.as_mut().unwrap().write_all(line.as_bytes()).unwrap();
                count += 1;
            }
            assert!(producer.wait().unwrap().success(), "every record was acknowledged");
            count
        });
        Writer { running, thread }
    }

    fn assert_nothing_is_lost(self, cli: &Cli, topic: &str) {
        drop(self.running);
        let count = self.thread.join().unwrap();
        let mut read = cli.consume(&format!("{topic} --from earliest --exit-at-end"));
        read.sort_unstable();
        assert!(count > 0 && read.iter().copied().eq(0..count), "{} of {count} records", read.len());
    }
}

#[test]
fn the_replicas_of_a_destroyed_node_are_replaced_without_a_command() {
    let mut nodes = unstarted(5);
    Node::launch_all(&mut nodes);
    let cli = Cli(nodes[2].bootstrap());
    create(&cli, "t", if is_long() { 300 } else { 12 });
    let writer = Writer::start(&cli, "t", 1000);
    let before = wait_until_settled(&cli, "t", |_| cli.consume("t --from earliest --exit-at-end").len() > 50);
    nodes[0].kill();
    std::fs::remove_dir_all(nodes[0].data()).unwrap();

    let after = wait_until_settled(&cli, "t", |all| replicas_on(all, 1) == 0);
    for (before, after) in before.iter().zip(&after) {
        let expected = ids(&before["replicas"]).into_iter().map(|id| if id == 1 { 4 } else { id });
        assert_eq!(ids(&after["replicas"]), expected.collect());
    }
    writer.assert_nothing_is_lost(&cli, "t");
    assert_eq!(copies(&nodes), replicas_on(&before, 1));
    // The balancer notices the end of a move in its next round.
    WAIT.until("a finished move is audited", || !audited(&nodes, "FinishMove").is_empty());
    assert_eq!(audited(&nodes, "FinishMove")[0]["reason"], "broker 1 is lost");

    nodes[3].kill();
    let blocked =
        || [1, 2, 4].iter().filter_map(|at| nodes[*at].sample("weir_balancer_healing_blocked")).sum::<f64>();
    WAIT.until("the alert's metric rises", || blocked() == 1.0);
    assert!(cli.run("cluster balancer").out().contains("the whole rack r1 is missing"));
}

#[test]
fn a_sixth_node_gets_its_share_and_a_rolling_restart_moves_no_data() {
    let mut nodes = unstarted(6);
    Node::launch_all(&mut nodes[..5]);
    let cli = Cli(Node::bootstrap_of(&nodes[..3]));
    let count = if is_long() { 300 } else { 24 };
    create(&cli, "t", count);
    let writer = Writer::start(&cli, "t", 10);
    cli.run("config set broker default weir.balancer.mode=balance").out();
    nodes[5].launch();
    let has_share = |all: &[Value], id| replicas_on(all, id).abs_diff(count / 2) <= count / 20;
    let leads = |all: &[Value]| all.iter().any(|it| it["leader"] == 6);
    wait_until_settled(&cli, "t", |all| (1..=6).all(|id| has_share(all, id)) && leads(all));

    let copied = copies(&nodes);
    restart_slowly(&cli, &mut nodes);
    wait_until_settled(&cli, "t", |_| weir_json(&cli.0, "cluster balancer")["state"] == "idle");
    writer.assert_nothing_is_lost(&cli, "t");
    assert_eq!(copies(&nodes), copied);
}

/// Runs `weir cluster rolling-restart`. Each node stays down for longer than `weir.balancer.lost.after.ms`.
fn restart_slowly(cli: &Cli, nodes: &mut [Node]) {
    let requests = tempfile::tempdir().unwrap();
    let only = if is_long() { "" } else { " --node 4" };
    let mut command = cli.command(&format!("cluster rolling-restart --pause 0{only}"));
    let mut restart =
        command.arg("--command").arg(format!("touch {}/{{id}}", requests.path().display())).spawn().unwrap();
    let status = LONG_WAIT.until("the restart ends", || {
        for node in &mut *nodes {
            if std::fs::remove_file(requests.path().join(node.id().to_string())).is_ok() {
                node.stop();
                let stopped = std::time::Instant::now();
                WAIT.until("it would be lost", || {
                    stopped.elapsed() > Duration::from_millis(2 * LOST_AFTER_MS)
                });
                node.launch();
            }
        }
        restart.try_wait().unwrap()
    });
    assert!(status.success());
}

/// Every broker leads equally many partitions from the start, so only the traffic is uneven.
#[test]
fn a_hot_topic_is_spread_by_changes_of_leaders() {
    let mut nodes = unstarted(3);
    Node::launch_all(&mut nodes);
    let cli = Cli(nodes[0].bootstrap());
    let mut plan = Vec::new();
    for (topic, replicas) in [("hot", [1, 2, 3]), ("a", [2, 3, 1]), ("b", [3, 1, 2])] {
        create(&cli, topic, 6);
        plan.extend(
            (0..6).map(|partition| json!({"topic": topic, "partition": partition, "replicas": replicas})),
        );
    }
    let file = nodes[0].dir.path().join("plan.json");
    std::fs::write(&file, json!({"version": 1, "partitions": plan}).to_string()).unwrap();
    cli.run(&format!("partition reassign --file {} --execute", file.display())).out();
    cli.run("partition elect preferred --all").out();
    let led_by = |all: &[Value], id: u64| all.iter().filter(|it| it["leader"] == id).count();
    wait_until_settled(&cli, "hot", |all| led_by(all, 1) == 6);

    let writer = Writer::start(&cli, "hot", 20_000);
    cli.run("config set broker default weir.balancer.mode=propose").out();
    WAIT.until("it proposes", || cli.run("cluster balancer").out().contains("uneven traffic"));
    assert_eq!(led_by(&partitions(&cli, "hot"), 1), 6);
    cli.run("config set broker default weir.balancer.mode=balance").out();
    wait_until_settled(&cli, "hot", |all| (1..=3).all(|id| led_by(all, id) == 2));
    writer.assert_nothing_is_lost(&cli, "hot");
    assert_eq!(copies(&nodes), 0);
}

/// The balancer repairs the racks of `t` so slowly that its move outlasts the test.
#[test]
fn commands_and_metrics_work_beside_a_move_of_the_balancer() {
    let mut nodes = unstarted(5);
    for node in &mut nodes {
        node.add_settings(
            ["weir.balancer.bytes.per.second=1", "replica.fetch.max.bytes=1000"].map(str::to_owned),
        );
    }
    nodes[2].add_settings(["broker.rack=r1".to_owned()]);
    nodes[3].add_settings(["broker.rack=r0".to_owned()]);
    Node::launch_all(&mut nodes[..3]);
    let cli = Cli(nodes[0].bootstrap());
    create(&cli, "t", 1);
    cli.run("topic create own -p 1 -r 1").out();
    tests::command::weir_with_input(&cli.0, "produce t", ("x".repeat(600_000) + "\n").repeat(20)).out();
    Node::launch_all(&mut nodes[3..]);
    WAIT.until("the move starts", || replicas_on(&partitions(&cli, "t"), 4) == 1);

    assert_eq!(cli.rows("topic list", &["replication_factor"]), json!([[1], [3]]));
    assert!(partitions(&cli, "t --under-replicated").is_empty());
    assert!(
        nodes
            .iter()
            .all(|node| node.sample("kafka_server_replicamanager_underreplicatedpartitions") == Some(0.0))
    );
    cli.run("broker wait 4").out();
    cli.run("broker wait 5").out();
    WAIT.until("it is healthy", || cli.command("cluster health").output().unwrap().status.success());
    let notes = |line: &str| String::from_utf8(cli.command(line).output().unwrap().stderr).unwrap();
    assert!(notes("partition reassign t --cancel --dry-run").contains("starts its own moves again"));
    cli.run("partition reassign own --brokers 5 --execute --throttle 1MB/s").out();
    for entity in ["topic t", "topic own", "broker 5"] {
        assert!(!cli.run(&format!("config describe {entity}")).out().contains("throttled"), "{entity}");
    }
    cli.run("topic alter t --partitions 2").out();
    cli.await_rows("topic list", &["partitions", "replication_factor"], &json!([[1, 1], [2, 3]]));

    cli.run("broker drain 2 --execute --throttle 1 --no-wait").out();
    cli.run("config set broker default weir.balancer.mode=off").out();
    cli.run("broker drain 2 --cancel").out();
    WAIT.until("no copy stays", || ids(&partitions(&cli, "t")[0]["replicas"]).len() == 3);
    WAIT.until("nothing is counted", || weir_json(&cli.0, "cluster balancer")["rack_violations"].is_null());

    assert!(notes("controller unregister 4 --dry-run").contains("is a broker"));
    drop(nodes.pop());
    cli.await_rows("broker list", &["fenced"], &json!([[false], [false], [false], [false], [true]]));
    cli.assert_fails("broker drain 5 --cancel", "broker 5 may still be cordoned");
}
