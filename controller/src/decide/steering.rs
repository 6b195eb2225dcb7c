//! Raises the leader epoch of a partition when the entry of a zone changes. For a client, that is a new leader.

use metadata::steering::{self, following_entries};
use metadata::zones::{self, Via};
use metadata::{Image, NO_LEADER_CHANGE, Partition, Record, ResourceType, Topic};
use protocol::Str;
use protocol::messages::{ConfigRecord, PartitionChangeRecord};

use super::Context;

fn via_of_file(context: &Context<'_>) -> Via {
    context.settings.properties.get(zones::VIA).map_or(Via::Network, |text| Via::parse(text))
}

/// Whether a change that keeps the leader epoch would give a zone another entry.
pub(super) fn moves_entry(context: &Context<'_>, before: &Partition, change: &PartitionChangeRecord) -> bool {
    let image = context.image;
    let topic = image.topics.by_id(change.topic_id);
    change.leader == NO_LEADER_CHANGE
        && !context.settings.broken.keeps_epoch_of_entries
        && topic.is_some_and(|topic| steering::is_steered(image, &topic.name, via_of_file(context)))
        && following_entries(image, before) != following_entries(image, &before.merge(change))
}

/// The records that must follow those of a decision, because these change settings, feature levels or racks.
pub fn epochs_for_entries(context: &Context<'_>, records: &[Record]) -> Vec<Record> {
    let (before, of_file) = (context.image, via_of_file(context));
    let is_used = steering::is_used(before, of_file);
    let may_matter = |record: &Record| match record {
        Record::Config(config) => match config.name.as_str() {
            zones::VIA => true,
            steering::SAVES => is_used,
            zones::SUBNETS | zones::LISTENERS | steering::ENABLE | metadata::mirrors::TOPIC_MIRROR => is_used,
            _ => false,
        },
        Record::FeatureLevel(_) | Record::RegisterBroker(_) => is_used,
        _ => false,
    };
    if context.settings.broken.keeps_epoch_of_entries || !records.iter().any(may_matter) {
        return Vec::new();
    }
    let after = before.with(records);
    let moves_clients = before.configs.subnets() != after.configs.subnets()
        || before.configs.listener_zones() != after.configs.listener_zones();
    let entries = |image: &Image, is_steered: bool, partition: &Partition| {
        if is_steered { following_entries(image, partition) } else { Vec::new() }
    };
    let mut raised = Vec::new();
    for topic in after.topics.iter() {
        let [was_steered, is_steered] =
            [before, &after].map(|it| steering::is_steered(it, &topic.name, of_file));
        for (index, new) in topic.partitions.iter().take_while(|_| was_steered || is_steered) {
            let old = before.topics.partition(topic.id, *index);
            let Some(old) = old.filter(|old| old.leader_epoch == new.leader_epoch) else { continue };
            let now = entries(&after, is_steered, new);
            if now != entries(before, was_steered, old) || (moves_clients && !now.is_empty()) {
                let (topic_id, partition_id, leader) = (topic.id, *index, new.leader);
                raised.push(Record::from(PartitionChangeRecord {
                    topic_id,
                    partition_id,
                    leader,
                    ..Default::default()
                }));
            }
        }
    }
    raised
}

/// The record that sends all clients of a topic to its leaders, which alone serve share groups.
pub(super) fn end(context: &Context<'_>, topic: &Topic) -> Option<Record> {
    // The file of the broker may have a default that this controller's lacks.
    steering::is_steered(context.image, &topic.name, Via::Bucket).then(|| {
        Record::from(ConfigRecord {
            resource_type: ResourceType::TOPIC.0,
            resource_name: topic.name.clone(),
            name: Str::from_static(steering::ENABLE),
            value: Some(Str::from_static("false")),
            ..Default::default()
        })
    })
}

/// The record that notes whether steering saves bytes, unless the metadata says so already.
pub(super) fn note_savings(context: &Context<'_>, topic: &Topic, saves: bool) -> Option<Record> {
    let (image, name) = (context.image, &topic.name);
    let value = saves.then(|| Str::from_static("true"));
    (steering::follows_savings(image, name) && steering::saves(image, name) != saves).then(|| {
        super::configs::record(&steering::savings_of(name), &Str::from_static(steering::SAVES), value)
    })
}
