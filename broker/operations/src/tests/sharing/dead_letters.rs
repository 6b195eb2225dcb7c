//! Tests the dead-letter topic.

use protocol::batch::{Compression, RecordHeader};
use protocol::messages::FeatureLevelRecord;

use super::*;

const TOPIC_NAME: &str = "errors.deadletterqueue.topic.name";
const ENABLE: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");
const AUTO_CREATE: Settings = &[("errors.deadletterqueue.auto.create.topics.enable", "true")];
const GROUP: Settings = &[
    (TOPIC_NAME, "dlq.g"),
    ("errors.deadletterqueue.copy.record.enable", "true"),
    ("share.delivery.count.limit", "2"),
    ("share.partition.max.record.locks", "100"),
];

/// The value and the header values of each dead letter, after the retries have had time.
async fn letters(share: &Share) -> Vec<String> {
    share.rig.sleep(20).await;
    let bytes = share.rig.fetch(&fetch_request("dlq.g", 0)).await.records.unwrap().to_bytes().unwrap();
    let text = |bytes: Option<Bytes>| String::from_utf8(bytes.unwrap_or_default().to_vec()).unwrap();
    let records =
        batches(bytes).flat_map(|batch| batch.unwrap().records(1 << 20).unwrap()).map(Result::unwrap);
    records
        .map(|record| {
            record.headers.into_iter().fold(text(record.value), |all, header| all + "|" + &text(header.value))
        })
        .collect()
}

#[test]
fn dead_letters_keep_their_causes_across_a_leader_change() {
    with_share(&[], GROUP, async |share: Share| {
        share.produce(2).await;
        let mut a = share.member("a").await;
        for types in [[Release, Release], [Reject, Release]] {
            a.fetch().await;
            assert_eq!(a.acknowledge(0, 1, &types).await, ErrorCode::None);
        }
        elect(&share.rig, &share.replica("t"), -1).await;
        assert_eq!(a.fetch_error().await, ErrorCode::NotLeaderOrFollower);
        elect(&share.rig, &share.replica("t"), 1).await;
        share.rig.topic("dlq.g", &[1], &[ENABLE]).await;
        assert_eq!(a.fetch().await, []);
        let expected = [
            "0|t|0|0|g|2|Offset rejected by client.",
            "1|t|0|1|g|2|Offset delivery count exceeded the threshold.",
        ];
        assert_eq!(letters(&share).await, expected);
        assert_eq!(share.stored_start().await, 2);
    });
}

#[test]
fn an_unusable_topic_stops_the_partition_at_its_lock_limit_and_loses_nothing() {
    with_share(&[], GROUP, async |share: Share| {
        share.produce(100).await;
        share.produce(100).await;
        let (mut a, broker) = (share.member("a").await, &share.rig.broker);
        a.fetch().await;
        assert_eq!(a.acknowledge(0, 99, &[Reject]).await, ErrorCode::None);
        share.rig.sleep(300).await;
        share.rig.topic("dlq.g", &[1], &[("max.message.bytes", "2000")]).await;
        assert!(letters(&share).await.is_empty(), "the topic does not accept dead letters");
        // The reserve of the disk grows with its size, and the share coordinator can still write within it.
        share.rig.produce("t", 1, batch(&[&"x".repeat(900_000)]).to_bytes()).await;
        share.rig.leave_free(20_000).await;
        share.set(ConfigResource::topic("dlq.g"), ENABLE.0, ENABLE.1).await;
        assert!(letters(&share).await.is_empty(), "the disk is full");
        assert_eq!(a.fetch().await, []);
        let pending = r#"weir_share_dead_letters_pending{group="g",partition="0",topic="t"}"#;
        assert_eq!(value(broker, pending).await, Some(100.0));
        share.rig.leave_free(1 << 30).await;
        let expected: Vec<_> =
            (0..100).map(|n| format!("{n}|t|0|{n}|g|1|Offset rejected by client.")).collect();
        assert_eq!(letters(&share).await, expected);
        assert_eq!(a.fetch().await, [(100, 199, 1)]);
        let written = r#"kafka_server_sharegroupmetrics_deadletterqueuerecordcount_count{group="g"}"#;
        assert_eq!(value(broker, written).await, Some(100.0));
    });
}

#[test]
fn records_that_are_never_acknowledged_reach_an_automatically_created_topic() {
    with_share(AUTO_CREATE, &[(TOPIC_NAME, "dlq.g")], async |share: Share| {
        share.produce(1).await;
        let mut a = share.member("a").await;
        for count in 1..=5 {
            assert_eq!(a.fetch().await, [(0, 0, count)]);
            share.rig.sleep(31).await;
        }
        assert_eq!(letters(&share).await, ["|t|0|0|g|5|Offset delivery count exceeded the threshold."]);
    });
}

#[test]
fn a_deleted_or_oversized_record_gets_a_letter_without_a_value() {
    with_share(&[], GROUP, async |share: Share| {
        share.rig.topic("dlq.g", &[1], &[ENABLE, ("max.message.bytes", "1000")]).await;
        share.rig.produce("t", 1, batch(&["deleted", &"x".repeat(1000), "small"]).to_bytes()).await;
        let mut a = share.member("a").await;
        a.fetch().await;
        share.replica("t").delete_records(1).await.unwrap();
        a.acknowledge(0, 2, &[Reject]).await;
        let letters = letters(&share).await;
        assert_eq!(
            letters.iter().map(|letter| letter.split_once('|').unwrap().0).collect::<Vec<_>>(),
            ["", "", "small"]
        );
    });
}

#[test]
fn a_letter_whose_timestamp_is_rejected_is_written_without_one() {
    with_share(&[], GROUP, async |share: Share| {
        // The time on the simulated network makes the timestamp too old.
        share.rig.topic("dlq.g", &[1], &[ENABLE, ("message.timestamp.before.max.ms", "0")]).await;
        share.produce(1).await;
        let mut a = share.member("a").await;
        a.fetch().await;
        a.acknowledge(0, 0, &[Reject]).await;
        assert_eq!(letters(&share).await.len(), 1);
        let bytes = share.rig.fetch(&fetch_request("dlq.g", 0)).await.records.unwrap().to_bytes().unwrap();
        assert_eq!(Batch::read(&bytes).unwrap().header.max_timestamp, -1);
    });
}

#[test]
fn a_topic_without_the_prefix_gets_nothing_and_share_version_1_turns_the_queue_off() {
    with_share(AUTO_CREATE, &[(TOPIC_NAME, "orders")], async |share: Share| {
        share.produce(1).await;
        let mut a = share.member("a").await;
        a.fetch().await;
        a.acknowledge(0, 0, &[Reject]).await;
        share.rig.sleep(20).await;
        assert_eq!(share.stored_start().await, 0);
        share
            .commit(
                FeatureLevelRecord { name: "share.version".into(), feature_level: 1, ..Default::default() }
                    .into(),
            )
            .await;
        share.rig.sleep(20).await;
        assert_eq!(share.stored_start().await, 1);
        assert!(share.rig.controller.image().topics.by_name("orders").is_none());
    });
}

#[test]
fn a_letter_keeps_the_headers_and_the_compression_of_its_record() {
    for compression in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        with_share(&[], GROUP, async move |share: Share| {
            share.rig.topic("dlq.g", &[1], &[ENABLE, ("max.message.bytes", "5000")]).await;
            let header = |key: &'static str| RecordHeader { key: key.into(), value: Some(key.into()) };
            let (mut batch, large) = (
                BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() }),
                "x".repeat(50_000),
            );
            for value in ["small", &large] {
                let headers = [header("trace"), header("__dlq.errors.group")];
                batch.append(share.rig.host.clock().wall_ms(), None, Some(value.as_bytes()), &headers);
            }
            share.rig.produce("t", 1, batch.finish().to_bytes()).await;
            let mut a = share.member("a").await;
            a.fetch().await;
            a.acknowledge(0, 1, &[Reject]).await;
            let letter =
                |value: &str, offset| format!("{value}|trace|t|0|{offset}|g|1|Offset rejected by client.");
            assert_eq!(letters(&share).await, [letter("small", 0), letter(&large, 1)]);
        });
    }
}

#[test]
fn a_topic_that_forbids_compression_gets_a_large_letter_without_its_value() {
    with_share(&[], GROUP, async |share: Share| {
        let settings = [ENABLE, ("max.message.bytes", "5000"), ("compression.type", "uncompressed")];
        share.rig.topic("dlq.g", &[1], &settings).await;
        let mut batch =
            BatchBuilder::new(BatchOptions { compression: Compression::Zstd, ..BatchOptions::default() });
        batch.append(share.rig.host.clock().wall_ms(), None, Some(&[b'x'; 50_000]), &[]);
        share.rig.produce("t", 1, batch.finish().to_bytes()).await;
        let mut a = share.member("a").await;
        a.fetch().await;
        a.acknowledge(0, 0, &[Reject]).await;
        assert_eq!(letters(&share).await, ["|t|0|0|g|1|Offset rejected by client."]);
    });
}
