//! Counts the system calls of a step with strace.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Instant;

use tests::process::{Node, runtimes, signal};

use crate::costs::connection::Address;
use crate::costs::print_table;
use crate::costs::work::Work;

const STEPS: usize = 1000;
/// The calls on sockets and files. Their number does not depend on timing, unlike that of waits and wake-ups.
const IO_CALLS: [&str; 9] =
    ["recvfrom", "sendto", "sendmsg", "sendfile", "ioctl", "pread64", "preadv2", "pwrite64", "pwritev"];
/// The successful I/O calls of a step on all nodes. The fraction allows for indexes and for work after the start.
const LIMITS: [(Work, f64); 3] =
    [(Work::ProduceSmall, 3.4), (Work::Deliver, 6.4), (Work::ReplicateSmall, 15.4)];
/// Heartbeats and checkpoints add up to this many on each node, for as long as the steps take.
const BACKGROUND_CALLS_PER_SECOND: f64 = 60.0;

#[test]
fn system_calls_stay_within_their_limits() {
    if !runtimes::have("strace") {
        return;
    }
    let (mut rows, mut exceeded) = (Vec::new(), Vec::new());
    for (work, limit) in LIMITS {
        let nodes = work.start_nodes();
        let mut step = work.prepare(Address(nodes[0].port, None), &[]);
        let began = Instant::now();
        let calls = count(&nodes, || (0..STEPS).for_each(|_| step()));
        let background = began.elapsed().as_secs_f64() * BACKGROUND_CALLS_PER_SECOND * nodes.len() as f64;
        let per_step = |count: u64| count as f64 / STEPS as f64;
        let io = per_step(IO_CALLS.iter().filter_map(|name| calls.get(*name)).sum());
        assert!(io >= 3.0, "strace missed calls: {calls:?}");
        rows.push(format!("{} | {io:.2} | {limit} | {:.2}", work.name(), per_step(calls["total"]) - io));
        exceeded.extend((io > limit + background / STEPS as f64).then_some((work, calls)));
    }
    print_table("step | I/O calls | limit | other calls, under strace", &rows);
    assert_eq!(exceeded, []);
}

fn count(nodes: &[Node], work: impl FnOnce()) -> BTreeMap<String, u64> {
    let summary = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new("strace");
    command
        .args(["--follow-forks", "--summary-only", "--summary-columns=name,calls,errors", "--output"])
        .arg(summary.path());
    command.args(nodes.iter().map(|node| format!("--attach={}", node.pid())));
    let mut strace = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut messages = BufReader::new(strace.stderr.take().unwrap()).lines().map(Result::unwrap);
    for _ in nodes {
        let message = messages.next().expect("strace reports each process");
        assert!(message.contains("attached"), "{message}");
    }
    work();
    signal(strace.id(), "-INT");
    messages.for_each(drop);
    strace.wait().unwrap();
    let row = |line: &str| {
        let mut words = line.split_whitespace();
        let (name, calls) = (words.next()?, words.next()?.parse::<u64>().ok()?);
        let errors: u64 = words.next().map_or(0, |errors| errors.parse().unwrap());
        Some((name.to_owned(), calls - errors))
    };
    std::fs::read_to_string(summary.path()).unwrap().lines().filter_map(row).collect()
}
