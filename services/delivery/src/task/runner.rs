//! The loop of one task: read, commit a plan, write, and commit the end offsets with the dead letters.
//!
//! **Invariant:** a destination sees a batch only after its plan is committed, so a successor repeats it exactly.

mod member;
mod queue;
mod tracks;
mod transformed;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use host::{Backoff, Instant};
use protocol::Uuid;
use wire::client::EARLIEST;

use self::tracks::Tracks;
use self::transformed::Transformed;
use super::ledger::{Header, Input, Ledger, Progress, describe, digest};
use super::letters::{self, Letter, Restored};
use super::source::{Collected, Source};
use super::{Step, Task, TaskError};
use crate::batch::{Batch, Plan, Record};
use crate::decoding::{Decoding, RecordDecoder};
use crate::definition::Definition;
use crate::destination::{Failure, Rejection};
use crate::function::Function;

const RETRY_WAIT_MIN: Duration = Duration::from_millis(100);
const RETRY_WAIT_MAX: Duration = Duration::from_secs(30);
/// How often a task looks for added partitions.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(60);
/// How often all offsets are committed again, so that they do not expire.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
/// The same for the offsets in the dead-letter topic. It is longer, because it interrupts a running resend.
const LETTERS_REFRESH_INTERVAL: Duration = Duration::from_secs(3600);
/// Time enough to fetch the records that are already waiting.
const FETCH_TIME: Duration = Duration::from_millis(700);
const GAPS_MAX: usize = 100;

pub(super) struct Runner {
    task: Task,
    input: Input,
    decoding: Decoding,
    backoff: Backoff,
    /// None after a failed transaction, whose result is unknown.
    ledger: Option<Ledger>,
    stored: Progress,
    /// The error of an unavailable partition, which outlasts the batches of the others.
    partition_error: Option<TaskError>,
    /// When the previous batch was complete.
    closed_at: Instant,
    /// The number of records in the last batch.
    closed_records: usize,
    check_at: Instant,
    maintain_at: Instant,
    refresh_at: Instant,
    refresh_letters_at: Instant,
}

/// When a batch is due whose first record is read `now`. If that is right after `started`, the record may have waited
/// since the previous batch was closed.
fn due_at(now: Instant, started: Instant, closed_at: Instant, interval: Duration) -> Instant {
    match now <= started + FETCH_TIME {
        true => (closed_at + interval).max(now + FETCH_TIME),
        false => now + interval,
    }
}

/// The operations.
impl Runner {
    pub(super) fn new(task: Task, input: Input) -> Runner {
        let Definition { topic, framing, expression, .. } = &task.definition;
        let now = task.kafka.host.clock().now();
        Runner {
            decoding: Decoding::new(topic, *framing, expression.clone(), task.schemas.clone()),
            backoff: Backoff::new(task.kafka.host.entropy(), RETRY_WAIT_MIN, RETRY_WAIT_MAX),
            task,
            input,
            ledger: None,
            stored: Progress::default(),
            partition_error: None,
            closed_at: now,
            closed_records: 0,
            check_at: now,
            maintain_at: now + MAINTENANCE_INTERVAL,
            refresh_at: now,
            refresh_letters_at: now,
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            let Err(error) = Box::pin(self.deliver()).await;
            if self.wait_after(error).await.is_err() {
                return;
            }
        }
    }

    async fn deliver(&mut self) -> Result<Infallible, TaskError> {
        self.start().await?;
        if self.task.definition.is_paused {
            return self.pause().await;
        }
        if let Some(function) = self.task.destination.function() {
            return Box::pin(self.call(function)).await;
        }
        self.repeat_plan().await?;
        let mut source = self.source();
        if self.task.definition.unpacks_aggregates {
            source.weigh = super::aggregates::weight;
        }
        self.stored.offsets.iter().for_each(|(partition, offset)| source.assign(*partition, *offset, None));
        loop {
            let collected = self.collect(&mut source, true).await?;
            self.write(collected).await?;
        }
    }

    /// The offsets advance without plans, so no other destination can continue under the same delivery id.
    async fn call(&mut self, function: Arc<Function>) -> Result<Infallible, TaskError> {
        let mut next = Progress { ends: BTreeMap::new(), ..self.stored.clone() };
        next.finish_plan();
        next.change_id(&self.task.kafka);
        self.commit(next, &[]).await?;
        let topic = (Uuid(self.stored.header.topic_id), self.stored.offsets.len() as i32);
        let mut source = Source::of_tracks(&self.task.kafka, &self.task.definition, topic, None);
        let (_never, stops) = tokio::sync::watch::channel(false);
        self.check_at = self.now();
        Err(Tracks::new(self, function, &mut source, None).run(stops).await.expect_err("nothing stops it"))
    }

    /// Keeps the offsets, and reads only enough to report the age of the backlog.
    async fn pause(&mut self) -> Result<Infallible, TaskError> {
        self.enter(Step::Paused);
        loop {
            self.refresh().await?;
            if self.task.status.borrow().oldest_undelivered_ms.is_none() {
                let mut source = self.source();
                source.assign_to_end(&self.stored.offsets).await?;
                let first = source.read_some(usize::MAX, self.task.definition.batch_bytes).await?;
                self.note_oldest(&first.records);
            }
            self.recover();
            self.task.kafka.host.clock().sleep(CHECK_INTERVAL).await;
        }
    }

    pub(super) async fn resend(mut self) -> Result<(), TaskError> {
        let mut source = loop {
            match Box::pin(self.start_resend()).await {
                Err(error @ TaskError::Unavailable(_)) => self.wait_after(error).await?,
                result => break result?,
            }
        };
        while !source.is_finished() {
            let collected = self.collect(&mut source, false).await?;
            self.write(collected).await?;
        }
        Ok(())
    }

    async fn start_resend(&mut self) -> Result<Source, TaskError> {
        self.start().await?;
        self.repeat_plan().await?;
        self.add_partitions().await?;
        let mut source = self.source();
        source.weigh = letters::weight;
        source.assign_to_end(&self.stored.offsets).await?;
        Ok(source)
    }

    async fn start(&mut self) -> Result<(), TaskError> {
        self.enter(Step::Starting);
        self.stored = self.connect().await?;
        self.refresh().await?;
        if self.stored.header.version < self.task.version {
            let mut next = self.stored.clone();
            next.header.version = self.task.version;
            self.commit(next, &[]).await?;
        }
        Ok(())
    }

    async fn repeat_plan(&mut self) -> Result<(), TaskError> {
        if self.stored.header.plan.is_none() {
            return Ok(());
        }
        let mut source = self.source();
        // The plan decides the size, also if `batch.bytes` has changed.
        source.weigh = |_| 0;
        for (partition, end) in &self.stored.ends {
            source.assign(*partition, self.stored.offsets[partition], Some(*end));
        }
        let collected = self.collect(&mut source, false).await?;
        self.write(collected).await
    }
}

/// Reading and writing.
impl Runner {
    fn source(&self) -> Source {
        let topic_id = Uuid(self.stored.header.topic_id);
        Source::new(&self.task.kafka, &self.input.topic, topic_id, self.task.definition.batch_bytes)
    }

    /// Reads one batch. A source that `is_endless` has no limits, so the interval ends the batch.
    async fn collect(&mut self, source: &mut Source, is_endless: bool) -> Result<Collected, TaskError> {
        self.enter(Step::Reading);
        let Definition { batch_bytes, interval, .. } = self.task.definition;
        let (mut collected, mut due, mut started) = (Collected::default(), None, self.now());
        // A list that grows leaves its earlier copies as gaps in the heap.
        collected.records.reserve(self.closed_records + self.closed_records / 16);
        while collected.bytes < batch_bytes && !source.is_finished() && due.is_none_or(|due| self.now() < due)
        {
            if self.now() >= self.check_at {
                self.check_at = self.now() + CHECK_INTERVAL;
                self.refresh().await?;
                if is_endless {
                    self.add_partitions().await?.into_iter().for_each(|it| source.assign(it, 0, None));
                }
            }
            if is_endless && due.is_none() {
                // Records that arrive during the maintenance must not wait for a further interval.
                let before = self.now();
                self.maintain().await;
                started = started + self.now().saturating_since(before);
            }
            let until = due.map_or(self.check_at, |due| self.check_at.min(due));
            let known = collected.records.len();
            let has_event = source.read(&mut collected, batch_bytes, until).await?;
            self.note_errors(source, !has_event && collected.ends.is_empty());
            if is_endless && due.is_none() && !collected.ends.is_empty() {
                due = Some(due_at(self.now(), started, self.closed_at, interval));
            }
            self.note_oldest(&collected.records[known..]);
            self.note_undelivered(source.blocked_since_ms());
        }
        self.close(&mut collected);
        Ok(collected)
    }

    fn close(&mut self, collected: &mut Collected) {
        (self.closed_at, self.closed_records) = (self.now(), collected.records.len());
        collected.records.sort_by_cached_key(|record| (record.partition, record.offset));
        for (partition, offsets) in collected.gaps.drain(..) {
            self.note_gap(partition, offsets);
        }
    }

    /// Returns those of this task.
    async fn add_partitions(&mut self) -> Result<Vec<i32>, TaskError> {
        let (id, count) = describe(&self.task.kafka, &self.input.topic).await?;
        let Header { topic_id, tasks, partitions, .. } = self.stored.header;
        if id.0 != topic_id || count <= partitions {
            return Ok(Vec::new());
        }
        let added: Vec<i32> =
            (partitions..count).filter(|it| it.unsigned_abs() % tasks == self.task.index).collect();
        let mut next = self.stored.clone();
        next.header.partitions = count;
        next.offsets.extend(added.iter().map(|partition| (*partition, 0)));
        self.commit(next, &[]).await?;
        Ok(added)
    }

    async fn maintain(&mut self) {
        if self.now() >= self.maintain_at {
            let error = self.task.destination.maintain().await.err();
            self.task.status.send_modify(|status| status.maintenance_error = error);
            self.maintain_at = self.now() + MAINTENANCE_INTERVAL;
        }
    }

    async fn write(&mut self, Collected { mut records, ends, .. }: Collected) -> Result<(), TaskError> {
        self.enter(Step::Planning);
        if self.input.has_letters {
            records = Box::pin(self.restore(records)).await?;
        } else if self.task.definition.unpacks_aggregates {
            records = super::aggregates::unpack(records);
        }
        match self.task.transform.is_some() && !records.is_empty() {
            true => Box::pin(self.write_transformed(records, ends)).await,
            false => self.write_batch(records, ends, Transformed::default()).await,
        }
    }

    async fn write_batch(
        &mut self,
        records: Vec<Record>,
        ends: BTreeMap<i32, i64>,
        Transformed { staged, originals, failed, dropped }: Transformed,
    ) -> Result<(), TaskError> {
        let decoder = loop {
            match self.decoding.decoder(&records).await {
                Ok(decoder) => break decoder,
                Err(failure) => self.wait_with_batch(failure).await?,
            }
        };
        let mut next = Progress { ends, ..self.stored.clone() };
        next.header.staged = staged;
        let plan = self.plan(&mut next, &decoder);
        if next != self.stored && !self.task.broken.skips_plan {
            self.commit(next.clone(), &[]).await?;
        }
        next.finish_plan();
        if self.task.broken.commits_before_write {
            self.commit(next.clone(), &[]).await?;
        }
        let batch = Batch { plan, records, decoder: Box::new(decoder) };
        self.enter(Step::Writing);
        let rejections = loop {
            match self.task.destination.write(&batch).await {
                Ok(rejections) => break rejections,
                Err(failure) => self.wait_with_batch(failure).await?,
            }
        };
        self.enter(Step::Committing);
        let rejections = rejections.iter().filter(|_| !self.task.broken.drops_dead_letters);
        let rejected = rejections.map(|Rejection { index, reason }| {
            (originals.get(*index).unwrap_or(&batch.records[*index]), reason)
        });
        let all: Vec<_> = failed.iter().map(|(record, reason)| (record, reason)).chain(rejected).collect();
        while let Err(failure) =
            self.task.destination.write_errors(&batch.plan, all.split_at(failed.len()).into()).await
        {
            self.wait_with_batch(failure).await?;
        }
        let letters: Vec<_> = all
            .into_iter()
            .map(|(record, reason)| Letter::new(batch.plan.topic_id, record, reason))
            .collect();
        self.commit(next, &letters).await?;
        self.note_delivered(batch.records.len() + failed.len() + dropped, letters.len());
        Ok(())
    }

    /// Replaces dead letters with their records.
    async fn restore(&mut self, letters: Vec<Record>) -> Result<Vec<Record>, TaskError> {
        let mut records = Vec::new();
        for letter in letters {
            match letters::restore(&self.task.kafka, &self.task.definition, letter).await? {
                Restored::Record(record) => records.push(record),
                Restored::Deleted(origin) => {
                    self.note_gap(origin.partition, origin.offset..origin.offset + 1)
                }
                Restored::Foreign => {}
            }
        }
        Ok(records)
    }

    /// Opens a plan in `next`, unless it has one for the same settings and schemas.
    fn plan(&self, next: &mut Progress, decoder: &RecordDecoder) -> Plan {
        let Task { kafka, definition, .. } = &self.task;
        let unusable: Vec<String> = decoder.unusable_ids().map(|id| id.to_string()).collect();
        let of_transform = next.header.staged.as_ref().map_or(0, |staged| staged.digest);
        let inputs = digest((unusable.join(",") + &definition.output_settings).as_bytes()) ^ of_transform;
        if next.header.plan.is_some_and(|(_, planned)| planned != inputs) {
            // The destination must not skip the batch, because it may have rejected some of its records.
            next.change_id(kafka);
            tracing::warn!(
                delivery = definition.name,
                "settings or schemas of a batch changed; it may appear twice"
            );
            self.task.status.send_modify(|status| status.changed_batches += 1);
        }
        let time_ms = kafka.host.clock().wall_ms().max(next.header.time_ms_min);
        let (time_ms, _) = *next.header.plan.get_or_insert((time_ms, inputs));
        let plan = Plan {
            delivery_id: Uuid(next.header.delivery_id),
            topic: definition.topic.clone(),
            topic_id: Uuid(next.header.topic_id),
            task: self.task.index,
            number: next.header.number,
            offsets: next.ends.iter().map(|(index, end)| (*index, next.offsets[index]..*end)).collect(),
            time_ms,
        };
        next.header.time_ms_min = plan.next_time_ms();
        plan
    }

    /// The commit fails if the task has got a new owner or lost its permissions during the wait.
    async fn wait_with_batch(&mut self, failure: Failure) -> Result<(), TaskError> {
        self.wait_after(failure.into()).await?;
        self.commit(self.stored.clone(), &[]).await?;
        self.refresh().await
    }
}

/// Offsets.
impl Runner {
    /// Fences the former owner, and reads the progress.
    async fn connect(&mut self) -> Result<Progress, TaskError> {
        let (kafka, Input { group, topic, .. }) = (&self.task.kafka, &self.input);
        self.ledger = None;
        let mut ledger = Ledger::open(kafka, &self.input, self.task.index).await?;
        let progress = match ledger.load(kafka).await? {
            Some(progress) if progress.header.version > self.task.version => return Err(TaskError::Fenced),
            Some(progress) => progress,
            None if self.input.has_letters => {
                ledger
                    .start(kafka, Header::new(kafka, &self.input).await?, EARLIEST, &BTreeMap::new())
                    .await?
            }
            None => {
                return Err(TaskError::Stopped(format!(
                    "the offsets of topic {topic} are missing, because the topic was created again or group \
                     {group} was changed; reset the delivery"
                )));
            }
        };
        self.ledger = Some(ledger);
        Ok(progress)
    }

    async fn refresh(&mut self) -> Result<(), TaskError> {
        if self.now() >= self.refresh_at
            && let Some(ledger) = &mut self.ledger
        {
            ledger.commit(&Progress::default(), &self.stored).await?;
            self.refresh_at = self.now() + REFRESH_INTERVAL;
        }
        if self.now() >= self.refresh_letters_at && self.task.index == 0 && !self.input.has_letters {
            self.refresh_letters_at = self.now() + LETTERS_REFRESH_INTERVAL;
            let (kafka, input) = (&self.task.kafka, Input::letters(&self.task.definition));
            // A failure must not stop the delivery, and the offsets outlast many attempts.
            if let Err(error) = Box::pin(Ledger::refresh(kafka, &input)).await {
                tracing::debug!(group = input.group, error = ?error.to_string(), "cannot refresh offsets");
            }
        }
        Ok(())
    }

    /// Retries here, so that a fault of the dead-letter topic does not send the batch to the destination again.
    async fn commit(&mut self, next: Progress, letters: &[Letter<'_>]) -> Result<(), TaskError> {
        let mut bytes_max = usize::MAX;
        while let Err(error) = Box::pin(self.commit_once(&next, letters, bytes_max)).await {
            self.ledger = None;
            match letters::lower_limit(letters, bytes_max, &error) {
                Some(lower) => bytes_max = lower,
                None => self.wait_after(error).await?,
            }
        }
        self.stored = next;
        Ok(())
    }

    async fn commit_once(
        &mut self,
        next: &Progress,
        letters: &[Letter<'_>],
        bytes_max: usize,
    ) -> Result<(), TaskError> {
        if self.ledger.is_none() {
            let found = self.connect().await?;
            if found != self.stored {
                return if found == *next { Ok(()) } else { Err(TaskError::Fenced) };
            }
            self.refresh().await?;
        }
        let ledger = self.ledger.as_mut().expect("it was opened above");
        letters::send(&self.task.kafka, &ledger.producer, &self.task.definition, letters, bytes_max).await?;
        ledger.commit(&self.stored, next).await
    }
}

/// The status.
impl Runner {
    fn now(&self) -> Instant {
        self.task.kafka.host.clock().now()
    }

    fn enter(&self, step: Step) {
        self.task.status.send_modify(|status| status.step = step);
    }

    fn recover(&mut self) {
        self.backoff.reset();
        self.task.status.send_modify(|status| status.error.clone_from(&self.partition_error));
    }

    /// Reports an error and waits for the next attempt. Fails if there must be none.
    async fn wait_after(&mut self, error: TaskError) -> Result<(), TaskError> {
        if self.task.status.borrow().error.as_ref() != Some(&error) {
            let (delivery, task) = (&self.task.definition.name, self.task.index);
            tracing::warn!(delivery, task, error = ?error.to_string(), "delivery is interrupted");
        }
        self.task.status.send_modify(|status| status.error = Some(error.clone()));
        if error == TaskError::Fenced {
            return Err(error);
        }
        self.task.kafka.host.clock().sleep(self.backoff.next_wait()).await;
        Ok(())
    }

    /// Reports the errors of partitions. A task that `is_idle` has no other error.
    fn note_errors(&mut self, source: &Source, is_idle: bool) {
        let previous = std::mem::replace(&mut self.partition_error, source.error());
        if previous != self.partition_error || is_idle {
            self.recover();
        }
    }

    fn note_delivered(&mut self, records: usize, dead_letters: usize) {
        self.recover();
        self.task.status.send_modify(|status| {
            status.records += records as u64;
            status.dead_letters += dead_letters as u64;
            status.oldest_undelivered_ms = None;
        });
    }

    fn note_oldest(&self, records: &[Record]) {
        self.note_undelivered(records.iter().map(|record| record.timestamp_ms).filter(|ms| *ms >= 0).min());
    }

    fn note_undelivered(&self, time_ms: Option<i64>) {
        self.task.status.send_modify(|it| {
            it.oldest_undelivered_ms = time_ms.into_iter().chain(it.oldest_undelivered_ms).min()
        });
    }

    fn note_gap(&self, partition: i32, offsets: Range<i64>) {
        let delivery = &self.task.definition.name;
        tracing::warn!(delivery, partition, ?offsets, "records were deleted before their delivery");
        self.task.status.send_modify(|status| {
            // A batch that starts again finds its gap again.
            let known =
                status.gaps.iter().rposition(|(at, gap)| (*at, gap.start) == (partition, offsets.start));
            let counted_end = known.map_or(offsets.start, |at| status.gaps.remove(at).1.end);
            status.lost_offsets += (offsets.end - counted_end).max(0).unsigned_abs();
            status.gaps.push((partition, offsets));
            status.gaps.drain(..status.gaps.len().saturating_sub(GAPS_MAX));
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_write_counts_for_the_interval_of_waiting_records() {
        let at = |seconds| Instant::from_start(Duration::from_secs(seconds));
        let interval = Duration::from_secs(60);
        assert_eq!(due_at(at(20), at(20), at(0), interval), at(60));
        assert_eq!(due_at(at(30), at(20), at(0), interval), at(90));
        assert_eq!(due_at(at(500), at(500), at(0), interval), at(500) + FETCH_TIME);
    }
}
