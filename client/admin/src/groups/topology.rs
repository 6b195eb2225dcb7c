//! The topology of a streams group as a graph.
//!
//! Every client reports the topics of each subtopology. Clients from Kafka 4.4 also describe its processors. Without
//! that description, a subtopology is shown as one source, one processor and at most one sink.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::streams_group_describe_response::{
    self as response, DescribedGroup, TopologyDescriptionNode,
};
use protocol::{CollectMap, ErrorCode, Str};

use crate::AdminError;
use crate::client::Client;
use crate::error::check_resource;

/// The note for a topology without `has_processors`.
pub const ONLY_TOPICS: &str = "processors and output topics are not shown, because no member has described them; \
    Kafka Streams does so from version 4.4";

/// The reason for the state `NotReady` if the topics do not show it.
pub const SEE_LOG: &str = "unknown; the application logs it as the status of its group";

pub struct Topology {
    pub epoch: i32,
    pub has_processors: bool,
    /// Each global store is a further subtopology.
    pub subtopologies: Vec<Subtopology>,
}

#[derive(Default)]
pub struct Subtopology {
    pub id: Str,
    /// Source topics and repartition topics.
    pub input_topics: Vec<Str>,
    /// Those of the inputs that the application writes itself.
    pub repartition_topics: Vec<Str>,
    pub changelog_topics: Vec<Str>,
    pub nodes: Vec<Node>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeType {
    Source,
    #[default]
    Processor,
    Sink,
}

#[derive(Default)]
pub struct Node {
    pub name: Str,
    pub kind: NodeType,
    /// The topics that a source reads or a sink writes.
    pub topics: Vec<Str>,
    pub stores: Vec<Str>,
    /// The names of the nodes in this subtopology that receive its records.
    pub successors: Vec<Str>,
}

impl NodeType {
    pub fn name(self) -> &'static str {
        match self {
            NodeType::Source => "source",
            NodeType::Processor => "processor",
            NodeType::Sink => "sink",
        }
    }
}

impl Topology {
    /// None if the coordinator reports no subtopologies.
    pub(super) fn of(group: &DescribedGroup) -> Option<Topology> {
        let topology = group.topology.as_ref()?;
        let description = group.topology_description.as_ref();
        let described = description.iter().flat_map(|d| &d.subtopologies);
        let described = described.map(|part| (&part.subtopology_id, &part.nodes)).collect_map();
        let mut subtopologies: Vec<Subtopology> =
            topology.subtopologies.as_ref()?.iter().map(outline).collect();
        // The ids of Kafka Streams are numbers.
        subtopologies.sort_by(|a, b| (a.id.len(), &a.id).cmp(&(b.id.len(), &b.id)));
        for part in &mut subtopologies {
            if let Some(nodes) = described.get(&part.id) {
                part.nodes = nodes.iter().map(node).collect();
            }
        }
        subtopologies.extend(description.iter().flat_map(|d| &d.global_stores).map(|store| Subtopology {
            id: Str::from_static("global"),
            nodes: vec![node(&store.source), node(&store.processor)],
            ..Subtopology::default()
        }));
        Some(Topology { epoch: topology.epoch, has_processors: description.is_some(), subtopologies })
    }
}

impl Topology {
    /// Why a group in the state `NotReady` has no tasks. The coordinator informs only the members, so this compares the
    /// topology with the topics.
    pub async fn obstacle(&self, client: &Client) -> Result<String, AdminError> {
        let names =
            self.subtopologies.iter().flat_map(|part| part.input_topics.iter().chain(&part.changelog_topics));
        let names: BTreeSet<String> = names.map(Str::to_string).collect();
        let mut counts = BTreeMap::new();
        for topic in client.metadata(Some(&Vec::from_iter(names))).await?.topics {
            if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                let name = topic.name.unwrap_or_default();
                check_resource(&format!("topic {name}"), topic.error_code, None)?;
                counts.insert(name, topic.partitions.len());
            }
        }
        Ok(self.obstacle_with(&counts))
    }

    /// `counts` has the number of partitions of each topic that exists.
    fn obstacle_with(&self, counts: &BTreeMap<Str, usize>) -> String {
        let (mut sources, mut internal, mut reasons) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        for part in &self.subtopologies {
            let own = || part.repartition_topics.iter().chain(&part.changelog_topics);
            internal.extend(own().filter(|name| !counts.contains_key(*name)).map(Str::as_str));
            let is_missing =
                |name: &&Str| !counts.contains_key(*name) && !part.repartition_topics.contains(name);
            sources.extend(part.input_topics.iter().filter(is_missing).map(Str::as_str));
            reasons.extend(part.mismatch(counts));
        }
        if !sources.is_empty() {
            return format!("source topics do not exist: {}", Vec::from_iter(sources).join(", "));
        }
        if !internal.is_empty() {
            reasons
                .push(format!("internal topics do not exist yet: {}", Vec::from_iter(internal).join(", ")));
        }
        if reasons.is_empty() { SEE_LOG.to_owned() } else { reasons.join("; ") }
    }
}

impl Subtopology {
    fn mismatch(&self, counts: &BTreeMap<Str, usize>) -> Option<String> {
        let inputs: BTreeMap<usize, &Str> =
            self.input_topics.iter().filter_map(|name| Some((*counts.get(name)?, name))).collect_map();
        let (tasks, largest) = inputs.last_key_value()?;
        let mut changelogs = self.changelog_topics.iter().filter_map(|name| Some((name, counts.get(name)?)));
        if let Some((name, count)) = changelogs.find(|(_, count)| *count != tasks) {
            return Some(format!(
                "changelog topic {name} has {count} partitions, but its input {largest} has {tasks}"
            ));
        }
        // The response does not say which inputs are joined.
        let sizes: Vec<String> = inputs.iter().map(|(count, name)| format!("{name} has {count}")).collect();
        (sizes.len() > 1)
            .then(|| format!("a join would need equal numbers of partitions: {}", sizes.join(", ")))
    }
}

fn outline(part: &response::Subtopology) -> Subtopology {
    let repartition_topics: Vec<Str> =
        part.repartition_source_topics.iter().map(|it| it.name.clone()).collect();
    let input_topics: Vec<Str> = part.source_topics.iter().chain(&repartition_topics).cloned().collect();
    let node = |kind: NodeType, topics: &[Str], next: Option<NodeType>| Node {
        name: Str::from_static(kind.name()),
        kind,
        topics: topics.to_vec(),
        stores: Vec::new(),
        successors: next.iter().map(|next| Str::from_static(next.name())).collect(),
    };
    let sink = (!part.repartition_sink_topics.is_empty()).then_some(NodeType::Sink);
    let mut nodes = vec![
        node(NodeType::Source, &input_topics, Some(NodeType::Processor)),
        node(NodeType::Processor, &[], sink),
    ];
    nodes.extend(sink.map(|sink| node(sink, &part.repartition_sink_topics, None)));
    let changelog_topics = part.state_changelog_topics.iter().map(|topic| topic.name.clone()).collect();
    Subtopology { id: part.subtopology_id.clone(), input_topics, repartition_topics, changelog_topics, nodes }
}

fn node(described: &TopologyDescriptionNode) -> Node {
    Node {
        name: described.name.clone(),
        kind: match described.node_type {
            1 => NodeType::Source,
            3 => NodeType::Sink,
            _ => NodeType::Processor,
        },
        topics: described.source_topics.iter().chain(&described.sink_topic).cloned().collect(),
        stores: described.stores.clone(),
        successors: described.successors.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topics_show_why_a_group_is_not_ready() {
        let part = Subtopology {
            input_topics: vec!["in".into(), "keyed".into()],
            repartition_topics: vec!["keyed".into()],
            changelog_topics: vec!["log".into()],
            ..Subtopology::default()
        };
        let topology = Topology { epoch: 0, has_processors: false, subtopologies: vec![part] };
        let with = |counts: &[usize]| {
            topology.obstacle_with(
                &["in", "keyed", "log"].map(Str::from).into_iter().zip(counts.to_vec()).collect(),
            )
        };
        assert_eq!(with(&[]), "source topics do not exist: in");
        assert_eq!(with(&[2]), "internal topics do not exist yet: keyed, log");
        assert_eq!(with(&[3, 3, 2]), "changelog topic log has 2 partitions, but its input keyed has 3");
        assert_eq!(with(&[3, 2, 3]), "a join would need equal numbers of partitions: keyed has 2, in has 3");
        assert_eq!(with(&[2, 2, 2]), SEE_LOG);
    }
}
