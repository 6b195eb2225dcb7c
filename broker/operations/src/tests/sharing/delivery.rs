//! Tests which records a member acquires, and when.

use super::*;
use crate::tests::compacting::update;
use crate::tests::disk::SMALL_SEGMENTS;
use crate::tests::transactions::{append, data, marker};

#[test]
fn a_waiting_fetch_ends_on_an_append_a_release_or_a_lock_time_out() {
    with_share(&[], &[("share.record.lock.duration.ms", "15000")], async |share: Share| {
        let (mut a, mut b) = (share.member("a").await, share.member("b").await);
        (a.request.max_wait_ms, b.request.max_wait_ms) = (25_000, 25_000);
        let produce = async {
            share.rig.sleep(2).await;
            share.produce(3).await;
        };
        assert_eq!(tokio::join!(share.timed(a.fetch()), produce).0, (vec![(0, 2, 1)], 2));
        let release = async {
            share.rig.sleep(5).await;
            a.acknowledge(0, 1, &[Release, Renew]).await
        };
        assert_eq!(tokio::join!(share.timed(b.fetch()), release).0, (vec![(0, 0, 2)], 5));
        assert_eq!(share.timed(b.fetch()).await, (vec![(2, 2, 2)], 10));
        assert_eq!(a.acknowledge(2, 2, &[Accept]).await, ErrorCode::InvalidRecordState);
        let timed_out = r#"kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total{group="g",partition="0",topic="t"}"#;
        assert_eq!(value(&share.rig.broker, timed_out).await, Some(1.0));
        let renewed = r#"kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType="Renew"}"#;
        assert_eq!(value(&share.rig.broker, renewed).await, Some(1.0));
        let in_flight =
            r#"kafka_server_sharepartitionmetrics_inflightmessagecount{group="g",partition="0",topic="t"}"#;
        assert_eq!(value(&share.rig.broker, in_flight).await, Some(3.0));
        let sessions = "kafka_server_sharesessioncache_sharesessionscount";
        assert_eq!(value(&share.rig.broker, sessions).await, Some(2.0));
    });
}

#[test]
fn a_fetch_waits_for_min_bytes() {
    with_share(&[], &[], async |share: Share| {
        let mut a = share.member("a").await;
        (a.request.max_wait_ms, a.request.min_bytes) = (5000, 500);
        share.produce(1).await;
        assert_eq!(share.timed(a.fetch()).await, (vec![(0, 0, 1)], 5));
        share.produce(100).await;
        assert_eq!(share.timed(a.fetch()).await, (vec![(1, 100, 1)], 0));
    });
}

#[test]
fn the_delay_counts_from_the_append_and_the_back_off_from_the_release() {
    const GROUP: Settings =
        &[("weir.share.delivery.delay.ms", "10000"), ("weir.share.redelivery.backoff.ms", "3000")];
    with_share(&[], GROUP, async |share: Share| {
        let mut a = share.member("a").await;
        a.request.max_wait_ms = 20_000;
        share.produce(1).await;
        share.rig.sleep(4).await;
        // This record has the timestamp 0.
        share.rig.produce("t", 1, update()).await;
        assert_eq!(share.timed(a.fetch()).await, (vec![(0, 0, 1)], 6));
        assert_eq!(share.timed(a.fetch()).await, (vec![(1, 1, 1)], 4));
        for (count, seconds) in [(2, 3), (3, 6)] {
            a.acknowledge(1, 1, &[Release]).await;
            assert_eq!(share.timed(a.fetch()).await, (vec![(1, 1, count)], seconds));
        }
    });
}

#[test]
fn a_long_delay_holds_although_the_log_has_forgotten_the_append_times() {
    with_share(&[], &[("weir.share.delivery.delay.ms", "1000000")], async |share: Share| {
        let (mut a, mut delivered) = (share.member("a").await, 0);
        a.fetch().await;
        let began = share.rig.host.clock().now();
        // Equal timestamps make the log store one append time for each batch.
        while share.rig.host.clock().now() - began < Duration::from_secs(1020) {
            share.rig.produce("t", 1, batch(&["x"]).to_bytes()).await;
            share.rig.sleep(1).await;
            delivered = a.fetch().await.last().map_or(delivered, |(_, last, _)| last + 1);
        }
        assert!((15..=25).contains(&delivered), "{delivered} records in 20 seconds");
    });
}

#[test]
fn a_new_group_starts_as_its_reset_setting_says() {
    const GROUPS: [(Settings, i64); 4] = [
        (&[], 0),
        (&[("share.auto.offset.reset", "by_duration:PT15S")], 1),
        (&[("share.auto.offset.reset", "by_duration:PT1S")], 2),
        (&[("share.auto.offset.reset", "latest")], 2),
    ];
    for (group, start) in GROUPS {
        with_share(&[], group, async move |share: Share| {
            for _ in 0..2 {
                share.produce(1).await;
                share.rig.sleep(10).await;
            }
            share.member("a").await.fetch().await;
            assert_eq!(share.stored_start().await, start);
        });
    }
}

#[test]
fn read_committed_skips_aborted_records_and_stops_at_an_open_transaction() {
    with_share(&[], &[("share.isolation.level", "read_committed")], async |share: Share| {
        append(&share.rig, (0..100).map(|sequence| data(1, sequence)).collect::<Vec<_>>()).await;
        append(&share.rig, [data(2, 0), data(1, 100), marker(1, false), marker(2, true), data(1, 101)]).await;
        let mut a = share.member("a").await;
        (a.request.max_wait_ms, a.request.max_records) = (10_000, 1);
        assert_eq!(share.timed(a.fetch()).await, (vec![(100, 100, 1)], 0));
        a.acknowledge(100, 100, &[Release]).await;
        a.request.max_records = 10;
        let records = a.send().await.responses.remove(0).partitions.remove(0).records;
        let sent = batches(records.unwrap().to_bytes().unwrap());
        assert_eq!(sent.map(|batch| batch.unwrap().header.base_offset.0).collect::<Vec<_>>(), [100]);
        append(&share.rig, [marker(1, true)]).await;
        assert_eq!(a.fetch().await, [(104, 104, 1)]);
    });
}

#[test]
fn deleted_records_are_skipped_and_held_ones_finish_normally() {
    with_share(&[], &[], async |share: Share| {
        let mut a = share.member("a").await;
        share.produce(2).await;
        a.fetch().await;
        share.produce(8).await;
        share.replica("t").delete_records(6).await.unwrap();
        assert_eq!(a.fetch().await, [(6, 9, 1)]);
        assert_eq!(a.acknowledge(0, 1, &[Accept, Release]).await, ErrorCode::None);
        assert_eq!(a.fetch().await, []);
        share.rig.sleep(1).await;
        assert_eq!(share.stored_start().await, 6);
    });
}

#[test]
fn released_records_that_compaction_removes_do_not_hold_the_start_offset() {
    with_share(&[], &[], async |share: Share| {
        share.set(ConfigResource::topic("t"), SMALL_SEGMENTS[0].0, SMALL_SEGMENTS[0].1).await;
        for _ in 0..25 {
            share.rig.produce("t", 1, update()).await;
        }
        let mut a = share.member("a").await;
        a.request.max_records = 3;
        a.fetch().await;
        a.acknowledge(0, 2, &[Release]).await;
        share.set(ConfigResource::topic("t"), "cleanup.policy", "compact").await;
        share.rig.sleep(40).await;
        let mut offsets = Vec::new();
        while let [(first, last, _)] = a.fetch().await[..] {
            offsets.extend(first..=last);
            a.acknowledge(first, last, &[Accept]).await;
        }
        assert_eq!(offsets, [19, 20, 21, 22, 23, 24]);
        assert_eq!(share.stored_start().await, 25);
    });
}

#[test]
fn a_batch_of_100_000_records_stays_bounded_and_does_not_affect_another_group() {
    with_share(&[("message.max.bytes", "4000000")], &[], async |share: Share| {
        share.set(ConfigResource::topic(STATE_TOPIC), "max.message.bytes", "1048588").await;
        share.produce(100_000).await;
        let (mut a, mut other) = (share.member("a").await, share.member("a").await);
        a.request.max_records = i32::MAX;
        assert_eq!(a.fetch().await, [(0, 19_999, 1)]);
        assert_eq!(a.acknowledge(0, 99_999, &[Accept]).await, ErrorCode::InvalidRecordState);
        assert_eq!(a.acknowledge(0, 19_999, &[Release, Accept].repeat(10_000)).await, ErrorCode::None);
        assert_eq!(a.fetch().await.len(), 10_000);
        assert_eq!(a.fetch().await, []);
        share.add_group("other", &[]).await;
        (other.request.group_id, other.request.share_acquire_mode) = (Some("other".into()), 1);
        assert_eq!(other.fetch().await, [(0, 499, 1)]);
    });
}

#[test]
fn markers_are_never_locked_and_do_not_count_against_the_lock_limit() {
    with_share(&[], &[("share.partition.max.record.locks", "100")], async |share: Share| {
        let mut a = share.member("a").await;
        append(&share.rig, [data(1, 0)]).await;
        assert_eq!(a.fetch().await, [(0, 0, 1)]);
        append(&share.rig, [marker(1, true)]).await;
        assert_eq!(a.fetch().await, []);
        append(
            &share.rig,
            (1..120).flat_map(|sequence| [data(1, sequence), marker(1, true)]).collect::<Vec<_>>(),
        )
        .await;
        let mut held = Vec::new();
        for _ in 0..10 {
            held.extend(a.fetch().await);
        }
        assert_eq!(held, (1..100).map(|n| (2 * n, 2 * n, 1)).collect::<Vec<_>>());
        // A range may include markers, and releasing it does not bring them back.
        assert_eq!(a.acknowledge(0, 4, &[Release]).await, ErrorCode::None);
        assert_eq!(a.fetch().await, [(0, 0, 2), (2, 2, 2), (4, 4, 2)]);
        assert_eq!(a.acknowledge(0, 198, &[Accept]).await, ErrorCode::None);
        assert_eq!(a.fetch().await.len(), 20);
        a.acknowledge(200, 238, &[Accept]).await;
        assert_eq!(share.stored_start().await, 240);
    });
}

#[test]
fn offsets_that_compaction_has_removed_from_a_batch_are_not_locked() {
    with_share(&[], &[], async |share: Share| {
        share.set(ConfigResource::topic("t"), SMALL_SEGMENTS[0].0, SMALL_SEGMENTS[0].1).await;
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for key in ["a", "b", "b", "c", "c"] {
            batch.append(share.rig.host.clock().wall_ms(), Some(key.as_bytes()), Some(b"job"), &[]);
        }
        share.rig.produce("t", 1, batch.finish().to_bytes()).await;
        for _ in 0..25 {
            share.rig.produce("t", 1, update()).await;
        }
        share.set(ConfigResource::topic("t"), "cleanup.policy", "compact").await;
        share.rig.sleep(40).await;
        assert_eq!(share.member("a").await.fetch().await[..3], [(0, 0, 1), (2, 2, 1), (4, 4, 1)]);
    });
}
