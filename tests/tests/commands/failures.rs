//! Commands when a broker or their output fails.

use std::io::{Read, Write};
use std::ops::Range;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use tests::command::weir_command;
use tests::process::{CLUSTER_ID, Node, free_port, signal, weir_binary};
use tests::wait::WAIT;

const TOPIC: &str = "orders";
/// The `--timeout` of the commands, which is long enough for a leader election on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

fn command(bootstrap: &str, args: &[&str]) -> Command {
    let mut command = weir_command(bootstrap, args);
    command.args(["--timeout", &TIMEOUT.as_secs().to_string()]);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn stdout_of_success(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn stderr_of_failure(output: Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn lines(numbers: Range<u32>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

fn consume_all(node: &Node, options: &[&str]) -> Command {
    let mut consume = command(&node.bootstrap(), &["consume", TOPIC, "--from", "earliest", "--exit-at-end"]);
    consume.args(options);
    consume
}

#[test]
fn produce_continues_without_loss_or_duplicates_when_the_leader_is_killed() {
    let mut nodes = Node::cluster(3, &[CLUSTER_ID]);
    nodes[0].create_replicated(TOPIC, &["--config", "min.insync.replicas=2"]);
    let (leader, _) = nodes[0].wait_for_leader(TOPIC, "three in sync", |(_, isr)| isr == 3);
    let killed = nodes.iter().position(|node| node.id() == leader).unwrap();
    nodes[killed].wait_for_leader(TOPIC, "the leader has the topic", |(_, isr)| isr == 3);

    // The leader is also the only bootstrap server.
    let mut producer =
        command(&nodes[killed].bootstrap(), &["produce", TOPIC]).stdin(Stdio::piped()).spawn().unwrap();
    let mut input = producer.stdin.take().unwrap();
    input.write_all(lines(0..1000).as_bytes()).unwrap();
    WAIT.until("the first records are written", || {
        !stdout_of_success(consume_all(&nodes[killed], &[]).output().unwrap()).is_empty()
    });
    input.write_all(lines(1000..50_000).as_bytes()).unwrap();
    nodes[killed].kill();
    let written = input.write_all(lines(50_000..100_000).as_bytes());
    drop(input);
    stdout_of_success(producer.wait_with_output().unwrap());
    written.unwrap();

    let survivor = &nodes[(killed + 1) % 3];
    survivor.wait_for_leader(TOPIC, "another leader", |(current, _)| current != leader);
    let consumed = stdout_of_success(consume_all(survivor, &[]).output().unwrap());
    assert!(consumed == lines(0..100_000), "{} records", consumed.lines().count());
}

#[test]
fn group_commands_wait_for_the_new_coordinator_when_the_old_one_is_killed() {
    let settings = [CLUSTER_ID, "offsets.topic.num.partitions=1", "offsets.topic.replication.factor=3"];
    let mut nodes = Node::cluster(3, &settings);
    nodes[0].create_replicated(TOPIC, &[]);
    stdout_of_success(nodes[0].weir(&["produce", TOPIC, "--value", "0"]));
    stdout_of_success(consume_all(&nodes[0], &["--group", "billing"]).output().unwrap());
    let (coordinator, _) =
        nodes[0].wait_for_leader("__consumer_offsets", "three in sync", |(_, isr)| isr == 3);
    let killed = nodes.iter().position(|node| node.id() == coordinator).unwrap();
    let survivor = nodes[(killed + 1) % 3].bootstrap();
    nodes[killed].kill();
    std::thread::scope(|scope| {
        for (name, shown) in [("lag", "billing"), ("describe", TOPIC)] {
            let mut command = command(&survivor, &["group", name, "billing"]);
            scope.spawn(move || assert!(stdout_of_success(command.output().unwrap()).contains(shown)));
        }
    });
}

#[test]
fn lists_wait_until_the_groups_of_a_frozen_broker_have_moved() {
    let settings = [CLUSTER_ID, "offsets.topic.num.partitions=1", "offsets.topic.replication.factor=3"];
    let nodes = Node::cluster(3, &settings);
    nodes[0].create_replicated(TOPIC, &[]);
    stdout_of_success(nodes[0].weir(&["produce", TOPIC, "--value", "0"]));
    stdout_of_success(consume_all(&nodes[0], &["--group", "billing"]).output().unwrap());
    let (coordinator, _) =
        nodes[0].wait_for_leader("__consumer_offsets", "three in sync", |(_, isr)| isr == 3);
    let frozen = nodes.iter().position(|node| node.id() == coordinator).unwrap();
    let survivor = nodes[(frozen + 1) % 3].bootstrap();
    signal(nodes[frozen].pid(), "-STOP");
    let [groups, transactions] =
        ["group", "transaction"].map(|noun| command(&survivor, &[noun, "list"]).spawn().unwrap());
    assert!(stdout_of_success(groups.wait_with_output().unwrap()).contains("billing"));
    stdout_of_success(transactions.wait_with_output().unwrap());
}

#[test]
fn a_partition_without_a_leader_ends_consume_with_an_error_and_leaves_the_others_usable() {
    let mut nodes = Node::cluster(3, &[CLUSTER_ID]);
    nodes[0].create_replicated("replicated", &[]);
    nodes[0].wait_for_leader("replicated", "three in sync", |(_, isr)| isr == 3);
    stdout_of_success(nodes[0].weir(&["topic", "create", TOPIC, "-p", "3", "-r", "1"]));
    let (leader, _) = nodes[0].wait_for_leader(TOPIC, "a leader", |(leader, _)| leader > 0);
    let killed = nodes.iter().position(|node| node.id() == leader).unwrap();
    let survivor = (killed + 1) % 3;
    let bootstrap = nodes[survivor].bootstrap();
    let produce = || {
        stdout_of_success(
            command(&bootstrap, &["produce", TOPIC, "-p", "1", "--value", "0"]).output().unwrap(),
        )
    };
    produce();
    let mut consume = weir_command(&bootstrap, "consume orders --from earliest");
    let mut consumer = consume.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    consumer.stdout.as_mut().unwrap().read_exact(&mut [0; 2]).unwrap();
    nodes[killed].kill();
    WAIT.until("the consumer reports the failure", || consumer.try_wait().unwrap());
    stderr_of_failure(consumer.wait_with_output().unwrap());

    nodes[survivor].wait_for_leader("replicated", "the broker is fenced", |(_, isr)| isr == 2);
    produce();
    assert_eq!(stdout_of_success(consume_all(&nodes[survivor], &["-p", "1"]).output().unwrap()), "0\n0\n");
}

#[test]
fn produce_fails_immediately_if_no_broker_was_ever_reachable() {
    let unreachable = format!("127.0.0.1:{}", free_port());
    let misconfigured = Node::start(&[&format!("advertised.listeners=PLAINTEXT://{unreachable}")]);
    for bootstrap in [unreachable.clone(), misconfigured.bootstrap()] {
        let started = Instant::now();
        let output = command(&bootstrap, &["produce", TOPIC, "--value", "lost"]).output().unwrap();
        let error = stderr_of_failure(output);
        assert!(error.contains(&unreachable), "{error}");
        assert!(started.elapsed() < TIMEOUT / 2, "{:?}: {error}", started.elapsed());
    }
}

/// A node whose topic has the records 0 to 2.
fn node_with_records() -> Node {
    let node = Node::start(&[
        "offsets.topic.replication.factor=1",
        "share.coordinator.state.topic.replication.factor=1",
        "share.coordinator.state.topic.min.isr=1",
    ]);
    stdout_of_success(node.weir(&["topic", "create", TOPIC, "--partitions", "1"]));
    stdout_of_success(node.weir(&["produce", TOPIC, "--value", "0", "--value", "1", "--value", "2"]));
    node
}

#[test]
fn consume_fails_on_a_full_disk_and_leaves_the_records_to_the_next_run() {
    let node = node_with_records();
    for options in [&[][..], &["--group", "billing"], &["--share", "workers"]] {
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        let error = stderr_of_failure(consume_all(&node, options).stdout(full).output().unwrap());
        assert!(error.contains("cannot write to standard output: No space left"), "{options:?}: {error}");
        let consumed = stdout_of_success(consume_all(&node, options).output().unwrap());
        assert_eq!(consumed, lines(0..3), "{options:?}");
    }
}

#[test]
fn other_commands_fail_on_a_full_disk_but_not_on_a_closed_pipe() {
    let node = node_with_records();
    for args in [&["topic", "list"][..], &["topic", "list", "-o", "json"]] {
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        let error = stderr_of_failure(command(&node.bootstrap(), args).stdout(full).output().unwrap());
        assert!(error.contains("cannot write to standard output: No space left"), "{args:?}: {error}");
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        stdout_of_success(command(&node.bootstrap(), args).stdout(writer).output().unwrap());
    }
}

#[test]
fn help_and_version_fail_on_a_full_disk_but_not_on_a_closed_pipe() {
    for option in ["--help", "--version"] {
        let run = |stdout: Stdio| Command::new(weir_binary()).arg(option).stdout(stdout).output().unwrap();
        assert!(stdout_of_success(run(Stdio::piped())).contains("weir"), "{option}");
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        let error = stderr_of_failure(run(full.into()));
        assert!(error.contains("cannot write to standard output: No space left"), "{option}: {error}");
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        stdout_of_success(run(writer.into()));
    }
}

#[test]
fn produce_reports_that_the_records_were_written_if_its_output_fails() {
    let node = node_with_records();
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let mut produce = command(&node.bootstrap(), &["produce", TOPIC, "--value", "3"]);
    let error = stderr_of_failure(produce.stdout(full).output().unwrap());
    assert!(error.contains("No space left") && error.contains("the records were written"), "{error}");
    assert_eq!(stdout_of_success(consume_all(&node, &[]).output().unwrap()), lines(0..4));
}

#[test]
fn consume_succeeds_on_a_closed_pipe_and_leaves_the_records_to_the_next_run() {
    let node = node_with_records();
    for options in [&[][..], &["--group", "billing"]] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        stdout_of_success(consume_all(&node, options).stdout(writer).output().unwrap());
        let consumed = stdout_of_success(consume_all(&node, options).output().unwrap());
        assert_eq!(consumed, lines(0..3), "{options:?}");
    }
}

/// One attempt to connect takes six seconds here.
#[test]
fn the_timeout_option_also_covers_connecting() {
    let node = tests::process::Node::start(&[]);
    let pid = tests::process::Server::pid(&node);
    tests::process::signal(pid, "-STOP");
    let mut command = tests::command::weir_command(&node.bootstrap(), "topic list --timeout 24");
    let mut child = command.spawn().unwrap();
    let wait = tests::wait::Wait::up_to(std::time::Duration::from_secs(8));
    let has_ended = wait.try_until(|| child.try_wait().unwrap()).is_ok();
    tests::process::signal(pid, "-CONT");
    assert!(child.wait().unwrap().success() && !has_ended);
}

#[test]
fn create_if_not_exists_succeeds_in_concurrent_commands() {
    let node = Node::start(&[]);
    let create =
        || command(&node.bootstrap(), &["topic", "create", TOPIC, "--if-not-exists"]).spawn().unwrap();
    for child in [(); 8].map(|()| create()) {
        stdout_of_success(child.wait_with_output().unwrap());
    }
}
