//! Batches that fail: retries, bisecting, partial failures, and where records go that are given up.

use serde_json::{Value, json};

use super::{Rig, numbers};
use crate::deliveries::support::Lake;

#[test]
fn with_bisect_one_bad_record_among_a_thousand_reaches_the_failure_topic_alone() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.produce(0, &numbers(0..613));
    rig.produce(0, &["k=fail"]);
    rig.produce(0, &numbers(613..999));
    let function = rig.run("--batch-size 1000 --bisect --retries 2 --on-failure kafka://out");
    rig.await_offsets("f", [1000, 0]);
    assert_eq!(function.await_seen(999), numbers(0..999));
    let failure: Value = serde_json::from_str(&rig.await_values("out", 1).concat()).unwrap();
    let (context, payload) = (&failure["requestContext"], failure["payload"].as_str().unwrap());
    assert_eq!(
        json!([context["condition"], context["approximateInvokeCount"]]),
        json!(["RetryAttemptsExhausted", 3])
    );
    assert_eq!(failure["KafkaBatchInfo"]["recordsInfo"]["t-0"]["lastRecordOffset"], 613);
    assert_eq!(serde_json::from_str::<Value>(payload).unwrap()["records"]["t-0"][0]["value"], "ZmFpbA==");
    rig.await_text("consume out --from earliest -e -o json", r#""key":"k""#);
}

#[test]
fn a_failing_record_blocks_only_its_partition_and_its_error_is_shown() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.produce(0, &["fail"]);
    // More than the runner may keep in memory.
    rig.produce(0, &numbers(0..3000));
    let function = rig.run("--concurrency 1 --batch-bytes 100000");
    rig.await_text(
        "group lag f --why",
        "t-0, because the batch at offset 0 has failed: ValueError: <b>cannot</b> process it",
    );
    tests::wait::WAIT.until("the console shows the error", || {
        rig.nodes[0].console("GET /groups/show?id=f", &[], "").1.contains("ValueError: &lt;b&gt;cannot")
    });
    rig.produce(1, &numbers(3000..6000));
    rig.await_offsets("f", [0, 3000]);
    rig.touch("fail");
    rig.await_offsets("f", [3001, 3000]);
    assert_eq!(
        function.await_seen(6001),
        [numbers(3000..6000), vec!["fail".to_owned()], numbers(0..3000)].concat()
    );
}

#[test]
fn only_the_records_that_powertools_reports_are_repeated_and_no_commit_passes_them() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.produce(0, &["a", "fail", "b"]);
    let function = rig.run_with("--partial-failures", "python partial");
    rig.await_text("group lag f --why", "the batch at offset 1 has failed");
    rig.await_offsets("f", [1, 0]);
    rig.touch("fail");
    rig.await_offsets("f", [3, 0]);
    assert_eq!(function.await_seen(3), ["a", "b", "fail"]);
}

#[test]
fn a_record_above_the_payload_limit_is_stored_as_a_failure_wherever_that_goes() {
    let (Some(rig), lake) = (Rig::start(&[]), Lake::new()) else { return };
    rig.cli.run("config set topic t max.message.bytes=9000000").out();
    rig.produce(0, &["a".to_owned(), "x".repeat(5 << 20), "y".repeat(4 << 20)]);
    for (group, option) in [
        ("a", String::new()),
        ("b", "--on-failure kafka://out".to_owned()),
        ("c", format!("--on-failure {}", lake.url())),
    ] {
        let function = rig.run(&format!("--group {group} {option}"));
        rig.await_offsets(group, [3, 0]);
        assert_eq!(function.await_seen(2), ["a".to_owned(), "y".repeat(40)]);
    }
    rig.await_text("consume f.dead-letters --from earliest -e -o json", "exceeds the limit of 6291456 bytes");
    assert!(rig.await_values("out", 1)[0].contains(r#""payloadOmitted":true"#));
    let stored = lake.rows().remove(0);
    assert_eq!(stored["requestContext"]["condition"], "MaximumPayloadSizeExceeded");
    assert!(stored["payload"].as_str().unwrap().len() > 6 << 20);
}

#[test]
fn lag_reaches_zero_when_a_filter_excludes_all_later_records() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.produce(0, &[r#"{"n":1}"#, r#"{"n":2}"#, r#"{"n":0}"#]);
    rig.produce(1, &[r#"{"n":0}"#; 500]);
    let function = rig.run(r#"--filter {"value":{"n":[{"numeric":[">",1]}]}}"#);
    rig.await_offsets("f", [3, 500]);
    assert_eq!(function.await_seen(1), [r#"{"n":2}"#]);
}

#[test]
fn many_failing_partitions_do_not_keep_their_decompressed_batches() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.cli.run("topic alter t --partitions 150").out();
    rig.await_text("topic offsets t", "149");
    let lines = format!("fail {:10000}\n", 0).repeat(25);
    for partition in 0..150 {
        tests::process::runtimes::run(
            rig.cli.command(&format!("produce t -p {partition} -z zstd")),
            lines.as_bytes(),
        );
    }
    let function = rig.run("--batch-bytes 2000000");
    function.await_lines("a batch has failed; retrying", 150);
    let status = std::fs::read_to_string(format!("/proc/{}/status", function.child.id())).unwrap();
    let heap_kib: u32 =
        status.split_once("RssAnon:").unwrap().1.split_whitespace().next().unwrap().parse().unwrap();
    assert!(heap_kib < 24 << 10, "{heap_kib} KiB");
}
