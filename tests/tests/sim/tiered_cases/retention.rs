//! Which segments are copied and deleted, and when.

use std::time::Duration;

use bucket::sim::{Fault, Faults, Outage};
use protocol::ErrorCode;
use tests::sim::invariants::tiered_logs;
use tests::sim::tiered::requests::{self, EARLIEST_LOCAL, LATEST_TIERED};

use super::case::{Case, HOUR, ONE_BROKER, Setup, TOPIC, TWO_REPLICAS, simulate, with_configs};

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn local_retention_rolls_and_copies_an_old_active_segment() {
    simulate(with_configs(&[("local.retention.ms", "60000")]), async |case: Case| {
        case.write(15).await;
        case.assert_tiers(0..10, 10).await;
        case.skip(MINUTE).await;
        case.assert_tiers(0..15, 15).await;
        case.restart(11).await;
        case.write(1).await;
        case.assert_log(0..16).await;
    });
}

#[test]
fn local_retention_deletes_records_with_timestamps_in_the_future() {
    let configs = &[("local.retention.bytes", "-2"), ("local.retention.ms", "60000")];
    simulate(with_configs(configs), async |case: Case| {
        case.write_at([case.now_ms() + 3_000_000; 15]).await;
        case.assert_tiers(0..10, 0).await;
        case.skip(MINUTE).await;
        case.assert_tiers(0..15, 15).await;
    });
}

#[test]
fn retention_by_size_counts_each_byte_once_even_after_an_election() {
    // Two copied segments stay local, so they are in both tiers.
    let configs = &[("retention.bytes", "4000"), ("local.retention.bytes", "1600")];
    simulate(Setup { configs, ..TWO_REPLICAS }, async |case: Case| {
        case.write(55).await;
        case.assert_tiers(0..50, 30).await;
        case.write(20).await;
        case.assert_tiers(20..70, 50).await;
        assert_eq!(case.replica(12).offsets().log_start.0, 20);
        case.kill(11).await;
        case.sleep(3).await;
        case.assert_tiers(20..70, 50).await;
        case.assert_log(20..75).await;
    });
}

#[test]
fn retention_by_time_deletes_remote_segments_and_finally_all_records() {
    simulate(with_configs(&[("retention.ms", "3600000")]), async |case: Case| {
        case.write(20).await;
        case.skip(40 * MINUTE).await;
        case.write(15).await;
        case.assert_tiers(0..30, 30).await;
        case.skip(40 * MINUTE).await;
        case.assert_tiers(20..30, 30).await;
        case.assert_log(20..35).await;
        case.skip(40 * MINUTE).await;
        case.assert_tiers(35..35, 35).await;
        case.write(15).await;
        case.assert_tiers(35..45, 45).await;
        case.assert_log(35..50).await;
    });
}

#[test]
fn delete_records_removes_remote_segments_below_the_new_log_start() {
    simulate(TWO_REPLICAS, async |case: Case| {
        case.write(35).await;
        for (start, segments) in [(15, 2), (20, 1), (32, 0)] {
            assert_eq!(requests::delete_records(&case.node(11), (TOPIC, 0), start).await, Ok(start));
            case.assert_log(start..35).await;
            case.sleep(2).await;
            case.assert_tiers(start..30, start.max(30)).await;
            assert_eq!(case.manifest().segments.len(), segments);
        }
        case.write(10).await;
        case.kill(11).await;
        case.assert_tiers(32..40, 40).await;
        case.assert_log(32..45).await;
    });
}

#[test]
fn delete_records_survives_a_crash_while_the_store_is_down() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(35).await;
        case.cluster.store.set_outage(Some(Outage::Rejecting));
        assert_eq!(requests::delete_records(&case.any(), (TOPIC, 0), 15).await, Ok(15));
        case.restart(11).await;
        case.cluster.store.end_outages();
        case.skip(MINUTE).await;
        case.assert_tiers(15..30, 30).await;
        case.assert_log(15..35).await;
    });
}

#[test]
fn a_deleted_topic_keeps_its_objects_for_the_grace_period_and_its_successor_is_unaffected() {
    simulate(ONE_BROKER, async |mut case: Case| {
        case.write(35).await;
        let (dir, store) = (tiered_logs::layout().topic_dir(case.id.topic_id), case.cluster.store.clone());
        let count = || store.keys().iter().filter(|key| key.starts_with(&dir)).count();
        requests::delete_topic(&case.any(), TOPIC).await.unwrap();
        case.restart(11).await;
        case.create(&[11], &[]).await;
        case.write(15).await;
        case.skip(11 * HOUR).await;
        assert_eq!(count(), 8, "the topic entry, the manifest and three segments with their indexes");
        case.skip(2 * HOUR).await;
        assert_eq!(count(), 0);
        case.assert_tiers(0..10, 10).await;
        case.assert_log(0..15).await;
    });
}

#[test]
fn an_upload_that_arrives_after_its_failure_is_deleted_within_a_day() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(5).await;
        case.cluster.store.set_faults(Faults {
            late_max: HOUR,
            key_suffix: ".log",
            ..Faults::always(Fault::Late)
        });
        case.write(10).await;
        case.cluster.store.set_faults(Faults::default());
        case.sleep(30).await;
        case.assert_tiers(0..10, 10).await;
        case.cluster.store.apply_pending_writes();
        assert!(!tiered_logs::leaks(&case.cluster, i64::MAX).is_empty());
        case.skip(23 * HOUR).await;
        case.assert_tiers(0..10, 10).await;
    });
}

#[test]
fn enabling_tiering_copies_the_segments_that_exist() {
    simulate(with_configs(&[("remote.storage.enable", "false")]), async |case: Case| {
        case.write(35).await;
        case.assert_tiers(0..0, 0).await;
        case.configure(&[("remote.storage.enable", "true")]).await.unwrap();
        case.assert_tiers(0..30, 30).await;
        case.assert_log(0..35).await;
    });
}

#[test]
fn disabling_copies_keeps_remote_records_readable_and_new_ones_local() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(25).await;
        let read_only = ("remote.log.copy.disable", "true");
        assert_eq!(case.configure(&[read_only]).await, Err(ErrorCode::InvalidConfig));
        case.configure(&[read_only, ("local.retention.bytes", "-2")]).await.unwrap();
        case.write(20).await;
        case.assert_tiers(0..20, 20).await;
        case.assert_log(0..45).await;
        // Retention continues from the store into the local segments.
        case.configure(&[("retention.bytes", "1200")]).await.unwrap();
        case.assert_tiers(30..30, 30).await;
        case.configure(&[("remote.log.copy.disable", "false"), ("local.retention.bytes", "1")])
            .await
            .unwrap();
        case.assert_tiers(30..40, 40).await;
        case.assert_log(30..45).await;
    });
}

#[test]
fn disabling_tiering_needs_confirmation_and_deletes_the_remote_records() {
    simulate(TWO_REPLICAS, async |case: Case| {
        case.write(35).await;
        let off = ("remote.storage.enable", "false");
        assert_eq!(case.configure(&[off]).await, Err(ErrorCode::InvalidConfig));
        case.assert_log(0..35).await;
        case.configure(&[off, ("remote.log.delete.on.disable", "true")]).await.unwrap();
        case.write(20).await;
        case.assert_tiers(0..0, 30).await;
        case.assert_log(30..55).await;
        assert_eq!(case.offset(LATEST_TIERED).await, -1);
        case.configure(&[("remote.storage.enable", "true")]).await.unwrap();
        case.assert_tiers(30..50, 50).await;
        case.kill(11).await;
        case.assert_log(30..55).await;
    });
}

#[test]
fn a_copy_lag_by_time_delays_the_copy() {
    simulate(
        with_configs(&[("local.retention.bytes", "-2"), ("remote.copy.lag.ms", "60000")]),
        async |case: Case| {
            case.write(20).await;
            case.skip(MINUTE / 2).await;
            case.write(15).await;
            case.assert_tiers(0..0, 0).await;
            case.skip(MINUTE / 2).await;
            case.assert_tiers(0..20, 0).await;
        },
    );
}

#[test]
fn a_copy_lag_by_size_waits_for_newer_records() {
    // A lag of -1 is the local retention.
    for configs in [
        &[("local.retention.bytes", "2400"), ("remote.copy.lag.ms", "-1"), ("remote.copy.lag.bytes", "1600")],
        &[("local.retention.bytes", "1600"), ("remote.copy.lag.ms", "-1"), ("remote.copy.lag.bytes", "-1")],
    ] {
        simulate(with_configs(configs), async |case: Case| {
            case.write(29).await;
            case.assert_tiers(0..0, 0).await;
            case.write(2).await;
            assert_eq!(case.offset(LATEST_TIERED).await, 9);
            case.write(10).await;
            assert_eq!(case.offset(LATEST_TIERED).await, 19);
        });
    }
}

#[test]
fn an_idle_partition_is_copied_within_its_limit() {
    for configs in [
        &[("segment.ms", "20000"), ("remote.copy.lag.ms", "0")],
        &[("weir.remote.copy.max.delay.ms", "20000"), ("remote.copy.lag.ms", "3600000")],
    ] {
        simulate(with_configs(configs), async |case: Case| {
            if configs[0].0 != "segment.ms" {
                // From the next level on, bundles meet the copy delay.
                case.lower_weir_version(2).await;
            }
            let (start_ms, oldest) =
                (case.now_ms(), || case.replica(11).remote_status().unwrap().uncopied_since_ms);
            // The time of the append counts, not that of the producer.
            case.write_at([start_ms - 600_000; 5]).await;
            case.sleep(10).await;
            assert_eq!(case.manifest().end(), 0);
            assert!(oldest().unwrap().abs_diff(start_ms) < 500, "{:?}", oldest());
            case.sleep(9).await;
            assert_eq!((case.manifest().end(), oldest()), (5, None));
            case.sleep(60).await;
            assert_eq!(case.manifest().segments.len(), 1);
        });
    }
}

#[test]
fn records_that_a_wrong_retention_removes_stay_in_the_store_for_the_grace_period() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(35).await;
        let before = case.manifest().segments;
        case.configure(&[("retention.bytes", "1")]).await.unwrap();
        case.skip(11 * HOUR).await;
        case.assert_tiers(30..30, 30).await;
        assert_eq!(case.manifest().with_expired().segments, before);
        case.skip(2 * HOUR).await;
        case.assert_tiers(30..30, 30).await;
        assert_eq!(case.manifest().names().count(), 0);
    });
}

#[test]
fn a_log_with_many_small_segments_is_read_ahead() {
    simulate(with_configs(&[("internal.segment.bytes", "100")]), async |case: Case| {
        case.write(151).await;
        case.sleep(5).await;
        case.restart(11).await;
        assert_eq!(case.offset(EARLIEST_LOCAL).await, 150);
        assert!(case.cluster.store.keys().iter().any(|key| key.ends_with(".page")));
        // A request takes 200 ms on average, so one index after the other would take 30 s.
        case.cluster.store.set_faults(Faults { delay_max: Duration::from_millis(200), ..Faults::default() });
        let start_ms = case.now_ms();
        assert_eq!(case.read(0, false).await, Ok(case.written(0..151)));
        assert!(case.now_ms() - start_ms < 15_000, "{} ms", case.now_ms() - start_ms);
    });
}
