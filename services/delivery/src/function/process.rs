//! A child process that ends with its owner, together with the processes that it has started.
//!
//! **Invariant:** its group gets a signal only while it is known to have a member, because the id may be reused after that.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::sync::Arc;
use std::time::Duration;

use host::{Clock, Mutex};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process_group, test_kill_process_group, waitid,
};
use tokio::sync::watch;

/// The most that Lambda allows between SIGTERM and SIGKILL.
pub(super) const SHUTDOWN_TIME: Duration = Duration::from_secs(2);
const SHUTDOWN_POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Process {
    group: Arc<Group>,
    /// How it has ended.
    status: watch::Receiver<Option<String>>,
}

struct Group(Mutex<Option<Pid>>);

impl Group {
    fn kill(&self) {
        let mut leader = self.0.lock();
        let _ = leader.take().map(|leader| kill_process_group(leader, Signal::KILL));
    }
}

/// A handler that hangs would otherwise outlast `kill -9` of this process. The signal follows the calling thread.
#[allow(unsafe_code)]
fn end_with_parent(command: &mut Command) {
    // SAFETY: the closure makes one system call. It does not allocate, and takes no lock.
    #[cfg(target_os = "linux")]
    unsafe {
        command.pre_exec(|| Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?));
    }
}

fn wait(mut child: Child, group: &Group) -> String {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    let _ = rustix::io::retry_on_intr(|| waitid(WaitId::Pid(Pid::from_child(&child)), options));
    group.kill();
    child.wait().map_or_else(|error| error.to_string(), |status| status.to_string())
}

impl Process {
    /// It has a process group of its own, so Ctrl-C does not interrupt a running batch.
    pub(super) fn start(mut command: Command) -> io::Result<Process> {
        end_with_parent(&mut command);
        let child = command.process_group(0).spawn()?;
        let group = Arc::new(Group(Mutex::new(Some(Pid::from_child(&child)))));
        let (ended, status) = watch::channel(None);
        let process = Process { group: Arc::clone(&group), status };
        std::thread::Builder::new()
            .name("weir-handler".to_owned())
            .spawn(move || ended.send(Some(wait(child, &group))))?;
        Ok(process)
    }

    /// Sends SIGTERM, and kills the processes that remain after `SHUTDOWN_TIME`.
    pub(super) async fn terminate(mut self, clock: &Clock) {
        let Some(leader) = self.group.0.lock().take() else { return };
        // The child may be a wrapper such as a shell. Its end must no longer kill the handler.
        self.group = Arc::new(Group(Mutex::new(Some(leader))));
        let _ = kill_process_group(leader, Signal::TERM);
        let deadline = clock.now() + SHUTDOWN_TIME;
        while test_kill_process_group(leader).is_ok() {
            if clock.now() >= deadline {
                return;
            }
            clock.sleep(SHUTDOWN_POLL_INTERVAL).await;
        }
        self.group.0.lock().take();
    }

    /// Returns the exit status or the signal.
    pub(super) async fn until_ended(&mut self) -> String {
        self.status.wait_for(Option::is_some).await.ok().and_then(|status| status.clone()).unwrap_or_default()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.group.kill();
    }
}
