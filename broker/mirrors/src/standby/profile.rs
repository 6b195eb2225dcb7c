//! Describes the settings of a cluster of a pair, and compares them for a drill with `metadata::comparison`.

use std::collections::BTreeMap;

use metadata::comparison::{self, Comparison, Description, INTERNAL_TOPICS, Kind, Sides, Unreadable, table};
use metadata::features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION, WEIR_VERSION};
use metadata::pair::objects::calls::{Check, Content, Finding, Profile};
use metadata::pair::objects::{self, Fields, Key, PARTITIONS, REPLICAS};
use metadata::{Image, Mirror, deliveries};
use protocol::{CollectMap, config};

use super::limits::services;
use crate::MirrorContext;

const FEATURES: [&str; 4] = [GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION, WEIR_VERSION];
/// Any difference in these or in the features fails a drill. Clients would be refused after a fail-over, or records
/// would be kept differently.
const REQUIRED_EQUAL: [&str; 16] = [
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "auto.create.topics.enable",
    "log.cleanup.policy",
    "log.message.timestamp.type",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
    "message.max.bytes",
    "remote.log.storage.system.enable",
    "sasl.enabled.mechanisms",
    "weir.aws.address",
    "weir.delivery.allowed.destinations",
    "weir.registry.address",
    "weir.registry.compatibility.level",
];

pub(super) fn live_brokers(image: &Image) -> usize {
    image.cluster.brokers().filter(|broker| broker.is_active()).count()
}

pub(super) fn of(context: &MirrorContext, image: &Image) -> Profile {
    let config = &context.config;
    let is_for_clients = |name: &str| config.listeners.len() == 1 || config.inter_broker_listener != *name;
    let listeners = config.listeners.iter().filter(|it| is_for_clients(&it.name));
    Profile {
        brokers: live_brokers(image),
        settings: settings(context, image),
        topic_defaults: Some(comparison::topic_defaults(image, &config.server, config.node_id)),
        listeners: Some(
            listeners.map(|it| (it.name.to_string(), it.protocol.name().to_owned())).collect_map(),
        ),
        link_problems: Vec::new(),
    }
}

fn settings(context: &MirrorContext, image: &Image) -> BTreeMap<String, String> {
    let server = &context.config.server;
    let mut settings = comparison::broker_settings(image, server, context.config.node_id);
    settings
        .retain(|name, value| REQUIRED_EQUAL.contains(&name.as_str()) || !deliveries::is_secret(name, value));
    settings.extend(FEATURES.map(|name| (name.to_owned(), image.features.level(name).to_string())));
    for (topic, setting) in INTERNAL_TOPICS {
        let first = image.topics.by_name(topic).and_then(|it| it.partition(0));
        settings.extend(first.map(|it| (setting.to_owned(), it.replicas.len().to_string())));
    }
    let ports = [
        ("weir.registry.address", services(context, image).has_registry),
        ("weir.aws.address", !server.string("weir.aws.address").is_empty()),
    ];
    settings.extend(
        ports.map(|(name, is_set)| (name.to_owned(), if is_set { "set" } else { "not set" }.to_owned())),
    );
    settings
}

/// The check `settings`. Without the objects of the primary, it leaves out the topics.
pub(super) fn check(
    context: &MirrorContext,
    mirror: &Mirror,
    primary: &Profile,
    content: Option<&Content>,
) -> Vec<Finding> {
    let image = context.metadata.applied();
    let own_objects = objects::of(&image);
    // The check `objects` names the topics that are missing.
    let shared = content.iter().flat_map(|it| &it.objects).filter(|(key, _)| {
        key.kind == objects::Kind::Topic && key.is_wanted_by(mirror) && own_objects.contains_key(key)
    });
    let source = description(primary, shared.clone().map(|(key, fields)| (key, fields)));
    let mut own = of(context, &image);
    // A referral may lead to any listener.
    let listeners = context.config.listeners.iter();
    own.listeners =
        Some(listeners.map(|it| (it.name.to_string(), it.protocol.name().to_owned())).collect_map());
    let copy = description(&own, shared.map(|(key, _)| (key, &own_objects[key])));
    let mut found = Comparison::of(&source, &copy);
    found.differences.retain(|it| it.source.is_some() && it.name != PARTITIONS);
    let is_required = |name: &str| REQUIRED_EQUAL.contains(&name) || FEATURES.contains(&name);
    let required =
        found.differences.extract_if(.., |it| it.kind == Kind::BrokerSetting && is_required(&it.name));
    let required = required.map(|it| {
        let [here, there] = [it.copy, it.source].map(|value| value.unwrap_or_default().to_string());
        format!("{} is {here:?} at the standby and {there:?} at the primary", it.name)
    });
    let mut problems: Vec<String> = required.collect();
    let required_count = problems.len();
    problems.extend(found.failures(Sides::PAIR));
    let summary =
        ["those that clients depend on are equal".to_owned()].into_iter().chain(found.notes(Sides::PAIR));
    let mut findings = Check::Settings.findings(problems, Vec::from_iter(summary).join("; "));
    findings.iter_mut().skip(required_count).for_each(|it| it.can_be_accepted = true);
    findings
}

fn description<'a>(profile: &Profile, topics: impl Iterator<Item = (&'a Key, &'a Fields)>) -> Description {
    let sent = |values: &Option<Fields>| {
        values.as_ref().map(table).ok_or_else(|| Unreadable("it runs release 0.3.0".to_owned()))
    };
    let mut found = Description { brokers: profile.brokers, ..Description::default() };
    found.insert(Kind::BrokerSetting, "", Ok(table(&profile.settings)));
    found.insert_internal_topics(|_| None);
    found.insert(Kind::Listener, "", sent(&profile.listeners));
    let defaults = sent(&profile.topic_defaults);
    for (key, fields) in topics {
        let count = |name: &str| fields.get(name).and_then(|it| it.parse().ok()).unwrap_or(0);
        found.insert_topic(&key.name, count(PARTITIONS), count(REPLICAS));
        let effective = defaults.clone().map(|mut values| {
            values.extend(table(fields.iter().filter(|(name, _)| config::topic().get(name).is_some())));
            values
        });
        found.insert(Kind::TopicSetting, &key.name, effective);
    }
    found
}
