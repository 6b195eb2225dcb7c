//! Tests that a batch of an idempotent producer does not overtake the retry of a rejected one.

use protocol::ErrorCode;
use protocol::batch::BatchOptions;
use protocol::ids::ProducerId;

use super::*;

/// A batch whose only value is its sequence.
fn request(producer: i64, base_sequence: i32) -> ProduceRequest {
    let options = BatchOptions {
        producer_id: ProducerId(producer),
        producer_epoch: 0,
        base_sequence,
        ..Default::default()
    };
    produce_request("t", 1, batch_of(&[&base_sequence.to_string()], options).to_bytes())
}

async fn send(connection: &Connection, producer: i64, base_sequence: i32) -> ErrorCode {
    let response = connection.call(9, &request(producer, base_sequence)).await.expect("answered");
    code(response.responses[0].partition_responses[0].error_code)
}

async fn elect(rig: &Rig, topic_id: Uuid, leader: i32) {
    rig.controller.append(vec![::metadata::Record::from(protocol::messages::PartitionChangeRecord {
        partition_id: 0,
        topic_id,
        leader,
        leader_recovery_state: -1,
        ..Default::default()
    })]);
    rig.host.clock().sleep(Duration::from_secs(1)).await;
}

#[test]
fn the_first_batch_for_a_new_topic_is_not_overtaken() {
    with_broker(&[], async |rig: Rig| {
        let connection = rig.connect().await;
        assert_eq!(send(&connection, 7, 0).await, ErrorCode::UnknownTopicOrPartition);
        rig.topic("t", &[1], &[]).await;
        for sequence in [1, 2] {
            assert_eq!(send(&connection, 7, sequence).await, ErrorCode::UnknownTopicOrPartition);
        }
        for sequence in 0..4 {
            assert_eq!(send(&connection, 7, sequence).await, ErrorCode::None);
        }
        let stored = records(&rig.fetch(&fetch_request("t", 0)).await);
        assert_eq!(Vec::from_iter(stored.into_iter().map(|(_, value)| value)), ["0", "1", "2", "3"]);
    });
}

/// librdkafka would start a new epoch, and store the unconfirmed records of all its partitions again.
#[test]
fn a_new_leader_reports_no_gap_that_its_own_rejection_has_caused() {
    with_broker(&[], async |rig: Rig| {
        let id = rig.topic("t", &[1, 2], &[]).await;
        let connection = rig.connect().await;
        for producer in [7, 8, 9] {
            assert_eq!(send(&connection, producer, 0).await, ErrorCode::None);
        }
        elect(&rig, id, 2).await;
        for producer in [7, 8] {
            assert_eq!(send(&connection, producer, 1).await, ErrorCode::NotLeaderOrFollower);
        }
        elect(&rig, id, 1).await;
        assert_eq!(send(&connection, 9, 2).await, ErrorCode::OutOfOrderSequenceNumber, "its own gap");
        assert_eq!(send(&connection, 7, 2).await, ErrorCode::NotLeaderOrFollower);
        for sequence in 1..4 {
            assert_eq!(send(&connection, 7, sequence).await, ErrorCode::None);
        }
        // This producer has given up its rejected batch.
        assert_eq!(send(&connection, 8, 2).await, ErrorCode::NotLeaderOrFollower);
        assert_eq!(send(&connection, 8, 2).await, ErrorCode::OutOfOrderSequenceNumber);
    });
}

#[test]
fn a_connection_with_too_many_rejected_batches_is_closed() {
    with_broker(&[], async |rig: Rig| {
        let connection = rig.connect().await;
        for producer in 0..=10_000 {
            assert_eq!(send(&connection, producer, 0).await, ErrorCode::UnknownTopicOrPartition);
        }
        assert!(connection.call(9, &request(0, 0)).await.is_err());
    });
}
