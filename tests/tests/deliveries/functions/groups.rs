//! How copies of a function share the records: consumer groups of both protocols, parallel batches, and share groups.

use std::collections::BTreeSet;

use serde_json::json;
use tests::kafka::OldKafka;
use tests::process::{free_port, runtimes};

use super::{Rig, numbers, sorted};

const ASSIGNED: &str = "partitions were assigned";

/// A second copy joins while both partitions are in a call.
fn hand_over(rig: &Rig, options: &str) {
    (0..2).for_each(|partition| rig.produce(partition, &["wait"]));
    let mut first = rig.run(options);
    first.await_lines("WAITING ", 2);
    let second = rig.run(options);
    first.await_lines("partitions were revoked", 1);
    rig.touch("wait");
    second.await_lines(ASSIGNED, 1);
    (0..2).for_each(|partition| rig.produce(partition, &["shared"]));
    assert_eq!(first.await_seen(3), ["wait", "wait", "shared"]);
    first.stop();
    (0..2).for_each(|partition| rig.produce(partition, &["tail"]));
    assert_eq!(sorted(second.await_seen(3)), ["shared", "tail", "tail"]);
}

#[test]
fn copies_share_the_partitions_and_hand_them_over_without_repetitions() {
    let Some(rig) = Rig::start(&[]) else { return };
    hand_over(&rig, "");
}

#[test]
fn copies_with_an_output_work_against_kafka_2_1() {
    if !runtimes::have("old-kafka") || !runtimes::have("handlers") {
        return;
    }
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let _kafka = OldKafka::start(dir.path(), port);
    let rig = Rig::on(format!("127.0.0.1:{port}"), Vec::new());
    hand_over(&rig, "--output out");
    assert_eq!(rig.await_values("out", 3).iter().filter(|it| *it == "wait").count(), 2);
    let mut plain = rig.run("--group plain");
    plain.await_seen(6);
    plain.stop();
    rig.produce(0, &["new"]);
    assert_eq!(rig.run("--group plain").await_seen(1), ["new"]);
    rig.produce(0, &["fail"]);
    let _failing = rig.run("--group both --topic out");
    for command in ["group lag both --why", "group describe both", "function list"] {
        rig.await_text(command, "t-0: the batch at offset 0 has failed: ValueError");
    }
}

#[test]
fn a_function_starts_at_an_offset_or_at_the_last_records() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.produce(0, &["a", "b", "c"]);
    for options in ["--from 2", "--from last:1 --group g", "--from last:1 --share --group s"] {
        assert_eq!(rig.run(options).await_seen(1), ["c"], "{options}");
    }
}

#[test]
fn latest_applies_only_once_and_never_to_an_added_partition() {
    for options in ["--from latest", "--from latest --share"] {
        let Some(rig) = Rig::start(&[]) else { return };
        rig.produce(0, &["old"]);
        let mut function = rig.run(options);
        function.await_lines("joining the group", 1);
        function.stop();
        rig.cli.run("topic alter t --partitions 3").out();
        rig.cli.await_rows("topic offsets t", &["partition"], &json!([[0], [1], [2]]));
        (0..3).for_each(|partition| rig.produce(partition, &["new"]));
        assert_eq!(rig.run(options).await_seen(3), ["new"; 3]);
    }
}

#[test]
fn parallel_batches_of_one_partition_keep_the_order_of_each_key() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.produce(0, &(0..600).map(|n| format!("{0}=wait {0:02} {n:03}", n % 30)).collect::<Vec<_>>());
    let function = rig.run("--parallel 3 --batch-size 20");
    assert_eq!(BTreeSet::from_iter(function.await_lines("WAITING ", 3)).len(), 3);
    rig.touch("wait");
    rig.await_offsets("f", [600, 0]);
    let mut seen = function.await_seen(600);
    seen.sort_by_key(|line| line[..7].to_owned());
    assert!(seen.len() == 600 && seen.is_sorted());
}

#[test]
fn a_share_group_gives_one_partition_to_all_processes_and_passes_a_failing_record() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.produce(0, &["fail", "wait", "wait", "wait"]);
    rig.produce(0, &numbers(0..50));
    let mut function = rig.run("--share --concurrency 3 --batch-size 1 --output out");
    assert_eq!(BTreeSet::from_iter(function.await_lines("WAITING ", 3)).len(), 3);
    rig.touch("wait");
    assert_eq!(sorted(rig.await_values("out", 53))[..50], numbers(0..50));
    rig.await_text("group lag f --why", "the batch at offset 0 has failed: ValueError");
    rig.cli.await_rows("group lag f.errors --why", &["committed_offset"], &Vec::<i64>::new().into());
    function.stop();
    rig.touch("fail");
    assert_eq!(rig.run("--share").await_seen(1), ["fail"]);
}

#[test]
fn an_idle_function_reads_a_recreated_topic_from_its_start() {
    let Some(rig) = Rig::start(&[]) else { return };
    let (plain, shared) = (rig.run("--from latest"), rig.run("--from latest --share --group shared"));
    plain.await_lines(ASSIGNED, 1);
    shared.await_lines("joining the group", 1);
    rig.cli.run("topic delete t").out();
    rig.cli.create("t", 1);
    rig.produce(0, &["first"]);
    assert_eq!([plain.await_seen(1), shared.await_seen(1)], [["first"]; 2]);
}

#[test]
fn a_record_that_stops_bring_to_the_delivery_limit_becomes_a_dead_letter() {
    let Some(rig) = Rig::start(&["group.share.delivery.count.limit=3"]) else { return };
    rig.produce(0, &["fail"]);
    for _ in 0..2 {
        let mut function = rig.run("--share");
        function.await_lines("a batch has failed", 1);
        function.stop();
    }
    let _function = rig.run("--share");
    assert_eq!(rig.await_values("f.dead-letters", 1), ["fail"]);
}

#[test]
fn a_function_reads_several_topics_and_is_listed_with_its_calls_and_its_last_error() {
    for option in ["", "--share"] {
        let Some(rig) = Rig::start(&[]) else { return };
        rig.produce(0, &["fail once"]);
        rig.produce(1, &["a"]);
        rig.cli.run("produce out -v b").out();
        rig.cli.run("consume t --group other --from earliest --max 1").out();
        assert_eq!(rig.run(&format!("--dry-run {option}")).exit_code(), Some(0));
        let mut function = rig.run(&format!("--topic out --group g {option}"));
        assert_eq!(sorted(function.await_seen(3)), ["a", "b", "fail once"]);
        let expected = json!([["f", ["out", "t"], "running", 1, 0]]);
        rig.cli.await_rows("function list", &["function", "topics", "state", "copies", "lag"], &expected);
        function.stop();
        let columns = ["state", "calls", "failed_calls", "records"];
        rig.cli.await_rows("function list", &columns, &json!([["stopped", 4, 1, 3]]));
        rig.await_text("function describe f", "ValueError: <b>cannot</b> process it");
        rig.cli.assert_fails("function describe other", "was not found");
    }
}
