//! A directory as the destination, worker processes, and the status of a delivery.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tests::command::Cli;
use tests::process::runtimes;
use tests::wait::{LONG_WAIT, ensure};

pub(crate) struct Lake(tempfile::TempDir);

impl Lake {
    pub(crate) fn new() -> Lake {
        Lake(tempfile::tempdir().unwrap())
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn url(&self) -> String {
        format!("file://{}", self.0.path().display())
    }

    pub(crate) fn setting(&self) -> String {
        format!("weir.delivery.allowed.destinations={}", self.url())
    }

    pub(crate) fn rows(&self) -> Vec<Value> {
        let texts = files(self.0.path()).into_iter().filter_map(|path| std::fs::read_to_string(path).ok());
        texts
            .flat_map(|text| text.lines().map(|line| serde_json::from_str(line).unwrap()).collect::<Vec<_>>())
            .collect()
    }

    /// The field `n` of all rows, sorted.
    pub(crate) fn numbers(&self) -> Vec<u64> {
        let mut numbers: Vec<u64> = self.rows().iter().map(|row| row["n"].as_u64().unwrap()).collect();
        numbers.sort_unstable();
        numbers
    }

    /// Each number must be there exactly once.
    pub(crate) fn await_numbers(&self, expected: Range<u64>) {
        let numbers = LONG_WAIT.until("the rows arrive", || {
            let numbers = self.numbers();
            let has_all = expected.clone().all(|number| numbers.binary_search(&number).is_ok());
            ensure(has_all, format!("{} rows", numbers.len())).map(|()| numbers)
        });
        assert_eq!(numbers, expected.collect::<Vec<_>>());
    }
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_object = |path: &PathBuf| !path.file_name().unwrap().to_string_lossy().starts_with('.');
    paths.filter(is_object).flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

pub(crate) fn lines(numbers: Range<u64>) -> String {
    numbers.map(|number| format!("{{\"n\":{number}}}\n")).collect()
}

/// Spreads the numbers over the first `partitions` of the topic `t`.
pub(crate) fn produce(cli: &Cli, partitions: u64, numbers: Range<u64>) {
    for partition in 0..partitions {
        let own: String =
            numbers.clone().filter(|n| n % partitions == partition).map(|n| lines(n..n + 1)).collect();
        runtimes::run(cli.command(&format!("produce t -p {partition}")), own.as_bytes());
    }
}

/// Waits until the running tasks of the delivery `d` are on exactly these workers.
pub(crate) fn await_workers(cli: &Cli, expected: &[&str]) {
    LONG_WAIT.until(&format!("the tasks run on {expected:?}"), || {
        let output = cli.run("delivery describe d -o json");
        let described: Value = serde_json::from_str(&output.out).map_err(|_| output.err)?;
        let running = described["tasks"].as_array().unwrap().iter().filter(|task| task["state"] == "running");
        let mut workers: Vec<&str> = running.map(|task| task["worker"].as_str().unwrap()).collect();
        workers.sort_unstable();
        ensure(workers == expected, &described)
    });
}

pub(crate) fn has_delivery_threads(pid: u32) -> bool {
    let mut threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    threads
        .any(|it| std::fs::read_to_string(it.path().join("comm")).is_ok_and(|name| name == "weir-delivery\n"))
}

/// A process that is killed when the test ends.
pub(crate) struct WorkerProcess(pub(crate) Child);

impl WorkerProcess {
    pub(crate) fn start(mut command: Command) -> WorkerProcess {
        WorkerProcess(
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap(),
        )
    }
}

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}
