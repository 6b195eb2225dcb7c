//! Fences brokers whose session has expired. Runs on the active controller.
//!
//! A broker without a connection may be dead, or only reconnecting. The controller connects to its listener to find out:
//!
//! | the listener | the broker has this long to reconnect |
//! |---|---|
//! | keeps the connection open | the rest of its session |
//! | refuses or closes it | 100 ms, or eight round trips |
//! | cannot be reached | a third of a session |

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use protocol::bounds;

use crate::decide;
use crate::node::Node;

/// The check interval when there are no sessions.
const IDLE: Duration = Duration::from_secs(1);
/// Enough for TCP, TLS, ApiVersions, SCRAM and a heartbeat.
const RECONNECT_ROUND_TRIPS: u32 = 8;
/// How long the first probe stays connected. A dying process may accept a connection and never reset it.
const HOLD_MIN: Duration = Duration::from_millis(50);

/// Why a broker is probed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Suspicion {
    /// Its last connection has closed.
    Disconnected,
    /// If the last active controller was a combined node, its broker failed too, and no controller saw that.
    Failover,
}

/// The result of a probe.
enum Listener {
    Open,
    Gone { round_trip: Duration },
    Unreachable,
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let mut active = node.active.clone();
    loop {
        let epoch = match active.wait_for(|active| active.here).await {
            Ok(active) => active.epoch,
            // The writer has stopped, so this controller is stopping.
            Err(_) => return,
        };
        begin(&node);
        while node.active().here && node.active().epoch == epoch {
            let now = node.host.clock().now();
            let silent = node.liveness.lock().expire(now);
            for (broker, broker_epoch) in silent {
                fence(&node, broker, broker_epoch).await;
            }
            let next = node.liveness.lock().next_deadline().unwrap_or(now + IDLE).min(now + IDLE);
            tokio::select! {
                biased;
                () = node.wake_fencing.notified() => {}
                _ = active.changed() => {}
                () = node.host.clock().sleep_until(next) => {}
            }
        }
    }
}

/// Gives every broker the full time-out, because a controller failover breaks all connections.
fn begin(node: &Arc<Node>) {
    let image = node.publisher.committed().image;
    let now = node.host.clock().now();
    let brokers = image.cluster.brokers().map(|b| (b.id, b.epoch, b.fenced));
    node.liveness.lock().begin(brokers, now);
    *node.log_reports.lock() = Default::default();
    for broker in image.cluster.brokers().filter(|broker| !broker.fenced) {
        start_probe(node, (broker.id, broker.epoch), Suspicion::Failover);
    }
}

/// Shortens the session of a broker without a connection if there is further evidence that it is dead.
pub(crate) fn start_probe(node: &Arc<Node>, (id, epoch): (i32, i64), suspicion: Suspicion) {
    let image = node.publisher.committed().image;
    let listener = image.cluster.broker(id).and_then(|broker| {
        let named = node.broker_listener.as_ref().and_then(|name| broker.listener(name));
        named.or(broker.listeners.first())
    });
    if let Some(listener) = listener {
        let address = protocol::config::address_of(&listener.host, listener.port);
        node.host.spawn("controller probe", probe(node.clone(), (id, epoch), address, suspicion));
    }
}

/// Ends with the broker's session at the latest.
async fn probe(node: Arc<Node>, (id, epoch): (i32, i64), address: String, suspicion: Suspicion) {
    let clock = node.host.clock();
    let (began, unreachable_max, mut hold) = (clock.now(), node.liveness.lock().timeout() / 3, HOLD_MIN);
    let reconnect_wait = match suspicion {
        Suspicion::Disconnected => bounds::CONTROLLER_RECONNECT_WAIT,
        // The brokers must first find this controller.
        Suspicion::Failover => bounds::CONTROLLER_PROBE_WAIT,
    };
    while node.active().here && node.liveness.lock().is_disconnected(id, epoch) {
        let probed_at = clock.now();
        let deadline = match connect(&node, &address, unreachable_max, hold).await {
            Listener::Open => {
                hold = (2 * hold).min(bounds::CONTROLLER_PROBE_WAIT);
                continue;
            }
            Listener::Gone { round_trip } if node.liveness.lock().trusts_refusal(id, epoch) => {
                tracing::info!(broker = id, %address, "connection to a broker was refused");
                (began + reconnect_wait).max(clock.now() + RECONNECT_ROUND_TRIPS * round_trip)
            }
            _ if suspicion == Suspicion::Failover => return,
            Listener::Gone { .. } | Listener::Unreachable => probed_at + unreachable_max,
        };
        node.liveness.lock().is_missing(id, epoch, deadline);
        node.wake_fencing.notify_one();
        return;
    }
}

/// Stays connected for `hold`, because a proxy also accepts connections for a dead broker, and then closes them.
async fn connect(node: &Node, address: &str, limit: Duration, hold: Duration) -> Listener {
    let clock = node.host.clock();
    let began = clock.now();
    let connected = clock.timeout(limit, node.host.net().connect(address)).await;
    let round_trip = clock.now() - began;
    match connected {
        Ok(Ok(stream)) => {
            let (mut read, _write) = stream.split();
            // A broker never sends first.
            let mut buffer = bytes::BytesMut::with_capacity(1);
            match clock.timeout(hold + 2 * round_trip, read.read_into(&mut buffer)).await {
                Ok(Ok(0) | Err(_)) => Listener::Gone { round_trip },
                Ok(Ok(_)) => Listener::Unreachable,
                Err(_) => Listener::Open,
            }
        }
        Ok(Err(error))
            if matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset) =>
        {
            Listener::Gone { round_trip }
        }
        Ok(Err(_)) | Err(_) => Listener::Unreachable,
    }
}

async fn fence(node: &Node, broker: i32, epoch: i64) {
    tracing::info!(broker, epoch, "fencing a broker whose session expired");
    node.timed_out_heartbeats.fetch_add(1, Ordering::Relaxed);
    let fenced = node.perform(move |context, _| {
        // Do not fence a new incarnation that has registered in the meantime.
        let is_same = context.image.cluster.broker(broker).is_some_and(|b| b.epoch == epoch);
        let nothing = decide::Decision { records: Vec::new(), response: () };
        Ok(if is_same { decide::fence_broker(context, broker) } else { nothing })
    });
    if let Err(error) = fenced.await {
        tracing::info!(broker, %error, "failed to fence a broker whose session expired");
        // Retry later if this controller is still active.
        node.liveness.lock().watch(broker, epoch, node.host.clock().now());
    }
}
