//! Keeps transactions open across a rolling restart, an upgrade and changes of `transaction.version`.

use std::process::Stdio;
use std::time::Duration;

use tests::archive::unpack;
use tests::command::{weir, weir_command, weir_with_input};
use tests::process::{CLUSTER_ID, ClientProcess, Node, root, runtimes, weir_binary};

use crate::rolling_restart::{CPU, restart_hook, serve_restarts};

/// The Java client uses transaction protocol 2 if the cluster has it. librdkafka always uses protocol 1.
const LIBRARIES: [&str; 2] = ["java", "librdkafka"];
const PARTITIONS: u32 = 3;
const SETTINGS: &[&str] = &[
    CLUSTER_ID,
    "group.initial.rebalance.delay.ms=0",
    "log.retention.ms=-1",
    "offsets.topic.replication.factor=3",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.replication.factor=3",
    "transaction.state.log.min.isr=2",
    "transaction.state.log.num.partitions=3",
];

/// The producers of one client library. They write to the topic that is named after the library.
struct Application {
    client: ClientProcess,
    /// The committed values, which are the same in every partition.
    expected: Vec<String>,
    consumed: i64,
}

impl Application {
    fn start(library: &'static str, nodes: &[Node]) -> Application {
        let client = ClientProcess::transactional(library, &Node::bootstrap_of(nodes));
        let application = Application { client, expected: Vec::new(), consumed: 0 };
        let input = application.input();
        for (topic, partitions) in [(library, PARTITIONS), (&input, 1)] {
            let partitions = partitions.to_string();
            let create =
                ["topic", "create", topic, "-p", &partitions, "-r", "3", "-c", "min.insync.replicas=2"];
            weir(&nodes[0].bootstrap(), &create).out();
            for node in nodes {
                node.wait_for_leader(topic, "three in sync", |(_, isr)| isr == 3);
            }
        }
        weir_with_input(
            &nodes[0].bootstrap(),
            &["produce", &input],
            (0..10).map(|n| format!("{n}\n")).collect::<String>(),
        )
        .out();
        application
    }

    /// The name of the input topic and of the group that consumes it.
    fn input(&self) -> String {
        format!("{}-input", self.client.library)
    }

    fn init(&mut self, producers: &[&str]) {
        for name in producers {
            self.client.run(&format!("init {name} {}-{name} {}", self.client.library, self.input()));
        }
    }

    fn send(&mut self, producer: &str, will_commit: bool) {
        let value = format!("{producer}-{}", self.expected.len());
        for partition in 0..PARTITIONS {
            self.client.run(&format!("send {producer} {} {partition} {value}", self.client.library));
        }
        self.expected.extend(will_commit.then_some(value));
    }

    /// Opens one transaction that will abort, and one with a consumer offset that will commit.
    fn open(&mut self) {
        // A librdkafka producer hangs when it sends offsets after the group coordinator in its cache has restarted:
        // https://github.com/confluentinc/librdkafka/issues/5511. A new producer has an empty cache.
        if self.client.library == "librdkafka" && self.consumed > 0 {
            self.init(&["committing"]);
        }
        let record = self.client.run("begin aborting; begin committing; consume committing");
        assert_eq!(record, self.consumed.to_string());
        self.send("aborting", false);
        self.send("committing", true);
    }

    fn finish(&mut self, node: &Node) {
        assert!(node.committed_offset(&self.input()) <= Some(self.consumed), "a pending offset is visible");
        self.send("aborting", false);
        self.send("committing", true);
        self.client.run("abort aborting; commit committing");
        self.consumed += 1;
        node.wait_for_committed_offset(&self.input(), self.consumed);
    }

    fn run_short_transaction(&mut self, commits: bool) {
        self.client.run("begin short");
        self.send("short", commits);
        self.client.run(if commits { "commit short" } else { "abort short" });
    }

    fn verify(&mut self) {
        for partition in 0..PARTITIONS {
            self.client.assert_reads(self.client.library, partition, &self.expected.join(" "));
        }
    }
}

/// Runs `change` while each application has two open transactions and keeps running short ones.
fn with_open_transactions(
    applications: &mut [Application],
    nodes: &mut [Node],
    change: impl FnOnce(&mut [Node]) + Send,
) {
    applications.iter_mut().for_each(Application::open);
    std::thread::scope(|scope| {
        let change = scope.spawn(|| change(nodes));
        while !change.is_finished() {
            for commits in [true, false] {
                applications.iter_mut().for_each(|application| application.run_short_transaction(commits));
                std::thread::sleep(Duration::from_millis(50));
            }
        }
    });
    applications.iter_mut().for_each(|application| application.finish(&nodes[0]));
}

fn restart_all(nodes: &mut [Node]) {
    let dir = tempfile::tempdir().unwrap();
    let args = ["cluster", "rolling-restart", "--command", &restart_hook(dir.path()), "--pause", "1"];
    let mut command = weir_command(&Node::bootstrap_of(nodes), &args);
    let mut restart = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let restarted = serve_restarts(nodes, dir.path(), &mut restart);
    let output = restart.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(restarted.len(), nodes.len());
}

fn set_transaction_version(node: &Node, level: u8) {
    let set = ["cluster", "features", "set", &format!("transaction.version={level}")];
    weir(&node.bootstrap(), &set).out();
}

/// Protocol 2 raises the epoch with every transaction, and protocol 1 does not.
fn java_epoch(node: &Node) -> i64 {
    let described =
        weir(&node.bootstrap(), &["transaction", "describe", "java-committing", "-o", "json"]).out();
    serde_json::from_str::<serde_json::Value>(&described).unwrap()[0]["producer_epoch"].as_i64().unwrap()
}

/// Starts at level 0. Running clients learn a new level only when they reconnect, which the restarts force.
fn raise_and_lower_transaction_version(applications: &mut [Application], nodes: &mut [Node]) {
    applications.iter_mut().for_each(|application| application.init(&["committing", "aborting", "short"]));
    with_open_transactions(applications, nodes, |nodes| {
        set_transaction_version(&nodes[0], 2);
        restart_all(nodes);
    });
    let epoch = java_epoch(&nodes[0]);
    with_open_transactions(applications, nodes, |nodes| set_transaction_version(&nodes[0], 1));
    assert!(java_epoch(&nodes[0]) > epoch, "the transaction that spans the downgrade uses protocol 2");
    with_open_transactions(applications, nodes, |nodes| {
        set_transaction_version(&nodes[0], 0);
        restart_all(nodes);
    });
    let epoch = java_epoch(&nodes[0]);
    with_open_transactions(applications, nodes, |_| ());
    assert_eq!(java_epoch(&nodes[0]), epoch, "the producer has returned to protocol 1");
    applications.iter_mut().for_each(Application::verify);
}

#[test]
fn open_transactions_survive_a_rolling_restart() {
    if !LIBRARIES.into_iter().all(runtimes::have) {
        return;
    }
    let _shared = CPU.read();
    let mut nodes = Node::cluster(3, SETTINGS);
    let mut applications = LIBRARIES.map(|library| Application::start(library, &nodes));
    applications.iter_mut().for_each(|application| application.init(&["committing", "aborting", "short"]));
    with_open_transactions(&mut applications, &mut nodes, restart_all);
    applications.iter_mut().for_each(Application::verify);
}

#[test]
fn open_transactions_survive_version_changes_on_released_data() {
    if !LIBRARIES.into_iter().all(runtimes::have) {
        return;
    }
    let _shared = CPU.read();
    let mut nodes = Node::unstarted(3, SETTINGS);
    let archive = root().join("tests/released/0bd6b66/three.tar.gz");
    for node in &nodes {
        unpack(&archive, Some(&format!("node-{}", node.id())), node.dir.path());
    }
    Node::launch_all(&mut nodes);
    let mut applications = LIBRARIES.map(|library| Application::start(library, &nodes));
    // The archived offsets topic has one replica, which does not allow a rolling restart.
    let reassign = ["partition", "reassign", "__consumer_offsets", "-r", "3", "--execute"];
    weir(&nodes[0].bootstrap(), &reassign).out();
    raise_and_lower_transaction_version(&mut applications, &mut nodes);
}

#[test]
#[ignore = "needs the binary of a release without transactions in RELEASED_WEIR"]
fn transactions_work_after_a_rolling_upgrade() {
    let released = std::env::var_os("RELEASED_WEIR").expect("RELEASED_WEIR is set");
    let _shared = CPU.read();
    let mut nodes = Node::unstarted(3, SETTINGS);
    nodes.iter_mut().for_each(|node| node.binary = released.clone().into());
    Node::launch_all(&mut nodes);
    let mut applications = LIBRARIES.map(|library| Application::start(library, &nodes));
    nodes.iter_mut().for_each(|node| node.binary = weir_binary());
    restart_all(&mut nodes);
    raise_and_lower_transaction_version(&mut applications, &mut nodes);
}
