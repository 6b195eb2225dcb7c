//! Dynamic configs: IncrementalAlterConfigs, AlterConfigs, and the values that other decisions need.

use std::collections::{BTreeMap, BTreeSet};

use metadata::configs::Values;
use metadata::deliveries::Author;
use metadata::documents::RUN_TIME_SETTINGS;
use metadata::ownership::Requirement;
use metadata::pair::objects::is_state_of_topic;
use metadata::{ConfigResource, Image, Record, ResourceType, balancer};
use protocol::messages::alter_configs_response::AlterConfigsResourceResponse as LegacyResponse;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::create_topics_response::CreatableTopicConfigs;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, ClearElrRecord, ConfigRecord, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use protocol::{CLEANUP_POLICY, CollectMap, ErrorCode, InternalTopic, Str, bounds, config};

use super::{Context, Decision, Refusal, catalog, code_and_message, validation_configs};

pub(super) const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
const UNCLEAN_LEADER_ELECTION_ENABLE: &str = "unclean.leader.election.enable";

/// Dynamic configs that the releases before `weir.version` 2 do not know. After a roll-back, they would ignore such a
/// config of a broker, and reject every change of a topic that has one.
const OF_WEIR_VERSION_2: [&str; 4] = [
    "weir.log.scrub.bytes.per.second",
    "weir.log.scrub.interval.ms",
    "weir.remote.copy.max.delay.ms",
    "weir.remote.storage.id",
];
const OF_WEIR_VERSION_3: [&str; 4] =
    ["deleted.topics.grace.ms", "partner.wait.ms", "weir.fetch.check.crcs", "weir.remote.restore.pending"];
const OF_WEIR_VERSION_4: [&str; 1] = [metadata::mirrors::TOPIC_DEFAULTS];

/// The defaults in which Weir keeps its own state.
const STATE_OF_CLUSTER: [&str; 2] = ["weir.remote.restore.pending", "weir.remote.storage.id"];

/// Kafka's `AlterConfigOp.OpType`.
const OPERATIONS: [i8; 4] = [SET, DELETE, APPEND, SUBTRACT];
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// A topic's `min.insync.replicas`.
pub(super) fn min_insync_replicas(context: &Context<'_>, topic: &str) -> usize {
    topic_value(context, topic, MIN_INSYNC_REPLICAS).parse().unwrap_or(1)
}

/// A topic's `unclean.leader.election.enable`.
pub(super) fn unclean_election_enabled(context: &Context<'_>, topic: &str) -> bool {
    topic_value(context, topic, UNCLEAN_LEADER_ELECTION_ENABLE).eq_ignore_ascii_case("true")
}

impl super::Settings {
    /// A broker config's value in server.properties, or else its default.
    pub(crate) fn static_value(&self, name: &str) -> Str {
        let given = self.properties.get(name).cloned();
        given.or_else(|| catalog::broker_default(name)).unwrap_or_default()
    }
}

pub(super) fn static_value(context: &Context<'_>, name: &str) -> Str {
    context.settings.static_value(name)
}

/// A broker config's default for all brokers, or else its static value.
pub(super) fn cluster_value(context: &Context<'_>, name: &str) -> Str {
    let dynamic = context.image.configs.value(&ConfigResource::cluster_default(), name);
    dynamic.cloned().unwrap_or_else(|| static_value(context, name))
}

/// The effective value of a topic config on this controller.
fn topic_value(context: &Context<'_>, topic: &str, name: &str) -> Str {
    let own = context.image.configs.value(&ConfigResource::topic(topic), name);
    let definition = config::topic().get(name).expect("a topic config of Kafka");
    let value = catalog::topic_value(context, own, definition).0.unwrap_or_default();
    let required = Requirement::unmet(Requirement::of_topic(context.image, topic), name, &value);
    required.filter(|_| own.is_none()).map_or(value, |it| Str::from(it.value()))
}

/// The configs of a new topic, by name; an error if one is unknown or out of range. An internal topic always gets the
/// configs that its coordinator needs.
pub(super) fn check_creation_configs(
    context: &Context<'_>,
    topic: &CreatableTopic,
) -> Result<Values, Refusal> {
    let nulls: Vec<&str> =
        topic.configs.iter().filter(|c| c.value.is_none()).map(|c| c.name.as_str()).collect();
    if !nulls.is_empty() {
        let message = format!("Null value not supported for topic configs: {}", nulls.join(","));
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    let mut values: Values =
        topic.configs.iter().filter_map(|c| Some((c.name.clone(), c.value.clone()?))).collect();
    check_lengths(values.values())?;
    if let Some(internal) = InternalTopic::of(&topic.name) {
        check_cleanup_policy(internal, values.get(CLEANUP_POLICY))?;
        for (name, value) in internal.configs(|setting| static_value(context, setting).to_string()) {
            values.entry(Str::from_static(name)).or_insert_with(|| Str::from(value));
        }
    }
    catalog::check(context, &ConfigResource::topic(&topic.name), &values, &Values::new())?;
    check_weir_version(context, &values, &Values::new())?;
    // Only a standby creates copies.
    if context.image.configs.pair().is_some_and(|pair| !pair.phase.copies()) {
        let changes = values.iter().map(|(name, value)| (name.clone(), Some(value.clone()))).collect_map();
        super::pair::check_configs(context.image, &ConfigResource::topic(&topic.name), &changes)?;
    }
    Ok(values)
}

/// A stored value may stay or be deleted at any level.
fn check_weir_version(context: &Context<'_>, values: &Values, present: &Values) -> Result<(), Refusal> {
    let is_set = |name: &&str| values.get(*name).is_some_and(|value| present.get(*name) != Some(value));
    let features = &context.image.features;
    let of_2 =
        OF_WEIR_VERSION_2.into_iter().find(is_set).or_else(|| validation_configs::added(values, present));
    let of_balancer =
        values.keys().map(Str::as_str).filter(|name| name.starts_with(balancer::SETTINGS_PREFIX));
    let of_zones = values.keys().map(Str::as_str).filter(|name| metadata::zones::is_setting(name));
    let of_3 = of_balancer.chain(of_zones).chain(OF_WEIR_VERSION_3).find(is_set);
    let of_4 = OF_WEIR_VERSION_4.into_iter().find(is_set);
    let (name, level) = match (of_2, of_3, of_4) {
        (_, _, Some(name)) if !features.has_weir_formats_4() => (name, 4),
        (_, Some(name), _) if !features.has_weir_formats_3() => (name, 3),
        (Some(name), ..) if !features.has_weir_formats_2() => (name, 2),
        _ => return Ok(()),
    };
    let message = format!(
        "{name} cannot be set dynamically while the upgrade can be rolled back: first run `weir cluster features set \
         weir.version={level}`."
    );
    Err(Refusal::new(ErrorCode::InvalidConfig, message))
}

/// Rejects a cleanup policy that would delete a coordinator's state from its internal topic.
fn check_cleanup_policy(topic: InternalTopic, given: Option<&Str>) -> Result<(), Refusal> {
    match given {
        Some(policy) if !topic.keeps_state_with(policy) => {
            let (name, needed) = (topic.name(), topic.cleanup_policy());
            let message = format!(
                "Topic {name} needs cleanup.policy={needed}: with {policy:?} its state would be lost."
            );
            Err(Refusal::new(ErrorCode::InvalidConfig, message))
        }
        _ => Ok(()),
    }
}

/// Preserves an internal topic's required `cleanup.policy`, which a reset to the topic default would change.
fn keep_cleanup_policy(
    context: &Context<'_>,
    resource: &ConfigResource,
    changes: &mut Changes,
) -> Result<(), Refusal> {
    let internal = InternalTopic::of(&resource.name).filter(|_| resource.kind == ResourceType::TOPIC);
    let Some(internal) = internal else { return Ok(()) };
    check_cleanup_policy(internal, changes.get(CLEANUP_POLICY).and_then(Option::as_ref))?;
    let present = context.image.configs.value(resource, CLEANUP_POLICY);
    let is_kept = present.is_some_and(|policy| internal.keeps_state_with(policy));
    if !is_kept || changes.contains_key(CLEANUP_POLICY) {
        let needed = Str::from_static(internal.cleanup_policy());
        changes.insert(Str::from_static(CLEANUP_POLICY), Some(needed));
    }
    Ok(())
}

pub(super) fn check_lengths<'a>(values: impl IntoIterator<Item = &'a Str>) -> Result<(), Refusal> {
    let too_long = |value: &&Str| value.encode_utf16().count() > bounds::CONFIG_VALUE_CHARS_MAX;
    if values.into_iter().any(|value| too_long(&value)) {
        let message = "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.";
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// The effective configs of a new topic, for the CreateTopics response.
pub(super) fn creation_configs(context: &Context<'_>, own: &Values) -> Vec<CreatableTopicConfigs> {
    catalog::effective_topic_configs(context, own)
}

/// IncrementalAlterConfigs: changes or rejects each resource separately. It rejects deliveries, which need an author.
pub fn incremental_alter_configs(
    context: &Context<'_>,
    request: &IncrementalAlterConfigsRequest,
) -> Decision<IncrementalAlterConfigsResponse> {
    incremental_alter_configs_by(context, request, None)
}

pub fn incremental_alter_configs_by(
    context: &Context<'_>,
    request: &IncrementalAlterConfigsRequest,
    author: Option<&Author>,
) -> Decision<IncrementalAlterConfigsResponse> {
    let resources = request.resources.iter().map(|r| (r.resource_type, &r.resource_name));
    let twice = named_twice(resources);
    let mut decision = Decision { records: Vec::new(), response: IncrementalAlterConfigsResponse::default() };
    let check = |requested: &AlterConfigsResource| {
        let names = requested.configs.iter().map(|c| {
            let is_null = c.value.is_none() && c.config_operation != DELETE;
            (&c.name, is_null)
        });
        check_resource(&twice, requested.resource_type, &requested.resource_name, names)
    };
    let is_unknown = |c: &AlterableConfig| !OPERATIONS.contains(&c.config_operation);
    let checked: Vec<_> = request.resources.iter().map(|requested| (requested, check(requested))).collect();
    let mut well_formed = checked.iter().filter(|(_, result)| result.is_ok());
    // Kafka has no specific error for an unknown operation: the whole request fails.
    let has_unknown_operation = well_formed.any(|(requested, _)| requested.configs.iter().any(is_unknown));
    for (requested, well_formed) in checked {
        let resource = ConfigResource {
            kind: ResourceType(requested.resource_type),
            name: requested.resource_name.clone(),
        };
        let result = well_formed.and_then(|()| {
            if has_unknown_operation {
                return Err(Refusal::new(ErrorCode::UnknownServerError, ""));
            }
            let changes = incremental_changes(context, &resource, &requested.configs)?;
            if !request.force {
                super::ownership::check_configs(context.image, &resource, &changes)?;
            }
            match author.filter(|_| resource.kind == ResourceType::DELIVERY) {
                Some(author) => super::deliveries::alter(context, &resource, &changes, author),
                None => alter(context, &resource, changes),
            }
        });
        let (error_code, error_message) = code_and_message(&result);
        decision.records.extend(result.unwrap_or_default());
        decision.response.responses.push(AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: requested.resource_type,
            resource_name: requested.resource_name.clone(),
        });
    }
    if request.validate_only {
        decision.records.clear();
    }
    decision
}

/// The legacy AlterConfigs: configs that the request omits are reset to their defaults.
pub fn alter_configs(context: &Context<'_>, request: &AlterConfigsRequest) -> Decision<AlterConfigsResponse> {
    let twice = named_twice(request.resources.iter().map(|r| (r.resource_type, &r.resource_name)));
    let mut decision = Decision { records: Vec::new(), response: AlterConfigsResponse::default() };
    for requested in &request.resources {
        let resource = ConfigResource {
            kind: ResourceType(requested.resource_type),
            name: requested.resource_name.clone(),
        };
        let named: Changes =
            requested.configs.iter().map(|c| (c.name.clone(), c.value.clone())).collect_map();
        let names = requested.configs.iter().map(|c| (&c.name, c.value.is_none()));
        let checked = check_resource(&twice, requested.resource_type, &requested.resource_name, names);
        let result = checked.and_then(|()| {
            let present = context.image.configs.values(&resource);
            let mut changes: Changes =
                present.into_iter().flat_map(|v| v.keys()).map(|name| (name.clone(), None)).collect_map();
            // In Kafka these are in the properties file, so this request keeps them.
            changes.retain(|name, _| !RUN_TIME_SETTINGS.contains(&name.as_str()));
            // Without its stored mode, an upgraded cluster would start to move replicas.
            changes.remove(balancer::MODE);
            // Tools for topics as code would otherwise end a mirror or a restore, or detach the bucket.
            changes.retain(|name, _| !is_state_of_topic(name) && !STATE_OF_CLUSTER.contains(&name.as_str()));
            changes.extend(named.clone());
            super::ownership::check_configs(context.image, &resource, &changes)?;
            alter(context, &resource, changes)
        });
        let (error_code, error_message) = code_and_message(&result);
        decision.records.extend(result.unwrap_or_default());
        decision.response.responses.push(LegacyResponse {
            error_code,
            error_message,
            resource_type: requested.resource_type,
            resource_name: requested.resource_name.clone(),
        });
    }
    if request.validate_only {
        decision.records.clear();
    }
    decision
}

/// Validates one resource of a request, in the order that Kafka's brokers use before forwarding to the controller.
/// `names` yields each config and whether it lacks a required value.
fn check_resource<'a>(
    twice: &BTreeSet<(i8, &Str)>,
    kind: i8,
    name: &Str,
    names: impl Iterator<Item = (&'a Str, bool)>,
) -> Result<(), Refusal> {
    let invalid = |message: String| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    if twice.contains(&(kind, name)) {
        return invalid("Each resource must appear at most once.".into());
    }
    let names: Vec<(&Str, bool)> = names.collect();
    let distinct: BTreeSet<&Str> = names.iter().map(|(name, _)| *name).collect();
    if distinct.len() < names.len() {
        return invalid("Error due to duplicate config keys".into());
    }
    let nulls: Vec<&str> = names.iter().filter(|(_, is_null)| *is_null).map(|(n, _)| n.as_str()).collect();
    if !nulls.is_empty() {
        return invalid(format!("Null value not supported for : {}", nulls.join(", ")));
    }
    match ResourceType(kind) {
        ResourceType::BROKER_LOGGER => {
            invalid("Log levels can be changed only with IncrementalAlterConfigs, sent to that node.".into())
        }
        other => catalog::kind_of(other).map(drop),
    }
}

/// New values by name. None resets a config to its default.
pub(super) type Changes = BTreeMap<Str, Option<Str>>;

fn named_twice<'a>(resources: impl Iterator<Item = (i8, &'a Str)>) -> BTreeSet<(i8, &'a Str)> {
    let mut seen = BTreeSet::new();
    resources.filter(|resource| !seen.insert(*resource)).collect()
}

/// The caller has checked for unknown operations and duplicate configs.
fn incremental_changes(
    context: &Context<'_>,
    resource: &ConfigResource,
    requested: &[AlterableConfig],
) -> Result<Changes, Refusal> {
    let mut changes = Changes::new();
    for config in requested {
        let given = config.value.as_deref().unwrap_or_default();
        let new = match config.config_operation {
            SET => Some(Str::from(given)),
            DELETE => None,
            operation => Some(changed_list(context, resource, &config.name, operation, given)?),
        };
        changes.insert(config.name.clone(), new);
    }
    Ok(changes)
}

/// A list value after appending or subtracting entries.
fn changed_list(
    context: &Context<'_>,
    resource: &ConfigResource,
    name: &Str,
    operation: i8,
    given: &str,
) -> Result<Str, Refusal> {
    if !catalog::is_list(resource.kind, name) {
        let word = if operation == APPEND { "APPEND" } else { "SUBTRACT" };
        let message = format!("Can't {word} to key {name} because its type is not LIST.");
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    let present = context.image.configs.value(resource, name).cloned();
    let present = present.or_else(|| catalog::default_of(resource.kind, name)).unwrap_or_default();
    let mut entries: Vec<&str> = present.split(',').filter(|entry| !entry.is_empty()).collect();
    for entry in entries_given(given) {
        match operation {
            APPEND if entries.contains(&entry) => {}
            APPEND => entries.push(entry),
            _ => {
                if let Some(at) = entries.iter().position(|e| *e == entry) {
                    entries.remove(at);
                }
            }
        }
    }
    Ok(Str::from(entries.join(",")))
}

/// Splits a list as Kafka's controller does: entries are not trimmed, an empty string is one empty entry, and only
/// trailing empty entries are dropped. Other empty entries make the resulting value invalid.
fn entries_given(given: &str) -> impl Iterator<Item = &str> {
    let list = given.trim_end_matches(',');
    let is_commas_only = list.is_empty() && !given.is_empty();
    list.split(',').filter(move |_| !is_commas_only)
}

/// Validates a resource's changes and returns their records.
pub(super) fn alter(
    context: &Context<'_>,
    resource: &ConfigResource,
    mut changes: Changes,
) -> Result<Vec<Record>, Refusal> {
    keep_cleanup_policy(context, resource, &mut changes)?;
    check_min_isr(context, resource, &changes)?;
    check_scope(resource, &changes)?;
    check_lengths(changes.values().flatten())?;
    let present = context.image.configs.values(resource).map(|v| Values::clone(v)).unwrap_or_default();
    let mut values = present.clone();
    for (name, value) in &changes {
        match value {
            Some(value) => values.insert(name.clone(), value.clone()),
            None => values.remove(name),
        };
    }
    catalog::check(context, resource, &values, &present)?;
    check_weir_version(context, &values, &present)?;
    check_exists(context, resource)?;
    // Write broker configs even if unchanged, so that the broker reloads files such as keystores (KAFKA-14136).
    let is_broker = resource.kind == ResourceType::BROKER;
    let changes: Changes = changes
        .into_iter()
        .filter(|(name, new)| is_broker || present.get(name) != new.as_ref())
        .collect_map();
    super::pair::check_configs(context.image, resource, &changes)?;
    let mut records: Vec<Record> =
        changes.iter().map(|(name, value)| record(resource, name, value.clone())).collect();
    records.extend(super::leader_epochs::after_lost_source(context, resource, &changes));
    if resource.kind == ResourceType::MIRROR && !records.is_empty() {
        records.extend(super::producer_ids::leave_sources_range(context));
    }
    if context.image.features.eligible_leader_replicas() && changes.contains_key(MIN_INSYNC_REPLICAS) {
        // Replicas that were eligible under the old value may not be eligible under the new one.
        let topic_name =
            if resource.kind == ResourceType::TOPIC { resource.name.clone() } else { Str::default() };
        records.push(Record::from(ClearElrRecord { topic_name, ..Default::default() }));
    }
    Ok(records)
}

pub(super) fn removal(image: &Image, resource: &ConfigResource) -> Vec<Record> {
    let names = image.configs.values(resource).into_iter().flat_map(|values| values.keys());
    names.map(|name| record(resource, name, None)).collect()
}

pub(super) fn record(resource: &ConfigResource, name: &Str, value: Option<Str>) -> Record {
    Record::from(ConfigRecord {
        resource_type: resource.kind.0,
        resource_name: resource.name.clone(),
        name: name.clone(),
        value,
        ..Default::default()
    })
}

/// With ELR, `min.insync.replicas` must have a cluster-wide value and no per-broker values.
fn check_min_isr(context: &Context<'_>, resource: &ConfigResource, changes: &Changes) -> Result<(), Refusal> {
    let Some(change) =
        changes.get(MIN_INSYNC_REPLICAS).filter(|_| context.image.features.eligible_leader_replicas())
    else {
        return Ok(());
    };
    let invalid = |message| Err(Refusal::new(ErrorCode::InvalidConfig, message));
    match resource {
        ConfigResource { kind: ResourceType::BROKER, name } if !name.is_empty() && change.is_some() => {
            invalid("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")
        }
        ConfigResource { kind: ResourceType::BROKER, name } if name.is_empty() && change.is_none() => {
            invalid("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")
        }
        _ => Ok(()),
    }
}

/// Any broker may run the balancer, so only its throttle can differ between brokers. A restore closes all brokers.
fn check_scope(resource: &ConfigResource, changes: &Changes) -> Result<(), Refusal> {
    let mut set = changes.iter().filter(|(_, value)| value.is_some()).map(|(name, _)| name.as_str());
    let is_of_balancer = |name: &str| name.starts_with(balancer::SETTINGS_PREFIX) && name != balancer::RATE;
    match set.find(|name| is_of_balancer(name) || *name == "weir.remote.restore.pending") {
        Some(name) if resource.kind == ResourceType::BROKER && !resource.name.is_empty() => Err(
            Refusal::new(ErrorCode::InvalidConfig, format!("{name} can be set only for the whole cluster.")),
        ),
        _ => Ok(()),
    }
}

fn check_exists(context: &Context<'_>, resource: &ConfigResource) -> Result<(), Refusal> {
    let name = &resource.name;
    match resource.kind {
        ResourceType::TOPIC if context.image.topics.id(name).is_none() => {
            let message = format!("The topic '{name}' does not exist.");
            Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message))
        }
        ResourceType::BROKER if !name.is_empty() => {
            let invalid = |_| Refusal::new(ErrorCode::InvalidRequest, format!("Invalid broker name {name}"));
            let id: i32 = name.parse().map_err(invalid)?;
            let cluster = &context.image.cluster;
            let known = cluster.broker(id).is_some()
                || cluster.controller(id).is_some()
                || id == context.settings.node_id;
            // In Kafka, the broker rejects other ids before forwarding. Here one check covers both steps.
            let message = format!("No node with id {id} found.");
            if known { Ok(()) } else { Err(Refusal::new(ErrorCode::InvalidRequest, message)) }
        }
        _ => Ok(()),
    }
}

/// Removes all per-broker values of `min.insync.replicas`, as ELR requires.
pub(super) fn without_broker_min_isr(context: &Context<'_>) -> Vec<Record> {
    let brokers = context.image.configs.iter().filter(|(resource, values)| {
        resource.kind == ResourceType::BROKER
            && !resource.name.is_empty()
            && values.contains_key(MIN_INSYNC_REPLICAS)
    });
    brokers.map(|(resource, _)| record(resource, &Str::from_static(MIN_INSYNC_REPLICAS), None)).collect()
}
