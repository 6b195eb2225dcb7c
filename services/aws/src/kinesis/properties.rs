//! The properties of a stream. Retention and record size are configs of the topic; the others are in its document.

use std::collections::BTreeSet;

use admin::configs::{self, EntityKind};
use metadata::documents::Fields;
use metadata::{ConfigResource, Image};
use serde_json::{Value, json};
use wire::Operation;

use super::{stream_arn, stream_of};
use crate::error::{Kind, Result};
use crate::request::Request;
use crate::store::{Document, set};
use crate::streams::{OVERHEAD_BYTES, Stream};

pub(super) const HOUR_MS: i64 = 3_600_000;
const HOURS_MAX: i64 = 8760;
pub(super) const MODE: &str = "mode";
const STRATEGY: &str = "strategy";
const WARM: &str = "warm.throughput";
const METRICS: &str = "metrics";
const METRIC_NAMES: [&str; 8] = [
    "ALL",
    "IncomingBytes",
    "IncomingRecords",
    "OutgoingBytes",
    "OutgoingRecords",
    "WriteProvisionedThroughputExceeded",
    "ReadProvisionedThroughputExceeded",
    "IteratorAgeMilliseconds",
];

pub(super) fn mode(document: &Document) -> &str {
    document.text(MODE).unwrap_or("PROVISIONED")
}

pub(super) fn spreads_records(stream: &Stream) -> bool {
    stream.document.text(STRATEGY) == Some("AUTO")
}

pub(super) fn record_bytes_max(request: &Request, stream: &Stream) -> usize {
    let batch_bytes = stream.config(&request.user.store, "max.message.bytes") as usize;
    batch_bytes.saturating_sub(OVERHEAD_BYTES).max(batch_bytes / 2)
}

pub(super) fn batch_bytes_for(record_kib: i64) -> String {
    (record_kib as usize * 1024 + OVERHEAD_BYTES).to_string()
}

pub(super) fn retention_ms(request: &Request, stream: &Stream) -> i64 {
    stream.retention_ms(&request.user.store).unwrap_or(i64::MAX)
}

fn warm_throughput(document: &Document) -> Option<Value> {
    document.json::<Option<i64>>(WARM).map(|rate| json!({"TargetMiBps": rate, "CurrentMiBps": rate}))
}

pub(super) fn describe(request: &Request, stream: &Stream, json: &mut Value) {
    json["RetentionPeriodHours"] = (retention_ms(request, stream) / HOUR_MS).clamp(1, HOURS_MAX).into();
    json["MaxRecordSizeInKiB"] = (record_bytes_max(request, stream) / 1024).into();
    json["EnhancedMonitoring"] =
        json!([{"ShardLevelMetrics": stream.document.json::<BTreeSet<String>>(METRICS)}]);
    json["RecordDistributionStrategy"] =
        stream.document.text(STRATEGY).unwrap_or("USER_PARTITION_KEY").into();
    json["WarmThroughput"] = warm_throughput(&stream.document).into();
    json["EncryptionType"] = "NONE".into();
}

/// The properties that a request sets. `present` is empty for a new stream.
pub(super) fn decide(request: &Request, present: &Document, mut fields: Fields) -> Result<Fields> {
    if let Some(details) = request.get("StreamModeDetails").given() {
        fields.extend([set(MODE, details.get("StreamMode").choice(&["PROVISIONED", "ON_DEMAND"])?)]);
    }
    if let Some(strategy) = request.get("RecordDistributionStrategy").given() {
        fields.extend([set(STRATEGY, strategy.choice(&["AUTO", "USER_PARTITION_KEY"])?)]);
    }
    if let Some(rate) = request.get("WarmThroughputMiBps").given() {
        fields.extend([set(WARM, rate.number(0..=i32::MAX.into())?)]);
    }
    if let Some(names) = request.get("ShardLevelMetrics").given() {
        let names =
            names.items(1..=7)?.into_iter().map(|it| it.choice(&METRIC_NAMES)).collect::<Result<Vec<_>>>()?;
        let (before, enables) =
            (present.json::<BTreeSet<String>>(METRICS), request.user.operation.starts_with("Enable"));
        let is_on = |name: &&str| {
            if names.contains(name) || names.contains(&"ALL") { enables } else { before.contains(*name) }
        };
        fields.extend([set(METRICS, METRIC_NAMES.into_iter().skip(1).filter(is_on).collect::<Value>())]);
    }
    let value = |field| fields.get(field).map_or(present.text(field), Option::as_deref);
    match (value(STRATEGY), value(MODE)) {
        _ if fields.is_empty() => Kind::Validation.fail("The request lacks the new value"),
        (Some("AUTO"), None | Some("PROVISIONED")) => {
            Kind::Invalid.fail("RecordDistributionStrategy AUTO needs the mode ON_DEMAND")
        }
        _ => Ok(fields),
    }
}

pub(super) async fn change(request: &Request) -> Result<Value> {
    let before = stream_of(request, Operation::AlterConfigs).await?;
    let details =
        json!({"stream": before.name(), "properties": decide(request, &before.document, Fields::new())?});
    let decide = &mut |image: &Image| {
        let document = before.read_again(image)?.document;
        Ok(document.change(decide(request, &document, Fields::new())?))
    };
    request.user.update(details, decide).await?;
    let after = request.streams.renew(&before)?;
    Ok(json!({
        "StreamName": after.name(),
        "StreamARN": stream_arn(request, after.name()),
        "CurrentShardLevelMetrics": before.document.json::<BTreeSet<String>>(METRICS),
        "DesiredShardLevelMetrics": after.document.json::<BTreeSet<String>>(METRICS),
        "WarmThroughput": warm_throughput(&after.document),
    }))
}

pub(super) async fn change_config(request: &Request) -> Result<Value> {
    let stream = stream_of(request, Operation::AlterConfigs).await?;
    let (name, value) = match request.user.operation.as_str() {
        "UpdateMaxRecordSize" => {
            ("max.message.bytes", batch_bytes_for(request.get("MaxRecordSizeInKiB").number(1024..=10_240)?))
        }
        operation => {
            let (hours, present_ms) = (
                request.get("RetentionPeriodHours").number(i64::MIN..=i64::MAX)?,
                retention_ms(request, &stream),
            );
            if !(24..=HOURS_MAX).contains(&hours) {
                return Kind::Invalid.fail(format!("RetentionPeriodHours must be from 24 to {HOURS_MAX}"));
            }
            if hours * HOUR_MS != present_ms
                && (hours * HOUR_MS > present_ms) != operation.starts_with("Increase")
            {
                return Kind::Invalid
                    .fail(format!("{operation} cannot change the retention in the other direction"));
            }
            ("retention.ms", (hours * HOUR_MS).to_string())
        }
    };
    let mut changes = vec![(name, Some(value.as_str()))];
    // A default of the brokers must not shorten the new period, also in a topic that CreateStream has not made.
    let has_limit =
        request.image().configs.value(&ConfigResource::topic(stream.name()), "retention.bytes").is_some();
    if request.user.operation.starts_with("Increase") && !has_limit {
        changes.push(("retention.bytes", Some("-1")));
    }
    configs::change(&request.client()?, EntityKind::Topic, stream.name(), &changes).await?;
    Ok(Value::Null)
}
