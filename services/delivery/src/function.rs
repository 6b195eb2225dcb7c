//! Functions: handlers for AWS Lambda as the destination of a task, and as its transform.
//!
//! ```text
//! task/runner/tracks or queue -> Pass: retries, bisects, gives up -> Function::attempt -> Handler: a process or a URL
//! ```
//!
//! **Invariant:** a record is finished only after the handler has accepted it, a filter has excluded it, or its failure
//! is stored.

pub(crate) mod event;
mod failures;
mod filter;
mod kinesis;
mod mapping;
pub(crate) mod pass;
mod process;
mod processes;
mod remote;
mod reply;
mod runtime_api;
pub mod transform;
pub(crate) mod writer;

use std::sync::{Arc, OnceLock};

use admin::Client;
use bytes::Bytes;
use client::consumer::Connections;
use futures_util::future::BoxFuture;
use rows::RowError;
use tokio::sync::Semaphore;

use self::event::{Envelope, PAYLOAD_BYTES_MAX};
use self::failures::FailureStore;
pub use self::filter::FilterError;
use self::kinesis::Stream;
use self::mapping::EventSource;
pub use self::mapping::Mapping;
pub use self::processes::Processes;
use self::remote::Remote;
use self::reply::{Reply, ReplyError};
use self::writer::Writer;
use crate::batch::{Batch, Record};
use crate::definition::Definition;
use crate::destination::{Context, Destination, Failure, Rejection};
use crate::options::{Options, SettingError, Table};
use crate::task::{Group, TaskError, connections};

pub(crate) const TABLES: &[Table] =
    &[mapping::SETTINGS, failures::SETTINGS, remote::SETTINGS, crate::destinations::endpoint::SETTINGS];

/// Each call may hold a response in the memory of a broker.
const CALLS_OF_TASK_MAX: usize = 32;

/// Runs the user's code.
pub trait Handler: Send + Sync {
    /// Checks that calls can reach the code, and passes no event.
    fn test(&self) -> BoxFuture<'_, Result<(), Failure>>;

    /// Returns what the code has returned. The future may be dropped at any time.
    fn call<'a>(&'a self, request_id: &'a str, event: Bytes) -> BoxFuture<'a, Result<Bytes, CallError>>;

    /// Makes a text that quotes a response fit for a message: one short line without credentials.
    fn excerpt(&self, text: &str) -> String {
        crate::destinations::endpoint::one_line(text)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The code has failed, exited or timed out. That counts as an attempt.
    Failed(String),
    /// The records are not the cause, so it does not count.
    Unreachable(Failure),
}

/// Where the records go that a handler returns.
pub struct Output {
    pub topic: String,
    /// None for the cluster of the input. Records and offsets are then committed in one transaction.
    pub other_cluster: Option<Connections>,
}

/// A handler with the settings for calling it.
pub struct Function {
    client: Client,
    definition: Definition,
    pub(crate) mapping: Mapping,
    handler: Box<dyn Handler>,
    /// One permit for each concurrent call.
    calls: Semaphore,
    /// One permit less for batches that have failed, so that those which hang leave a process to the others.
    repeated_calls: Semaphore,
    failures: FailureStore,
    /// Set for `aws:kinesis`.
    stream: Option<Stream>,
    /// The consumer group that has the offsets, unless the cluster runs the function.
    group: OnceLock<String>,
    pub(crate) output: Option<Writer>,
    /// Whether the runner writes the output, together with the offsets.
    pub(crate) is_transactional: bool,
}

/// Whether the URL of a delivery names a function.
pub fn is_url(url: &str) -> bool {
    url.starts_with("lambda+") || url.starts_with("function+")
}

/// Opens a mapping that the cluster stores. It does no I/O.
pub fn open(
    definition: &Definition,
    context: &Context,
    owner: &Client,
) -> Result<Box<dyn Destination>, SettingError> {
    let mut options = definition.options.clone();
    let remote = Remote::open(&definition.to, &mut options, context)?;
    let mapping = Mapping::parse(&mut options, if remote.is_emulator() { 1 } else { 8 })?;
    if mapping.concurrency > CALLS_OF_TASK_MAX {
        return Err(SettingError::invalid(
            "concurrency",
            format!("must be at most {CALLS_OF_TASK_MAX} in the cluster; raise tasks instead"),
        ));
    }
    Ok(Function::new(owner, definition, mapping, Box::new(remote), options, context)?.into_destination())
}

impl Function {
    /// `options` must have only the settings for failures left.
    pub fn new(
        client: &Client,
        definition: &Definition,
        mut mapping: Mapping,
        handler: Box<dyn Handler>,
        mut options: Options,
        context: &Context,
    ) -> Result<Function, SettingError> {
        let failures = FailureStore::open(client, definition, &mut options, context)?;
        options.finish()?;
        let stream = (mapping.source == EventSource::Kinesis)
            .then(|| Stream::new(&definition.topic, mapping.source_arn.clone()));
        mapping.retries = mapping.retries.or(failures.default_retries().filter(|_| stream.is_none()));
        Ok(Function {
            client: client.clone(),
            definition: definition.clone(),
            calls: Semaphore::new(mapping.concurrency),
            repeated_calls: Semaphore::new((mapping.concurrency - 1).max(1)),
            mapping,
            handler,
            failures,
            stream,
            group: OnceLock::new(),
            output: None,
            is_transactional: false,
        })
    }

    pub fn set_output(&mut self, Output { topic, other_cluster }: Output) {
        self.is_transactional = other_cluster.is_none();
        self.output = Some(Writer::new(other_cluster.unwrap_or_else(|| connections(&self.client)), &topic));
    }

    pub fn into_destination(self) -> Box<dyn Destination> {
        Box::new(Arc::new(self))
    }

    pub(crate) fn is_wanted(&self, record: &Record) -> bool {
        self.mapping.filter.passes(&self.definition.topic, record)
    }

    pub(crate) fn envelope(&self) -> Envelope<'_> {
        Envelope::new(&self.definition.topic, &self.mapping, &self.client.cluster.view())
    }

    pub(crate) fn join(&self, group: &Group<'_>) -> Result<(), TaskError> {
        match group {
            Group::Consumer(name) if self.output.is_none() => drop(self.group.set((*name).to_owned())),
            _ if self.stream.is_some() => {
                return Err(TaskError::Stopped(
                    "aws:kinesis events cannot have --output or --share".to_owned(),
                ));
            }
            _ => {}
        }
        Ok(())
    }

    /// For a record that is not part of a pass.
    pub(crate) async fn load_shards(&self, record: &Record) -> Result<(), TaskError> {
        let Some(stream) = &self.stream else { return Ok(()) };
        stream.refresh(&self.client.cluster, record).await.map(drop)
    }

    pub(crate) fn event(&self, records: &[Record]) -> String {
        self.stream.as_ref().map_or_else(|| self.envelope().encode(records), |stream| stream.event(records))
    }

    fn read_reply(
        &self,
        body: &[u8],
        records: &[Record],
        partitions: Option<i32>,
    ) -> Result<Reply, ReplyError> {
        let is_partial = self.mapping.has_partial_failures;
        let Some(stream) = self.stream.as_ref().filter(|_| is_partial) else {
            return Reply::read(body, &self.definition.topic, records, is_partial, partitions);
        };
        let reason = "the handler has listed this record or an earlier one in batchItemFailures".to_owned();
        Ok(Reply::all_failed(&records[stream.first_failure(body, records)?..], reason))
    }

    fn new_request_id(&self) -> String {
        crate::destinations::guid(self.client.host.entropy().u128())
    }

    /// One call with records of one partition. An error does not count as an attempt.
    async fn attempt(&self, request_id: &str, records: &[Record]) -> Result<Reply, TaskError> {
        let partitions = match &self.output {
            Some(output) => Some(output.partitions().await?),
            None => None,
        };
        let reason = match self.handler.call(request_id, self.event(records).into()).await {
            Ok(body) => match self.read_reply(&body, records, partitions) {
                Ok(reply) => return Ok(reply),
                Err(error) => error.to_string(),
            },
            Err(CallError::Failed(reason)) => reason,
            Err(CallError::Unreachable(failure)) => return Err(failure.into()),
        };
        Ok(Reply::all_failed(records, self.handler.excerpt(&reason)))
    }

    /// The reason why no event can have this record.
    pub(crate) fn check_size(&self, record: &Record) -> Result<(), RowError> {
        // The bound is at most six times too high. A record far above the limit must not be encoded.
        let bound = self.mapping.event_bytes_max(record);
        match bound <= event::RECORDS_BYTES_MAX
            || bound / 6 <= PAYLOAD_BYTES_MAX
                && self.event(std::slice::from_ref(record)).len() <= PAYLOAD_BYTES_MAX
        {
            true => Ok(()),
            false => Err(RowError(format!(
                "the record alone exceeds the limit of {PAYLOAD_BYTES_MAX} bytes for an event"
            ))),
        }
    }

    /// Each dead letter gets one call of its own.
    async fn resend(&self, batch: &Batch) -> Result<Vec<Rejection>, TaskError> {
        let mut rejections = Vec::new();
        for (index, record) in batch.records.iter().enumerate() {
            let reason = match self.check_size(record) {
                _ if !self.is_wanted(record) => None,
                Err(RowError(reason)) => Some(reason),
                Ok(()) => {
                    self.load_shards(record).await?;
                    let reply = self.attempt(&self.new_request_id(), std::slice::from_ref(record)).await?;
                    (!reply.failed.is_empty()).then_some(reply.reason)
                }
            };
            rejections.extend(reason.map(|reason| Rejection { index, reason }));
        }
        Ok(rejections)
    }
}

impl Destination for Arc<Function> {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            if let Some(output) = &self.output {
                output.partitions().await?;
            }
            self.failures.test(&self.client.host).await?;
            self.handler.test().await
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(async move { Ok(self.resend(batch).await?) })
    }

    fn function(&self) -> Option<Arc<Function>> {
        Some(Arc::clone(self))
    }
}
