//! Raises leader epochs when a copy begins a history of its own.
//!
//! Its source may have written other records at the same offsets. Consumers and mirrors detect that only if the two
//! histories never share an epoch (KIP-320).

use metadata::mirrors::{END_FROZEN, TOPIC_END};
use metadata::{ConfigResource, Image, Mirror, Partition, Record, ResourceType, Topic};

use super::Context;
use super::alter_partition::LEADER_EPOCH_MAX;
use super::configs::Changes;

/// More elections than a lost source has had since the last copied record.
const EPOCHS_OF_LOST_SOURCE: i32 = 10_000;

pub(super) fn highest(image: &Image) -> i32 {
    let partitions = image.topics.iter().flat_map(|topic| topic.partitions.iter());
    partitions.map(|(_, partition)| partition.leader_epoch).max().unwrap_or(0)
}

/// Gives every partition a new epoch of at least `floor`. That includes the topics of coordinators, whose epochs are
/// compared with those in copied transaction markers.
pub(super) fn raise_all(context: &Context<'_>, floor: i32) -> Vec<Record> {
    context.image.topics.iter().flat_map(|topic| raise(context, topic, |_| floor)).collect()
}

/// The records for a change of configs that freezes a copy without its source.
pub(super) fn after_lost_source(
    context: &Context<'_>,
    resource: &ConfigResource,
    changes: &Changes,
) -> Vec<Record> {
    let is_lost = resource.kind == ResourceType::TOPIC
        && changes.get(TOPIC_END).and_then(Option::as_deref) == Some(END_FROZEN)
        && Mirror::of_topic(context.image, &resource.name).is_some();
    let floor = |epoch: i32| epoch.saturating_add(EPOCHS_OF_LOST_SOURCE).min(LEADER_EPOCH_MAX);
    let topic = context.image.topics.by_name(&resource.name).filter(|_| is_lost);
    topic.map(|topic| raise(context, topic, floor)).unwrap_or_default()
}

fn raise(context: &Context<'_>, topic: &Topic, floor_of: impl Fn(i32) -> i32) -> Vec<Record> {
    let records = topic.partitions.iter().map(|(index, partition)| {
        let raised = Partition {
            leader_epoch: floor_of(partition.leader_epoch).max(partition.leader_epoch + 1),
            partition_epoch: partition.partition_epoch + 1,
            ..Partition::clone(partition)
        };
        Record::from(raised.to_record(topic.id, *index, context.level()))
    });
    records.collect()
}
