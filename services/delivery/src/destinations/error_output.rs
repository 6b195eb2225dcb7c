//! The setting `error.output`: also writes the dead letters of each batch to an object store, in Firehose's format.
//! With it, `backup.output` gets all records.

mod retry_limit;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bucket::Bucket;
use futures_util::future::BoxFuture;
use host::Entropy;
use serde_json::json;

pub(crate) use self::retry_limit::{BATCH_EXPIRED, RetryLimit};
use super::objects;
use super::payload::batch_id;
use super::template::Template;
use crate::batch::{Batch, Plan, Record};
use crate::destination::{Context, Destination, Failure, Forecast, Rejection};
use crate::options::{Options, Seconds, SettingError, Text, settings};

settings! { SETTINGS;
    OUTPUT: Text = Text, "error.output", Output,
        "The URL of an object store that also gets the dead letters, in Firehose's format.";
    PREFIX: Text = Text, "error.prefix" = "!{error}/!{timestamp:yyyy/MM/dd/HH}/", Output,
        "The start of the keys of those objects.";
    TYPE: Text = Text, "error.type" = "processing-failed", Output,
        "The value of `!{error}` for records that the destination rejects.";
    RETRY_TIME: Seconds = Seconds(0..=7200), "error.retry.time", Operation,
        "With `error.output`: after this time, the records of a failing request are rejected. The default is to retry \
         without end. Not for PostgreSQL, ClickHouse and upserts.";
    BACKUP: Text = Text, "backup.output", Output,
        "With `error.output`: the URL of an object store that gets all values, as they were before the transform.";
    BACKUP_PREFIX: Text = Text, "backup.prefix", Output, "The `prefix` of those objects.";
    BACKUP_COMPRESSION: Text = Text, "backup.compression", Output, "Their `compression`.";
    BACKUP_KEY: Text = Text, "backup.aws.sse.kms.key.id", Credential, "Their key in KMS, if it differs.";
}

const TYPE_EXPRESSION: &str = "!{error}";
const OF_PREFIX: &str = "metadata-extraction-failed";
/// In the order of `ErrorOutput::prefixes`.
const CODES: [&str; 3] =
    ["Lambda.ProcessingFailed", "Destination.Rejected", "DynamicPartitioning.MetadataExtractionFailed"];
const OF_TRANSFORM: &str = "processing-failed";

pub(super) struct ErrorOutput {
    destination: Box<dyn Destination>,
    bucket: Bucket,
    entropy: Entropy,
    name: String,
    /// For failures of the transform, of the destination, and of its prefix.
    prefixes: [Template; 3],
    retry_limit: Option<RetryLimit>,
    backup: Option<Box<dyn Destination>>,
}

impl ErrorOutput {
    /// `all` still has the credentials that the destination has taken from `options`.
    pub(super) fn add(
        destination: Box<dyn Destination>,
        options: &mut Options,
        mut all: Options,
        context: &Context,
    ) -> Result<Box<dyn Destination>, SettingError> {
        let Some(url) = options.find(&OUTPUT)? else {
            return match [RETRY_TIME.name, BACKUP.name].into_iter().find(|name| options.contains(name)) {
                Some(name) => Err(SettingError::invalid(name, "needs error.output")),
                None => Ok(destination),
            };
        };
        options.find(&objects::HAS_FIREHOSE_RULES)?;
        objects::credentials(options);
        context.allowed.check(&url)?;
        let prefix = options.get(&PREFIX)?;
        let parse = |kind: &str| {
            objects::parse_prefix(&prefix.replace(TYPE_EXPRESSION, kind), &mut all.clone())
                .map_err(|why| SettingError::ErrorPrefix(Box::new(why)))
        };
        let prefixes = [parse(OF_TRANSFORM)?, parse(&options.get(&TYPE)?)?, parse(OF_PREFIX)?];
        for prefix in &prefixes[..if prefixes[0].has_firehose_rules() { 3 } else { 2 }] {
            context.allowed.check_below(&url, &[prefix.fixed_directory()])?;
        }
        let backup = open_backup(options, &all, context).map_err(|why| why.within("backup"))?;
        let bucket = objects::shared_bucket(&url, &objects::credentials(&mut all), context)?;
        Ok(Box::new(ErrorOutput {
            destination,
            bucket,
            entropy: context.host.entropy().clone(),
            name: context.name.clone(),
            prefixes,
            retry_limit: options.find(&RETRY_TIME)?.map(|time| RetryLimit::new(&context.host, time)),
            backup,
        }))
    }
}

fn open_backup(
    options: &mut Options,
    all: &Options,
    context: &Context,
) -> Result<Option<Box<dyn Destination>>, SettingError> {
    let Some(url) = options.find(&BACKUP)? else { return Ok(None) };
    let shared = objects::STORE_SETTINGS.iter().map(|it| it.name).chain([objects::HAS_FIREHOSE_RULES.name]);
    let shared = shared.filter_map(|name| Some((name, all.value(name)?)));
    let mut own = Options::new(shared.chain([("format", "raw"), ("delimiter", "none")]));
    if options.contains(BACKUP_KEY.name) {
        own.set("aws.server.side.encryption", "aws:kms");
    }
    for setting in [&BACKUP_PREFIX, &BACKUP_COMPRESSION, &BACKUP_KEY] {
        if let Some(value) = options.find(setting)? {
            own.set(setting.name.trim_start_matches("backup."), value);
        }
    }
    objects::open(&url, &mut own, context).map(Some)
}

fn line(plan: &Plan, code: &str, record: &Record, reason: &str) -> String {
    let json = json!({
        "attemptsMade": 1,
        "arrivalTimestamp": record.timestamp_ms,
        "attemptEndingTimestamp": plan.time_ms,
        "errorCode": code,
        "errorMessage": reason,
        "rawData": STANDARD.encode(record.value.as_deref().unwrap_or_default()),
    });
    format!("{json}\n")
}

impl Destination for ErrorOutput {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            self.destination.test().await?;
            if let Some(backup) = &mut self.backup {
                backup.test().await?;
            }
            objects::test(&self.bucket, &self.entropy).await
        })
    }

    fn check_declarations(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        self.destination.check_declarations()
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        match &mut self.retry_limit {
            Some(limit) => Box::pin(limit.write(&mut *self.destination, batch)),
            None => self.destination.write(batch),
        }
    }

    fn backup(&mut self) -> Option<&mut Box<dyn Destination>> {
        self.backup.as_mut()
    }

    fn written_place(&self) -> Option<String> {
        self.destination.written_place()
    }

    fn preview<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Forecast, Failure>> {
        self.destination.preview(batch)
    }

    fn check<'a>(&'a mut self, next: &'a Plan) -> BoxFuture<'a, Result<(), Failure>> {
        self.destination.check(next)
    }

    fn maintain(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        self.destination.maintain()
    }

    fn write_errors<'a>(
        &'a mut self,
        plan: &'a Plan,
        errors: [&'a [(&Record, &String)]; 2],
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            // The prefix has the time of the batch, because that of a record may be the cause of its error.
            let timeless = Record { timestamp_ms: -1, ..Record::default() };
            let mut prefix = String::new();
            let mut files: [String; 3] = Default::default();
            for (step, errors) in errors.into_iter().enumerate() {
                for (record, reason) in errors {
                    let at = if reason.starts_with(objects::NO_PREFIX) { 2 } else { step };
                    files[at] += &line(plan, CODES[at], record, reason);
                }
            }
            for (at, lines) in files.into_iter().enumerate() {
                if !lines.is_empty() {
                    self.prefixes[at]
                        .render(plan, &timeless, &rows::Row::new(), &mut prefix)
                        .map_err(|it| Failure::Refused(it.0))?;
                    let key = format!("{prefix}{}-errors-{:032x}-{at}", self.name, batch_id(plan));
                    objects::create(&self.bucket, &key, lines.into()).await?;
                }
            }
            Ok(())
        })
    }
}
