//! `weir mirror access`: copies ACLs and quotas from the source cluster.
//!
//! Kafka does not export credentials, so the command lists the SCRAM users that the operator must recreate.

use std::collections::{BTreeMap, BTreeSet};

use admin::client::{Client, check_code};
use admin::mirrors::fence;
use metadata::Acl;
use protocol::Str;
use protocol::access::ResourceType;
use protocol::messages::AlterClientQuotasRequest;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

use super::connect_source;
use crate::cli::MirrorAccessArgs;
use crate::output::Output;

/// A quota: entity, name, and the value as bits so that it can be compared.
type Quota = (Vec<(Str, Option<Str>)>, Str, u64);

pub(super) async fn run(client: &Client, args: MirrorAccessArgs) -> Result<Output, String> {
    let source = connect_source(client, &args.from).await?;
    let mut output = Output::new(&["kind", "what", "change"]);
    let (there, here) = (admin::acls::all_if_any(&source).await?, admin::acls::all_if_any(client).await?);
    match (there, here) {
        (None, _) => output.note("the source has no authorizer, so there are no ACLs to copy"),
        (Some(there), None) if !there.is_empty() => output
            .failure("cannot copy the ACLs of the source: authorizer.class.name is not set in this cluster"),
        (Some(there), here) => {
            take_over_acls(client, &args, &there, &here.unwrap_or_default(), &mut output).await?;
        }
    }
    take_over_quotas(client, &args, (quotas(&source).await?, quotas(client).await?), &mut output).await?;
    let known = users(client).await?;
    for user in users(&source).await?.difference(&known) {
        output.row(vec!["user".into(), user.to_string().into(), "password wanted".into()]);
        output.note(format!(
            "the password of {user} cannot be copied; create the user with `weir user set {user}`"
        ));
    }
    if args.dry_run {
        output.note("nothing was changed");
    }
    Ok(output)
}

async fn take_over_acls(
    client: &Client,
    args: &MirrorAccessArgs,
    there: &BTreeSet<Acl>,
    here: &BTreeSet<Acl>,
    output: &mut Output,
) -> Result<(), String> {
    let new: Vec<Acl> = there.difference(here).filter(|acl| !fence::is_fence(acl)).cloned().collect();
    // Cluster ACLs belong to the nodes and administrators of this cluster.
    let is_of_nodes = |acl: &&Acl| acl.resource_type == ResourceType::Cluster.code();
    let gone: Vec<Acl> = match args.exact {
        true => here.difference(there).filter(|acl| !is_of_nodes(acl)).cloned().collect(),
        false => Vec::new(),
    };
    if !args.dry_run {
        admin::acls::create(client, &new).await?;
        admin::acls::delete(client, &gone).await?;
    }
    for (acls, change) in [(&new, "added"), (&gone, "removed")] {
        acls.iter().for_each(|acl| {
            output.row(vec!["permission".into(), admin::acls::in_short(acl).into(), change.into()])
        });
    }
    Ok(())
}

async fn take_over_quotas(
    client: &Client,
    args: &MirrorAccessArgs,
    (there, here): (BTreeSet<Quota>, BTreeSet<Quota>),
    output: &mut Output,
) -> Result<(), String> {
    let is_set = |(entity, key, _): &&Quota| there.iter().any(|(of, name, _)| of == entity && name == key);
    let gone = here.difference(&there).filter(|quota| args.exact && !is_set(quota));
    let changes: Vec<(&Quota, bool)> =
        there.difference(&here).map(|quota| (quota, false)).chain(gone.map(|quota| (quota, true))).collect();
    if !changes.is_empty() && !args.dry_run {
        let request = AlterClientQuotasRequest { entries: entries(&changes), ..Default::default() };
        for entry in client.call_controller(&request).await?.entries {
            check_code("cannot change a quota", entry.error_code, entry.error_message.as_ref())?;
        }
    }
    for ((entity, key, value), remove) in changes {
        let whom: Vec<String> = entity
            .iter()
            .map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("<default>")))
            .collect();
        let what = format!("{key}={} of {}", f64::from_bits(*value), whom.join(" and "));
        output.row(vec!["quota".into(), what.into(), if remove { "removed" } else { "added" }.into()]);
    }
    Ok(())
}

/// One entry per entity, because brokers reject a request with duplicates.
fn entries(changes: &[(&Quota, bool)]) -> Vec<EntryData> {
    let mut by_entity: BTreeMap<_, Vec<OpData>> = BTreeMap::new();
    for ((entity, key, value), remove) in changes {
        let op =
            OpData { key: key.clone(), value: f64::from_bits(*value), remove: *remove, ..Default::default() };
        by_entity.entry(entity).or_default().push(op);
    }
    let part = |(entity_type, entity_name): &(Str, Option<Str>)| EntityData {
        entity_type: entity_type.clone(),
        entity_name: entity_name.clone(),
        ..Default::default()
    };
    let entry = |(entity, ops): (&Vec<_>, _)| EntryData {
        entity: entity.iter().map(part).collect(),
        ops,
        ..Default::default()
    };
    by_entity.into_iter().map(entry).collect()
}

async fn quotas(client: &Client) -> Result<BTreeSet<Quota>, String> {
    let mut quotas = BTreeSet::new();
    for entry in admin::quotas::describe(client).await? {
        let mut entity: Vec<_> =
            entry.entity.iter().map(|part| (part.entity_type.detached(), part.entity_name.clone())).collect();
        entity.sort();
        quotas.extend(
            entry.values.iter().map(|value| (entity.clone(), value.key.detached(), value.value.to_bits())),
        );
    }
    Ok(quotas)
}

/// The SCRAM users of a cluster.
async fn users(client: &Client) -> Result<BTreeSet<Str>, String> {
    Ok(admin::users::list(client).await?.iter().map(|user| user.user.detached()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_of_one_user_are_changed_by_one_entry() {
        let user = |name: &str| vec![(Str::from_static("user"), Some(Str::from(name)))];
        let quota = |name: &str, key: &'static str| (user(name), Str::from_static(key), 5f64.to_bits());
        let quotas = [
            quota("ann", "consumer_byte_rate"),
            quota("bob", "request_percentage"),
            quota("ann", "producer_byte_rate"),
        ];
        let entries = entries(&quotas.iter().map(|quota| (quota, false)).collect::<Vec<_>>());
        let counts = entries.iter().map(|entry| (entry.entity[0].entity_name.clone(), entry.ops.len()));
        assert_eq!(counts.collect::<Vec<_>>(), [(Some(Str::from("ann")), 2), (Some(Str::from("bob")), 1)]);
    }
}
