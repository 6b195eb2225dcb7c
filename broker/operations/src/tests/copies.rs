//! Tests which writes the leader of a mirrored topic accepts.

use ::metadata::Record;
use mirrors::local_copy::{self, MirrorError, MirroredRecords};
use protocol::ids::{LeaderEpoch, Offset, PartitionId, ProducerId};
use protocol::messages::ConfigRecord;
use replica::partition::waiters::Isolation;
use replica::partition::{LeaderError, ReadError, ReadRequest};
use settings::write_policy::CopyEnd;

use super::*;

/// Appends the records of a source's response to a topic without records.
pub(super) async fn copy(rig: &Rig, topic: Uuid, records: Bytes) -> Result<(), MirrorError> {
    let all = rig.broker.replicas.all();
    let partition = all.into_iter().find(|partition| partition.id.topic_id == topic).expect("it is there");
    let (image, now_ms) = (rig.broker.metadata.applied(), rig.broker.host.clock().wall_ms());
    partition.settings(&image, &rig.broker.config.server, 1);
    let leader_epoch = partition.leader_epoch();
    let mirrored = MirroredRecords { leader_epoch, log_end: Offset::ZERO, records, now_ms };
    local_copy::append(&partition, mirrored).await
}

/// The first batch of a transaction.
pub(super) fn open_transaction(rig: &Rig) -> Bytes {
    let mut open = BatchBuilder::new(BatchOptions {
        transactional: true,
        producer_id: ProducerId(7),
        producer_epoch: 0,
        base_sequence: 0,
        leader_epoch: LeaderEpoch(0),
        ..Default::default()
    });
    open.append(rig.broker.host.clock().wall_ms(), None, Some(b"open"), &[]);
    open.finish().to_bytes()
}

#[test]
fn records_of_a_kafka_before_0_11_are_rejected_with_a_remedy() {
    with_broker(&[], async |rig: Rig| {
        let topic = rig.topic("t", &[1], &[("weir.mirror", "source")]).await;
        let mut old = batch(&["a"]).to_bytes().to_vec();
        old[16] = 1;
        let refused =
            copy(&rig, topic, old.into()).await.expect_err("it cannot be kept as it is").to_string();
        assert!(refused.contains("from offset 0 on") && refused.contains("topics.exclude"), "{refused}");
    });
}

#[test]
fn readers_wait_for_records_that_are_copied_again() {
    with_broker(&[], async |rig: Rig| {
        let topic = rig.topic("t", &[1], &[("weir.mirror", "source")]).await;
        copy(&rig, topic, batch(&["a", "b"]).to_bytes()).await.expect("appended");
        let all = rig.broker.replicas.all();
        let partition =
            all.into_iter().find(|partition| partition.id.topic_id == topic).expect("it is there");
        let read = async |offset: i64| {
            let request = ReadRequest {
                offset: Offset(offset),
                leader_epoch: -1,
                last_fetched_epoch: -1,
                isolation: Isolation::ReadUncommitted,
                follower: None,
                leader_only: true,
                bytes_max: 1000,
                at_least_one: true,
                whole_batches: false,
                checks_crcs: false,
                takes_references: false,
            };
            partition.read(request).await.expect_err("it is beyond the end")
        };
        assert!(matches!(read(3).await, ReadError::OutOfRange));
        local_copy::copy_again(&partition, partition.leader_epoch(), Offset::ZERO).await.expect("emptied");
        assert!(!partition.awaits_followers(), "it has none");
        // On this error a client retries instead of resetting its offset.
        assert!(matches!(read(2).await, ReadError::Leader(LeaderError::NotLeader)));
        assert!(matches!(read(3).await, ReadError::OutOfRange));
    });
}

#[test]
fn the_markers_of_a_cut_over_are_committed_when_only_flushed_records_count() {
    with_broker(&[], async |rig: Rig| {
        let configs = [("weir.mirror", "source"), ("weir.flush.on.acknowledge", "true")];
        let topic = rig.topic("t", &[1], &configs).await;
        copy(&rig, topic, open_transaction(&rig)).await.expect("appended");
        let id = PartitionId { topic_id: topic, partition: 0 };
        let partition = rig.broker.replicas.find(id).expect("it is there");
        let end =
            local_copy::end(&partition, partition.leader_epoch(), 1).await.expect("the marker is written");
        assert_eq!((end, partition.offsets().high_watermark), (Offset(2), Offset(2)));
    });
}

#[test]
fn a_request_with_older_metadata_does_not_resume_a_frozen_copy() {
    with_broker(&[], async |rig: Rig| {
        let topic_id = rig.topic("t", &[1], &[("weir.mirror", "source")]).await;
        let (broker, clock) = (&rig.broker, rig.broker.host.clock());
        let older = broker.metadata.current();
        let config = |(name, value): (&str, &str)| {
            Record::from(ConfigRecord {
                resource_type: 2,
                resource_name: "t".into(),
                name: name.into(),
                value: Some(value.into()),
                ..Default::default()
            })
        };
        let changes = [("weir.mirror.end", "frozen"), ("weir.flush.on.acknowledge", "true")];
        rig.controller.append(changes.map(config).into());
        clock.sleep(Duration::from_secs(1)).await;
        let partition = broker.replicas.find(PartitionId { topic_id, partition: 0 }).expect("it is there");
        local_copy::freeze(&partition, partition.leader_epoch()).await.expect("frozen");

        let settings = partition.settings(&older, &broker.config.server, 1);
        assert!(settings.flush_on_acknowledge);
        assert_eq!(local_copy::ending(&partition,), Some((CopyEnd::Frozen, true)));
        assert!(partition.forward_produce().is_none());
    });
}
