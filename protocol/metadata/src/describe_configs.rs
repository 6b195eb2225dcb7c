//! DescribeConfigs: the effective values and their sources for topics, brokers, groups and metrics subscriptions on one
//! node. The logic follows Kafka's `ConfigHelper`. The documentation of a config is Weir's own text.

use std::collections::{BTreeMap, BTreeSet};

use protocol::config::{self, Configs, Definition, Definitions, Mode, Value};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use protocol::{ErrorCode, Str};

use crate::config_layers::{ConfigLayers, Layer, Source, TopicConfigs, definition_of};
use crate::configs::{ConfigResource, ResourceType as Kind, Values};
use crate::{Image, ResourceKind, topic_name};

/// The type that Kafka reports for an unknown config.
const UNKNOWN_TYPE: i8 = 0;

type Refusal = (ErrorCode, Option<String>);

/// The node that handles the request.
#[derive(Clone, Copy)]
pub struct Node<'a> {
    pub id: i32,
    pub image: &'a Image,
    /// Its `server.properties`.
    pub server: &'a Configs,
    /// The level of each logger.
    pub loggers: &'a BTreeMap<String, String>,
}

/// Handles DescribeConfigs. `refuse` returns an error if the client may not describe a resource.
pub fn describe_configs(
    node: Node<'_>,
    request: &DescribeConfigsRequest,
    refuse: impl Fn(Kind, &str) -> Option<(ErrorCode, Option<Str>)>,
) -> DescribeConfigsResponse {
    let layers = ConfigLayers::new(node.image, node.server, node.id);
    let describer = Describer { node, layers, with_synonyms: request.include_synonyms };
    // As in Kafka, one unknown resource type fails the whole request.
    let unknown =
        request.resources.iter().find(|resource| ResourceKind::of(Kind(resource.resource_type)).is_none());
    let request_error =
        unknown.map(|r| format!("Unexpected resource type UNKNOWN for resource {}", r.resource_name));
    let results = request.resources.iter().map(|resource| {
        let described = match &request_error {
            Some(message) => Err((ErrorCode::InvalidRequest, Some(message.clone()))),
            None => match refuse(Kind(resource.resource_type), &resource.resource_name) {
                Some((denied, text)) => Err((denied, text.map(|text| text.to_string()))),
                None => describer.describe(resource),
            },
        };
        let mut result = result(resource, described);
        if request.include_documentation {
            result.configs.iter_mut().for_each(|config| document(Kind(resource.resource_type), config));
        }
        result
    });
    DescribeConfigsResponse { results: results.collect(), ..Default::default() }
}

fn result(
    resource: &DescribeConfigsResource,
    described: Result<Vec<DescribeConfigsResourceResult>, Refusal>,
) -> DescribeConfigsResult {
    let mut result = DescribeConfigsResult {
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        ..Default::default()
    };
    match described {
        Ok(mut configs) => {
            if let Some(keys) = resource.configuration_keys.as_ref().filter(|keys| !keys.is_empty()) {
                configs.retain(|config| keys.contains(&config.name));
            }
            result.configs = configs;
        }
        Err((error, message)) => {
            result.error_code = error.code();
            result.error_message = message.map(Str::from);
        }
    }
    result
}

fn document(kind: Kind, entry: &mut DescribeConfigsResourceResult) {
    let definition = match kind {
        Kind::BROKER => definition_of(&entry.name),
        _ => ResourceKind::of(kind).and_then(ResourceKind::definitions).and_then(|all| all.get(&entry.name)),
    };
    entry.documentation = definition.map(|definition| Str::from(config::documentation(definition)));
}

struct Describer<'a> {
    node: Node<'a>,
    layers: ConfigLayers<'a>,
    with_synonyms: bool,
}

impl Describer<'_> {
    fn describe(
        &self,
        resource: &DescribeConfigsResource,
    ) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
        let name = resource.resource_name.as_str();
        let own = self.node.image.configs.values(&ConfigResource {
            kind: Kind(resource.resource_type),
            name: resource.resource_name.clone(),
        });
        let own = own.map(|values| &**values);
        match Kind(resource.resource_type) {
            Kind::TOPIC => self.topic(name, own),
            Kind::BROKER if name.is_empty() => Ok(self.brokers_default()),
            Kind::BROKER => self.check_own_id(name, " or empty string,").map(|()| self.this_broker()),
            Kind::BROKER_LOGGER if name.is_empty() => Err(invalid("Broker id must not be empty")),
            Kind::BROKER_LOGGER => self.check_own_id(name, "").map(|()| self.loggers()),
            Kind::CLIENT_METRICS if name.is_empty() => {
                Err(invalid("Client metrics subscription name must not be empty"))
            }
            Kind::GROUP if name.is_empty() => Err(invalid("Group name must not be empty")),
            Kind::GROUP => Ok(self.group(own)),
            other => self.own_only(other, own).ok_or_else(|| invalid("Unsupported resource type")),
        }
    }

    fn check_own_id(&self, name: &str, or: &str) -> Result<(), Refusal> {
        let own = self.node.id;
        match name.parse::<i32>() {
            Ok(id) if id == own => Ok(()),
            Ok(_) => Err(invalid(format!("Unexpected broker id, expected {own}{or} but received {name}"))),
            Err(_) => Err(invalid(format!("Broker id must be an integer, but it is: {name}"))),
        }
    }

    fn topic(
        &self,
        topic: &str,
        own: Option<&Values>,
    ) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
        topic_name::check(topic).map_err(|why| (ErrorCode::InvalidTopicException, Some(why)))?;
        if self.node.image.topics.by_name(topic).is_none() {
            return Err((ErrorCode::UnknownTopicOrPartition, Some(String::new())));
        }
        let values = TopicConfigs::new(self.node.image, self.node.server, self.node.id, topic);
        let one = |definition: &Definition| {
            let server_name = config::topic_synonyms(definition.name)
                .first()
                .filter(|_| values.required(definition.name).is_none());
            let below = server_name.map(|synonym| self.layers.of(synonym.name)).unwrap_or_default();
            self.entry(definition, values.value(definition.name), own, Source::Topic, below)
        };
        Ok(reported(config::topic(), own).map(one).collect())
    }

    fn group(&self, own: Option<&Values>) -> Vec<DescribeConfigsResourceResult> {
        let one = |definition: &Definition| {
            let synonym = config::group_synonym(definition.name);
            let below = synonym.map_or_else(|| default_layer(definition), |name| self.layers.of(name));
            let value = parsed(own, definition)
                .or_else(|| Some(self.layers.value(synonym?)))
                .or_else(|| definition.default_value());
            self.entry(definition, value.unwrap_or(Value::Null), own, Source::Group, below)
        };
        reported(config::group(), own).map(one).collect()
    }

    /// Describes a resource that has only its own configs and the defaults.
    fn own_only(&self, id: Kind, own: Option<&Values>) -> Option<Vec<DescribeConfigsResourceResult>> {
        let kind = ResourceKind::of(id)?;
        let one = |definition: &Definition| {
            let value = parsed(own, definition).or_else(|| definition.default_value());
            self.entry(definition, value.unwrap_or(Value::Null), own, kind.source, Vec::new())
        };
        Some(reported(kind.definitions()?, own).map(one).collect())
    }

    /// Describes one config of a topic, group or subscription. Its own value overrides the lower layers.
    fn entry(
        &self,
        definition: &Definition,
        value: Value,
        own: Option<&Values>,
        source: Source,
        below: Vec<Layer>,
    ) -> DescribeConfigsResourceResult {
        let text = shown(definition, &value);
        let is_set = own.is_some_and(|values| values.contains_key(definition.name));
        let own = is_set.then(|| Layer { name: definition.name.to_owned(), value: text.clone(), source });
        let layers: Vec<Layer> = own.into_iter().chain(below).collect();
        DescribeConfigsResourceResult {
            name: Str::from_static(definition.name),
            value: text.map(Str::from),
            is_sensitive: definition.is_sensitive(),
            config_type: definition.kind as i8,
            ..self.sourced(layers)
        }
    }

    /// All configs that are defined or set: a plugin may read a config that has no definition.
    fn this_broker(&self) -> Vec<DescribeConfigsResourceResult> {
        let server = self.node.server;
        let known = config::server().iter().filter(|d| !d.internal || server.is_set(d.name));
        let of_file =
            server.of_listeners().map(|(name, _)| name).chain(server.unknown().iter().map(String::as_str));
        let dynamic = [self.layers.own(), self.layers.cluster_default()].into_iter().flatten();
        let set = of_file.chain(dynamic.flat_map(|values| values.keys().map(Str::as_str)));
        let others: BTreeSet<&str> = set.filter(|name| config::server().get(name).is_none()).collect();
        let known = known.map(|definition| {
            let value = shown(definition, &self.layers.value(definition.name));
            self.server_entry(definition.name, value, self.layers.of(definition.name))
        });
        let others = others.into_iter().map(|name| {
            let mut layers = self.layers.of(name);
            if layers.is_empty() {
                // The static value of an unknown config is not stored, because it may be a secret.
                layers.push(Layer { name: name.to_owned(), value: None, source: Source::Static });
            }
            self.server_entry(name, layers[0].value.clone(), layers)
        });
        known.chain(others).collect()
    }

    /// Describes only the dynamic cluster-wide defaults.
    fn brokers_default(&self) -> Vec<DescribeConfigsResourceResult> {
        let set = self.layers.cluster_default().into_iter().flatten();
        let one = |(name, _): (&Str, &Str)| {
            let mut layers = self.layers.of(name);
            layers.retain(|layer| layer.source == Source::ClusterDefault);
            self.server_entry(name, layers.first().and_then(|layer| layer.value.clone()), layers)
        };
        set.map(one).collect()
    }

    fn server_entry(
        &self,
        name: &str,
        value: Option<String>,
        layers: Vec<Layer>,
    ) -> DescribeConfigsResourceResult {
        let definition = definition_of(name);
        let is_dynamic =
            config::server().get(name).is_some_and(|definition| definition.mode != Mode::ReadOnly);
        DescribeConfigsResourceResult {
            name: Str::from(name),
            value: value.map(Str::from),
            is_sensitive: definition.is_none_or(Definition::is_sensitive),
            // Kafka reports per-listener configs as read-only, although they can be changed.
            read_only: !is_dynamic && config::broker_quota().get(name).is_none(),
            config_type: definition.map_or(UNKNOWN_TYPE, |definition| definition.kind as i8),
            ..self.sourced(layers)
        }
    }

    /// The levels of this process's log.
    fn loggers(&self) -> Vec<DescribeConfigsResourceResult> {
        let logger = |(name, level): (&String, &String)| DescribeConfigsResourceResult {
            name: Str::from(name.as_str()),
            value: Some(Str::from(level.as_str())),
            config_source: Source::BrokerLogger as i8,
            ..Default::default()
        };
        self.node.loggers.iter().map(logger).collect()
    }

    /// The source of a config, and all its layers if synonyms were requested.
    fn sourced(&self, layers: Vec<Layer>) -> DescribeConfigsResourceResult {
        let source = layers.first().map_or(Source::Default, |layer| layer.source);
        let reported = if self.with_synonyms { layers } else { Vec::new() };
        let synonym = |layer: Layer| DescribeConfigsSynonym {
            name: Str::from(layer.name),
            value: layer.value.map(Str::from),
            source: layer.source as i8,
        };
        DescribeConfigsResourceResult {
            config_source: source as i8,
            synonyms: reported.into_iter().map(synonym).collect(),
            documentation: None,
            ..Default::default()
        }
    }
}

/// The definitions to report: public ones, and internal ones that are set.
fn reported<'a>(
    all: &'static Definitions,
    own: Option<&'a Values>,
) -> impl Iterator<Item = &'static Definition> + 'a {
    all.iter().filter(move |d| !d.internal || own.is_some_and(|values| values.contains_key(d.name)))
}

fn parsed(own: Option<&Values>, definition: &Definition) -> Option<Value> {
    definition.parse(own?.get(definition.name)?).ok()
}

fn shown(definition: &Definition, value: &Value) -> Option<String> {
    (!definition.is_sensitive() && *value != Value::Null).then(|| value.to_string())
}

fn default_layer(definition: &Definition) -> Vec<Layer> {
    let value = definition.default_value().filter(|value| *value != Value::Null);
    let layer = |value: Value| Layer {
        name: definition.name.to_owned(),
        value: shown(definition, &value),
        source: Source::Default,
    };
    value.map(layer).into_iter().collect()
}

fn invalid(message: impl Into<String>) -> Refusal {
    (ErrorCode::InvalidRequest, Some(message.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_config_has_documentation_if_it_is_requested() {
        let (image, server) =
            (Image::default(), Configs::parse(config::server(), [("node.id", "1")]).expect("valid"));
        let node = Node { id: 1, image: &image, server: &server, loggers: &BTreeMap::new() };
        let resource = |(kind, name): (Kind, &str)| DescribeConfigsResource {
            resource_type: kind.0,
            resource_name: Str::from(name),
            ..Default::default()
        };
        let resources =
            [(Kind::BROKER, "1"), (Kind::GROUP, "g"), (Kind::CLIENT_METRICS, "c"), (Kind::MIRROR, "m")];
        for include_documentation in [false, true] {
            let resources = resources.map(resource).into();
            let request = DescribeConfigsRequest { resources, include_documentation, ..Default::default() };
            for result in describe_configs(node, &request, |_, _| None).results {
                let is_right =
                    |it: &DescribeConfigsResourceResult| it.documentation.is_some() == include_documentation;
                assert!(
                    !result.configs.is_empty() && result.configs.iter().all(is_right),
                    "{}",
                    result.resource_name
                );
            }
        }
    }
}
