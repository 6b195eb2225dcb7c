//! What a node or a command does with a delivery: run a task, reset it, send dead letters again, and try it out.

mod ledger;
mod letters;
mod runner;
mod source;

use std::ops::Range;
use std::sync::Arc;

use client::consumer::Connections;
use client::{ClientError, ErrorKind};
use rows::RowError;
use tokio::sync::watch;
use wire::client::{ClusterError, EARLIEST, LATEST};

pub use self::ledger::restored_metadata;
use self::ledger::{Header, Input, Ledger, describe};
use self::runner::Runner;
use self::source::{Collected, Source};
use crate::batch::{Decoded, Decoder};
use crate::decoding::{Decoding, SchemaSource};
use crate::definition::Definition;
use crate::destination::{Destination, Failure};

const DRY_RUN_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TaskError {
    #[error("{0}")]
    Unavailable(String),
    /// A person must act. The task keeps trying.
    #[error("{0}")]
    Stopped(String),
    #[error("a dead letter is too large for its topic: {0}")]
    TooLarge(String),
    #[error("another process has taken over the task, or its transaction has timed out")]
    Fenced,
}

impl From<ClientError> for TaskError {
    fn from(error: ClientError) -> TaskError {
        match error.kind() {
            ErrorKind::Fenced => TaskError::Fenced,
            ErrorKind::TooLarge => TaskError::TooLarge(error.to_string()),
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
    for task in 0..input.tasks {
        let mut ledger = Ledger::open(kafka, &input, task).await?;
        match (ledger.load(kafka).await, version) {
            (Ok(Some(stored)), Some(version)) if stored.header.version > version => {
                return Err(TaskError::Fenced);
            }
            (Err(error @ TaskError::Unavailable(_)), _) => return Err(error),
            _ => ledger.start(kafka, header.clone(), definition.from).await?,
        };
    }
    Ok(())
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

/// What a record becomes before the destination encodes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Preview {
    /// As JSON.
    Row(String),
    Tombstone,
    Filtered,
    DeadLetter(String),
}

/// Decodes up to `count` records or 1 MiB, with their partition and offset. It changes nothing. For `from=latest` it
/// reads the earliest records, because there are no later ones yet.
pub async fn dry_run(
    kafka: &Connections,
    definition: &Definition,
    schemas: Option<Arc<dyn SchemaSource>>,
    count: usize,
) -> Result<Vec<(i32, i64, Preview)>, TaskError> {
    let Definition { topic, from, framing, expression, .. } = definition;
    let (topic_id, partitions) = describe(kafka, topic).await?;
    let from = if *from == LATEST { EARLIEST } else { *from };
    let starts = source::offsets_at(kafka, topic, 0..partitions, from).await?;
    let mut source = Source::new(kafka, topic, topic_id, DRY_RUN_BYTES_MAX);
    source.assign_to_end(&starts).await?;
    let Collected { mut records, .. } = source.read_some(count, DRY_RUN_BYTES_MAX).await?;
    records.truncate(count);
    let decoder = Decoding::new(topic, *framing, expression.clone(), schemas).decoder(&records).await?;
    let preview = |record| match decoder.value(record) {
        Ok(Decoded::Row { row, .. }) => Preview::Row(rows::Value::Struct(row).to_json()),
        Ok(Decoded::Tombstone) => Preview::Tombstone,
        Ok(Decoded::Filtered) => Preview::Filtered,
        Err(RowError(reason)) => Preview::DeadLetter(reason),
    };
    Ok(records.iter().map(|record| (record.partition, record.offset, preview(record))).collect())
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

    /// Takes the partitions from a consumer group, and commits the group's offsets after each batch. It needs no reset:
    /// a partition without an offset starts at `from`. Records and dead letters arrive at least once, because a successor
    /// does not repeat plans. When `stops` becomes true, it finishes the batch if it can, leaves the group and returns.
    pub async fn run_in_group(self, group: &str, stops: watch::Receiver<bool>) {
        let input = Input { group: group.to_owned(), tasks: 1, ..Input::records(&self.definition) };
        Box::pin(Runner::new(self, input).run_in_group(stops)).await;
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
