//! The consumer of a worker. It sends heartbeats only between transactions, so a slow transaction costs it its
//! membership, and only the group coordinator's checks prevent duplicate processing.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{ErrorCode, Str, Uuid};
use wire::client::Node;

use super::consumer::{self, BYTES_MAX};
use super::producer::GroupMetadata;
use crate::group_sim::member::Protocol;
use crate::group_sim::{PARTITIONS, TOPIC, requests};
use crate::history::transactions::Record;
use crate::sim::connections::{Connections, Route, call, checked};

const SESSION_MS: i32 = 1500;

pub(super) struct Member {
    connections: Connections,
    topic_id: Uuid,
    /// None: the consumer reads all partitions without joining, and relies on the fencing of its producer.
    protocol: Option<Protocol>,
    pub(super) metadata: GroupMetadata,
    assigned: Vec<i32>,
    positions: BTreeMap<i32, i64>,
}

impl Member {
    pub(super) fn new(
        connections: Connections,
        topic_id: Uuid,
        group: &str,
        protocol: Option<Protocol>,
    ) -> Member {
        let assigned = if protocol.is_none() { (0..PARTITIONS).collect() } else { Vec::new() };
        Member {
            connections,
            topic_id,
            protocol,
            metadata: GroupMetadata::without_member(group),
            assigned,
            positions: BTreeMap::new(),
        }
    }

    /// The next poll starts at the committed offsets.
    pub(super) fn rewind(&mut self) {
        self.positions.clear();
    }

    /// Returns the next records of up to two partitions, or none after an error.
    pub(super) async fn poll(&mut self) -> Vec<Record> {
        let result = match self.protocol {
            None => Ok(()),
            Some(Protocol::Classic) => self.classic_heartbeat().await,
            Some(Protocol::Newer) => self.consumer_heartbeat().await,
        };
        if let Err(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound) =
            result
        {
            self.metadata.member = Str::default();
            self.assign(-1, Vec::new());
        }
        if self.positions.len() < self.assigned.len() {
            for (partition, offset) in self.committed().await.unwrap_or_default() {
                if let Some(offset) = offset {
                    self.positions.entry(partition).or_insert(offset.max(0));
                }
            }
        }
        let mut records = Vec::new();
        let first = self.connections.client.below(self.positions.len().max(1) as u64) as usize;
        for position in self.positions.clone().into_iter().skip(first).take(2) {
            let attempt = |node: Node, topic_id| async move {
                consumer::fetch(&node, topic_id, position, BYTES_MAX, 0).await
            };
            if let Ok(fetched) =
                self.connections.retry(&Route::Leader(TOPIC, position.0), Duration::ZERO, attempt).await
            {
                self.positions.insert(position.0, fetched.next);
                records.extend(fetched.records);
            }
        }
        records
    }

    fn assign(&mut self, generation: i32, partitions: Vec<i32>) {
        self.positions.retain(|partition, _| partitions.contains(partition));
        (self.metadata.generation, self.assigned) = (generation, partitions);
    }

    fn coordinator(&self) -> Route {
        Route::Group(self.metadata.group.clone())
    }

    async fn committed(&self) -> Result<BTreeMap<i32, Option<i64>>, ErrorCode> {
        let attempt = |node: Node, _| async move {
            // The offsets topic has one partition, so this commit proves that the broker is the current coordinator.
            let mut probe = requests::commit(&Str::default(), -1, self.topic_id, 0, 0);
            probe.group_id = "probe".into();
            checked(call(&node, &probe).await?.topics[0].partitions[0].error_code)?;
            consumer::offsets(node, &self.metadata.group, self.topic_id, self.assigned.clone(), true).await
        };
        self.connections.retry(&self.coordinator(), Duration::ZERO, attempt).await
    }

    async fn request<R: protocol::Request>(
        &self,
        request: &R,
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, ErrorCode> {
        let attempt = |node: Node, _| async move {
            let response = call(&node, request).await?;
            match checked(code(&response)) {
                Ok(()) | Err(ErrorCode::MemberIdRequired) => Ok(response),
                Err(code) => Err(code),
            }
        };
        self.connections.retry(&self.coordinator(), Duration::ZERO, attempt).await
    }

    async fn classic_heartbeat(&mut self) -> Result<(), ErrorCode> {
        if self.metadata.generation > 0 {
            let request = requests::heartbeat(&self.metadata.member, self.metadata.generation);
            match self.request(&request, |response| response.error_code).await {
                Err(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {
                    self.assign(-1, Vec::new())
                }
                result => return result.map(drop),
            }
        }
        let mut request = requests::join(&self.metadata.member);
        (request.session_timeout_ms, request.rebalance_timeout_ms) = (SESSION_MS, SESSION_MS);
        let joined = self.request(&request, |response| response.error_code).await?;
        self.metadata.member = joined.member_id.clone();
        checked(joined.error_code)?;
        let synced = self.request(&requests::sync(&joined), |response| response.error_code).await?;
        self.assign(joined.generation_id, requests::assigned(&synced.assignment));
        Ok(())
    }

    async fn consumer_heartbeat(&mut self) -> Result<(), ErrorCode> {
        if self.metadata.member.is_empty() {
            self.metadata.member = Str::from(format!("{:x}", self.connections.client.below(u64::MAX)));
        }
        let request = requests::beat(
            &self.metadata.member,
            self.metadata.generation.max(0),
            self.topic_id,
            self.assigned.clone(),
        );
        let response = self.request(&request, |response| response.error_code).await?;
        let partitions = match response.assignment {
            Some(assignment) => {
                assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
            }
            None => self.assigned.clone(),
        };
        self.assign(response.member_epoch, partitions);
        Ok(())
    }
}
