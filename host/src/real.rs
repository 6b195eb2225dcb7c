//! The real host, backed by the operating system.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // This is where the seams are.

pub(crate) mod allocation;
pub(crate) mod disk;
pub(crate) mod fs;
pub(crate) mod net;
mod runtime;
mod usage;
mod wake_chain;
pub(crate) mod watchdog;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::ClockId;

use self::runtime::SpareThread;
use self::wake_chain::{Chained, Tasks};
use self::watchdog::Watchdog;
use crate::clock::ClockSource;
use crate::spawn::{Ends, Panic, Spawner, Stop, message};
use crate::{Clock, Entropy, Host, Inner, Instant, Net};

pub use allocation::resume_allocations;
pub use net::{accept_tls, connect_tls};
pub use runtime::Runtime;

/// Creates a host for the real machine. Call it inside the tokio runtime that will run its tasks.
pub fn host() -> Host {
    new_host(OnPanic::Continues, None)
}

/// Creates a host that exits the process if a critical task panics.
pub fn host_of_process() -> Host {
    new_host(OnPanic::Exits, None)
}

/// The action when a critical task or a disk job panics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnPanic {
    Continues,
    Exits,
}

impl OnPanic {
    fn report(self, name: &str, ends: Ends, panic: &Panic) {
        let panic = message(panic);
        match ends {
            Ends::Node if self == OnPanic::Exits => {
                tracing::error!(task = name, panic, "a task panicked; exiting");
                exit_at_once(EXIT_AFTER_PANIC);
            }
            Ends::Node | Ends::Task => tracing::error!(task = name, panic, "a task panicked"),
            Ends::Nothing => tracing::error!(task = name, panic, "a task panicked; restarting it"),
        }
    }
}

/// Rust's standard exit code for a panic.
const EXIT_AFTER_PANIC: i32 = 101;

fn new_host(on_panic: OnPanic, spare: Option<Arc<SpareThread>>) -> Host {
    let runtime = tokio::runtime::Handle::current();
    let tasks = Arc::new(Tasks::default());
    let meter = usage::Proc { runtime: runtime.clone(), spare_threads: usize::from(spare.is_some()) };
    let watchdog = watchdog(runtime.clone(), Arc::clone(&tasks), spare);
    let entropy = Entropy::kernel();
    let hash_seed = entropy.u64();
    Host {
        inner: Arc::new(Inner {
            clock: Clock::new(Arc::new(RealClock::new())),
            net: Net::new(Arc::new(net::RealNet::default())),
            entropy,
            spawner: Box::new(Tokio { runtime, tasks, on_panic }),
            disks: Box::new(disk::RealDisks::new(on_panic, watchdog)),
            meter: Box::new(meter),
            hash_seed,
            missing_tasks: Default::default(),
        }),
    }
}

fn watchdog(
    runtime: tokio::runtime::Handle,
    tasks: Arc<Tasks>,
    spare: Option<Arc<SpareThread>>,
) -> Arc<Watchdog> {
    let inline_jobs_max = spare.as_ref().map_or(usize::MAX, |spare| spare.beside);
    let rescue = move |blocked_threads: usize| {
        if let Some(spare) = &spare
            && blocked_threads >= spare.beside
        {
            spare.release();
        }
        // This wakes an idle thread, which then watches the sockets and timers.
        runtime.spawn(async {});
        tasks.wake_all();
    };
    Watchdog::new(inline_jobs_max, Box::new(rescue))
}

/// Raises the open file limit to the allowed maximum, for segments and connections. Returns the limit.
pub fn raise_open_files() -> u64 {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let now = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: now.maximum, maximum: now.maximum };
    let limit = if setrlimit(Resource::Nofile, raised).is_ok() { now.maximum } else { now.current };
    limit.unwrap_or(u64::MAX)
}

/// Waits for SIGINT, SIGTERM or SIGHUP and returns its name. SIGHUP stays ignored if the process was started with `nohup`.
pub async fn until_stopped() -> io::Result<&'static str> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = if is_ignored(libc::SIGHUP) { None } else { Some(signal(SignalKind::hangup())?) };
    // Cancellation is safe: a received signal stays in its stream.
    tokio::select! {
        biased;
        _ = terminate.recv() => Ok("SIGTERM"),
        _ = interrupt.recv() => Ok("SIGINT"),
        Some(()) = async { hangup.as_mut()?.recv().await } => Ok("SIGHUP"),
    }
}

#[allow(unsafe_code)]
fn is_ignored(signal: libc::c_int) -> bool {
    // SAFETY: zeros are a valid `sigaction`. Without a new action, the kernel only writes the current one to it. Tested
    // by `rust_ignores_sigpipe_but_not_sigterm`.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

/// Exits without running the destructors of C and C++ globals. The caller must have flushed all data.
#[allow(unsafe_code)]
pub fn exit_at_once(code: i32) -> ! {
    // SAFETY: _exit accepts any code, never returns, and accesses no memory of this process. Tested in `startup_errors.rs`.
    unsafe { libc::_exit(code) }
}

struct RealClock {
    /// The monotonic clock at the start.
    start: Duration,
    /// The same for timers. It is read second, so that no timer fires before its deadline.
    timer_start: tokio::time::Instant,
}

impl RealClock {
    fn new() -> RealClock {
        let start = read_clock(ClockId::Monotonic);
        RealClock { start, timer_start: tokio::time::Instant::now() }
    }
}

/// A request reads clocks about ten times, and this takes a third of the instructions of `std::time::Instant`. It
/// bypasses libc, so libfaketime could not shift a wall clock that is read this way.
fn read_clock(id: ClockId) -> Duration {
    let time = rustix::time::clock_gettime(id);
    Duration::new(time.tv_sec.max(0).cast_unsigned(), u32::try_from(time.tv_nsec).unwrap_or(0))
}

impl ClockSource for RealClock {
    fn wall_ms(&self) -> i64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        since.as_millis() as i64
    }

    fn now(&self) -> Instant {
        Instant::from_start(read_clock(ClockId::Monotonic).saturating_sub(self.start))
    }

    #[cfg(target_os = "linux")]
    fn uptime(&self) -> Duration {
        read_clock(ClockId::Boottime)
    }

    #[cfg(not(target_os = "linux"))]
    fn uptime(&self) -> Duration {
        self.now().since_start()
    }

    fn boot(&self) -> String {
        // Without a boot id, every process start counts as a reboot.
        let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
        id.map_or_else(|_| format!("{:?}", self.start), |id| id.trim().to_owned())
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        // Cap the deadline, so that tokio's time arithmetic cannot overflow.
        let never = Duration::from_secs(u64::from(u32::MAX));
        Box::pin(tokio::time::sleep_until(self.timer_start + deadline.since_start().min(never)))
    }

    /// Tokio rounds a deadline up to a millisecond, and the start of its wait down.
    fn timer_delay(&self) -> Duration {
        Duration::from_millis(1)
    }
}

struct Tokio {
    runtime: tokio::runtime::Handle,
    tasks: Arc<Tasks>,
    on_panic: OnPanic,
}

impl Spawner for Tokio {
    fn spawn(&self, _name: &'static str, future: Pin<Box<dyn Future<Output = ()> + Send>>) -> Stop {
        let abort = self.runtime.spawn(Chained::new(future).listed_in(&self.tasks)).abort_handle();
        wake_chain::note_next_task();
        Arc::new(move || abort.abort())
    }

    fn panicked(&self, name: &'static str, ends: Ends, panic: Panic) {
        self.on_panic.report(name, ends, &panic);
    }

    fn wake_idle_thread(&self) {
        wake_chain::break_chain();
        // Tokio keeps the newest task for this thread, and wakes another thread for the one before it.
        for _ in 0..2 {
            self.runtime.spawn(async {});
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn rust_ignores_sigpipe_but_not_sigterm() {
        assert!(super::is_ignored(libc::SIGPIPE) && !super::is_ignored(libc::SIGTERM));
    }
}
