//! Tests groups and replicas of a copy whose source returns from a disk snapshot, and reuses offsets and leader epochs.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use serde_json::json;

use super::divergence::{await_end, await_state};
use super::{WAIT, await_round_of_offsets, source_file};
use tests::command::{Cli, weir_with_input};
use tests::process::{CLUSTER_ID, Node, runtimes, signal};
use tests::wait::ensure;

/// Writes the numbers in batches of ten.
fn produce(source: &Cli, topic: &str, numbers: std::ops::Range<u32>) {
    for first in numbers.step_by(10) {
        let lines: String = (first..first + 10).map(|number| format!("{number}\n")).collect();
        weir_with_input(&source.0, &["produce", topic], lines).out();
    }
}

fn reset(cluster: &Cli, group: &str, offset: i64) {
    cluster.run(&format!("group reset-offsets {group} --topic t --to-offset {offset} --execute")).out();
}

/// The source has lost the records 30 to 59, and the copy in three nodes has those from `log_start` on.
/// The group `stays` has read them at the source, and the group `moved` in the copy.
fn lose_records(log_start: i64) -> (Node, Vec<Node>, String) {
    let (mut source, copy) =
        (Node::start(&[]), Node::cluster(3, &[CLUSTER_ID, "default.replication.factor=3"]));
    let (there, here) = (Cli(source.bootstrap()), Cli(Node::bootstrap_of(&copy)));
    produce(&there, "t", 0..30);
    reset(&there, "stays", 20);
    source.stop();
    source.back_up();
    source.launch();
    produce(&there, "t", 30..60);
    reset(&there, "stays", 60);
    let from = source_file(source.dir.path(), &there.0);
    here.run(&format!("mirror create m --from {from} --topics t")).out();
    await_end(&here.0, "t", 60);
    copy[0].wait_for_committed_offset("stays", 60);
    assert_eq!(here.consume("t --group moved --from earliest --max 60").len(), 60);
    there.run(&format!("topic delete-records t --before {log_start}")).out();
    here.await_rows("topic offsets t", &["earliest"], &json!([[log_start]]));
    source.stop();
    source.restore();
    source.launch();
    await_state(&here.0, "t", "diverged", "30 to 59");
    (source, copy, from)
}

#[test]
fn a_group_reads_the_records_of_a_copy_that_is_kept() {
    let (source, mut copy, _) = lose_records(0);
    let (there, here) = (Cli(source.bootstrap()), Cli(Node::bootstrap_of(&copy)));
    // The logs have the same length again, so no new record causes a comparison.
    produce(&there, "t", 130..160);
    await_state(&here.0, "t", "diverged", "another record");
    // A new leader must search for the divergence. One of the groups has another coordinator than that leader.
    let (leader, _) = copy[0].leader_and_isr("t").unwrap();
    copy[leader as usize - 1].stop();
    produce(&there, "t", 160..170);
    await_state(&here.0, "t", "diverged", "another record");
    let groups = ["stays", "a", "b", "c"];
    groups.iter().for_each(|group| reset(&there, group, 50));
    groups.iter().for_each(|group| copy[leader as usize % 3].wait_for_committed_offset(group, 30));
    here.run("mirror cutover m --source-is-lost").out();
    assert_eq!(here.consume("t --group stays --exit-at-end"), Vec::from_iter(30..60));
}

/// `is_longer` says whether the source has its new records when the mirror gets the setting.
fn replace_records(setting: &str, is_longer: bool) {
    let (source, mut copy, from) = lose_records(0);
    let (there, here) = (Cli(source.bootstrap()), Cli(Node::bootstrap_of(&copy)));
    let continue_source = || {
        produce(&there, "t", 130..180);
        reset(&there, "stays", 70);
    };
    if is_longer {
        continue_source();
        // As after an unclean election, the source has an offset of this group that counts lost records.
        reset(&there, "moved", 50);
    }
    let (leader, _) = copy[0].leader_and_isr("t").unwrap();
    let (leader, follower) = (leader as usize - 1, leader as usize % 3);
    copy[follower].stop();
    here.run(&format!("config set mirror m on.divergence={setting}")).out();
    let obstacle = "from offset 30 on, and 1 group(s) in this cluster could skip them: moved;";
    await_state(&here.0, "t", "diverged", obstacle);
    here.assert_fails(&format!("mirror verify m --from {from}"), obstacle);

    reset(&here, "moved", 30);
    // The leader epochs could not show the follower that its records are outdated.
    await_state(&here.0, "t", "waiting", "when all its replicas are back");
    // A round of copying offsets sees the reset while the partition is still diverged.
    await_round_of_offsets(&there.0, &here.0, "t");
    copy[follower].launch();
    if !is_longer {
        await_end(&here.0, "t", 30);
        continue_source();
    }
    await_end(&here.0, "t", 80);
    copy[leader].wait_for_committed_offset("stays", 70);
    await_round_of_offsets(&there.0, &here.0, "t");
    assert_eq!(here.consume("t --group moved --exit-at-end"), Vec::from_iter(130..180));

    here.run(&format!("partition reassign t --brokers {} --replication-factor 1 --execute", follower + 1))
        .out();
    assert_eq!(here.consume("t --from earliest --exit-at-end"), Vec::from_iter((0..30).chain(130..180)));
}

#[test]
fn a_truncation_waits_for_the_groups_and_replicas_that_have_lost_records() {
    replace_records("skip", false);
}

#[test]
fn a_new_copy_waits_for_the_groups_and_replicas_that_have_lost_records() {
    replace_records("restart", true);
}

#[test]
fn a_copy_that_begins_after_the_divergence_must_be_deleted() {
    let (source, copy, _) = lose_records(40);
    let (there, here) = (Cli(source.bootstrap()), Cli(Node::bootstrap_of(&copy)));
    produce(&there, "t", 130..180);
    reset(&there, "stays", 70);
    copy[0].wait_for_committed_offset("stays", 40);
    here.run("config set mirror m on.divergence=restart").out();
    await_state(&here.0, "t", "diverged", "moved, stays; they cannot be reset that far");
    here.run("topic delete t").out();
    await_end(&here.0, "t", 80);
    copy[0].wait_for_committed_offset("stays", 70);
    assert_eq!(here.consume("t --group moved --from earliest --exit-at-end").len(), 80);
}

/// Starts a member of the group `moved` at offset 20, and waits until it has read all records.
fn read_without_commits(copy: &Cli) -> Child {
    reset(copy, "moved", 20);
    let mut kcat = Command::new("timeout");
    kcat.args([
        "120",
        "kcat",
        "-b",
        &copy.0,
        "-G",
        "moved",
        "-q",
        "-u",
        "-X",
        "enable.auto.offset.store=false",
    ]);
    let mut member =
        kcat.args(["-X", "enable.auto.commit=false", "t"]).stdout(Stdio::piped()).spawn().unwrap();
    assert!(BufReader::new(member.stdout.as_mut().unwrap()).lines().any(|line| line.unwrap() == "59"));
    member
}

fn stop(mut member: Child) {
    signal(member.id(), "-TERM");
    member.wait().unwrap();
}

#[test]
fn the_copy_of_a_recreated_topic_stays_while_a_group_reads_it() {
    if !runtimes::have("kcat") {
        return;
    }
    let (source, copy, _) = lose_records(0);
    let (there, here) = (Cli(source.bootstrap()), Cli(Node::bootstrap_of(&copy)));
    let member = read_without_commits(&here);
    there.run("topic delete t --force").out();
    produce(&there, "t", 100..180);
    here.run("config set mirror m on.divergence=restart").out();
    WAIT.until("the group is named", || {
        let described = here.run("mirror describe m");
        ensure(
            format!("{described:?}").contains("could skip its new records: moved;"),
            format!("{described:?}"),
        )
    });
    assert_eq!(here.consume("t --from earliest --exit-at-end"), Vec::from_iter(0..60));
    stop(member);
    await_end(&here.0, "t", 80);
}

#[test]
fn a_new_copy_waits_for_a_member_that_has_read_more_than_it_has_committed() {
    if !runtimes::have("kcat") {
        return;
    }
    let (source, copy, _) = lose_records(0);
    let (there, here) = (Cli(source.bootstrap()), Cli(Node::bootstrap_of(&copy)));
    let member = read_without_commits(&here);
    produce(&there, "t", 130..180);
    here.run("config set mirror m on.divergence=restart").out();
    await_state(&here.0, "t", "diverged", "1 group(s) in this cluster could skip them: moved;");
    assert_eq!(copy[0].committed_offset("moved"), Some(20));
    stop(member);
    await_end(&here.0, "t", 80);
    assert_eq!(here.consume("t --group moved --exit-at-end"), Vec::from_iter((20..30).chain(130..180)));
}
