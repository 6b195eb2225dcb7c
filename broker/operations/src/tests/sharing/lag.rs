//! Tests the lag and the verdict of groups on logs whose offsets are not all records.

use protocol::messages::list_groups_response::PartitionLag;
use protocol::messages::{ListGroupsRequest, ShareGroupHeartbeatRequest};

use super::*;
use crate::tests::metrics::commit;
use crate::tests::transactions::{append, data, marker};

const SERVER: Settings = &[
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("group.share.max.session.timeout.ms", "3600000"),
    ("group.share.session.timeout.ms", "3600000"),
];
const LOST: &str = r#"weir_share_lost_records_total{group="g"}"#;

async fn report(share: &Share, group: &str) -> PartitionLag {
    let request =
        ListGroupsRequest { include_lag: true, groups_filter: vec![group.into()], ..Default::default() };
    share.rig.call(5, &request).await.groups.remove(0).lags.remove(0)
}

/// The lag and the verdict.
async fn judged(share: &Share, group: &str) -> (i64, String) {
    let report = report(share, group).await;
    (report.lag, report.verdict.to_string())
}

async fn judged_later(share: &Share, group: &str) -> (i64, String) {
    report(share, group).await;
    share.rig.sleep(90).await;
    judged(share, group).await
}

/// Makes `g` a group that the coordinator knows, and starts its partition.
async fn join(share: &Share) -> Member {
    commit(&share.rig, "other", &[0]).await;
    let request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "a".into(),
        subscribed_topic_names: Some(vec!["t".into()]),
        ..Default::default()
    };
    assert_eq!(share.rig.call(1, &request).await.error_code, 0);
    share.rig.sleep(1).await;
    let mut member = share.member("a").await;
    member.fetch().await;
    member
}

#[test]
fn markers_and_aborted_records_are_no_lag() {
    with_share(SERVER, &[], async |share: Share| {
        let mut a = join(&share).await;
        append(&share.rig, (0..10).flat_map(|n| [data(1, n), marker(1, true)]).collect::<Vec<_>>()).await;
        append(&share.rig, [data(1, 10), data(1, 11), marker(1, false)]).await;
        for (committed, lag) in [(0, 10), (1, 9), (18, 1), (19, 0), (21, 0)] {
            commit(&share.rig, "c", &[committed]).await;
            assert_eq!(report(&share, "c").await.lag, lag, "at offset {committed}");
        }
        assert_eq!(judged_later(&share, "c").await, (0, "fine".into()));
        assert_eq!(report(&share, "c").await.unread_for_ms, 0);

        assert_eq!(report(&share, "g").await.lag, 12, "read_uncommitted delivers aborted records");
        share.set(ConfigResource::group("g"), "share.isolation.level", "read_committed").await;
        assert_eq!(report(&share, "g").await.lag, 10);
        assert_eq!(a.fetch().await.len(), 10);
        a.acknowledge(2, 12, &[Accept]).await;
        assert_eq!(report(&share, "g").await.lag, 4);
    });
}

#[test]
fn deleted_markers_and_aborted_records_are_no_loss() {
    with_share(SERVER, &[("share.isolation.level", "read_committed")], async |share: Share| {
        let mut a = join(&share).await;
        append(&share.rig, [data(1, 0)]).await;
        share.set(ConfigResource::group("g"), "share.isolation.level", "read_uncommitted").await;
        a.fetch().await;
        a.acknowledge(0, 0, &[Accept]).await;
        append(&share.rig, [marker(1, true), data(1, 1), marker(1, false)]).await;
        commit(&share.rig, "behind", &[0]).await;
        commit(&share.rig, "done", &[1]).await;
        // Deletions in several steps make one gap.
        for end in [2, 4] {
            share.replica("t").delete_records(end).await.unwrap();
        }
        assert_eq!(judged(&share, "behind").await, (0, "losing-data".into()));
        assert_eq!(judged(&share, "done").await, (0, "fine".into()));
        assert_eq!(judged(&share, "g").await, (0, "fine".into()));
        a.fetch().await;
        assert_eq!(judged_later(&share, "g").await, (0, "fine".into()));
        assert_eq!(value(&share.rig.broker, LOST).await, None);
        share.produce(1).await;
        share.replica("t").delete_records(5).await.unwrap();
        assert_eq!(judged(&share, "done").await, (0, "losing-data".into()));
    });
}

#[test]
fn a_delayed_record_is_fine_and_its_deletion_stays_visible() {
    with_share(SERVER, &[("weir.share.delivery.delay.ms", "600000")], async |share: Share| {
        let mut a = join(&share).await;
        share.produce(3).await;
        assert_eq!(judged_later(&share, "g").await, (3, "fine".into()));
        assert_eq!(report(&share, "g").await.unread_for_ms, 0);
        share.replica("t").delete_records(3).await.unwrap();
        assert_eq!(a.fetch().await, []);
        assert_eq!(judged_later(&share, "g").await, (0, "losing-data".into()));
        assert_eq!((share.stored_start().await, value(&share.rig.broker, LOST).await), (3, Some(3.0)));
    });
}

#[test]
fn a_record_in_its_back_off_does_not_make_the_group_stalled() {
    with_share(SERVER, &[("weir.share.redelivery.backoff.ms", "120000")], async |share: Share| {
        let mut a = join(&share).await;
        share.produce(2).await;
        a.fetch().await;
        a.acknowledge(0, 1, &[Release, Accept]).await;
        assert_eq!(judged_later(&share, "g").await, (1, "fine".into()));
        assert_eq!(judged_later(&share, "g").await, (1, "stalled".into()));
    });
}

#[test]
fn the_report_names_a_dead_letter_topic_that_stops_the_group() {
    with_share(SERVER, &[("errors.deadletterqueue.topic.name", "dlq.g")], async |share: Share| {
        let mut a = join(&share).await;
        share.produce(1).await;
        a.fetch().await;
        a.acknowledge(0, 0, &[Reject]).await;
        assert_eq!(judged_later(&share, "g").await, (1, "stalled".into()));
        let obstacle = report(&share, "g").await.obstacle;
        assert!(
            obstacle.starts_with("dead letters cannot be written to dlq.g: the topic does not exist"),
            "{obstacle}"
        );
        share.rig.topic("dlq.g", &[1], &[("errors.deadletterqueue.group.enable", "true")]).await;
        assert_eq!(judged_later(&share, "g").await, (0, "fine".into()));
        assert!(report(&share, "g").await.obstacle.is_empty());
    });
}

#[test]
fn the_lag_is_unknown_without_a_leader_or_without_the_share_state() {
    with_share(SERVER, &[], async |share: Share| {
        join(&share).await;
        share.produce(5).await;
        let sum = r#"kafka_consumergroup_lag_sum{consumergroup="other",topic="t"}"#;
        assert_eq!(value(&share.rig.broker, sum).await, Some(5.0));
        elect(&share.rig, &share.replica("t"), -1).await;
        assert_eq!(judged(&share, "other").await, (-1, "unknown".into()));
        assert_eq!(value(&share.rig.broker, sum).await, None);
        elect(&share.rig, &share.replica("t"), 1).await;

        elect(&share.rig, &share.replica(STATE_TOPIC), -1).await;
        assert_eq!(judged(&share, "g").await, (-1, "unknown".into()));
        elect(&share.rig, &share.replica(STATE_TOPIC), 1).await;
        share.rig.broker.share_state.delete(&share.key("g")).await.unwrap();
        assert!(report(&share, "g").await.obstacle.contains("weir group reset-offsets"));
        share.rig.sleep(11).await;
        let refused = share.member("b").await.send().await.responses.remove(0).partitions.remove(0);
        assert!(refused.error_message.unwrap().contains("weir group reset-offsets"));
    });
}
