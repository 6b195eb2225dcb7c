//! A client process, and the lines that it has printed.

use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use tests::process::LoggedProcess;

pub(super) struct Program {
    pub(super) name: &'static str,
    process: LoggedProcess,
    lines: Arc<Mutex<Vec<(Instant, String)>>>,
}

impl Program {
    pub(super) fn start(name: &'static str, command: &mut Command) -> Program {
        let (process, output) = LoggedProcess::spawn(name, command);
        let lines = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&lines);
        std::thread::spawn(move || {
            let end = "failed because the process has ended".to_owned();
            for line in output.chain([end]) {
                shared.lock().unwrap().push((Instant::now(), line));
            }
        });
        Program { name, process, lines }
    }

    /// The time and the rest of each line that begins with `word`.
    pub(super) fn lines(&self, word: &str) -> Vec<(Instant, String)> {
        let lines = self.lines.lock().unwrap();
        lines
            .iter()
            .filter_map(|(at, line)| Some((*at, line.strip_prefix(word)?.trim().to_owned())))
            .collect()
    }

    pub(super) fn assert_no_failure(&self) {
        let failures: Vec<String> = ["failed", "FAILED"]
            .into_iter()
            .flat_map(|word| self.lines(word))
            .map(|(_, line)| line)
            .take(5)
            .collect();
        assert!(failures.is_empty(), "{}: {failures:#?}", self.name);
    }

    pub(super) fn end_input(&mut self) {
        drop(self.process.child.stdin.take());
    }
}
