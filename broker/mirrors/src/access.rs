//! Copies the source's ACLs and quotas. Runs on the mirror's owner.
//!
//! A copied ACL gets an id that identifies the mirror, and is deleted when it disappears from the source. ACLs that an
//! operator created in this cluster remain. The owner tracks copied quotas only in memory. A quota that is removed
//! from the source while there is no owner remains until `weir mirror access --exact` is run.

use std::collections::{BTreeMap, BTreeSet};

use host::Instant;
use metadata::acls::{Acl, WILDCARD, all_entries, described_entries, is_of_mirror};
use metadata::mirrors::TOPIC_SOURCE_ID;
use metadata::quotas::Entity;
use metadata::{Image, Mirror};
use protocol::access::{Operation, PatternType, Permission, ResourceType};
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, DeleteAclsRequest, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
};
use protocol::{ErrorCode, Str, bounds};
use wire::client::{CallError, ClusterError};

use super::copying::Copying;
use super::source::is_denied;
use crate::error::SyncError;

/// The controller rejects very large requests.
const ENTRIES_PER_REQUEST_MAX: usize = 1000;

/// The entity and the name of a quota at the source.
type QuotaKey = (Entity, Str);

/// Copies ACLs and quotas from the source.
#[derive(Default)]
pub(super) struct AccessSync {
    compared: Option<Instant>,
    quotas: BTreeSet<QuotaKey>,
}

impl AccessSync {
    /// Copies changes if a check is due. Returns the obstacle, or None if no check ran.
    pub(super) async fn keep(&mut self, copying: &Copying, image: &Image) -> Option<String> {
        let mirror = &copying.mirror;
        let now = copying.context.host.clock().now();
        if !mirror.syncs_acls && !mirror.syncs_quotas
            || self.compared.is_some_and(|at| now - at < bounds::MIRROR_CONFIGS_INTERVAL)
        {
            return None;
        }
        self.compared = Some(now);
        if is_cut_over(image, mirror) {
            return Some(String::new());
        }
        // Try both, so that one failure does not hide the other.
        let acls = if mirror.syncs_acls { take_over_acls(copying, image).await } else { Ok(()) };
        let quotas = if mirror.syncs_quotas { self.take_over_quotas(copying, image).await } else { Ok(()) };
        let obstacles: Vec<String> =
            [acls, quotas].into_iter().filter_map(Result::err).map(|why| why.to_string()).collect();
        Some(obstacles.join("; "))
    }

    async fn take_over_quotas(&mut self, copying: &Copying, image: &Image) -> Result<(), SyncError> {
        let response = match copying.source.call_any(&DescribeClientQuotasRequest::default(), true).await {
            // Kafka before 2.6 cannot describe quotas.
            Err(ClusterError::Call(CallError::NoVersion { .. })) => return Ok(()),
            response => response?,
        };
        let what = "quotas: grant it DESCRIBE_CONFIGS on its cluster, or set sync.client.quotas=false";
        check_code(response.error_code, what)?;
        let there = quotas(response);
        let value = |(entity, name): &QuotaKey| {
            image.client_quotas.of(entity).and_then(|limits| limits.get(name.as_str())).copied()
        };
        let changed = there.iter().filter(|(key, set)| value(key) != Some(*set));
        let changed = changed.map(|(key, set)| (key, Some(*set)));
        let known: BTreeSet<QuotaKey> = there.iter().map(|(key, _)| key.clone()).collect();
        let gone = self.quotas.difference(&known).filter(|key| value(key).is_some());
        let entries = changed_quotas(changed.chain(gone.map(|key| (key, None))));
        for some in entries.chunks(ENTRIES_PER_REQUEST_MAX) {
            let request = AlterClientQuotasRequest { entries: some.to_vec(), ..Default::default() };
            let link = &copying.context.link;
            let response = link.call_once(&request).await?;
            for entry in response.entries {
                check_done(entry.error_code, entry.error_message.as_ref(), "a quota")?;
            }
        }
        self.quotas = known;
        Ok(())
    }
}

/// Whether all topics were cut over. An ACL that is revoked here afterwards must not return.
fn is_cut_over(image: &Image, mirror: &Mirror) -> bool {
    let mirrored = image
        .configs
        .of_kind(metadata::ResourceType::TOPIC)
        .filter(|(topic, values)| values.contains_key(TOPIC_SOURCE_ID) && mirror.has_topic(topic));
    let writers: BTreeSet<_> = mirrored.map(|(topic, _)| Mirror::of_topic(image, topic)).collect();
    writers.contains(&None) && !writers.contains(&Some(&mirror.name))
}

async fn take_over_acls(copying: &Copying, image: &Image) -> Result<(), SyncError> {
    let response = copying.source.call_any(&all_entries(), true).await?;
    let there: BTreeSet<Acl> = match ErrorCode::from_code(response.error_code) {
        // The source has no authorizer.
        ErrorCode::SecurityDisabled => BTreeSet::new(),
        _ => {
            check_code(
                response.error_code,
                "permissions: grant it DESCRIBE on its cluster, or set sync.acls=false",
            )?;
            described_entries(response).filter(|acl| !is_fence(acl)).collect()
        }
    };
    if !copying.context.config.has_authorizer() {
        return match there.len() {
            0 => Ok(()),
            count => Err(SyncError::NoAuthorizer(count)),
        };
    }
    let (new, gone) = changes(&image.acls, &copying.mirror, &there);
    let link = &copying.context.link;
    for some in new.chunks(ENTRIES_PER_REQUEST_MAX) {
        let creations = some.iter().map(|acl| acl.creation()).collect();
        let request =
            CreateAclsRequest { creations, mirror: copying.mirror.name.clone(), ..Default::default() };
        let response = link.call_once(&request).await?;
        for result in response.results {
            check_done(result.error_code, result.error_message.as_ref(), "an ACL")?;
        }
    }
    for some in gone.chunks(ENTRIES_PER_REQUEST_MAX) {
        let filters = some.iter().map(|acl| acl.exact_filter()).collect();
        let request = DeleteAclsRequest { filters, ..Default::default() };
        let response = link.call_once(&request).await?;
        for result in response.filter_results {
            check_done(result.error_code, result.error_message.as_ref(), "an ACL")?;
        }
    }
    Ok(())
}

/// The source's ACLs that are missing here, and the copied ACLs that the source no longer has.
fn changes<'a>(
    here: &'a metadata::Acls,
    mirror: &Mirror,
    there: &'a BTreeSet<Acl>,
) -> (Vec<&'a Acl>, Vec<&'a Acl>) {
    let new = there.iter().filter(|acl| !here.contains(acl));
    let own = here.iter().filter(|(id, _)| is_of_mirror(*id, &mirror.name));
    let gone = own.map(|(_, acl)| acl).filter(|acl| !there.contains(acl));
    (new.collect(), gone.collect())
}

/// `weir mirror cutover --deny-writes` blocks producers at the source with this ACL. It must not block them here.
fn is_fence(acl: &Acl) -> bool {
    acl.resource_type == ResourceType::Topic.code()
        && acl.pattern_type == PatternType::Literal.code()
        && acl.resource_name != *WILDCARD
        && acl.principal == *"User:*"
        && acl.host == *WILDCARD
        && acl.operation == Operation::Write.code()
        && acl.permission_type == Permission::Deny.code()
}

fn quotas(response: DescribeClientQuotasResponse) -> Vec<(QuotaKey, f64)> {
    let entries = response.entries.unwrap_or_default().into_iter();
    let of_entry = entries.flat_map(|entry| {
        let parts = entry.entity.into_iter();
        let entity: Entity = parts
            .map(|part| (part.entity_type.detached(), part.entity_name.as_ref().map(Str::detached)))
            .collect();
        entry.values.into_iter().map(move |value| ((entity.clone(), value.key.detached()), value.value))
    });
    of_entry.collect()
}

/// Builds one entry per entity, because a request must not repeat an entity. A value of None removes the quota.
fn changed_quotas<'a>(changes: impl Iterator<Item = (&'a QuotaKey, Option<f64>)>) -> Vec<EntryData> {
    let mut by_entity: BTreeMap<&Entity, Vec<OpData>> = BTreeMap::new();
    for ((entity, key), value) in changes {
        by_entity.entry(entity).or_default().push(OpData {
            key: key.clone(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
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
    by_entity.into_iter().map(entry).collect()
}

fn check_code(code: i16, what: &str) -> Result<(), SyncError> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        code if is_denied(code) => Err(SyncError::DescribeDenied(what.to_owned())),
        code => Err(SyncError::DescribeFailed { what: what.to_owned(), code }),
    }
}

/// NOT_CONTROLLER is not a rejection: the next refresh tries another controller.
fn check_done(code: i16, message: Option<&Str>, what: &str) -> Result<(), SyncError> {
    match ErrorCode::from_code(code) {
        ErrorCode::None | ErrorCode::NotController => Ok(()),
        code => {
            let why =
                message.filter(|text| !text.is_empty()).map_or_else(|| code.to_string(), Str::to_string);
            Err(SyncError::NotStored { what: what.to_owned(), why })
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::Record;
    use metadata::acls::{id_of_mirror, record};
    use protocol::Uuid;

    use super::*;

    fn acl(topic: &str, principal: &str, permission: Permission) -> Acl {
        Acl {
            resource_type: ResourceType::Topic.code(),
            resource_name: Str::from(topic),
            pattern_type: PatternType::Literal.code(),
            principal: Str::from(principal),
            host: Str::from("*"),
            operation: Operation::Write.code(),
            permission_type: permission.code(),
        }
    }

    #[test]
    fn acls_revoked_at_the_source_are_removed_and_local_ones_stay() {
        let allowed = |topic| acl(topic, "User:a", Permission::Allow);
        let values = [(Str::from("bootstrap.servers"), Str::from("a:1"))];
        let mirror = Mirror::parse("old", &values.into_iter().collect()).expect("sound");
        let ids = [id_of_mirror("old", Uuid(7)), id_of_mirror("other", Uuid(7)), Uuid(u128::MAX - 7)];
        let records = ids.into_iter().zip(["revoked", "of another", "granted here"]);
        let image = Image::default()
            .with(&records.map(|(id, topic)| Record::from(record(id, &allowed(topic)))).collect::<Vec<_>>());
        let there = BTreeSet::from([allowed("granted here"), allowed("new")]);
        let (new, gone) = changes(&image.acls, &mirror, &there);
        assert_eq!((new, gone), (vec![&allowed("new")], vec![&allowed("revoked")]));
    }

    #[test]
    fn all_quotas_of_a_user_are_one_entry() {
        let user = |name: &str| Entity::from([(Str::from("user"), Some(Str::from(name)))]);
        let keys = [
            (user("ann"), Str::from("consumer_byte_rate")),
            (user("bob"), Str::from("request_percentage")),
            (user("ann"), Str::from("producer_byte_rate")),
        ];
        let entries = changed_quotas(keys.iter().zip([Some(5.0), Some(6.0), None]));
        let ops =
            |at: usize| entries[at].ops.iter().map(|op| (op.key.as_str(), op.remove)).collect::<Vec<_>>();
        assert_eq!(entries.len(), 2);
        assert_eq!(ops(0), [("consumer_byte_rate", false), ("producer_byte_rate", true)]);
    }

    #[test]
    fn a_fence_at_the_source_denies_no_access_here() {
        assert!(is_fence(&acl("orders", "User:*", Permission::Deny)));
        for other in [acl("orders", "User:bob", Permission::Deny), acl("*", "User:*", Permission::Deny)] {
            assert!(!is_fence(&other), "{other:?}");
        }
    }
}
