//! The task of a queue. It loads the state and then runs three loops, none of which waits for another.
//!
//! ```text
//!   write_changes        one write at a time; changes that arrive meanwhile share the next one
//!   watch_deadlines      ends locks and back-offs; ends the task when the queue is closed or unused
//!   write_dead_letters   retries until the dead-letter topic has the records
//! ```

use std::sync::Arc;
use std::time::Duration;

use coordinator::share_partition::{DeadLetters, DeliverySettings, SharePartition, Version};
use coordinator::share_state::ShareState;
use host::{Backoff, WarningLimiter};
use protocol::{ErrorCode, Str};
use tokio::sync::oneshot;

use super::{Queue, WriteResult, complete};
use crate::share_partitions::SharePartitions;
use crate::share_partitions::dead_letters::WriteError;

pub(super) const RETRY_WAIT: Duration = Duration::from_millis(100);
const DEAD_LETTER_RETRY_WAIT_MAX: Duration = Duration::from_secs(5);
/// The time between two warnings with the same reason.
const DEAD_LETTER_WARNING_INTERVAL: Duration = Duration::from_secs(3600);
const DEAD_LETTER_RANGES_MAX: usize = 1000;
/// How often a queue without requests checks that this broker still leads its partition.
const CHECK_INTERVAL_MS: i64 = 10_000;

pub(super) struct QueueTask {
    pub(super) shares: Arc<SharePartitions>,
    pub(super) queue: Arc<Queue>,
}

/// Also runs after a panic, so that the next fetch loads the queue again.
impl Drop for QueueTask {
    fn drop(&mut self) {
        self.shares.remove(&self.queue);
    }
}

pub(crate) async fn run(shares: Arc<SharePartitions>, queue: Arc<Queue>) {
    let task = QueueTask { shares, queue };
    let store = async {
        Box::pin(task.load()).await?;
        task.write_changes().await
    };
    // Cancellation is safe: the share coordinator has every confirmed change, and the next load repeats the rest.
    tokio::select! {
        biased;
        () = task.watch_deadlines() => {}
        Err(error) = store => task.queue.close(error),
        () = task.write_dead_letters() => {}
    }
}

/// The error that clients get for an error of the share coordinator.
pub(super) fn client_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => ErrorCode::NotLeaderOrFollower,
        ErrorCode::CoordinatorNotAvailable
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::GroupIdNotFound => error,
        _ => ErrorCode::UnknownServerError,
    }
}

impl QueueTask {
    pub(super) fn settings(&self) -> Arc<DeliverySettings> {
        self.shares.settings(&self.queue.key.group_id)
    }

    /// Returns only if the share coordinator rejects a write.
    async fn write_changes(&self) -> Result<(), ErrorCode> {
        let queue = &self.queue;
        let mut written = (-1, -1);
        loop {
            let Some((change, version, acknowledgements)) = self.begin_write() else {
                queue.write_due.notified().await;
                continue;
            };
            let result = self.write(change, &mut written).await.map_err(client_error);
            queue.state.lock().lease.end_write(result.is_ok(), queue.clock().now());
            match result {
                Ok(()) => self.mark_stored(version),
                Err(ErrorCode::CoordinatorNotAvailable) => queue.clock().sleep(RETRY_WAIT).await,
                Err(error) => queue.close(error),
            }
            complete(acknowledgements, result);
            if let Some(error) = queue.closed.get() {
                return Err(*error);
            }
        }
    }

    /// `written` is the start offset and the number of finished records in the last successful write.
    async fn write(&self, change: ShareState, written: &mut (i64, i32)) -> WriteResult {
        let queue = &self.queue;
        let coordinator = &self.shares.state;
        let progress = (change.start_offset, change.delivery_complete_count);
        let may_be_stale = queue.state.lock().may_be_stale;
        if may_be_stale {
            // A group that was deleted and created again repeats its state epochs, so they do not fence this write.
            let stored = Box::pin(coordinator.summary(&queue.key)).await?;
            if stored.state_epoch != change.state_epoch
                || stored.start_offset > change.start_offset
                || (stored.start_offset, stored.delivery_complete_count) < *written
            {
                return Err(ErrorCode::FencedStateEpoch);
            }
            queue.state.lock().may_be_stale = false;
        }
        coordinator.write(&queue.key, change).await?;
        *written = progress;
        Ok(())
    }

    /// The next write and the acknowledgements that wait for it, if one is needed.
    fn begin_write(&self) -> Option<(ShareState, Version, Vec<oneshot::Sender<WriteResult>>)> {
        let mut state = self.queue.state.lock();
        let machine = state.machine.as_ref()?;
        if machine.is_stored() && !state.lease.is_requested() {
            complete(std::mem::take(&mut state.acknowledgements), Ok(()));
            return None;
        }
        let (change, version) = machine.changes();
        state.lease.begin_write(self.queue.clock().now());
        Some((change, version, std::mem::take(&mut state.acknowledgements)))
    }

    fn mark_stored(&self, version: Version) {
        let queue = &self.queue;
        queue.change(&self.settings(), |machine| {
            machine.mark_stored(version);
            if machine.dead_letters().next().is_some() {
                queue.dead_letters_due.notify_one();
            }
        });
        queue.lease_changed.notify_waiters();
        self.shares.close_if_unused(queue);
    }

    async fn watch_deadlines(&self) {
        let queue = &self.queue;
        while let Ok(offsets) = queue.check_open() {
            let settings = self.settings();
            let now_ms = queue.now_ms();
            let timed_out = queue.change(&settings, |machine| machine.expire(&settings, now_ms));
            queue.lock_timeouts.inc_by(timed_out.unwrap_or(0) as u64);
            self.shares.close_if_unused(queue);
            let wait_ms = {
                let mut state = queue.state.lock();
                state.delay.sample(offsets.log_end.0, settings.delay_ms, queue.clock());
                let deadline_ms = state.machine.as_ref().and_then(SharePartition::deadline_ms);
                state.timer_ms = deadline_ms.unwrap_or(i64::MAX).clamp(now_ms, now_ms + CHECK_INTERVAL_MS);
                state.timer_ms - now_ms
            };
            // The time-out and the notification lead to the same checks.
            let _ = queue
                .clock()
                .timeout(Duration::from_millis(wait_ms as u64), queue.timer_due.notified())
                .await;
        }
    }

    async fn write_dead_letters(&self) {
        let queue = &self.queue;
        let mut backoff = Backoff::new(queue.logs.host.entropy(), RETRY_WAIT, DEAD_LETTER_RETRY_WAIT_MAX);
        let warnings = WarningLimiter::new(queue.clock(), 1, DEAD_LETTER_WARNING_INTERVAL);
        let mut is_retry = false;
        loop {
            let letters =
                queue.inspect(|machine| machine.dead_letters().take(DEAD_LETTER_RANGES_MAX).collect());
            let letters: Vec<DeadLetters> = letters.unwrap_or_default();
            if letters.is_empty() {
                queue.dead_letters_due.notified().await;
                continue;
            }
            let Err((topic, error)) = Box::pin(self.write_and_archive(&letters)).await else {
                backoff.reset();
                is_retry = false;
                queue.state.lock().obstacle = Str::default();
                continue;
            };
            // The first failure is usually a leader election.
            if is_retry {
                self.report_dead_letter_failure(&format!("{topic}: {error}"), &warnings);
            }
            is_retry = true;
            queue.clock().sleep(backoff.next_wait()).await;
            // This write fails and ends the retries if the group was deleted.
            let now = queue.clock().now();
            queue.state.lock().lease.request(now, now);
            queue.write_due.notify_one();
        }
    }

    fn report_dead_letter_failure(&self, reason: &str, warnings: &WarningLimiter) {
        let queue = &self.queue;
        let obstacle = Str::from(format!("dead letters cannot be written to {reason}"));
        let previous = std::mem::replace(&mut queue.state.lock().obstacle, obstacle.clone());
        if previous != obstacle {
            warnings.reset();
        }
        if warnings.admit().is_some() {
            logging::warn!(
                group = %queue.key.group_id,
                topic = %queue.partition.topic,
                partition = queue.key.partition,
                reason,
                "cannot write to the dead-letter queue; retrying"
            );
        }
    }

    /// Writes as many of the letters as fit one batch. An error comes with the name of the topic.
    async fn write_and_archive(&self, letters: &[DeadLetters]) -> Result<(), (String, WriteError)> {
        let queue = &self.queue;
        let settings = self.settings();
        // If the operator has turned the dead-letter topic off, all records are archived without a write.
        let mut end = i64::MAX;
        if let Some(topic) = &settings.dead_letter_topic {
            let written =
                self.shares.dead_letters.write(queue, letters, topic, settings.copies_dead_letters).await;
            let records = written.as_ref().ok().map(|written| written.records);
            self.shares.metrics.wrote_dead_letters(&queue.key.group_id, records);
            if written.is_ok() || !queue.logs.config.broken.drops_dead_letters {
                end = written.map_err(|error| (topic.to_string(), error))?.end_offset;
            }
        }
        queue.change(&settings, |machine| {
            for DeadLetters { offsets, .. } in letters {
                machine.archive(offsets.start..offsets.end.min(end));
            }
        });
        Ok(())
    }
}
