//! A member of the share group: its heartbeats, and the leaders of its partitions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use protocol::messages::ShareGroupHeartbeatRequest;
use protocol::{ErrorCode, Str, Uuid};

use super::{GROUP, TOPIC, Workload, session};
use crate::sim::connections::{Connections, Route, call, checked};

pub(super) struct Member {
    pub(super) workload: Arc<Workload>,
    pub(super) id: Str,
    /// Its client is stopped when the member ends.
    pub(super) connections: Connections,
    /// The assigned partitions and their leaders, if known.
    leaders: Mutex<BTreeMap<i32, Option<i32>>>,
}

/// Runs one member after another. Half of them leave the group, and the others disappear.
pub(super) async fn run(workload: Arc<Workload>) {
    let (endpoints, host) = (&workload.endpoints, &workload.endpoints.host);
    loop {
        let member = Arc::new(Member {
            workload: Arc::clone(&workload),
            id: Uuid::from_random(|| host.entropy().u128()).to_string().into(),
            connections: endpoints.connect(),
            leaders: Mutex::default(),
        });
        drop(host.spawn("metadata", Arc::clone(&member).follow_leaders()));
        for (broker, _) in &endpoints.brokers {
            drop(host.spawn("share session", session::run(Arc::clone(&member), *broker)));
        }
        let (client, mut epoch) = (&member.connections.client, 0);
        for _ in 0..5 + client.below(80) {
            epoch = member.heartbeat(epoch).await;
            client.pause(Duration::from_millis(500)).await;
        }
        client.stop();
        if client.below(2) == 0 {
            member.heartbeat(-1).await;
        }
    }
}

impl Member {
    fn leaders(&self) -> MutexGuard<'_, BTreeMap<i32, Option<i32>>> {
        self.leaders.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn partitions_at(&self, broker: i32) -> Vec<i32> {
        self.leaders()
            .iter()
            .filter(|(_, leader)| **leader == Some(broker))
            .map(|(index, _)| *index)
            .collect()
    }

    pub(super) fn forget_leader(&self, broker: i32) {
        self.leaders()
            .values_mut()
            .filter(|leader| **leader == Some(broker))
            .for_each(|leader| *leader = None);
    }

    /// Looks up the leaders after errors and at random times. Members can therefore disagree about them.
    async fn follow_leaders(self: Arc<Self>) {
        let client = &self.connections.client;
        while !client.is_stopped() {
            let is_due = self.leaders().values().any(Option::is_none) || client.below(10) == 0;
            if is_due && let Some(topic) = client.topic(TOPIC).await {
                for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
                    self.leaders()
                        .entry(partition.partition_index)
                        .and_modify(|id| *id = Some(partition.leader_id));
                }
            }
            client.pause_up_to(200).await;
        }
    }

    /// Returns the epoch for the next heartbeat.
    async fn heartbeat(&self, member_epoch: i32) -> i32 {
        let request = &ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch,
            subscribed_topic_names: Some(vec![TOPIC.into()]),
            ..Default::default()
        };
        let attempt = |node, _| async move {
            let response = call(&node, request).await?;
            checked(response.error_code).map(|()| response)
        };
        match self.connections.retry(&Route::Group(GROUP.into()), Duration::ZERO, attempt).await {
            Ok(response) => {
                if let Some(assignment) = response.assignment {
                    let mut leaders = self.leaders();
                    let assigned = assignment.topic_partitions.iter().flat_map(|topic| &topic.partitions);
                    *leaders =
                        assigned.map(|index| (*index, leaders.get(index).copied().flatten())).collect();
                }
                response.member_epoch
            }
            Err(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound) => 0,
            Err(error) => {
                assert!(error.is_retriable(), "a heartbeat failed with {error:?}");
                member_epoch
            }
        }
    }
}
