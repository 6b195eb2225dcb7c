//! Tests that a rollback copies records written after the cut-over back to the source at the same offsets, even if it
//! is interrupted.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use super::{WAIT, await_round_of_offsets, is_copied, offsets, source_file};
use tests::command::{Cli, weir, weir_json, weir_with_input};
use tests::kafka::Kafka;
use tests::process::{Node, Server, runtimes, weir_binary};

fn produce(bootstrap: &str, topic: &str, values: std::ops::Range<usize>, options: &[&str]) {
    let mut command = Command::new(weir_binary());
    command.args(["produce", topic, "-b", bootstrap, "-k", ":"]).args(options);
    let text: String = values.map(|n| format!("key {}:value {n} {}\n", n % 7, "x".repeat(n % 300))).collect();
    runtimes::run(command, text.as_bytes());
}

fn read(bootstrap: &str, topic: &str) -> Vec<Value> {
    let read = ["consume", topic, "--from", "earliest", "--exit-at-end", "-o", "json"];
    let out = weir(bootstrap, &read).out();
    let mut records: Vec<Value> = out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    records.sort_by_key(|record| (record["partition"].as_i64(), record["offset"].as_i64()));
    records
}

/// The newest value of each key.
fn table(records: &[Value]) -> BTreeMap<String, String> {
    records.iter().map(|record| (record["key"].to_string(), record["value"].to_string())).collect()
}

/// Updates of few keys, until cleaning has left holes.
fn write_and_clean(here: &str) {
    for config in ["segment.ms=1000", "min.cleanable.dirty.ratio=0.01"] {
        weir(here, &["config", "set", "topic", "table", config]).out();
    }
    for round in 0..3 {
        produce(here, "table", round * 100..round * 100 + 100, &[]);
        std::thread::sleep(Duration::from_millis(1100));
    }
    produce(here, "table", 300..301, &[]);
    WAIT.until("the table is cleaned", || match read(here, "table").len() {
        ..100 => Ok(()),
        records => Err(format!("{records} records")),
    });
}

#[test]
fn a_rollback_copies_all_records_written_since_the_cut_over() {
    if !runtimes::have("kafka") {
        return;
    }
    let mut kafka = Kafka::launch(&["offsets.topic.replication.factor=1"]);
    kafka.await_ready();
    let there = format!("127.0.0.1:{}", kafka.port());
    let node = Node::start(&["log.cleaner.backoff.ms=100"]);
    let (here, from) = (node.bootstrap(), source_file(node.dir.path(), &there));
    weir(&there, &["topic", "create", "orders", "-p", "2"]).out();
    weir(&there, &["topic", "create", "table", "-p", "1", "-c", "cleanup.policy=compact"]).out();
    ["orders", "table"].iter().for_each(|topic| produce(&there, topic, 0..50, &[]));
    weir(&here, &["mirror", "create", "old", "--from", &from, "--topics", "orders|table|later"]).out();
    WAIT.until("everything is copied", || is_copied(&here, "old", 3));
    let early = weir(&here, &["mirror", "rollback", "old", "--from", &from, "--topic", "orders"]);
    assert!(early.err.contains("is still mirrored"), "{}", early.err);
    weir(&here, &["mirror", "cutover", "old", "--from", &from, "--still", "1"]).out();

    write_and_clean(&here);
    let mut ready = Command::new(weir_binary());
    ready.args(["mirror", "rollback", "old", "--keep-ready", "--from", &from, "-b", &here]);
    let mut ready = ready.spawn().unwrap();
    for round in 1..20 {
        let codec = ["none", "gzip", "snappy", "lz4", "zstd"][round % 5];
        produce(&here, "orders", round * 500..round * 500 + 500, &["-z", codec]);
    }
    WAIT.until("records are on their way back", || match read(&there, "orders").len() {
        ..=50 => Err("there are none".to_owned()),
        _ => Ok(()),
    });
    produce(&here, "orders", 10_000..30_000, &[]);
    ready.kill().unwrap();
    ready.wait().unwrap();
    weir(&here, &["group", "reset-offsets", "g", "--topic", "orders", "--to-offset", "4321", "--execute"])
        .out();
    let report = weir_json(&here, &["mirror", "rollback", "old", "--from", &from]);
    eprintln!("{report}");

    let (own, other) = (read(&here, "orders"), read(&there, "orders"));
    assert!(own == other && own.len() == 29_550, "{} here, {} there", own.len(), other.len());
    let (own, other) = (read(&here, "table"), read(&there, "table"));
    assert_eq!(table(&own), table(&other));
    assert_eq!(own.last().unwrap()["offset"], other.last().unwrap()["offset"]);
    let group = offsets(&here, "g");
    assert_eq!(group, offsets(&there, "g"));

    let refused = weir_with_input(&here, &["produce", "orders"], "too late\n");
    assert!(refused.code != 0 && refused.err.contains("mirror old writes"), "{}", refused.err);
    let again = weir(&here, &["mirror", "cutover", "old", "--from", &from, "--still", "1"]);
    assert!(again.err.contains("was rolled back"), "{}", again.err);

    // The mirror copies no offsets of a topic that was rolled back. A new topic shows that it copies others.
    weir(&there, "group reset-offsets g --topic orders --to-offset 5 --execute").out();
    weir(&there, "topic create later -p 1").out();
    WAIT.until("the source has the topic", || weir(&there, "topic offsets later").code == 0);
    produce(&there, "later", 0..2, &[]);
    await_round_of_offsets(&there, &here, "later");
    assert_eq!(offsets(&here, "g"), group);

    produce(&there, "orders", 0..10, &[]);
    ["orders", "table"].iter().for_each(|topic| drop(weir(&here, &["topic", "delete", topic]).out()));
    WAIT.until("they are copied anew", || is_copied(&here, "old", 4));
    assert_eq!(read(&here, "orders"), read(&there, "orders"));
}

/// There is no super user, and resources without ACLs are open to all.
const OPEN_RULES: &[&str] = &[
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];

#[test]
fn a_fence_keeps_producers_out_of_the_source_until_a_rollback_that_was_interrupted_is_done() {
    let (source, node) = (Node::start(OPEN_RULES), Node::start(OPEN_RULES));
    let (there, here) = (source.bootstrap(), node.bootstrap());
    weir(&there, &["topic", "create", "orders"]).out();
    produce(&there, "orders", 0..100, &[]);
    let from = source_file(source.dir.path(), &there);
    weir(&here, &["mirror", "create", "old", "--from", &from, "--topics", "orders"]).out();
    WAIT.until("everything is copied", || is_copied(&here, "old", 1));
    let write = |to: &str| weir_with_input(to, &["produce", "orders"], "one more\n");
    let cutover = || weir(&here, &["mirror", "cutover", "old", "--from", &from, "--deny-writes"]);
    let open = cutover();
    assert!(open.code != 0 && open.err.contains("would also block reads"), "{}", open.err);
    let all = ["acl", "add", "--allow-principal", "User:*", "--operation", "all", "--topic", "orders"];
    [&there, &here].iter().for_each(|cluster| drop(weir(cluster, &all).out()));
    // The cut-over denies a producer that is still writing, and copies all of its acknowledged records.
    let written = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut written = 0;
            loop {
                let output = write(&there);
                if output.code != 0 {
                    assert!(output.err.contains("TOPIC_AUTHORIZATION_FAILED"), "{}", output.err);
                    return written;
                }
                written += 1;
            }
        });
        cutover().out();
        writer.join().unwrap()
    });
    assert_eq!(read(&here, "orders").len(), 100 + written);
    assert!(write(&here).code == 0 && write(&there).code != 0, "it is written here alone");

    // As a rollback leaves it that was killed while producers waited.
    let interrupted = ["config", "set", "topic", "orders", "weir.mirror=old", "weir.mirror.end=returning"];
    weir(&here, &interrupted).out();
    weir(
        &here,
        &["group", "reset-offsets", "billing", "--topic", "orders:0", "--to-offset", "7", "--execute"],
    )
    .out();
    let deny = ["--deny-principal", "User:*", "--operation", "read", "--group", "billing"];
    weir(&there, &[&["acl", "add"][..], &deny].concat()).out();
    let rollback = || weir(&here, &["mirror", "rollback", "old", "--from", &from]);
    let failed = rollback();
    assert!(failed.code != 0 && failed.err.contains("run the command again"), "{failed:?}");
    weir(&there, &[&["acl", "remove"][..], &deny].concat()).out();
    rollback().out();
    assert_eq!(offsets(&there, "billing"), offsets(&here, "billing"));
    assert_eq!(read(&there, "orders"), read(&here, "orders"));
    assert!(write(&there).code == 0 && write(&here).code != 0, "it is written there again");
}

#[test]
fn an_operators_own_denial_of_writes_is_compared_copied_and_never_taken_for_a_fence() {
    let (source, node) = (Node::start(OPEN_RULES), Node::start(OPEN_RULES));
    let (there, here) = (Cli(source.bootstrap()), Cli(node.bootstrap()));
    let from = source_file(source.dir.path(), &there.0);
    for topic in ["archive", "orders"] {
        there.create(topic, 1);
        there.produce(topic, 0..3);
    }
    there.run("acl add --allow-principal User:* --operation all --topic archive").out();
    there.run("acl add --deny-principal User:* --operation write --topic archive").out();
    let denials = || [&there, &here].map(|cli| cli.run("acl list").out().matches("DENY").count());
    here.run(&format!("mirror create old --from {from} --topics archive,orders")).out();
    WAIT.until("everything is copied", || is_copied(&here.0, "old", 4));
    let cutover = format!("mirror cutover old --from {from} --deny-writes");
    here.assert_fails(&cutover, "`weir mirror access` copies");
    here.assert_fails(&format!("{cutover} --accept-differences"), "would also block reads");
    assert_eq!(denials(), [1, 0], "a cut-over that fails removes only its own fences");

    there.run("acl add --allow-principal User:* --operation all --topic orders").out();
    here.run(&format!("mirror access --from {from}")).out();
    here.run(&cutover).out();
    here.run(&format!("mirror access --from {from}")).out();
    assert_eq!(denials(), [2, 1]);
    here.produce("orders", 3..5);
    here.run(&format!("mirror rollback old --from {from}")).out();
    assert_eq!(denials(), [1, 1]);
}

#[test]
fn a_cut_over_names_deleted_groups_and_a_rollback_does_not_rewind_a_group_that_has_stayed() {
    let (source, node) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(node.bootstrap()));
    let from = source_file(source.dir.path(), &there.0);
    there.create("t", 1);
    there.produce("t", 0..10);
    let commit = |group: &str, offset: i32| {
        there.run(&format!("group reset-offsets {group} --topic t --to-offset {offset} --execute")).out();
    };
    ["deleted", "stayed"].into_iter().for_each(|group| commit(group, 2));
    here.run(&format!("mirror create old --from {from} --topics t")).out();
    here.run(&format!("mirror verify old --from {from} --wait")).out();
    assert!(offsets(&here.0, "deleted").is_ok(), "verify waits for the groups");
    there.run("group delete deleted").out();
    let cutover = here.run(&format!("mirror cutover old --from {from} --still 1"));
    assert!(cutover.code == 0 && cutover.err.contains("start again: deleted"), "{cutover:?}");
    commit("stayed", 4);
    here.run(&format!("mirror rollback old --from {from}")).out();
    assert_eq!(there.rows("group describe stayed", &["current_offset"]), serde_json::json!([[4], [4]]));
}

#[test]
fn the_dry_run_of_a_rollback_refuses_a_source_with_newer_records_as_the_rollback_does() {
    let (source, node) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(node.bootstrap()));
    let from = source_file(source.dir.path(), &there.0);
    produce(&there.0, "t", 0..10, &[]);
    here.run(&format!("mirror create old --from {from} --topics t")).out();
    here.run(&format!("mirror cutover old --from {from} --still 1")).out();
    produce(&here.0, "t", 10..12, &[]);
    let rollback = format!("mirror rollback old --from {from}");
    assert_eq!(weir_json(&here.0, &format!("{rollback} --dry-run"))["topics"][0]["carried"], 2);
    for (values, why) in [(20..21, "a different record at offset 10"), (21..23, "that this cluster lacks")] {
        produce(&there.0, "t", values, &[]);
        here.assert_fails(&format!("{rollback} --dry-run"), why);
        here.assert_fails(&rollback, why);
    }
}
