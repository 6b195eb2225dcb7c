//! Reads what a handler returns: the records that have failed, and those for the output topic.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use protocol::batch::RecordHeader;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;

use super::writer::Outgoing;
use crate::batch::Record;

#[derive(Debug, Default)]
pub(super) struct Reply {
    /// The offsets of the records that need another attempt.
    pub(super) failed: BTreeSet<i64>,
    pub(super) reason: String,
    pub(super) output: Vec<Outgoing>,
}

/// Why a response fails its whole batch.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReplyError {
    #[error("the handler's response is not an object with batchItemFailures: {0}")]
    StreamResponse(serde_json::Error),
    #[error("batchItemFailures names {0:?}, which is no sequence number of the batch")]
    UnknownSequenceNumber(String),
    #[error("the handler's response is not a valid JSON object: {0}")]
    NotObject(serde_json::Error),
    #[error("the handler has returned batchItemFailures, which needs --partial-failures")]
    UnexpectedFailures,
    #[error(r#"batchItemFailures must list {{"itemIdentifier": {{"partition": "{name}", "offset": NUMBER}}}}: {why}"#)]
    Failures { name: String, why: serde_json::Error },
    #[error("batchItemFailures names offset {offset} of {partition:?}, which is not in the batch")]
    UnknownOffset { partition: String, offset: i64 },
    #[error(r#"the handler's response has no records; return {{"records": []}} if there is no output"#)]
    NoRecords,
    #[error("the handler has returned an invalid record: {0}")]
    Output(#[from] OutputError),
}

#[derive(Debug, thiserror::Error)]
pub(super) enum OutputError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("the output topic has no partition {0}; leave out the field partition")]
    Partition(i32),
    #[error("the value of a header must be a list of bytes, a text or null")]
    Header,
    #[error("{0} is not base64; use {0}Text for text")]
    NotBase64(&'static str),
    #[error("it has both {0} and {0}Text")]
    Base64AndText(&'static str),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ItemFailure<T> {
    pub(super) item_identifier: T,
}

#[derive(Deserialize)]
struct ItemIdentifier {
    partition: String,
    offset: i64,
}

/// A record of an event is valid here too. A misspelled `value` must not become a tombstone.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Returned {
    key: Option<String>,
    value: Option<String>,
    key_text: Option<String>,
    value_text: Option<String>,
    headers: Option<Vec<BTreeMap<String, Value>>>,
    timestamp: Option<i64>,
    partition: Option<i32>,
    #[serde(rename = "topic")]
    _topic: Option<IgnoredAny>,
    /// That of the input, which may have failed.
    offset: Option<i64>,
    #[serde(rename = "timestampType")]
    _timestamp_type: Option<IgnoredAny>,
    #[serde(rename = "keySchemaMetadata")]
    _key_schema: Option<IgnoredAny>,
    #[serde(rename = "valueSchemaMetadata")]
    _value_schema: Option<IgnoredAny>,
}

/// The error that a runtime reports. None if the body is something else.
pub(super) fn error_in(body: &[u8]) -> Option<String> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(body).ok()?;
    let text = |name: &str| serde_json::from_str::<String>(fields.get(name)?.get()).ok();
    match (text("errorType"), text("errorMessage")) {
        (Some(kind), Some(message)) => Some(format!("{kind}: {message}")),
        (kind, message) => kind.or(message).filter(|_| fields.contains_key("stackTrace")),
    }
}

/// An empty response counts as an object without fields.
pub(super) fn read_object<'a, T: Default + Deserialize<'a>>(body: &'a [u8]) -> serde_json::Result<T> {
    match body.trim_ascii() {
        b"" | b"null" | b"\"\"" | b"[]" => Ok(T::default()),
        body => serde_json::from_slice(body),
    }
}

impl Reply {
    pub(super) fn all_failed(records: &[Record], reason: String) -> Reply {
        Reply { failed: offsets(records), reason, output: Vec::new() }
    }

    /// An error fails the whole batch. Without `output_partitions` and partial failures, the body has no meaning.
    pub(super) fn read(
        body: &[u8],
        topic: &str,
        records: &[Record],
        has_partial_failures: bool,
        output_partitions: Option<i32>,
    ) -> Result<Reply, ReplyError> {
        let mut reply = Reply::default();
        if !has_partial_failures && output_partitions.is_none() {
            return Ok(reply);
        }
        let fields: BTreeMap<String, &RawValue> = read_object(body).map_err(ReplyError::NotObject)?;
        let (partition, _) = records[0].position_in_topic();
        if let Some(list) = fields.get("batchItemFailures") {
            reply.failed = read_failures(list, &format!("{topic}-{partition}"), &offsets(records))?;
            reply.reason = "the handler has listed the record in batchItemFailures".to_owned();
        }
        if !has_partial_failures && !reply.failed.is_empty() {
            return Err(ReplyError::UnexpectedFailures);
        }
        if let Some(partitions) = output_partitions.filter(|_| reply.failed.len() < records.len()) {
            let list = fields.get("records").ok_or(ReplyError::NoRecords)?;
            reply.output = read_output(list, partition, partitions, &reply.failed)?;
        }
        Ok(reply)
    }
}

fn offsets(records: &[Record]) -> BTreeSet<i64> {
    records.iter().map(|record| record.position_in_topic().1).collect()
}

fn read_failures(list: &RawValue, name: &str, known: &BTreeSet<i64>) -> Result<BTreeSet<i64>, ReplyError> {
    let items: Option<Vec<ItemFailure<ItemIdentifier>>> = serde_json::from_str(list.get())
        .map_err(|why| ReplyError::Failures { name: name.to_owned(), why })?;
    let check = |ItemIdentifier { partition, offset }| match partition == name && known.contains(&offset) {
        true => Ok(offset),
        false => Err(ReplyError::UnknownOffset { partition, offset }),
    };
    items.into_iter().flatten().map(|item| check(item.item_identifier)).collect()
}

/// Reads a list, or lists by partition as in an event.
fn read_output(
    json: &RawValue,
    source: i32,
    partitions: i32,
    failed: &BTreeSet<i64>,
) -> Result<Vec<Outgoing>, OutputError> {
    let lists: Vec<&RawValue> = serde_json::from_str(json.get())
        .map_or(vec![json], |lists: BTreeMap<String, _>| lists.into_values().collect());
    let mut output = Vec::new();
    for list in lists {
        let records: Option<Vec<Returned>> = serde_json::from_str(list.get())?;
        for record in
            records.into_iter().flatten().filter(|it| it.offset.is_none_or(|it| !failed.contains(&it)))
        {
            output.push(record.into_outgoing(source, partitions)?);
        }
    }
    Ok(output)
}

impl Returned {
    fn into_outgoing(self, source: i32, partitions: i32) -> Result<Outgoing, OutputError> {
        if let Some(index) = self.partition.filter(|index| !(0..partitions).contains(index)) {
            return Err(OutputError::Partition(index));
        }
        let key = field("key", self.key, self.key_text)?;
        let value = field("value", self.value, self.value_text)?;
        let headers = self.headers.into_iter().flatten().flatten().map(header).collect::<Option<_>>();
        let headers = headers.ok_or(OutputError::Header)?;
        let placed = Outgoing::new(key, value, source, partitions);
        let partition = self.partition.unwrap_or(placed.partition);
        Ok(Outgoing { partition, timestamp_ms: self.timestamp.map(|ms| ms.max(-1)), headers, ..placed })
    }
}

fn field(
    name: &'static str,
    base64: Option<String>,
    text: Option<String>,
) -> Result<Option<Bytes>, OutputError> {
    match (base64, text) {
        (None, text) => Ok(text.map(Bytes::from)),
        (Some(base64), None) => match STANDARD.decode(base64) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(_) => Err(OutputError::NotBase64(name)),
        },
        _ => Err(OutputError::Base64AndText(name)),
    }
}

fn header((key, value): (String, Value)) -> Option<RecordHeader> {
    let byte = |json: &Value| json.as_i64().filter(|number| (-128..256).contains(number)).map(|it| it as u8);
    let value = match value {
        Value::Null => None,
        Value::String(text) => Some(text.into()),
        other => Some(other.as_array()?.iter().map(byte).collect::<Option<Vec<u8>>>()?.into()),
    };
    Some(RecordHeader { key: key.into(), value })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str, has_partial_failures: bool, partitions: Option<i32>) -> Result<Reply, ReplyError> {
        let records = [1, 2].map(|offset| Record { partition: 4, offset, ..Record::default() });
        Reply::read(body.as_bytes(), "t", &records, has_partial_failures, partitions)
    }

    #[test]
    fn each_partial_response_has_the_effect_that_it_has_on_aws() {
        let failed = |body: &str| read(body, true, None).map(|reply| Vec::from_iter(reply.failed));
        for body in
            ["", "null", r#""""#, "[]", "{}", r#"{"batchItemFailures":[]}"#, r#"{"batchItemFailures":null}"#]
        {
            assert_eq!(failed(body).ok(), Some(vec![]), "{body}");
        }
        let listing = |id: &str| format!(r#"{{"batchItemFailures":[{{"itemIdentifier":{id}}}]}}"#);
        assert_eq!(failed(&listing(r#"{"partition":"t-4","offset":2}"#)).ok(), Some(vec![2]));
        let ids =
            ["null", r#""""#, "{}", r#"{"partition":"t-4","offset":3}"#, r#"{"partition":"t-0","offset":2}"#];
        for body in ids.map(listing).iter().map(String::as_str).chain([r#"{"batchItemFailures":[{}]}"#, "{"])
        {
            assert!(failed(body).is_err(), "{body}");
            assert!(read(body, false, None).unwrap().failed.is_empty());
        }
    }

    #[test]
    fn returned_records_have_base64_or_text() {
        let body = r#"{"records":[{"valueText":"é","headers":[{"a":[-61,169]},{"b":"x"}]},{"key":"aw==","partition":2,"timestamp":-5}]}"#;
        let output = read(body, false, Some(3)).unwrap().output;
        assert_eq!((output[0].partition, &output[0].value), (1, &Some("é".into())));
        assert_eq!(output[1].timestamp_ms, Some(-1));
        assert_eq!(output[0].headers[0].value, Some("é".into()));
        assert_eq!((output[1].partition, &output[1].key, &output[1].value), (2, &Some("k".into()), &None));
    }

    #[test]
    fn the_result_of_a_failed_record_is_not_written() {
        let body = r#"{"records":{"t-4":[{"offset":1},{"offset":2}]},
            "batchItemFailures":[{"itemIdentifier":{"partition":"t-4","offset":2}}]}"#;
        assert_eq!(read(body, true, Some(1)).unwrap().output.len(), 1);
    }

    #[test]
    fn an_unclear_output_fails_the_batch() {
        let records = r#"{"vaule":"aw=="} {"value":"{}"} {"value":"","valueText":""} {"partition":3}
            {"headers":[{"a":[256]}]} 1"#;
        for body in
            records.split_whitespace().map(|it| format!(r#"{{"records":[{it}]}}"#)).chain(["null".into()])
        {
            assert!(read(&body, false, Some(3)).is_err(), "{body}");
        }
        assert!(read(r#"{"records":null}"#, false, Some(3)).unwrap().output.is_empty());
    }
}
