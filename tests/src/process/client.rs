//! Drives transactional producers or share consumers in a real client library.
//!
//! `tests/clients/README.md` lists the commands.

use std::io::Write as _;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use super::{LoggedProcess, runtimes};

/// Longer than the clients' own time-outs, whose errors say more.
const RESPONSE_WITHIN: Duration = Duration::from_secs(150);

/// A client process that runs one command at a time. Dropping it kills the process.
pub struct ClientProcess {
    pub library: &'static str,
    process: LoggedProcess,
    responses: Receiver<String>,
}

impl ClientProcess {
    /// Starts the program with transactional producers. `library` is a client name of `tests/runtimes.sh`.
    pub fn transactional(library: &'static str, bootstrap: &str) -> ClientProcess {
        ClientProcess::spawn(library, "transactions", bootstrap)
    }

    /// Starts the program with share consumers.
    pub fn share_consumers(library: &'static str, bootstrap: &str) -> ClientProcess {
        ClientProcess::spawn(library, "share", bootstrap)
    }

    fn spawn(library: &'static str, program: &str, bootstrap: &str) -> ClientProcess {
        let mut command = runtimes::client(&format!("{library}-{program}"), &[bootstrap]);
        let (process, mut output) = LoggedProcess::spawn(library, &mut command);
        let (sender, responses) = mpsc::channel();
        std::thread::spawn(move || output.try_for_each(|line| sender.send(line)));
        ClientProcess { library, process, responses }
    }

    /// Runs commands, separated by `; `, and returns the result of the last one or the first error.
    pub fn try_run(&mut self, commands: &str) -> Result<String, String> {
        commands.split("; ").try_fold(String::new(), |_, command| {
            let input = self.process.child.stdin.as_mut().expect("the input is piped");
            writeln!(input, "{command}").expect("the client is running");
            let response = self.responses.recv_timeout(RESPONSE_WITHIN);
            let response = response.unwrap_or_else(|error| panic!("{}: {command}: {error}", self.library));
            response.strip_prefix("ok ").map(str::to_owned).ok_or_else(|| format!("{command}: {response}"))
        })
    }

    /// Like `try_run`, but panics on an error.
    #[track_caller]
    pub fn run(&mut self, commands: &str) -> String {
        match self.try_run(commands) {
            Ok(result) => result,
            Err(error) => panic!("{}: {error}", self.library),
        }
    }

    /// Asserts that a `read_committed` consumer reads exactly `values`, which are separated by spaces.
    #[track_caller]
    pub fn assert_reads(&mut self, topic: &str, partition: u32, values: &str) {
        let last = values.rsplit(' ').next().expect("a split is never empty");
        let read = self.run(&format!("read {topic} {partition} {last}"));
        assert_eq!(read, values, "{} reads {topic}-{partition}", self.library);
    }
}
