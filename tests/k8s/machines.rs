//! Runs `cluster.sh` and stops it when the test ends.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tests::process::root;
use tests::process::runtimes::{self, output};
use tests::wait::Wait;

/// How long anything may take that this machine can be expected to do.
pub(crate) const WAIT: Wait = Wait::up_to(Duration::from_secs(180)).every_ms(500);

pub(crate) fn script() -> PathBuf {
    root().join("tests/k8s/cluster.sh")
}

/// A Kubernetes with three machines.
pub(crate) struct Machines;

impl Machines {
    pub(crate) fn start() -> Machines {
        Machines::with_dns_seconds(5)
    }

    pub(crate) fn with_dns_seconds(seconds: u32) -> Machines {
        let (machines, mut up) = (Machines, Command::new(script()));
        up.args(["up", "3"]).env("DNS_SECONDS", seconds.to_string());
        runtimes::run(up, b"");
        machines
    }

    /// What a command of the script says, or how it failed.
    pub(crate) fn try_run(&self, args: &[&str]) -> Result<String, String> {
        let mut command = Command::new(script());
        command.args(args);
        let output = output(command, b"");
        if output.code == 0 { Ok(output.out) } else { Err(output.out + &output.err) }
    }

    pub(crate) fn run(&self, args: &[&str]) -> String {
        self.try_run(args).unwrap_or_else(|why| panic!("{args:?}: {why}"))
    }

    pub(crate) fn kubectl(&self, args: &[&str]) -> String {
        self.run(&[&["kubectl"], args].concat())
    }

    /// Objects of a kind, as the API has them.
    pub(crate) fn objects(&self, kind: &str) -> Vec<Value> {
        let text = self.kubectl(&["get", kind, "-o", "json"]);
        let list: Value = serde_json::from_str(&text).expect("kubectl writes JSON");
        list["items"].as_array().expect("a list").clone()
    }

    /// The rows that a command of `weir` shows.
    pub(crate) fn weir(&self, args: &[&str]) -> Value {
        let text = self.run(&[&["weir"], args, &["-o", "json"]].concat());
        serde_json::from_str(&text).unwrap_or_else(|e| panic!("{args:?}: {e}: {text}"))
    }

    pub(crate) fn kcat(&self, args: &[&str], input: &[u8]) -> String {
        let mut command = Command::new(script());
        command.args(["client", "kcat", "-b", super::BOOTSTRAP]).args(args);
        runtimes::run(command, input)
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        let _ = self.try_run(&["down"]);
    }
}
