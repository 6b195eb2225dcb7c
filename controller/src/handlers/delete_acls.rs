//! DeleteAcls (31): deletes access control entries.

use std::sync::Arc;

use protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use wire::{Context, Operation, Resource};

use crate::decide;
use crate::node::{Node, error_fields};
use crate::writer::Error;

pub async fn handle(node: Arc<Node>, cx: Context, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let count = request.filters.len();
    let deleted = match cx.allowed(Operation::Alter, Resource::CLUSTER) {
        false => Err(Error::not_authorized()),
        true if !node.has_authorizer => Err(Error::no_authorizer()),
        true => node.perform(move |context, _| decide::delete_acls(context, &request)).await,
    };
    deleted.unwrap_or_else(|error| {
        let (error_code, error_message) = error_fields(&error);
        let refused = DeleteAclsFilterResult { error_code, error_message, ..Default::default() };
        DeleteAclsResponse { filter_results: vec![refused; count], ..Default::default() }
    })
}
