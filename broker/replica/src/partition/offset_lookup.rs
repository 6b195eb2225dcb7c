//! Looks up an offset by timestamp or by one of the special values of ListOffsets, in both tiers.

use std::ops::Range;
use std::sync::Arc;

use host::{DiskGone, Fs};
use protocol::ids::Offset;
use storage::FoundTimestamp;
use tiered::{FindError, TimeQuery};

use super::role::expected_epoch;
use super::{LeaderError, Partition, Role};
use crate::partition::waiters::Isolation;

/// The offset that a ListOffsets request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    Earliest,
    EarliestLocal,
    /// The last offset in tiered storage, and the first one that is not there yet.
    LatestTiered,
    EarliestPendingUpload,
    Latest,
    /// The offset from which compaction has removed no tombstone.
    TombstonesKept,
    MaxTimestamp,
    At(i64),
}

/// The result of an [`OffsetQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetFound {
    pub timestamp: i64,
    pub offset: Offset,
    pub leader_epoch: Option<i32>,
}

/// Why an offset lookup failed.
#[derive(Debug, thiserror::Error)]
pub enum OffsetError {
    #[error(transparent)]
    Leader(#[from] LeaderError),
    /// A new leader does not know yet which records of earlier epochs are committed.
    #[error("the high watermark is not known yet")]
    NotAvailable,
    #[error(transparent)]
    Remote(#[from] FindError),
    #[error("the log cannot be read: {0}")]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

/// The result of the lookup in the local log.
struct LocalResult {
    found: Option<OffsetFound>,
    /// The offsets that were only in tiered storage at that moment.
    remote: Range<Offset>,
}

impl OffsetQuery {
    /// Whether the lookup reads records.
    pub fn is_by_time(self) -> bool {
        matches!(self, OffsetQuery::MaxTimestamp | OffsetQuery::At(_))
    }
}

impl From<FoundTimestamp> for OffsetFound {
    fn from(FoundTimestamp { timestamp, offset, leader_epoch }: FoundTimestamp) -> OffsetFound {
        OffsetFound { timestamp, offset, leader_epoch }
    }
}

impl Partition {
    /// Finds an offset. A lookup by time waits for the object store if it has older records than the disk.
    pub async fn find_offset(
        self: &Arc<Self>,
        query: OffsetQuery,
        leader_epoch: i32,
        isolation: Isolation,
        record_bytes_max: usize,
    ) -> Result<Option<OffsetFound>, OffsetError> {
        self.find_offset_in_replica(query, (leader_epoch, true), isolation, record_bytes_max).await
    }

    /// Like `find_offset`. Unless `leader_only` is set, a follower returns its own offsets.
    pub async fn find_offset_in_replica(
        self: &Arc<Self>,
        query: OffsetQuery,
        (leader_epoch, leader_only): (i32, bool),
        isolation: Isolation,
        record_bytes_max: usize,
    ) -> Result<Option<OffsetFound>, OffsetError> {
        let partition = Arc::clone(self);
        let find = move |fs: &Fs| {
            let found =
                partition.find_in_log(fs, query, (leader_epoch, leader_only), isolation, record_bytes_max);
            if matches!(found, Err(OffsetError::Io(_))) {
                partition.note_damage(&partition.log());
            }
            found
        };
        let LocalResult { mut found, remote } = loop {
            match self.disk().read(find.clone()).await? {
                Err(OffsetError::Io(error)) if self.is_repaired(&error).await => {}
                found => break found?,
            }
        };
        let by_time = match query {
            OffsetQuery::At(timestamp) => TimeQuery::First(timestamp),
            OffsetQuery::MaxTimestamp => TimeQuery::Largest(found.map_or(0, |local| local.timestamp)),
            _ => return Ok(found),
        };
        if !remote.is_empty() {
            found =
                self.find_remote(by_time, remote, record_bytes_max).await?.map(OffsetFound::from).or(found);
        }
        Ok(found.filter(|found| found.offset < self.offsets().readable_end(isolation)))
    }

    fn find_in_log(
        &self,
        fs: &Fs,
        query: OffsetQuery,
        (leader_epoch, leader_only): (i32, bool),
        isolation: Isolation,
        record_bytes_max: usize,
    ) -> Result<LocalResult, OffsetError> {
        let mut log = self.log();
        let (current_epoch, readable_end, is_tiered) = {
            let state = self.state();
            match state.check_leader(expected_epoch(leader_epoch)) {
                Err(LeaderError::NotLeader) if !leader_only && state.membership.role == Role::Follower => {}
                checked => checked?,
            }
            let is_known = isolation == Isolation::LogEnd
                || state.offsets.high_watermark >= state.replication.epoch_start;
            if query == OffsetQuery::Latest && !is_known {
                return Err(OffsetError::NotAvailable);
            }
            (state.membership.leader_epoch, state.offsets.readable_end(isolation), state.tiering().is_some())
        };
        // An empty log has no epoch yet. Its next record will have the current one.
        let named = |offset: Offset, epoch: Option<i32>| OffsetFound {
            timestamp: -1,
            offset,
            leader_epoch: epoch.or(Some(current_epoch)),
        };
        let start = log.log_start_offset();
        let local = log.local_log_start_offset();
        let copied_end = || {
            let manifest = self.remote().and_then(|remote| remote.manifest());
            let end = manifest.and_then(|manifest| Some(Offset(manifest.segments.last()?.end_offset)));
            end.unwrap_or(start).max(local)
        };
        let at = |offset: Offset| Some(named(offset, log.leader_epoch_of(offset)));
        let found = match query {
            OffsetQuery::Earliest if isolation == Isolation::LogEnd => at(start),
            OffsetQuery::Earliest => at(self.first_readable(start).min(readable_end)),
            OffsetQuery::EarliestLocal => at(local),
            OffsetQuery::LatestTiered if is_tiered && copied_end() > start => at(Offset(copied_end().0 - 1)),
            OffsetQuery::EarliestPendingUpload if is_tiered => at(copied_end()),
            OffsetQuery::LatestTiered | OffsetQuery::EarliestPendingUpload => None,
            OffsetQuery::Latest => Some(named(readable_end, Some(current_epoch))),
            OffsetQuery::TombstonesKept => Some(named(self.state().cleanup.tombstones_kept_from, None)),
            OffsetQuery::MaxTimestamp => log.max_timestamp(fs, record_bytes_max)?.map(OffsetFound::from),
            OffsetQuery::At(timestamp) => {
                log.offset_of_timestamp(fs, timestamp, record_bytes_max)?.map(OffsetFound::from)
            }
        };
        Ok(LocalResult { found, remote: start..local })
    }
}
