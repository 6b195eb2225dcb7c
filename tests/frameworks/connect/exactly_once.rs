//! An exactly-once source connector on two workers, across `kill -9` of the worker that runs it and of the node.
//!
//! The committed records of the topic must equal the lines of the file.

use serde_json::{Value, json};
use tests::process::{Node, runtimes};

use super::{Files, Worker, source};
use crate::frameworks::program::{
    SETTINGS, WAIT, await_records, create_topics, is_long, read, read_uncommitted,
};

const LINES: usize = 1_000;
/// Longer than the test.
const NEVER_MS: &str = "900000";
const OFTEN_MS: &str = "200";

/// Starts a worker whose task commits at the given interval, and waits until it has joined the group.
fn start_worker(node: &Node, files: &Files, commit_interval_ms: &str) -> Worker {
    let settings = json!({
        "group.id": "workers",
        "exactly.once.source.support": "enabled",
        "offset.flush.interval.ms": commit_interval_ms,
        // Only fencing can end the transaction of a killed worker.
        "producer.transaction.timeout.ms": NEVER_MS,
        "task.shutdown.graceful.timeout.ms": "60000",
        "scheduled.rebalance.max.delay.ms": "0",
        "heartbeat.interval.ms": "500",
        "config.storage.topic": "configs", "config.storage.replication.factor": "1",
        "offset.storage.topic": "offsets", "offset.storage.replication.factor": "1", "offset.storage.partitions": "2",
        "status.storage.topic": "status", "status.storage.replication.factor": "1", "status.storage.partitions": "1",
    });
    let mut worker = Worker::new("ConnectDistributed", files.dir.path(), node, &settings);
    worker.start();
    WAIT.until_value("the worker is ready", || worker.get("/health"), |health| health["status"] == "healthy");
    worker
}

/// Retries, because a worker rejects requests during a rebalance.
fn request(worker: &Worker, method: &str, path: &str, body: &Value) {
    WAIT.until_value(
        path,
        || worker.rest(method, path, body),
        |response| matches!(response, Some((200..300, _))),
    );
}

/// Appends lines to the file, and waits until the task has written them, committed or not.
fn append(bootstrap: &str, files: &mut Files) {
    files.append(LINES);
    let last = Some(format!("line {}", files.lines - 1));
    let written = || read_uncommitted(bootstrap, "lines", "%s").pop();
    WAIT.until_value("the task writes the lines", written, |found| *found == last);
}

fn await_committed(bootstrap: &str, lines: usize) {
    let expected: Vec<String> = (0..lines).map(|n| format!("line {n}")).collect();
    await_records(bootstrap, "lines", "%s", &expected);
    assert!(read(bootstrap, "lines", "%s") == expected, "the lines are out of order");
}

#[test]
fn connect_writes_each_line_once_across_kill_9() {
    if !runtimes::have("kafka") || !runtimes::have("kcat") {
        return;
    }
    let mut node = Node::start(SETTINGS);
    let b = node.bootstrap();
    create_topics(&node, 1, &["lines"]);
    let mut files = Files::new();
    files.append(LINES);
    let mut owner = start_worker(&node, &files, NEVER_MS);
    let mut config = source(&files);
    config["exactly.once.support"] = "required".into();
    config["transaction.boundary"] = "interval".into();
    request(&owner, "PUT", "/connectors/source/config", &config);
    append(&b, &mut files);
    // A task commits when it stops. The second worker must resume at this source offset.
    request(&owner, "POST", "/connectors/source/tasks/0/restart", &Value::Null);
    await_committed(&b, files.lines);

    for round in 0..if is_long() { 3 } else { 1 } {
        let standby = start_worker(&node, &files, OFTEN_MS);
        append(&b, &mut files);
        owner.kill();
        owner = standby;
        append(&b, &mut files);
        await_committed(&b, files.lines);
        if round == 0 {
            let aborted = read_uncommitted(&b, "lines", "%o").len() - files.lines;
            assert!(
                aborted >= LINES,
                "the killed worker had an open transaction, but {aborted} lines were aborted"
            );
        }

        append(&b, &mut files);
        node.kill();
        files.append(LINES);
        node.launch();
        await_committed(&b, files.lines);
    }
    owner.await_running("source");
}
