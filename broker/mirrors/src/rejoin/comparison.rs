//! Finds the records of a log that the primary lacks, by leader epochs.
//!
//! ```text
//!   primary   e3 [0 ..... 99]  e1048576 [100 ....... 180]
//!   here      e3 [0 ......... 110]  e4 [111 . 120]           100 to 120 are only here
//! ```

use std::sync::Arc;
use std::time::Duration;

use metadata::pair::calls::Failure;
use metadata::pair::is_saved_topic;
use metadata::pair::objects::calls::{ObjectCall, reply_in};
use metadata::pair::taken_over::{self, TakenOver};
use protocol::ids::{Offset, PartitionId};
use protocol::{CollectMap, ErrorCode};
use replica::partition::Partition;
use wire::client::saved::Tail;
use wire::client::{Cluster, ClusterError, EARLIEST, FetchOptions, NamedPartition};

use super::RejoinError;
use crate::local_copy::MirrorError;
use crate::log_start::source_retention;
use crate::replaced_records::first_replaced;

/// The records to save, and the offset at which the log is cut. None if the mirror can continue the log.
pub(super) async fn compare(
    primary: &Cluster,
    partition: &Arc<Partition>,
    now_ms: i64,
) -> Result<Option<(Tail, Offset)>, RejoinError> {
    let mut epochs = partition.query_log(|log| log.leader_epochs().to_vec()).await?;
    let offsets = partition.leader_offsets().map_err(|_| MirrorError::Stale)?;
    let mut tail = Tail {
        partition: (partition.topic.clone(), partition.id.partition),
        topic_id: partition.id.topic_id,
        offsets: offsets.log_start.0..offsets.log_end.0,
        is_saved: is_saved_topic(&partition.topic),
        ..Tail::default()
    };
    if offsets.log_end == Offset::ZERO {
        return Ok(None);
    } else if !has_partition(primary, &tail).await? {
        let request = ObjectCall::HasDeleted(tail.topic_id.to_string()).request();
        let (_, is_deleted) = reply_in::<bool>(&Box::pin(primary.call_any(&request, true)).await?)?;
        if is_deleted {
            tail.verified_from = tail.offsets.end;
        }
        return Ok(Some((tail, Offset::ZERO)));
    }
    epochs.retain(|(_, start)| *start < tail.offsets.end);
    let common = common_end(primary, &tail.partition, &epochs, tail.offsets.end).await?;
    assert!(common <= tail.offsets.end, "the common records are in this log");
    if common <= tail.offsets.start {
        return Ok(Some((tail, Offset::ZERO)));
    }
    // The primary forgets the epochs of deleted records, so the logs may diverge anywhere below its start.
    let primary_start = primary.offset_for(&partition.topic, partition.id.partition, EARLIEST).await?;
    if common <= primary_start {
        let tail = Tail { verified_from: common, ..tail };
        let tail = match stored_end(primary, partition.id).await? {
            Some((copied, failover_epoch)) => narrowed(tail, &epochs, copied, failover_epoch),
            None => tail,
        };
        return Ok(Some((tail, Offset::ZERO)));
    }
    if first_replaced(primary, partition, Offset(common)).await?.is_some() {
        return Ok(Some((tail, Offset::ZERO)));
    }
    let has_start = tail.offsets.start <= primary_start
        || expires(primary, partition, tail.offsets.start, now_ms).await?;
    if common == tail.offsets.end {
        return Ok((!has_start).then_some((Tail { offsets: common..common, ..tail }, Offset::ZERO)));
    }
    let options = FetchOptions { read_committed: true, max_wait: Duration::ZERO, ..FetchOptions::default() };
    let fetched = primary.fetch_existing(&partition.topic, partition.id.partition, common, options).await?;
    let stored = stored_end(primary, partition.id).await?;
    let tail = starting_at(tail, common, aborted(fetched.aborted, stored, &epochs));
    // Compaction may have replaced records of both clusters with records of the tail.
    let is_intact = has_start && partition.query_log(|log| log.replacements_end()).await?.0 <= common;
    Ok(Some((tail, if is_intact { Offset(common) } else { Offset::ZERO })))
}

/// Whether the primary's retention is about to delete its records below `start` too. Otherwise this log has purged them
/// after the primary last copied it.
async fn expires(
    primary: &Cluster,
    partition: &Partition,
    start: i64,
    now_ms: i64,
) -> Result<bool, RejoinError> {
    let Ok(retention) = source_retention(primary, &partition.topic).await else { return Ok(false) };
    let Some(last) = primary.batch_at(&partition.topic, partition.id.partition, start - 1).await? else {
        return Ok(false);
    };
    let age_ms = now_ms.saturating_sub(last.header.max_timestamp);
    Ok(retention.explains(age_ms, partition.total_bytes().unwrap_or(0)))
}

/// What the last fail-over has taken over of a partition, and the first leader epoch after it.
async fn stored_end(primary: &Cluster, id: PartitionId) -> Result<Option<(TakenOver, i32)>, RejoinError> {
    let request = ObjectCall::TakenOver(taken_over::key(id)).request();
    match reply_in::<Option<TakenOver>>(&Box::pin(primary.call_any(&request, true)).await?) {
        Ok((pair, copied)) => Ok(copied.map(|copied| (copied, pair.failover_epoch))),
        Err(Failure::Unsupported) => Ok(None),
        Err(failure) => Err(failure.into()),
    }
}

/// Whether this log has followed the primary since the fail-over. `epochs` has the first offset of each local epoch.
fn has_followed(epochs: &[(i32, i64)], failover_epoch: i32) -> bool {
    epochs.last().is_some_and(|(epoch, _)| *epoch >= failover_epoch)
}

/// The producer id and the first offset of the transactions that the primary has aborted. Its log no longer lists those
/// that compaction has removed.
fn aborted(
    in_log: Vec<(i64, i64)>,
    stored: Option<(TakenOver, i32)>,
    epochs: &[(i32, i64)],
) -> Vec<(i64, i64)> {
    let stored = stored.filter(|(_, failover_epoch)| !has_followed(epochs, *failover_epoch));
    in_log.into_iter().chain(stored.into_iter().flat_map(|(copied, _)| copied.aborted)).collect()
}

/// Leaves out the records before `common`, except those of the transactions that the primary has aborted.
fn starting_at(tail: Tail, common: i64, aborted: impl IntoIterator<Item = (i64, i64)>) -> Tail {
    let open = aborted.into_iter().filter(|(_, first)| *first < common);
    let undone = open.map(|(producer, first)| (producer, first.max(tail.offsets.start))).collect_map();
    Tail { offsets: common..tail.offsets.end, verified_from: 0, undone, ..tail }
}

/// Leaves out the records that the fail-over has taken over.
fn narrowed(mut tail: Tail, epochs: &[(i32, i64)], copied: TakenOver, failover_epoch: i32) -> Tail {
    if has_followed(epochs, failover_epoch) {
        return tail;
    }
    let common = copied.end.min(tail.offsets.end);
    tail.verified_from = tail.verified_from.min(common);
    let epoch = epochs.iter().rev().find(|(_, start)| *start < common).map(|(epoch, _)| *epoch);
    if epoch.is_some() && epoch == copied.last_epoch && common > tail.offsets.start {
        return starting_at(tail, common, copied.aborted);
    }
    tail
}

async fn has_partition(primary: &Cluster, tail: &Tail) -> Result<bool, ClusterError> {
    match primary.leader(&tail.partition.0, tail.partition.1, false).await {
        Ok(leader) => Ok(leader.topic_id == tail.topic_id),
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(false),
        Err(error) => Err(error),
    }
}

/// The offset up to which both logs have the same records. `epochs` has the first offset of each local epoch.
async fn common_end(
    primary: &Cluster,
    partition: &NamedPartition,
    epochs: &[(i32, i64)],
    mut end: i64,
) -> Result<i64, ClusterError> {
    for (epoch, start) in epochs.iter().rev() {
        if *start < end {
            match primary.end_of_epoch(partition, *epoch, false).await? {
                Some((found, there)) if found == *epoch && there > *start => return Ok(end.min(there)),
                other => end = other.map_or(*start, |(_, there)| there.min(*start)),
            }
        }
    }
    Ok(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first saved offset, the first verified one, and the undone transactions of a log with the offsets 10 to 119.
    fn saved(epochs: &[(i32, i64)], end: i64, last_epoch: Option<i32>) -> (i64, i64, Vec<(i64, i64)>) {
        let tail = Tail { offsets: 10..120, verified_from: 120, ..Tail::default() };
        let copied = TakenOver { end, last_epoch, aborted: [(7, 90), (8, 5)].into() };
        let tail = narrowed(tail, epochs, copied, 1000);
        (tail.offsets.start, tail.verified_from, tail.undone.into_iter().collect())
    }

    #[test]
    fn a_transaction_that_the_fail_over_aborted_is_undone_also_after_its_compaction() {
        let undone = |in_log: Vec<(i64, i64)>, epochs: &[(i32, i64)]| {
            let stored = TakenOver { end: 100, last_epoch: Some(3), aborted: [(7, 90)].into() };
            let tail = Tail { offsets: 10..120, ..Tail::default() };
            Vec::from_iter(starting_at(tail, 100, aborted(in_log, Some((stored, 1000)), epochs)).undone)
        };
        assert_eq!(undone(vec![], &[(3, 10)]), [(7, 90)]);
        assert_eq!(undone(vec![(8, 95), (9, 105)], &[(3, 10)]), [(7, 90), (8, 95)]);
        assert_eq!(undone(vec![], &[(3, 10), (1000, 100)]), [], "it has rejoined before");
    }

    #[test]
    fn only_records_that_the_fail_over_took_over_are_left_out() {
        assert_eq!(saved(&[(3, 10), (4, 111)], 100, Some(3)), (100, 0, vec![(7, 90), (8, 10)]));
        assert_eq!(saved(&[(2, 10), (9, 50)], 100, Some(3)), (10, 100, vec![]), "restored from a backup");
        assert_eq!(saved(&[(3, 10)], 100, None), (10, 100, vec![]), "the copy had no epoch");
        assert_eq!(saved(&[(3, 10)], 5, Some(3)), (10, 5, vec![]), "nothing of this log was copied");
        assert_eq!(saved(&[(3, 10), (1000, 100)], 100, Some(3)), (10, 120, vec![]), "it has rejoined before");
    }
}
