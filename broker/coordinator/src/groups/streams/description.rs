//! The processor graph of a topology (KIP-1331). The group asks one member for it and stores it with the topology.
//!
//! The stored form is the member's request without its ids, with a version prefix.

use bytes::Bytes;
use protocol::messages::streams_group_describe_response::{
    DescribedGroup, TopologyDescription, TopologyDescriptionGlobalStore, TopologyDescriptionNode,
    TopologyDescriptionSubtopology,
};
use protocol::messages::streams_group_topology_description_update_request::{
    self as sent, StreamsGroupTopologyDescriptionUpdateRequest as UpdateRequest,
};
use protocol::record_frame::{decode_versioned, encode_versioned};
use protocol::{ErrorCode, Str};

use super::records::topology_value;
use super::{Key, StreamsGroup};
use crate::groups::refusal::Refusal;
use crate::groups::request::is_blank;
use crate::groups::turn::Turn;
use crate::machine::Moment;

/// The group asks again after this time.
const RETRY_MS: i64 = 30_000;

const SOURCE: i8 = 1;
const PROCESSOR: i8 = 2;
const SINK: i8 = 3;

const STATUS_NOT_STORED: i8 = 1;
const STATUS_ERROR: i8 = 2;
const STATUS_AVAILABLE: i8 = 3;

#[derive(Clone, Debug, Default)]
pub(super) enum Description {
    #[default]
    Missing,
    Requested {
        until_ms: i64,
    },
    TooLarge,
    Stored(Bytes),
}

/// A valid StreamsGroupTopologyDescriptionUpdate request, with the graph in its stored form.
#[derive(Debug)]
pub struct StreamsDescription {
    pub(crate) group_id: Str,
    member_id: Str,
    topology_epoch: i32,
    bytes: Bytes,
}

impl StreamsDescription {
    /// # Errors
    /// `INVALID_REQUEST`
    pub fn new(request: UpdateRequest) -> Result<StreamsDescription, Refusal> {
        let UpdateRequest { group_id, member_id, topology_epoch, topology_description: graph, .. } = request;
        if is_blank(&member_id) || is_blank(&group_id) {
            return Err(Refusal::invalid("MemberId or GroupId is empty."));
        }
        let mut nodes = graph.subtopologies.iter().flat_map(|subtopology| &subtopology.nodes);
        let mut stores =
            graph.global_stores.iter().map(|store| (store.source.node_type, store.processor.node_type));
        if nodes.any(|node| !(SOURCE..=SINK).contains(&node.node_type))
            || stores.any(|s| s != (SOURCE, PROCESSOR))
        {
            return Err(Refusal::invalid("A node of the topology description has a wrong type."));
        }
        let stored = UpdateRequest { topology_description: graph, ..Default::default() };
        let bytes = encode_versioned(&stored, 0).expect("it was decoded from this version");
        Ok(StreamsDescription { group_id, member_id, topology_epoch, bytes })
    }
}

impl StreamsGroup {
    /// Whether this member should send the description.
    pub(super) fn requests_description(&mut self, now: Moment, id: &Str) -> bool {
        let is_due = match self.description {
            Description::Missing => true,
            Description::Requested { until_ms } => now.timer_ms >= until_ms,
            Description::TooLarge | Description::Stored(_) => false,
        };
        let is_requested =
            is_due && self.topology.iter().any(|t| t.epoch == self.members[id].metadata.topology_epoch);
        if is_requested {
            self.description = Description::Requested { until_ms: now.timer_ms + RETRY_MS };
        }
        is_requested
    }

    pub(crate) fn store_description(
        &mut self,
        turn: &mut Turn<'_>,
        request: StreamsDescription,
    ) -> Result<(), Refusal> {
        if !self.members.contains_key(&request.member_id) {
            return Err(Refusal::unknown_member(&self.id, &request.member_id));
        }
        let Some(topology) = self.topology.as_ref().filter(|t| t.epoch == request.topology_epoch) else {
            return Err(Refusal::invalid("TopologyEpoch differs from the topology epoch of the group."));
        };
        let value = topology_value(topology, Some(request.bytes));
        if Key::Topology.record_bytes(&self.id, &value) > turn.config.batch_bytes_max {
            if !matches!(self.description, Description::Stored(_)) {
                self.description = Description::TooLarge;
            }
            let message = "The topology and its description exceed max.message.bytes of __consumer_offsets.";
            return Err(Refusal::new(ErrorCode::StreamsTopologyDescriptionUpdateFailed, message));
        }
        self.write(turn, Key::Topology, Some(value));
        Ok(())
    }

    pub(super) fn add_description(&self, group: &mut DescribedGroup) {
        (group.topology_description_status, group.topology_description) = match &self.description {
            Description::Stored(bytes) => match decode_versioned::<UpdateRequest>(bytes.clone()) {
                Ok(stored) => (STATUS_AVAILABLE, Some(described_graph(stored.topology_description))),
                Err(_) => (STATUS_ERROR, None),
            },
            _ => (STATUS_NOT_STORED, None),
        };
    }
}

fn described_graph(graph: sent::TopologyDescription) -> TopologyDescription {
    let subtopologies = graph.subtopologies.into_iter().map(|subtopology| TopologyDescriptionSubtopology {
        subtopology_id: subtopology.subtopology_id,
        nodes: subtopology.nodes.into_iter().map(described_node).collect(),
        ..Default::default()
    });
    let global_stores = graph.global_stores.into_iter().map(|store| TopologyDescriptionGlobalStore {
        source: described_node(store.source),
        processor: described_node(store.processor),
        ..Default::default()
    });
    TopologyDescription {
        subtopologies: subtopologies.collect(),
        global_stores: global_stores.collect(),
        ..Default::default()
    }
}

fn described_node(node: sent::TopologyDescriptionNode) -> TopologyDescriptionNode {
    let sent::TopologyDescriptionNode {
        name, node_type, source_topics, sink_topic, stores, successors, ..
    } = node;
    TopologyDescriptionNode {
        name,
        node_type,
        source_topics,
        sink_topic,
        stores,
        successors,
        ..Default::default()
    }
}
