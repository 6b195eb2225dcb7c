//! Tests free space, deletions, checkpoints and dynamic limits.

use std::path::Path;

use ::metadata::Record;
use futures_util::future::join;
use host::sim::DiskFaults;
use protocol::ids::{Offset, PartitionId};
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::{ConfigRecord, DeleteRecordsRequest, DeleteTopicsRequest};

use super::moving_logs::request_move;
use super::*;

impl Rig {
    /// Leaves `bytes` free on the disk and waits until the broker notices.
    pub(super) async fn leave_free(&self, bytes: u64) {
        const LARGE: u64 = 1 << 40;
        for capacity_bytes in [LARGE, 0] {
            let room = &self.broker.log_dirs.all().next().unwrap().room;
            let capacity_bytes = capacity_bytes.max(LARGE - room.free_bytes().min(LARGE) + bytes);
            self.node.set_disk_faults(DiskFaults { capacity_bytes, ..DiskFaults::default() });
            self.sleep(2).await;
        }
    }

    pub(super) async fn names(&self, dir: &str) -> Vec<String> {
        let dir = std::path::PathBuf::from(dir);
        self.broker
            .host
            .disk(std::path::Path::new("/data"))
            .run(move |fs| fs.list(&dir))
            .await
            .unwrap()
            .unwrap()
    }

    pub(super) async fn sleep(&self, seconds: u64) {
        self.broker.host.clock().sleep(Duration::from_secs(seconds)).await;
    }

    pub(super) fn set_of_all_brokers(&self, name: &str, value: &str) {
        self.controller.append(vec![Record::from(ConfigRecord {
            resource_type: 4,
            name: Str::from(name),
            value: Some(Str::from(value)),
            ..Default::default()
        })]);
    }

    pub(super) async fn delete_records(&self, topic: &str, offset: i64) {
        let partition = DeleteRecordsPartition { partition_index: 0, offset, ..Default::default() };
        let topic =
            DeleteRecordsTopic { name: Str::from(topic), partitions: vec![partition], ..Default::default() };
        let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
        let response = self.call(2, &request).await;
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
    }
}

/// The smallest segments that Kafka allows take ten of the batches of `fill`.
pub(super) const SMALL_SEGMENTS: &[(&str, &str)] = &[("segment.bytes", "1048576")];

pub(super) async fn fill(rig: &Rig, topic: &str, batches: usize) -> ErrorCode {
    let value = "x".repeat(104_000);
    for _ in 0..batches {
        let response = rig.produce(topic, 1, batch(&[&value]).to_bytes()).await;
        if response.error_code != 0 {
            return code(response.error_code);
        }
    }
    ErrorCode::None
}

#[test]
fn only_producers_wait_while_disk_space_is_low() {
    with_broker(&[("weir.log.dir.reserve.bytes", "1000")], async |rig: Rig| {
        rig.topic("t", &[1], SMALL_SEGMENTS).await;
        rig.topic("u", &[1], SMALL_SEGMENTS).await;
        assert_eq!(fill(&rig, "t", 40).await, ErrorCode::None);
        rig.leave_free(1200).await;
        assert_eq!(rig.produce("u", 1, batch(&["x"]).to_bytes()).await.error_code, 0);
        rig.leave_free(900).await;
        let refused = rig.produce("u", 1, batch(&["x"]).to_bytes()).await;
        assert_eq!(code(refused.error_code), ErrorCode::KafkaStorageError);
        assert!(ErrorCode::KafkaStorageError.is_retriable());
        assert!(refused.error_message.unwrap().contains("bytes left"));
        assert_eq!(records(&rig.fetch(&fetch_request("t", 39)).await).len(), 1, "reads go on");
        // Deletion frees space immediately: the delete delay does not apply while space is low.
        rig.delete_records("t", 35).await;
        rig.sleep(2).await;
        assert_eq!(fill(&rig, "u", 1).await, ErrorCode::None, "it recovers by itself");
        assert!(!rig.broker.log_dirs.all_offline());
    });
}

#[test]
fn retention_runs_immediately_when_disk_space_becomes_low() {
    let never = [("log.retention.check.interval.ms", "3600000"), ("weir.log.dir.reserve.bytes", "1000")];
    with_broker(&never, async |rig: Rig| {
        rig.topic("t", &[1], &[SMALL_SEGMENTS[0], ("retention.bytes", "1")]).await;
        // The first round of retention is over.
        rig.sleep(60).await;
        assert_eq!(fill(&rig, "t", 40).await, ErrorCode::None);
        assert_eq!(rig.fetch(&fetch_request("t", 39)).await.log_start_offset, 0);
        rig.leave_free(900).await;
        assert!(rig.fetch(&fetch_request("t", 39)).await.log_start_offset > 0);
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::None);
    });
}

#[test]
fn the_log_dir_of_a_replica_is_reported_to_the_controller() {
    with_broker(&[("log.dirs", "/data,/other")], async |rig: Rig| {
        let topic_id = rig.controller.create_topic("t", 4, &[1], &[]);
        rig.sleep(2).await;
        let image = rig.controller.image();
        let response: Vec<_> = (0..4)
            .map(|index| {
                image.topics.by_id(topic_id).unwrap().partition(index).unwrap().directory(1).unwrap()
            })
            .collect();
        let lies_in: Vec<_> =
            rig.broker.replicas.all().iter().map(|partition| partition.place().directory_id).collect();
        assert_eq!(response, lies_in);
        let dirs = &rig.broker.link.identity.log_dirs;
        assert!(dirs.len() == 2 && dirs.iter().all(|dir| response.contains(dir)), "both are used");
    });
}

#[test]
fn a_future_replica_is_created_in_the_requested_log_dir() {
    with_broker(&[("log.dirs", "/data,/other")], async |rig: Rig| {
        assert_eq!(request_move(&rig, "/nowhere", 0).await, ErrorCode::LogDirNotFound);
        for index in 0..4 {
            assert_eq!(request_move(&rig, "/other", index).await, ErrorCode::UnknownTopicOrPartition);
        }
        rig.controller.create_topic("t", 4, &[1], &[]);
        rig.sleep(2).await;
        let partitions = rig.broker.replicas.all();
        assert!(partitions.len() == 4 && partitions.iter().all(|p| p.place().log_dir == Path::new("/other")));
        assert_eq!(request_move(&rig, "/other", 0).await, ErrorCode::None, "it is there");
        rig.broker.log_dirs.set_offline(Path::new("/other"), "the test says so");
        assert_eq!(request_move(&rig, "/other", 0).await, ErrorCode::KafkaStorageError);
        assert_eq!(request_move(&rig, "/data", 0).await, ErrorCode::KafkaStorageError, "its log is offline");
    });
}

#[test]
fn deleted_segments_keep_their_files_for_a_while() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[SMALL_SEGMENTS[0], ("file.delete.delay.ms", "5000")]).await;
        fill(&rig, "t", 25).await;
        let count = async |suffix: &str| {
            rig.names("/data/t-0").await.iter().filter(|name| name.ends_with(suffix)).count()
        };
        assert_eq!(count(".log").await, 3);
        rig.delete_records("t", 15).await;
        assert_eq!((count(".log").await, count(".log.deleted").await), (2, 1));
        rig.sleep(4).await;
        assert_eq!(count(".log.deleted").await, 1);
        rig.sleep(2).await;
        assert_eq!((count(".log").await, count(".deleted").await), (2, 0));
    });
}

#[test]
fn a_deleted_topic_keeps_its_files_for_a_while() {
    with_broker(&[("log.segment.delete.delay.ms", "5000")], async |rig: Rig| {
        let id = rig.topic("t", &[1], &[]).await;
        fill(&rig, "t", 1).await;
        rig.delete(id).await;
        let left = async || rig.names("/data").await.iter().filter(|name| name.ends_with("-delete")).count();
        rig.sleep(1).await;
        assert_eq!((left().await, rig.names("/data").await.contains(&"t-0".to_owned())), (1, false));
        rig.sleep(5).await;
        assert_eq!(left().await, 0);
    });
}

#[test]
fn a_topic_that_is_deleted_while_it_is_flushed_does_not_take_the_log_dir_with_it() {
    with_broker(&[], async |rig: Rig| {
        let topic_id = rig.topic("t", &[1], &[("weir.flush.on.acknowledge", "true")]).await;
        let partition = rig.broker.replicas.find(PartitionId { topic_id, partition: 0 }).unwrap();
        let slow = DiskFaults { delay_max: Duration::from_millis(500), ..DiskFaults::default() };
        rig.node.set_disk_faults(slow);
        let delete_meanwhile = async {
            while partition.offsets().log_end < Offset(1) {
                rig.broker.host.clock().sleep(Duration::from_millis(1)).await;
            }
            rig.delete(topic_id).await;
        };
        let (response, ()) = join(rig.produce("t", 1, batch(&["a"]).to_bytes()), delete_meanwhile).await;
        assert_ne!(code(response.error_code), ErrorCode::None, "it was not made durable");
        rig.node.set_disk_faults(DiskFaults::default());
        assert!(!rig.broker.log_dirs.all_offline());
        rig.topic("u", &[1], &[]).await;
        assert_eq!(fill(&rig, "u", 1).await, ErrorCode::None);
    });
}

#[test]
fn topics_are_not_deleted_where_that_is_switched_off() {
    with_broker(&[("delete.topic.enable", "false")], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        for (version, error) in [(1, ErrorCode::InvalidRequest), (3, ErrorCode::TopicDeletionDisabled)] {
            let request = DeleteTopicsRequest { topic_names: vec![Str::from("t")], ..Default::default() };
            let response = rig.call(version, &request).await;
            assert_eq!(code(response.responses[0].error_code), error, "v{version}");
        }
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::None);
    });
}

#[test]
fn each_checkpoint_is_written_at_its_interval() {
    let intervals = [
        ("replica.high.watermark.checkpoint.interval.ms", "2000"),
        ("log.flush.offset.checkpoint.interval.ms", "20000"),
    ];
    with_broker(&intervals, async |rig: Rig| {
        rig.topic("t", &[1], &[("weir.flush.on.acknowledge", "true")]).await;
        fill(&rig, "t", 3).await;
        let written = async |name: &str| {
            let path = std::path::PathBuf::from("/data").join(name);
            let disk = rig.broker.host.disk(std::path::Path::new("/data"));
            let read = disk.run(move |fs| fs.read_to_end(&path)).await.unwrap();
            String::from_utf8(read.unwrap_or_default()).unwrap().contains("t 0 3")
        };
        let (high_watermarks, recovery_points) =
            ("replication-offset-checkpoint", "recovery-point-offset-checkpoint");
        rig.sleep(3).await;
        assert!(written(high_watermarks).await && !written(recovery_points).await);
        rig.sleep(20).await;
        assert!(written(recovery_points).await);
    });
}

#[test]
fn records_are_flushed_in_time_when_nothing_follows_them() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[("flush.ms", "3000")]).await;
        fill(&rig, "t", 1).await;
        let flushed = || rig.broker.replicas.all()[0].checkpoint().recovery_point;
        rig.sleep(1).await;
        assert_eq!(flushed(), 0, "not before it is asked for");
        rig.sleep(2).await;
        assert_eq!(flushed(), 1);
    });
}

#[test]
fn a_long_tail_is_flushed_and_checkpointed() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("long", &[1], &[]).await;
        rig.topic("short", &[1], &[]).await;
        assert_eq!(fill(&rig, "short", 1).await, ErrorCode::None);
        let large = "x".repeat(1_000_000);
        for _ in 0..34 {
            assert_eq!(rig.produce("long", 1, batch(&[&large]).to_bytes()).await.error_code, 0);
        }
        rig.sleep(12).await;
        let disk = rig.broker.host.disk(Path::new("/data"));
        let path = Path::new("/data/recovery-point-offset-checkpoint");
        let response = disk.run(move |fs| fs.read_to_end(path)).await.unwrap().expect("written");
        let response = String::from_utf8(response).unwrap();
        assert!(response.contains("long 0 34") && response.contains("short 0 0"), "{response}");
    });
}

#[test]
fn concurrent_flushes_are_all_durable() {
    with_broker(&[], async |rig: Rig| {
        let topics = ["a", "b", "c"];
        for topic in topics {
            rig.topic(topic, &[1], &[("weir.flush.on.acknowledge", "true"), SMALL_SEGMENTS[0]]).await;
        }
        let connection = rig.connect().await;
        let mut pending = Vec::new();
        for n in 0..60 {
            let request = produce_request(topics[n % 3], -1, batch(&[&"x".repeat(950)]).to_bytes());
            pending.push(connection.submit(9, &request).await.unwrap());
        }
        for response in pending {
            response.await.expect("answered");
        }
        for partition in rig.broker.replicas.all() {
            let checkpoint = partition.checkpoint();
            assert_eq!((checkpoint.recovery_point, checkpoint.high_watermark), (20, 20));
        }
    });
}

#[test]
fn requests_are_appended_during_a_flush_and_acknowledged_after_their_own() {
    for setting in [("weir.flush.on.acknowledge", "true"), ("flush.messages", "1")] {
        with_broker(&[], async move |rig: Rig| {
            rig.topic("t", &[1], &[setting]).await;
            assert_eq!(fill(&rig, "t", 1).await, ErrorCode::None);
            let (partition, connection) = (rig.broker.replicas.all().remove(0), rig.connect().await);
            let stall = Duration::from_millis(50);
            rig.node.set_disk_faults(DiskFaults {
                stalls_per_million: 1_000_000,
                stall,
                ..DiskFaults::default()
            });
            let mut pending = Vec::new();
            for _ in 0..5 {
                let request = produce_request("t", 1, batch(&["a"]).to_bytes());
                pending.push(connection.submit(9, &request).await.unwrap());
            }
            for (offset, response) in (1..).zip(pending) {
                response.await.expect("answered");
                assert!(partition.checkpoint().recovery_point > offset);
                assert!(partition.offsets().log_end > Offset(2), "the second request has waited for a flush");
            }
        });
    }
}

#[test]
fn records_are_flushed_although_their_producer_has_left() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[("weir.flush.on.acknowledge", "true")]).await;
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::None);
        let (partition, connection) = (rig.broker.replicas.all().remove(0), rig.connect().await);
        let stall = Duration::from_millis(50);
        rig.node.set_disk_faults(DiskFaults {
            stalls_per_million: 1_000_000,
            stall,
            ..DiskFaults::default()
        });
        let request = produce_request("t", -1, batch(&["a"]).to_bytes());
        let pending = connection.submit(9, &request).await.unwrap();
        while partition.offsets().log_end < Offset(2) {
            rig.broker.host.clock().sleep(Duration::from_millis(1)).await;
        }
        drop(pending);
        drop(connection);
        rig.sleep(7).await;
        assert_eq!(partition.offsets().high_watermark, Offset(2));
    });
}

#[test]
fn a_failed_flush_fails_its_requests_and_the_log_dir() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[("weir.flush.on.acknowledge", "true")]).await;
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::None);
        rig.node.set_disk_faults(DiskFaults { sync_errors_per_million: 1_000_000, ..DiskFaults::default() });
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::NotEnoughReplicasAfterAppend, "it may be there");
        rig.node.set_disk_faults(DiskFaults::default());
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::KafkaStorageError, "it is not tried again");
        assert!(rig.broker.log_dirs.all_offline());
    });
}

#[test]
fn too_many_open_files_fail_a_request_and_not_the_log_dir() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[("weir.flush.on.acknowledge", "true")]).await;
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::None);
        let partition = rig.broker.replicas.all().remove(0);
        // The log has been idle, so its files are closed.
        let disk = rig.broker.host.disk(Path::new("/data"));
        disk.run(move |_| partition.log().rest()).await.unwrap();
        rig.node.set_disk_faults(DiskFaults { open_errors_per_million: 1_000_000, ..DiskFaults::default() });
        let read = rig.fetch(&fetch_request("t", 0)).await;
        assert_eq!(code(read.error_code), ErrorCode::KafkaStorageError);
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::KafkaStorageError);
        rig.controller.create_topic("later", 1, &[1], &[]);
        rig.sleep(70).await;
        rig.node.set_disk_faults(DiskFaults::default());
        rig.sleep(2).await;
        assert!(!rig.broker.log_dirs.all_offline());
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::None);
        assert_eq!(records(&rig.fetch(&fetch_request("t", 0)).await).len(), 2);
        assert_eq!(fill(&rig, "later", 1).await, ErrorCode::None);
    });
}

#[test]
fn preallocated_segments_take_no_room() {
    with_broker(&[("weir.log.dir.reserve.bytes", "0")], async |rig: Rig| {
        rig.node.set_disk_faults(DiskFaults { capacity_bytes: 300_000, ..DiskFaults::default() });
        rig.topic("t", &[1], &[("preallocate", "true"), SMALL_SEGMENTS[0]]).await;
        assert_eq!(fill(&rig, "t", 2).await, ErrorCode::None);
        assert_eq!(records(&rig.fetch(&fetch_request("t", 0)).await).len(), 2);
    });
}

#[test]
fn limits_on_connections_change_while_it_runs() {
    with_broker(&[("max.connections.per.ip", "1")], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        let first = rig.connect().await;
        let request = produce_request("t", 1, batch(&["a"]).to_bytes());
        assert!(first.call(9, &request).await.is_ok());
        assert!(rig.try_call(9, &request).await.is_err(), "one from each address");
        rig.set_of_all_brokers("max.connections.per.ip", "2");
        rig.sleep(1).await;
        assert!(rig.try_call(9, &request).await.is_ok());
        rig.set_of_all_brokers("max.connections.per.ip.overrides", "localhost:1,10.0.0.1:1");
        assert!(first.call(9, &request).await.is_ok(), "a lower limit closes nothing");
    });
}

#[test]
fn a_listener_has_its_own_limit_of_connections() {
    const LIMIT: &str = "listener.name.public.max.connections";
    let listeners = ("listeners", "PUBLIC://broker:0,PLAINTEXT://broker:1234");
    let protocols =
        ("listener.security.protocol.map", "PUBLIC:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT");
    with_broker(&[listeners, protocols, (LIMIT, "1")], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        let request = produce_request("t", 1, batch(&["a"]).to_bytes());
        let is_served = async |connection: &Connection| {
            rig.host.clock().timeout(Duration::from_secs(5), connection.call(9, &request)).await.is_ok()
        };
        let (first, second) = (rig.connect().await, rig.connect().await);
        assert!(is_served(&first).await && !is_served(&second).await);
        let stream = rig.host.net().connect("broker:1234").await.unwrap();
        let other = Connection::start(&rig.host, stream, "broker", ConnectionOptions::default());
        assert!(is_served(&other).await, "another listener");
        rig.set_of_all_brokers(LIMIT, "2");
        assert!(is_served(&second).await);
    });
}

#[test]
fn a_log_dir_is_remembered_for_a_partition_that_is_on_other_brokers() {
    with_broker(&[("log.dirs", "/data,/other")], async |rig: Rig| {
        rig.controller.create_topic("t", 1, &[2], &[]);
        rig.sleep(2).await;
        assert_eq!(request_move(&rig, "/other", 0).await, ErrorCode::ReplicaNotAvailable);
    });
}
