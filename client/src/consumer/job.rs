//! A task that ends with its owner.

use std::pin::Pin;
use std::task::{Context, Poll};

use host::{Host, Task, TaskEnded};

/// Runs while the application does not poll. Dropping it aborts the task.
pub(super) struct Job<T>(Task<T>);

impl<T: Send + 'static> Job<T> {
    pub(super) fn spawn(
        host: &Host,
        name: &'static str,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Job<T> {
        Job(host.spawn(name, work))
    }
}

impl<T> Future for Job<T> {
    type Output = Result<T, TaskEnded>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context)
    }
}

impl<T> Drop for Job<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
