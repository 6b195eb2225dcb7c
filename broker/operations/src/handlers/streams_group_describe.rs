//! StreamsGroupDescribe (key 89, KIP-1071): streams groups with their topology, members and tasks.

use std::sync::Arc;

use broker::Broker;
use coordination::group_coordinator::{GroupError, accepted};
use coordinator::{Refusal, StreamsOperation, check_group_id};
use protocol::messages::streams_group_describe_response::DescribedGroup;
use protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource, ResourceType};

use super::repeated_groups::RepeatedGroups;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: StreamsGroupDescribeRequest,
) -> Reply<StreamsGroupDescribeResponse> {
    let with_description = request.include_topology_description;
    let mut repeated = RepeatedGroups::default();
    let submit = |group: &Str| {
        broker.groups.check_streams_access(&cx, Operation::Describe, group)?;
        check_group_id(group)?;
        repeated.check(group)?;
        let operation =
            |ticket| StreamsOperation::Describe { group: group.clone(), with_description, ticket };
        broker.groups.submit_streams(group, operation)
    };
    let waiting: Vec<_> = request.group_ids.iter().map(submit).collect();
    Reply::later(async move {
        let mut groups = Vec::new();
        for (group_id, pending) in request.group_ids.into_iter().zip(waiting) {
            groups.push(match accepted(pending).await.and_then(|group| check_topics(&cx, group)) {
                Ok(group) if request.include_authorized_operations => {
                    let authorized_operations =
                        broker.authorized_operations(&cx, ResourceType::Group, &group_id);
                    DescribedGroup { authorized_operations, ..group }
                }
                Ok(group) => group,
                Err(GroupError { error_code, error_message }) => {
                    DescribedGroup { group_id, error_code, error_message, ..Default::default() }
                }
            });
        }
        StreamsGroupDescribeResponse { groups, ..Default::default() }
    })
}

fn check_topics(cx: &Context, group: DescribedGroup) -> Result<DescribedGroup, GroupError> {
    if topics_of(&group).all(|name| cx.allowed(Operation::Describe, Resource::topic(name))) {
        return Ok(group);
    }
    let message =
        "Describing the group requires the DESCRIBE permission on all topics of its topology.".to_owned();
    Err(Refusal { code: ErrorCode::TopicAuthorizationFailed, message }.into())
}

fn topics_of(group: &DescribedGroup) -> impl Iterator<Item = &Str> {
    let subtopologies = group.topology.iter().flat_map(|topology| &topology.subtopologies).flatten();
    subtopologies.flat_map(|s| {
        let internal = s.repartition_source_topics.iter().chain(&s.state_changelog_topics);
        s.source_topics.iter().chain(&s.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
    })
}
