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
