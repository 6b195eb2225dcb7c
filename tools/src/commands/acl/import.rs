//! `weir acl import`: converts IAM policies for MSK, Kinesis and Firehose to ACLs.

use std::path::PathBuf;

use admin::acls::{create, principal_of, rules};
use admin::client::Client;
use admin::pasted;
use metadata::acls::{Authorizer, WILDCARD};
use protocol::access::Permission;

use self::boundaries::Topics;
use crate::output::{Output, printable};

mod arn;
mod boundaries;
mod conversion;
mod policy;
mod principals;
mod streams;

pub(super) async fn run(
    client: &Client,
    files: &[PathBuf],
    principal: &str,
    iam_principal: Option<&str>,
    cluster: Option<&str>,
    execute: bool,
) -> Result<Output, String> {
    let principal = principal_of(pasted::name(principal))?.to_string();
    if principal.strip_prefix("User:").is_none_or(|name| name.is_empty() || name == WILDCARD) {
        return Err(format!("--principal {principal} is not a single user; use the form User:alice"));
    }
    let mut statements = Vec::new();
    for file in files {
        statements.extend(policy::read(file)?);
    }
    let mut notes = principals::select(&mut statements, iam_principal.map(pasted::name))?;
    let mut conversion = conversion::convert(&statements, cluster.map(pasted::name))?;
    let mut topics = Topics::default();
    if boundaries::depend_on_topics(&conversion) {
        match Box::pin(Topics::read(client)).await {
            Ok(found) => topics = found,
            Err(why) if execute => return Err(why.into()),
            Err(why) => notes.push(format!("the ACLs for existing streams and topics are not shown: {why}")),
        }
    }
    boundaries::apply(&mut conversion, &statements, &topics);
    let [denied, allowed] =
        [Permission::Deny, Permission::Allow].map(|kind| conversion.acls(kind, &principal));
    let mut output = super::shown(denied.iter().chain(&allowed).cloned());
    notes.iter().chain(&conversion.notes).for_each(|note| output.note(printable(note)));
    if output.is_empty() {
        output.failure("nothing was imported, because no statement results in an ACL");
    } else if execute {
        // If the command fails in between, the principal must not have an ALLOW without its DENY.
        create(client, &denied).await?;
        create(client, &allowed).await?;
        // The user may lack the permission to read these settings.
        if let Ok(Authorizer::Standard { super_users, allow_if_no_entry }) = rules(client).await {
            if super_users.iter().any(|user| user.as_str() == principal) {
                output.note(format!("{principal} is in super.users, so ACLs do not restrict it"));
            } else if allow_if_no_entry {
                output.note(
                    "allow.everyone.if.no.acl.found is true, so all users can access resources without ACLs",
                );
            }
        }
    } else {
        output.note("nothing was changed; add --execute to create these ACLs");
    }
    Ok(output)
}

#[cfg(test)]
mod tests;
