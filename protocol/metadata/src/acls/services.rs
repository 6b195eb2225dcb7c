//! Kinesis and the schema registry apply the ACLs of topics. A DENY on one of these names, which no topic can have,
//! closes such a service to a user who keeps the permissions for Kafka.

use protocol::access::{Operation, Resource};

use super::{Acl, Acls, Authorizer, Reason, Requester, reason};

pub const KINESIS: &str = ":kinesis";
pub const REGISTRY: &str = ":registry";

/// The entry that closes the service. A service needs no ALLOW.
pub fn denial<'a>(
    acls: &'a Acls,
    by: &Authorizer,
    who: Requester<'_>,
    operation: Operation,
    service: &str,
) -> Option<&'a Acl> {
    match reason(acls, by, who, operation, Resource::topic(service)) {
        reason @ Reason::Entry(acl) if acl.resource_name == *service && !reason.is_allowed() => Some(acl),
        _ => None,
    }
}

pub fn is_denied(
    acls: &Acls,
    by: &Authorizer,
    who: Requester<'_>,
    operation: Operation,
    service: &str,
) -> bool {
    denial(acls, by, who, operation, service).is_some()
}
