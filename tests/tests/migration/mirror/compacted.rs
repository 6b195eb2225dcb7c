//! Tests that keys deleted from a compacted source topic are deleted from the copy, even after a long pause.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use super::{WAIT, copies, is_copied, source_file};
use tests::command::{Cli, weir};
use tests::process::{Node, runtimes};

/// Writes `key:value`; without a value the key is deleted.
fn write(bootstrap: &str, lines: &str) {
    runtimes::kcat(&["-b", bootstrap, "-P", "-t", "table", "-p", "0", "-K:", "-Z"], lines.as_bytes());
}

/// If the copy starts again meanwhile, the consumer waits for its offset. That can exceed its default time-out.
fn keys(bootstrap: &str) -> BTreeSet<String> {
    let out = Cli(bootstrap.to_owned()).run("consume table --from earliest --exit-at-end -o json").out();
    let mut keys = BTreeSet::new();
    for line in out.lines() {
        let record: serde_json::Value = serde_json::from_str(line).unwrap();
        let key = record["key"].as_str().unwrap().to_owned();
        if record["value"].is_null() {
            keys.remove(&key)
        } else {
            keys.insert(key)
        };
    }
    keys
}

#[test]
fn a_key_that_is_deleted_during_a_long_pause_is_deleted_from_the_copy() {
    delete_a_key_during_a_pause("log.cleanup.policy=delete", &["cleanup.policy=compact"]);
}

#[test]
fn a_topic_that_inherits_compaction_from_the_brokers_is_verified_by_key() {
    delete_a_key_during_a_pause("log.cleanup.policy=compact", &[]);
}

#[test]
fn a_source_that_was_compacted_in_the_past_is_verified_by_key() {
    if !runtimes::have("kcat") {
        return;
    }
    let (source, node) = (Node::start(&["log.cleaner.backoff.ms=100"]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), node.bootstrap());
    weir(&there, "topic create table -p 1 -c segment.ms=1 -c min.cleanable.dirty.ratio=0.01").out();
    write(&there, "first:1\nkey:old\n");
    write(&there, "key:old\n");
    let from = source_file(source.dir.path(), &there);
    weir(&here, &format!("mirror create m --from {from} --topics table --set sync.topic.configs=false"))
        .out();
    let verify =
        format!("mirror verify m --from {from} --wait --resume {}/verified", node.dir.path().display());
    weir(&here, &verify).out();
    weir(&there, "config set topic table cleanup.policy=compact").out();
    WAIT.until("the source has removed the old values", || {
        write(&there, "key:new\n");
        !weir(&there, "consume table --from earliest --exit-at-end").out().contains("old")
    });
    weir(&there, "config set topic table cleanup.policy=delete").out();
    // The last compared batch is gone, so nothing shows that the source still has the same log.
    assert_eq!(Cli(here.clone()).rows(&verify, &["from", "equal"]), serde_json::json!([[0, true]]));
    assert!(weir(&here, "consume table --from earliest --exit-at-end").out().contains("old"));
}

fn delete_a_key_during_a_pause(default_policy: &str, own_policy: &[&str]) {
    if !runtimes::have("kcat") {
        return;
    }
    let cleaner = ["log.cleaner.backoff.ms=100", "min.insync.replicas=1", default_policy];
    let (source, here) = (Node::start(&cleaner), Node::start(&cleaner));
    let (there, here) = (source.bootstrap(), here.bootstrap());
    let mut create = vec!["topic", "create", "table", "-p", "1"];
    let configs = ["segment.ms=500", "min.cleanable.dirty.ratio=0.01", "delete.retention.ms=500"];
    configs.iter().chain(own_policy).for_each(|config| create.extend(["-c", *config]));
    weir(&there, &create).out();
    write(&there, "gone:1\nstays:1\n");
    let from = source_file(source.dir.path(), &there);
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "table"]).out();
    WAIT.until("the table is copied", || is_copied(&here, "m", 1));
    weir(&here, &["mirror", "pause", "m"]).out();

    write(&there, "gone:\n");
    let read = ["consume", "table", "--from", "earliest", "--exit-at-end", "-o", "json"];
    WAIT.until("the source has cleaned the tombstone away", || {
        std::thread::sleep(Duration::from_millis(600));
        write(&there, "filler:1\n");
        let out = weir(&there, &read).out();
        if out.contains("gone") { Err(out) } else { Ok(()) }
    });
    assert!(keys(&here).contains("gone"), "it was deleted after the pause had begun");
    let output = weir(&here, &["mirror", "verify", "m", "--from", &from]);
    assert!(
        output.code != 0 && output.err.contains("key \"gone\", which was deleted at the source"),
        "{}",
        output.err
    );

    weir(&here, &["mirror", "resume", "m"]).out();
    let expected = BTreeSet::from(["filler".to_owned(), "stays".to_owned()]);
    WAIT.until("both tables are the same", || match keys(&here) {
        keys if keys == expected => Ok(()),
        keys => Err(format!("{keys:?} {:?}", copies(&here, "m"))),
    });
    let output = weir(&here, &["mirror", "verify", "m", "--from", &from]);
    assert_eq!(output.code, 0, "{}", output.err);
}

#[test]
fn a_key_that_is_deleted_while_the_copy_lags_is_deleted_from_the_copy() {
    let (source, here) = (Node::start(&["log.cleaner.backoff.ms=100"]), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(here.bootstrap()));
    let eager = "-c segment.ms=200 -c min.cleanable.dirty.ratio=0 -c delete.retention.ms=0";
    there.run(&format!("topic create table -p 1 -c cleanup.policy=compact {eager}")).out();
    there.run("produce table --key gone -v x").out();
    // At this limit, they take ten seconds, in many small fetches.
    for key in 0..100 {
        there.run(&format!("produce table --key {key} -v {}", "x".repeat(10_000))).out();
    }
    let from = source_file(source.dir.path(), &there.0);
    here.run(&format!("mirror create m --from {from} --topics table --set bytes.per.second.max=100000"))
        .out();
    let list = "consume table -f earliest -e --format %k,";
    WAIT.until("the key is copied", || here.run(list).out.starts_with("gone,"));

    there.run("produce table --key gone --tombstone").out();
    WAIT.until("the source has removed the tombstone", || {
        there.run("produce table --key filler -v x").out();
        !there.run(list).out().contains("gone")
    });
    WAIT.until("the copy is complete, and lacks the key", || {
        let keys = keys(&here.0);
        keys.contains("filler") && !keys.contains("gone")
    });
}

#[test]
fn a_broker_that_restarts_still_knows_that_its_copy_lags() {
    let (source, mut copy) = (Node::start(&["log.cleaner.backoff.ms=100"]), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(copy.bootstrap()));
    // The restart is shorter than this retention, so it does not count as a pause.
    let eager = "-c segment.ms=200 -c min.cleanable.dirty.ratio=0 -c delete.retention.ms=10000";
    there.run(&format!("topic create table -p 1 -c cleanup.policy=compact {eager}")).out();
    there.run("produce table --key gone -v x").out();
    let from = source_file(source.dir.path(), &there.0);
    here.run(&format!("mirror create m --from {from} --topics table --set bytes.per.second.max=10000")).out();
    WAIT.until("the key is copied", || is_copied(&here.0, "m", 1));
    for key in 0..60 {
        there.run(&format!("produce table --key {key} -v {}", "x".repeat(10_000))).out();
    }
    there.run("produce table --key gone --tombstone").out();
    WAIT.until("the source has removed the tombstone", || {
        there.run("produce table --key filler -v x").out();
        !there.run("consume table -f earliest -e --format %k,").out().contains("gone")
    });
    assert_eq!(copy.stop(), Some(0));
    copy.launch();
    here.run("config delete mirror m bytes.per.second.max").out();
    here.run(&format!("mirror verify m --from {from} --wait")).out();
    assert!(!keys(&here.0).contains("gone"));
}

/// Mirrors 24 records of 500 KB from a topic whose tombstones expire at once.
fn mirror_with_limit(bytes_per_second: u64) -> (Node, Node, String) {
    let (source, here) = (Node::start(&[]), Node::start(&[]));
    let there = source.bootstrap();
    weir(
        &there,
        &["topic", "create", "table", "-c", "cleanup.policy=compact", "-c", "delete.retention.ms=1"],
    )
    .out();
    let records: String = (0..24).map(|key| format!("{key}:{}\n", "x".repeat(500_000))).collect();
    tests::command::weir_with_input(&there, "produce table -p 0 -k :", &records).out();
    let from = source_file(source.dir.path(), &there);
    let limit = format!("bytes.per.second.max={bytes_per_second}");
    weir(
        &here.bootstrap(),
        &["mirror", "create", "m", "--from", &from, "--topics", "table", "--set", &limit],
    )
    .out();
    (source, here, from)
}

#[test]
fn a_copy_that_is_too_slow_for_its_tombstones_says_what_helps_and_waits_longer_each_time() {
    let (_source, here, from) = mirror_with_limit(150_000);
    let here = here.bootstrap();
    for wait_s in [10, 20] {
        WAIT.until("the obstacle is shown", || {
            let text = weir(&here, &["mirror", "list"]).out();
            text.contains("raise that setting at the source") && text.contains(&format!("after {wait_s} s"))
        });
    }
    weir(&here, &["config", "delete", "mirror", "m", "bytes.per.second.max"]).out();
    weir(&here, &["mirror", "verify", "m", "--from", &from, "--wait"]).out();
}

#[test]
fn a_rate_limit_lets_records_arrive_in_small_steps() {
    let (_source, here, _) = mirror_with_limit(10_000);
    let read = ["consume", "table", "--from", "earliest", "--exit-at-end", "--format", "%k,"];
    let keys = WAIT.until("the first batch is copied", || {
        Some(weir(&here.bootstrap(), &read).out).filter(|keys| !keys.is_empty())
    });
    assert!(keys.matches(',').count() <= 2, "{keys}");
}

#[test]
fn a_rate_limit_counts_records_that_cannot_be_appended() {
    const RECORD_BYTES: usize = 500_000;
    let (source, here) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), Cli(here.bootstrap()));
    tests::command::weir_with_input(&there, "produce table -p 0", "x".repeat(RECORD_BYTES)).out();
    let log = source.data().join("table-0/00000000000000000000.log");
    std::fs::File::options().write(true).open(log).unwrap().write_all_at(b"y", 1_000).unwrap();
    let from = source_file(source.dir.path(), &there);
    here.run(&format!("mirror create m --from {from} --topics table --set bytes.per.second.max=1000")).out();
    WAIT.until("the batch is refused", || here.run("mirror describe m").out.contains("cannot be appended"));
    std::thread::sleep(Duration::from_secs(2));
    let sent = source.sample(r#"kafka_server_brokertopicmetrics_bytesout_total{topic="table"}"#).unwrap();
    assert!(sent < 2.0 * RECORD_BYTES as f64, "{sent} bytes");
}
