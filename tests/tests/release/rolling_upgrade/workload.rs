//! The clients that run throughout a rolling upgrade, and the checks of their results.
//!
//! | topic | clients |
//! |---|---|
//! | `plain` | the idempotent producers and the consumer group of `tests::load`; a share consumer |
//! | `tiered` | the transactional and idempotent producers of `load/tiered.py`, with transaction protocol 1 |
//! | `java` | short transactions, and transactions that stay open during each step, with protocol 2 |

use std::collections::BTreeSet;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use tempfile::NamedTempFile;
use tests::command::{Cli, weir_with_input};
use tests::history::{self, Event};
use tests::load::{self, Load};
use tests::process::{ClientProcess, Node, root, runtimes, wait_or_kill};
use tests::wait::{LONG_WAIT, WAIT};

const PARTITIONS: i32 = 3;

pub(super) struct Workload {
    cli: Cli,
    load: Load,
    queue: ShareConsumer,
    tiered: Child,
    tiered_outcomes: NamedTempFile,
    /// The keys of each partition of `tiered` at the last read.
    tiered_keys: [String; PARTITIONS as usize],
    java: ClientProcess,
    /// The committed values of `java`, which are the same in every partition.
    committed: Vec<String>,
    steps: u32,
}

impl Workload {
    pub(super) fn start(nodes: &[Node]) -> Workload {
        let cli = Cli(Node::bootstrap_of(nodes));
        let tiering = " -c remote.storage.enable=true -c local.retention.bytes=1 -c segment.bytes=1048576";
        for (topic, configs) in [("plain", ""), ("java", ""), ("tiered", tiering)] {
            cli.run(&format!("topic create {topic} -p {PARTITIONS} -r 3{configs}")).out();
        }
        nodes[0].create_replicated("steps", &[]);
        for node in nodes {
            node.wait_for_leader("steps", "three in sync", |(_, isr)| isr == 3);
        }
        cli.run("config set group plain share.auto.offset.reset=earliest").out();
        let mut java = ClientProcess::transactional("java", &cli.0);
        java.run("init committing committing steps; init aborting aborting; init short short");

        let tiered_outcomes = NamedTempFile::new().unwrap();
        let mut tiered = Command::new("setpriv");
        tiered.args(["--pdeathsig", "KILL"]).arg(runtimes::script().get_program()).arg("python");
        tiered.arg(root().join("tests/src/load/tiered.py")).args([&cli.0, "tiered", &PARTITIONS.to_string()]);
        Workload {
            load: Load::start(&[], &cli.0, "plain", PARTITIONS, "consumer"),
            queue: ShareConsumer::join(&cli.0),
            tiered: tiered.stdin(Stdio::piped()).stdout(tiered_outcomes.reopen().unwrap()).spawn().unwrap(),
            tiered_outcomes,
            tiered_keys: Default::default(),
            java,
            committed: Vec::new(),
            steps: 0,
            cli,
        }
    }

    /// Runs `change` while two transactions are open, and waits until clients and tiering make progress after it.
    pub(super) fn run_during(&mut self, what: &str, change: impl FnOnce() + Send) {
        println!("{what}");
        let (start, cli) = (Instant::now(), Cli(self.cli.0.clone()));
        weir_with_input(&cli.0, "produce steps", format!("{}\n", self.steps)).out();
        assert_eq!(
            self.java.run("begin aborting; begin committing; consume committing"),
            self.steps.to_string()
        );
        self.send("aborting", false);
        self.send("committing", true);
        std::thread::scope(|scope| {
            let change = scope.spawn(|| {
                change();
                await_tiering(&cli);
            });
            while !change.is_finished() {
                for (end, commits) in [("commit short", true), ("abort short", false)] {
                    self.java.run("begin short");
                    self.send("short", commits);
                    self.java.run(end);
                    self.queue.poll();
                }
            }
        });
        self.send("aborting", false);
        self.send("committing", true);
        self.java.run("abort aborting; commit committing");
        self.steps += 1;
        cli.await_rows("group describe steps", &["current_offset"], &serde_json::json!([[self.steps]]));
        let end = Instant::now();
        WAIT.until("the producers continue", || self.load.is_acknowledged_since(end, PARTITIONS));
        assert_eq!(self.load.ended(), 0, "{:?}", self.load.said().notes);
        let pause = load::silence(&self.load.said(), start, end);
        println!("  took {:.1?}; the longest pause of a partition was {pause:.1?}", end - start);
    }

    fn send(&mut self, producer: &str, will_commit: bool) {
        let value = format!("{producer}-{}-{will_commit}", self.committed.len());
        for partition in 0..PARTITIONS {
            self.java.run(&format!("send {producer} java {partition} {value}"));
        }
        self.committed.extend(will_commit.then_some(value));
    }

    /// Reads the committed records of `tiered`, which must begin with those of the previous read.
    pub(super) fn read_tiered(&mut self) {
        for (partition, known) in self.tiered_keys.iter_mut().enumerate() {
            let line = format!("-C -t tiered -p {partition} -o beginning -e -q -X check.crcs=true -f %k\\n");
            let keys = kcat(&self.cli, &line.split(' ').collect::<Vec<_>>());
            assert!(
                keys.len() > known.len() && keys.starts_with(known.as_str()),
                "tiered-{partition} has changed"
            );
            *known = keys;
        }
    }

    pub(super) fn verify(mut self) {
        drop(self.tiered.stdin.take());
        assert!(self.load.stop_producing(LONG_WAIT.timeout));
        assert!(wait_or_kill(&mut self.tiered, LONG_WAIT.timeout).success());
        self.verify_plain();
        self.verify_tiered();
        for partition in 0..PARTITIONS as u32 {
            self.java.assert_reads("java", partition, &self.committed.join(" "));
        }
        println!("java: {} committed records in each partition", self.committed.len());
    }

    fn verify_plain(&mut self) {
        let logs = load::read_logs(|args| kcat(&self.cli, args), "plain", PARTITIONS);
        self.load.await_readers(&logs, LONG_WAIT.timeout);
        assert_eq!(self.load.end(WAIT.timeout), Vec::<String>::new());
        let events: Vec<Event> = self.load.said().events.iter().map(|(_, event)| event.clone()).collect();
        let anomalies = history::check(&events, &logs);
        assert!(anomalies.is_empty(), "{:?}", &anomalies[..anomalies.len().min(20)]);
        let values: BTreeSet<String> = logs.into_values().flatten().map(|(_, value)| value).collect();
        assert_eq!(values.len(), events.iter().filter(|it| matches!(it, Event::Sent { .. })).count());
        // If the share group has skipped a record, the poll times out.
        while self.queue.received.len() < values.len() {
            self.queue.poll();
        }
        assert_eq!(self.queue.received.symmetric_difference(&values).next(), None);
        println!(
            "plain: {} records, {} with a confirmed acceptance",
            values.len(),
            self.queue.accepted.len()
        );
        assert!(self.queue.accepted.len() > values.len() / 2);
    }

    fn verify_tiered(&mut self) {
        let outcomes = std::fs::read_to_string(self.tiered_outcomes.path()).unwrap();
        let committed = outcomes.lines().filter_map(|line| line.strip_prefix("committed "));
        let mut missing: BTreeSet<&str> = committed.flat_map(|keys| keys.split(' ')).collect();
        println!("tiered: {} committed records", missing.len());
        self.read_tiered();
        for key in self.tiered_keys.iter().flat_map(|keys| keys.lines()) {
            assert!(missing.remove(key), "{key} is duplicated or was aborted");
        }
        assert_eq!(missing.first(), None, "{} records are lost", missing.len());
    }
}

/// kcat reads only committed records, and has no time-out of its own.
fn kcat(cli: &Cli, args: &[&str]) -> String {
    let mut command = Command::new("timeout");
    // It ends after an empty fetch, which is rare under load if the broker waits for records.
    command.args(["300", "kcat", "-X", "fetch.wait.max.ms=1", "-b", &cli.0]).args(args);
    runtimes::run(command, b"")
}

/// Waits until each leader has copied a further segment of `tiered` to the bucket, and deleted it from its disk.
fn await_tiering(cli: &Cli) {
    let offsets = |column: &str| -> Option<Vec<i64>> {
        let rows = cli.rows("topic describe tiered", &[column]);
        rows.as_array()?.iter().map(|row| row[0].as_i64()).collect()
    };
    let copied = WAIT.until("the leaders report their copies", || offsets("copied_end_offset"));
    LONG_WAIT.every_ms(300).until_value(
        &format!("the local logs start after {copied:?}"),
        || offsets("local_start_offset"),
        |starts| {
            starts.as_ref().is_some_and(|starts| starts.iter().zip(&copied).all(|(start, end)| start > end))
        },
    );
}

/// A member of the share group `plain` that accepts every record.
struct ShareConsumer {
    client: ClientProcess,
    received: BTreeSet<String>,
    /// The broker has confirmed these, so it must not deliver them again.
    accepted: BTreeSet<String>,
}

impl ShareConsumer {
    fn join(bootstrap: &str) -> ShareConsumer {
        let mut client = ClientProcess::share_consumers("java", bootstrap);
        client.run("join member plain");
        ShareConsumer { client, received: BTreeSet::new(), accepted: BTreeSet::new() }
    }

    fn poll(&mut self) {
        let records = self.client.run("poll member");
        // An acknowledgement fails if the leader has changed since the poll.
        let is_confirmed = self.client.try_run("accept member").is_ok();
        for (value, _) in records.split(' ').map(|record| record.split_once(':').unwrap()) {
            assert!(!self.accepted.contains(value), "{value} is delivered after it was accepted");
            self.received.insert(value.to_owned());
            self.accepted.extend(is_confirmed.then(|| value.to_owned()));
        }
    }
}
