//! Spawns tasks, tracks the running task's host, and handles panics.
//!
//! ```text
//!   spawn             a panic exits the process, or crashes the simulated node
//!   spawn_restarting  a panic restarts the task after one second
//!   spawn_isolated    a panic ends only the task, such as one client connection
//! ```
//!
//! If a task could die unnoticed, the node would look healthy while doing only part of its work.

use std::any::Any;
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::Host;

/// The delay before a task restarts after a panic.
const RESTART_WAIT: Duration = Duration::from_secs(1);

pub(crate) type BoxedTask = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Starts tasks. Calling the returned `Stop` ends the task.
pub(crate) trait Spawner: Send + Sync {
    fn spawn(&self, name: &'static str, future: BoxedTask) -> Stop;

    /// Handles a task's panic. Does not return if the panic ends the process.
    fn panicked(&self, name: &'static str, ends: Ends, panic: Panic);

    /// Makes an idle thread watch the sockets and timers, if no thread does.
    fn wake_idle_thread(&self) {}
}

/// A panic payload.
pub(crate) type Panic = Box<dyn Any + Send>;

/// Whether a task's panic stops the node or only the task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ends {
    Node,
    Task,
    Nothing,
}

/// Extracts the message from a panic payload.
pub(crate) fn message(panic: &Panic) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message")
}

/// Stops a task. Its future is dropped when it is next scheduled.
pub(crate) type Stop = Arc<dyn Fn() + Send + Sync>;

/// A task handle that resolves to the task's result. Dropping it detaches the task.
pub struct Task<T> {
    result: oneshot::Receiver<T>,
    stop: Stop,
}

/// The task was aborted, panicked, or its node crashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the task ended without a result")]
pub struct TaskEnded;

impl<T> Task<T> {
    /// Ends the task at its next await.
    pub fn abort(&self) {
        (self.stop)();
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T, TaskEnded>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.result).poll(cx).map_err(|_| TaskEnded)
    }
}

impl<T> std::fmt::Debug for Task<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Task")
    }
}

pub(crate) fn start<T: Send + 'static>(
    host: &Host,
    (name, ends): (&'static str, Ends),
    future: impl Future<Output = T> + Send + 'static,
) -> Task<T> {
    let (sender, result) = oneshot::channel();
    let whole = async move {
        // The receiver is gone if the `Task` was dropped.
        let _ = sender.send(future.await);
    };
    Task { result, stop: start_boxed(host, (name, ends), Box::pin(whole)) }
}

fn start_boxed(host: &Host, (name, ends): (&'static str, Ends), future: BoxedTask) -> Stop {
    let scoped = Scoped { host: Some(host.clone()), future: Some(future), name, ends };
    host.inner.spawner.spawn(name, Box::pin(scoped))
}

pub(crate) fn start_restarting(
    host: &Host,
    name: &'static str,
    make: Box<dyn FnMut() -> BoxedTask + Send>,
) -> Task<()> {
    start(host, (name, Ends::Node), restarting(host.clone(), name, make))
}

/// Runs a future from `make`, and creates a new one after each panic.
async fn restarting(host: Host, name: &'static str, mut make: Box<dyn FnMut() -> BoxedTask + Send>) {
    loop {
        let mut run = make();
        let ended =
            std::future::poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| run.as_mut().poll(cx))) {
                Ok(polled) => polled.map(Ok),
                Err(panic) => Poll::Ready(Err(panic)),
            });
        let Err(panic) = ended.await else { return };
        host.inner.spawner.panicked(name, Ends::Nothing, panic);
        drop(run);
        let _missing = Missing::new(&host);
        host.clock().sleep(RESTART_WAIT).await;
    }
}

/// Counts a task that waits for its restart.
struct Missing<'a>(&'a AtomicUsize);

impl Missing<'_> {
    fn new(host: &Host) -> Missing<'_> {
        host.inner.missing_tasks.fetch_add(1, Ordering::SeqCst);
        Missing(&host.inner.missing_tasks)
    }
}

impl Drop for Missing<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

thread_local! {
    static CURRENT: RefCell<Option<Host>> = const { RefCell::new(None) };
}

/// The host whose task is being polled. Exists for libraries whose hooks are static functions (openraft's runtime);
/// everything else is given its host.
///
/// Panics outside of a task that `Host::spawn` started.
pub fn current() -> Host {
    CURRENT.with(|c| c.borrow().clone()).expect("called from a task of a host")
}

/// Sets the current host while the future is polled or dropped, and reports its panic.
struct Scoped {
    /// None while the host is moved into the thread-local, which avoids reference counting on every poll.
    host: Option<Host>,
    future: Option<BoxedTask>,
    name: &'static str,
    ends: Ends,
}

impl Future for Scoped {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        let panic = {
            let _scope = Scope::enter(&mut this.host);
            let Some(future) = &mut this.future else { return Poll::Ready(()) };
            match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(cx))) {
                Ok(polled) => return polled,
                Err(panic) => panic,
            }
        };
        let host = this.host.as_ref().expect("it is lent during a poll only");
        host.inner.spawner.panicked(this.name, this.ends, panic);
        Poll::Ready(())
    }
}

impl Drop for Scoped {
    fn drop(&mut self) {
        let _scope = Scope::enter(&mut self.host);
        self.future = None;
    }
}

/// Exchanges a task's host with the thread's current one, and back at its end, even if the task panics.
struct Scope<'a> {
    host: &'a mut Option<Host>,
}

impl Scope<'_> {
    fn enter(host: &mut Option<Host>) -> Scope<'_> {
        exchange(host);
        Scope { host }
    }
}

impl Drop for Scope<'_> {
    fn drop(&mut self) {
        exchange(self.host);
    }
}

fn exchange(host: &mut Option<Host>) {
    // An exiting thread has no thread-locals left, so there is nothing to swap.
    let _ = CURRENT.try_with(|current| std::mem::swap(&mut *current.borrow_mut(), host));
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::Mutex;
    use crate::sim::World;

    const LIMIT: Duration = Duration::from_secs(60);

    #[test]
    fn a_panic_stops_the_node_unless_the_task_is_isolated() {
        let world = World::new(1);
        let node = world.node("a");
        node.expect_panics();
        let isolated = node.host().spawn_isolated("connection", async { panic!("deliberate panic") });
        assert_eq!(world.block_on(LIMIT, isolated), Ok(Err::<(), _>(TaskEnded)));
        assert_eq!(node.host().attempt("request", || panic!("deliberate panic")), None::<()>);
        assert!(node.is_up() && node.host().has_all_tasks());
        let needed = node.host().spawn("writer", async { panic!("deliberate panic") });
        assert_eq!(world.block_on(LIMIT, needed), Ok(Err::<(), _>(TaskEnded)));
        assert!(!node.is_up());
        node.restart();
    }

    #[test]
    fn a_panic_fails_a_simulation_that_does_not_expect_it() {
        let failed = catch_unwind(|| {
            let world = World::new(1);
            let task = world.node("a").host().spawn::<()>("writer", async { panic!("a fault") });
            world.block_on(LIMIT, task)
        });
        assert_eq!(failed.err().as_ref().map(message), Some("a fault"));
    }

    #[test]
    fn a_restartable_task_restarts_after_a_panic_and_is_reported_missing_until_then() {
        let world = World::new(1);
        let node = world.node("a");
        node.expect_panics();
        let (host, lives) = (node.host(), Arc::new(Mutex::new(Vec::new())));
        let (clock, seen) = (host.clock().clone(), Arc::clone(&lives));
        let task = host.spawn_restarting("fetcher", move || {
            let (clock, seen) = (clock.clone(), Arc::clone(&seen));
            async move {
                let mut lives = seen.lock();
                lives.push(clock.now());
                let is_last = lives.len() == 3;
                drop(lives);
                assert!(is_last, "deliberate panic");
            }
        });
        world.run_for(RESTART_WAIT / 2);
        assert!(!host.has_all_tasks());
        assert_eq!(world.block_on(LIMIT, task), Ok(Ok(())));
        assert!(host.has_all_tasks() && node.is_up());
        let lives = lives.lock();
        assert!(lives.len() == 3 && lives.windows(2).all(|pair| pair[1] - pair[0] >= RESTART_WAIT));
    }
}
