//! The copy delay: what bundles cost, what a restore finds in them, and when records leave them.

use bucket::Operation;
use bucket::sim::{Fault, Faults, Outage};
use futures_util::future::join_all;
use protocol::ErrorCode;
use protocol::batch::BatchOptions;
use protocol::ids::ProducerId;
use protocol::messages::OffsetCommitRequest;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use tests::sim::Broken;
use tests::sim::connections::{RETRY_TIMEOUT, Route};
use tests::sim::invariants::tiered_logs;
use tests::sim::tiered::{requests, restored};
use tiered::backup::BackupKeys;
use tiered::restore::{
    Found, Obstacle, Plan, PointQuery, Selection, cluster_sources, find_point, group_offsets,
};

use super::case::{
    BACKED_UP, Case, HOUR, Log, ONE_BROKER, Setup, TOPIC, TWO_REPLICAS, simulate, simulate_seed,
};

const DELAY: &str = "weir.remote.copy.max.delay.ms";
const SETTINGS: &[(&str, &str)] = &[(DELAY, "2000"), ("weir.remote.backup.interval.ms", "1000")];
const LARGE_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "100000000");
const CONFIGS: &[(&str, &str)] = &[LARGE_SEGMENTS, ("unclean.leader.election.enable", "true")];
const BUNDLED: Setup = Setup { settings: SETTINGS, configs: CONFIGS, ..ONE_BROKER };
const REPLICATED: Setup = Setup { settings: SETTINGS, configs: CONFIGS, ..TWO_REPLICAS };

impl Case {
    async fn plan(&self, selection: Selection) -> Plan {
        let source = restored::source(self.id, selection, false);
        restored::plan(&self.cluster, &self.endpoints.host, &source, self.id.partition).await
    }

    async fn restore(&self, plan: &Plan) -> Log {
        let source = restored::source(self.id, Selection::Live, false);
        restored::records(&self.cluster, &self.endpoints.host, &source, plan).await
    }

    async fn restored(&self) -> Log {
        self.restore(&self.plan(Selection::Live).await).await
    }

    fn lineage(&self) -> String {
        self.cluster.committed().unwrap().image.topics.id("__consumer_offsets").unwrap().to_string()
    }

    async fn point(&self, time_ms: i64) -> Found {
        let (bucket, query) =
            (self.cluster.store.bucket(&self.endpoints.host), PointQuery { time_ms, ..Default::default() });
        find_point(&bucket, &tiered_logs::layout(), &self.lineage(), &query).await.unwrap()
    }

    async fn restored_at(&self, time_ms: i64) -> Log {
        let point = self.point(time_ms).await.point.unwrap();
        assert_eq!(point.time_ms, time_ms);
        self.restore(&point.plans[&self.id.topic_id.to_string()][0]).await
    }

    /// Oldest first, for each broker.
    fn bundles(&self) -> Vec<String> {
        self.cluster.store.keys().into_iter().filter(|key| key.ends_with(".bundle")).collect()
    }

    /// The number of bundles with the record at this offset.
    fn copies_of(&self, offset: i64) -> usize {
        let value = self.written(offset..offset + 1).remove(0).1;
        let has_it = |key: &&String| {
            String::from_utf8_lossy(&self.cluster.store.object(key).unwrap()).contains(&value)
        };
        self.bundles().iter().filter(has_it).count()
    }

    /// The PUTs of broker 11, and its listings, which have the same price.
    fn writes(&self) -> (u64, u64) {
        let bucket = self.cluster.live_brokers()[&11].replicas.remote.as_ref().unwrap().bucket.clone();
        let sent = |operation| bucket.requests(operation).sent;
        (sent(Operation::Put) + sent(Operation::Upload), sent(Operation::List))
    }

    async fn count_files(&self) -> usize {
        fn count(fs: &host::Fs, dir: &std::path::Path) -> usize {
            let paths = fs.list(dir).unwrap().into_iter().map(|name| dir.join(name));
            paths.map(|path| if fs.is_dir(&path) { count(fs, &path) } else { 1 }).sum()
        }
        let disk = self.cluster.machine(11).host().disk("/data".as_ref());
        disk.run_slow(|fs| count(fs, "/data".as_ref())).await.unwrap()
    }

    async fn commit_for(&self, group: &'static str, committed_offset: i64) {
        let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
        let (name, topic_id) = (TOPIC.into(), self.id.topic_id);
        let topics = vec![OffsetCommitRequestTopic { name, topic_id, partitions, ..Default::default() }];
        let request = &OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
        let commit = |node: wire::client::Node, _| async move {
            let response = node.call(request).await.map_err(|_| ErrorCode::NetworkException)?;
            if response.topics[0].partitions[0].error_code == 0 {
                Ok(())
            } else {
                Err(ErrorCode::NotCoordinator)
            }
        };
        self.admin.retry(&Route::Leader(TOPIC, 0), RETRY_TIMEOUT, commit).await.unwrap();
    }
}

/// `MINUTES` sets the length of the run.
#[test]
fn a_thousand_quiet_partitions_and_their_groups_cost_few_requests_and_no_files() {
    const GROUPS: [&str; 10] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
    let minutes: i64 = std::env::var("MINUTES").map_or(6, |text| text.parse().unwrap());
    let settings = &[
        (DELAY, "60000"),
        ("remote.log.manager.task.interval.ms", "30000"),
        ("log.retention.check.interval.ms", "300000"),
        ("offsets.topic.num.partitions", "50"),
    ];
    simulate(Setup { settings, ..BUNDLED }, async move |mut case: Case| {
        requests::delete_topic(&case.any(), TOPIC).await.unwrap();
        let (replicas, configs) =
            (vec![&[11][..]; 1000], [("remote.storage.enable", "true"), LARGE_SEGMENTS]);
        case.id.topic_id = requests::create_topic(&case.any(), TOPIC, &replicas, &configs).await.unwrap();
        case.sleep(40).await;
        let partitions: Vec<Case> = (0..1000).map(|partition| case.partition(partition)).collect();
        let (mut writes, mut files) = (Vec::new(), Vec::new());
        for minute in 0..minutes {
            let before = case.writes();
            for group in partitions.chunks(100) {
                let send = async {
                    for one in group {
                        one.send(one.any(), BatchOptions::default(), one.now_ms(), "value").await.unwrap();
                    }
                    join_all(GROUPS.map(|group| case.commit_for(group, minute))).await;
                };
                tokio::join!(send, case.sleep(6));
            }
            writes.push((case.writes().0 - before.0, case.writes().1 - before.1));
            files.push(case.count_files().await);
        }
        println!("PUTs and listings: {writes:?}; files: {files:?}; bundles: {}", case.bundles().len());
        // The first upload marks the store, after which each partition of `__consumer_offsets` lists its backup once.
        assert!(
            writes[0].0 <= 15 && writes[1..].iter().all(|(puts, listings)| puts + listings <= 15),
            "{writes:?}"
        );
        assert!(files[2..].iter().all(|count| *count <= files[1] + 10), "{files:?}");
        case.sleep(54).await;
        case.kill(11).await;
        for one in [&partitions[0], &partitions[999]] {
            assert_eq!(one.restored().await, one.written(0..minutes));
        }
        let (bucket, layout) = (case.cluster.store.bucket(&case.endpoints.host), tiered_logs::layout());
        let topics = cluster_sources(&bucket).await.unwrap().remove(0).backup.unwrap().state.topics;
        let keys = BackupKeys::new(&layout, &case.lineage());
        let saved = group_offsets(&bucket, &layout, &keys, &topics).await.unwrap();
        let offsets = GROUPS.map(|group| saved.groups[group].offsets[&case.id.topic_id.to_string()][&0].0);
        assert_eq!((offsets, saved.errors), ([minutes - 1; 10], Vec::new()));
    });
}

#[test]
fn every_record_is_in_the_bucket_within_the_delay_and_no_segment_is_closed() {
    let settings = &[(DELAY, "20000"), ("remote.log.manager.task.interval.ms", "30000")];
    simulate(Setup { settings, ..BUNDLED }, async |case: Case| {
        for count in 1..30 {
            // Each write takes four seconds. The time of the append counts, not that of the producer.
            case.write_at([case.now_ms() - 600_000]).await;
            assert!(count < 5 || case.copies_of(count - 5) > 0, "{count}");
            let oldest_ms = case.replica(11).remote_status().unwrap().uncopied_since_ms;
            assert!(oldest_ms.is_none_or(|ms| case.now_ms() - ms <= 22_000), "{count}");
        }
        case.sleep(20).await;
        assert_eq!(case.replica(11).remote_status().unwrap().uncopied_since_ms, None);
        assert_eq!((case.restored().await, case.manifest().end()), (case.written(0..29), 0));
    });
}

#[test]
fn bundles_are_merged_and_then_replaced_by_segments_while_a_restore_reads_them() {
    simulate(BUNDLED, async |case: Case| {
        case.write(2).await;
        let (early, early_ms) = (case.plan(Selection::Live).await, case.now_ms() - 2000);
        for _ in 0..20 {
            case.write(1).await;
        }
        assert!((1..10).contains(&case.bundles().len()), "{:?}", case.bundles());
        assert_eq!(case.restored().await, case.written(0..22));
        for closes_segment in [false, true] {
            if closes_segment {
                case.configure(&[("segment.ms", "1000")]).await.unwrap();
                case.sleep(7).await;
                assert_eq!((case.bundles(), case.manifest().end()), (Vec::new(), 22));
            }
            assert_eq!(case.restore(&early).await, case.written(0..2));
            assert_eq!(case.restored_at(early_ms).await, case.written(0..2));
        }
    });
}

#[test]
fn the_records_of_a_deleted_topic_leave_shared_bundles_after_the_grace_period() {
    simulate(BUNDLED, async |case: Case| {
        case.sleep(2).await;
        for offset in 0..10 {
            tokio::join!(case.write(1), case.commit_for("group", offset));
        }
        let mut next = case.clone();
        requests::delete_topic(&case.any(), TOPIC).await.unwrap();
        next.create(&[11], CONFIGS).await;
        next.write(3).await;
        case.skip(11 * HOUR).await;
        assert_eq!(case.restored().await, case.written(0..10));
        case.skip(2 * HOUR).await;
        case.sleep(5).await;
        assert_eq!((0..10).map(|offset| case.copies_of(offset)).sum::<usize>(), 0);
        assert_eq!(next.restored().await, next.written(0..3));
        assert!(case.point(i64::MAX).await.point.unwrap().time_ms > case.now_ms() - 6000);
    });
}

#[test]
fn deleted_records_come_back_only_for_an_earlier_point_and_leave_the_bundles() {
    simulate(BUNDLED, async |case: Case| {
        case.sleep(2).await;
        tokio::join!(case.write(6), case.commit_for("group", 1));
        let time_ms = case.now_ms() - 2000;
        requests::delete_records(&case.any(), (TOPIC, 0), 4).await.unwrap();
        case.write(2).await;
        assert_eq!(case.restored().await, case.written(4..8));
        assert_eq!(case.restored_at(time_ms).await, case.written(0..6));
        case.skip(7 * HOUR).await;
        case.sleep(5).await;
        assert_eq!([case.copies_of(0), case.copies_of(7)], [0, 1]);
    });
}

#[test]
fn a_new_leader_continues_the_pieces_and_cleans_up_after_a_lost_broker() {
    let settings = [SETTINGS, &[("offsets.topic.replication.factor", "2")]].concat().leak();
    simulate(Setup { settings, ..REPLICATED }, async |case: Case| {
        case.write(3).await;
        case.kill(11).await;
        case.write(2).await;
        assert_eq!(
            (case.restored().await, case.copies_of(0), case.manifest().end()),
            (case.written(0..5), 1, 0)
        );
        case.configure(&[(DELAY, "-1")]).await.unwrap();
        case.sleep(7).await;
        assert_eq!((case.restored().await, case.bundles()), (case.written(0..5), Vec::new()));
    });
}

#[test]
fn bundled_records_that_an_unclean_leader_lacks_are_set_aside() {
    simulate(REPLICATED, async |case: Case| {
        case.write(3).await;
        case.kill(12).await;
        case.write(5).await;
        let lost = case.written(0..8);
        case.kill(11).await;
        case.start(12).await;
        case.write(2).await;
        assert_eq!(case.restored().await, case.written(0..5));
        assert_eq!(case.restore(&case.plan(Selection::SetAside(1)).await).await, lost);
        case.restart(12).await;
        case.write(9).await;
        assert_eq!((case.restored().await, case.manifest().set_aside().len()), (case.written(0..14), 1));
    });
}

fn idempotent(base_sequence: i32) -> BatchOptions {
    BatchOptions { producer_id: ProducerId(7), producer_epoch: 0, base_sequence, ..Default::default() }
}

#[test]
fn a_single_replica_that_lost_its_disk_continues_after_the_bundles_with_its_producers() {
    simulate(Setup { configs: &[], ..BUNDLED }, async |case: Case| {
        case.write(14).await;
        let now_ms = case.now_ms();
        assert_eq!(case.send(case.any(), idempotent(0), now_ms, "once").await, Ok(14));
        case.sleep(3).await;
        case.kill(11).await;
        case.cluster.machine(11).replace_disk();
        case.start(11).await;
        case.assert_log(0..15).await;
        assert_eq!(case.at_leader(|node| case.send(node, idempotent(0), now_ms, "once")).await, Ok(14));
        case.write(2).await;
        assert_eq!(case.restored().await, case.written(0..17));
    });
}

#[test]
fn a_busy_partition_gets_segments_in_the_bucket_from_which_a_new_replica_starts() {
    simulate(Setup { brokers: 2, ..BUNDLED }, async |case: Case| {
        case.write(1).await;
        let (value, now_ms) = ("v".repeat(1_000_000), case.now_ms());
        for sequence in 0..9 {
            case.send(case.node(11), idempotent(sequence), now_ms, &value).await.unwrap();
        }
        case.sleep(2).await;
        case.write(1).await;
        assert_eq!((case.manifest().end(), case.local_start(11)), (10, 0));
        assert!(case.restored().await == case.written(0..11));
        case.place(&[12]).await;
        assert_eq!(case.local_start(12), 10);
        assert_eq!(case.at_leader(|node| case.send(node, idempotent(8), now_ms, &value)).await, Ok(9));
    });
}

#[test]
fn a_restore_names_the_offsets_of_lost_bundles_and_the_leader_copies_them_again() {
    simulate(BUNDLED, async |case: Case| {
        for _ in 0..4 {
            case.write(1).await;
        }
        case.kill(11).await;
        let bundles = case.bundles();
        case.cluster.store.remove(&bundles[3]);
        assert_eq!(case.point(i64::MAX).await.obstacle, Some(Obstacle::Missing(TOPIC.to_owned(), 0, (3, 4))));
        case.cluster.store.insert(&bundles[1], "damaged");
        assert_eq!(case.plan(Selection::Live).await.gaps(), [(1, 2)]);
        assert_eq!(case.restored().await, [case.written(0..1), case.written(2..3)].concat());
        case.start(11).await;
        for _ in 0..2 {
            case.sleep(9).await;
            assert_eq!(case.restored().await, case.written(0..4));
            case.bundles().iter().for_each(|key| drop(case.cluster.store.remove(key)));
        }
    });
}

#[test]
fn a_failing_store_loses_no_record_and_collects_no_copies() {
    simulate(BUNDLED, async |case: Case| {
        let store = &case.cluster.store;
        case.write(1).await;
        store.set_outage(Some(Outage::Rejecting));
        case.write(1).await;
        let status = case.replica(11).remote_status().unwrap();
        assert!(status.error.is_some() && status.uncopied_since_ms.is_some(), "{status:?}");
        store.end_outages();
        store.refuse(Some((Operation::Delete, ".bundle")));
        for _ in 0..20 {
            case.write(1).await;
        }
        assert_eq!(case.copies_of(0), 2);
        store.refuse(None);
        store.set_faults(Faults { reset_after: Some(HOUR / 3600), ..Faults::all(30_000) });
        for _ in 0..30 {
            case.write(1).await;
        }
        store.set_faults(Faults::default());
        store.apply_pending_writes();
        case.sleep(90).await;
        assert_eq!((case.restored().await, case.manifest().end()), (case.written(0..52), 0));
        assert!(case.bundles().len() < 16, "{:?}", case.bundles());
    });
}

#[test]
fn the_backup_of_a_compacted_log_continues_in_bundles_and_leaves_them_when_it_is_turned_off() {
    simulate(Setup { configs: BACKED_UP, ..REPLICATED }, async |case: Case| {
        case.sleep(4).await;
        for leader in [12, 11] {
            case.update(15).await;
            case.sleep(6).await;
            case.place(&[leader]).await;
        }
        let (cluster, host) = (&case.cluster, &case.endpoints.host);
        let source = restored::source(case.id, Selection::Live, true);
        let plan = restored::plan(cluster, host, &source, 0).await;
        assert_eq!(restored::records(cluster, host, &source, &plan).await.len(), 30);
        assert_eq!(case.count_objects("/backup/0/"), 1);
        case.configure(&[("weir.remote.backup.enable", "false")]).await.unwrap();
        case.skip(13 * HOUR).await;
        case.sleep(70).await;
        assert_eq!((case.count_objects("/backup/0/"), case.bundles()), (0, Vec::new()));
    });
}

/// Returns the number of records that a restore finds, of two that were written before a failed write of the manifest
/// and three after it. The write takes effect at the end, and has a fence because the copy delay was off.
fn restored_after_a_late_manifest(configs: &'static [(&'static str, &'static str)]) -> usize {
    let is_compacted = configs == BACKED_UP;
    simulate_seed(1, Broken::default(), Setup { configs, ..BUNDLED }, async move |case: Case| {
        let (cluster, host) = (&case.cluster, &case.endpoints.host);
        // With the newest version, compacted logs use bundles also without a copy delay.
        case.lower_weir_version(3).await;
        case.update(2).await;
        case.sleep(4).await;
        let late = Faults { key_suffix: "/manifest", late_max: 100 * HOUR, ..Faults::always(Fault::Late) };
        cluster.store.set_faults(late);
        for delay_ms in ["-1", "2000"] {
            case.configure(&[(DELAY, delay_ms)]).await.unwrap();
        }
        assert!(cluster.store.fault_counts()[&Fault::Late] > 0);
        cluster.store.set_faults(Faults::default());
        case.update(3).await;
        case.sleep(15).await;
        case.kill(11).await;
        cluster.store.apply_pending_writes();
        let source = restored::source(case.id, Selection::Live, is_compacted);
        let plan = restored::plan(cluster, host, &source, 0).await;
        restored::records(cluster, host, &source, &plan).await.len()
    })
}

#[test]
fn a_late_manifest_hides_no_newer_records_of_a_tiered_log() {
    assert_eq!(restored_after_a_late_manifest(CONFIGS), 5);
}

#[test]
fn a_late_manifest_hides_no_newer_records_of_a_compacted_log() {
    assert_eq!(restored_after_a_late_manifest(BACKED_UP), 5);
}
