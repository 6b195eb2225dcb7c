//! No ordinary request changes the group of a delivery.

use protocol::{ApiKey, ErrorCode};
use serde_json::{Value, json};
use tests::command::Cli;
use tests::process::requests::send;
use tests::process::{Node, runtimes};

use crate::deliveries::support::Lake;

const GROUP: &str = "weir.delivery.d";

/// The first error code at any depth of a response.
fn error_in(response: &Value) -> Option<i64> {
    match response {
        Value::Array(items) => items.iter().find_map(error_in),
        Value::Object(fields) => response["errorCode"]
            .as_i64()
            .filter(|code| *code != 0)
            .or_else(|| fields.values().find_map(error_in)),
        _ => None,
    }
}

#[test]
fn the_group_of_a_delivery_changes_only_through_the_delivery() {
    let lake = Lake::new();
    let node = Node::start(&[&lake.setting()]);
    let cli = Cli(node.bootstrap());
    cli.run("topic create t -p 1").out();
    runtimes::run(cli.command("produce t"), b"{}\n{}\n");
    cli.run(&format!("delivery create d --topic t --to {}/t --from latest", lake.url())).out();
    cli.run("delivery pause d").out();

    let connection = node.connect();
    let id = &send(&connection, ApiKey::Metadata, json!({"topics": [{"name": "t"}]}))["topics"][0]["topicId"];
    let partitions = json!([{"partitionIndex": 0}]);
    let named = json!({"groupId": GROUP, "topics": [{"name": "t", "partitions": partitions}]});
    let commit = json!({"groupId": GROUP, "topics": [{"topicId": id, "partitions": partitions}]});
    let join = json!({"groupId": GROUP, "sessionTimeoutMs": 30_000, "protocolType": "consumer"});
    let resend = json!({"groupId": format!("{GROUP}.resend")});
    for (key, body, expected) in [
        (ApiKey::DeleteGroups, json!({"groupsNames": [GROUP]}), ErrorCode::NonEmptyGroup),
        (ApiKey::OffsetDelete, named, ErrorCode::NonEmptyGroup),
        (ApiKey::OffsetCommit, commit.clone(), ErrorCode::InvalidGroupId),
        (ApiKey::TxnOffsetCommit, commit, ErrorCode::InvalidGroupId),
        (ApiKey::JoinGroup, join, ErrorCode::InvalidGroupId),
        (ApiKey::ConsumerGroupHeartbeat, resend.clone(), ErrorCode::InvalidGroupId),
        (ApiKey::ShareGroupHeartbeat, resend.clone(), ErrorCode::InvalidGroupId),
        (ApiKey::StreamsGroupHeartbeat, resend.clone(), ErrorCode::InvalidGroupId),
        (ApiKey::AlterShareGroupOffsets, resend, ErrorCode::InvalidGroupId),
    ] {
        let response = send(&connection, key, body);
        assert_eq!(error_in(&response), Some(i64::from(expected.code())), "{key}: {response}");
    }
    let offsets = json!({"topics": [{"name": "__consumer_offsets"}], "timeoutMs": 30_000});
    let refusal = send(&connection, ApiKey::DeleteTopics, offsets).to_string();
    assert!(refusal.contains("`weir topic delete --force`"), "{refusal}");
    cli.assert_fails(&format!("group delete {GROUP}"), "`weir delivery delete d`");
    cli.assert_fails(
        &format!("group reset-offsets {GROUP} --topic t --to-earliest --execute"),
        "`weir delivery reset d`",
    );
    assert_eq!(node.committed_offset(GROUP), Some(2));

    cli.run("topic create u -p 1").out();
    cli.run("delivery resume d").out();
    cli.run("delivery alter d --topic u --reset --from latest").out();
    runtimes::run(cli.command("produce t"), b"{}\n");
    cli.await_rows(&format!("group lag {GROUP}"), &["verdict", "lag"], &json!([["fine", 0]]));

    let deleted = cli.run("topic delete u");
    assert!(deleted.err.contains("the delivery d reads u"), "{deleted:?}");
    cli.run("delivery delete d").out();
    assert!(!cli.run("group list").out().contains(GROUP));
}
