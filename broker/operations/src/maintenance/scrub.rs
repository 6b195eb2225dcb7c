//! Checks stored batches in the background: all of them once in `weir.log.scrub.interval.ms`, and those that a reader
//! fetches repeatedly. After the check of a replica, it compares it with the other replicas and the bucket.
//!
//! Each replica has a fixed moment in the interval, by the wall clock. A restart therefore does not begin the work again,
//! and nothing needs to be stored.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{join_all, join3};
use host::Backoff;
use metadata::Image;
use protocol::config::Value;
use protocol::ids::PartitionId;
use replica::partition::comparison::Counterpart;
use replica::partition::{CHECK_STEP_BYTES, Partition, Role, Suspect};
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::Peers;
use storage::{CheckPoint, Depth};
use wire::client::ClientSecurity;

use super::comparison::{Purpose, compare};

const RATE: &str = "weir.log.scrub.bytes.per.second";
const INTERVAL: &str = "weir.log.scrub.interval.ms";
const CHECK_INTERVAL_MS_MAX: u64 = 60_000;
const CHANGED_WAIT_MIN: Duration = Duration::from_millis(250);
const CHANGED_WAIT_MAX: Duration = Duration::from_secs(600);
/// A step counts as at least this many bytes.
const STEP_BYTES_MIN: u64 = 64 << 10;
/// Limits the checks that clients can cause in one log dir.
const SUSPECT_BYTES_PER_SECOND: u64 = 16 << 20;

/// Runs until the broker stops. Log dirs do not wait for each other.
pub(crate) async fn run(logs: &LocalLogs, security: Option<ClientSecurity>) {
    let (dirs, peers) = (logs.log_dirs.all().map(|dir| dir.files.path()), Peers::new(logs, security));
    join_all(dirs.map(|dir| {
        join3(scrub(logs, &peers, dir), compare_changed(logs, &peers, dir), check_suspects(logs, dir))
    }))
    .await;
}

fn setting(logs: &LocalLogs, image: &Image, name: &str) -> u64 {
    match logs.configs(image).value(name) {
        Value::Long(value) => u64::try_from(value).unwrap_or(0),
        _ => 0,
    }
}

/// Sleeps, but only until a setting gets another value.
async fn sleep_while(logs: &LocalLogs, duration: Duration, name: &str, value: u64) {
    let clock = logs.host.clock();
    logs.metadata.wait_for(clock, clock.now() + duration, |image| setting(logs, image, name) != value).await;
}

fn time_for(bytes: u64, bytes_per_second: u64) -> Duration {
    Duration::from_secs_f64(bytes.max(STEP_BYTES_MIN) as f64 / bytes_per_second as f64)
}

/// How much of a log one step of the scrub reads.
pub(super) fn step_bytes(logs: &LocalLogs) -> u64 {
    (setting(logs, &logs.metadata.applied(), RATE) / 4).clamp(STEP_BYTES_MIN, CHECK_STEP_BYTES)
}

/// Waits as long as reading these bytes takes at the rate of the scrub. Returns false if the scrub is turned off.
pub(super) async fn pause(logs: &LocalLogs, bytes: u64) -> bool {
    let rate = setting(logs, &logs.metadata.applied(), RATE);
    if rate > 0 {
        sleep_while(logs, time_for(bytes, rate), RATE, rate).await;
    }
    is_on(logs)
}

/// The bytes of a partition that the scrub may download in one interval, if its disk no longer has them. All such
/// partitions of a log dir share half of the interval.
pub(super) fn bucket_share(logs: &LocalLogs, partition: &Partition) -> u64 {
    let (image, place) = (logs.metadata.applied(), partition.place());
    let bytes = setting(logs, &image, RATE).saturating_mul(setting(logs, &image, INTERVAL)) / 1000 / 2;
    let mut sharing = logs.replicas.all();
    sharing
        .retain(|p| p.has_remote_records() && p.role() == Role::Leader && p.place().log_dir == place.log_dir);
    bytes / sharing.len().max(1) as u64
}

fn is_on(logs: &LocalLogs) -> bool {
    setting(logs, &logs.metadata.applied(), RATE) > 0
}

/// Whether the moment of a replica lies between two times. The replicas of a partition have different moments.
fn is_due(id: PartitionId, node_id: i32, (from_ms, to_ms): (i64, i64), interval_ms: u64) -> bool {
    let key = id.topic_id.0 as u64
        ^ u64::from(id.partition.unsigned_abs())
        ^ u64::from(node_id.unsigned_abs()) << 32;
    let moment = (u128::from(key.wrapping_mul(0x9e37_79b9_7f4a_7c15)) * u128::from(interval_ms)) >> 64;
    let period = |ms: i64| (i128::from(ms) - moment as i128).div_euclid(i128::from(interval_ms.max(1)));
    period(from_ms) < period(to_ms)
}

async fn scrub(logs: &LocalLogs, peers: &Peers, log_dir: &Path) {
    let clock = logs.host.clock();
    let mut now_ms = clock.wall_ms();
    loop {
        let interval_ms = setting(logs, &logs.metadata.applied(), INTERVAL);
        let pause = Duration::from_millis((interval_ms / 4).clamp(1, CHECK_INTERVAL_MS_MAX));
        sleep_while(logs, pause, INTERVAL, interval_ms).await;
        let passed = (std::mem::replace(&mut now_ms, clock.wall_ms()), now_ms);
        let mut due = logs.replicas.all();
        due.retain(|partition| is_due(partition.id, logs.config.node_id, passed, interval_ms));
        // A deleted replica must not keep its files open while it waits.
        let due: Vec<PartitionId> =
            due.into_iter().filter(|p| p.place().log_dir == log_dir).map(|p| p.id).collect();
        for id in due {
            let Some(partition) = logs.replicas.find(id) else { continue };
            scrub_log(logs, &partition).await;
            for with in [Counterpart::Replicas, Counterpart::Bucket] {
                if is_on(logs) && !logs.log_dirs.is_offline(log_dir) {
                    compare((logs, peers), &partition, with, Purpose::Scrub).await;
                }
            }
        }
    }
}

/// A start cannot distinguish a lost segment from a compacted one. If it has found changed files, each compacted
/// replica is therefore compared as soon as it is in sync.
async fn compare_changed(logs: &LocalLogs, peers: &Peers, log_dir: &Path) {
    if !logs.log_dirs.dir(log_dir).is_some_and(|dir| dir.files.was_changed()) {
        return;
    }
    let is_due = |p: &Arc<Partition>| {
        p.place().log_dir == log_dir && logs.settings(p, &logs.metadata.applied()).compacted
    };
    let mut due: Vec<PartitionId> = logs.replicas.all().into_iter().filter(is_due).map(|p| p.id).collect();
    let mut backoff = Backoff::new(logs.host.entropy(), CHANGED_WAIT_MIN, CHANGED_WAIT_MAX);
    while !due.is_empty() {
        logs.host.clock().sleep(backoff.next_wait()).await;
        for id in std::mem::take(&mut due) {
            let Some(partition) = logs.replicas.find(id) else { continue };
            let report = compare((logs, peers), &partition, Counterpart::Replicas, Purpose::Loss).await;
            due.extend((!report.omissions.is_empty()).then_some(id));
        }
    }
}

async fn scrub_log(logs: &LocalLogs, partition: &Arc<Partition>) {
    let offsets = partition.offsets();
    let mut point = CheckPoint::at(offsets.log_start.0);
    while point.offset < offsets.log_end.0 && is_on(logs) {
        let checked = check(logs, partition, point, step_bytes(logs), Depth::Disk).await;
        let Some((next, bytes)) = checked else { return };
        partition.dir_damage().scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
        point = next;
        pause(logs, bytes).await;
    }
}

async fn check_suspects(logs: &LocalLogs, log_dir: &Path) {
    let dir = logs.replicas.damage.of(log_dir);
    loop {
        let Suspect { id, offset, bytes } = dir.next_suspect().await;
        let Some(partition) = logs.replicas.find(id) else { continue };
        let checked = check(logs, &partition, CheckPoint::at(offset), bytes, Depth::Records).await;
        drop(partition);
        let bytes = checked.map_or(0, |(_, bytes)| bytes);
        logs.host.clock().sleep(time_for(bytes, SUSPECT_BYTES_PER_SECOND)).await;
    }
}

/// Returns where the check ended and the bytes that it read. None if it cannot continue.
async fn check(
    logs: &LocalLogs,
    partition: &Arc<Partition>,
    from: CheckPoint,
    bytes: u64,
    depth: Depth,
) -> Option<(CheckPoint, u64)> {
    let place = partition.place();
    if partition.is_retired() || logs.log_dirs.is_offline(&place.log_dir) {
        return None;
    }
    match partition.check(from, bytes, depth).await {
        Ok(step) => step.map(|step| (step.next, step.bytes)),
        Err(_) if partition.is_retired() => None,
        // No client needs these bytes now, so the error does not take the log dir offline.
        Err(error) => {
            let (topic, index, log_dir) = (&partition.topic, partition.id.partition, place.log_dir.display());
            logging::warn!( %topic, partition = index, offset = from.offset, %log_dir, %error, "cannot check stored records");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;

    use super::*;

    #[test]
    fn each_replica_is_due_once_in_an_interval_and_they_are_spread_over_it() {
        let mut by_step = [0; 10];
        for partition in 0..1000 {
            let id = PartitionId { topic_id: Uuid(7), partition };
            let steps = (0..10).filter(|step| is_due(id, 1, (step * 100 + 33, step * 100 + 133), 1000));
            let steps: Vec<i64> = steps.collect();
            assert_eq!(steps.len(), 1);
            by_step[steps[0] as usize] += 1;
            assert!(is_due(id, 1, (0, i64::MAX), i64::MAX.unsigned_abs()));
        }
        assert!(by_step.iter().all(|count| (80..120).contains(count)), "{by_step:?}");
    }
}
