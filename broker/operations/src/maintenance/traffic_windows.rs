//! Keeps the period over which replicas report their traffic between five and ten minutes.

use std::time::Duration;

use replica::replication::local_logs::LocalLogs;

const INTERVAL: Duration = Duration::from_secs(300);

/// Runs until the broker stops.
pub(crate) async fn run(logs: &LocalLogs) {
    loop {
        logs.host.clock().sleep(INTERVAL).await;
        for partition in logs.replicas.all() {
            partition.advance_traffic_period();
        }
    }
}
