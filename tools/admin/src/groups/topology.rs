//! The topology of a streams group as a graph.
//!
//! Every client reports the topics of each subtopology. Clients from Kafka 4.4 also describe its processors. Without
//! that description, a subtopology is shown as one source, one processor and at most one sink.

use std::collections::BTreeMap;

use protocol::Str;
use protocol::messages::streams_group_describe_response::{
    self as response, DescribedGroup, TopologyDescriptionNode,
};

/// The note for a topology without `has_processors`.
pub const ONLY_TOPICS: &str = "processors and output topics are not shown, because no member has described them; \
    Kafka Streams does so from version 4.4";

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
        let described: BTreeMap<_, _> = described.map(|part| (&part.subtopology_id, &part.nodes)).collect();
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

fn outline(part: &response::Subtopology) -> Subtopology {
    let repartitioned = part.repartition_source_topics.iter().map(|topic| &topic.name);
    let input_topics: Vec<Str> = part.source_topics.iter().chain(repartitioned).cloned().collect();
    let node = |kind: NodeType, topics: &[Str], next: Option<NodeType>| Node {
        name: Str::from_static(kind.name()),
        kind,
        topics: topics.to_vec(),
        stores: Vec::new(),
        successors: next.iter().map(|next| Str::from_static(next.name())).collect(),
    };
    let sink = Some(NodeType::Sink).filter(|_| !part.repartition_sink_topics.is_empty());
    let mut nodes = vec![
        node(NodeType::Source, &input_topics, Some(NodeType::Processor)),
        node(NodeType::Processor, &[], sink),
    ];
    nodes.extend(sink.map(|sink| node(sink, &part.repartition_sink_topics, None)));
    let changelog_topics = part.state_changelog_topics.iter().map(|topic| topic.name.clone()).collect();
    Subtopology { id: part.subtopology_id.clone(), input_topics, changelog_topics, nodes }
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
