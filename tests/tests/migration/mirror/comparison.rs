//! Tests that a copy gets the effective settings of its source, and that the commands name each difference.

use metadata::comparison::{Kind, is_ignored};
use serde_json::json;
use tests::command::Cli;
use tests::process::{Node, runtimes};
use tests::random::Random;

use super::{WAIT, source_file};

const SECURED: [&str; 3] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "offsets.topic.num.partitions=1",
];
const GRANT: &str = "--allow-principal User:ann --topic t --operation Read";

/// A source with the topic `t`, and another cluster.
struct Sites {
    source: Cli,
    here: Cli,
    /// The option that names the source.
    from: String,
    nodes: [Vec<Node>; 2],
}

impl Sites {
    fn start(brokers: u32, of_source: &[&str], of_copy: &[&str]) -> Sites {
        let nodes = [("cluster.id=old", of_source), ("cluster.id=new", of_copy)]
            .map(|(id, settings)| Node::cluster(brokers, &[&[id][..], settings].concat()));
        let [source, here] = nodes.each_ref().map(|nodes| Cli(Node::bootstrap_of(nodes)));
        source.create("t", brokers);
        source.produce("t", 0..10);
        let from = format!("--from {}", source_file(nodes[0][0].dir.path(), &source.0));
        Sites { source, here, from, nodes }
    }

    fn mirror(&self, verb: &str, options: &str) -> tests::kafka::CommandOutput {
        self.here.run(format!("mirror {verb} m {} {options}", self.from).trim())
    }
}

/// Another valid value of a setting.
fn other_value(name: &str, value: &str, random: &mut Random) -> Option<String> {
    let step = 1 + random.below(2) as i64;
    Some(match (name, value, value.parse::<i64>()) {
        ("cleanup.policy", ..) => "compact".to_owned(),
        ("compression.type", ..) => random.word("gzip lz4 zstd").to_owned(),
        ("message.timestamp.type", ..) => "LogAppendTime".to_owned(),
        ("min.cleanable.dirty.ratio", ..) => "0.25".to_owned(),
        ("compression.gzip.level", ..) => step.to_string(),
        (_, "true" | "false", _) => (value == "false").to_string(),
        (.., Ok(i64::MAX | ..0)) => (1_000_000_000 + step).to_string(),
        (.., Ok(number)) => (number + step).to_string(),
        _ => return None,
    })
}

#[test]
fn verify_names_any_one_change_of_a_copy() {
    let sites = Sites::start(1, &SECURED, &SECURED);
    let Sites { source, here, .. } = &sites;
    source.run(&format!("acl add {GRANT}")).out();
    source.run("group reset-offsets g --topic t --to-offset 3 --execute").out();
    sites.mirror("create", "--topics t").out();
    here.await_rows("group describe g", &["current_offset"], &json!([[3], [3]]));
    let await_equal =
        || WAIT.until("the clusters are equal", || !sites.mirror("verify", "").err.contains(" t "));
    await_equal();
    here.run("mirror pause m").out();

    let mut random = Random::new(89);
    let settings = here.rows("config describe topic t --all", &["config", "value"]);
    let mut named = 0;
    for row in settings.as_array().unwrap() {
        let (name, value) = (row[0].as_str().unwrap(), row[1].as_str().unwrap_or_default());
        let other = other_value(name, value, &mut random).filter(|_| !is_ignored(Kind::TopicSetting, name));
        // Some settings need a service.
        if other.is_none_or(|other| here.run(&format!("config set topic t {name}={other}")).code != 0) {
            continue;
        }
        WAIT.until(name, || sites.mirror("verify", "").err.contains(&format!("{name} of topic t is ")));
        here.run(&format!("config delete topic t {name}")).out();
        named += 1;
    }
    assert!(named >= 25, "only {named} settings were changed");
    await_equal();

    runtimes::run(source.command("user set bob --password-file -"), b"a-long-secret");
    for (site, change, text, code) in [
        (
            here,
            "group reset-offsets g --topic t:1 --to-offset 4 --execute",
            "group g in t-1 is 3 at the source",
            0,
        ),
        (
            source,
            "quota set --user ann consumer_byte_rate=4321",
            "consumer_byte_rate of user ann exists only",
            0,
        ),
        (source, "user list", "user bob exists only at the source", 0),
        (here, &format!("acl remove {GRANT}"), "User:ann from *` exists only at the source", 1),
    ] {
        site.run(change).out();
        let output = WAIT.until_value(change, || sites.mirror("verify", ""), |it| it.err.contains(text));
        assert_eq!(output.code, code, "{output:?}");
    }
    sites.mirror("verify", "--accept-differences").out();
}

#[test]
fn a_copy_has_the_inherited_settings_and_the_replicas_of_its_source() {
    let sites = Sites::start(3, &["log.retention.hours=-1", "message.max.bytes=10000000"], &[]);
    sites.source.run("config set topic t min.insync.replicas=2").out();
    let plan = sites.here.run(&format!("mirror plan {} --topics t", sites.from));
    assert!(plan.code == 0 && !plan.err.contains("of topic t"), "{plan:?}");
    sites.mirror("create", "--topics t").out();
    sites.mirror("verify", "--wait").out();
    sites.mirror("cutover", "--still 1s").out();
    let names = "-c max.message.bytes -c min.insync.replicas -c retention.ms";
    assert_eq!(
        sites.here.rows(&format!("config describe topic t {names}"), &["value"]),
        json!([["10000000"], ["2"], ["-1"]])
    );
    let replicas = sites.here.rows("topic describe t", &["replicas"]);
    assert!(
        replicas.as_array().unwrap().iter().all(|row| row[0].as_array().unwrap().len() == 3),
        "{replicas}"
    );
}

#[test]
fn a_copy_that_has_lost_records_to_its_own_retention_fails_verify_and_cutover() {
    let quick = ["log.retention.check.interval.ms=200", "log.initial.task.delay.ms=0"];
    let sites = Sites::start(1, &["log.retention.hours=-1"], &quick);
    sites.source.run("topic create ledger -p 1").out();
    runtimes::run(sites.source.command("produce ledger -i json"), br#"{"value": "old", "timestamp": 1234}"#);
    let options = "--topics ledger --set topic.defaults=local";
    let plan = sites.here.run(&format!("mirror plan {} {options}", sites.from));
    assert!(plan.err.contains("retention.ms of topic ledger is -1 at the source and 604800000"), "{plan:?}");
    sites.mirror("create", options).out();
    let lacking = "the first offset of ledger-0 is 0 at the source and 1 here";
    let verify = || sites.mirror("verify", "-o json");
    let verified = WAIT.until_value("the copy deletes the record", verify, |it| it.err.contains(lacking));
    let rows: serde_json::Value = serde_json::from_str(&verified.out).unwrap();
    assert_eq!((verified.code, &rows[0]["equal"]), (1, &json!(false)));
    let refused = sites.mirror("cutover", "--still 1s");
    assert!(refused.code == 1 && refused.err.contains(lacking), "{refused:?}");
    let accepted = sites.mirror("cutover", "--still 1s --accept-differences");
    assert!(accepted.code == 0 && accepted.err.contains(lacking), "{accepted:?}");
}

#[test]
fn after_a_cutover_a_deleted_topic_stays_deleted_and_a_rollback_names_a_new_one() {
    let sites = Sites::start(1, &[], &[]);
    let Sites { source, here, .. } = &sites;
    source.create("gone", 1);
    sites.mirror("create", "--topics .*").out();
    sites.mirror("cutover", "--still 1s").out();
    here.run("topic delete gone").out();
    source.create("late", 1);
    here.await_rows("topic list", &["topic"], &json!([["late"], ["t"]]));
    here.create("new", 1);
    let rollback = sites.mirror("rollback", "");
    assert!(rollback.code == 0 && rollback.err.contains("topic new is not rolled back"), "{rollback:?}");
    assert_eq!(here.rows("topic list", &["topic"]), json!([["late"], ["new"], ["t"]]));
}

#[test]
fn the_offsets_of_many_groups_need_few_requests() {
    const GROUPS: usize = 120;
    let sites = Sites::start(1, &[SECURED[2]], &[SECURED[2]]);
    for number in 0..GROUPS {
        sites.source.run(&format!("group reset-offsets g{number} --topic t --to-offset 1 --execute")).out();
    }
    let requests = || {
        let metrics = sites.nodes[0][0].http("/metrics").unwrap().1;
        let lines =
            metrics.lines().filter(|line| line.starts_with("kafka_network_requestmetrics_requests_total"));
        let of_groups = lines.filter(|line| line.contains("OffsetFetch") || line.contains("FindCoordinator"));
        of_groups.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum::<f64>()
    };
    let before = requests();
    sites.mirror("create", "--topics t").out();
    WAIT.until("all groups are copied", || {
        sites.here.rows("group list", &[]).as_array().unwrap().len() == GROUPS
    });
    sites.mirror("cutover", "--still 1s").out();
    let count = requests() - before;
    assert!((1.0..GROUPS as f64 / 2.0).contains(&count), "{count} requests");
}
