//! ACL filters and the DescribeAcls response.

use std::collections::BTreeMap;

use protocol::Str;
use protocol::access::PatternType;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

use super::{Acl, Acls, WILDCARD};

/// The filter code that matches any value.
pub const ANY: i8 = 1;
/// The filter code that matches every pattern that applies to the named resource.
pub const MATCH: i8 = 2;

/// Kafka's `AclBindingFilter`, with the protocol's numeric codes. None matches any value.
#[derive(Clone, Copy, Debug)]
pub struct AclFilter<'a> {
    pub resource_type: i8,
    pub resource_name: Option<&'a str>,
    pub pattern_type: i8,
    pub principal: Option<&'a str>,
    pub host: Option<&'a str>,
    pub operation: i8,
    pub permission_type: i8,
}

impl AclFilter<'_> {
    pub fn of_deletion(filter: &DeleteAclsFilter) -> AclFilter<'_> {
        AclFilter {
            resource_type: filter.resource_type_filter,
            resource_name: filter.resource_name_filter.as_deref(),
            pattern_type: filter.pattern_type_filter,
            principal: filter.principal_filter.as_deref(),
            host: filter.host_filter.as_deref(),
            operation: filter.operation,
            permission_type: filter.permission_type,
        }
    }

    pub fn matches(&self, acl: &Acl) -> bool {
        let is = |wanted: i8, has: i8| wanted == ANY || wanted == has;
        let is_text = |wanted: Option<&str>, has: &Str| wanted.is_none_or(|wanted| *has == *wanted);
        is(self.resource_type, acl.resource_type)
            && self.matches_name(acl)
            && is_text(self.principal, &acl.principal)
            && is_text(self.host, &acl.host)
            && is(self.operation, acl.operation)
            && is(self.permission_type, acl.permission_type)
    }

    fn matches_name(&self, acl: &Acl) -> bool {
        if ![ANY, MATCH, acl.pattern_type].contains(&self.pattern_type) {
            return false;
        }
        let Some(name) = self.resource_name else { return true };
        match self.pattern_type {
            MATCH if acl.pattern_type == PatternType::Prefixed.code() => {
                name.starts_with(acl.resource_name.as_str())
            }
            MATCH => acl.resource_name == *name || acl.resource_name == *WILDCARD,
            _ => acl.resource_name == *name,
        }
    }
}

/// Returns the matching entries, grouped by resource.
pub fn describe_acls(acls: &Acls, request: &DescribeAclsRequest) -> DescribeAclsResponse {
    let filter = AclFilter {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter.as_deref(),
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let mut resources: BTreeMap<(i8, &Str, i8), Vec<AclDescription>> = BTreeMap::new();
    for (_, acl) in acls.iter().filter(|(_, acl)| filter.matches(acl)) {
        let of_resource =
            resources.entry((acl.resource_type, &acl.resource_name, acl.pattern_type)).or_default();
        of_resource.push(AclDescription {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation,
            permission_type: acl.permission_type,
            ..Default::default()
        });
    }
    let resource = |((resource_type, name, pattern_type), acls): ((i8, &Str, i8), Vec<AclDescription>)| {
        let resource_name = name.clone();
        DescribeAclsResource { resource_type, resource_name, pattern_type, acls, ..Default::default() }
    };
    let resources = resources.into_iter().map(resource).collect();
    DescribeAclsResponse { resources, error_message: Some(Str::default()), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use protocol::access::{Operation, Permission, ResourceType};

    use super::*;

    fn acl(name: &str, pattern: PatternType) -> Acl {
        Acl {
            resource_type: ResourceType::Topic.code(),
            resource_name: Str::from(name),
            pattern_type: pattern.code(),
            principal: Str::from("User:a"),
            host: Str::from("*"),
            operation: Operation::Read.code(),
            permission_type: Permission::Allow.code(),
        }
    }

    #[test]
    fn filters_select_exact_or_matching_patterns() {
        let acls = Acls::of([
            acl("orders", PatternType::Literal),
            acl("orders", PatternType::Prefixed),
            acl("or", PatternType::Prefixed),
            acl("*", PatternType::Literal),
            acl("other", PatternType::Literal),
        ]);
        let found = |name: Option<&str>, pattern_type: i8| {
            let request = DescribeAclsRequest {
                resource_type_filter: ANY,
                resource_name_filter: name.map(Str::from),
                pattern_type_filter: pattern_type,
                principal_filter: None,
                host_filter: None,
                operation: ANY,
                permission_type: ANY,
                ..Default::default()
            };
            let found = describe_acls(&acls, &request).resources;
            let name = |r: DescribeAclsResource| {
                format!("{}{}", r.resource_name, if r.pattern_type == 4 { "~" } else { "" })
            };
            found.into_iter().map(name).collect::<Vec<_>>()
        };
        assert_eq!(found(None, ANY).len(), 5);
        assert_eq!(found(Some("orders"), ANY), ["orders", "orders~"]);
        assert_eq!(found(Some("orders"), PatternType::Literal.code()), ["orders"]);
        assert_eq!(found(Some("orders"), MATCH), ["*", "or~", "orders", "orders~"]);
        assert_eq!(found(Some("order"), MATCH), ["*", "or~"]);
    }
}
