//! CreateAcls (key 30, KIP-140), forwarded to the controller.

use std::sync::Arc;

use broker::Broker;
use metadata::Image;
use metadata::acls::Acl;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::create_acls_response::AclCreationResult;
use protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use protocol::{Decoder, ErrorCode, Message, Str};
use wire::{Body, Context, Reply};

use super::describe_acls::NO_AUTHORIZER;
use crate::handlers::forwarding::{self, Forwarded};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    let is_unknown = |acl: &AclCreation| {
        [acl.resource_type, acl.resource_pattern_type, acl.operation, acl.permission_type].contains(&0)
    };
    match CreateAclsRequest::decode(&mut body.clone(), cx.version) {
        Ok(request) if request.creations.iter().any(is_unknown) => Reply::Close("an ACL of unknown kind"),
        _ if !broker.config.has_authorizer() => {
            forwarding::refused(&cx, body, refuse, ErrorCode::SecurityDisabled)
        }
        _ => forwarding::forward(broker, cx, body, Forwarded { refuse, is_visible }),
    }
}

fn refuse(request: &CreateAclsRequest, error: ErrorCode, _version: i16) -> CreateAclsResponse {
    let error_message = (error == ErrorCode::SecurityDisabled).then(|| Str::from_static(NO_AUTHORIZER));
    let refused = AclCreationResult { error_code: error.code(), error_message };
    CreateAclsResponse { results: vec![refused; request.creations.len()], ..Default::default() }
}

fn is_visible(request: &CreateAclsRequest, response: &CreateAclsResponse, image: &Image) -> bool {
    let is_there = |(creation, result): (&AclCreation, &AclCreationResult)| {
        result.error_code != ErrorCode::None.code()
            || image.acls.contains(&Acl {
                resource_type: creation.resource_type,
                resource_name: creation.resource_name.clone(),
                pattern_type: creation.resource_pattern_type,
                principal: creation.principal.clone(),
                host: creation.host.clone(),
                operation: creation.operation,
                permission_type: creation.permission_type,
            })
    };
    request.creations.iter().zip(&response.results).all(is_there)
}
