//! ShareGroupDescribe (key 77, KIP-932): share groups with their members and assignments.

use std::sync::Arc;

use broker::Broker;
use coordination::group_coordinator::{GroupError, accepted};
use coordinator::{Refusal, ShareOperation, check_group_id};
use protocol::messages::share_group_describe_response::DescribedGroup;
use protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource, ResourceType};

use super::repeated_groups::RepeatedGroups;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ShareGroupDescribeRequest,
) -> Reply<ShareGroupDescribeResponse> {
    let mut repeated = RepeatedGroups::default();
    let submit = |group: &Str| {
        broker.groups.check_share_access(&cx, Operation::Describe, group)?;
        check_group_id(group)?;
        repeated.check(group)?;
        broker.groups.submit_share(group, |ticket| ShareOperation::Describe(group.clone(), ticket))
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
        ShareGroupDescribeResponse { groups, ..Default::default() }
    })
}

fn check_topics(cx: &Context, group: DescribedGroup) -> Result<DescribedGroup, GroupError> {
    let mut topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    if topics.all(|topic| cx.allowed(Operation::Describe, Resource::topic(&topic.topic_name))) {
        return Ok(group);
    }
    let message = "Describing the group requires the DESCRIBE permission on all its topics.".to_owned();
    Err(Refusal { code: ErrorCode::TopicAuthorizationFailed, message }.into())
}
