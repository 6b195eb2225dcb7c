//! Finds the records of a log that the primary lacks, by leader epochs.
//!
//! ```text
//!   primary   e3 [0 ..... 99]  e1048576 [100 ....... 180]
//!   here      e3 [0 ......... 110]  e4 [111 . 120]           100 to 120 are only here
//! ```

use std::sync::Arc;
use std::time::Duration;

use metadata::pair::is_saved_topic;
use metadata::pair::objects::calls::{ObjectCall, reply_in};
use protocol::ErrorCode;
use protocol::ids::Offset;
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
        return Ok(Some((Tail { verified_from: common, ..tail }, Offset::ZERO)));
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
