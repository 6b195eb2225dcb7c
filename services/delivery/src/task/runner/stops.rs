//! Partitions that wait at a rejected record. The runner retries that record in batches of its own, between those of
//! the other partitions. In an ordered topic, only older changes may pass it.

use std::time::Duration;

use host::Instant;
use protocol::Uuid;

use super::{LOG_TARGET, RETRY_WAIT_MIN, Runner};
use crate::batch::Record;
use crate::task::TaskError;
use crate::task::ledger::{Progress, Stop, short_reason};
use crate::task::pending::Pending;
use crate::task::source::{Collected, Source};

/// How long a repair of the table can stay unnoticed.
const WAIT_MAX: Duration = Duration::from_secs(15);
const RETRY_BYTES: usize = 16 << 10;

impl Runner {
    /// It depends only on what is committed, so that a repeated plan has the same result.
    pub(super) fn stops_at_rejection(&self, pending: &Pending) -> bool {
        let is_skipped =
            pending.ends.keys().any(|it| self.stored.stops.get(it).is_some_and(|stop| stop.is_skipped));
        self.task.definition.policy.waits() && !self.input.has_letters && !is_skipped
    }

    fn waited(&self, stop: &Stop) -> Duration {
        Duration::from_millis(
            self.task.kafka.host.clock().wall_ms().saturating_sub(stop.since_ms).max(0).unsigned_abs(),
        )
    }

    fn is_skipped(&self, partition: i32, stop: &Stop) -> bool {
        let policy = &self.task.definition.policy;
        let skips = policy.skips(&self.input.topic, partition, self.stored.offsets[&partition]);
        stop.is_skipped || skips > stop.former_skips || policy.gives_up(self.waited(stop))
    }

    /// `next` has finished the batch before the record.
    pub(super) fn stop_at(&mut self, next: &mut Progress, record: &Record, reason: &str) {
        let Record { partition, offset, .. } = *record;
        assert!(next.offsets[&partition] == offset, "a partition waits at its first undelivered record");
        if self.input.has_one_lane {
            next.stops.retain(|other, _| *other == partition);
        }
        let stop = next.stops.entry(partition).or_insert_with(|| {
            let delivery = &self.task.definition.name;
            tracing::warn!(
                target: LOG_TARGET,
                delivery,
                topic = self.input.topic,
                partition,
                offset,
                error = ?reason,
                "a record was rejected; its partition waits"
            );
            Stop {
                since_ms: self.task.kafka.host.clock().wall_ms(),
                reason: String::new(),
                is_skipped: false,
                former_skips: self.task.definition.policy.skips(&self.input.topic, partition, offset),
            }
        });
        stop.reason = short_reason(reason);
        self.retry_at.insert(partition, self.now() + (self.waited(stop) / 2).clamp(RETRY_WAIT_MIN, WAIT_MAX));
    }

    /// The time and the partition.
    pub(super) fn next_retry(&self) -> Option<(Instant, i32)> {
        self.stored.stops.keys().map(|it| (self.retry_at.get(it).copied().unwrap_or_default(), *it)).min()
    }

    /// Reads the record again, because compaction or retention may have removed it.
    pub(super) async fn retry(&mut self, partition: i32) -> Result<(), TaskError> {
        let offset = self.stored.offsets[&partition];
        let mut next = self.stored.clone();
        let stop = next.stops.get_mut(&partition).expect("only a stopped partition is retried");
        stop.is_skipped = self.is_skipped(partition, stop);
        let is_alone = stop.is_skipped || !self.input.has_one_lane || next.offsets.len() == 1;
        if next != self.stored {
            self.commit(next, &[]).await?;
        }
        if !is_alone {
            return self.retry_in_order(partition).await;
        }
        let topic = (self.input.topic.as_str(), Uuid(self.stored.header.topic_id));
        let mut source = Source::of_range(&self.task.kafka, topic, partition, offset..offset + 1);
        let read = self.task.in_turn(Box::pin(async move { source.read_some(1, usize::MAX).await })).await;
        // If the partition is unavailable, the others get their turn.
        self.retry_at.insert(partition, self.now() + WAIT_MAX);
        let read = read?;
        self.note_oldest(&read.records);
        self.write(read).await
    }

    /// The record may need an older change that has since arrived in another partition.
    async fn retry_in_order(&mut self, partition: i32) -> Result<(), TaskError> {
        let starts = self.stored.offsets.clone();
        self.retry_at.insert(partition, self.now() + WAIT_MAX);
        let read = self.read_aligned(Collected::default(), &starts, RETRY_BYTES).await?;
        self.note_oldest(&read.records);
        self.write(read).await?;
        if self.stored.offsets != starts && self.stored.offsets[&partition] == starts[&partition] {
            self.retry_at.insert(partition, self.now());
        }
        Ok(())
    }

    /// That of the partition that has waited longest.
    pub(super) fn stop_error(&self) -> Option<TaskError> {
        let (partition, stop) = self.stored.stops.iter().min_by_key(|(_, stop)| stop.since_ms)?;
        let definition = &self.task.definition;
        let record = format!("{}:{partition}:{}", self.input.topic, self.stored.offsets[partition]);
        let text = format!("the record {record} was rejected: {}", stop.reason);
        match definition.policy.has_stopped(self.waited(stop)) {
            // New settings may have repaired it, so it counts only after an attempt with them.
            _ if !self.retry_at.contains_key(partition) || self.is_skipped(*partition, stop) => None,
            true => Some(TaskError::Stopped(format!(
                "{text}; correct the table or the settings, or run `weir delivery skip {}`",
                definition.name
            ))),
            false => Some(TaskError::Unavailable(text)),
        }
    }
}
