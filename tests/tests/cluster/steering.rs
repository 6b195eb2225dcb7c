//! Real clients in one of three zones take the replica there for the leader, while nodes restart.
//!
//! `make steering` runs 50 restarts, and adds Java and librdkafka 2.4.

mod features;

use std::collections::BTreeSet;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use serde_json::Value;
use tests::command::{Arguments as _, Cli};
use tests::process::{CLUSTER_ID, ClientProcess, Node, runtimes};
use tests::secured::Secured;
use tests::wait::{LONG_WAIT, WAIT, ensure};

const SETTINGS: &[&str] = &[
    "broker.rack=zone-{id}",
    "weir.zone.subnets=127.0.0.0/8=zone-1",
    "weir.replication.via=bucket",
    "weir.replication.bucket.window.ms=20",
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "broker.heartbeat.interval.ms=500",
    "broker.session.timeout.ms=4000",
];
const PASSWORD: &str = "password-of-app";
const PARTITIONS: usize = 3;
/// The first words of the lines of the producer and of the consumer.
const ROLES: [&str; 2] = ["acknowledged", "classic"];

/// A `steady` program of `tests/clients/README.md`.
struct Application {
    topic: &'static str,
    child: Child,
    output: PathBuf,
}

impl Application {
    fn start(cluster: &Secured, library: &str, topic: &'static str, python: &str) -> Application {
        cluster.administer(&format!("topic create {topic} -p {PARTITIONS} -r 3").to_list(), "");
        // After an error, KafkaJS uses only these addresses.
        let (bootstrap, authority) = (Node::bootstrap_of(&cluster.nodes), cluster.dir.join("authority.pem"));
        let args = [bootstrap.as_str(), authority.to_str().unwrap(), "app", PASSWORD, topic, ROLES[1]];
        let output = cluster.dir.join(topic);
        let mut command = runtimes::client(&format!("{library}-steady"), &args);
        command.env("CLIENT_PYTHON", python).stdin(Stdio::piped()).stdout(File::create(&output).unwrap());
        let child = command.stderr(File::create(output.with_extension("log")).unwrap()).spawn().unwrap();
        Application { topic, child, output }
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.output.with_extension("log")).unwrap()
    }

    fn numbers(&self, role: &str) -> BTreeSet<usize> {
        let output = std::fs::read_to_string(&self.output).unwrap();
        assert_eq!(output.lines().find(|line| line.starts_with("failed")), None, "{}", self.topic);
        output
            .lines()
            .filter_map(|line| line.strip_prefix(role)?.strip_prefix(" record ")?.parse().ok())
            .collect()
    }

    /// Waits until the producer and the consumer have reached `target` in every partition.
    fn await_record(&self, target: usize) {
        for role in ROLES {
            LONG_WAIT.every_ms(200).until(&format!("{} prints `{role} record {target}`", self.topic), || {
                let partitions: BTreeSet<_> =
                    self.numbers(role).range(target..).map(|it| it % PARTITIONS).collect();
                ensure(partitions.len() == PARTITIONS, format!("only in {partitions:?}"))
            });
        }
    }

    /// The log must have each acknowledged record once and in order, and the consumer must not skip one.
    fn check(&self, cluster: &Secured) {
        let (topic, last) = (self.topic, *self.numbers(ROLES[0]).last().unwrap());
        self.await_record(last);
        let consume = format!("consume {topic} --from earliest --exit-at-end --timeout 60 -o json");
        let output = cluster.administer(&consume.to_list(), "");
        let number = |line: &str| -> Option<usize> {
            serde_json::from_str::<Value>(line).ok()?["value"].as_str()?.strip_prefix("record ")?.parse().ok()
        };
        let stored: Vec<usize> = output.lines().map(|line| number(line).unwrap()).collect();
        for partition in 0..PARTITIONS {
            let is_own = |number: &usize| number % PARTITIONS == partition && *number <= last;
            let expected: Vec<usize> = (0..=last).filter(is_own).collect();
            assert!(stored.iter().copied().filter(is_own).eq(expected.clone()), "{topic}: {stored:?}");
            // A new group begins at the end of the log.
            let read: Vec<usize> = self.numbers(ROLES[1]).into_iter().filter(is_own).collect();
            assert!(expected.ends_with(&read), "{topic} has skipped records: {read:?}");
        }
        assert_eq!(self.log().lines().find(|line| line.to_lowercase().contains("truncat")), None, "{topic}");
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!(
                "the last lines of {}: {:#?}",
                self.topic,
                self.log().lines().rev().take(12).collect::<Vec<_>>()
            );
        }
    }
}

fn await_progress(applications: &[Application]) {
    let targets: Vec<usize> =
        applications.iter().map(|it| it.numbers(ROLES[0]).last().unwrap_or(&0) + 5).collect();
    applications.iter().zip(targets).for_each(|(application, target)| application.await_record(target));
}

/// The record bytes of a topic between the clients and the nodes in other zones.
fn crossings(nodes: &[Node], topic: &str) -> f64 {
    let series = ["produce", "consume"]
        .map(|cause| format!("weir_zone_record_bytes_total{{topic=\"{topic}\",cause=\"{cause}\"}}"));
    nodes.iter().flat_map(|node| series.iter().filter_map(move |series| node.sample(series))).sum()
}

#[test]
fn clients_stay_in_their_zone_and_continue_through_restarts() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("weir.replication.bucket.url=file://{}", store.path().display());
    let mut cluster = Secured::start(3, &[SETTINGS, &[url.as_str()]].concat());
    cluster.set_user("app", PASSWORD);
    cluster.administer(&"acl add --allow-principal User:app --topic * --group *".to_list(), "");
    let libraries =
        ["librdkafka", "franz-go", "sarama", "kafkajs"].into_iter().filter(|it| runtimes::have(it));
    let mut applications: Vec<_> = libraries.map(|it| Application::start(&cluster, it, it, "")).collect();
    if let Ok(path) = std::env::var("OLD_LIBRDKAFKA") {
        applications.push(Application::start(&cluster, "librdkafka", "old-librdkafka", &path));
        applications.push(Application::start(&cluster, "java", "java", ""));
    }
    await_progress(&applications);
    for Application { topic, .. } in &applications {
        assert_eq!(crossings(&cluster.nodes, topic), 0.0, "{topic}");
    }
    for restart in 0..std::env::var("RESTARTS").map_or(2, |count| count.parse::<usize>().unwrap()) {
        let node = &mut cluster.nodes[[0, 1, 0, 2][restart % 4]];
        eprintln!("restart {restart}: node {}", node.id());
        if restart % 5 == 4 {
            node.kill();
        } else {
            node.stop();
        }
        await_progress(&applications);
        node.launch();
        let id = node.id();
        cluster.administer(&format!("broker wait {id} --timeout 120").to_list(), "");
        await_progress(&applications);
    }
    applications.iter().for_each(|application| application.check(&cluster));
}

#[test]
fn commands_stay_in_their_zone_until_a_share_consumer_ends_the_steering() {
    if !runtimes::have("franz-go") {
        return;
    }
    let nodes = Node::cluster(3, &[SETTINGS, &[CLUSTER_ID]].concat());
    let cli = Cli(nodes[0].bootstrap());
    let has_far_leader = |topic: &String| {
        nodes[0].create_replicated(topic, &[]);
        nodes[0].wait_for_leader(topic, "three in sync", |(_, isr)| isr == 3).0 != 1
    };
    let topic =
        (0..30).map(|it| format!("jobs{it}")).find(has_far_leader).expect("commands show true leaders");
    cli.run(&format!("config set group {topic} share.auto.offset.reset=earliest")).out();
    runtimes::run(tests::command::weir_command(&cli.0, &format!("produce {topic}")), b"job\n");
    assert_eq!(cli.run(&format!("consume {topic} --from earliest --exit-at-end")).out(), "job\n");
    assert_eq!(crossings(&nodes, &topic), 0.0);
    // The cluster has no store, and the alert must show that.
    assert!(nodes[0].sample("weir_replication_bytes_total{path=\"fallback\"}") > Some(0.0));

    let mut consumers = ClientProcess::share_consumers("franz-go", &cli.0);
    assert_eq!(consumers.run(&format!("join a {topic}; poll a")), "job:1");
    consumers.run("accept a");
    assert!(crossings(&nodes, &topic) > 0.0);
    WAIT.until("the entry logs the change", || {
        nodes[0].log().contains("weir.replication.steering.enable=false")
    });
}
