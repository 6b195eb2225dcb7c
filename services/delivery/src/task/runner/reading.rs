//! Reads the records of one batch, as far as the memory allows, and does the work that is due meanwhile.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::consumer::Event;
use host::Instant;
use protocol::Uuid;
use wire::client::LATEST;

use super::{CHECK_INTERVAL, MAINTENANCE_INTERVAL, MEMORY_CHECK_INTERVAL, Runner};
use crate::service::Room;
use crate::task::alignment::Alignment;
use crate::task::feed::Feed;
use crate::task::source::{Collected, Source, offsets_at, options};
use crate::task::{Step, TaskError, describe};

/// Time enough to fetch the records that are already waiting.
const FETCH_TIME: Duration = Duration::from_millis(700);
/// The memory of a batch grows in steps of this size.
const STEP_BYTES: usize = 1 << 20;

/// What ends a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// Its size or its interval.
    Interval,
    /// Its size or the limits of the source.
    Limits,
    /// Only the limits, also if `batch.bytes` has changed since the plan.
    Plan,
}

/// When a batch is due whose first record is read `now`. If that is right after `started`, the record may have waited
/// since the previous batch was closed.
fn due_at(now: Instant, started: Instant, closed_at: Instant, interval: Duration) -> Instant {
    match now <= started + FETCH_TIME {
        true => (closed_at + interval).max(now + FETCH_TIME),
        false => now + interval,
    }
}

struct Timing {
    started: Instant,
    interval: Duration,
    /// None until the batch has an offset.
    due: Option<Instant>,
}

impl Runner {
    pub(super) fn source(&self) -> Source {
        let (kafka, topic) = (&self.task.kafka, &self.input.topic);
        let topic_id = Uuid(self.stored.header.topic_id);
        match &self.matched {
            Some(matched) => Source::with(Feed::Shared(matched.hub.tap(topic)), kafka, topic, topic_id),
            // A task has twice the memory of its batch, and encoding needs most of the second half.
            None => Source::new(kafka, topic, topic_id, options(self.task.definition.batch_bytes / 4)),
        }
    }

    /// The source reads all partitions that need not wait.
    pub(super) fn assign_partitions(&self, source: &mut Source) {
        for (&partition, &offset) in &self.stored.offsets {
            match (source.positions().contains_key(&partition), self.stored.waits(partition, &self.input)) {
                (true, true) => source.unassign(partition),
                (false, false) => source.assign(partition, offset, None),
                _ => {}
            }
        }
    }

    pub(super) async fn collect(
        &mut self,
        source: &mut Source,
        room: &mut Room,
        goal: Goal,
    ) -> Result<Collected, TaskError> {
        self.enter(Step::Reading);
        let mut collected = Collected::default();
        let mut timing = Timing { started: self.now(), interval: self.task.definition.interval, due: None };
        if goal == Goal::Plan {
            room.reserve(self.task.kafka.host.clock(), self.task.definition.batch_bytes).await;
        }
        let mut has_room = true;
        while has_room
            && (goal == Goal::Interval || !source.is_finished())
            && timing.due.is_none_or(|due| self.now() < due)
        {
            let until = self.do_due_work(source, goal, &mut timing).await?;
            let event = source.next_event(until).await?;
            let is_idle = event.is_none() && collected.ends.is_empty();
            let known = collected.records.len();
            source.check_topic()?;
            match event {
                Some(event) if goal == Goal::Plan => source.apply(event, &mut collected, usize::MAX)?,
                Some(event) => has_room = self.take(event, source, &mut collected, room).await?,
                None if goal == Goal::Plan => {}
                None => {
                    has_room =
                        room.try_resize(collected.bytes) && (known == 0 || !self.task.budget.is_wanted())
                }
            }
            self.note_errors(source, is_idle);
            if goal == Goal::Interval && timing.due.is_none() && !collected.ends.is_empty() {
                timing.due = Some(due_at(self.now(), timing.started, self.closed_at, timing.interval));
            }
            self.note_oldest(&collected.records[known..]);
            self.note_undelivered(source.blocked_since_ms());
        }
        source.rest();
        room.try_resize(collected.bytes.min(self.task.definition.batch_bytes));
        self.closed_at = self.now();
        self.closed_records = collected.records.len();
        Ok(collected)
    }

    /// See `Alignment`. The source loses the partitions whose end moves.
    pub(super) async fn align(
        &mut self,
        source: &mut Source,
        read: Collected,
    ) -> Result<Collected, TaskError> {
        let positions = source.positions().clone();
        if !self.input.has_one_lane || positions.len() < 2 || read.records.is_empty() {
            return Ok(read);
        }
        // The records that have arrived meanwhile get a little room.
        let bytes_max = self.task.definition.batch_bytes.min(read.bytes + read.bytes / 4);
        let aligned = self.read_aligned(read, &positions, bytes_max).await?;
        for (partition, _) in aligned.ends.iter().filter(|(index, end)| positions[*index] != **end) {
            source.unassign(*partition);
        }
        Ok(aligned)
    }

    /// `positions` are those after `read`.
    pub(super) async fn read_aligned(
        &mut self,
        read: Collected,
        positions: &BTreeMap<i32, i64>,
        bytes_max: usize,
    ) -> Result<Collected, TaskError> {
        let ends =
            offsets_at(&self.task.kafka, &self.input.topic, positions.clone().into_keys(), LATEST).await?;
        let is_behind = ends.iter().any(|(partition, end)| positions[partition] < *end);
        let Some(changes) = self.task.changes(&self.input.topic).filter(|_| is_behind) else {
            return Ok(read);
        };
        let alignment = Alignment::new(read, positions, &ends, bytes_max);
        let topic_id = Uuid(self.stored.header.topic_id);
        let steps = Source::new(&self.task.kafka, &self.input.topic, topic_id, alignment.options());
        self.task.in_turn(Box::pin(alignment.run(steps, changes, &mut self.decoding))).await
    }

    /// Returns whether the batch can take more.
    async fn take(
        &mut self,
        event: Event,
        source: &mut Source,
        into: &mut Collected,
        room: &mut Room,
    ) -> Result<bool, TaskError> {
        let batch_bytes = self.task.definition.batch_bytes;
        let bytes_max = batch_bytes.min(into.bytes + STEP_BYTES);
        if !matches!(event, Event::Records(_)) {
            return source.apply(event, into, bytes_max).map(|()| true);
        }
        if !room.try_resize(bytes_max) {
            source.put_back(event);
            if into.records.is_empty() {
                source.rest();
                room.reserve(self.task.kafka.host.clock(), bytes_max).await;
            }
            return Ok(into.records.is_empty());
        }
        if into.records.is_empty() {
            // A list that grows leaves its earlier copies as gaps in the heap.
            into.records.reserve(self.closed_records + self.closed_records / 16);
        }
        source.apply(event, into, bytes_max)?;
        let is_wanted = !into.records.is_empty() && self.task.budget.is_wanted();
        Ok(into.bytes < batch_bytes && room.try_resize(into.bytes) && !is_wanted)
    }

    /// Returns when it must be called again.
    async fn do_due_work(
        &mut self,
        source: &mut Source,
        goal: Goal,
        timing: &mut Timing,
    ) -> Result<Instant, TaskError> {
        if self.now() >= self.check_at {
            self.check_at = self.now() + CHECK_INTERVAL;
            source.rest();
            Box::pin(self.refresh()).await?;
            if goal == Goal::Interval {
                Box::pin(self.add_partitions()).await?;
                self.assign_partitions(source);
            }
        }
        if goal != Goal::Interval {
            return Ok(self.check_at);
        }
        if timing.due.is_none() && self.now() >= self.verify_at {
            source.rest();
            self.verify_at =
                self.now() + if self.input.is_matched { MAINTENANCE_INTERVAL } else { CHECK_INTERVAL / 2 };
            Box::pin(self.verify()).await?;
        }
        if timing.due.is_none() && self.now() >= self.maintain_at {
            source.rest();
            // Records that arrive during the maintenance must not wait for a further interval.
            let before = self.now();
            let error = Box::pin(self.tables.maintain()).await;
            self.status.send_modify(|status| status.maintenance_error = error);
            self.maintain_at = self.now() + MAINTENANCE_INTERVAL;
            timing.started = timing.started + self.now().saturating_since(before);
        }
        if let Some((_, partition)) = self.next_retry().filter(|(at, _)| *at <= self.now()) {
            source.rest();
            Box::pin(self.retry(partition)).await?;
            self.enter(Step::Reading);
            if !self.stored.stops.contains_key(&partition) {
                // The records after it have already waited for their interval.
                self.assign_partitions(source);
                timing.interval = FETCH_TIME;
                timing.due = timing.due.map(|due| due.min(self.now() + FETCH_TIME));
            }
        }
        let of_batch = timing.due.map(|due| due.min(self.now() + MEMORY_CHECK_INTERVAL));
        Ok(of_batch.into_iter().chain(self.next_retry().map(|(at, _)| at)).fold(self.check_at, Instant::min))
    }

    /// Gives the lane its share of the partitions that were added to the topic.
    pub(super) async fn add_partitions(&mut self) -> Result<(), TaskError> {
        let known = self.stored.header.partitions;
        if self.matched.as_ref().is_some_and(|it| it.partitions.load(Ordering::Relaxed) <= known) {
            return Ok(());
        }
        let (id, count) = describe(&self.task.kafka, &self.input.topic).await?;
        if id.0 != self.stored.header.topic_id || count <= known {
            return Ok(());
        }
        let mut next = self.stored.clone();
        next.header.partitions = count;
        for partition in next.header.partitions_of(self.lane, count) {
            next.offsets.entry(partition).or_insert(0);
        }
        self.commit(next, &[]).await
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
