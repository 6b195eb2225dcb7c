//! The setup for tests of share-partitions: topic `t`, group `g`, and members that send raw requests.

mod dead_letters;
mod delivery;
mod durability;
mod lag;
mod partitions;
mod sessions;

use ::metadata::{ConfigResource, Record};
use coordinator::share_partition::AcknowledgeType::{self, Accept, Reject, Release, Renew};
use coordinator::share_state::ShareKey;
use protocol::messages::{
    ConfigRecord, ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse, share_acknowledge_request,
    share_fetch_request,
};
use replica::partition::Partition;

use super::metrics::value;
use super::transactions::elect;
use super::*;

type Settings = &'static [(&'static str, &'static str)];

const STATE_TOPIC: &str = "__share_group_state";

struct Share {
    rig: Rig,
    topic_id: Uuid,
}

/// Runs a test with these settings of the server and the group. By default, the group starts at the earliest offset.
fn with_share<F>(server: Settings, group: Settings, test: impl FnOnce(Share) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    with_broker_for(Duration::from_secs(3600), server, async move |rig: Rig| {
        rig.topic(STATE_TOPIC, &[1], &[]).await;
        let share = Share { topic_id: rig.topic("t", &[1], &[]).await, rig };
        share.add_group("g", group).await;
        test(share).await;
    });
}

impl Share {
    fn key(&self, group_id: &str) -> ShareKey {
        ShareKey { group_id: group_id.into(), topic_id: self.topic_id, partition: 0 }
    }

    async fn add_group(&self, group_id: &str, settings: Settings) {
        self.set(ConfigResource::group(group_id), "share.auto.offset.reset", "earliest").await;
        for (name, value) in settings {
            self.set(ConfigResource::group(group_id), name, value).await;
        }
        self.rig.broker.share_state.initialize(&self.key(group_id), 1, -1).await.unwrap();
    }

    async fn set(&self, resource: ConfigResource, name: &str, value: &str) {
        let (resource_type, resource_name) = (resource.kind.0, resource.name);
        let (name, value) = (name.into(), Some(value.into()));
        self.commit(ConfigRecord { resource_type, resource_name, name, value, ..Default::default() }.into())
            .await;
    }

    async fn commit(&self, record: Record) {
        let offset = self.rig.controller.append(vec![record]);
        self.rig.until(|rig| rig.broker.metadata.applied().end_offset > offset).await;
    }

    fn replica(&self, topic: &str) -> Arc<Partition> {
        self.rig.broker.replicas.all().into_iter().find(|partition| partition.topic == *topic).unwrap()
    }

    /// Appends one batch. The values count from 0.
    async fn produce(&self, count: usize) {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for index in 0..count {
            batch.append(self.rig.host.clock().wall_ms(), None, Some(index.to_string().as_bytes()), &[]);
        }
        assert_eq!(self.rig.produce("t", 1, batch.finish().to_bytes()).await.error_code, 0);
    }

    async fn stored_start(&self) -> i64 {
        self.rig.broker.share_state.summary(&self.key("g")).await.unwrap().start_offset
    }

    async fn member(&self, id: &str) -> Member {
        let partitions = vec![share_fetch_request::FetchPartition::default()];
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(id.into()),
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            topics: vec![share_fetch_request::FetchTopic {
                topic_id: self.topic_id,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        Member { connection: self.rig.connect().await, request }
    }

    /// Returns the result, and the time that it took in whole seconds, rounded.
    async fn timed<T>(&self, future: impl Future<Output = T>) -> (T, u64) {
        let began = self.rig.host.clock().now();
        (future.await, (self.rig.host.clock().now() - began).as_secs_f64().round() as u64)
    }
}

struct Member {
    connection: Connection,
    /// The next fetch.
    request: ShareFetchRequest,
}

impl Member {
    async fn send(&mut self) -> ShareFetchResponse {
        let response = self.connection.call(2, &self.request).await.unwrap();
        self.request.share_session_epoch += i32::from(response.error_code == 0);
        response
    }

    /// Returns the first offset, last offset and delivery count of each acquired range.
    async fn fetch(&mut self) -> Vec<(i64, i64, i16)> {
        let response = self.send().await;
        assert_eq!(code(response.error_code), ErrorCode::None);
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let partitions =
            partitions.inspect(|data| assert_eq!((data.error_code, data.acknowledge_error_code), (0, 0)));
        let acquired = partitions.flat_map(|data| &data.acquired_records);
        acquired.map(|range| (range.first_offset, range.last_offset, range.delivery_count)).collect()
    }

    async fn fetch_error(&mut self) -> ErrorCode {
        let response = self.send().await;
        code(response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code))
    }

    async fn acknowledge(
        &mut self,
        first_offset: i64,
        last_offset: i64,
        types: &[AcknowledgeType],
    ) -> ErrorCode {
        use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
        let acknowledge_types = types.iter().map(|kind| *kind as i8).collect();
        let batch =
            AcknowledgementBatch { first_offset, last_offset, acknowledge_types, ..Default::default() };
        let partitions =
            vec![AcknowledgePartition { acknowledgement_batches: vec![batch], ..Default::default() }];
        let request = ShareAcknowledgeRequest {
            group_id: self.request.group_id.clone(),
            member_id: self.request.member_id.clone(),
            share_session_epoch: self.request.share_session_epoch,
            is_renew_ack: types.contains(&Renew),
            topics: vec![AcknowledgeTopic {
                topic_id: self.request.topics[0].topic_id,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = self.connection.call(2, &request).await.unwrap();
        self.request.share_session_epoch += i32::from(response.error_code == 0);
        code(response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code))
    }
}
