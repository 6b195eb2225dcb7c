//! Tests the commands that bring records back: stray logs, a forced quorum and rebuilt metadata.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use tests::command::{weir, weir_json, weir_with_input};
use tests::kafka::CommandOutput;
use tests::process::{CLUSTER_ID, Node, runtimes};
use tests::wait::{LONG_WAIT, WAIT};

const FEW: [&str; 2] = ["offsets.topic.num.partitions=2", "offsets.topic.replication.factor=1"];

fn three_nodes() -> Vec<Node> {
    Node::cluster(3, &[CLUSTER_ID, "offsets.topic.num.partitions=2", "min.insync.replicas=2"])
}

/// Runs a command with the settings of a node.
fn on_node(node: &Node, line: &str) -> CommandOutput {
    let mut command = Command::new(&node.binary);
    command.args(line.split(' ')).args(node.command().get_args().skip(1));
    runtimes::output(command, b"")
}

fn lines(numbers: std::ops::Range<u32>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

fn produce(node: &Node, topic: &str, numbers: std::ops::Range<u32>) {
    weir_with_input(&node.bootstrap(), &["produce", topic, "--timeout", "60"], lines(numbers)).out();
}

fn create(node: &Node, topic: &str, replicas: u32) {
    let line = format!("topic create {topic} -p 1 -r {replicas}");
    WAIT.until("the topic is created", || weir(&node.bootstrap(), &line).code == 0);
}

fn await_records(node: &Node, topic: &str, numbers: std::ops::Range<u32>) {
    let read =
        || weir(&node.bootstrap(), &["consume", topic, "--from", "earliest", "-e", "--timeout", "5"]).out;
    LONG_WAIT.until_value(&format!("{topic} has {numbers:?}"), read, |read| *read == lines(numbers.clone()));
}

fn strays(node: &Node) -> Vec<Value> {
    weir_json(&node.bootstrap(), "storage stray list").as_array().unwrap().clone()
}

fn await_in_sync(nodes: &[Node]) {
    for node in nodes {
        LONG_WAIT.until("the node is in sync", || {
            node.http("/readyz/in-sync").is_some_and(|(code, _)| code == 200)
        });
    }
}

fn await_three_voters(node: &Node) {
    let votes = || {
        let listed = weir(&node.bootstrap(), "controller list -o json").out;
        let listed: Value = serde_json::from_str(&listed).unwrap_or_default();
        listed["controllers"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|row| row["votes"].clone())
            .collect::<Value>()
    };
    LONG_WAIT.until_value("all three vote", votes, |votes| *votes == json!([true, true, true]));
}

fn change_file(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(path).unwrap();
    change(&mut bytes);
    std::fs::write(path, bytes).unwrap();
}

fn store(node: &Node) -> PathBuf {
    node.data().join("__cluster_metadata-0/weir")
}

#[test]
fn a_damaged_topic_id_is_repaired_and_a_log_with_another_id_is_adopted() {
    let mut node = Node::start(&FEW);
    for topic in ["bit", "other"] {
        create(&node, topic, 1);
        produce(&node, topic, 0..100);
    }
    node.stop();
    change_file(&node.data().join("bit-0/partition.metadata"), |bytes| bytes[25] ^= 1);
    let other_id = b"version: 0\ntopic_id: 4L6g3nShT-eMCtK--X86sw";
    change_file(&node.data().join("other-0/partition.metadata"), |bytes| *bytes = other_id.to_vec());
    node.launch();
    await_records(&node, "bit", 0..100);
    let [stray] = &strays(&node)[..] else { panic!("one stray log") };
    assert_eq!((&stray["end_offset"], &stray["topic_state"]), (&json!(100), &json!("other-id")));
    let metric = format!("weir_log_dir_stray_logs{{logDirectory=\"{}\"}}", node.data().display());
    WAIT.until("it is counted", || node.sample(&metric) == Some(1.0));

    produce(&node, "other", 500..510);
    let run = |line: String| weir(&node.bootstrap(), &format!("storage stray {line}"));
    let name = stray["name"].as_str().unwrap();
    let refused = run(format!("adopt {name} --execute"));
    assert!(refused.code == 1 && refused.err.contains("offsets 0 to 9"), "{refused:?}");
    run(format!("adopt {name} --replace")).out();
    await_records(&node, "other", 500..510);
    run(format!("adopt {name} --replace --execute")).out();
    produce(&node, "other", 100..110);
    await_records(&node, "other", 0..110);

    let replaced = strays(&node)[0]["name"].as_str().unwrap().to_owned();
    run(format!("adopt {replaced} --topic saved --execute")).out();
    assert_eq!((strays(&node), node.sample(&metric)), (vec![], Some(0.0)));
    node.kill();
    node.launch();
    await_records(&node, "other", 0..110);
    await_records(&node, "saved", 500..510);
}

#[test]
fn all_replicas_get_an_adopted_log_and_a_discarded_one_is_deleted() {
    let mut nodes = three_nodes();
    create(&nodes[0], "t", 3);
    produce(&nodes[0], "t", 0..100);
    // The third broker has a stray log of a topic that is deleted and created again.
    nodes[2].stop();
    std::fs::rename(nodes[2].data().join("t-0"), nodes[2].data().join(format!("t-0.{:032x}-stray", 1)))
        .unwrap();
    weir(&nodes[0].bootstrap(), "topic delete t").out();
    nodes[2].launch();
    create(&nodes[0], "t", 3);
    produce(&nodes[0], "t", 500..510);
    await_in_sync(&nodes);
    let name = strays(&nodes[0])[0]["name"].as_str().unwrap().to_owned();
    weir(&nodes[0].bootstrap(), &format!("storage stray adopt {name} --replace --execute")).out();
    nodes[0].wait_for_leader("t", "all replicas are back", |(_, isr)| isr == 3);

    let run = |line: &str| weir(&nodes[0].bootstrap(), &format!("storage stray {line}"));
    assert_eq!(run("discard ../t-0 --execute").code, 1);
    assert!(run("discard --topic t").err.contains("1 stray log(s)"));
    assert_eq!(strays(&nodes[0])[0]["end_offset"], 10);
    run("discard --topic t --execute").out();
    let names = || std::fs::read_dir(nodes[2].data()).unwrap().map(|entry| entry.unwrap().file_name());
    WAIT.until("its files are gone", || !names().any(|name| name.to_string_lossy().contains("-0.")));
    nodes[2].stop();
    await_records(&nodes[0], "t", 0..100);
}

#[test]
fn one_surviving_controller_forms_a_quorum_that_the_others_join() {
    let mut nodes = three_nodes();
    create(&nodes[0], "t", 3);
    weir(&nodes[0].bootstrap(), "config set topic t retention.ms=123456789").out();
    produce(&nodes[0], "t", 0..100);
    await_in_sync(&nodes);
    assert!(on_node(&nodes[2], "controller force-quorum").err.contains("stop the node"));
    nodes[2].kill();
    let refused = on_node(&nodes[2], "controller force-quorum --execute");
    assert!(refused.code == 1 && refused.err.contains("stop all nodes"), "{refused:?}");
    for node in &mut nodes[..2] {
        node.kill();
        std::fs::remove_dir_all(node.data()).unwrap();
    }
    assert!(on_node(&nodes[0], "controller force-quorum").err.contains("no metadata"));
    for execute in ["", " --execute"] {
        let shown = on_node(&nodes[2], &format!("controller force-quorum -o json{execute}")).out();
        assert_eq!(serde_json::from_str::<Value>(&shown).unwrap()["dropped_voters"], json!([1, 2]));
    }
    nodes[2].launch();
    assert!(weir(&nodes[2].bootstrap(), "config describe topic t").out().contains("123456789"));
    Node::launch_all(&mut nodes[..2]);
    await_three_voters(&nodes[2]);
    nodes[2].wait_for_leader("t", "all replicas are back", |(_, isr)| isr == 3);
    nodes[2].stop();
    produce(&nodes[0], "t", 100..110);
    await_records(&nodes[0], "t", 0..110);
}

#[test]
fn a_single_node_rebuilds_its_metadata_also_after_it_has_set_its_logs_aside() {
    let mut node = Node::start(&FEW);
    create(&node, "t", 1);
    produce(&node, "t", 0..100);
    weir(&node.bootstrap(), "consume t --group g --from earliest -n 100 --timeout 60").out();
    node.wait_for_committed_offset("g", 100);
    node.stop();
    let files = std::fs::read_dir(store(&node)).unwrap().map(|entry| entry.unwrap().path());
    let journal = files.filter(|path| path.extension().is_some_and(|it| it == "log")).max().unwrap();
    change_file(&journal, |bytes| bytes[40] ^= 1);
    assert!(runtimes::output(node.command(), b"").err.contains("is damaged"));
    assert!(on_node(&node, "storage rebuild-metadata").err.contains("Nothing was changed"));
    on_node(&node, "storage rebuild-metadata --execute").out();
    node.launch();
    produce(&node, "t", 100..110);
    await_records(&node, "t", 0..110);
    node.wait_for_committed_offset("g", 100);

    // This time the node starts without metadata, and a client creates the topic again.
    node.kill();
    std::fs::remove_dir_all(store(&node)).unwrap();
    for name in ["meta.properties", "controller.started"] {
        let _ = std::fs::remove_file(node.data().join(name));
    }
    node.launch();
    create(&node, "t", 1);
    node.stop();
    assert!(on_node(&node, "storage rebuild-metadata --execute").err.contains("--replace"));
    on_node(&node, "storage rebuild-metadata --replace --execute").out();
    node.launch();
    produce(&node, "t", 110..120);
    await_records(&node, "t", 0..120);
    node.wait_for_committed_offset("g", 100);
}

#[test]
fn a_cluster_rebuilds_its_metadata_and_keeps_the_longest_log() {
    let mut nodes = three_nodes();
    create(&nodes[0], "t", 3);
    produce(&nodes[0], "t", 0..50);
    nodes[0].stop();
    produce(&nodes[1], "t", 50..100);
    nodes[1..].iter_mut().for_each(Node::kill);
    let mut files = Vec::new();
    for node in &nodes {
        std::fs::remove_dir_all(store(node)).unwrap();
        let file = node.dir.path().join("logs.json");
        std::fs::write(&file, on_node(node, "storage logs -o json").out()).unwrap();
        files.push(file.display().to_string());
    }
    assert!(on_node(&nodes[0], "storage rebuild-metadata --execute").err.contains("--logs"));
    for node in &nodes {
        on_node(
            node,
            &format!("storage rebuild-metadata --logs {} --controller 1 --execute", files.join(" ")),
        )
        .out();
    }
    Node::launch_all(&mut nodes);
    await_three_voters(&nodes[0]);
    produce(&nodes[0], "t", 100..110);
    await_records(&nodes[0], "t", 0..110);
    assert_eq!(strays(&nodes[0]), Vec::<Value>::new());
}

#[test]
fn a_controller_without_its_write_ahead_log_copies_the_metadata_from_the_others() {
    let mut nodes = three_nodes();
    create(&nodes[0], "t", 3);
    produce(&nodes[0], "t", 0..100);
    nodes[0].kill();
    let files = std::fs::read_dir(store(&nodes[0])).unwrap().map(|entry| entry.unwrap().path());
    files
        .filter(|path| path.extension().is_some_and(|it| it == "log"))
        .for_each(|path| std::fs::remove_file(path).unwrap());
    nodes[0].launch();
    assert!(nodes[0].log().contains("the metadata store is damaged"));
    let properties = std::fs::read_to_string(nodes[0].data().join("meta.properties")).unwrap();
    let new_id = properties.lines().find_map(|line| line.strip_prefix("directory.id=")).unwrap();
    LONG_WAIT.until("it has joined", || {
        weir(&nodes[0].bootstrap(), "controller list -o json").out.contains(new_id)
    });
    await_three_voters(&nodes[0]);
    await_in_sync(&nodes);
    nodes[1].kill();
    create(&nodes[0], "later", 2);
    await_records(&nodes[0], "t", 0..100);
}

#[test]
fn a_broker_reports_the_lost_directory_of_a_log() {
    let mut node = Node::start(&[]);
    weir_with_input(&node.bootstrap(), &["produce", "t"], "record\n").out();
    node.stop();
    std::fs::remove_dir_all(node.data().join("t-0")).unwrap();
    node.launch();
    assert!(node.log().contains("the directory of a log with records is gone"), "{}", node.log());
}
