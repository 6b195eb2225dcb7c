//! The loop of a task that takes its partitions from a consumer group: read, write, and commit the group's offsets.
//!
//! **Invariant:** an offset is committed only after the destination or the dead-letter topic has the records before it.
//! Plans stay in memory, so another member may repeat records in a different batch.

use std::collections::BTreeMap;

use client::consumer::{Event, Positions};
use client::producer::{Producer, ProducerOptions};
use protocol::{Str, Uuid};
use tokio::sync::watch;
use wire::client::{CommittedOffset, NamedPartition};

use super::{CHECK_INTERVAL, Runner, due_at};
use crate::batch::Batch;
use crate::definition::Definition;
use crate::task::ledger::{Header, Progress};
use crate::task::letters::{self, Letter};
use crate::task::source::{Collected, Source, offsets_at};
use crate::task::{Step, TaskError};

struct Member<'a> {
    runner: &'a mut Runner,
    source: Source,
    stops: watch::Receiver<bool>,
}

/// Never completes if the sender is dropped before.
async fn until_stopped(stops: &mut watch::Receiver<bool>) {
    if stops.wait_for(|stops| *stops).await.is_err() {
        std::future::pending::<()>().await;
    }
}

impl Runner {
    pub(in crate::task) async fn run_in_group(mut self, mut stops: watch::Receiver<bool>) {
        while let Err(error) = Box::pin(self.join(stops.clone())).await {
            tokio::select! {
                biased;
                () = until_stopped(&mut stops) => return,
                // A member that is fenced joins again.
                _ = self.wait_after(error) => {}
            }
        }
    }

    /// One membership. After an error, the next one starts at the committed offsets.
    async fn join(&mut self, stops: watch::Receiver<bool>) -> Result<(), TaskError> {
        self.enter(Step::Starting);
        let (kafka, time_ms_min) = (&self.task.kafka, self.stored.header.time_ms_min);
        let header = Header { time_ms_min, ..Header::new(kafka, &self.input).await? };
        let source = Source::in_group(kafka, &self.input.group, &self.task.definition, Uuid(header.topic_id));
        self.stored = Progress { header, ..Progress::default() };
        let mut member = Member { runner: self, source, stops };
        let result = member.deliver().await;
        member.source.consumer.close().await;
        result
    }
}

impl Member<'_> {
    async fn deliver(&mut self) -> Result<(), TaskError> {
        while !*self.stops.borrow() {
            let collected = self.collect().await?;
            if !collected.ends.is_empty() {
                self.write(collected).await?;
            }
        }
        Ok(())
    }

    /// A revocation ends the batch, because its offsets must be committed before the next poll.
    async fn collect(&mut self) -> Result<Collected, TaskError> {
        self.runner.enter(Step::Reading);
        self.runner.maintain().await;
        let Definition { batch_bytes, interval, .. } = self.runner.task.definition;
        let (mut collected, mut due, started) = (Collected::default(), None, self.runner.now());
        while collected.bytes < batch_bytes && due.is_none_or(|due| self.runner.now() < due) {
            let (known, until) = (collected.records.len(), due.unwrap_or(self.runner.now() + CHECK_INTERVAL));
            let has_event = tokio::select! {
                biased;
                () = until_stopped(&mut self.stops) => break,
                has_event = self.source.read(&mut collected, batch_bytes, until) => has_event?,
            };
            self.runner.note_errors(&self.source, !has_event && collected.ends.is_empty());
            self.runner.note_oldest(&collected.records[known..]);
            match collected.rebalance.take() {
                Some(Event::Assigned(partitions)) => self.start(partitions).await?,
                Some(Event::Lost(_)) => {
                    self.runner.note_delivered(0, 0);
                    return Ok(Collected::default());
                }
                Some(_) => break,
                None if !has_event => break,
                None => {}
            }
            if due.is_none() && !collected.ends.is_empty() {
                due = Some(due_at(self.runner.now(), started, self.runner.closed_at, interval));
            }
        }
        self.runner.close(&mut collected);
        Ok(collected)
    }

    /// Commits `from` for partitions without an offset, so that a successor does not start at a later `latest`.
    async fn start(&mut self, partitions: Vec<NamedPartition>) -> Result<(), TaskError> {
        let (mut starts, mut new) = (BTreeMap::new(), Vec::new());
        for partition in partitions {
            match self.source.consumer.position(&partition) {
                Some(offset) => drop(starts.insert(partition.1, offset)),
                None => new.push(partition.1),
            }
        }
        let (kafka, of) = (&self.runner.task.kafka, &self.runner.task.definition);
        let mut first = offsets_at(kafka, &of.topic, new.into_iter(), of.from).await?;
        self.commit(&first).await?;
        starts.append(&mut first);
        starts.iter().for_each(|(partition, offset)| self.source.seek(*partition, *offset));
        self.runner.stored.offsets.append(&mut starts);
        Ok(())
    }

    async fn write(&mut self, Collected { records, ends, .. }: Collected) -> Result<(), TaskError> {
        self.runner.enter(Step::Writing);
        let decoder = loop {
            let failure = match self.runner.decoding.decoder(&records).await {
                Ok(decoder) => break decoder,
                Err(failure) => failure,
            };
            if !self.wait_to_retry(failure.into(), &ends).await? {
                return Ok(());
            }
        };
        let mut next = Progress { ends, ..self.runner.stored.clone() };
        let plan = self.runner.plan(&mut next, &decoder);
        self.runner.stored.header.time_ms_min = next.header.time_ms_min;
        let batch = Batch { plan, records, decoder: Box::new(decoder) };
        let rejections = loop {
            let failure = match self.runner.task.destination.write(&batch).await {
                Ok(rejections) => break rejections,
                Err(failure) => failure,
            };
            if !self.wait_to_retry(failure.into(), &next.ends).await? {
                return Ok(());
            }
        };
        self.runner.enter(Step::Committing);
        let letters: Vec<_> = rejections.iter().map(|rejection| Letter::new(&batch, rejection)).collect();
        let mut bytes_max = usize::MAX;
        while let Err(error) = Box::pin(self.send(&letters, bytes_max)).await {
            if let Some(lower) = letters::lower_limit(&letters, bytes_max, &error) {
                bytes_max = lower;
            } else if !self.wait_to_retry(error, &next.ends).await? {
                return Ok(());
            }
        }
        self.commit(&next.ends).await?;
        next.finish_plan();
        self.runner.stored = next;
        self.runner.note_delivered(batch.records.len(), letters.len());
        Ok(())
    }

    /// False if the batch must be read again, because a failing batch must not delay a rebalance or the stop.
    async fn wait_to_retry(
        &mut self,
        error: TaskError,
        ends: &BTreeMap<i32, i64>,
    ) -> Result<bool, TaskError> {
        tokio::select! {
            biased;
            waited = self.runner.wait_after(error) => waited?,
            () = until_stopped(&mut self.stops) => return Ok(false),
        }
        if !self.source.consumer.is_rebalancing() {
            return Ok(true);
        }
        ends.keys().for_each(|partition| self.source.seek(*partition, self.runner.stored.offsets[partition]));
        // The next batch has the same number, and may have other records.
        let entropy = self.runner.task.kafka.host.entropy();
        self.runner.stored.header.delivery_id = Uuid::from_random(|| entropy.u128()).0;
        self.runner.stored.header.number = 0;
        self.runner.task.status.send_modify(|status| status.oldest_undelivered_ms = None);
        Ok(false)
    }

    async fn send(&mut self, letters: &[Letter<'_>], bytes_max: usize) -> Result<(), TaskError> {
        if letters.is_empty() {
            return Ok(());
        }
        let (kafka, of) = (&self.runner.task.kafka, &self.runner.task.definition);
        let options = ProducerOptions { stops_at_failure: true, ..letters::producer_options() };
        let producer = Producer::new(&kafka.host, &kafka.cluster, options).await?;
        letters::send(kafka, &producer, of, letters, bytes_max).await?;
        Ok(producer.flush().await?)
    }

    async fn commit(&mut self, offsets: &BTreeMap<i32, i64>) -> Result<(), TaskError> {
        let topic = Str::from(self.runner.input.topic.as_str());
        let position = |(partition, offset): (&i32, &i64)| {
            let committed = CommittedOffset { offset: *offset, leader_epoch: -1, metadata: Str::default() };
            ((topic.clone(), *partition), committed)
        };
        let positions: Positions = offsets.iter().map(position).collect();
        Ok(self.source.consumer.commit(&positions).await?)
    }
}
