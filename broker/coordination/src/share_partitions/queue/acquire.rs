//! Acquires the records of one queue for a fetch. Only batch headers are read; the response refers to file regions.

use std::ops::Range;
use std::sync::Arc;

use coordinator::share_partition::{Acquired, DeliverySettings, Demand, OFFSETS_IN_FLIGHT_MAX};
use host::Instant;
use protocol::ids::Offset;
use protocol::{Chunk, ErrorCode, Records, Region, Str};
use replica::errors::Coded;
use replica::partition::read_set::Limits;
use replica::partition::waiters::{Isolation, Parked};
use replica::partition::{Offsets, ParkGuard, ReadError, ReadRequest, Tier};
use storage::{BatchList, ListedBatch};

use super::lease::LEASE;
use super::{ONE_RECORD, Queue, QueueState};

/// Limits the reads of one attempt that find only markers, aborted records, or records that other members take first.
const READS_MAX: usize = 16;
/// How often a fetch checks whether its records have arrived from tiered storage.
const DOWNLOAD_CHECK_MS: i64 = 20;

/// A fetch with the rest of its budget.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub member_id: &'a Str,
    pub settings: &'a DeliverySettings,
    pub arrived: Instant,
    pub demand: Demand,
    pub bytes_max: u64,
    /// The response has no records yet. The first batch may exceed `bytes_max`, and it may have isolated records.
    pub at_least_one: bool,
}

#[derive(Debug, Default)]
pub struct Delivered {
    pub acquired: Vec<Acquired>,
    /// The batches that contain the acquired records.
    pub records: Records,
}

fn isolation(settings: &DeliverySettings) -> Isolation {
    if settings.reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
}

fn offsets_of(batch: &ListedBatch) -> Range<i64> {
    batch.header.base_offset.0..batch.header.next_offset().0
}

impl Queue {
    /// The span of the visible offsets that a fetch would acquire.
    pub(super) fn wanted(
        &self,
        state: &QueueState,
        offsets: &Offsets,
        demand: Demand,
        settings: &DeliverySettings,
    ) -> Option<Range<i64>> {
        let hidden =
            state.delay.hidden(settings.delay_ms, self.clock()).map_or(i64::MAX, |(offset, _)| offset);
        state.machine.as_ref()?.wanted(
            offsets.readable_end(isolation(settings)).0.min(hidden),
            demand,
            settings,
        )
    }

    /// Starts to renew the lease if the request needs that, and returns how long to wait for it. A partition that is
    /// new in its session always gets a write, which fails if an operator has changed the offsets.
    pub(crate) fn request_lease(&self, request: &Request<'_>, is_new: bool) -> Option<Instant> {
        let mut state = self.state.lock();
        let time = if is_new { request.arrived + LEASE } else { request.arrived };
        let has_records =
            || self.wanted(&state, &self.partition.offsets(), ONE_RECORD, request.settings).is_some();
        if self.is_closed()
            || state.lease.covers(time)
            || !(is_new || state.machine.is_none() || has_records())
        {
            return None;
        }
        state.may_be_stale |= is_new && state.machine.is_some() && !state.lease.is_pending(time);
        self.write_due.notify_one();
        Some(state.lease.request(time, self.clock().now()))
    }

    /// Waits a limited time for the load and the lease.
    pub(crate) async fn wait_for_lease(&self, request: &Request<'_>, is_new: bool) {
        loop {
            let changed = self.lease_changed.notified();
            let Some(deadline) = self.request_lease(request, is_new) else { return };
            if deadline <= self.clock().now() || self.clock().timeout_at(deadline, changed).await.is_err() {
                return;
            }
        }
    }

    /// Skips deleted records, and returns the offsets to read for a request.
    fn plan(self: &Arc<Self>, request: &Request<'_>) -> Result<Option<Range<i64>>, ErrorCode> {
        let offsets = self.check_open()?;
        let mut state = self.state.lock();
        if let Some(machine) =
            state.machine.as_mut().filter(|machine| machine.start_offset() < offsets.log_start.0)
        {
            let skipped = machine.skip(0..offsets.log_start.0);
            self.write_due.notify_one();
            if !skipped.is_empty() {
                let queue = Arc::clone(self);
                let epoch = state.state_epoch;
                let report = async move { queue.incidents.deleted(&queue, &skipped, epoch).await };
                self.logs.host.spawn_isolated("deleted share records", report);
            }
        }
        state.delay.sample(offsets.log_end.0, request.settings.delay_ms, self.clock());
        let wanted = self.wanted(&state, &offsets, request.demand, request.settings);
        Ok(wanted.filter(|_| state.lease.covers(request.arrived) && !state.slow_reads.are_running()))
    }

    /// Cancellation is safe: the records are locked after the last wait.
    pub async fn acquire(self: &Arc<Self>, request: &Request<'_>) -> Result<Delivered, ErrorCode> {
        let Request { bytes_max, at_least_one, .. } = *request;
        let limits = Limits { isolation: isolation(request.settings), bytes_max, at_least_one };
        for _ in 0..READS_MAX {
            let Some(wanted) = self.plan(request)? else { break };
            let partition = Arc::clone(&self.partition);
            let offsets = Offset(wanted.start)..Offset(wanted.end);
            let read = self.read_in_time(async move {
                let list = partition.list_batches(offsets, limits).await?;
                let gaps = partition.gaps_in_batches(&list).await;
                Ok::<_, ReadError>((list, gaps))
            });
            let listed = match read.await {
                None => break,
                Some(Ok((list, _))) if list.end.0 == wanted.start => break,
                Some(Ok(listed)) => listed,
                // The log start has moved since the plan.
                Some(Err(ReadError::OutOfRange)) => continue,
                Some(Err(error)) => return Err(self.read_failed(&error)),
            };
            self.check_open()?;
            if let Some(delivered) = self.acquire_listed(wanted.start, listed, request) {
                return Ok(delivered);
            }
        }
        Ok(Delivered::default())
    }

    /// Returns None if another read may find records. `inner_gaps` are the offsets inside the batches without a record.
    fn acquire_listed(
        &self,
        from: i64,
        (mut list, inner_gaps): (BatchList, Vec<Range<i64>>),
        request: &Request<'_>,
    ) -> Option<Delivered> {
        let settings = request.settings;
        let state = &mut *self.state.lock();
        let machine = state.machine.as_mut()?;
        if settings.delay_ms > 0 {
            state.delay.truncate(&mut list, machine.end_offset(), settings.delay_ms, self.clock());
        }
        let batches: Vec<Range<i64>> = list.batches.iter().map(offsets_of).collect();
        let gap_starts = std::iter::once(from).chain(batches.iter().map(|batch| batch.end));
        let gap_ends = batches.iter().map(|batch| batch.start).chain([list.end.0]);
        for (start, end) in gap_starts.zip(gap_ends).filter(|(start, end)| start < end) {
            machine.skip(start..end);
        }
        for gap in inner_gaps {
            // The limit keeps the state small enough for one write.
            if gap.start < list.end.0.min(machine.start_offset().saturating_add(OFFSETS_IN_FLIGHT_MAX)) {
                machine.skip(gap);
            }
        }
        let first = batches.first().map_or(from, |first| first.start);
        if !request.at_least_one && machine.is_next_isolated(first..list.end.0, settings) {
            // The order of the partitions rotates, so a later fetch starts with this one.
            self.after_change(state, settings);
            return Some(Delivered::default());
        }
        let acquired = machine.acquire(request.member_id, &batches, request.demand, settings, self.now_ms());
        self.after_change(state, settings);
        let records = regions(list, &acquired)?;
        Some(Delivered { acquired, records })
    }

    /// The size of the log from the first available record on, for `min_bytes`.
    pub(crate) async fn available_bytes(self: &Arc<Self>, request: &Request<'_>) -> Result<u64, ErrorCode> {
        let Some(wanted) = self.plan(request)? else { return Ok(0) };
        let read = ReadRequest {
            offset: Offset(wanted.start),
            leader_epoch: -1,
            last_fetched_epoch: -1,
            isolation: isolation(request.settings),
            follower: None,
            leader_only: true,
            bytes_max: request.bytes_max,
            at_least_one: true,
            whole_batches: false,
            checks_crcs: false,
            takes_references: false,
        };
        let partition = Arc::clone(&self.partition);
        let read = self.read_in_time(async move { partition.read(read).await }).await;
        let Some(read) = read else { return Ok(0) };
        let fetched = read.map_err(|error| error.code())?;
        // A read ends with its segment, so a wait would add nothing to one that is closed.
        let is_final =
            fetched.is_final || matches!(fetched.tier, Tier::Remote) && !fetched.records.is_empty();
        Ok(if is_final { request.bytes_max.max(fetched.records.len()) } else { fetched.records.len() })
    }

    fn read_failed(&self, error: &ReadError) -> ErrorCode {
        if let ReadError::Io(error) = error {
            self.partition.operation_failed(&self.logs.log_dirs, error);
        }
        error.code()
    }

    /// Wakes a fetch when records are appended or become available.
    pub(crate) fn park(&self, parked: &Arc<Parked>, settings: &DeliverySettings) -> Option<ParkGuard> {
        let fetches = &mut self.state.lock().fetches;
        if fetches.len() == fetches.capacity() {
            fetches.retain(|fetch| fetch.strong_count() > 0);
        }
        fetches.push(Arc::downgrade(parked));
        self.partition.park((parked, 0), isolation(settings), &self.partition.offsets())
    }

    /// When a fetch that got nothing must try again even without a wake-up, in milliseconds from now.
    pub(crate) fn retry_in_ms(self: &Arc<Self>, request: &Request<'_>) -> Option<i64> {
        if let Ok(Some(wanted)) = self.plan(request) {
            // The last attempt waits for a download, or ended at `READS_MAX`.
            return Some(if wanted.start < self.partition.local_start().0 { DOWNLOAD_CHECK_MS } else { 1 });
        }
        let (_, visible_ms) = self.state.lock().delay.hidden(request.settings.delay_ms, self.clock())?;
        Some(visible_ms.saturating_sub(self.now_ms()))
    }
}

/// The batches that contain acquired records, with adjacent batches in one region. None if there are none.
fn regions(list: BatchList, acquired: &[Acquired]) -> Option<Records> {
    let source = Arc::new(list.file?);
    let mut chunks = Vec::new();
    for batch in &list.batches {
        let offsets = offsets_of(batch);
        let length = batch.header.size_bytes() as u64;
        let next = acquired.get(acquired.partition_point(|range| range.offsets.end <= offsets.start));
        if next.is_none_or(|range| range.offsets.start >= offsets.end) {
            continue;
        }
        match chunks.last_mut() {
            Some(Chunk::Region(last)) if last.position + last.length == batch.position => {
                last.length += length
            }
            _ => chunks.push(Chunk::Region(Region {
                source: source.clone(),
                position: batch.position,
                length,
            })),
        }
    }
    (!chunks.is_empty()).then(|| Records::from(chunks))
}
