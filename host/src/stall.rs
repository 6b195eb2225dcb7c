//! Whether a directory's disk hangs, and how callers stop waiting for it. Both hosts use this type.
//!
//! A disk is stalled while one of its file operations has taken longer than its time-out. The stall ends when that
//! operation returns.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use crate::{DiskGone, Fs};

/// A job that returns None if its caller has withdrawn it.
pub(crate) type Withdrawable<T> = Box<dyn FnOnce(&Fs) -> Option<T> + Send>;

#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// 0 if the disk never counts as stalled.
    timeout_ms: AtomicU64,
    is_stalled: AtomicBool,
    changed: Notify,
}

impl Stall {
    pub(crate) fn set_timeout(&self, timeout: Duration) {
        self.timeout_ms.store(u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Records the age of the oldest operation that is running.
    pub(crate) fn observe(&self, age: Duration) {
        let timeout = Duration::from_millis(self.timeout_ms.load(Ordering::Relaxed));
        let is_stalled = !timeout.is_zero() && age >= timeout;
        if self.is_stalled.swap(is_stalled, Ordering::SeqCst) != is_stalled {
            self.changed.notify_waiters();
        }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::SeqCst)
    }

    pub(crate) async fn until(&self, is_stalled: bool) {
        loop {
            let changed = self.changed.notified();
            if self.is_stalled() == is_stalled {
                return;
            }
            changed.await;
        }
    }

    /// Polls `work` at least once, and then until it ends or the disk is stalled.
    pub(crate) async fn unless<T>(&self, work: impl Future<Output = T>) -> Result<T, DiskGone> {
        // The caller decides whether `work` may be cancelled.
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = self.until(true) => Err(DiskGone),
        }
    }

    /// Runs a job that only reads. The caller does not wait for it during a stall.
    pub(crate) async fn read<T>(
        &self,
        job: impl Future<Output = Result<T, DiskGone>>,
    ) -> Result<T, DiskGone> {
        if self.is_stalled() {
            return Err(DiskGone);
        }
        self.unless(job).await?
    }

    /// Runs a job through `submit`. A stall withdraws the job if it has not started, so an error means that it wrote
    /// nothing.
    pub(crate) async fn write<T: 'static, F: Future<Output = Result<Option<T>, DiskGone>>>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
        submit: impl FnOnce(Withdrawable<T>) -> F,
    ) -> Result<T, DiskGone> {
        if self.is_stalled() {
            return Err(DiskGone);
        }
        let is_taken = Arc::new(AtomicBool::new(false));
        let of_job = Arc::clone(&is_taken);
        let mut result =
            pin!(submit(Box::new(move |fs| (!of_job.swap(true, Ordering::SeqCst)).then(|| job(fs)))));
        let done = match self.unless(&mut result).await {
            Ok(done) => done,
            Err(_) if is_taken.swap(true, Ordering::SeqCst) => result.await,
            Err(gone) => Err(gone),
        };
        done?.ok_or(DiskGone)
    }
}
