//! CreateAcls and DeleteAcls (KIP-140).

use std::collections::BTreeSet;

use metadata::acls::{Acl, HostPattern, WILDCARD, id_of_mirror, record};
use metadata::{Record, acls};
use protocol::access::{Operation, PatternType, Permission, Resource, ResourceType};
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::create_acls_response::AclCreationResult;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    RemoveAccessControlEntryRecord,
};
use protocol::{ErrorCode, Str, bounds};

use super::{Context, Decision, Random, Refusal, code_and_message};

/// CreateAcls: creates or rejects each entry separately. Creating an existing entry succeeds.
pub fn create_acls(
    context: &Context<'_>,
    request: &CreateAclsRequest,
    random: &mut Random<'_>,
) -> Decision<CreateAclsResponse> {
    let (mut records, mut results, mut new) = (Vec::new(), Vec::new(), BTreeSet::new());
    for creation in &request.creations {
        let acl = check(creation).and_then(|acl| {
            // A mirror copies every entry, because omitting a DENY entry would grant access.
            if request.mirror.is_empty() && !context.image.acls.contains(&acl) {
                check_host(context, &acl.host)?;
            }
            let fits = records.len() < bounds::CONTROLLER_PROPOSAL_RECORDS_MAX;
            let message = "Too many entries for one request.";
            if fits { Ok(acl) } else { Err(Refusal::new(ErrorCode::PolicyViolation, message)) }
        });
        let (error_code, error_message) = code_and_message(&acl);
        // Kafka returns an empty message on success.
        let error_message = error_message.or(Some(Str::default()));
        results.push(AclCreationResult { error_code, error_message });
        if let Ok(acl) = acl
            && !context.image.acls.contains(&acl)
            && new.insert(acl.clone())
        {
            let id = match request.mirror.as_str() {
                "" => random.uuid(),
                mirror => id_of_mirror(mirror, random.uuid()),
            };
            records.push(Record::from(record(id, &acl)));
        }
    }
    Decision { records, response: CreateAclsResponse { results, ..Default::default() } }
}

fn check(creation: &AclCreation) -> Result<Acl, Refusal> {
    let invalid = |message: String| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let kind = ResourceType::from_code(creation.resource_type);
    let name = &creation.resource_name;
    if kind == Some(ResourceType::Cluster) && ![Resource::CLUSTER.name, WILDCARD].contains(&name.as_str()) {
        return invalid(format!(
            "The only valid name for the CLUSTER resource is {}",
            Resource::CLUSTER.name
        ));
    }
    if name.is_empty() {
        return invalid("Invalid empty resource name".to_owned());
    }
    if kind.is_none() {
        return invalid(format!("Invalid resourceType {}", creation.resource_type));
    }
    if PatternType::from_code(creation.resource_pattern_type).is_none() {
        return invalid(format!("Invalid patternType {}", creation.resource_pattern_type));
    }
    if Operation::from_code(creation.operation).is_none() {
        return invalid(format!("Invalid operation {}", creation.operation));
    }
    if Permission::from_code(creation.permission_type).is_none() {
        return invalid(format!("Invalid permissionType {}", creation.permission_type));
    }
    if !creation.principal.contains(':') {
        let principal = &creation.principal;
        return invalid(format!(
            "Could not parse principal from `{principal}` (no colon is present separating the principal type from the principal name)"
        ));
    }
    Ok(Acl {
        resource_type: creation.resource_type,
        resource_name: name.clone(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.clone(),
        host: creation.host.clone(),
        operation: creation.operation,
        permission_type: creation.permission_type,
    })
}

/// Checks the host of a new entry (KIP-1276). Stored networks apply at every level, because earlier releases of Weir
/// accepted them.
fn check_host(context: &Context<'_>, host: &str) -> Result<(), Refusal> {
    if host.is_empty() {
        return Err(Refusal::new(ErrorCode::InvalidRequest, "The host is empty. Use * for all hosts."));
    }
    if !host.contains('/') {
        return Ok(());
    }
    if !context.level().has_cidr_acls() {
        let message = "A network as the host of an ACL requires metadata.version 4.4-IV1. Run `weir cluster features \
                       set metadata.version=4.4`.";
        return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
    }
    if HostPattern::parse(host) == HostPattern::Nowhere {
        let message = "The host is not a valid network, such as 10.0.0.0/8 or fd00::/16.";
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

/// DeleteAcls: each filter deletes the entries it matches. An entry that matches two filters is reported for both.
pub fn delete_acls(
    context: &Context<'_>,
    request: &DeleteAclsRequest,
) -> Result<Decision<DeleteAclsResponse>, Refusal> {
    let (mut removed, mut filter_results) = (BTreeSet::new(), Vec::new());
    for filter in &request.filters {
        if !has_known_codes(filter) {
            filter_results.push(DeleteAclsFilterResult {
                error_code: ErrorCode::InvalidRequest.code(),
                error_message: Some(Str::from_static("The filter has an unknown type or operation.")),
                ..Default::default()
            });
            continue;
        }
        let found: Vec<_> = context
            .image
            .acls
            .iter()
            .filter(|(_, acl)| acls::AclFilter::of_deletion(filter).matches(acl))
            .collect();
        removed.extend(found.iter().map(|(id, _)| *id));
        let matching_acls = found.into_iter().map(|(_, acl)| matching(acl)).collect();
        filter_results.push(DeleteAclsFilterResult {
            matching_acls,
            error_message: None,
            ..Default::default()
        });
    }
    if removed.len() > bounds::CONTROLLER_PROPOSAL_RECORDS_MAX {
        let message = format!(
            "Cannot remove more than {} acls in a single delete operation.",
            bounds::CONTROLLER_PROPOSAL_RECORDS_MAX
        );
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let remove = |id| Record::from(RemoveAccessControlEntryRecord { id, ..Default::default() });
    let records = removed.into_iter().map(remove).collect();
    Ok(Decision { records, response: DeleteAclsResponse { filter_results, ..Default::default() } })
}

fn has_known_codes(filter: &DeleteAclsFilter) -> bool {
    let (resource, pattern) = (filter.resource_type_filter, filter.pattern_type_filter);
    (resource == acls::ANY || ResourceType::from_code(resource).is_some())
        && ([acls::ANY, acls::MATCH].contains(&pattern) || PatternType::from_code(pattern).is_some())
        && (filter.operation == acls::ANY || Operation::from_code(filter.operation).is_some())
        && (filter.permission_type == acls::ANY || Permission::from_code(filter.permission_type).is_some())
}

fn matching(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_code: ErrorCode::None.code(),
        error_message: None,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    }
}
