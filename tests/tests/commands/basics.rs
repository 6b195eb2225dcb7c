//! Tests `weir` against one node: topics, produce, consume, JSON, exit codes, HTTP, clean shutdown and restart.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::process::{Output, Stdio};

use serde_json::Value;
use tests::command::{stdout, weir_command};
use tests::process::Node;
use tests::process::requests::{frame, read_frame};
use tests::wait::Wait;

fn json(output: &Output) -> Value {
    serde_json::from_str(&stdout(output)).expect("it is JSON")
}

fn produce(node: &Node, args: &[&str], input: &str) -> Output {
    let mut command = weir_command(&node.bootstrap(), "produce");
    command.args(args);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap()
}

#[test]
fn topics_are_created_shown_and_deleted() {
    let node = Node::start(&[]);
    let created =
        json(&node.weir(&["topic", "create", "orders", "-p", "3", "-c", "retention.ms=1000", "-o", "json"]));
    assert_eq!((&created[0]["topic"], &created[0]["partitions"]), (&"orders".into(), &3.into()));
    let again = node.weir(&["topic", "create", "orders"]);
    let said = String::from_utf8_lossy(&again.stderr).into_owned();
    assert!(!again.status.success() && said.contains("TOPIC_ALREADY_EXISTS"), "{said}");
    let refused = node.weir(&["topic", "create", "bad", "-c", "no.such.config=1"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("INVALID_CONFIG"), "{refused:?}");
    let listed = json(&node.weir(&["topic", "list", "-o", "json"]));
    assert_eq!(listed.as_array().map(Vec::len), Some(1));
    assert_eq!(listed[0]["id"], created[0]["id"]);
    let described = stdout(&node.weir(&["topic", "describe", "orders"]));
    let (partitions, configs) = described.split_once("\n\n").unwrap();
    assert_eq!(partitions.lines().count(), 4, "a head and three partitions: {described}");
    assert_eq!(configs, "TOPIC   CONFIG        VALUE\norders  retention.ms  1000\n");
    let unknown = node.weir(&["topic", "describe", "nothing"]);
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("does not exist"), "{unknown:?}");
    stdout(&node.weir(&["topic", "delete", "orders"]));
    assert_eq!(json(&node.weir(&["topic", "list", "-o", "json"])), Value::Array(Vec::new()));
    let unreachable = node.weir(&["topic", "list", "-b", "127.0.0.1:1", "--timeout", "1"]);
    let said = String::from_utf8_lossy(&unreachable.stderr).into_owned();
    assert!(
        unreachable.status.code() == Some(1) && said.contains("check that the broker is running"),
        "{said}"
    );
}

#[test]
fn produce_writes_nothing_after_a_line_that_is_too_long() {
    let node = Node::start(&[]);
    stdout(&node.weir(&["topic", "create", "t", "-p", "3"]));
    let before: String = (0..10).map(|n| format!("{n}:before\n")).collect();
    let after: String = (0..1000).map(|n| format!("{n}:after\n")).collect();
    let sent = produce(&node, &["t", "-k", ":"], &format!("{before}k:{}\n{after}", "x".repeat(2 << 20)));
    assert!(String::from_utf8_lossy(&sent.stderr).contains("MESSAGE_TOO_LARGE"), "{sent:?}");
    let consumed = stdout(&node.weir(&["consume", "t", "--from", "earliest", "--exit-at-end"]));
    assert_eq!((consumed.matches("before").count(), consumed.lines().count()), (10, 10), "{consumed}");
}

#[test]
fn produced_records_are_consumed_after_a_stop_and_a_kill() {
    let mut node = Node::start(&[]);
    stdout(&node.weir(&["topic", "create", "t", "-p", "2"]));
    let sent = produce(&node, &["t", "-k", ":", "-z", "zstd", "-H", "a=1", "-o", "json"], "x:1\ny:2\nx:3\n");
    let total: u64 = json(&sent).as_array().unwrap().iter().map(|r| r["records"].as_u64().unwrap()).sum();
    assert_eq!(total, 3);
    for round in 0..3 {
        let read = stdout(&node.weir(&["consume", "t", "--from", "earliest", "-e", "-o", "json"]));
        let mut records: Vec<Value> = read.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
        records.sort_by_key(|r| r["value"].as_str().map(str::to_owned));
        let values: Vec<&str> = records.iter().filter_map(|r| r["value"].as_str()).collect();
        assert_eq!(values, ["1", "2", "3"], "round {round}");
        assert_eq!(records[0]["headers"], serde_json::json!([["a", "1"]]));
        assert_eq!(records[0]["partition"], records[2]["partition"], "a key stays in its partition");
        match round {
            0 => assert_eq!(node.stop(), Some(0), "{}", node.log()),
            _ => node.kill(),
        }
        node.launch();
    }
    let first = stdout(&node.weir(&["consume", "t", "--from", "earliest", "-n", "1"]));
    assert_eq!(first.lines().count(), 1);
    let beyond = node.weir(&["consume", "t", "-p", "0", "--from", "99", "-n", "1"]);
    assert!(String::from_utf8_lossy(&beyond.stderr).contains("earliest"), "{beyond:?}");
}

#[test]
fn http_serves_health_and_metrics_and_removes_the_series_of_a_deleted_topic() {
    let node = Node::start(&[]);
    stdout(&node.weir(&["topic", "create", "counted"]));
    stdout(&produce(&node, &["counted"], "one\ntwo\n"));
    assert_eq!(node.http("/healthz").map(|(status, _)| status), Some(200));
    assert_eq!(node.http("/nothing").map(|(status, _)| status), Some(404));
    let metrics = node.http("/metrics").unwrap().1;
    let line = metrics.lines().find(|l| l.contains("messagesin") && l.contains("topic=\"counted\""));
    assert!(line.is_some_and(|l| l.ends_with(" 2")), "{metrics}");
    stdout(&node.weir(&["topic", "delete", "counted"]));
    Wait::up_to(std::time::Duration::from_secs(10))
        .until("the series of the deleted topic disappear", || {
            !node.http("/metrics").unwrap().1.contains("topic=\"counted\"")
        });
}

/// The address of a broker that passes ApiVersions to `node`, and closes the connection after the next request.
fn failing_broker(node: &Node) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut upstream = TcpStream::connect(node.bootstrap()).unwrap();
    std::thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        upstream.write_all(&frame(&read_frame(&mut client).unwrap())).unwrap();
        client.write_all(&frame(&read_frame(&mut upstream).unwrap())).unwrap();
        read_frame(&mut client).unwrap();
    });
    address
}

#[test]
fn a_read_or_a_creation_is_repeated_after_a_broker_fails_but_another_change_is_not() {
    let node = Node::start(&[]);
    let run = |args: &[&str]| {
        let bootstrap = format!("{},{}", failing_broker(&node), node.bootstrap());
        node.weir(&[args, &["-b", &bootstrap]].concat())
    };
    stdout(&run(&["quota", "list"]));
    stdout(&run(&["topic", "create", "t", "-p", "1", "-r", "1"]));
    // The first request of this command is the change itself.
    let changed = run(&["token", "delete", "AAAA"]);
    assert!(String::from_utf8_lossy(&changed.stderr).contains("was closed"), "{changed:?}");
}
