//! Reports what the runner does, and waits after errors.

use std::ops::Range;

use admin::deliveries::{Gap, OverflowedField, StoppedRecord};
use host::Instant;

use super::{CHECK_INTERVAL, LOG_TARGET, MEMORY_CHECK_INTERVAL, Runner, STOPPED_RECORDS_MAX};
use crate::batch::Record;
use crate::destination::Failure;
use crate::task::ledger::MostlyRejected;
use crate::task::source::Source;
use crate::task::{Step, TaskError, topics};

const GAPS_MAX: usize = 100;

impl Runner {
    pub(super) fn enter(&self, step: Step) {
        self.status.send_modify(|status| status.step = step);
    }

    pub(super) fn recover(&mut self) {
        self.backoff.reset();
        let error = self.stop_error().or_else(|| self.partition_error.clone());
        self.status.send_modify(|status| status.error = error);
    }

    /// Whether a topic of a pattern was deleted. The pattern then drops or replaces this runner.
    async fn is_topic_gone(&mut self) -> bool {
        let own_id = self.stored.header.topic_id;
        let found = topics::find(&self.task.kafka, &self.input.topic).await;
        found.is_ok_and(|found| found.is_none_or(|(id, _)| own_id != 0 && id.0 != own_id))
    }

    /// Returns the time of the next attempt. Fails if there must be none.
    async fn report(&mut self, error: &TaskError) -> Result<Instant, TaskError> {
        self.running_batch = None;
        if self.input.is_matched && error.needs_action() && Box::pin(self.is_topic_gone()).await {
            self.enter(Step::Starting);
            return Ok(self.now() + CHECK_INTERVAL);
        }
        if self.status.borrow().error.as_ref() != Some(error) {
            let delivery = &self.task.definition.name;
            let topic = self.input.is_matched.then_some(&self.input.topic);
            tracing::warn!(
                target: LOG_TARGET,
                delivery,
                task = self.task.index,
                topic,
                error = ?error.to_string(),
                "delivery is interrupted"
            );
        }
        self.status.send_modify(|status| status.error = Some(error.clone()));
        match error {
            TaskError::Fenced => Err(TaskError::Fenced),
            _ => Ok(self.now() + self.backoff.next_wait().max(error.wait_min())),
        }
    }

    /// Reports an error and waits for the next attempt. Fails if there must be none.
    pub(super) async fn wait_after(&mut self, error: TaskError) -> Result<(), TaskError> {
        let until = self.report(&error).await?;
        self.task.kafka.host.clock().sleep_until(until).await;
        Ok(())
    }

    /// The commit fails if the task has got a new owner or lost its permissions during the wait.
    pub(super) async fn wait_with_batch(&mut self, failure: Failure) -> Result<(), TaskError> {
        self.wait_with_records(failure.into()).await?;
        self.commit(self.stored.clone(), &[]).await
    }

    /// Like `wait_after`, but also fails if others need the memory of the records, which are then read again later.
    pub(super) async fn wait_with_records(&mut self, error: TaskError) -> Result<(), TaskError> {
        let until = self.report(&error).await?;
        while self.now() < until {
            if self.task.budget.is_wanted() {
                return Err(error);
            }
            let check_at = until.min(self.now() + MEMORY_CHECK_INTERVAL);
            self.task.kafka.host.clock().sleep_until(check_at).await;
        }
        Ok(())
    }

    /// Reports the errors of partitions. A task that `is_idle` has no other error.
    pub(super) fn note_errors(&mut self, source: &Source, is_idle: bool) {
        let previous = std::mem::replace(&mut self.partition_error, source.error());
        if previous != self.partition_error || is_idle {
            self.recover();
        }
    }

    /// Reports the problems that the ledger has.
    pub(super) fn note_stored(&self) {
        let topic = &self.input.topic;
        let stopped =
            self.stored.stops.iter().take(STOPPED_RECORDS_MAX).map(|(partition, stop)| StoppedRecord {
                topic: topic.clone(),
                partition: *partition,
                offset: self.stored.offsets[partition],
                reason: stop.reason.clone(),
            });
        let with_topic =
            |it: &OverflowedField| OverflowedField { topic: self.tables.topic.clone(), ..it.clone() };
        let describe = |MostlyRejected { rejected, records, reason, .. }: &MostlyRejected| {
            format!("{rejected} of {records} records in a batch of topic {topic} were rejected: {reason}")
        };
        self.status.send_modify(|status| {
            status.stopped_records = stopped.collect();
            status.overflowed_fields = self.stored.header.overflowed.fields.iter().map(with_topic).collect();
            status.mostly_rejected = self.stored.header.mostly_rejected.as_ref().map(describe);
        });
    }

    pub(super) fn note_delivered(&mut self, records: usize, dead_letters: usize) {
        self.recover();
        if self.stored.stops.is_empty() {
            self.status.send_modify(|status| status.oldest_undelivered_ms = None);
        }
        let now_ms = self.task.kafka.host.clock().wall_ms();
        self.task.status.send_modify(|status| status.count(records, dead_letters, now_ms));
    }

    pub(super) fn note_oldest(&self, records: &[Record]) {
        self.note_undelivered(records.iter().map(|record| record.timestamp_ms).filter(|ms| *ms >= 0).min());
    }

    pub(super) fn note_undelivered(&self, time_ms: Option<i64>) {
        self.status.send_modify(|it| {
            it.oldest_undelivered_ms = time_ms.into_iter().chain(it.oldest_undelivered_ms).min()
        });
    }

    pub(super) fn note_gap(&self, partition: i32, offsets: Range<i64>) {
        let delivery = &self.task.definition.name;
        let topic = self.task.definition.has_pattern().then_some(&self.tables.topic);
        tracing::warn!(
            target: LOG_TARGET,
            delivery,
            topic,
            partition,
            ?offsets,
            "records were deleted before their delivery"
        );
        let gap = Gap {
            topic: topic.cloned().unwrap_or_default(),
            partition,
            start_offset: offsets.start,
            end_offset: offsets.end,
        };
        self.task.status.send_modify(|status| {
            // A batch that starts again finds its gap again.
            let is_same = |it: &Gap| {
                it.topic == gap.topic && it.partition == partition && it.start_offset == offsets.start
            };
            let known = status.gaps.iter().rposition(is_same);
            let counted_end = known.map_or(offsets.start, |at| status.gaps.remove(at).end_offset);
            status.lost_offsets += (offsets.end - counted_end).max(0).unsigned_abs();
            status.gaps.push(gap);
            status.gaps.drain(..status.gaps.len().saturating_sub(GAPS_MAX));
        });
    }
}
