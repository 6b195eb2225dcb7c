//! Applies retention to one log at a time. Runs every `log.retention.check.interval.ms`, and immediately when a log dir
//! runs low on space.

use std::time::Duration;

use replica::replication::deleted_files;
use replica::replication::local_logs::LocalLogs;

/// An operator who deletes records or shortens a retention is waiting for the space.
const LOW_SPACE_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until the broker stops.
pub(crate) async fn run(logs: &LocalLogs) {
    let server = &logs.config.server;
    let pause = |name: &str| Duration::from_millis(u64::try_from(server.long(name)).unwrap_or(0));
    logs.host.clock().sleep(pause("log.initial.task.delay.ms")).await;
    loop {
        clean_up(logs).await;
        // Cancellation is safe: the notification only triggers an earlier check.
        let wait = pause("log.retention.check.interval.ms");
        let is_short = logs.log_dirs.all().any(|dir| dir.room.is_short());
        let wait = if is_short { wait.min(LOW_SPACE_INTERVAL) } else { wait };
        let _ = logs.host.clock().timeout(wait, logs.log_dirs.became_short.notified()).await;
    }
}

async fn clean_up(logs: &LocalLogs) {
    let image = logs.metadata.current();
    for partition in logs.replicas.all() {
        let settings = logs.settings(&partition, &image);
        let delay = settings.file_delete_delay;
        let now_ms = logs.expiry_time_ms();
        let needs_space = logs.is_nearly_full(&partition);
        let hold = logs.hold(&partition).filter(|_| !needs_space);
        let Some(cleaned) =
            partition.unless_stalled(partition.clean_up(settings, hold, needs_space, now_ms)).await
        else {
            continue;
        };
        deleted_files::remove_later(&logs.host, &logs.log_dirs, &partition, delay);
        match cleaned {
            Ok(0) => {}
            Ok(segments) => {
                let log_start = partition.offsets().log_start;
                let (topic, index) = (&partition.topic, partition.id.partition);
                logging::info!( %topic, partition = index, segments, %log_start, "old segments deleted");
            }
            Err(error) => partition.operation_failed(&logs.log_dirs, &error),
        }
    }
}
