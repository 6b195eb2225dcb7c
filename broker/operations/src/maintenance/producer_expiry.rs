//! Expires producers that have been idle for `producer.id.expiration.ms`. Runs every
//! `producer.id.expiration.check.interval.ms`.

use std::time::Duration;

use replica::replication::local_logs::LocalLogs;

/// Runs until the broker stops.
pub(crate) async fn run(logs: &LocalLogs) {
    let interval_ms = logs.config.server.int("producer.id.expiration.check.interval.ms");
    let interval = Duration::from_millis(u64::try_from(interval_ms).unwrap_or(0).max(1));
    loop {
        logs.host.clock().sleep(interval).await;
        let image = logs.metadata.current();
        for partition in logs.replicas.all() {
            let settings = logs.settings(&partition, &image);
            // This fails only if the disk is gone or stalled.
            let _ = partition.expire_producers(settings).await;
        }
    }
}
