//! Reads and changes the configs of topics, brokers, groups, client metrics subscriptions and mirrors.

pub mod effects;

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};
use protocol::{CollectMap, Str};

use crate::client::Client;
use crate::error::{check, check_about, check_resource};
use crate::wait_limit::across_controllers;
use crate::{AdminError, ErrorKind};

/// Kafka's `AlterConfigOp.OpType`.
pub const SET: i8 = 0;
pub const DELETE: i8 = 1;
pub const APPEND: i8 = 2;
pub const SUBTRACT: i8 = 3;

/// The entity name of the cluster-wide broker defaults.
const ALL_BROKERS: &str = "default";

/// The values of Kafka's `ConfigSource` that are used here.
pub const DYNAMIC_TOPIC_CONFIG: i8 = 1;
const DYNAMIC_BROKER_CONFIG: i8 = 2;
pub const DEFAULT_CONFIG: i8 = 5;
pub(crate) const DYNAMIC_GROUP_CONFIG: i8 = 8;
/// A Weir extension.
const DYNAMIC_MIRROR_CONFIG: i8 = 100;
/// The sources of configs that are set on the entity itself.
const OWN_SOURCES: [i8; 3] = [DYNAMIC_TOPIC_CONFIG, DYNAMIC_BROKER_CONFIG, DYNAMIC_MIRROR_CONFIG];

/// Weir's extension of Kafka's `ConfigResource.Type`.
pub const MIRROR: i8 = metadata::ResourceType::MIRROR.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntityKind {
    Topic,
    Broker,
    /// The log levels of a broker.
    BrokerLogger,
    Group,
    ClientMetrics,
    Mirror,
}

/// A config resource, such as a topic or a broker.
pub struct Entity {
    pub kind: EntityKind,
    pub name: String,
}

impl Entity {
    fn resource_name(&self) -> Str {
        if self.is_all_brokers() { Str::default() } else { Str::from(self.name.as_str()) }
    }

    fn is_all_brokers(&self) -> bool {
        self.kind == EntityKind::Broker && self.name == ALL_BROKERS
    }

    /// The broker to query, or None for any. Only a broker itself can report its static configuration.
    fn broker(&self) -> Result<Option<i32>, AdminError> {
        if ![EntityKind::Broker, EntityKind::BrokerLogger].contains(&self.kind) || self.is_all_brokers() {
            return Ok(None);
        }
        let id = self.name.parse().map_err(|_| {
            AdminError::new(ErrorKind::Invalid, format!("invalid broker id {:?}", self.name))
                .with_advice("; use an id from `weir cluster describe`, or `default` for all brokers")
        });
        id.map(Some)
    }
}

impl std::fmt::Display for Entity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", word(self.kind), self.name)
    }
}

/// Kafka's `ConfigResource.Type`.
pub fn type_of(kind: EntityKind) -> i8 {
    match kind {
        EntityKind::Topic => 2,
        EntityKind::Broker => 4,
        EntityKind::BrokerLogger => 8,
        EntityKind::ClientMetrics => 16,
        EntityKind::Group => 32,
        EntityKind::Mirror => MIRROR,
    }
}

pub fn word(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::Topic => "topic",
        EntityKind::Broker => "broker",
        EntityKind::BrokerLogger => "broker-logger",
        EntityKind::ClientMetrics => "client-metrics",
        EntityKind::Group => "group",
        EntityKind::Mirror => "mirror",
    }
}

/// Describes `keys` of one entity, or all its configs. A broker must be known from earlier metadata.
pub async fn describe_configs(
    client: &Client,
    entity: &Entity,
    keys: &[&str],
) -> Result<Vec<DescribeConfigsResult>, AdminError> {
    let mut request = describe_request(entity.kind, [entity.resource_name()], keys);
    request.include_synonyms = true;
    let response = match entity.broker()? {
        Some(id) => client.call_broker(id, &request).await?,
        None => client.call(&request).await?,
    };
    Ok(response.results)
}

/// The configs that are set dynamically on the entity itself: those in `keys`, or all if it is empty.
pub(crate) async fn own(
    client: &Client,
    kind: EntityKind,
    name: &str,
    keys: &[&str],
) -> Result<Vec<DescribeConfigsResourceResult>, AdminError> {
    let entity = Entity { kind, name: name.to_owned() };
    let mut found = Vec::new();
    for result in describe_configs(client, &entity, keys).await? {
        check_resource(&entity.to_string(), result.error_code, result.error_message.as_ref())?;
        found.extend(result.configs.into_iter().filter(|c| OWN_SOURCES.contains(&c.config_source)));
    }
    Ok(found)
}

/// The configs set on the entity itself. Secrets are `None`.
pub async fn set_values(
    client: &Client,
    kind: EntityKind,
    name: &str,
) -> Result<BTreeMap<String, Option<String>>, AdminError> {
    let configs = own(client, kind, name, &[]).await?.into_iter();
    Ok(configs.map(|c| (c.name.to_string(), c.value.map(|value| value.to_string()))).collect_map())
}

/// The configs that are set on each of these topics or groups, without secrets.
pub async fn set_on_each(
    client: &Client,
    kind: EntityKind,
    names: Vec<Str>,
) -> Result<Vec<(Str, BTreeMap<String, String>)>, AdminError> {
    const ENTITIES_PER_REQUEST_MAX: usize = 500;
    let mut all = Vec::new();
    for some in names.chunks(ENTITIES_PER_REQUEST_MAX) {
        for result in client.call(&describe_request(kind, some.to_vec(), &[])).await?.results {
            let entity = format!("{} {}", word(kind), result.resource_name);
            check_resource(&entity, result.error_code, result.error_message.as_ref())?;
            let is_own = |source| [DYNAMIC_TOPIC_CONFIG, DYNAMIC_GROUP_CONFIG].contains(source);
            let own = result.configs.iter().filter(|it| is_own(&it.config_source));
            let values = own.filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string())));
            all.push((result.resource_name.detached(), values.collect_map()));
        }
    }
    Ok(all)
}

/// The value of a config for each topic that has one, and whose configs the user may describe.
pub async fn of_all_topics(client: &Client, key: &str) -> Result<BTreeMap<Str, Str>, AdminError> {
    const TOPICS_PER_REQUEST_MAX: usize = 1000;
    let topics: Vec<Str> =
        client.metadata(None).await?.topics.into_iter().filter_map(|topic| topic.name).collect();
    let mut values = BTreeMap::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST_MAX) {
        let request = describe_request(EntityKind::Topic, chunk.to_vec(), &[key]);
        for result in client.call(&request).await?.results {
            let value = result.configs.into_iter().find_map(|config| config.value);
            values.extend(value.filter(|value| !value.is_empty()).map(|value| (result.resource_name, value)));
        }
    }
    Ok(values)
}

/// Whether a setting is `true` on at least one of the brokers that describe it.
pub async fn is_on_at_some_broker(client: &Client, key: &str) -> bool {
    let is_on = async |id: i32| {
        let broker = Entity { kind: EntityKind::Broker, name: id.to_string() };
        let results = describe_configs(client, &broker, &[key]).await.unwrap_or_default();
        results.iter().flat_map(|result| &result.configs).any(|it| it.value.as_deref() == Some("true"))
    };
    let brokers = client.metadata(Some(&[])).await.unwrap_or_default().brokers;
    let checks: Vec<_> = brokers.iter().map(|broker| Box::pin(is_on(broker.node_id))).collect();
    futures_util::future::join_all(checks).await.contains(&true)
}

/// The value of a cluster-wide setting. None if it is empty or unknown, or if the user may not describe it.
pub async fn of_any_broker(client: &Client, key: &str) -> Result<Option<String>, AdminError> {
    let brokers = client.metadata(Some(&[])).await?.brokers;
    let Some(id) = brokers.iter().map(|broker| broker.node_id).min() else { return Ok(None) };
    let results =
        describe_configs(client, &Entity { kind: EntityKind::Broker, name: id.to_string() }, &[key]).await?;
    let value = results.iter().flat_map(|result| &result.configs).find_map(|config| config.value.as_deref());
    Ok(value.map(str::trim).filter(|value| !value.is_empty()).map(str::to_owned))
}

/// The names of all entities of a kind that exists only as configs.
pub async fn names(client: &Client, kind: EntityKind) -> Result<Vec<String>, AdminError> {
    let all = every_entity(client, kind, Vec::new()).await?;
    Ok(all.into_iter().map(|entity| entity.name).collect())
}

/// Sets configs of one entity. `None` deletes a config.
pub async fn change(
    client: &Client,
    kind: EntityKind,
    name: &str,
    changes: &[(&str, Option<&str>)],
) -> Result<(), AdminError> {
    let entity = Entity { kind, name: name.to_owned() };
    let configs = changes.iter().map(|(name, value)| set_or_delete(name, *value)).collect();
    send(client, &entity, configs, false).await
}

pub async fn every_entity(
    client: &Client,
    kind: EntityKind,
    mut brokers: Vec<String>,
) -> Result<Vec<Entity>, AdminError> {
    let names: BTreeSet<String> = match kind {
        EntityKind::Topic => {
            let topics = client.metadata(None).await?.topics;
            topics.iter().filter_map(|t| t.name.as_ref().map(Str::to_string)).collect()
        }
        EntityKind::Broker => {
            brokers.push(ALL_BROKERS.to_owned());
            brokers.into_iter().collect()
        }
        EntityKind::BrokerLogger => brokers.into_iter().collect(),
        EntityKind::Group | EntityKind::ClientMetrics | EntityKind::Mirror => {
            let request =
                ListConfigResourcesRequest { resource_types: vec![type_of(kind)], ..Default::default() };
            let response = client.call(&request).await?;
            check("cannot list config resources", response.error_code, None)?;
            response.config_resources.iter().map(|r| r.resource_name.to_string()).collect()
        }
    };
    Ok(names.into_iter().map(|name| Entity { kind, name }).collect())
}

/// Kafka's `DescribeConfigsResponse.ConfigSource`.
pub fn source(code: i8) -> &'static str {
    match code {
        DYNAMIC_TOPIC_CONFIG => "DYNAMIC_TOPIC_CONFIG",
        DYNAMIC_BROKER_CONFIG => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        DEFAULT_CONFIG => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        DYNAMIC_GROUP_CONFIG => "DYNAMIC_GROUP_CONFIG",
        DYNAMIC_MIRROR_CONFIG => "DYNAMIC_MIRROR_CONFIG",
        _ => "UNKNOWN",
    }
}

pub fn alterable(name: &str, config_operation: i8, value: Option<&str>) -> AlterableConfig {
    AlterableConfig {
        name: Str::from(name),
        config_operation,
        value: value.map(Str::from),
        ..Default::default()
    }
}

/// The change that sets a config, or deletes it if there is no value.
pub fn set_or_delete(name: &str, value: Option<&str>) -> AlterableConfig {
    alterable(name, if value.is_some() { SET } else { DELETE }, value)
}

pub async fn send(
    client: &Client,
    entity: &Entity,
    configs: Vec<AlterableConfig>,
    dry_run: bool,
) -> Result<(), AdminError> {
    send_or_force(client, entity, configs, dry_run, false).await
}

/// With `force`, it also changes a topic that a service owns.
pub async fn send_or_force(
    client: &Client,
    entity: &Entity,
    configs: Vec<AlterableConfig>,
    dry_run: bool,
    force: bool,
) -> Result<(), AdminError> {
    let mut request = alter_request(entity.kind, [(entity.resource_name(), configs)]);
    request.validate_only = dry_run || client.is_dry_run;
    request.force = force;
    across_controllers(client, || send_once(client, entity, &request)).await
}

async fn send_once(
    client: &Client,
    entity: &Entity,
    request: &IncrementalAlterConfigsRequest,
) -> Result<(), AdminError> {
    let response = match entity.broker()? {
        Some(id) => {
            client.metadata(Some(&[])).await?;
            client.call_broker(id, request).await?
        }
        None => client.call(request).await?,
    };
    for result in &response.responses {
        let what = format!("{entity} was not changed");
        check_about(&entity.to_string(), &what, result.error_code, result.error_message.as_ref())?;
    }
    Ok(())
}

/// A request for the configs `keys` of each entity, or for all its configs if `keys` is empty.
pub fn describe_request(
    kind: EntityKind,
    names: impl IntoIterator<Item = Str>,
    keys: &[&str],
) -> DescribeConfigsRequest {
    let keys = (!keys.is_empty()).then(|| keys.iter().copied().map(Str::from).collect());
    let resource = |resource_name| DescribeConfigsResource {
        resource_type: type_of(kind),
        resource_name,
        configuration_keys: keys.clone(),
        ..Default::default()
    };
    DescribeConfigsRequest { resources: names.into_iter().map(resource).collect(), ..Default::default() }
}

pub fn alter_request(
    kind: EntityKind,
    changes: impl IntoIterator<Item = (Str, Vec<AlterableConfig>)>,
) -> IncrementalAlterConfigsRequest {
    let resource = |(resource_name, configs)| AlterConfigsResource {
        resource_type: type_of(kind),
        resource_name,
        configs,
        ..Default::default()
    };
    let resources = changes.into_iter().map(resource).collect();
    IncrementalAlterConfigsRequest { resources, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_broker_defaults_have_an_empty_resource_name() {
        let entity = |kind| Entity { kind, name: ALL_BROKERS.to_owned() };
        assert_eq!(entity(EntityKind::Broker).resource_name(), "");
        assert_eq!(entity(EntityKind::Topic).resource_name(), "default");
        assert!(Entity { kind: EntityKind::Broker, name: "one".to_owned() }.broker().is_err());
    }
}
