//! The partitions for which a share group has state at the share coordinator.
//!
//! **Invariant:** a topic is listed before the state of any of its partitions is created, and until all of it is deleted.
//! Deleting the group therefore leaves no state behind.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ids::PartitionId;
use protocol::messages::ShareGroupStatePartitionMetadataValue;
use protocol::messages::share_group_state_partition_metadata_value::{TopicInfo, TopicPartitionsInfo};
use protocol::{Str, Uuid};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StateTopic {
    pub(super) name: Str,
    /// The partitions with which the group has begun the topic, until they have state. Added ones are never listed.
    initializing: BTreeSet<i32>,
    pub(super) initialized: BTreeSet<i32>,
    pub(super) is_deleting: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StateTopics(pub(super) BTreeMap<Uuid, StateTopic>);

impl StateTopics {
    pub(super) fn from_record(value: &ShareGroupStatePartitionMetadataValue) -> StateTopics {
        let mut topics = StateTopics::default();
        for info in &value.initializing_topics {
            topics.entry(info.topic_id, &info.topic_name).initializing.extend(&info.partitions);
        }
        for info in &value.initialized_topics {
            topics.entry(info.topic_id, &info.topic_name).initialized.extend(&info.partitions);
        }
        for info in &value.deleting_topics {
            topics.entry(info.topic_id, &info.topic_name).is_deleting = true;
        }
        topics
    }

    pub(super) fn to_record(&self) -> ShareGroupStatePartitionMetadataValue {
        let mut value = ShareGroupStatePartitionMetadataValue::default();
        for (&topic_id, topic) in &self.0 {
            let info = |partitions: &BTreeSet<i32>| {
                (!partitions.is_empty()).then(|| TopicPartitionsInfo {
                    topic_id,
                    topic_name: topic.name.clone(),
                    partitions: partitions.iter().copied().collect(),
                    ..Default::default()
                })
            };
            value.initializing_topics.extend(info(&topic.initializing));
            value.initialized_topics.extend(info(&topic.initialized));
            if topic.is_deleting {
                let topic_name = topic.name.clone();
                value.deleting_topics.push(TopicInfo { topic_id, topic_name, ..Default::default() });
            }
        }
        value
    }

    fn entry(&mut self, id: Uuid, name: &Str) -> &mut StateTopic {
        self.0.entry(id).or_insert_with(|| StateTopic { name: name.detached(), ..StateTopic::default() })
    }

    /// The initialized partitions of a topic.
    pub(super) fn partitions(&self, topic_id: Uuid) -> impl Iterator<Item = PartitionId> {
        let partitions = self.0.get(&topic_id).into_iter().flat_map(|topic| &topic.initialized);
        partitions.map(move |&partition| PartitionId { topic_id, partition })
    }

    /// Whether the partition has no state, and no deletion must finish first.
    pub(super) fn needs_state(&self, id: PartitionId) -> bool {
        self.0
            .get(&id.topic_id)
            .is_none_or(|topic| !topic.is_deleting && !topic.initialized.contains(&id.partition))
    }

    /// Whether a partition without state is not one of those with which the group has begun its topic.
    pub(super) fn is_added(&self, id: PartitionId) -> bool {
        self.0
            .get(&id.topic_id)
            .is_some_and(|topic| !topic.initialized.is_empty() && !topic.initializing.contains(&id.partition))
    }

    /// Has no effect before a partition of the topic has state, because the topic must stay listed.
    pub(super) fn count_as_added(&mut self, id: PartitionId) {
        if let Some(topic) = self.0.get_mut(&id.topic_id).filter(|topic| !topic.initialized.is_empty()) {
            topic.initializing.remove(&id.partition);
        }
    }

    /// An initialized partition stays initialized. Otherwise a fail-over during AlterShareGroupOffsets would reset it.
    pub(super) fn begin_initializing(&mut self, id: PartitionId, name: &Str) {
        let topic = self.entry(id.topic_id, name);
        topic.is_deleting = false;
        if topic.initialized.is_empty() {
            topic.initializing.insert(id.partition);
        }
    }

    pub(super) fn finish_initializing(&mut self, id: PartitionId) {
        // The topic is missing if it was deleted in the meantime.
        if let Some(topic) = self.0.get_mut(&id.topic_id) {
            topic.initializing.remove(&id.partition);
            topic.initialized.insert(id.partition);
        }
    }

    pub(super) fn begin_deleting(&mut self, id: Uuid) {
        if let Some(topic) = self.0.get_mut(&id) {
            *topic = StateTopic { name: topic.name.clone(), is_deleting: true, ..StateTopic::default() };
        }
    }
}
