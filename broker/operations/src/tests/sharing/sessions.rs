//! Tests share sessions, permissions and quotas.

use protocol::access::{Operation, ResourceType};
use protocol::messages::client_quota_record::EntityData;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use protocol::messages::{AccessControlEntryRecord, ClientQuotaRecord, DescribeShareGroupOffsetsRequest};

use super::*;

async fn in_flight(share: &Share) -> DescribeShareGroupOffsetsResponseGroup {
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: "g".into(), ..Default::default() }];
    let request = DescribeShareGroupOffsetsRequest { groups, in_flight: true, ..Default::default() };
    share.rig.call(1, &request).await.groups.remove(0)
}

#[test]
fn a_session_checks_its_epochs_and_ends_with_its_connection() {
    with_share(&[("group.share.max.share.sessions", "1")], &[], async |share: Share| {
        share.produce(3).await;
        let (mut a, mut b) = (share.member("a").await, share.member("b").await);
        assert_eq!(a.acknowledge(0, 0, &[Accept]).await, ErrorCode::InvalidShareSessionEpoch);
        assert_eq!(a.fetch().await, [(0, 2, 1)]);
        a.request.share_session_epoch = 7;
        assert_eq!(a.fetch_error().await, ErrorCode::InvalidShareSessionEpoch);
        b.request.max_wait_ms = 3000;
        assert_eq!(share.timed(b.fetch_error()).await, (ErrorCode::ShareSessionLimitReached, 3));
        a.connection.close("the member crashed");
        share.rig.until(|rig| rig.broker.share_partitions.all().is_empty()).await;
        assert_eq!(b.fetch().await, [(0, 2, 2)]);
        b.request.share_session_epoch = -1;
        assert_eq!(b.acknowledge(0, 0, &[Accept]).await, ErrorCode::None);
        b.request.share_session_epoch = 1;
        assert_eq!(b.fetch_error().await, ErrorCode::ShareSessionNotFound);
        assert_eq!(share.member("c").await.fetch().await, [(1, 2, 3)]);
    });
}

#[test]
fn a_replaced_session_keeps_its_locks_when_the_old_connection_closes() {
    with_share(&[], &[], async |share: Share| {
        share.produce(3).await;
        let (mut old, mut new) = (share.member("a").await, share.member("a").await);
        old.fetch().await;
        assert_eq!(new.fetch().await, []);
        old.connection.close("replaced");
        share.rig.sleep(1).await;
        assert_eq!(new.acknowledge(1, 1, &[Release]).await, ErrorCode::None);
        let ranges = in_flight(&share).await.topics.remove(0).partitions.remove(0).in_flight;
        let ranges: Vec<_> =
            ranges.iter().map(|range| (range.last_offset, &*range.state, &*range.member_id)).collect();
        assert_eq!(ranges, [(0, "acquired", "a"), (1, "available", ""), (2, "acquired", "a")]);
    });
}

#[test]
fn a_session_keeps_a_limited_number_of_unknown_partitions() {
    with_share(&[], &[], async |share: Share| {
        let mut a = share.member("a").await;
        let partition =
            |partition_index| share_fetch_request::FetchPartition { partition_index, ..Default::default() };
        a.request.topics[0].partitions = (1..=5000).map(partition).collect();
        assert_eq!(a.send().await.responses[0].partitions.len(), 5000);
        assert_eq!(share.rig.broker.share_partitions.sessions.counts(), (1, 1000));
    });
}

#[test]
fn a_slow_member_gets_records_from_each_partition_in_turn() {
    with_share(&[], &[], async |share: Share| {
        let topic_id = share.rig.topic("u", &[1], &[]).await;
        share
            .rig
            .broker
            .share_state
            .initialize(&ShareKey { topic_id, ..share.key("g") }, 1, 0)
            .await
            .unwrap();
        share.produce(3).await;
        share.rig.produce("u", 1, batch(&["x"; 3]).to_bytes()).await;
        let mut a = share.member("a").await;
        a.request.topics.push(share_fetch_request::FetchTopic { topic_id, ..a.request.topics[0].clone() });
        (a.request.max_records, a.request.share_acquire_mode) = (1, 1);
        for offset in [0, 0, 1, 1, 2, 2] {
            assert_eq!(a.fetch().await, [(offset, offset, 1)]);
            share.rig.sleep(1).await;
        }
    });
}

#[test]
fn members_need_permissions_for_the_group_and_the_topic() {
    const SERVER: Settings = &[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let reserve = |kind: ResourceType, name: &str| {
        Record::from(AccessControlEntryRecord {
            id: Uuid(kind.code() as u128),
            resource_type: kind.code(),
            resource_name: name.into(),
            pattern_type: 3, // LITERAL
            principal: "User:other".into(),
            host: "*".into(),
            operation: Operation::Read.code(),
            permission_type: 3, // ALLOW
            ..Default::default()
        })
    };
    with_share(SERVER, &[], async move |share: Share| {
        share.produce(1).await;
        let mut a = share.member("a").await;
        a.fetch().await;
        share.commit(reserve(ResourceType::Topic, "t")).await;
        assert_eq!(a.fetch_error().await, ErrorCode::TopicAuthorizationFailed);
        assert_eq!(a.acknowledge(0, 0, &[Accept]).await, ErrorCode::TopicAuthorizationFailed);
        assert!(in_flight(&share).await.topics.is_empty());
        share.commit(reserve(ResourceType::Group, "g")).await;
        assert_eq!(a.fetch_error().await, ErrorCode::GroupAuthorizationFailed);
        assert_eq!(code(in_flight(&share).await.error_code), ErrorCode::GroupAuthorizationFailed);
    });
}

#[test]
fn a_throttled_member_gets_the_records_that_it_acquired() {
    with_share(&[], &[], async |share: Share| {
        share.produce(200).await;
        share.produce(200).await;
        let entity = vec![EntityData { entity_type: "user".into(), entity_name: None, ..Default::default() }];
        let quota = ClientQuotaRecord {
            entity,
            key: "consumer_byte_rate".into(),
            value: 100.0,
            ..Default::default()
        };
        share.commit(quota.into()).await;
        let response = share.member("a").await.send().await;
        assert!(response.throttle_time_ms > 0);
        assert_eq!(response.responses[0].partitions[0].acquired_records[0].last_offset, 199);
    });
}
