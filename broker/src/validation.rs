//! Validates produced records against the schema registry.
//!
//! ```text
//!   pass: the usual validation of the batch, and each record against the schemas in memory
//!     no doubts        -> append, or reject
//!     unknown ids      -> catch up with the registry -> append, or reject
//!     unparsed schemas -> load them                  -> another pass
//! ```
//! **Invariant:** an id is rejected as unknown only after a catch-up that began after its request arrived. A batch that
//! waits for the registry holds no thread and no decompressed records.

mod findings;
mod pass;
mod source;
mod workers;

use std::hash::{DefaultHasher, Hasher};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use host::{Disk, Host, Instant, WarningLimiter};
use protocol::batch::{
    AppendError, AppendRules, Batch, BatchError, BatchHeader, Compression, validate_for_append,
};
use settings::validation::Validation;
use tokio::sync::Mutex;

use self::findings::{Doubt, Findings};
use self::pass::{Loaded, Pass};
pub use self::source::{LoadError, SchemaSource};
use self::workers::Workers;

/// Limits all validation of one request.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);
/// Five pipelined requests get their responses within the 30 s that clients wait by default.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(4);
/// Limits the load that unknown ids put on the leader of `_schemas`.
const CATCH_UP_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// A pass holds one record of a compressed batch in memory. A larger `max.message.bytes` raises this limit.
const RECORD_BYTES_MAX: usize = 32 << 20;
/// Up to this size, the hand-over to a thread costs more than a check of its payloads.
const INLINE_BYTES_MAX: usize = 32 << 10;
/// With a subject that depends on the schema, the second pass can find that the subject is not in memory yet.
const PASSES_MAX: usize = 3;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Topics share these by the hash of their names.
const REJECTION_LIMITERS: usize = 32;
const REJECTIONS_PER_INTERVAL: u32 = 3;

/// Why a batch is not appended.
#[derive(Debug, thiserror::Error)]
pub enum ValidationError {
    #[error(transparent)]
    Batch(#[from] AppendError),
    #[error("a record decompresses to {size} bytes, but a topic with schema validation allows at most {max}")]
    RecordTooLarge { size: usize, max: usize },
    #[error("cannot validate the records, because the schema registry is not available: {0}")]
    Unavailable(String),
    #[error("cannot validate the records in time; the broker is busy, or the batch is too expensive")]
    TimedOut,
}

/// A batch of a produce request.
#[derive(Clone)]
pub(crate) struct Produced {
    pub validation: Arc<Validation>,
    pub records: Bytes,
    pub rules: AppendRules,
    /// A time after the request arrived. It is the same for all its batches, which therefore share a catch-up.
    pub(crate) received: Instant,
}

#[derive(Default)]
struct CatchUps {
    next_start: Option<Instant>,
    /// When the latest finished catch-up started, and its result.
    finished: Option<(Instant, Result<(), LoadError>)>,
}

pub struct Validator {
    host: Host,
    source: OnceLock<Arc<dyn SchemaSource>>,
    catch_ups: Mutex<CatchUps>,
    workers: Workers,
    warnings: WarningLimiter,
    /// By topic, so that one producer does not hide the rejections of all others.
    rejections: Vec<WarningLimiter>,
}

/// Whether a batch gets another compression, and may be too large to do that on a thread that serves clients. The size
/// of a compressed batch does not show how much work it is.
pub(crate) fn is_recompressed(records: &Bytes, rules: &AppendRules) -> bool {
    let Some(target) = rules.compression else { return false };
    let source = BatchHeader::read(records).and_then(|header| header.compression());
    source.is_ok_and(|source| {
        source != target && (source != Compression::None || records.len() > INLINE_BYTES_MAX)
    })
}

impl Validator {
    pub fn new(host: &Host) -> Validator {
        Validator {
            host: host.clone(),
            source: OnceLock::new(),
            catch_ups: Mutex::default(),
            workers: Workers::new(host),
            warnings: WarningLimiter::new(host.clock(), 1, WARNING_INTERVAL),
            rejections: (0..REJECTION_LIMITERS)
                .map(|_| WarningLimiter::new(host.clock(), REJECTIONS_PER_INTERVAL, WARNING_INTERVAL))
                .collect(),
        }
    }

    /// Most clients do not show the message of a retriable error.
    pub fn warn(&self, topic: &str, error: &ValidationError) {
        if let Some(suppressed) = self.warnings.admit() {
            logging::warn!(topic, suppressed, "producers must retry: {error}");
        }
    }

    /// librdkafka does not show the reason. It quotes the record, so it is logged as an escaped field.
    pub(crate) fn log_rejection(&self, topic: &str, cx: &wire::Context, reason: &dyn std::fmt::Display) {
        let mut hasher = DefaultHasher::new();
        hasher.write(topic.as_bytes());
        if let Some(suppressed) = self.rejections[hasher.finish() as usize % REJECTION_LIMITERS].admit() {
            let client_id = format!("{:.200}", cx.client_id.as_deref().unwrap_or_default());
            let user = cx.principal.to_string();
            let reason = reason.to_string();
            logging::warn!(topic, ?client_id, ?user, ?reason, suppressed, "validation rejected a batch");
        }
    }

    pub(crate) fn set_source(&self, source: Arc<dyn SchemaSource>) {
        assert!(self.source.set(source).is_ok(), "a node has one registry");
    }

    /// Returns the batch if it is valid, and neither the registry nor a thread is needed to see that. This is the usual
    /// case. Otherwise `validate` decides.
    pub(crate) fn accept_now(
        &self,
        validation: &Validation,
        records: &Bytes,
        rules: &AppendRules,
    ) -> Option<Batch> {
        let is_small = || {
            let compression = BatchHeader::read(records).and_then(|header| header.compression());
            records.len() <= INLINE_BYTES_MAX && matches!(compression, Ok(Compression::None))
        };
        if validation.checks_payload() && !is_small() {
            return None;
        }
        let pass = Pass { source: &**self.source.get()?, loaded: &[], deadline: None };
        let (batch, findings) = pass.run(validation, records, &limited(rules).0).ok()?;
        findings.is_clean().then_some(batch)
    }

    /// Like `batch::validate_for_append`, for a topic with schema validation. `disk` is that of the partition.
    pub(crate) async fn validate(
        &self,
        mut produced: Produced,
        disk: Disk,
    ) -> Result<Batch, ValidationError> {
        let source =
            self.source.get().ok_or_else(|| ValidationError::Unavailable("it is starting".into()))?;
        let (rules, own_limit) = limited(&produced.rules);
        produced.rules = rules;
        let mut loaded = Vec::new();
        for _ in 0..PASSES_MAX {
            let (batch, mut findings) = match self.pass(source, &produced, &loaded, &disk).await? {
                Err(AppendError::Malformed(BatchError::RecordTooLarge { size, max })) if max == own_limit => {
                    return Err(ValidationError::RecordTooLarge { size, max });
                }
                result => result?,
            };
            if !findings.doubts.is_empty() {
                Box::pin(self.resolve(&**source, &mut findings, &mut loaded, produced.received)).await?;
            }
            let errors = findings.errors();
            if !errors.is_empty() {
                return Err(AppendError::Records(errors).into());
            }
            if findings.is_complete() {
                return Ok(batch);
            }
        }
        // The registry's cache keeps what was loaded, so the client's retry gets further.
        Err(ValidationError::TimedOut)
    }

    /// `batch::validate_for_append` on another thread, for a batch that `is_recompressed`. None if no thread is free.
    pub(crate) async fn recompress(
        &self,
        topic: &str,
        (records, rules): (Bytes, AppendRules),
        disk: Disk,
    ) -> Option<Result<Batch, AppendError>> {
        let deadline = self.host.clock().now() + REQUEST_TIME_MAX;
        self.workers.run(topic, &disk, deadline, move || validate_for_append(&records, &rules)).await
    }

    /// The work of a payload check depends on the schema, so it runs on another thread.
    async fn pass(
        &self,
        source: &Arc<dyn SchemaSource>,
        produced: &Produced,
        loaded: &[Loaded],
        disk: &Disk,
    ) -> Result<Result<(Batch, Findings), AppendError>, ValidationError> {
        let clock = self.host.clock();
        let deadline = produced.received + REQUEST_TIME_MAX;
        if !produced.validation.checks_payload() && !is_recompressed(&produced.records, &produced.rules) {
            let pass = Pass { source: &**source, loaded, deadline: None };
            return Ok(pass.run(&produced.validation, &produced.records, &produced.rules));
        }
        if clock.now() >= deadline {
            return Err(ValidationError::TimedOut);
        }
        let source = Arc::clone(source);
        let own = produced.clone();
        let loaded = loaded.to_vec();
        let clock = clock.clone();
        let job = move || {
            let pass = Pass { source: &*source, loaded: &loaded, deadline: Some((&clock, deadline)) };
            pass.run(&own.validation, &own.records, &own.rules)
        };
        let running = self.workers.run(&produced.validation.topic, disk, deadline, job);
        Box::pin(running).await.ok_or(ValidationError::TimedOut)
    }

    /// Sets the fault of each doubt that has one. If none has, loads the schemas for the next pass.
    async fn resolve(
        &self,
        source: &dyn SchemaSource,
        findings: &mut Findings,
        loaded: &mut Vec<Loaded>,
        received: Instant,
    ) -> Result<(), ValidationError> {
        let clock = self.host.clock();
        let is_unknown = |doubt: &Doubt| !source.has(doubt.subject.as_deref(), doubt.id);
        if findings.doubts.iter().any(is_unknown) {
            let result =
                clock.timeout_at(received + CATCH_UP_TIME_MAX, self.catch_up(source, received)).await;
            let result = result.unwrap_or_else(|_| {
                Err(LoadError::Temporary("reading the topic _schemas timed out".to_owned()))
            });
            result.map_err(|why| ValidationError::Unavailable(why.to_string()))?;
        }
        for doubt in findings.doubts.iter_mut().filter(|doubt| is_unknown(doubt)) {
            let place = doubt.subject.as_ref().map(|subject| format!(" under the subject {subject}"));
            doubt.fault = Some(format!("schema {} is not registered{}", doubt.id, place.unwrap_or_default()));
        }
        if findings.doubts.iter().any(|doubt| doubt.fault.is_some()) {
            return Ok(());
        }
        for doubt in findings.doubts.iter_mut().filter(|doubt| doubt.needs_schema) {
            let subject = doubt.subject.clone();
            let id = doubt.id;
            let result =
                clock.timeout_at(received + REQUEST_TIME_MAX, source.load(subject.as_deref(), id)).await;
            match result.map_err(|_| ValidationError::TimedOut)? {
                Ok(schema) => loaded.push(Loaded { subject, id, schema }),
                Err(LoadError::Temporary(why)) => return Err(ValidationError::Unavailable(why)),
                Err(LoadError::Invalid(why)) => {
                    doubt.fault = Some(format!("schema {id} cannot be used: {why}"))
                }
            }
        }
        Ok(())
    }

    /// Returns the result of a catch-up that started after `received`. One serves all requests that waited for it.
    ///
    /// Cancellation is safe: the next waiting request starts another one.
    async fn catch_up(&self, source: &dyn SchemaSource, received: Instant) -> Result<(), LoadError> {
        let clock = self.host.clock();
        let mut catch_ups = self.catch_ups.lock().await;
        if let Some((started, result)) = &catch_ups.finished
            && *started > received
        {
            return result.clone();
        }
        if let Some(start) = catch_ups.next_start.filter(|start| *start > clock.now()) {
            clock.sleep_until(start).await;
        }
        let started = clock.now();
        catch_ups.next_start = Some(started + CATCH_UP_INTERVAL_MIN);
        let result = source.catch_up().await;
        catch_ups.finished = Some((started, result.clone()));
        result
    }
}

/// The rules with validation's own limit for a decompressed record, and that limit.
fn limited(rules: &AppendRules) -> (AppendRules, usize) {
    let own_limit = RECORD_BYTES_MAX.max(rules.batch_bytes_max);
    let decompressed_record_bytes_max = own_limit.min(rules.decompressed_record_bytes_max);
    (AppendRules { decompressed_record_bytes_max, ..*rules }, own_limit)
}
