//! A client that builds any request from the schema. Its requests are plausible, so that they reach stored state, except
//! that some numbers are extreme.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::header::{RequestHeader, decode_response_header};
use protocol::ids::{Offset, ProducerId};
use protocol::schema::{Field, Kind, Message, Struct};
use protocol::value::{self, Value};
use protocol::{ApiKey, Decoder, Encoder, Uuid};
use schemas::framing::SchemaId;
use tests::process::requests::{frame, read_frame};
use tests::random::Random;

use super::numbers::extreme;

/// A request may make the node wait for ever. The client then closes its connection.
const WAIT_MAX: Duration = Duration::from_millis(400);

/// Fields of responses that later requests repeat.
const REPEATED: &[&str] =
    &["ProducerId", "ProducerEpoch", "MemberId", "MemberEpoch", "GenerationId", "FirstOffset", "LastOffset"];

pub(super) struct Client {
    pub(super) random: Random,
    port: u16,
    connection: Option<TcpStream>,
    pub(super) client_id: &'static str,
    /// One number in so many is extreme. With None, all are plausible.
    pub(super) extreme_once_in: Option<usize>,
    /// The values of fields, by their name or by the kind of resource that they name.
    values: BTreeMap<&'static str, Value>,
    has_extreme: bool,
    /// The requests that succeeded with an extreme value.
    pub(super) accepted: BTreeSet<&'static str>,
}

impl Client {
    pub(super) fn new(port: u16, seed: u64) -> Client {
        Client {
            random: Random::new(seed),
            port,
            connection: None,
            client_id: "extreme",
            extreme_once_in: None,
            values: BTreeMap::new(),
            has_extreme: false,
            accepted: BTreeSet::new(),
        }
    }

    /// Forgets what earlier responses said.
    pub(super) fn begin(&mut self, topic: &str, topic_id: Uuid, group: &str) {
        self.values.clear();
        self.set("TopicId", Value::Uuid(topic_id));
        self.set_text("topicName", topic);
        self.set_text("groupId", group);
        self.set_text("transactionalId", group);
    }

    pub(super) fn set(&mut self, field: &'static str, value: Value) {
        self.values.insert(field, value);
    }

    pub(super) fn set_text(&mut self, field: &'static str, text: &str) {
        self.set(field, Value::String(text.to_owned()));
    }

    pub(super) fn set_number(&mut self, field: &'static str, number: i64) {
        self.set(field, Value::Int(number));
    }

    pub(super) fn forget(&mut self, field: &str) {
        self.values.remove(field);
    }

    pub(super) fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Sends a request in its newest version or, at times, in another one.
    pub(super) fn send(&mut self, key: ApiKey) -> bool {
        let versions: Vec<i16> = key.stable_versions().collect();
        let version =
            if self.random.once_in(3) { self.random.one_of(&versions) } else { *versions.last().unwrap() };
        self.send_version(key, version)
    }

    /// Returns whether the response has no error.
    pub(super) fn send_version(&mut self, key: ApiKey, version: i16) -> bool {
        let [request, response] = ["request", "response"].map(|kind| value::of_key(key, kind).unwrap());
        self.has_extreme = false;
        let body = self.structure(request, request.root(), version);
        let mut out = Encoder::new();
        let client_id = Some(self.client_id.into());
        RequestHeader { key, version, correlation_id: 0, client_id }.encode(&mut out).unwrap();
        value::encode(request, &body, &mut out, version).unwrap_or_else(|e| panic!("{key} {version}: {e}"));
        let Ok(bytes) = self.exchange(&out.into_bytes().unwrap()) else { return false };
        let mut input = Decoder::new(bytes.into());
        decode_response_header(&mut input, key, version).unwrap();
        let response = value::decode(response, &mut input, version).unwrap();
        let succeeded = !has_error(&response);
        if succeeded {
            self.remember(&response);
        }
        if succeeded && self.has_extreme {
            self.accepted.insert(key.name());
        }
        succeeded
    }

    fn exchange(&mut self, request: &[u8]) -> std::io::Result<Vec<u8>> {
        let connect = || TcpStream::connect(("127.0.0.1", self.port));
        let mut connection = self.connection.take().map_or_else(connect, Ok)?;
        connection.set_read_timeout(Some(WAIT_MAX))?;
        connection.write_all(&frame(request))?;
        let response = read_frame(&mut connection)?;
        self.connection = Some(connection);
        Ok(response)
    }

    fn remember(&mut self, response: &Value) {
        match response {
            Value::Array(items) => items.iter().for_each(|item| self.remember(item)),
            Value::Struct(fields) => {
                for (name, value) in fields {
                    if REPEATED.contains(name) && !matches!(value, Value::Null | Value::Int(-1)) {
                        self.set(name, value.clone());
                    }
                    self.remember(value);
                }
            }
            _ => {}
        }
    }

    fn structure(&mut self, message: &'static Message, of: &'static Struct, version: i16) -> Value {
        let field = |field: &'static Field| {
            let value = match self.known(field) {
                _ if !field.versions.contains(version) => value::default_of(message, field),
                Some(Value::Null) if !field.nullable.contains(version) => value::default_of(message, field),
                Some(whole @ (Value::Null | Value::Array(_))) => whole,
                None if field.defaults_to_null() && field.kind == Kind::String => {
                    value::default_of(message, field)
                }
                _ => self.value(message, field, &field.kind, version),
            };
            (field.name.as_str(), value)
        };
        Value::Struct(of.fields.iter().map(field).collect())
    }

    fn known(&self, field: &Field) -> Option<Value> {
        let name = match field.name.trim_start_matches("V3AndBelow") {
            "GenerationIdOrMemberEpoch" if self.values.contains_key("MemberEpoch") => "MemberEpoch",
            "GenerationIdOrMemberEpoch" => "GenerationId",
            name => name,
        };
        let by_resource = || self.values.get(field.entity.as_deref()?);
        self.values.get(name).or_else(by_resource).cloned()
    }

    fn value(
        &mut self,
        message: &'static Message,
        field: &'static Field,
        kind: &'static Kind,
        version: i16,
    ) -> Value {
        match kind {
            Kind::Array(item) => Value::Array(vec![self.value(message, field, item, version)]),
            Kind::Struct(name) => self.structure(message, message.find(name), version),
            Kind::Records => self.batch(),
            Kind::Bytes => Value::Bytes(vec![0; 32].into()),
            Kind::Bool => self.known(field).unwrap_or_else(|| Value::Bool(self.random.once_in(3))),
            Kind::Uuid => self.known(field).unwrap_or(Value::Uuid(Uuid(7))),
            Kind::String => self.known(field).unwrap_or_else(|| Value::String("a".to_owned())),
            Kind::Float64 => {
                self.has_extreme = true;
                Value::Float(self.random.one_of(&[
                    f64::MAX,
                    9.2e18,
                    1.0,
                    f64::MIN_POSITIVE,
                    f64::INFINITY,
                    f64::NAN,
                ]))
            }
            _ => match self.known(field) {
                Some(Value::Int(known)) => Value::Int(self.number(kind, known)),
                _ => Value::Int(self.number(kind, plausible(field))),
            },
        }
    }

    fn number(&mut self, kind: &Kind, plausible: i64) -> i64 {
        // Most 64-bit numbers are offsets and times, which are stored. Most others select something.
        let rarity = if *kind == Kind::Int64 { 1 } else { 4 };
        if self.extreme_once_in.is_some_and(|times| self.random.once_in(times * rarity)) {
            self.has_extreme = true;
            return extreme(&mut self.random, kind);
        }
        plausible
    }

    fn batch(&mut self) -> Value {
        let known = |name| match self.values.get(name) {
            Some(Value::Int(number)) => *number,
            _ => -1,
        };
        let (id, epoch, sequence) = (known("ProducerId"), known("ProducerEpoch"), known("Sequence"));
        let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
        let options = BatchOptions {
            transactional: self.values.get("transactionalId") != Some(&Value::Null),
            producer_id: ProducerId(if id < 0 { id } else { self.number(&Kind::Int32, id) }),
            producer_epoch: self.number(&Kind::Int16, epoch) as i16,
            base_sequence: self.number(&Kind::Int32, sequence) as i32,
            base_offset: Offset(self.number(&Kind::Int32, 0)),
            ..Default::default()
        };
        let mut batch = BatchBuilder::new(options);
        let count = 1 + self.random.below(3);
        for _ in 0..count {
            let (timestamp, key) = (self.number(&Kind::Int64, now_ms), [self.random.below(3) as u8]);
            let schema_id = self.number(&Kind::Int32, 1) as i32;
            let framed = SchemaId::Number(schema_id).frame(b"{}");
            batch.append(
                timestamp,
                Some(&key),
                self.random.one_of(&[Some(&b"{}"[..]), Some(&framed[..]), None]),
                &[],
            );
        }
        if sequence >= 0 {
            self.set_number("Sequence", sequence + count as i64);
        }
        Value::Bytes(batch.finish().to_bytes())
    }
}

/// A value with which a request gets past its first checks.
fn plausible(field: &Field) -> i64 {
    match field.name.as_str() {
        "SessionTimeoutMs" | "RebalanceTimeoutMs" | "TransactionTimeoutMs" | "TimeoutMs" | "timeoutMs" => {
            10_000
        }
        "MaxBytes" | "PartitionMaxBytes" | "MaxRecords" | "BatchSize" | "Iterations" => 4096,
        "Acks" | "NumPartitions" | "ReplicationFactor" | "AcknowledgeTypes" | "Mechanism" => 1,
        "ReplicaId" | "Timestamp" | "GenerationIdOrMemberEpoch" => -1,
        "ResourceType" | "Operation" | "PermissionType" | "ResourcePatternType" | "Count" => 3,
        "Replicas" | "BrokerIds" => 1,
        _ => field.default.as_deref().and_then(|text| text.parse().ok()).unwrap_or(0),
    }
}

fn has_error(response: &Value) -> bool {
    match response {
        Value::Array(items) => items.iter().any(has_error),
        Value::Struct(fields) => fields
            .iter()
            .any(|(name, value)| name.ends_with("ErrorCode") && *value != Value::Int(0) || has_error(value)),
        _ => false,
    }
}
