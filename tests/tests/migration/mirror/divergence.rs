//! Tests sources that diverge from the copy. The mirror must report each case with its offsets, and the repair that it
//! suggests must work.

use super::{WAIT, copies, source_file};
use tests::command::{Cli, weir, weir_json, weir_with_input};
use tests::process::{CLUSTER_ID, Node, runtimes, signal};
use tests::wait::ensure;

fn produce(bootstrap: &str, topic: &str, lines: usize) {
    let text: String = (0..lines).map(|n| format!("record {n}\n")).collect();
    weir_with_input(bootstrap, &["produce", topic], text).out();
}

pub(super) fn await_state(here: &str, topic: &str, state: &str, obstacle: &str) {
    WAIT.until(&format!("{topic} is {state}"), || {
        let copies = copies(here, "m");
        let report = copies.iter().find(|copy| copy["topic"] == topic).cloned().unwrap_or_default();
        let is_so =
            report["state"] == state && report["obstacle"].as_str().unwrap_or_default().contains(obstacle);
        ensure(is_so, report)
    });
}

pub(super) fn await_end(here: &str, topic: &str, end: i64) {
    WAIT.until(&format!("{topic} is copied up to {end}"), || {
        let report = copies(here, "m");
        let is_so = report
            .iter()
            .any(|copy| copy["topic"] == topic && copy["end"] == end && copy["state"] == "copying");
        ensure(is_so, format!("{report:?}"))
    });
}

#[test]
fn divergence_is_reported_and_other_topics_continue() {
    let mut source = Node::start(&[]);
    let copy = Node::start(&[]);
    let (there, here) = (source.bootstrap(), copy.bootstrap());
    for topic in ["overtaken", "anew", "cut", "fine"] {
        weir(&there, &["topic", "create", topic]).out();
        produce(&there, topic, 100);
    }
    let from = source_file(source.dir.path(), &there);
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", ".*"]).out();
    ["overtaken", "anew", "cut", "fine"].iter().for_each(|topic| await_end(&here, topic, 100));

    weir(&here, &["mirror", "pause", "m"]).out();
    ["overtaken", "fine"].iter().for_each(|topic| produce(&there, topic, 100));
    weir(&there, &["topic", "delete-records", "overtaken", "--before", "150"]).out();
    weir(&there, &["topic", "delete", "anew"]).out();
    weir(&there, &["topic", "create", "anew"]).out();
    produce(&there, "anew", 7);
    // As an unclean election does it: the leader has less than was committed.
    source.stop();
    std::fs::remove_dir_all(source.data().join("cut-0")).unwrap();
    source.launch();
    produce(&there, "cut", 30);
    weir(&here, &["mirror", "resume", "m"]).out();

    await_end(&here, "fine", 200);
    await_state(&here, "overtaken", "diverged", "100 to 149");
    await_state(&here, "anew", "diverged", "deleted and recreated");
    await_state(&here, "cut", "diverged", "0 to 99");
    assert_eq!(weir_json(&here, &["mirror", "list"])[0]["state"], "diverged");
    // Only the overtaken copy has the records that these offsets count.
    let groups = [("overtaken", 170, 100), ("anew", 5, 0), ("cut", 5, 0)];
    for (topic, offset, _) in groups {
        weir(&there, &format!("group reset-offsets {topic} -t {topic} --to-offset {offset} --execute")).out();
    }
    groups.iter().for_each(|(group, _, copied)| copy.wait_for_committed_offset(group, *copied));
    let preview = format!("mirror cutover m --from {from} --topic overtaken --accept-differences --dry-run");
    let refused = weir(&here, &preview);
    assert!(refused.code != 0 && refused.err.contains("overtaken-0 is not copied any more"), "{refused:?}");

    weir(&here, &["config", "set", "mirror", "m", "on.divergence=skip"]).out();
    await_end(&here, "overtaken", 200);
    await_end(&here, "cut", 30);
    await_state(&here, "anew", "diverged", "deleted and recreated");
    weir(&here, &["config", "set", "mirror", "m", "on.divergence=restart"]).out();
    await_end(&here, "anew", 7);
    let verified = weir(&here, &["mirror", "verify", "m", "--from", &from]);
    assert_eq!(verified.code, 0, "{}\n{}", verified.out, verified.err);
}

#[test]
fn a_source_from_a_disk_snapshot_stops_the_mirror_and_the_cut_over() {
    let (mut source, copy) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(copy.bootstrap()));
    let topics = ["shorter", "as-long", "longer"];
    topics.iter().for_each(|topic| produce(&there.0, topic, 10));
    source.stop();
    source.back_up();
    source.launch();
    let from = source_file(source.dir.path(), &there.0);
    here.run(&format!("mirror create m --from {from} --topics .*")).out();
    topics.iter().for_each(|topic| produce(&there.0, topic, 10));
    topics.iter().for_each(|topic| await_end(&here.0, topic, 20));
    let resume = format!("mirror verify m --from {from} --resume {}/verified", copy.dir.path().display());
    here.run(&resume).out();

    // The mirror must not see that the logs were shorter for a while. They get the same leader epoch again.
    source.stop();
    signal(copy.pid(), "-STOP");
    source.restore();
    source.launch();
    topics.iter().zip([5, 10, 15]).for_each(|(topic, lines)| produce(&there.0, topic, lines));
    signal(copy.pid(), "-CONT");
    await_state(&here.0, "longer", "diverged", "the source has another record at offset 1");
    for options in ["", "--accept-differences", "--accept-differences --dry-run"] {
        let refused = here.run(format!("mirror cutover m --from {from} {options}").trim_end());
        let is_named = |topic| refused.err.contains(&format!("{topic}-0 at offset 1"));
        assert!(refused.code != 0 && topics.iter().all(is_named), "{refused:?}");
        assert!(refused.err.contains("keep it with --source-is-lost --topic"), "{refused:?}");
    }
    let verified = here.run(&resume);
    let differs = |topic| verified.err.contains(&format!("{topic}-0 differs from the source at offset 10"));
    assert!(verified.code != 0 && topics.iter().all(differs), "{verified:?}");

    // A truncation cannot help, so it does not happen.
    here.run("config set mirror m on.divergence=skip").out();
    await_state(&here.0, "shorter", "diverged", "the source has another record at offset 1");
    let kept = here.run("mirror cutover m --source-is-lost --topic shorter");
    assert!(
        kept.code == 0 && kept.err.contains("their loss is unknown: shorter-0. Check their groups"),
        "{kept:?}"
    );
    assert_eq!(here.run("consume shorter --from earliest --exit-at-end").out().lines().count(), 20);
    here.run("topic delete as-long").out();
    here.run("config set mirror m on.divergence=restart").out();
    await_end(&here.0, "as-long", 20);
    await_end(&here.0, "longer", 25);
    here.run(&format!("mirror verify m --from {from} --topic as-long --topic longer")).out();
    here.run(&format!("mirror cutover m --from {from} --still 1")).out();
}

#[test]
fn a_copy_that_skips_reaches_the_end_of_an_empty_source_and_can_be_cut_over() {
    let (mut source, mut copy) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(copy.bootstrap()));
    produce(&there.0, "quiet", 10);
    produce(&there.0, "purged", 10);
    let from = source_file(source.dir.path(), &there.0);
    let settings = "--set on.divergence=skip --set sync.topic.configs=false";
    here.run(&format!("mirror create m --from {from} --topics .* {settings}")).out();
    await_end(&here.0, "quiet", 10);
    await_end(&here.0, "purged", 10);
    // This retention explains the deletions below, so the copy keeps its records.
    there.run("config set topic quiet retention.bytes=0").out();

    here.run("mirror pause m").out();
    produce(&there.0, "purged", 10);
    there.run("topic delete-records purged --before 20").out();
    here.run("mirror resume m").out();
    await_end(&here.0, "purged", 20);
    WAIT.until("the copy follows the deletion", || {
        here.run("consume purged --from earliest --exit-at-end").out().is_empty()
    });

    for (first, end) in [(10, 100), (101, 200)] {
        here.run("mirror pause m").out();
        // The skipped records have another leader epoch than the last copied one.
        source.stop();
        source.launch();
        produce(&there.0, "quiet", end - first);
        there.run(&format!("topic delete-records quiet --before {end}")).out();
        here.run("mirror resume m").out();
        await_end(&here.0, "quiet", end as i64);
        copy.kill();
        copy.launch();
        if end == 100 {
            produce(&there.0, "quiet", 1);
        }
        here.run(&format!("mirror verify m --from {from} --wait")).out();
    }
    here.run(&format!("mirror cutover m --from {from}")).out();
    produce(&here.0, "quiet", 1);
    let offsets = here.run("consume quiet --from earliest --exit-at-end --format %o,").out();
    assert_eq!(offsets, "0,1,2,3,4,5,6,7,8,9,100,200,");
    let read = ["-b", &here.0, "-C", "-t", "quiet", "-e", "-q", "-f", "%o,"];
    assert_eq!(runtimes::kcat(&read, b""), offsets);
}

/// The topic `cut` has 20 records, and 10 in the backup.
fn source_with_backup() -> Node {
    let mut source = Node::start(&[]);
    produce(&source.bootstrap(), "cut", 10);
    source.stop();
    source.back_up();
    source.launch();
    produce(&source.bootstrap(), "cut", 10);
    source
}

#[test]
fn a_truncated_copy_reports_its_end_before_it_gets_new_records() {
    let (mut source, mut copy) = (source_with_backup(), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(copy.bootstrap()));
    let from = source_file(source.dir.path(), &there.0);
    here.run(&format!("mirror create m --from {from} --topics cut --set on.divergence=skip")).out();
    await_end(&here.0, "cut", 20);
    // The leader epoch of the copy begins at offset 20.
    copy.stop();
    source.stop();
    source.restore();
    source.launch();
    copy.launch();
    await_end(&here.0, "cut", 10);
    assert_eq!(here.run("consume cut --from earliest --exit-at-end").out().lines().count(), 10);
    here.run(&format!("mirror cutover m --from {from} --still 1")).out();
}

#[test]
fn a_paused_copy_with_more_records_than_its_source_is_not_equal() {
    let (mut source, copy) = (source_with_backup(), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(copy.bootstrap()));
    let from = source_file(source.dir.path(), &there.0);
    here.run(&format!("mirror create m --from {from} --topics cut")).out();
    await_end(&here.0, "cut", 20);
    here.run("mirror pause m").out();
    source.stop();
    source.restore();
    source.launch();
    let difference = "cut-0 differs from the source at offset 10: the source ends there, but the copy at 20";
    here.assert_fails(&format!("mirror verify m --from {from}"), difference);
}

#[test]
fn a_copy_with_more_partitions_than_its_source_is_named() {
    let (mut source, copy) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(copy.bootstrap()));
    produce(&there.0, "grown", 1);
    source.stop();
    source.back_up();
    source.launch();
    there.run("topic alter grown --partitions 2").out();
    let from = source_file(source.dir.path(), &there.0);
    here.run(&format!("mirror create m --from {from} --topics grown")).out();
    here.run(&format!("mirror verify m --from {from} --wait")).out();
    source.stop();
    source.restore();
    source.launch();
    for command in ["verify", "cutover"] {
        let failed = here.run(&format!("mirror {command} m --from {from}"));
        assert!(failed.code != 0 && failed.err.contains("only 1 partition(s) at the source"), "{failed:?}");
    }
}

#[test]
fn invalid_mirrors_are_rejected_with_advice() {
    let (source, here) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), here.bootstrap());
    weir(&there, &["topic", "create", "clash"]).out();
    weir(&here, &["topic", "create", "clash"]).out();
    let from = source_file(source.dir.path(), &there);
    let create = |from: &str, more: &[&str]| {
        weir(&here, &[&["mirror", "create", "m", "--from", from, "--timeout", "20"], more].concat())
    };
    for (more, why) in [
        (&["--topics", "a("][..], "is not a valid regular expression"),
        (&["--topics", "a", "--set", "on.divergence=never"], "on.divergence"),
        (&["--topics", "a", "--set", "speed=1"], "unknown mirror setting: speed"),
    ] {
        let refused = create(&from, more);
        assert!(refused.code != 0 && refused.err.contains(why), "{more:?}: {}", refused.err);
    }
    let unreachable = source_file(source.dir.path(), "127.0.0.1:1");
    let refused = create(&unreachable, &["--topics", "a"]);
    assert!(refused.code != 0 && refused.err.contains("cannot connect to 127.0.0.1:1"), "{}", refused.err);
    assert_eq!(
        weir_json(&here, &["mirror", "list"]).as_array().map(Vec::len),
        Some(0),
        "nothing is left behind"
    );

    let from = source_file(source.dir.path(), &there);
    weir(&there, &["topic", "create", "new", "-p", "2"]).out();
    produce(&there, "new", 1000);
    let plan = weir_json(&here, &["mirror", "plan", "--from", &from, "--topics", ".*"]);
    let state = |at: usize| plan["copies"][at]["state"].as_str().unwrap_or_default().to_owned();
    assert!(state(0).starts_with("clash") && state(1) == "new", "{plan}");
    assert!(plan["bytes"].as_i64() > Some(5_000) && plan["seconds"].is_number(), "{plan}");
    assert!(!weir(&here, &["topic", "list"]).out().contains("new"), "a plan changes nothing");
    let made = create(&from, &["--topics", ".*"]);
    assert!(made.code == 0 && made.err.contains("topic clash is not copied"), "{}\n{}", made.out, made.err);
    let again = create(&from, &["--topics", ".*"]);
    assert!(again.code != 0 && again.err.contains("already exists; change it"), "{}", again.err);
    weir(&here, &["mirror", "delete", "m"]).out();
    assert_eq!(weir_json(&here, &["mirror", "list"]).as_array().map(Vec::len), Some(0));
}

#[test]
fn the_copy_of_a_deleted_mirror_says_how_it_becomes_writable() {
    let (source, node) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(node.bootstrap()));
    there.create("t", 1);
    let from = source_file(source.dir.path(), &there.0);
    here.run(&format!("mirror create m --from {from} --topics t")).out();
    WAIT.until("the copy exists", || here.run("topic offsets t").code == 0);
    here.run("mirror delete m").out();
    let refused = here.run("produce t -v 1");
    assert!(
        refused.code != 0 && refused.err.contains("delete the topic's config weir.mirror"),
        "{refused:?}"
    );
    here.run("config delete topic t weir.mirror").out();
    WAIT.until("the topic accepts records", || here.run("produce t -v 1").code == 0);
}

/// ```text
///   first leader    old [0 .. 19]  newest [20 ...... 49]     what is copied
///   second leader   old [0 .. 19]  newer  [20 ............ 59]
/// ```
#[test]
fn after_two_unclean_elections_a_copy_is_truncated_where_the_logs_diverge() {
    let settings = [CLUSTER_ID, "broker.session.timeout.ms=2000", "broker.heartbeat.interval.ms=300"];
    let (mut source, here) = (Node::cluster(3, &settings), Node::start(&[]));
    let (there, here) = (Node::bootstrap_of(&source), here.bootstrap());
    let replicas = |there: &str| -> Vec<usize> {
        let report = weir_json(there, &["partition", "list", "cut"]);
        report[0]["replicas"].as_array().unwrap().iter().map(|id| id.as_u64().unwrap() as usize - 1).collect()
    };
    weir(&there, &["topic", "create", "cut", "-p", "1", "-r", "2", "-c", "min.insync.replicas=1"]).out();
    let [first, second] = replicas(&there)[..] else { panic!("there are two") };
    produce(&there, "cut", 20);
    let leads = |there: &str, node: usize| {
        WAIT.until("the only replica that lives leads", || {
            let _ = weir(there, &["partition", "elect", "unclean", "cut"]);
            let report = weir_json(there, &["topic", "describe", "cut"]);
            ensure(report[0]["leader"] == node + 1, report)
        });
    };
    source[first].kill();
    leads(&there, second);
    produce(&there, "cut", 40);
    source[second].kill();
    source[first].launch();
    leads(&there, first);
    produce(&there, "cut", 30);

    let from = source_file(source[0].dir.path(), &there);
    let skip = ["--set", "on.divergence=skip"];
    weir(&here, &[&["mirror", "create", "m", "--from", &from, "--topics", "cut"][..], &skip].concat()).out();
    await_end(&here, "cut", 50);
    source[first].kill();
    source[second].launch();
    leads(&there, second);
    await_end(&here, "cut", 60);
    let verified = weir(&here, &["mirror", "verify", "m", "--from", &from]);
    assert_eq!(verified.code, 0, "{}\n{}", verified.out, verified.err);
}
