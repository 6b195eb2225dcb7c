//! Tests moves between log dirs during reads and writes, and across a crash.

use std::path::PathBuf;

use host::sim::CrashKind;
use protocol::ids::PartitionId;
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};

use super::disk::{SMALL_SEGMENTS, fill};
use super::logs_out_of_reach::two_dirs;
use super::*;

/// Requests a move of a partition of `t` to a log dir.
pub(super) async fn request_move(rig: &Rig, dir: &str, partition: i32) -> ErrorCode {
    let topic = AlterReplicaLogDirTopic { name: Str::from("t"), partitions: vec![partition] };
    let dir = AlterReplicaLogDir { path: Str::from(dir), topics: vec![topic] };
    let response = rig.call(2, &AlterReplicaLogDirsRequest { dirs: vec![dir], ..Default::default() }).await;
    let result = &response.results[0];
    assert_eq!((result.topic_name.as_str(), result.partitions[0].partition_index), ("t", partition));
    code(result.partitions[0].error_code)
}

impl Rig {
    fn log_dir(&self, id: Uuid) -> PathBuf {
        let id = PartitionId { topic_id: id, partition: 0 };
        self.broker.replicas.find(id).expect("a replica").place().log_dir.clone()
    }

    /// Every record of `t`.
    async fn all_records(&self) -> Vec<(i64, String)> {
        let mut all: Vec<(i64, String)> = Vec::new();
        loop {
            let next = all.last().map_or(0, |(offset, _)| offset + 1);
            let data = self.fetch(&fetch_request("t", next)).await;
            assert_eq!(code(data.error_code), ErrorCode::None);
            let found = records(&data);
            if found.is_empty() {
                return all;
            }
            all.extend(found);
        }
    }

    /// The log dirs that contain files of `t`.
    async fn places(&self) -> Vec<&'static str> {
        let mut places = Vec::new();
        for dir in ["/data", "/other"] {
            if self.names(dir).await.iter().any(|name| name.starts_with("t-0")) {
                places.push(dir);
            }
        }
        places
    }
}

fn other(log_dir: &std::path::Path) -> &'static str {
    if log_dir.ends_with("data") { "/other" } else { "/data" }
}

async fn write(rig: &Rig, written: &mut Vec<(i64, String)>, count: usize) {
    for _ in 0..count {
        let value = format!("{}{}", written.len(), "x".repeat(20_000));
        let response = rig.produce("t", -1, batch(&[&value]).to_bytes()).await;
        assert_eq!(response.error_code, 0);
        written.push((response.base_offset, value));
    }
}

#[test]
fn a_replica_moves_during_writes_and_is_reported_to_the_controller() {
    with_broker(&[("log.dirs", "/data,/other")], async |rig: Rig| {
        let id = rig.topic("t", &[1], SMALL_SEGMENTS).await;
        let (from, mut written) = (rig.log_dir(id), Vec::new());
        write(&rig, &mut written, 120).await;
        rig.delete_records("t", 60).await;
        assert_eq!(request_move(&rig, other(&from), 0).await, ErrorCode::None);
        write(&rig, &mut written, 60).await;
        rig.sleep(5).await;
        assert_eq!(rig.log_dir(id), PathBuf::from(other(&from)));
        write(&rig, &mut written, 10).await;
        let start = rig.fetch(&fetch_request("t", 59)).await;
        assert_eq!(code(start.error_code), ErrorCode::OffsetOutOfRange, "deleted records stay deleted");
        let mut left = Vec::new();
        while left.last().is_none_or(|(offset, _)| offset + 1 < 190) {
            let next = left.last().map_or(60, |(offset, _): &(i64, String)| offset + 1);
            left.extend(records(&rig.fetch(&fetch_request("t", next)).await));
        }
        assert!(left == written[60..], "the same records at the same offsets");
        assert_eq!(rig.places().await, [other(&from)], "nothing is left where it was");
        let response = rig.controller.image().topics.by_id(id).unwrap().partition(0).unwrap().directory(1);
        let place = rig.broker.replicas.all()[0].place();
        assert_eq!(response, Some(place.directory_id));
    });
}

#[test]
fn a_move_is_delayed_described_and_cancelled() {
    with_broker(&[("log.dirs", "/data,/other")], async |rig: Rig| {
        let id = rig.topic("t", &[1], SMALL_SEGMENTS).await;
        assert_eq!(fill(&rig, "t", 90).await, ErrorCode::None);
        rig.set_of_all_brokers("replica.alter.log.dirs.io.max.bytes.per.second", "1000");
        rig.sleep(1).await;
        let from = rig.log_dir(id);
        assert_eq!(request_move(&rig, other(&from), 0).await, ErrorCode::None);
        rig.sleep(5).await;
        assert_eq!(rig.log_dir(id), from, "it would take hours");
        let response =
            rig.call(4, &DescribeLogDirsRequest { topics: None, ..Default::default() }).await.results;
        let there = response.iter().find(|dir| dir.log_dir.as_str() == other(&from)).unwrap();
        let future = &there.topics[0].partitions[0];
        assert!(future.is_future_key && future.offset_lag > 0 && future.partition_size > 0, "{future:?}");
        assert_eq!(request_move(&rig, from.to_str().unwrap(), 0).await, ErrorCode::None);
        rig.sleep(5).await;
        assert_eq!(rig.places().await, [from.to_str().unwrap()]);
        assert_eq!(rig.log_dir(id), from);
    });
}

#[test]
fn a_cordoned_log_dir_takes_no_new_replicas_and_keeps_those_that_it_has() {
    with_broker(&[("log.dirs", "/data,/other")], async |rig: Rig| {
        let id = rig.topic("t", &[1], &[]).await;
        let from = rig.log_dir(id);
        let cordoned = from.to_str().unwrap();
        rig.set_of_all_brokers("cordoned.log.dirs", cordoned);
        rig.sleep(1).await;
        for n in 0..4 {
            let new = rig.topic(["u", "v", "w", "x"][n], &[1], &[]).await;
            assert_eq!(rig.log_dir(new), PathBuf::from(other(&from)));
        }
        assert_eq!((rig.log_dir(id), fill(&rig, "t", 1).await), (from.clone(), ErrorCode::None));
        let response =
            rig.call(5, &DescribeLogDirsRequest { topics: None, ..Default::default() }).await.results;
        let described = |dir: &str| {
            response.iter().find(|response| response.log_dir.as_str() == dir).unwrap().is_cordoned
        };
        assert_eq!((described(cordoned), described(other(&from))), (true, false));
    });
}

#[test]
fn a_cordoned_log_dir_is_released_once_it_is_empty_and_used_again_afterwards() {
    with_broker(&[("log.dirs", "/data,/other"), ("file.delete.delay.ms", "0")], async |rig: Rig| {
        let id = rig.topic("t", &[1], &[]).await;
        let from = rig.log_dir(id);
        let (cordoned, kept) = (from.to_str().unwrap(), other(&from));
        let is_released = || rig.broker.log_dirs.dir(&from).unwrap().is_released();
        rig.set_of_all_brokers("cordoned.log.dirs", cordoned);
        rig.sleep(8).await;
        assert!(!is_released(), "a replica is in it");
        assert_eq!(request_move(&rig, kept, 0).await, ErrorCode::None);
        rig.sleep(12).await;
        assert!(is_released());
        assert_eq!(request_move(&rig, cordoned, 0).await, ErrorCode::InvalidReplicaAssignment);
        let before = rig.names(cordoned).await;
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::None);
        rig.sleep(62).await;
        assert_eq!(rig.names(cordoned).await, before, "nothing is written there");

        rig.set_of_all_brokers("cordoned.log.dirs", "");
        rig.sleep(10).await;
        assert!(!is_released());
        assert_eq!(request_move(&rig, cordoned, 0).await, ErrorCode::None);
        rig.sleep(10).await;
        assert_eq!(rig.log_dir(id), from);
    });
}

/// Crashes at some moment of a move. Every acknowledged record is there afterwards, once, in one log dir.
async fn crash_in_a_move(seed: u64, controller: Host, node: host::sim::Node, driver: Host) {
    let (controller, handle) = TestController::start(&controller).await;
    let controllers = super::controllers(&handle);
    let broker = BrokerServer::start(&node.host(), two_dirs(), controllers.clone()).await.expect("started");
    broker.ready().await;
    let mut rig = Rig { controller, broker, controllers, node, host: driver };
    let kind = if seed.is_multiple_of(2) { CrashKind::Process } else { CrashKind::Power };
    let flushes = ("weir.flush.on.acknowledge", if kind == CrashKind::Power { "true" } else { "false" });
    let id = rig.topic("t", &[1], &[SMALL_SEGMENTS[0], flushes]).await;
    let mut written = Vec::new();
    write(&rig, &mut written, 60).await;
    let from = rig.log_dir(id);
    assert_eq!(request_move(&rig, other(&from), 0).await, ErrorCode::None);
    write(&rig, &mut written, (seed / 2 % 12) as usize).await;
    rig.host.clock().sleep(Duration::from_micros(seed * 7919 % 30_000)).await;
    rig.node.crash(kind);
    let again = rig.node.restart();
    rig.broker =
        BrokerServer::start(&again, two_dirs(), rig.controllers.clone()).await.expect("started again");
    rig.broker.ready().await;
    write(&rig, &mut written, 5).await;
    rig.sleep(5).await;
    assert!(rig.all_records().await == written, "seed {seed}: acknowledged records are there, once");
    assert_eq!(rig.places().await.len(), 1, "seed {seed}");
}

#[test]
fn sim_a_crash_in_a_move_loses_nothing_and_leaves_one_log() {
    for seed in 0..120 {
        let world = World::new(seed);
        let (controller, node, driver) =
            (world.node("controller").host(), world.node("broker"), world.host());
        world.block_on(LIMIT, crash_in_a_move(seed, controller, node, driver)).expect("it ends");
    }
}

#[test]
fn a_moving_replica_is_always_listed_once_as_the_current_one() {
    with_broker(&[("log.dirs", "/data,/other")], async |rig: Rig| {
        let id = rig.topic("t", &[1], &[]).await;
        write(&rig, &mut Vec::new(), 1).await;
        let delay_max = Duration::from_millis(20);
        rig.node.set_disk_faults(host::sim::DiskFaults { delay_max, ..Default::default() });
        for _ in 0..20 {
            let to = other(&rig.log_dir(id));
            assert_eq!(request_move(&rig, to, 0).await, ErrorCode::None);
            loop {
                let dirs =
                    rig.call(4, &DescribeLogDirsRequest { topics: None, ..Default::default() }).await.results;
                let places = |is_future: bool| -> Vec<&str> {
                    let replicas = dirs.iter().flat_map(|dir| {
                        let all = dir.topics.iter().flat_map(|topic| &topic.partitions);
                        all.map(move |replica| (dir.log_dir.as_str(), replica.is_future_key))
                    });
                    replicas.filter(|(_, is)| *is == is_future).map(|(dir, _)| dir).collect()
                };
                if places(false) == [to] && places(true).is_empty() {
                    break;
                }
                assert_eq!((places(false), places(true)), (vec![other(to.as_ref())], vec![to]));
            }
            rig.sleep(1).await;
        }
    });
}
