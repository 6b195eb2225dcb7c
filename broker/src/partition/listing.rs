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
        let partition = Arc::clone(self);
        self.disk().read(move |fs| partition.list_in_log(fs, offsets, limits)).await?
    }

    fn list_in_log(&self, fs: &Fs, offsets: Range<Offset>, limits: Limits) -> Result<BatchList, ReadError> {
        let Limits { isolation, bytes_max, at_least_one } = limits;
        let mut log = self.log();
        let (from, upper) = (offsets.start, self.leader_offsets()?.readable_end(isolation));
        let mut list = log.list_batches(fs, offsets, ReadLimits { upper, bytes_max, at_least_one })?;
        list.batches.retain(|batch| batch.header.record_count > 0);
        if isolation == Isolation::ReadCommitted
            && list.batches.iter().any(|batch| batch.header.is_transactional())
        {
            let aborted = log.aborted_transactions(fs, from, list.end)?;
            remove_aborted(&mut list, &aborted);
        }
        Ok(list)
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
