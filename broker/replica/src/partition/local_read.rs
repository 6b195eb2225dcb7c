//! Reads from the log on this broker's disk. It repairs nothing, and asks neither the bucket nor another broker.

use std::io;
use std::sync::Arc;

use host::{FileRegion, Fs};
use protocol::ids::Offset;
use protocol::{Chunk, Records, Region, bounds};
use storage::{Check, Damage, Depth, Log, Read, ReadLimits, Slice};

use super::references::Split;
use super::role::expected_epoch;
use super::waiters::Isolation;
use super::{Fetched, LeaderError, Offsets, Partition, ReadError, ReadRequest, Role, State};

#[allow(clippy::large_enum_variant, reason = "nearly every read returns the large one")]
pub(super) enum LocalRead {
    /// There may be none, as at the log end or for a reader whose log diverges.
    Records(Fetched),
    /// The error contains a [`Damage`].
    Damaged(io::Error),
    BelowLocalStart(RemoteRange),
}

/// What a read needs from the bucket.
pub(super) struct RemoteRange {
    pub(super) local_start: Offset,
    pub(super) offsets: Offsets,
    pub(super) limits: ReadLimits,
}

impl State {
    pub(super) fn decides_range(&self) -> bool {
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
    /// Serves a reader that is at the end of the log, without a disk job.
    pub(super) fn nothing_new(&self, request: &ReadRequest) -> Result<Option<Fetched>, ReadError> {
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

    /// Reads at `from`, which is the offset of the request unless no record is there.
    pub(super) async fn read_local(
        self: &Arc<Self>,
        request: ReadRequest,
        from: Offset,
    ) -> Result<LocalRead, ReadError> {
        loop {
            let partition = Arc::clone(self);
            match self.place().disk.read(move |fs| partition.read_log(fs, &request, from)).await? {
                Ok((read, None)) => return Ok(read),
                // After a check has found damage, the log returns the batches before it.
                Ok((read, Some(check))) => {
                    if Box::pin(self.passes(*check)).await? {
                        return Ok(read);
                    }
                }
                Err(ReadError::Io(error)) if Damage::of(&error).is_some() => {
                    return Ok(LocalRead::Damaged(error));
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Also returns the check that the records must still pass.
    fn read_log(
        &self,
        fs: &Fs,
        request: &ReadRequest,
        from: Offset,
    ) -> Result<(LocalRead, Option<Box<Check>>), ReadError> {
        let mut log = self.log();
        let state = self.state();
        state.check_reader(request)?;
        let offsets = state.offsets;
        let upper = state.readable_end(request.isolation);
        let new_replicas_start = state.tiers.new_replicas_start;
        drop(state);
        let mut fetched = Fetched { diverging: find_divergence(&log, request)?, ..Fetched::nothing(offsets) };
        if fetched.diverging.is_some() {
            return Ok((LocalRead::Records(fetched), None));
        }
        let is_new_replica =
            request.follower.is_some() && request.last_fetched_epoch < 0 && from == offsets.log_start;
        let limits = ReadLimits { upper, bytes_max: request.bytes_max, at_least_one: request.at_least_one };
        let read = match new_replicas_start {
            Some(start) if is_new_replica && from < start => Read::Remote,
            _ => self.read_slice(fs, &mut log, from, limits)?,
        };
        let Read::Local(slice) = read else {
            let local_start = log.local_log_start_offset();
            return Ok((LocalRead::BelowLocalStart(RemoteRange { local_start, offsets, limits }), None));
        };
        let size = |slice: &Slice| slice.region.as_ref().map(|region| region.length);
        let lacks_room = from < upper && !request.at_least_one;
        let available_bytes = size(&slice).unwrap_or(if lacks_room { request.bytes_max } else { 0 });
        let slice = if request.whole_batches { log.without_partial_batch(fs, slice)? } else { slice };
        fetched.left_out_bytes = available_bytes - size(&slice).unwrap_or(0);
        fetched.is_final = slice.region.is_some() && slice.base_offset < log.segment_start(upper);
        if request.isolation == Isolation::ReadCommitted {
            fetched.aborted = Some(log.aborted_in_slice(fs, from, &slice)?);
        }
        // A follower cannot check offsets and epochs, and would store wrong ones. Uncommitted records are still cached.
        let catches_up = request.follower.is_some() && from < offsets.high_watermark;
        let depth =
            if request.checks_crcs { Some(Depth::Records) } else { catches_up.then_some(Depth::Headers) };
        let check = log.begin_slice_check(fs, &slice, depth)?;
        let mut split = None;
        if let Some((follower, length)) = request.follower.zip(size(&slice)) {
            fetched.append_marks = log.append_marks(from, bounds::APPEND_MARKS_MAX);
            let state = self.state();
            fetched.completes_epoch =
                request.last_fetched_epoch == state.last_record_epoch.max(0) && log.ends_with(&slice);
            if request.takes_references && state.recent.covers(state.membership.leader_epoch, &offsets, from)
            {
                split = state.recent.split(follower, slice.base_offset, length);
            }
        }
        drop(log);
        fetched.set_records(slice.region, split);
        Ok((LocalRead::Records(fetched), check.map(Box::new)))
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

/// The epoch and the offset up to which the reader's log can equal this one, if it has records beyond them.
fn find_divergence(log: &Log, request: &ReadRequest) -> Result<Option<(i32, Offset)>, ReadError> {
    if request.last_fetched_epoch < 0 {
        return Ok(None);
    }
    let end = match request.follower {
        Some(_) => log.certain_end_of_leader_epoch(request.last_fetched_epoch),
        None => log.end_of_leader_epoch(request.last_fetched_epoch),
    };
    let (epoch, end) = end.ok_or(ReadError::OutOfRange)?;
    Ok((epoch < request.last_fetched_epoch || end < request.offset).then_some((epoch, end)))
}

impl Fetched {
    fn set_records(&mut self, region: Option<FileRegion>, split: Option<Split>) {
        self.records = records_of(region);
        if let Some(split) = split
            && let [Chunk::Region(all)] = self.records.chunks()
        {
            let rest = split.ranges.iter().map(|range| {
                let position = all.position + range.start;
                let length = range.end - range.start;
                Chunk::Region(Region { source: Arc::clone(&all.source), position, length })
            });
            self.records = Records::from(rest.collect::<Vec<_>>());
            self.references = split.references;
            self.referenced_bytes = split.referenced_bytes;
        }
    }
}

pub(super) fn records_of(region: Option<FileRegion>) -> Records {
    region.map_or_else(Records::default, |FileRegion { file, position, length }| {
        Records::from(vec![Chunk::Region(Region { source: Arc::new(file), position, length })])
    })
}
