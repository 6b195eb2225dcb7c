//! Access control entries (ACLs) and the authorization decision. The decision is a pure function, so brokers,
//! controllers and `weir acl check` get the same result.
//!
//! ```text
//!   super user? ─► matching DENY? ─► matching ALLOW? ─► no ACL for the resource? ─► allow.everyone.if.no.acl.found
//!      allowed         denied            allowed             otherwise denied
//! ```
//!
//! If no authorizer is configured, everything is allowed, as in Kafka.
//!
//! **Invariant:** the index contains exactly the stored entries. Every client request is authorized, so a lookup reads
//! only the entries for one name and its prefixes, regardless of the total number.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;

use protocol::access::{Operation, PatternType, Permission, Principal, Resource, ResourceType};
use protocol::messages::AccessControlEntryRecord;
use protocol::{Str, Uuid};

use crate::Record;

mod describe;
mod hosts;
mod messages;
pub mod services;

pub use describe::{ANY, AclFilter, MATCH, describe_acls};
pub use hosts::HostPattern;
pub use messages::{all_entries, described_entries};

/// Matches every resource name or principal name.
pub const WILDCARD: &str = "*";
const WILDCARD_PRINCIPAL: &str = "User:*";
/// The placeholder name that Kafka uses for checks that do not depend on a resource name.
const ANY_NAME: &str = "hardcode";

/// An ACL entry, with the numeric codes of its record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    pub resource_type: i8,
    pub resource_name: Str,
    pub pattern_type: i8,
    /// `User:alice`, or `User:*` for all users.
    pub principal: Str,
    /// An address, a network (`10.0.0.0/8`), or `*`.
    pub host: Str,
    pub operation: i8,
    pub permission_type: i8,
}

impl Acl {
    pub fn of_record(record: &AccessControlEntryRecord) -> Acl {
        Acl {
            resource_type: record.resource_type,
            resource_name: record.resource_name.detached(),
            pattern_type: record.pattern_type,
            principal: record.principal.detached(),
            host: record.host.detached(),
            operation: record.operation,
            permission_type: record.permission_type,
        }
    }
}

/// An entry with its parsed host pattern.
#[derive(Clone, Debug)]
struct Entry {
    acl: Acl,
    host: HostPattern,
}

/// All entries by id.
#[derive(Clone, Debug, Default)]
pub struct Acls {
    entries: BTreeMap<Uuid, Arc<Entry>>,
    by_resource: BTreeMap<i8, OfType>,
    /// The topics that CreateStream has made. A DENY for Kinesis applies to them.
    streams: BTreeSet<Str>,
}

/// The entries of one resource type, by resource name.
#[derive(Clone, Debug, Default)]
struct OfType {
    literal: BTreeMap<Str, Vec<Arc<Entry>>>,
    prefixed: BTreeMap<Str, Vec<Arc<Entry>>>,
}

impl PartialEq for Acls {
    fn eq(&self, other: &Acls) -> bool {
        self.iter().eq(other.iter())
    }
}

/// The client to authorize.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    pub principal: &'a Principal,
    pub address: IpAddr,
}

/// A node's authorizer configuration, from `server.properties`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Authorizer {
    /// `authorizer.class.name` is not set: everything is allowed.
    #[default]
    None,
    /// Requests are authorized by ACLs.
    Standard {
        /// `super.users`: allowed everything.
        super_users: Vec<Str>,
        /// `allow.everyone.if.no.acl.found`.
        allow_if_no_entry: bool,
    },
}

/// The reason why an operation is allowed or denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason<'a> {
    NoAuthorizer,
    SuperUser,
    /// This entry decides.
    Entry(&'a Acl),
    /// There are entries for the resource, and none allows it.
    NotAmongEntries,
    /// The topic has the saved records of a pair, and no entry that names it allows it.
    SavedRecords,
    /// There is no entry for the resource: `allow.everyone.if.no.acl.found` decides.
    NoEntry {
        is_allowed: bool,
    },
}

impl Reason<'_> {
    pub fn is_allowed(&self) -> bool {
        match self {
            Reason::NoAuthorizer | Reason::SuperUser => true,
            Reason::Entry(acl) => acl.permission_type == Permission::Allow.code(),
            Reason::NotAmongEntries | Reason::SavedRecords => false,
            Reason::NoEntry { is_allowed } => *is_allowed,
        }
    }
}

/// Whether the requester may do `operation` on `resource`.
pub fn authorize(
    acls: &Acls,
    by: &Authorizer,
    who: Requester<'_>,
    operation: Operation,
    resource: Resource<'_>,
) -> bool {
    reason(acls, by, who, operation, resource).is_allowed()
}

/// Like `authorize`, but returns the reason for the result.
pub fn reason<'a>(
    acls: &'a Acls,
    by: &Authorizer,
    who: Requester<'_>,
    operation: Operation,
    resource: Resource<'_>,
) -> Reason<'a> {
    let Authorizer::Standard { super_users, allow_if_no_entry } = by else { return Reason::NoAuthorizer };
    if super_users.iter().any(|user| who.principal.is(user)) {
        return Reason::SuperUser;
    }
    // Saved records come from all topics, so a wildcard or a missing ACL opens them only to administrators.
    let needs_own_entry = resource.resource_type == ResourceType::Topic
        && crate::pair::is_saved_topic(resource.name)
        && !authorize(acls, by, who, Operation::Alter, Resource::CLUSTER);
    // A wildcard or a prefix must not open a stream to a Kafka client whose user is kept out of Kinesis.
    let stream_denial = (resource.resource_type == ResourceType::Topic
        && acls.streams.contains(resource.name))
    .then(|| services::denial(acls, by, who, Operation::All, services::KINESIS))
    .flatten();
    let (mut found, mut allowed) = (false, None);
    for entry in acls.concerning(resource) {
        found = true;
        if !entry.is_about(who) {
            continue;
        }
        let acl = &entry.acl;
        if acl.permission_type == Permission::Deny.code() && acl.names(operation) {
            return Reason::Entry(acl);
        }
        if acl.permission_type == Permission::Allow.code()
            && acl.implies(operation)
            && (!needs_own_entry || acl.resource_name.starts_with(crate::pair::SAVED_TOPIC_PREFIX))
            && (stream_denial.is_none() || acl.resource_name == *resource.name)
        {
            allowed = Some(acl);
        }
    }
    match (allowed.or(stream_denial), found) {
        (Some(acl), _) => Reason::Entry(acl),
        (None, _) if needs_own_entry => Reason::SavedRecords,
        (None, true) => Reason::NotAmongEntries,
        (None, false) => Reason::NoEntry { is_allowed: *allow_if_no_entry },
    }
}

/// Whether the requester may perform `operation` on at least one resource of a type (Kafka's
/// `authorizeByResourceType`).
pub fn authorize_any(
    acls: &Acls,
    by: &Authorizer,
    who: Requester<'_>,
    operation: Operation,
    resource_type: ResourceType,
) -> bool {
    if authorize(acls, by, who, operation, Resource { resource_type, name: ANY_NAME }) {
        return true;
    }
    let Some(of_type) = acls.by_resource.get(&resource_type.code()) else { return false };
    let about = |permission: Permission| {
        let all = of_type.literal.values().chain(of_type.prefixed.values()).flatten();
        all.filter(move |entry| entry.acl.permission_type == permission.code() && entry.is_about(who))
            .map(|entry| &entry.acl)
    };
    let denied: Vec<&Acl> = about(Permission::Deny).filter(|acl| acl.names(operation)).collect();
    about(Permission::Allow)
        .any(|allowed| allowed.implies(operation) && !denied.iter().any(|denied| denied.covers(allowed)))
}

impl Entry {
    fn is_about(&self, who: Requester<'_>) -> bool {
        (self.acl.principal == *WILDCARD_PRINCIPAL || who.principal.is(&self.acl.principal))
            && self.host.holds(who.address)
    }
}

impl Acl {
    fn names(&self, operation: Operation) -> bool {
        self.operation == operation.code() || self.operation == Operation::All.code()
    }

    /// Whether allowing this entry's operation also allows `operation`. For example, Read implies Describe.
    fn implies(&self, operation: Operation) -> bool {
        use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let of = |operations: &[Operation]| operations.iter().any(|o| self.operation == o.code());
        self.names(operation)
            || match operation {
                Describe => of(&[Read, Write, Delete, Alter]),
                DescribeConfigs => of(&[AlterConfigs]),
                _ => false,
            }
    }

    /// Whether this entry matches every resource that `other` matches.
    fn covers(&self, other: &Acl) -> bool {
        let is_literal = |acl: &Acl| acl.pattern_type == PatternType::Literal.code();
        if is_literal(self) {
            self.resource_name == *WILDCARD || is_literal(other) && self.resource_name == other.resource_name
        } else {
            !(is_literal(other) && other.resource_name == *WILDCARD)
                && other.resource_name.starts_with(self.resource_name.as_str())
        }
    }
}

impl OfType {
    fn named(&mut self, acl: &Acl) -> &mut BTreeMap<Str, Vec<Arc<Entry>>> {
        if acl.pattern_type == PatternType::Prefixed.code() { &mut self.prefixed } else { &mut self.literal }
    }

    /// Entries whose name is a prefix of `name`, longest first. Skips the entries between two prefixes in one step.
    fn prefixes_of<'a, 'r>(&'a self, name: &'r str) -> impl Iterator<Item = &'a Arc<Entry>> + use<'a, 'r> {
        let mut upper = Bound::Included(name);
        std::iter::from_fn(move || {
            loop {
                let (found, entries) =
                    self.prefixed.range::<str, _>((Bound::Unbounded, upper)).next_back()?;
                if name.starts_with(found.as_str()) {
                    upper = Bound::Excluded(&name[..found.len()]);
                    return Some(entries);
                }
                let common = name.char_indices().zip(found.chars()).find(|((_, one), other)| one != other);
                upper = Bound::Included(common.map_or("", |((at, _), _)| &name[..at]));
            }
        })
        .flatten()
    }
}

impl Acls {
    /// Builds the set from entries received from another node.
    pub fn of(acls: impl IntoIterator<Item = Acl>) -> Acls {
        let mut all = Acls::default();
        acls.into_iter().zip(1..).for_each(|(acl, id)| all.add(Uuid(id), acl));
        all
    }

    pub fn set_stream(&mut self, topic: &str, is_stream: bool) {
        match is_stream {
            true => self.streams.insert(topic.into()),
            false => self.streams.remove(topic),
        };
    }

    pub(crate) fn is_stream(&self, topic: &str) -> bool {
        self.streams.contains(topic)
    }

    pub fn iter(&self) -> impl Iterator<Item = (Uuid, &Acl)> {
        self.entries.iter().map(|(id, entry)| (*id, &entry.acl))
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn get(&self, id: Uuid) -> Option<&Acl> {
        self.entries.get(&id).map(|entry| &entry.acl)
    }

    /// Whether an equal entry exists.
    pub fn contains(&self, acl: &Acl) -> bool {
        let of_type = self.by_resource.get(&acl.resource_type);
        let by_name = of_type.map(|of_type| {
            if acl.pattern_type == PatternType::Prefixed.code() {
                &of_type.prefixed
            } else {
                &of_type.literal
            }
        });
        let alike = by_name.and_then(|by_name| by_name.get(acl.resource_name.as_str()));
        alike.is_some_and(|alike| alike.iter().any(|entry| entry.acl == *acl))
    }

    fn concerning<'a, 'r>(
        &'a self,
        resource: Resource<'r>,
    ) -> impl Iterator<Item = &'a Arc<Entry>> + use<'a, 'r> {
        let of_type = self.by_resource.get(&resource.resource_type.code());
        of_type.into_iter().flat_map(move |of_type| {
            let literal = [resource.name, WILDCARD].into_iter().filter_map(|name| of_type.literal.get(name));
            literal.flatten().chain(of_type.prefixes_of(resource.name))
        })
    }

    fn add(&mut self, id: Uuid, acl: Acl) {
        let entry = Arc::new(Entry { host: HostPattern::parse(&acl.host), acl });
        let of_type = self.by_resource.entry(entry.acl.resource_type).or_default();
        let alike = of_type.named(&entry.acl).entry(entry.acl.resource_name.clone()).or_default();
        alike.push(Arc::clone(&entry));
        let former = self.entries.insert(id, entry);
        assert!(former.is_none(), "access control entry {id} already exists");
    }

    pub(crate) fn insert(&mut self, record: &AccessControlEntryRecord) {
        let acl = Acl::of_record(record);
        if self.entries.contains_key(&record.id) {
            self.remove(record.id);
        }
        self.add(record.id, acl);
    }

    pub(crate) fn remove(&mut self, id: Uuid) {
        let removed = self.entries.remove(&id);
        let removed =
            removed.unwrap_or_else(|| panic!("access control entry {id} is removed, but does not exist"));
        let acl = &removed.acl;
        let of_type = self.by_resource.get_mut(&acl.resource_type).expect("every entry is in the index");
        let by_name = of_type.named(acl);
        let alike = by_name.get_mut(acl.resource_name.as_str()).expect("every entry is in the index");
        alike.retain(|entry| !Arc::ptr_eq(entry, &removed));
        if alike.is_empty() {
            by_name.remove(acl.resource_name.as_str());
        }
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.iter().map(|(id, acl)| Record::from(record(id, acl)))
    }
}

/// The id of an entry that a mirror copies. Its prefix identifies the mirror, which can therefore remove exactly its
/// own entries when the source revokes them. Other entries have random ids.
pub fn id_of_mirror(mirror: &str, random: Uuid) -> Uuid {
    Uuid(mark(mirror) << 64 | random.0 & u128::from(u64::MAX))
}

/// Whether this mirror copied the entry with this id.
pub fn is_of_mirror(id: Uuid, mirror: &str) -> bool {
    id.0 >> 64 == mark(mirror)
}

/// 64-bit FNV-1a. The hash is stored in ids, so it must not change between releases.
fn mark(mirror: &str) -> u128 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    u128::from(mirror.bytes().fold(0xcbf2_9ce4_8422_2325, step))
}

/// The record that creates an entry.
pub fn record(id: Uuid, acl: &Acl) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..AccessControlEntryRecord::default()
    }
}

#[cfg(test)]
mod tests;
