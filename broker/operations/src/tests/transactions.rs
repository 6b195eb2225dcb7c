//! Tests the partition side of transactions: verification, what read_committed consumers see, and the metrics.

use std::collections::BTreeSet;

use ::metadata::Record;
use protocol::batch::end_transaction_batch;
use protocol::ids::{LeaderEpoch, Offset, ProducerId};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::messages::{
    AddOffsetsToTxnRequest, ApiVersionsRequest, EndTxnRequest, FetchResponse, FindCoordinatorRequest,
    InitProducerIdRequest, ListOffsetsRequest, PartitionChangeRecord, ProduceResponse,
    TxnOffsetCommitRequest,
};
use protocol::{Decoder, Message};
use replica::errors::Coded;
use replica::partition::{AppendRequest, Partition, Replicated};
use storage::Origin;

use super::copies::{copy, open_transaction};
use super::metrics::{commit, scrape, value};
use super::moving_logs::request_move;
use super::restarting::two_lives;
use super::*;
use crate::monitoring::open_transactions;

const COORDINATOR: &[(&str, &str)] = &[
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "1"),
];
const TIME_MS: i64 = 1_767_225_600_000;

/// One record in epoch 0. Its timestamp is `TIME_MS` plus the producer id.
pub(super) fn data(id: i64, base_sequence: i32) -> Batch {
    let (producer_id, rest) = (ProducerId(id), BatchOptions::default());
    let mut builder = BatchBuilder::new(BatchOptions {
        producer_id,
        producer_epoch: 0,
        base_sequence,
        transactional: true,
        ..rest
    });
    builder.append(TIME_MS + id, None, Some(b"value"), &[]);
    builder.finish()
}

pub(super) fn marker(id: i64, commit: bool) -> Batch {
    end_transaction_batch(commit, ProducerId(id), 0, 0, TIME_MS)
}

fn replica(rig: &Rig) -> Arc<Partition> {
    rig.broker.replicas.all().into_iter().find(|partition| partition.topic == *"t").unwrap()
}

/// Appends to `t` without a coordinator.
pub(super) async fn append(rig: &Rig, all: impl IntoIterator<Item = Batch>) {
    for batch in all {
        assert_eq!(try_append(rig, batch).await, ErrorCode::None);
    }
}

async fn try_append(rig: &Rig, batch: Batch) -> ErrorCode {
    let partition = replica(rig);
    let is_marker = batch.header.is_control();
    let request = AppendRequest {
        batch,
        origin: if is_marker { Origin::Marker { transaction_version: 0 } } else { Origin::Producer },
        settings: rig.broker.logs.settings(&partition, &rig.broker.metadata.applied()),
        now_ms: TIME_MS,
        requires_min_isr: false,
        leader_epoch: None,
        conditions: Default::default(),
        holders: None,
    };
    partition.append_as_leader(request).await.map_or_else(|error| error.code(), |_| ErrorCode::None)
}

fn decode<M: Message>(body: Bytes) -> M {
    M::decode(&mut Decoder::new(body), 12).unwrap()
}

fn committed(offset: i64) -> FetchRequest {
    FetchRequest { isolation_level: 1, ..fetch_request("t", offset) }
}

/// The last stable offset, the number of batches, and the producers of the aborted transactions.
fn summary(data: &PartitionData) -> (i64, usize, Vec<i64>) {
    let aborted = data.aborted_transactions.iter().flatten().map(|aborted| aborted.producer_id);
    let count = batches(data.records.as_ref().unwrap().to_bytes().unwrap()).count();
    (data.last_stable_offset, count, aborted.collect())
}

pub(super) async fn elect(rig: &Rig, partition: &Partition, leader: i32) {
    let (topic_id, epoch) = (partition.id.topic_id, partition.leader_epoch());
    let change = PartitionChangeRecord { topic_id, partition_id: 0, leader, ..Default::default() };
    rig.controller.append(vec![Record::from(change)]);
    rig.until(|_| partition.leader_epoch() > epoch).await;
}

/// Returns the producer id of the transactional id `tx`.
async fn init(rig: &Rig) -> i64 {
    let request = InitProducerIdRequest {
        transactional_id: Some("tx".into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    loop {
        rig.call(1, &FindCoordinatorRequest { key: "tx".into(), key_type: 1, ..Default::default() }).await;
        let response = rig.call(4, &request).await;
        if response.error_code == 0 {
            return response.producer_id;
        }
        rig.sleep(1).await;
    }
}

fn request(parts: &[(&str, Batch)]) -> ProduceRequest {
    let topics =
        parts.iter().flat_map(|(topic, batch)| produce_request(topic, 1, batch.to_bytes()).topic_data);
    ProduceRequest {
        transactional_id: Some("tx".into()),
        acks: 1,
        topic_data: topics.collect(),
        ..Default::default()
    }
}

async fn produce(rig: &Rig, version: i16, parts: &[(&str, Batch)]) -> Vec<ErrorCode> {
    let topics = rig.call(version, &request(parts)).await.responses;
    topics.iter().map(|topic| code(topic.partition_responses[0].error_code)).collect()
}

#[test]
fn produce_verifies_once_for_each_request_and_maps_errors_by_version() {
    use ErrorCode as E;
    with_broker(COORDINATOR, async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        rig.topic("u", &[1], &[]).await;
        rig.topic("copy", &[1], &[("weir.mirror", "source")]).await;
        assert_eq!(produce(&rig, 12, &[("t", data(1, 0))]).await, [E::NotEnoughReplicas], "no coordinator");
        let id = init(&rig).await;
        assert_eq!(produce(&rig, 10, &[("t", data(id, 0))]).await, [E::InvalidTxnState]);
        assert_eq!(produce(&rig, 11, &[("t", data(id, 0))]).await, [E::TransactionAbortable]);
        assert_eq!(produce(&rig, 12, &[("t", data(id + 1, 0))]).await, [E::InvalidProducerIdMapping]);
        let mixed = [("t", data(id, 0)), ("u", data(id + 1, 0))];
        assert_eq!(produce(&rig, 12, &mixed).await, [E::InvalidProducerIdMapping; 2]);
        assert_eq!(produce(&rig, 12, &[("t", data(id, 1))]).await, [E::OutOfOrderSequenceNumber]);
        for sequence in 0..2 {
            let parts = ["missing", "t", "copy", "u"].map(|topic| (topic, data(id, sequence)));
            let expected = [E::UnknownTopicOrPartition, E::None, E::PolicyViolation, E::None];
            assert_eq!(produce(&rig, 12, &parts).await, expected);
        }
        assert_eq!(replica(&rig).offsets().log_end, Offset(2));
        for (name, count) in [("timems", 6.0), ("failurerate", 4.0)] {
            let series = format!("kafka_server_addpartitionstotxnmanager_verification{name}_count");
            assert_eq!(value(&rig.broker, &series).await, Some(count), "{name}");
        }
    });
}

#[test]
fn pipelined_batches_wait_for_the_verification_of_the_first() {
    with_broker(COORDINATOR, async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        let (id, connection, mut pending) = (init(&rig).await, rig.connect().await, Vec::new());
        for sequence in 0..5 {
            pending.push(connection.submit(12, &request(&[("t", data(id, sequence))])).await.unwrap());
        }
        for (offset, response) in (0..).zip(pending) {
            let response: ProduceResponse = decode(response.await.unwrap());
            assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
        }
    });
}

#[test]
fn only_version_2_needs_the_coordinator_if_verification_is_disabled() {
    with_broker(&[("transaction.partition.verification.enable", "false")], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        assert_eq!(produce(&rig, 12, &[("t", data(1, 0))]).await, [ErrorCode::NotEnoughReplicas]);
        assert_eq!(produce(&rig, 11, &[("t", data(1, 0))]).await, [ErrorCode::None]);
    });
}

#[test]
fn a_negative_epoch_is_rejected_even_if_verification_is_disabled() {
    let settings = [COORDINATOR, &[("transaction.partition.verification.enable", "false")]].concat();
    with_broker(&settings, async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        let options = BatchOptions {
            producer_id: ProducerId(init(&rig).await),
            producer_epoch: -1,
            base_sequence: 0,
            transactional: true,
            ..Default::default()
        };
        assert_eq!(
            produce(&rig, 11, &[("t", batch_of(&["a"], options))]).await,
            [ErrorCode::InvalidProducerEpoch]
        );
        assert_eq!(replica(&rig).offsets().log_end, Offset::ZERO);
    });
}

#[test]
fn a_marker_is_retried_during_a_rollback_until_it_is_replicated() {
    with_broker(&[], async |rig: Rig| {
        let topic =
            rig.topic("t", &[1, 2], &[("weir.mirror", "source"), ("weir.mirror.end", "returning")]).await;
        copy(&rig, topic, open_transaction(&rig)).await.unwrap();
        assert_eq!(try_append(&rig, marker(7, true)).await, ErrorCode::None);
        assert_eq!(try_append(&rig, marker(7, true)).await, ErrorCode::NotLeaderOrFollower);
        rig.call(12, &FetchRequest { replica_id: 2, ..fetch_request("t", 2) }).await;
        assert_eq!(replica(&rig).offsets().high_watermark, Offset(2));
        assert_eq!(try_append(&rig, marker(7, true)).await, ErrorCode::PolicyViolation);
    });
}

#[test]
fn a_leader_change_invalidates_guards_with_a_retriable_error() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1, 2], &[]).await;
        let partition = replica(&rig);
        let guard = partition.start_verification(1, 0, 0, false).await.unwrap();
        partition.check_transactional(1, 0, guard).await.unwrap();
        for (leader, error) in [(2, ErrorCode::NotLeaderOrFollower), (1, ErrorCode::NotEnoughReplicas)] {
            elect(&rig, &partition, leader).await;
            assert_eq!(partition.check_transactional(1, 0, guard).await.unwrap_err().code(), error);
        }
    });
}

#[test]
fn a_long_poll_ends_when_enough_bytes_are_stable() {
    for session_epoch in [-1, 0] {
        with_broker(&[], async move |rig: Rig| {
            rig.topic("t", &[1], &[]).await;
            append(&rig, [data(1, 0), data(2, 0), data(2, 1), data(3, 0)]).await;
            let first = rig.call(12, &FetchRequest { session_epoch, ..committed(0) }).await;
            assert_eq!(summary(&first.responses[0].partitions[0]), (0, 0, vec![]));
            let mut poll = FetchRequest { max_wait_ms: 20_000, min_bytes: 200, ..committed(0) };
            if session_epoch == 0 {
                (poll.session_id, poll.session_epoch, poll.topics) = (first.session_id, 1, Vec::new());
            }
            let (connection, began) = (rig.connect().await, rig.host.clock().now());
            let waiting = connection.submit(12, &poll).await.unwrap();
            for end in [marker(1, true), marker(2, false)] {
                rig.sleep(1).await;
                append(&rig, [end]).await;
            }
            let response: FetchResponse = decode(waiting.await.unwrap());
            assert_eq!(summary(&response.responses[0].partitions[0]), (3, 3, vec![2]));
            assert!(rig.host.clock().now() - began < Duration::from_secs(10));
            assert_eq!(summary(&rig.fetch(&fetch_request("t", 0)).await), (3, 6, vec![]));
        });
    }
}

#[test]
fn a_follower_serves_a_transaction_once_its_marker_is_committed() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[2, 1], &[]).await;
        let partition = replica(&rig);
        let follow = async |offset, mut batch: Batch| {
            (batch.header.base_offset, batch.header.leader_epoch) = (Offset(offset), LeaderEpoch(0));
            let replicated = Replicated {
                leader_epoch: 0,
                offset: Offset(offset),
                records: batch.to_bytes(),
                high_watermark: Offset(offset),
                log_start: Offset::ZERO,
                settings: rig.broker.logs.settings(&partition, &rig.broker.metadata.applied()),
                now_ms: TIME_MS,
                append_marks: Vec::new(),
            };
            partition.append_as_follower(replicated).await.unwrap();
        };
        follow(0, data(1, 0)).await;
        follow(1, marker(1, false)).await;
        assert_eq!(summary(&rig.fetch(&committed(0)).await), (0, 0, vec![]));
        follow(2, data(2, 0)).await;
        follow(3, data(2, 1)).await;
        assert_eq!(summary(&rig.fetch(&committed(0)).await), (2, 2, vec![1]));
        elect(&rig, &partition, 1).await;
        assert_eq!(summary(&rig.fetch(&committed(0)).await), (2, 2, vec![1]));
        assert_eq!(produce(&rig, 12, &[("t", data(2, 2))]).await, [ErrorCode::None], "it is still open");
    });
}

#[test]
fn list_offsets_hides_unstable_records_also_after_delete_records() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        append(&rig, [data(1, 0), marker(1, true), data(2, 0), data(2, 1)]).await;
        // The latest offset, the earliest, the largest timestamp, the earliest local offset, and two timestamps.
        let list = async |isolation_level| {
            let mut offsets = Vec::new();
            for timestamp in [-1, -2, -3, -4, TIME_MS + 1, TIME_MS + 2] {
                let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
                let topics = vec![ListOffsetsTopic { name: "t".into(), partitions, ..Default::default() }];
                let request =
                    ListOffsetsRequest { replica_id: -1, isolation_level, topics, ..Default::default() };
                offsets.push(rig.call(8, &request).await.topics[0].partitions[0].offset);
            }
            offsets
        };
        assert_eq!(list(0).await, [4, 0, 2, 0, 0, 2]);
        assert_eq!(list(1).await, [2, 0, -1, 0, 0, -1]);
        rig.delete_records("t", 3).await;
        assert_eq!(list(1).await, [3, 3, -1, 3, -1, -1]);
        append(&rig, [marker(2, false)]).await;
        assert_eq!(list(1).await, [5, 3, 3, 3, 3, 3]);
        assert_eq!(summary(&rig.fetch(&committed(3)).await), (5, 2, vec![2]));
    });
}

async fn abort_one_and_open_another(rig: &Rig) {
    rig.topic("t", &[1], &[]).await;
    append(rig, [data(1, 0), marker(1, false), data(2, 0)]).await;
}

async fn expect_one_aborted_and_another_open(rig: Rig) {
    assert_eq!(summary(&rig.fetch(&committed(0)).await), (2, 2, vec![1]));
    assert_eq!(replica(&rig).oldest_open_transaction().unwrap().0.producer_id, 2);
    append(&rig, [marker(2, false)]).await;
    assert_eq!(summary(&rig.fetch(&committed(0)).await), (4, 4, vec![1, 2]));
}

#[test]
fn transactions_survive_a_restart() {
    for is_clean in [true, false] {
        let first = async move |rig: Rig| {
            abort_one_and_open_another(&rig).await;
            if is_clean {
                rig.broker.stop().await;
            }
            rig
        };
        two_lives(first, expect_one_aborted_and_another_open);
    }
}

#[test]
fn transactions_and_guards_survive_a_move_between_log_dirs() {
    with_broker(&[("log.dirs", "/data,/other")], async |rig: Rig| {
        abort_one_and_open_another(&rig).await;
        let guard = replica(&rig).start_verification(3, 0, 0, false).await.unwrap();
        let to = if replica(&rig).place().log_dir.ends_with("data") { "/other" } else { "/data" };
        assert_eq!(request_move(&rig, to, 0).await, ErrorCode::None);
        rig.until(|rig| replica(rig).place().log_dir.starts_with(to)).await;
        replica(&rig).check_transactional(3, 0, guard).await.unwrap();
        expect_one_aborted_and_another_open(rig).await;
    });
}

#[test]
fn an_old_transaction_gets_a_series_and_one_warning() {
    let settings =
        [("transaction.max.timeout.ms", "60000"), ("weir.transaction.abort.hanging.enable", "false")];
    with_broker_for(Duration::from_secs(600), &settings, async |rig: Rig| {
        let blocking = "weir_transaction_blocking_seconds{partition=\"0\",producer_id=\"2\",topic=\"t\"}";
        let late = "kafka_server_replicamanager_partitionswithlatetransactionscount";
        let mut reported = BTreeSet::new();
        abort_one_and_open_another(&rig).await;
        for (seconds, age, warnings, late_count) in [
            (50, None, 0, 0.0),
            (20, Some(70.0), 0, 0.0),
            (240, Some(310.0), 1, 0.0),
            (51, Some(361.0), 0, 1.0),
        ] {
            rig.sleep(seconds).await;
            assert_eq!(value(&rig.broker, blocking).await.map(f64::round), age);
            assert_eq!(open_transactions::warn(&rig.broker.logs, &mut reported), warnings);
            assert_eq!(value(&rig.broker, late).await, Some(late_count));
        }
        append(&rig, [data(3, 0), marker(2, true)]).await;
        assert!(
            !scrape(&rig.broker).await.0.contains("producer_id="),
            "the next transaction has its own age"
        );
        assert_eq!(value(&rig.broker, "weir_transactions_open").await, Some(1.0));
    });
}

/// Commits the epoch as the offset of group `g`, in a transaction of version 2.
async fn commit_in_transaction(rig: &Rig, producer_id: i64, producer_epoch: i16) {
    commit_with_version(rig, 5, producer_id, producer_epoch).await;
}

async fn commit_with_version(rig: &Rig, version: i16, producer_id: i64, producer_epoch: i16) {
    let partitions = vec![TxnOffsetCommitRequestPartition {
        committed_offset: producer_epoch.into(),
        ..Default::default()
    }];
    let request = TxnOffsetCommitRequest {
        transactional_id: "tx".into(),
        group_id: "g".into(),
        producer_id,
        producer_epoch,
        topics: vec![TxnOffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }],
        ..Default::default()
    };
    assert_eq!(rig.call(version, &request).await.topics[0].partitions[0].error_code, 0);
}

async fn end(rig: &Rig, producer_id: i64, producer_epoch: i16, committed: bool) {
    let request = EndTxnRequest {
        transactional_id: "tx".into(),
        producer_id,
        producer_epoch,
        committed,
        ..Default::default()
    };
    assert_eq!(rig.call(5, &request).await.error_code, 0);
    rig.sleep(1).await;
}

#[test]
fn coordinators_reload_transactions_from_compacted_logs() {
    with_broker(COORDINATOR, async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        commit(&rig, "g", &[0]).await;
        let id = init(&rig).await;
        for epoch in 0..20 {
            commit_in_transaction(&rig, id, epoch).await;
            end(&rig, id, epoch, epoch % 2 == 0).await;
        }
        let mut internal = Vec::new();
        for partition in rig.broker.replicas.all().into_iter().filter(|partition| partition.topic != *"t") {
            internal.push((Arc::clone(&partition), partition.measure().log.size_bytes));
            let disk = rig.broker.host.disk(&partition.place().log_dir);
            disk.run(move |fs| partition.log().roll(fs)).await.unwrap().unwrap();
        }
        commit_in_transaction(&rig, id, 20).await;
        rig.sleep(20).await;
        assert_eq!(internal.len(), 2);
        for (partition, bytes) in internal {
            assert!(partition.measure().log.size_bytes < bytes * 2 / 3, "{} is compacted", partition.topic);
            elect(&rig, &partition, 1).await;
        }
        rig.sleep(2).await;
        let offset = "kafka_consumergroup_current_offset{consumergroup=\"g\",partition=\"0\",topic=\"t\"}";
        assert_eq!(value(&rig.broker, offset).await, Some(18.0), "19 is aborted and 20 is open");
        end(&rig, id, 20, true).await;
        assert_eq!(value(&rig.broker, offset).await, Some(20.0));
    });
}

#[test]
fn a_transaction_ends_although_an_administrator_has_written_a_high_coordinator_epoch() {
    with_broker(COORDINATOR, async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        let id = init(&rig).await;
        append(&rig, [end_transaction_batch(false, ProducerId(id), 0, 1000, TIME_MS)]).await;
        assert_eq!(produce(&rig, 12, &[("t", data(id, 0))]).await, [ErrorCode::None]);
        end(&rig, id, 0, true).await;
        rig.sleep(1).await;
        assert_eq!(summary(&rig.fetch(&committed(0)).await), (3, 3, vec![]));
        assert_eq!(init(&rig).await, id, "the id can be used again");
    });
}

#[test]
fn only_a_librdkafka_producer_whose_offsets_do_not_arrive_is_disconnected() {
    for (version, sends_offsets, aborts, is_closed) in [
        ("2.12.2", false, false, true),
        ("2.12.2", true, false, false),
        ("2.12.2", false, true, false),
        ("2.8.2", false, false, false),
    ] {
        with_broker(COORDINATOR, async move |rig: Rig| {
            rig.topic("t", &[1], &[]).await;
            rig.call(1, &FindCoordinatorRequest { key: "g".into(), ..Default::default() }).await;
            let (producer_id, connection) = (init(&rig).await, rig.connect().await);
            rig.sleep(1).await;
            let software = ApiVersionsRequest {
                client_software_name: "librdkafka".into(),
                client_software_version: version.into(),
                ..Default::default()
            };
            connection.call(3, &software).await.unwrap();
            let (transactional_id, group_id) = (Str::from("tx"), Str::from("g"));
            let add =
                AddOffsetsToTxnRequest { transactional_id, producer_id, group_id, ..Default::default() };
            assert_eq!(connection.call(0, &add).await.unwrap().error_code, 0);
            if sends_offsets {
                commit_with_version(&rig, 3, producer_id, 0).await;
                assert_eq!(connection.call(0, &add).await.unwrap().error_code, 0);
            }
            if aborts {
                end(&rig, producer_id, 0, false).await;
            }
            rig.sleep(1).await;
            assert!(!connection.is_closed());
            rig.sleep(30).await;
            assert_eq!(connection.is_closed(), is_closed, "{version} {sends_offsets} {aborts}");
            if !aborts {
                commit_with_version(&rig, 3, producer_id, 0).await;
                end(&rig, producer_id, 0, true).await;
            }
        });
    }
}

/// The leader has its marker at offset 1, and has deleted both offsets before this replica could compare them.
#[test]
fn a_follower_forgets_a_transaction_in_a_tail_that_no_leader_has_confirmed() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1, 2], &[]).await;
        let partition = replica(&rig);
        let settings = rig.broker.logs.settings(&partition, &rig.broker.metadata.applied());
        let follow = async |offset, mut batch: Batch, log_start, high_watermark| {
            let leader_epoch = partition.leader_epoch();
            batch.header.base_offset = Offset(offset);
            batch.header.leader_epoch = LeaderEpoch(leader_epoch);
            let replicated = Replicated {
                leader_epoch,
                offset: Offset(offset),
                records: batch.to_bytes(),
                high_watermark: Offset(high_watermark),
                log_start: Offset(log_start),
                settings: Arc::clone(&settings),
                now_ms: TIME_MS,
                append_marks: Vec::new(),
            };
            partition.append_as_follower(replicated).await.unwrap();
        };
        elect(&rig, &partition, 2).await;
        follow(0, data(1, 0), 0, 1).await;
        follow(1, data(1, 1), 0, 1).await;
        elect(&rig, &partition, 2).await;
        follow(2, batch(&["later"]), 2, 3).await;
        assert_eq!(partition.offsets().last_stable, Offset(3));

        let idempotent = BatchOptions {
            producer_id: ProducerId(5),
            producer_epoch: 0,
            base_sequence: 0,
            ..Default::default()
        };
        follow(3, batch_of(&["a"], idempotent), 2, 3).await;
        elect(&rig, &partition, 2).await;
        follow(4, batch(&["b"]), 4, 5).await;
        assert_eq!(
            partition.producers().await.unwrap().len(),
            1,
            "without a transaction, the producers stay"
        );
    });
}
