//! Checks the permission to describe a resource's configs.

use metadata::ResourceType;
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Resource};

use crate::denial;

/// The error if the client may not describe the resource's configs.
pub fn refusal_to_describe_configs(
    cx: &Context,
    kind: ResourceType,
    name: &str,
) -> Option<(ErrorCode, Option<Str>)> {
    let (right, denied) = match kind {
        ResourceType::TOPIC => (Resource::topic(name), ErrorCode::TopicAuthorizationFailed),
        ResourceType::GROUP => (Resource::group(name), ErrorCode::GroupAuthorizationFailed),
        _ => (Resource::CLUSTER, ErrorCode::ClusterAuthorizationFailed),
    };
    (!cx.allowed(Operation::DescribeConfigs, right)).then(|| (denied, denial(denied)))
}
