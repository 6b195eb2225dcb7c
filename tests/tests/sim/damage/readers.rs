//! Each reader of segments is the first to meet damage. It must start a repair, and must not pass the damage on.

use bucket::Operation;
use client::consumer::{Connections, Consumer, ConsumerOptions, Event};
use protocol::batch::BatchHeader;
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{AlterReplicaLogDirsRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};
use tests::sim::committer;
use tests::sim::connections::{Endpoints, RETRY_TIMEOUT, Route};

use super::sources::TIERED;
use super::*;

const OF_GROUP: i8 = 32;

/// The headers of batches that must be intact and have the first leader epoch.
fn intact_headers(bytes: bytes::Bytes) -> Vec<BatchHeader> {
    let all = batches(bytes).map(Result::unwrap).inspect(|batch| batch.check_crc().unwrap());
    all.map(|batch| batch.header).inspect(|header| assert_eq!(header.leader_epoch.0, 0)).collect()
}

#[test]
fn a_new_replica_does_not_get_a_wrong_leader_epoch() {
    let mut case = Case::with_topic(Layout { brokers: 3, ..Layout::default() }, &[]);
    case.write(4);
    case.flip(11, &case.places(11)[&3], EPOCH_BYTE);
    case.cluster.crash(13, CrashKind::Power);
    case.cluster.machine(13).replace_disk();
    case.cluster.world.run_for(3 * SECOND);
    case.cluster.restart(13);
    case.cluster.world.run_for(5 * SECOND);
    assert_eq!((case.counts(11), case.counts(13)), ((1, 1), (0, 0)));
    case.check();
}

#[test]
fn an_upload_waits_for_the_repair_of_its_segment() {
    // The damage happens before the first attempt, or between two attempts.
    for (byte, is_retry) in [(RECORD_BYTE, false), (EPOCH_BYTE, true)] {
        let layout = Layout { brokers: 2, settings: TIERED, ..Layout::default() };
        let mut case = Case::with_topic(layout, &[("remote.storage.enable", "true")]);
        case.cluster.store.refuse(Some((Operation::Put, ".log")));
        case.write(if is_retry { 20 } else { 4 });
        case.flip(11, &case.places(11)[&2], byte);
        case.cluster.store.refuse(None);
        case.write(16);
        case.cluster.world.run_for(5 * SECOND);
        let objects = case.cluster.store.objects().into_iter().filter(|(key, _)| key.ends_with(".log"));
        let uploaded: Vec<BatchHeader> = objects.flat_map(|(_, bytes)| intact_headers(bytes)).collect();
        assert!(uploaded.iter().any(|header| header.base_offset.0 == 2), "byte {byte}");
        assert_eq!(case.counts(11), (1, 1), "byte {byte}");
    }
}

#[test]
fn a_coordinator_serves_no_earlier_offset_while_the_last_commit_is_damaged() {
    const OFFSETS: &str = "__consumer_offsets";
    let case = Case::start(seeds::selected(1).start, &[("offsets.topic.num.partitions", "1")]);
    let (client, topic_id) = (case.client.clone(), case.client.promises().topics[TOPIC]);
    let leader = case.run(async move {
        for offset in 1..=3 {
            while committer::commit(&client, (TOPIC, topic_id), offset).await != Some(true) {
                client.pause(SECOND / 4).await;
            }
        }
        client.promises().commits.acknowledged = 3;
        client.topic(OFFSETS).await.unwrap().partitions[0].leader_id
    });
    case.settle();
    for follower in BROKERS.into_iter().filter(|broker| *broker != leader) {
        let places = case.places_in(follower, "__consumer_offsets-0");
        case.flip(follower, places.values().next_back().unwrap(), RECORD_BYTE);
    }
    let regressions = || {
        (0..10).find_map(|_| {
            let client = case.client.clone();
            case.run(async move { committer::check(&client, TOPIC, topic_id).await })
        })
    };
    case.cluster.crash(leader, CrashKind::Process);
    case.cluster.world.run_for(6 * SECOND);
    assert_eq!(regressions(), None);
    case.cluster.restart(leader);
    case.cluster.world.run_for(20 * SECOND);
    assert_eq!(regressions(), Some(vec![]));
}

#[test]
fn a_consumer_gets_the_repaired_batch_if_the_broker_checks_crcs() {
    for (checks, brokers) in [("true", 3), ("true", 1), ("false", 3)] {
        let mut case =
            Case::with_topic(Layout { brokers, ..Layout::default() }, &[("weir.fetch.check.crcs", checks)]);
        case.write(6);
        case.flip(11, &case.places(11)[&3], RECORD_BYTE + 2);
        let client = case.client.clone();
        let received = case.run(async move {
            let (leader, topic_id) = client.leader(TOPIC, 0).await.unwrap();
            let partitions = vec![protocol::messages::fetch_request::FetchPartition {
                fetch_offset: 3,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            }];
            let topics = vec![protocol::messages::fetch_request::FetchTopic {
                topic_id,
                partitions,
                ..Default::default()
            }];
            let request = protocol::messages::FetchRequest { topics, ..Default::default() };
            leader.call(&request).await.unwrap().responses.remove(0).partitions.remove(0)
        });
        let bytes = received.records.and_then(|records| records.to_bytes()).unwrap_or_default();
        let intact: Vec<bool> = batches(bytes).map(|batch| batch.unwrap().check_crc().is_ok()).collect();
        let expected = match (checks, brokers) {
            ("false", _) => (ErrorCode::None, vec![false, true, true]),
            (_, 1) => (ErrorCode::CorruptMessage, Vec::new()),
            _ => (ErrorCode::None, vec![true; 3]),
        };
        assert_eq!((ErrorCode::from_code(received.error_code), intact), expected);
    }
}

#[test]
fn a_share_consumer_gets_the_repaired_batch() {
    let settings =
        &[("offsets.topic.num.partitions", "1"), ("share.coordinator.state.topic.num.partitions", "1")];
    let mut case = Case::with_topic(Layout { brokers: 3, settings, ..Layout::default() }, &[]);
    case.configure((OF_GROUP, "g"), "share.auto.offset.reset", "earliest");
    case.write(6);
    case.flip(11, &case.places(11)[&3], RECORD_BYTE);
    let connections = Endpoints::of(&case.cluster).connect();
    let (acquired, received) = case.run(async move {
        let (client, group) = (&connections.client, Route::Group("g".into()));
        let mut heartbeat = ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            subscribed_topic_names: Some(vec![TOPIC.into()]),
            ..Default::default()
        };
        loop {
            let request = &heartbeat;
            let attempt = |node: wire::client::Node, _| async move {
                let response = node.call(request).await.unwrap();
                let error = ErrorCode::from_code(response.error_code);
                if error == ErrorCode::None { Ok(response) } else { Err(error) }
            };
            let response = connections.retry(&group, RETRY_TIMEOUT, attempt).await.unwrap();
            if response.assignment.is_some_and(|assignment| !assignment.topic_partitions.is_empty()) {
                break;
            }
            heartbeat.member_epoch = response.member_epoch;
            client.pause(SECOND / 2).await;
        }
        let (leader, topic_id) = client.leader(TOPIC, 0).await.unwrap();
        let partitions = vec![FetchPartition::default()];
        let mut fetch = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("m".into()),
            max_wait_ms: 300,
            min_bytes: 1,
            max_records: 10,
            batch_size: 10,
            topics: vec![FetchTopic { topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        let (mut acquired, mut received) = (Vec::new(), Vec::new());
        for epoch in 0..5 {
            fetch.share_session_epoch = epoch;
            let response = leader.call(&fetch).await.unwrap();
            for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
                assert_eq!(data.error_code, 0);
                acquired.extend(data.acquired_records.iter().flat_map(|r| r.first_offset..=r.last_offset));
                let headers = intact_headers(data.records.unwrap_or_default().to_bytes().unwrap());
                received.extend(headers.iter().map(|header| header.base_offset.0));
            }
        }
        (acquired, received)
    });
    assert_eq!((acquired, received), ((0..6).collect(), (0..6).collect()));
    assert_eq!(case.counts(11), (1, 1));
}

#[test]
fn a_move_between_log_dirs_copies_the_repaired_batch_or_leaves_the_log_where_it_is() {
    for has_copy in [true, false] {
        let mut case =
            Case::with_topic(Layout { brokers: 1 + i32::from(has_copy), ..Layout::default() }, &[]);
        case.write(6);
        let (place, counts) = (case.places(11)[&3].clone(), case.counter(11));
        case.flip(11, &place, RECORD_BYTE);
        let path = if place.0.starts_with("/data") { "/other" } else { "/data" };
        let topics =
            vec![AlterReplicaLogDirTopic { name: TOPIC.into(), partitions: vec![0], ..Default::default() }];
        let dirs = vec![AlterReplicaLogDir { path: path.into(), topics, ..Default::default() }];
        let (node, request) =
            (case.client.node(11).unwrap(), AlterReplicaLogDirsRequest { dirs, ..Default::default() });
        case.run(async move { node.call(&request).await }).unwrap();
        case.cluster.world.run_for(4 * SECOND);
        assert_eq!(counts(), (1, u64::from(has_copy)));
        if !has_copy {
            case.flip(11, &place, RECORD_BYTE);
            assert_eq!(case.request_repair(11, VERIFY), Ok(vec![(REPAIRED.to_owned(), 3, 3)]));
        }
        assert_eq!(case.places(11)[&3].0.starts_with(path), has_copy);
        case.check();
    }
}

#[test]
fn our_consumer_gets_the_repaired_batch_or_an_error() {
    for (brokers, expected) in [(3, Ok(4)), (1, Err(client::ErrorKind::Corrupt))] {
        let mut case = Case::with_topic(Layout { brokers, ..Layout::default() }, &[]);
        case.write(4);
        case.flip(11, &case.places(11)[&0], RECORD_BYTE);
        let addresses = case.cluster.addresses().into_iter().map(|(_, address)| address);
        let connections = Connections::new(&case.cluster.world.host(), addresses, Default::default());
        let read = case.run(async move {
            let mut consumer = Consumer::new(connections, ConsumerOptions::default());
            consumer.assign((TOPIC.into(), 0), Some(0));
            let mut count = 0;
            while count < 4 {
                match consumer.poll().await.unwrap() {
                    Event::Records(records) => count += records.filter(Result::is_ok).count(),
                    Event::Failed { error, .. } => return Err(error.kind()),
                    _ => {}
                }
            }
            Ok(count)
        });
        assert_eq!(read, expected);
    }
}
