//! Functions: handlers on AWS's own runtimes (`tests/clients/handlers`), and handlers behind a URL.

mod failures;
mod groups;
mod mappings;
mod output;
mod processes;
mod schemas;

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use tests::command::Cli;
use tests::process::{Node, root, runtimes, signal, wait_or_kill};
use tests::wait::{LONG_WAIT, ensure};

const FAST_GROUPS: [&str; 11] = [
    "group.consumer.session.timeout.ms=5000",
    "group.consumer.min.session.timeout.ms=5000",
    "group.consumer.heartbeat.interval.ms=200",
    "group.consumer.min.heartbeat.interval.ms=200",
    "group.consumer.assignment.interval.ms=0",
    "group.share.assignment.interval.ms=0",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "share.coordinator.state.topic.num.partitions=1",
    "auto.create.topics.enable=false",
];

/// A cluster with the topics `t` and `out`, which have two partitions, and the directory that steers the handlers.
struct Rig {
    nodes: Vec<Node>,
    cli: Cli,
    state: tempfile::TempDir,
}

impl Rig {
    /// None if the handlers are not installed.
    fn start(settings: &[&str]) -> Option<Rig> {
        let nodes =
            runtimes::have("handlers").then(|| vec![Node::start(&[&FAST_GROUPS, settings].concat())])?;
        Some(Rig::on(Node::bootstrap_of(&nodes), nodes))
    }

    fn on(bootstrap: String, nodes: Vec<Node>) -> Rig {
        let cli = Cli(bootstrap);
        ["t", "out"].into_iter().for_each(|topic| cli.create(topic, nodes.len().max(1) as u32));
        Rig { nodes, cli, state: tempfile::tempdir().unwrap() }
    }

    /// Runs the function `f` on `t`.
    fn run_with(&self, options: &str, handler: &str) -> Program {
        self.spawn(self.command(options, handler))
    }

    fn command(&self, options: &str, handler: &str) -> Command {
        let from = if options.contains("--from") { "" } else { " --from earliest" };
        let mut command = self.cli.command(format!("function run f --topic t{from} {options}").trim());
        command.arg("--").arg(root().join("tests/runtimes.sh")).arg("handler").args(handler.split(' '));
        command
    }

    fn run(&self, options: &str) -> Program {
        self.run_with(options, "python scripted")
    }

    fn spawn(&self, mut command: Command) -> Program {
        let log = tempfile::Builder::new().append(true).tempfile().unwrap();
        let file = || log.as_file().try_clone().unwrap();
        command.env("STATE", self.state.path()).stdin(Stdio::null()).stdout(file()).stderr(file());
        Program { child: command.spawn().unwrap(), log }
    }

    /// A value may start with a key and `=`.
    fn produce(&self, partition: u32, values: &[impl AsRef<str>]) {
        let lines: String = values.iter().map(|value| format!("{}\n", value.as_ref())).collect();
        let keys = if lines.contains('=') { " -k =" } else { "" };
        runtimes::run(self.cli.command(&format!("produce t -p {partition}{keys}")), lines.as_bytes());
    }

    /// Creates a file for the handlers, which usually ends an order.
    fn touch(&self, name: &str) {
        std::fs::write(self.state.path().join(name), "").unwrap();
    }

    fn await_offsets(&self, group: &str, expected: [i64; 2]) {
        let rows = expected.into_iter().map(|offset| Value::from(vec![offset])).collect();
        self.cli.await_rows(&format!("group lag {group} --why"), &["committed_offset"], &rows);
    }

    fn await_text(&self, line: &str, part: &str) {
        LONG_WAIT.every_ms(200).until(&format!("`{line}` shows {part}"), || {
            let output = self.cli.run(line);
            ensure(output.out.contains(part) || output.err.contains(part), format!("{output:?}"))
        });
    }

    /// The committed values, as soon as there are at least `count`.
    fn await_values(&self, topic: &str, count: usize) -> Vec<String> {
        let line = format!("consume {topic} --from earliest --exit-at-end --read-committed");
        LONG_WAIT.every_ms(200).until(&format!("{topic} has {count} records"), || {
            let values: Vec<_> = self.cli.run(&line).out.lines().map(str::to_owned).collect();
            ensure(values.len() >= count, values.len()).map(|()| values)
        })
    }
}

/// A process with its output. Dropping it is `kill -9`.
struct Program {
    child: Child,
    log: tempfile::NamedTempFile,
}

impl Program {
    fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.log.path()).unwrap()).into_owned()
    }

    /// What follows `marker` in each line that has it, as soon as there are at least `count`.
    fn await_lines(&self, marker: &str, count: usize) -> Vec<String> {
        let lines =
            || self.log().lines().filter_map(|it| Some(it.split_once(marker)?.1.to_owned())).collect();
        LONG_WAIT
            .until_value(&format!("{count} lines have {marker:?}"), lines, |it: &Vec<_>| it.len() >= count)
    }

    fn await_seen(&self, count: usize) -> Vec<String> {
        self.await_lines("SEEN ", count)
    }

    fn exit_code(&mut self) -> Option<i32> {
        wait_or_kill(&mut self.child, Duration::from_secs(120)).code()
    }

    fn stop(&mut self) {
        signal(self.child.id(), "-TERM");
        assert_eq!(self.exit_code(), Some(0));
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
        if std::thread::panicking() {
            self.log()
                .lines()
                .filter(|it| it.len() < 2000 && !it.starts_with("SEEN"))
                .take(100)
                .for_each(|it| eprintln!("{it}"));
        }
    }
}

/// With leading zeros, so that they sort as text.
fn numbers(range: std::ops::Range<u32>) -> Vec<String> {
    range.map(|number| format!("{number:06}")).collect()
}

fn sorted(mut values: Vec<String>) -> Vec<String> {
    values.sort();
    values
}
