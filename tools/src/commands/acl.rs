//! `weir acl`: lists, adds, removes, imports and checks ACLs, with the options of `kafka-acls`.

use std::collections::{BTreeMap, BTreeSet};

use admin::acls::{
    AclNames, Policy, all, check_host, check_operation, create, describe, explain, operation_of,
    principal_of, rules,
};
use admin::client::{Client, check_code};
use admin::deliveries::operations::{default_dead_letter_topic, resend_group_of, transformed_topic};
use admin::pasted;
use metadata::acls::{self, Acl, MATCH, Requester, WILDCARD};
use metadata::deliveries;
use protocol::Str;
use protocol::access::{Operation, PatternType, Permission, Principal, Resource, ResourceType};
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::{DeleteAclsRequest, DescribeAclsRequest};

use crate::cli::{AclChangeArgs, AclCommand, AclPattern, AclResources};
use crate::output::Output;

mod effects;
mod import;

const COLUMNS: [&str; 7] =
    ["resource_type", "resource_name", "pattern_type", "principal", "host", "operation", "permission"];

/// Runs the command and returns its output.
pub async fn run(client: Client, command: AclCommand) -> Result<Output, String> {
    match command {
        AclCommand::List { resources, principal } => {
            let (resources, principal) = (resources.trimmed(), principal.as_deref().map(pasted::name));
            let named = named(&resources);
            let mut found = BTreeSet::new();
            for filter in filters(&named, resources.resource_pattern_type, principal) {
                found.extend(describe(&client, filter).await?);
            }
            Ok(shown(found))
        }
        AclCommand::Add(args) => add(&client, &args.trimmed()).await,
        AclCommand::Remove(args) => remove(&client, args).await,
        AclCommand::Import { files, principal, iam_principal, cluster, execute, .. } => {
            import::run(&client, &files, &principal, iam_principal.as_deref(), cluster.as_deref(), execute)
                .await
        }
        AclCommand::Check { principal, operation, resources, host } => {
            let requested =
                (principal_of(pasted::name(&principal))?, operation_of(pasted::name(&operation))?);
            check(&client, requested, &named(&resources.trimmed()), host).await
        }
    }
}

/// The resources given in the options.
fn named(resources: &AclResources) -> Vec<(ResourceType, String)> {
    let all = [
        (ResourceType::Topic, &resources.topics),
        (ResourceType::Group, &resources.groups),
        (ResourceType::TransactionalId, &resources.transactional_ids),
        (ResourceType::DelegationToken, &resources.delegation_tokens),
        (ResourceType::User, &resources.user_principals),
    ];
    let of_names =
        all.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.clone())));
    let cluster = resources.cluster.then(|| (ResourceType::Cluster, Resource::CLUSTER.name.to_owned()));
    of_names.chain(cluster).collect()
}

fn filters(
    named: &[(ResourceType, String)],
    pattern: AclPattern,
    principal: Option<&str>,
) -> Vec<DescribeAclsRequest> {
    let filter = |kind: i8, name: Option<&String>, pattern_type_filter: i8| DescribeAclsRequest {
        resource_type_filter: kind,
        resource_name_filter: name.map(|name| Str::from(name.as_str())),
        pattern_type_filter,
        principal_filter: principal.map(Str::from),
        host_filter: None,
        operation: acls::ANY,
        permission_type: acls::ANY,
        ..Default::default()
    };
    match named.is_empty() {
        true => vec![filter(acls::ANY, None, acls::ANY)],
        false => named.iter().map(|(kind, name)| filter(kind.code(), Some(name), code_of(pattern))).collect(),
    }
}

fn code_of(pattern: AclPattern) -> i8 {
    match pattern {
        AclPattern::Literal => PatternType::Literal.code(),
        AclPattern::Prefixed => PatternType::Prefixed.code(),
        AclPattern::Match => MATCH,
        AclPattern::Any => acls::ANY,
    }
}

fn shown(entries: impl IntoIterator<Item = Acl>) -> Output {
    let mut output = Output::new(&COLUMNS);
    for acl in entries {
        let AclNames { kind, pattern, operation, permission } = AclNames::of(&acl);
        output.row(vec![
            kind.into(),
            acl.resource_name.to_string().into(),
            pattern.into(),
            acl.principal.to_string().into(),
            acl.host.to_string().into(),
            operation.into(),
            permission.into(),
        ]);
    }
    output
}

/// Operations by the type and name of a resource, and the code of a pattern type.
type Rights = BTreeMap<(ResourceType, String, i8), BTreeSet<Operation>>;

/// The requested operations for each resource.
fn rights(args: &AclChangeArgs) -> Result<Rights, String> {
    let requested =
        args.operations.iter().map(|text| operation_of(text)).collect::<Result<BTreeSet<_>, _>>()?;
    let mut rights = rights_of_delivery(args)?;
    let pattern = code_of(args.resources.resource_pattern_type);
    let reads = args.consumer || args.delivery.is_some();
    for (kind, name) in named(&args.resources) {
        let consumes = if kind == ResourceType::Topic { reads } else { args.consumer };
        let of_roles = operations_of_role(kind, args.producer, consumes);
        let mut operations = requested.clone();
        operations.extend(of_roles);
        if operations.is_empty() && !is_role(args) {
            operations.insert(Operation::All);
        }
        operations.iter().try_for_each(|operation| check_operation(kind, *operation))?;
        rights.entry((kind, name, pattern)).or_default().extend(operations);
    }
    if args.idempotent {
        let cluster = (ResourceType::Cluster, Resource::CLUSTER.name.to_owned(), pattern);
        rights.entry(cluster).or_default().insert(Operation::IdempotentWrite);
    }
    match rights.is_empty() {
        true => Err(
            "no resource given; use --topic, --group, --cluster, --transactional-id or another resource option"
                .to_owned(),
        ),
        false => Ok(rights),
    }
}

/// What a producer, a consumer or both need on a resource.
pub(crate) fn operations_of_role(kind: ResourceType, produces: bool, consumes: bool) -> &'static [Operation] {
    use Operation::{Create, Describe, Read, Write};
    match kind {
        ResourceType::Topic if produces && consumes => &[Write, Describe, Create, Read],
        ResourceType::Topic if produces => &[Write, Describe, Create],
        ResourceType::Topic if consumes => &[Read, Describe],
        ResourceType::Group if consumes => &[Read],
        ResourceType::TransactionalId if produces => &[Write, Describe],
        _ => &[],
    }
}

fn is_role(args: &AclChangeArgs) -> bool {
    args.producer || args.consumer || args.delivery.is_some()
}

/// What the owner of `--delivery` needs besides its topic, including resends and the deletion of its groups.
fn rights_of_delivery(args: &AclChangeArgs) -> Result<Rights, String> {
    use Operation::{AlterConfigs, Create, Delete, Read, Write};
    let Some(name) = &args.delivery else { return Ok(Rights::new()) };
    deliveries::check_name(name)?;
    let (literal, prefixed) = (PatternType::Literal.code(), PatternType::Prefixed.code());
    let group = deliveries::group_of(name);
    let letters = args.dead_letter_topic.clone().unwrap_or_else(|| default_dead_letter_topic(name));
    Ok(Rights::from([
        ((ResourceType::TransactionalId, format!("{group}."), prefixed), [Write].into()),
        ((ResourceType::Group, group, literal), [Read, AlterConfigs, Delete].into()),
        ((ResourceType::Group, resend_group_of(name), literal), [Read, Delete].into()),
        ((ResourceType::Topic, transformed_topic(name), literal), [Read, Write, Create].into()),
        ((ResourceType::Topic, letters, literal), [Read, Write, Create].into()),
    ]))
}

/// Each combination of principal, host and permission type in the options.
fn subjects(args: &AclChangeArgs) -> Result<Vec<(Principal, Str, Permission)>, String> {
    let mut subjects = Vec::new();
    for (permission, principals, hosts) in [
        (Permission::Allow, &args.allow_principals, &args.allow_hosts),
        (Permission::Deny, &args.deny_principals, &args.deny_hosts),
    ] {
        let any = [WILDCARD.to_owned()];
        let hosts: &[String] = if hosts.is_empty() { &any } else { hosts };
        for (principal, host) in principals.iter().flat_map(|p| hosts.iter().map(move |host| (p, host))) {
            check_host(host)?;
            subjects.push((principal_of(principal)?, Str::from(host.as_str()), permission));
        }
    }
    Ok(subjects)
}

fn entries(args: &AclChangeArgs) -> Result<Vec<Acl>, String> {
    let pattern = args.resources.resource_pattern_type;
    if !matches!(pattern, AclPattern::Literal | AclPattern::Prefixed) {
        return Err("--resource-pattern-type must be literal or prefixed for a new ACL".to_owned());
    }
    let subjects = subjects(args)?;
    if subjects.is_empty() {
        return Err("no principal given; use --allow-principal User:alice or --deny-principal".to_owned());
    }
    let mut entries = Vec::new();
    for ((kind, name, pattern), operations) in rights(args)? {
        for (operation, (principal, host, permission)) in
            operations.iter().flat_map(|operation| subjects.iter().map(move |subject| (operation, subject)))
        {
            // The cluster resource has a fixed name.
            let pattern = if kind == ResourceType::Cluster { PatternType::Literal.code() } else { pattern };
            entries.push(Acl {
                resource_type: kind.code(),
                resource_name: Str::from(name.as_str()),
                pattern_type: pattern,
                principal: Str::from(principal.to_string()),
                host: host.clone(),
                operation: operation.code(),
                permission_type: permission.code(),
            });
        }
    }
    Ok(entries)
}

async fn add(client: &Client, args: &AclChangeArgs) -> Result<Output, String> {
    let new = entries(args)?;
    if args.dry_run {
        let before = all(client).await?;
        let after = before.iter().chain(&new).cloned().collect::<BTreeSet<_>>();
        return effects::show(&rules(client).await?, before, after);
    }
    create(client, &new).await?;
    let mut output = shown(new);
    for (principal, ..) in subjects(args)?.iter().filter(|(principal, ..)| !principal.is_of_client()) {
        output.note(format!(
            "no client has the principal {principal}; client principals have the form User:NAME"
        ));
    }
    let AclResources { topics, groups, transactional_ids, .. } = &args.resources;
    let names = topics.iter().chain(groups).chain(transactional_ids);
    names.clone().filter_map(|name| star_hint(name)).for_each(|hint| output.note(hint));
    // The subject of a certificate has commas too.
    let principals =
        args.allow_principals.iter().chain(&args.deny_principals).filter(|it| it.contains(",User:"));
    for name in names.filter(|it| it.contains(',')).chain(principals) {
        output.note(format!("{name} counts as one name; repeat the option to give several"));
    }
    Ok(output)
}

/// `orders*` is a literal name, not a pattern, and no topic can have it.
fn star_hint(name: &str) -> Option<String> {
    let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty())?;
    Some(format!(
        "{name} does not match names that begin with {prefix}; to match them, use the name {prefix} and add --resource-pattern-type prefixed"
    ))
}

async fn remove(client: &Client, args: AclChangeArgs) -> Result<Output, String> {
    let before = all(client).await?;
    let is_dry_run = args.dry_run;
    let filters = removed_of(&before, args)?;
    if is_dry_run {
        let goes = |acl: &Acl| filters.iter().any(|filter| matches(filter, acl));
        let after = before.iter().filter(|acl| !goes(acl)).cloned().collect::<BTreeSet<_>>();
        return effects::show(&rules(client).await?, before, after);
    }
    let response = client.call_controller(&DeleteAclsRequest { filters, ..Default::default() }).await?;
    let mut gone = BTreeSet::new();
    for result in response.filter_results {
        check_code("cannot delete ACLs", result.error_code, result.error_message.as_ref())?;
        gone.extend(result.matching_acls.into_iter().map(|acl| Acl {
            resource_type: acl.resource_type,
            resource_name: acl.resource_name,
            pattern_type: acl.pattern_type,
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation,
            permission_type: acl.permission_type,
        }));
    }
    let mut output = shown(gone);
    if output.is_empty() {
        output.note("no ACL matches; `weir acl list` shows the existing ACLs");
    }
    Ok(output)
}

/// Uses the untrimmed names if they match an ACL, because earlier releases created ACLs with white space around names.
fn removed_of(before: &[Acl], args: AclChangeArgs) -> Result<Vec<DeleteAclsFilter>, String> {
    match removed(&args) {
        Ok(typed) if before.iter().any(|acl| typed.iter().any(|filter| matches(filter, acl))) => Ok(typed),
        _ => removed(&args.trimmed()),
    }
}

/// Builds the delete filters. An omitted principal or operation matches any.
fn removed(args: &AclChangeArgs) -> Result<Vec<DeleteAclsFilter>, String> {
    let subjects = subjects(args)?;
    let is_any_operation = args.operations.is_empty() && !is_role(args);
    let has_host = |hosts: &[String]| !hosts.is_empty();
    let mut filters = Vec::new();
    for ((kind, name, pattern), operations) in rights(args)? {
        let operations: Vec<i8> = match is_any_operation && kind != ResourceType::Cluster
            || operations.contains(&Operation::All) && args.operations.is_empty()
        {
            true => vec![acls::ANY],
            false => operations.iter().map(|operation| operation.code()).collect(),
        };
        let filter = |operation: i8| DeleteAclsFilter {
            resource_type_filter: kind.code(),
            resource_name_filter: Some(Str::from(name.as_str())),
            pattern_type_filter: pattern,
            principal_filter: None,
            host_filter: None,
            operation,
            permission_type: acls::ANY,
            ..Default::default()
        };
        for operation in operations {
            if subjects.is_empty() {
                filters.push(filter(operation));
            }
            filters.extend(subjects.iter().map(|(principal, host, permission)| {
                let hosts =
                    if *permission == Permission::Allow { &args.allow_hosts } else { &args.deny_hosts };
                DeleteAclsFilter {
                    principal_filter: Some(Str::from(principal.to_string())),
                    host_filter: has_host(hosts).then(|| host.clone()),
                    permission_type: permission.code(),
                    ..filter(operation)
                }
            }));
        }
    }
    Ok(filters)
}

fn matches(filter: &DeleteAclsFilter, acl: &Acl) -> bool {
    acls::AclFilter::of_deletion(filter).matches(acl)
}

async fn check(
    client: &Client,
    (principal, operation): (Principal, Operation),
    named: &[(ResourceType, String)],
    address: std::net::IpAddr,
) -> Result<Output, String> {
    if named.is_empty() {
        return Err(
            "no resource given; use --topic, --group, --cluster or another resource option".to_owned()
        );
    }
    let names: Vec<String> = named.iter().map(|(_, name)| name.clone()).collect();
    let policy = Policy::read(client, &names).await?;
    let mut output = Output::new(&["resource_type", "resource_name", "allowed", "because"]);
    for (kind, name) in named {
        let resource = Resource { resource_type: *kind, name };
        let reason = policy.reason(Requester { principal: &principal, address }, operation, resource);
        output.row(vec![
            kind.name().into(),
            name.as_str().into(),
            reason.is_allowed().into(),
            explain(&reason).into(),
        ]);
    }
    Ok(output)
}

#[cfg(test)]
mod tests;
