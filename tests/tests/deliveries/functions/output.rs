//! `--output`: results appear exactly once, or at least once in another cluster.

use tests::process::{Node, runtimes};
use tests::wait::LONG_WAIT;

use super::{FAST_GROUPS, Rig, numbers, sorted};

const RECORDS_PER_KILL: u32 = 400;

/// `make functions` raises the number of kills.
#[test]
fn each_result_appears_once_although_runners_handlers_and_brokers_are_killed() {
    if !runtimes::have("handlers") {
        return;
    }
    let kills = std::env::var("FUNCTION_KILLS").map_or(6, |count| count.parse().unwrap());
    let fast = [
        "broker.session.timeout.ms=3000",
        "broker.heartbeat.interval.ms=300",
        "cluster.id=MkU3OEVBNTcwNTJENDM2Qk",
    ];
    let nodes = Node::cluster(3, &[&FAST_GROUPS[..], &fast].concat());
    let mut rig = Rig::on(Node::bootstrap_of(&nodes), nodes);
    let options = "--output out --batch-size 5 --window 0";
    let mut function = rig.run(options);
    for kill in 0..kills {
        let mut values = numbers(kill * RECORDS_PER_KILL..(kill + 1) * RECORDS_PER_KILL);
        let (early, middle) = (format!("SEEN {}", values[(kill as usize * 37) % 200]), values.len() / 2);
        values.iter_mut().step_by(5).for_each(|value| *value += " slowly");
        if kill % 3 == 0 {
            values[middle] += " killed";
        }
        rig.produce(kill % 2, &values);
        function.await_lines(&early, 1);
        match kill % 3 {
            0 => drop(function.await_lines("SIGKILL", 1)),
            1 => function = rig.run(options),
            _ => {
                let node = &mut rig.nodes[kill as usize / 3 % 3];
                node.kill();
                node.launch();
                LONG_WAIT.until("the broker is in sync", || {
                    node.leader_and_isr("out").is_some_and(|it| it.1 == 3)
                });
            }
        }
    }
    rig.await_offsets("f", [kills.div_ceil(2), kills / 2].map(|count| i64::from(count * RECORDS_PER_KILL)));
    let results = rig.await_values("out", (kills * RECORDS_PER_KILL) as usize);
    assert_eq!(
        sorted(results.iter().map(|it| it[..6].to_owned()).collect()),
        numbers(0..kills * RECORDS_PER_KILL)
    );
}

#[test]
fn a_result_that_the_topic_rejects_blocks_only_its_partition() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.cli.run("config set topic out max.message.bytes=100000").out();
    rig.produce(0, &["a".to_owned(), "x".repeat(200_000)]);
    let _function = rig.run("--output out");
    rig.await_text("group lag f --why", "cannot commit the output: a record is too large for its topic");
    rig.produce(1, &["b"]);
    assert_eq!(rig.await_values("out", 1), ["b"]);
    rig.cli.run("config set topic out max.message.bytes=300000").out();
    assert_eq!(sorted(rig.await_values("out", 3)), ["a", "b", &"x".repeat(200_000)]);
}

#[test]
fn returning_the_event_copies_a_topic_to_another_cluster() {
    let (Some(rig), Some(other)) = (Rig::start(&[]), Rig::start(&[])) else { return };
    rig.cli.run("produce t -p 1 -H h=é -k = -v k=a -v l=b").out();
    let file = rig.state.path().join("other.properties");
    std::fs::write(&file, format!("bootstrap.servers={}", other.cli.0)).unwrap();
    let _function = rig.run(&format!("--output t --output-config {}", file.display()));
    rig.await_offsets("f", [0, 2]);
    let records = |rig: &Rig| rig.cli.run("consume t --from earliest -e -o json").out();
    assert_eq!(records(&other), records(&rig));
}

#[test]
fn a_missing_permission_for_transactions_ends_the_command() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let Some(rig) = Rig::start(&[authorizer, "allow.everyone.if.no.acl.found=true"]) else { return };
    rig.cli.run("acl add --allow-principal User:a --transactional-id f/ --resource-pattern-type prefixed --operation Write").out();
    rig.await_text("acl list", "f/");
    let mut function = rig.run("--output out");
    assert_eq!(function.exit_code(), Some(1));
    function.await_lines(r#"transactional id "f/t/"#, 1);
}

#[test]
fn only_the_record_whose_result_the_topic_rejects_is_given_up() {
    let large = format!("k={}", "x".repeat(200_000));
    for (setting, bad, option) in [
        ("max.message.bytes=100000", large.as_str(), ""),
        ("cleanup.policy=compact", "keyless", ""),
        ("max.message.bytes=100000", large.as_str(), "--share"),
    ] {
        let Some(rig) = Rig::start(&[]) else { return };
        rig.cli.run(&format!("config set topic out {setting}")).out();
        ["k=a", bad, "k=b"].into_iter().for_each(|value| rig.produce(0, &[value]));
        let _function = rig.run(&format!("--output-topic out --bisect --retries 1 {option}"));
        rig.await_offsets("f", [3, 0]);
        let mut results = sorted(rig.await_values("out", 2));
        if option == "--share" {
            results.dedup();
        }
        assert_eq!(results, ["a", "b"]);
        assert_eq!(rig.await_values("f.dead-letters", 1), [bad.trim_start_matches("k=")]);
    }
}
