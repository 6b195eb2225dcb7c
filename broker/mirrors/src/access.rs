//! Copies the source's ACLs and quotas. Runs on the mirror's owner.
//!
//! A copied ACL gets an id that identifies the mirror, and is deleted when it disappears from the source. ACLs that an
//! operator created in this cluster remain. The owner tracks copied quotas only in memory. A quota that is removed
//! from the source while there is no owner remains until `weir mirror access --exact` is run.

use std::collections::BTreeSet;

use host::Instant;
use metadata::acls::{Acl, all_entries, described_entries, is_of_mirror};
use metadata::copying::{self, Quotas};
use metadata::mirrors::TOPIC_SOURCE_ID;
use metadata::{Image, Mirror};
use protocol::messages::{CreateAclsRequest, DescribeClientQuotasRequest};
use protocol::{CollectMap, ErrorCode, Str, bounds};
use wire::client::{CallError, ClusterError};

use super::copying::Copying;
use super::source::is_denied;
use crate::error::SyncError;

/// Copies ACLs and quotas from the source.
#[derive(Default)]
pub(super) struct AccessSync {
    compared: Option<Instant>,
    /// Whether topics were still copied at the last check.
    was_copying: bool,
    /// Those of the source at the last check.
    quotas: Quotas,
}

impl AccessSync {
    /// Copies changes if a check is due. Returns the obstacle, or None if no check ran.
    pub(super) async fn keep(&mut self, copying: &Copying, image: &Image) -> Option<String> {
        let mirror = &copying.mirror;
        let now = copying.context.host.clock().now();
        if !mirror.syncs_acls && !mirror.syncs_quotas {
            return None;
        }
        let is_cut_over = is_cut_over(image, mirror);
        let was_copying = std::mem::replace(&mut self.was_copying, !is_cut_over);
        if is_cut_over {
            // What the source has revoked since the last check would otherwise stay allowed.
            let revokes = was_copying && mirror.syncs_acls;
            let result = if revokes { take_over_acls(copying, image, false).await } else { Ok(()) };
            return was_copying.then(|| result.err().map(|why| why.to_string()).unwrap_or_default());
        }
        if self.compared.is_some_and(|at| now - at < bounds::MIRROR_CONFIGS_INTERVAL) {
            return None;
        }
        self.compared = Some(now);
        // Try both, so that one failure does not hide the other.
        let acls = if mirror.syncs_acls { take_over_acls(copying, image, true).await } else { Ok(()) };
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
        let there = copying::quotas_in(response.entries.unwrap_or_default());
        let here = image.client_quotas.iter().flat_map(|(entity, limits)| {
            limits.iter().map(|(name, limit)| ((entity.clone(), name.clone()), *limit))
        });
        let changes =
            copying::quota_changes(&here.collect_map(), &there, |key| self.quotas.contains_key(key));
        for request in copying::quota_requests(&changes) {
            let response = copying.context.link.call_once(&request).await?;
            for entry in response.entries {
                check_done(entry.error_code, entry.error_message.as_ref(), "a quota")?;
            }
        }
        self.quotas = there;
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

async fn take_over_acls(copying: &Copying, image: &Image, adds: bool) -> Result<(), SyncError> {
    let response = copying.source.call_any(&all_entries(), true).await?;
    let there: BTreeSet<Acl> = match ErrorCode::from_code(response.error_code) {
        // The source has no authorizer.
        ErrorCode::SecurityDisabled => BTreeSet::new(),
        _ => {
            check_code(
                response.error_code,
                "permissions: grant it DESCRIBE on its cluster, or set sync.acls=false",
            )?;
            described_entries(response).filter(|acl| !copying::is_fence(acl)).collect()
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
    for request in copying::acl_creations(new.iter().filter(|_| adds)) {
        let request = CreateAclsRequest { mirror: copying.mirror.name.clone(), ..request };
        let response = link.call_once(&request).await?;
        for result in response.results {
            check_done(result.error_code, result.error_message.as_ref(), "an ACL")?;
        }
    }
    for request in copying::acl_deletions(&gone) {
        let response = link.call_once(&request).await?;
        for result in response.filter_results {
            check_done(result.error_code, result.error_message.as_ref(), "an ACL")?;
        }
    }
    Ok(())
}

/// The source's ACLs that are missing here, and the copied ACLs that the source no longer has.
fn changes(here: &metadata::Acls, mirror: &Mirror, there: &BTreeSet<Acl>) -> (Vec<Acl>, Vec<Acl>) {
    let copied: BTreeSet<&Acl> =
        here.iter().filter(|(id, _)| is_of_mirror(*id, &mirror.name)).map(|(_, acl)| acl).collect();
    copying::acl_changes(&here.iter().map(|(_, acl)| acl.clone()).collect(), there, |acl| {
        copied.contains(acl)
    })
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
    use protocol::access::{Operation, PatternType, Permission, ResourceType};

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
        assert_eq!((new, gone), (vec![allowed("new")], vec![allowed("revoked")]));
    }
}
