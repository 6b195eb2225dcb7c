//! Keeps background work from delaying requests.
//!
//! Of tokio's idle threads, one watches the sockets and timers. When an event wakes it, no other thread takes over. If it
//! then visits thousands of partitions, requests wait although the other threads are idle.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::Host;

/// Waking a thread costs about a fifth of this.
const SLOW_POLL: Duration = Duration::from_micros(100);
/// Slow polls of a task alternate with fast ones, for example those that wait for a disk job.
const FAST_POLLS_MAX: u8 = 8;

/// A future that wakes another thread before each poll, unless its recent polls were fast.
pub struct Background<F> {
    host: Host,
    future: Pin<Box<F>>,
    /// The number of polls since the last slow one.
    fast_polls: u8,
}

impl Host {
    /// Marks a future that no request waits for and that may compute for a long time.
    pub fn background<F: Future>(&self, future: F) -> Background<F> {
        Background { host: self.clone(), future: Box::pin(future), fast_polls: 0 }
    }
}

impl<F: Future> Future for Background<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        if self.fast_polls < FAST_POLLS_MAX {
            self.host.inner.spawner.wake_idle_thread();
        }
        let began = self.host.clock().now();
        let polled = self.future.as_mut().poll(cx);
        let is_slow = self.host.clock().now() - began >= SLOW_POLL;
        self.fast_polls = if is_slow { 0 } else { self.fast_polls.saturating_add(1) };
        polled
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_while_a_background_task_blocks_the_thread_that_watched_them() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        runtime.expect("a runtime starts").block_on(async {
            let host = crate::real::host();
            let (fired, heard) = std::sync::mpsc::channel();
            let (first, second) = (host.clock().clone(), host.clock().clone());
            let blocking = host.background(async move {
                first.sleep(Duration::from_millis(50)).await;
                heard.recv_timeout(Duration::from_secs(20))
            });
            let blocking = host.spawn("blocking", blocking);
            host.spawn("timer", async move {
                second.sleep(Duration::from_millis(300)).await;
                fired.send(())
            });
            assert_eq!(blocking.await, Ok(Ok(())));
        });
    }
}
