//! The Runtime API, and the life of handler processes.

use std::io::{Read, Write};

use tests::process::{runtimes, signal};
use tests::wait::WAIT;

use super::Rig;

#[test]
fn handlers_in_three_languages_get_null_keys_tombstones_and_binary_headers() {
    let Some(rig) = Rig::start(&[]).filter(|_| runtimes::have("kcat")) else { return };
    rig.cli.run("produce t -p 0 -H h=é -v a").out();
    runtimes::kcat(&["-b", &rig.cli.0, "-P", "-t", "t", "-p", "0", "-K", "=", "-Z"], b"k=\nk=b\n");
    let expected = ["f 0 null a [c3a9] CREATE_TIME", "f 1 k null [] CREATE_TIME", "f 2 k b [] CREATE_TIME"];
    for (language, source) in
        [("python", "aws:kafka"), ("python", "SelfManagedKafka"), ("go", "aws:kafka"), ("java", "aws:kafka")]
    {
        let group = format!("{language}-{source}");
        let function =
            rig.run_with(&format!("--group {group} --event-source {source}"), &format!("{language} fields"));
        assert_eq!(function.await_seen(3), expected, "{language}");
        rig.await_offsets(&group, [3, 0]);
    }
}

#[test]
fn a_handler_that_cannot_start_ends_the_command_with_the_cause() {
    let Some(rig) = Rig::start(&[]) else { return };
    for (options, handler, cause) in [
        ("", "python missing", "Runtime.HandlerNotFound"),
        ("", "cobol x", "ended before it requested an event (exit status: 2)"),
        ("--batch-size 0", "go empty", "--batch-size is 0, but must be from 1 to 10000"),
        ("--output t", "go empty", "must differ from --topic"),
        ("--on-failure kafka://none", "go empty", "the topic none does not exist"),
    ] {
        let mut function = rig.run_with(options, handler);
        assert_eq!(function.exit_code(), Some(1));
        assert!(function.log().contains(cause), "{cause}");
    }
}

#[test]
fn a_handler_that_exits_hangs_prints_or_responds_twice_is_replaced_and_loses_nothing() {
    let Some(rig) = Rig::start(&[]) else { return };
    let values = ["exit once", "hang once", "print once", "garbage once", "last"];
    rig.produce(0, &values);
    let function = rig.run("--batch-size 1 --call-timeout 3s --output out");
    assert_eq!(rig.await_values("out", 5), values);
    for cause in [
        "during the call (exit status: 3)",
        "timed out after 3s",
        "not a valid JSON object",
        "responded twice",
    ] {
        function.await_lines(cause, 1);
    }
    function.await_lines("WAITING ", 2).iter().for_each(|pid| await_end(pid));
}

fn await_end(pid: &str) {
    let status = || std::fs::read_to_string(format!("/proc/{pid}/status")).ok();
    WAIT.until("the handler has ended", || status().is_none_or(|text| text.contains("zombie")));
}

#[test]
fn sigterm_finishes_the_running_batch_and_sigkill_repeats_it() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.produce(0, &["wait", "next"]);
    let killed = rig.run("--batch-size 1").await_lines("WAITING ", 1);
    await_end(&killed[0]);
    let mut function = rig.run("--batch-size 1");
    function.await_lines("WAITING ", 1);
    signal(function.child.id(), "-TERM");
    function.await_lines("finishing the running batches", 1);
    rig.touch("wait");
    assert_eq!((function.exit_code(), function.await_seen(1)), (Some(0), vec!["wait".to_owned()]));
    rig.await_offsets("f", [1, 0]);
}

#[test]
fn a_web_page_cannot_take_an_event() {
    let Some(rig) = Rig::start(&[]) else { return };
    let mut command = rig.cli.command("function run f --topic t");
    command.args(["--", "sh", "-c", "echo API $AWS_LAMBDA_RUNTIME_API; exec sleep 100"]);
    let function = rig.spawn(command);
    let address = function.await_lines("API ", 1).remove(0);
    for headers in ["Host: example.test", "Host: 127.0.0.1\r\nSec-Fetch-Site: cross-site"] {
        let (mut stream, mut status) = (std::net::TcpStream::connect(&address).unwrap(), [0; 12]);
        stream.set_read_timeout(Some(WAIT.timeout)).unwrap();
        write!(stream, "GET /2018-06-01/runtime/invocation/next HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 403");
    }
}

#[test]
fn a_handler_finds_lambdas_variables_time_zone_and_header_names() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.produce(0, &["a"]);
    let given = "arn:aws:lambda:eu-north-1:111122223333:function:g";
    for (options, expected) in [
        (String::new(), "arn:aws:lambda:eu-west-1:000000000000:function:f +0000 eu-west-1".to_owned()),
        (format!("--group g --function-arn {given} --env TZ=CET-1"), format!("{given} +0100 eu-north-1")),
    ] {
        let mut command = rig.command(&options, "python environment");
        command.env("TZ", "JST-9").env("AWS_REGION", "eu-west-1").env_remove("AWS_DEFAULT_REGION");
        assert_eq!(rig.spawn(command).await_seen(1), [format!("{expected} environment")]);
    }
}

#[test]
fn each_process_has_its_own_tmp_unless_the_command_warns() {
    let Some(rig) = Rig::start(&[]) else { return };
    rig.produce(0, &["a"]);
    rig.produce(1, &["b"]);
    let function = rig.run_with("", "python scratch");
    function.await_lines("WAITING ", 2);
    rig.touch("wait");
    let mut probe = std::process::Command::new("unshare");
    probe.args(["--map-root-user", "--mount", "mount", "-t", "tmpfs", "tmpfs", "/tmp"]);
    if probe.output().is_ok_and(|it| it.status.success()) || !function.log().contains("--concurrency 1") {
        assert_eq!(super::sorted(function.await_seen(2)), ["a", "b"]);
    }
}

#[test]
fn a_handler_below_tmp_starts_and_gets_time_to_flush_behind_a_wrapper() {
    let Some(rig) = Rig::start(&[]) else { return };
    let code = tempfile::tempdir_in("/tmp").unwrap();
    let path = code.path().join("bootstrap");
    let script = "trap 'sleep 0.1; echo FLUSHED; exit' TERM\n\
        curl -s http://$AWS_LAMBDA_RUNTIME_API/2018-06-01/runtime/invocation/next & wait";
    std::fs::write(&path, script).unwrap();
    for directory in [code.path(), "/tmp".as_ref(), "/".as_ref()] {
        let name = if directory.starts_with("/tmp") { path.strip_prefix(directory).unwrap() } else { &path };
        let mut command = rig.cli.command("function run f --topic t");
        command.current_dir(directory).args(["--", "sh", "-c", &format!("sh {}; true", name.display())]);
        let mut function = rig.spawn(command);
        function.await_lines("partitions were assigned", 1);
        function.stop();
        assert!(function.log().contains("FLUSHED"));
    }
}
