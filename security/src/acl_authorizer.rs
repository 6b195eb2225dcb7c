//! The node's authorizer: applies `authorizer.class.name` and related settings to the ACLs in the metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::acls::{self, Authorizer as Rules, Requester};
use protocol::{ApiKey, Str};
use wire::{Context, Operation, Resource, ResourceType};

use crate::Metadata;

const CLASS: &str = "authorizer.class.name";
/// The class name of Kafka's KRaft authorizer. The package name is ignored.
const STANDARD: &str = "StandardAuthorizer";

/// Parses this node's authorizer settings.
///
/// # Errors
/// The class is not Kafka's standard authorizer.
pub fn rules(properties: &BTreeMap<String, String>) -> Result<Rules, String> {
    let value = |name: &str| properties.get(name).map_or("", |value| value.trim());
    let class = value(CLASS);
    if class.is_empty() {
        return Ok(Rules::None);
    }
    if class.rsplit('.').next() != Some(STANDARD) {
        return Err(format!(
            "{CLASS}: {class} cannot be loaded; org.apache.kafka.metadata.authorizer.{STANDARD} is built in"
        ));
    }
    let users = value("super.users").split(';').map(str::trim).filter(|user| !user.is_empty());
    let super_users: Vec<Str> = users.map(Str::from).collect();
    if let Some(user) = super_users.iter().find(|user| !user.contains(':')) {
        return Err(format!(
            "super.users: {user:?} is not a valid principal; write User:{user}, and separate principals with \
             semicolons"
        ));
    }
    let allow_if_no_entry = value("allow.everyone.if.no.acl.found").eq_ignore_ascii_case("true");
    Ok(Rules::Standard { super_users, allow_if_no_entry })
}

/// Authorizes requests against the current metadata.
pub(crate) struct AclAuthorizer {
    pub(crate) rules: Rules,
    pub(crate) metadata: Arc<dyn Metadata>,
    /// Whether it serves the listeners of a controller.
    pub(crate) is_of_controller: bool,
    pub(crate) audit_topic: Option<String>,
}

fn requester(context: &Context) -> Requester<'_> {
    Requester { principal: &context.principal, address: context.client_ip() }
}

impl AclAuthorizer {
    /// What a broker does for the cluster, its schema registry or its audit log. ClusterAction is enough for it: with that
    /// permission, a node can already act as any user.
    fn is_work_of_broker(&self, context: &Context, operation: Operation, resource: Resource<'_>) -> bool {
        let is_topic = |name: &str| resource.resource_type == ResourceType::Topic && resource.name == name;
        let is_schemas = is_topic(crate::SCHEMAS_TOPIC);
        let is_broker = context.client_id.as_deref() == Some(crate::BROKER_CLIENT_ID);
        let is_registry = context.client_id.as_deref() == Some(crate::REGISTRY_CLIENT_ID);
        match operation {
            // A mirror changes topics, ACLs and quotas.
            _ if is_broker && self.is_of_controller && !context.is_forwarded() => true,
            Operation::Write | Operation::Describe if self.audit_topic.as_deref().is_some_and(is_topic) => {
                true
            }
            Operation::Create => is_schemas && !context.is_forwarded(),
            Operation::Read | Operation::Write => is_schemas && is_registry,
            // A hidden transaction would look as if it hung, and a hidden group as if it needed no records.
            Operation::Describe if is_broker => true,
            Operation::Describe => (is_schemas || context.key == ApiKey::ListGroups) && is_registry,
            _ => false,
        }
    }
}

impl wire::Authorizer for AclAuthorizer {
    fn allowed(&self, context: &Context, operation: Operation, resource: Resource<'_>) -> bool {
        let acls = self.metadata.acls();
        let allows = |operation, resource| {
            acls::authorize(&acls, &self.rules, requester(context), operation, resource)
        };
        let reason = allows(operation, resource)
            || self.is_work_of_broker(context, operation, resource)
                && allows(Operation::ClusterAction, Resource::CLUSTER);
        if !reason {
            let principal = &context.principal;
            let kind = resource.resource_type.name();
            tracing::debug!(
                %principal, request = context.key.name(), operation = operation.name(), kind, name = resource.name,
                "refused"
            );
        }
        reason
    }

    fn allowed_any(&self, context: &Context, operation: Operation, resource_type: ResourceType) -> bool {
        acls::authorize_any(&self.metadata.acls(), &self.rules, requester(context), operation, resource_type)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(settings: &[(&str, &str)]) -> Result<Rules, String> {
        rules(&settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn the_settings_of_kafkas_own_authorizer_are_read() {
        let class = (CLASS, "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        assert_eq!(read(&[]), Ok(Rules::None));
        let users = ("super.users", "User:CN=a,O=b; User:root;");
        let expected = Rules::Standard {
            super_users: vec![Str::from("User:CN=a,O=b"), Str::from("User:root")],
            allow_if_no_entry: true,
        };
        assert_eq!(read(&[class, users, ("allow.everyone.if.no.acl.found", "true")]), Ok(expected));
        assert!(read(&[(CLASS, "com.example.Mine")]).is_err_and(|why| why.contains("com.example.Mine")));
        assert!(read(&[class, ("super.users", "root")]).is_err_and(|why| why.contains("User:root")));
    }
}
