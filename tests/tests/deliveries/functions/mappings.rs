//! Deliveries that call a function behind a URL: as their destination, or as their transform.

use tests::process::{free_port, runtimes};
use tests::wait::LONG_WAIT;

use super::{Program, Rig};
use crate::deliveries::support::{Lake, produce};

pub(super) const LOOPBACK: &str = "weir.delivery.allowed.destinations=loopback";

/// Also returns the URL.
pub(super) fn serve(rig: &Rig, handler: &str, name: &str) -> (Program, String) {
    let (port, mut command) = (free_port(), runtimes::script());
    command.args(["handler", "invoke", handler, &port.to_string()]);
    let server = rig.spawn(command);
    server.await_lines("LISTENING", 1);
    (server, format!("lambda+http://127.0.0.1:{port}/2015-03-31/functions/{name}/invocations"))
}

#[test]
fn an_exception_that_the_emulator_reports_with_status_200_is_not_committed() {
    let Some(rig) = Rig::start(&[LOOPBACK]) else { return };
    let (server, url) = serve(&rig, "scripted", "function");
    rig.produce(0, &["fail"]);
    rig.produce(1, &["a"]);
    let create = format!("delivery create d --topic t --from earliest --to {url}");
    rig.cli.assert_fails(&format!("{create} --jq .a"), "jq has no effect on a function");
    rig.cli.assert_fails(
        &format!("{create} --set on.failure=file://{}", rig.state.path().display()),
        "is not allowed",
    );
    rig.await_text(&format!("{create} --dry-run"), "ZmFpbA==");
    rig.cli.run(&create).out();
    rig.await_text("delivery describe d", "partition 0: the batch at offset 0 has failed: ValueError");
    rig.await_text("group lag weir.delivery.d --why", "ValueError");
    rig.await_offsets("weir.delivery.d", [0, 1]);
    rig.cli.run("delivery alter d --set retries=0").out();
    assert_eq!(rig.await_values("d.dead-letters", 1), ["fail"]);
    rig.await_offsets("weir.delivery.d", [1, 1]);
    rig.touch("fail");
    rig.cli.run("delivery resend d").out();
    assert_eq!(server.await_seen(2), ["a", "fail"]);
}

#[test]
fn calls_of_lambda_are_signed_and_throttling_is_not_an_attempt() {
    let Some(rig) = Rig::start(&[LOOPBACK]) else { return };
    let ((server, url), secret) = (serve(&rig, "scripted", "signed:live"), rig.state.path().join("secret"));
    let create = format!(
        "delivery create d --topic t --to {url} --set retries=0 --set batch.size=1 --set aws.region=eu-west-1 \
         --set aws.access.key.id=dummy --secret aws.secret.access.key=@{}",
        secret.display()
    );
    std::fs::write(&secret, "other").unwrap();
    rig.cli.assert_fails(&create, "denied access");
    std::fs::write(&secret, "dummy-secret").unwrap();
    rig.cli.run(&create).out();
    rig.touch("throttle");
    rig.produce(0, &["a", "fail", "b"]);
    rig.await_text("delivery describe d", "HTTP 429");
    std::fs::remove_file(rig.state.path().join("throttle")).unwrap();
    assert_eq!(server.await_seen(2), ["a", "b"]);
    assert_eq!(rig.await_values("d.dead-letters", 1), ["fail"]);
    rig.await_offsets("weir.delivery.d", [3, 0]);
    rig.cli
        .run(&format!(
            "delivery alter d --set reject.statuses=429 --secret aws.secret.access.key=@{}",
            secret.display()
        ))
        .out();
    rig.touch("throttle");
    rig.produce(0, &["c"]);
    assert_eq!(rig.await_values("d.dead-letters", 2), ["fail", "c"]);
}

#[test]
fn a_function_and_a_mapping_start_at_the_offsets_of_a_mirrored_group() {
    let (Some(source), Some(rig)) = (Rig::start(&[]), Rig::start(&[LOOPBACK])) else { return };
    source.produce(0, &["done", "open"]);
    source.cli.run("consume t --group lambda --from earliest --max 1").out();
    let file = rig.state.path().join("source.properties");
    std::fs::write(&file, format!("bootstrap.servers={}", source.cli.0)).unwrap();
    rig.cli.run("topic delete t").out();
    rig.cli.run(&format!("mirror create m --from {} --topics t", file.display())).out();
    rig.await_values("t", 2);
    rig.cli.run(&format!("mirror cutover m --still 1 --from {}", file.display())).out();
    let (server, url) = serve(&rig, "scripted", "function");
    rig.cli
        .assert_fails(&format!("delivery create d --topic t --to {url} --from group:typo"), "has no offsets");
    rig.cli.run(&format!("delivery create d --topic t --to {url} --from group:lambda")).out();
    assert_eq!(server.await_seen(1), ["open"]);
    assert_eq!(rig.run("--group lambda").await_seen(1), ["open"]);
}

#[test]
fn a_transform_changes_drops_and_rejects_records_also_if_they_outgrow_the_batch() {
    let lake = Lake::new();
    let Some(rig) = Rig::start(&[&format!("{},loopback", lake.setting())]) else { return };
    let (_server, url) = serve(&rig, "firehose", "function");
    produce(&rig.cli, 2, 0..60);
    let create = format!(
        "delivery create d --topic t --to {} --transform {url} --from earliest --interval 1s --batch-bytes 4096 \
         --set transform.bytes=1024",
        lake.url()
    );
    rig.await_text(&format!("{create} --dry-run"), "padding");
    rig.cli.run(&create).out();
    let await_all_but = |missing: &[u64]| {
        let expected: Vec<u64> = (0..60).filter(|n| !missing.contains(n)).map(|n| 2 * n).collect();
        LONG_WAIT.until_value("the rows arrive", || lake.numbers(), |numbers| *numbers == expected);
    };
    await_all_but(&[2, 3]);
    assert_eq!(rig.await_values("d.dead-letters", 1), [r#"{"n":3}"#]);
    rig.touch("fail");
    rig.cli.run("delivery resend d").out();
    await_all_but(&[2]);
}

#[test]
fn a_mapping_reads_the_topics_of_a_pattern_and_counts_its_calls() {
    let Some(rig) = Rig::start(&[LOOPBACK]) else { return };
    let (server, url) = serve(&rig, "scripted", "function");
    rig.produce(0, &["a"]);
    rig.cli.run("produce out -v fail").out();
    let create =
        format!("delivery create d --topic-pattern t|out --from earliest --to {url} --set retries=0");
    rig.cli.assert_fails(&format!("{create} --set on.failure=kafka://out"), "must differ from topic");
    rig.await_text(&format!("{create} --dry-run"), "out-");
    rig.cli.run(&create).out();
    let expected = serde_json::json!([["mapping", "running", 2, 1, 1, 0]]);
    rig.cli.await_rows(
        "function list",
        &["kind", "state", "calls", "failed_calls", "given_up", "lag"],
        &expected,
    );
    rig.await_text("function describe d", "ValueError");
    rig.touch("fail");
    rig.cli.run("delivery resend d").out();
    assert_eq!(server.await_seen(2), ["a", "fail"]);
}
