//! Restores quotas and ACLs. Quotas that the new cluster has already are kept.

use admin::client::Client;
use admin::{Remarks, acls, quotas};
use metadata::acls::Acl;
use metadata::copying::{self, Quotas};
use protocol::{CollectMap, Str};
use tiered::backup::{Access, SavedAcl};

pub(super) async fn restore(client: &Client, access: &Access, remarks: &mut Remarks) {
    let quotas = add_quotas(client, access).await;
    let acls = acls::create(client, &saved_acls(access)).await.map_err(String::from);
    for (what, result) in [("quotas", quotas), ("ACLs", acls)] {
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

async fn add_quotas(client: &Client, access: &Access) -> Result<(), String> {
    if access.quotas.is_empty() {
        return Ok(());
    }
    let present = quotas::all(client).await?;
    let mut wanted = saved_quotas(access)?;
    wanted.retain(|key, _| !present.contains_key(key));
    Ok(quotas::change(client, &copying::quota_changes(&present, &wanted, |_| false)).await?)
}

pub(super) fn saved_quotas(access: &Access) -> Result<Quotas, String> {
    let mut all = Quotas::new();
    for quota in &access.quotas {
        let parts = quota.entity.iter();
        let entity = parts
            .map(|(kind, name)| (Str::from(kind.as_str()), name.as_deref().map(Str::from)))
            .collect_map();
        for (name, limit) in &quota.limits {
            let read = quotas::parse_change(&format!("{name}={limit}"))?;
            all.insert((entity.clone(), read.key), read.value);
        }
    }
    Ok(all)
}

pub(super) fn saved_acls(access: &Access) -> Vec<Acl> {
    let acl = |saved: &SavedAcl| Acl {
        resource_type: saved.resource_type,
        resource_name: Str::from(saved.resource_name.as_str()),
        pattern_type: saved.pattern_type,
        principal: Str::from(saved.principal.as_str()),
        host: Str::from(saved.host.as_str()),
        operation: saved.operation,
        permission_type: saved.permission_type,
    };
    access.acls.iter().map(acl).collect()
}
