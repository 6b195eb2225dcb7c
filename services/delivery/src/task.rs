//! What a node or a command does with a delivery: run a task, reset it, send dead letters again, and try it out.

mod aggregates;
mod ledger;
pub(crate) mod letters;
mod preview;
mod runner;
mod source;
mod staging;
pub(crate) mod topics;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use admin::{AdminError, Client};
use client::consumer::Connections;
use client::{ClientError, ErrorKind};
use tokio::sync::watch;
use wire::client::ClusterError;

pub(crate) use self::ledger::describe;
pub use self::ledger::restored_metadata;
use self::ledger::{Header, Input, Ledger};
pub use self::preview::{Preview, dry_run};
use self::runner::Runner;
use crate::decoding::SchemaSource;
use crate::definition::Definition;
use crate::destination::{Destination, Failure};
use crate::function::transform::Transform;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TaskError {
    #[error("{0}")]
    Unavailable(String),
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
    /// Puts `context` before the text.
    pub(crate) fn after(&self, context: &str) -> TaskError {
        match self {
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
            Failure::Refused(text) => TaskError::Stopped(text),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Step {
    #[default]
    Starting,
    Paused,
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
    /// Batches that were written again with other settings or schemas. Their records may appear twice.
    pub changed_batches: u64,
    /// The offsets in all gaps.
    pub lost_offsets: u64,
    /// The latest offsets that were deleted before their delivery, with their partition.
    pub gaps: Vec<(i32, Range<i64>)>,
}

/// Deliberate faults, which the simulation must find.
#[derive(Clone, Copy, Debug, Default)]
pub struct Broken {
    pub skips_plan: bool,
    pub commits_before_write: bool,
    pub drops_dead_letters: bool,
    pub transforms_again: bool,
}

pub fn connections(client: &Client) -> Connections {
    Connections { host: client.host.clone(), cluster: client.cluster.clone() }
}

/// Sets the offsets to `from`, under a new delivery id. A new delivery needs this once. Stop the tasks before it, and
/// repeat it after an error.
pub async fn reset(kafka: &Connections, definition: &Definition) -> Result<(), TaskError> {
    reset_at(kafka, definition, None).await
}

/// Like `reset`, but with a `version` it is fenced if a later version of the definition has started.
pub async fn reset_at(
    kafka: &Connections,
    definition: &Definition,
    version: Option<u64>,
) -> Result<(), TaskError> {
    let input = Input::records(definition);
    let header = Header { version: version.unwrap_or(0), ..Header::new(kafka, &input).await? };
    let given = offsets_of_group(kafka, definition).await?;
    for task in 0..input.tasks {
        let mut ledger = Ledger::open(kafka, &input, task).await?;
        match (ledger.load(kafka).await, version) {
            (Ok(Some(stored)), Some(version)) if stored.header.version > version => {
                return Err(TaskError::Fenced);
            }
            (Err(error @ TaskError::Unavailable(_)), _) => return Err(error),
            _ => ledger.start(kafka, header.clone(), definition.from, &given).await?,
        };
    }
    Ok(())
}

/// The offsets that `from=group:NAME` selects.
pub(crate) async fn offsets_of_group(
    kafka: &Connections,
    of: &Definition,
) -> Result<BTreeMap<i32, i64>, TaskError> {
    let Some(group) = &of.from_group else { return Ok(BTreeMap::new()) };
    let mut committed = kafka.cluster.confirmed_offsets(&group.as_str().into()).await?;
    committed.retain(|(topic, _), _| topic.as_str() == of.topic);
    if committed.is_empty() {
        return Err(TaskError::Stopped(format!(
            "group {group} has no offsets of topic {}; change from",
            of.topic
        )));
    }
    Ok(committed.into_iter().map(|((_, index), it)| (index, it.offset)).collect())
}

/// Fails if the topic is missing, or has fewer partitions than the delivery has tasks.
pub async fn check_topic(kafka: &Connections, definition: &Definition) -> Result<(), TaskError> {
    Header::new(kafka, &Input::records(definition)).await.map(drop)
}

pub fn check_resend(definition: &Definition) -> Result<(), TaskError> {
    let mode = definition.options.clone().text("mode");
    if mode.is_some_and(|mode| !mode.trim().eq_ignore_ascii_case("append")) {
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
    /// Below `Definition::tasks`.
    pub index: u32,
    pub destination: Box<dyn Destination>,
    pub transform: Option<Transform>,
    pub schemas: Option<Arc<dyn SchemaSource>>,
    pub status: watch::Sender<Status>,
    pub broken: Broken,
}

impl Task {
    /// Returns only if the task is fenced. The caller then starts it again if it is still the owner.
    pub async fn run(self) {
        let input = Input::records(&self.definition);
        Box::pin(Runner::new(self, input).run()).await;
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
        let input = Input { group: name.to_owned(), ..Input::records(&self.definition) };
        match group {
            Group::Consumer(_) => Box::pin(Runner::new(self, input).run_in_group(function, stops)).await,
            Group::Share(_) => Box::pin(Runner::new(self, input).run_in_share_group(function, stops)).await,
        }
    }

    /// Delivers the dead letters that exist now and were not sent again before. Those that are rejected become new dead
    /// letters. Tasks may run meanwhile. After an error, another call continues the work.
    pub async fn resend(mut self) -> Result<(), TaskError> {
        check_resend(&self.definition)?;
        self.index = 0;
        let input = Input::letters(&self.definition);
        Box::pin(Runner::new(self, input).resend()).await
    }
}
