//! Refers the clients of a former primary to the other cluster of its pair, by responding with that cluster's metadata.

use std::time::Duration;

use protocol::coordinator_keys::partition_of;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{MetadataRequest, MetadataResponse};
use protocol::{InternalTopic, Str};
use wire::Context;

use crate::broker::Broker;

/// A partner that has been silent for longer would only delay the response.
const CONTACT_AGE_MAX: Duration = Duration::from_secs(5);
const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(3);

/// The metadata for the partner's listener of the same name. It has all topics that the mirror's user may describe, so
/// the caller must authorize the client. None if the partner does not respond or lacks the listener.
pub(super) async fn metadata(
    broker: &Broker,
    cx: &Context,
    topics: Option<Vec<MetadataRequestTopic>>,
) -> Option<MetadataResponse> {
    let clock = broker.host.clock();
    broker.mirrors.partner().filter(|contact| clock.now() < contact.at + CONTACT_AGE_MAX)?;
    let link = broker.mirrors.partner_link()?;
    let listener = cx.listener().name.clone();
    let request =
        MetadataRequest { topics, listener, allow_auto_topic_creation: false, ..Default::default() };
    // Cancellation is safe: the request changes nothing.
    let response = clock.timeout(RESPONSE_WAIT_MAX, link.call_any(&request, true)).await.ok()?.ok()?;
    let image = broker.metadata.current();
    let is_partner = response.cluster_id.as_deref() == Some(image.configs.pair()?.partner.as_str());
    (is_partner && !response.brokers.is_empty()).then_some(response)
}

/// The partner's metadata of the topics of coordinators.
pub(super) async fn coordinators(broker: &Broker, cx: &Context) -> MetadataResponse {
    let requested = |topic: InternalTopic| MetadataRequestTopic {
        name: Some(Str::from_static(topic.name())),
        ..Default::default()
    };
    let topics = [InternalTopic::ConsumerOffsets, InternalTopic::TransactionState].map(requested);
    metadata(broker, cx, Some(topics.to_vec())).await.unwrap_or_default()
}

/// The id, host and port of the broker that coordinates `key`.
pub(super) fn coordinator(
    partner: &MetadataResponse,
    topic: InternalTopic,
    key: &str,
) -> Option<(i32, Str, i32)> {
    let topic = partner.topics.iter().find(|it| it.name.as_deref() == Some(topic.name()))?;
    let count = i32::try_from(topic.partitions.len()).ok().filter(|count| *count > 0)?;
    let index = partition_of(key, count);
    let leader = topic.partitions.iter().find(|partition| partition.partition_index == index)?.leader_id;
    let broker = partner.brokers.iter().find(|broker| broker.node_id == leader)?;
    Some((leader, broker.host.clone(), broker.port))
}

/// The id under which a client learns of the partner's coordinator.
///
/// franz-go ignores the address of a coordinator, and uses the one that it has for the id. That may be a broker of this
/// cluster. Only an unknown id makes it load the addresses again. It may then repeat its request here, so half of the
/// responses have the real id.
pub(super) fn coordinator_id(broker: &Broker, cx: &Context, id: i32) -> i32 {
    let is_franz_go = cx.software().is_some_and(|software| *software.name == *"kgo");
    if is_franz_go && broker.host.entropy().below(2) == 0 { i32::MAX } else { id }
}
