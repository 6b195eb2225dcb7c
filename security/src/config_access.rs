//! Checks the permission to describe a resource's configs.

use metadata::ResourceType;
use metadata::resource_kinds::denial_of;
use protocol::{ErrorCode, Str};
use wire::{Context, Operation};

use crate::denial;

/// The error if the client may not describe the resource's configs.
pub fn refusal_to_describe_configs(
    cx: &Context,
    kind: ResourceType,
    name: &str,
) -> Option<(ErrorCode, Option<Str>)> {
    let denied = denial_of(kind, name, |resource| cx.allowed(Operation::DescribeConfigs, resource))?;
    Some((denied, denial(denied)))
}
