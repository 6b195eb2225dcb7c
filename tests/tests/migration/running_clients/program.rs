//! A client process, and the lines that it has printed.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Instant;

const LOG_LINES_SHOWN: usize = 40;

pub(super) struct Program {
    pub(super) name: &'static str,
    child: Child,
    lines: Arc<Mutex<Vec<(Instant, String)>>>,
    log: tempfile::NamedTempFile,
}

impl Program {
    pub(super) fn start(name: &'static str, command: &mut Command) -> Program {
        let log = tempfile::NamedTempFile::new().unwrap();
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log.reopen().unwrap())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let lines = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&lines);
        std::thread::spawn(move || {
            let end = "failed because the process has ended".to_owned();
            for line in output.lines().map_while(Result::ok).chain([end]) {
                shared.lock().unwrap().push((Instant::now(), line));
            }
        });
        Program { name, child, lines, log }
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
        drop(self.child.stdin.take());
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.log.path()).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let tail = &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..];
            eprintln!("the log of {} ended:\n{}", self.name, tail.join("\n"));
        }
    }
}
