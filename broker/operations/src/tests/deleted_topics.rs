//! Tests the responses to clients whose topic is deleted while they consume it.

use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::{MetadataRequest, OffsetCommitRequest, OffsetFetchRequest};

use super::metrics::commit;
use super::*;

const SETTINGS: [(&str, &str); 2] =
    [("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "1")];

impl Rig {
    /// Commits offset 1 of partitions, each by the name and the id of its topic.
    async fn commit(&self, version: i16, partitions: &[(&str, Uuid, i32)]) -> Vec<ErrorCode> {
        let topic = |(name, topic_id, partition_index): &(&str, Uuid, i32)| OffsetCommitRequestTopic {
            name: (*name).into(),
            topic_id: *topic_id,
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: *partition_index,
                committed_offset: 1,
                ..Default::default()
            }],
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: "g".into(),
            topics: partitions.iter().map(topic).collect(),
            ..Default::default()
        };
        let response = self.call(version, &request).await;
        let reported = |topic: &Uuid, name: &str| {
            let mut topics = response.topics.iter();
            let is_requested =
                |t: &&protocol::messages::offset_commit_response::OffsetCommitResponseTopic| {
                    if version >= 10 { t.topic_id == *topic } else { t.name == *name }
                };
            topics.find(is_requested).expect("it is answered").partitions[0].error_code
        };
        partitions.iter().map(|(name, id, _)| code(reported(id, name))).collect()
    }
}

#[test]
fn offsets_of_a_deleted_topic_are_accepted_and_those_of_an_unknown_one_are_refused() {
    with_broker(&SETTINGS, async |rig: Rig| {
        let kept = rig.topic("t", &[1], &[]).await;
        let gone = rig.topic("gone", &[1], &[]).await;
        commit(&rig, "g", &[0]).await;
        rig.delete(gone).await;
        let (unknown, ok) = (Uuid(5), ErrorCode::None);
        let topics = [("gone", gone, 0), ("t", kept, 0), ("never", unknown, 0)];
        for version in [2, 9] {
            let reported = rig.commit(version, &topics).await;
            assert_eq!(reported, [ok, ok, ErrorCode::UnknownTopicOrPartition], "v{version}");
        }
        assert_eq!(rig.commit(10, &topics).await, [ok, ok, ErrorCode::UnknownTopicId]);
        assert_eq!(rig.commit(9, &topics[..1]).await, [ok], "without another topic beside it");
        // The new one has fewer partitions than the former one may have had.
        let anew = rig.topic("gone", &[1], &[]).await;
        assert_eq!(rig.commit(9, &[("gone", anew, 7)]).await, [ok]);
        assert_eq!(rig.commit(9, &[("t", kept, 7)]).await, [ErrorCode::UnknownTopicOrPartition]);
        assert_eq!(rig.commit(10, &[("gone", gone, 0)]).await, [ok]);

        let topic = |topic_id| OffsetFetchRequestTopics {
            topic_id,
            partition_indexes: vec![0],
            ..Default::default()
        };
        let group = OffsetFetchRequestGroup {
            group_id: "g".into(),
            topics: Some([gone, anew, kept, unknown].map(topic).to_vec()),
            ..Default::default()
        };
        let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
        let response = rig.call(10, &request).await;
        let reported = response.groups[0].topics.iter().map(|topic| {
            let partition = &topic.partitions[0];
            (topic.topic_id, partition.committed_offset, code(partition.error_code))
        });
        let reported: Vec<_> = reported.collect();
        let none_of = |id| (id, -1, ErrorCode::None);
        let expected =
            [none_of(gone), none_of(anew), (kept, 1, ok), (unknown, -1, ErrorCode::UnknownTopicId)];
        assert_eq!(
            reported, expected,
            "nothing was stored for a deleted topic, nor for a new one of its name"
        );
    });
}

/// Java's consumer drops the whole response if a topic in it has no name.
#[test]
fn metadata_by_id_leaves_out_topics_that_do_not_exist() {
    with_broker(&[], async |rig: Rig| {
        let (kept, gone) = (rig.topic("t", &[1], &[]).await, rig.topic("gone", &[1], &[]).await);
        rig.delete(gone).await;
        let topic = |topic_id| MetadataRequestTopic { topic_id, name: None, ..Default::default() };
        let topics = Some([kept, gone, Uuid(5)].map(topic).to_vec());
        let response = rig.call(13, &MetadataRequest { topics, ..Default::default() }).await;
        let reported: Vec<_> = response.topics.iter().map(|t| (t.topic_id, t.name.as_deref())).collect();
        assert_eq!(reported, [(kept, Some("t"))]);
    });
}
