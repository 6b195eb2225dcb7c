//! Distinguishes a broker that hangs from a request that takes long.
//!
//! While a request waits, the probe sends ApiVersions on a separate connection, to which a working broker responds
//! immediately. All clients share the probe, so only the first one waits for a broker that hangs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use host::{Host, Instant};
use protocol::messages::ApiVersionsRequest;
use tokio::sync::watch;
use wire::client::Node;

/// A slower ping shows a broker that has hung, not its distance.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

pub(crate) struct Probe {
    host: Host,
    node: Node,
    /// When the ping that has no response yet was sent.
    sent: watch::Sender<Option<Instant>>,
    fastest_ping_ms: AtomicU64,
}

impl Probe {
    pub(crate) fn new(host: &Host, node: Node) -> Probe {
        Probe {
            host: host.clone(),
            node,
            sent: watch::Sender::new(None),
            fastest_ping_ms: AtomicU64::new(u64::MAX),
        }
    }

    pub(crate) fn round_trip(&self) -> Option<Duration> {
        Some(Duration::from_millis(self.fastest_ping_ms.load(Ordering::Relaxed)))
            .filter(|it| *it <= ROUND_TRIP_MAX)
    }

    /// Completes after three quarters of `wait` without a sign of life. The caller needs the rest for other brokers.
    pub(crate) async fn until_hung(self: Arc<Self>, wait: Duration) {
        let (clock, mut sent) = (self.host.clock(), self.sent.subscribe());
        loop {
            let pending = *sent.borrow_and_update();
            match pending {
                Some(since) if clock.timeout_at(since + wait * 5 / 8, sent.changed()).await.is_err() => {
                    return;
                }
                Some(_) => {}
                None => {
                    clock.sleep(wait / 8).await;
                    self.ping();
                }
            }
        }
    }

    /// Does nothing if a ping is in flight.
    fn ping(self: &Arc<Self>) {
        let now = self.host.clock().now();
        if !self.sent.send_if_modified(|sent| sent.is_none() && sent.replace(now).is_none()) {
            return;
        }
        let probe = Arc::clone(self);
        self.host.spawn_isolated("console probe", async move {
            // An error is not silence: the waiting request gets its own.
            if let Ok(session) = probe.node.session().await {
                // A completed handshake is a sign of life, and took several round trips.
                let began = probe.host.clock().now();
                probe.sent.send_replace(Some(began));
                if session.call_up_to(0, &ApiVersionsRequest::default()).await.is_ok() {
                    let took = probe.host.clock().now() - began;
                    probe.fastest_ping_ms.fetch_min(took.as_millis() as u64, Ordering::Relaxed);
                }
            }
            probe.sent.send_replace(None);
        });
    }
}
