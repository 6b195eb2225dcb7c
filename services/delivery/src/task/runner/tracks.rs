//! The loop of a task whose destination is a function. Each partition has a track with batches of its own, so a batch that
//! fails or hangs delays only its partition.
//!
//! ```text
//! Source -> filter -> the track's queue -> Pass, in a task of its own -> the track's mark -> commit
//! ```
//!
//! A function cannot recognize a repeated batch, so the loop commits no plans.

mod commits;
mod track;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::consumer::Event;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use host::{Backoff, Instant};
use tokio::sync::watch;
use wire::client::NamedPartition;

use self::track::{Committer, Mark, Track};
use self::transactions::Transactions;
use super::{CHECK_INTERVAL, RETRY_WAIT_MIN, Runner};
use crate::background::Background;
use crate::function::Function;
use crate::function::event::RECORDS_BYTES_MAX;
use crate::function::pass::{Mode, Outcome, Pass, Stopped, until_stopped};
use crate::task::source::{Collected, Source};
use crate::task::{Step, TaskError};

/// Decoding more at once would delay the calls.
const READ_BYTES_MAX: usize = 128 << 10;
/// Each track takes at least one record, however large. All stop reading if that adds up to this much extra memory.
const EXCESS_BYTES_MAX: usize = 32 << 20;
const GROUP_RETRY_WAIT: Duration = Duration::from_millis(200);

/// The result of a track's work.
enum Done {
    Pass(Result<Outcome, Stopped>),
    Opened(Box<Transactions>, Option<i64>),
    Committed(Box<Transactions>, Mark),
    /// Opening or committing has failed.
    Failed(TaskError),
}

pub(super) struct Tracks<'a> {
    runner: &'a mut Runner,
    function: Arc<Function>,
    source: &'a mut Source,
    /// For a member of a group: where partitions without an offset start. Added partitions are missing.
    starts: Option<&'a BTreeMap<i32, i64>>,
    tracks: BTreeMap<i32, Track>,
    last_serial: u64,
    /// With the partition and the serial of the track.
    work: FuturesUnordered<Background<(i32, u64, Done)>>,
    commit_at: Instant,
    cluster_error: Option<TaskError>,
    /// The finished and the given up records that the status does not have yet.
    counts: (usize, usize),
    /// See `Activity::run`.
    run: u32,
}

impl<'a> Tracks<'a> {
    pub(super) fn new(
        runner: &'a mut Runner,
        function: Arc<Function>,
        source: &'a mut Source,
        starts: Option<&'a BTreeMap<i32, i64>>,
    ) -> Tracks<'a> {
        let tracks = BTreeMap::new();
        let work = FuturesUnordered::new();
        let commit_at = runner.now();
        Tracks {
            run: runner.task.kafka.host.entropy().u64() as u32,
            runner,
            function,
            source,
            starts,
            tracks,
            last_serial: 0,
            work,
            commit_at,
            cluster_error: None,
            counts: (0, 0),
        }
    }

    /// When `stops` becomes true, it finishes the running calls, commits and returns.
    pub(super) async fn run(mut self, mut stops: watch::Receiver<bool>) -> Result<(), TaskError> {
        let mut is_stopping = false;
        loop {
            if self.runner.now() >= self.runner.check_at {
                Box::pin(self.check()).await?;
            }
            let wake_at = self.advance().await?;
            if is_stopping && self.tracks.is_empty() {
                return self.cluster_error.map_or(Ok(()), Err);
            }
            // Cancellation is safe: each branch takes its result only when it completes.
            tokio::select! {
                biased;
                () = until_stopped(&mut stops), if !is_stopping => {
                    is_stopping = true;
                    self.tracks.values_mut().for_each(stop);
                }
                Some((partition, serial, done)) = self.work.next() => {
                    self.check_start(partition, &done)?;
                    self.apply_done(partition, serial, done);
                }
                event = self.source.next_event(wake_at) => match event {
                    Ok(Some(event)) => {
                        self.check_topic()?;
                        self.apply_event(event);
                        self.tracks.values_mut().filter(|_| is_stopping).for_each(stop);
                        tokio::task::yield_now().await;
                    }
                    Ok(None) => {}
                    Err(error @ TaskError::Stopped(_)) if self.last_serial == 0 => return Err(error),
                    Err(error) => {
                        self.note_cluster_error(Some(error));
                        self.runner.task.kafka.host.clock().sleep(GROUP_RETRY_WAIT).await;
                    }
                },
            }
        }
    }

    /// A delivery waits for a reset. A member of a group joins again.
    fn check_topic(&self) -> Result<(), TaskError> {
        let recreated =
            || TaskError::Unavailable("the topic was created again; starting at its first record".to_owned());
        self.source.check_topic().map_err(|error| if self.starts.is_some() { recreated() } else { error })
    }

    /// A member that may not use its transactional ids must not keep its partitions.
    fn check_start(&self, partition: i32, done: &Done) -> Result<(), TaskError> {
        let is_new = self.tracks.get(&partition).is_some_and(|it| !it.is_open() && it.committed.is_none());
        match done {
            Done::Failed(error @ TaskError::Stopped(_)) if is_new => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Reads failed partitions again, and gives each partition of the ledger a track.
    async fn check(&mut self) -> Result<(), TaskError> {
        self.runner.check_at = self.runner.now() + CHECK_INTERVAL;
        self.cluster_error = None;
        for (partition, track) in &mut self.tracks {
            track.is_parked &= track.is_running();
            if track.read_error.take().is_some() {
                self.source.seek(*partition, track.read_end);
            }
        }
        if self.starts.is_none() {
            self.runner.refresh().await?;
            // Returning an error would abort the calls of all partitions.
            match self.runner.add_partitions().await {
                Err(error @ TaskError::Unavailable(_)) => self.note_cluster_error(Some(error)),
                result => result?,
            }
            for (partition, offset) in self.runner.stored.offsets.clone() {
                if !self.tracks.contains_key(&partition) {
                    self.source.assign(partition, offset, None);
                    self.add_track(partition, offset);
                }
            }
        }
        Ok(())
    }

    /// Starts all work that is due. Returns when it must be called again.
    async fn advance(&mut self) -> Result<Instant, TaskError> {
        let is_urgent = |track: &Track| track.has_full_output() || track.is_stopping && !track.is_running();
        let mut wake_at = self.start_passes();
        if self.runner.now() >= self.commit_at || self.tracks.values().any(is_urgent) {
            // A group stores the counts with its offsets. A worker takes them as a sign that the commit has ended.
            let mut has_finished_records = self.starts.is_some() && self.report_counts();
            if self.commit().await? {
                self.commit_at = self.runner.now() + self.commit_interval();
                wake_at = self.start_passes();
            }
            self.release_stopped();
            has_finished_records |= self.report_counts();
            self.report(has_finished_records);
        }
        let now = self.runner.now();
        if now < self.commit_at {
            wake_at = wake_at.min(self.commit_at);
        } else if !self.work.is_empty() {
            // A pass does not announce its errors and its progress.
            wake_at = wake_at.min(now + self.commit_interval());
        }
        Ok(wake_at)
    }

    fn bytes(&self) -> usize {
        self.tracks.values().map(Track::bytes).sum()
    }

    /// The topics of a pattern divide the memory of their task.
    fn part_of(&self, bytes: usize) -> usize {
        bytes / self.runner.task.status.borrow().topics.len().max(1)
    }

    /// The limit of a queue. Half of `batch.bytes` is divided evenly, so that blocked tracks cannot use up the memory.
    fn queue_bytes_max(&self) -> usize {
        let half = self.part_of(self.runner.task.definition.batch_bytes) / 2;
        let share = if self.bytes() < half { half } else { half / self.tracks.len() };
        share.clamp(1, RECORDS_BYTES_MAX / 4 * 3 * self.function.mapping.parallel)
    }

    /// Returns the earliest end of a window.
    fn start_passes(&mut self) -> Instant {
        let now = self.runner.now();
        let bytes_max = self.queue_bytes_max();
        let mapping = &self.function.mapping;
        let mut wake_at = self.runner.check_at;
        let mut passes = Vec::new();
        let mut closed = Vec::new();
        let has_room =
            self.bytes() < self.part_of(self.runner.task.definition.batch_bytes + EXCESS_BYTES_MAX);
        let input = &self.runner.input;
        for (partition, track) in &mut self.tracks {
            if !has_room {
                track.park_if_waiting();
            }
            let refused_end = track.refused_end;
            match track.due_at(mapping, bytes_max) {
                Some(due_at) if due_at > now => wake_at = wake_at.min(due_at),
                Some(_) => track.start_pass(mapping, |batches| {
                    let mode = match batches.iter().any(|batch| batch[0].offset < refused_end) {
                        true => Mode::TryOutput(transactions::id_of(&input.group, &input.topic, *partition)),
                        false => Mode::Usual,
                    };
                    let (pass, work) = Pass::new(&self.function, batches, &mode);
                    passes.push((*partition, work));
                    pass
                }),
                None => {}
            }
            if matches!(track.committer, Committer::Closed) && !track.is_running() && !track.is_stopping {
                closed.push(*partition);
            }
            self.source.set_held(*partition, !(has_room && track.takes_records(mapping, bytes_max)));
        }
        for (partition, work) in passes {
            self.spawn(partition, async move { Done::Pass(work.await) });
        }
        closed.into_iter().for_each(|partition| self.start_opening(partition));
        wake_at
    }

    /// The group takes revoked partitions only all at once.
    fn release_stopped(&mut self) {
        if !self.tracks.values().any(|track| track.is_stopping && track.is_busy()) {
            self.tracks
                .extract_if(.., |_, track| track.is_stopping)
                .for_each(|(index, _)| self.source.forget(index));
            self.source.consumer().keep_revoked(false);
        }
    }

    fn track(&mut self, partition: i32) -> &mut Track {
        self.tracks.get_mut(&partition).expect("each assigned partition has a track")
    }

    fn add_track(&mut self, partition: i32, offset: i64) {
        let committer = if self.function.is_transactional { Committer::Closed } else { Committer::Runner };
        let backoff = Backoff::new(self.runner.task.kafka.host.entropy(), RETRY_WAIT_MIN, CHECK_INTERVAL);
        self.last_serial += 1;
        self.tracks.insert(partition, Track::new(self.last_serial, offset, committer, backoff));
    }

    fn spawn(&mut self, partition: i32, work: impl Future<Output = Done> + Send + 'static) {
        let serial = self.track(partition).serial;
        let work = Box::pin(async move { (partition, serial, work.await) });
        self.work.push(Background::spawn(&self.runner.task.kafka.host, "function", work));
    }

    fn start_of(&self, partition: i32) -> i64 {
        self.starts.and_then(|starts| starts.get(&partition)).copied().unwrap_or(0)
    }
}

fn stop(track: &mut Track) {
    track.is_stopping = true;
    track.stop_pass();
}

fn indexes(partitions: &[NamedPartition]) -> Vec<i32> {
    partitions.iter().map(|(_, index)| *index).collect()
}

/// Events and results.
impl Tracks<'_> {
    fn apply_event(&mut self, event: Event) {
        let function = &self.runner.task.definition.name;
        let topic = &self.runner.input.topic;
        match event {
            Event::Assigned(partitions) => {
                tracing::info!(function, topic, partitions = ?indexes(&partitions), "partitions were assigned");
                for partition in partitions {
                    let offset =
                        self.source.consumer().position(&partition).unwrap_or(self.start_of(partition.1));
                    self.source.seek(partition.1, offset);
                    self.add_track(partition.1, offset);
                }
            }
            Event::Revoked(partitions) => {
                tracing::info!(function, topic, partitions = ?indexes(&partitions), "partitions were revoked");
                partitions.iter().for_each(|(_, index)| stop(self.track(*index)));
                self.source.consumer().keep_revoked(true);
            }
            Event::Lost(_) => {
                tracing::warn!(
                    function,
                    "the session in the group has expired; running batches may be repeated"
                );
                std::mem::take(&mut self.tracks).into_keys().for_each(|index| self.source.forget(index));
            }
            // Waiting for the log to reach the former position would skip the records before it.
            Event::Truncated { partition: (_, partition), offset }
            | Event::Reset { partition: (_, partition), offset }
                if self.tracks.get(&partition).is_some_and(|track| offset < track.read_end) =>
            {
                tracing::warn!(
                    function,
                    partition,
                    offset,
                    "the log ends before the position; continuing at this offset"
                );
                self.track(partition).rewind(offset);
                self.source.seek(partition, offset);
            }
            event => self.read(event),
        }
    }

    /// An error stops only the track, until the next check.
    fn read(&mut self, event: Event) {
        let Some((_, partition)) = event.partition().cloned() else { return };
        let mut read = Collected::default();
        let now = self.runner.now();
        let error = self.source.apply(event, &mut read, self.queue_bytes_max().min(READ_BYTES_MAX)).err();
        read.gaps.into_iter().for_each(|(partition, offsets)| self.runner.note_gap(partition, offsets));
        let Some(track) = self.tracks.get_mut(&partition) else { return };
        for record in read.records {
            track.read_end = record.offset.saturating_add(1);
            match self.function.is_wanted(&record) {
                true => track.push(record, now),
                false => self.counts.0 += 1,
            }
        }
        track.read_end = read.ends.remove(&partition).unwrap_or(track.read_end);
        if let Some(error) = &error {
            let function = &self.runner.task.definition.name;
            tracing::warn!(function, partition, error = ?error.to_string(), "cannot read a partition; retrying");
        }
        track.read_error = error;
    }

    fn apply_done(&mut self, partition: i32, serial: u64, done: Done) {
        let start = self.start_of(partition);
        let Some(track) = self.tracks.get_mut(&partition).filter(|track| track.serial == serial) else {
            return;
        };
        match done {
            Done::Pass(result) => {
                if let Ok(Outcome { records, given_up, .. }) = &result {
                    self.counts = (self.counts.0 + records, self.counts.1 + given_up);
                }
                track.end_pass(result);
                if track.is_parked {
                    self.source.seek(partition, track.read_end);
                }
            }
            Done::Opened(transactions, offset) => {
                track.open(transactions, offset.unwrap_or(start));
                self.source.seek(partition, track.read_end);
                // The error of the last attempt must be stored before the next attempt repeats it.
                self.commit_at = self.runner.now();
            }
            Done::Committed(transactions, mark) => {
                if track.committed.as_ref().is_some_and(|before| before.offset != mark.offset) {
                    track.commit_error = None;
                    track.backoff.reset();
                }
                track.committer = Committer::Ready(transactions);
                track.committed = Some(mark);
            }
            Done::Failed(error) => {
                let function = &self.runner.task.definition.name;
                let text = error.to_string();
                tracing::warn!(function, partition, error = ?text, "cannot commit the output; continuing at the committed offset");
                if matches!(error, TaskError::Stopped(_) | TaskError::TooLarge(_)) {
                    track.refused_end = track.refused_end.max(track.mark().offset);
                }
                track.committer = Committer::Closed;
                track.commit_error = Some(error.after("cannot commit the output"));
                if track.is_stopping {
                    self.cluster_error.clone_from(&track.commit_error);
                }
                track.stop_pass();
            }
        }
    }

    fn note_cluster_error(&mut self, error: Option<TaskError>) {
        if let Some(new) = error.as_ref().filter(|_| error != self.cluster_error) {
            let function = &self.runner.task.definition.name;
            tracing::warn!(function, error = ?new.to_string(), "a request to the cluster has failed");
        }
        self.cluster_error = error;
    }

    /// Returns whether records were finished.
    fn report_counts(&mut self) -> bool {
        let (records, given_up) = std::mem::take(&mut self.counts);
        let activity = self.function.take_activity();
        let now_ms = self.runner.task.kafka.host.clock().wall_ms();
        self.runner.task.status.send_modify(|status| {
            status.count(records, given_up, now_ms);
            status.calls += activity.calls;
            status.failed_calls += activity.failed_calls;
            status.last_call_error = activity.last_error.or(status.last_call_error.take());
        });
        records > 0
    }

    fn report(&mut self, has_finished_records: bool) {
        let of_track =
            |(index, track): (&i32, &Track)| Some(track.error()?.after(&format!("partition {index}")));
        let error =
            self.tracks.iter().find_map(of_track).or(self.source.error()).or(self.cluster_error.clone());
        if has_finished_records {
            self.runner.backoff.reset();
        }
        self.runner.status.send_modify(|status| {
            status.step =
                if self.work.is_empty() && !has_finished_records { Step::Reading } else { Step::Writing };
            status.error = error;
            status.oldest_undelivered_ms =
                self.tracks.values().filter_map(Track::oldest_ms).chain(self.source.blocked_since_ms()).min();
        });
    }
}
