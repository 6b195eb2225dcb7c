//! The sources of a config value, in the order that DescribeConfigs reports them.
//!
//! ```text
//!  per-broker config ─► cluster-wide default ─► server.properties ─► Kafka's default
//! ```
//!
//! Topic overrides take precedence over these layers. Several server configs can be synonyms (`log.retention.ms`,
//! `.minutes`, `.hours`); every layer is searched in their order of precedence. The logic follows Kafka's
//! `ConfigHelper`, including its handling of the first synonym.

use std::sync::Arc;

use protocol::config::{self, Configs, Definition, Value};

use crate::configs::{ConfigResource, Values};
use crate::ownership::{Requirement, Requirements};
use crate::{Configs as DynamicConfigs, Image};

/// Kafka's `ConfigSource` codes, plus one that is specific to Weir.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Source {
    Topic = 1,
    Broker = 2,
    ClusterDefault = 3,
    Static = 4,
    Default = 5,
    BrokerLogger = 6,
    ClientMetrics = 7,
    Group = 8,
    Mirror = 100,
}

/// One layer's value of a config, as text; None if it must not be shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layer {
    pub name: String,
    pub value: Option<String>,
    pub source: Source,
}

/// The layers below a topic, a group or a broker, as one broker sees them.
pub struct ConfigLayers<'a> {
    dynamic: &'a DynamicConfigs,
    own: ConfigResource,
    server: &'a Configs,
}

impl<'a> ConfigLayers<'a> {
    pub fn new(image: &'a Image, server: &'a Configs, node_id: i32) -> ConfigLayers<'a> {
        ConfigLayers { dynamic: &image.configs, own: ConfigResource::broker(node_id), server }
    }

    /// The layers that set a server config, highest precedence first. As in Kafka, the list starts at the first layer
    /// that uses exactly this name, so it is empty if only a synonym is set.
    pub fn of(&self, name: &str) -> Vec<Layer> {
        let names = names_of(name);
        let hides = definition_of(name).is_none_or(Definition::is_sensitive);
        let shown = |text: String| (!hides).then_some(text);
        let mut layers = Vec::new();
        for (resource, source) in
            [(&self.own, Source::Broker), (&ConfigResource::cluster_default(), Source::ClusterDefault)]
        {
            let values = self.dynamic.values(resource);
            let found = names.iter().filter_map(|name| Some((*name, values?.get(*name)?)));
            layers.extend(found.map(|(name, value)| Layer {
                name: name.to_owned(),
                value: shown(value.to_string()),
                source,
            }));
        }
        layers.extend(names.iter().filter_map(|name| {
            let value = if self.server.is_set(name) {
                self.server.value(name)
            } else {
                self.server.of_listeners().find(|(of_listener, _)| of_listener == name)?.1.clone()
            };
            Some(Layer { name: (*name).to_owned(), value: shown(value.to_string()), source: Source::Static })
        }));
        let default = |name: &&str| config::server().get(name)?.default_value().filter(|v| *v != Value::Null);
        let defaults = names.iter().filter_map(|name| Some((*name, default(name)?)));
        layers.extend(defaults.map(|(name, value)| Layer {
            name: name.to_owned(),
            value: shown(value.to_string()),
            source: Source::Default,
        }));
        let is_of_revision = |it: &Layer| {
            it.source == Source::ClusterDefault
                && crate::documents::RUN_TIME_SETTINGS.contains(&it.name.as_str())
        };
        let first = layers
            .iter()
            .position(|layer| layer.name == name || is_of_revision(layer))
            .unwrap_or(layers.len());
        layers.split_off(first)
    }

    /// Whether a boolean server config is true.
    pub fn is_on(&self, name: &str) -> bool {
        self.value(name) == Value::Boolean(true)
    }

    /// The dynamic cluster-wide defaults.
    pub fn cluster_default(&self) -> Option<&Values> {
        self.dynamic.values(&ConfigResource::cluster_default()).map(|values| &**values)
    }

    /// This broker's dynamic configs.
    pub fn own(&self) -> Option<&Values> {
        self.dynamic.values(&self.own).map(|values| &**values)
    }

    /// The effective value of a server config or a dynamic broker quota.
    pub fn value(&self, name: &str) -> Value {
        let rate = || config::broker_quota().get(name);
        let of_server = config::server().get(name);
        let definition = of_server.or_else(rate).expect("a config of the server, or a rate");
        let dynamic = [self.own(), self.cluster_default()].into_iter().flatten();
        // Skip a value that does not parse: a newer release wrote it.
        let found = dynamic.filter_map(|values| definition.parse(values.get(name)?).ok()).next();
        let lowest = || if of_server.is_some() { self.server.find(name) } else { definition.default_value() };
        found.or_else(lowest).unwrap_or(Value::Null)
    }
}

/// The definition of a server or listener config.
pub fn definition_of(name: &str) -> Option<&'static Definition> {
    let known = config::server().get(name).or_else(|| config::broker_quota().get(name));
    known.or_else(|| config::setting_of_listener(name))
}

/// The configs of one topic as one broker sees them: its own, and the layers below.
pub struct TopicConfigs<'a> {
    own: Option<&'a Arc<Values>>,
    layers: [Option<&'a Arc<Values>>; 2],
    server: &'a Configs,
    requirements: Requirements,
}

impl<'a> TopicConfigs<'a> {
    pub fn new(image: &'a Image, server: &'a Configs, node_id: i32, topic: &str) -> TopicConfigs<'a> {
        let values = |resource: ConfigResource| image.configs.values(&resource);
        TopicConfigs {
            own: values(ConfigResource::topic(topic)),
            layers: [values(ConfigResource::broker(node_id)), values(ConfigResource::cluster_default())],
            server,
            requirements: Requirement::of_topic(image, topic),
        }
    }

    /// The topic's own overrides.
    pub fn own(&self) -> Option<&'a Values> {
        self.own.map(|values| &**values)
    }

    /// The effective value. The controller validates values before writing them, so one that does not parse comes from
    /// a newer release. The next layer then applies.
    pub fn value(&self, name: &str) -> Value {
        let own = self.own.and_then(|values| values.get(name));
        if let Some(value) = own.and_then(|text| config::topic().get(name)?.parse(text).ok()) {
            return value;
        }
        self.required(name).unwrap_or_else(|| self.inherited(name))
    }

    /// The value that a service needs instead of the brokers' default.
    pub(crate) fn required(&self, name: &str) -> Option<Value> {
        if self.requirements.is_empty() {
            return None;
        }
        let inherited = self.inherited(name);
        if name == "segment.bytes" {
            // A log rejects a batch that is larger than a segment.
            let batch = self.value("max.message.bytes");
            return matches!((&batch, inherited), (Value::Int(a), Value::Int(b)) if *a > b).then_some(batch);
        }
        config::topic()
            .get(name)?
            .parse(&Requirement::unmet(self.requirements, name, &inherited)?.value())
            .ok()
    }

    fn inherited(&self, name: &str) -> Value {
        for values in self.layers.iter().flatten() {
            for synonym in config::topic_synonyms(name) {
                let text = values.get(synonym.name);
                let parsed = text.and_then(|text| config::server().get(synonym.name)?.parse(text).ok());
                if let Some(value) = parsed.filter(|value| *value != Value::Null) {
                    return scaled(value, synonym.factor);
                }
            }
        }
        config::topic_default(self.server, name)
    }
}

fn scaled(value: Value, factor: i64) -> Value {
    match value {
        Value::Int(n) if factor != 1 => Value::Long(i64::from(n).saturating_mul(factor).max(-1)),
        Value::Long(n) if factor != 1 && n >= 0 => Value::Long(n.saturating_mul(factor)),
        other => other,
    }
}

/// The server configs that are synonyms of `name`, highest precedence first.
pub fn names_of(name: &str) -> Vec<&str> {
    const FAMILIES: [&[&str]; 4] = [
        &["log.roll.ms", "log.roll.hours"],
        &["log.roll.jitter.ms", "log.roll.jitter.hours"],
        &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
        &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    ];
    // The scheduler's interval is a fallback for the flush interval, but not the reverse.
    let family =
        FAMILIES.iter().find(|family| family.contains(&name) && name != "log.flush.scheduler.interval.ms");
    match (family, config::setting_of_listener(name)) {
        (Some(family), _) => family.to_vec(),
        (None, Some(of_all)) => vec![name, of_all.name],
        (None, None) => vec![name],
    }
}

#[cfg(test)]
mod tests {
    use protocol::Str;
    use protocol::messages::ConfigRecord;

    use crate::Record;

    use super::*;

    fn layers_of(
        image: &Image,
        server: &[(&str, &str)],
        name: &str,
    ) -> Vec<(String, Option<String>, Source)> {
        let server = Configs::parse(config::server(), server.iter().copied()).expect("valid");
        let layers = ConfigLayers::new(image, &server, 1).of(name);
        layers.into_iter().map(|l| (l.name, l.value, l.source)).collect()
    }

    fn text(name: &str, value: &str, source: Source) -> (String, Option<String>, Source) {
        (name.to_owned(), Some(value.to_owned()), source)
    }

    #[test]
    fn every_layer_is_reported_in_order_of_precedence() {
        let record = |resource: &str, value: &str| {
            Record::from(ConfigRecord {
                resource_type: 4,
                resource_name: Str::from(resource),
                name: Str::from("message.max.bytes"),
                value: Some(Str::from(value)),
                ..Default::default()
            })
        };
        let image = Image::default().with(&[record("1", "3"), record("2", "9"), record("", "4")]);
        let name = "message.max.bytes";
        let expected = [
            text(name, "3", Source::Broker),
            text(name, "4", Source::ClusterDefault),
            text(name, "5", Source::Static),
            text(name, "1048588", Source::Default),
        ];
        assert_eq!(layers_of(&image, &[(name, "5")], name), expected);
    }

    #[test]
    fn a_synonym_alone_is_not_reported_under_another_name() {
        let image = Image::default();
        assert_eq!(layers_of(&image, &[], "log.retention.ms"), [], "as in Kafka 4.3.1");
        assert_eq!(
            layers_of(&image, &[], "log.retention.hours"),
            [text("log.retention.hours", "168", Source::Default)]
        );
        let set = [("log.retention.ms", "7"), ("log.retention.hours", "1")];
        let expected = [
            text("log.retention.ms", "7", Source::Static),
            text("log.retention.hours", "1", Source::Static),
            text("log.retention.hours", "168", Source::Default),
        ];
        assert_eq!(layers_of(&image, &set, "log.retention.ms"), expected);
    }

    #[test]
    fn passwords_are_reported_without_their_values() {
        let layers = layers_of(&Image::default(), &[("ssl.key.password", "secret")], "ssl.key.password");
        assert_eq!(layers, [("ssl.key.password".to_owned(), None, Source::Static)]);
    }
}
