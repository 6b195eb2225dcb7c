//! Runs the `weir` command against any cluster, and reads its output.

use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;
use tests::kafka::CommandOutput;
use tests::process::{runtimes, weir_binary};

pub(crate) const WITHIN: Duration = Duration::from_secs(120);

pub(crate) fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + WITHIN;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Runs `weir` against a bootstrap server. Command lines are split at spaces.
pub(crate) struct Cli(pub(crate) String);

impl Cli {
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(weir_binary());
        command.args(line.split(' ')).args(["-b", &self.0, "--timeout", "60"]);
        command
    }

    pub(crate) fn run(&self, line: &str) -> CommandOutput {
        runtimes::told(self.command(line), b"")
    }

    /// The given columns of each row of the JSON output.
    pub(crate) fn rows(&self, line: &str, columns: &[&str]) -> Value {
        let rows: Vec<Value> = serde_json::from_str(&self.run(&format!("{line} -o json")).out()).unwrap();
        rows.iter()
            .map(|row| columns.iter().map(|c| row.get(c).unwrap().clone()).collect::<Value>())
            .collect()
    }

    pub(crate) fn assert_fails(&self, line: &str, message: &str) {
        let told = self.run(line);
        assert!(told.code == 1 && told.err.contains(message), "{line}: {told:?}");
    }

    pub(crate) fn create(&self, topic: &str, replicas: u32) {
        self.run(&format!("topic create {topic} -p 2 --replication-factor {replicas}")).out();
        wait_until("the topic exists", || self.run(&format!("topic offsets {topic}")).code == 0);
    }
}
