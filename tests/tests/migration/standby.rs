//! Tests what a standby gets besides records, and what a mirror reports about a possible loss.

mod checks;
mod deletions;
mod saved;
mod services;

use protocol::{ApiKey, ErrorCode};
use serde_json::{Value, json};
use tests::command::{Cli, weir_json};
use tests::process::{Node, requests};
use tests::secured::Secured;
use tests::wait::{LONG_WAIT as WAIT, ensure};

const SMALL: [&str; 5] = [
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];
const GRANT: &str = "--allow-principal User:ann --topic t --operation Read";

struct Site {
    node: Node,
    cli: Cli,
}

impl Site {
    fn run(&self, line: &str) -> String {
        self.cli.run(line).out()
    }

    fn await_text(&self, line: &str, text: &str, is_shown: bool) {
        WAIT.until(&format!("`{line}` shows {text}: {is_shown}"), || {
            let output = self.cli.run(line);
            ensure(
                (output.out.contains(text) || output.err.contains(text)) == is_shown,
                format!("{output:?}"),
            )
        });
    }

    fn failed_checks(&self, options: &str) -> Vec<Value> {
        let output = self.cli.run(&format!("mirror drill dr {options} -o json"));
        let drill: Value = serde_json::from_str(&output.out).unwrap();
        let failed = drill["checks"].as_array().unwrap().iter().filter(|row| row["result"] == "failed");
        let mut checks: Vec<Value> = failed.map(|row| row["check"].clone()).collect();
        checks.dedup();
        assert_eq!(output.code, i32::from(!checks.is_empty()));
        checks
    }

    fn await_ready(&self) {
        WAIT.until("the drill passes", || {
            let output = self.cli.run("mirror drill dr");
            ensure(output.code == 0, format!("{output:?}"))
        });
    }
}

/// The second cluster mirrors the first, whose topic `t` has the numbers 0 to 9.
fn mirrored(options: &str, settings: &[&str]) -> [Site; 2] {
    let [east, west] = ["cluster.id=east", "cluster.id=west"].map(|id| {
        let node = Node::cluster(1, &[&[id][..], &SMALL, settings].concat()).remove(0);
        Site { cli: Cli(node.bootstrap()), node }
    });
    east.cli.create("t", 1);
    east.cli.produce("t", 0..10);
    east.run(&format!("acl add {GRANT}"));
    let file = east.node.dir.path().join("link.properties");
    std::fs::write(&file, format!("bootstrap.servers={}", east.cli.0)).unwrap();
    west.run(&format!("mirror create dr {options} --from {}", file.display()));
    west.cli.await_rows("topic offsets t", &["offsets"], &json!([[5], [5]]));
    west.await_text("acl list", "User:ann", true);
    [east, west]
}

#[test]
fn objects_and_offsets_follow_the_primary_in_both_directions() {
    let [east, west] = mirrored("--standby", &[]);
    let changes = [
        ("quota set --user ann consumer_byte_rate=4321", "quota list", "4321"),
        ("config set group g consumer.session.timeout.ms=54321", "config describe group g", "54321"),
        (
            "config set broker default log.retention.ms=987654321",
            "config describe broker default",
            "987654321",
        ),
        ("config set topic t segment.bytes=7654321", "config describe topic t", "7654321"),
        ("group reset-offsets gone --topic t --to-offset 1 --execute", "group list", "gone"),
    ];
    for (change, ..) in changes {
        east.run(change);
    }
    east.run("group reset-offsets g --topic t --to-offset 4 --execute");
    east.run("consume t --share queue --from earliest -n 10");
    for (_, list, text) in changes {
        west.await_text(&format!("{list} -o json"), text, true);
    }
    west.cli.assert_fails(&format!("acl remove {GRANT}"), "only at the primary");
    west.cli.assert_fails("topic delete t", "only at the primary");
    west.cli.assert_fails("config delete topic t weir.mirror", "in a pair");
    west.await_ready();

    west.run("mirror switchover dr --execute");
    assert_eq!(west.cli.rows("group describe queue", &["lag"]), json!([[0], [0]]));
    west.run(&format!("acl remove {GRANT}"));
    west.run("group delete gone");
    west.run("group reset-offsets g --topic t --to-offset 2 --execute");
    east.await_text("acl list", "User:ann", false);
    east.await_text("group list", "gone", false);
    east.cli.await_rows("group describe g", &["current_offset"], &json!([[2], [2]]));
}

#[test]
fn a_paused_standby_copies_only_access_and_a_failover_reports_the_rest_as_lost() {
    let [mut east, west] = mirrored("--standby", &[]);
    west.run("mirror pause dr");
    east.cli.produce("t", 10..20);
    east.cli.create("new", 1);
    east.cli.produce("new", 0..4);
    east.run(&format!("acl remove {GRANT}"));
    west.await_text("acl list", "User:ann", false);
    assert!(!west.run("topic list").contains("new"));
    let forced = west.cli.run("mirror failover dr --force");
    assert!(forced.err.contains("known loss: 14 record(s) in 4 partition(s)"), "{forced:?}");
    east.node.kill();
    let lost = west.cli.run("mirror failover dr --execute");
    assert!(lost.code == 0 && lost.err.contains("all records since the pause are lost"), "{lost:?}");
}

#[test]
fn metrics_the_console_and_the_drill_show_a_growing_loss() {
    let [mut east, west] = mirrored("--standby", &[]);
    west.await_ready();
    let metric = |name: &str| west.node.sample(&format!("weir_{name}{{mirror=\"dr\"}}")).unwrap();
    assert_eq!(west.node.sample("weir_pair_state{mirror=\"dr\",state=\"standby\"}"), Some(1.0));
    WAIT.until("the standby is current", || {
        metric("mirror_possible_loss_seconds") < 3.0 && metric("mirror_incomplete") < 1.0
    });
    east.node.kill();
    WAIT.every_ms(500).until("the loss grows", || {
        metric("mirror_possible_loss_seconds") > 6.0
            && metric("pair_partner_silent_seconds") > 6.0
            && metric("mirror_incomplete") > 0.0
    });
    assert!(metric("mirror_possible_loss_seconds").is_finite());
    WAIT.until("the console shows the loss", || {
        let (_, page) = west.node.console("GET /mirrors/show?name=dr", &[], "");
        let value = page.split_once("Possible loss").and_then(|(_, rest)| rest.split_once("of records"));
        let is_known = value.is_some_and(|(value, _)| value.contains(|c: char| c.is_ascii_digit()));
        ensure(is_known && !page.contains("Cut over"), &page)
    });
    assert_eq!(west.failed_checks("--max-loss 5s"), ["link", "lag", "objects"]);

    east.node.add_settings(["message.max.bytes=7654321".to_owned()]);
    east.node.launch();
    WAIT.until_value(
        "only the setting differs",
        || west.failed_checks("--max-loss 5s"),
        |it| *it == ["settings"],
    );
}

#[test]
fn a_broker_accepts_a_client_that_expects_the_other_cluster_of_its_pair() {
    let [_east, west] = mirrored("--standby", &[]);
    for (cluster, expected) in [("east", ErrorCode::None), ("north", ErrorCode::RebootstrapRequired)] {
        let request = json!({"clientSoftwareName": "test", "clientSoftwareVersion": "1", "clusterId": cluster, "nodeId": 1});
        let response = requests::send(&west.node.connect(), ApiKey::ApiVersions, request);
        assert_eq!(response["errorCode"], expected.code(), "{cluster}");
    }
}

#[test]
fn a_failover_fences_a_transactional_producer_that_does_not_look_for_its_coordinator() {
    let [_east, west] = mirrored("--standby", &[]);
    west.run("mirror failover dr --force --execute");
    let metadata = requests::send(&west.node.connect(), ApiKey::Metadata, json!({"topics": [{"name": "t"}]}));
    let topic = json!({"topicId": metadata["topics"][0]["topicId"], "partitions": [{"partitionIndex": 0}]});
    let commit = json!({"transactionalId": "app", "producerId": 7, "groupId": "g", "topics": [topic]});
    let fenced = ErrorCode::InvalidProducerEpoch.code();
    requests::send_until(
        &west.node,
        ApiKey::TxnOffsetCommit,
        &commit,
        "/topics/0/partitions/0/errorCode",
        fenced,
    );
}

#[test]
fn deliveries_run_only_in_the_primary_and_continue_after_each_promotion() {
    let lake = tempfile::tempdir().unwrap();
    let url = format!("file://{}", lake.path().display());
    let [east, mut west] = mirrored("--standby", &[&format!("weir.delivery.allowed.destinations={url}")]);
    let await_files = |count: usize| {
        WAIT.until("the records are delivered once", || {
            let files = std::fs::read_dir(lake.path().join("out")).into_iter().flatten();
            let texts = files.filter_map(|file| std::fs::read_to_string(file.unwrap().path()).ok());
            let found: usize = texts.map(|text| text.lines().count()).sum();
            ensure(found == count, found)
        })
    };
    east.run(&format!("delivery create d --topic t --to {url} --interval 1s --from earliest --set prefix=out/!{{timestamp:yyyy}}- --set compression=none"));
    await_files(10);
    west.cli.await_rows("delivery list", &["state"], &json!([["paused"]]));
    west.run("mirror switchover dr --execute");
    west.cli.produce("t", 10..20);
    await_files(20);
    east.cli.await_rows("group describe weir.delivery.d", &["current_offset"], &json!([[10], [10]]));

    // The lost primary delivers offsets that the new one uses for other records.
    east.run("mirror pause dr");
    west.cli.produce("t", 20..30);
    await_files(30);
    west.node.kill();
    east.run("mirror failover dr --execute");
    east.cli.produce("t", 30..40);
    await_files(40);
}

#[test]
fn secrets_need_a_permission_and_tls() {
    let [east, west] = ["cluster.id=east", "cluster.id=west"].map(|id| Secured::start(1, &[id, SMALL[0]]));
    let run = |site: &Secured, line: &str| site.admin(&line.split(' ').collect::<Vec<_>>(), "");
    let manual = include_str!("../../../docs/guides/standby.md").replace('\'', "");
    let for_link = "weir acl add --allow-principal User:link ";
    let grants: Vec<_> = manual.lines().filter(|it| it.starts_with(for_link)).map(|it| &it[5..]).collect();
    let (for_secrets, others) = grants.split_last().unwrap();
    for grant in others {
        run(&east, grant).out();
    }
    for user in ["link", "ann"] {
        east.set_user(user, "a-long-secret");
    }
    let [from, back] = [&east, &west].map(|site| {
        let file = site.dir.join(site.client_file("link", "SCRAM-SHA-512", "link", "a-long-secret"));
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, format!("{text}bootstrap.servers={}", site.nodes[0].bootstrap())).unwrap();
        file.display().to_string()
    });
    west.set_user("link", "a-long-secret");
    run(&west, &format!("mirror create dr --standby --from {from} --back {back}")).out();
    let drill = run(&west, "mirror drill dr");
    assert!(drill.code == 1 && drill.out.contains("grant User:link CLUSTER_ACTION"), "{drill:?}");
    let ann = west.client_file("ann", "SCRAM-SHA-512", "ann", "a-long-secret");
    let logs_in = || west.client(&ann, &["topic", "list"], "").code == 0;
    assert!(!logs_in());
    run(&east, for_secrets).out();
    WAIT.until("the user is copied", logs_in);
    let drill_passes = || {
        let output = run(&west, "mirror drill dr");
        ensure(output.code == 0, format!("{output:?}"))
    };
    WAIT.until("the drill passes", drill_passes);
    assert!(west.client(&ann, &["mirror", "drill", "dr"], "").code != 0);
    east.set_user("link", "another-long-secret");
    WAIT.until("the drill logs in again", || {
        run(&west, "mirror drill dr").out.contains("Authentication failed")
    });
    east.set_user("link", "a-long-secret");
    WAIT.until("the drill passes", drill_passes);
    run(&west, "mirror pause dr").out();
    run(&east, "user delete ann").out();
    WAIT.until("a paused standby rejects a deleted user", || !logs_in());

    // Without --back, the link must not use the listener on which the administrator shows a certificate.
    // Both directions then have the same settings, so these must trust both authorities.
    let authorities =
        [&east, &west].map(|site| std::fs::read_to_string(site.dir.join("authority.pem")).unwrap());
    std::fs::write(east.dir.join("both.pem"), authorities.concat()).unwrap();
    std::fs::write(&from, std::fs::read_to_string(&from).unwrap().replace("authority.pem", "both.pem"))
        .unwrap();
    run(&west, "mirror delete dr").out();
    run(&west, &format!("mirror create dr --standby --from {from}")).out();
    WAIT.until("the default link back works", drill_passes);

    let [east, west] = mirrored("--standby", &[]);
    tests::command::weir_with_input(&east.cli.0, "user set bob --password-file -", "a-long-secret").out();
    west.await_text("mirror describe dr", "user bob is not copied: secrets need an encrypted link", true);
    assert!(!west.run("user list").contains("bob"));
}

#[test]
fn a_lost_source_counts_as_a_loss_and_restores_nothing_when_it_returns() {
    let [mut east, west] = mirrored("--topics t", &[]);
    east.node.kill();
    WAIT.until("the mirror falls behind", || {
        west.cli.rows("mirror list", &["behind_seconds"])[0][0].as_i64() > Some(1)
    });
    assert_eq!(weir_json(&west.cli.0, "mirror describe dr")["records_left"], Value::Null);
    let (_, metrics) = west.node.http("/metrics").unwrap();
    let loss =
        metrics.lines().find_map(|it| it.strip_prefix("weir_mirror_possible_loss_seconds{mirror=\"dr\"} "));
    assert!(loss.unwrap().parse::<f64>().unwrap() > 1.0 && !metrics.contains("weir_mirror_lag_records{"));
    let cutover = west.cli.run("mirror cutover dr --source-is-lost");
    assert!(cutover.code == 0 && cutover.err.contains("s may be lost"), "{cutover:?}");
    assert_eq!(west.cli.rows("mirror list", &["state"]), json!([["paused"]]));
}

#[test]
fn a_rollback_skips_a_topic_that_the_source_has_deleted() {
    let [east, west] = mirrored("--topics t|gone", &[]);
    east.cli.create("gone", 1);
    let from = east.node.dir.path().join("link.properties").display().to_string();
    west.run(&format!("mirror cutover dr --from {from} --still 1"));
    east.run("topic delete gone");
    west.cli.produce("t", 10..12);
    let rollback = west.cli.run(&format!("mirror rollback dr --from {from}"));
    assert!(rollback.code == 0 && rollback.err.contains("topic gone is not rolled back"), "{rollback:?}");
    assert_eq!(east.cli.consume("t -f earliest -e").len(), 12);
}
