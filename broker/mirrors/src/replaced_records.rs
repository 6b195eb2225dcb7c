//! Finds out whether the source has other records at offsets that were already copied.
//!
//! Leader epochs do not show that for a source that was restored from a disk snapshot, because it uses the same offsets and
//! epochs again. Such a source has restarted, so each copy is compared once for each connection.

use std::collections::BTreeSet;
use std::sync::Arc;

use host::Mutex;
use protocol::batch::Batch;
use protocol::ids::{Offset, PartitionId};
use replica::partition::Partition;
use tokio::sync::Semaphore;
use wire::client::{Cluster, ClusterError, Session};

/// Each comparison holds two batches.
const COMPARISONS_AT_ONCE: usize = 32;

/// The copies that are known to continue the logs of a source broker.
pub(super) struct ComparedCopies {
    connection: Option<Session>,
    equal: Mutex<BTreeSet<PartitionId>>,
    turns: Semaphore,
}

impl ComparedCopies {
    pub(super) fn new() -> ComparedCopies {
        ComparedCopies {
            connection: None,
            equal: Mutex::default(),
            turns: Semaphore::new(COMPARISONS_AT_ONCE),
        }
    }

    /// Forgets all results if they belong to an earlier connection.
    pub(super) fn follow(&mut self, connection: &Session) {
        if !self.connection.as_ref().is_some_and(Session::is_usable) {
            self.equal.lock().clear();
            self.connection = Some(connection.clone());
        }
    }

    /// Like `first_replaced` at the end of the copy, unless that was compared before.
    pub(super) async fn check(
        &self,
        source: &Cluster,
        partition: &Arc<Partition>,
    ) -> Result<Option<Offset>, ClusterError> {
        if self.equal.lock().contains(&partition.id) {
            return Ok(None);
        }
        let _turn = self.turns.acquire().await;
        let replaced = Box::pin(first_replaced(source, partition, partition.offsets().log_end)).await?;
        if replaced.is_none() {
            self.equal.lock().insert(partition.id);
        }
        Ok(replaced)
    }
}

/// Compares the last local batch before `end` with the source. Returns an offset at which the source has another record.
pub(super) async fn first_replaced(
    source: &Cluster,
    partition: &Arc<Partition>,
    end: Offset,
) -> Result<Option<Offset>, ClusterError> {
    if end <= partition.offsets().log_start {
        return Ok(None);
    }
    let batches = batches_at(source, partition, end - 1).await?;
    Ok(batches.and_then(|(there, here)| there.first_different_record(&here)))
}

/// The end of the last batch before `end` that the source is known to have too, or else 0. The search is exact
/// unless records are compacted, deleted or unreadable.
pub(super) async fn equal_until(
    source: &Cluster,
    partition: &Arc<Partition>,
    end: Offset,
) -> Result<Offset, ClusterError> {
    let mut equal_to = Offset::ZERO;
    let mut unknown = partition.offsets().log_start..end;
    // The last offset comes first, because most searches confirm an earlier result.
    let mut probe = end - 1;
    while !unknown.is_empty() {
        match batches_at(source, partition, probe).await? {
            Some((there, here)) if there.header == here.header => {
                equal_to = here.header.last_offset().next().min(end);
                unknown.start = equal_to.max(probe.next());
            }
            Some((there, here)) if there.first_different_record(&here).is_some() => unknown.end = probe,
            // The records before it may still be equal.
            _ if probe == end - 1 => unknown.end = probe,
            _ => unknown.start = probe.next(),
        }
        probe = Offset(unknown.start.0.midpoint(unknown.end.0));
    }
    Ok(equal_to)
}

/// The batches of the source and of the copy that contain an offset, or follow it. None if either has none.
async fn batches_at(
    source: &Cluster,
    partition: &Arc<Partition>,
    offset: Offset,
) -> Result<Option<(Batch, Batch)>, ClusterError> {
    // Copying must not depend on old records that are damaged, or in a bucket that is down.
    let bytes = partition.replay_from(offset, 1).await.unwrap_or_default();
    let Ok(here) = Batch::read(&bytes) else { return Ok(None) };
    let there = source.batch_at(&partition.topic, partition.id.partition, offset.0).await?;
    Ok(there.map(|there| (there, here)))
}
