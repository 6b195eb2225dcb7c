//! Authorizes the calls that travel in Weir's own fields of another request, such as DescribeCluster.

use wire::{Context, Operation, Resource, ResourceType};

use crate::AuditLog;
use crate::audit::FILTERING_REQUESTS;

/// Names the user, and the permission that the call needs.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct MissingPermission(pub String);

/// Checks one permission of a call. A refusal is audited under the name `call`.
pub fn authorize_call(
    cx: &Context,
    audit_log: Option<&AuditLog>,
    call: &str,
    operation: Operation,
    resource: Resource<'_>,
) -> Result<(), MissingPermission> {
    if cx.allowed(operation, resource) {
        return Ok(());
    }
    let kind = resource.resource_type.name();
    // `allowed` has audited the refusals of all other requests.
    if let Some(log) = audit_log.filter(|_| FILTERING_REQUESTS.contains(&cx.key)) {
        let name = format!("{kind}:{}", resource.name);
        log.service_refusal(
            (cx.listener().name.as_str(), call),
            &cx.principal,
            cx.client_ip(),
            operation,
            name,
        );
    }
    let place = match resource.resource_type {
        ResourceType::Cluster => "cluster".to_owned(),
        _ => format!("{} {}", kind.to_lowercase(), resource.name),
    };
    Err(MissingPermission(format!("{} lacks {operation:?} on the {place}", cx.principal)))
}
