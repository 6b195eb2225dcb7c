//! Lets jobs for different logs run at the same time, and keeps them apart from jobs for the whole directory.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use crate::Fs;

/// The jobs for one set of files, such as a log. Each of them must hold one lock while it uses the files.
#[derive(Debug, Default)]
pub struct Lane {
    /// Slow jobs that are queued or running. A caller would block its thread while it waits for their lock.
    slow_jobs: Arc<AtomicUsize>,
}

/// Separates the jobs in lanes from the exclusive jobs of a directory.
#[derive(Default)]
pub(super) struct Gate {
    /// Exclusive jobs that are queued or running.
    exclusive_jobs: Arc<AtomicUsize>,
    running: Arc<RwLock<()>>,
}

/// Counts a job until it has run or is dropped.
struct Pending(Arc<AtomicUsize>);

impl Pending {
    fn new(count: &Arc<AtomicUsize>) -> Pending {
        count.fetch_add(1, Ordering::SeqCst);
        Pending(Arc::clone(count))
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Distinguishes the lanes that exist at the same time.
pub(crate) type LaneId = usize;

impl Lane {
    pub(crate) fn id(&self) -> LaneId {
        Arc::as_ptr(&self.slow_jobs).addr()
    }

    /// Closes the lane to callers until the returned job has run.
    pub(super) fn slow<T, F: FnOnce(&Fs) -> T>(&self, job: F) -> impl FnOnce(&Fs) -> T + use<T, F> {
        let pending = Pending::new(&self.slow_jobs);
        move |fs| {
            let _pending = pending;
            job(fs)
        }
    }
}

impl Gate {
    /// Permits the caller to run a job in `lane`. None if the job must wait in the queue.
    pub(super) fn enter(&self, lane: &Lane) -> Option<RwLockReadGuard<'_, ()>> {
        let is_zero = |count: &AtomicUsize| count.load(Ordering::SeqCst) == 0;
        if !is_zero(&self.exclusive_jobs) || !is_zero(&lane.slow_jobs) {
            return None;
        }
        self.running.try_read().ok()
    }

    /// Closes all lanes to callers until the returned job has run. The job first waits for those that have entered.
    pub(super) fn exclusive<T, F: FnOnce(&Fs) -> T>(&self, job: F) -> impl FnOnce(&Fs) -> T + use<T, F> {
        let pending = Pending::new(&self.exclusive_jobs);
        let running = Arc::clone(&self.running);
        move |fs| {
            let _pending = pending;
            // After a panic the lock stays poisoned until the next exclusive job, and jobs in lanes are queued.
            let _alone = running.write().unwrap_or_else(PoisonError::into_inner);
            running.clear_poison();
            job(fs)
        }
    }
}
