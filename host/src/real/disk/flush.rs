//! Group commit: syncs a directory's files concurrently with its jobs.
//!
//! A sync is released once all earlier jobs have run, and does not block later jobs. All requests that arrive for a
//! file while it is being synced share the next fdatasync. Different files are synced in parallel, so the file system's
//! journal can combine them into one commit.
//!
//!     a.log  [ syncing ]  waiting: 3 callers -> one fdatasync
//!     b.log  [ syncing ]  waiting: none
//!
//! After a sync fails, all later syncs in the directory fail. The kernel reports an error only once, the caller may not
//! have waited for the result, and the file may have been reopened since.
//!
//! **Invariant:** the result of a sync comes from an fdatasync that began after the sync was released.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar};
use std::time::Instant;

use tokio::sync::oneshot;

use super::{SLOW_FROM, SLOW_THREADS_MAX, start_thread};
use crate::{File, Mutex};

/// Files of one directory that are synced at the same time, unless syncs are slow.
pub(super) const FLUSH_THREADS_MAX: usize = 4;

type Waiter = oneshot::Sender<io::Result<()>>;
type SyncFile = Box<dyn Fn(&File) -> io::Result<()> + Send + Sync>;

#[derive(Default)]
struct State {
    /// Files to sync, oldest first, with their waiting callers.
    waiting: VecDeque<(File, Vec<Waiter>)>,
    /// Files with an fdatasync in progress. A second one would only contend for the same pages.
    syncing: Vec<File>,
    /// The error of a failed sync.
    failed: Option<io::Error>,
    threads: usize,
    /// The last sync was slow.
    is_slow: bool,
    closed: bool,
}

pub(super) struct Flushes {
    state: Mutex<State>,
    wake: Condvar,
    /// Normally `File::sync`. Tests replace it to count and delay the calls.
    sync_file: SyncFile,
}

impl Flushes {
    pub(super) fn new(sync_file: impl Fn(&File) -> io::Result<()> + Send + Sync + 'static) -> Arc<Flushes> {
        let sync_file = Box::new(sync_file);
        Arc::new(Flushes { state: Mutex::default(), wake: Condvar::new(), sync_file })
    }

    /// Requests a sync of `file` that starts no earlier than this call.
    pub(super) fn push(self: &Arc<Flushes>, file: File, waiter: Waiter) {
        let mut state = self.state.lock();
        if let Some(error) = &state.failed {
            // The caller may have stopped waiting.
            let _ = waiter.send(Err(copy(error)));
            return;
        }
        if let Some((_, waiters)) = state.waiting.iter_mut().find(|(waiting, _)| waiting.is_same(&file)) {
            waiters.push(waiter);
            return;
        }
        state.waiting.push_back((file, vec![waiter]));
        self.add_threads(&mut state);
        self.wake.notify_one();
    }

    fn add_threads(self: &Arc<Flushes>, state: &mut State) {
        let threads_max = if state.is_slow { SLOW_THREADS_MAX } else { FLUSH_THREADS_MAX };
        while state.threads < threads_max.min(state.syncing.len() + state.waiting.len()) {
            state.threads += 1;
            let this = Arc::clone(self);
            start_thread("weir-flush", move || this.work());
        }
    }

    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.wake.notify_all();
    }

    fn work(self: &Arc<Flushes>) {
        let mut state = self.state.lock();
        loop {
            let State { waiting, syncing, .. } = &*state;
            let next = waiting.iter().position(|(file, _)| !syncing.iter().any(|s| s.is_same(file)));
            if let Some((file, waiters)) = next.and_then(|index| state.waiting.remove(index)) {
                state.syncing.push(file.clone());
                let failed = state.failed.as_ref().map(|error| Err(copy(error)));
                drop(state);
                let began = Instant::now();
                let result = failed.unwrap_or_else(|| (self.sync_file)(&file));
                state = self.state.lock();
                if let Err(error) = &result {
                    state.failed = Some(copy(error));
                }
                // This thread handles new requests for the file: it checks the queue again before it sleeps.
                state.syncing.retain(|s| !s.is_same(&file));
                send_result(waiters, &result);
                state.is_slow = began.elapsed() >= SLOW_FROM;
                self.add_threads(&mut state);
            } else if state.closed || state.threads > FLUSH_THREADS_MAX {
                state.threads -= 1;
                return;
            } else {
                state = self.wake.wait(state).expect("the lock is never poisoned");
            }
        }
    }
}

fn send_result(waiting: Vec<Waiter>, result: &io::Result<()>) {
    for sender in waiting {
        // The caller may have stopped waiting.
        let _ = sender.send(result.as_ref().copied().map_err(copy));
    }
}

fn copy(error: &io::Error) -> io::Error {
    error.raw_os_error().map_or_else(|| error.kind().into(), io::Error::from_raw_os_error)
}
