//! Applies the source's DeleteRecords to the copies.
//!
//! The source reports only its log start offset, not why it advanced. Its retention may be shorter than the copy's, or
//! misconfigured. Records that the source's retention could have deleted therefore remain until the copy's own
//! retention expires. Otherwise, the copy advances its log start offset to match. A standby that has the retention of its
//! primary always does.

use std::collections::BTreeMap;
use std::sync::Arc;

use host::{Instant, TimeBounds};
use protocol::ids::{Offset, PartitionId};
use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::{ErrorCode, Str, bounds};
use replica::partition::Partition;
use wire::client::Cluster;

use super::copying::Copying;
use super::fetch::CopyItem;
use super::topics::TOPIC;
use crate::error::SyncError;
use crate::local_copy::{self, MirrorError};

/// The tolerated clock skew between the two clusters.
const CLOCKS_DIFFER_MS: i64 = 10_000;

/// Tracks the log start offsets of the source.
#[derive(Default)]
pub(super) struct LogStarts {
    /// Source log start offsets whose cause is not known yet, and when to check them.
    open: BTreeMap<PartitionId, (Offset, Instant)>,
    /// Source log start offsets that were attributed to retention.
    by_retention: BTreeMap<PartitionId, Offset>,
}

/// The retention of a topic at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SourceRetention {
    /// `cleanup.policy` has `delete`.
    deletes: bool,
    /// -1: no limit.
    ms: i64,
    bytes: i64,
}

impl SourceRetention {
    /// Whether retention could have deleted records of this age and left `bytes_left` bytes.
    pub(super) fn explains(self, age_ms: i64, bytes_left: u64) -> bool {
        let is_old = self.ms >= 0 && age_ms.saturating_add(CLOCKS_DIFFER_MS) >= self.ms;
        // Retention by size leaves at least `retention.bytes`.
        let is_large = u64::try_from(self.bytes).is_ok_and(|bytes| bytes_left >= bytes);
        self.deletes && (is_old || is_large)
    }
}

impl LogStarts {
    /// Records the log start offset of a copy's source partition.
    pub(super) fn note(&mut self, partition: &Partition, start: Offset, now: Instant) {
        let is_known = self.by_retention.get(&partition.id) == Some(&start)
            || self.open.get(&partition.id).is_some_and(|(known, _)| *known == start);
        if start > partition.offsets().log_start && !is_known {
            self.open.insert(partition.id, (start, now));
        }
    }

    /// Applies the source's deletions to the copies. Cancellation is safe: each deletion is one disk job.
    pub(super) async fn follow(&mut self, copying: &Copying, copies: &[CopyItem]) {
        if self.open.is_empty() {
            return;
        }
        let now = copying.context.host.clock().now();
        for item in copies {
            let id = item.id();
            let partition = &item.followed.partition;
            let Some((start, _)) = self.open.get(&id).copied().filter(|(_, at)| *at <= now) else { continue };
            // Wait until the records are committed locally.
            if partition.offsets().high_watermark < start {
                continue;
            }
            if partition.offsets().log_start >= start {
                self.open.remove(&id);
                continue;
            }
            let topic = &partition.topic;
            let index = id.partition;
            match outlives_source(copying, partition, start).await {
                Ok(true) => {
                    self.by_retention.insert(id, start);
                }
                Ok(false) => {
                    match local_copy::follow_log_start(partition, item.followed.leader_epoch, start).await {
                        Ok(()) => {
                            logging::info!(%topic, index, %start, "deleting records that were deleted at the mirror source");
                        }
                        Err(MirrorError::Stale) => {}
                        Err(error) => {
                            logging::warn!(%topic, index, %start, %error, "cannot delete records that were deleted at the mirror source")
                        }
                    }
                }
                Err(why) => {
                    logging::info!(%topic, index, %start, why = why.to_string(), "cannot determine why the source deleted records; keeping them and retrying");
                    self.open.insert(id, (start, now + bounds::MIRROR_CONFIGS_INTERVAL));
                    continue;
                }
            }
            self.open.remove(&id);
        }
    }
}

/// Whether the copy has its own retention, and that of the source could have deleted the records below `start`.
async fn outlives_source(
    copying: &Copying,
    partition: &Arc<Partition>,
    start: Offset,
) -> Result<bool, SyncError> {
    if copying.standby.is_some() && copying.mirror.syncs_configs {
        return Ok(false);
    }
    let time_ms = partition.batch_time_ms(Offset(start.0 - 1)).await;
    let age_ms = age_ms_max(copying.context.host.clock().bounds(), time_ms)?;
    let size_bytes = partition.total_bytes().ok_or(SyncError::UnknownSize)?;
    let offsets = partition.offsets();
    let share =
        (offsets.log_end.0 - start.0) as f64 / (offsets.log_end.0 - offsets.log_start.0).max(1) as f64;
    let retention = source_retention(&copying.source, &partition.topic).await?;
    // The share of the offsets only estimates that of the bytes, which may be twice as large.
    Ok(retention.explains(age_ms, (2.0 * size_bytes as f64 * share) as u64))
}

/// The greatest possible age of a batch. An age that is too small would mistake retention for DeleteRecords.
fn age_ms_max(now: TimeBounds, time_ms: Option<i64>) -> Result<i64, SyncError> {
    if !now.is_known() {
        return Err(SyncError::UnknownTime);
    }
    Ok(now.latest_ms.saturating_sub(time_ms.ok_or(SyncError::UnknownAge)?))
}

pub(super) async fn source_retention(source: &Cluster, topic: &Str) -> Result<SourceRetention, SyncError> {
    let names = ["cleanup.policy", "retention.ms", "retention.bytes"];
    let resource = DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: topic.clone(),
        configuration_keys: Some(names.map(Str::from).to_vec()),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = source.call_any(&request, true).await?;
    let reported = response.results.into_iter().next().unwrap_or_default();
    match ErrorCode::from_code(reported.error_code) {
        ErrorCode::None => {}
        code => return Err(SyncError::ConfigsDenied(code)),
    }
    let value = |name: &str| {
        let config = reported.configs.iter().find(|config| *config.name == *name);
        config.and_then(|config| config.value.as_deref()).unwrap_or_default()
    };
    let number = |name| value(name).parse().unwrap_or(-1);
    Ok(SourceRetention {
        deletes: value("cleanup.policy").contains("delete"),
        ms: number("retention.ms"),
        bytes: number("retention.bytes"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_missing_within_the_retention_count_as_explicitly_deleted() {
        const DAY_MS: i64 = 86_400_000;
        let usual = SourceRetention { deletes: true, ms: 7 * DAY_MS, bytes: -1 };
        assert!(!usual.explains(DAY_MS, 1 << 40));
        assert!(usual.explains(7 * DAY_MS, 0));
        assert!(!SourceRetention { deletes: false, ..usual }.explains(7 * DAY_MS, 0), "a compacted topic");
        assert!(!SourceRetention { ms: -1, ..usual }.explains(700 * DAY_MS, 0), "it keeps them for ever");
        let small = SourceRetention { bytes: 1000, ..usual };
        assert!(small.explains(DAY_MS, 1000) && !small.explains(DAY_MS, 990));
    }

    #[test]
    fn a_clock_that_jumped_back_does_not_make_records_younger() {
        let jumped = TimeBounds { earliest_ms: 1_800_000, latest_ms: 9_000_000 };
        assert_eq!(age_ms_max(jumped, Some(8_000_000)).ok(), Some(1_000_000));
        assert!(age_ms_max(jumped, None).is_err(), "the batch cannot be read");
        assert!(age_ms_max(TimeBounds { earliest_ms: 0, ..jumped }, Some(5)).is_err(), "the time is unknown");
    }
}
