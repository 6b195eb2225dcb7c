//! Gives hyper the tasks and timers of a host.

use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use host::Host;
use hyper::rt::{Executor, Sleep, Timer};

#[derive(Clone)]
pub(crate) struct Runtime {
    host: Host,
    /// Stands for the start of the host's clock. hyper uses only differences between instants.
    origin: Instant,
}

impl Runtime {
    #[allow(clippy::disallowed_methods)] // There is no other way to create an `Instant`. Its value has no effect.
    pub(crate) fn new(host: &Host) -> Runtime {
        Runtime { host: host.clone(), origin: Instant::now() }
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Runtime {
    fn execute(&self, future: F) {
        self.host.spawn_isolated("http task", future);
    }
}

impl Timer for Runtime {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        let deadline = host::Instant::from_start(deadline.saturating_duration_since(self.origin));
        Box::pin(HostSleep(Mutex::new(self.host.clock().sleep_until(deadline))))
    }

    fn now(&self) -> Instant {
        self.origin + self.host.clock().now().since_start()
    }
}

/// hyper requires `Sync`. The mutex is never locked.
struct HostSleep(Mutex<Pin<Box<dyn Future<Output = ()> + Send>>>);

impl Future for HostSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner).as_mut().poll(cx)
    }
}

impl Sleep for HostSleep {}
