//! Dynamic configs, and the effective values for a topic or broker after all overrides.
//!
//! ```text
//!  topic config    topic's own ─► broker's dynamic ─► cluster's dynamic default ─► server.properties ─► Kafka's default
//!  broker config                  broker's dynamic ─► cluster's dynamic default ─► server.properties ─► Kafka's default
//! ```
//!
//! Callers read a value each time they use it, so a change takes effect immediately. This module stores the dynamic
//! layers. The caller supplies the static layers, because they differ between nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::Str;
use protocol::messages::ConfigRecord;

use crate::Record;
use crate::chunked::ChunkedMap;
use crate::pair::{self, Pair};
use crate::zones::{self, ListenerZones, Subnets, Via};

/// Kafka's `ConfigResource.Type` codes, which are powers of two, plus Weir's own. `resource_kinds` has the
/// properties of each type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourceType(pub i8);

impl ResourceType {
    pub const TOPIC: ResourceType = ResourceType(2);
    pub const BROKER: ResourceType = ResourceType(4);
    pub const BROKER_LOGGER: ResourceType = ResourceType(8);
    pub const CLIENT_METRICS: ResourceType = ResourceType(16);
    pub const GROUP: ResourceType = ResourceType(32);
    pub const MIRROR: ResourceType = ResourceType(100);
    /// Clients cannot read or change this resource.
    pub const CONSOLE_SESSIONS: ResourceType = ResourceType(101);
    pub const DELIVERY: ResourceType = ResourceType(102);
    /// The kinds of `documents`. Clients cannot read or change these resources.
    pub const SERVICE_STATE: ResourceType = ResourceType(103);
    pub const ACCESS_KEY: ResourceType = ResourceType(104);
    pub const STREAM: ResourceType = ResourceType(105);
    /// The state of a `pair`. Clients cannot read or change this resource.
    pub const PAIR: ResourceType = ResourceType(106);
    /// The notes of the `balancer`. Clients cannot read or change these resources.
    pub const BALANCER: ResourceType = ResourceType(109);
    /// The `deletions` of topics. Clients cannot read or change these resources.
    pub const DELETED_TOPICS: ResourceType = ResourceType(110);
    /// The topics whose `steering` saves bytes. Clients cannot read or change these resources.
    pub const STEERING: ResourceType = ResourceType(111);
}

/// A resource that has configs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigResource {
    pub kind: ResourceType,
    /// A topic's name, a broker's id in decimal, or empty: the default of all brokers.
    pub name: Str,
}

impl ConfigResource {
    pub fn topic(name: &str) -> ConfigResource {
        ConfigResource { kind: ResourceType::TOPIC, name: Str::from(name) }
    }

    pub fn broker(id: i32) -> ConfigResource {
        ConfigResource { kind: ResourceType::BROKER, name: Str::from(id.to_string()) }
    }

    /// Its names are topic ids, and its values the offsets of their deletion. Only these prove a deletion: a topic is
    /// also absent if the controllers were restored from an older backup.
    pub fn deleted_topics() -> ConfigResource {
        ConfigResource { kind: ResourceType::DELETED_TOPICS, name: Str::default() }
    }

    pub fn group(id: &str) -> ConfigResource {
        ConfigResource { kind: ResourceType::GROUP, name: Str::from(id) }
    }

    pub fn mirror(name: &str) -> ConfigResource {
        ConfigResource { kind: ResourceType::MIRROR, name: Str::from(name) }
    }

    /// The dynamic default of all brokers.
    pub fn cluster_default() -> ConfigResource {
        ConfigResource { kind: ResourceType::BROKER, name: Str::from_static("") }
    }
}

/// The values set for one resource, by config name.
pub type Values = BTreeMap<Str, Str>;

/// All dynamic configs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Configs {
    resources: ChunkedMap<ConfigResource, Arc<Values>>,
    /// Parsed from its resource, because requests read it.
    pair: Option<Arc<Pair>>,
    subnets: Option<Arc<Subnets>>,
    listener_zones: Option<Arc<ListenerZones>>,
    /// The number of resources whose `weir.replication.via` is not `network`.
    via_count: usize,
}

fn sets_via(values: &Values) -> bool {
    values.get(zones::VIA).is_some_and(|text| Via::parse(text) != Via::Network)
}

/// The layer that a value was found in, as reported by `DescribeConfigs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Topic,
    Broker,
    ClusterDefault,
}

impl Configs {
    /// None unless this cluster belongs to a pair.
    pub fn pair(&self) -> Option<&Pair> {
        self.pair.as_deref()
    }

    /// The cluster-wide `weir.remote.restore.pending`. A restore leaves it `false`.
    pub fn restore_pending(&self) -> Option<bool> {
        let value = self.value(&ConfigResource::cluster_default(), "weir.remote.restore.pending")?;
        Some(value.trim().eq_ignore_ascii_case("true"))
    }

    /// The pair, if this is its mirror.
    pub fn pair_of(&self, mirror: &str) -> Option<&Pair> {
        self.pair().filter(|pair| pair.mirror == mirror)
    }

    pub fn accepts_writes(&self) -> bool {
        self.pair().is_none_or(|pair| pair.phase.accepts_writes())
    }

    /// Whether a topic or the default of the cluster has a `weir.replication.via` other than `network`.
    pub fn has_via(&self) -> bool {
        self.via_count > 0
    }

    pub fn subnets(&self) -> Option<&Subnets> {
        self.subnets.as_deref()
    }

    pub fn listener_zones(&self) -> Option<&ListenerZones> {
        self.listener_zones.as_deref()
    }

    /// The configs set for a resource, if any.
    pub fn values(&self, resource: &ConfigResource) -> Option<&Arc<Values>> {
        self.resources.get(resource)
    }

    pub fn value(&self, resource: &ConfigResource, name: &str) -> Option<&Str> {
        self.resources.get(resource)?.get(name)
    }

    /// The resources that have configs, sorted.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<Values>)> {
        self.resources.iter()
    }

    /// The resources of one kind, sorted by name. For Weir's own kinds, it does not visit topics and groups.
    pub fn of_kind(&self, kind: ResourceType) -> impl Iterator<Item = (&Str, &Arc<Values>)> {
        let later = self.resources.iter().rev().take_while(|(resource, _)| resource.kind >= kind);
        let found: Vec<_> = later.filter(|(resource, _)| resource.kind == kind).collect();
        found.into_iter().rev().map(|(resource, values)| (&resource.name, values))
    }

    /// The dynamic value of a broker config as `broker` sees it.
    pub fn of_broker(&self, broker: i32, name: &str) -> Option<(&Str, Source)> {
        let own = self.value(&ConfigResource::broker(broker), name).map(|v| (v, Source::Broker));
        own.or_else(|| Some((self.value(&ConfigResource::cluster_default(), name)?, Source::ClusterDefault)))
    }

    /// The dynamic value of the topic config `name` on `broker`. `synonyms` are the corresponding broker configs,
    /// highest precedence first (`retention.ms`: `log.retention.ms`, `log.retention.minutes`, ...).
    pub fn of_topic(
        &self,
        topic: &str,
        broker: i32,
        name: &str,
        synonyms: &[&str],
    ) -> Option<(&Str, Source)> {
        if let Some(value) = self.value(&ConfigResource::topic(topic), name) {
            return Some((value, Source::Topic));
        }
        let layers = [
            (ConfigResource::broker(broker), Source::Broker),
            (ConfigResource::cluster_default(), Source::ClusterDefault),
        ];
        layers.into_iter().find_map(|(resource, source)| {
            let values = self.values(&resource)?;
            synonyms.iter().find_map(|synonym| values.get(*synonym)).map(|value| (value, source))
        })
    }

    pub(crate) fn set(&mut self, resource: &ConfigResource, name: &Str, value: Option<&Str>) {
        if *resource == Pair::resource() && name.as_str() == pair::STATE {
            self.pair = value.map(|text| Arc::new(Pair::decode(text)));
        }
        if *resource == ConfigResource::cluster_default() {
            match name.as_str() {
                zones::SUBNETS => self.subnets = value.and_then(|it| Subnets::parse(it).ok()).map(Arc::new),
                zones::LISTENERS => {
                    self.listener_zones = value.and_then(|it| ListenerZones::parse(it).ok()).map(Arc::new);
                }
                _ => {}
            }
        }
        // A second reference would make each record copy all values of the resource.
        let mut values = self.resources.remove(resource).unwrap_or_default();
        self.via_count -= usize::from(sets_via(&values));
        match value {
            Some(value) => Arc::make_mut(&mut values).insert(name.detached(), value.detached()),
            None => Arc::make_mut(&mut values).remove(name.as_str()),
        };
        self.via_count += usize::from(sets_via(&values));
        if !values.is_empty() {
            self.resources.insert(resource.clone(), values);
        }
    }

    /// Removes all configs of a resource, for example when a topic is deleted.
    pub(crate) fn remove(&mut self, resource: &ConfigResource) -> bool {
        let removed = self.resources.remove(resource);
        self.via_count -= usize::from(removed.as_deref().is_some_and(sets_via));
        removed.is_some()
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.resources.iter().flat_map(|(resource, values)| {
            values.iter().map(move |(name, value)| {
                Record::from(ConfigRecord {
                    resource_type: resource.kind.0,
                    resource_name: resource.name.clone(),
                    name: name.clone(),
                    value: Some(value.clone()),
                    ..ConfigRecord::default()
                })
            })
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn configs(entries: &[(ConfigResource, &str, &str)]) -> Configs {
        let mut configs = Configs::default();
        for (resource, name, value) in entries {
            configs.set(resource, &Str::from(*name), Some(&Str::from(*value)));
        }
        configs
    }

    #[test]
    fn the_nearest_layer_wins() {
        let all = [
            (ConfigResource::topic("t"), "retention.ms", "1"),
            (ConfigResource::broker(5), "log.retention.ms", "2"),
            (ConfigResource::cluster_default(), "log.retention.ms", "3"),
        ];
        let synonyms = ["log.retention.ms", "log.retention.minutes"];
        let seen = |from: usize, broker| {
            let configs = configs(&all[from..]);
            configs.of_topic("t", broker, "retention.ms", &synonyms).map(|(v, s)| (v.to_string(), s))
        };
        assert_eq!(seen(0, 5), Some(("1".into(), Source::Topic)));
        assert_eq!(seen(1, 5), Some(("2".into(), Source::Broker)));
        assert_eq!(seen(1, 6), Some(("3".into(), Source::ClusterDefault)));
        assert_eq!(seen(3, 5), None);
    }

    #[test]
    fn a_record_does_not_copy_the_other_values_of_its_resource() {
        let topic = ConfigResource::topic("t");
        let mut configs = configs(&[(topic.clone(), "a", "1")]);
        let before = Arc::as_ptr(configs.values(&topic).unwrap());
        configs.set(&topic, &Str::from("b"), Some(&Str::from("2")));
        assert_eq!(Arc::as_ptr(configs.values(&topic).unwrap()), before);
    }

    #[test]
    fn deleting_the_last_value_removes_the_resource() {
        let topic = ConfigResource::topic("t");
        let mut configs = configs(&[(topic.clone(), "a", "1"), (topic.clone(), "b", "2")]);
        configs.set(&topic, &Str::from("a"), None);
        assert_eq!(configs.value(&topic, "b").unwrap(), "2");
        configs.set(&topic, &Str::from("b"), None);
        assert!(configs.values(&topic).is_none());
        assert_eq!(configs, Configs::default());
    }
}
