//! Runs a function as a member of a share group. Batches have no order, so any number of them can be of one partition.
//!
//! **Invariant:** a record is accepted only when it is finished. Until then its lock is renewed, so that retries do not
//! count towards the group's delivery limit, at which the broker would discard the record. Stops and rebalances do
//! count, so the last delivery only stores the record as a failure.

mod delivery_limit;
mod report;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use admin::functions::stored::Activity;
use client::consumer::{Acknowledgement, AcquiredRecords, ShareConsumer, SharePoll};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use host::Instant;
use tokio::sync::watch;
use wire::client::NamedPartition;

use self::delivery_limit::DeliveryLimit;
use super::Runner;
use crate::background::Background;
use crate::batch::Record;
use crate::function::Function;
use crate::function::pass::{Mode, Outcome, Pass, Stopped, take_batches};
use crate::task::{TaskError, ledger};

/// How often a member that cannot take more records checks its locks and its passes.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Batches that wait for a retry need no process, so further ones are acquired beside them.
const FAILING_PASSES_MAX: usize = 32;
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

struct Held {
    pass: Pass,
    partition: NamedPartition,
    offsets: Vec<i64>,
}

struct Queue {
    runner: Runner,
    function: Arc<Function>,
    consumer: ShareConsumer,
    /// By serial.
    held: BTreeMap<u64, Held>,
    last_serial: u64,
    work: FuturesUnordered<Background<(u64, Result<Outcome, Stopped>)>>,
    renewed_at: Instant,
    limit: DeliveryLimit,
    reported_at: Option<Instant>,
    /// The running report. It gives the counts that it cannot store back to the function.
    report: Option<Background<()>>,
}

impl Runner {
    /// Fails if a person must act before the first record.
    pub(in crate::task) async fn run_in_share_group(
        self,
        function: Arc<Function>,
        stops: watch::Receiver<bool>,
    ) -> Result<(), TaskError> {
        let consumer = ShareConsumer::subscribe(
            self.task.kafka.clone(),
            &self.input.group,
            &[self.input.topic.as_str().into()],
        );
        let mut queue = Queue {
            renewed_at: self.now(),
            runner: self,
            function,
            consumer,
            held: BTreeMap::new(),
            last_serial: 0,
            work: FuturesUnordered::new(),
            limit: DeliveryLimit::default(),
            reported_at: None,
            report: None,
        };
        queue.consumer.skips_leaderless = true;
        let result = queue.run(stops).await;
        queue.await_report().await;
        queue.start_report();
        queue.await_report().await;
        queue.consumer.close().await;
        result
    }
}

impl Queue {
    async fn run(&mut self, stops: watch::Receiver<bool>) -> Result<(), TaskError> {
        loop {
            let is_stopping = *stops.borrow();
            match self.step(is_stopping).await {
                result if is_stopping && self.held.is_empty() => return result,
                Ok(()) => self.runner.recover(),
                Err(error @ TaskError::Stopped(_)) if self.last_serial == 0 => return Err(error),
                Err(error) => {
                    // The broker may have given the records to other members.
                    self.stop_passes();
                    self.consumer.release_all().await;
                    self.runner.backoff.reset();
                    let _ = self.runner.wait_after(error).await;
                }
            }
        }
    }

    async fn step(&mut self, is_stopping: bool) -> Result<(), TaskError> {
        let failing = self.held.values().filter(|held| held.pass.error().is_some()).count();
        if is_stopping {
            self.stop_passes();
        }
        if is_stopping
            || self.held.len() >= self.function.mapping.concurrency + failing.min(FAILING_PASSES_MAX)
        {
            let done = self.runner.task.kafka.host.clock().timeout(CHECK_INTERVAL, self.work.next()).await;
            done.into_iter().flatten().for_each(|done| self.finish(done));
        } else {
            match Box::pin(self.consumer.poll(self.function.mapping.batch_size)).await? {
                SharePoll::Records(acquired) => {
                    let counts = acquired.iter().flat_map(|it| &it.records).map(|it| it.delivery_count);
                    if counts.max() > Some(1) {
                        Box::pin(self.limit.refresh(&self.function.client, &self.runner.input.group)).await;
                    }
                    acquired.into_iter().for_each(|records| self.start(records));
                }
                // The consumer has released its records.
                SharePoll::NotReady => self.stop_passes(),
                SharePoll::Empty => {}
            }
        }
        while let Some(Some(done)) = self.work.next().now_or_never() {
            self.finish(done);
        }
        self.accept_finished();
        self.report.take_if(|report| report.now_or_never().is_some());
        let is_due = self.reported_at.is_none_or(|at| self.runner.now() >= at + REPORT_INTERVAL);
        if is_due && self.report.is_none() {
            self.start_report();
        }
        self.consumer.commit().await?;
        if self.consumer.lock_duration().is_some_and(|lock| self.runner.now() >= self.renewed_at + lock / 4) {
            self.renewed_at = self.runner.now();
            self.consumer.renew().await?;
        }
        Ok(())
    }

    /// Stores the counts, and the error of the oldest failing batch of each partition.
    fn start_report(&mut self) {
        let Some(&topic_id) = self.consumer.assignment().values().next() else { return };
        let mut errors = BTreeMap::new();
        for Held { pass, partition, .. } in self.held.values().rev() {
            if let Some((error, (offset, _))) = pass.error().zip(pass.unfinished()) {
                errors.insert(partition.1, (offset, ledger::short_error(&error)));
            }
        }
        let mut activity = self.function.take_activity();
        if self.reported_at.is_some() && errors.is_empty() && activity == Activity::default() {
            return;
        }
        activity.name.clone_from(&self.runner.task.definition.name);
        let kafka = &self.runner.task.kafka;
        let store =
            report::store(kafka.clone(), self.runner.input.clone(), topic_id, errors, activity.clone());
        let function = Arc::clone(&self.function);
        // If the user lacks the permission, the log still has the errors.
        let work = store.map(move |result| result.unwrap_or_else(|_| function.add_activity(activity)));
        self.report = Some(Background::spawn(&kafka.host, "function report", Box::pin(work)));
        self.reported_at = Some(self.runner.now());
    }

    async fn await_report(&mut self) {
        let Some(report) = self.report.take() else { return };
        // Cancellation is safe: it only loses counts.
        let _ = self.runner.task.kafka.host.clock().timeout(REPORT_INTERVAL, report).await;
    }

    fn stop_passes(&self) {
        self.held.values().for_each(|held| held.pass.stop());
    }

    fn start(&mut self, AcquiredRecords { partition, records }: AcquiredRecords) {
        let mut wanted = VecDeque::new();
        let mut last = VecDeque::new();
        for acquired in records {
            let record = Record::new(partition.1, acquired.record, acquired.timestamp_type, |field| field);
            if !self.function.is_wanted(&record) {
                self.consumer.acknowledge(&partition, record.offset, Acknowledgement::Accept);
                self.function.add_activity(Activity { records: 1, ..Activity::default() });
            } else if acquired.delivery_count >= self.limit.count() {
                last.push_back(record);
            } else {
                wanted.push_back(record);
            }
        }
        self.start_passes(&partition, last, &Mode::LastDelivery(self.limit.count()));
        self.start_passes(&partition, wanted, &Mode::Usual);
    }

    fn start_passes(&mut self, partition: &NamedPartition, mut wanted: VecDeque<Record>, mode: &Mode) {
        wanted.make_contiguous().sort_unstable_by_key(|record| record.offset);
        while !wanted.is_empty() {
            let batches = take_batches(&mut wanted, &self.function.mapping);
            let offsets = batches.iter().flatten().map(|record| record.offset).collect();
            let (pass, work) = Pass::new(&self.function, batches, mode);
            let serial = self.last_serial + 1;
            self.last_serial = serial;
            self.held.insert(serial, Held { pass, partition: partition.clone(), offsets });
            let work = Box::pin(async move { (serial, work.await) });
            self.work.push(Background::spawn(&self.runner.task.kafka.host, "function", work));
        }
    }

    fn accept_finished(&mut self) {
        for Held { pass, partition, offsets } in self.held.values_mut() {
            let end = pass.unfinished().map_or(i64::MAX, |(offset, _)| offset);
            for offset in offsets.extract_if(.., |offset| *offset < end) {
                self.consumer.acknowledge(partition, offset, Acknowledgement::Accept);
            }
        }
    }

    fn finish(&mut self, (serial, result): (u64, Result<Outcome, Stopped>)) {
        self.accept_finished();
        self.held.remove(&serial);
        if let Ok(Outcome { records, given_up, .. }) = result {
            let activity =
                Activity { records: records as u64, given_up: given_up as u64, ..Activity::default() };
            self.function.add_activity(activity);
            self.runner.note_delivered(records, given_up);
        }
    }
}
