//! Reads records from one partition, and looks up offsets by timestamp.

use std::sync::Arc;

use host::{DiskGone, FileRegion, Fs};
use protocol::ids::Offset;
use protocol::{Chunk, Records, Region, bounds};
use storage::{AbortedTransaction, AppendMark, FoundTimestamp, Read, ReadLimits};

use super::followers::Follower;
use super::role::expected_epoch;
use super::{Offsets, Partition, Role, State};
use crate::partition::waiters::Isolation;

/// Why this replica does not serve a request for the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaderError {
    #[error("this broker does not lead the partition")]
    NotLeader,
    #[error("the requested leader epoch is older than the current epoch {current}")]
    Fenced { current: i32 },
    #[error("the requested leader epoch is newer than the current epoch {current}")]
    UnknownEpoch { current: i32 },
}

/// Why nothing was read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Leader(#[from] LeaderError),
    #[error("broker {0} has no replica of the partition")]
    NotReplica(i32),
    #[error("the offset is outside of the log")]
    OutOfRange,
    #[error("the records are in tiered storage, which is not supported yet")]
    Remote,
    #[error("the log cannot be read: {0}")]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

impl From<storage::ReadError> for ReadError {
    fn from(error: storage::ReadError) -> ReadError {
        match error {
            storage::ReadError::OutOfRange { .. } => ReadError::OutOfRange,
            storage::ReadError::Io(error) => ReadError::Io(error),
        }
    }
}

/// The parameters of a read from one partition.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    pub offset: Offset,
    /// The expected leader epoch as the client sent it. -1 accepts any epoch.
    pub leader_epoch: i32,
    /// The epoch of the last record that the reader has, or -1 if it sent none.
    pub last_fetched_epoch: i32,
    pub isolation: Isolation,
    /// The follower that reads, at isolation `LogEnd`; None for a consumer.
    pub follower: Option<i32>,
    /// Only the leader may serve the read. If false, any replica may (KIP-392).
    pub leader_only: bool,
    pub bytes_max: u64,
    /// Return the first batch even if it exceeds `bytes_max`.
    pub at_least_one: bool,
    /// Omit an incomplete last batch. The reader would discard it, but it would count against the reader's quota.
    pub whole_batches: bool,
}

/// The result of a read from one partition.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub offsets: Offsets,
    /// A region of a segment file, or empty.
    pub records: Records,
    /// For read_committed: the aborted transactions among the records.
    pub aborted: Option<Vec<AbortedTransaction>>,
    /// The epoch and end offset after which the reader's log diverges.
    pub diverging: Option<(i32, Offset)>,
    /// For followers: when the records were appended.
    pub append_marks: Vec<AppendMark>,
}

impl Fetched {
    /// A result without records.
    pub fn nothing(offsets: Offsets) -> Fetched {
        Fetched {
            offsets,
            records: Records::default(),
            aborted: None,
            diverging: None,
            append_marks: Vec::new(),
        }
    }
}

/// The offset that a ListOffsets request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    Earliest,
    EarliestLocal,
    Latest,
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
    #[error("the log cannot be read: {0}")]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

impl State {
    fn check_reader(&self, request: &ReadRequest) -> Result<(), LeaderError> {
        match self.check_leader(expected_epoch(request.leader_epoch)) {
            Err(LeaderError::NotLeader) if self.membership.role == Role::Follower && !request.leader_only => {
                Ok(())
            }
            checked => checked,
        }
    }
}

impl Partition {
    /// The preferred read replica, chosen as by Kafka's `RackAwareReplicaSelector`: the most advanced in-sync replica
    /// that is `near` and has the offset. None if this leader is near or no follower qualifies.
    pub fn preferred_reader(&self, offset: Offset, near: impl Fn(i32) -> bool) -> Option<i32> {
        let state = self.state();
        if state.membership.role != Role::Leader || near(state.membership.node_id) {
            return None;
        }
        let has_it = |(id, follower): &(i32, &Follower)| {
            let reaches = follower.log_start <= offset && follower.log_end.is_some_and(|end| end >= offset);
            reaches && state.membership.isr.contains(id) && near(*id)
        };
        let furthest =
            state.replication.followers.iter().filter(has_it).max_by_key(|(_, follower)| follower.log_end);
        furthest.map(|(id, _)| id)
    }

    /// Locates the records at an offset. Returns their file region without reading them.
    pub async fn read(self: &Arc<Self>, request: ReadRequest) -> Result<Fetched, ReadError> {
        if let Some(nothing) = self.nothing_new(&request)? {
            return Ok(nothing);
        }
        let partition = Arc::clone(self);
        match self.disk().read(move |fs| partition.read_log(fs, &request)).await? {
            // The leader may have an offset that a follower lacks. OFFSET_OUT_OF_RANGE would make the consumer reset.
            Err(ReadError::OutOfRange) if self.role() != Role::Leader => Err(LeaderError::NotLeader.into()),
            Err(ReadError::OutOfRange)
                if request.follower.is_none() && self.is_copied_again(request.offset) =>
            {
                Err(LeaderError::NotLeader.into())
            }
            read => read,
        }
    }

    /// Serves a reader that is at the end of the log, without a disk job.
    fn nothing_new(&self, request: &ReadRequest) -> Result<Option<Fetched>, ReadError> {
        let state = self.state();
        state.check_reader(request)?;
        if let Some(follower) = request.follower
            && (!state.membership.replicas.contains(&follower) || follower == state.membership.node_id)
        {
            return Err(ReadError::NotReplica(follower));
        }
        let offsets = state.offsets;
        let readable_end = state.readable_end(request.isolation);
        // Two logs are identical if their last records have the same offset and epoch.
        let is_same_log = request.last_fetched_epoch < 0
            || (request.offset == offsets.log_end && request.last_fetched_epoch == state.last_record_epoch);
        let is_at_end = is_same_log
            && (readable_end..=offsets.log_end).contains(&request.offset)
            && request.offset >= offsets.log_start;
        let aborted = (request.isolation == Isolation::ReadCommitted).then(Vec::new);
        Ok(is_at_end.then_some(Fetched { aborted, ..Fetched::nothing(offsets) }))
    }

    fn read_log(&self, fs: &Fs, request: &ReadRequest) -> Result<Fetched, ReadError> {
        let mut log = self.log();
        let (offsets, readable_end) = {
            let state = self.state();
            state.check_reader(request)?;
            (state.offsets, state.readable_end(request.isolation))
        };
        let mut fetched = Fetched::nothing(offsets);
        if request.last_fetched_epoch >= 0 {
            let (epoch, end) =
                log.end_of_leader_epoch(request.last_fetched_epoch).ok_or(ReadError::OutOfRange)?;
            if request.last_fetched_epoch > log.latest_leader_epoch().unwrap_or(-1) {
                return Err(ReadError::OutOfRange);
            }
            if epoch < request.last_fetched_epoch || end < request.offset {
                fetched.diverging = Some((epoch, end));
                return Ok(fetched);
            }
        }
        let limits = ReadLimits {
            upper: readable_end,
            bytes_max: request.bytes_max,
            at_least_one: request.at_least_one,
        };
        let slice = match log.read(fs, request.offset, limits)? {
            Read::Local(slice) if request.whole_batches => log.without_partial_batch(fs, slice)?,
            Read::Local(slice) => slice,
            Read::Remote => return Err(ReadError::Remote),
        };
        if request.isolation == Isolation::ReadCommitted {
            fetched.aborted = Some(log.aborted_in_slice(fs, request.offset, &slice)?);
        }
        if request.follower.is_some() && slice.region.is_some() {
            fetched.append_marks = log.append_marks(request.offset, bounds::APPEND_MARKS_MAX);
        }
        drop(log);
        if let Some(FileRegion { file, position, length }) = slice.region {
            let region = Region { source: Arc::new(file), position, length };
            fetched.records = Records::from(vec![Chunk::Region(region)]);
        }
        Ok(fetched)
    }

    /// Finds an offset by timestamp, or a special offset such as the earliest or latest.
    pub async fn find_offset(
        self: &Arc<Self>,
        query: OffsetQuery,
        leader_epoch: i32,
        isolation: Isolation,
        record_bytes_max: usize,
    ) -> Result<Option<OffsetFound>, OffsetError> {
        let partition = Arc::clone(self);
        self.disk()
            .read(move |fs| partition.find_in_log(fs, query, leader_epoch, isolation, record_bytes_max))
            .await?
    }

    fn find_in_log(
        &self,
        fs: &Fs,
        query: OffsetQuery,
        leader_epoch: i32,
        isolation: Isolation,
        record_bytes_max: usize,
    ) -> Result<Option<OffsetFound>, OffsetError> {
        let mut log = self.log();
        let (current_epoch, readable_end) = {
            let state = self.state();
            state.check_leader(expected_epoch(leader_epoch))?;
            let is_known = isolation == Isolation::LogEnd
                || state.offsets.high_watermark >= state.replication.epoch_start;
            if query == OffsetQuery::Latest && !is_known {
                return Err(OffsetError::NotAvailable);
            }
            (state.membership.leader_epoch, state.offsets.readable_end(isolation))
        };
        // An empty log has no epoch yet. Its next record will have the current one.
        let named = |offset: Offset, epoch: Option<i32>| {
            Some(OffsetFound { timestamp: -1, offset, leader_epoch: epoch.or(Some(current_epoch)) })
        };
        let (start, local) = (log.log_start_offset(), log.local_log_start_offset());
        let found = match query {
            OffsetQuery::Earliest => return Ok(named(start, log.leader_epoch_of(start))),
            OffsetQuery::EarliestLocal => return Ok(named(local, log.leader_epoch_of(local))),
            OffsetQuery::Latest => return Ok(named(readable_end, Some(current_epoch))),
            OffsetQuery::MaxTimestamp => log.max_timestamp(fs, record_bytes_max)?,
            OffsetQuery::At(timestamp) => log.offset_of_timestamp(fs, timestamp, record_bytes_max)?,
        };
        Ok(found.filter(|f| f.offset < readable_end).map(
            |FoundTimestamp { timestamp, offset, leader_epoch }| OffsetFound {
                timestamp,
                offset,
                leader_epoch,
            },
        ))
    }
}
