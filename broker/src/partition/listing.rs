//! Lists the committed batches of an offset range, for share groups.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use host::Fs;
use protocol::ids::Offset;
use storage::{AbortedTransaction, BatchList, ReadLimits};

use super::read_set::Limits;
use super::waiters::Isolation;
use super::{LeaderError, Offsets, Partition, ReadError};

impl Partition {
    /// The offsets, if this replica is the leader.
    pub fn leader_offsets(&self) -> Result<Offsets, LeaderError> {
        let state = self.state();
        state.check_leader(None).map(|()| state.offsets)
    }

    /// Lists the batches that overlap `offsets`. Leaves out empty batches and, for read_committed, aborted ones.
    pub async fn list_batches(
        self: &Arc<Self>,
        offsets: Range<Offset>,
        limits: Limits,
    ) -> Result<BatchList, ReadError> {
        let Limits { isolation, bytes_max, at_least_one } = limits;
        let limits =
            ReadLimits { upper: self.leader_offsets()?.readable_end(isolation), bytes_max, at_least_one };
        let (partition, wanted) = (Arc::clone(self), offsets.clone());
        let local =
            self.disk().read(move |fs| partition.list_in_log(fs, wanted, limits, isolation)).await??;
        let (mut list, aborted) = match local {
            Some(listed) => listed,
            None => Box::pin(self.list_remote(offsets, self.local_start(), limits)).await?,
        };
        list.batches.retain(|batch| batch.header.record_count > 0);
        if isolation == Isolation::ReadCommitted && !aborted.is_empty() {
            remove_aborted(&mut list, &aborted);
        }
        Ok(list)
    }

    /// Returns None if the first offset is in tiered storage.
    fn list_in_log(
        &self,
        fs: &Fs,
        offsets: Range<Offset>,
        limits: ReadLimits,
        isolation: Isolation,
    ) -> Result<Option<(BatchList, Vec<AbortedTransaction>)>, ReadError> {
        let (mut log, from) = (self.log(), offsets.start);
        self.leader_offsets()?;
        if (log.log_start_offset()..log.local_log_start_offset()).contains(&from) {
            return Ok(None);
        }
        let list = log.list_batches(fs, offsets, limits)?;
        let may_be_aborted = isolation == Isolation::ReadCommitted
            && list.batches.iter().any(|batch| batch.header.is_transactional());
        let aborted = if may_be_aborted { log.aborted_transactions(fs, from, list.end)? } else { Vec::new() };
        Ok(Some((list, aborted)))
    }
}

/// Keeps the abort markers. As in Kafka, clients receive them and acknowledge them as gaps.
fn remove_aborted(list: &mut BatchList, aborted: &[AbortedTransaction]) {
    let markers: BTreeMap<(i64, i64), i64> =
        aborted.iter().map(|each| ((each.producer_id, each.first_offset), each.last_offset)).collect();
    list.batches.retain(|batch| {
        let (producer, offset) = (batch.header.producer_id.0, batch.header.last_offset().0);
        let latest = markers.range((producer, i64::MIN)..=(producer, offset)).next_back();
        !batch.header.is_transactional() || latest.is_none_or(|(_, marker)| offset >= *marker)
    });
}
