//! Copies ACLs as MirrorMaker does: only literal topic ACLs, and never the permission to write.
//!
//! An ACL that is deleted at the source remains at the target, as with MirrorMaker. A mirror (`weir mirror create`)
//! deletes it.

use std::collections::BTreeSet;

use admin::client::Client;
use metadata::{Acl, copying};
use protocol::access::{Operation, PatternType, Permission, ResourceType};

use super::plan::Flow;
use super::topics;

/// Creates missing ACLs at the target. Does nothing if either cluster has no authorizer.
pub(super) async fn take_over(flow: &Flow, source: &Client, target: &Client) -> Result<(), String> {
    let Some(there) = admin::acls::all_if_any(source).await? else { return Ok(()) };
    let Some(here) = admin::acls::all_if_any(target).await? else { return Ok(()) };
    let wanted: BTreeSet<Acl> = there.iter().filter_map(|entry| at_target(flow, entry)).collect();
    let (missing, _) = copying::acl_changes(&here, &wanted, |_| false);
    Ok(admin::acls::create(target, &missing).await?)
}

/// The corresponding ACL at the target, or `None` if this ACL is not copied.
fn at_target(flow: &Flow, entry: &Acl) -> Option<Acl> {
    let is_of_topic = entry.resource_type == ResourceType::Topic.code()
        && entry.pattern_type == PatternType::Literal.code()
        && topics::is_wanted(flow, &entry.resource_name);
    let allows = |operation: Operation| {
        entry.permission_type == Permission::Allow.code() && entry.operation == operation.code()
    };
    (is_of_topic && !allows(Operation::Write)).then(|| Acl {
        resource_name: topics::remote(flow, &entry.resource_name),
        operation: if allows(Operation::All) { Operation::Read.code() } else { entry.operation },
        ..entry.clone()
    })
}

#[cfg(test)]
mod tests {
    use protocol::Str;

    use super::*;
    use crate::mirror_maker::plan::tests::flow;

    #[test]
    fn read_acls_are_copied_and_write_acls_are_not() {
        let flow = flow("a->b.enabled=true\ntopics=orders");
        let entry = |topic: &str, operation: Operation, permission: Permission| Acl {
            resource_type: ResourceType::Topic.code(),
            resource_name: Str::from(topic),
            pattern_type: PatternType::Literal.code(),
            principal: Str::from_static("User:alice"),
            host: Str::from_static("*"),
            operation: operation.code(),
            permission_type: permission.code(),
        };
        use Operation::{All, Read, Write};
        use Permission::{Allow, Deny};
        for (found, expected) in [
            (entry("orders", Read, Allow), Some(entry("a.orders", Read, Allow))),
            (entry("orders", All, Allow), Some(entry("a.orders", Read, Allow))),
            (entry("orders", All, Deny), Some(entry("a.orders", All, Deny))),
            (entry("orders", Write, Allow), None),
            (entry("wages", Read, Allow), None),
        ] {
            assert_eq!(at_target(&flow, &found), expected, "{found:?}");
        }
    }
}
