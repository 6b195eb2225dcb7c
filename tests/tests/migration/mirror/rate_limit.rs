//! Tests how the partitions of a mirror share `bytes.per.second.max`.

use super::{WAIT, source_file};
use tests::command::{Cli, weir_with_input};
use tests::process::Node;

/// Mirrors `small`, which is empty, and `large`, which has ten batches of 500 KB in each of three partitions.
fn mirror_backlog(bytes_per_second: u64) -> (Node, Node) {
    let (source, here) = (Node::start(&[]), Node::start(&[]));
    let there = Cli(source.bootstrap());
    there.run("topic create small -p 1").out();
    there.run("topic create large -p 3").out();
    let record = "x".repeat(500_000);
    for partition in (0..3).cycle().take(30) {
        weir_with_input(&there.0, &["produce", "large", "-p", &partition.to_string()], &record).out();
    }
    let from = source_file(source.dir.path(), &there.0);
    let limit = format!("bytes.per.second.max={bytes_per_second}");
    Cli(here.bootstrap()).run(&format!("mirror create m --from {from} --topics .* --set {limit}")).out();
    (source, here)
}

fn ends(node: &Node, topic: &str) -> Vec<u64> {
    let rows = Cli(node.bootstrap()).rows(&format!("topic offsets {topic}"), &["offsets"]);
    rows.as_array().unwrap().iter().map(|row| row[0].as_u64().unwrap()).collect()
}

#[test]
fn a_small_topic_does_not_wait_for_the_backlog_of_another() {
    // Each batch takes ten seconds.
    let (source, here) = mirror_backlog(50_000);
    let batches = || ends(&here, "large").iter().sum::<u64>();
    WAIT.until("the first batch is copied", || batches() > 0);
    for end in 1..=10 {
        Cli(source.bootstrap()).run("produce small -v x").out();
        WAIT.until("the record is copied", || ends(&here, "small") == [end]);
    }
    assert!(batches() <= 8, "the records have waited for {} batches", batches());
}

#[test]
fn partitions_with_a_backlog_take_turns() {
    let (_source, here) = mirror_backlog(1_000_000);
    WAIT.until("the backlog is copied", || {
        let ends = ends(&here, "large");
        assert!(ends.iter().max().unwrap() - ends.iter().min().unwrap() <= 4, "{ends:?}");
        ends == [10; 3]
    });
}
