//! Restores quotas and ACLs. Quotas that the new cluster has already are kept.

use std::collections::{BTreeMap, BTreeSet};

use admin::client::Client;
use admin::{Remarks, acls, quotas};
use metadata::acls::Acl;
use protocol::messages::alter_client_quotas_request::EntityData;
use protocol::{CollectMap, Str};
use tiered::backup::{Access, SavedAcl};

/// The controller limits the records of one request.
const ACLS_PER_REQUEST: usize = 5000;

pub(super) async fn restore(client: &Client, access: &Access, remarks: &mut Remarks) {
    let results =
        [("quotas", add_quotas(client, access, remarks).await), ("ACLs", add_acls(client, access).await)];
    for (what, result) in results {
        if let Err(why) = result {
            remarks.failure(format!("{what} were not restored: {why}"));
        }
    }
}

/// Fails a dry run if the cluster cannot have ACLs.
pub(super) async fn check(client: &Client, access: &Access, remarks: &mut Remarks) {
    if !access.acls.is_empty()
        && let Err(why) = acls::all(client).await
    {
        remarks.failure(format!("ACLs cannot be restored: {}", why.full_message()));
    }
}

async fn add_quotas(client: &Client, access: &Access, remarks: &mut Remarks) -> Result<(), String> {
    if access.quotas.is_empty() {
        return Ok(());
    }
    let mut present = BTreeSet::new();
    for entry in quotas::describe(client).await? {
        let parts = entry.entity.iter();
        let entity: BTreeMap<String, Option<String>> = parts
            .map(|one| (one.entity_type.to_string(), one.entity_name.as_deref().map(str::to_owned)))
            .collect_map();
        present.extend(entry.values.iter().map(|value| (entity.clone(), value.key.to_string())));
    }
    for quota in &access.quotas {
        let new =
            quota.limits.iter().filter(|(key, _)| !present.contains(&(quota.entity.clone(), (*key).clone())));
        let changes: Vec<_> = new
            .map(|(key, limit)| quotas::parse_change(&format!("{key}={limit}")))
            .collect::<Result<_, _>>()?;
        let part = |(kind, name): (&String, &Option<String>)| EntityData {
            entity_type: Str::from(kind.as_str()),
            entity_name: name.as_deref().map(Str::from),
            ..Default::default()
        };
        if !changes.is_empty() {
            let altered = quotas::alter(client, quota.entity.iter().map(part).collect(), changes).await;
            altered.unwrap_or_else(|why| remarks.failure(why));
        }
    }
    Ok(())
}

async fn add_acls(client: &Client, access: &Access) -> Result<(), String> {
    let acl = |saved: &SavedAcl| Acl {
        resource_type: saved.resource_type,
        resource_name: Str::from(saved.resource_name.as_str()),
        pattern_type: saved.pattern_type,
        principal: Str::from(saved.principal.as_str()),
        host: Str::from(saved.host.as_str()),
        operation: saved.operation,
        permission_type: saved.permission_type,
    };
    let mut all: Vec<Acl> = access.acls.iter().map(acl).collect();
    // An interrupted restore must not allow what a later ACL denies.
    all.sort_by_key(|acl| acl.permission_type != protocol::access::Permission::Deny.code());
    for some in all.chunks(ACLS_PER_REQUEST) {
        acls::create(client, some).await?;
    }
    Ok(())
}
