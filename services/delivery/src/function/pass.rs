//! A pass: the batches of one partition that run at the same time, until each of their records is finished.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use client::producer::partition_for_key;
use futures_util::future::{BoxFuture, join_all};
use host::{Backoff, Mutex};
use tokio::sync::watch;

use super::decoder::{self, Selected, Views};
use super::event::RECORDS_BYTES_MAX;
use super::failures::{Cause, Condition};
use super::reply::Reply;
use super::writer::{Outgoing, is_rejection};
use super::{Function, Mapping};
use crate::batch::{Record, share_thread};
use crate::task::TaskError;

const RETRY_WAIT_MIN: Duration = Duration::from_millis(100);
const RETRY_WAIT_MAX: Duration = Duration::from_secs(10);
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A prime. The keys of one partition have the same hash modulo the number of partitions.
const KEY_GROUPS: usize = 1_000_003;

/// Takes records from the front until one batch is full. Records with the same key are in the same batch.
pub(crate) fn take_batches(queue: &mut VecDeque<Record>, mapping: &Mapping) -> Vec<Vec<Record>> {
    let mut batches: Vec<(Vec<Record>, usize)> = vec![Default::default(); mapping.parallel];
    while let Some(record) = queue.front() {
        let group = match &record.key {
            Some(key) if mapping.parallel > 1 => partition_for_key(key, KEY_GROUPS) as usize,
            _ => queue.len(),
        };
        let (batch, bytes) = &mut batches[group % mapping.parallel];
        *bytes += mapping.event_bytes_max(record);
        if batch.len() == mapping.batch_size || *bytes > RECORDS_BYTES_MAX && !batch.is_empty() {
            break;
        }
        batch.extend(queue.pop_front());
    }
    batches.into_iter().map(|(batch, _)| batch).filter(|batch| !batch.is_empty()).collect()
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Mode {
    Usual,
    /// The topic has refused a transaction. The output of each call is tried alone, with transactional ids that have
    /// this prefix, so that a rejected result fails only its call.
    TryOutput(String),
    /// A share group would discard the records after this delivery, so they are given up without a call.
    LastDelivery(i16),
}

/// The runner's view of a pass. Dropping it stops the pass.
pub(crate) struct Pass {
    progress: Arc<Mutex<Vec<Progress>>>,
    stops: watch::Sender<bool>,
}

/// Of one batch.
#[derive(Clone, Default)]
struct Progress {
    /// The offset and the timestamp of the first record that is not finished.
    unfinished: Option<(i64, i64)>,
    waits_for_parents: bool,
    error: Option<TaskError>,
    failures: u64,
}

#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) records: usize,
    pub(crate) given_up: usize,
    /// For the runner's transaction.
    pub(crate) output: Vec<Outgoing>,
}

/// The pass has ended before its records were finished.
pub(crate) struct Stopped;

fn first_of(records: &[Record]) -> Option<(i64, i64)> {
    records.first().map(|record| (record.offset, record.timestamp_ms))
}

impl Pass {
    /// Also returns the work, which the caller runs. No batch is empty.
    pub(crate) fn new(
        function: &Arc<Function>,
        batches: Vec<Vec<Record>>,
        mode: &Mode,
    ) -> (Pass, BoxFuture<'static, Result<Outcome, Stopped>>) {
        let progress =
            batches.iter().map(|batch| Progress { unfinished: first_of(batch), ..Progress::default() });
        let pass =
            Pass { progress: Arc::new(Mutex::new(progress.collect())), stops: watch::Sender::new(false) };
        let runs = join_all(batches.into_iter().enumerate().map(|(index, batch)| {
            let run = Run {
                function: Arc::clone(function),
                progress: Arc::clone(&pass.progress),
                index,
                mode: mode.clone(),
                views: Views::new(),
                partition: batch[0].partition,
                stops: pass.stops.subscribe(),
                backoff: Backoff::new(function.client.host.entropy(), RETRY_WAIT_MIN, RETRY_WAIT_MAX),
                outcome: Outcome { records: batch.len(), ..Outcome::default() },
            };
            run.finish(batch)
        }));
        let work = async move {
            let mut all = Outcome::default();
            for outcome in runs.await {
                let Outcome { records, given_up, output } = outcome?;
                all.records += records;
                all.given_up += given_up;
                all.output.extend(output);
            }
            Ok(all)
        };
        (pass, Box::pin(work))
    }

    /// Calls that are running are finished, and no further one starts.
    pub(crate) fn stop(&self) {
        self.stops.send_replace(true);
    }

    /// The offset and the timestamp of the first record that is not finished.
    pub(crate) fn unfinished(&self) -> Option<(i64, i64)> {
        self.progress.lock().iter().filter_map(|batch| batch.unfinished).min()
    }

    pub(crate) fn waits_for_parents(&self) -> bool {
        self.progress
            .lock()
            .iter()
            .filter(|batch| batch.unfinished.is_some())
            .map(|batch| batch.waits_for_parents)
            .min()
            == Some(true)
    }

    pub(crate) fn failures(&self) -> u64 {
        self.progress.lock().iter().map(|batch| batch.failures).sum()
    }

    pub(crate) fn error(&self) -> Option<TaskError> {
        self.progress.lock().iter().find_map(|batch| batch.error.clone())
    }
}

/// What follows a call in which records have failed.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    Bisect,
    Retry,
    GiveUp,
}

/// `attempts` includes the call that has just failed.
fn decide_next(mapping: &Mapping, records: usize, attempts: u64) -> Next {
    match mapping.retries {
        _ if mapping.bisects && records > 1 => Next::Bisect,
        Some(retries) if attempts > retries => Next::GiveUp,
        _ => Next::Retry,
    }
}

/// The work on one batch.
struct Run {
    function: Arc<Function>,
    progress: Arc<Mutex<Vec<Progress>>>,
    /// In `progress`.
    index: usize,
    mode: Mode,
    /// Of the records that are being processed.
    views: Views,
    partition: i32,
    stops: watch::Receiver<bool>,
    backoff: Backoff,
    outcome: Outcome,
}

impl Run {
    async fn finish(mut self, batch: Vec<Record>) -> Result<Outcome, Stopped> {
        if let Mode::LastDelivery(count) = self.mode {
            let reason = format!(
                "the share group has delivered the record {count} times (share.delivery.count.limit)"
            );
            self.give_up(&batch, &self.cause(Condition::RetryAttemptsExhausted, reason, 0)).await?;
        } else if self.function.mapping.decodes() {
            let mut rest = VecDeque::from(batch);
            while !rest.is_empty() {
                let records = Box::pin(self.decode_event(&mut rest)).await?;
                self.finish_event(records, first_of(rest.make_contiguous())).await?;
            }
        } else {
            self.finish_event(batch, None).await?;
        }
        self.progress.lock()[self.index] = Progress::default();
        Ok(self.outcome)
    }

    /// Takes records until those that pass the filter fill an event. Decoding can make them much larger.
    async fn decode_event(&mut self, rest: &mut VecDeque<Record>) -> Result<Vec<Record>, Stopped> {
        let mut wanted = Vec::new();
        let mut bytes = 0;
        self.views.clear();
        while let Some(record) = rest.front() {
            match self.function.select(record).await {
                Ok(Selected::Wanted(view)) => {
                    bytes += decoder::event_bytes_max(record, &view);
                    if bytes > RECORDS_BYTES_MAX && !wanted.is_empty() {
                        break;
                    }
                    self.views.insert(record.offset, view);
                    wanted.push(record.clone());
                }
                Ok(Selected::Filtered) => {}
                Ok(Selected::Unfit(condition, reason)) => {
                    self.give_up(std::slice::from_ref(record), &self.cause(condition, reason, 0)).await?;
                }
                Err(error) => {
                    self.wait_after(error.after("cannot read a schema")).await?;
                    continue;
                }
            }
            rest.pop_front();
            share_thread(rest.len()).await;
        }
        Ok(wanted)
    }

    /// `next` is the first unfinished record after these.
    async fn finish_event(&mut self, batch: Vec<Record>, next: Option<(i64, i64)>) -> Result<(), Stopped> {
        self.progress.lock()[self.index].unfinished = first_of(&batch).or(next);
        // The last part has the lowest offsets.
        let mut parts = vec![batch];
        while let Some(mut records) = parts.pop().filter(|part| !part.is_empty()) {
            if self.function.stream.is_some() {
                let count = Box::pin(self.wait_for_parents(&records)).await?;
                parts.extend((count < records.len()).then(|| records.split_off(count)));
            }
            self.backoff.reset();
            self.call_until_decided(&mut records).await?;
            if !records.is_empty() {
                parts.push(records.split_off(records.len() / 2));
                parts.push(records);
            }
            let unfinished = parts.last().and_then(|part| first_of(part)).or(next);
            self.progress.lock()[self.index].unfinished = unfinished;
        }
        Ok(())
    }

    fn cause(&self, condition: Condition, reason: String, calls: u64) -> Cause {
        Cause { condition, reason, request_id: self.function.new_request_id(), calls }
    }

    /// Returns the number of records in the first shard.
    async fn wait_for_parents(&mut self, records: &[Record]) -> Result<usize, Stopped> {
        let function = Arc::clone(&self.function);
        let Some(stream) = &function.stream else { return Ok(records.len()) };
        let group = function.state.group.get().cloned().unwrap_or_else(|| function.definition.group());
        loop {
            let ready = stream.ready_count(&function.client.cluster, &group, records).await;
            self.progress.lock()[self.index].waits_for_parents = matches!(ready, Ok(0));
            match ready {
                Ok(0) => self.pause(PARENT_POLL_INTERVAL).await?,
                Ok(count) => return Ok(count),
                Err(error) => self.wait_after(error).await?,
            }
        }
    }

    /// Removes the finished records. Those that remain must be bisected.
    async fn call_until_decided(&mut self, records: &mut Vec<Record>) -> Result<(), Stopped> {
        let mut attempts = 0;
        loop {
            self.remove_unfit(records, attempts).await?;
            if records.is_empty() {
                return Ok(());
            }
            let request_id = self.function.new_request_id();
            let Reply { failed, reason, .. } = match self.call(&request_id, records).await? {
                Ok(reply) => self.write(reply, records).await?,
                Err(error) => {
                    self.function.count_call(Some(&error.to_string()));
                    self.wait_after(error).await?;
                    continue;
                }
            };
            self.function.count_call((!failed.is_empty()).then_some(reason.as_str()));
            records.retain(|record| failed.contains(&record.offset));
            if records.is_empty() {
                return Ok(());
            }
            self.progress.lock()[self.index].unfinished = first_of(records);
            // A service manager may have sent its signal to the handler too.
            if *self.stops.borrow() {
                return Err(Stopped);
            }
            attempts += 1;
            match decide_next(&self.function.mapping, records.len(), attempts) {
                Next::Bisect => {
                    let function = &self.function.definition.name;
                    let partition = self.partition;
                    tracing::info!(function, partition, offset = records[0].offset, error = ?reason, "a batch has failed; bisecting it");
                    self.report(&TaskError::Unavailable(reason));
                    return Ok(());
                }
                Next::Retry => self.wait_after(TaskError::Unavailable(reason)).await?,
                Next::GiveUp => {
                    let cause = Cause {
                        condition: Condition::RetryAttemptsExhausted,
                        reason,
                        request_id,
                        calls: attempts,
                    };
                    return self.give_up(&std::mem::take(records), &cause).await;
                }
            }
        }
    }

    async fn call(
        &mut self,
        request_id: &str,
        records: &[Record],
    ) -> Result<Result<Reply, TaskError>, Stopped> {
        let function = &self.function;
        let has_failed = self.progress.lock()[self.index].error.is_some();
        let permits = async {
            (function.repeated_calls.acquire_many(has_failed.into()).await, function.calls.acquire().await)
        };
        let _permits = tokio::select! {
            biased;
            () = until_stopped(&mut self.stops) => return Err(Stopped),
            permits = permits => permits,
        };
        Ok(self.function.attempt(request_id, records, &self.views).await)
    }

    /// Gives up the records that are too old or too large. A large record is alone in its batch.
    async fn remove_unfit(&mut self, records: &mut Vec<Record>, calls: u64) -> Result<(), Stopped> {
        let (condition, reason, unfit) = if let Err(reason) = self.function.check_size(&records[0]) {
            (Condition::MaximumPayloadSizeExceeded, reason.0, vec![records.remove(0)])
        } else if let Some(age) = self.function.mapping.record_age_max {
            let expired = 0..self.function.client.host.clock().wall_ms() - age.as_millis() as i64;
            let old = records.extract_if(.., |record| expired.contains(&record.timestamp_ms)).collect();
            (Condition::RecordAgeExceeded, format!("the record is older than {} s", age.as_secs()), old)
        } else {
            return Ok(());
        };
        if unfit.is_empty() {
            return Ok(());
        }
        self.give_up(&unfit, &self.cause(condition, reason, calls)).await
    }

    async fn give_up(&mut self, records: &[Record], cause: &Cause) -> Result<(), Stopped> {
        for part in records.chunks(self.function.failures.records_per_write()) {
            while let Err(error) = Box::pin(self.function.store_failure(part, cause)).await {
                self.wait_after(error.after(&format!("{}, and the failure cannot be stored", cause.reason)))
                    .await?;
            }
        }
        let function = &self.function.definition.name;
        let partition = self.partition;
        let offset = records[0].offset;
        let count = records.len();
        let stored_in = self.function.failures.name();
        tracing::warn!(function, partition, offset, count, stored_in, error = ?cause.reason, "records were given up");
        self.outcome.given_up += count;
        Ok(())
    }

    /// Takes the output of a call. If the topic rejects a result, the whole call has failed.
    async fn write(&mut self, mut reply: Reply, records: &[Record]) -> Result<Reply, Stopped> {
        let function = Arc::clone(&self.function);
        let Some(writer) = function.output.as_ref().filter(|_| !reply.output.is_empty()) else {
            return Ok(reply);
        };
        let context =
            if function.is_transactional { "cannot commit the output" } else { "cannot write the output" };
        loop {
            let result = match &self.mode {
                Mode::TryOutput(prefix) => {
                    let id = format!("{prefix}/trial-{}", self.index);
                    Box::pin(writer.try_out(id.into(), &reply.output)).await
                }
                _ if function.is_transactional => Ok(()),
                _ => Box::pin(writer.write(&reply.output)).await,
            };
            match result {
                Ok(()) => break,
                Err(error) if is_rejection(&error) => {
                    return Ok(Reply::all_failed(records, TaskError::from(error).after(context).to_string()));
                }
                Err(error) => self.wait_after(TaskError::from(error).after(context)).await?,
            }
        }
        if function.is_transactional {
            self.outcome.output.append(&mut reply.output);
        }
        Ok(reply)
    }

    /// Returns the offset of the batch if the error is new.
    fn report(&self, error: &TaskError) -> Option<i64> {
        let progress = &mut self.progress.lock()[self.index];
        let (offset, _) = progress.unfinished.unwrap_or_default();
        progress.failures += 1;
        let before = progress.error.replace(error.after(&format!("the batch at offset {offset} has failed")));
        (before != progress.error).then_some(offset)
    }

    async fn wait_after(&mut self, error: TaskError) -> Result<(), Stopped> {
        let function = &self.function.definition.name;
        let partition = self.partition;
        if let Some(offset) = self.report(&error) {
            tracing::warn!(function, partition, offset, error = ?error.to_string(), "a batch has failed; retrying");
        }
        let wait = self.backoff.next_wait().max(error.wait_min());
        self.pause(wait).await
    }

    async fn pause(&mut self, wait: Duration) -> Result<(), Stopped> {
        let clock = self.function.client.host.clock();
        if matches!(self.mode, Mode::LastDelivery(_)) {
            // A stop would lose the records.
            clock.sleep(wait).await;
            return Ok(());
        }
        clock.timeout(wait, until_stopped(&mut self.stops)).await.map_or(Ok(()), |()| Err(Stopped))
    }
}

/// Also completes if the sender is dropped.
pub(crate) async fn until_stopped(stops: &mut watch::Receiver<bool>) {
    let _ = stops.wait_for(|stops| *stops).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;

    fn mapping(settings: &[(&str, &str)]) -> Mapping {
        Mapping::parse(&mut Options::new(settings.iter().copied()), 1).unwrap()
    }

    #[test]
    fn the_keys_of_one_partition_spread_over_parallel_batches_and_stay_together() {
        let keys: Vec<_> =
            (0..200).map(|n| n.to_string()).filter(|it| partition_for_key(it.as_bytes(), 4) == 0).collect();
        let record = |(key, offset): (&String, _)| Record {
            offset,
            key: Some(key.clone().into()),
            ..Record::default()
        };
        let mut queue = keys.iter().cycle().zip(0..1000).map(record).collect();
        let batches = take_batches(&mut queue, &mapping(&[("parallel", "4")]));
        assert_eq!((batches.len(), batches.iter().map(Vec::len).max()), (4, Some(100)));
        assert_eq!(batches.concat().len() as i64, queue[0].offset);
        for record in batches.concat() {
            assert_eq!(batches.iter().filter(|batch| batch.iter().any(|it| it.key == record.key)).count(), 1);
        }
    }

    #[test]
    fn the_payload_limit_ends_a_batch_and_a_larger_record_is_alone() {
        let record = |mib: usize| Record { value: Some(vec![0; mib << 20].into()), ..Record::default() };
        let mut queue = [2, 2, 2, 9, 0].map(record).into();
        assert_eq!([(); 4].map(|()| take_batches(&mut queue, &mapping(&[]))[0].len()), [2, 1, 1, 1]);
    }

    #[test]
    fn retries_exclude_the_first_call_and_a_split_is_not_an_attempt() {
        let limited = mapping(&[("retries", "1"), ("bisect", "true")]);
        let next =
            [(2, 9), (1, 1), (1, 2)].map(|(records, attempts)| decide_next(&limited, records, attempts));
        assert_eq!(next, [Next::Bisect, Next::Retry, Next::GiveUp]);
        assert_eq!(decide_next(&mapping(&[]), 2, u64::MAX), Next::Retry);
    }
}
