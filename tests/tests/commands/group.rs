//! Tests `weir group` and `weir consume` with consumer, share and streams groups, against Weir and Kafka.

use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::process::{Child, Stdio};
use std::sync::mpsc;

use protocol::ApiKey;
use serde_json::json;
use tests::kafka::Kafka;
use tests::process::requests::send_until;
use tests::process::{CLUSTER_ID, Node, Server, runtimes, signal};
use tests::wait::LONG_WAIT;

use tests::command::{Cli, weir_command};

const SETTINGS: &[&str] = &[
    "offsets.topic.num.partitions=3",
    "offsets.topic.replication.factor=1",
    "share.coordinator.state.topic.num.partitions=3",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "group.consumer.min.heartbeat.interval.ms=200",
    "group.consumer.heartbeat.interval.ms=200",
    "group.share.min.heartbeat.interval.ms=200",
    "group.share.heartbeat.interval.ms=200",
    "group.streams.initial.rebalance.delay.ms=0",
    // Nothing expires during a test.
    "group.share.max.record.lock.duration.ms=600000",
    "group.share.record.lock.duration.ms=600000",
    "group.share.max.session.timeout.ms=600000",
    "group.share.session.timeout.ms=600000",
    "group.streams.max.session.timeout.ms=600000",
    "group.streams.session.timeout.ms=600000",
];

#[track_caller]
fn assert_each_once(mut numbers: Vec<u32>, expected: Range<u32>) {
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(expected));
}

/// A running `weir consume`.
struct Consumer(Child);

impl Consumer {
    /// It blocks when its output pipe is full.
    fn start(cli: &Cli, options: &str) -> Consumer {
        Consumer(cli.command(&format!("consume {options}")).stdout(Stdio::piped()).spawn().unwrap())
    }

    fn sending_to(mut self, sender: mpsc::Sender<u32>) -> Consumer {
        let mut lines = BufReader::new(self.0.stdout.take().unwrap()).lines();
        std::thread::spawn(move || lines.try_for_each(|line| sender.send(line.unwrap().parse().unwrap())));
        self
    }

    fn interrupt(mut self) {
        signal(self.0.id(), "-INT");
        assert!(self.0.wait().unwrap().success());
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// `option` is `--group` or `--share`. The topic and the group have the name of the group type.
fn check_life_cycle(cli: &Cli, kind: &str, option: &str) {
    cli.create(kind, 1);
    for broker in cli.0.split(',').map(|address| Cli(address.to_owned())) {
        LONG_WAIT
            .until("each broker has the topic", || broker.run(&format!("topic offsets {kind}")).code == 0);
    }
    cli.produce(kind, 0..20);
    let member = format!("{kind} {option} {kind} --from earliest");
    let first = cli.consume(&format!("{member} --max 7"));
    assert_eq!(first.len(), 7);
    assert_each_once([first, cli.consume(&format!("{member} --exit-at-end"))].concat(), 0..20);
    let listed = cli.rows(&format!("group list --type {kind}"), &["group", "type", "state"]);
    assert_eq!(listed, json!([[kind, kind, "Empty"]]));

    cli.produce(kind, 20..23);
    let describe = format!("group describe {kind}");
    assert_eq!(cli.rows(&describe, &["log_end_offset", "lag"]), json!([[12, 2], [11, 1]]));
    let reset = format!("group reset-offsets {kind} --all-topics --to-offset 8");
    assert_eq!(cli.rows(&reset, &["new_offset"]), json!([[8], [8]]));
    assert_eq!(cli.rows(&describe, &["lag"]), json!([[2], [1]]), "a dry run changes nothing");
    cli.run(&format!("{reset} --execute")).out();
    assert_eq!(cli.rows(&describe, &["current_offset", "lag"]), json!([[8, 4], [8, 3]]));
    assert_each_once(cli.consume(&format!("{member} --exit-at-end")), 16..23);

    cli.assert_fails(&format!("{describe} --topology"), "requires a streams group");
    check_deletion(cli, kind, kind);
}

fn check_deletion(cli: &Cli, group: &str, topic: &str) {
    cli.run(&format!("group delete-offsets {group} --topic {topic}")).out();
    assert_eq!(cli.rows(&format!("group describe {group}"), &["topic"]), json!([]));
    cli.run(&format!("group delete {group}")).out();
    cli.assert_fails(&format!("group describe {group}"), "does not exist");
}

/// Joins the group `app` with one member, and waits until it has all tasks.
fn join_streams_group(cli: &Cli, server: &dyn Server) {
    cli.create("words", 1);
    cli.produce("words", 0..10);
    cli.assert_fails("group describe app", "does not exist");
    let subtopologies = json!([
        {"subtopologyId": "0", "sourceTopics": ["words"], "repartitionSinkTopics": ["app-by-word"]},
        {
            "subtopologyId": "1",
            "repartitionSourceTopics": [{"name": "app-by-word"}],
            "stateChangelogTopics": [{"name": "app-counts"}],
        },
    ]);
    let join = json!({
        "groupId": "app", "memberId": "m", "processId": "p", "rebalanceTimeoutMs": 600_000,
        "topology": {"subtopologies": subtopologies}, "activeTasks": [], "standbyTasks": [], "warmupTasks": [],
    });
    send_until(server, ApiKey::StreamsGroupHeartbeat, &join, "/activeTasks/1/partitions", json!([0, 1]));
}

fn check_streams_group(cli: &Cli, server: &dyn Server) {
    assert_eq!(cli.rows("group list --type streams", &["group"]), json!([["app"]]));
    assert_eq!(cli.rows("group describe app --state", &["type", "members"]), json!([["streams", 1]]));
    assert_eq!(
        cli.rows("group describe app --members", &["process_id", "active_tasks", "assignment"]),
        json!([["p", ["0_0", "0_1", "1_0", "1_1"], ["app-by-word:0,1", "words:0,1"]]])
    );
    assert_eq!(cli.rows("group describe app", &["consumer_id"]), json!([["m"], ["m"], ["m"], ["m"]]));
    let topology = json!([
        ["0", "source", ["words"]],
        ["0", "processor", []],
        ["0", "sink", ["app-by-word"]],
        ["1", "source", ["app-by-word"]],
        ["1", "processor", []],
        ["1", "changelog", ["app-counts"]],
    ]);
    assert_eq!(cli.rows("group describe --topology", &["subtopology", "type", "topics"]), topology);
    let reset = "group reset-offsets app --topic words --to-offset 2 --execute";
    cli.assert_fails(reset, "while it has members");
    let leave = json!({"groupId": "app", "memberId": "m", "memberEpoch": -1});
    send_until(server, ApiKey::StreamsGroupHeartbeat, &leave, "/errorCode", 0);
    cli.run(reset).out();
    assert_eq!(cli.rows("group describe app", &["current_offset", "lag"]), json!([[2, 3], [2, 3]]));
}

#[test]
fn consumer_and_share_groups_are_read_reset_and_deleted_on_three_brokers() {
    let nodes = Node::cluster(3, &[SETTINGS, &[CLUSTER_ID]].concat());
    let cli = Cli(Node::bootstrap_of(&nodes));
    check_life_cycle(&cli, "consumer", "--group");
    check_life_cycle(&cli, "share", "--share");
}

#[test]
fn a_streams_group_shows_its_tasks_processors_and_lag() {
    let node = Node::start(SETTINGS);
    let cli = Cli(node.bootstrap());
    join_streams_group(&cli, &node);
    assert!(cli.run("group describe app --topology").err.contains("no member has described them"));
    let nodes = json!([
        {"name": "read", "nodeType": 1, "sourceTopics": ["words"], "successors": ["split"]},
        {"name": "split", "nodeType": 2, "stores": ["seen"], "successors": ["write"]},
        {"name": "write", "nodeType": 3, "sinkTopic": "app-by-word"},
    ]);
    let description = json!({"subtopologies": [{"subtopologyId": "0", "nodes": nodes}]});
    let update = json!({"groupId": "app", "memberId": "m", "topologyDescription": description});
    send_until(&node, ApiKey::StreamsGroupTopologyDescriptionUpdate, &update, "/errorCode", 0);
    let rows = cli.rows("group describe app --topology", &["node", "stores", "successors"]);
    assert_eq!(rows[1], json!(["split", ["seen"], ["write"]]));
    check_streams_group(&cli, &node);
    cli.await_rows("group lag app", &["members", "lag"], &json!([[0, 6]]));
    check_deletion(&cli, "app", "words");
}

#[test]
fn a_reset_of_all_topics_leaves_the_repartition_topics_of_a_streams_group() {
    let node = Node::start(SETTINGS);
    let cli = Cli(node.bootstrap());
    join_streams_group(&cli, &node);
    cli.produce("app-by-word", 0..10);
    let leave = json!({"groupId": "app", "memberId": "m", "memberEpoch": -1});
    send_until(&node, ApiKey::StreamsGroupHeartbeat, &leave, "/errorCode", 0);
    cli.run("group reset-offsets app --topic words --topic app-by-word --to-latest --execute").out();
    let output = cli.run("group reset-offsets app --all-topics --to-earliest --execute");
    assert!(output.err.contains("are not reset (app-by-word)"), "{}", output.err);
    assert_eq!(
        cli.rows("group describe app", &["topic", "current_offset"]),
        json!([["app-by-word", 5], ["app-by-word", 5], ["words", 0], ["words", 0]])
    );
}

#[test]
fn the_state_of_a_streams_group_names_its_missing_source_topic() {
    let node = Node::start(SETTINGS);
    let cli = Cli(node.bootstrap());
    cli.assert_fails("group describe app", "does not exist");
    let join = json!({
        "groupId": "app", "memberId": "m", "processId": "p", "rebalanceTimeoutMs": 600_000,
        "topology": {"subtopologies": [{"subtopologyId": "0", "sourceTopics": ["words"]}]},
        "activeTasks": [], "standbyTasks": [], "warmupTasks": [],
    });
    send_until(&node, ApiKey::StreamsGroupHeartbeat, &join, "/errorCode", 0);
    assert_eq!(
        cli.rows("group describe app --state", &["state", "reason"]),
        json!([["NotReady", "source topics do not exist: words"]])
    );
}

#[test]
fn commands_work_against_kafka() {
    if !runtimes::have("kafka") {
        return;
    }
    let kafka = Kafka::cluster(1, SETTINGS);
    let cli = Cli(format!("127.0.0.1:{}", kafka[0].port));
    check_life_cycle(&cli, "consumer", "--group");
    check_life_cycle(&cli, "share", "--share");
    cli.run("group reset-offsets new --share --topic share --to-earliest --execute").out();
    cli.assert_fails("group describe new --in-flight", "do not report records in flight");
    join_streams_group(&cli, &kafka[0]);
    check_streams_group(&cli, &kafka[0]);
    check_deletion(&cli, "app", "words");
}

#[test]
fn members_print_each_record_once_while_they_join_and_leave_and_the_broker_restarts() {
    let mut node = Node::start(SETTINGS);
    let cli = Cli(node.bootstrap());
    for (name, option) in [("consumer", "--group"), ("share", "--share")] {
        cli.create(name, 1);
        let (sender, printed) = mpsc::channel();
        let start = || {
            Consumer::start(&cli, &format!("{name} {option} {name} --from earliest"))
                .sending_to(sender.clone())
        };
        let pass = |numbers: Range<u32>| {
            cli.produce(name, numbers.clone());
            assert_each_once(
                numbers.clone().map(|_| printed.recv_timeout(LONG_WAIT.timeout).unwrap()).collect(),
                numbers,
            );
        };
        let first = start();
        pass(0..100);
        let second = start();
        pass(100..200);
        cli.await_rows(&format!("group describe {name} --members"), &["partitions"], &json!([[1], [1]]));
        pass(200..300);
        first.interrupt();
        pass(300..400);
        cli.await_rows(&format!("group describe {name}"), &["lag"], &json!([[0], [0]]));
        node.kill();
        node.launch();
        pass(400..500);
        second.interrupt();
        drop(sender);
        assert_eq!(printed.recv().ok(), None);
        cli.await_rows(&format!("group lag {name}"), &["members", "lag"], &json!([[0, 0]]));
    }
}

#[test]
fn a_blocked_share_consumer_holds_its_records_and_releases_them_when_its_pipe_closes() {
    let node = Node::start(SETTINGS);
    let cli = Cli(node.bootstrap());
    cli.create("jobs", 1);
    // The record is larger than the buffer of a pipe.
    runtimes::run(cli.command("produce jobs -p 1"), format!("{}7\n", "0".repeat(500_000)).as_bytes());
    cli.run("group reset-offsets workers --share --topic jobs --to-earliest --execute").out();
    let mut blocked = Consumer::start(&cli, "jobs --share workers");
    let columns = ["partition", "first_offset", "last_offset", "state", "delivery_count", "client_id"];
    cli.await_rows("group describe --in-flight", &columns, &json!([[1, 0, 0, "acquired", 1, "weir"]]));
    let member = cli.rows("group describe workers --members", &["consumer_id"]);
    assert_eq!(cli.rows("group describe workers --in-flight", &["consumer_id"]), member);
    cli.await_rows("group lag workers", &["members", "lag"], &json!([[1, 1]]));

    cli.assert_fails("group delete workers", "NON_EMPTY_GROUP");
    cli.assert_fails("group delete-offsets workers --topic jobs", "NON_EMPTY_GROUP");
    cli.assert_fails("group delete-offsets workers --topic jobs:1", "only for whole topics");
    cli.assert_fails("consume jobs --group workers", "cannot join group workers");

    drop(blocked.0.stdout.take());
    assert!(blocked.0.wait().unwrap().success());
    assert_eq!(cli.consume("jobs --share workers --exit-at-end"), [7]);
    assert_eq!(cli.rows("group describe workers --in-flight", &columns), json!([]));
}

#[test]
fn a_member_continues_while_its_coordinator_is_away_for_longer_than_the_timeout() {
    let mut nodes = Node::cluster(3, &[SETTINGS, &[CLUSTER_ID, "offsets.topic.num.partitions=1"]].concat());
    let cli = Cli(Node::bootstrap_of(&nodes));
    cli.create("t", 3);
    let mut command = weir_command(&cli.0, &["consume", "t", "--group", "g", "--from", "earliest"]);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut notes = BufReader::new(child.stderr.take().unwrap()).lines();
    let (sender, printed) = mpsc::channel();
    let member = Consumer(child).sending_to(sender);
    let pass = |numbers: Range<u32>| {
        cli.produce("t", numbers.clone());
        assert_each_once(
            numbers.clone().map(|_| printed.recv_timeout(LONG_WAIT.timeout).unwrap()).collect(),
            numbers,
        );
    };
    pass(0..2);
    cli.await_rows("group describe g", &["lag"], &json!([[0], [0]]));

    let (id, _) = nodes[0].wait_for_leader("__consumer_offsets", "a leader", |(leader, _)| leader > 0);
    let coordinator = nodes.iter_mut().find(|node| node.id() == id).unwrap();
    coordinator.stop();
    let note = notes.next().unwrap().unwrap();
    assert!(note.contains("waiting for the coordinator of group g"), "{note}");
    pass(2..4);
    coordinator.launch();
    cli.await_rows("group describe g", &["lag"], &json!([[0], [0]]));
    member.interrupt();
    assert_eq!(printed.recv().ok(), None);
}
