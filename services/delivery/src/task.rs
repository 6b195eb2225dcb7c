//! What a node or a command does with a delivery: run a task, reset it, send dead letters again, and try it out.

mod alignment;
mod arrangement;
mod feed;
mod journal;
mod lanes;
mod ledger;
pub(crate) mod letters;
mod outdated_letters;
mod pattern;
mod pending;
mod preview;
mod reset;
mod runner;
mod shared;
mod source;
mod staging;
mod tables;
pub(crate) mod topics;
mod waiting_letters;

use std::sync::Arc;
use std::time::Duration;

use admin::deliveries::{Gap, LastWrite, OverflowedField, State, StoppedRecord, TopicDescription};
use admin::{AdminError, Client};
use client::consumer::Connections;
use client::{ClientError, ErrorKind};
use tokio::sync::{RwLock, watch};
use wire::client::ClusterError;

use self::ledger::Input;
pub use self::ledger::restored_metadata;
pub(crate) use self::ledger::short_reason;
pub use self::reset::{reset, reset_at};
use self::runner::Runner;
use self::shared::Shared;
pub(crate) use self::topics::describe;
use crate::decoding::SchemaSource;
use crate::definition::Definition;
use crate::destination::{Destination, Failure};
use crate::function::transform::Transform;
use crate::service::Budget;

/// The longest wait that a server can demand.
const THROTTLE_MAX: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TaskError {
    #[error("{0}")]
    Unavailable(String),
    /// The server has said how long to wait.
    #[error("{0}")]
    Throttled(String, Duration),
    /// A person must act. The task keeps trying.
    #[error("{0}")]
    Stopped(String),
    /// For the topic to which it is written.
    #[error("{0}")]
    TooLarge(String),
    #[error("another process has taken over the task, or its transaction has timed out")]
    Fenced,
}

impl TaskError {
    /// The next attempt must wait at least this long.
    pub(crate) fn wait_min(&self) -> Duration {
        match self {
            TaskError::Throttled(_, wait) => THROTTLE_MAX.min(*wait),
            _ => Duration::ZERO,
        }
    }

    fn needs_action(&self) -> bool {
        matches!(self, TaskError::Stopped(_))
    }

    /// Puts `context` before the text.
    pub(crate) fn after(&self, context: &str) -> TaskError {
        match self {
            TaskError::Throttled(_, wait) => TaskError::Throttled(format!("{context}: {self}"), *wait),
            TaskError::Unavailable(_) | TaskError::Fenced => {
                TaskError::Unavailable(format!("{context}: {self}"))
            }
            TaskError::Stopped(_) | TaskError::TooLarge(_) => {
                TaskError::Stopped(format!("{context}: {self}"))
            }
        }
    }
}

impl From<TaskError> for Failure {
    fn from(error: TaskError) -> Failure {
        match error {
            TaskError::Stopped(text) | TaskError::TooLarge(text) => Failure::Refused(text),
            TaskError::Throttled(text, wait) => Failure::Throttled(text, wait),
            error => Failure::Unavailable(error.to_string()),
        }
    }
}

impl From<AdminError> for TaskError {
    fn from(error: AdminError) -> TaskError {
        match error.is_retriable() {
            true => TaskError::Unavailable(error.to_string()),
            false => TaskError::Stopped(error.to_string()),
        }
    }
}

impl From<ClientError> for TaskError {
    fn from(error: ClientError) -> TaskError {
        match error.kind() {
            ErrorKind::Fenced => TaskError::Fenced,
            ErrorKind::TooLarge => TaskError::TooLarge(format!(
                "a record is too large for its topic (max.message.bytes): {error}"
            )),
            ErrorKind::Unavailable | ErrorKind::TimedOut | ErrorKind::Throttled | ErrorKind::Conflict => {
                TaskError::Unavailable(error.to_string())
            }
            _ => TaskError::Stopped(error.to_string()),
        }
    }
}

impl From<ClusterError> for TaskError {
    fn from(error: ClusterError) -> TaskError {
        ClientError::from(error).into()
    }
}

impl From<Failure> for TaskError {
    fn from(failure: Failure) -> TaskError {
        match failure {
            Failure::Unavailable(text) => TaskError::Unavailable(text),
            Failure::Throttled(text, wait) => TaskError::Throttled(text, wait),
            Failure::Refused(text) | Failure::Behind(text, _) => TaskError::Stopped(text),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Step {
    #[default]
    Starting,
    Paused,
    /// Other tasks have all partitions of the topic.
    Unassigned,
    Reading,
    Planning,
    Writing,
    Committing,
}

/// The counts begin when the task starts.
#[derive(Clone, Debug, Default)]
pub struct Status {
    pub step: Step,
    /// The last error, until the task makes progress.
    pub error: Option<TaskError>,
    pub maintenance_error: Option<Failure>,
    /// The timestamp of the oldest record that was read and is not delivered.
    pub oldest_undelivered_ms: Option<i64>,
    /// Including filtered records and dead letters.
    pub records: u64,
    pub dead_letters: u64,
    pub last_write: Option<LastWrite>,
    /// For the `last_write` of the batch that is being written.
    pub written_place: Option<String>,
    /// Batches that were written again with other settings or schemas. Their records may appear twice.
    pub changed_batches: u64,
    /// Those of a function.
    pub calls: u64,
    pub failed_calls: u64,
    /// With its time in milliseconds.
    pub last_call_error: Option<(i64, String)>,
    /// The offsets in all gaps.
    pub lost_offsets: u64,
    /// The latest offsets that were deleted before their delivery.
    pub gaps: Vec<Gap>,
    pub stopped_records: Vec<StoppedRecord>,
    /// Those of the whole delivery, also from before the start. Only task 0 counts them.
    pub waiting_dead_letters: u64,
    pub mostly_rejected: Option<String>,
    pub overflowed_fields: Vec<OverflowedField>,
    /// Those of dead letters that were sent again. Only task 0 reads them.
    pub overflowed_in_resends: Vec<OverflowedField>,
    /// Only with a pattern.
    pub topics: Vec<TopicDescription>,
}

impl Status {
    /// Counts committed records, of which `dead_letters` were rejected.
    pub(crate) fn count(&mut self, records: usize, dead_letters: usize, time_ms: i64) {
        self.records += records as u64;
        self.dead_letters += dead_letters as u64;
        if records > dead_letters {
            let records = (records - dead_letters) as u64;
            self.last_write = Some(LastWrite { time_ms, records, place: self.written_place.clone() });
        }
    }

    pub fn state(&self) -> State {
        match (&self.error, self.step) {
            (Some(TaskError::Stopped(_)), _) => State::Stopped,
            (Some(TaskError::Fenced), _) | (None, Step::Starting) => State::Starting,
            (Some(_), _) => State::Retrying,
            (None, Step::Paused) => State::Paused,
            (None, _) => State::Running,
        }
    }
}

/// Deliberate faults, which the simulation must find.
#[derive(Clone, Copy, Debug, Default)]
pub struct Broken {
    pub skips_plan: bool,
    pub commits_before_write: bool,
    pub drops_dead_letters: bool,
    pub transforms_again: bool,
    pub drops_plan_in_handover: bool,
    pub commits_past_stop: bool,
}

pub fn connections(client: &Client) -> Connections {
    Connections { host: client.host.clone(), cluster: client.cluster.clone() }
}

pub fn check_resend(definition: &Definition) -> Result<(), TaskError> {
    if definition.is_keyed() {
        return Err(TaskError::Stopped(
            "dead letters can be sent again only with mode=append, because they could replace newer rows; produce \
             the records again instead"
                .to_owned(),
        ));
    }
    Ok(())
}

#[derive(Clone, Copy)]
pub enum Group<'a> {
    Consumer(&'a str),
    Share(&'a str),
}

/// One task of a delivery. It has the permissions of `kafka`. Dropping one of its futures is safe at any time, because
/// that is the same as a crash.
pub struct Task {
    pub kafka: Connections,
    pub definition: Definition,
    /// Rises with each change of the definition. A task ends if a later version has started.
    pub version: u64,
    /// Identifies the newest fail-over of the cluster's pair; 0 if there was none.
    pub failover: u32,
    /// Below `Definition::tasks`.
    pub index: u32,
    /// Another job sends or dismisses the dead letters, so this task must not fence it.
    pub has_resend: bool,
    pub destination: Box<dyn Destination>,
    pub transform: Option<Transform>,
    pub schemas: Option<Arc<dyn SchemaSource>>,
    pub status: watch::Sender<Status>,
    pub budget: Budget,
    /// Each batch holds a read lock until it ends or fails. A caller that gets the write lock can drop the task without
    /// interrupting a batch.
    pub gate: Arc<RwLock<()>>,
    pub broken: Broken,
}

impl Task {
    /// The first task, without a transform, a registry or a limit for its memory.
    pub fn new(kafka: Connections, definition: Definition, destination: Box<dyn Destination>) -> Task {
        Task {
            kafka,
            definition,
            version: 0,
            failover: 0,
            index: 0,
            has_resend: false,
            destination,
            transform: None,
            schemas: None,
            status: watch::Sender::default(),
            budget: Budget::default(),
            gate: Arc::default(),
            broken: Broken::default(),
        }
    }

    fn into_runner(self, input: Input) -> Box<Runner> {
        let (task, destination) = Shared::new(self);
        Runner::new(&task, input, Some(destination), None)
    }

    /// Returns only if the task is fenced. The caller then starts it again if it is still the owner.
    pub async fn run(self) {
        let has_resend = self.has_resend;
        let (task, destination) = Shared::new(self);
        let work = async {
            let Some(topic) = task.definition.selection.topic() else {
                return Box::pin(pattern::run(&task)).await;
            };
            Runner::new(&task, Input::records(&task.definition, topic), Some(destination), None).run().await
        };
        // Cancellation is safe: it is the same as a crash.
        tokio::select! {
            biased;
            () = Box::pin(work) => {}
            () = Box::pin(waiting_letters::watch(&task, has_resend)), if task.index == 0 => {}
        }
    }

    /// Takes the records from a group, whose members share the work. It needs no reset. When `stops` becomes true, it
    /// finishes the running calls, commits and leaves the group.
    pub async fn run_in_group(self, group: Group<'_>, stops: watch::Receiver<bool>) -> Result<(), TaskError> {
        let function = self
            .destination
            .function()
            .ok_or(TaskError::Stopped("only a function can join a group".to_owned()))?;
        let (Group::Consumer(name) | Group::Share(name)) = group;
        function.join(&group)?;
        let input =
            Input { group: name.to_owned(), ..Input::records(&self.definition, &self.definition.topic) };
        match group {
            Group::Consumer(_) => Box::pin(self.into_runner(input).run_in_group(function, stops)).await,
            Group::Share(_) => Box::pin(self.into_runner(input).run_in_share_group(function, stops)).await,
        }
    }

    /// Delivers the dead letters that exist now and were not sent again before. Those that are rejected become new dead
    /// letters. Tasks may run meanwhile. After an error, another call continues the work.
    pub async fn resend(self) -> Result<(), TaskError> {
        check_resend(&self.definition)?;
        let input = Input::letters(&self.definition);
        Box::pin(Task { index: 0, ..self }.into_runner(input).resend()).await
    }

    /// Marks the dead letters that exist now as handled. They stay in their topic.
    pub async fn dismiss(self) -> Result<(), TaskError> {
        let input = Input::letters(&self.definition);
        Box::pin(Task { index: 0, ..self }.into_runner(input).dismiss()).await
    }
}
