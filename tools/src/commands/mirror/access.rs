//! `weir mirror access`: copies ACLs and quotas from the source cluster.
//!
//! Kafka does not export credentials, so the command lists the SCRAM users that the operator must recreate.

use std::collections::BTreeSet;

use admin::client::Client;
use admin::mirrors::fence;
use admin::quotas;
use metadata::{Acl, copying};
use protocol::Str;
use protocol::access::ResourceType;

use super::connect_source;
use crate::cli::MirrorAccessArgs;
use crate::output::Output;

pub(super) async fn run(client: &Client, args: MirrorAccessArgs) -> Result<Output, String> {
    let source = connect_source(client, &args.from).await?;
    let mut output = Output::new(&["kind", "what", "change"]);
    let (there, here) = (admin::acls::all_if_any(&source).await?, admin::acls::all_if_any(client).await?);
    match (there, here) {
        (None, _) => output.note("the source has no authorizer, so there are no ACLs to copy"),
        (Some(there), None) if !there.is_empty() => output
            .failure("cannot copy the ACLs of the source: authorizer.class.name is not set in this cluster"),
        (Some(there), here) => {
            let fenced = fence::find(client, &source).await?.fenced;
            take_over_acls(client, &args, (&there, &fenced), &here.unwrap_or_default(), &mut output).await?;
        }
    }
    take_over_quotas(client, &args, &source, &mut output).await?;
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
    (there, fenced): (&BTreeSet<Acl>, &BTreeSet<Str>),
    here: &BTreeSet<Acl>,
    output: &mut Output,
) -> Result<(), String> {
    // Cluster ACLs belong to the nodes and administrators of this cluster.
    let is_removable = |acl: &Acl| args.exact && acl.resource_type != ResourceType::Cluster.code();
    let (mut new, gone) = copying::acl_changes(here, there, is_removable);
    new.retain(|acl| !copying::is_fence(acl) || !fenced.contains(&acl.resource_name));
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
    source: &Client,
    output: &mut Output,
) -> Result<(), String> {
    let (there, here) = (quotas::all(source).await?, quotas::all(client).await?);
    let changes = copying::quota_changes(&here, &there, |_| args.exact);
    if !args.dry_run {
        quotas::change(client, &changes).await?;
    }
    for (key @ (entity, name), limit) in &changes {
        let (limit, change) = limit.map_or_else(|| (here[key], "removed"), |limit| (limit, "added"));
        let what = format!("{name}={limit} of {}", copying::entity_label(entity));
        output.row(vec!["quota".into(), what.into(), change.into()]);
    }
    Ok(())
}

/// The SCRAM users of a cluster.
async fn users(client: &Client) -> Result<BTreeSet<Str>, String> {
    Ok(admin::users::list(client).await?.iter().map(|user| user.user.detached()).collect())
}
