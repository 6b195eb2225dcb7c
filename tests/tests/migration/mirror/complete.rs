//! Tests sources that gain or lose partitions, topics and old records during mirroring. No command may report an
//! incomplete copy as complete.

use std::time::Duration;

use super::{WAIT, copies, is_copied, source_file};
use tests::command::{weir, weir_json, weir_with_input};
use tests::process::Node;

fn produce(bootstrap: &str, topic: &str, lines: usize) {
    let text: String = (0..lines).map(|n| format!("record {n}\n")).collect();
    weir_with_input(bootstrap, &["produce", topic], text).out();
}

#[test]
fn partitions_that_are_added_at_the_source_are_copied_and_missed_until_they_are() {
    let (source, here) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), here.bootstrap());
    weir(&there, &["topic", "create", "orders", "-p", "1"]).out();
    produce(&there, "orders", 100);
    let from = source_file(source.dir.path(), &there);
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "orders.*"]).out();
    WAIT.until("everything is copied", || is_copied(&here, "m", 1));
    let add = |count: &str| weir(&there, &["topic", "alter", "orders", "--partitions", count]).out();
    add("3");
    produce(&there, "orders", 300);
    WAIT.until("the new partitions are copied", || is_copied(&here, "m", 3));
    let verify = || weir(&here, &["mirror", "verify", "m", "--from", &from]);
    assert_eq!(verify().code, 0, "{}", verify().err);

    // The mirror cannot add what comes now.
    weir(&here, &["mirror", "pause", "m"]).out();
    add("4");
    weir(&there, &["topic", "create", "orders-new"]).out();
    let output = verify();
    assert!(
        output.code != 0 && output.err.contains("4 partitions at the source, and 3 are copied"),
        "{}",
        output.err
    );
    assert!(output.err.contains("topic orders-new is not copied"), "{}", output.err);
    let cutover = |more: &[&str]| {
        weir(&here, &[&["mirror", "cutover", "m", "--from", &from, "--still", "1"], more].concat())
    };
    let output = cutover(&[]);
    assert!(output.code != 0 && output.err.contains("nothing was cut over"), "{}", output.err);
    weir(&here, &["mirror", "resume", "m"]).out();
    cutover(&["--topic", "orders"]).out();
    let offsets = |at: &str| -> i64 {
        let output = weir_json(at, &["topic", "offsets", "orders"]);
        output.as_array().unwrap().iter().map(|row| row["offsets"].as_i64().unwrap()).sum()
    };
    assert_eq!((offsets(&there), offsets(&here)), (400, 400));
    WAIT.until("the new topic is copied", || is_copied(&here, "m", 1));
}

#[test]
fn verify_waits_until_the_copy_has_caught_up() {
    let (source, here) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), here.bootstrap());
    weir(&there, &["topic", "create", "orders", "-p", "1"]).out();
    produce(&there, "orders", 100);
    let from = source_file(source.dir.path(), &there);
    let verify = ["mirror", "verify", "m", "--from", &from, "--wait"];
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "orders"]).out();
    assert_eq!(weir_json(&here, &verify)[0]["to"], 100);
    weir(&here, &["mirror", "pause", "m"]).out();
    produce(&there, "orders", 50);
    let late = weir(&here, &[&verify[..], &["--timeout", "5"]].concat());
    assert!(late.code == 1 && late.err.contains("orders-0 has reached offset 100 of 150"), "{}", late.err);
    for (option, code) in [(&[][..], 1), (&["--accept-differences"], 0)] {
        let lagging = weir(&here, &[&verify[..5], &["-o", "json"], option].concat());
        let rows: serde_json::Value = serde_json::from_str(&lagging.out).unwrap();
        assert_eq!((lagging.code, rows[0]["equal"].as_bool()), (code, Some(false)), "{lagging:?}");
        assert!(lagging.err.contains("orders-0: offsets 100 to 149 are not copied yet"), "{lagging:?}");
    }
    weir(&here, &["mirror", "resume", "m"]).out();
    assert_eq!(weir_json(&here, &verify)[0]["to"], 150);
}

#[test]
fn records_that_are_deleted_at_the_source_are_deleted_here() {
    let (source, here) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), here.bootstrap());
    weir(&there, &["topic", "create", "orders"]).out();
    (0..3).for_each(|_| produce(&there, "orders", 100));
    let from = source_file(source.dir.path(), &there);
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "orders"]).out();
    WAIT.until("everything is copied", || is_copied(&here, "m", 1));
    let start = |at: &str| weir_json(at, &["topic", "offsets", "orders"])[0]["earliest"].clone();
    for before in [150, 300] {
        weir(&there, &["topic", "delete-records", "orders", "--before", &before.to_string()]).out();
        WAIT.until("the copy begins where its original begins", || match start(&here) {
            start if start == before => Ok(()),
            start => Err(start.to_string()),
        });
    }
    produce(&there, "orders", 10);
    WAIT.until("it goes on", || match copies(&here, "m")[0]["end"] == 310 {
        true => Ok(()),
        false => Err(format!("{:?}", copies(&here, "m"))),
    });
}

#[test]
fn a_cut_over_waits_for_a_broker_that_restarts() {
    let (source, mut node) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), node.bootstrap());
    weir(&there, &["topic", "create", "orders"]).out();
    produce(&there, "orders", 100);
    let from = source_file(source.dir.path(), &there);
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "orders"]).out();
    WAIT.until("everything is copied", || is_copied(&here, "m", 1));
    let offset_requests =
        || source.sample("kafka_network_requestmetrics_requestbytes_count{request=\"ListOffsets\"}");
    let before = offset_requests();
    let report = std::thread::scope(|scope| {
        let report =
            scope.spawn(|| weir_json(&here, &["mirror", "cutover", "m", "--from", &from, "--still", "2"]));
        WAIT.until("the command watches the source", || offset_requests() != before);
        node.kill();
        std::thread::sleep(Duration::from_secs(3));
        node.launch();
        report.join().unwrap()
    });
    assert_eq!(report["topics"][0]["records"], 100);
}
