//! DescribeAcls (29): lists access control entries. Brokers handle this request without forwarding it.

use std::sync::Arc;

use metadata::acls::describe_acls;
use protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use wire::Context;

use crate::node::{Node, error_fields};
use crate::writer::Error;

pub async fn handle(node: Arc<Node>, _cx: Context, request: DescribeAclsRequest) -> DescribeAclsResponse {
    if !node.has_authorizer {
        let (error_code, error_message) = error_fields(&Error::no_authorizer());
        return DescribeAclsResponse { error_code, error_message, ..Default::default() };
    }
    describe_acls(&node.publisher.committed().image.acls, &request)
}
