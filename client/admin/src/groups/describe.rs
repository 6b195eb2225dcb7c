//! Describes a group of any type.
//!
//! Each type has its own request, which reports a group of another type as missing. The requests are tried in turn.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DescribeGroupsRequest,
    ShareGroupDescribeRequest, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    consumer_group_describe_response as consumer, describe_groups_response as classic,
    share_group_describe_response as share, streams_group_describe_response as streams,
};
use protocol::{ErrorCode, Request, Str, record_frame};
use wire::client::{CallError, ClusterError};

use super::topology::Topology;
use super::{GroupType, not_found};
use crate::AdminError;
use crate::client::Client;

/// A group as its coordinator describes it.
#[derive(Default)]
pub struct Described {
    pub name: String,
    pub kind: GroupType,
    pub state: String,
    /// The selected protocol of a classic group, or the assignor of another group.
    pub assignor: String,
    pub coordinator: i32,
    pub group_epoch: Option<i32>,
    pub assignment_epoch: Option<i32>,
    /// Sorted by id.
    pub members: Vec<Member>,
    pub topology: Option<Topology>,
}

pub struct Member {
    pub id: String,
    pub instance: Option<String>,
    pub client_id: String,
    pub host: String,
    pub epoch: Option<i32>,
    /// Partitions by topic. In a streams group, these are the inputs of the active tasks.
    pub assigned: BTreeMap<Str, Vec<i32>>,
    pub tasks: Option<Tasks>,
}

/// The tasks of a member of a streams group. `1_4` is partition 4 of subtopology 1.
pub struct Tasks {
    pub process_id: String,
    pub active: Vec<String>,
    pub standby: Vec<String>,
    pub warmup: Vec<String>,
}

impl Described {
    pub fn member(&self, id: &str) -> Option<&Member> {
        self.members.binary_search_by(|m| m.id.as_str().cmp(id)).ok().map(|at| &self.members[at])
    }
}

impl Member {
    /// One text for each topic, such as `orders:0,2`.
    pub fn assignment(&self) -> Vec<String> {
        let list = |partitions: &[i32]| partitions.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
        self.assigned.iter().map(|(topic, partitions)| format!("{topic}:{}", list(partitions))).collect()
    }
}

/// Returns None if the group does not exist.
pub async fn describe(client: &Client, name: &str) -> Result<Option<Described>, AdminError> {
    let group = Str::from(name);
    let Some(mut found) = of_any_type(client, &group).await? else { return Ok(None) };
    let (coordinator, _) = client.cluster.coordinator(&group).await?;
    found.members.sort_by(|a, b| a.id.cmp(&b.id));
    if found.kind == GroupType::Streams {
        remove_absent_partitions(client, &mut found.members).await?;
    }
    Ok(Some(Described { name: name.to_owned(), coordinator, ..found }))
}

/// Like `describe`, but fails if the group does not exist.
pub async fn existing(client: &Client, name: &str) -> Result<Described, AdminError> {
    describe(client, name).await?.ok_or_else(|| not_found(name))
}

async fn of_any_type(client: &Client, group: &Str) -> Result<Option<Described>, ClusterError> {
    let ids = || vec![group.clone()];
    let request = ConsumerGroupDescribeRequest { group_ids: ids(), ..Default::default() };
    let response = request_description(client, group, &request, |r| {
        r.groups.first().map(|g| (g.error_code, &g.error_message))
    });
    if let Some(mut response) = response.await? {
        return Ok(response.groups.pop().map(of_consumer_group));
    }
    let request = DescribeGroupsRequest { groups: ids(), ..Default::default() };
    let response = request_description(client, group, &request, |r| {
        r.groups.first().map(|g| (g.error_code, &g.error_message))
    });
    // Before Kafka 4.0 a group that does not exist was described as dead.
    if let Some(found) = response.await?.and_then(|mut r| r.groups.pop()).filter(|g| g.group_state != *"Dead")
    {
        return Ok(Some(of_classic_group(found)));
    }
    let request = ShareGroupDescribeRequest { group_ids: ids(), ..Default::default() };
    let response = request_description(client, group, &request, |r| {
        r.groups.first().map(|g| (g.error_code, &g.error_message))
    });
    if let Some(mut response) = response.await? {
        return Ok(response.groups.pop().map(of_share_group));
    }
    let response = match request_streams_description(client, group, true).await {
        // Before Kafka 4.4, the request cannot select the processors of the topology.
        Err(ClusterError::Call(CallError::Encode(_))) => {
            request_streams_description(client, group, false).await?
        }
        response => response?,
    };
    Ok(response.and_then(|mut r| r.groups.pop()).map(of_streams_group))
}

async fn request_streams_description(
    client: &Client,
    group: &Str,
    include_topology_description: bool,
) -> Result<Option<StreamsGroupDescribeResponse>, ClusterError> {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![group.clone()],
        include_topology_description,
        ..Default::default()
    };
    request_description(client, group, &request, |r| {
        r.groups.first().map(|g| (g.error_code, &g.error_message))
    })
    .await
}

/// Returns None if the group is not of the request's type, or if the broker does not support that type.
async fn request_description<R: Request>(
    client: &Client,
    group: &Str,
    request: &R,
    error_of: impl Fn(&R::Response) -> Option<(i16, &Option<Str>)>,
) -> Result<Option<R::Response>, ClusterError> {
    let code_of = |response: &R::Response| error_of(response).map_or(0, |(code, _)| code);
    let response = match client.cluster.call_coordinator(group, request, code_of).await {
        Err(ClusterError::Call(CallError::NoVersion { .. })) => return Ok(None),
        response => response?,
    };
    let Some((code, message)) = error_of(&response) else { return Ok(None) };
    if matches!(ErrorCode::from_code(code), ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion) {
        return Ok(None);
    }
    ClusterError::check(|| format!("group {group}"), code, message.as_ref())?;
    Ok(Some(response))
}

fn of_consumer_group(found: consumer::DescribedGroup) -> Described {
    let assigned = |assignment: &consumer::Assignment| {
        assignment.topic_partitions.iter().map(|t| (t.topic_name.clone(), t.partitions.clone())).collect()
    };
    let member = |m: &consumer::Member| Member {
        id: m.member_id.to_string(),
        instance: m.instance_id.as_ref().map(Str::to_string),
        client_id: m.client_id.to_string(),
        host: m.client_host.to_string(),
        epoch: Some(m.member_epoch),
        assigned: assigned(&m.assignment),
        tasks: None,
    };
    Described {
        kind: GroupType::Consumer,
        state: found.group_state.to_string(),
        assignor: found.assignor_name.to_string(),
        group_epoch: Some(found.group_epoch),
        assignment_epoch: Some(found.assignment_epoch),
        members: found.members.iter().map(member).collect(),
        ..Described::default()
    }
}

fn of_classic_group(found: classic::DescribedGroup) -> Described {
    let is_of_consumers = found.protocol_type == *"consumer";
    let member = |m: &classic::DescribedGroupMember| {
        let assignment =
            record_frame::decode_versioned::<ConsumerProtocolAssignment>(m.member_assignment.clone());
        // Assignments of other protocols, such as Connect, are opaque.
        let topics = assignment.ok().filter(|_| is_of_consumers).map(|a| a.assigned_partitions);
        let assigned = topics.unwrap_or_default().into_iter().map(|t| (t.topic, t.partitions));
        Member {
            id: m.member_id.to_string(),
            instance: m.group_instance_id.as_ref().map(Str::to_string),
            client_id: m.client_id.to_string(),
            host: m.client_host.to_string(),
            epoch: None,
            assigned: assigned.collect(),
            tasks: None,
        }
    };
    Described {
        kind: GroupType::Classic,
        state: found.group_state.to_string(),
        assignor: found.protocol_data.to_string(),
        members: found.members.iter().map(member).collect(),
        ..Described::default()
    }
}

fn of_share_group(found: share::DescribedGroup) -> Described {
    let member = |m: share::Member| Member {
        id: m.member_id.to_string(),
        instance: None,
        client_id: m.client_id.to_string(),
        host: m.client_host.to_string(),
        epoch: Some(m.member_epoch),
        assigned: m.assignment.topic_partitions.into_iter().map(|t| (t.topic_name, t.partitions)).collect(),
        tasks: None,
    };
    Described {
        kind: GroupType::Share,
        state: found.group_state.to_string(),
        assignor: found.assignor_name.to_string(),
        group_epoch: Some(found.group_epoch),
        assignment_epoch: Some(found.assignment_epoch),
        members: found.members.into_iter().map(member).collect(),
        ..Described::default()
    }
}

fn of_streams_group(found: streams::DescribedGroup) -> Described {
    let topology = Topology::of(&found);
    let subtopologies = topology.iter().flat_map(|topology| &topology.subtopologies);
    let inputs = subtopologies.map(|part| (&part.id, part.input_topics.as_slice())).collect();
    Described {
        kind: GroupType::Streams,
        state: found.group_state.to_string(),
        assignor: found.assignor_name.as_deref().unwrap_or_default().to_owned(),
        group_epoch: Some(found.group_epoch),
        assignment_epoch: Some(found.assignment_epoch),
        members: found.members.iter().map(|member| streams_member(member, &inputs)).collect(),
        topology,
        ..Described::default()
    }
}

/// `inputs` has the topics that each subtopology reads.
fn streams_member(member: &streams::Member, inputs: &BTreeMap<&Str, &[Str]>) -> Member {
    let mut assigned: BTreeMap<Str, Vec<i32>> = BTreeMap::new();
    for tasks in &member.assignment.active_tasks {
        for topic in inputs.get(&tasks.subtopology_id).copied().unwrap_or_default() {
            assigned.entry(topic.clone()).or_default().extend(&tasks.partitions);
        }
    }
    let names = |all: &[streams::TaskIds]| {
        all.iter()
            .flat_map(|t| t.partitions.iter().map(move |p| format!("{}_{p}", t.subtopology_id)))
            .collect()
    };
    Member {
        id: member.member_id.to_string(),
        instance: member.instance_id.as_ref().map(Str::to_string),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        epoch: Some(member.member_epoch),
        assigned,
        tasks: Some(Tasks {
            process_id: member.process_id.to_string(),
            active: names(&member.assignment.active_tasks),
            standby: names(&member.assignment.standby_tasks),
            warmup: names(&member.assignment.warmup_tasks),
        }),
    }
}

/// A subtopology has as many tasks as its largest input has partitions, so some tasks do not read the smaller inputs.
async fn remove_absent_partitions(client: &Client, members: &mut [Member]) -> Result<(), AdminError> {
    let topics: BTreeSet<String> =
        members.iter().flat_map(|m| m.assigned.keys()).map(Str::to_string).collect();
    client.metadata(Some(&Vec::from_iter(topics))).await?;
    let view = client.cluster.view();
    for member in members {
        member.assigned.retain(|topic, partitions| {
            partitions.retain(|p| view.topics.get(topic).is_some_and(|t| t.partitions.contains_key(p)));
            !partitions.is_empty()
        });
    }
    Ok(())
}
