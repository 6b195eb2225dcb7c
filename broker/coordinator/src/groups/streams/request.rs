//! Checks and prepares requests outside of the shard, so that a large request does not delay other groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::topic_name;
use protocol::messages::streams_group_heartbeat_request::TaskIds;
use protocol::messages::streams_group_member_metadata_value::{Endpoint, KeyValue};
use protocol::messages::{GroupValue, StreamsGroupHeartbeatRequest};
use protocol::{CollectMap, InternalTopic, Str};

use super::records::{Key, MemberMetadata, topology_value};
use super::status::summary;
use super::tasks::{TASKS_MAX, Tasks, from_lists};
use super::topology::{self, Topology};
use crate::groups::consumer::EPOCH_AWAY;
use crate::groups::refusal::Refusal;
use crate::groups::request::is_blank;

/// The most uses of topics in one topology.
const TOPIC_USES_MAX: usize = 100_000;
const CLIENT_TAGS_MAX: usize = 100;

/// A valid StreamsGroupHeartbeat request with its context.
#[derive(Clone, Debug)]
pub struct StreamsHeartbeat {
    pub(crate) request: StreamsGroupHeartbeatRequest,
    pub(super) version: i16,
    client_id: Str,
    /// `/` and the address, as Kafka writes it.
    client_host: Str,
    /// Present if the member joins.
    pub(super) topology: Option<Arc<Topology>>,
    topology_bytes: usize,
    /// The tasks that the member has. None if they are unchanged.
    pub(super) owned: Option<Tasks>,
}

impl StreamsHeartbeat {
    /// # Errors
    /// `INVALID_REQUEST`, `STREAMS_INVALID_TOPOLOGY`
    pub fn new(
        mut request: StreamsGroupHeartbeatRequest,
        version: i16,
        client_id: Str,
        client_host: Str,
    ) -> Result<StreamsHeartbeat, Refusal> {
        if let Some(fault) = fault_of(&request) {
            return Err(Refusal::invalid(fault));
        }
        let topology =
            request.topology.take().map(|sent| Topology::from_request(&sent).map(Arc::new)).transpose()?;
        let record = topology.as_ref().map(|topology| topology_value(topology, None));
        let topology_bytes = record.map_or(0, |value| Key::Topology.record_bytes(&request.group_id, &value));
        let owned = match (&request.active_tasks, &request.standby_tasks, &request.warmup_tasks) {
            (Some(active), Some(standby), Some(warmup)) => {
                Some(from_lists([active, standby, warmup], |ids: &TaskIds| {
                    (&ids.subtopology_id, &ids.partitions)
                }))
            }
            _ => None,
        };
        Ok(StreamsHeartbeat { request, version, client_id, client_host, topology, topology_bytes, owned })
    }

    pub fn is_joining(&self) -> bool {
        self.request.member_epoch == 0
    }

    /// Rejects a request whose records would not fit a batch.
    pub(crate) fn check_size(&self, batch_bytes_max: usize) -> Result<(), Refusal> {
        // The member's record has up to eight other strings, which may come from earlier heartbeats.
        const OTHER_FIELDS_BYTES_MAX: usize = 8 * i16::MAX as usize;
        if self.topology_bytes > batch_bytes_max {
            return Err(topology::invalid(format!(
                "The topology has {} bytes, which exceeds max.message.bytes of __consumer_offsets.",
                self.topology_bytes
            )));
        }
        if self.request.client_tags.is_some() {
            let value = GroupValue::StreamsGroupMemberMetadata(self.update(MemberMetadata::default()));
            let bytes = Key::Member(&self.request.member_id).record_bytes(&self.request.group_id, &value);
            if bytes + OTHER_FIELDS_BYTES_MAX.min(batch_bytes_max / 2) > batch_bytes_max {
                return Err(Refusal::invalid("ClientTags is too large."));
            }
        }
        Ok(())
    }

    /// The metadata of the member after this heartbeat. An absent field is unchanged.
    pub(super) fn update(&self, mut metadata: MemberMetadata) -> MemberMetadata {
        let request = &self.request;
        (metadata.client_id, metadata.client_host) = (self.client_id.clone(), self.client_host.clone());
        metadata.instance_id = request.instance_id.clone().or(metadata.instance_id);
        metadata.rack_id = request.rack_id.clone().or(metadata.rack_id);
        metadata.process_id = request.process_id.clone().unwrap_or(metadata.process_id);
        if request.rebalance_timeout_ms != -1 {
            metadata.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        if let Some(topology) = &self.topology {
            (metadata.topology_epoch, metadata.user_endpoint) = (topology.epoch, None);
        }
        if let Some(sent) = &request.user_endpoint {
            metadata.user_endpoint =
                Some(Endpoint { host: sent.host.clone(), port: sent.port, ..Default::default() });
        }
        if let Some(sent) = &request.client_tags {
            let sorted: BTreeMap<Str, Str> =
                sent.iter().map(|tag| (tag.key.clone(), tag.value.clone())).collect_map();
            let tags = sorted.into_iter().map(|(key, value)| KeyValue { key, value, ..Default::default() });
            metadata.client_tags = tags.collect();
        }
        metadata
    }
}

fn fault_of(request: &StreamsGroupHeartbeatRequest) -> Option<&'static str> {
    let is_joining = request.member_epoch == 0;
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let task_count: usize = lists.into_iter().flatten().flatten().map(|ids| ids.partitions.len()).sum();
    let mut offsets = [&request.task_offsets, &request.task_end_offsets].into_iter().flatten();
    let mut subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let faults = [
        (
            subtopologies.any(|s| !s.source_topic_regex.is_empty()),
            "Streams groups do not support topic patterns.",
        ),
        (is_blank(&request.member_id), "MemberId is empty."),
        (is_blank(&request.group_id), "GroupId is empty."),
        (request.instance_id.iter().any(is_blank), "InstanceId is empty."),
        (request.rack_id.iter().any(is_blank), "RackId is empty."),
        (is_joining && request.rebalance_timeout_ms == -1, "A joining member must set RebalanceTimeoutMs."),
        (
            is_joining && !lists.iter().all(|list| list.as_ref().is_some_and(Vec::is_empty)),
            "A joining member must send three empty lists of tasks.",
        ),
        (is_joining && request.topology.is_none(), "A joining member must send its topology."),
        (!is_joining && request.topology.is_some(), "Only a joining member may send a topology."),
        (
            request.member_epoch == EPOCH_AWAY && request.instance_id.is_none(),
            "MemberEpoch -2 needs an InstanceId.",
        ),
        (request.member_epoch < EPOCH_AWAY, "MemberEpoch is below -2."),
        (
            lists.iter().any(|list| list.is_some() != request.active_tasks.is_some()),
            "A heartbeat must have all three lists of tasks or none.",
        ),
        (
            task_count > TASKS_MAX || offsets.any(|list| list.len() > TASKS_MAX),
            "The heartbeat has too many tasks.",
        ),
        (request.client_tags.iter().any(|tags| tags.len() > CLIENT_TAGS_MAX), "ClientTags is too large."),
    ];
    faults.into_iter().find_map(|(applies, fault)| applies.then_some(fault))
}

/// Returns the topics of the request's topology, which the client must be allowed to describe.
///
/// # Errors
/// `STREAMS_INVALID_TOPOLOGY` if there are too many, or if one has an invalid or reserved name.
pub fn check_streams_topics(request: &StreamsGroupHeartbeatRequest) -> Result<BTreeSet<&Str>, Refusal> {
    let Some(sent) = &request.topology else { return Ok(BTreeSet::new()) };
    let uses = sent.subtopologies.iter().flat_map(|s| {
        let internal = s.repartition_source_topics.iter().chain(&s.state_changelog_topics);
        s.source_topics.iter().chain(&s.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
    });
    if sent.subtopologies.len() > TASKS_MAX || uses.clone().count() > TOPIC_USES_MAX {
        let message =
            format!("A topology may have {TASKS_MAX} subtopologies and name {TOPIC_USES_MAX} topics.");
        return Err(topology::invalid(message));
    }
    let names: BTreeSet<&Str> = uses.collect();
    let unusable =
        names.iter().filter(|name| InternalTopic::of(name).is_some() || topic_name::check(name).is_err());
    match summary(unusable) {
        Some(unusable) => {
            Err(topology::invalid(format!("These topic names are invalid or reserved: {unusable}.")))
        }
        None => Ok(names),
    }
}
