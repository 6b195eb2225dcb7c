//! Decides whether a copy may have missed tombstones, which the source removes after `delete.retention.ms`.

use std::ops::Range;

use host::{Instant, TimeBounds};
use protocol::batch::{self, BatchHeader};
use protocol::ids::Offset;
use protocol::messages::fetch_response::PartitionData;
use storage::has_every_offset;
use wire::client::TOMBSTONES_KEPT;

use super::copying::Copying;
use super::fetch::CopyItem;
use super::status::age_ms;
use crate::local_copy;

/// Whether the copy must start again instead of appending this response. `None` if that is not known yet.
pub(super) async fn is_outdated(copying: &Copying, item: &CopyItem, data: &PartitionData) -> Option<bool> {
    let context = &copying.context;
    let partition = &item.followed.partition;
    let settings =
        partition.settings(&context.metadata.current(), &context.config.server, context.config.node_id);
    let offsets = partition.offsets();
    let Some(records) = data.records.as_ref().filter(|_| offsets.log_start < offsets.log_end) else {
        return Some(false);
    };
    let records = records.clone().to_bytes().unwrap_or_default();
    let headers: Vec<_> = batch::batches(records).map_while(Result::ok).map(|batch| batch.header).collect();
    // The source may have turned compaction on during the pause. Only a gap then shows it.
    let end = if settings.compacted { Offset(data.high_watermark) } else { item.log_end };
    // Record timestamps cannot prove that no tombstone was removed, because clients choose them.
    if headers.is_empty() || has_every_offset(headers.iter().copied(), item.log_end, end) {
        return Some(false);
    }
    let clock = context.host.clock();
    let is_too_long = |ms| outlasts_tombstones(ms, settings.delete_retention_ms);
    let progress = copying.status.progress(partition.id);
    let paused_ms = match progress.as_ref().and_then(|progress| progress.current.clone()) {
        // A primary keeps the tombstones that its standby lacks. Only a log from an older disk can have missed some.
        Some(_) if copying.standby.is_some() => 0,
        Some(previous) => paused_ms_between(previous, item.requested_at..clock.now()),
        // This broker has not copied the partition since the mirror started.
        None => paused_ms_max(clock.bounds(), local_copy::written_ms(partition).await?)?,
    };
    if copying.standby.is_some() {
        return Some(is_too_long(paused_ms) && !has_kept_tombstones(copying, item).await);
    }
    let lag = match progress.filter(|progress| !progress.is_taken_over()) {
        Some(progress) => {
            let new_records = progress.new_records(item.position.offset);
            new_records.map(|(from, written_at)| (from, age_ms(written_at, clock.now())))
        }
        None => lag_ms_of_log(copying, item).await.map(|lag_ms| (item.position.offset, lag_ms)),
    };
    let has_lagged =
        lag.is_some_and(|(from, ms)| settings.compacted && is_too_long(ms) && has_gap_from(&headers, from));
    Some(has_lagged || is_too_long(paused_ms))
}

/// The age of the last copied record, but at most that of the copy, because the source has cleaned earlier records before.
async fn lag_ms_of_log(copying: &Copying, item: &CopyItem) -> Option<i64> {
    let partition = &item.followed.partition;
    let last_record_ms = partition.batch_time_ms(item.log_end - 1).await;
    let since_ms = last_record_ms.max(local_copy::created_ms(partition).await)?;
    Some(copying.context.host.clock().latest_ms().saturating_sub(since_ms))
}

/// Whether the primary confirms that it has all tombstones that the copy lacks. Release 0.3.0 does not.
async fn has_kept_tombstones(copying: &Copying, item: &CopyItem) -> bool {
    let named = (item.followed.partition.topic.clone(), item.id().partition);
    let found = copying.source.offsets_for([named], TOMBSTONES_KEPT).await.into_values().next();
    matches!(found, Some(Ok(from)) if (0..=item.log_end.0).contains(&from))
}

/// Whether the source has removed a record of this response at `from` or later.
fn has_gap_from(headers: &[BatchHeader], from: Offset) -> bool {
    !has_every_offset(headers.iter().copied().filter(|header| header.next_offset() > from), from, from)
}

/// Shorter pauses are ignored, so a copy that keeps up is never outdated, even with a tiny `delete.retention.ms`.
const PAUSE_MS_MIN: i64 = 2_000;

/// Whether the source can have removed a tombstone that was written while the copy was paused.
fn outlasts_tombstones(paused_ms: i64, delete_retention_ms: i64) -> bool {
    paused_ms > delete_retention_ms.max(PAUSE_MS_MIN)
}

/// The longest possible time between what two fetches have seen. A response can be as old as its request, because a
/// broken link delays it. Fetches that follow each other within `PAUSE_MS_MIN` have no pause.
fn paused_ms_between(previous: Range<Instant>, next: Range<Instant>) -> i64 {
    let interval_ms = age_ms(previous.start, next.start).max(age_ms(previous.end, next.end));
    if interval_ms > PAUSE_MS_MIN { age_ms(previous.start, next.end) } else { 0 }
}

/// The longest possible time since a log file was modified, or `None` while the time is not confirmed.
fn paused_ms_max(now: TimeBounds, written_ms: i64) -> Option<i64> {
    let paused_ms = now.latest_ms.saturating_sub(written_ms);
    // A modification time in the future comes from a wrong clock, so the pause can have had any length.
    now.is_known().then_some(if paused_ms < -PAUSE_MS_MIN { i64::MAX } else { paused_ms })
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchOptions};

    use super::*;

    #[test]
    fn gaps_that_were_there_before_the_copy_began_do_not_count() {
        let headers = [10, 20, 21].map(|base| BatchHeader { base_offset: Offset(base), ..header() });
        assert_eq!([15, 20, 30].map(|from| has_gap_from(&headers, Offset(from))), [true, false, false]);
    }

    #[test]
    fn a_delayed_response_or_request_is_a_pause_and_steady_slow_fetches_are_not() {
        let at = |ms| Instant::default() + std::time::Duration::from_millis(ms);
        assert_eq!(paused_ms_between(at(0)..at(5_000), at(5_000)..at(5_100)), 5_100);
        assert_eq!(paused_ms_between(at(0)..at(100), at(100)..at(5_100)), 5_100);
        assert_eq!(paused_ms_between(at(0)..at(1_900), at(1_900)..at(3_800)), 0);
    }

    #[test]
    fn only_a_complete_range_of_offsets_proves_that_no_tombstone_is_missing() {
        let is_complete = |batches: &[(i64, i32)]| {
            let headers = batches.iter().map(|&(base, record_count)| BatchHeader {
                base_offset: Offset(base),
                last_offset_delta: 9,
                record_count,
                ..header()
            });
            has_every_offset(headers, Offset(300), Offset(330))
        };
        assert!(is_complete(&[(300, 10), (310, 10), (320, 10)]));
        assert!(!is_complete(&[(300, 10), (320, 10)]), "a batch was removed");
        assert!(!is_complete(&[(300, 10), (310, 9), (320, 10)]), "a record was removed");
        assert!(!is_complete(&[(300, 10)]), "the rest is unknown");
    }

    #[test]
    fn a_clock_jump_does_not_shorten_a_pause() {
        let jumped = TimeBounds { earliest_ms: 1_800_000, latest_ms: 9_000_000 };
        assert_eq!(paused_ms_max(jumped, 8_000_000), Some(1_000_000));
        assert_eq!(paused_ms_max(jumped, 10_000_000), Some(i64::MAX), "written with the clock ahead");
        assert_eq!(paused_ms_max(TimeBounds { earliest_ms: 0, ..jumped }, 5), None);
        assert!(outlasts_tombstones(60_001, 60_000) && !outlasts_tombstones(60_000, 60_000));
    }

    fn header() -> BatchHeader {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(0, Some(b"k"), None, &[]);
        batch.finish().header
    }
}
