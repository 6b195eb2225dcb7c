//! Tests permissions, quotas, the audit log and local settings with single requests.

use std::io::{Read as _, Write as _};

use protocol::header::{RequestHeader, decode_response_header};
use protocol::{ApiKey, Decoder, Encoder, Str, value};
use serde_json::{Value as Json, json};
use tests::command::{Cli, weir};
use tests::process::{CLUSTER_ID, Node};
use tests::secured::Secured;
use tests::wait::WAIT;

use super::is_refused;

fn send(node: &Node, client_id: &str, (key, version): (ApiKey, i16), body: &Json) -> Json {
    let schema = value::of_key(key, "request").unwrap();
    let mut out = Encoder::new();
    RequestHeader { key, version, correlation_id: 1, client_id: Some(Str::from(client_id)) }
        .encode(&mut out)
        .unwrap();
    value::encode(schema, &value::from_json(schema, body, version).unwrap(), &mut out, version).unwrap();
    let (frame, mut stream, mut length) = (out.into_bytes().unwrap(), node.connect(), [0; 4]);
    stream.write_all(&[&(frame.len() as u32).to_be_bytes(), &frame[..]].concat()).unwrap();
    stream.read_exact(&mut length).unwrap();
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).unwrap();
    let (schema, mut input) = (value::of_key(key, "response").unwrap(), Decoder::new(frame.into()));
    decode_response_header(&mut input, key, version).unwrap();
    value::to_json(schema, &value::decode(schema, &mut input, version).unwrap(), version)
}

#[test]
fn a_key_store_is_tried_before_it_is_accepted() {
    let cluster = Secured::start(1, &[]);
    let other = cluster.dir.join("other");
    let mut init = std::process::Command::new(tests::process::weir_binary());
    assert!(
        init.args(["security", "init", "--node", "1@127.0.0.1"])
            .arg(&other)
            .output()
            .unwrap()
            .status
            .success()
    );
    let set = |listener: &str, path: std::path::PathBuf| {
        let setting = format!("listener.name.{listener}.ssl.keystore.location={}", path.display());
        cluster.admin(&["config", "set", "broker", "1", &setting], "")
    };
    is_refused(&set("clients", cluster.dir.join("missing.pem")), "missing.pem");
    for listener in ["nodes", "controller"] {
        is_refused(&set(listener, other.join("node-1.pem")), "other nodes could not connect");
    }
    assert_eq!(set("nodes", cluster.dir.join("node-1.pem")).code, 0);
    assert_eq!(set("nodez", cluster.dir.join("node-1.pem")).code, 0);
    WAIT.until("the setting is named", || {
        cluster.nodes[0].log().contains("nodez.ssl.keystore.location is ignored")
    });
}

#[test]
fn the_log_level_changes_while_the_node_runs() {
    let node = Node::start(&[]);
    let set = |id: &str, level: &str| {
        let configs = json!([{"name": "root", "configOperation": 0, "value": level}]);
        let body = json!({"resources": [{"resourceType": 8, "resourceName": id, "configs": configs}]});
        send(&node, "", (ApiKey::IncrementalAlterConfigs, 1), &body)["responses"][0]["errorCode"].clone()
    };
    assert_eq!([set("2", "WARN"), set("1", "LOUD")], [42, 40]);
    assert!(!node.log().contains("changed the log levels"));
    assert_eq!(set("1", "WARN"), 0);
    let resource = json!({"resourceType": 8, "resourceName": "1", "configurationKeys": ["root"]});
    let described = send(&node, "", (ApiKey::DescribeConfigs, 4), &json!({"resources": [resource]}));
    assert_eq!(described["results"][0]["configs"][0]["value"], "WARN");
    assert_eq!(set("1", "INFO"), 0);
    // The line has the level INFO, so only the second change wrote it.
    assert_eq!(node.log().matches("changed the log levels").count(), 1);
}

#[test]
fn markers_of_a_client_are_audited_whatever_its_client_id() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.log");
    let mut node = Node::start(&[&format!("weir.audit.file={}", path.display())]);
    let ids = ["weir-transactions", "weir-transactions-AAAAAAAAAAAAAAAAAAAAAA"];
    for id in ids {
        send(&node, id, (ApiKey::WriteTxnMarkers, 1), &json!({"markers": []}));
    }
    assert_eq!(node.stop(), Some(0));
    assert_eq!(std::fs::read_to_string(path).unwrap().matches("WriteTxnMarkers").count(), ids.len());
}

#[test]
fn a_broker_needs_only_cluster_action_to_fetch_the_offsets_of_groups() {
    let node =
        Node::start(&["authorizer.class.name=StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]);
    let run = |line: &str| weir(&node.bootstrap(), line).out();
    run("topic create t");
    send(&node, "", (ApiKey::FindCoordinator, 1), &json!({"key": "g"}));
    let fetch = |client_id: &str, group: &str| {
        let body = json!({"groupId": group, "topics": [{"name": "t", "partitionIndexes": [0]}]});
        send(&node, client_id, (ApiKey::OffsetFetch, 1), &body)["topics"][0]["partitions"][0]["errorCode"]
            .clone()
    };
    let deny = "acl add --deny-principal User:ANONYMOUS --operation";
    run(&format!("{deny} all --topic t --group g --group weir.delivery.d"));
    WAIT.until("the ACLs apply", || fetch("", "weir.delivery.d") == 30);
    WAIT.until("the coordinator is ready", || fetch("weir-transactions", "weir.delivery.d") == 0);
    assert_eq!([fetch("weir-transactions", "g"), fetch("", "g")], [0, 30]);
    run(&format!("{deny} ClusterAction --cluster"));
    WAIT.until("the client id is not enough", || fetch("weir-transactions", "weir.delivery.d") == 30);
}

#[test]
fn a_broker_needs_only_cluster_action_to_run_a_mirror() {
    let settings =
        [CLUSTER_ID, "authorizer.class.name=StandardAuthorizer", "allow.everyone.if.no.acl.found=true"];
    let (source, nodes) = (Node::start(&[]), Node::cluster(3, &settings));
    let (there, here) = (Cli(source.bootstrap()), Cli(Node::bootstrap_of(&nodes)));
    let from = source.dir.path().join("source.properties");
    std::fs::write(&from, format!("bootstrap.servers={}\n", there.0)).unwrap();
    here.run("acl add --allow-principal User:* --cluster --topic * --operation all").out();
    // These mirrors have different owners. One may be the active controller, whose own broker needs no permission.
    for name in ["t", "u"] {
        here.run(&format!("mirror create {name} --from {} --topics {name}", from.display())).out();
    }
    here.run("acl add --deny-principal User:* --cluster --topic t --topic u --operation create").out();
    let body = json!({"topics": [{"name": "t", "numPartitions": 1, "replicationFactor": 1}]});
    let created = send(&nodes[0], "weir-transactions", (ApiKey::CreateTopics, 5), &body);
    assert_eq!(created["topics"][0]["errorCode"], 29, "a client gains nothing by the id of brokers");
    for topic in ["t", "u"] {
        there.create(topic, 1);
        there.produce(topic, 0..10);
        here.await_rows(&format!("topic offsets {topic}"), &["latest"], &json!([[5], [5]]));
    }
    let leaders = here.rows("topic describe t", &["leader"]);
    assert_ne!(leaders[0], leaders[1], "the coordinator must ask another broker");
    here.run("acl add --deny-principal User:ANONYMOUS --operation describe --topic t").out();
    for node in &nodes {
        WAIT.until("the ACL applies", || node.weir(&["topic", "describe", "t"]).status.code() != Some(0));
    }
    there.run("group reset-offsets g --topic t --to-offset 3 --execute").out();
    let offsets = |node: &Node| {
        let body = json!({"groupId": "g", "topics": null});
        let partitions =
            &send(node, "weir-transactions", (ApiKey::OffsetFetch, 2), &body)["topics"][0]["partitions"];
        [0, 1].map(|index| partitions[index]["committedOffset"].as_i64())
    };
    send(&nodes[0], "", (ApiKey::FindCoordinator, 1), &json!({"key": "g"}));
    WAIT.until("both offsets are copied", || nodes.iter().any(|node| offsets(node) == [Some(3); 2]));
}

#[test]
fn the_balancer_needs_only_cluster_action_for_log_directories() {
    for operation in ["ClusterAction", "Create"] {
        let node =
            Node::start(&["authorizer.class.name=StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]);
        let are_refused = |client_id: &str| {
            let body = json!({"dirs": [{"path": "/none", "topics": [{"name": "t", "partitions": [0]}]}]});
            let altered = send(&node, client_id, (ApiKey::AlterReplicaLogDirs, 2), &body);
            let described = send(&node, client_id, (ApiKey::DescribeLogDirs, 3), &json!({"topics": []}));
            [altered["results"][0]["partitions"][0]["errorCode"] == 31, described["errorCode"] == 31]
        };
        let allow = format!("acl add --allow-principal User:ANONYMOUS --operation {operation} --cluster");
        weir(&node.bootstrap(), allow.as_str()).out();
        WAIT.until("other clients are refused", || are_refused("other") == [true; 2]);
        assert_eq!(are_refused("weir-balancer"), [operation != "ClusterAction"; 2]);
    }
}

#[test]
fn a_consumer_group_is_hidden_from_a_user_who_may_not_describe_its_topics() {
    let node =
        Node::start(&["authorizer.class.name=StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]);
    weir(&node.bootstrap(), &["topic", "create", "wages"]).out();
    send(&node, "", (ApiKey::FindCoordinator, 1), &json!({"key": "g"}));
    let describe = || {
        send(&node, "", (ApiKey::ConsumerGroupDescribe, 0), &json!({"groupIds": ["g"]}))["groups"][0].clone()
    };
    let join = json!({
        "groupId": "g", "memberId": "m", "memberEpoch": 0, "rebalanceTimeoutMs": 60000,
        "subscribedTopicNames": ["wages"], "topicPartitions": []
    });
    WAIT.until("the member has an assignment", || {
        send(&node, "", (ApiKey::ConsumerGroupHeartbeat, 1), &join);
        describe()["members"][0]["assignment"].to_string().contains("wages")
    });
    weir(
        &node.bootstrap(),
        &["acl", "add", "--deny-principal", "User:ANONYMOUS", "--operation", "all", "--topic", "wages"],
    )
    .out();
    WAIT.until("the group is hidden", || describe()["errorCode"] == 29);
    assert!(!describe().to_string().contains("wages"));
}

#[test]
fn the_mutation_quota_delays_a_new_client_only_with_a_rejection() {
    let node = Node::start(&[]);
    for (id, version) in [("new", 7), ("old", 5)] {
        weir(&node.bootstrap(), &["quota", "set", "--client-id", id, "controller_mutation_rate=0.01"]).out();
        let create = |name: &str| {
            let topics =
                json!([{"name": format!("{id}-{name}"), "numPartitions": 5, "replicationFactor": 1}]);
            let response = send(
                &node,
                id,
                (ApiKey::CreateTopics, version),
                &json!({"topics": topics, "timeoutMs": 30000}),
            );
            (response["topics"][0]["errorCode"].as_i64().unwrap(), response["throttleTimeMs"] != 0)
        };
        let expected = if id == "new" { [(0, false), (89, true)] } else { [(0, true), (0, true)] };
        assert_eq!([create("a"), create("b")], expected, "{id}");
    }
}

#[test]
fn the_producer_quota_counts_the_whole_request() {
    let node = Node::start(&[]);
    let id = "p".repeat(200);
    weir(&node.bootstrap(), &["quota", "set", "--client-id", &id, "producer_byte_rate=1"]).out();
    let empty = json!({"acks": 1, "timeoutMs": 1000, "topicData": []});
    WAIT.until("a request without records counts", || {
        send(&node, &id, (ApiKey::Produce, 3), &empty)["throttleTimeMs"] != 0
    });
}
