//! Measures the free space of each log directory, more often the less is left. `disks/free_space.rs` holds the result.

use std::sync::Arc;
use std::time::Duration;

use metadata::deliveries::Delivery;
use protocol::bounds;
use replica::disks::free_space::Room;
use replica::disks::log_dirs::Dir;
use replica::replication::local_logs::LocalLogs;

/// Checks all log dirs until shutdown. Low space triggers retention immediately.
pub(crate) async fn run(logs: &LocalLogs) {
    loop {
        let mut wait = bounds::LOG_DIR_CHECK_INTERVAL_MAX;
        for dir in logs.log_dirs.all().filter(|dir| dir.is_usable()) {
            let (was_short, was_nearly_full) = (dir.room.is_short(), dir.room.is_nearly_full());
            let Some(margin_ms) = check_dir(logs, dir).await else { continue };
            let path = dir.files.path().display();
            match (was_short, dir.room.is_short()) {
                (false, true) => {
                    logging::error!( dir = %path, free_bytes = dir.room.free_bytes(), free_inodes = dir.room.too_few_inodes(), "disk space is low; rejecting produce requests (weir.log.dir.reserve.bytes)");
                    logs.log_dirs.became_short.notify_one();
                }
                (true, false) => {
                    logging::info!( dir = %path, "disk space is available again")
                }
                _ => {}
            }
            if !was_nearly_full
                && dir.room.is_nearly_full()
                && Delivery::all(&logs.metadata.current()).next().is_some()
            {
                logging::warn!( dir = %path, free_bytes = dir.room.free_bytes(), "disk is nearly full; retention no longer waits for deliveries (weir.delivery.retention.hold.ms)");
                logs.log_dirs.became_short.notify_one();
            }
            wait = wait.min(Duration::from_millis(margin_ms));
        }
        logs.host.clock().sleep(wait.max(bounds::LOG_DIR_CHECK_INTERVAL_MIN)).await;
    }
}

async fn check_dir(logs: &LocalLogs, dir: &Arc<Dir>) -> Option<u64> {
    let image = logs.metadata.current();
    let configs = logs.configs(&image);
    let reserve_bytes = match configs.value("weir.log.dir.reserve.bytes") {
        protocol::config::Value::Long(bytes) => u64::try_from(bytes).unwrap_or(0),
        _ => 0,
    };
    let written_bytes = dir.room.written_bytes();
    let room = Room { logs: logs.replicas.count() as u64, written_bytes, ..measure(logs, dir).await? };
    Some(dir.room.see(room, reserve_bytes))
}

/// Uses a task of its own, which a disk that hangs can block without delaying the checks of other disks.
async fn measure(logs: &LocalLogs, dir: &Arc<Dir>) -> Option<Room> {
    let of_task = Arc::clone(dir);
    let measured = logs.host.spawn("free space", async move { room_of(&of_task).await });
    dir.disk.unless_stalled(measured).await?.ok()?
}

/// None if the disk fails or is stalled.
pub(super) async fn room_of(dir: &Dir) -> Option<Room> {
    let (path, was_nearly_full) = (dir.files.path().to_owned(), dir.room.is_nearly_full());
    let measure = move |fs: &host::Fs| {
        if was_nearly_full {
            fs.adjust_ballast(&path);
        }
        Room::measure(fs, &path)
    };
    dir.disk.read(measure).await.ok()?
}
