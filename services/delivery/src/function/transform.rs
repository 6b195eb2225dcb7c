//! Passes the values of a delivery through a function, with the contract of Amazon Data Firehose.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use client::consumer::Connections;
use host::Backoff;
use serde::Deserialize;
use serde_json::{Value, json};

use super::event::{PAYLOAD_BYTES_MAX, RECORDS_BYTES_MAX, REGION, arn, cluster_arn};
use super::kinesis::{Stream, key_of};
use super::remote::Remote;
use super::{CallError, Handler};
use crate::batch::Record;
use crate::destination::{Context, Failure};
use crate::destinations::guid;
use crate::destinations::objects::HAS_FIREHOSE_RULES;
use crate::options::{Choice, Number, Options, Seconds, SettingError, Text, settings};

settings! { SETTINGS;
    TRANSFORM: Text = Text, "transform", Operation,
        "The URL of a [function that changes the values](#transforms) before they are decoded.";
}

// Users write these with the prefix `transform.`.
settings! { PART_SETTINGS;
    BYTES: Number = Number(1024..=3 << 20), "bytes" = "1048576", Operation,
        "The size of an event. Each task makes one call at a time.";
    RETRIES: Number = Number(0..=300), "retries" = "3", Operation,
        "Calls after a failed one. Then its records are rejected.";
    RETRY_TIME: Seconds = Seconds(0..=7200), "retry.time", Operation,
        "Records are rejected if the function is unreachable for this time. The default is to wait without end.";
    EVENT: Choice<bool> = Choice(&[("direct", false), ("msk", true)]), "event" = "direct", Operation,
        "`msk` is for a function that expects `kafkaRecordValue` instead of `data`.";
    DELIVERY_ARN: Text = Text, "delivery.arn", Operation, "The `deliveryStreamArn` of events, and their region.";
    STREAM_ARN: Text = Text, "stream.arn", Operation,
        "The ARN of the topic as a stream. Events then have `kinesisRecordMetadata`.";
}

const SETTING: &str = TRANSFORM.name;
/// The names, the id and the metadata of a record.
const RECORD_OVERHEAD_BYTES: usize = 256;

/// What the function makes of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// With the keys for dynamic partitioning, which become headers.
    Value(Bytes, BTreeMap<String, String>),
    /// A tombstone, which the contract cannot express.
    Unchanged,
    Dropped,
    Failed(String),
}

pub struct Transform {
    handler: Box<dyn Handler>,
    delivery_arn: String,
    /// The values are in `kafkaRecordValue` instead of `data`.
    has_msk_events: bool,
    /// Set if records have `kinesisRecordMetadata`.
    stream: Option<Stream>,
    /// A partition key that is null counts as missing. Otherwise it is the text `null`.
    omits_null_keys: bool,
    event_bytes: usize,
    retries: u64,
    pub(crate) retry_time: Option<Duration>,
}

#[derive(Deserialize)]
struct Response {
    records: Vec<Returned>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Returned {
    record_id: String,
    result: String,
    data: Option<String>,
    kafka_record_value: Option<String>,
    metadata: Option<Metadata>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    partition_keys: Option<BTreeMap<String, Value>>,
    otf_metadata: Option<Value>,
}

impl Returned {
    fn verdict(self, omits_null_keys: bool) -> Verdict {
        let operation = self.metadata.as_ref().and_then(|it| it.otf_metadata.as_ref()?["operation"].as_str());
        if self.result == "Ok" && operation.is_some_and(|it| !it.eq_ignore_ascii_case("insert")) {
            return failed("has returned an operation other than insert in otfMetadata");
        }
        let mut keys = self.metadata.and_then(|it| it.partition_keys).unwrap_or_default();
        keys.retain(|_, key| !(omits_null_keys && key.is_null()));
        let text = |(name, key): (String, Value)| {
            (name, key.as_str().map_or_else(|| key.to_string(), str::to_owned))
        };
        match (self.result.as_str(), self.kafka_record_value.or(self.data).map(|it| STANDARD.decode(it))) {
            ("Ok", Some(Ok(value))) => Verdict::Value(value.into(), keys.into_iter().map(text).collect()),
            ("Ok", _) => failed("has returned Ok without data in base64"),
            ("Dropped", _) => Verdict::Dropped,
            ("ProcessingFailed", _) => failed("has returned ProcessingFailed"),
            _ => failed("has returned a result other than Ok, Dropped and ProcessingFailed"),
        }
    }
}

fn failed(what: &str) -> Verdict {
    Verdict::Failed(format!("the transform {what}"))
}

fn size_bytes(record: &Record) -> usize {
    RECORD_OVERHEAD_BYTES + record.value.as_ref().map_or(0, |value| value.len() / 3 * 4)
}

fn record_id(record: &Record) -> String {
    format!("{:010}{:019}{}", record.partition, record.offset, record.part_suffix())
}

/// By record id.
fn read_verdicts(body: &[u8], omits_null_keys: bool) -> Result<BTreeMap<String, Verdict>, CallError> {
    let response: Response = serde_json::from_slice(body).map_err(|why| {
        CallError::Failed(format!(
            "its response is not JSON with records, recordId and result (column {})",
            why.column()
        ))
    })?;
    let mut verdicts = BTreeMap::new();
    for record in response.records {
        let entry = verdicts.entry(record.record_id.clone());
        entry
            .and_modify(|it| *it = failed("has returned the recordId twice"))
            .or_insert(record.verdict(omits_null_keys));
    }
    Ok(verdicts)
}

impl Transform {
    /// Takes the setting `transform`, and those that start with it. It does no I/O.
    pub fn open(options: &mut Options, context: &Context) -> Result<Option<Transform>, SettingError> {
        let Some(url) = options.find(&TRANSFORM)? else { return Ok(None) };
        let omits_null_keys = options.peek(&HAS_FIREHOSE_RULES)? == Some(true);
        let mut own = options.part(SETTING);
        let opened = Remote::open(&url, &mut own, context)
            .and_then(|it| Transform::new(&context.name, Box::new(it), own));
        opened.map(|it| Some(Transform { omits_null_keys, ..it })).map_err(|why| why.within(SETTING))
    }

    /// The names in `options` lack the prefix.
    pub fn new(
        name: &str,
        handler: Box<dyn Handler>,
        mut options: Options,
    ) -> Result<Transform, SettingError> {
        let stream = |arn: String| match arn.split_once(":stream/") {
            Some((_, topic)) => Ok(Stream::new(topic, arn.clone())),
            None => Err(SettingError::invalid("stream.arn", "must end with :stream/TOPIC")),
        };
        let transform = Transform {
            stream: options.find(&STREAM_ARN)?.map(stream).transpose()?,
            handler,
            delivery_arn: options
                .find(&DELIVERY_ARN)?
                .unwrap_or_else(|| arn("firehose", &format!("deliverystream/{name}"))),
            has_msk_events: options.get(&EVENT)?,
            omits_null_keys: false,
            event_bytes: options.get(&BYTES)? as usize,
            retries: options.get(&RETRIES)?,
            retry_time: options.find(&RETRY_TIME)?,
        };
        options.finish().map(|()| transform)
    }

    pub(crate) async fn test(&self) -> Result<(), Failure> {
        self.handler.test().await
    }

    /// Returns the verdicts of as many records from the start as fit one event, but at least one.
    pub(crate) async fn apply_to_first(
        &self,
        kafka: &Connections,
        records: &[Record],
    ) -> Result<Vec<Verdict>, Failure> {
        let size_bytes = |it: &Record| {
            size_bytes(it)
                + self.stream.as_ref().map_or(0, |_| RECORD_OVERHEAD_BYTES + super::event::key_bytes_max(it))
        };
        let mut bytes = size_bytes(&records[0]);
        if bytes > RECORDS_BYTES_MAX {
            return Ok(vec![failed(&format!(
                "takes no record that exceeds {PAYLOAD_BYTES_MAX} bytes in base64"
            ))]);
        }
        let further = records[1..].iter().take_while(|record| {
            bytes += size_bytes(record);
            bytes <= self.event_bytes
        });
        let records = &records[..=further.count()];
        if let Some(stream) = &self.stream {
            stream.refresh(&kafka.cluster, &records[0]).await?;
        }
        let (mut verdicts, missing) = match self.call(kafka, records).await {
            Ok(verdicts) => (verdicts, failed("has not returned the recordId")),
            Err(CallError::Failed(reason)) => (BTreeMap::new(), failed(&format!("has failed: {reason}"))),
            Err(CallError::Unreachable(failure)) => return Err(failure),
        };
        let verdict = |record: &Record| match record.value {
            Some(_) => verdicts.remove(&record_id(record)).unwrap_or_else(|| missing.clone()),
            None => Verdict::Unchanged,
        };
        Ok(records.iter().map(verdict).collect())
    }

    async fn call(
        &self,
        kafka: &Connections,
        records: &[Record],
    ) -> Result<BTreeMap<String, Verdict>, CallError> {
        if records.iter().all(|record| record.value.is_none()) {
            return Ok(BTreeMap::new());
        }
        let mut backoff =
            Backoff::new(kafka.host.entropy(), Duration::from_millis(200), Duration::from_secs(10));
        let mut retries = 0..self.retries;
        loop {
            let id = guid(kafka.host.entropy().u128());
            let event = self.event(&id, cluster_arn(&kafka.cluster.view()), records);
            match self
                .handler
                .call(&id, event.into())
                .await
                .and_then(|body| read_verdicts(&body, self.omits_null_keys))
            {
                Err(CallError::Failed(_)) if retries.next().is_some() => {
                    kafka.host.clock().sleep(backoff.next_wait()).await
                }
                result => return result,
            }
        }
    }

    fn event(&self, id: &str, source_arn: String, records: &[Record]) -> String {
        let mut places = self.stream.iter().flat_map(|stream| stream.places(records));
        let encode = |record: &Record| {
            let place = places.next();
            let (value, time_ms) = (STANDARD.encode(record.value.as_ref()?), record.timestamp_ms);
            let mut json = json!({"recordId": record_id(record), "approximateArrivalTimestamp": time_ms});
            json[if self.has_msk_events { "kafkaRecordValue" } else { "data" }] = value.into();
            if self.has_msk_events {
                let (partition, offset) = record.position_in_topic();
                json["mskRecordMetadata"] = json!({
                    "offset": offset.to_string(),
                    "partitionId": partition.to_string(),
                    "approximateArrivalTimestamp": time_ms,
                });
            }
            if let Some(place) = place {
                json["kinesisRecordMetadata"] = json!({
                    "shardId": place.shard_id,
                    "partitionKey": key_of(record),
                    "sequenceNumber": place.sequence_number,
                    "subsequenceNumber": record.part().unwrap_or(0),
                    "approximateArrivalTimestamp": time_ms,
                });
            }
            Some(json)
        };
        let region = self.delivery_arn.split(':').nth(3).unwrap_or(REGION);
        let mut event = json!({"invocationId": id, "deliveryStreamArn": self.delivery_arn, "region": region});
        event["records"] = records.iter().filter_map(encode).collect::<Value>();
        if self.has_msk_events {
            event["sourceMSKArn"] = source_arn.into();
        }
        if let Some(stream) = &self.stream {
            event["sourceKinesisStreamArn"] = stream.arn.as_str().into();
        }
        event.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_ok_with_base64_gives_a_value() {
        let body = json!({"records": [
            {"recordId": "a", "result": "Ok", "data": "aw==", "metadata": {}},
            {"recordId": "b", "result": "Ok", "kafkaRecordValue": "aw=="},
            {"recordId": "c", "result": "Dropped"},
            {"recordId": "d", "result": "ProcessingFailed", "data": "aw=="},
            {"recordId": "e", "result": "Ok", "data": "{}"},
            {"recordId": "f", "result": "OK", "data": "aw=="},
            {"recordId": "g", "result": "Dropped"},
            {"recordId": "g", "result": "Dropped"},
        ]});
        let verdicts: Vec<_> =
            read_verdicts(body.to_string().as_bytes(), true).unwrap().into_values().collect();
        let value = Verdict::Value("k".into(), BTreeMap::new());
        assert_eq!(verdicts[..3], [value.clone(), value, Verdict::Dropped]);
        assert_eq!(verdicts.iter().filter(|it| matches!(it, Verdict::Failed(_))).count(), 4);
        assert!(read_verdicts(b"null", true).is_err());
    }
}
