//! The topology of an application: its subtopologies and the topics that connect them.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::streams_group_heartbeat_request as request;
use protocol::messages::streams_group_topology_value::{
    CopartitionGroup, StreamsGroupTopologyValue, Subtopology, TopicConfig, TopicInfo,
};
use protocol::{CollectMap, ErrorCode, Str};

use super::status::summary;
use crate::groups::refusal::Refusal;

/// The numbers of partitions by topic.
pub(super) type PartitionCounts<'a> = BTreeMap<&'a Str, i32>;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Topology {
    pub(super) epoch: i32,
    /// Sorted by id.
    pub(super) subtopologies: Vec<Subtopology>,
    /// For each input topic, the indexes of the subtopologies that read it.
    readers: BTreeMap<Str, Vec<usize>>,
}

pub(super) fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::StreamsInvalidTopology, message)
}

/// The source topics and repartition topics that a subtopology reads.
pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &Str> {
    subtopology.source_topics.iter().chain(subtopology.repartition_source_topics.iter().map(|t| &t.name))
}

impl Topology {
    pub(super) fn new(epoch: i32, mut subtopologies: Vec<Subtopology>) -> Topology {
        subtopologies.sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
        let mut readers: BTreeMap<Str, Vec<usize>> = BTreeMap::new();
        for (index, subtopology) in subtopologies.iter().enumerate() {
            inputs(subtopology).for_each(|name| readers.entry(name.clone()).or_default().push(index));
        }
        Topology { epoch, subtopologies, readers }
    }

    /// # Errors
    /// `STREAMS_INVALID_TOPOLOGY` if no set of topics could make the topology work.
    pub(super) fn from_request(sent: &request::Topology) -> Result<Topology, Refusal> {
        if sent.epoch < 0 {
            return Err(invalid("The topology epoch is negative."));
        }
        let topology = Topology::new(sent.epoch, sent.subtopologies.iter().map(stored_subtopology).collect());
        if !topology.subtopologies.is_sorted_by(|a, b| a.subtopology_id < b.subtopology_id) {
            return Err(invalid("Two subtopologies have the same id."));
        }
        for subtopology in &topology.subtopologies {
            if let Some(fault) = fault_of(subtopology) {
                return Err(invalid(format!(
                    "Subtopology {:.255} {fault}.",
                    subtopology.subtopology_id.as_str()
                )));
            }
        }
        topology.repartition_counts(|_| 1)?;
        Ok(topology)
    }

    pub(super) fn to_record(&self) -> StreamsGroupTopologyValue {
        let subtopologies = self.subtopologies.clone();
        StreamsGroupTopologyValue { epoch: self.epoch, subtopologies, ..Default::default() }
    }

    pub(super) fn index_of(&self, id: &Str) -> Option<usize> {
        self.subtopologies.binary_search_by(|subtopology| subtopology.subtopology_id.cmp(id)).ok()
    }

    pub(super) fn subtopology(&self, id: &Str) -> Option<&Subtopology> {
        self.index_of(id).map(|index| &self.subtopologies[index])
    }

    pub(super) fn readers(&self, topic: &str) -> &[usize] {
        self.readers.get(topic).map_or(&[], Vec::as_slice)
    }

    pub(super) fn source_topics(&self) -> impl Iterator<Item = &Str> {
        self.subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics)
    }

    pub(super) fn repartition_topics(&self) -> impl Iterator<Item = &TopicInfo> {
        self.subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_source_topics)
    }

    /// The topics that the broker creates.
    pub(super) fn internal_topics(&self) -> impl Iterator<Item = &TopicInfo> {
        let changelogs =
            self.subtopologies.iter().flat_map(|subtopology| &subtopology.state_changelog_topics);
        self.repartition_topics().chain(changelogs)
    }

    /// Gives each repartition topic its fixed number of partitions, or else the largest number upstream of it.
    ///
    /// The largest numbers spread first, so each subtopology is visited once, even in a cycle.
    ///
    /// # Errors
    /// `STREAMS_INVALID_TOPOLOGY` with the topics that no number reaches.
    pub(super) fn repartition_counts(
        &self,
        count_of_source: impl Fn(&Str) -> i32,
    ) -> Result<PartitionCounts<'_>, Refusal> {
        let fixed = self.repartition_topics().filter(|topic| topic.partitions > 0);
        let mut counts: PartitionCounts<'_> =
            fixed.map(|topic| (&topic.name, topic.partitions)).collect_map();
        let mut pending: BTreeSet<(i32, &Str)> = counts.iter().map(|(name, count)| (*count, *name)).collect();
        pending.extend(self.source_topics().map(|name| (count_of_source(name), name)));
        let mut visited = BTreeSet::new();
        while let Some((count, topic)) = pending.pop_last() {
            let readers = self.readers(topic).iter().filter(|index| visited.insert(**index));
            for sink in readers.flat_map(|index| &self.subtopologies[*index].repartition_sink_topics) {
                counts.entry(sink).or_insert_with(|| {
                    pending.insert((count, sink));
                    count
                });
            }
        }
        let names = self.repartition_topics().map(|topic| &topic.name);
        match summary(names.filter(|name| !counts.contains_key(name))) {
            None => Ok(counts),
            Some(names) => Err(invalid(format!(
                "No source topic leads to these repartition topics, so their number of partitions is unknown: {names}."
            ))),
        }
    }
}

fn fault_of(subtopology: &Subtopology) -> Option<&'static str> {
    let Subtopology { source_topics, repartition_source_topics, state_changelog_topics, .. } = subtopology;
    let are_below =
        |indexes: &[i16], end: usize| indexes.iter().all(|i| usize::try_from(*i).is_ok_and(|i| i < end));
    let is_valid = |group: &CopartitionGroup| {
        are_below(&group.source_topics, source_topics.len())
            && are_below(&group.repartition_source_topics, repartition_source_topics.len())
    };
    if inputs(subtopology).next().is_none() {
        Some("reads no topic")
    } else if state_changelog_topics.iter().any(|topic| topic.partitions != 0) {
        Some("sets the number of partitions of a changelog topic")
    } else if repartition_source_topics.iter().any(|topic| topic.partitions < 0) {
        Some("has a repartition topic with a negative number of partitions")
    } else if !subtopology.copartition_groups.iter().all(is_valid) {
        Some("has a copartition group with an index that is out of range")
    } else {
        None
    }
}

fn stored_subtopology(sent: &request::Subtopology) -> Subtopology {
    let group = |group: &request::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
        ..Default::default()
    };
    Subtopology {
        subtopology_id: sent.subtopology_id.clone(),
        source_topics: sent.source_topics.clone(),
        state_changelog_topics: sent.state_changelog_topics.iter().map(stored_topic).collect(),
        repartition_sink_topics: sent.repartition_sink_topics.clone(),
        repartition_source_topics: sent.repartition_source_topics.iter().map(stored_topic).collect(),
        copartition_groups: sent.copartition_groups.iter().map(group).collect(),
        ..Default::default()
    }
}

fn stored_topic(sent: &request::TopicInfo) -> TopicInfo {
    let config = |config: &request::KeyValue| TopicConfig {
        key: config.key.clone(),
        value: config.value.clone(),
        ..Default::default()
    };
    TopicInfo {
        name: sent.name.clone(),
        partitions: sent.partitions,
        replication_factor: sent.replication_factor,
        topic_configs: sent.topic_configs.iter().map(config).collect(),
        ..Default::default()
    }
}
