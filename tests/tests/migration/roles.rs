//! Tests the commands that change the roles of a pair, and that only one of its clusters accepts writes.

use serde_json::json;
use tests::command::{Cli, weir};
use tests::process::{Node, runtimes};
use tests::wait::WAIT;

struct Site {
    nodes: Vec<Node>,
    cli: Cli,
}

impl Site {
    fn start(id: &str, nodes: u32) -> Site {
        let nodes = Node::cluster(nodes, &[&format!("cluster.id={id}"), "offsets.topic.num.partitions=1"]);
        Site { cli: Cli(Node::bootstrap_of(&nodes)), nodes }
    }

    fn file(&self) -> String {
        let file = self.nodes[0].dir.path().join("link.properties");
        std::fs::write(&file, format!("bootstrap.servers={}", self.cli.0)).unwrap();
        file.display().to_string()
    }

    fn run(&self, line: &str) {
        self.cli.run(line).out();
    }

    /// Copies the disk of the only node.
    fn back_up(&mut self) {
        let node = &mut self.nodes[0];
        node.stop();
        node.back_up();
        Node::launch_all(&mut self.nodes);
    }

    fn restore(&mut self) {
        let node = &mut self.nodes[0];
        node.kill();
        node.restore();
        Node::launch_all(&mut self.nodes);
    }

    fn assert_state(&self, state: &str) {
        assert_eq!(self.cli.rows("mirror list", &["state"]), json!([[state]]));
    }

    fn assert_rejects_writes(&self) {
        assert_ne!(weir(&self.cli.0, "produce t -v 99 --timeout 1").code, 0);
    }

    fn await_records(&self, expected: impl Iterator<Item = u32>) {
        let expected: Vec<u32> = expected.collect();
        WAIT.until("the topic exists", || self.cli.run("topic offsets t").code == 0);
        WAIT.until("the records are there", || {
            let mut found = self.cli.consume("t -f earliest -e");
            found.sort_unstable();
            found == expected
        });
    }
}

/// A primary and its standby, which both have the numbers 0 to 9.
fn paired(primary_nodes: u32) -> [Site; 2] {
    let east = Site::start("east", primary_nodes);
    let west = Site::start("west", 1);
    east.cli.create("t", primary_nodes);
    east.cli.produce("t", 0..10);
    west.run(&format!("mirror create dr --standby --from {}", east.file()));
    west.await_records(0..10);
    [east, west]
}

#[test]
fn a_switchover_needs_execute_and_can_be_repeated() {
    let [east, west] = paired(1);
    west.run("mirror switchover dr");
    east.assert_state("primary");
    for (old, new, end) in [(&east, &west, 20), (&west, &east, 30)] {
        new.run("mirror switchover dr --execute");
        new.run("mirror switchover dr --execute");
        old.assert_rejects_writes();
        new.cli.produce("t", end - 10..end);
        old.await_records(0..end);
    }
    east.run("mirror delete dr");
    west.cli.await_rows("mirror list", &["mirror"], &json!([]));
    west.assert_rejects_writes();
    east.cli.produce("t", 30..32);
}

#[test]
#[ignore = "a measurement: `make standby`"]
fn a_switchover_of_1000_partitions_reports_how_long_producers_waited() {
    let [east, west] = paired(1);
    east.run("topic create wide -p 1000");
    let records: String = (0..10_000).map(|n| format!("{n}:{n}\n")).collect();
    runtimes::run(east.cli.command("produce wide --key-separator :"), records.as_bytes());
    for new in [&west, &east] {
        eprintln!("{}", new.cli.run("mirror switchover dr --execute").out());
        assert_eq!(new.cli.consume("wide -f earliest -e").len(), 10_000);
    }
}

#[test]
fn wrong_commands_and_links_change_nothing() {
    let [east, west] = paired(1);
    let other = Site::start("other", 1);
    other.cli.create("own", 1);
    west.cli.assert_fails("mirror failover dr --execute", "still running");
    west.cli.assert_fails("mirror failover typo --execute", "no pair");
    west.cli.assert_fails("mirror cutover dr --source-is-lost", "belongs to a pair");
    other.cli.assert_fails(&format!("mirror create dr --standby --from {}", east.file()), "of its own");
    east.cli.assert_fails(&format!("mirror create dr --standby --from {}", west.file()), "already paired");
    west.run(&format!("config set mirror dr bootstrap.servers={}", other.cli.0));
    west.cli.assert_fails("mirror switchover dr --execute", "leads to cluster other");
    east.assert_state("primary");
    west.await_records(0..10);
    assert_ne!(west.cli.run("topic describe own").code, 0);
}

#[test]
fn a_running_primary_stops_at_a_forced_failover_and_rejoins() {
    let [east, west] = paired(1);
    west.run("mirror pause dr");
    east.cli.produce("t", 10..20);
    west.run("mirror failover dr --force");
    west.assert_rejects_writes();
    west.run("mirror failover dr --force --execute");
    west.cli.produce("t", 20..40);
    east.cli.await_rows("mirror list", &["state"], &json!([["deposed"]]));
    east.assert_rejects_writes();
    east.cli.assert_fails("mirror switchover dr --execute", "mirror rejoin");
    west.run("mirror rejoin dr");
    east.await_records(0..20);
    west.run("mirror rejoin dr --execute");
    east.run("mirror rejoin dr --execute");
    east.await_records((0..10).chain(20..40));
    east.cli.assert_fails("mirror replay dr --execute", "not the primary");
    west.run("mirror replay dr --execute");
    west.run("mirror replay dr --execute");
    west.await_records(0..40);
}

#[test]
fn a_standby_from_a_backup_of_its_time_as_the_primary_deletes_nothing() {
    let [mut east, west] = paired(1);
    east.back_up();
    east.cli.produce("t", 10..20);
    west.run("mirror switchover dr --execute");
    west.cli.produce("t", 20..30);
    east.restore();
    east.assert_rejects_writes();
    east.cli.await_rows("mirror list", &["state"], &json!([["deposed"]]));
    west.run("mirror rejoin dr --execute");
    east.await_records(0..30);
    west.await_records(0..30);
}

#[test]
fn a_failover_to_a_standby_from_an_old_backup_deletes_nothing() {
    let [mut east, mut west] = paired(1);
    west.back_up();
    west.run("mirror switchover dr --execute");
    west.cli.produce("t", 10..20);
    east.run("mirror switchover dr --execute");
    east.nodes[0].stop();
    west.restore();
    west.run("mirror failover dr --execute");
    west.cli.produce("t", 20..30);
    Node::launch_all(&mut east.nodes);
    // The backup lacks two promotions, so the fail-over has the lower number.
    east.run("mirror rejoin dr --execute");
    east.run("mirror replay dr --execute");
    east.await_records(0..30);
    west.await_records(0..30);
}

#[test]
fn a_standby_keeps_the_records_that_a_primary_from_an_old_backup_lacks() {
    let [mut east, west] = paired(1);
    east.back_up();
    east.cli.produce("t", 10..20);
    west.await_records(0..20);
    east.restore();
    east.cli.produce("t", 20..40);
    west.await_records(0..20);
    east.run("mirror rejoin dr --execute");
    east.run("mirror replay dr --execute");
    east.await_records(0..40);
    west.await_records(0..40);
}

#[test]
fn a_primary_waits_for_a_dead_standby_only_after_all_its_controllers_were_down() {
    let [mut east, mut west] = paired(3);
    east.run("config set mirror dr partner.wait.ms=-1");
    west.nodes[0].kill();
    for node in &mut east.nodes {
        node.stop();
        Node::launch_all(std::slice::from_mut(node));
    }
    east.cli.produce("t", 10..12);
    east.nodes.iter_mut().for_each(Node::kill);
    Node::launch_all(&mut east.nodes);
    east.assert_state("waiting");
    east.assert_rejects_writes();
    east.run("config set mirror dr partner.wait.ms=1000");
    east.cli.produce("t", 12..14);
}

#[test]
fn a_former_primary_with_a_broken_link_is_deposed_and_unhealthy() {
    let [mut east, west] = paired(1);
    east.run(&format!("config set mirror dr bootstrap.servers={}", east.cli.0));
    east.nodes[0].kill();
    west.run("mirror failover dr --execute");
    Node::launch_all(&mut east.nodes);
    WAIT.until("it is deposed", || east.cli.run("cluster health").out.contains("in state deposed"));
    east.assert_rejects_writes();
    assert_eq!(east.cli.run("cluster health").code, 1);
    WAIT.until("the primary warns", || {
        west.cli.run("cluster health").out.contains("partner is in state deposed")
    });
    assert!(west.cli.run("mirror list").out().contains("deposed"));
}

#[test]
fn a_topic_that_a_restored_primary_lacks_is_kept_until_its_records_are_saved() {
    let [mut east, west] = paired(1);
    west.run("config set mirror dr deleted.topics.grace.ms=0");
    east.back_up();
    east.cli.create("new", 1);
    east.cli.produce("new", 0..4);
    WAIT.until("the topic exists", || west.cli.run("topic offsets new").code == 0);
    west.cli.await_rows("topic offsets new", &["offsets"], &json!([[2], [2]]));
    east.restore();
    // The standby ignores a metadata log that is shorter than the lost one.
    east.run("topic create wide -p 40");
    WAIT.until("the drill fails", || west.cli.run("mirror drill dr").out.contains("has not deleted it"));
    west.run("mirror rejoin dr --execute");
    assert_eq!(east.cli.rows("mirror replay dr", &["topic", "records"]), json!([["new", 2], ["new", 2]]));
    WAIT.until("the drill passes", || west.cli.run("mirror drill dr").code == 0);
}

#[test]
fn a_switchover_to_another_default_retention_needs_force() {
    let [east, mut west] = paired(1);
    west.nodes[0].stop();
    west.nodes[0].add_settings(["log.retention.hours=1".to_owned()]);
    Node::launch_all(&mut west.nodes);
    west.cli.assert_fails("mirror switchover dr --execute", "log.retention.hours");
    east.assert_state("primary");
    west.run("mirror switchover dr --execute --force");
}

#[test]
fn a_wildcard_does_not_grant_access_to_saved_records() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let node = Node::start(&[authorizer, "super.users=User:ANONYMOUS"]);
    let cli = Cli(node.bootstrap());
    let reads = |topic: &str| {
        let check = format!("acl check --principal User:bob --operation read --topic {topic}");
        cli.rows(&check, &["allowed"]) == json!([[true]])
    };
    cli.run("acl add --allow-principal User:bob --operation Read --topic *").out();
    WAIT.until("the wildcard applies", || reads("t"));
    assert!(!reads("_weir_saved_2"));
    cli.run("acl add --allow-principal User:bob --operation Read --topic _weir_saved_2").out();
    WAIT.until("the entry applies", || reads("_weir_saved_2"));
}

#[test]
fn the_copies_of_an_ended_pair_do_not_follow_another_cluster() {
    let [east, west] = paired(1);
    let other = Site::start("other", 1);
    west.run("mirror delete dr");
    west.cli
        .assert_fails(&format!("mirror create dr --standby --from {}", other.file()), "the primary lacks");
    west.run(&format!("mirror create dr --standby --from {}", east.file()));
    for change in ["topic delete-records t --before 1", "group reset-offsets g -t t --to latest"] {
        let output = weir(&west.cli.0, format!("{change} --execute --timeout 3").as_str());
        assert!(output.code == 1 && output.err.contains("standby"), "{change}: {output:?}");
    }
}

#[test]
fn a_replay_skips_the_records_of_a_topic_that_the_new_primary_has_deleted() {
    let [_east, west] = paired(1);
    west.run("mirror failover dr --force --execute");
    west.run("topic delete t");
    west.run("mirror rejoin dr --execute");
    let rows = west.cli.rows("mirror replay dr --execute", &["status", "records", "replayed"]);
    assert_eq!(rows, json!([["unverified", 5, 0], ["unverified", 5, 0]]));
    west.cli.assert_fails("topic delete _weir_saved_2", "--force");
    west.run("topic delete _weir_saved_2 --force");
}

#[test]
fn a_failover_counts_a_missing_topic_as_lost_and_explains_the_kept_one() {
    let [mut east, west] = paired(1);
    // From level 4 on, the new topic is copied at once.
    tests::process::requests::lower_weir_version(&west.nodes[0], 3);
    east.run("topic delete t");
    east.cli.create("t", 1);
    east.cli.create("u", 1);
    WAIT.until("only the other topic is copied", || {
        west.cli.rows("mirror list", &["topics", "refused_topics"]) == json!([[1, 1]])
            && tests::command::weir_json(&west.cli.0, "mirror describe dr")["records_left"] == 0
    });
    east.nodes[0].kill();
    let output = west.cli.run("mirror failover dr --execute");
    assert!(output.code == 0 && !output.err.contains("accepted in the last"), "{output:?}");
    west.cli.assert_fails("produce t -v 1", "delete its config weir.mirror");
    west.run("config delete topic t weir.mirror");
    WAIT.until("the topic is writable", || west.cli.run("produce t -v 1").code == 0);
}
