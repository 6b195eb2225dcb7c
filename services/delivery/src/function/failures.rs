//! Stores the records that a function gives up: as dead letters, or as Lambda's failure records in a topic or a bucket.

use admin::Client;
use bucket::Bucket;
use host::Host;
use protocol::InternalTopic;
use serde_json::json;
use web::UrlParts;

use super::Function;
use super::decoder::Views;
use super::event::function_arn;
use super::writer::{Outgoing, Writer};
use crate::batch::Record;
use crate::definition::Definition;
use crate::destination::{Context, Failure};
use crate::destinations::objects;
use crate::options::{Options, SettingError, Text, settings};
use crate::task::{TaskError, connections, letters};

settings! { SETTINGS;
    ON_FAILURE: Text = Text, "on.failure", Output,
        "Where records go that are given up: `kafka://TOPIC`, on which the owner needs Write, or an allowed \
         bucket. Its credentials are `on.failure.NAME` and `secret.on.failure.NAME`.";
}

const SETTING: &str = ON_FAILURE.name;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    RetryAttemptsExhausted,
    RecordAgeExceeded,
    MaximumPayloadSizeExceeded,
    DeserializationError,
}

/// Why records are given up.
pub(super) struct Cause {
    pub(super) condition: Condition,
    pub(super) reason: String,
    pub(super) request_id: String,
    pub(super) calls: u64,
}

pub(super) enum FailureStore {
    DeadLetters(Writer),
    Topic(Writer),
    Bucket(Bucket),
}

impl FailureStore {
    pub(super) fn open(
        client: &Client,
        of: &Definition,
        options: &mut Options,
        context: &Context,
    ) -> Result<FailureStore, SettingError> {
        let Some(url) = options.find(&ON_FAILURE)? else {
            return Ok(FailureStore::DeadLetters(Writer::new(connections(client), &of.dead_letter_topic)));
        };
        let url = url.strip_prefix("arn:aws:s3:::").map_or(url.clone(), |bucket| format!("s3://{bucket}"));
        match UrlParts::of(&url).map(|url| (url.scheme, url.rest)) {
            Some(("kafka", topic)) if of.selection.matches(topic) || InternalTopic::of(topic).is_some() => {
                Err(SettingError::invalid(
                    SETTING,
                    "must differ from topic, and from the cluster's own topics",
                ))
            }
            Some(("kafka", topic)) => {
                metadata::topic_name::check(topic).map_err(|why| SettingError::Name(why).within(SETTING))?;
                Ok(FailureStore::Topic(Writer::new(connections(client), topic)))
            }
            Some(("s3" | "gs" | "az" | "file", _)) => {
                let mut own = options.part(SETTING);
                let credentials = objects::credentials(&mut own);
                own.finish().map_err(|why| why.within(SETTING))?;
                (context.open_bucket)(&url, &credentials)
                    .map(FailureStore::Bucket)
                    .map_err(|why| SettingError::Store(why).within(SETTING))
            }
            _ => Err(SettingError::invalid(
                SETTING,
                "must start with kafka://, s3://, gs://, az:// or file://; SQS and SNS are not supported",
            )),
        }
    }

    /// As on AWS, a failure destination limits the retries.
    pub(super) fn default_retries(&self) -> Option<u64> {
        (!matches!(self, FailureStore::DeadLetters(_))).then_some(10)
    }

    pub(super) fn name(&self) -> &str {
        match self {
            FailureStore::DeadLetters(writer) | FailureStore::Topic(writer) => &writer.topic,
            FailureStore::Bucket(_) => "the bucket",
        }
    }

    /// A topic gets a failure record for each record, with its key.
    pub(super) fn records_per_write(&self) -> usize {
        if matches!(self, FailureStore::Topic(_)) { 1 } else { usize::MAX }
    }

    pub(super) async fn test(&self, host: &Host) -> Result<(), Failure> {
        match self {
            FailureStore::DeadLetters(_) => Ok(()),
            FailureStore::Topic(writer) => Ok(writer.partitions().await.map(drop)?),
            FailureStore::Bucket(bucket) => objects::test(bucket, host.entropy()).await,
        }
    }
}

/// A time outside of the years -9999 to 9999 becomes the start of 1970.
fn time(ms: i64) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(ms).unwrap_or_default()
}

fn iso(ms: i64) -> String {
    format!("{:.3}", time(ms))
}

impl Function {
    /// Takes up to `records_per_write` records of one partition.
    pub(super) async fn store_failure(&self, records: &[Record], cause: &Cause) -> Result<(), TaskError> {
        match &*self.failures {
            FailureStore::DeadLetters(writer) => {
                letters::write(&self.client, writer, &self.definition, records, &cause.reason).await
            }
            FailureStore::Topic(writer) => self.write_failure_record(writer, &records[0], cause).await,
            FailureStore::Bucket(bucket) => {
                let now = time(self.client.host.clock().wall_ms())
                    .strftime("%Y/%m/%d/%Y-%m-%dT%H.%M.%S")
                    .to_string();
                let key = format!("aws/lambda/{}/{now}-{}", self.definition.name, cause.request_id);
                Ok(objects::create(bucket, &key, self.failure_record(records, cause, true).into()).await?)
            }
        }
    }

    /// If it is too large for the topic, it has only the position of the record.
    async fn write_failure_record(
        &self,
        writer: &Writer,
        record: &Record,
        cause: &Cause,
    ) -> Result<(), TaskError> {
        let partitions = writer.partitions().await?;
        let mut result = Ok(());
        for (key, has_payload) in [(&record.key, true), (&record.key, false), (&None, false)] {
            let value = self.failure_record(std::slice::from_ref(record), cause, has_payload);
            result = writer
                .write(&[Outgoing::new(key.clone(), Some(value.into()), record.partition, partitions)])
                .await
                .map_err(TaskError::from);
            if !matches!(result, Err(TaskError::TooLarge(_))) {
                break;
            }
        }
        result
    }

    fn failure_record(&self, records: &[Record], cause: &Cause, has_payload: bool) -> String {
        let envelope = self.envelope();
        let first = &records[0];
        let last = &records[records.len() - 1];
        let payload = self.event(records, &Views::new());
        let function_arn =
            self.mapping.function_arn.clone().unwrap_or_else(|| function_arn(&self.definition.name));
        let mut json = json!({
            "version": "1.0",
            "timestamp": iso(self.client.host.clock().wall_ms()),
            "requestContext": {
                "requestId": cause.request_id,
                "functionArn": function_arn,
                "condition": format!("{:?}", cause.condition),
                "approximateInvokeCount": cause.calls,
            },
            "KafkaBatchInfo": {
                "batchSize": records.len(),
                "bootstrapServers": envelope.servers,
                "payloadSize": payload.len(),
                "recordsInfo": {
                    format!("{}-{}", envelope.topic, first.partition): {
                        "firstRecordOffset": first.offset,
                        "lastRecordOffset": last.offset,
                        "firstRecordTimestamp": iso(first.timestamp_ms),
                        "lastRecordTimestamp": iso(last.timestamp_ms),
                    },
                },
            },
            "reason": cause.reason,
        });
        if let Some(arn) = envelope.arn {
            json["KafkaBatchInfo"]["eventSourceArn"] = arn.into();
        }
        if let (Some(stream), Some(fields)) = (&self.stream, json.as_object_mut()) {
            let places = stream.places(records);
            fields.remove("KafkaBatchInfo");
            json["KinesisBatchInfo"] = json!({
                "shardId": places[0].shard_id,
                "startSequenceNumber": places[0].sequence_number,
                "endSequenceNumber": places[places.len() - 1].sequence_number,
                "approximateArrivalOfFirstRecord": iso(first.timestamp_ms),
                "approximateArrivalOfLastRecord": iso(last.timestamp_ms),
                "batchSize": records.len(),
                "streamArn": stream.arn,
            });
        }
        if cause.condition == Condition::RetryAttemptsExhausted {
            json["responseContext"] =
                json!({"statusCode": 200, "executedVersion": "$LATEST", "functionError": "Unhandled"});
        }
        match has_payload {
            true => json["payload"] = payload.into(),
            false => json["payloadOmitted"] = true.into(),
        }
        json.to_string()
    }
}
