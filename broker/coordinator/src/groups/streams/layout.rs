//! Matches a topology against the topics of the cluster: how many tasks it has, and which topics are wrong or missing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::Topics;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::streams_group_heartbeat_response::Status;
use protocol::messages::streams_group_topology_value::{CopartitionGroup, Subtopology, TopicInfo};
use protocol::{CollectMap, Str};

use super::records::assignment_bytes_max;
use super::status::{StatusCode, summary};
use super::tasks::TASKS_MAX;
use super::topology::{PartitionCounts, Topology, inputs};

#[derive(Clone, Debug, Default)]
pub(super) struct Layout {
    /// The reason why the group cannot assign tasks.
    pub(super) obstacle: Option<Status>,
    /// The number of tasks of each subtopology. Empty if there is an obstacle.
    pub(super) task_counts: Vec<i32>,
    pub(super) task_total: usize,
    pub(super) missing_topics: Arc<[CreatableTopic]>,
}

impl Layout {
    pub(super) fn new(topology: &Topology, topics: &Topics, batch_bytes_max: usize) -> Layout {
        Layout::derive(topology, topics, batch_bytes_max)
            .unwrap_or_else(|status| Layout { obstacle: Some(status), ..Layout::default() })
    }

    fn derive(topology: &Topology, topics: &Topics, batch_bytes_max: usize) -> Result<Layout, Status> {
        let missing: BTreeSet<&Str> =
            topology.source_topics().filter(|name| topics.id(name).is_none()).collect();
        if let Some(names) = summary(missing) {
            return Err(
                StatusCode::MissingSourceTopics.with(format!("These source topics do not exist: {names}."))
            );
        }
        let required = topology.repartition_counts(|name| partition_count(topics, name).unwrap_or(0));
        let required = required.map_err(|refusal| mismatch(refusal.message))?;
        let mut counts = Counts { topics, required };
        counts.keep_existing(topology);
        for subtopology in &topology.subtopologies {
            subtopology.copartition_groups.iter().try_for_each(|group| counts.align(subtopology, group))?;
        }
        let task_counts: Vec<i32> = topology.subtopologies.iter().map(|s| counts.count_tasks(s)).collect();
        let task_total = task_counts.iter().map(|count| *count as usize).sum();
        if task_total > TASKS_MAX || assignment_bytes_max(topology, &task_counts) > batch_bytes_max {
            return Err(mismatch(format!(
                "The topology has too many tasks: {task_total}. The limit is {TASKS_MAX}, and their ids must fit \
                 max.message.bytes of __consumer_offsets."
            )));
        }
        let missing_topics = counts.missing_topics(topology)?;
        Ok(match summary(missing_topics.iter().map(|topic| &topic.name)) {
            None => Layout { task_counts, task_total, ..Layout::default() },
            Some(names) => {
                let detail = format!("These internal topics do not exist yet: {names}.");
                let obstacle = Some(StatusCode::MissingInternalTopics.with(detail));
                Layout { obstacle, missing_topics, ..Layout::default() }
            }
        })
    }

    pub(super) fn is_ready(&self) -> bool {
        self.obstacle.is_none()
    }
}

pub(super) fn partition_count(topics: &Topics, name: &str) -> Option<i32> {
    topics.by_name(name).map(|topic| topic.partition_count())
}

fn mismatch(detail: String) -> Status {
    StatusCode::IncorrectlyPartitionedTopics.with(detail)
}

/// The numbers of partitions that topics have, and that internal topics must have.
struct Counts<'a> {
    topics: &'a Topics,
    required: PartitionCounts<'a>,
}

impl<'a> Counts<'a> {
    fn of(&self, name: &Str) -> i32 {
        partition_count(self.topics, name).or_else(|| self.required.get(name).copied()).unwrap_or(0)
    }

    /// A repartition topic works with any size, unless the topology or a join fixes it. Kafka creates other sizes than
    /// Weir does, and a change of the size would move keys away from their stores.
    fn keep_existing(&mut self, topology: &'a Topology) {
        let (fixed, flexible): (Vec<&TopicInfo>, Vec<&TopicInfo>) =
            topology.repartition_topics().partition(|topic| topic.partitions > 0);
        let topics = self.topics;
        let existing =
            flexible.into_iter().filter_map(|it| Some((&it.name, partition_count(topics, &it.name)?)));
        self.required.extend(existing.chain(fixed.into_iter().map(|it| (&it.name, it.partitions))));
    }

    /// Gives the topics of a join one number of partitions. Only repartition topics without a fixed number can adapt.
    fn align(&mut self, subtopology: &'a Subtopology, group: &CopartitionGroup) -> Result<(), Status> {
        let sources = group.source_topics.iter().filter_map(|i| subtopology.source_topics.get(*i as usize));
        let (fixed, flexible): (Vec<&TopicInfo>, Vec<&TopicInfo>) = (group.repartition_source_topics.iter())
            .filter_map(|i| subtopology.repartition_source_topics.get(*i as usize))
            .partition(|topic| topic.partitions > 0);
        let given: BTreeMap<i32, &Str> = sources
            .chain(fixed.iter().map(|topic| &topic.name))
            .map(|name| (self.of(name), name))
            .collect_map();
        if given.len() > 1 {
            let found =
                summary(given.iter().map(|(count, name)| format!("{name} has {count}"))).unwrap_or_default();
            return Err(mismatch(format!("Joined topics need equal numbers of partitions: {found}.")));
        }
        let existing = flexible.iter().filter_map(|topic| partition_count(self.topics, &topic.name)).max();
        let largest = existing.or_else(|| flexible.iter().map(|topic| self.of(&topic.name)).max());
        if let Some(count) = given.into_keys().next().or(largest) {
            self.required.extend(flexible.into_iter().map(|topic| (&topic.name, count)));
        }
        Ok(())
    }

    /// Returns the number of tasks, and requires as many partitions of each changelog.
    fn count_tasks(&mut self, subtopology: &'a Subtopology) -> i32 {
        let tasks = inputs(subtopology).map(|name| self.of(name)).max().unwrap_or(0);
        for changelog in &subtopology.state_changelog_topics {
            let required = self.required.entry(&changelog.name).or_default();
            *required = tasks.max(*required);
        }
        tasks
    }

    fn missing_topics(&self, topology: &Topology) -> Result<Arc<[CreatableTopic]>, Status> {
        let mut missing = BTreeMap::new();
        for topic in topology.internal_topics() {
            let name = &topic.name;
            let required = self.required[&topic.name];
            match partition_count(self.topics, name) {
                None => drop(missing.insert(name, creatable(topic, required))),
                Some(count) if count == required => {}
                Some(count) => {
                    let detail =
                        format!("Internal topic {name} has {count} partitions, but needs {required}.");
                    return Err(mismatch(detail));
                }
            }
        }
        Ok(missing.into_values().collect())
    }
}

fn creatable(topic: &TopicInfo, num_partitions: i32) -> CreatableTopic {
    let configs = topic.topic_configs.iter().map(|config| CreatableTopicConfig {
        name: config.key.clone(),
        value: Some(config.value.clone()),
        ..Default::default()
    });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions,
        // A topology selects the broker's default with 0, and CreateTopics with -1.
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        configs: configs.collect(),
        ..Default::default()
    }
}
