//! Tests `weir broker` and `weir partition` on three nodes: a broker outage, reassignments and leader elections.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tests::command::{stdout, weir_json, weir_with_input};
use tests::process::{CLUSTER_ID, Node};
use tests::wait::{WAIT, Wait, ensure};

/// What a command that must fail shows, and says.
fn failed(node: &Node, args: &[&str]) -> (String, String) {
    let output = node.weir(args);
    assert_eq!(output.status.code(), Some(1), "{args:?}: {output:?}");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}

fn refused(node: &Node, args: &[&str]) -> String {
    failed(node, args).1
}

fn column(rows: &Value, name: &str) -> Vec<Value> {
    rows.as_array().expect("rows").iter().map(|row| row[name].clone()).collect()
}

fn cluster() -> Vec<Node> {
    Node::cluster(3, &[CLUSTER_ID])
}

/// A topic of one partition on these brokers, the preferred leader first.
fn create(node: &Node, topic: &str, replicas: &[i32], options: &[&str]) {
    let factor = replicas.len().to_string();
    stdout(&node.weir(&[&["topic", "create", topic, "-p", "1", "-r", &factor], options].concat()));
    let plan = json!({ "partitions": [{ "topic": topic, "partition": 0, "replicas": replicas }] });
    let file = node.dir.path().join("create.json");
    std::fs::write(&file, plan.to_string()).unwrap();
    stdout(&node.weir(&["partition", "reassign", "--file", file.to_str().unwrap(), "--execute"]));
}

fn produce(node: &Node, topic: &str, records: usize) {
    weir_with_input(
        &node.bootstrap(),
        &["produce", topic, "-z", "none"],
        "a record of some length, so that there is something to copy\n".repeat(records),
    )
    .out();
}

/// The topics that `weir partition list` shows with a filter.
fn listed(node: &Node, filter: &str) -> Vec<Value> {
    column(&weir_json(&node.bootstrap(), &["partition", "list", filter]), "topic")
}

#[test]
fn unhealthy_partitions_are_listed_only_while_a_broker_is_down() {
    let mut nodes = cluster();
    create(&nodes[0], "alone", &[3], &[]);
    create(&nodes[0], "pair", &[3, 1], &["-c", "min.insync.replicas=2"]);
    create(&nodes[0], "safe", &[3, 1, 2], &["-c", "min.insync.replicas=1"]);
    create(&nodes[0], "tight", &[3, 1, 2], &["-c", "min.insync.replicas=2"]);
    let all = ["alone", "pair", "safe", "tight"];
    let filters = ["--under-replicated", "--under-min-isr", "--at-min-isr", "--unavailable"];
    assert_eq!(listed(&nodes[0], "--under-replicated"), Vec::<Value>::new());
    assert_eq!(listed(&nodes[0], "--at-min-isr-partitions"), ["alone", "pair"], "by Kafka's name too");

    assert_eq!(nodes[2].stop(), Some(0));
    let down = filters.map(|filter| listed(&nodes[0], filter));
    assert_eq!(down[0], all, "under-replicated");
    assert_eq!(down[1], ["alone", "pair"], "under min.insync.replicas");
    assert_eq!(down[2], ["tight"], "at min.insync.replicas");
    assert_eq!(down[3], ["alone"], "without a leader");
    let states = column(&weir_json(&nodes[0].bootstrap(), &["partition", "list"]), "state");
    assert_eq!(states, ["unavailable", "under-min-isr", "under-replicated", "at-min-isr"]);
    let said = node_weir_says(&nodes[0], &["partition", "list", "--unavailable", "--at-min-isr"], 2);
    assert!(said.contains("cannot be used with"), "{said}");

    stdout(&nodes[0].weir(&["broker", "delete", "3", "--force", "--dry-run"]));
    let (health, _) = failed(&nodes[0], &["cluster", "health"]);
    assert!(health.contains("3 is down") && health.contains("1 unavailable (such as alone-0)"), "{health}");
    let brokers = weir_json(&nodes[0].bootstrap(), &["broker", "list"]);
    assert_eq!(column(&brokers, "fenced"), [false, false, true]);
    assert_eq!(column(&brokers, "out_of_sync"), [0, 0, 4]);
    let said = refused(&nodes[0], &["broker", "wait", "3", "--timeout", "1"]);
    assert!(said.contains("broker 3 is registered but still fenced after 1 s"), "{said}");
    let said = refused(&nodes[0], &["broker", "wait", "9", "--timeout", "1"]);
    assert!(said.contains("broker 9 is not registered after 1 s") && said.contains("node.id=9"), "{said}");

    nodes[2].launch();
    let waited = weir_json(&nodes[0].bootstrap(), &["broker", "wait", "3", "--timeout", "30"]);
    assert_eq!((&waited[0]["replicas"], &waited[0]["in_sync"]), (&json!(4), &json!(4)));
    assert_eq!(listed(&nodes[2], "--under-replicated"), Vec::<Value>::new());

    WAIT.until("the cluster is healthy", || nodes[0].weir(&["cluster", "health"]).status.success());
    let planned = weir_json(&nodes[0].bootstrap(), "partition elect preferred --all --dry-run");
    assert_eq!(column(&planned, "topic"), ["pair", "safe", "tight"]);
    let elected = weir_json(&nodes[0].bootstrap(), &["partition", "elect", "preferred", "tight", "safe:0"]);
    assert_eq!(column(&elected, "result"), ["elected", "elected"]);
    let elected =
        weir_json(&nodes[0].bootstrap(), &["partition", "elect", "PREFERRED", "--all-topic-partitions"]);
    assert_eq!(column(&elected, "topic"), ["pair"], "the others are led by their first replica");
    let again = weir_json(&nodes[0].bootstrap(), &["partition", "elect", "preferred", "tight"]);
    assert_eq!(column(&again, "result"), ["not needed"]);
    nodes[0].wait_for_leader("pair", "the first replica leads", |(leader, _)| leader == 3);
    let described = weir_json(&nodes[0].bootstrap(), &["broker", "describe", "3"]);
    assert_eq!((&described["leaders"], &described["preferred_leaders"]), (&json!(4), &json!(4)));
    assert_eq!(described["log_dirs"][0]["partitions"], 4);
    let (shown, said) = failed(&nodes[0], &["partition", "elect", "unclean", "tight:7"]);
    assert!(shown.is_empty() && said.contains("no partition 7"), "{shown}{said}");
}

fn node_weir_says(node: &Node, args: &[&str], code: i32) -> String {
    let output = node.weir(args);
    assert_eq!(output.status.code(), Some(code), "{args:?}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Brokers that have a replica of a topic.
fn brokers_of(node: &Node, topic: &str) -> Vec<Value> {
    let rows = weir_json(&node.bootstrap(), &["partition", "list", topic]);
    let mut all: Vec<Value> =
        column(&rows, "replicas").into_iter().flat_map(|ids| ids.as_array().unwrap().clone()).collect();
    all.sort_by_key(Value::as_i64);
    all.dedup();
    all
}

/// The throttles that are set of a topic or a broker, `name=value`.
fn throttles(node: &Node, kind: &str, name: &str) -> Vec<String> {
    let rows = weir_json(&node.bootstrap(), &["config", "describe", kind, name]);
    let word = |row: &Value, column: &str| row[column].as_str().unwrap_or_default().to_owned();
    let all = rows.as_array().unwrap().iter().map(|row| (word(row, "config"), word(row, "value")));
    all.filter(|(config, _)| config.contains("throttled")).map(|(c, v)| format!("{c}={v}")).collect()
}

#[test]
fn replicas_move_by_a_plan_and_back_by_the_saved_assignment() {
    let nodes = cluster();
    let node = &nodes[0];
    stdout(&node.weir(&["topic", "create", "t", "-p", "6", "-r", "2"]));
    produce(node, "t", 20_000);
    let path = |name: &str| node.dir.path().join(name).to_str().unwrap().to_owned();
    let (plan, before) = (path("plan.json"), path("before.json"));
    let words =
        ["partition", "reassign", "t", "--broker-list", "1,2", "--save", &plan, "--save-current", &before];
    let planned = node.weir(&[&words[..], &["-o", "json"]].concat());
    let said = String::from_utf8_lossy(&planned.stderr).into_owned();
    assert!(said.contains("of 6 partitions would change") && said.contains("--execute"), "{said}");
    let planned: Value = serde_json::from_str(&stdout(&planned)).unwrap();
    assert!(column(&planned, "copied_bytes").iter().any(|bytes| bytes.as_u64() > Some(10_000)), "{planned}");
    assert_eq!(brokers_of(node, "t"), [1, 2, 3], "a plan changes nothing");

    let fast = ["--execute", "--throttle", "1000000000"];
    let moved =
        weir_json(&node.bootstrap(), &[&["partition", "reassign", "--file", &plan], &fast[..]].concat());
    assert!(column(&moved, "state").iter().all(|state| state == "done"), "{moved}");
    assert_eq!(throttles(node, "topic", "t"), Vec::<String>::new(), "it is cleared when all is done");
    assert_eq!(throttles(node, "broker", "1"), Vec::<String>::new());
    assert_eq!(brokers_of(node, "t"), [1, 2]);
    let verified = weir_json(
        &node.bootstrap(),
        &["partition", "reassign", "--reassignment-json-file", &plan, "--verify"],
    );
    assert_eq!(column(&verified, "state"), ["done"; 6], "{verified}");
    let (_, said) = failed(node, &["partition", "reassign", "--file", &before, "--verify"]);
    assert!(said.contains("is not moving"), "{said}");

    stdout(&node.weir(&["partition", "reassign", "--file", &before, "--execute", "--no-wait"]));
    stdout(&node.weir(&["partition", "reassign", "--list", "--wait"]));
    let verified =
        weir_json(&node.bootstrap(), &["partition", "reassign", "--file", &before, "--verify", "--wait"]);
    assert_eq!(column(&verified, "state"), ["done"; 6], "{verified}");
    assert_eq!(brokers_of(node, "t"), [1, 2, 3]);
    let read = stdout(&node.weir(&["consume", "t", "--from", "earliest", "-e"]));
    assert_eq!(read.lines().count(), 20_000, "nothing was lost on the way");

    stdout(&node.weir(&["partition", "reassign", "t", "--replication-factor", "3", "--execute"]));
    let rows = weir_json(&node.bootstrap(), &["partition", "list", "t"]);
    assert!(column(&rows, "isr").iter().all(|isr| isr.as_array().map(Vec::len) == Some(3)), "{rows}");
    let again = node.weir(&["partition", "reassign", "t", "--execute"]);
    assert!(String::from_utf8_lossy(&again.stderr).contains("nothing to move"), "{again:?}");
}

#[test]
fn a_stalled_move_is_listed_blocks_other_moves_and_can_be_cancelled() {
    let mut nodes = cluster();
    create(&nodes[0], "t", &[1, 2], &[]);
    create(&nodes[0], "u", &[1], &[]);
    produce(&nodes[0], "t", 80_000);
    let node = &nodes[0];
    let begin = ["partition", "reassign", "t", "--brokers", "1,3", "--execute", "--no-wait"];
    let moving = weir_json(&node.bootstrap(), &[&begin[..], &["--throttle", "5000"]].concat());
    assert_eq!(column(&moving, "state"), ["moving"]);
    assert_eq!(nodes[2].stop(), Some(0));
    let node = &nodes[0];
    let (leader, follower) = ("leader.replication.throttled", "follower.replication.throttled");
    let expected = [format!("{follower}.replicas=0:3"), format!("{leader}.replicas=0:1,0:2")];
    assert_eq!(throttles(node, "topic", "t"), expected);
    let expected = [format!("{follower}.rate=5000"), format!("{leader}.rate=5000")];
    assert_eq!(throttles(node, "broker", "2"), expected);
    stdout(&node.weir(&["partition", "reassign", "t", "--verify"]));
    assert_eq!(throttles(node, "broker", "2"), expected, "it still moves");
    let listed = weir_json(&node.bootstrap(), &["partition", "reassign", "--list"]);
    assert_eq!((&listed[0]["topic"], &listed[0]["state"]), (&json!("t"), &json!("moving")));
    let states = column(&weir_json(&node.bootstrap(), &["partition", "list", "t"]), "state");
    assert_eq!(states, ["in-sync,reassigning"], "the replica that is to come is not missed yet");
    let (rows, said) = failed(node, &["partition", "reassign", "t", "--verify", "--wait", "--timeout", "1"]);
    assert!(
        rows.contains("moving") && said.contains("1 of 1 partitions are still moving after 1 s"),
        "{rows}{said}"
    );
    let said = refused(node, &["partition", "reassign", "u", "--brokers", "2", "--execute", "--no-wait"]);
    assert!(said.contains("t-0") && said.contains("--additional"), "{said}");
    let cancelled = weir_json(&node.bootstrap(), &["partition", "reassign", "t", "--cancel"]);
    assert_eq!(column(&cancelled, "cancelled"), [true]);
    assert_eq!(throttles(node, "topic", "t"), Vec::<String>::new());
    assert_eq!(throttles(node, "broker", "2"), Vec::<String>::new());
    assert_eq!(weir_json(&node.bootstrap(), &["partition", "reassign", "--list"]), json!([]));
    assert_eq!(brokers_of(node, "t"), [1, 2]);
    let nothing = node.weir(&["partition", "reassign", "t", "--cancel"]);
    assert!(String::from_utf8_lossy(&nothing.stderr).contains("nothing to cancel"), "{nothing:?}");

    let said = refused(node, &["partition", "reassign", "t", "--brokers", "1,3"]);
    assert!(said.contains("broker 3 is down and cannot take a replica of t-0"), "{said}");
    let said = refused(node, &["partition", "reassign", "t", "--brokers", "1,9"]);
    assert!(said.contains("broker 9 is not registered") && said.contains("weir broker list"), "{said}");
    let said = refused(node, &["partition", "reassign", "t", "--brokers", "1"]);
    assert!(said.contains("cannot place 2 replicas on"), "{said}");
    let said = refused(node, &["partition", "reassign", "absent"]);
    assert!(said.contains("weir topic list"), "{said}");
    let absent = Path::new("/absent/plan.json").to_str().unwrap();
    let said = refused(node, &["partition", "reassign", "--file", absent, "--execute"]);
    assert!(said.contains("/absent/plan.json cannot be read"), "{said}");
}

#[test]
fn without_a_majority_of_the_controllers_commands_show_the_metadata_of_brokers() {
    let mut nodes = cluster();
    create(&nodes[0], "t", &[1, 2, 3], &[]);
    // The active controller is the last to go: alone, it would believe in itself for a while.
    let active = weir_json(&nodes[0].bootstrap(), &["cluster", "describe"])["controller"].clone();
    nodes.sort_by_key(|node| active == node.id());
    assert_eq!(nodes[1].stop(), Some(0));
    nodes[0].wait_for_leader("t", "two in sync", |(_, isr)| isr == 2);
    nodes[2].kill();
    let node = &nodes[0];
    let listed = node.weir(&["partition", "list", "--under-replicated", "-o", "json"]);
    let said = String::from_utf8_lossy(&listed.stderr).into_owned();
    let why = "a majority of the controllers must be up";
    assert!(said.contains("cannot determine which partitions") && said.contains(why), "{said}");
    let rows: Value = serde_json::from_str(&stdout(&listed)).unwrap();
    assert_eq!((&rows[0]["topic"], &rows[0]["adding_replicas"]), (&json!("t"), &Value::Null));
    let described = weir_json(&node.bootstrap(), &["broker", "describe", &node.id().to_string()]);
    assert_eq!((&described["roles"], &described["replicas"]), (&Value::Null, &json!(1)));
    for args in [["cluster", "quorum"], ["controller", "list"]] {
        let said = refused(node, &[&args[..], &["--timeout", "1"]].concat());
        assert!(said.contains(why), "{said}");
    }
    // This broker has not learned that the last one is gone.
    let (dirs, said) = failed(node, &["cluster", "log-dirs"]);
    assert!(dirs.contains(node.data().to_str().unwrap()) && said.contains("cannot connect"), "{dirs}{said}");
}

#[test]
fn a_broker_is_unregistered_only_when_it_is_down_and_has_no_replicas() {
    let mut nodes = cluster();
    create(&nodes[0], "t", &[3, 1], &[]);
    let said = refused(&nodes[0], &["broker", "unregister", "3"]);
    assert!(said.contains("broker 3 is alive"), "{said}");
    assert_eq!(nodes[2].stop(), Some(0));
    let said = refused(&nodes[0], &["broker", "unregister", "3"]);
    assert!(said.contains("still has 1 replicas (e.g. t-0)"), "{said}");
    stdout(&nodes[0].weir(&["partition", "reassign", "t", "--brokers", "1,2", "--execute"]));
    stdout(&nodes[0].weir(&["broker", "unregister", "3"]));
    assert_eq!(column(&weir_json(&nodes[0].bootstrap(), &["broker", "list"]), "broker"), [1, 2]);
    let said = refused(&nodes[0], &["broker", "describe", "3"]);
    assert!(said.contains("weir broker list"), "{said}");
}

#[test]
fn a_broker_is_drained_and_gets_its_share_again() {
    let nodes = cluster();
    let node = &nodes[0];
    stdout(&node.weir(&["topic", "create", "all", "-p", "1", "-r", "3"]));
    let said = refused(node, &["broker", "drain", "3"]);
    assert!(said.contains("all-0 has 3 replica(s), and only 2 other brokers can take one"), "{said}");
    stdout(&node.weir(&["topic", "delete", "all"]));

    stdout(&node.weir(&["topic", "create", "t", "-p", "9", "-r", "2"]));
    produce(node, "t", 20_000);
    let planned = weir_json(&node.bootstrap(), &["broker", "drain", "3"]);
    assert_eq!(column(&planned, "state"), ["shares", "shares", "leaves"]);
    assert_eq!((&planned[2]["replicas"], &planned[2]["new_replicas"]), (&json!(6), &json!(0)), "{planned}");
    assert_eq!(brokers_of(node, "t"), [1, 2, 3], "a plan changes nothing");
    let drained = node.weir(&["broker", "drain", "3", "--execute", "--throttle", "1000000000"]);
    let said = String::from_utf8_lossy(&drained.stderr).into_owned();
    assert!(drained.status.success() && said.contains("broker 3 has no replicas left"), "{said}");
    assert_eq!(brokers_of(node, "t"), [1, 2]);
    stdout(&node.weir(&["topic", "create", "new", "-p", "6", "-r", "1"]));
    assert_eq!(brokers_of(node, "new"), [1, 2], "nothing new comes to it");
    // Other replicas may have to lead: the partitions of new topics begin anywhere.
    let planned = weir_json(&node.bootstrap(), &["cluster", "rebalance"]);
    assert_eq!(
        column(&planned, "replicas"),
        column(&planned, "new_replicas"),
        "the others are even: {planned}"
    );

    stdout(&node.weir(&["broker", "drain", "3", "--cancel"]));
    let moved = weir_json(&node.bootstrap(), &["cluster", "rebalance", "--execute"]);
    assert!(column(&moved, "state").iter().all(|state| state == "done"), "{moved}");
    let brokers = weir_json(&node.bootstrap(), &["broker", "list"]);
    let shares: Vec<i64> = column(&brokers, "replicas").iter().filter_map(Value::as_i64).collect();
    assert!(shares.iter().all(|replicas| (7..=9).contains(replicas)), "{brokers}");
    // A broker hears of new leaders a moment later.
    Wait::up_to(Duration::from_secs(20)).until("the leaders are balanced", || {
        let brokers = weir_json(&node.bootstrap(), &["broker", "list"]);
        let leaders: Vec<i64> = column(&brokers, "leaders").iter().filter_map(Value::as_i64).collect();
        // Traffic counts as well, and is not the same in all partitions.
        ensure(leaders.iter().all(|leaders| (3..=8).contains(leaders)), brokers)
    });
    let read = stdout(&node.weir(&["consume", "t", "--from", "earliest", "-e"]));
    assert_eq!(read.lines().count(), 20_000, "nothing was lost on the way");
}
