//! Spark Structured Streaming reads committed, aborted and open transactions, and restarts from its checkpoint.

use std::path::Path;

use tests::process::{ClientProcess, Node};

use crate::frameworks::program::{Program, SETTINGS, WAIT, await_records, create_topics};

/// Opens a transaction with records in both partitions of `input`, and returns their values.
fn begin(client: &mut ClientProcess, producer: &str, prefix: &str) -> Vec<String> {
    client.run(&format!("begin {producer}"));
    let values: Vec<String> = (0..10).map(|n| format!("{prefix}-{n}")).collect();
    for (n, value) in values.iter().enumerate() {
        client.run(&format!("send {producer} input {} {value}", n % 2));
    }
    values
}

/// Commits one transaction between two aborted ones, and returns the committed values.
fn commit_between_aborts(client: &mut ClientProcess, prefix: &str) -> Vec<String> {
    begin(client, "b", "aborted");
    let values = begin(client, "a", prefix);
    client.run("abort b; commit a");
    begin(client, "a", "aborted");
    client.run("abort a");
    values
}

/// The newest micro-batch in a log of the checkpoint: `offsets` lists started ones, and `commits` finished ones.
fn last_batch(dir: &Path, log: &str) -> Option<u32> {
    let files = std::fs::read_dir(dir.join("checkpoint").join(log)).ok()?;
    files.filter_map(|file| file.ok()?.file_name().to_str()?.parse().ok()).max()
}

#[test]
#[ignore = "make frameworks"]
fn spark_copies_only_committed_records_and_restarts_from_its_checkpoint() {
    let mut node = Node::start(SETTINGS);
    let b = node.bootstrap();
    create_topics(&node, 2, &["input", "output"]);
    let dir = tempfile::tempdir().unwrap();
    let start = || Program::start_engine("spark", dir.path(), &[&b, dir.path().to_str().unwrap()]);
    let mut client = ClientProcess::transactional("librdkafka", &b);
    client.run("init a a; init b b; init slow slow");
    let mut expected = commit_between_aborts(&mut client, "first");
    let open = begin(&mut client, "slow", "open");
    let blocked = commit_between_aborts(&mut client, "blocked");
    let job = start();
    await_records(&b, "output", "%s", &expected);

    // Spark's sink is at-least-once: a kill before a micro-batch is in the checkpoint would duplicate its records.
    let started = last_batch(dir.path(), "offsets");
    WAIT.until_value(
        "the micro-batch finishes",
        || last_batch(dir.path(), "commits"),
        |last| *last >= started,
    );
    drop(job);
    node.kill();
    node.launch();
    await_records(&b, "output", "%s", &expected);
    client.run("commit slow");
    expected.extend(open.into_iter().chain(blocked));
    let _job = start();
    await_records(&b, "output", "%s", &expected);

    node.kill();
    node.launch();
    expected.extend(commit_between_aborts(&mut client, "last"));
    await_records(&b, "output", "%s", &expected);
}
