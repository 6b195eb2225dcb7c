//! Reads, creates and deletes ACLs, and explains the authorizer's decisions.

use std::collections::{BTreeMap, BTreeSet};

use metadata::acls::{self, Acl, Acls, Authorizer, Reason, Requester};
use metadata::copying;
use protocol::ErrorCode;
use protocol::access::{Operation, PatternType, Permission, Principal, Resource, ResourceType};
use protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

use crate::client::Client;
use crate::configs::{EntityKind, describe_request};
use crate::error::{check, check_resource};
use crate::{AdminError, ErrorKind};

/// The names of an ACL's numeric codes.
pub struct AclNames {
    pub kind: &'static str,
    pub pattern: &'static str,
    pub operation: &'static str,
    pub permission: &'static str,
}

impl AclNames {
    pub fn of(acl: &Acl) -> AclNames {
        AclNames {
            kind: ResourceType::from_code(acl.resource_type).map_or("UNKNOWN", ResourceType::name),
            pattern: PatternType::from_code(acl.pattern_type).map_or("UNKNOWN", PatternType::name),
            operation: Operation::from_code(acl.operation).map_or("UNKNOWN", Operation::name),
            permission: Permission::from_code(acl.permission_type).map_or("UNKNOWN", Permission::name),
        }
    }
}

pub fn principal_of(text: &str) -> Result<Principal, AdminError> {
    Principal::parse(text).ok_or_else(|| {
        AdminError::new(ErrorKind::Invalid, format!("invalid principal {text:?}; did you mean User:{text}?"))
    })
}

pub fn operation_of(text: &str) -> Result<Operation, AdminError> {
    let all = Operation::ALL_OF_THEM.map(Operation::name).join(", ");
    Operation::from_name(text).ok_or_else(|| {
        AdminError::new(ErrorKind::Invalid, format!("unknown operation {text:?}; expected one of {all}"))
    })
}

/// Fails if the operation has no meaning for this type of resource.
pub fn check_operation(kind: ResourceType, operation: Operation) -> Result<(), AdminError> {
    if operation == Operation::All || kind.operations().contains(&operation) {
        return Ok(());
    }
    let possible: Vec<&str> = kind.operations().iter().map(|operation| operation.name()).collect();
    let (kind, operation, possible) = (kind.name(), operation.name(), possible.join(", "));
    Err(AdminError::new(
        ErrorKind::Invalid,
        format!("operation {operation} does not apply to a {kind}; expected one of ALL, {possible}"),
    ))
}

/// Fails if no address can match the host of an ACL.
pub fn check_host(host: &str) -> Result<(), AdminError> {
    if acls::HostPattern::parse(host) == acls::HostPattern::Nowhere {
        return Err(AdminError::new(
            ErrorKind::Invalid,
            format!("invalid host {host:?}; expected an address such as 10.0.0.1, 10.0.0.0/8 or *"),
        ));
    }
    Ok(())
}

pub async fn describe(client: &Client, filter: DescribeAclsRequest) -> Result<Vec<Acl>, AdminError> {
    read(client.call(&filter).await?)
}

fn read(response: DescribeAclsResponse) -> Result<Vec<Acl>, AdminError> {
    check("cannot list ACLs", response.error_code, response.error_message.as_ref())?;
    Ok(acls::described_entries(response).collect())
}

pub async fn all(client: &Client) -> Result<Vec<Acl>, AdminError> {
    describe(client, acls::all_entries()).await
}

/// All ACLs of a cluster, or `None` if it has no authorizer.
pub async fn all_if_any(client: &Client) -> Result<Option<BTreeSet<Acl>>, AdminError> {
    let response = client.call(&acls::all_entries()).await?;
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::SecurityDisabled => Ok(None),
        _ => read(response).map(|entries| Some(entries.into_iter().collect())),
    }
}

/// Formats an ACL as one line.
pub fn in_short(acl: &Acl) -> String {
    let kind = ResourceType::from_code(acl.resource_type).map_or("?", ResourceType::name);
    let pattern = if acl.pattern_type == PatternType::Prefixed.code() { "*" } else { "" };
    let operation = Operation::from_code(acl.operation).map_or("?", Operation::name);
    let permission = Permission::from_code(acl.permission_type).map_or("?", Permission::name);
    let (name, principal, host) = (&acl.resource_name, &acl.principal, &acl.host);
    format!("{permission} {operation} on {kind} {name}{pattern} to {principal} from {host}")
}

/// Creates ACLs. Existing ones are unchanged.
pub async fn create(client: &Client, entries: &[Acl]) -> Result<(), AdminError> {
    for request in copying::acl_creations(entries) {
        for result in client.call_controller(&request).await?.results {
            check("cannot create an ACL", result.error_code, result.error_message.as_ref())?;
        }
    }
    Ok(())
}

/// Deletes exactly these ACLs.
pub async fn delete(client: &Client, entries: &[Acl]) -> Result<(), AdminError> {
    for request in copying::acl_deletions(entries) {
        for result in client.call_controller(&request).await?.filter_results {
            check("cannot delete an ACL", result.error_code, result.error_message.as_ref())?;
        }
    }
    Ok(())
}

/// Reads the authorizer settings from the first broker that responds.
pub async fn rules(client: &Client) -> Result<Authorizer, AdminError> {
    let mut found = Err(AdminError::new(ErrorKind::Unavailable, "no broker is alive"));
    for broker in client.metadata(Some(&[])).await?.brokers {
        found = rules_of_broker(client, broker.node_id).await;
        if found.is_ok() {
            break;
        }
    }
    found
}

async fn rules_of_broker(client: &Client, broker: i32) -> Result<Authorizer, AdminError> {
    let names = ["authorizer.class.name", "super.users", "allow.everyone.if.no.acl.found"];
    let request = describe_request(EntityKind::Broker, [broker.to_string().into()], &names);
    let mut settings = BTreeMap::new();
    for result in client.call_broker(broker, &request).await?.results {
        check_resource(&format!("broker {broker}"), result.error_code, result.error_message.as_ref())?;
        let values = result
            .configs
            .into_iter()
            .filter_map(|config| Some((config.name.to_string(), config.value?.to_string())));
        settings.extend(values);
    }
    // The broker has an authorizer or super users that Weir cannot evaluate.
    security::rules(&settings)
        .map_err(|why| AdminError::new(ErrorKind::Unsupported, why).about(format!("broker {broker}")))
}

/// Everything from which the authorizer decides.
pub struct Policy {
    rules: Authorizer,
    acls: Acls,
}

impl Policy {
    /// `topics` are those that the caller will ask about.
    pub async fn read(client: &Client, topics: &[String]) -> Result<Policy, AdminError> {
        let rules = rules(client).await?;
        let mut acls = match rules {
            Authorizer::None => Acls::default(),
            Authorizer::Standard { .. } => Acls::of(all(client).await?),
        };
        for (topic, uses) in crate::ownership::read(client, topics).await?.uses {
            acls.set_stream(&topic, uses.contains(&crate::ownership::Use::Stream));
        }
        Ok(Policy { rules, acls })
    }

    /// Decides with the same function as the brokers.
    pub fn reason(
        &self,
        requester: Requester<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Reason<'_> {
        acls::reason(&self.acls, &self.rules, requester, operation, resource)
    }
}

/// Says why an operation is allowed or denied.
pub fn explain(reason: &Reason<'_>) -> String {
    match reason {
        Reason::NoAuthorizer => "authorizer.class.name is not set, so all operations are allowed".to_owned(),
        Reason::SuperUser => "the principal is in super.users".to_owned(),
        Reason::NotAmongEntries => "the resource has ACLs, but none allows the operation".to_owned(),
        Reason::SavedRecords => {
            "saved records need an ACL for their topic or for the prefix _weir_saved_".to_owned()
        }
        Reason::NoEntry { is_allowed } => {
            format!("the resource has no ACL, and allow.everyone.if.no.acl.found={is_allowed}")
        }
        Reason::Entry(acl) => {
            let permission = if reason.is_allowed() { "allows" } else { "denies" };
            let operation = Operation::from_code(acl.operation).map_or("?", Operation::name);
            let pattern =
                if acl.pattern_type == PatternType::Prefixed.code() { "names beginning with " } else { "" };
            let (name, principal, host) = (&acl.resource_name, &acl.principal, &acl.host);
            format!("an ACL {permission} {operation} on {pattern}{name} to {principal} from {host}")
        }
    }
}
