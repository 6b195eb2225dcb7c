//! No value from a client causes a panic. Seeded clients store extreme values through every request and setting. Then
//! everything runs that reads them later: background tasks, HTTP routes, commands, a mirror and a restart.
//!
//! `make extremes` runs more seeds. Timing varies between runs, so a seed may need several to repeat a panic.

mod client;
mod conversations;
mod numbers;
mod readers;
mod settings;

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use protocol::{ApiKey, Uuid};
use serde_json::json;
use tests::process::requests::send_until;
use tests::process::{Node, free_port};
use tests::sim::seeds;
use tests::wait::{WAIT, ensure};

use client::Client;
use settings::Changes;

const TOPICS: [(&str, &str); 5] = [
    ("plain", "segment.ms=50"),
    ("compacted", "segment.ms=50 cleanup.policy=compact min.cleanable.dirty.ratio=0"),
    ("tiered", "segment.ms=50 remote.storage.enable=true local.retention.ms=1 retention.ms=-1"),
    ("stamped", "message.timestamp.type=LogAppendTime"),
    (VALIDATED, "weir.value.schema.payload.validation=true"),
];
const VALIDATED: &str = "validated";

/// The tests use HTTP/1.0, which the console takes for a proxy.
const ANONYMOUS_CONSOLE: &str = "weir.console.remote.access=anonymous";

/// Background tasks run several times a second.
const SETTINGS: &[&str] = &[
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
    "log.message.timestamp.after.max.ms=9223372036854775807",
    "log.initial.task.delay.ms=0",
    "log.retention.check.interval.ms=200",
    "log.cleaner.backoff.ms=200",
    "offsets.retention.check.interval.ms=200",
    "producer.id.expiration.check.interval.ms=200",
    "transaction.remove.expired.transaction.cleanup.interval.ms=200",
    "share.coordinator.state.topic.prune.interval.ms=200",
    "remote.log.manager.task.interval.ms=200",
    "weir.remote.backup.interval.ms=200",
    "weir.history.interval.ms=200",
    ANONYMOUS_CONSOLE,
    "weir.log.scrub.interval.ms=1000",
    "remote.log.storage.system.enable=true",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];

/// One seed: a node with topics, and the panics of commands so far.
struct Run {
    node: Node,
    client: Client,
    topics: Vec<(&'static str, Uuid)>,
    panics: Vec<String>,
}

impl Run {
    fn start(seed: u64) -> Run {
        println!("WEIR_SIM_SEED={seed}");
        let mut node = Node::unstarted(1, SETTINGS).remove(0);
        let bucket = node.dir.path().join("bucket");
        std::fs::create_dir(&bucket).unwrap();
        node.add_settings([format!("weir.remote.storage.url=file://{}", bucket.display())]);
        let registry_port = free_port();
        node.add_settings([format!("weir.registry.address=127.0.0.1:{registry_port}")]);
        node.launch();
        register_schema(registry_port);
        let topics =
            TOPICS.iter().map(|(name, configs)| (*name, create_topic(&node, name, configs))).collect();
        let mut run = Run { client: Client::new(node.port, seed), node, topics, panics: Vec::new() };
        run.await_coordinators();
        conversations::run_all(&mut run.client, &run.topics);
        run
    }

    fn await_coordinators(&self) {
        let share_key = format!("g:{}:0", self.topics[0].1);
        for (key_type, key) in [(0, "g"), (1, "t"), (2, share_key.as_str())] {
            let find = json!({"keyType": key_type, "coordinatorKeys": [key]});
            send_until(&self.node, ApiKey::FindCoordinator, &find, "/coordinators/0/errorCode", 0);
        }
    }

    fn send_requests(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.client.extreme_once_in = Some(self.client.random.one_of(&[1, 2, 4]));
            conversations::run_all(&mut self.client, &self.topics);
        }
        conversations::send_every_request(&mut self.client, &self.topics);
        self.assert_no_panic();
    }

    fn read_everything(&mut self) {
        let pages = readers::read_pages(&self.node);
        self.panics.extend(readers::run_commands(&self.node, &TOPICS.map(|topic| topic.0)));
        self.assert_no_panic();
        assert!(pages > 20, "the console has links to only {pages} pages");
    }

    fn mirror(&mut self) {
        let mut target = Node::start(&[ANONYMOUS_CONSOLE]);
        let from = target.dir.path().join("source.properties");
        std::fs::write(&from, format!("bootstrap.servers={}\n", self.node.bootstrap())).unwrap();
        let from = format!("--from {}", from.display());
        let lines = [
            format!("mirror plan {from} --topics .*"),
            format!("mirror create m {from} --topics .*"),
            format!("mirror verify m {from}"),
            "mirror describe m".to_owned(),
            "group lag".to_owned(),
        ];
        self.panics.extend(lines.iter().filter_map(|line| readers::run(&target, line)));
        readers::read_pages(&target);
        self.panics.extend(readers::run(&target, "mirror cutover m --source-is-lost"));
        self.panics.extend(panics_of(&mut target));
        self.assert_no_panic();
    }

    fn assert_no_panic(&mut self) {
        self.panics.extend(panics_of(&mut self.node));
        assert!(self.panics.is_empty(), "{}", self.panics.join("\n"));
    }
}

/// Registers the schema with the id 1, which some values of the client have.
fn register_schema(port: u16) {
    let body = json!({"schemaType": "JSON", "schema": r#"{"title":"value","type":"object"}"#}).to_string();
    let head = "Host: localhost\r\nContent-Type: application/json\r\nConnection: close";
    let request = format!(
        "POST /subjects/{VALIDATED}-value/versions HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    WAIT.until("the schema is registered", || {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        ensure(response.starts_with("HTTP/1.1 200"), response)
    });
}

fn create_topic(node: &Node, name: &str, configs: &str) -> Uuid {
    let mut arguments = vec!["topic", "create", name, "-o", "json"];
    arguments.extend(configs.split(' ').flat_map(|config| ["--config", config]));
    let created = node.weir(&arguments);
    assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
    let rows: serde_json::Value = serde_json::from_slice(&created.stdout).unwrap();
    rows[0]["id"].as_str().unwrap().parse().unwrap()
}

/// Each panic in the log, with its message. A node that has stopped counts as one.
fn panics_of(node: &mut Node) -> BTreeSet<String> {
    let log = node.log();
    let lines: Vec<&str> = log.lines().chain([""]).collect();
    let panics = lines.windows(2).filter(|pair| pair[0].contains("panicked at")).map(|pair| pair.join(" "));
    panics.chain((!node.is_running()).then(|| "the node has stopped".to_owned())).collect()
}

#[test]
fn extreme_values_in_requests_and_dynamic_settings_cause_no_panic() {
    let mut accepted = BTreeSet::new();
    for seed in seeds::selected(1) {
        let mut run = Run::start(seed);
        run.send_requests(25);
        let changes = Changes::make(&mut run.client, &TOPICS.map(|topic| topic.0));
        assert!(changes.count() > 5, "only {} settings were accepted", changes.count());
        run.send_requests(10);
        run.read_everything();
        run.mirror();

        run.node.kill();
        run.node.launch();
        changes.undo(&mut run.client);
        run.send_requests(5);
        readers::read_pages(&run.node);
        run.assert_no_panic();
        assert_eq!(run.node.stop(), Some(0));
        accepted.append(&mut run.client.accepted);
    }
    // The requests must get past validation, or nothing would be stored.
    println!("accepted with extreme values: {accepted:?}");
    for key in ["Produce", "OffsetCommit", "AlterClientQuotas"] {
        assert!(accepted.contains(key), "no {key} with an extreme value succeeded");
    }
}

#[test]
fn a_coordinator_responds_although_no_record_fits_into_a_batch() {
    let node = Node::start(&["message.max.bytes=0", "offsets.topic.num.partitions=1"]);
    let find = json!({"keyType": 0, "coordinatorKeys": ["g"]});
    send_until(&node, ApiKey::FindCoordinator, &find, "/coordinators/0/errorCode", 0);
    send_until(&node, ApiKey::OffsetFetch, &json!({"groups": [{"groupId": "g"}]}), "/groups/0/errorCode", 0);
}

#[test]
fn the_largest_values_of_node_settings_cause_no_panic() {
    for seed in seeds::selected(1) {
        let mut run = Run::start(seed);
        run.node.stop();
        run.panics = settings::add_largest(&mut run.node, &mut run.client.random);
        run.node.launch();
        run.send_requests(3);
        readers::read_pages(&run.node);
        run.assert_no_panic();
    }
}
