//! Runs the `weir` command against any cluster, and reads its output.

use std::ops::Range;
use std::process::{Command, Output};

use serde_json::Value;

use crate::kafka::CommandOutput;
use crate::process::{runtimes, weir_binary};
use crate::wait::{LONG_WAIT, ensure};

/// The arguments of a command: a list, or a line that is split at white space.
pub trait Arguments {
    fn to_list(&self) -> Vec<&str>;
}

impl Arguments for str {
    fn to_list(&self) -> Vec<&str> {
        self.split_whitespace().collect()
    }
}

impl Arguments for String {
    fn to_list(&self) -> Vec<&str> {
        self.as_str().to_list()
    }
}

impl Arguments for [&str] {
    fn to_list(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl<const N: usize> Arguments for [&str; N] {
    fn to_list(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl Arguments for Vec<&str> {
    fn to_list(&self) -> Vec<&str> {
        self.clone()
    }
}

/// `weir ARGS` for a cluster of Weir or Kafka, not yet started.
pub fn weir_command(bootstrap: &str, args: &(impl Arguments + ?Sized)) -> Command {
    let mut command = Command::new(weir_binary());
    command.env("WEIR_BOOTSTRAP", bootstrap).args(args.to_list());
    command
}

/// Runs `weir ARGS` to its end.
#[must_use]
pub fn weir(bootstrap: &str, args: &(impl Arguments + ?Sized)) -> CommandOutput {
    weir_with_input(bootstrap, args, "")
}

/// Runs `weir ARGS` to its end, with `input` on its standard input.
#[must_use]
pub fn weir_with_input(
    bootstrap: &str,
    args: &(impl Arguments + ?Sized),
    input: impl AsRef<[u8]>,
) -> CommandOutput {
    runtimes::output(weir_command(bootstrap, args), input.as_ref())
}

/// The output of `weir ARGS -o json`. Panics if the command fails.
pub fn weir_json(bootstrap: &str, args: &(impl Arguments + ?Sized)) -> Value {
    let mut args = args.to_list();
    args.extend(["-o", "json"]);
    let out = weir(bootstrap, &args).out();
    serde_json::from_str(&out).unwrap_or_else(|error| panic!("{args:?}: {error}\n{out}"))
}

/// The standard output of a program. Panics if it has failed.
#[track_caller]
pub fn stdout(output: &Output) -> String {
    let out = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{out}{}", String::from_utf8_lossy(&output.stderr));
    out.into_owned()
}

/// Runs `weir` against a bootstrap server with a time-out of 60 s. Command lines are split at spaces.
pub struct Cli(pub String);

impl Cli {
    pub fn command(&self, line: &str) -> Command {
        let mut command = weir_command(&self.0, &line.split(' ').collect::<Vec<_>>());
        command.args(["--timeout", "60"]);
        command
    }

    pub fn run(&self, line: &str) -> CommandOutput {
        runtimes::output(self.command(line), b"")
    }

    /// The given columns of each row of the JSON output.
    pub fn rows(&self, line: &str, columns: &[&str]) -> Value {
        Cli::select(&self.run(&format!("{line} -o json")).out(), columns)
    }

    fn select(json: &str, columns: &[&str]) -> Value {
        let rows: Vec<Value> = serde_json::from_str(json).expect("the output is JSON");
        rows.iter()
            .map(|row| {
                columns.iter().map(|c| row.get(c).expect("the column exists").clone()).collect::<Value>()
            })
            .collect()
    }

    pub fn assert_fails(&self, line: &str, message: &str) {
        let output = self.run(line);
        assert!(output.code == 1 && output.err.contains(message), "{line}: {output:?}");
    }

    pub fn create(&self, topic: &str, replicas: u32) {
        self.run(&format!("topic create {topic} -p 2 --replication-factor {replicas}")).out();
        LONG_WAIT.until("the topic exists", || self.run(&format!("topic offsets {topic}")).code == 0);
    }

    /// Writes even numbers to partition 0 and odd numbers to partition 1.
    pub fn produce(&self, topic: &str, numbers: Range<u32>) {
        for partition in 0..2 {
            let lines: String =
                numbers.clone().filter(|n| n % 2 == partition).map(|n| format!("{n}\n")).collect();
            runtimes::run(self.command(&format!("produce {topic} -p {partition}")), lines.as_bytes());
        }
    }

    pub fn consume(&self, options: &str) -> Vec<u32> {
        self.run(&format!("consume {options}"))
            .out()
            .lines()
            .map(|line| line.parse().expect("a number"))
            .collect()
    }

    pub fn await_rows(&self, line: &str, columns: &[&str], expected: &Value) {
        LONG_WAIT.until(&format!("`{line}` shows {expected}"), || {
            let output = self.run(&format!("{line} -o json"));
            ensure(output.code == 0 && Cli::select(&output.out, columns) == *expected, format!("{output:?}"))
        });
    }

    /// What a read_committed consumer sees in partition 0.
    pub fn committed(&self, topic: &str) -> String {
        self.run(&format!("consume {topic} -p 0 --from earliest --exit-at-end --read-committed")).out()
    }
}
