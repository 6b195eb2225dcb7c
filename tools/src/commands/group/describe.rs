//! `weir group describe`: shows the offsets and lag, the members or the state of groups.
//!
//! The command sends ConsumerGroupDescribe (KIP-848) first, and falls back to DescribeGroups for classic groups.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use admin::client::{Client, in_words, told};
use admin::offsets::{EARLIEST, LATEST};
use protocol::messages::consumer_group_describe_response::{self as consumer, Assignment};
use protocol::messages::describe_groups_response as classic;
use protocol::messages::list_groups_response::{ListedGroup, PartitionLag};
use protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DescribeGroupsRequest, ListGroupsRequest,
};
use protocol::{ErrorCode, Str, record_frame};
use serde_json::Value;
use wire::client::{CallError, ClusterError, NamedPartition};

use super::offsets;
use crate::output::Output;

/// A group as its coordinator describes it.
pub(super) struct Described {
    pub(super) kind: &'static str,
    pub(super) state: String,
    /// The selected protocol of a classic group, or the assignor of a consumer group.
    assignor: String,
    coordinator: i32,
    group_epoch: Option<i32>,
    assignment_epoch: Option<i32>,
    pub(super) members: Vec<Member>,
}

pub(super) struct Member {
    id: String,
    instance: Option<String>,
    client_id: String,
    host: String,
    epoch: Option<i32>,
    assigned: BTreeMap<Str, Vec<i32>>,
}

/// Describes a group of any type. Returns None if it does not exist.
pub(super) async fn describe(client: &Client, name: &str) -> Result<Option<Described>, String> {
    let group = Str::from(name);
    let (coordinator, _) = client.cluster.coordinator(&group).await.map_err(in_words)?;
    let request = ConsumerGroupDescribeRequest { group_ids: vec![group.clone()], ..Default::default() };
    let code_of = |answer: &protocol::messages::ConsumerGroupDescribeResponse| {
        answer.groups.first().map_or(0, |g| g.error_code)
    };
    match client.cluster.call_coordinator(&group, &request, code_of).await {
        Ok(answer) => {
            let found = answer.groups.into_iter().next().unwrap_or_default();
            match ErrorCode::from_code(found.error_code) {
                ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => {}
                _ => {
                    told(&format!("group {name}"), found.error_code, found.error_message.as_ref())?;
                    return Ok(Some(of_consumer_group(found, coordinator)));
                }
            }
        }
        Err(ClusterError::Call(CallError::NoVersion { .. })) => {}
        Err(error) => return Err(in_words(error)),
    }
    let request = DescribeGroupsRequest { groups: vec![group.clone()], ..Default::default() };
    let code_of = |answer: &protocol::messages::DescribeGroupsResponse| {
        answer.groups.first().map_or(0, |g| g.error_code)
    };
    let answer = client.cluster.call_coordinator(&group, &request, code_of).await.map_err(in_words)?;
    let found = answer.groups.into_iter().next().unwrap_or_default();
    // Before Kafka 4.0 a group that does not exist was described as dead.
    if ErrorCode::from_code(found.error_code) == ErrorCode::GroupIdNotFound || found.group_state == *"Dead" {
        return Ok(None);
    }
    told(&format!("group {name}"), found.error_code, found.error_message.as_ref())?;
    Ok(Some(of_classic_group(found, coordinator)))
}

/// Like `describe`, but fails if the group does not exist.
async fn existing(client: &Client, name: &str) -> Result<Described, String> {
    let found = describe(client, name).await?;
    found.ok_or_else(|| format!("group {name} does not exist; see `weir group list`"))
}

fn of_consumer_group(found: consumer::DescribedGroup, coordinator: i32) -> Described {
    let assigned = |assignment: &Assignment| {
        assignment.topic_partitions.iter().map(|t| (t.topic_name.clone(), t.partitions.clone())).collect()
    };
    let member = |m: &consumer::Member| Member {
        id: m.member_id.to_string(),
        instance: m.instance_id.as_ref().map(Str::to_string),
        client_id: m.client_id.to_string(),
        host: m.client_host.to_string(),
        epoch: Some(m.member_epoch),
        assigned: assigned(&m.assignment),
    };
    Described {
        kind: "consumer",
        state: found.group_state.to_string(),
        assignor: found.assignor_name.to_string(),
        coordinator,
        group_epoch: Some(found.group_epoch),
        assignment_epoch: Some(found.assignment_epoch),
        members: found.members.iter().map(member).collect(),
    }
}

fn of_classic_group(found: classic::DescribedGroup, coordinator: i32) -> Described {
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
        }
    };
    Described {
        kind: "classic",
        state: found.group_state.to_string(),
        assignor: found.protocol_data.to_string(),
        coordinator,
        group_epoch: None,
        assignment_epoch: None,
        members: found.members.iter().map(member).collect(),
    }
}

/// The number of unread records, excluding those that retention has deleted.
fn lag(current: i64, begin: i64, end: i64) -> i64 {
    (end - current.max(begin)).max(0)
}

/// The lag that coordinators report, which excludes trailing transaction markers. Only Weir brokers report it.
#[derive(Default)]
struct ReportedLags(BTreeMap<i32, Vec<ListedGroup>>);

impl ReportedLags {
    /// The partition lags of group `name`. Queries each coordinator once for all of `names`.
    async fn of(
        &mut self,
        client: &Client,
        coordinator: i32,
        names: &[String],
        name: &str,
    ) -> &[PartitionLag] {
        if let Entry::Vacant(entry) = self.0.entry(coordinator) {
            let groups_filter = names.iter().map(|name| Str::from(name.as_str())).collect();
            let request = ListGroupsRequest { tells_lag: true, groups_filter, ..Default::default() };
            // After an error, the lag is computed from the offsets alone.
            let response = client.call_broker(coordinator, &request).await;
            entry.insert(response.map(|response| response.groups).unwrap_or_default());
        }
        let group = self.0[&coordinator].iter().find(|group| group.group_id.as_str() == name);
        group.map(|group| group.lags.as_slice()).unwrap_or_default()
    }
}

/// The reported lag of a partition, if it was measured at the offsets that the row shows.
fn reported_lag(lags: &[PartitionLag], key: &NamedPartition, current: i64, end: i64) -> Option<i64> {
    let found = lags.iter().find(|lag| lag.partition_index == key.1 && lag.topic == key.0)?;
    (found.lag >= 0 && found.committed_offset == current && found.end_offset == end).then_some(found.lag)
}

const OFFSET_COLUMNS: [&str; 9] = [
    "group",
    "topic",
    "partition",
    "current_offset",
    "log_end_offset",
    "lag",
    "consumer_id",
    "host",
    "client_id",
];

/// Shows the committed offset, the lag and the consumer of each partition.
pub(super) async fn offsets(client: &Client, names: &[String]) -> Result<Output, String> {
    let (mut output, mut reported) = (Output::new(&OFFSET_COLUMNS), ReportedLags::default());
    for name in names {
        let group = match existing(client, name).await {
            Ok(group) => group,
            Err(why) => {
                output.failure(why);
                continue;
            }
        };
        let committed = offsets::committed(client, name).await?;
        let owner_of = |(topic, partition): &NamedPartition| {
            group.members.iter().find(|m| m.assigned.get(topic).is_some_and(|all| all.contains(partition)))
        };
        let assigned = group.members.iter().flat_map(|m| &m.assigned);
        let assigned = assigned.flat_map(|(topic, all)| all.iter().map(move |p| (topic.clone(), *p)));
        let shown: BTreeSet<NamedPartition> = committed.keys().cloned().chain(assigned).collect();
        let mut ends = client.cluster.offsets_for(shown.iter().cloned(), LATEST).await;
        let begins = client.cluster.offsets_for(shown.iter().cloned(), EARLIEST).await;
        let lags = reported.of(client, group.coordinator, names, name).await;
        for key in shown {
            let end = match ends.remove(&key) {
                Some(Ok(offset)) => Some(offset),
                Some(Err(error)) => {
                    output.failure(in_words(error));
                    None
                }
                None => None,
            };
            let current = committed.get(&key).copied();
            let begin = begins.get(&key).and_then(|begin| begin.as_ref().ok()).copied().unwrap_or_default();
            let lag = end.zip(current).map(|(end, current)| {
                reported_lag(lags, &key, current, end).unwrap_or_else(|| lag(current, begin, end))
            });
            if let Some((end, current)) = end.zip(current).filter(|(end, current)| current > end) {
                let partition = format!("{}-{}", key.0, key.1);
                output.note(format!(
                    "committed offset {current} of {partition} is out of range: the log ends at {end}"
                ));
            }
            let owner = owner_of(&key);
            output.row(vec![
                name.as_str().into(),
                key.0.as_str().into(),
                key.1.into(),
                current.into(),
                end.into(),
                lag.into(),
                owner.map(|m| m.id.as_str()).into(),
                owner.map(|m| m.host.as_str()).into(),
                owner.map(|m| m.client_id.as_str()).into(),
            ]);
        }
        if group.members.is_empty() {
            output.note(format!("group {name} has no members"));
        }
    }
    Ok(output)
}

/// Shows the members and their assignments.
pub(super) async fn members(client: &Client, names: &[String]) -> Result<Output, String> {
    let columns =
        ["group", "consumer_id", "instance_id", "host", "client_id", "epoch", "partitions", "assignment"];
    let mut output = Output::new(&columns);
    for name in names {
        let mut group = match existing(client, name).await {
            Ok(group) => group,
            Err(why) => {
                output.failure(why);
                continue;
            }
        };
        group.members.sort_by(|a, b| a.id.cmp(&b.id));
        for m in &group.members {
            let count: usize = m.assigned.values().map(Vec::len).sum();
            let list =
                |partitions: &Vec<i32>| partitions.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
            let assigned: Vec<Value> = m
                .assigned
                .iter()
                .map(|(topic, partitions)| format!("{topic}:{}", list(partitions)).into())
                .collect();
            output.row(vec![
                name.as_str().into(),
                m.id.as_str().into(),
                m.instance.as_deref().into(),
                m.host.as_str().into(),
                m.client_id.as_str().into(),
                m.epoch.into(),
                count.into(),
                assigned.into(),
            ]);
        }
        if group.members.is_empty() {
            output.note(format!("group {name} has no members"));
        }
    }
    Ok(output)
}

/// State, coordinator and epochs.
pub(super) async fn states(client: &Client, names: &[String]) -> Result<Output, String> {
    let columns =
        ["group", "type", "coordinator", "assignor", "state", "group_epoch", "assignment_epoch", "members"];
    let mut output = Output::new(&columns);
    for name in names {
        match existing(client, name).await {
            Ok(group) => output.row(vec![
                name.as_str().into(),
                group.kind.into(),
                group.coordinator.into(),
                Some(group.assignor).filter(|assignor| !assignor.is_empty()).into(),
                group.state.into(),
                group.group_epoch.into(),
                group.assignment_epoch.into(),
                group.members.len().into(),
            ]),
            Err(why) => output.failure(why),
        }
    }
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::{PartitionLag, Str, lag, reported_lag};

    #[test]
    fn only_records_that_are_left_are_lag() {
        assert_eq!((lag(100, 0, 1000), lag(100, 600, 1000)), (900, 400));
        assert_eq!((lag(100, 1000, 1000), lag(1990, 0, 1000)), (0, 0), "emptied by retention; out of range");
    }

    #[test]
    fn a_trailing_transaction_marker_is_not_lag() {
        let key = (Str::from("t"), 0);
        let lags = |lag| {
            [PartitionLag {
                topic: Str::from("t"),
                partition_index: 0,
                committed_offset: 5,
                end_offset: 6,
                lag,
                ..Default::default()
            }]
        };
        assert_eq!(reported_lag(&lags(0), &key, 5, 6), Some(0));
        assert_eq!(reported_lag(&lags(0), &key, 5, 9), None, "measured at another end offset");
        assert_eq!(reported_lag(&lags(-1), &key, 5, 6), None, "an earlier release");
        assert_eq!(reported_lag(&[], &key, 5, 6), None, "Kafka");
    }
}
