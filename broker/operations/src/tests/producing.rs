//! Tests Produce against the responses of Kafka.

use protocol::batch::BatchOptions;
use protocol::ids::{Offset, ProducerId};
use protocol::messages::InitProducerIdRequest;
use protocol::{ErrorCode, Str, Uuid};

use super::*;

#[test]
fn offsets_are_given_in_every_version_and_by_id_from_13_on() {
    with_broker(&[], async |rig: Rig| {
        let id = rig.topic("t", &[1], &[]).await;
        for version in 3..=13 {
            let mut request = produce_request("t", 1, batch(&["a", "b"]).to_bytes());
            if version >= 13 {
                request.topic_data[0].topic_id = id;
            }
            let response = rig.call(version, &request).await;
            let partition = &response.responses[0].partition_responses[0];
            assert_eq!(
                (partition.error_code, partition.base_offset),
                (0, i64::from(version - 3) * 2),
                "v{version}"
            );
            assert_eq!(partition.log_append_time_ms, -1);
        }
    });
}

#[test]
fn of_a_partition_that_is_named_twice_the_last_batch_alone_is_written() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        rig.topic("u", &[1], &[]).await;
        let mut request = produce_request("t", 1, batch(&["a"]).to_bytes());
        for (topic, value) in [("u", "b"), ("t", "c")] {
            request.topic_data.append(&mut produce_request(topic, 1, batch(&[value]).to_bytes()).topic_data);
        }
        let again = produce_request("t", 1, batch(&["d"]).to_bytes()).topic_data.remove(0);
        request.topic_data[2].partition_data.extend(again.partition_data);
        let response = rig.call(9, &request).await;
        let reported: Vec<_> =
            response.responses.iter().map(|t| (&*t.name, t.partition_responses.len())).collect();
        assert_eq!(reported, [("t", 1), ("u", 1)]);
        assert_eq!(records(&rig.fetch(&fetch_request("t", 0)).await), [(0, "d".to_owned())]);
        assert_eq!(records(&rig.fetch(&fetch_request("u", 0)).await), [(0, "b".to_owned())]);
    });
}

#[test]
fn a_rejected_batch_gets_kafkas_code_and_is_not_written() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        rig.topic("compacted", &[1], &[("cleanup.policy", "compact")]).await;
        let good = batch(&["a"]).to_bytes();
        let changed = |at: usize, value: u8| {
            let mut bytes = good.to_vec();
            bytes[at] = value;
            Bytes::from(bytes)
        };
        let cases = [
            (Bytes::new(), ErrorCode::InvalidRecord),
            (good.slice(..good.len() - 1), ErrorCode::InvalidRecord),
            (changed(17, 0), ErrorCode::CorruptMessage),
            (changed(16, 1), ErrorCode::InvalidRecord),
            (changed(16, 3), ErrorCode::CorruptMessage),
            ([&good[..], &good[..]].concat().into(), ErrorCode::InvalidRecord),
            (batch(&["x".repeat(2 << 20).as_str()]).to_bytes(), ErrorCode::MessageTooLarge),
        ];
        for (at, (records, error)) in cases.into_iter().enumerate() {
            let response = rig.produce("t", 1, records).await;
            assert_eq!(code(response.error_code), error, "case {at}");
            assert_eq!((response.base_offset, response.log_start_offset), (-1, -1), "case {at}");
        }
        let response = rig.produce("compacted", 1, good.clone()).await;
        assert_eq!(code(response.error_code), ErrorCode::InvalidRecord);
        assert_eq!(response.record_errors.len(), 1);
        assert_eq!(response.log_start_offset, 0, "it got as far as the log");
        let control = batch_of(&["a"], BatchOptions { control: true, ..Default::default() });
        assert_eq!(code(rig.produce("t", 1, control.to_bytes()).await.error_code), ErrorCode::InvalidRecord);
        assert_eq!(rig.produce("t", 1, good.clone()).await.base_offset, 0, "nothing was written before");
        assert_eq!(
            code(rig.produce("nope", 1, good.clone()).await.error_code),
            ErrorCode::UnknownTopicOrPartition
        );
        assert_eq!(code(rig.produce("t", 2, good.clone()).await.error_code), ErrorCode::InvalidRequiredAcks);
        let mut unknown_id = produce_request("", 1, good);
        unknown_id.topic_data[0].topic_id = Uuid(5);
        let response = rig.call(13, &unknown_id).await;
        assert_eq!(code(response.responses[0].partition_responses[0].error_code), ErrorCode::UnknownTopicId);
    });
}

#[test]
fn acks_0_gets_no_response_and_its_errors_close_the_connection() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        let connection = rig.connect().await;
        connection.send_one_way(9, &produce_request("t", 0, batch(&["a"]).to_bytes())).unwrap();
        // The first response on the connection belongs to the next request.
        let fetched = connection.call(12, &fetch_request("t", 0)).await.unwrap();
        assert_eq!(records(&fetched.responses[0].partitions[0]), [(0, "a".to_owned())]);
        connection.send_one_way(9, &produce_request("nope", 0, batch(&["a"]).to_bytes())).unwrap();
        assert!(connection.call(12, &fetch_request("t", 0)).await.is_err(), "closed");
    });
}

#[test]
fn null_records_close_the_connection() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        let mut request = produce_request("t", 1, Bytes::new());
        request.topic_data[0].partition_data[0].records = None;
        assert!(rig.try_call(9, &request).await.is_err());
    });
}

#[test]
fn an_idempotent_producer_writes_once() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        let request = InitProducerIdRequest {
            transactional_id: None,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let first = rig.call(4, &request).await;
        let second = rig.call(4, &request).await;
        let third = rig.call(0, &request).await;
        assert_eq!([first.producer_id, second.producer_id, third.producer_id], [10, 11, 20], "blocks of two");
        let at = |sequence: i32| {
            let options = BatchOptions {
                producer_id: ProducerId(first.producer_id),
                producer_epoch: 0,
                base_sequence: sequence,
                ..Default::default()
            };
            batch_of(&["a"], options).to_bytes()
        };
        assert_eq!(rig.produce("t", -1, at(0)).await.base_offset, 0);
        assert_eq!(rig.produce("t", -1, at(1)).await.base_offset, 1);
        let again = rig.produce("t", -1, at(1)).await;
        assert_eq!((again.error_code, again.base_offset), (0, 1), "a duplicate gets its old offset");
        assert_eq!(code(rig.produce("t", -1, at(5)).await.error_code), ErrorCode::OutOfOrderSequenceNumber);
        assert_eq!(rig.produce("t", -1, at(2)).await.base_offset, 2);
    });
}

#[test]
fn transactional_or_incomplete_producer_ids_are_rejected_as_in_kafka() {
    with_broker(&[], async |rig: Rig| {
        let send =
            async |id: Option<&str>, producer_id: i64, producer_epoch: i16, transaction_timeout_ms: i32| {
                let request = InitProducerIdRequest {
                    transactional_id: id.map(Str::from),
                    transaction_timeout_ms,
                    producer_id,
                    producer_epoch,
                    ..Default::default()
                };
                code(rig.call(5, &request).await.error_code)
            };
        assert_eq!(send(None, 5, -1, 0).await, ErrorCode::InvalidRequest);
        assert_eq!(send(Some(""), -1, -1, 0).await, ErrorCode::InvalidRequest);
        assert_eq!(send(Some("tx"), -1, -1, 0).await, ErrorCode::InvalidTransactionTimeout);
        assert_eq!(send(Some("tx"), -1, -1, 900_001).await, ErrorCode::InvalidTransactionTimeout);
        assert_eq!(send(Some("tx"), -1, -1, 60_000).await, ErrorCode::NotCoordinator);
        rig.topic("t", &[1], &[]).await;
        let options = BatchOptions {
            transactional: true,
            producer_id: ProducerId(1),
            producer_epoch: 0,
            base_sequence: 0,
            ..Default::default()
        };
        let transactional = batch_of(&["a"], options).to_bytes();
        let response = rig.produce("t", 1, transactional.clone()).await;
        assert_eq!(code(response.error_code), ErrorCode::TransactionalIdAuthorizationFailed);
        let mut request = produce_request("t", 1, transactional);
        request.transactional_id = Some(Str::from("tx"));
        let response = rig.call(9, &request).await;
        let error = code(response.responses[0].partition_responses[0].error_code);
        assert_eq!(error, ErrorCode::NotEnoughReplicas, "its coordinator cannot be asked");
    });
}

#[test]
fn acks_all_waits_for_the_isr_until_the_request_times_out() {
    with_broker(&[], async |rig: Rig| {
        let id = rig.topic("two", &[1, 2], &[]).await;
        let response = rig.produce("two", -1, batch(&["a"]).to_bytes()).await;
        assert_eq!(code(response.error_code), ErrorCode::RequestTimedOut, "broker 2 does not fetch");
        assert_eq!(rig.produce("two", 1, batch(&["b"]).to_bytes()).await.error_code, 0);
        assert_eq!(records(&rig.fetch(&fetch_request("two", 0)).await), [], "nothing is committed");
        // The follower's fetch offset advances the high watermark.
        let partition =
            rig.broker.replicas.find(protocol::ids::PartitionId { topic_id: id, partition: 0 }).unwrap();
        let waiting = partition.committed(Offset(0), 0);
        let mut request = fetch_request("two", 1);
        request.replica_id = 2;
        assert_eq!(records(&rig.fetch(&request).await), [(1, "b".to_owned())], "a follower reads to the end");
        assert_eq!(waiting.wait().await, replica::partition::waiters::Commit::Reached);
        assert_eq!(records(&rig.fetch(&fetch_request("two", 0)).await), [(0, "a".to_owned())]);
        request.replica_id = 7;
        assert_eq!(code(rig.fetch(&request).await.error_code), ErrorCode::NotLeaderOrFollower, "no replica");
    });
}

#[test]
fn min_insync_replicas_holds_for_acks_all_only() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("three", &[1, 2, 3], &[("min.insync.replicas", "2")]).await;
        rig.topic("one", &[1], &[("min.insync.replicas", "2")]).await;
        let response = rig.produce("one", -1, batch(&["a"]).to_bytes()).await;
        assert_eq!(response.error_code, 0, "never more than there are replicas");
        let image = rig.controller.image();
        let topic = image.topics.by_name("three").unwrap();
        rig.controller.append(vec![::metadata::Record::from(protocol::messages::PartitionChangeRecord {
            partition_id: 0,
            topic_id: topic.id,
            isr: Some(vec![1]),
            leader: -2,
            leader_recovery_state: -1,
            ..Default::default()
        })]);
        let end = rig.controller.image().end_offset;
        let clock = rig.broker.host.clock();
        let by = clock.now() + Duration::from_secs(5);
        assert!(rig.broker.metadata.wait_for(clock, by, |image| image.end_offset >= end).await);
        let refused = rig.produce("three", -1, batch(&["a"]).to_bytes()).await;
        assert_eq!(code(refused.error_code), ErrorCode::NotEnoughReplicas);
        assert_eq!(rig.produce("three", 1, batch(&["a"]).to_bytes()).await.error_code, 0);
    });
}

#[test]
fn log_append_time_is_the_leaders() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[("message.timestamp.type", "LogAppendTime")]).await;
        let response = rig.produce("t", 1, batch(&["a"]).to_bytes()).await;
        assert!(response.log_append_time_ms > 1_767_225_600_000, "{}", response.log_append_time_ms);
        rig.topic("durable", &[1], &[("weir.flush.on.acknowledge", "true")]).await;
        assert_eq!(rig.produce("durable", -1, batch(&["a"]).to_bytes()).await.error_code, 0);
    });
}

/// Kafka compares the timestamps of the records, which are old here, with the clock.
#[test]
fn a_producer_of_old_events_expires_by_the_time_that_it_was_idle() {
    let settings =
        [("producer.id.expiration.ms", "3000"), ("producer.id.expiration.check.interval.ms", "500")];
    with_broker(&settings, async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        let options = BatchOptions {
            producer_id: protocol::ids::ProducerId(70),
            producer_epoch: 0,
            base_sequence: 0,
            ..Default::default()
        };
        let send = async || rig.produce("t", -1, batch_of(&["a"], options).to_bytes()).await.base_offset;
        assert_eq!(send().await, 0);
        rig.sleep(2).await;
        assert_eq!(send().await, 0, "the batch is in the log already");
        rig.sleep(2).await;
        assert_eq!(send().await, 1, "nobody remembers the producer");
    });
}

#[test]
fn a_batch_with_an_expected_offset_is_written_only_there() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        let out_of_range = (ErrorCode::OffsetOutOfRange, -1);
        let written = |offset| (ErrorCode::None, offset);
        for (offset, expected) in [(1, out_of_range), (0, written(0)), (0, out_of_range), (2, written(2))] {
            let mut request = produce_request("t", 1, batch(&["a", "b"]).to_bytes());
            request.topic_data[0].partition_data[0].expected_offset = offset;
            let response = rig.call(9, &request).await.responses.remove(0).partition_responses.remove(0);
            assert_eq!((code(response.error_code), response.base_offset), expected);
        }
    });
}

/// Only a job for another thread waits for the simulated disk, so its delay shows where a rejected batch was decoded.
#[test]
fn recompression_runs_outside_of_the_threads_that_serve_clients() {
    use protocol::batch::Compression::{Gzip, Zstd};
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[("compression.type", "zstd"), ("max.decompressed.message.bytes", "10000")])
            .await;
        let of = |compression, bytes| {
            batch_of(&[&"x".repeat(bytes)], BatchOptions { compression, ..Default::default() }).to_bytes()
        };
        assert_eq!(rig.produce("t", 1, of(Gzip, 5000)).await.error_code, 0);
        let stored = rig.fetch(&fetch_request("t", 0)).await.records.unwrap().to_bytes().unwrap();
        assert_eq!(Batch::read(&stored).unwrap().header.compression(), Ok(Zstd));
        let stall = Duration::from_millis(500);
        rig.node.set_disk_faults(host::sim::DiskFaults {
            stalls_per_million: 1_000_000,
            stall,
            ..Default::default()
        });
        for (compression, is_handed_over) in [(Gzip, true), (Zstd, false)] {
            let began = rig.host.clock().now();
            assert_eq!(
                code(rig.produce("t", 1, of(compression, 20_000)).await.error_code),
                ErrorCode::InvalidRecord
            );
            assert_eq!(rig.host.clock().now() - began >= stall, is_handed_over, "{compression:?}");
        }
    });
}
