//! Tests that a standby shows what its primary shows, and that it can give back what the primary has deleted.

use serde_json::{Value, json};
use tests::command::{Cli, weir_json, weir_with_input};
use tests::process::{Node, requests};

use super::{SMALL, Site, WAIT, mirrored};

const RECOVER: &str = "config delete topic t weir.mirror";

fn values(site: &Site, topic: &str) -> Vec<String> {
    let output = site.run(&format!("consume {topic} -f earliest -e"));
    let mut values: Vec<String> = output.lines().map(str::to_owned).collect();
    values.sort();
    values
}

fn await_strays(site: &Site, states: &Value) {
    site.cli.await_rows("storage stray list", &["topic_state"], states);
}

#[test]
fn a_recreated_topic_is_copied_at_once_and_the_former_one_is_recovered_beside_it() {
    let [mut east, west] = mirrored("--standby", &[]);
    east.run("config set topic t max.message.bytes=54321 retention.ms=3600000");
    west.await_text("config describe topic t", "54321", true);
    let former = values(&east, "t");
    east.run("topic delete t");
    east.cli.create("t", 1);
    east.cli.produce("t", 20..22);
    west.cli.await_rows("topic offsets t", &["offsets"], &json!([[1], [1]]));
    west.await_ready();

    let output = west.cli.run(RECOVER);
    assert!(output.code == 0 && output.err.contains("as t-recovered,"), "{output:?}");
    assert_eq!(values(&west, "t-recovered"), former);
    let settings = west.run("config describe topic t-recovered");
    assert!(settings.contains("54321") && !settings.contains("3600000"), "{settings}");

    east.node.kill();
    west.run("mirror failover dr --execute");
    west.cli.produce("t", 22..24);
    assert_eq!(values(&west, "t").len(), 4);
}

#[test]
fn a_deleted_topic_stays_deleted_after_a_switchover_until_it_is_recovered() {
    let [east, mut west] = mirrored("--standby", &[]);
    let former = values(&east, "t");
    east.run("topic delete t");
    west.run("mirror switchover dr --execute");
    assert_eq!(west.cli.rows("topic list", &["topic"]), json!([]));

    west.node.kill();
    Node::launch_all(std::slice::from_mut(&mut west.node));
    await_strays(&west, &json!([["deleted"], ["deleted"]]));
    west.await_text("mirror list", "primary", true);
    assert!(!west.cli.run("cluster health").out.contains("stray"));
    west.run(RECOVER);
    assert_eq!(values(&west, "t"), former);
    east.cli.await_rows("topic offsets t", &["offsets"], &json!([[5], [5]]));
}

/// The standby learns of a deletion when its waiting fetch ends, which can be later than the switchover.
#[test]
fn records_that_were_deleted_just_before_a_switchover_stay_deleted() {
    let sites = mirrored("--standby", &[]);
    for before in 1..=4 {
        let (primary, standby) = (&sites[(before + 1) % 2], &sites[before % 2]);
        standby.await_ready();
        primary.run(&format!("topic delete-records t --before {before}"));
        standby.run("mirror switchover dr --execute");
        assert_eq!(standby.cli.rows("topic offsets t", &["offsets"]), json!([[5 - before], [5 - before]]));
    }
}

#[test]
fn the_grace_period_ends_by_time_or_by_a_command() {
    let [east, west] = mirrored("--standby", &[]);
    east.run("produce other -v 1");
    west.await_text("consume other -f earliest -e --format =%v", "=1", true);
    east.run("topic delete t other");
    await_strays(&west, &json!([["deleted"], ["deleted"], ["deleted"]]));
    west.run("topic delete other");
    assert_eq!(west.cli.run("config delete topic other weir.mirror").code, 1);
    assert!(west.cli.run(&format!("{RECOVER} --dry-run")).err.contains("would be recovered as t"));
    west.run("config set mirror dr deleted.topics.grace.ms=0");
    await_strays(&west, &json!([]));
}

#[test]
fn a_broker_that_missed_the_deletion_keeps_its_log_and_a_recovery_restores_the_replicas() {
    let east = Node::cluster(1, &[&["cluster.id=east"][..], &SMALL].concat()).remove(0);
    let east = Site { cli: Cli(east.bootstrap()), node: east };
    let mut nodes =
        Node::cluster(3, &[&["cluster.id=west", "default.replication.factor=3"][..], &SMALL].concat());
    let west = Cli(nodes[0].bootstrap());
    east.cli.create("t", 1);
    east.cli.produce("t", 0..10);
    let file = east.node.dir.path().join("link.properties");
    std::fs::write(&file, format!("bootstrap.servers={}", east.cli.0)).unwrap();
    west.run(&format!("mirror create dr --standby --from {}", file.display())).out();
    west.await_rows("topic offsets t", &["offsets"], &json!([[5], [5]]));

    nodes[2].stop();
    east.run("topic delete t");
    west.await_rows("topic list", &["topic"], &json!([]));
    west.assert_fails(RECOVER, "broker 3: it is down");
    Node::launch_all(&mut nodes[2..]);
    west.await_rows("storage stray list", &["topic_state"], &json!(vec![["deleted"]; 6]));
    west.run(RECOVER).out();
    west.await_rows("topic list", &["topic", "replication_factor"], &json!([["t", 3]]));
    assert_eq!(west.consume("t -f earliest -e").len(), 10);
}

#[test]
fn below_version_4_a_deleted_topic_stays_visible_and_leaves_after_the_upgrade() {
    let [east, west] = mirrored("--standby", &[]);
    requests::lower_weir_version(&west.node, 3);
    east.run("topic delete t");
    east.cli.create("t", 1);
    east.cli.produce("t", 20..22);
    west.await_text("mirror describe dr", "deleted and created again", true);
    assert_eq!(west.cli.consume("t -f earliest -e").len(), 10);
    assert_eq!(weir_json(&west.cli.0, "mirror describe dr")["possible_loss_seconds"], Value::Null);
    west.run("cluster features set weir.version=4");
    west.cli.await_rows("topic offsets t", &["offsets"], &json!([[1], [1]]));
    west.run(RECOVER);
    assert_eq!(values(&west, "t-recovered").len(), 10);
}

#[test]
fn a_standby_follows_the_start_of_its_primary_whatever_has_moved_it() {
    // Neither cluster applies the retention, but it could explain the deletion.
    let [east, west] = mirrored("--standby", &["log.initial.task.delay.ms=3600000"]);
    east.run("config set topic t retention.ms=1");
    east.run("topic delete-records t --before 3");
    west.cli.await_rows("topic offsets t", &["offsets"], &json!([[2], [2]]));
}

#[test]
fn a_rejoin_saves_only_the_lost_records_after_the_primary_has_deleted_the_common_ones() {
    let [east, west] = mirrored("--standby", &[]);
    west.run("mirror pause dr");
    east.cli.produce("t", 10..14);
    west.run("mirror failover dr --force --execute");
    west.cli.produce("t", 100..120);
    west.run("topic delete-records t --before 12");
    west.run("mirror rejoin dr --execute");
    let saved = west.cli.rows("mirror replay dr", &["topic", "records"]);
    assert_eq!(saved, json!([["t", 2], ["t", 2]]));
    for preview in ["mirror replay dr", "mirror replay dr --records"] {
        let warning = west.cli.run(preview).err;
        assert!(warning.contains("append 4 record(s)") && warning.contains("get them again"), "{warning}");
    }
    assert!(west.cli.run("mirror replay dr --execute").err.contains("appended 4 record(s)"));
    WAIT.until("the former primary follows", || values(&east, "t") == values(&west, "t"));
}

#[test]
fn a_rejoin_does_not_save_the_deleted_part_of_a_batch() {
    let [east, west] = mirrored("--standby", &[]);
    west.run("mirror pause dr");
    east.cli.produce("t", 10..16);
    east.run("topic delete-records t --before 7");
    west.run("mirror failover dr --force --execute");
    west.run("mirror rejoin dr --execute");
    assert_eq!(west.cli.rows("mirror replay dr", &["topic", "records"]), json!([["t", 1], ["t", 1]]));
}

#[test]
fn each_recovery_takes_the_newest_deleted_topic_without_its_purged_records() {
    let [east, west] = mirrored("--standby", &[]);
    east.run("topic delete-records t --before 3");
    west.cli.await_rows("topic offsets t", &["offsets"], &json!([[2], [2]]));
    east.run("topic delete t");
    east.cli.create("t", 1);
    east.cli.produce("t", 20..22);
    west.cli.await_rows("topic offsets t", &["offsets"], &json!([[1], [1]]));
    east.run("topic delete t");
    WAIT.until("both topics are kept", || west.run("storage stray list").matches(" deleted").count() == 4);

    assert!(west.cli.run(RECOVER).err.contains("1 more deleted topic(s)"));
    west.run(RECOVER);
    assert_eq!(values(&west, "t"), ["20", "21"]);
    assert_eq!(values(&west, "t-recovered"), ["6", "7", "8", "9"]);
}

#[test]
fn without_logs_nothing_is_recovered_and_without_a_pair_the_command_releases_the_copy() {
    let [east, west] = mirrored("--standby", &[]);
    east.run("topic delete t");
    east.cli.create("t", 1);
    east.cli.produce("t", 20..22);
    west.cli.await_rows("topic offsets t", &["offsets"], &json!([[1], [1]]));
    west.run("storage stray discard --topic t --execute");
    west.cli.assert_fails(RECOVER, "has no logs");

    west.run("mirror delete dr");
    west.run(RECOVER);
    west.cli.produce("t", 22..24);
    assert_eq!(west.cli.rows("topic list", &["topic"]), json!([["t"]]));
}

/// Returns the values of the purge that ends at an offset.
fn adopt_purge(site: &Site, topic: &str, end_offset: i64) -> Vec<String> {
    let strays = site.cli.rows("storage stray list", &["name", "end_offset", "topic_state"]);
    let purged = strays.as_array().unwrap().iter().filter(|row| row[1] == end_offset && row[2] == "purged");
    let names: Vec<&str> = purged.map(|row| row[0].as_str().unwrap()).collect();
    site.run(&format!("storage stray adopt {} --topic {topic} --execute", names.join(" ")));
    values(site, topic)
}

#[test]
fn a_standby_keeps_the_little_that_a_shorter_retention_removes_but_no_ordinary_deletion() {
    let [east, west] = mirrored("--standby", &["log.retention.check.interval.ms=200"]);
    east.run("topic create shortened --partitions 1 --config segment.ms=1");
    east.run("topic create expiring --partitions 1 --config retention.bytes=100 --config segment.ms=1");
    east.run("topic create app-sums-repartition --partitions 1");
    let topics = ["shortened", "expiring", "app-sums-repartition"];
    WAIT.until("the topics are copied", || topics.iter().all(|it| west.run("topic list").contains(it)));
    // Each record has a segment of 69 bytes.
    for (topic, value) in topics.iter().flat_map(|topic| ["a", "b", "c", "d"].map(|value| (topic, value))) {
        east.run(&format!("produce {topic} -v {value}"));
    }
    west.cli.await_rows("topic offsets app-sums-repartition", &["offsets"], &json!([[4]]));
    west.cli.await_rows("topic offsets shortened", &["offsets"], &json!([[4]]));
    east.run("topic delete-records app-sums-repartition --before 2");
    east.run("config set topic shortened retention.bytes=200");
    for (topic, left) in topics.iter().zip([3, 2, 2]) {
        west.cli.await_rows(&format!("topic offsets {topic}"), &["offsets"], &json!([[left]]));
    }
    assert_eq!(west.cli.rows("storage stray list", &["topic"]), json!([["shortened"]]));
    assert_eq!(adopt_purge(&west, "saved", 1), ["a"]);
}

#[test]
fn purged_records_leave_their_topic_and_can_be_adopted_as_another_one() {
    let [east, west] = mirrored("--standby", &["log.retention.check.interval.ms=200"]);
    let adopt = |topic: &str, end_offset: i64| adopt_purge(&west, topic, end_offset);
    let former = values(&east, "t");
    east.run("config set topic t retention.ms=1");
    west.cli.await_rows("topic offsets t", &["offsets"], &json!([[0], [0]]));
    east.run("config delete topic t retention.ms");
    west.await_ready();
    assert!(!west.cli.run("cluster health").out.contains("stray"));
    assert_eq!(adopt("expired", 5), former);

    for value in ["a", "b", "c", "d"] {
        east.run(&format!("produce t -p 0 -v {value}"));
    }
    for (before, topic, deleted) in [(6, "few", &["a"][..]), (8, "most", &["b", "c"])] {
        east.run(&format!("topic delete-records t -p 0 --before {before}"));
        WAIT.until("the purge is kept", || west.run("storage stray list").contains("purged"));
        assert_eq!(adopt(topic, before), deleted);
    }
    assert_eq!(values(&west, "t"), ["d"]);

    // This purge goes beyond the end of the copy, and its topic is deleted too.
    west.run("mirror pause dr");
    east.run("produce t -p 0 -v e");
    east.run("topic delete-records t -p 0 --before latest");
    west.run("mirror resume dr");
    west.cli.await_rows("topic offsets t", &["offsets"], &json!([[0], [0]]));
    east.run("topic delete t");
    WAIT.until("the topic is deleted", || west.cli.run("topic describe t").code != 0);
    assert_eq!(adopt("overtaken", 9), ["d"]);
}

/// A primary with the empty topic `t`, and the nodes of its standby.
fn standby_of_three() -> (Node, Vec<Node>) {
    let east = Node::cluster(1, &[&["cluster.id=east"][..], &SMALL].concat()).remove(0);
    let nodes =
        Node::cluster(3, &[&["cluster.id=west", "default.replication.factor=3"][..], &SMALL].concat());
    Cli(east.bootstrap()).create("t", 1);
    let file = east.dir.path().join("link.properties");
    std::fs::write(&file, format!("bootstrap.servers={}", east.bootstrap())).unwrap();
    Cli(nodes[0].bootstrap()).run(&format!("mirror create dr --standby --from {}", file.display())).out();
    (east, nodes)
}

#[test]
fn saved_records_get_a_replica_on_a_broker_that_is_down_during_the_rejoin() {
    let (east, mut nodes) = standby_of_three();
    let (primary, west) = (Cli(east.bootstrap()), Cli(nodes[0].bootstrap()));
    primary.produce("t", 0..2);
    west.await_rows("topic offsets t", &["offsets"], &json!([[1], [1]]));
    west.run("mirror pause dr").out();
    primary.produce("t", 2..4);
    west.run("mirror failover dr --force --execute").out();

    nodes[2].stop();
    west.run("mirror rejoin dr --execute").out();
    nodes[2].launch();
    WAIT.until("the saved records have three replicas", || {
        nodes[0].leader_and_isr("_weir_saved_2").is_some_and(|(_, in_sync)| in_sync == 3)
    });
}

#[test]
fn a_rejoin_gets_back_the_records_of_a_purge_that_the_standby_has_missed() {
    let [east, west] = mirrored("--standby", &[]);
    west.run("mirror pause dr");
    east.run("topic delete-records t --before 3");
    east.run("produce t -p 0 -v lost");
    west.run("mirror failover dr --force --execute");
    west.run("mirror rejoin dr --execute");
    assert_eq!(west.cli.rows("mirror replay dr", &["topic", "records"]), json!([["t", 1]]));
    east.cli.await_rows("topic offsets t", &["offsets"], &json!([[5], [5]]));
    assert_eq!(values(&east, "t"), values(&west, "t"));
}

#[test]
fn a_shortened_retention_is_a_purge_also_after_a_switchover_or_a_restart() {
    for restarts in [false, true] {
        let [east, mut west] = mirrored("--standby", &["log.initial.task.delay.ms=3600000"]);
        let former = values(&east, "t");
        east.run("config set topic t retention.ms=1");
        west.await_text("config describe topic t", "retention.ms", true);
        let (primary, standby) = if restarts {
            west.node.stop();
            west.node.launch();
            (&east, &west)
        } else {
            west.run("mirror switchover dr --execute");
            (&west, &east)
        };
        // To the standby, this looks like the work of retention.
        primary.run("topic delete-records t --before latest");
        standby.cli.await_rows("topic offsets t", &["offsets"], &json!([[0], [0]]));
        assert_eq!(adopt_purge(standby, "saved", 5), former);
    }
}

#[test]
fn three_brokers_give_back_a_purge_by_its_name_and_a_deleted_topic_without_it() {
    let (east, nodes) = standby_of_three();
    let (primary, west) = (Cli(east.bootstrap()), Cli(nodes[0].bootstrap()));
    primary.run("topic create wide -p 3").out();
    for partition in 0..3 {
        weir_with_input(&primary.0, &format!("produce wide -p {partition}"), "a\nb\nc\n").out();
    }
    west.await_rows("topic offsets wide", &["offsets"], &json!([[3], [3], [3]]));
    primary.run("topic delete-records wide --before 2").out();
    west.await_rows("storage stray list", &["topic_state"], &json!(vec![["purged"]; 9]));
    let name = west.rows("storage stray list", &["name"])[0][0].as_str().unwrap().to_owned();
    west.run(&format!("storage stray adopt {name} --topic saved --execute")).out();
    assert!(west.run("consume saved -f earliest -e").out().starts_with("a\nb\n"));

    primary.run("topic delete wide").out();
    WAIT.until("the topic is kept", || west.run("storage stray list").out().matches(" deleted").count() == 9);
    west.run("config delete topic wide weir.mirror").out();
    assert_eq!(west.run("consume wide -f earliest -e").out(), "c\nc\nc\n");
}

#[test]
fn verify_waits_for_the_copy_of_a_recreated_topic() {
    let [east, west] = mirrored("--standby", &[]);
    let link = east.node.dir.path().join("link.properties");
    for partitions in [3, 2, 1] {
        east.run("topic delete t");
        east.run(&format!("topic create t -p {partitions}"));
        east.run("produce t -v new");
        west.run(&format!("mirror verify dr --wait --from {}", link.display()));
    }
}
