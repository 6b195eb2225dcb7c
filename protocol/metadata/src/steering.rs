//! Selects the *entry* of a zone: the replica that Metadata names as the leader to the clients in that zone.
//!
//! **Invariant:** brokers and controllers select by these functions alone. The controller raises the leader epoch when
//! their result changes, because some clients ignore another leader with the same epoch.

use std::collections::BTreeSet;

use crate::zones::Via;
use crate::{ConfigResource, Image, Mirror, Partition, ResourceType};

/// The topic setting that ends steering when it is false, and demands it when it is true.
pub const ENABLE: &str = "weir.replication.steering.enable";
/// The only value of the resource `savings_of`.
pub const SAVES: &str = "saves";

/// It exists while the brokers find that steering saves bytes.
pub fn savings_of(topic: &str) -> ConfigResource {
    ConfigResource { kind: ResourceType::STEERING, name: topic.into() }
}

/// Whether the size of its batches decides if a topic in the mode `auto` leaves the network.
pub fn follows_savings(image: &Image, topic: &str) -> bool {
    image.features.has_weir_formats_4()
        && image.configs.value(&ConfigResource::topic(topic), ENABLE).is_none()
}

pub fn saves(image: &Image, topic: &str) -> bool {
    image.configs.values(&savings_of(topic)).is_some()
}

/// False if no topic is steered. `of_file` is `weir.replication.via` in the node's properties.
pub fn is_used(image: &Image, of_file: Via) -> bool {
    of_file != Via::Network || image.configs.has_via()
}

/// Whether the clients of a topic are sent to entries. Only the leader of a copy knows the state of its source.
pub fn is_steered(image: &Image, topic: &str, of_file: Via) -> bool {
    if Via::of(image, topic, of_file) == Via::Network || Mirror::of_topic(image, topic).is_some() {
        return false;
    }
    let value = image.configs.value(&ConfigResource::topic(topic), ENABLE);
    value.is_none_or(|value| !value.trim().eq_ignore_ascii_case("false"))
}

/// The first in-sync replica in the zone. It is the leader if the zone has the leader, or has no such replica.
pub fn entry(image: &Image, partition: &Partition, zone: &str) -> i32 {
    let is_near = |id: i32| zone_of(image, id) == Some(zone);
    if !partition.has_leader() || is_near(partition.leader) {
        return partition.leader;
    }
    let mut replicas = partition.replicas.iter().copied();
    replicas.find(|id| partition.isr.contains(id) && is_near(*id)).unwrap_or(partition.leader)
}

/// The followers that are the entries of their zones, sorted by id.
pub fn following_entries(image: &Image, partition: &Partition) -> Vec<i32> {
    let is_entry = |id: i32| zone_of(image, id).is_some_and(|zone| entry(image, partition, zone) == id);
    let mut ids = partition.isr.clone();
    ids.retain(|id| *id != partition.leader && is_entry(*id));
    ids.sort_unstable();
    ids
}

/// The number of zones over which the clients of a topic would spread their bytes without steering.
pub fn leading_zones(image: &Image, topic: &str) -> usize {
    const SAMPLED_PARTITIONS: usize = 12;
    let partitions = image.topics.by_name(topic).into_iter().flat_map(|topic| topic.partitions.values());
    let zones = partitions.take(SAMPLED_PARTITIONS).filter_map(|it| zone_of(image, it.leader));
    zones.collect::<BTreeSet<_>>().len().max(1)
}

fn zone_of(image: &Image, id: i32) -> Option<&str> {
    image.cluster.broker(id)?.rack.as_deref()
}
