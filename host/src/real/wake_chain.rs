//! Runs a few tasks that become ready together on one thread, one after the other.
//!
//! Tokio wakes an idle thread as soon as a thread has two ready tasks, for example the fetches of two followers after an
//! append. That costs more than serving a small request. Here the second task waits behind the first, the *head*, which
//! passes it to tokio after its poll. Chains are short, so a busy node still uses all its threads.
//!
//! **Invariant:** a thread adds tasks only behind one that it is polling, or that it passed to tokio and that has not
//! started yet. So every waiting task is passed on, and none joins a poll that is under way on another thread.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};

use tokio::runtime::{Handle, Id};

use crate::Mutex;
use crate::spawn::BoxedTask;

/// Tokio runs three tasks after the first before it wakes another thread anyway.
const WAITING_MAX: usize = 3;

thread_local! {
    /// The task that this thread polls, or that it passed to tokio last.
    static HEAD: Cell<Option<Arc<Link>>> = const { Cell::new(None) };
    /// Whether tokio may keep a task for this thread to run next. No other thread can take that task.
    static HAS_NEXT_TASK: Cell<bool> = const { Cell::new(false) };
}

/// All tasks of a host that have been polled.
#[derive(Default)]
pub(super) struct Tasks(Mutex<Vec<Weak<Link>>>);

impl Tasks {
    fn add(&self, task: &Arc<Link>) {
        let mut tasks = self.0.lock();
        if tasks.len() == tasks.capacity() {
            tasks.retain(|task| task.strong_count() > 0);
            // Leave room, so that the next scan is paid for by as many additions.
            let live = tasks.len();
            tasks.reserve(live);
        }
        tasks.push(Arc::downgrade(task));
    }

    /// Passes every task to tokio, including those that wait for a blocked thread. Futures tolerate needless polls.
    pub(super) fn wake_all(&self) {
        let tasks = self.0.lock().clone();
        tasks.iter().filter_map(Weak::upgrade).for_each(|task| task.tokio_waker.wake_by_ref());
    }
}

/// The future of a task, which is polled with a waker that forms chains.
pub(super) struct Chained {
    future: BoxedTask,
    /// None until the first poll provides tokio's waker.
    link: Option<(Arc<Link>, Waker)>,
    list: Option<Arc<Tasks>>,
}

/// A task as a member of chains.
struct Link {
    /// A task must not wait behind one of another runtime, which may not be running.
    runtime: Id,
    tokio_waker: Waker,
    is_woken: AtomicBool,
    chain: Mutex<Chain>,
}

/// The tasks that wait behind one task.
struct Chain {
    state: State,
    waiting: Waiting,
}

/// In the order of their wake-ups.
type Waiting = [Option<Arc<Link>>; WAITING_MAX];

#[derive(Clone, Copy, PartialEq)]
enum State {
    /// The task is not being polled, and may become a head.
    Idle,
    /// This thread may add tasks.
    Open(Thread),
    /// The task does long work or has ended.
    Closed,
}

/// The address of a thread's `HEAD`, which is cheaper to get than a `ThreadId`.
#[derive(Clone, Copy, PartialEq)]
struct Thread(usize);

impl Chained {
    pub(super) fn new(future: BoxedTask) -> Chained {
        Chained { future, link: None, list: None }
    }

    pub(super) fn listed_in(mut self, tasks: &Arc<Tasks>) -> Chained {
        self.list = Some(Arc::clone(tasks));
        self
    }
}

impl Future for Chained {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Chained { future, link, list } = &mut *self;
        let (link, waker) = link.get_or_insert_with(|| {
            let link = Arc::new(Link {
                runtime: Handle::current().id(),
                tokio_waker: cx.waker().clone(),
                is_woken: AtomicBool::new(false),
                chain: Mutex::new(Chain { state: State::Idle, waiting: Waiting::default() }),
            });
            list.iter().for_each(|list| list.add(&link));
            (Arc::clone(&link), Waker::from(link))
        });
        // A swap, so that this poll sees the writes of a waker that found the flag set.
        link.is_woken.swap(false, Ordering::AcqRel);
        link.chain.lock().state = State::Open(this_thread());
        let passed_last = replace_head(Some(Arc::clone(link)));
        HAS_NEXT_TASK.set(passed_last.is_some_and(|task| !Arc::ptr_eq(&task, link)));
        let polled = future.as_mut().poll(&mut Context::from_waker(waker));
        link.pass_on(State::Idle);
        polled
    }
}

impl Drop for Chained {
    fn drop(&mut self) {
        if let Some((link, _)) = &self.link {
            link.pass_on(State::Closed);
        }
    }
}

impl Wake for Link {
    fn wake(self: Arc<Self>) {
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            self.schedule();
        }
    }
}

impl Link {
    /// Puts the task behind the head of this thread, or passes it to tokio as the new head.
    fn schedule(self: Arc<Self>) {
        let head = replace_head(None).filter(|head| head.add_waiting(&self));
        if head.is_some() {
            replace_head(head);
            return;
        }
        let mut chain = self.chain.lock();
        if chain.state == State::Idle {
            chain.state = State::Open(this_thread());
        }
        drop(chain);
        self.tokio_waker.wake_by_ref();
        note_next_task();
        replace_head(Some(self));
    }

    /// Returns false if `task` cannot wait behind this one.
    fn add_waiting(&self, task: &Arc<Link>) -> bool {
        let mut chain = self.chain.lock();
        let is_open = chain.state == State::Open(this_thread()) && self.runtime == task.runtime;
        let free = chain.waiting.iter_mut().find(|place| is_open && place.is_none());
        free.map(|place| *place = Some(Arc::clone(task))).is_some()
    }

    /// Passes the first waiting task to tokio, and puts the others behind it.
    fn pass_on(&self, next: State) {
        // Behind a newer head, a task could wait forever.
        replace_head(None);
        for task in &mut self.take_waiting(next) {
            let Some(task) = task.take() else { return };
            task.schedule();
        }
    }

    fn take_waiting(&self, next: State) -> Waiting {
        let mut chain = self.chain.lock();
        chain.state = next;
        std::mem::take(&mut chain.waiting)
    }
}

fn replace_head(head: Option<Arc<Link>>) -> Option<Arc<Link>> {
    // An exiting thread has no thread-locals left, and forms no chains.
    HEAD.try_with(|current| current.replace(head)).ok().flatten()
}

fn this_thread() -> Thread {
    Thread(HEAD.try_with(|head| std::ptr::from_ref(head).addr()).unwrap_or(0))
}

/// Records that this thread has passed a task to tokio.
pub(super) fn note_next_task() {
    HAS_NEXT_TASK.set(true);
}

/// Lets other threads take the task that tokio keeps for this thread. Called before an operation that may block.
pub(super) fn share_next_task() {
    if HAS_NEXT_TASK.replace(false)
        && let Ok(runtime) = Handle::try_current()
    {
        runtime.spawn(async {});
    }
}

/// Lets other threads run the tasks that wait for this thread. A task calls it before long work.
pub(super) fn break_chain() {
    let Some(head) = replace_head(None) else { return };
    let waiting = head.take_waiting(State::Closed);
    if waiting[0].is_some() {
        waiting.iter().flatten().for_each(|task| task.tokio_waker.wake_by_ref());
        // Tokio keeps the newest task for this thread.
        tokio::spawn(async {});
    }
}

#[cfg(test)]
mod tests;
