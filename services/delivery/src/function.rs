//! Functions: handlers for AWS Lambda as the destination of a task, and as its transform.
//!
//! ```text
//! task/runner/tracks or queue -> Pass: retries, bisects, gives up -> Function::attempt -> Handler: a process or a URL
//! ```
//!
//! **Invariant:** a record is finished only after the handler has accepted it, a filter has excluded it, or its failure
//! is stored.

mod decoder;
mod environment;
pub(crate) mod event;
mod extensions;
mod failures;
mod filter;
mod kinesis;
mod mapping;
pub(crate) mod pass;
mod private_tmp;
mod process;
mod processes;
mod remote;
mod reply;
mod runtime_api;
pub mod transform;
pub(crate) mod writer;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use admin::Client;
use admin::deliveries::Outcome;
pub use admin::functions::is_url;
use admin::functions::stored::Activity;
use bytes::Bytes;
use client::consumer::Connections;
use futures_util::future::BoxFuture;
use host::Mutex;
use rows::RowError;
use tokio::sync::Semaphore;

use self::decoder::{Schemas, Selected, Views};
pub use self::environment::Environment;
use self::event::{Envelope, PAYLOAD_BYTES_MAX};
use self::failures::{Condition, FailureStore};
pub use self::filter::FilterError;
use self::kinesis::Stream;
use self::mapping::EventSource;
pub use self::mapping::Mapping;
pub use self::processes::Processes;
use self::remote::Remote;
use self::reply::{Reply, ReplyError};
use self::writer::Writer;
use crate::batch::{Batch, Record};
use crate::decoding::SchemaSource;
use crate::definition::Definition;
use crate::destination::{Context, Destination, Failure, Rejection};
use crate::options::{Options, SettingError, Table};
use crate::task::{Group, TaskError, connections, short_reason};

pub(crate) const TABLES: &[Table] =
    &[mapping::SETTINGS, failures::SETTINGS, remote::SETTINGS, crate::destinations::endpoint::SETTINGS];

/// Each call may hold a response in the memory of a broker.
const CALLS_OF_TASK_MAX: usize = 32;
/// Each topic has a consumer of its own.
pub const TOPICS_MAX: usize = 32;

/// Runs the user's code.
pub trait Handler: Send + Sync {
    /// Checks that calls can reach the code, and passes no event.
    fn test(&self) -> BoxFuture<'_, Result<(), Failure>>;

    /// Returns what the code has returned. The future may be dropped at any time.
    fn call<'a>(&'a self, request_id: &'a str, event: Bytes) -> BoxFuture<'a, Result<Bytes, CallError>>;

    /// Lets the code clean up after its last call.
    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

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

/// A handler with the settings for calling it with the records of one topic.
#[derive(Clone)]
pub struct Function {
    pub(crate) client: Client,
    definition: Definition,
    pub(crate) mapping: Arc<Mapping>,
    handler: Arc<dyn Handler>,
    /// One permit for each concurrent call.
    calls: Arc<Semaphore>,
    /// One permit less for batches that have failed, so that those which hang leave a process to the others.
    repeated_calls: Arc<Semaphore>,
    failures: Arc<FailureStore>,
    registry: Option<Arc<dyn SchemaSource>>,
    /// Set for `aws:kinesis`.
    stream: Option<Arc<Stream>>,
    state: Arc<TopicState>,
    pub(crate) output: Option<Arc<Writer>>,
    /// Whether the runner writes the output, together with the offsets.
    pub(crate) is_transactional: bool,
}

#[derive(Default)]
struct TopicState {
    schemas: Mutex<Schemas>,
    has_unfiltered_records: AtomicBool,
    /// The work since `take_activity`.
    activity: Mutex<Activity>,
    /// The consumer group that has the offsets, unless the cluster runs the function.
    group: OnceLock<String>,
}

fn stream_of(topic: &str, mapping: &Mapping) -> Option<Arc<Stream>> {
    (mapping.source == EventSource::Kinesis).then(|| {
        let default = || event::arn("kinesis", &format!("stream/{topic}"));
        Arc::new(Stream::new(topic, mapping.source_arn_or(default)))
    })
}

/// Opens a mapping that the cluster stores. It does no I/O.
pub fn open(
    definition: &Definition,
    context: &Context,
    owner: &Client,
    schemas: &Arc<dyn SchemaSource>,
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
    let mut function = Function::new(owner, definition, mapping, Box::new(remote), options, context)?;
    function.set_schemas(Arc::clone(schemas));
    Ok(function.into_destination())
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
        let stream = stream_of(&definition.topic, &mapping);
        mapping.retries = mapping.retries.or(failures.default_retries().filter(|_| stream.is_none()));
        Ok(Function {
            client: client.clone(),
            definition: definition.clone(),
            calls: Arc::new(Semaphore::new(mapping.concurrency)),
            repeated_calls: Arc::new(Semaphore::new((mapping.concurrency - 1).max(1))),
            mapping: Arc::new(mapping),
            handler: handler.into(),
            failures: Arc::new(failures),
            registry: None,
            stream,
            state: Arc::default(),
            output: None,
            is_transactional: false,
        })
    }

    /// All topics share the handler and the limit of concurrent calls.
    pub fn for_topic(&self, topic: &str) -> Function {
        let stream = stream_of(topic, &self.mapping);
        let mut own = Function { stream, state: Arc::default(), ..self.clone() };
        own.definition.topic = topic.to_owned();
        own
    }

    /// Events name the brokers that this client knows, so it must be the one that reads the topic.
    pub fn with_client(self, client: &Client) -> Function {
        Function { client: client.clone(), ..self }
    }

    pub fn set_schemas(&mut self, source: Arc<dyn SchemaSource>) {
        self.registry = Some(source);
    }

    /// Checks the output topic and the destination of failures.
    pub async fn test_destinations(&self) -> Result<(), Failure> {
        if let Some(output) = &self.output {
            output.partitions().await?;
        }
        self.failures.test(&self.client.host).await
    }

    pub fn handler(&self) -> &dyn Handler {
        &*self.handler
    }

    pub(crate) fn take_activity(&self) -> Activity {
        std::mem::take(&mut *self.state.activity.lock())
    }

    pub(crate) fn add_activity(&self, more: Activity) {
        let mut activity = self.state.activity.lock();
        *activity = std::mem::take(&mut *activity).plus(more);
    }

    fn count_call(&self, error: Option<&str>) {
        let mut activity = self.state.activity.lock();
        activity.calls += 1;
        if let Some(error) = error {
            activity.failed_calls += 1;
            activity.last_error = Some((self.client.host.clock().wall_ms(), short_reason(error)));
        }
    }

    pub fn set_output(&mut self, Output { topic, other_cluster }: Output) {
        self.is_transactional = other_cluster.is_none();
        self.output =
            Some(Arc::new(Writer::new(other_cluster.unwrap_or_else(|| connections(&self.client)), &topic)));
    }

    pub fn into_destination(self) -> Box<dyn Destination> {
        Box::new(Arc::new(self))
    }

    /// With `decode`, the pass applies the filter instead, because that needs the registry.
    pub(crate) fn is_wanted(&self, record: &Record) -> bool {
        if !self.state.has_unfiltered_records.load(Ordering::Relaxed)
            && let Some(warning) = self.filter_warning(record)
        {
            self.state.has_unfiltered_records.store(true, Ordering::Relaxed);
            tracing::warn!(function = self.definition.name, topic = self.definition.topic, "{warning}");
        }
        self.mapping.decodes() || self.mapping.filter.passes(&self.definition.topic, record)
    }

    pub(crate) fn envelope(&self) -> Envelope<'_> {
        Envelope::new(&self.definition.topic, &self.mapping, &self.client.cluster.view())
    }

    /// Fails if the events cannot be used in such a group.
    pub fn join(&self, group: &Group<'_>) -> Result<(), TaskError> {
        match group {
            Group::Consumer(name) if self.output.is_none() => drop(self.state.group.set((*name).to_owned())),
            _ if self.stream.is_some() => {
                return Err(TaskError::Stopped(
                    "aws:kinesis events cannot have --output-topic or --share".to_owned(),
                ));
            }
            _ => {}
        }
        Ok(())
    }

    /// For a record that is not part of a pass.
    async fn select_alone(&self, record: &Record) -> Result<Selected, TaskError> {
        if !self.is_wanted(record) {
            return Ok(Selected::Filtered);
        }
        if let Some(stream) = &self.stream {
            stream.refresh(&self.client.cluster, record).await?;
        }
        Ok(match (self.select(record).await?, self.check_size(record)) {
            (Selected::Wanted(_), Err(RowError(reason))) => {
                Selected::Unfit(Condition::MaximumPayloadSizeExceeded, reason)
            }
            (selected, _) => selected,
        })
    }

    /// The event that has only this record.
    pub(crate) async fn preview(&self, record: &Record) -> Result<Outcome, TaskError> {
        Ok(match self.select_alone(record).await? {
            Selected::Wanted(view) => {
                Outcome::Row(self.event(std::slice::from_ref(record), &[(record.offset, view)].into()))
            }
            Selected::Filtered => Outcome::Filtered,
            Selected::Unfit(_, reason) => Outcome::DeadLetter(reason),
        })
    }

    fn event(&self, records: &[Record], views: &Views) -> String {
        self.stream
            .as_ref()
            .map_or_else(|| self.envelope().encode(records, views), |stream| stream.event(records))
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
    async fn attempt(&self, request_id: &str, records: &[Record], views: &Views) -> Result<Reply, TaskError> {
        let partitions = match &self.output {
            Some(output) => Some(output.partitions().await?),
            None => None,
        };
        let reason = match self.handler.call(request_id, self.event(records, views).into()).await {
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
    fn check_size(&self, record: &Record) -> Result<(), RowError> {
        // The bound is at most six times too high. A record far above the limit must not be encoded.
        let bound = self.mapping.event_bytes_max(record);
        match bound <= event::RECORDS_BYTES_MAX
            || bound / 6 <= PAYLOAD_BYTES_MAX
                && self.event(std::slice::from_ref(record), &Views::new()).len() <= PAYLOAD_BYTES_MAX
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
            let reason = match self.select_alone(record).await? {
                Selected::Filtered => None,
                Selected::Unfit(_, reason) => Some(reason),
                Selected::Wanted(view) => {
                    let views = Views::from([(record.offset, view)]);
                    let reply =
                        self.attempt(&self.new_request_id(), std::slice::from_ref(record), &views).await?;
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
            self.test_destinations().await?;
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
