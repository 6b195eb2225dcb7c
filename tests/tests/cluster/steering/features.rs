//! Quotas, compaction and mirrors work for a topic whose records enter at a follower and go through the bucket.

use protocol::ApiKey;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::value::base64;
use serde_json::json;
use tests::command::{Cli, weir_with_input};
use tests::process::requests::send;
use tests::process::{CLUSTER_ID, Node, runtimes};
use tests::wait::{LONG_WAIT, WAIT};

use super::{SETTINGS, crossings};

struct Zones {
    nodes: Vec<Node>,
    cli: Cli,
    store: tempfile::TempDir,
}

impl Zones {
    fn start() -> Zones {
        let store = tempfile::tempdir().unwrap();
        let url = format!("weir.replication.bucket.url=file://{}", store.path().display());
        let own = [
            CLUSTER_ID,
            url.as_str(),
            "weir.replication.bucket.timeout.ms=3000",
            "log.cleaner.backoff.ms=100",
            "default.replication.factor=3",
        ];
        let nodes = Node::cluster(3, &[SETTINGS, &own[..]].concat());
        Zones { cli: Cli(nodes[0].bootstrap()), nodes, store }
    }

    /// Creates a topic whose leader is not in the zone of the clients.
    fn create_topic(&self, options: &[&str]) -> String {
        let has_far_leader = |topic: &String| {
            self.nodes[0].create_replicated(topic, options);
            self.nodes[0].wait_for_leader(topic, "three in sync", |(_, isr)| isr == 3).0 != 1
        };
        (0..30).map(|it| format!("t{it}")).find(has_far_leader).unwrap()
    }

    fn write(&self, topic: &str, lines: &str) {
        weir_with_input(&self.cli.0, &["produce", topic], lines).out();
    }

    fn read(&self, topic: &str) -> String {
        self.cli.run(&format!("consume {topic} --from earliest --exit-at-end")).out()
    }

    fn assert_used_bucket(&self) {
        assert!(self.nodes[0].sample("weir_replication_bytes_total{path=\"bucket\"}") > Some(0.0));
    }
}

#[test]
fn an_entry_enforces_the_quotas_of_clients_and_topics() {
    let zones = Zones::start();
    let topic = zones.create_topic(&[]);
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(0, None, Some(&[b'x'; 16_000][..]), &[]);
    let data = json!([{"index": 0, "records": base64(&batch.finish().to_bytes())}]);
    let request =
        json!({"acks": -1, "timeoutMs": 30_000, "topicData": [{"name": topic, "partitionData": data}]});
    let throttle_ms = || {
        send(&zones.nodes[0].connect(), ApiKey::Produce, request.clone())["throttleTimeMs"].as_i64().unwrap()
    };
    for entity in ["--client-id-default".to_owned(), format!("--topic {topic}")] {
        zones.cli.run(&format!("quota set {entity} producer_byte_rate=4000")).out();
        WAIT.until_value("the quota applies", throttle_ms, |ms| *ms > 0);
        zones.cli.run(&format!("quota delete {entity} producer_byte_rate")).out();
        WAIT.until_value("the quota is gone", throttle_ms, |ms| *ms == 0);
    }
    zones.assert_used_bucket();
}

#[test]
fn an_entry_serves_the_compacted_log() {
    if !runtimes::have("kcat") {
        return;
    }
    let zones = Zones::start();
    let configs = ["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.01"];
    let topic = zones.create_topic(&configs.map(|config| ["-c", config]).concat());
    let write = |lines: &str| {
        runtimes::kcat(
            &["-b", zones.cli.0.as_str(), "-P", "-t", topic.as_str(), "-K:", "-Z"],
            lines.as_bytes(),
        );
    };
    write("a:old\nb:kept\nc:deleted\na:new\nc:\n");
    let values = || {
        write("roll:\n");
        zones.read(&topic)
    };
    let left =
        WAIT.until_value("the log is compacted", values, |it| !it.contains("old") && !it.contains("deleted"));
    assert!(left.starts_with("kept\nnew\n"), "{left}");
    assert_ne!(weir_with_input(&zones.cli.0, &["produce", topic.as_str()], "no key\n").code, 0);
    assert_eq!(crossings(&zones.nodes, &topic), 0.0);
    zones.assert_used_bucket();
}

#[test]
fn a_mirror_copies_such_a_topic_and_the_copy_uses_the_bucket_after_the_cutover() {
    let (source, target) = (Zones::start(), Zones::start());
    let topic = source.create_topic(&[]);
    source.write(&topic, "a\n");
    let file = source.store.path().join("source.properties");
    std::fs::write(&file, format!("bootstrap.servers={}\n", source.cli.0)).unwrap();
    let from = format!("--from {}", file.display());
    target.cli.run(&format!("mirror create m {from} --topics {topic}")).out();
    target.nodes[0].wait_for_leader(&topic, "three in sync", |(_, isr)| isr == 3);
    source.write(&topic, "b\n");
    LONG_WAIT.until_value("the records are copied", || target.read(&topic), |it| it == "a\nb\n");
    target.cli.run(&format!("mirror verify m {from}")).out();
    target.cli.run(&format!("mirror cutover m {from} --still 1s")).out();
    target.write(&topic, "c\n");
    assert_eq!(target.read(&topic), "a\nb\nc\n");
    source.assert_used_bucket();
    target.assert_used_bucket();
}
