//! Distinguishes a broker that hangs from a request that takes long.
//!
//! While a request waits, the probe sends ApiVersions on a separate connection, to which a working broker responds
//! immediately. All clients share the probe, so only the first one waits for a broker that hangs.

use std::sync::Arc;
use std::time::Duration;

use host::{Host, Instant};
use protocol::messages::ApiVersionsRequest;
use tokio::sync::watch;
use wire::client::Node;

pub(crate) struct Probe {
    host: Host,
    node: Node,
    /// When the ping that has no response yet was sent.
    sent: watch::Sender<Option<Instant>>,
}

impl Probe {
    pub(crate) fn new(host: &Host, node: Node) -> Probe {
        Probe { host: host.clone(), node, sent: watch::Sender::new(None) }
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
                probe.sent.send_replace(Some(probe.host.clock().now()));
                let _ = session.call_up_to(0, &ApiVersionsRequest::default()).await;
            }
            probe.sent.send_replace(None);
        });
    }
}
