//! Runs background work on a thread that yields the CPU to all other threads.
//!
//! ```text
//!   idle   spare CPU time only; any thread       ── was starved ──►   low   a tenth of a CPU,
//!          that wakes preempts it immediately    ◄── ran freely ──          in slices of milliseconds
//! ```
//!
//! If both CPUs of a small machine are busy, a request waits for a time slice to end, unless the running thread has
//! idle priority. On a machine that is always busy, however, such a thread never runs. Starved work therefore switches
//! to low priority, so that it finishes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Builder, scope};
use std::time::{Duration, Instant};

/// At this niceness, a thread gets a tenth of a CPU when it competes with a normal thread.
const NICENESS: i32 = 10;
/// A job counts as starved if its elapsed time exceeds its CPU time by this factor.
const STARVED_AT: u32 = 8;
/// The allowance for disk waits, so that a short job does not count as starved.
const STARVED_FROM: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Priority {
    Idle,
    Low,
}

/// Remembers whether the last job was starved.
#[derive(Debug, Default)]
pub(super) struct Background {
    was_starved: AtomicBool,
}

impl Background {
    /// Runs a job on a new thread, because an unprivileged process cannot raise a lowered priority again.
    pub(super) fn run<T: Send>(&self, job: impl FnOnce() -> T + Send) -> T {
        let priority = if self.was_starved.load(Ordering::Relaxed) { Priority::Low } else { Priority::Idle };
        let mut job = Some(job);
        let mut work = || job.take().map(|job| job());
        let done = scope(|threads| {
            let politely = || {
                let began = Instant::now();
                // The job runs even if the priority cannot be set.
                take(priority);
                let done = work();
                self.was_starved.store(is_starved(began.elapsed(), used()), Ordering::Relaxed);
                done
            };
            let thread =
                Builder::new().name("weir-beside".to_owned()).spawn_scoped(threads, politely).ok()?;
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        // Run the job here if no thread could be spawned.
        done.or_else(work).expect("it is run once")
    }
}

fn is_starved(took: Duration, used: Duration) -> bool {
    took > STARVED_FROM + used * STARVED_AT
}

/// Priorities are per thread on Linux, and per process elsewhere.
#[cfg(target_os = "linux")]
fn take(priority: Priority) {
    if priority == Priority::Low || !become_idle() {
        let _ = rustix::process::setpriority_process(None, NICENESS);
    }
}

#[cfg(not(target_os = "linux"))]
fn take(_: Priority) {}

/// Uses the raw system call, because some C libraries reject the call.
#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
fn become_idle() -> bool {
    let (this_thread, priority): (libc::pid_t, libc::c_int) = (0, 0);
    // SAFETY: the kernel reads one integer, which outlives the call. Tested by
    // `a_job_runs_at_low_priority_but_its_caller_does_not`.
    let set = unsafe {
        libc::syscall(libc::SYS_sched_setscheduler, this_thread, libc::SCHED_IDLE, &raw const priority)
    };
    set == 0
}

/// This thread's CPU time.
#[cfg(target_os = "linux")]
fn used() -> Duration {
    let used = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::try_from(used).unwrap_or_default()
}

#[cfg(not(target_os = "linux"))]
fn used() -> Duration {
    Duration::MAX / (2 * STARVED_AT)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Niceness and policy of this thread: the 19th and the 41st field.
    fn own() -> (i32, i32) {
        let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
        let fields: Vec<&str> = stat.rsplit_once(')').unwrap().1.split_whitespace().collect();
        (fields[19 - 3].parse().unwrap(), fields[41 - 3].parse().unwrap())
    }

    #[test]
    fn a_job_runs_at_low_priority_but_its_caller_does_not() {
        let background = Background::default();
        let before = own();
        assert_eq!(background.run(own).1, libc::SCHED_IDLE);
        background.was_starved.store(true, Ordering::Relaxed);
        assert_eq!(background.run(own), (NICENESS.max(before.0), libc::SCHED_OTHER));
        assert_eq!(own(), before);
    }

    #[test]
    fn a_starved_job_is_distinguished_from_one_that_ran() {
        let ms = Duration::from_millis;
        assert!(!is_starved(ms(5), ms(4)) && !is_starved(ms(15), ms(0)) && !is_starved(ms(300), ms(100)));
        assert!(is_starved(ms(300), ms(4)));
    }
}
