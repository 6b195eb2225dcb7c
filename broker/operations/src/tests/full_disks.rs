//! Tests inodes as space, and that moves and compaction respect the reserve.

use host::sim::DiskFaults;
use protocol::messages::DescribeLogDirsRequest;

use super::compacting::update;
use super::disk::{SMALL_SEGMENTS, fill};
use super::moving_logs::request_move;
use super::*;

const RESERVE: (&str, &str) = ("weir.log.dir.reserve.bytes", "100000");

#[test]
fn a_lack_of_inodes_stops_producers_and_shows_in_metrics_and_autoscaling() {
    with_broker_for(Duration::from_secs(600), &[], async |rig: Rig| {
        let limit =
            |capacity_inodes| DiskFaults { capacity_bytes: 1 << 40, capacity_inodes, ..Default::default() };
        rig.node.set_disk_faults(limit(400));
        // Each batch starts a segment.
        rig.topic("t", &[1], &[("segment.ms", "1")]).await;
        let mut response = PartitionProduceResponse::default();
        while response.error_code == 0 {
            response = rig.produce("t", 1, batch(&["x"]).to_bytes()).await;
            rig.sleep(1).await;
        }
        assert_eq!(code(response.error_code), ErrorCode::KafkaStorageError);
        rig.sleep(61).await;
        assert!(!rig.broker.log_dirs.all_offline());
        let value = async |name| {
            metrics::value(&rig.broker, &format!("{name}{{logDirectory=\"/data\"}}")).await.unwrap()
        };
        assert_eq!(value("weir_log_dir_inodes").await, 400.0);
        assert!((5.0..25.0).contains(&value("weir_log_dir_free_inodes").await));
        let dir = rig.call(4, &DescribeLogDirsRequest::default()).await.results.remove(0);
        assert!(dir.next_growth_bytes > 1 << 40 && dir.usable_bytes > 1 << 39, "{dir:?}");
        rig.node.set_disk_faults(limit(800));
        rig.sleep(2).await;
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::None);
    });
}

#[test]
fn a_move_that_does_not_fit_leaves_both_dirs_online() {
    with_broker(&[("log.dirs", "/data,/other"), RESERVE], async |rig: Rig| {
        rig.topic("t", &[1], SMALL_SEGMENTS).await;
        fill(&rig, "t", 30).await;
        let place = || rig.broker.replicas.all()[0].place().log_dir.clone();
        let to = if place().ends_with("data") { "/other" } else { "/data" };
        // The simulated dirs share one disk.
        for (free_bytes, moves) in [(2_000_000, false), (4_000_000, true)] {
            rig.node.set_disk_faults(DiskFaults::default());
            rig.sleep(2).await;
            rig.leave_free(free_bytes).await;
            assert_eq!(request_move(&rig, to, 0).await, ErrorCode::None);
            rig.sleep(5).await;
            assert_eq!(place() == std::path::Path::new(to), moves);
            assert!(rig.broker.log_dirs.all().all(|dir| !dir.is_offline() && !dir.room.is_short()));
        }
    });
}

#[test]
fn a_compaction_that_does_not_fit_frees_its_space_and_runs_when_there_is_more() {
    with_broker(&[RESERVE, ("log.cleaner.backoff.ms", "20000")], async |rig: Rig| {
        rig.topic("t", &[1], &[SMALL_SEGMENTS[0], ("cleanup.policy", "compact")]).await;
        for key in 0..9 {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            batch.append(0, Some(&[key]), Some(&[0; 104_000]), &[]);
            assert_eq!(rig.produce("t", 1, batch.finish().to_bytes()).await.error_code, 0);
        }
        for _ in 0..25 {
            assert_eq!(rig.produce("t", 1, update()).await.error_code, 0);
        }
        let size = || rig.broker.replicas.all()[0].measure().log.size_bytes;
        let before = size();
        rig.leave_free(600_000).await;
        rig.sleep(30).await;
        let dir = rig.broker.log_dirs.all().next().unwrap();
        assert!(
            size() == before && dir.room.free_bytes() > 590_000,
            "{} bytes are free",
            dir.room.free_bytes()
        );
        rig.node.set_disk_faults(DiskFaults::default());
        rig.sleep(30).await;
        assert!(size() < before / 2);
    });
}

#[test]
fn new_logs_wait_for_inodes() {
    with_broker(&[], async |rig: Rig| {
        let limit = |capacity_inodes| DiskFaults { capacity_inodes, ..Default::default() };
        rig.node.set_disk_faults(limit(200));
        rig.controller.create_topic("t", 100, &[1], &[]);
        rig.sleep(10).await;
        assert!(!rig.broker.log_dirs.all_offline());
        assert!((10..100).contains(&rig.broker.replicas.all().len()));
        rig.node.set_disk_faults(limit(2000));
        rig.sleep(5).await;
        assert_eq!(rig.broker.replicas.all().len(), 100);
    });
}

#[test]
fn deleting_all_records_frees_the_active_segment_of_a_full_disk() {
    with_broker(&[RESERVE, ("log.initial.task.delay.ms", "0")], async |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        fill(&rig, "t", 30).await;
        rig.leave_free(50_000).await;
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::KafkaStorageError);
        rig.broker.replicas.all()[0].delete_records(-1).await.unwrap();
        rig.sleep(8).await;
        assert_eq!(fill(&rig, "t", 1).await, ErrorCode::None);
    });
}
