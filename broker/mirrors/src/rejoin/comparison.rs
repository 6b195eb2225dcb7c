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
use protocol::ids::Offset;
use protocol::{CollectMap, ErrorCode};
use replica::partition::Partition;
use wire::client::saved::Tail;
use wire::client::{Cluster, ClusterError, EARLIEST, FetchOptions, NamedPartition};

use super::RejoinError;
use crate::local_copy::MirrorError;

/// The records to save, and the offset at which the log is cut. None if the mirror can continue the log.
pub(super) async fn compare(
    primary: &Cluster,
    partition: &Arc<Partition>,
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
    if common <= primary.offset_for(&partition.topic, partition.id.partition, EARLIEST).await? {
        let tail = Tail { verified_from: common, ..tail };
        let request = ObjectCall::TakenOver(taken_over::key(partition.id)).request();
        let tail = match reply_in(&Box::pin(primary.call_any(&request, true)).await?) {
            Ok((pair, Some(copied))) => narrowed(tail, &epochs, copied, pair.failover_epoch),
            Ok((_, None)) | Err(Failure::Unsupported) => tail,
            Err(failure) => return Err(failure.into()),
        };
        return Ok(Some((tail, Offset::ZERO)));
    } else if common == tail.offsets.end {
        return Ok(None);
    }
    let options = FetchOptions { read_committed: true, max_wait: Duration::ZERO, ..FetchOptions::default() };
    let fetched = primary.fetch_existing(&partition.topic, partition.id.partition, common, options).await?;
    tail.undone = fetched.aborted.into_iter().filter(|(_, first)| *first < common).collect();
    tail.offsets.start = common;
    // Compaction may have replaced records of both clusters with records of the tail.
    let is_intact = partition.checkpoint().cleaned_to <= common;
    Ok(Some((tail, if is_intact { Offset(common) } else { Offset::ZERO })))
}

/// Leaves out the records that the fail-over has taken over. `epochs` has the first offset of each local epoch.
fn narrowed(mut tail: Tail, epochs: &[(i32, i64)], copied: TakenOver, failover_epoch: i32) -> Tail {
    if epochs.last().is_some_and(|(epoch, _)| *epoch >= failover_epoch) {
        // This log has followed the primary since then.
        return tail;
    }
    let common = copied.end.min(tail.offsets.end);
    tail.verified_from = tail.verified_from.min(common);
    let epoch = epochs.iter().rev().find(|(_, start)| *start < common).map(|(epoch, _)| *epoch);
    if epoch.is_some() && epoch == copied.last_epoch && common > tail.offsets.start {
        let start = tail.offsets.start;
        let aborted = copied.aborted.into_iter().filter(|(_, first)| *first < common);
        tail.undone = aborted.map(|(producer, first)| (producer, first.max(start))).collect_map();
        (tail.offsets.start, tail.verified_from) = (common, 0);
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
    fn only_records_that_the_fail_over_took_over_are_left_out() {
        assert_eq!(saved(&[(3, 10), (4, 111)], 100, Some(3)), (100, 0, vec![(7, 90), (8, 10)]));
        assert_eq!(saved(&[(2, 10), (9, 50)], 100, Some(3)), (10, 100, vec![]), "restored from a backup");
        assert_eq!(saved(&[(3, 10)], 100, None), (10, 100, vec![]), "the copy had no epoch");
        assert_eq!(saved(&[(3, 10)], 5, Some(3)), (10, 5, vec![]), "nothing of this log was copied");
        assert_eq!(saved(&[(3, 10), (1000, 100)], 100, Some(3)), (10, 120, vec![]), "it has rejoined before");
    }
}
