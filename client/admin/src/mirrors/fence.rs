//! Blocks producers at the source during and after a cutover, with an ACL on each topic that denies WRITE to all users.
//!
//! The ACL does not apply to super users; the cutover detects their writes from the end offsets. Brokers recognize this
//! ACL and do not mirror it. `rollback` removes it.

use std::collections::BTreeSet;

use metadata::Acl;
use metadata::acls::{ANY, AclFilter, MATCH};
use metadata::copying::fence;
use protocol::access::{Permission, ResourceType};
use protocol::{ErrorCode, Str};

use crate::client::Client;
use crate::{AdminError, ErrorKind};

/// Whether an ACL allows any access to a topic.
fn allows(acl: &Acl, topic: &str) -> bool {
    let concerns = AclFilter {
        resource_type: ResourceType::Topic.code(),
        resource_name: Some(topic),
        pattern_type: MATCH,
        principal: None,
        host: None,
        operation: ANY,
        permission_type: Permission::Allow.code(),
    };
    concerns.matches(acl)
}

pub async fn put_up(source: &Client, topics: &BTreeSet<Str>) -> Result<(), AdminError> {
    let Some(all) = crate::acls::all_if_any(source).await? else {
        let message = "cannot deny writes, because the source has no authorizer";
        return Err(AdminError::new(ErrorKind::Unsupported, message)
            .with_code(ErrorCode::SecurityDisabled)
            .with_advice(": stop its producers and omit --deny-writes"));
    };
    let is_open = |topic: &&Str| !all.iter().any(|acl| allows(acl, topic));
    if let Some(topic) = topics.iter().find(is_open) {
        let message = format!(
            "no ACL at the source allows access to topic {topic}, so an ACL that denies writes would also \
             block reads. Add one at the source first"
        );
        let advice = format!(
            ", e.g. `weir acl add --allow-principal 'User:*' --operation all --topic {topic}`, or omit --deny-writes"
        );
        return Err(AdminError::new(ErrorKind::Conflict, message)
            .about(format!("topic {topic}"))
            .with_advice(&advice));
    }
    crate::acls::create(source, &topics.iter().map(fence).collect::<Vec<_>>()).await
}

/// Removes the fences and returns the topics that had one.
pub async fn take_away(source: &Client, topics: &BTreeSet<Str>) -> Result<BTreeSet<Str>, AdminError> {
    // A user who cannot list ACLs has not created a fence. Another user's fence causes an error on the first write.
    let Ok(Some(all)) = crate::acls::all_if_any(source).await else { return Ok(BTreeSet::new()) };
    let fenced: BTreeSet<Str> = topics.iter().filter(|topic| all.contains(&fence(topic))).cloned().collect();
    crate::acls::delete(source, &fenced.iter().map(fence).collect::<Vec<_>>()).await?;
    Ok(fenced)
}
