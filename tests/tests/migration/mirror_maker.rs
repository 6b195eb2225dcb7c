//! Compares `weir mirror run` with MirrorMaker 2, using the same configuration file, a Kafka source and a Weir target.
//!
//! Each copies under its own name, so the copies can be compared with the source and with each other.
//! `MIRROR_MAKER=long` uses more records.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::{Records, Str};
use serde_json::Value;
use tests::command::{weir, weir_with_input};
use tests::kafka::Kafka;
use tests::process::{Node, Server, runtimes, signal, weir_binary};
use tests::wait::{LONG_WAIT, Wait, ensure};
use wire::client::{Cluster, ClusterOptions};

mod processes;
mod segments;

/// A JVM that starts beside a busy compiler.
const WAIT: Wait = LONG_WAIT.every_ms(200);
/// So that a topic's own permissions can be tried: everything else is allowed.
const TARGET: &[&str] = &[
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
    "offsets.topic.num.partitions=2",
];
/// Long ago, so that a copy with these times would be deleted at once.
const LONG_AGO_MS: i64 = 1_500_000_000_000;
/// Client settings in the style of Confluent Cloud's snippets. The test clusters do not use the credentials.
const CONFLUENT: &str = r"# Required connection configs for Kafka producer, consumer, and admin
target.security.protocol=PLAINTEXT
target.sasl.mechanism=PLAIN
target.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
    username='KEY' password='se/cr+et';
target.ssl.endpoint.identification.algorithm=https
target.client.dns.lookup=use_all_dns_ips
target.producer.acks=all
";

/// As people write it: blanks around the signs, some settings for all flows, some for one cluster.
fn file(dir: &Path, alias: &str, source: &str, target: &str, more: &str) -> String {
    let text = format!(
        "# {alias} to target\n\
         clusters = {alias}, target\n\
         {alias}.bootstrap.servers = {source}\n\
         target.bootstrap.servers = {target}\n\
         {alias}->target.enabled = true\n\
         {alias}->target.topics = .*\n\
         topics.exclude = mm2.*\\\\.internal, .*\\\\.replica, __.*\n\
         groups.exclude = .*\n\
         target.offset.storage.topic = positions-of-{alias}\n\
         offset-syncs.topic.location = target\n\
         {alias}.consumer.max.poll.records = 500\n\
         key.converter = org.apache.kafka.connect.converters.ByteArrayConverter\n\
         sync.topic.configs.enabled = false\n\
         emit.heartbeats.enabled = false\n\
         refresh.topics.interval.seconds = 1\n\
         offset.flush.interval.ms = 500\n\
         tasks.max = 2\n\
         replication.factor = 1\n\
         checkpoints.topic.replication.factor = 1\n\
         heartbeats.topic.replication.factor = 1\n\
         offset-syncs.topic.replication.factor = 1\n\
         offset.storage.replication.factor = 1\n\
         status.storage.replication.factor = 1\n\
         config.storage.replication.factor = 1\n\
         {CONFLUENT}{more}"
    );
    let file = dir.join(format!("{alias}.properties"));
    std::fs::write(&file, text).unwrap();
    file.display().to_string()
}

/// What copies; it ends with this.
struct Maker(Child);

impl Maker {
    fn start(mut command: Command, args: &[&str]) -> Maker {
        Maker(command.args(args).stdin(Stdio::null()).spawn().unwrap())
    }

    fn real(file: &str) -> Maker {
        let mut command = runtimes::script();
        command.env("KAFKA_HEAP", "-Xms32m -Xmx256m");
        Maker::start(command, &["java", "org.apache.kafka.connect.mirror.MirrorMaker", file])
    }

    fn weir(file: &str) -> Maker {
        Maker::start(Command::new(weir_binary()), &["mirror", "run", file])
    }

    fn stop(mut self) {
        signal(self.0.id(), "-TERM");
        self.0.wait().unwrap();
    }
}

impl Drop for Maker {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Writes records with keys and a header, in one batch or more.
fn produce(bootstrap: &str, topic: &str, of: &str, numbers: std::ops::Range<usize>) {
    let text: String = numbers.map(|n| format!("k{}:{of} {n}\n", n % 7)).collect();
    weir_with_input(bootstrap, &["produce", topic, "-k", ":", "-H", "of=a record", "-z", "lz4"], text).out();
}

/// The records of a topic, those of each partition in their order: partition, time, key, value, headers.
fn records(bootstrap: &str, topic: &str) -> Vec<String> {
    let args = ["-b", bootstrap, "-C", "-t", topic, "-o", "beginning", "-e", "-q", "-f", "%p %T %k %s %h\n"];
    let mut command = Command::new("timeout");
    command.arg("30").arg("kcat").args(args);
    let mut records: Vec<String> = runtimes::output(command, b"").out.lines().map(str::to_owned).collect();
    records.sort_by_key(|record| record.split(' ').next().map(str::to_owned));
    records
}

/// Writes a batch whose records are from long ago, as an old producer's that sends what it has kept.
fn produce_old_times(bootstrap: &str, topic: &str, count: usize) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for n in 0..count {
        let value = format!("{n} {}", "x".repeat(50));
        batch.append(LONG_AGO_MS + n as i64, None, Some(value.as_bytes()), &[]);
    }
    let (bootstrap, topic) = (bootstrap.to_owned(), Str::from(topic));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let cluster = Cluster::new(&host::real::host(), [bootstrap], ClusterOptions::default());
        cluster.produce_batch(&topic, 0, Records::from(batch.finish().to_bytes()), -1).await.unwrap();
    });
}

struct Clusters {
    kafka: Kafka,
    source: String,
    target: String,
}

impl Clusters {
    fn create(&self, topic: &str, configs: &[&str]) {
        let configs = configs.iter().flat_map(|config| ["-c", *config]);
        let args: Vec<&str> = ["topic", "create", topic].into_iter().chain(configs).collect();
        weir(&self.source, &args).out();
    }

    /// Waits until a copy is its original.
    fn is_copied(&self, alias: &str, topic: &str) {
        let right = records(&self.source, topic);
        assert!(!right.is_empty(), "{topic} has records");
        WAIT.until(&format!("{alias} copies {topic}"), || {
            match records(&self.target, &format!("{alias}.{topic}")) {
                copy if copy == right => Ok(()),
                copy => Err(difference(&copy, &right)),
            }
        });
    }

    /// Waits until a copy has the records that it had, and behind them those that the source has now.
    fn is_continued(&self, alias: &str, topic: &str, before: &[String]) {
        let right = [before, &records(&self.source, topic)].concat();
        WAIT.until(&format!("{alias} goes on with {topic}"), || {
            match records(&self.target, &format!("{alias}.{topic}")) {
                copy if copy == right => Ok(()),
                copy => Err(difference(&copy, &right)),
            }
        });
    }
}

fn difference(copy: &[String], right: &[String]) -> String {
    let at =
        copy.iter().zip(right).position(|(copy, right)| copy != right).unwrap_or(copy.len().min(right.len()));
    format!(
        "{} records for {}, from {at} on {:?} for {:?}",
        copy.len(),
        right.len(),
        copy.get(at),
        right.get(at)
    )
}

fn config(bootstrap: &str, topic: &str, name: &str) -> String {
    let described = weir(bootstrap, &["config", "describe", "topic", topic, "-o", "json"]).out();
    let rows: Vec<Value> = serde_json::from_str(&described).unwrap();
    let row = rows.iter().find(|row| row["config"] == name);
    row.map_or(String::new(), |row| row["value"].as_str().unwrap_or_default().to_owned())
}

#[test]
fn weir_copies_the_same_data_as_mirror_maker_and_each_resumes_after_the_other() {
    if !runtimes::have("kafka") || !runtimes::have("kcat") {
        return;
    }
    let count = if std::env::var("MIRROR_MAKER").is_ok_and(|form| form == "long") { 50_000 } else { 500 };
    let mut kafka = Kafka::launch(&[
        "offsets.topic.replication.factor=1",
        "offsets.topic.num.partitions=1",
        "log.cleaner.backoff.ms=200",
    ]);
    let node = Node::start(TARGET);
    kafka.await_ready();
    let (source, target) = (format!("127.0.0.1:{}", kafka.port()), node.bootstrap());
    let mut clusters = Clusters { kafka, source, target };
    let dir = tempfile::tempdir().unwrap();
    let own = "target->weir.enabled = true\ntarget->weir.topics = own\n";
    let file_of = |alias: &str, more: &str| file(dir.path(), alias, &clusters.source, &clusters.target, more);
    let (of_real, of_weir) = (file_of("real", ""), file_of("weir", own));

    create_topics(&clusters, count);
    create_compacted_topic(&clusters, count);
    let (real, ours) = (Maker::real(&of_real), Maker::weir(&of_weir));
    undisturbed_both_copy_everything(&clusters);
    a_topic_that_may_not_grow_holds_up_nothing(&clusters);
    added_partitions_are_copied(&clusters);
    an_unclean_election_is_followed(&mut clusters);

    real.stop();
    recreated_topics_are_copied_from_their_start(&clusters, &strimzi_file(dir.path(), &clusters), count);
    ours.stop();

    // Back again: nothing is copied twice.
    let before = records(&clusters.target, "real.orders");
    let _real = Maker::real(&of_real);
    produce(&clusters.source, "table", "after", 0..10);
    clusters.is_copied("real", "table");
    assert_eq!(records(&clusters.target, "real.orders"), before);
}

fn create_topics(clusters: &Clusters, count: usize) {
    clusters.create("orders", &[]);
    clusters.create("table", &["cleanup.policy=compact"]);
    clusters.create("stamped", &["message.timestamp.type=LogAppendTime", "retention.ms=3600000"]);
    clusters.create("orders.internal", &[]);
    clusters.create("ancient", &["retention.ms=-1"]);
    clusters.create("cut", &[]);
    clusters.create("more", &[]);
    for topic in ["orders", "table", "orders.internal", "more"] {
        produce(&clusters.source, topic, "first", 0..count);
    }
    produce_old_times(&clusters.source, "stamped", count);
    for n in 0..6 {
        produce(&clusters.source, "cut", "lost", n * 10..(n + 1) * 10);
    }
    // Kafka does not know this config.
    weir(&clusters.target, &["topic", "create", "own", "-c", "weir.flush.on.acknowledge=true"]).out();
    produce(&clusters.target, "own", "own", 0..10);
    for [permission, operation] in [["--allow-principal", "all"], ["--deny-principal", "alter"]] {
        let rule = ["acl", "add", permission, "User:*", "--operation", operation, "--topic", "weir.more"];
        weir(&clusters.target, &rule).out();
    }
}

fn undisturbed_both_copy_everything(clusters: &Clusters) {
    for alias in ["real", "weir"] {
        for topic in ["orders", "table", "compacted", "stamped", "orders.internal", "cut", "more"] {
            clusters.is_copied(alias, topic);
        }
        let table = format!("{alias}.table");
        assert_eq!(config(&clusters.target, &table, "cleanup.policy"), "compact", "{table}");
    }
    WAIT.until("a topic with configs that the target does not know is copied", || {
        match (records(&clusters.source, "target.own"), records(&clusters.target, "own")) {
            (copy, own) if copy == own => Ok(()),
            (copy, own) => Err(difference(&copy, &own)),
        }
    });
}

/// The target refuses more partitions for a topic. What it has of that topic and of others is copied.
fn a_topic_that_may_not_grow_holds_up_nothing(clusters: &Clusters) {
    weir(&clusters.source, &["topic", "alter", "more", "--partitions", "2"]).out();
    clusters.create("later", &[]);
    produce(&clusters.source, "later", "later", 0..10);
    clusters.is_copied("weir", "later");
    weir_with_input(&clusters.source, &["produce", "more", "-p", "0"], "one more\n").out();
    WAIT.until("the partition that is there goes on", || {
        match (records(&clusters.target, "weir.more"), records(&clusters.source, "more")) {
            (copy, original) if copy == original => Ok(()),
            (copy, original) => Err(difference(&copy, &original)),
        }
    });
}

/// The source loses the end of a log, and writes other records there. At the same time an old segment appears.
fn an_unclean_election_is_followed(clusters: &mut Clusters) {
    // MirrorMaker knows the epoch of the last record only if its consumer has read one since it was started.
    produce(&clusters.source, "cut", "lost", 60..70);
    ["real", "weir"].iter().for_each(|alias| clusters.is_copied(alias, "cut"));
    let before = records(&clusters.source, "cut");
    clusters.kafka.stop();
    segments::cut(&clusters.kafka.data().join("cut-0"), 20);
    segments::plant_old(&clusters.kafka.data().join("ancient-0"), 300);
    clusters.kafka.start();
    for n in 0..10 {
        produce(&clusters.source, "cut", "new", n * 10..(n + 1) * 10);
    }
    let now = records(&clusters.source, "cut");
    assert!(now.len() > before.len() && now[..20] == before[..20] && now[20] != before[20], "{now:?}");
    for alias in ["real", "weir"] {
        clusters.is_copied(alias, "ancient");
        let right = [&before[..], &now[20..]].concat();
        WAIT.until(&format!("{alias} copies what came in the place of lost records"), || {
            match records(&clusters.target, &format!("{alias}.cut")) {
                copy if copy == right => Ok(()),
                copy => Err(difference(&copy, &right)),
            }
        });
    }
}

/// A topic is deleted, created again, and outgrows the position that MirrorMaker has kept. It would leave out what lies before.
fn recreated_topics_are_copied_from_their_start(clusters: &Clusters, of_real: &str, count: usize) {
    let (before, table) = (records(&clusters.target, "real.orders"), records(&clusters.target, "real.table"));
    weir(&clusters.source, &["topic", "delete", "orders"]).out();
    WAIT.until("the topic is created again", || {
        match weir(&clusters.source, &["topic", "create", "orders"]) {
            output if output.code == 0 => Ok(()),
            output => Err(output.err),
        }
    });
    produce(&clusters.source, "orders", "again", 0..2 * count);
    let successor = Maker::weir(of_real);
    clusters.is_continued("real", "orders", &before);
    clusters.is_continued("weir", "orders", &before);
    assert_eq!(records(&clusters.target, "real.table"), table, "others go on where MirrorMaker has ended");
    successor.stop();
}

fn added_partitions_are_copied(clusters: &Clusters) {
    weir(&clusters.source, &["topic", "alter", "later", "--partitions", "2"]).out();
    WAIT.until("the new partition accepts a record", || {
        let output =
            weir_with_input(&clusters.source, &["produce", "later", "-p", "1"], "in the new partition\n");
        ensure(output.code == 0, output.err)
    });
    ["real", "weir"].iter().for_each(|alias| clusters.is_copied(alias, "later"));
}

/// Creates a topic and waits until Kafka has compacted it, so that its offsets have gaps.
fn create_compacted_topic(clusters: &Clusters, count: usize) {
    clusters
        .create("compacted", &["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0"]);
    produce(&clusters.source, "compacted", "first", 0..count);
    // The next record rolls the segment. Its key is new, so the target has nothing to compact.
    std::thread::sleep(Duration::from_millis(200));
    weir_with_input(&clusters.source, &["produce", "compacted", "-k", ":"], "last:record\n").out();
    WAIT.until("one record per key is left", || match records(&clusters.source, "compacted").len() {
        8 => Ok(()),
        left => Err(format!("{left} records")),
    });
}

/// The flow of the real MirrorMaker as a connector configuration in Strimzi's style.
fn strimzi_file(dir: &Path, clusters: &Clusters) -> String {
    let Clusters { source, target, .. } = clusters;
    let text = format!(
        "name=real->target.MirrorSourceConnector\n\
         connector.class=org.apache.kafka.connect.mirror.MirrorSourceConnector\n\
         source.cluster.alias=real\n\
         source.cluster.bootstrap.servers={source}\n\
         source.cluster.security.protocol=PLAINTEXT\n\
         target.cluster.alias=target\n\
         target.cluster.bootstrap.servers={target}\n\
         target.cluster.security.protocol=PLAINTEXT\n\
         offset.storage.topic=positions-of-real\n\
         offset.storage.replication.factor=-1\n\
         tasks.max=2\n\
         topics=.*\n\
         groups.exclude=.*\n\
         replication.factor=-1\n\
         offset-syncs.topic.location=target\n\
         offset-syncs.topic.replication.factor=-1\n\
         checkpoints.topic.replication.factor=-1\n\
         emit.heartbeats.enabled=false\n\
         sync.topic.acls.enabled=false\n"
    );
    let file = dir.join("strimzi.properties");
    std::fs::write(&file, text).unwrap();
    file.display().to_string()
}
