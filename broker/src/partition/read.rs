//! Reads records from one partition, from the disk or from tiered storage.

use std::sync::Arc;

use host::{DiskGone, FileRegion, Fs};
use protocol::ids::Offset;
use protocol::messages::fetch_response::BatchReference;
use protocol::{Chunk, Records, Region, bounds};
use storage::{AbortedTransaction, AppendMark, Check, Depth, Log, Read, ReadLimits, Slice};
use tiered::{Download, Lookup, RemoteError};

use super::followers::Follower;
use super::references::Split;
use super::remote_reads::RemoteSlice;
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
    #[error("the follower must continue after the records in tiered storage")]
    MovedToBucket,
    #[error(transparent)]
    Remote(#[from] RemoteError),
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
    /// Verify the checksums first, for a reader that may not do that. Damage is then repaired or reported.
    pub checks_crcs: bool,
    /// Replace the batches that the follower holds with references.
    pub takes_references: bool,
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
    /// For followers: the batches that are left out of `records`, and their size.
    pub references: Vec<BatchReference>,
    pub referenced_bytes: u64,
    /// For followers: when the records were appended.
    pub append_marks: Vec<AppendMark>,
    /// For followers: the records reach the log end, and all have the epoch of the follower's last record.
    pub completes_epoch: bool,
    /// Readable bytes within `bytes_max` that are left out, because their batch does not fit.
    pub left_out_bytes: u64,
    /// A later segment has readable records, so the same read cannot return more after a wait.
    pub is_final: bool,
    pub tier: Tier,
}

/// Where the requested records are.
#[derive(Clone, Debug)]
pub enum Tier {
    Local,
    Remote,
    /// The result has no records. The caller may read again when the download has finished.
    Downloading(Download),
}

/// The result of a read from the local log.
enum LocalRead {
    Done(Fetched),
    /// The headers of the records must be checked first.
    Unchecked(Box<(Fetched, Check)>),
    /// The offset is below the local log start.
    Below(Offset, Offsets, ReadLimits),
}

impl Fetched {
    /// A result without records.
    pub fn nothing(offsets: Offsets) -> Fetched {
        Fetched {
            offsets,
            records: Records::default(),
            aborted: None,
            diverging: None,
            references: Vec::new(),
            referenced_bytes: 0,
            append_marks: Vec::new(),
            completes_epoch: false,
            left_out_bytes: 0,
            is_final: false,
            tier: Tier::Local,
        }
    }

    fn set_records(&mut self, region: Option<FileRegion>, split: Option<Split>) {
        self.records = records_of(region);
        if let Some(split) = split
            && let [Chunk::Region(all)] = self.records.chunks()
        {
            let rest = split.ranges.iter().map(|range| {
                let (position, length) = (all.position + range.start, range.end - range.start);
                Chunk::Region(Region { source: Arc::clone(&all.source), position, length })
            });
            self.records = Records::from(rest.collect::<Vec<_>>());
            (self.references, self.referenced_bytes) = (split.references, split.referenced_bytes);
        }
    }
}

impl State {
    fn decides_range(&self) -> bool {
        self.membership.role == Role::Leader || self.context.broken.follower_decides_truncation
    }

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

    /// The other replicas that a clean election could make the leader. None if this replica does not lead in that epoch,
    /// or if the ISR is so small that the controller may elect a replica outside of it.
    pub(crate) fn possible_successors(&self, leader_epoch: i32) -> Option<Vec<i32>> {
        let state = self.state();
        let membership = &state.membership;
        let is_known = membership.leads_in(leader_epoch)
            && !membership.is_under_min_isr(state.replication.min_insync_replicas);
        let others = membership.replicas.iter().copied().filter(|id| *id != membership.node_id);
        is_known.then(|| others.filter(|id| state.is_in_maximal_isr(*id)).collect())
    }

    /// Locates the records at an offset. Returns their file region without reading them.
    pub async fn read(self: &Arc<Self>, request: ReadRequest) -> Result<Fetched, ReadError> {
        if let Some(nothing) = self.nothing_new(&request)? {
            return Ok(nothing);
        }
        let mut from = request.offset;
        loop {
            let (local_start, offsets, limits) = match self.read_local(request, from).await {
                Ok(LocalRead::Done(fetched)) => return Ok(fetched),
                Ok(LocalRead::Below(local_start, offsets, limits)) => (local_start, offsets, limits),
                Ok(LocalRead::Unchecked(unchecked)) => {
                    let (fetched, check) = *unchecked;
                    if Box::pin(self.passes(check)).await? {
                        return Ok(fetched);
                    }
                    continue;
                }
                Err(ReadError::Io(error)) if Box::pin(self.is_repaired(&error)).await => continue,
                Err(error) => return Err(error),
            };
            let (slice, tier) = match Box::pin(self.read_remote((from, local_start), limits)).await? {
                Lookup::Ready(Some(slice)) => (slice, Tier::Remote),
                Lookup::Pending(download) => (RemoteSlice::default(), Tier::Downloading(download)),
                Lookup::Ready(None) => {
                    from = local_start;
                    continue;
                }
            };
            if request.checks_crcs && !Box::pin(self.is_cached_intact(&slice, (from, local_start))).await? {
                continue;
            }
            let aborted = (request.isolation == Isolation::ReadCommitted).then_some(slice.aborted);
            return Ok(Fetched {
                records: records_of(slice.region),
                aborted,
                tier,
                ..Fetched::nothing(offsets)
            });
        }
    }

    async fn read_local(
        self: &Arc<Self>,
        request: ReadRequest,
        from: Offset,
    ) -> Result<LocalRead, ReadError> {
        let partition = Arc::clone(self);
        match self.disk().read(move |fs| partition.read_log(fs, &request, from)).await? {
            // The leader may have an offset that a follower lacks. Both results would make the consumer move.
            Err(ReadError::OutOfRange) | Ok(LocalRead::Done(Fetched { diverging: Some(_), .. }))
                if !self.state().decides_range() =>
            {
                Err(LeaderError::NotLeader.into())
            }
            Err(ReadError::OutOfRange)
                if request.follower.is_none() && self.state().is_copied_again(request.offset) =>
            {
                Err(LeaderError::NotLeader.into())
            }
            read => read,
        }
    }

    /// Serves a reader that is at the end of the log, without a disk job.
    fn nothing_new(&self, request: &ReadRequest) -> Result<Option<Fetched>, ReadError> {
        let mut state = self.state();
        state.check_reader(request)?;
        if state.membership.role == Role::Follower {
            state.replication.read_at = Some(state.context.clock.now());
        }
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

    fn read_log(&self, fs: &Fs, request: &ReadRequest, from: Offset) -> Result<LocalRead, ReadError> {
        let mut log = self.log();
        let (offsets, readable_end, new_replicas_start, last_epoch, has_references) = {
            let state = self.state();
            state.check_reader(request)?;
            (
                state.offsets,
                state.readable_end(request.isolation),
                state.tiers.new_replicas_start,
                state.last_record_epoch,
                request.takes_references
                    && state.recent.covers(state.membership.leader_epoch, &state.offsets, from),
            )
        };
        let mut fetched = Fetched::nothing(offsets);
        if request.last_fetched_epoch >= 0 {
            let end = match request.follower {
                Some(_) => log.certain_end_of_leader_epoch(request.last_fetched_epoch),
                None => log.end_of_leader_epoch(request.last_fetched_epoch),
            };
            let (epoch, end) = end.ok_or(ReadError::OutOfRange)?;
            if request.last_fetched_epoch > log.latest_leader_epoch().unwrap_or(-1) {
                return Err(ReadError::OutOfRange);
            }
            if epoch < request.last_fetched_epoch || end < request.offset {
                fetched.diverging = Some((epoch, end));
                return Ok(LocalRead::Done(fetched));
            }
        } else if request.follower.is_some()
            && from == offsets.log_start
            && new_replicas_start.is_some_and(|start| from < start)
        {
            return Err(ReadError::MovedToBucket);
        }
        let limits = ReadLimits {
            upper: readable_end,
            bytes_max: request.bytes_max,
            at_least_one: request.at_least_one,
        };
        let slice = match self.read_slice(fs, &mut log, from, limits)? {
            Read::Local(slice) => slice,
            Read::Remote if request.follower.is_some() => return Err(ReadError::MovedToBucket),
            Read::Remote => return Ok(LocalRead::Below(log.local_log_start_offset(), offsets, limits)),
        };
        let size = |slice: &Slice| slice.region.as_ref().map(|region| region.length);
        let lacks_room = from < readable_end && !request.at_least_one;
        let available_bytes = size(&slice).unwrap_or(if lacks_room { request.bytes_max } else { 0 });
        let slice = if request.whole_batches { log.without_partial_batch(fs, slice)? } else { slice };
        fetched.left_out_bytes = available_bytes - size(&slice).unwrap_or(0);
        fetched.is_final = slice.region.is_some() && slice.base_offset < log.segment_start(readable_end);
        if request.isolation == Isolation::ReadCommitted {
            fetched.aborted = Some(log.aborted_in_slice(fs, from, &slice)?);
        }
        if request.follower.is_some() && slice.region.is_some() {
            fetched.append_marks = log.append_marks(request.offset, bounds::APPEND_MARKS_MAX);
            fetched.completes_epoch =
                request.last_fetched_epoch == last_epoch.max(0) && log.ends_with(&slice);
        }
        // A follower cannot check offsets and epochs, and would store wrong ones. Uncommitted records are still cached.
        let catches_up = request.follower.is_some() && from < offsets.high_watermark;
        let depth =
            if request.checks_crcs { Some(Depth::Records) } else { catches_up.then_some(Depth::Headers) };
        let check = log.begin_slice_check(fs, &slice, depth)?;
        let holder = request.follower.filter(|_| has_references).zip(size(&slice));
        let split = holder.and_then(|(id, length)| self.state().recent.split(id, slice.base_offset, length));
        drop(log);
        fetched.set_records(slice.region, split);
        Ok(match check {
            Some(check) => LocalRead::Unchecked(Box::new((fetched, check))),
            None => LocalRead::Done(fetched),
        })
    }

    /// `Log::read`, which also reports the damage that it meets.
    pub(super) fn read_slice(
        &self,
        fs: &Fs,
        log: &mut Log,
        from: Offset,
        limits: ReadLimits,
    ) -> Result<Read, storage::ReadError> {
        log.read(fs, from, limits).inspect_err(|error| {
            if matches!(error, storage::ReadError::Io(_)) {
                self.note_damage(log);
            }
        })
    }
}

fn records_of(region: Option<FileRegion>) -> Records {
    region.map_or_else(Records::default, |FileRegion { file, position, length }| {
        Records::from(vec![Chunk::Region(Region { source: Arc::new(file), position, length })])
    })
}
