//! Sends dead letters again, or dismisses them. The runner reads their topic, with a group of its own.

use wire::client::LATEST;

use super::Runner;
use super::reading::Goal;
use crate::function::transform::Verdict;
use crate::task::TaskError;
use crate::task::letters::{self, Restored};
use crate::task::pending::Pending;
use crate::task::source::{Source, offsets_at};
use crate::task::tables::Tables;

impl Runner {
    pub(in crate::task) async fn resend(mut self: Box<Self>) -> Result<(), TaskError> {
        let mut source = loop {
            match Box::pin(self.start_resend()).await {
                Err(error @ (TaskError::Unavailable(_) | TaskError::Throttled(..))) => {
                    self.wait_after(error).await?
                }
                result => break result?,
            }
        };
        while !source.is_finished() {
            self.deliver_batch(&mut source, Goal::Limits).await?;
        }
        Ok(())
    }

    async fn start_resend(&mut self) -> Result<Source, TaskError> {
        self.start().await?;
        self.repeat_plan().await?;
        self.add_partitions().await?;
        let mut source = self.source();
        source.weigh = Box::new(letters::weight);
        source.assign_to_end(&self.stored.offsets).await?;
        Ok(source)
    }

    pub(in crate::task) async fn dismiss(mut self: Box<Self>) -> Result<(), TaskError> {
        self.start().await?;
        let mut next = self.stored.clone();
        next.drop_plan(&self.task.kafka);
        next.header.dismissed_in = self.task.version;
        next.header.overflowed = Default::default();
        (_, next.header.partitions) = crate::task::describe(&self.task.kafka, &self.input.topic).await?;
        next.offsets =
            offsets_at(&self.task.kafka, &self.input.topic, 0..next.header.partitions, LATEST).await?;
        self.commit(next, &[]).await
    }

    /// A batch has the letters of one topic.
    pub(super) async fn write_letters(&mut self, mut pending: Pending) -> Result<(), TaskError> {
        loop {
            let count = self.enter_first_topic(&pending);
            let mut first = pending.take_first(count);
            self.restore(&mut first).await?;
            if self.task.definition.selection.matches(&self.tables.topic) {
                self.write_records(first).await?;
            } else {
                first.apply_verdicts(|_| {
                    Verdict::Failed("topic.pattern no longer matches the topic".to_owned())
                });
                self.write_batches(first).await?;
            }
            if pending.records.is_empty() {
                return Ok(());
            }
        }
    }

    /// Returns the number of letters before the first one of another topic.
    fn enter_first_topic(&mut self, pending: &Pending) -> usize {
        let topics = || pending.records.iter().map(|letter| letters::topic_of(&self.task.definition, letter));
        let Some(topic) = topics().flatten().next() else { return pending.records.len() };
        let count = topics().take_while(|other| other.is_none_or(|it| it == topic)).count();
        if topic != self.tables.topic {
            self.tables = Tables::new(&self.task, topic, None);
            self.decoding = self.task.decoding(topic);
        }
        count
    }

    /// Replaces dead letters with their records.
    async fn restore(&mut self, pending: &mut Pending) -> Result<(), TaskError> {
        for letter in std::mem::take(&mut pending.records) {
            match letters::restore(&self.task.kafka, &self.task.definition, letter).await? {
                Restored::Record(record, rows) => {
                    pending.missing_rows.extend(rows.map(|rows| ((record.partition, record.offset), rows)));
                    pending.records.push(record);
                }
                Restored::Deleted(origin) => {
                    self.note_gap(origin.partition, origin.offset..origin.offset + 1)
                }
                Restored::Foreign => {}
            }
        }
        Ok(())
    }
}
