//! Converts access control entries to and from their form in requests and responses.

use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

use super::{ANY, Acl};

/// A request for all entries of a cluster.
pub fn all_entries() -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    }
}

/// The entries in a DescribeAcls response.
pub fn described_entries(response: DescribeAclsResponse) -> impl Iterator<Item = Acl> {
    response.resources.into_iter().flat_map(|resource| {
        resource.acls.into_iter().map(move |acl| Acl {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            pattern_type: resource.pattern_type,
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation,
            permission_type: acl.permission_type,
        })
    })
}

impl Acl {
    /// The CreateAcls item for this entry.
    pub fn creation(&self) -> AclCreation {
        AclCreation {
            resource_type: self.resource_type,
            resource_name: self.resource_name.clone(),
            resource_pattern_type: self.pattern_type,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation,
            permission_type: self.permission_type,
            ..Default::default()
        }
    }

    /// A filter that matches only this entry.
    pub fn exact_filter(&self) -> DeleteAclsFilter {
        DeleteAclsFilter {
            resource_type_filter: self.resource_type,
            resource_name_filter: Some(self.resource_name.clone()),
            pattern_type_filter: self.pattern_type,
            principal_filter: Some(self.principal.clone()),
            host_filter: Some(self.host.clone()),
            operation: self.operation,
            permission_type: self.permission_type,
            ..Default::default()
        }
    }
}
