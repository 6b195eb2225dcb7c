//! A transactional producer that sends the requests of librdkafka or of the Java client.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use protocol::batch::BatchOptions;
use protocol::ids::ProducerId;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ApiVersionsRequest, EndTxnRequest,
    InitProducerIdRequest, TxnOffsetCommitRequest,
};
use protocol::{ApiKey, ErrorCode, Request, Str, Uuid};
use wire::client::Node;

use crate::history::transactions::Record;
use crate::sim::client::{produce_request, produced};
use crate::sim::connections::{Connections, Endpoints, RETRY_TIMEOUT, Route, call, checked};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    /// Always uses version 1.
    Librdkafka,
    /// Uses version 2 while `transaction.version` is 2.
    Java,
}

/// The consumer whose offsets a transaction commits.
#[derive(Clone, Debug)]
pub struct GroupMetadata {
    pub group: Str,
    pub member: Str,
    pub generation: i32,
}

impl GroupMetadata {
    /// For a consumer that selects its own partitions.
    pub fn without_member(group: &str) -> GroupMetadata {
        GroupMetadata { group: Str::from(group), member: Str::default(), generation: -1 }
    }
}

/// Values by partition. Each value is sent in its own batch.
pub type Writes = BTreeMap<i32, Vec<String>>;

pub struct Producer {
    connections: Connections,
    transactional_id: Str,
    library: Library,
    timeout: Duration,
    /// `delivery.timeout.ms`
    pub delivery_timeout: Duration,
    pub is_version_2: bool,
    id: i64,
    epoch: i16,
    sequences: BTreeMap<(&'static str, i32), i32>,
    added: BTreeSet<(&'static str, i32)>,
    /// A batch failed, so the sequence numbers have a gap.
    has_gap: bool,
}

impl Producer {
    pub async fn init(
        endpoints: &Endpoints,
        transactional_id: &str,
        library: Library,
        timeout: Duration,
    ) -> Result<Producer, ErrorCode> {
        let mut producer = Producer {
            connections: endpoints.connect(),
            transactional_id: Str::from(transactional_id),
            library,
            timeout,
            delivery_timeout: RETRY_TIMEOUT,
            is_version_2: false,
            id: -1,
            epoch: -1,
            sequences: BTreeMap::new(),
            added: BTreeSet::new(),
            has_gap: false,
        };
        producer.bump_epoch().await?;
        producer.is_version_2 = producer.may_use_version_2().await?;
        Ok(producer)
    }

    /// The topics to which the last successful writes went.
    pub fn topic_ids(&self) -> impl Iterator<Item = Uuid> {
        self.connections.topic_ids().into_iter()
    }

    fn coordinator(&self) -> Route {
        Route::Transaction(self.transactional_id.clone())
    }

    /// The request version, from which the broker infers the transaction version.
    fn version(&self, key: ApiKey) -> i16 {
        let (librdkafka, java) = match key {
            _ if self.is_version_2 => return i16::MAX,
            ApiKey::Produce => (10, 11),
            ApiKey::InitProducerId => (4, 5),
            ApiKey::AddPartitionsToTxn => (0, 3),
            ApiKey::AddOffsetsToTxn => (0, 4),
            ApiKey::EndTxn => (1, 4),
            _ => (3, 4),
        };
        if self.library == Library::Java { java } else { librdkafka }
    }

    async fn request<R: Request>(
        &self,
        route: Route,
        request: &R,
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, ErrorCode> {
        let attempt = |node: Node, _| async move {
            let response =
                self.connections.step(&self.transactional_id, &node, self.version(R::KEY), request).await?;
            checked(code(&response)).map(|()| response)
        };
        self.connections.retry(&route, RETRY_TIMEOUT, attempt).await
    }

    async fn may_use_version_2(&self) -> Result<bool, ErrorCode> {
        if self.library == Library::Librdkafka {
            return Ok(false);
        }
        let request = &ApiVersionsRequest {
            client_software_name: "sim".into(),
            client_software_version: "1".into(),
            ..Default::default()
        };
        let attempt = |node: Node, _| async move { call(&node, request).await };
        let features =
            self.connections.retry(&self.coordinator(), RETRY_TIMEOUT, attempt).await?.finalized_features;
        Ok(features
            .iter()
            .any(|feature| feature.name == *"transaction.version" && feature.max_version_level >= 2))
    }

    async fn bump_epoch(&mut self) -> Result<(), ErrorCode> {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.transactional_id.clone()),
            transaction_timeout_ms: self.timeout.as_millis() as i32,
            producer_id: self.id,
            producer_epoch: self.epoch,
            ..Default::default()
        };
        let response = self.request(self.coordinator(), &request, |response| response.error_code).await?;
        self.start_epoch(response.producer_id, response.producer_epoch);
        Ok(())
    }

    fn start_epoch(&mut self, id: i64, epoch: i16) {
        (self.id, self.epoch, self.has_gap) = (id, epoch, false);
        self.sequences.clear();
        self.connections.take_lacks_response();
    }

    /// Prepares the next transaction. A producer notices a new `transaction.version` only after some time.
    pub async fn begin(&mut self) -> Result<(), ErrorCode> {
        let was_version_2 = self.is_version_2;
        if self.connections.client.below(4) == 0 {
            self.is_version_2 = self.may_use_version_2().await?;
        }
        if self.connections.take_lacks_response() || self.has_gap || (self.is_version_2 && !was_version_2) {
            self.bump_epoch().await?;
        }
        Ok(())
    }

    /// Adds the partitions to the transaction if the version requires it, and writes the records.
    pub async fn send(&mut self, topic: &'static str, writes: &Writes) -> Result<Vec<Record>, ErrorCode> {
        let partitions: Vec<i32> =
            writes.keys().copied().filter(|index| self.added.insert((topic, *index))).collect();
        if !self.is_version_2 && !partitions.is_empty() {
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: self.transactional_id.clone(),
                v3_and_below_producer_id: self.id,
                v3_and_below_producer_epoch: self.epoch,
                v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                    name: topic.into(),
                    partitions,
                    ..Default::default()
                }],
                ..Default::default()
            };
            self.request(self.coordinator(), &request, |response| {
                let results = &response.results_by_topic_v3_and_below[0].results_by_partition;
                results.iter().map(|result| result.partition_error_code).find(|code| *code != 0).unwrap_or(0)
            })
            .await?;
        }
        self.produce(topic, writes).await
    }

    /// Writes to all partitions concurrently, without AddPartitionsToTxn.
    pub async fn produce(&mut self, topic: &'static str, writes: &Writes) -> Result<Vec<Record>, ErrorCode> {
        let results =
            join_all(writes.iter().map(|(partition, values)| self.produce_to(topic, *partition, values)))
                .await;
        for (partition, values) in writes {
            *self.sequences.entry((topic, *partition)).or_default() += values.len() as i32;
        }
        self.has_gap |= results.iter().any(Result::is_err);
        Ok(results.into_iter().collect::<Result<Vec<_>, _>>()?.concat())
    }

    async fn produce_to(
        &self,
        topic: &'static str,
        partition: i32,
        values: &[String],
    ) -> Result<Vec<Record>, ErrorCode> {
        let first = self.sequences.get(&(topic, partition)).copied().unwrap_or(0);
        let batches: Vec<(i32, &String)> = (first..).zip(values).collect();
        // In version 1, a leader accepts any first sequence number, so a later batch must not overtake the first.
        let in_flight = if first == 0 && !self.is_version_2 { 1 } else { 5 };
        let mut records = Vec::new();
        for batches in batches.chunks(in_flight) {
            let attempt = |node: Node, topic_id| async move {
                let mut sends = Vec::new();
                for (sequence, value) in batches {
                    sends.push(self.produce_once(&node, (topic, topic_id), partition, *sequence, value));
                }
                let mut records = Vec::new();
                for result in join_all(sends).await {
                    records.push(match result {
                        // The previous batch may have used another connection.
                        Err(ErrorCode::OutOfOrderSequenceNumber) if !records.is_empty() => {
                            return Err(ErrorCode::NetworkException);
                        }
                        result => result?,
                    });
                }
                Ok(records)
            };
            records.extend(
                self.connections
                    .retry(&Route::Leader(topic, partition), self.delivery_timeout, attempt)
                    .await?,
            );
        }
        Ok(records)
    }

    async fn produce_once(
        &self,
        node: &Node,
        topic: (&str, Uuid),
        partition: i32,
        base_sequence: i32,
        value: &str,
    ) -> Result<Record, ErrorCode> {
        let options = BatchOptions {
            transactional: true,
            producer_id: ProducerId(self.id),
            producer_epoch: self.epoch,
            base_sequence,
            ..Default::default()
        };
        let mut request = produce_request(topic, partition, self.connections.client.batch(options, value));
        request.transactional_id = Some(self.transactional_id.clone());
        let response = self
            .connections
            .step(&self.transactional_id, node, self.version(ApiKey::Produce), &request)
            .await?;
        let (code, offset) = produced(&response).expect("the response has the partition");
        checked(code.code()).map(|()| Record { partition, offset, value: value.to_owned() })
    }

    pub async fn send_offsets(
        &self,
        consumer: &GroupMetadata,
        (name, topic_id): (&str, Uuid),
        offsets: &BTreeMap<i32, i64>,
    ) -> Result<(), ErrorCode> {
        if !self.is_version_2 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: self.transactional_id.clone(),
                producer_id: self.id,
                producer_epoch: self.epoch,
                group_id: consumer.group.clone(),
                ..Default::default()
            };
            self.request(self.coordinator(), &request, |response| response.error_code).await?;
        }
        let partitions = offsets
            .iter()
            .map(|(index, offset)| TxnOffsetCommitRequestPartition {
                partition_index: *index,
                committed_offset: *offset,
                ..Default::default()
            })
            .collect();
        let request = TxnOffsetCommitRequest {
            transactional_id: self.transactional_id.clone(),
            group_id: consumer.group.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            generation_id_or_member_epoch: consumer.generation,
            member_id: consumer.member.clone(),
            topics: vec![TxnOffsetCommitRequestTopic {
                name: Str::from(name),
                topic_id,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let sent = self.request(Route::Group(consumer.group.clone()), &request, |response| {
            response.topics[0]
                .partitions
                .iter()
                .map(|result| result.error_code)
                .find(|code| *code != 0)
                .unwrap_or(0)
        });
        sent.await.map(drop)
    }

    /// Commits or aborts. The producer must not be used after an error.
    pub async fn end(&mut self, committed: bool) -> Result<(), ErrorCode> {
        let request = EndTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
            ..Default::default()
        };
        let response = self.request(self.coordinator(), &request, |response| response.error_code).await?;
        self.added.clear();
        if self.is_version_2 {
            self.start_epoch(response.producer_id, response.producer_epoch);
        }
        Ok(())
    }
}
