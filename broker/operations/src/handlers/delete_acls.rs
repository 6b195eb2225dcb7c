//! DeleteAcls (key 31, KIP-140), forwarded to the controller.

use std::sync::Arc;

use broker::Broker;
use metadata::Image;
use metadata::acls::Acl;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use protocol::{Decoder, ErrorCode, Message, Str};
use wire::{Body, Context, Reply};

use super::describe_acls::NO_AUTHORIZER;
use crate::handlers::forwarding::{self, Forwarded};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    let is_unknown = |acl: &DeleteAclsFilter| {
        [acl.resource_type_filter, acl.pattern_type_filter, acl.operation, acl.permission_type].contains(&0)
    };
    match DeleteAclsRequest::decode(&mut body.clone(), cx.version) {
        Ok(request) if request.filters.iter().any(is_unknown) => {
            Reply::Close("a filter of ACLs of unknown kind")
        }
        _ if !broker.config.has_authorizer() => {
            forwarding::refused(&cx, body, refuse, ErrorCode::SecurityDisabled)
        }
        _ => forwarding::forward(broker, cx, body, Forwarded { refuse, is_visible }),
    }
}

fn refuse(request: &DeleteAclsRequest, error: ErrorCode, _version: i16) -> DeleteAclsResponse {
    let error_message = (error == ErrorCode::SecurityDisabled).then(|| Str::from_static(NO_AUTHORIZER));
    let refused = DeleteAclsFilterResult { error_code: error.code(), error_message, ..Default::default() };
    DeleteAclsResponse { filter_results: vec![refused; request.filters.len()], ..Default::default() }
}

fn is_visible(_request: &DeleteAclsRequest, response: &DeleteAclsResponse, image: &Image) -> bool {
    let is_gone = |acl: &DeleteAclsMatchingAcl| {
        !image.acls.contains(&Acl {
            resource_type: acl.resource_type,
            resource_name: acl.resource_name.clone(),
            pattern_type: acl.pattern_type,
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        })
    };
    response.filter_results.iter().flat_map(|result| &result.matching_acls).all(is_gone)
}
