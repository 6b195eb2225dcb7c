//! Retention that waits for deliveries. No task runs here: the scenarios commit the offsets themselves.

use std::time::Duration;

use host::sim::DiskFaults;
use metadata::ResourceType;
use protocol::ErrorCode;
use protocol::batch::BatchOptions;
use protocol::messages::OffsetCommitRequest;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use tests::sim::connections::{RETRY_TIMEOUT, Route};
use tests::sim::tiered::requests::{self, EARLIEST};

use super::case::{Case, HOUR, ONE_BROKER, Setup, TOPIC, TWO_REPLICAS, simulate};

const MINUTE: Duration = Duration::from_secs(60);
const HOLD: &str = "weir.delivery.retention.hold.ms";
const TWO_HOURS: &[(&str, &str)] = &[(HOLD, "7200000")];
const LOCAL: (&str, &str) = ("remote.storage.enable", "false");
const GROUP: &str = "weir.delivery.d";

async fn define(case: &Case) {
    define_with(case, ("topic", TOPIC)).await;
}

async fn define_with(case: &Case, source: (&str, &str)) {
    // With `restored`, it does not wait for a reset.
    let settings = [source, ("to", "s3://lake/t"), ("paused", "true"), ("restored", "a test")];
    requests::configure(&case.any(), (ResourceType::DELIVERY.0, "d"), &settings).await.unwrap();
    case.sleep(1).await;
}

async fn deliver(case: &Case, committed_offset: i64) {
    // Only the offsets of a restore are accepted, and they have metadata.
    let committed_metadata = Some("{}".into());
    let partitions =
        vec![OffsetCommitRequestPartition { committed_offset, committed_metadata, ..Default::default() }];
    let (name, topic_id) = (TOPIC.into(), case.id.topic_id);
    let topics = vec![OffsetCommitRequestTopic { name, topic_id, partitions, ..Default::default() }];
    let request = &OffsetCommitRequest { group_id: GROUP.into(), topics, ..Default::default() };
    let commit = |node: wire::client::Node, _| async move {
        let response = node.call(request).await.map_err(|_| ErrorCode::NetworkException)?;
        let code = response.topics[0].partitions[0].error_code;
        if code == 0 { Ok(()) } else { Err(ErrorCode::CoordinatorNotAvailable) }
    };
    case.admin.retry(&Route::Group(GROUP.into()), RETRY_TIMEOUT, commit).await.unwrap();
    case.sleep(4).await;
}

#[test]
fn retention_by_time_waits_for_a_delivery_until_the_limit() {
    let configs = &[LOCAL, ("retention.ms", "3600000")];
    simulate(Setup { configs, settings: TWO_HOURS, ..ONE_BROKER }, async |case: Case| {
        define(&case).await;
        case.write(35).await;
        case.skip(2 * HOUR).await;
        case.assert_log(0..35).await;
        deliver(&case, 15).await;
        case.assert_log(10..35).await;
        case.restart(11).await;
        case.skip(58 * MINUTE).await;
        case.assert_log(10..35).await;
        case.skip(2 * MINUTE).await;
        assert_eq!(case.offset(EARLIEST).await, 35);
    });
}

#[test]
fn retention_waits_for_a_delivery_with_a_pattern() {
    let configs = &[LOCAL, ("retention.bytes", "1")];
    simulate(Setup { configs, settings: TWO_HOURS, ..TWO_REPLICAS }, async |case: Case| {
        define_with(&case, ("topic.pattern", ".+")).await;
        deliver(&case, 0).await;
        case.write(45).await;
        deliver(&case, 10).await;
        assert_eq!([11, 12].map(|broker| case.replica(broker).offsets().log_start.0), [10, 10]);
    });
}

#[test]
fn retention_by_size_waits_on_every_replica() {
    let configs = &[LOCAL, ("retention.bytes", "1")];
    simulate(Setup { configs, settings: TWO_HOURS, ..TWO_REPLICAS }, async |case: Case| {
        define(&case).await;
        deliver(&case, 0).await;
        case.write(45).await;
        deliver(&case, 10).await;
        let starts = |case: &Case| [11, 12].map(|broker| case.replica(broker).offsets().log_start.0);
        assert_eq!(starts(&case), [10, 10]);
        case.place(&[12, 11]).await;
        // One of the two leaders is not the coordinator.
        case.place(&[12]).await;
        case.assert_log(10..45).await;
        deliver(&case, 20).await;
        case.assert_log(20..45).await;
        case.skip(2 * HOUR).await;
        case.assert_log(40..45).await;
    });
}

#[test]
fn a_tiered_topic_keeps_undelivered_records_only_in_the_bucket() {
    let configs = &[("retention.bytes", "1600"), ("retention.ms", "3600000")];
    simulate(Setup { configs, settings: TWO_HOURS, ..ONE_BROKER }, async |case: Case| {
        define(&case).await;
        case.write(55).await;
        case.assert_tiers(0..50, 50).await;
        deliver(&case, 15).await;
        case.assert_tiers(10..50, 50).await;
        case.skip(90 * MINUTE).await;
        case.assert_tiers(10..55, 55).await;
        case.assert_log(10..55).await;
        case.skip(HOUR).await;
        case.assert_tiers(30..55, 55).await;
        case.skip(HOUR).await;
        case.assert_tiers(55..55, 55).await;
    });
}

#[test]
fn delete_records_and_a_limit_of_zero_ignore_deliveries() {
    simulate(Setup { configs: &[LOCAL, ("retention.bytes", "1")], ..ONE_BROKER }, async |case: Case| {
        define(&case).await;
        case.write(35).await;
        assert_eq!(requests::delete_records(&case.any(), (TOPIC, 0), 12).await, Ok(12));
        case.sleep(3).await;
        case.assert_log(12..35).await;
        case.configure_brokers(&[(HOLD, "0")]).await;
        case.assert_log(30..35).await;
    });
}

#[test]
fn a_nearly_full_disk_ends_the_hold_before_producers_are_rejected() {
    let configs = &[LOCAL, ("internal.segment.bytes", "50000"), ("retention.bytes", "1")];
    let settings = &[("log.retention.check.interval.ms", "3600000")];
    simulate(Setup { configs, settings, ..ONE_BROKER }, async |case: Case| {
        let faults = DiskFaults { capacity_bytes: 1_000_000, ..Default::default() };
        case.cluster.machine(11).set_disk_faults(faults);
        define(&case).await;
        for n in 0..150 {
            case.admin.client.pause(Duration::from_millis(200)).await;
            let value = format!("{n:10000}");
            assert_eq!(case.send(case.any(), BatchOptions::default(), case.now_ms(), &value).await, Ok(n));
        }
        assert!(case.offset(EARLIEST).await > 70);
    });
}
