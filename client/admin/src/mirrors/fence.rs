//! Blocks producers at the source during and after a cutover, with an ACL on each topic that denies WRITE to all users.
//!
//! The ACL does not apply to super users; the cutover detects their writes from the end offsets. `rollback` removes it.
//!
//! An operator can have the same ACL. It counts as a fence only if the cut-over of its topic has begun, and the new cluster
//! lacks it. Brokers copy neither kind.

use std::collections::BTreeSet;

use metadata::Acl;
use metadata::acls::{ANY, AclFilter, MATCH};
use metadata::copying::{fence, is_fence};
use metadata::mirrors::{TOPIC_END, TOPIC_MIRROR};
use protocol::access::{Permission, ResourceType};
use protocol::{ErrorCode, Str};

use crate::client::Client;
use crate::{AdminError, ErrorKind, configs};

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

/// The topics on which the source denies writes to all users.
#[derive(Debug, Default)]
pub struct Denials {
    pub fenced: BTreeSet<Str>,
    pub by_operator: BTreeSet<Str>,
}

pub async fn find(client: &Client, source: &Client) -> Result<Denials, AdminError> {
    // A user who cannot list ACLs has not created a fence. Another user's fence causes an error on the first write.
    let mut there = crate::acls::all_if_any(source).await.ok().flatten().unwrap_or_default();
    there.retain(is_fence);
    if there.is_empty() {
        return Ok(Denials::default());
    }
    let here = crate::acls::all_if_any(client).await.ok().flatten().unwrap_or_default();
    let copies = configs::of_all_topics(client, TOPIC_MIRROR).await?;
    let ends = configs::of_all_topics(client, TOPIC_END).await?;
    let is_copied =
        |topic: &Str| copies.contains_key(topic) && ends.get(topic).is_none_or(|end| *end == *"never");
    let topics = there.into_iter().map(|acl| acl.resource_name);
    let (by_operator, fenced) = topics.partition(|topic| is_copied(topic) || here.contains(&fence(topic)));
    Ok(Denials { fenced, by_operator })
}

/// Removes the fences of these topics, and returns the topics that had one.
pub async fn take_away(
    client: &Client,
    source: &Client,
    topics: &BTreeSet<Str>,
) -> Result<BTreeSet<Str>, AdminError> {
    let fenced = &find(client, source).await?.fenced & topics;
    crate::acls::delete(source, &fenced.iter().map(fence).collect::<Vec<_>>()).await?;
    Ok(fenced)
}
