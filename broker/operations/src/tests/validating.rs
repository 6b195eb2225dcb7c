//! Tests schema validation with a registry in memory, whose changes reach the broker only through a catch-up.

use std::collections::BTreeMap;

use broker::{LoadError, SchemaSource};
use futures_util::future::join_all;
use host::Mutex;
use protocol::batch::{Compression, RecordHeader};
use schemas::framing::{SchemaId, VALUE_HEADER};
use schemas::{Format, Guid, Origin, Schema};
use wire::BoxFuture;

use super::*;

const IDS: (&str, &str) = ("confluent.value.schema.validation", "true");
const PAYLOADS: (&str, &str) = ("weir.value.schema.payload.validation", "true");
const GUID: SchemaId = SchemaId::Guid(Guid([7; 16]));
const USER: &str = r#"{"type":"record","name":"a.User","fields":[{"name":"age","type":"int"}]}"#;
const ROUND_TRIP: Duration = Duration::from_millis(5);

#[derive(Default)]
struct State {
    /// Subject, id, format and text.
    registered: Vec<(&'static str, SchemaId, Format, &'static str)>,
    /// How many of `registered` the broker has read.
    read: usize,
    parsed: BTreeMap<SchemaId, Arc<Schema>>,
    catch_ups: usize,
    hangs: bool,
}

struct Registry {
    host: Host,
    state: Mutex<State>,
}

impl Registry {
    fn attach(rig: &Rig) -> Arc<Registry> {
        let registry = Arc::new(Registry { host: rig.broker.host.clone(), state: Mutex::default() });
        rig.broker.set_schema_source(registry.clone());
        registry
    }

    fn register(&self, subject: &'static str, id: i32, format: Format, text: &'static str) {
        self.state.lock().registered.push((subject, SchemaId::Number(id), format, text));
    }

    fn find(&self, subject: Option<&str>, id: SchemaId) -> Option<(Format, &'static str)> {
        let state = self.state.lock();
        let mut read = state.registered[..state.read].iter();
        read.find(|row| row.1 == id && subject.is_none_or(|subject| subject == row.0))
            .map(|row| (row.2, row.3))
    }
}

impl SchemaSource for Registry {
    fn revision(&self) -> u64 {
        self.state.lock().read as u64
    }

    fn has(&self, subject: Option<&str>, id: SchemaId) -> bool {
        self.find(subject, id).is_some()
    }

    fn cached(&self, subject: Option<&str>, id: SchemaId) -> Option<Arc<Schema>> {
        self.find(subject, id).and_then(|_| self.state.lock().parsed.get(&id).cloned())
    }

    fn load<'a>(
        &'a self,
        subject: Option<&'a str>,
        id: SchemaId,
    ) -> BoxFuture<'a, Result<Arc<Schema>, LoadError>> {
        Box::pin(async move {
            let (format, text) = self.find(subject, id).unwrap();
            let schema = Schema::parse(format, text, &[], Origin::Stored);
            let schema = Arc::new(schema.map_err(|error| LoadError::Invalid(error.to_string()))?);
            self.state.lock().parsed.insert(id, Arc::clone(&schema));
            Ok(schema)
        })
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), LoadError>> {
        Box::pin(async {
            self.state.lock().catch_ups += 1;
            let (end, hangs) = {
                let state = self.state.lock();
                (state.registered.len(), state.hangs)
            };
            self.host.clock().sleep(if hangs { LIMIT } else { ROUND_TRIP }).await;
            self.state.lock().read = end;
            Ok(())
        })
    }
}

fn framed(id: i32, payload: &[u8]) -> Vec<u8> {
    SchemaId::Number(id).frame(payload)
}

fn compressed(values: &[Vec<u8>], compression: Compression) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
    for value in values {
        builder.append(1_767_225_600_000, None, Some(value), &[]);
    }
    builder.finish().to_bytes()
}

fn plain(values: &[Vec<u8>]) -> Bytes {
    compressed(values, Compression::None)
}

/// The index and the message of each rejected record. Empty if the batch was written.
async fn rejected(rig: &Rig, topic: &str, records: Bytes) -> Vec<(i32, String)> {
    let response = rig.produce(topic, 1, records).await;
    let expected = if response.record_errors.is_empty() { ErrorCode::None } else { ErrorCode::InvalidRecord };
    assert_eq!(code(response.error_code), expected, "{response:?}");
    let errors = response.record_errors.into_iter();
    errors.map(|error| (error.batch_index, error.batch_index_error_message.unwrap().to_string())).collect()
}

async fn assert_rejected(rig: &Rig, topic: &str, records: Bytes, index: i32, words: &str) {
    let errors = rejected(rig, topic, records).await;
    assert!(matches!(&errors[..], [(at, why)] if *at == index && why.contains(words)), "{words}: {errors:?}");
}

#[test]
fn one_unknown_id_rejects_a_batch_of_any_compression() {
    with_broker(&[], async |rig: Rig| {
        let registry = Registry::attach(&rig);
        registry.register("t-value", 1, Format::Avro, USER);
        registry.register("u-value", 2, Format::Avro, USER);
        rig.topic("t", &[1], &[IDS]).await;
        for compression in Compression::ALL {
            // The first batch has more doubted records than a response lists.
            let mut values = vec![framed(1, &[0; 30]); 1500];
            values[1400] = framed(2, b"");
            let words =
                "the value of record 1400 is invalid: schema 2 is not registered under the subject t-value";
            assert_rejected(&rig, "t", compressed(&values, compression), 1400, words).await;
            values[1400] = framed(1, &[0; 100_000]);
            assert_eq!(rejected(&rig, "t", compressed(&values, compression)).await, []);
        }
        let mixed =
            [framed(1, b""), b"text".to_vec(), Vec::new(), framed(9, b""), framed(1, b"")[..4].to_vec()];
        let errors = rejected(&rig, "t", plain(&mixed)).await;
        assert_eq!(errors.iter().map(|error| error.0).collect::<Vec<_>>(), [1, 2, 3, 4]);
        assert_eq!(rig.produce("t", 1, plain(&mixed[..1])).await.base_offset, 7500);
        let counted = metrics::value(&rig.broker, "weir_schema_validation_rejected_total{topic=\"t\"}").await;
        assert_eq!(counted, Some(6.0));
    });
}

#[test]
fn nulls_pass_and_a_header_has_precedence() {
    with_broker(&[], async |rig: Rig| {
        let registry = Registry::attach(&rig);
        registry.register("t-key", 1, Format::Avro, USER);
        registry.register("t-value", 2, Format::Avro, USER);
        registry.state.lock().registered.push(("t-value", GUID, Format::Avro, USER));
        rig.topic("t", &[1], &[IDS, ("redpanda.key.schema.id.validation", "true")]).await;
        let after_valid_records = |key: Option<&[u8]>, value: Option<&[u8]>, ids: &[SchemaId]| {
            let header =
                |id: &SchemaId| RecordHeader { key: VALUE_HEADER.into(), value: Some(id.frame(b"").into()) };
            let mut builder = BatchBuilder::new(BatchOptions::default());
            builder.append(0, Some(&framed(1, b"")), Some(&framed(2, b"")), &[]);
            builder.append(0, None, Some(b"data"), &[header(&GUID)]);
            builder.append(0, key, value, &ids.iter().map(header).collect::<Vec<_>>());
            builder.finish().to_bytes()
        };
        let (other, valid) = (SchemaId::Guid(Guid([8; 16])), framed(2, b""));
        assert_eq!(rejected(&rig, "t", after_valid_records(None, None, &[other])).await, []);
        assert_eq!(rejected(&rig, "t", after_valid_records(None, Some(b""), &[other, GUID])).await, []);
        assert_rejected(&rig, "t", after_valid_records(None, Some(&valid), &[GUID, other]), 2, "08080808-")
            .await;
        assert_rejected(&rig, "t", after_valid_records(Some(&valid), None, &[]), 2, "the subject t-key")
            .await;
    });
}

#[test]
fn the_subject_can_depend_on_the_record_type() {
    with_broker(&[], async |rig: Rig| {
        let registry = Registry::attach(&rig);
        let two = "syntax = \"proto3\"; package p; message A {} message B {}";
        registry.register("a.User", 1, Format::Avro, USER);
        registry.register("both-p.B", 2, Format::Protobuf, two);
        registry.register("text", 3, Format::Avro, "\"string\"");
        rig.topic("record", &[1], &[IDS, ("redpanda.value.subject.name.strategy", "RecordNameStrategy")])
            .await;
        let class = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
        rig.topic("both", &[1], &[PAYLOADS, ("confluent.value.subject.name.strategy", class)]).await;
        let (user, a, b) = (framed(1, b"\x02"), framed(2, b"\0"), framed(2, b"\x02\x02"));
        assert_rejected(&rig, "record", plain(&[user.clone(), b.clone()]), 1, "the subject p.B").await;
        assert_rejected(&rig, "record", plain(&[framed(3, b"\0")]), 0, "name of a record type").await;
        assert_rejected(&rig, "record", plain(&[framed(4, b"\0")]), 0, "schema 4 is not registered").await;
        assert_rejected(&rig, "both", plain(&[b.clone(), a.clone(), b.clone()]), 1, "the subject both-p.A")
            .await;
        assert_rejected(&rig, "both", plain(&[user]), 0, "the subject both-a.User").await;
        registry.register("both-p.A", 2, Format::Protobuf, two);
        assert_rejected(&rig, "both", plain(&[b.clone(), framed(2, b"\0\x08")]), 1, "ends too early").await;
        assert_eq!(rejected(&rig, "both", plain(&[b, a])).await, []);
    });
}

#[test]
fn payloads_must_match_their_schema() {
    with_broker(&[], async |rig: Rig| {
        let registry = Registry::attach(&rig);
        let list = r#"{"type":"record","name":"L","fields":[{"name":"next","type":["null","L"]}]}"#;
        registry.register("t-value", 1, Format::Avro, list);
        registry.register(
            "t-value",
            2,
            Format::Protobuf,
            "syntax = \"proto3\"; message M { string name = 1; }",
        );
        registry.register("t-value", 3, Format::Json, r#"{"properties":{"age":{"type":"integer"}}}"#);
        registry.register("t-value", 4, Format::Json, "{");
        rig.topic("t", &[1], &[PAYLOADS]).await;
        let valid = [framed(1, b"\x02\0"), framed(2, b"\0\x0a\x01a"), framed(3, br#"{"age":7}"#)];
        for (invalid, words) in [
            (framed(1, b"\x02"), "ends too early"),
            (framed(1, b"\0\0"), "left over"),
            (framed(1, &[2; 100_000]), "it does not match schema 1"),
            (framed(2, b"\0\x0a\xff\xff\xff\xff\x07"), "ends too early"),
            (framed(3, br#"{"age":"old"}"#), "field age"),
            (framed(3, &[b'['; 100_000]), "it does not match schema 3"),
            (framed(4, b"1"), "schema 4 cannot be used"),
        ] {
            registry.state.lock().parsed.clear();
            let values = [&valid[..], &[invalid]].concat();
            assert_rejected(&rig, "t", compressed(&values, Compression::Lz4), 3, words).await;
        }
        assert_eq!(rig.produce("t", 1, plain(&valid)).await.base_offset, 0);
        let bomb = compressed(&[framed(1, &vec![0; 32 << 20])], Compression::Zstd);
        let response = rig.produce("t", 1, bomb).await;
        assert_eq!(code(response.error_code), ErrorCode::InvalidRecord);
        assert!(response.error_message.unwrap().contains("at most 33554432"));
    });
}

#[test]
fn no_record_escapes_in_a_batch_with_many_new_ids() {
    with_broker(&[], async |rig: Rig| {
        let registry = Registry::attach(&rig);
        (0..200).for_each(|id| registry.register("t-value", id, Format::Avro, USER));
        (0..200).for_each(|id| registry.register("u-value", id, Format::Avro, USER));
        rig.topic("t", &[1], &[IDS]).await;
        rig.topic("u", &[1], &[PAYLOADS]).await;
        let mut values: Vec<_> = (0..=200).map(|id| framed(id, b"\x02")).collect();
        assert_rejected(&rig, "t", plain(&values), 200, "schema 200").await;
        values[200] = framed(199, b"");
        for _ in 0..2 {
            assert_eq!(
                code(rig.produce("u", 1, plain(&values)).await.error_code),
                ErrorCode::NotEnoughReplicas
            );
        }
        assert_rejected(&rig, "u", plain(&values), 200, "ends too early").await;
    });
}

#[test]
fn an_unready_registry_gives_a_retriable_error_and_delays_only_unknown_ids() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[IDS]).await;
        let produce = async |id| code(rig.produce("t", 1, plain(&[framed(id, b"")])).await.error_code);
        assert_eq!(produce(1).await, ErrorCode::NotEnoughReplicas);
        let registry = Registry::attach(&rig);
        registry.register("t-value", 1, Format::Avro, USER);
        assert_eq!(produce(1).await, ErrorCode::None);
        registry.register("t-value", 2, Format::Avro, USER);
        registry.state.lock().hangs = true;
        let clock = rig.host.clock();
        let known = async {
            clock.sleep(Duration::from_secs(1)).await;
            clock.timeout(Duration::from_secs(1), produce(1)).await
        };
        assert_eq!(tokio::join!(produce(2), known), (ErrorCode::NotEnoughReplicas, Ok(ErrorCode::None)));
        registry.state.lock().hangs = false;
        assert_eq!(produce(2).await, ErrorCode::None);
        assert_eq!(metrics::value(&rig.broker, "weir_schema_validation_postponed_total").await, Some(2.0));
    });
}

#[test]
fn unknown_ids_share_catch_ups_that_keep_a_distance() {
    with_broker(&[], async |rig: Rig| {
        let registry = Registry::attach(&rig);
        let mut request = ProduceRequest { acks: 1, timeout_ms: 1500, ..Default::default() };
        for topic in ["a", "b", "c", "d", "e"] {
            rig.topic(topic, &[1], &[IDS]).await;
            request.topic_data.extend(produce_request(topic, 1, plain(&[framed(1, b"")])).topic_data);
        }
        rig.call(9, &request).await;
        assert!(registry.state.lock().catch_ups <= 2, "the batches of a request share them");
        let began = rig.host.clock().now();
        let flood = async || {
            for id in 0..20 {
                assert_rejected(&rig, "a", plain(&[framed(id, b"")]), 0, "not registered").await;
            }
        };
        join_all((0..20).map(|_| flood())).await;
        let allowed = (rig.host.clock().now() - began).as_millis() as usize / 20 + 3;
        assert!(registry.state.lock().catch_ups <= allowed.min(100));
    });
}

#[test]
fn a_batch_that_waits_for_the_registry_is_not_overtaken() {
    with_broker(&[], async |rig: Rig| {
        let registry = Registry::attach(&rig);
        registry.register("t-value", 1, Format::Avro, USER);
        rig.topic("t", &[1], &[PAYLOADS]).await;
        let [old, new] = [1, 2].map(|id| produce_request("t", 1, plain(&[framed(id, b"\x02")])));
        rig.call(9, &old).await;
        registry.register("t-value", 2, Format::Avro, USER);
        let connection = rig.connect().await;
        let responses = join_all([&new, &old].map(|request| connection.call(9, request))).await;
        let offsets =
            responses.into_iter().map(|it| it.unwrap().responses[0].partition_responses[0].base_offset);
        assert_eq!(offsets.collect::<Vec<_>>(), [1, 2]);
    });
}

#[test]
fn a_mirror_copies_records_without_validation() {
    with_broker(&[], async |rig: Rig| {
        Registry::attach(&rig);
        let topic = rig.topic("t", &[1], &[IDS, ("weir.mirror", "source")]).await;
        copies::copy(&rig, topic, batch(&["no id"]).to_bytes()).await.expect("appended");
    });
}
