//! Tests that share groups and streams groups move from Kafka with their offsets, and back again.

use protocol::ApiKey;
use serde_json::{Value, json};
use tests::command::{weir, weir_with_input};
use tests::kafka::Kafka;
use tests::process::requests::send_until;
use tests::process::{Node, Server, runtimes};

use super::{WAIT, is_copied, source_file};

const START_OFFSET: &str = "/groups/0/topics/0/partitions/0/startOffset";

pub(super) fn set_start_offset(server: &dyn Server, group: &str, offset: i64) {
    let topic = json!({"topicName": "orders", "partitions": [{"partitionIndex": 0, "startOffset": offset}]});
    let request = json!({"groupId": group, "topics": [topic]});
    send_until(server, ApiKey::AlterShareGroupOffsets, &request, "/responses/0/partitions/0/errorCode", 0);
    await_start_offset(server, group, offset);
}

pub(super) fn await_start_offset(server: &dyn Server, group: &str, offset: i64) {
    let request = json!({"groups": [{"groupId": group, "topics": null}]});
    send_until(server, ApiKey::DescribeShareGroupOffsets, &request, START_OFFSET, offset);
}

/// A member joins and leaves. This converts an empty classic group.
fn visit_streams_group(server: &dyn Server) {
    let topology = json!({"subtopologies": [{"subtopologyId": "0", "sourceTopics": ["orders"]}]});
    let join = json!({"groupId": "app", "memberId": "m", "processId": "p", "rebalanceTimeoutMs": 1000,
        "topology": topology, "activeTasks": [], "standbyTasks": [], "warmupTasks": []});
    for request in [join, json!({"groupId": "app", "memberId": "m", "memberEpoch": -1})] {
        send_until(server, ApiKey::StreamsGroupHeartbeat, &request, "/errorCode", 0);
    }
}

fn commit(bootstrap: &str, offset: &str) {
    weir(
        bootstrap,
        &["group", "reset-offsets", "app", "--topic", "orders", "--to-offset", offset, "--execute"],
    )
    .out();
}

fn await_committed(server: &dyn Server, offset: i64) {
    let request = json!({"groups": [{"groupId": "app", "topics": null}]});
    send_until(
        server,
        ApiKey::OffsetFetch,
        &request,
        "/groups/0/topics/0/partitions/0/committedOffset",
        offset,
    );
}

#[test]
fn share_and_streams_groups_keep_their_offsets_through_a_cut_over_and_a_rollback() {
    if !runtimes::have("kafka") {
        return;
    }
    let settings = [
        "offsets.topic.replication.factor=1",
        "offsets.topic.num.partitions=1",
        "share.coordinator.state.topic.replication.factor=1",
        "share.coordinator.state.topic.min.isr=1",
        "share.coordinator.state.topic.num.partitions=1",
    ];
    let (mut kafka, node) = (Kafka::launch(&settings), Node::start(&settings));
    kafka.await_ready();
    let (there, here) = (format!("127.0.0.1:{}", kafka.port()), node.bootstrap());
    weir(&there, &["topic", "create", "orders", "-p", "1"]).out();
    weir_with_input(&there, &["produce", "orders"], "record\n".repeat(100)).out();
    commit(&there, "20");
    visit_streams_group(&kafka);
    set_start_offset(&kafka, "queue", 30);
    // Kafka's start offset stays before the last fetch of a group that has accepted everything.
    let settings = ["share.auto.offset.reset=earliest", "share.isolation.level=read_committed"];
    weir(&there, &[&["config", "set", "group", "finished"][..], &settings].concat()).out();
    for count in ["60", "40"] {
        weir(&there, &["consume", "orders", "--share", "finished", "-n", count]).out();
    }

    let from = source_file(node.dir.path(), &there);
    let plan = weir(&here, &["mirror", "plan", "--from", &from, "--topics", "orders"]);
    assert!([&plan.out, &plan.err].iter().any(|text| text.contains(settings[1])), "{}{}", plan.out, plan.err);
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "orders"]).out();
    WAIT.until("the topic is copied", || is_copied(&here, "m", 1));
    await_committed(&node, 20);
    await_start_offset(&node, "queue", 30);

    // The first member of a group waits for its offsets, even if it joins before the next periodic copy.
    set_start_offset(&kafka, "early", 40);
    let first = weir(&here, &["consume", "orders", "--share", "early", "-n", "1", "-o", "json"]).out();
    assert_eq!(serde_json::from_str::<Value>(&first).unwrap()["offset"], 40);

    // Nothing is copied after the cut-over, so it must wait for this offset.
    set_start_offset(&kafka, "queue", 50);
    weir(&here, &["mirror", "cutover", "m", "--from", &from, "--still", "1"]).out();
    await_start_offset(&node, "queue", 50);
    await_start_offset(&node, "early", 41);
    await_start_offset(&node, "finished", 100);
    visit_streams_group(&node);
    await_committed(&node, 20);

    commit(&here, "60");
    weir(&here, &["mirror", "rollback", "m", "--from", &from, "--topic", "orders"]).out();
    await_committed(&kafka, 60);
    await_start_offset(&kafka, "early", 41);
}
