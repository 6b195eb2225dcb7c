//! A share-partition at run time: its machine, and the requests that wait for it.
//!
//! Requests change the machine directly. The task of the queue performs the I/O that follows from a change.

mod acquire;
mod delay;
mod lease;
mod load;
mod slow_reads;
mod task;

use std::sync::{Arc, OnceLock, Weak};

use coordinator::share_partition::{
    AcknowledgeError, Acknowledgement, DeliverySettings, Demand, SharePartition,
};
use coordinator::share_state::ShareKey;
use host::{Clock, Instant, Mutex};
use metrics::Counter;
use protocol::{ErrorCode, Str};
use replica::partition::waiters::Parked;
use replica::partition::{Offsets, Partition};
use replica::replication::local_logs::LocalLogs;
use tokio::sync::{Notify, oneshot};

use super::SharePartitions;
use super::incidents::Incidents;
pub use acquire::Delivered;
pub(super) use acquire::Request;
use delay::Delay;
use lease::Lease;
use slow_reads::SlowReads;
pub(super) use task::run;

const ONE_RECORD: Demand = Demand { records_max: 1, is_strict: true, range_records: 1 };

type WriteResult = Result<(), ErrorCode>;

pub struct Queue {
    pub key: ShareKey,
    pub partition: Arc<Partition>,
    pub lock_timeouts: Counter,
    /// The queue ends with this epoch, so that the stored leader epoch shows which log the stored offsets refer to.
    leader_epoch: i32,
    logs: LocalLogs,
    incidents: Arc<Incidents>,
    state: Mutex<QueueState>,
    /// The error that requests get after the queue was closed.
    closed: OnceLock<ErrorCode>,
    write_due: Notify,
    timer_due: Notify,
    dead_letters_due: Notify,
    /// Notified after a successful write and when the queue closes.
    lease_changed: Notify,
}

#[derive(Default)]
struct QueueState {
    /// None during the load.
    machine: Option<SharePartition>,
    state_epoch: i32,
    lease: Lease,
    slow_reads: SlowReads,
    /// Why dead letters cannot be written.
    obstacle: Str,
    delay: Delay,
    /// Acknowledgements that wait for the next write.
    acknowledgements: Vec<oneshot::Sender<WriteResult>>,
    /// Fetches that wait for records to be released or for room below the lock limit.
    fetches: Vec<Weak<Parked>>,
    /// When the task checks the deadlines next.
    timer_ms: i64,
    /// The group had no session here or a member has arrived since the last write, so it may be a new group.
    may_be_stale: bool,
}

impl QueueState {
    fn wake_fetches(&mut self) {
        self.fetches.drain(..).filter_map(|fetch| fetch.upgrade()).for_each(|fetch| fetch.wake());
    }
}

/// The write that makes an acknowledgement durable. None if no write is necessary.
#[derive(Default)]
pub struct PendingStateWrite(Option<oneshot::Receiver<WriteResult>>);

impl PendingStateWrite {
    pub async fn wait(self) -> WriteResult {
        let Some(result) = self.0 else { return Ok(()) };
        result.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower))
    }
}

fn millis(instant: Instant) -> i64 {
    instant.since_start().as_millis() as i64
}

impl Queue {
    pub(super) fn new(
        key: ShareKey,
        (partition, leader_epoch): (Arc<Partition>, i32),
        shares: &SharePartitions,
    ) -> Queue {
        Queue {
            key,
            partition,
            lock_timeouts: Counter::default(),
            leader_epoch,
            logs: shares.logs.clone(),
            incidents: Arc::clone(&shares.incidents),
            state: Mutex::default(),
            closed: OnceLock::new(),
            write_due: Notify::new(),
            timer_due: Notify::new(),
            dead_letters_due: Notify::new(),
            lease_changed: Notify::new(),
        }
    }

    fn clock(&self) -> &Clock {
        self.logs.host.clock()
    }

    /// The time on the clock of the machine.
    pub fn now_ms(&self) -> i64 {
        millis(self.clock().now())
    }

    /// Reads the machine. Returns None during the load.
    pub fn inspect<T>(&self, read: impl FnOnce(&SharePartition) -> T) -> Option<T> {
        self.state.lock().machine.as_ref().map(read)
    }

    pub(super) fn obstacle(&self) -> Str {
        self.state.lock().obstacle.clone()
    }

    /// Returns the offsets of the partition. Closes the queue if its leader epoch has ended.
    pub fn check_open(&self) -> Result<Offsets, ErrorCode> {
        if let Some(error) = self.closed.get() {
            return Err(*error);
        }
        self.partition
            .offsets_in_epoch(self.leader_epoch)
            .map(|(offsets, _)| offsets)
            .map_err(|_| ErrorCode::NotLeaderOrFollower)
            .inspect_err(|error| self.close(*error))
    }

    /// Applies acknowledgements. The caller confirms them after the write.
    pub fn acknowledge(
        &self,
        member_id: &Str,
        acknowledgements: &[Acknowledgement],
        settings: &DeliverySettings,
    ) -> Result<PendingStateWrite, AcknowledgeError> {
        let mut state = self.state.lock();
        let first = acknowledgements.first().map_or(0, |first| first.offsets.start);
        let machine = state.machine.as_mut().ok_or(AcknowledgeError::NotHeld(first))?;
        machine.acknowledge(member_id, acknowledgements, settings, self.now_ms())?;
        // A repeated acknowledgement changes nothing, but it too must wait for the write of the first one.
        let must_wait = !machine.is_stored() && !self.logs.config.broken.acknowledges_before_write;
        let (sender, receiver) = must_wait.then(oneshot::channel).unzip();
        state.acknowledgements.extend(sender.filter(|_| !self.is_closed()));
        self.after_change(&mut state, settings);
        Ok(PendingStateWrite(receiver))
    }

    pub(super) fn release_member(&self, member_id: &Str, settings: &DeliverySettings) {
        self.change(settings, |machine| machine.release_member(member_id, settings, self.now_ms()));
        // The task unloads the queue if this was the last session.
        self.timer_due.notify_one();
    }

    fn change<T>(
        &self,
        settings: &DeliverySettings,
        change: impl FnOnce(&mut SharePartition) -> T,
    ) -> Option<T> {
        let mut state = self.state.lock();
        let result = change(state.machine.as_mut()?);
        self.after_change(&mut state, settings);
        Some(result)
    }

    /// Wakes the task and the fetches if they have work.
    fn after_change(&self, state: &mut QueueState, settings: &DeliverySettings) {
        let Some(machine) = &state.machine else { return };
        if !machine.is_stored() {
            self.write_due.notify_one();
        }
        if machine.deadline_ms().is_some_and(|deadline_ms| deadline_ms < state.timer_ms) {
            self.timer_due.notify_one();
        }
        if !state.fetches.is_empty()
            && self.wanted(state, &self.partition.offsets(), ONE_RECORD, settings).is_some()
        {
            state.wake_fetches();
        }
    }

    /// The group has no session here. Closes the queue unless a lock, back-off, dead letter or change is pending.
    pub(super) fn mark_unused(&self) {
        self.state.lock().may_be_stale = true;
        let is_idle = |machine: &SharePartition| {
            machine.is_stored() && machine.deadline_ms().is_none() && machine.dead_letters().next().is_none()
        };
        if self.inspect(is_idle).unwrap_or(true) {
            self.close(ErrorCode::NotLeaderOrFollower);
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.get().is_some()
    }

    /// Fails all waiting requests and ends the task. The next fetch loads a new queue.
    pub(super) fn close(&self, error: ErrorCode) {
        let error = *self.closed.get_or_init(|| error);
        let mut state = self.state.lock();
        complete(std::mem::take(&mut state.acknowledgements), Err(error));
        state.wake_fetches();
        self.lease_changed.notify_waiters();
        self.timer_due.notify_one();
    }
}

fn complete(acknowledgements: Vec<oneshot::Sender<WriteResult>>, result: WriteResult) {
    for waiting in acknowledgements {
        // The client may have disconnected.
        let _ = waiting.send(result);
    }
}
