//! The setting `error.output`: also writes the dead letters of each batch to an object store, in Firehose's format.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bucket::Bucket;
use futures_util::future::BoxFuture;
use host::Entropy;
use serde_json::json;

use super::objects;
use super::payload::batch_id;
use super::template::Template;
use crate::batch::{Batch, Plan, Record};
use crate::destination::{Context, Destination, Failure, Forecast, Rejection};
use crate::options::{Options, SettingError, Text, settings};

settings! { SETTINGS;
    OUTPUT: Text = Text, "error.output", Output,
        "The URL of an object store that also gets the dead letters, in Firehose's format.";
    PREFIX: Text = Text, "error.prefix" = "!{error}/!{timestamp:yyyy/MM/dd/HH}/", Output,
        "The start of the keys of those objects.";
    TYPE: Text = Text, "error.type" = "processing-failed", Output,
        "The value of `!{error}` for records that the destination rejects.";
}

const TYPE_EXPRESSION: &str = "!{error}";
const OF_TRANSFORM: &str = "processing-failed";

pub(super) struct ErrorOutput {
    destination: Box<dyn Destination>,
    bucket: Bucket,
    entropy: Entropy,
    name: String,
    /// For failures of the transform, and for those of the destination.
    prefixes: [Template; 2],
}

impl ErrorOutput {
    /// `all` still has the credentials that the destination has taken from `options`.
    pub(super) fn add(
        destination: Box<dyn Destination>,
        options: &mut Options,
        mut all: Options,
        context: &Context,
    ) -> Result<Box<dyn Destination>, SettingError> {
        let Some(url) = options.find(&OUTPUT)? else { return Ok(destination) };
        objects::credentials(options);
        context.allowed.check(&url)?;
        let prefix = options.get(&PREFIX)?;
        let parse = |kind: &str| {
            objects::parse_prefix(&prefix.replace(TYPE_EXPRESSION, kind), &mut all.clone())
                .map_err(|why| SettingError::ErrorPrefix(Box::new(why)))
        };
        let prefixes = [parse(OF_TRANSFORM)?, parse(&options.get(&TYPE)?)?];
        for prefix in &prefixes {
            context.allowed.check_below(&url, &[prefix.fixed_directory()])?;
        }
        let bucket = objects::shared_bucket(&url, &objects::credentials(&mut all), context)?;
        Ok(Box::new(ErrorOutput {
            destination,
            bucket,
            entropy: context.host.entropy().clone(),
            name: context.name.clone(),
            prefixes,
        }))
    }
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
            objects::test(&self.bucket, &self.entropy).await
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        self.destination.write(batch)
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
            let (timeless, mut prefix) = (Record { timestamp_ms: -1, ..Record::default() }, String::new());
            for (at, code) in ["Lambda.ProcessingFailed", "Destination.Rejected"].into_iter().enumerate() {
                let lines: String =
                    errors[at].iter().map(|(record, reason)| line(plan, code, record, reason)).collect();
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
