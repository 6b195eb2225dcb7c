//! Config definitions for decisions: defaults, types, broker synonyms of topic configs, and validation of a resource's
//! values.

use metadata::configs::Values;
use metadata::{ConfigResource, ResourceKind, ResourceType};
use protocol::config::{self, Definition, Definitions, Mode, Type, Value};
use protocol::messages::create_topics_response::CreatableTopicConfigs;
use protocol::{ErrorCode, Str};

use super::{Context, Refusal, group_configs, tiering_configs, validation_configs};

/// Kafka's `ConfigSource` codes.
const DYNAMIC_TOPIC_CONFIG: i8 = 1;
const DYNAMIC_BROKER_CONFIG: i8 = 2;
const DYNAMIC_DEFAULT_BROKER_CONFIG: i8 = 3;
const STATIC_BROKER_CONFIG: i8 = 4;
const DEFAULT_CONFIG: i8 = 5;

fn default_text(definition: &Definition) -> Option<Str> {
    definition.default_value().filter(|value| *value != Value::Null).map(|value| Str::from(value.to_string()))
}

/// The default of a broker config; None if it has none, or null.
pub(super) fn broker_default(name: &str) -> Option<Str> {
    default_text(config::server().get(name)?)
}

/// The default of a config of this kind of resource; None if it has none, or null.
pub(super) fn default_of(kind: ResourceType, name: &str) -> Option<Str> {
    default_text(definitions(kind)?.get(name)?)
}

pub(super) fn is_list(kind: ResourceType, name: &str) -> bool {
    definitions(kind).and_then(|all| all.get(name)).is_some_and(|definition| definition.kind == Type::List)
}

fn definitions(kind: ResourceType) -> Option<&'static Definitions> {
    ResourceKind::of(kind)?.definitions()
}

pub(super) fn kind_of(id: ResourceType) -> Result<&'static ResourceKind, Refusal> {
    let unknown = || Refusal::new(ErrorCode::InvalidRequest, format!("Unknown resource type {}", id.0));
    ResourceKind::of(id).ok_or_else(unknown)
}

/// The effective value of a topic config and its `ConfigSource`. `own` is the topic's override.
pub(super) fn topic_value(
    context: &Context<'_>,
    own: Option<&Str>,
    definition: &Definition,
) -> (Option<Str>, i8) {
    value_in(own, broker_layers(context), definition)
}

/// This node's dynamic configs, the cluster's dynamic defaults, and this node's properties.
pub(super) fn broker_layers<'a>(context: &'a Context<'_>) -> [Option<&'a Values>; 3] {
    let dynamic = |resource: &ConfigResource| context.image.configs.values(resource).map(|values| &**values);
    [
        dynamic(&ConfigResource::broker(context.settings.node_id)),
        dynamic(&ConfigResource::cluster_default()),
        Some(&context.settings.properties),
    ]
}

/// Like `topic_value`, with layers in the order of `broker_layers`.
pub(super) fn value_in(
    own: Option<&Str>,
    layers: [Option<&Values>; 3],
    definition: &Definition,
) -> (Option<Str>, i8) {
    if let Some(value) = own {
        return (Some(value.clone()), DYNAMIC_TOPIC_CONFIG);
    }
    let sources = [DYNAMIC_BROKER_CONFIG, DYNAMIC_DEFAULT_BROKER_CONFIG, STATIC_BROKER_CONFIG];
    for (values, source) in layers.into_iter().zip(sources) {
        let found = config::topic_synonyms(definition.name)
            .iter()
            .find_map(|s| Some((values?.get(s.name)?, s.factor)));
        if let Some((value, factor)) = found {
            return (Some(in_topic_unit(value, factor)), source);
        }
    }
    (default_text(definition), DEFAULT_CONFIG)
}

/// Converts a broker config's value to the unit of its topic synonym, such as hours to milliseconds.
fn in_topic_unit(value: &Str, factor: i64) -> Str {
    match value.parse::<i64>() {
        // "Unlimited" is -1 whatever the unit.
        Ok(number) if factor != 1 => {
            Str::from(if number < 0 { -1 } else { number.saturating_mul(factor) }.to_string())
        }
        _ => value.clone(),
    }
}

/// All configs of a new topic that sets `own`, by name.
pub(super) fn effective_topic_configs(context: &Context<'_>, own: &Values) -> Vec<CreatableTopicConfigs> {
    let one = |definition: &Definition| {
        let (value, config_source) = topic_value(context, own.get(definition.name), definition);
        CreatableTopicConfigs {
            name: Str::from_static(definition.name),
            value: value.filter(|_| !definition.is_sensitive()),
            read_only: false,
            config_source,
            is_sensitive: definition.is_sensitive(),
        }
    };
    // Kafka's internal settings are reported only if they are set.
    let is_reported = |definition: &&Definition| !definition.internal || own.contains_key(definition.name);
    config::topic().iter().filter(is_reported).map(one).collect()
}

/// Validates new values for `resource`. `present` holds its current values.
pub(super) fn check(
    context: &Context<'_>,
    resource: &ConfigResource,
    values: &Values,
    present: &Values,
) -> Result<(), Refusal> {
    let kind = kind_of(resource.kind)?;
    kind.validate(&resource.name, values).map_err(|error| Refusal::new(error.code, error.message))?;
    // The remaining checks need the stored values or the state of the cluster.
    let invalid = |message: String| Refusal::new(ErrorCode::InvalidConfig, message);
    match resource.kind {
        ResourceType::TOPIC => {
            check_compaction_lags(context, values)?;
            validation_configs::check(context, &resource.name, values, present)?;
            tiering_configs::check_topic(context, &resource.name, values, present)
        }
        ResourceType::BROKER => {
            check_broker(resource, values, present)?;
            tiering_configs::check_broker(context, resource, values, present)
        }
        ResourceType::GROUP => group_configs::check(context, values, present).map_err(invalid),
        ResourceType::MIRROR if !values.is_empty() => match security::unusable_client(values, present) {
            Some(reason) => Err(invalid(reason)),
            None => Ok(()),
        },
        ResourceType::DELIVERY => {
            Err(invalid("A delivery can be changed only with IncrementalAlterConfigs.".into()))
        }
        _ => Ok(()),
    }
}

fn check_compaction_lags(context: &Context<'_>, values: &Values) -> Result<(), Refusal> {
    let value = |name: &'static str| {
        let definition = config::topic().get(name).expect("a topic config of Kafka");
        topic_value(context, values.get(name), definition).0.unwrap_or_default()
    };
    let (min, max) = (value("min.compaction.lag.ms"), value("max.compaction.lag.ms"));
    if min.parse::<i64>().unwrap_or(0) > max.parse::<i64>().unwrap_or(i64::MAX) {
        let message = format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
        );
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// Settings that are dynamic only with a listener prefix, as in `listener.name.<listener>.ssl.keystore.location`.
const OF_LISTENERS_ONLY: [&str; 10] = [
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Accepts only dynamic broker configs; per-broker configs cannot have a cluster-wide default. Existing values are
/// kept. So are unknown names, as in Kafka, because a plugin may read them.
fn check_broker(resource: &ConfigResource, values: &Values, present: &Values) -> Result<(), Refusal> {
    let invalid = |message: String| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let changed: Vec<(&str, &Str)> = values
        .iter()
        .filter(|(name, value)| present.get(*name) != Some(*value))
        .map(|(name, value)| (name.as_str(), value))
        .collect();
    let names = |is_refused: &dyn Fn(&str) -> bool| {
        let refused: Vec<&str> =
            changed.iter().map(|(name, _)| *name).filter(|name| is_refused(name)).collect();
        (!refused.is_empty()).then(|| refused.join(", "))
    };
    let mode = |name: &str| config::server().get(name).map(|definition| definition.mode);
    let is_quota = |name: &str| config::broker_quota().get(name).is_some();
    if let Some(names) = names(&|name| mode(name) == Some(Mode::ReadOnly) && !is_quota(name)) {
        return invalid(format!("Cannot update these configs dynamically: [{names}]"));
    }
    if let Some(names) = names(&|name| OF_LISTENERS_ONLY.contains(&name)) {
        let message =
            "These security configs can be dynamically updated only per-listener using the listener prefix";
        return invalid(format!("{message}: [{names}]"));
    }
    for (name, value) in &changed {
        if let Err(error) = metadata::zones::check_setting(name, value, !resource.name.is_empty()) {
            return invalid(error.to_string());
        }
        let of_listener = || config::setting_of_listener(name).filter(|d| d.mode != Mode::ReadOnly);
        let definition =
            config::server().get(name).or_else(|| config::broker_quota().get(name)).or_else(of_listener);
        if let Some(Err(error)) = definition.map(|definition| definition.parse(value)) {
            return invalid(error.to_string());
        }
    }
    // Limits are the only listener settings that can have a cluster-wide default.
    let is_of_one = |name: &str| match config::setting_of_listener(name) {
        Some(definition) => definition.mode != Mode::ClusterWide,
        None => mode(name) == Some(Mode::PerBroker) || name.starts_with("listener.name."),
    };
    if let Some(names) = names(&is_of_one).filter(|_| resource.name.is_empty()) {
        return invalid(format!(
            "Cannot update these configs at default cluster level, broker id must be specified: [{names}]"
        ));
    }
    match changed.iter().find_map(|(name, value)| security::unusable_setting(name, value.as_str())) {
        Some(why) => invalid(why),
        None => Ok(()),
    }
}
