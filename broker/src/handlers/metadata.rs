//! Metadata (key 3): brokers, topics and leaders, with the addresses for the client's listener.

use std::collections::BTreeSet;
use std::sync::Arc;

use metadata::{Image, Partition, Topic, topic_name};
use protocol::ids::PartitionId;
use protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::messages::{MetadataRequest, MetadataResponse};
use protocol::{ErrorCode, Str, Uuid};
use replica::cluster::auto_creation::Requester;
use replica::cluster::topic_view::{self, PartitionView};
use replica::replication::follower_checks;
use wire::{Context, Operation, Reply, Resource, ResourceType};
use zones::steering;

use super::access::passes_restore;
use super::{referral, standby};
use crate::broker::Broker;

/// The first version with a top-level error code.
const ERROR_OF_ALL_FROM: i16 = 13;

pub async fn handle(broker: Arc<Broker>, cx: Context, request: MetadataRequest) -> Reply<MetadataResponse> {
    if let Some(refused) = refuse(&cx, &request) {
        return Reply::Now(refused);
    }
    let image = broker.metadata.current();
    let is_for_referral = !request.listener.is_empty();
    if is_for_referral && !cx.allowed(Operation::Describe, Resource::CLUSTER) {
        let error_code = ErrorCode::ClusterAuthorizationFailed.code();
        return Reply::Now(MetadataResponse { error_code, ..Default::default() });
    }
    let listener = if is_for_referral { &request.listener } else { &cx.listener().name };
    let zone = steering::zone_of(&broker.config, &image, &cx, request.steering).filter(|_| !is_for_referral);
    let reply =
        ResponseBuilder { broker: &broker, cx: &cx, listener, zone, image: &image, request: &request };
    if standby::is_referred(&broker, &cx, &image)
        && let Some(response) = Box::pin(reply.of_partner()).await
    {
        return Reply::Now(response);
    }
    let mut topics = reply.topics();
    if standby::hides_epochs(&image) && (is_for_referral || !standby::is_weir(&cx)) {
        topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|it| it.leader_epoch = -1);
    }
    if broker.lifecycle.is_cut_off() {
        send_elsewhere(&broker, &cx, &mut topics);
    }
    let mut response = MetadataResponse {
        brokers: listed_brokers(&image, listener),
        cluster_id: Some(broker.cluster_id.clone()),
        controller_id: broker.controller_for_clients(&image),
        topics,
        ..Default::default()
    };
    if (8..=10).contains(&cx.version) && request.include_cluster_authorized_operations {
        let allowed = cx.allowed(Operation::Describe, Resource::CLUSTER);
        response.cluster_authorized_operations = if allowed {
            broker.authorized_operations(&cx, ResourceType::Cluster, Resource::CLUSTER.name)
        } else {
            0
        };
    }
    Reply::Now(response)
}

/// Makes a client ask another broker for the leaders that this one may no longer be.
fn send_elsewhere(broker: &Broker, cx: &Context, topics: &mut [MetadataResponseTopic]) {
    let mut is_any_deserted = false;
    for topic in topics {
        for partition in &mut topic.partitions {
            let id = PartitionId { topic_id: topic.topic_id, partition: partition.partition_index };
            if follower_checks::is_deserted(&broker.logs, id) {
                partition.error_code = ErrorCode::LeaderNotAvailable.code();
                partition.leader_id = metadata::NO_LEADER;
                is_any_deserted = true;
            }
        }
    }
    // Clients prefer an open connection for metadata. Operators must still be able to examine this broker.
    if is_any_deserted && !standby::is_weir(cx) {
        cx.disconnect();
    }
}

/// The unfenced brokers, or all brokers if all are fenced. After an empty list, librdkafka forgets every address and
/// can stay disconnected.
fn listed_brokers(image: &Image, listener: &str) -> Vec<MetadataResponseBroker> {
    let are_all_fenced = image.cluster.brokers().all(|broker| broker.fenced);
    let listed = image.cluster.brokers().filter(|broker| !broker.fenced || are_all_fenced);
    let entries = listed.filter_map(|broker| {
        let endpoint = broker.listener(listener)?;
        Some(MetadataResponseBroker {
            node_id: broker.id,
            host: endpoint.host.clone(),
            port: i32::from(endpoint.port),
            rack: broker.rack.clone(),
            ..Default::default()
        })
    });
    entries.collect()
}

/// Rejects topic ids before version 12, and null topic names without an id. If any topic has an id, topics without one
/// are ignored, regardless of their names.
fn refuse(cx: &Context, request: &MetadataRequest) -> Option<MetadataResponse> {
    let topics = request.topics.as_deref().unwrap_or_default();
    let by_id = topics.iter().any(|t| !t.topic_id.is_zero());
    let is_nameless = topics.iter().any(|t| t.name.is_none());
    let error = if cx.version < 12 && (by_id || is_nameless) {
        ErrorCode::InvalidRequest
    } else if is_nameless && !by_id {
        ErrorCode::UnknownServerError
    } else {
        return None;
    };
    let topic = |t: &protocol::messages::metadata_request::MetadataRequestTopic| MetadataResponseTopic {
        error_code: error.code(),
        name: Some(t.name.clone().unwrap_or_default()),
        topic_id: t.topic_id,
        ..Default::default()
    };
    let error_code = if cx.version >= ERROR_OF_ALL_FROM { error.code() } else { 0 };
    Some(MetadataResponse { error_code, topics: topics.iter().map(topic).collect(), ..Default::default() })
}

struct ResponseBuilder<'a> {
    broker: &'a Arc<Broker>,
    cx: &'a Context,
    listener: &'a Str,
    /// The zone in which the client is kept.
    zone: Option<&'a str>,
    image: &'a Image,
    request: &'a MetadataRequest,
}

impl ResponseBuilder<'_> {
    /// The response of the other cluster, limited to the permissions of the client.
    async fn of_partner(&self) -> Option<MetadataResponse> {
        let requested =
            self.request.topics.clone().filter(|topics| !topics.is_empty() || self.cx.version > 0);
        let is_by_name = requested.as_ref().is_some_and(|all| all.iter().all(|it| it.topic_id.is_zero()));
        let mut response = referral::metadata(self.broker, self.cx, requested).await?;
        response.topics.retain_mut(|topic| {
            let name = topic.name.clone().unwrap_or_default();
            if !self.may_describe(&name) {
                let error_code = ErrorCode::TopicAuthorizationFailed.code();
                *topic = MetadataResponseTopic { error_code, name: Some(name), ..Default::default() };
                return is_by_name;
            }
            if topic.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                // Only the mirror's user lacks the permission. The client retries at the partner.
                topic.error_code = ErrorCode::LeaderNotAvailable.code();
            }
            if topic.error_code != ErrorCode::None.code() {
                self.cx.disconnect();
            }
            self.add_operations(topic, &name);
            true
        });
        Some(response)
    }

    fn topics(&self) -> Vec<MetadataResponseTopic> {
        let requested = match &self.request.topics {
            None => return self.all(),
            // Version 0 has no null list, so an empty list requests all topics.
            Some(topics) if topics.is_empty() && self.cx.version == 0 => return self.all(),
            Some(topics) => topics,
        };
        let ids: BTreeSet<Uuid> = requested.iter().map(|t| t.topic_id).filter(|id| !id.is_zero()).collect();
        if !ids.is_empty() {
            return ids.into_iter().filter_map(|id| self.by_id(id)).collect();
        }
        let names: BTreeSet<&Str> = requested.iter().filter_map(|t| t.name.as_ref()).collect();
        let mut missing = Vec::new();
        let topics = names.into_iter().map(|name| self.by_name(name, &mut missing)).collect();
        self.broker.auto_creation.start(&Requester::Client(self.cx), missing);
        topics
    }

    fn may_describe(&self, name: &str) -> bool {
        self.cx.allowed(Operation::Describe, Resource::topic(name))
    }

    fn all(&self) -> Vec<MetadataResponseTopic> {
        self.image
            .topics
            .iter()
            .filter(|topic| self.may_describe(&topic.name))
            .map(|t| self.topic(t))
            .collect()
    }

    /// Returns None if the topic was deleted or the client may not describe it.
    ///
    /// Kafka returns an error without a topic name in these cases. The Java consumer fails on the missing name and
    /// discards the whole response, so after one topic is deleted, a `SubscriptionPattern` finds no more topics. All
    /// clients treat a topic that is missing from the response as nonexistent.
    fn by_id(&self, id: Uuid) -> Option<MetadataResponseTopic> {
        let topic = self.image.topics.by_id(id)?;
        self.may_describe(&topic.name).then(|| self.topic(topic))
    }

    fn by_name(&self, name: &Str, missing: &mut Vec<Str>) -> MetadataResponseTopic {
        let refused = |error: ErrorCode| {
            let mut response = MetadataResponseTopic {
                error_code: error.code(),
                name: Some(name.clone()),
                is_internal: topic_view::is_internal(name),
                ..Default::default()
            };
            if error != ErrorCode::TopicAuthorizationFailed {
                self.add_operations(&mut response, name);
            }
            response
        };
        let may_describe = self.may_describe(name);
        if let Some(topic) = self.image.topics.by_name(name).filter(|_| may_describe) {
            return self.topic(topic);
        }
        // The topic or the permission may come back. Producers give up their records after the other errors.
        if self.broker.awaits_restore() && !passes_restore(self.cx) {
            return refused(ErrorCode::LeaderNotAvailable);
        }
        if !may_describe {
            return refused(ErrorCode::TopicAuthorizationFailed);
        }
        // Versions below 4 cannot disable automatic topic creation.
        let wants_creation = self.cx.version < 4 || self.request.allow_auto_topic_creation;
        if topic_name::check(name).is_err() {
            return refused(ErrorCode::InvalidTopicException);
        }
        if wants_creation && self.broker.logs.configs(self.image).is_on("auto.create.topics.enable") {
            let may_create = self.cx.allowed(Operation::Create, Resource::CLUSTER)
                || self.cx.allowed(Operation::Create, Resource::topic(name));
            if !may_create {
                return refused(ErrorCode::TopicAuthorizationFailed);
            }
            // Neither a restore nor a mirror overwrites a topic.
            let is_open = self.broker.metadata.write_switch.is_on() && !self.broker.awaits_restore();
            if topic_view::is_internal(name) || is_open {
                missing.push(name.clone());
            }
        }
        refused(ErrorCode::UnknownTopicOrPartition)
    }

    fn topic(&self, topic: &Arc<Topic>) -> MetadataResponseTopic {
        let via = self.broker.config.via;
        let zone = self.zone.filter(|_| metadata::steering::is_steered(self.image, &topic.name, via));
        let mut response = MetadataResponseTopic {
            name: Some(topic.name.clone()),
            topic_id: topic.id,
            is_internal: topic_view::is_internal(&topic.name),
            partitions: topic.partitions.iter().map(|(index, p)| self.partition(*index, p, zone)).collect(),
            ..Default::default()
        };
        self.add_operations(&mut response, &topic.name);
        response
    }

    /// Adds the authorized operations, whether or not the topic exists.
    fn add_operations(&self, response: &mut MetadataResponseTopic, name: &Str) {
        if self.cx.version >= 8 && self.request.include_topic_authorized_operations {
            response.topic_authorized_operations =
                self.broker.authorized_operations(self.cx, ResourceType::Topic, name);
        }
    }

    fn partition(&self, index: i32, partition: &Partition, zone: Option<&str>) -> MetadataResponsePartition {
        let view = PartitionView::new(self.image, self.listener, partition);
        let mut response = MetadataResponsePartition {
            partition_index: index,
            leader_id: partition.leader,
            leader_epoch: partition.leader_epoch,
            replica_nodes: partition.replicas.clone(),
            isr_nodes: partition.isr.clone(),
            offline_replicas: view.offline_replicas(),
            ..Default::default()
        };
        if let Some(zone) = zone {
            response.leader_id = steering::reachable_entry(self.image, self.cx, partition, zone);
        }
        if !view.is_reachable(response.leader_id) {
            let is_known = self.image.cluster.broker(partition.leader).is_some();
            let lacks_listener = is_known && self.cx.version >= 6;
            let error =
                if lacks_listener { ErrorCode::ListenerNotFound } else { ErrorCode::LeaderNotAvailable };
            response.error_code = error.code();
            response.leader_id = metadata::NO_LEADER;
        }
        if self.cx.version == 0 {
            // Version 0 has no list of offline replicas, so they are omitted and the partition gets an error code.
            response.replica_nodes.retain(|id| view.is_alive(*id));
            response.isr_nodes.retain(|id| view.is_alive(*id));
            let is_short = response.replica_nodes.len() < partition.replicas.len()
                || response.isr_nodes.len() < partition.isr.len();
            if is_short && response.error_code == ErrorCode::None.code() {
                response.error_code = ErrorCode::ReplicaNotAvailable.code();
            }
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use metadata::Record;
    use protocol::messages::RegisterBrokerRecord;
    use protocol::messages::register_broker_record::BrokerEndpoint;

    use super::*;

    fn listed(are_fenced: [bool; 2]) -> Vec<i32> {
        let register = |(broker_id, fenced)| {
            let end_points = vec![BrokerEndpoint { name: "CLIENTS".into(), ..Default::default() }];
            Record::from(RegisterBrokerRecord { broker_id, fenced, end_points, ..Default::default() })
        };
        let records: Vec<Record> = (1..).zip(are_fenced).map(register).collect();
        let image = Image::default().with(&records);
        listed_brokers(&image, "CLIENTS").iter().map(|broker| broker.node_id).collect()
    }

    #[test]
    fn fenced_brokers_are_listed_only_if_all_are_fenced() {
        assert_eq!(listed([false, false]), [1, 2]);
        assert_eq!(listed([true, false]), [2]);
        assert_eq!(listed([true, true]), [1, 2]);
    }
}
