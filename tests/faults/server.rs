//! Controls one `weir server` process.

use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use tests::process::{signal, wait_or_kill, weir_binary};
use tests::wait::Wait;

use super::disk::Disk;
use super::syncs;

/// A stop in order takes no longer; a busy machine is slow.
const STOPPED_WITHIN: Duration = Duration::from_secs(60);
/// Until a new process handles the signal that makes its syncs fail.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(20);
/// The last word of a node that gives up its disk has one of these: EIO, ENOSPC, or the sentence of a broker.
const OF_THE_DISK: [&str; 3] = ["Input/output error", "No space left on device", "all log dirs have failed"];
/// Where Debian and Ubuntu put it, for two architectures.
const LIBFAKETIME: [&str; 2] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Controller,
    Broker,
}

pub(crate) struct Server {
    pub(crate) id: i32,
    pub(crate) roles: Vec<Role>,
    /// `name=value`
    pub(crate) settings: Vec<String>,
    pub(crate) log_dirs: [PathBuf; 2],
    pub(crate) namespace: Option<PathBuf>,
    /// Power cuts and full disks need one; otherwise the data lies in a directory.
    pub(crate) disk: Option<Disk>,
    /// Of a second log dir.
    pub(crate) second: Option<Disk>,
    pub(crate) log: PathBuf,
    pub(crate) child: Option<Child>,
    /// Seconds that its clock is ahead, or behind.
    pub(crate) clock_off_s: i64,
    pub(crate) is_paused: bool,
    /// Its disk was in a state in which it may give up; only for that.
    pub(crate) may_end: bool,
    /// Its disk has lost its power.
    pub(crate) is_dark: bool,
    /// The library through which syncs can fail.
    pub(crate) syncs: Option<PathBuf>,
    /// What it writes succeeds, what it syncs does not.
    pub(crate) has_failing_syncs: bool,
}

fn libfaketime() -> Option<&'static str> {
    LIBFAKETIME.into_iter().find(|path| std::path::Path::new(path).exists())
}

/// Why clocks cannot be wrong here.
pub(crate) fn no_wrong_clocks() -> Option<String> {
    let missing = "libfaketime is not installed; `make test-deps` installs it";
    libfaketime().is_none().then(|| missing.to_owned())
}

/// What libfaketime reads. Time that is measured goes on as it does; what the calendar says is wrong.
fn clock_off(off_s: i64) -> [String; 2] {
    [format!("FAKETIME={off_s:+}s"), "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned()]
}

/// What a panic says, of a log: where, and the line below it.
fn panics(log: &str) -> Vec<String> {
    let lines: Vec<&str> = log.lines().collect();
    let found = (0..lines.len()).filter(|at| lines[*at].contains("panicked"));
    found.map(|at| lines[at..lines.len().min(at + 2)].join(" ")).collect()
}

impl Server {
    pub(crate) fn start(&mut self) {
        let mut words: Vec<String> = Vec::new();
        if let Some(namespace) = &self.namespace {
            words.extend(["nsenter".to_owned(), format!("--net={}", namespace.display())]);
        }
        // However this process ends, the node ends with it.
        words.extend(["setpriv", "--pdeathsig", "KILL"].map(str::to_owned));
        words.extend(self.environment());
        words.extend([weir_binary().display().to_string(), "server".to_owned()]);
        for setting in &self.settings {
            words.extend(["--set".to_owned(), setting.clone()]);
        }
        let log = std::fs::OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.expect("the log can be written");
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).stdin(Stdio::null());
        command.stdout(log.try_clone().expect("a second handle")).stderr(log);
        self.child = Some(command.spawn().expect("it starts"));
    }

    /// The libraries that are loaded into it before it begins.
    fn environment(&self) -> Vec<String> {
        let mut words = vec!["env".to_owned()];
        let mut libraries: Vec<String> = self.syncs.iter().map(|path| path.display().to_string()).collect();
        if self.clock_off_s != 0 {
            words.extend(clock_off(self.clock_off_s));
            libraries.push(libfaketime().expect("the kind needs it").to_owned());
        }
        words.push(format!("LD_PRELOAD={}", libraries.join(":")));
        words
    }

    pub(crate) fn name(&self) -> String {
        format!("{} {}", if self.roles.contains(&Role::Broker) { "broker" } else { "controller" }, self.id)
    }

    fn pid(&self) -> u32 {
        self.child.as_ref().expect("it was started").id()
    }

    /// kill -9.
    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("it is ours");
            child.wait().expect("it ends");
        }
        self.is_paused = false;
    }

    /// Kills it and deletes its data, as if its machine were replaced.
    pub(crate) fn erase(&mut self) {
        self.kill();
        for dir in self.log_dirs.iter().filter(|dir| dir.exists()) {
            std::fs::remove_dir_all(dir).expect("its disk works");
        }
    }

    pub(crate) fn pause(&mut self) {
        if self.is_running() {
            signal(self.pid(), "-STOP");
            self.is_paused = true;
        }
    }

    /// From now on what it syncs fails.
    pub(crate) fn fail_syncs(&mut self) {
        self.await_process(syncs::can_fail);
        signal(self.pid(), "-USR2");
        self.await_process(syncs::do_fail);
        (self.has_failing_syncs, self.may_end) = (true, true);
    }

    fn await_process(&mut self, is_so: impl Fn(u32) -> bool) {
        let what = format!("{} has applied the fault of its syncs", self.name());
        Wait::up_to(SIGNAL_TIMEOUT).every_ms(1).until(&what, || !self.is_running() || is_so(self.pid()));
    }

    /// Whether it has not ended by itself.
    pub(crate) fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Whether nothing was done to it that would keep it from noticing more.
    pub(crate) fn is_free(&mut self) -> bool {
        self.is_running() && !self.is_paused && !self.is_dark && !self.has_failing_syncs
    }

    /// Whether it has ended by itself, and not for its disk.
    pub(crate) fn has_failed(&mut self) -> bool {
        self.child.is_some() && !self.is_running() && !self.gave_up_its_disk()
    }

    fn gave_up_its_disk(&self) -> bool {
        self.may_end && {
            let last = self.last_lines(1);
            OF_THE_DISK.iter().any(|words| last.contains(words))
        }
    }

    /// Whatever was done to it is undone; it runs afterwards.
    pub(crate) fn heal(&mut self) {
        if std::mem::take(&mut self.is_paused) {
            signal(self.pid(), "-CONT");
        }
        if std::mem::take(&mut self.has_failing_syncs) {
            // At the latest now it loses what was written and not synced.
            self.disk.iter().for_each(Disk::power_off);
            self.is_dark = self.disk.is_some();
            self.kill();
        }
        if self.is_dark || self.clock_off_s != 0 {
            self.kill();
            self.clock_off_s = 0;
        }
        if let Some(disk) = &self.disk {
            if std::mem::take(&mut self.is_dark) {
                disk.power_on();
            }
            disk.make_room();
        }
        if !self.is_running() {
            self.restart();
        }
    }

    /// On a disk with which all is well.
    fn restart(&mut self) {
        self.may_end = false;
        self.start();
    }

    /// A node whose disk has failed exits after a while. This restarts it, as a supervisor would.
    pub(crate) fn revive(&mut self) {
        if !self.is_running() && self.gave_up_its_disk() {
            self.restart();
        }
    }

    /// SIGTERM, and waits until it has ended.
    pub(crate) fn terminate(&mut self) -> ExitStatus {
        signal(self.pid(), "-TERM");
        wait_or_kill(&mut self.child.take().expect("it runs"), STOPPED_WITHIN)
    }

    /// Like `terminate`, for a node without a fault.
    pub(crate) fn stop(&mut self) {
        let status = self.terminate();
        assert!(status.success(), "{} did not stop in order: {status}", self.name());
    }

    /// What it has said in all its lives.
    fn said(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Panics in any of its lives: the process outlives that of a task.
    pub(crate) fn panics(&self) -> Vec<String> {
        panics(&self.said()).iter().map(|panic| format!("{}: {panic}", self.name())).collect()
    }

    /// Its reports of damage. No fault here damages a record.
    pub(crate) fn false_alarms(&self) -> Vec<String> {
        let alarms = [
            "found damaged records",
            "a log with records is gone",
            "a segment was removed",
            "partition.metadata is damaged",
        ];
        let is_alarm = |line: &&str| alarms.iter().any(|alarm| line.contains(alarm));
        self.said().lines().filter(is_alarm).map(|line| format!("{}: {line}", self.name())).collect()
    }

    /// The last lines that it wrote.
    pub(crate) fn last_lines(&self, count: usize) -> String {
        let log = self.said();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(count)..].join("\n")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

#[test]
fn a_wrong_clock_is_wrong() {
    let Some(library) = libfaketime() else {
        return super::skipped("wrong clocks", &no_wrong_clocks().unwrap_or_default());
    };
    let preload = format!("LD_PRELOAD={library}");
    let now = || std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
    for off_s in [-600, 600] {
        let mut date = Command::new("env");
        let output = date.args(clock_off(off_s)).args([&preload, "date", "+%s"]).output().unwrap();
        let seconds: i64 = String::from_utf8(output.stdout).unwrap().trim().parse().unwrap();
        let difference = seconds - i64::try_from(now()).unwrap();
        assert!((difference - off_s).abs() <= 5, "{difference} s off, {off_s} asked for");
    }
}

#[test]
fn a_panic_is_found_with_its_message() {
    let log = "one\nthread 'weir' panicked at a.rs:1:2:\nit is impossible\nthree\nthread 'weir' panicked at b.rs:3:4:";
    assert_eq!(
        panics(log),
        ["thread 'weir' panicked at a.rs:1:2: it is impossible", "thread 'weir' panicked at b.rs:3:4:"]
    );
}
