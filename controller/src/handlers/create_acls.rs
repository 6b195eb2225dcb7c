//! CreateAcls (30): creates access control entries.

use std::sync::Arc;

use protocol::messages::create_acls_response::AclCreationResult;
use protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use wire::{Context, Operation, Resource};

use crate::decide;
use crate::node::{Node, error_fields};
use crate::writer::Error;

pub async fn handle(node: Arc<Node>, cx: Context, request: CreateAclsRequest) -> CreateAclsResponse {
    let count = request.creations.len();
    let created = match cx.allowed(Operation::Alter, Resource::CLUSTER) {
        false => Err(Error::not_authorized()),
        true if !node.has_authorizer => Err(Error::no_authorizer()),
        true => node.perform(move |context, random| Ok(decide::create_acls(context, &request, random))).await,
    };
    created.unwrap_or_else(|error| {
        let (error_code, error_message) = error_fields(&error);
        let results = vec![AclCreationResult { error_code, error_message }; count];
        CreateAclsResponse { results, ..Default::default() }
    })
}
