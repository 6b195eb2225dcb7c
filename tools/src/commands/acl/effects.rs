//! Computes which principals gain or lose permissions through an ACL change. `--dry-run` shows the result, so that
//! operators do not lock themselves out.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use metadata::acls::{Acl, Acls, Authorizer, HostPattern, Requester, WILDCARD, authorize};
use protocol::access::{PatternType, Principal, Resource, ResourceType};

use crate::output::Output;

/// Represents every principal that appears in no ACL.
const OTHER_USER: &str = "User:<anybody else>";
/// Represents every resource name that appears in no ACL.
const OTHER_NAME: &str = "<any other>";

/// One row for each permission that a principal loses or gains.
pub(super) fn show(rules: &Authorizer, before: Vec<Acl>, after: BTreeSet<Acl>) -> Result<Output, String> {
    let all: BTreeSet<&Acl> = before.iter().chain(&after).collect();
    let changed: Vec<&Acl> =
        all.iter().copied().filter(|acl| before.contains(acl) != after.contains(acl)).collect();
    let everybody = all.iter().map(|acl| acl.principal.as_str()).filter(|text| *text != "User:*");
    let everybody: BTreeSet<&str> = everybody.chain([OTHER_USER]).collect();
    let addresses: BTreeSet<IpAddr> = all.iter().map(|acl| address_in(&acl.host)).collect();
    let resources: BTreeSet<(i8, String)> = changed.iter().flat_map(|acl| resources_of(acl, &all)).collect();
    let mut output =
        Output::new(&["principal", "host", "operation", "resource_type", "resource_name", "change"]);
    let (old, new) = (Acls::of(before.iter().cloned()), Acls::of(after.iter().cloned()));
    for text in everybody {
        let principal = Principal::parse(text).ok_or_else(|| format!("invalid principal {text:?}"))?;
        for (code, name) in &resources {
            let Some(kind) = ResourceType::from_code(*code) else { continue };
            let resource = Resource { resource_type: kind, name };
            for (operation, address) in
                kind.operations().iter().flat_map(|o| addresses.iter().map(move |a| (*o, *a)))
            {
                let may = |acls| {
                    authorize(acls, rules, Requester { principal: &principal, address }, operation, resource)
                };
                let change = match (may(&old), may(&new)) {
                    (true, false) => "loses",
                    (false, true) => "gains",
                    _ => continue,
                };
                let host = if address == SOMEWHERE { WILDCARD.to_owned() } else { address.to_string() };
                let operation = operation.name();
                output.row(vec![
                    text.into(),
                    host.into(),
                    operation.into(),
                    kind.name().into(),
                    name.as_str().into(),
                    change.into(),
                ]);
            }
        }
    }
    if output.is_empty() {
        output.note("no principal would lose or gain a permission");
    }
    output.note_dry_run();
    Ok(output)
}

/// Represents every host that appears in no ACL.
const SOMEWHERE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// An address that matches the host pattern of an ACL.
fn address_in(host: &str) -> IpAddr {
    match HostPattern::parse(host) {
        HostPattern::Network { address, .. } => address,
        HostPattern::Any | HostPattern::Nowhere => SOMEWHERE,
    }
}

/// The resource names that an ACL matches, among its own and those of other ACLs.
fn resources_of(acl: &Acl, all: &BTreeSet<&Acl>) -> BTreeSet<(i8, String)> {
    let is_prefix = acl.pattern_type == PatternType::Prefixed.code();
    let is_wildcard = !is_prefix && acl.resource_name == *WILDCARD;
    let others = all.iter().filter(|other| other.resource_type == acl.resource_type);
    let names = others.map(|other| other.resource_name.to_string()).filter(|name| name != WILDCARD);
    let concerned =
        names.filter(|name| is_wildcard || is_prefix && name.starts_with(acl.resource_name.as_str()));
    let own = if is_wildcard { OTHER_NAME.to_owned() } else { acl.resource_name.to_string() };
    concerned.chain([own]).map(|name| (acl.resource_type, name)).collect()
}
