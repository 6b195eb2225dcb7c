//! Tests `weir mirror run` with several processes, with flows in both directions, and with groups far behind.

use std::io::Write as _;

use serde_json::json;
use tests::command::Cli;
use tests::relay::Relay;

use super::*;

/// Two clusters, and a file for `a->b` with more lines.
fn start(more: &str) -> ([Node; 2], [Cli; 2], String) {
    let settings = ["offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"];
    let nodes = [(); 2].map(|()| Node::start(&settings));
    let clis = nodes.each_ref().map(|node| Cli(node.bootstrap()));
    let (a, b) = (&clis[0].0, &clis[1].0);
    let text = format!(
        "clusters a, b\na.bootstrap.servers={a}\nb.bootstrap.servers={b}\na->b.enabled=true\nreplication.factor=1\n\
         offset.storage.partitions=1\nemit.heartbeats.enabled=false\n{more}"
    );
    let file = nodes[0].dir.path().join("mm2.properties");
    std::fs::write(&file, text).unwrap();
    (nodes, clis, file.display().to_string())
}

/// The sorted numbers of a topic, once it has `last`.
fn numbers_up_to(cli: &Cli, topic: &str, last: u32) -> Vec<u32> {
    let read = || {
        let output = cli.run(&format!("consume {topic} -f earliest -e"));
        let mut numbers: Vec<u32> = output.out.lines().map(|line| line.parse().unwrap()).collect();
        numbers.sort_unstable();
        numbers
    };
    WAIT.until_value("all records are copied", read, |numbers| (0..=last).all(|it| numbers.contains(&it)))
}

#[test]
fn of_several_processes_one_copies_and_another_takes_over() {
    let (_nodes, [a, b], file) = start("topics=t\n");
    a.create("t", 1);
    a.produce("t", 0..10);
    let await_members = |count: usize| {
        WAIT.until("the processes have joined", || {
            let listed = b.run("group list").out;
            let group =
                listed.split_whitespace().find(|word| word.starts_with("a-mm2-weir-")).unwrap_or("none");
            let members = b.run(&format!("group describe {group} --members")).out;
            ensure(
                members.lines().filter(|line| line.contains("weir-mirror-maker")).count() == count,
                members,
            )
        });
    };
    let first = Maker::weir(&file);
    numbers_up_to(&b, "a.t", 9);
    let second = Maker::weir(&file);
    await_members(2);
    a.produce("t", 10..20);
    numbers_up_to(&b, "a.t", 19);
    first.stop();
    a.produce("t", 20..30);
    assert_eq!(numbers_up_to(&b, "a.t", 29), Vec::from_iter(0..30), "a planned stop repeats nothing");

    let _third = Maker::weir(&file);
    await_members(2);
    drop(second);
    a.produce("t", 30..40);
    numbers_up_to(&b, "a.t", 39);
}

#[test]
fn a_distant_source_with_steady_writes_delays_neither_new_topics_nor_the_end() {
    let (mut nodes, [a, b], file) = start("topics=t,later\n");
    let (own, far, relayed) = (nodes[0].port, tests::process::free_port(), tests::process::free_port());
    let controller = nodes[0].controller_port;
    nodes[0].stop();
    nodes[0].add_settings([
        format!("listeners=PLAINTEXT://:{own},FAR://:{far},CONTROLLER://:{controller}")
            .replace("//:", "//127.0.0.1:"),
        format!("advertised.listeners=PLAINTEXT://127.0.0.1:{own},FAR://127.0.0.1:{relayed}"),
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
    ]);
    Node::launch_all(&mut nodes[..1]);
    Relay::between(relayed, far).set_delay(std::time::Duration::from_millis(100));
    let text = std::fs::read_to_string(&file).unwrap().replace(&a.0, &format!("127.0.0.1:{relayed}"));
    std::fs::write(&file, text).unwrap();
    a.create("t", 1);
    let mut writer = a.command("produce t -p 0").stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut input = writer.stdin.take().unwrap();
    std::thread::spawn(move || {
        let mut numbers = 0..;
        while writeln!(input, "{}", numbers.next().unwrap()).is_ok() {
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    });
    let _writer = Maker(writer);
    let maker = Maker::weir(&file);
    numbers_up_to(&b, "a.t", 9);
    a.create("later", 1);
    a.produce("later", 0..4);
    numbers_up_to(&b, "a.later", 3);
    maker.stop();
}

#[test]
fn unchanged_names_travel_in_both_directions_except_those_that_would_loop() {
    let (_nodes, [a, b], file) = start(
        "a->b.topics=requests,both\nb->a.enabled=true\nb->a.topics=replies,both\n\
         replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n",
    );
    for (cli, topic) in [(&a, "both"), (&a, "requests"), (&b, "replies")] {
        cli.create(topic, 1);
        cli.produce(topic, 0..4);
    }
    let _maker = Maker::weir(&file);
    assert_eq!([numbers_up_to(&b, "requests", 3), numbers_up_to(&a, "replies", 3)], [[0, 1, 2, 3]; 2]);
    assert!(!b.run("topic list").out().contains("both"));
}

#[test]
fn a_group_before_all_known_translations_starts_at_the_first_copied_record() {
    let (_nodes, [a, b], file) =
        start("topics=t\nsync.group.offsets.enabled=true\nsync.group.offsets.interval.seconds=1\n");
    a.create("t", 1);
    a.produce("t", 0..10);
    a.run("group reset-offsets behind --topic t --to-offset 1 --execute").out();
    a.run("topic delete-records t --before 3").out();
    let _maker = Maker::weir(&file);
    b.await_rows("group describe behind", &["current_offset"], &json!([[0], [0]]));
}

#[test]
fn the_stored_syncs_of_a_deleted_copy_make_no_group_skip_a_record() {
    let (_nodes, [a, b], file) =
        start("topics=t\nsync.group.offsets.enabled=true\nsync.group.offsets.interval.seconds=1\n");
    let copy = |numbers: std::ops::Range<u32>, count: usize| {
        a.produce("t", numbers);
        let maker = Maker::weir(&file);
        WAIT.until("the records are copied", || {
            b.run("consume a.t -f earliest -e").out.lines().count() == count
        });
        maker
    };
    let await_copied_group = |group: &str, offset: i64, translated: i64| {
        a.run(&format!("group reset-offsets {group} --topic t --to-offset {offset} --execute")).out();
        let describe = format!("group describe {group}");
        WAIT.until("the group is copied", || b.run(&describe).code == 0);
        assert_eq!(b.rows(&describe, &["current_offset"]), json!([[translated], [translated]]));
    };
    a.create("t", 1);
    copy(0..10, 10).stop();
    b.run("topic delete a.t").out();
    b.create("a.t", 1);
    // The copy grows beyond the last offset of the deleted one.
    let maker = copy(10..50, 40);
    await_copied_group("at-once", 5, 0);
    maker.stop();
    let _maker = Maker::weir(&file);
    await_copied_group("after-a-restart", 5, 0);
    b.run("topic delete a.t").out();
    b.create("a.t", 1);
    await_copied_group("with-a-quiet-source", 25, 0);
}
