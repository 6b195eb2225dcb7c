//! A Bash session with its own network, mount and process namespaces.
//!
//! The commands of a page can use their fixed ports in it, and every process that they start ends with the session.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use tests::process::{root, runtimes, weir_binary};
use tests::wait::{Wait, ensure};

use super::page::Step;

/// Reached only if a step fails. The machine may be busy.
const STEP_TIMEOUT: Duration = Duration::from_secs(180);

pub(crate) struct Shell {
    bash: Child,
    /// One line for each finished script: the exit code of its last failed command, or 0.
    exit_codes: Receiver<String>,
    dir: tempfile::TempDir,
}

struct Outcome {
    succeeded: bool,
    stdout: String,
    stderr: String,
}

/// A command that runs its arguments in new namespaces. Only root can create them without a user namespace.
fn unshare() -> Option<Command> {
    for user in [&[][..], &["--user", "--map-root-user"]] {
        let command = || {
            let mut command = Command::new("unshare");
            command.args(user).args(["--net", "--pid", "--kill-child", "--mount-proc"]);
            command
        };
        let probe = command().args(["ip", "link", "set", "lo", "up"]).output();
        if probe.is_ok_and(|output| output.status.success()) {
            return Some(command());
        }
    }
    None
}

impl Shell {
    /// Starts Bash in an empty directory, with `weir` in its `PATH`. Returns `None` if the test must be skipped.
    pub(crate) fn start() -> Option<Shell> {
        let Some(mut command) = unshare() else {
            let message = "SKIPPED: the examples of the manual: this process cannot create namespaces\n";
            std::io::stderr().write_all(message.as_bytes()).ok();
            return None;
        };
        let dir = tempfile::tempdir().unwrap();
        for (name, _) in
            std::env::vars().filter(|(name, _)| name.starts_with("WEIR_") && name != "WEIR_CACHE")
        {
            command.env_remove(name);
        }
        let binary = weir_binary().canonicalize().unwrap();
        let path = format!("{}:{}", binary.parent().unwrap().display(), std::env::var("PATH").unwrap());
        // A busy machine can exceed the default of 10 seconds.
        let config = dir.path().join("command.properties");
        std::fs::write(&config, "request.timeout.ms=60000\n").unwrap();
        command.env("PATH", path).env("WEIR_COMMAND_CONFIG", config).env("SESSION", dir.path());
        command.env("REPOSITORY", root());
        command.arg("bash").current_dir(dir.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut bash = command.spawn().unwrap();

        let lines = BufReader::new(bash.stdout.take().unwrap()).lines();
        let (sender, exit_codes) = channel();
        std::thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let mut shell = Shell { bash, exit_codes, dir };
        shell.run("set -o pipefail -o errtrace; trap 'exit_code=$?' ERR; ip link set lo up");
        Some(shell)
    }

    /// Also activates the Python packages that the manual uses, and hides the user's proxies and AWS settings.
    pub(crate) fn with_python() -> Option<Shell> {
        let mut shell = Shell::start().filter(|_| runtimes::have("manual"))?;
        shell.run(
            r#"cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}
            unset "${!AWS_@}" {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
            export PATH=$cache/clients/manual/bin:$PATH AWS_CONFIG_FILE=/dev/null AWS_EC2_METADATA_DISABLED=true"#,
        );
        Some(shell)
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Runs a script in which every command must succeed, and returns its standard output.
    pub(crate) fn run(&mut self, script: &str) -> String {
        let Outcome { succeeded, stdout, stderr } = self.try_run(script);
        assert!(succeeded, "a command failed:\n{script}\n{stdout}{stderr}");
        stdout
    }

    /// Runs the commands of a step, and compares their output with the page.
    pub(crate) fn check(&mut self, step: &Step) {
        let Some(expected) = &step.output else {
            self.run(&step.commands);
            return;
        };
        let timeout = if expected.is_repeated() { STEP_TIMEOUT } else { Duration::ZERO };
        Wait::up_to(timeout).every_ms(250).until("the output matches the page", || {
            let Outcome { succeeded, stdout, stderr } = self.try_run(&step.commands);
            let state = format!(
                "{}\nthe page shows:\n{}\nthe commands printed (succeeded: {succeeded}):\n{stdout}{stderr}",
                step.commands, expected.text
            );
            let printed = if expected.fails() { stdout + &stderr } else { stdout };
            ensure(succeeded != expected.fails() && expected.matches(&printed), state)
        });
    }

    fn try_run(&mut self, script: &str) -> Outcome {
        let stdin = self.bash.stdin.as_mut().unwrap();
        let redirections = r#"< /dev/null > "$SESSION/stdout" 2> "$SESSION/stderr""#;
        writeln!(stdin, "exit_code=0; {{\n{script}\n}} {redirections}; echo $exit_code").unwrap();
        let exit_code = self.exit_codes.recv_timeout(STEP_TIMEOUT);
        let read = |name: &str| std::fs::read_to_string(self.dir().join(name)).unwrap_or_default();
        let stdout = read("stdout");
        let stderr = read("stderr");
        let exit_code = exit_code.unwrap_or_else(|e| panic!("{e}:\n{script}\n{stdout}{stderr}"));
        Outcome { succeeded: exit_code == "0", stdout, stderr }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = self.bash.kill();
        let _ = self.bash.wait();
        if std::thread::panicking() {
            let _ =
                Command::new("sh").args(["-c", "tail -v -n 30 */*.log >&2"]).current_dir(self.dir()).status();
        }
    }
}

#[test]
fn a_failed_command_fails_its_script_even_if_it_is_not_the_last() {
    let Some(mut shell) = Shell::start() else { return };
    assert!(!shell.try_run("false\ntrue").succeeded);
    assert!(!shell.try_run("false | cat").succeeded);
    assert!(!shell.try_run("for n in 1 2; do test $n = 2; done").succeeded);
    assert_eq!(shell.run("echo done"), "done\n");
}
