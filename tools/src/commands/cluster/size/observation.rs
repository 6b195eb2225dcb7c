//! Reads the load of a running cluster with standard Kafka requests. Traffic is the growth of offsets over time,
//! multiplied by the average size of a record.

use std::collections::{BTreeMap, BTreeSet};

use admin::client::{Client, check_code};
use admin::configs::{EntityKind, describe_request};
use admin::log_dirs::log_dirs_of;
use admin::offsets::{self, EARLIEST, EARLIEST_LOCAL, LATEST, Offsets};
use admin::reassignments::additions::Additions;
use admin::{Remarks, groups};
use protocol::Str;
use protocol::messages::MetadataResponse;
use wire::client::NamedPartition;

use super::load::Load;
use crate::cli::ClusterSizeArgs;

/// The window is divided into this many intervals, and the busiest one is the peak.
const INTERVALS: usize = 24;
const TOPICS_PER_REQUEST_MAX: usize = 500;
/// A retention of ten years or more means "for ever".
const UNLIMITED_MS: f64 = 3650.0 * 86_400_000.0;

/// None means unlimited.
#[derive(Clone, Copy, Default)]
struct Retention {
    ms: Option<f64>,
    bytes: Option<f64>,
    is_tiered: bool,
}

type ByPartition = BTreeMap<NamedPartition, f64>;

pub(super) async fn read(
    client: &Client,
    args: &ClusterSizeArgs,
    remarks: &mut Remarks,
) -> Result<Load, String> {
    let metadata = client.metadata(None).await?;
    let (mut load, keys) = layout(&metadata, &Additions::of(client, &metadata.topics).await)?;
    let retentions = retentions(client, &keys).await?;
    let retention_of = |key: &NamedPartition| retentions.get(&key.0).copied().unwrap_or_default();
    let starts = offsets::at(client, &keys, EARLIEST).await?;
    let tiered: Vec<_> = keys.iter().filter(|key| retention_of(key).is_tiered).cloned().collect();
    let mut local_starts = starts.clone();
    if !tiered.is_empty() {
        local_starts.extend(offsets::at(client, &tiered, EARLIEST_LOCAL).await?);
        if args.local_retention.is_none() {
            remarks.note("the cluster has tiered topics; add --local-retention to plan for tiered storage");
        }
    }
    let (now_ms, interval_seconds) = (client.host.clock().wall_ms(), args.window / INTERVALS as f64);
    let ends = offsets::at(client, &keys, LATEST).await?;
    let sizes =
        if args.record_size.is_some() { ByPartition::new() } else { sizes(client, &metadata).await? };
    let mut history = Vec::new();
    for age in (1..=INTERVALS).rev() {
        let time_ms = now_ms - (age as f64 * interval_seconds * 1000.0) as i64;
        history.push(offsets::at(client, &keys, time_ms.max(0)).await?);
    }
    let readers =
        if args.average_out.is_some() { ByPartition::new() } else { readers(client, &history[0]).await? };
    let (mut totals, mut expiring_bytes, mut truncated) = ([0.0; INTERVALS], 0.0, 0);
    for key in &keys {
        let (start, end, retention) = (starts[key], ends[key], retention_of(key));
        let records = (end - local_starts[key]).max(0) as f64;
        let bytes = args.record_size.map(|size| size * records).or(sizes.get(key).copied());
        let bytes = bytes
            .ok_or_else(|| format!("no broker reports the size of {}-{}; use --record-size", key.0, key.1))?;
        let marks = history.iter().map(|at| if at[key] < 0 { end } else { at[key].min(end) });
        let marks: Vec<i64> = marks.chain([end]).collect();
        truncated += usize::from(0 < start && start < end && marks[INTERVALS - 1] <= start);
        let mut rate = 0.0;
        for (total, count) in totals.iter_mut().zip(records_per_interval(start, &marks)) {
            let interval_rate = count * bytes / records.max(1.0) / interval_seconds;
            *total += interval_rate;
            rate += interval_rate / INTERVALS as f64;
        }
        let limits = retention.ms.map(|ms| rate * ms / 1000.0).into_iter().chain(retention.bytes);
        // Without a limit, a tiered partition counts with what the bucket has now.
        let present = retention.is_tiered.then(|| (end - start) as f64 * bytes / records.max(1.0));
        let expiring = limits.reduce(f64::min).or(present).filter(|_| rate > 0.0).unwrap_or(0.0);
        expiring_bytes += expiring;
        load.stored_bytes += (bytes - expiring).max(0.0);
        load.average_in += rate;
        load.average_out += rate * readers.get(key).unwrap_or(&0.0);
    }
    load.peak_in = totals.into_iter().fold(0.0, f64::max);
    if load.average_in > 0.0 {
        load.retention_seconds = expiring_bytes / load.average_in;
    } else {
        remarks.note("no record has a timestamp in the window; use a longer --window, or --in");
    }
    note_limits(remarks, truncated, interval_seconds);
    Ok(load)
}

fn note_limits(remarks: &mut Remarks, truncated: usize, interval_seconds: f64) {
    if truncated > 0 {
        remarks.note(format!(
            "retention hides part of the traffic of {truncated} partition(s); use a shorter --window"
        ));
    }
    remarks.note(format!(
        "the measured peak is an average over {interval_seconds:.0} s, and only consumers that commit offsets are \
         counted; use --peak-in and --out to correct them"
    ));
}

/// A load without traffic, and the partitions that are not internal.
fn layout(metadata: &MetadataResponse, additions: &Additions) -> Result<(Load, Vec<NamedPartition>), String> {
    let (mut load, mut keys) = (Load { partitions: 0, replication_factor: 1, ..Load::DEFAULT }, Vec::new());
    for topic in &metadata.topics {
        load.partitions += topic.partitions.len() as u32;
        let name = topic.name.clone().unwrap_or_default();
        check_code(&format!("cannot describe topic {name}"), topic.error_code, None)?;
        if topic.is_internal || name.starts_with("__amazon_msk") {
            continue;
        }
        for partition in &topic.partitions {
            load.replication_factor =
                load.replication_factor.max(additions.replication_factor(topic, partition) as u32);
            keys.push((name.clone(), partition.partition_index));
        }
    }
    if keys.is_empty() {
        return Err("the cluster has no topic that this user may describe; use --in without --from-cluster"
            .to_owned());
    }
    let racks: BTreeSet<_> = metadata.brokers.iter().filter_map(|broker| broker.rack.as_ref()).collect();
    if !racks.is_empty() {
        load.zones = racks.len() as u32;
    }
    Ok((load, keys))
}

/// The differences between offsets. An interval from which retention has deleted records gets the average of the
/// complete intervals, or of the last interval if none is complete.
fn records_per_interval(log_start: i64, marks: &[i64]) -> Vec<f64> {
    let mut counts: Vec<f64> = marks.windows(2).map(|pair| (pair[1] - pair[0]).max(0) as f64).collect();
    let deleted =
        marks[..counts.len() - 1].iter().take_while(|mark| log_start > 0 && **mark <= log_start).count();
    let (incomplete, complete) = counts.split_at_mut(deleted);
    let average = complete.iter().sum::<f64>() / complete.len() as f64;
    incomplete.iter_mut().for_each(|count| *count = count.max(average));
    counts
}

async fn retentions(client: &Client, keys: &[NamedPartition]) -> Result<BTreeMap<Str, Retention>, String> {
    let names = ["cleanup.policy", "retention.ms", "retention.bytes", "remote.storage.enable"];
    let topics: Vec<_> = keys.iter().filter(|key| key.1 == 0).collect();
    let mut retentions = BTreeMap::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST_MAX) {
        let request = describe_request(EntityKind::Topic, chunk.iter().map(|key| key.0.clone()), &names);
        for result in client.call(&request).await?.results {
            let what = format!("cannot read the configs of topic {}", result.resource_name);
            check_code(&what, result.error_code, result.error_message.as_ref())?;
            let [policy, ms, bytes, tiered] =
                names.map(|name| result.configs.iter().find(|config| config.name == *name)?.value.as_deref());
            let deletes = policy.is_none_or(|policy| policy.contains("delete"));
            let limit = |text: Option<&str>| {
                text?
                    .parse()
                    .ok()
                    .filter(|limit| deletes && (0..i64::MAX).contains(limit))
                    .map(|limit| limit as f64)
            };
            let retention = Retention {
                ms: limit(ms).filter(|ms| *ms < UNLIMITED_MS),
                bytes: limit(bytes),
                is_tiered: tiered == Some("true"),
            };
            retentions.insert(result.resource_name, retention);
        }
    }
    Ok(retentions)
}

/// The local bytes of the largest replica.
async fn sizes(client: &Client, metadata: &MetadataResponse) -> Result<ByPartition, String> {
    let mut sizes = ByPartition::new();
    for broker in &metadata.brokers {
        let dirs = log_dirs_of(client, broker.node_id).await;
        let dirs = dirs.map_err(|error| error.with_advice("; use --record-size to skip this request"))?;
        for topic in dirs.iter().flat_map(|dir| &dir.topics) {
            for replica in &topic.partitions {
                let size = sizes.entry((topic.name.clone(), replica.partition_index)).or_default();
                *size = size.max(replica.partition_size as f64);
            }
        }
    }
    Ok(sizes)
}

/// The number of groups that have members or have read records of the window.
async fn readers(client: &Client, window_starts: &Offsets) -> Result<ByPartition, String> {
    let mut readers = ByPartition::new();
    for group in groups::listed(client, &[], &[]).await? {
        if !group.has_positions() {
            continue;
        }
        for (key, position) in group.positions(client).await? {
            if group.has_members() || window_starts.get(&key).is_some_and(|start| position.offset > *start) {
                *readers.entry(key).or_default() += 1.0;
            }
        }
    }
    Ok(readers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_below_the_window_does_not_lower_the_traffic() {
        assert_eq!(records_per_interval(0, &[0, 0, 5, 15, 45]), [0.0, 5.0, 10.0, 30.0]);
        assert_eq!(records_per_interval(100, &[100, 100, 105, 115, 145]), [20.0, 20.0, 10.0, 30.0]);
        assert_eq!(records_per_interval(100, &[100, 100, 107]), [7.0, 7.0]);
    }
}
