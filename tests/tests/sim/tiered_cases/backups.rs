//! When the backup of a compacted log begins a generation, and when earlier backups are deleted.

use bucket::sim::Outage;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::{ErrorCode, Records};
use tests::sim::client::{produce_request, produced};
use tests::sim::invariants::tiered_logs;
use tiered::backup::Generation;
use tiered::restore::{PointQuery, find_point};

use super::case::{BACKED_UP, Case, HOUR, ONE_BROKER, Setup, TOPIC, TWO_REPLICAS, simulate};

const SETTINGS: &[(&str, &str)] = &[("weir.remote.backup.interval.ms", "1000")];
/// At this level, a generation has only objects of its own, so its manifest shows where it ends.
const WITHOUT_BUNDLES: i16 = 3;
const COMPACTED: Setup = Setup { settings: SETTINGS, configs: BACKED_UP, ..ONE_BROKER };

impl Case {
    /// Writes records with the same key, and waits for a second.
    pub(super) async fn update(&self, count: usize) {
        for _ in 0..count {
            let send = async |node: wire::client::Node| {
                let mut batch = BatchBuilder::new(BatchOptions::default());
                batch.append(self.now_ms(), Some(b"key"), Some(b"value"), &[]);
                let request =
                    produce_request((TOPIC, self.id.topic_id), 0, Records::from(batch.finish().to_bytes()));
                let response = node.call(&request).await.map_err(|_| ErrorCode::NetworkException)?;
                let (code, _) = produced(&response).unwrap();
                if code == ErrorCode::None { Ok(()) } else { Err(code) }
            };
            self.at_leader(send).await.unwrap();
        }
        self.sleep(1).await;
    }

    /// The end of each complete generation, oldest first.
    async fn generation_ends(&self) -> Vec<i64> {
        self.sleep(4).await;
        let bucket = self.cluster.store.bucket(&self.endpoints.host);
        let all = tiered_logs::layout().generations(self.id).list(&bucket).await.unwrap();
        all.iter().filter_map(Generation::intact).map(|manifest| manifest.end()).collect()
    }

    async fn has_point(&self, time_ms: i64) -> bool {
        let lineage =
            self.cluster.committed().unwrap().image.topics.id("__consumer_offsets").unwrap().to_string();
        let (bucket, layout) = (self.cluster.store.bucket(&self.endpoints.host), tiered_logs::layout());
        let found =
            find_point(&bucket, &layout, &lineage, &PointQuery { time_ms, ..Default::default() }).await;
        found.unwrap().point.is_some_and(|point| point.time_ms == time_ms)
    }

    pub(super) fn count_objects(&self, part_of_key: &str) -> usize {
        self.cluster.store.keys().iter().filter(|key| key.contains(part_of_key)).count()
    }
}

#[test]
fn a_generation_that_compaction_has_overtaken_is_replaced_and_deleted_after_the_grace_period() {
    simulate(COMPACTED, async |case: Case| {
        case.lower_weir_version(WITHOUT_BUNDLES).await;
        case.update(25).await;
        assert_eq!(case.generation_ends().await, [25]);
        let early_ms = case.now_ms();
        case.sleep(4).await;
        case.cluster.store.set_outage(Some(Outage::Rejecting));
        case.update(25).await;
        let lost_ms = case.now_ms();
        case.sleep(10).await;
        case.cluster.store.end_outages();
        assert_eq!(case.generation_ends().await, [25, 50]);
        case.configure(&[("delete.retention.ms", "1000")]).await.unwrap();
        case.sleep(3).await;
        let has_points = [
            case.has_point(early_ms).await,
            case.has_point(lost_ms).await,
            case.has_point(case.now_ms() - 4000).await,
        ];
        assert_eq!(has_points, [true, false, true]);

        case.skip(11 * HOUR).await;
        assert!(case.has_point(early_ms).await && case.count_objects("/history/cluster/") > 1);
        case.skip(2 * HOUR).await;
        assert_eq!((case.generation_ends().await, case.count_objects("/history/cluster/")), (vec![50], 1));
        assert!(!case.has_point(early_ms).await);
    });
}

#[test]
fn a_generation_with_mostly_obsolete_records_is_replaced_without_losing_a_point() {
    simulate(COMPACTED, async |case: Case| {
        case.lower_weir_version(WITHOUT_BUNDLES).await;
        let mut updates = 0;
        while case.count_objects("/backup/0/") < 500 || case.count_objects("/manifest") < 3 {
            case.update(1).await;
            updates += 1;
            assert!(updates < 400, "no second generation begins");
        }
        let begun_ms = case.now_ms();
        for _ in 0..10 {
            case.update(1).await;
        }
        let ends = case.generation_ends().await;
        assert!(
            ends.len() == 2 && ends[0] < updates + 6 && ends[1] == updates + 10,
            "{ends:?} after {updates}"
        );
        for time_ms in (begun_ms - 4000..begun_ms + 5000).step_by(300) {
            assert!(case.has_point(time_ms).await, "{}", time_ms - begun_ms);
        }
    });
}

#[test]
fn a_new_leader_continues_a_generation_unless_an_object_is_missing() {
    simulate(Setup { settings: SETTINGS, configs: BACKED_UP, ..TWO_REPLICAS }, async |case: Case| {
        case.lower_weir_version(WITHOUT_BUNDLES).await;
        case.update(3).await;
        case.sleep(2).await;
        case.place(&[12]).await;
        case.update(2).await;
        assert_eq!(case.generation_ends().await, [5]);
        let keys = case.cluster.store.keys();
        case.cluster
            .store
            .remove(keys.iter().find(|key| key.contains("/backup/0/") && key.ends_with(".log")).unwrap());
        case.place(&[11]).await;
        case.update(1).await;
        assert_eq!(case.generation_ends().await, [5, 6]);
    });
}

#[test]
fn bundles_keep_the_points_before_and_after_compaction_has_overtaken_the_backup() {
    simulate(COMPACTED, async |case: Case| {
        case.update(25).await;
        case.sleep(4).await;
        let early_ms = case.now_ms();
        case.sleep(4).await;
        assert!(case.count_objects("/bundles/") > 0);
        case.cluster.store.set_outage(Some(Outage::Rejecting));
        case.update(25).await;
        case.sleep(10).await;
        case.cluster.store.end_outages();
        case.sleep(10).await;
        assert!(case.has_point(early_ms).await && case.has_point(case.now_ms() - 4000).await);
    });
}

#[test]
fn the_points_of_a_quiet_log_survive_an_outage_in_which_its_leader_changes() {
    for leaders in [[12, 11, 11], [12, 12, 11]] {
        simulate(
            Setup { settings: SETTINGS, configs: BACKED_UP, ..TWO_REPLICAS },
            async move |case: Case| {
                case.update(5).await;
                case.sleep(10).await;
                let quiet_ms = case.now_ms();
                case.sleep(5).await;
                assert!(case.has_point(quiet_ms).await);
                case.cluster.store.set_outage(Some(Outage::Rejecting));
                case.place(&[leaders[0]]).await;
                case.place(&[leaders[1]]).await;
                case.update(25).await;
                case.sleep(10).await;
                case.cluster.store.end_outages();
                assert_eq!(case.generation_ends().await, [5, 30]);
                case.place(&[leaders[2]]).await;
                case.sleep(5).await;
                assert!(case.has_point(quiet_ms).await, "{leaders:?}");
            },
        );
    }
}
