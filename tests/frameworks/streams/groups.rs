//! Kafka Streams with `group.protocol=streams` and `exactly_once_v2`, while tasks move between instances.

use protocol::ApiKey;
use serde_json::{Value as Json, json};
use tests::process::requests::send_all;
use tests::process::{Node, runtimes};

use super::exactly_once::{await_exact_output, hold_in_transaction, send};
use super::{Inputs, TOPICS, start_version};
use crate::frameworks::program::{Program, SETTINGS, WAIT, create_topics, is_long};

const QUICK_GROUPS: &[&str] = &[
    "group.streams.min.heartbeat.interval.ms=500",
    "group.streams.heartbeat.interval.ms=500",
    "group.streams.min.session.timeout.ms=6000",
    "group.streams.initial.rebalance.delay.ms=0",
];

fn start_node(settings: &[&str]) -> Node {
    let node = Node::start(&[SETTINGS, QUICK_GROUPS, settings].concat());
    create_topics(&node, 2, TOPICS);
    node
}

fn start_instance(node: &Node, version: Option<&str>, name: &str, settings: &[&str]) -> Program {
    let state = format!("state.dir={}", node.dir.path().join(name).display());
    let common = ["group.protocol=streams", "processing.guarantee=exactly_once_v2", &state];
    start_version(node, version, &[&common, settings].concat())
}

fn stop(instance: Program) {
    let log = instance.end();
    assert!(!log.contains("FAILED"), "{log}");
}

fn call(node: &Node, key: ApiKey, request: Json) -> Json {
    let mut response = Json::Null;
    send_all(node, key, [request].into_iter(), |one| response = one);
    response
}

fn describe(node: &Node) -> Json {
    call(node, ApiKey::StreamsGroupDescribe, json!({"groupIds": ["app"]}))["groups"][0].take()
}

/// Waits until the group is stable and has no warm-up tasks. Returns the assignments of its members, sorted.
fn await_balance(node: &Node, members: usize) -> Vec<String> {
    let describe = || describe(node);
    let assignments = |group: &Json| -> Vec<Json> {
        group["members"].as_array().unwrap().iter().map(|member| member["assignment"].clone()).collect()
    };
    let group = WAIT.until_value("the group is balanced", describe, |group| {
        let all = assignments(group);
        group["groupState"] == "Stable"
            && all.len() == members
            && all.iter().all(|a| a["warmupTasks"] == json!([]))
    });
    let mut sorted: Vec<String> = assignments(&group).iter().map(Json::to_string).collect();
    sorted.sort();
    sorted
}

fn process_more(node: &Node, inputs: &mut Inputs) {
    send(&node.bootstrap(), inputs);
    await_exact_output(&node.bootstrap(), inputs);
}

/// Adds a second instance, and then kills the first one and the node. None selects the newest client.
fn scale_out_and_kill(version: Option<&str>) {
    let (mut node, mut inputs) = (start_node(&[]), Inputs::new());
    let first = start_instance(&node, version, "first", &[]);
    process_more(&node, &mut inputs);

    let second = start_instance(&node, version, "second", &[]);
    await_balance(&node, 2);
    process_more(&node, &mut inputs);
    if version.is_none() {
        // The group has no standbys, so only warm-up tasks can be promoted.
        WAIT.until_value("a warm-up task becomes active", || second.log(), |log| log.contains("PROMOTED"));
    }

    let hold = node.dir.path().join("hold");
    if is_long() {
        hold_in_transaction(&node.bootstrap(), &mut inputs, &hold);
    }
    drop(first);
    node.kill();
    std::fs::remove_file(hold).ok();
    node.add_settings(["group.streams.session.timeout.ms=6000".to_owned()]);
    node.launch();
    process_more(&node, &mut inputs);

    // Only the newest client sends its processors.
    let expected = if version.is_none() { "KSTREAM-AGGREGATE" } else { "app-words-changelog" };
    let topology =
        || String::from_utf8(node.weir(&["group", "describe", "app", "--topology"]).stdout).unwrap();
    WAIT.until_value("the topology is shown", topology, |text| text.contains(expected));
    stop(second);
}

#[test]
fn streams_group_warms_up_a_new_instance_and_survives_kill_9() {
    if runtimes::have("kafka") && runtimes::have("kcat") {
        scale_out_and_kill(None);
    }
}

#[test]
#[ignore = "make frameworks"]
fn streams_group_serves_older_clients() {
    scale_out_and_kill(Some("4.2.0"));
    scale_out_and_kill(Some("4.3.1"));
}

#[test]
#[ignore = "make frameworks"]
fn application_changes_its_protocol_and_restarts_a_static_instance() {
    let node = start_node(&[
        "group.streams.num.standby.replicas=1",
        // The tasks stay only during the session, and on a busy machine a restart takes longer than the default.
        "group.streams.session.timeout.ms=600000",
        "group.streams.max.session.timeout.ms=600000",
    ]);
    let mut inputs = Inputs::new();
    let classic = start_instance(&node, None, "first", &["group.protocol=classic"]);
    process_more(&node, &mut inputs);
    stop(classic);

    let start_static =
        || start_instance(&node, None, "second", &["group.instance.id=second", "num.stream.threads=2"]);
    let (first, second) = (start_instance(&node, None, "first", &[]), start_static());
    let before = await_balance(&node, 3);
    process_more(&node, &mut inputs);
    let epoch = describe(&node)["groupEpoch"].as_i64().unwrap();
    stop(second);
    let second = start_static();
    process_more(&node, &mut inputs);
    assert_eq!(await_balance(&node, 3), before);
    // Without stores on disk, the instance returns with a new process id.
    assert_eq!(describe(&node)["groupEpoch"], epoch + 1, "a member has left or joined");
    [first, second].into_iter().for_each(stop);
}

#[test]
fn internal_topics_need_the_permission_of_the_client_and_report_their_errors() {
    let node = start_node(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let allow = |what: &str| {
        let command = format!("acl add --allow-principal User:ANONYMOUS {what}");
        let output = node.weir(&command.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{output:?}");
    };
    let join = |changelog: &str, replicas: i32| {
        call(&node, ApiKey::FindCoordinator, json!({"keyType": 0, "coordinatorKeys": [changelog]}));
        let topic = json!({"name": changelog, "replicationFactor": replicas});
        let subtopology =
            json!({"subtopologyId": "0", "sourceTopics": ["lines"], "stateChangelogTopics": [topic]});
        let request = json!({
            "groupId": changelog, "memberId": "m", "rebalanceTimeoutMs": 60_000,
            "topology": {"subtopologies": [subtopology]}, "activeTasks": [], "standbyTasks": [], "warmupTasks": [],
        });
        call(&node, ApiKey::StreamsGroupHeartbeat, request)
    };
    let has_status = |response: &Json, text| response["status"].to_string().contains(text);
    WAIT.until_value(
        "the error is reported",
        || join("wide", 3),
        |r| has_status(r, "Creation failed: wide ("),
    );

    allow("--topic log --operation describe");
    allow("--cluster --operation alter --operation cluster-action");
    let acls = || String::from_utf8(node.weir(&["acl", "list"]).stdout).unwrap();
    WAIT.until_value("the broker has the ACLs", acls, |text| text.contains("kafka-cluster"));
    WAIT.until_value(
        "creation is denied",
        || join("log", 1),
        |r| has_status(r, "CREATE permission on: log."),
    );
    allow("--topic log --operation create");
    WAIT.until_value(
        "the tasks are assigned",
        || join("log", 1),
        |r| r["activeTasks"][0]["partitions"] == json!([0, 1]),
    );
}
