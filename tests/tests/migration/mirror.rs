//! Tests that `weir mirror` keeps an exact copy of another cluster across crashes, and reports when it cannot.

use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tests::command::{weir, weir_json, weir_with_input};
use tests::kafka::{CommandOutput, Kafka};
use tests::process::{CLUSTER_ID, Node, Server, runtimes};
use tests::wait::{Wait, ensure};

mod access;
mod compacted;
mod comparison;
mod complete;
mod cut_link;
mod divergence;
mod group_types;
mod live;
mod maker;
mod moved_groups;
mod rate_limit;
mod restored_source;
mod rollback;
mod sources;
mod transactions;
mod verify;

const WAIT: Wait = tests::wait::LONG_WAIT.every_ms(200);
/// `WEIR_MIRROR_KILLS`: how often the broker is killed that copies.
const KILLS: u64 = 3;
/// `WEIR_MIRROR_SECONDS`: how long clients write at the source at least.
const LOAD_SECONDS: u64 = 0;

/// What the long form of these tests changes.
fn number(name: &str, or: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(or)
}

fn source_file(dir: &Path, bootstrap: &str) -> String {
    let file = dir.join("source.properties");
    std::fs::write(&file, format!("bootstrap.servers={bootstrap}\nacks=all\n")).unwrap();
    file.display().to_string()
}

/// The partitions of a mirror, from `weir mirror describe`.
fn copies(bootstrap: &str, mirror: &str) -> Vec<Value> {
    weir_json(bootstrap, &["mirror", "describe", mirror])["partitions"].as_array().unwrap().clone()
}

fn start_writer(bootstrap: &str, topic: &str) -> Child {
    let mut command = runtimes::script();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/migration/mirror/load.py");
    command.args(["python", script, bootstrap, topic]).stdin(Stdio::piped()).stdout(Stdio::piped());
    command.spawn().unwrap()
}

/// Waits until a writer has come so far.
fn until_written(bootstrap: &str, topic: &str, offsets: i64) {
    WAIT.until("enough is written", || {
        let report = weir_json(bootstrap, &["topic", "offsets", topic]);
        let written: i64 =
            report.as_array().unwrap().iter().map(|row| row["offsets"].as_i64().unwrap()).sum();
        ensure(written >= offsets, report)
    });
}

/// Ends a writer. Returns how many records it wrote.
fn end(mut writer: Child) -> u64 {
    drop(writer.stdin.take());
    let output = writer.wait_with_output().unwrap();
    let message = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    message.parse().unwrap_or_else(|_| panic!("the writer said {message:?}"))
}

fn is_copied(bootstrap: &str, mirror: &str, partitions: usize) -> Result<(), String> {
    let report = copies(bootstrap, mirror);
    let is_there = |copy: &Value| copy["state"] == "copying" && copy["lag"] == 0;
    let all = report.len() == partitions && report.iter().all(is_there);
    ensure(all, format!("{report:?}"))
}

/// Moves groups to offsets that have nothing to do with batches.
fn make_groups(source: &str, topic: &str, count: i64) {
    for n in 0..count {
        let (group, offset) = (format!("group-{n}"), (n * 37 + 5).to_string());
        let reset = ["group", "reset-offsets", &group, "--topic", topic, "--to-offset", &offset, "--execute"];
        weir(source, &reset).out();
    }
}

/// Topics, partitions and offsets of a group, or why there are none.
fn offsets(bootstrap: &str, group: &str) -> Result<Vec<[String; 3]>, String> {
    let output = weir(bootstrap, &["group", "describe", group, "-o", "json"]);
    let rows: Vec<Value> = serde_json::from_str(&output.out).map_err(|_| output.err)?;
    let row = |row: &Value| ["topic", "partition", "current_offset"].map(|name| row[name].to_string());
    Ok(rows.iter().map(row).collect())
}

/// Waits until the mirror has run a whole round of copying offsets that began after this call. The evidence is a group
/// whose offset is copied twice. `topic` is a mirrored topic with at least two records.
fn await_round_of_offsets(source: &str, target: &str, topic: &str) {
    for offset in [1_i64, 2] {
        weir(source, &format!("group reset-offsets sentinel --topic {topic} --to-offset {offset} --execute"))
            .out();
        WAIT.until("the sentinel group is copied", || {
            let rows = offsets(target, "sentinel")?;
            ensure(rows.iter().any(|[_, _, found]| found.parse() == Ok(offset)), format!("{rows:?}"))
        });
    }
}

#[test]
fn kafka_is_mirrored_exactly_across_broker_crashes_and_clients_continue_on_the_target() {
    if !runtimes::have("kafka") || !runtimes::have("librdkafka") {
        return;
    }
    let mut kafka = Kafka::launch(&[
        "offsets.topic.replication.factor=1",
        "transaction.state.log.replication.factor=1",
        "transaction.state.log.min.isr=1",
    ]);
    kafka.await_ready();
    let source = format!("127.0.0.1:{}", kafka.port());
    weir(&source, &["topic", "create", "orders", "-p", "3", "-c", "retention.ms=123456789"]).out();
    let settings = [
        CLUSTER_ID,
        "default.replication.factor=3",
        "min.insync.replicas=2",
        "offsets.topic.num.partitions=5",
    ];
    let mut nodes = Node::cluster(3, &settings);
    let here = Node::bootstrap_of(&nodes);
    let (begun, writer) = (Instant::now(), start_writer(&source, "orders"));
    let from = source_file(nodes[0].dir.path(), &source);
    weir(&here, &["mirror", "create", "shop", "--from", &from, "--topics", "orders.*"]).out();
    weir(&source, &["topic", "create", "orders-late", "-p", "2"]).out();

    let load = Duration::from_secs(number("WEIR_MIRROR_SECONDS", LOAD_SECONDS));
    for _ in 0..number("WEIR_MIRROR_KILLS", KILLS) {
        let (leader, _) = nodes[0].wait_for_leader("orders", "all in sync", |(_, isr)| isr == 3);
        let node = &mut nodes[leader as usize - 1];
        node.kill();
        std::thread::sleep(Duration::from_millis(500));
        node.launch();
    }
    make_groups(&source, "orders", 20);
    std::thread::sleep(load.saturating_sub(begun.elapsed()));
    until_written(&source, "orders", 1500);
    let written = end(writer);
    WAIT.until("everything is copied", || is_copied(&here, "shop", 5));
    let verified = weir_json(&here, &["mirror", "verify", "shop", "--from", &from]);
    let batches: u64 = verified.as_array().unwrap().iter().map(|row| row["batches"].as_u64().unwrap()).sum();
    assert!(batches > 50 && written > 500, "{batches} batches of {written} records: {verified}");
    for isolation in [&["--read-committed"][..], &[]] {
        let read = |from: &str| {
            let args = ["consume", "orders", "--from", "earliest", "--exit-at-end", "-o", "json"];
            let mut lines: Vec<String> =
                weir(from, &[&args[..], isolation].concat()).out().lines().map(str::to_owned).collect();
            lines.sort_unstable();
            lines
        };
        let (there, copied) = (read(&source), read(&here));
        assert!(there == copied && there.len() > 100, "{} records there, {} here", there.len(), copied.len());
    }
    for n in 0..20 {
        let group = format!("group-{n}");
        WAIT.until("a group is where it was", || {
            let (there, copied) = (offsets(&source, &group), offsets(&here, &group));
            if there == copied && there.as_ref().is_ok_and(|rows| !rows.is_empty()) {
                Ok(())
            } else {
                Err(format!("{there:?} and {copied:?}"))
            }
        });
    }
    let retention = weir(&here, &["config", "describe", "topic", "orders", "-c", "retention.ms"]).out();
    assert!(retention.contains("123456789"), "{retention}");

    let refused = weir_with_input(&here, &["produce", "orders", "--partition", "0"], "too early\n");
    assert!(refused.code != 0 && refused.err.contains("mirror shop writes"), "{}", refused.err);
    let end = copies(&here, "shop")[0]["end"].as_i64().unwrap();
    let cutover = ["mirror", "cutover", "shop", "--from", &from, "--still", "1", "--topic", "orders"];
    weir(&here, &cutover).out();
    let produced =
        weir_with_input(&here, &["produce", "orders", "--partition", "0", "-o", "json"], "in time\n").out();
    let produced: Value = serde_json::from_str(&produced).unwrap();
    assert!(produced[0]["last_offset"].as_i64().unwrap() >= end, "{produced} after {end}");
    // The abandoned transaction blocks no consumer.
    let committed = ["consume", "orders", "--from", "earliest", "--exit-at-end", "--read-committed"];
    let read = weir(&here, &committed).out();
    assert!(read.contains("in time") && !read.contains("nobody ends this"), "{}", read.len());
    let properties = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&properties, "isolation.level=read_committed").unwrap();
    let with_file = [&committed[..5], &["--command-config", properties.path().to_str().unwrap()]].concat();
    assert_eq!(weir(&here, &with_file).out().lines().count(), read.lines().count());
    assert_eq!(copies(&here, "shop").len(), 2, "the other topic is still a copy");
}
