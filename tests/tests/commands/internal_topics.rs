//! Tests that `weir topic repair` corrects misconfigured internal topics without losing committed offsets.

use serde_json::{Value, json};
use tests::command::{weir_json, weir_with_input};
use tests::process::{CLUSTER_ID, Node};
use tests::wait::WAIT;

const OFFSETS: &str = "__consumer_offsets";

fn partitions(node: &Node) -> usize {
    weir_json(&node.bootstrap(), &["topic", "describe", OFFSETS]).as_array().unwrap().len()
}

fn committed(node: &Node) -> Value {
    weir_json(&node.bootstrap(), &["group", "describe", "billing"])[0]["current_offset"].clone()
}

#[test]
fn an_unused_topic_is_recreated_and_one_with_offsets_keeps_them() {
    let node = Node::start(&["offsets.topic.num.partitions=5", "offsets.topic.replication.factor=1"]);
    weir_json(&node.bootstrap(), &["topic", "create", "orders"]);
    weir_json(&node.bootstrap(), &["topic", "create", OFFSETS, "-p", "1"]);
    let row = |result: &str| json!([{"topic": OFFSETS, "what": "partitions", "now": 1, "needed": 5, "result": result}]);
    assert_eq!(weir_json(&node.bootstrap(), &["topic", "repair", "--dry-run"]), row("corrected"));
    assert_eq!(partitions(&node), 1, "nothing was changed");
    assert_eq!(weir_json(&node.bootstrap(), &["topic", "repair"]), row("corrected"));
    assert_eq!(partitions(&node), 5);
    assert_eq!(weir_json(&node.bootstrap(), &["topic", "repair"]), json!([]));

    weir_json(&node.bootstrap(), &["topic", "delete", OFFSETS, "--force"]);
    weir_json(&node.bootstrap(), &["topic", "create", OFFSETS, "-p", "1"]);
    let reset = ["group", "reset-offsets", "billing", "--topic", "orders", "--to-latest", "--execute"];
    weir_json(&node.bootstrap(), &reset);
    assert_eq!(committed(&node), 0);
    assert_eq!(weir_json(&node.bootstrap(), &["topic", "repair"]), row("kept"));
    assert_eq!((partitions(&node), committed(&node)), (1, json!(0)));
    let grown = node.weir(&["topic", "alter", OFFSETS, "-p", "5"]);
    assert!(String::from_utf8_lossy(&grown.stderr).contains("cannot change"), "{grown:?}");
}

#[test]
fn a_topic_that_is_recreated_while_a_broker_is_down_keeps_its_replicas() {
    let mut nodes = Node::cluster(
        3,
        &[CLUSTER_ID, "offsets.topic.num.partitions=2", "offsets.topic.replication.factor=3"],
    );
    let first = nodes[0].bootstrap();
    weir_json(&first, &["topic", "create", OFFSETS, "-p", "1", "--replication-factor", "3"]);
    assert_eq!(nodes[2].stop(), Some(0));
    nodes[0].wait_for_leader(OFFSETS, "two replicas are in sync", |(_, in_sync)| in_sync == 2);
    weir_json(&first, &["topic", "repair"]);
    WAIT.until("the topic is recreated", || nodes[0].weir(&["topic", "describe", OFFSETS]).status.success());
    let described = weir_json(&first, &["topic", "describe", OFFSETS]);
    let replicas = |partition: &Value| partition["replicas"].as_array().unwrap().len();
    assert_eq!(described.as_array().unwrap().iter().map(replicas).collect::<Vec<_>>(), [3, 3]);
}

/// Writes a record to `orders` and waits until retention has deleted all that is there: it has passed over every log then.
fn let_retention_pass(node: &Node) {
    weir_with_input(&node.bootstrap(), &["produce", "orders"], "x\n").out();
    WAIT.until("the record is deleted", || {
        weir_json(&node.bootstrap(), &["topic", "offsets", "orders"])[0]["offsets"] == 0
    });
}

/// The archive holds `__consumer_offsets` as a monitor made it that came before any group: one partition, no configs. Group
/// `billing` has committed offset 1 of `orders`.
#[test]
fn a_misconfigured_topic_of_an_earlier_release_is_reported_and_repaired_with_all_offsets() {
    let settings = [
        "offsets.topic.replication.factor=1",
        "log.retention.ms=1000",
        "log.initial.task.delay.ms=100",
        "log.retention.check.interval.ms=100",
    ];
    let mut node = Node::start_on("c2fecda/offsets-topic-by-metadata.tar.gz", &settings);
    for _ in 0..2 {
        let_retention_pass(&node);
    }
    node.stop();
    node.launch();
    assert_eq!(committed(&node), 1, "retention has deleted no offset");
    assert!(node.log().contains("`weir topic repair`"), "its leader warns of it:\n{}", node.log());
    let described = node.weir(&["cluster", "describe"]);
    assert!(String::from_utf8_lossy(&described.stderr).contains("`weir topic repair`"), "{described:?}");

    let repaired = weir_json(&node.bootstrap(), &["topic", "repair"]);
    let row = |what: &str, now: Value, needed: Value, result: &str| json!({"topic": OFFSETS, "what": what, "now": now, "needed": needed, "result": result});
    let kept = row("partitions", json!(1), json!(50), "kept");
    let corrected = [
        row("cleanup.policy", json!("delete"), json!("compact"), "corrected"),
        row("segment.bytes", json!("1073741824"), json!("104857600"), "corrected"),
        kept.clone(),
    ];
    assert_eq!(repaired, json!(corrected));
    assert_eq!(weir_json(&node.bootstrap(), &["topic", "repair"]), json!([kept]));
    let described = node.weir(&["cluster", "describe"]);
    assert!(!String::from_utf8_lossy(&described.stderr).contains("repair"), "{described:?}");
    let_retention_pass(&node);
    node.stop();
    node.launch();
    assert_eq!(committed(&node), 1);
}
