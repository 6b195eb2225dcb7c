//! Decides what a copy of topics, ACLs and quotas changes in a cluster, and in which order. Mirrors, standbys,
//! `weir mirror run`, `weir mirror access` and restores differ only in what they want there, and in how they send a change.
//! A standby sends its changes to its controller. The others send the requests of this module.

use std::collections::{BTreeMap, BTreeSet};

use protocol::access::{Operation, PatternType, Permission, ResourceType};
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::describe_client_quotas_response::EntryData as DescribedQuotas;
use protocol::messages::incremental_alter_configs_request::AlterableConfig;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, CreatePartitionsRequest, DeleteAclsRequest,
};
use protocol::{CollectMap, ErrorCode, Str, bounds};

use crate::acls::{Acl, WILDCARD};
use crate::configs::Values;
use crate::quotas::Entity;

pub const TOPICS_PER_REQUEST_MAX: usize = 200;
const ACLS_PER_REQUEST_MAX: usize = bounds::CONTROLLER_PROPOSAL_RECORDS_MAX / 2;
/// An entity has several quotas, and each is a record.
const ENTITIES_PER_REQUEST_MAX: usize = bounds::CONTROLLER_PROPOSAL_RECORDS_MAX / 10;
/// Kafka's `AlterConfigOp.OpType`.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The entity and the name of a quota.
pub type QuotaKey = (Entity, Str);
pub type Quotas = BTreeMap<QuotaKey, f64>;
/// None removes a quota.
pub type QuotaChanges = Vec<(QuotaKey, Option<f64>)>;

/// The wanted values that are not present, and then None for the other present keys that are removable.
pub fn changes<'a, K: Ord, V: PartialEq>(
    present: &'a BTreeMap<K, V>,
    wanted: &'a BTreeMap<K, V>,
    is_removable: impl Fn(&K) -> bool,
) -> impl Iterator<Item = (&'a K, Option<&'a V>)> {
    let set = wanted.iter().filter(|(key, value)| present.get(*key) != Some(*value));
    let gone = present.keys().filter(move |key| !wanted.contains_key(*key) && is_removable(key));
    set.map(|(key, value)| (key, Some(value))).chain(gone.map(|key| (key, None)))
}

/// The replication factor of a new copy. `usual` is the `default.replication.factor` of its cluster.
pub fn replicas_of_copy(source: usize, brokers: usize, usual: usize) -> usize {
    source.min(brokers).max(usual)
}

/// Whether the source has described a topic of its users.
pub fn can_be_copied(topic: &MetadataResponseTopic) -> bool {
    topic.error_code == ErrorCode::None.code() && !topic.partitions.is_empty() && !topic.is_internal
}

/// A partition has additional replicas while it moves.
pub fn replication_factor(topic: &MetadataResponseTopic) -> Option<usize> {
    topic.partitions.iter().map(|it| it.replica_nodes.len()).min()
}

/// Raises the numbers of partitions. The controller places them: it would refuse an empty list of assignments.
pub fn partition_request(counts: &[(Str, usize)], timeout_ms: i32) -> CreatePartitionsRequest {
    let topic = |(name, count): &(Str, usize)| CreatePartitionsTopic {
        name: name.clone(),
        count: i32::try_from(*count).unwrap_or(i32::MAX),
        assignments: None,
        ..Default::default()
    };
    CreatePartitionsRequest { topics: counts.iter().map(topic).collect(), timeout_ms, ..Default::default() }
}

/// Sets what is wanted, and deletes the other settings that are removable.
pub fn config_changes(
    present: &Values,
    wanted: &Values,
    is_removable: impl Fn(&Str) -> bool,
) -> Vec<AlterableConfig> {
    let change = |(name, value): (&Str, Option<&Str>)| AlterableConfig {
        name: name.clone(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.cloned(),
        ..Default::default()
    };
    changes(present, wanted, is_removable).map(change).collect()
}

/// The ACLs that are missing, and the other present ones that are removable.
pub fn acl_changes(
    present: &BTreeSet<Acl>,
    wanted: &BTreeSet<Acl>,
    is_removable: impl Fn(&Acl) -> bool,
) -> (Vec<Acl>, Vec<Acl>) {
    let gone = present.difference(wanted).filter(|acl| is_removable(acl));
    (wanted.difference(present).cloned().collect(), gone.cloned().collect())
}

/// Changes of ACLs are made in the order of this key, so that an interrupted copy allows nothing that is denied both
/// before and after the copy.
pub fn acl_order(acl: &Acl, is_deleted: bool) -> (bool, bool) {
    let denies = acl.permission_type == Permission::Deny.code();
    (is_deleted, denies == is_deleted)
}

fn in_order<'a>(acls: impl IntoIterator<Item = &'a Acl>, is_deleted: bool) -> Vec<&'a Acl> {
    let mut acls = Vec::from_iter(acls);
    acls.sort_by_key(|acl| acl_order(acl, is_deleted));
    acls
}

pub fn acl_creations<'a>(acls: impl IntoIterator<Item = &'a Acl>) -> Vec<CreateAclsRequest> {
    let request = |some: &[&Acl]| CreateAclsRequest {
        creations: some.iter().map(|acl| acl.creation()).collect(),
        ..Default::default()
    };
    in_order(acls, false).chunks(ACLS_PER_REQUEST_MAX).map(request).collect()
}

/// Send these requests after the creations.
pub fn acl_deletions<'a>(acls: impl IntoIterator<Item = &'a Acl>) -> Vec<DeleteAclsRequest> {
    let request = |some: &[&Acl]| DeleteAclsRequest {
        filters: some.iter().map(|acl| acl.exact_filter()).collect(),
        ..Default::default()
    };
    in_order(acls, true).chunks(ACLS_PER_REQUEST_MAX).map(request).collect()
}

/// The ACL with which `weir mirror cutover --deny-writes` stops the producers of a topic at the source.
pub fn fence(topic: &Str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic.code(),
        resource_name: topic.clone(),
        pattern_type: PatternType::Literal.code(),
        principal: Str::from_static("User:*"),
        host: Str::from_static(WILDCARD),
        operation: Operation::Write.code(),
        permission_type: Permission::Deny.code(),
    }
}

/// Whether it may be a fence. Brokers do not copy such ACLs, because producers must write to the copy.
pub fn is_fence(acl: &Acl) -> bool {
    acl.resource_name != *WILDCARD && *acl == fence(&acl.resource_name)
}

pub fn quotas_in(entries: Vec<DescribedQuotas>) -> Quotas {
    let of_entry = |entry: DescribedQuotas| {
        let parts = entry.entity.iter();
        let entity = parts
            .map(|part| (part.entity_type.detached(), part.entity_name.as_ref().map(Str::detached)))
            .collect_map();
        entry.values.into_iter().map(move |it| ((entity.clone(), it.key.detached()), it.value))
    };
    entries.into_iter().flat_map(of_entry).collect_map()
}

/// Such as `user ann and client-id <default>`.
pub fn entity_label(entity: &Entity) -> String {
    let parts =
        entity.iter().map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("<default>")));
    Vec::from_iter(parts).join(" and ")
}

/// Sets what is wanted, and deletes the other quotas that are removable.
pub fn quota_changes(
    present: &Quotas,
    wanted: &Quotas,
    is_removable: impl Fn(&QuotaKey) -> bool,
) -> QuotaChanges {
    changes(present, wanted, is_removable).map(|(key, limit)| (key.clone(), limit.copied())).collect()
}

/// A request must not repeat an entity.
pub fn quota_requests(changes: &QuotaChanges) -> Vec<AlterClientQuotasRequest> {
    let mut by_entity: BTreeMap<&Entity, Vec<OpData>> = BTreeMap::new();
    for ((entity, key), limit) in changes {
        by_entity.entry(entity).or_default().push(OpData {
            key: key.clone(),
            value: limit.unwrap_or_default(),
            remove: limit.is_none(),
            ..Default::default()
        });
    }
    let part = |(entity_type, entity_name): (&Str, &Option<Str>)| EntityData {
        entity_type: entity_type.clone(),
        entity_name: entity_name.clone(),
        ..Default::default()
    };
    let entry = |(entity, ops): (&Entity, Vec<OpData>)| EntryData {
        entity: entity.iter().map(part).collect(),
        ops,
        ..Default::default()
    };
    let entries: Vec<EntryData> = by_entity.into_iter().map(entry).collect();
    let request =
        |some: &[EntryData]| AlterClientQuotasRequest { entries: some.to_vec(), ..Default::default() };
    entries.chunks(ENTITIES_PER_REQUEST_MAX).map(request).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_request_leaves_an_allow_without_its_deny() {
        let acl = |number: usize| Acl {
            permission_type: [Permission::Allow, Permission::Deny][number % 2].code(),
            ..fence(&number.to_string().into())
        };
        let acls: Vec<Acl> = (0..2 * ACLS_PER_REQUEST_MAX).map(acl).collect();
        let (allow, deny) = (Permission::Allow.code(), Permission::Deny.code());
        let created = acl_creations(&acls).into_iter().map(|it| it.creations);
        let created = created.map(|all| all.iter().filter(|it| it.permission_type == deny).count());
        assert_eq!(Vec::from_iter(created), [ACLS_PER_REQUEST_MAX, 0]);
        let deleted = acl_deletions(&acls).into_iter().map(|it| it.filters);
        let deleted = deleted.map(|all| all.iter().filter(|it| it.permission_type == allow).count());
        assert_eq!(Vec::from_iter(deleted), [ACLS_PER_REQUEST_MAX, 0]);
    }

    #[test]
    fn other_deny_acls_are_not_fences() {
        let fence = fence(&Str::from("orders"));
        assert!(is_fence(&fence));
        let others = [
            Acl { principal: Str::from("User:bob"), ..fence.clone() },
            Acl { resource_name: Str::from("*"), ..fence.clone() },
            Acl { operation: Operation::Read.code(), ..fence },
        ];
        assert!(!others.iter().any(is_fence));
    }

    #[test]
    fn all_changed_quotas_of_a_user_are_one_entry() {
        let key = |user: &str, name: &str| (Entity::from([("user".into(), Some(user.into()))]), name.into());
        let present = [(key("ann", "old"), 1.0), (key("ann", "own"), 1.0), (key("eve", "same"), 2.0)];
        let wanted = [(key("ann", "new"), 5.0), (key("bob", "new"), 6.0), (key("eve", "same"), 2.0)];
        let changes = quota_changes(&present.into(), &wanted.into(), |(_, name): &QuotaKey| *name != *"own");
        let entries = quota_requests(&changes).remove(0).entries;
        let ops =
            entries.iter().map(|it| Vec::from_iter(it.ops.iter().map(|op| (op.key.as_str(), op.remove))));
        assert_eq!(Vec::from_iter(ops), [vec![("new", false), ("old", true)], vec![("new", false)]]);
    }

    #[test]
    fn new_partitions_are_requested_without_assignments() {
        let topic = partition_request(&[("orders".into(), 6)], 0).topics.remove(0);
        assert_eq!((topic.count, topic.assignments), (6, None));
    }
}
