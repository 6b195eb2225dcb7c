//! DescribeAcls (key 29, KIP-140): the ACLs that match a filter.

use std::sync::Arc;

use broker::Broker;
use metadata::acls;
use protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource};

/// Without an authorizer, ACL requests fail with this message.
pub(super) const NO_AUTHORIZER: &str = "No Authorizer is configured on the broker";

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DescribeAclsRequest,
) -> Reply<DescribeAclsResponse> {
    let kinds = [
        request.resource_type_filter,
        request.pattern_type_filter,
        request.operation,
        request.permission_type,
    ];
    if kinds.contains(&0) {
        return Reply::Close("a filter of ACLs of unknown kind");
    }
    let refused = |code: ErrorCode, message: Option<&'static str>| DescribeAclsResponse {
        error_code: code.code(),
        error_message: message.map(Str::from_static),
        ..Default::default()
    };
    Reply::Now(if !cx.allowed(Operation::Describe, Resource::CLUSTER) {
        refused(ErrorCode::ClusterAuthorizationFailed, Some("Cluster authorization failed."))
    } else if !broker.config.has_authorizer() {
        refused(ErrorCode::SecurityDisabled, Some(NO_AUTHORIZER))
    } else {
        acls::describe_acls(&broker.metadata.current().acls, &request)
    })
}
