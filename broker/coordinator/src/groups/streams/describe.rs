//! StreamsGroupDescribe: the state, topology and members of a group.

use metadata::Topics;
use protocol::Str;
use protocol::messages::streams_group_describe_response::{
    self as described, Assignment, DescribedGroup, Endpoint, KeyValue, TaskIds, TaskOffset,
};
use protocol::messages::streams_group_topology_value::TopicInfo;

use super::layout::partition_count;
use super::progress::TaskOffsets;
use super::tasks::to_lists;
use super::{Member, StreamsGroup, Tasks, Topology, assignor};

impl StreamsGroup {
    pub(crate) fn describe(&self, topics: &Topics, with_description: bool) -> DescribedGroup {
        let topology = self.topology.as_ref().map(|topology| {
            let is_validated = topology.epoch == self.metadata.validated_topology_epoch;
            describe_topology(topology, is_validated.then_some(topics))
        });
        let mut group = DescribedGroup {
            group_id: self.id.clone(),
            group_state: Str::from_static(self.state_name()),
            group_epoch: self.metadata.epoch,
            assignment_epoch: self.target_epoch,
            topology,
            members: self.members.iter().map(|(id, member)| self.describe_member(id, member)).collect(),
            assignor_name: Some(Str::from_static(assignor::NAME)),
            ..Default::default()
        };
        if with_description {
            self.add_description(&mut group);
        }
        group
    }

    fn describe_member(&self, id: &Str, member: &Member) -> described::Member {
        let metadata = member.metadata.clone();
        described::Member {
            member_id: id.clone(),
            member_epoch: member.assignment.epoch,
            instance_id: metadata.instance_id,
            rack_id: metadata.rack_id,
            client_id: metadata.client_id,
            client_host: metadata.client_host,
            topology_epoch: metadata.topology_epoch,
            process_id: metadata.process_id,
            user_endpoint: metadata.user_endpoint.map(|e| Endpoint {
                host: e.host,
                port: e.port,
                ..Default::default()
            }),
            client_tags: metadata.client_tags.iter().map(|tag| key_value(&tag.key, &tag.value)).collect(),
            task_offsets: describe_offsets(&member.progress.offsets),
            task_end_offsets: describe_offsets(&member.progress.end_offsets),
            assignment: describe_tasks(&member.assignment.tasks),
            target_assignment: self.target.get(id).map(describe_tasks).unwrap_or_default(),
            ..Default::default()
        }
    }
}

/// With `topics`, internal topics show their actual number of partitions instead of the requested one.
fn describe_topology(topology: &Topology, topics: Option<&Topics>) -> described::Topology {
    let sorted = |names: &[Str]| {
        let mut names = names.to_vec();
        names.sort_unstable();
        names
    };
    let subtopologies = topology.subtopologies.iter().map(|subtopology| described::Subtopology {
        subtopology_id: subtopology.subtopology_id.clone(),
        source_topics: sorted(&subtopology.source_topics),
        repartition_sink_topics: sorted(&subtopology.repartition_sink_topics),
        state_changelog_topics: describe_topics(&subtopology.state_changelog_topics, topics),
        repartition_source_topics: describe_topics(&subtopology.repartition_source_topics, topics),
        ..Default::default()
    });
    described::Topology {
        epoch: topology.epoch,
        subtopologies: Some(subtopologies.collect()),
        ..Default::default()
    }
}

fn describe_topics(internal: &[TopicInfo], topics: Option<&Topics>) -> Vec<described::TopicInfo> {
    let describe = |topic: &TopicInfo| described::TopicInfo {
        name: topic.name.clone(),
        partitions: topics
            .and_then(|topics| partition_count(topics, &topic.name))
            .unwrap_or(topic.partitions),
        replication_factor: topic.replication_factor,
        topic_configs: topic
            .topic_configs
            .iter()
            .map(|config| key_value(&config.key, &config.value))
            .collect(),
        ..Default::default()
    };
    let mut all: Vec<_> = internal.iter().map(describe).collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

fn describe_tasks(tasks: &Tasks) -> Assignment {
    let [active_tasks, standby_tasks, warmup_tasks] = to_lists(tasks, |subtopology_id, partitions| TaskIds {
        subtopology_id,
        partitions,
        ..Default::default()
    });
    Assignment { active_tasks, standby_tasks, warmup_tasks, ..Default::default() }
}

fn describe_offsets(offsets: &TaskOffsets) -> Vec<TaskOffset> {
    let offsets = offsets.iter().map(|(task, offset)| TaskOffset {
        subtopology_id: task.subtopology.clone(),
        partition: task.partition,
        offset: *offset,
        ..Default::default()
    });
    offsets.collect()
}

fn key_value(key: &Str, value: &Str) -> KeyValue {
    KeyValue { key: key.clone(), value: value.clone(), ..Default::default() }
}
