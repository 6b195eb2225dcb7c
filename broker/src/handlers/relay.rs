//! Passes the requests that only a leader can handle from an entry to that leader.
//!
//! The entry handles a request as usual, and then relays the partitions that got NOT_LEADER_OR_FOLLOWER. They keep that
//! error if the leader does not respond.
//!
//! **Invariant:** a handler returns that error only after it has authorized the client. A request is relayed only once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use protocol::messages::delete_records_response::DeleteRecordsPartitionResult;
use protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use protocol::messages::offset_for_leader_epoch_response::EpochEndOffset;
use protocol::messages::write_txn_markers_response::WritableTxnMarkerPartitionResult;
use protocol::messages::{
    DeleteRecordsRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest, WriteTxnMarkersRequest,
};
use protocol::{ErrorCode, Request, Str};
use replica::replication::peers::RELAY_CLIENT_ID;
use wire::{Context, Operation, Reply, Resource};
use zones::steering;

use super::access::Access;
use crate::broker::Broker;

/// A topic, a partition index, and the producer id of a marker or else 0.
type Key = (Str, i32, i64);

/// A request that can be split by partition.
pub trait Relayed: Request {
    /// The result for one partition.
    type Part: Clone + Send;

    /// Replicas must learn that they have the wrong leader.
    fn is_of_replica(&self) -> bool {
        false
    }

    fn retain(&mut self, keys: &BTreeSet<Key>);

    /// Visits each result, with its error code.
    fn visit(response: &mut Self::Response, visit: &mut dyn FnMut(Key, i16, &mut Self::Part));
}

/// Whether another broker has authorized this request and applies its quotas. Such a sender may also act for any user.
pub fn is_relayed(broker: &Broker, cx: &Context) -> bool {
    let is_relayed = cx.client_id.as_deref() == Some(RELAY_CLIENT_ID)
        && cx.relayed_by().is_none()
        && broker.config.is_for_nodes(&cx.listener().name)
        && cx.allowed(Operation::ClusterAction, Resource::CLUSTER);
    if is_relayed {
        // Exempts the connection from request quotas. It carries the requests of all clients.
        cx.mark_as_follower();
    }
    is_relayed
}

/// Runs the handler `here`, and completes its response with those of the leaders.
pub async fn handle<R: Relayed, F: Future<Output = Reply<R::Response>>>(
    broker: Arc<Broker>,
    cx: Context,
    request: R,
    here: impl FnOnce(Arc<Broker>, Context, R) -> F,
) -> Reply<R::Response> {
    let relay = (may_relay(&broker, &cx) && !request.is_of_replica())
        .then(|| (Arc::clone(&broker), cx.version, request.clone()));
    let mut reply = here(broker, cx, request).await;
    let Some((broker, version, request)) = relay else { return reply };
    Reply::later_reply(async move {
        loop {
            reply = match reply {
                Reply::Later(later) => later.await,
                Reply::Now(response) => {
                    return Reply::Now(complete(&broker, version, &request, response).await);
                }
                other => return other,
            };
        }
    })
}

/// The markers of a coordinator are never relayed, because one could then arrive after its retry.
fn may_relay(broker: &Broker, cx: &Context) -> bool {
    let is_of_broker = |id: &str| id == RELAY_CLIENT_ID || id.starts_with(security::BROKER_CLIENT_ID);
    !cx.client_id.as_deref().is_some_and(is_of_broker)
        && metadata::steering::is_used(&broker.metadata.current(), broker.config.via)
        && broker.check_access_as(cx, Access::Read).is_ok()
}

async fn complete<R: Relayed>(
    broker: &Broker,
    version: i16,
    request: &R,
    mut response: R::Response,
) -> R::Response {
    let image = broker.metadata.current();
    let mut by_leader: BTreeMap<i32, BTreeSet<Key>> = BTreeMap::new();
    R::visit(&mut response, &mut |key, error, _| {
        if error == ErrorCode::NotLeaderOrFollower.code()
            && let Some(leader) = steering::represented_leader(&broker.config, &image, &key.0, key.1)
        {
            by_leader.entry(leader).or_default().insert(key);
        }
    });
    let mut calls = Vec::new();
    for (leader, keys) in by_leader {
        let mut part = request.clone();
        part.retain(&keys);
        calls.push(async move { broker.relays.call_up_to(leader, version, &part).await });
    }
    let responses = join_all(calls).await;
    let mut results = BTreeMap::new();
    for mut of_leader in responses.into_iter().flatten() {
        R::visit(&mut of_leader, &mut |key, _, part| {
            results.insert(key, part.clone());
        });
    }
    R::visit(&mut response, &mut |key, _, part| {
        if let Some(result) = results.get(&key) {
            part.clone_from(result);
        }
    });
    response
}

impl Relayed for ListOffsetsRequest {
    type Part = ListOffsetsPartitionResponse;

    fn is_of_replica(&self) -> bool {
        self.replica_id >= 0
    }

    fn retain(&mut self, keys: &BTreeSet<Key>) {
        self.topics.retain_mut(|topic| {
            topic.partitions.retain(|it| keys.contains(&(topic.name.clone(), it.partition_index, 0)));
            // This field needs the permissions of a broker.
            topic.partitions.iter_mut().for_each(|it| it.unread_readers.clear());
            !topic.partitions.is_empty()
        });
    }

    fn visit(response: &mut Self::Response, visit: &mut dyn FnMut(Key, i16, &mut Self::Part)) {
        for topic in &mut response.topics {
            for part in &mut topic.partitions {
                visit((topic.name.clone(), part.partition_index, 0), part.error_code, part);
            }
        }
    }
}

impl Relayed for OffsetForLeaderEpochRequest {
    type Part = EpochEndOffset;

    fn retain(&mut self, keys: &BTreeSet<Key>) {
        self.topics.retain_mut(|topic| {
            topic.partitions.retain(|it| keys.contains(&(topic.topic.clone(), it.partition, 0)));
            !topic.partitions.is_empty()
        });
    }

    fn visit(response: &mut Self::Response, visit: &mut dyn FnMut(Key, i16, &mut Self::Part)) {
        for topic in &mut response.topics {
            for part in &mut topic.partitions {
                visit((topic.topic.clone(), part.partition, 0), part.error_code, part);
            }
        }
    }
}

impl Relayed for DeleteRecordsRequest {
    type Part = DeleteRecordsPartitionResult;

    fn retain(&mut self, keys: &BTreeSet<Key>) {
        self.topics.retain_mut(|topic| {
            topic.partitions.retain(|it| keys.contains(&(topic.name.clone(), it.partition_index, 0)));
            !topic.partitions.is_empty()
        });
    }

    fn visit(response: &mut Self::Response, visit: &mut dyn FnMut(Key, i16, &mut Self::Part)) {
        for topic in &mut response.topics {
            for part in &mut topic.partitions {
                visit((topic.name.clone(), part.partition_index, 0), part.error_code, part);
            }
        }
    }
}

impl Relayed for WriteTxnMarkersRequest {
    type Part = WritableTxnMarkerPartitionResult;

    fn retain(&mut self, keys: &BTreeSet<Key>) {
        for marker in &mut self.markers {
            for topic in &mut marker.topics {
                topic
                    .partition_indexes
                    .retain(|it| keys.contains(&(topic.name.clone(), *it, marker.producer_id)));
            }
        }
    }

    fn visit(response: &mut Self::Response, visit: &mut dyn FnMut(Key, i16, &mut Self::Part)) {
        for marker in &mut response.markers {
            for topic in &mut marker.topics {
                for part in &mut topic.partitions {
                    visit(
                        (topic.name.clone(), part.partition_index, marker.producer_id),
                        part.error_code,
                        part,
                    );
                }
            }
        }
    }
}
