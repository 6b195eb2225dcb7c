//! Reads, changes and deletes the start offsets of a share group.

use std::collections::BTreeMap;

use protocol::Str;
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
};
use wire::client::NamedPartition;

use crate::AdminError;
use crate::client::Client;
use crate::error::{check_about, check_resource};
use crate::offsets::Offsets;

/// The position of a share group in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareOffset {
    /// All records before it are finished. None if the leader has not stored it yet.
    pub start: Option<i64>,
    /// The number of unfinished records. Brokers before Kafka 4.2 do not report it.
    pub lag: Option<i64>,
}

pub(super) fn describe_request(name: &str) -> DescribeShareGroupOffsetsRequest {
    let group = DescribeShareGroupOffsetsRequestGroup {
        group_id: Str::from(name),
        topics: None,
        ..Default::default()
    };
    DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() }
}

/// All partitions for which the group has state. Each has its own result.
pub async fn read_each(
    client: &Client,
    name: &str,
) -> Result<BTreeMap<NamedPartition, Result<ShareOffset, AdminError>>, AdminError> {
    let (group, request) = (Str::from(name), describe_request(name));
    let code_of = |r: &DescribeShareGroupOffsetsResponse| r.groups.first().map_or(0, |g| g.error_code);
    let mut response = client.cluster.call_coordinator(&group, &request, code_of).await?;
    let described = response.groups.pop().unwrap_or_default();
    check_resource(&format!("group {name}"), described.error_code, described.error_message.as_ref())?;
    let known = |number: i64| (number >= 0).then_some(number);
    let mut found = BTreeMap::new();
    for topic in described.topics {
        for p in topic.partitions {
            let partition = format!("{}-{}", topic.topic_name, p.partition_index);
            let what = format!("the start offset of {partition}");
            let offset = ShareOffset { start: known(p.start_offset), lag: known(p.lag) };
            let offset =
                check_about(&partition, &what, p.error_code, p.error_message.as_ref()).map(|()| offset);
            found.insert((topic.topic_name.clone(), p.partition_index), offset);
        }
    }
    Ok(found)
}

/// The start offsets that are stored. Fails if any partition fails.
pub async fn read(client: &Client, name: &str) -> Result<Offsets, AdminError> {
    let mut starts = Offsets::new();
    for (partition, offset) in read_each(client, name).await? {
        starts.extend(offset?.start.map(|start| (partition, start)));
    }
    Ok(starts)
}

/// Sets start offsets and discards the state of all later records. Creates the group if it does not exist.
pub async fn alter(client: &Client, name: &str, starts: &Offsets) -> Result<(), AdminError> {
    let mut topics: BTreeMap<Str, Vec<_>> = BTreeMap::new();
    for ((topic, index), start) in starts {
        topics.entry(topic.clone()).or_default().push(AlterShareGroupOffsetsRequestPartition {
            partition_index: *index,
            start_offset: *start,
            ..Default::default()
        });
    }
    let topic = |(topic_name, partitions)| AlterShareGroupOffsetsRequestTopic {
        topic_name,
        partitions,
        ..Default::default()
    };
    let request = AlterShareGroupOffsetsRequest {
        group_id: Str::from(name),
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    };
    let call = client.cluster.call_coordinator(&request.group_id, &request, |r| r.error_code);
    let response = call.await?;
    let group = format!("group {name}");
    let what = format!("cannot set all start offsets of {group}");
    check_about(&group, &what, response.error_code, response.error_message.as_ref())?;
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|p| check_about(&group, &what, p.error_code, p.error_message.as_ref()))
}

pub async fn delete(client: &Client, name: &str, topic: &str) -> Result<(), AdminError> {
    let request = DeleteShareGroupOffsetsRequest {
        group_id: Str::from(name),
        topics: vec![DeleteShareGroupOffsetsRequestTopic {
            topic_name: Str::from(topic),
            ..Default::default()
        }],
        ..Default::default()
    };
    let call = client.cluster.call_coordinator(&request.group_id, &request, |r| r.error_code);
    let response = call.await?;
    check_resource(&format!("group {name}"), response.error_code, response.error_message.as_ref())?;
    let resource = format!("topic {topic}");
    let what = format!("cannot delete the offsets of {resource}");
    response
        .responses
        .iter()
        .try_for_each(|t| check_about(&resource, &what, t.error_code, t.error_message.as_ref()))
}
