//! Runs one job on the threads of deliveries, and starts it again after each failure.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use admin::deliveries::{Counts, State};
use futures_util::FutureExt;
use host::Backoff;
use metadata::deliveries::{DISMISS, Delivery, PENDING, RESTORED};
use tokio::sync::{RwLock, RwLockWriteGuard, watch};

use super::Budget;
use super::launch::{self, Access, Equipment, LaunchError};
use super::messages::{Report, Role};
use crate::task::{self, Status, Step, Task, TaskError};

/// How long a job that must stop may take to finish its batch.
const STOP_WAIT: Duration = Duration::from_secs(20);
const ACCESS_CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_WAIT_MIN: Duration = Duration::from_millis(200);
const RETRY_WAIT_MAX: Duration = Duration::from_secs(10);
/// Errors may contain the response of a destination.
const ERROR_BYTES_MAX: usize = 2000;

/// What a job runs with. It restarts if that changes.
#[derive(PartialEq)]
pub(super) struct Assignment {
    pub(super) delivery: Delivery,
    /// See `Task::failover`.
    pub(super) failover: u32,
    pub(super) allowed: Vec<String>,
}

/// Dropping it stops the job.
pub(super) struct RunningJob {
    pub(super) assignment: Arc<Assignment>,
    run_id: u64,
    status: watch::Receiver<Status>,
    /// How many of the dispatcher's replies have given the job to this worker. None stops it.
    confirmations: watch::Sender<Option<u64>>,
}

struct Run {
    equipment: Arc<Equipment>,
    assignment: Arc<Assignment>,
    role: Role,
    status: watch::Sender<Status>,
    budget: Budget,
    gate: Arc<RwLock<()>>,
    confirmations: watch::Receiver<Option<u64>>,
}

impl RunningJob {
    pub(super) fn start(
        equipment: &Arc<Equipment>,
        assignment: &Arc<Assignment>,
        role: Role,
        budget: Budget,
    ) -> RunningJob {
        let run_id = equipment.host.entropy().u128() as u64;
        let confirmations = watch::Sender::new(Some(0));
        let run = Run {
            equipment: Arc::clone(equipment),
            assignment: Arc::clone(assignment),
            role,
            status: watch::Sender::default(),
            budget,
            gate: Arc::default(),
            confirmations: confirmations.subscribe(),
        };
        let status = run.status.subscribe();
        equipment.host.spawn_isolated("delivery", Box::pin(run.until_stopped()));
        RunningJob { assignment: Arc::clone(assignment), run_id, status, confirmations }
    }

    pub(super) fn confirm(&self) {
        self.confirmations.send_modify(|count| *count = count.map(|count| count + 1));
    }

    pub(super) fn stop(&self) {
        self.confirmations.send_replace(None);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.confirmations.is_closed()
    }

    pub(super) fn report(&self) -> Report {
        let status = self.status.borrow();
        let state = status.state();
        let short = |text: String| text[..text.floor_char_boundary(ERROR_BYTES_MAX)].to_owned();
        let Status { records, dead_letters, lost_offsets, changed_batches, calls, failed_calls, .. } =
            *status;
        // A restore creates a delivery before its topic and offsets, and a reset would discard those.
        let is_restoring = state == State::Stopped && !self.assignment.delivery.value(RESTORED).is_empty();
        let advice =
            if is_restoring { "wait until a minute after the restore; only if this remains: " } else { "" };
        Report {
            run_id: self.run_id,
            version: self.assignment.delivery.version(),
            state,
            error: status
                .error
                .as_ref()
                .filter(|_| state != State::Starting)
                .map(|it| short(format!("{advice}{it}"))),
            maintenance_error: status.maintenance_error.as_ref().map(|it| short(it.to_string())),
            oldest_undelivered_ms: status.oldest_undelivered_ms,
            counts: Counts { records, dead_letters, lost_offsets, changed_batches, calls, failed_calls },
            last_call_error: status.last_call_error.clone().map(|(_, text)| text),
            gaps: status.gaps.clone(),
            stopped_records: status.stopped_records.clone(),
            waiting_dead_letters: status.waiting_dead_letters,
            mostly_rejected: status.mostly_rejected.clone(),
            overflowed_fields: [&status.overflowed_fields[..], &status.overflowed_in_resends].concat(),
            topics: status.topics.clone(),
            last_write: status.last_write.clone(),
        }
    }
}

impl Run {
    async fn until_stopped(self) {
        let stopped = async {
            let _ = self.confirmations.clone().wait_for(Option::is_none).await;
            self.until_batch_ends().await
        };
        // Cancellation is safe: for a task, it is the same as a crash.
        tokio::select! {
            biased;
            _closed = stopped => {}
            () = self.repeat() => {}
        }
    }

    /// A batch that is repeated with other settings or credentials may appear twice. No further one starts while the
    /// result exists.
    async fn until_batch_ends(&self) -> Option<RwLockWriteGuard<'_, ()>> {
        let mut status = self.status.subscribe();
        let records = self.status.borrow().records;
        let has_ended = |it: &Status| {
            !matches!(it.step, Step::Planning | Step::Writing | Step::Committing)
                || it.error.is_some()
                || it.records != records
        };
        let ended = async {
            // The calls of a function do not pass the gate.
            drop(status.wait_for(has_ended).await);
            self.gate.write().await
        };
        self.equipment.host.clock().timeout(STOP_WAIT, ended).await.ok()
    }

    async fn repeat(&self) {
        let host = &self.equipment.host;
        let name = self.assignment.delivery.name.as_str();
        let mut backoff = Backoff::new(host.entropy(), RETRY_WAIT_MIN, RETRY_WAIT_MAX);
        loop {
            let result = AssertUnwindSafe(Box::pin(self.attempt())).catch_unwind().await;
            let panicked = |_| Err(TaskError::Stopped(LaunchError::Panicked.to_string()));
            let error = result.unwrap_or_else(panicked).err();
            if let Some(error) = error.as_ref().filter(|it| self.status.borrow().error.as_ref() != Some(it)) {
                tracing::warn!(delivery = name, task = self.role.name(), error = ?error.to_string(), "delivery is interrupted");
            }
            let is_fenced = error == Some(TaskError::Fenced);
            self.status.send_modify(|status| {
                (status.step, status.error) = (Step::Starting, error);
                status.oldest_undelivered_ms.take_if(|_| is_fenced);
            });
            host.clock().sleep(backoff.next_wait()).await;
            if is_fenced {
                // The first reply may be older than the other owner.
                let mut confirmations = self.confirmations.clone();
                let count = *self.confirmations.borrow();
                let _ = confirmations.wait_for(|now| *now > count.map(|count| count + 1)).await;
            }
        }
    }

    /// Returns without an error if it must start again with new credentials.
    async fn attempt(&self) -> Result<(), TaskError> {
        let Assignment { delivery, failover, allowed } = &*self.assignment;
        let (access, task) = launch::prepare(&self.equipment, delivery, allowed)
            .await
            .map_err(|why| TaskError::Stopped(why.to_string()))?;
        access.check_permissions().await?;
        access.create_topics().await?;
        self.status.send_modify(|status| status.error = None);
        let version = delivery.version();
        let task = Task {
            version,
            failover: *failover,
            status: self.status.clone(),
            budget: self.budget.clone(),
            gate: Arc::clone(&self.gate),
            ..task
        };
        let work = async {
            match self.role {
                Role::Task(index) => {
                    Task { index, has_resend: !delivery.value(PENDING).is_empty(), ..task }.run().await;
                    return Err(TaskError::Fenced);
                }
                Role::Reset => task::reset_at(&task.kafka, &task.definition, Some(version)).await?,
                Role::Resend if delivery.value(PENDING) == DISMISS => task.dismiss().await?,
                Role::Resend => task.resend().await?,
            }
            self.end_pending(&access).await
        };
        // Cancellation is safe, as above.
        tokio::select! {
            biased;
            revoked = self.until_revoked(&access) => revoked,
            result = Box::pin(work) => result,
        }
    }

    /// The new version of the definition then ends this job.
    async fn end_pending(&self, access: &Access) -> Result<(), TaskError> {
        let delivery = &self.assignment.delivery;
        let changes = [(PENDING.to_owned(), None)].into();
        let result =
            admin::deliveries::store(&access.owner, &delivery.name, delivery.version(), &changes).await;
        // It also fails if a user has just changed the definition, which is no error to report.
        self.equipment.host.clock().sleep(ACCESS_CHECK_INTERVAL / 2).await;
        result?;
        std::future::pending().await
    }

    async fn until_revoked(&self, access: &Access) -> Result<(), TaskError> {
        loop {
            self.equipment.host.clock().sleep(ACCESS_CHECK_INTERVAL).await;
            if !access.has_same_grant().await {
                self.until_batch_ends().await;
                return Ok(());
            }
            // A dispatcher that is unavailable does not stop the delivery.
            if let Err(error @ TaskError::Stopped(_)) = access.check_permissions().await {
                return Err(error);
            }
            if let Err(error @ TaskError::Stopped(_)) = access.create_topics().await {
                return Err(error);
            }
        }
    }
}
