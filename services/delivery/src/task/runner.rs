//! The loop of one task for one topic: read, commit a plan, write, and commit the end offsets with the dead letters.
//!
//! **Invariant:** a destination sees a batch only after its plan is committed, so a successor repeats it exactly.

mod commits;
mod handover;
mod member;
mod planning;
mod queue;
mod reading;
mod resend;
mod status;
mod stops;
mod tracks;
mod transformed;
mod writing;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicI32;
use std::time::Duration;

use futures_util::FutureExt;
use host::{Backoff, Instant};
use protocol::Uuid;
use tokio::sync::{OwnedRwLockReadGuard, watch};

use self::reading::Goal;
use self::tracks::Tracks;
use super::feed::Hub;
use super::journal::Session;
use super::ledger::{Input, Progress};
use super::shared::Shared;
use super::source::Source;
use super::tables::Tables;
use super::{Status, Step, TaskError};
use crate::decoding::Decoding;
use crate::destination::Destination;
use crate::destinations::error_output::RetryLimit;
use crate::function::Function;

pub(super) const LOG_TARGET: &str = module_path!();
/// How many of them the status of a task names.
pub(super) const STOPPED_RECORDS_MAX: usize = 100;
const RETRY_WAIT_MIN: Duration = Duration::from_millis(100);
const RETRY_WAIT_MAX: Duration = Duration::from_secs(30);
/// How often a task looks for added partitions.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(60);
/// How often a runner with records checks whether another needs their memory.
const MEMORY_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// What the runner of a topic gets from the pattern that has selected it.
#[derive(Clone)]
pub(super) struct Matched {
    pub(super) hub: Arc<Hub>,
    /// The number of partitions at the latest search.
    pub(super) partitions: Arc<AtomicI32>,
    pub(super) status: watch::Sender<Status>,
}

pub(super) struct Runner {
    task: Arc<Shared>,
    input: Input,
    matched: Option<Matched>,
    /// That of the task, unless it has a pattern. Counts and gaps always go to the task.
    status: watch::Sender<Status>,
    function: Option<Arc<Function>>,
    tables: Tables,
    decoding: Decoding,
    lane: u32,
    /// None after a failed transaction, whose result is unknown.
    session: Option<Session>,
    stored: Progress,
    /// See `Task::gate`.
    running_batch: Option<OwnedRwLockReadGuard<()>>,
    backoff: Backoff,
    transform_limit: Option<RetryLimit>,
    /// The error of an unavailable partition, which outlasts the batches of the others.
    partition_error: Option<TaskError>,
    /// When the record of each stopped partition is tried again. A missing partition is due.
    retry_at: BTreeMap<i32, Instant>,
    /// When the previous batch was complete.
    closed_at: Instant,
    /// The number of records in the last batch.
    closed_records: usize,
    check_at: Instant,
    /// When an idle runner checks that the destination still has its batches.
    verify_at: Instant,
    maintain_at: Instant,
    refresh_at: Instant,
}

impl Runner {
    /// A task with one topic passes its `destination`. The runners of a pattern open their own.
    pub(super) fn new(
        task: &Arc<Shared>,
        input: Input,
        destination: Option<Box<dyn Destination>>,
        matched: Option<Matched>,
    ) -> Box<Runner> {
        let now = task.kafka.host.clock().now();
        let topic = if matched.is_some() { &input.topic } else { &task.definition.topic };
        let of_topic =
            |all: Arc<Function>| if matched.is_some() { Arc::new(all.for_topic(topic)) } else { all };
        Box::new(Runner {
            task: Arc::clone(task),
            status: matched.as_ref().map_or(&task.status, |it| &it.status).clone(),
            function: task.function.clone().map(of_topic),
            decoding: task.decoding(topic),
            tables: Tables::new(task, topic, destination),
            input,
            matched,
            lane: 0,
            session: None,
            stored: Progress::default(),
            running_batch: None,
            backoff: Backoff::new(task.kafka.host.entropy(), RETRY_WAIT_MIN, RETRY_WAIT_MAX),
            transform_limit: task
                .transform
                .as_ref()
                .and_then(|it| it.retry_time)
                .map(|time| RetryLimit::new(&task.kafka.host, time)),
            partition_error: None,
            retry_at: BTreeMap::new(),
            closed_at: now,
            closed_records: 0,
            check_at: now,
            verify_at: now + CHECK_INTERVAL,
            maintain_at: now + MAINTENANCE_INTERVAL,
            refresh_at: now,
        })
    }

    /// Returns if the task is fenced.
    pub(super) async fn run(mut self: Box<Self>) {
        loop {
            let Err(error) = self.deliver().boxed().await;
            if self.wait_after(error).await.is_err() {
                return;
            }
        }
    }

    async fn deliver(&mut self) -> Result<Infallible, TaskError> {
        Box::pin(self.start()).await?;
        if self.task.definition.is_paused {
            return Box::pin(self.pause()).await;
        }
        if let Some(function) = self.function.clone() {
            return Box::pin(self.call(function)).await;
        }
        Box::pin(self.repeat_plan()).await?;
        let mut source = self.source();
        if self.task.definition.unpacking.is_on() {
            source.weigh_parts(self.task.definition.unpacking.clone());
        }
        loop {
            self.assign_partitions(&mut source);
            self.deliver_batch(&mut source, Goal::Interval).await?;
        }
    }

    /// The offsets advance without plans, so no other destination can continue under the same delivery id.
    async fn call(&mut self, function: Arc<Function>) -> Result<Infallible, TaskError> {
        let mut next = Progress { stops: BTreeMap::new(), ..self.stored.clone() };
        next.drop_plan(&self.task.kafka);
        self.commit(next, &[]).await?;
        let topic = (Uuid(self.stored.header.topic_id), self.stored.offsets.len() as i32);
        let mut of_topic = self.task.definition.clone();
        if self.input.is_matched {
            of_topic.topic.clone_from(&self.input.topic);
            of_topic.batch_bytes /= crate::function::TOPICS_MAX;
        }
        let mut source = Source::of_tracks(&self.task.kafka, &of_topic, topic, None);
        let (_never, stops) = watch::channel(false);
        self.check_at = self.now();
        Err(Tracks::new(self, function, &mut source, None).run(stops).await.expect_err("nothing stops it"))
    }

    /// Keeps the offsets, and reads only enough to report the age of the backlog.
    async fn pause(&mut self) -> Result<Infallible, TaskError> {
        self.enter(Step::Paused);
        loop {
            self.refresh().await?;
            if self.status.borrow().oldest_undelivered_ms.is_none() {
                let mut source = self.source();
                source.assign_to_end(&self.stored.offsets).await?;
                while !source.is_finished() {
                    let first = source.read_some(1, 1).await?.records;
                    first.iter().for_each(|record| source.unassign(record.partition));
                    self.note_oldest(&first);
                }
            }
            self.recover();
            self.task.kafka.host.clock().sleep(CHECK_INTERVAL).await;
        }
    }

    async fn repeat_plan(&mut self) -> Result<(), TaskError> {
        if self.stored.header.plan.is_none() {
            return Ok(());
        }
        let mut source = self.source();
        for (partition, end) in &self.stored.ends {
            source.assign(*partition, self.stored.offsets[partition], Some(*end));
        }
        self.deliver_batch(&mut source, Goal::Plan).await
    }

    async fn deliver_batch(&mut self, source: &mut Source, goal: Goal) -> Result<(), TaskError> {
        let mut room = self.task.budget.room();
        let mut collected = self.collect(source, &mut room, goal).boxed().await?;
        if goal == Goal::Interval {
            collected = self.align(source, collected).boxed().await?;
        }
        self.write(collected).boxed().await
    }

    fn now(&self) -> Instant {
        self.task.kafka.host.clock().now()
    }
}
