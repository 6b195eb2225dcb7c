//! Writes records as the JSON that Lambda passes to a handler for MSK or a self-managed Kafka.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::Value;
use wire::client::View;

use super::Mapping;
use super::decoder::{self, Field, Views};
use super::mapping::EventSource;
use crate::batch::Record;
use crate::decoding::framing::Part;

/// Lambda's limits for an event and for a response.
pub(super) const PAYLOAD_BYTES_MAX: usize = 6 << 20;
pub(super) const RESPONSE_BYTES_MAX: usize = PAYLOAD_BYTES_MAX + 100;
/// Leaves room for the envelope.
pub(crate) const RECORDS_BYTES_MAX: usize = PAYLOAD_BYTES_MAX - (16 << 10);
/// The names and numbers of a record, and the longest name of a topic.
const RECORD_OVERHEAD_BYTES: usize = 440;
const SERVERS_MAX: usize = 16;
pub(super) const REGION: &str = "us-east-1";
pub(super) const ACCOUNT: &str = "000000000000";

/// The ARN of something that has no account at AWS.
pub(super) fn arn(service: &str, resource: &str) -> String {
    format!("arn:aws:{service}:{REGION}:{ACCOUNT}:{resource}")
}

pub(super) fn function_arn(name: &str) -> String {
    arn("lambda", &format!("function:{name}"))
}

pub(super) fn cluster_arn(view: &View) -> String {
    arn("kafka", &format!("cluster/weir/{}", view.cluster_id.as_deref().unwrap_or_default()))
}

pub(super) fn timestamp_type(record: &Record) -> &'static str {
    if record.has_append_time { "LOG_APPEND_TIME" } else { "CREATE_TIME" }
}

/// An upper bound of what a record adds to an event.
pub(crate) fn size_bytes_max(record: &Record) -> usize {
    let length = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|(key, value)| 8 + 6 * key.len() + 5 * length(value));
    RECORD_OVERHEAD_BYTES + (length(&record.key) + length(&record.value)) / 3 * 4 + headers.sum::<usize>()
}

/// The most that the key of a record takes as a partition key in JSON.
pub(super) fn key_bytes_max(record: &Record) -> usize {
    6 * record.key.as_ref().map_or(0, Bytes::len).min(admin::streams::KEY_CHARS_MAX)
}

impl Mapping {
    /// The default gets the region and the account of the function.
    pub(super) fn source_arn_or(&self, default: impl FnOnce() -> String) -> String {
        match (&self.source_arn, &self.function_arn) {
            (Some(given), _) => given.clone(),
            (None, None) => default(),
            (None, Some(function)) => {
                let place: Vec<&str> = function.split(':').skip(3).take(2).collect();
                default().replacen(&format!("{REGION}:{ACCOUNT}"), &place.join(":"), 1)
            }
        }
    }

    /// Like `size_bytes_max`. A record of a stream also has the ARN and its sequence number twice.
    pub(crate) fn event_bytes_max(&self, record: &Record) -> usize {
        let of_stream = || {
            RECORD_OVERHEAD_BYTES
                + 2 * self.source_arn.as_ref().or(self.function_arn.as_ref()).map_or(0, String::len)
                + key_bytes_max(record)
        };
        size_bytes_max(record) + if self.source == EventSource::Kinesis { of_stream() } else { 0 }
    }
}

/// What an event says about the source of its records.
pub(crate) struct Envelope<'a> {
    pub(super) topic: &'a str,
    /// None for a self-managed Kafka.
    pub(super) arn: Option<String>,
    pub(super) servers: String,
}

impl<'a> Envelope<'a> {
    pub(super) fn new(topic: &'a str, mapping: &Mapping, view: &View) -> Envelope<'a> {
        let arn = || mapping.source_arn_or(|| cluster_arn(view));
        let servers: Vec<&str> = view.brokers.values().take(SERVERS_MAX).map(String::as_str).collect();
        Envelope {
            topic,
            arn: (mapping.source != EventSource::SelfManaged).then(arn),
            servers: servers.join(","),
        }
    }

    /// There must be at least one record, and all are of one partition.
    pub(super) fn encode(&self, records: &[Record], views: &Views) -> String {
        let mut out = String::with_capacity(records.iter().map(size_bytes_max).sum::<usize>() + 512);
        let _ = match self.arn.as_deref().map(Value::from) {
            Some(arn) => write!(out, r#"{{"eventSource":"aws:kafka","eventSourceArn":{arn}"#),
            None => write!(out, r#"{{"eventSource":"SelfManagedKafka""#),
        };
        let (partition, _) = records[0].position_in_topic();
        let servers = Value::from(self.servers.as_str());
        let name = Value::from(format!("{}-{partition}", self.topic));
        let _ = write!(out, r#","bootstrapServers":{servers},"records":{{{name}:["#);
        let start = format!(r#"{{"topic":{},"partition":{partition},"offset":"#, Value::from(self.topic));
        write_list(&mut out, records, |out, record| {
            out.push_str(&start);
            write_record(out, record, views);
        });
        out + "]}}"
    }
}

fn write_list<T>(out: &mut String, items: &[T], write: impl Fn(&mut String, &T)) {
    for (at, item) in items.iter().enumerate() {
        if at > 0 {
            out.push(',');
        }
        write(out, item);
    }
}

/// From the value of `offset` on. A null key or value is left out.
fn write_record(out: &mut String, record: &Record, views: &Views) {
    let (_, offset) = record.position_in_topic();
    let time_ms = record.timestamp_ms;
    let _ = write!(out, r#"{offset},"timestamp":{time_ms},"timestampType":""#);
    out.push_str(timestamp_type(record));
    out.push('"');
    for part in [Part::Key, Part::Value] {
        let name = decoder::name_of(part);
        let decoded = views.get(&record.offset).and_then(|view| view.get(&part));
        if let Some(data) = decoded.map(|it| &it.data).or(decoder::data_of(record, part)) {
            out.extend([",\"", name, "\":\""]);
            STANDARD.encode_string(data, out);
            out.push('"');
        }
        if let Some(Field { format, id, .. }) = decoded {
            let _ = write!(
                out,
                r#","{name}SchemaMetadata":{{"dataFormat":"{}","schemaId":"{id}"}}"#,
                format.name()
            );
        }
    }
    out.push_str(r#","headers":["#);
    write_list(out, &record.headers, |out, (key, value)| {
        let _ = write!(out, "{{{}:[", Value::from(key.as_str()));
        // AWS writes Java's signed bytes, and its library for Go rejects others.
        write_list(out, value.as_deref().unwrap_or_default(), |out, byte| {
            let _ = write!(out, "{}", byte.cast_signed());
        });
        out.push_str("]}");
    });
    out.push_str("]}");
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_event_has_signed_header_bytes_and_leaves_out_null_fields() {
        let headers = vec![("h\"".to_owned(), Some("é".into())), ("n".to_owned(), None)];
        let key = Some("k".into());
        let value = Some("".into());
        let first = Record { offset: 15, timestamp_ms: 7, key, value, headers, ..Record::default() };
        let second = Record { offset: 16, has_append_time: true, ..Record::default() };
        let event =
            Envelope { topic: "t", arn: None, servers: "a:1".into() }.encode(&[first, second], &Views::new());
        let expected = json!({"eventSource": "SelfManagedKafka", "bootstrapServers": "a:1", "records": {"t-0": [
            {"topic": "t", "partition": 0, "offset": 15, "timestamp": 7, "timestampType": "CREATE_TIME",
             "key": "aw==", "value": "", "headers": [{"h\"": [-61, -87]}, {"n": []}]},
            {"topic": "t", "partition": 0, "offset": 16, "timestamp": 0, "timestampType": "LOG_APPEND_TIME",
             "headers": []}]}});
        assert_eq!(serde_json::from_str::<Value>(&event).unwrap(), expected);
    }

    #[test]
    fn the_bound_of_the_size_holds_for_the_longest_fields() {
        let envelope = Envelope { topic: &"t".repeat(249), arn: None, servers: String::new() };
        let record = Record {
            row: None,
            partition: i32::MAX,
            offset: i64::MAX,
            timestamp_ms: i64::MIN,
            has_append_time: true,
            key: Some("k".into()),
            value: Some("v".into()),
            headers: vec![("\u{1}".repeat(9), Some(vec![128; 9].into())); 3],
            origin: None,
        };
        let size = |count| envelope.encode(&vec![record.clone(); count], &Views::new()).len();
        assert!(size(2) - size(1) <= size_bytes_max(&record));
    }
}
