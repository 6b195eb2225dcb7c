//! Work that continues while its owner waits for something else, and that ends with its owner.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use host::{Host, Task};

/// A panic of the work becomes one of the owner, so a node survives it like that of any delivery.
pub(crate) struct Background<T>(Task<T>);

impl<T: Send + 'static> Background<T> {
    pub(crate) fn spawn(host: &Host, name: &'static str, work: BoxFuture<'static, T>) -> Background<T> {
        Background(host.spawn_isolated(name, work))
    }
}

impl<T> Future for Background<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        Pin::new(&mut self.0).poll(context).map(|ended| ended.expect("only its owner aborts the task"))
    }
}

impl<T> Drop for Background<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
