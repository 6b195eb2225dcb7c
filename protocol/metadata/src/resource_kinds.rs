//! The kinds of config resources that clients can name, one row for each.
//!
//! A row is all that a new kind needs to be described, changed, listed and authorized. Checks that depend on the state
//! of the cluster are in the controller, in `decide/catalog.rs`.

use protocol::ErrorCode;
use protocol::access::Resource;
use protocol::config::{self, Definitions};

use crate::client_metrics::{Subscription, SubscriptionError};
use crate::config_layers::Source;
use crate::configs::{ResourceType, Values};
use crate::mirrors::Mirror;

/// A kind of config resource.
#[derive(Debug)]
pub struct ResourceKind {
    pub id: ResourceType,
    /// None if the names of the configs are arbitrary.
    definitions: Option<fn() -> &'static Definitions>,
    /// What DescribeConfigs reports for a value that is set on the resource itself.
    pub source: Source,
    validation: fn(&str, &Values) -> Result<(), InvalidConfigs>,
    permission: Permission,
    /// Whether the backup of a cluster contains these configs. Of brokers, it contains only the cluster-wide defaults.
    pub is_backed_up: bool,
    /// Kafka's clients fail on other kinds, so ListConfigResources returns those only on request.
    pub is_known_to_kafka: bool,
}

/// The resource whose ACLs grant DescribeConfigs and AlterConfigs.
#[derive(Clone, Copy, Debug)]
enum Permission {
    Topic,
    Group,
    Cluster,
    /// The group that has the offsets of the delivery.
    Delivery,
}

/// Why the configs of a resource are rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidConfigs {
    pub code: ErrorCode,
    pub message: String,
}

/// In the order of a ListConfigResources response. `DELETED_TOPICS` has no row, which hides it from clients.
pub static RESOURCE_KINDS: [ResourceKind; 7] = [
    ResourceKind {
        id: ResourceType::GROUP,
        definitions: Some(config::group),
        source: Source::Group,
        validation: validate_group,
        permission: Permission::Group,
        is_backed_up: true,
        is_known_to_kafka: true,
    },
    ResourceKind {
        id: ResourceType::CLIENT_METRICS,
        definitions: Some(config::client_metrics),
        source: Source::ClientMetrics,
        validation: validate_subscription,
        permission: Permission::Cluster,
        is_backed_up: false,
        is_known_to_kafka: true,
    },
    ResourceKind {
        id: ResourceType::BROKER_LOGGER,
        definitions: None,
        source: Source::BrokerLogger,
        // Each node validates and holds its own log levels.
        validation: |_, _| Ok(()),
        permission: Permission::Cluster,
        is_backed_up: false,
        is_known_to_kafka: true,
    },
    ResourceKind {
        id: ResourceType::BROKER,
        definitions: Some(config::server),
        source: Source::Broker,
        // Only changed values are validated, which needs the stored ones.
        validation: |_, _| Ok(()),
        permission: Permission::Cluster,
        is_backed_up: true,
        is_known_to_kafka: true,
    },
    ResourceKind {
        id: ResourceType::TOPIC,
        definitions: Some(config::topic),
        source: Source::Topic,
        validation: validate_topic,
        permission: Permission::Topic,
        is_backed_up: true,
        is_known_to_kafka: true,
    },
    ResourceKind {
        id: ResourceType::MIRROR,
        definitions: Some(config::mirror),
        source: Source::Mirror,
        validation: validate_mirror,
        permission: Permission::Cluster,
        is_backed_up: false,
        is_known_to_kafka: false,
    },
    ResourceKind {
        id: ResourceType::DELIVERY,
        definitions: None,
        source: Source::Mirror,
        // `deliveries::decide_change` validates, because it needs the stored values and the user.
        validation: |_, _| Ok(()),
        permission: Permission::Delivery,
        is_backed_up: true,
        is_known_to_kafka: false,
    },
];

impl ResourceKind {
    /// None if clients cannot name this type.
    pub fn of(id: ResourceType) -> Option<&'static ResourceKind> {
        RESOURCE_KINDS.iter().find(|kind| kind.id == id)
    }

    pub fn definitions(&self) -> Option<&'static Definitions> {
        self.definitions.map(|definitions| definitions())
    }

    /// Validates the name and all values of a resource, as far as that is possible without the state of the cluster.
    pub fn validate(&self, name: &str, values: &Values) -> Result<(), InvalidConfigs> {
        (self.validation)(name, values)
    }
}

/// The error if a client lacks the permission that `is_allowed` checks. Unknown types need it on the cluster.
pub fn denial_of(
    id: ResourceType,
    name: &str,
    is_allowed: impl FnOnce(Resource<'_>) -> bool,
) -> Option<ErrorCode> {
    let group;
    let (resource, code) = match ResourceKind::of(id).map_or(Permission::Cluster, |kind| kind.permission) {
        Permission::Topic => (Resource::topic(name), ErrorCode::TopicAuthorizationFailed),
        Permission::Group => (Resource::group(name), ErrorCode::GroupAuthorizationFailed),
        Permission::Cluster => (Resource::CLUSTER, ErrorCode::ClusterAuthorizationFailed),
        Permission::Delivery => {
            group = crate::deliveries::group_of(name);
            (Resource::group(&group), ErrorCode::GroupAuthorizationFailed)
        }
    };
    (!is_allowed(resource)).then_some(code)
}

fn invalid_request(message: impl ToString) -> InvalidConfigs {
    InvalidConfigs { code: ErrorCode::InvalidRequest, message: message.to_string() }
}

fn invalid_config(message: impl ToString) -> InvalidConfigs {
    InvalidConfigs { code: ErrorCode::InvalidConfig, message: message.to_string() }
}

fn validate_topic(name: &str, values: &Values) -> Result<(), InvalidConfigs> {
    if name.is_empty() {
        return Err(invalid_request("Default topic resources are not allowed."));
    }
    validate_values(config::topic(), values, "Unknown topic config name")
}

fn validate_group(name: &str, values: &Values) -> Result<(), InvalidConfigs> {
    if name.is_empty() {
        return Err(invalid_request("Default group resources are not allowed."));
    }
    validate_values(config::group(), values, "Unknown config name")
}

fn validate_values(definitions: &Definitions, values: &Values, unknown: &str) -> Result<(), InvalidConfigs> {
    for (name, value) in values {
        let definition = definitions.get(name).ok_or_else(|| invalid_config(format!("{unknown}: {name}")))?;
        definition.parse(value).map_err(invalid_config)?;
    }
    Ok(())
}

fn validate_subscription(name: &str, values: &Values) -> Result<(), InvalidConfigs> {
    match Subscription::parse(name, values) {
        Ok(_) => Ok(()),
        Err(error @ (SubscriptionError::Value(_) | SubscriptionError::Pattern(_))) => {
            Err(invalid_config(error))
        }
        Err(error) => Err(invalid_request(error)),
    }
}

fn validate_mirror(name: &str, values: &Values) -> Result<(), InvalidConfigs> {
    // Removing all configs deletes the mirror.
    if !values.is_empty() {
        Mirror::parse(name, values).map_err(invalid_config)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_can_name_only_the_public_resource_types() {
        let ids = (i8::MIN..=i8::MAX).filter(|id| ResourceKind::of(ResourceType(*id)).is_some());
        assert_eq!(ids.collect::<Vec<_>>(), [2, 4, 8, 16, 32, 100, 102]);
    }

    #[test]
    fn only_topics_groups_and_deliveries_have_their_own_acls() {
        for id in (i8::MIN..=i8::MAX).map(ResourceType) {
            let (expected, code) = match id {
                ResourceType::DELIVERY => {
                    (Resource::group("weir.delivery.a"), ErrorCode::GroupAuthorizationFailed)
                }
                ResourceType::TOPIC => (Resource::topic("a"), ErrorCode::TopicAuthorizationFailed),
                ResourceType::GROUP => (Resource::group("a"), ErrorCode::GroupAuthorizationFailed),
                _ => (Resource::CLUSTER, ErrorCode::ClusterAuthorizationFailed),
            };
            assert_eq!(denial_of(id, "a", |resource| resource == expected), None);
            assert_eq!(denial_of(id, "a", |_| false), Some(code));
        }
    }
}
