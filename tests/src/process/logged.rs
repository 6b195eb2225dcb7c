//! A client process whose log a failed test shows.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};

const LOG_LINES_SHOWN: usize = 40;

/// Its input and output are piped. Dropping it kills the process.
pub struct LoggedProcess {
    name: &'static str,
    pub child: Child,
    log: tempfile::NamedTempFile,
}

impl LoggedProcess {
    /// Also returns the lines of the standard output.
    pub fn spawn(
        name: &'static str,
        command: &mut Command,
    ) -> (LoggedProcess, impl Iterator<Item = String> + use<>) {
        let log = tempfile::NamedTempFile::new().expect("a temporary file");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log.reopen().expect("the file exists"));
        let mut child = command.spawn().expect("the client starts");
        let output = BufReader::new(child.stdout.take().expect("the output is piped"));
        (LoggedProcess { name, child, log }, output.lines().map_while(Result::ok))
    }
}

impl Drop for LoggedProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.log.path()).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let tail = lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n");
            writeln!(std::io::stderr(), "the log of {} ended:\n{tail}", self.name).ok();
        }
    }
}
