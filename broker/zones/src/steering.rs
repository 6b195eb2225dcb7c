//! Keeps clients in their zone: names the in-sync replica there, the *entry*, as the leader.

use std::borrow::Borrow;

use metadata::{Image, Partition, steering};
use protocol::Str;
use protocol::ids::PartitionId;
use settings::config::BrokerConfig;
use wire::Context;

use crate::clients;

/// The zone in which a client is kept. `wish` is the field `steering` of its Metadata request, or 0.
///
/// Weir's commands and services plan by the leaders, also those of earlier releases. So they must opt in.
pub fn zone_of<'a>(config: &'a BrokerConfig, image: &'a Image, cx: &'a Context, wish: i8) -> Option<&'a str> {
    if wish < 0 || !steering::is_used(image, config.via) {
        return None;
    }
    let is_weir = cx.peer().is_weir();
    clients::of_client(config, image, cx).filter(|_| !is_weir || wish > 0 || clients::has_hint(cx))
}

/// The entry of a zone, or the leader if the entry lacks the client's listener.
pub fn reachable_entry(image: &Image, cx: &Context, partition: &Partition, zone: &str) -> i32 {
    let entry = image.cluster.broker(steering::entry(image, partition, zone));
    entry.filter(|entry| entry.listener(&cx.listener().name).is_some()).map_or(partition.leader, |it| it.id)
}

/// The broker that an error names as the leader to this client (KIP-951).
pub fn leader_for(
    config: &BrokerConfig,
    image: &Image,
    cx: &Context,
    topic: &str,
    partition: &Partition,
) -> i32 {
    leader_in(zone_of(config, image, cx, 0), config, image, cx, (topic, partition))
}

/// Whether the client's next Metadata response names another broker than this one as the leader.
pub fn sends_elsewhere(config: &BrokerConfig, image: &Image, cx: &Context, id: PartitionId) -> bool {
    let Some(topic) = image.topics.by_id(id.topic_id) else { return false };
    let Some(partition) = topic.partition(id.partition) else { return false };
    // One of Weir's commands reaches a follower only if it has opted in.
    let zone = zone_of(config, image, cx, i8::from(partition.leader != config.node_id));
    leader_in(zone, config, image, cx, (&topic.name, partition)) != config.node_id
}

fn leader_in(
    zone: Option<&str>,
    config: &BrokerConfig,
    image: &Image,
    cx: &Context,
    (topic, partition): (&str, &Partition),
) -> i32 {
    let zone = zone.filter(|_| steering::is_steered(image, topic, config.via));
    zone.map_or(partition.leader, |zone| reachable_entry(image, cx, partition, zone))
}

/// The leader in whose place this broker serves clients. Every in-sync follower does that, because some clients stay
/// with a former entry.
pub fn represented_leader(config: &BrokerConfig, image: &Image, topic: &str, index: i32) -> Option<i32> {
    if !steering::is_steered(image, topic, config.via) {
        return None;
    }
    let partition = image.topics.by_name(topic)?.partition(index)?;
    let follows = partition.has_leader() && partition.leader != config.node_id;
    (follows && partition.isr.contains(&config.node_id)).then_some(partition.leader)
}

/// The part of a client's bytes that its quota does not count. A quota applies to each broker, and steering leaves the
/// client the brokers of one zone only.
pub fn uncharged_bytes(
    config: &BrokerConfig,
    image: &Image,
    cx: &Context,
    by_topic: impl Iterator<Item = (impl Borrow<Str>, u64)>,
) -> u64 {
    if zone_of(config, image, cx, 0).is_none() {
        return 0;
    }
    let steered = by_topic
        .filter(|(topic, bytes)| *bytes > 0 && steering::is_steered(image, topic.borrow(), config.via));
    steered.map(|(topic, bytes)| bytes - bytes / steering::leading_zones(image, topic.borrow()) as u64).sum()
}
