//! Dynamic configs and features.
#![allow(clippy::unwrap_used)]

use super::*;
use protocol::ErrorCode::*;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::{
    AlterConfigsRequest, IncrementalAlterConfigsRequest, UpdateFeaturesRequest, alter_configs_request,
};

/// A request that sets or deletes one config.
pub(super) fn set(
    kind: i8,
    resource: &str,
    name: &str,
    value: Option<&str>,
) -> IncrementalAlterConfigsRequest {
    change(kind, resource, &[(name, if value.is_some() { 0 } else { 1 }, value)])
}

pub(super) fn change(
    kind: i8,
    resource: &str,
    changes: &[(&str, i8, Option<&str>)],
) -> IncrementalAlterConfigsRequest {
    let config = |(name, operation, value): &(&str, i8, Option<&str>)| AlterableConfig {
        name: Str::from(*name),
        config_operation: *operation,
        value: value.map(Str::from),
    };
    let resource = AlterConfigsResource {
        resource_type: kind,
        resource_name: Str::from(resource),
        configs: changes.iter().map(config).collect(),
    };
    IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() }
}

pub(super) fn alter(world: &mut World, request: &IncrementalAlterConfigsRequest) -> (ErrorCode, String) {
    let decision = incremental_alter_configs(&world.context(), request);
    world.apply(&decision.records);
    let response = &decision.response.responses[0];
    (
        ErrorCode::from_code(response.error_code),
        response.error_message.as_deref().unwrap_or_default().to_owned(),
    )
}

pub(super) fn ok() -> (ErrorCode, String) {
    (ErrorCode::None, String::new())
}

fn value(world: &World, topic: &str, name: &str) -> Option<String> {
    let resource = metadata::ConfigResource::topic(topic);
    world.image.configs.value(&resource, name).map(|v| v.to_string())
}

#[test]
fn topic_configs_are_set_and_deleted() {
    let mut world = World::new().with_brokers(1);
    world.create("t", &[&[1]]);
    assert_eq!(alter(&mut world, &set(2, "t", "retention.ms", Some("5"))), ok());
    assert_eq!(value(&world, "t", "retention.ms").unwrap(), "5");
    let before = world.image.end_offset;
    assert_eq!(alter(&mut world, &set(2, "t", "retention.ms", Some("5"))), ok());
    assert_eq!(world.image.end_offset, before, "the same value again writes nothing");
    assert_eq!(alter(&mut world, &set(2, "t", "retention.ms", Option::None)), ok());
    assert_eq!(value(&world, "t", "retention.ms"), Option::None);
}

#[test]
fn invalid_changes_are_rejected() {
    let mut world = World::new().with_brokers(1);
    world.create("t", &[&[1]]);
    let cases = [
        (set(2, "u", "retention.ms", Some("1")), UnknownTopicOrPartition, "The topic 'u' does not exist."),
        (set(4, "9", "log.retention.ms", Some("1")), InvalidRequest, "No node with id 9 found."),
        (
            change(2, "t", &[("retention.ms", 0, Option::None)]),
            InvalidRequest,
            "Null value not supported for : retention.ms",
        ),
        (change(2, "t", &[("retention.ms", 9, Some("1"))]), UnknownServerError, ""),
        (set(99, "t", "retention.ms", Some("1")), InvalidRequest, "Unknown resource type 99"),
        (
            change(2, "t", &[("retention.ms", 0, Some("1")), ("retention.ms", 1, Option::None)]),
            InvalidRequest,
            "Error due to duplicate config keys",
        ),
        (
            change(2, "t", &[("retention.ms", 2, Some("1"))]),
            InvalidConfig,
            "Can't APPEND to key retention.ms because its type is not LIST.",
        ),
        (
            set(4, "1", "min.insync.replicas", Some("1")),
            InvalidConfig,
            "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
        ),
        (
            set(4, "", "min.insync.replicas", Option::None),
            InvalidConfig,
            "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
        ),
    ];
    for (request, code, message) in cases {
        assert_eq!(alter(&mut world, &request), (code, message.to_owned()));
    }
    let long = "x".repeat(32_768);
    let message =
        "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.";
    let request = set(2, "t", "leader.replication.throttled.replicas", Some(&long));
    assert_eq!(alter(&mut world, &request), (InvalidConfig, message.to_owned()));
}

/// Kafka validates the value before it checks that the topic exists.
#[test]
fn an_empty_entry_added_to_a_list_is_rejected_for_its_value() {
    let mut world = World::new().with_brokers(1);
    world.create("t", &[&[1]]);
    for topic in ["t", "u"] {
        for entry in ["", ",compact"] {
            let (code, _) = alter(&mut world, &change(2, topic, &[("cleanup.policy", 2, Some(entry))]));
            assert_eq!(code, InvalidConfig, "{entry:?} added to that of {topic}");
        }
    }
    assert_eq!(alter(&mut world, &change(2, "t", &[("cleanup.policy", 2, Some(","))])), ok());
    assert_eq!(alter(&mut world, &change(2, "t", &[("cleanup.policy", 2, Some("compact,"))])), ok());
    assert_eq!(alter(&mut world, &change(2, "t", &[("cleanup.policy", 3, Some(""))])), ok());
    assert_eq!(value(&world, "t", "cleanup.policy").unwrap(), "delete,compact");
}

#[test]
fn legacy_alter_configs_resets_omitted_configs() {
    let mut world = World::new().with_brokers(1);
    world.create("t", &[&[1]]);
    world.set_config(2, "t", "retention.ms", "5");
    world.set_config(2, "t", "segment.ms", "6");
    let configs = vec![alter_configs_request::AlterableConfig {
        name: Str::from("segment.ms"),
        value: Some(Str::from("7")),
    }];
    let resource_name = Str::from("t");
    let resource = alter_configs_request::AlterConfigsResource { resource_type: 2, resource_name, configs };
    let request = AlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let decision = alter_configs(&world.context(), &request);
    assert_eq!(decision.response.responses[0].error_code, 0);
    world.apply(&decision.records);
    assert_eq!(
        (value(&world, "t", "retention.ms"), value(&world, "t", "segment.ms")),
        (Option::None, Some("7".to_owned()))
    );
}

#[test]
fn changing_min_isr_clears_the_elr() {
    let mut world = World::new().with_brokers(2);
    world.create("t", &[&[1, 2]]);
    world.set_config(2, "t", "min.insync.replicas", "2");
    world.fence(2);
    assert_eq!(world.partition("t", 0).elr, [2]);
    world.set_config(4, "", "min.insync.replicas", "2");
    assert!(world.partition("t", 0).elr.is_empty());
}

pub(super) fn update(
    world: &World,
    name: &str,
    level: i16,
    upgrade_type: i8,
) -> Result<Vec<Record>, Refusal> {
    let feature = FeatureUpdateKey {
        feature: Str::from(name),
        max_version_level: level,
        upgrade_type,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest { feature_updates: vec![feature], ..Default::default() };
    update_features(&world.context(), &request, 2, &[100, 101]).map(|decision| decision.records)
}

#[test]
fn levels_are_raised_when_every_node_supports_them() {
    let mut world = World::without_elr().with_brokers(1);
    world.set_level(METADATA_VERSION, 22);
    world.set_level("transaction.version", 1);
    assert_eq!(update(&world, "transaction.version", 2, 1).unwrap().len(), 1);
    let refused = refusal(update(&world, "transaction.version", 3, 1));
    let message = "Invalid update version 3 for feature transaction.version. Local controller 100 only supports versions 0-2";
    assert_eq!(refused, (InvalidUpdateVersion, message.to_owned()));
    assert_eq!(refusal(update(&world, "nothing.version", 1, 1)).0, InvalidUpdateVersion);
    assert_eq!(
        refusal(update(&world, "transaction.version", 0, 1)).0,
        InvalidUpdateVersion,
        "not without saying downgrade"
    );
    assert!(update(&world, "transaction.version", 0, 2).is_ok());
    assert_eq!(
        refusal(update(&world, "transaction.version", 2, 2)).0,
        InvalidUpdateVersion,
        "that would be no downgrade"
    );
    let lonely = refusal(update(&world, ELIGIBLE_LEADER_REPLICAS_VERSION, 1, 1));
    assert!(lonely.1.contains("depends on metadata.version level 23"), "{lonely:?}");
}

#[test]
fn the_level_of_the_quorum_is_raised_without_a_metadata_record_and_never_lowered() {
    let mut world = World::new().with_brokers(1);
    assert_eq!(update(&world, "kraft.version", 1, 1), Ok(Vec::new()));
    assert_eq!(refusal(update(&world, "kraft.version", 2, 1)).0, InvalidUpdateVersion);
    world.image = world.image.with_kraft_version(1);
    let message =
        "Invalid update version 0 for feature kraft.version. Can't downgrade the version of this feature.";
    assert_eq!(refusal(update(&world, "kraft.version", 0, 2)), (InvalidUpdateVersion, message.to_owned()));
}

#[test]
fn metadata_version_is_not_lowered_across_record_changes() {
    let world = World::without_elr().with_brokers(1);
    let message = "Invalid metadata.version 29. Refusing to perform the requested downgrade because it might delete metadata \
                   information.";
    assert_eq!(refusal(update(&world, METADATA_VERSION, 29, 2)), (InvalidUpdateVersion, message.to_owned()));
    assert_eq!(refusal(update(&world, METADATA_VERSION, 31, 1)).0, InvalidUpdateVersion);
    let mut older = World::without_elr().with_brokers(1);
    older.set_level(METADATA_VERSION, 29);
    assert!(update(&older, METADATA_VERSION, 23, 2).is_ok(), "those levels have the same records");
    assert!(update(&older, METADATA_VERSION, 30, 1).is_ok());
}

#[test]
fn switching_elr_also_updates_the_dependent_state() {
    let mut world = World::without_elr().with_brokers(2);
    world.create("t", &[&[1, 2]]);
    world.set_config(4, "", "min.insync.replicas", "2");
    world.set_config(4, "1", "min.insync.replicas", "2");
    let records = update(&world, ELIGIBLE_LEADER_REPLICAS_VERSION, 1, 1).unwrap();
    world.apply(&records);
    assert!(world.image.configs.values(&metadata::ConfigResource::broker(1)).is_none());
    world.fence(2);
    assert_eq!(world.partition("t", 0).elr, [2]);
    let records = update(&world, ELIGIBLE_LEADER_REPLICAS_VERSION, 0, 2).unwrap();
    world.apply(&records);
    assert!(world.partition("t", 0).elr.is_empty());
}

#[test]
fn values_are_checked_by_their_definitions() {
    let mut world = World::new().with_brokers(1);
    world.create("t", &[&[1]]);
    let cases = [
        (
            set(2, "t", "no.such.config", Some("1")),
            InvalidConfig,
            "Unknown topic config name: no.such.config",
        ),
        (
            set(2, "t", "retention.ms", Some("soon")),
            InvalidConfig,
            "Invalid value soon for configuration retention.ms: Not a number of type LONG",
        ),
        (
            change(
                2,
                "t",
                &[("min.compaction.lag.ms", 0, Some("5")), ("max.compaction.lag.ms", 0, Some("4"))],
            ),
            InvalidConfig,
            "conflict topic config setting min.compaction.lag.ms (5) > max.compaction.lag.ms (4)",
        ),
        (
            set(2, "t", "remote.storage.enable", Some("true")),
            InvalidConfig,
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage. \
             Set remote.log.storage.system.enable=true and weir.remote.storage.url on every node, also on \
             controllers, and restart them.",
        ),
        (
            set(4, "1", "log.dirs", Some("/x")),
            InvalidRequest,
            "Cannot update these configs dynamically: [log.dirs]",
        ),
        (
            change(4, "1", &[("ssl.truststore.type", 0, Some("PKCS12")), ("ssl.key.password", 0, Some("x"))]),
            InvalidRequest,
            "These security configs can be dynamically updated only per-listener using the listener prefix: \
             [ssl.key.password, ssl.truststore.type]",
        ),
        (
            set(4, "", "listener.name.internal.ssl.keystore.location", Some("/x")),
            InvalidRequest,
            "Cannot update these configs at default cluster level, broker id must be specified: \
             [listener.name.internal.ssl.keystore.location]",
        ),
        (
            set(4, "1", "listener.name.internal.max.connections", Some("x")),
            InvalidRequest,
            "Invalid value x for configuration max.connections: Not a number of type INT",
        ),
        (set(64, "1", "x", Some("1")), InvalidRequest, "Unknown resource type 64"),
        (
            set(32, "", "consumer.session.timeout.ms", Some("1")),
            InvalidRequest,
            "Default group resources are not allowed.",
        ),
    ];
    for (request, code, message) in cases {
        assert_eq!(alter(&mut world, &request), (code, message.to_owned()));
    }
    assert_eq!(alter(&mut world, &set(4, "", "log.retention.ms", Some("9"))), ok());
    assert_eq!(alter(&mut world, &set(4, "1", "my.plugin.config", Some("9"))), ok());
    assert_eq!(alter(&mut world, &set(4, "", "listener.name.internal.max.connections", Some("9"))), ok());
    let key_store = "listener.name.internal.ssl.keystore.location";
    assert_eq!(alter(&mut world, &set(4, "1", key_store, Some("/x"))), ok());
}

#[test]
fn lists_grow_and_shrink_by_entries() {
    let mut world = World::new().with_brokers(1);
    world.create("t", &[&[1]]);
    let policy = |operation, entry| change(2, "t", &[("cleanup.policy", operation, Some(entry))]);
    assert_eq!(alter(&mut world, &policy(2, "compact")), ok());
    assert_eq!(value(&world, "t", "cleanup.policy").unwrap(), "delete,compact");
    assert_eq!(alter(&mut world, &policy(2, "compact")), ok());
    assert_eq!(alter(&mut world, &policy(3, "delete")), ok());
    assert_eq!(value(&world, "t", "cleanup.policy").unwrap(), "compact");
}

#[test]
fn create_topics_returns_the_effective_configs_and_their_sources() {
    let mut world = World::new().with_brokers(1);
    world.settings.properties.insert(Str::from("log.retention.hours"), Str::from("2"));
    world.settings.properties.insert(Str::from("log.segment.bytes"), Str::from("2000000"));
    world.set_config(4, "", "log.segment.bytes", "3000000");
    let config = |name: &str, value: &str| protocol::messages::create_topics_request::CreatableTopicConfig {
        name: Str::from(name),
        value: Some(Str::from(value)),
    };
    let config = [config("cleanup.policy", "compact"), config("internal.segment.bytes", "5000")];
    let topic = CreatableTopic {
        name: Str::from("t"),
        num_partitions: 1,
        replication_factor: 1,
        configs: config.into(),
        ..Default::default()
    };
    let response = world.create_topics(&CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    let configs = response.topics[0].configs.as_ref().unwrap();
    let found = |name: &str| {
        let config = configs.iter().find(|c| c.name == *name).unwrap();
        (config.value.as_deref().unwrap_or("null").to_owned(), config.config_source)
    };
    assert_eq!(found("cleanup.policy"), ("compact".into(), 1));
    assert_eq!(found("internal.segment.bytes"), ("5000".into(), 1));
    assert_eq!(found("segment.bytes"), ("3000000".into(), 3));
    assert_eq!(found("retention.ms"), ("7200000".into(), 4));
    assert_eq!(found("min.insync.replicas"), ("1".into(), 3));
    assert_eq!(found("index.interval.bytes"), ("4096".into(), 5));
}

#[test]
fn an_internal_topic_keeps_the_policy_that_it_needs() {
    let offsets = protocol::InternalTopic::ConsumerOffsets.name();
    let mut world = World::new().with_brokers(1);
    world.create(offsets, &[&[1]]);
    let (code, message) = alter(&mut world, &set(2, offsets, "cleanup.policy", Some("delete")));
    assert_eq!(code, InvalidConfig);
    assert!(message.contains("cleanup.policy=compact"), "{message}");
    assert_eq!(
        alter(&mut world, &change(2, offsets, &[("cleanup.policy", 2, Some("delete"))])).0,
        InvalidConfig
    );
    assert_eq!(alter(&mut world, &set(2, offsets, "cleanup.policy", Option::None)), ok());
    assert_eq!(value(&world, offsets, "cleanup.policy").unwrap(), "compact", "its own default");
    // Imitates an internal topic that was created as an ordinary one. The first config change corrects it.
    let resource = metadata::ConfigResource::topic(offsets);
    world.apply(&[Record::from(protocol::messages::ConfigRecord {
        resource_type: resource.kind.0,
        resource_name: resource.name,
        name: Str::from("cleanup.policy"),
        value: Option::None,
        ..Default::default()
    })]);
    assert_eq!(value(&world, offsets, "cleanup.policy"), Option::None);
    assert_eq!(alter(&mut world, &set(2, offsets, "segment.bytes", Some("2000000"))), ok());
    assert_eq!(value(&world, offsets, "cleanup.policy").unwrap(), "compact");
}

#[test]
fn a_cluster_with_a_mirror_allocates_no_producer_ids_of_its_sources() {
    const MIRROR: i8 = 100;
    let mut world = World::new().with_brokers(1);
    let refused = alter(&mut world, &set(MIRROR, "m", "topics", Some("a")));
    assert!(refused.0 == InvalidConfig && refused.1.contains("bootstrap.servers"), "{refused:?}");
    assert_eq!(world.image.next_producer_id, 0);
    assert_eq!(alter(&mut world, &set(MIRROR, "m", "bootstrap.servers", Some("a:1"))), ok());
    let first = world.image.next_producer_id;
    assert!(first >= 1 << 22, "{first}");
    assert_eq!(alter(&mut world, &set(MIRROR, "m", "paused", Some("true"))), ok());
    assert_eq!(world.image.next_producer_id, first);
    let mut other = World::new().with_brokers(1);
    other.settings.cluster_id = "d".into();
    assert_eq!(alter(&mut other, &set(MIRROR, "m", "bootstrap.servers", Some("a:1"))), ok());
    assert!(other.image.next_producer_id.abs_diff(first) >= 1 << 22, "clusters that mirror each other");
}

#[test]
fn unusable_security_settings_are_rejected_and_stored_ones_can_be_deleted() {
    const CLASS: &str = "principal.builder.class";
    const JAAS: &str = "listener.name.out.plain.sasl.jaas.config";
    let mut world = World::new().with_brokers(1);
    for (name, value) in [
        (CLASS, "com.example.X"),
        ("listener.name.out.plain.sasl.server.callback.handler.class", "com.example.X"),
        ("listener.name.OUT.ssl.client.auth", "required"),
        ("sasl.enabled.mechanisms", "PLAIN,GSSAPI"),
        (JAAS, "com.example.X required user_ann=secret;"),
    ] {
        let (code, message) = alter(&mut world, &set(4, "1", name, Some(value)));
        assert_eq!(code, InvalidRequest, "{name}");
        assert!(message.starts_with(name) && !message.contains("secret"), "{message}");
    }
    // An earlier release accepted this.
    world.apply(&[Record::from(protocol::messages::ConfigRecord {
        resource_type: 4,
        resource_name: Str::from("1"),
        name: Str::from(CLASS),
        value: Some(Str::from("com.example.X")),
        ..Default::default()
    })]);
    for options in ["user_ann=secret", "username=ann password=secret"] {
        let jaas = format!("org.apache.kafka.common.security.plain.PlainLoginModule required {options};");
        assert_eq!(alter(&mut world, &set(4, "1", JAAS, Some(jaas.as_str()))), ok());
    }
    assert_eq!(alter(&mut world, &set(4, "1", "sasl.enabled.mechanisms", Some("PLAIN"))), ok());
    assert_eq!(alter(&mut world, &set(4, "1", CLASS, Option::None)), ok());
}

#[test]
fn a_quota_for_a_user_and_an_ip_address_is_rejected_with_kafkas_message() {
    use protocol::messages::alter_client_quotas_request::{EntityData, EntryData};
    let part = |kind: &str, name: &str| EntityData {
        entity_type: Str::from(kind),
        entity_name: Some(Str::from(name)),
        ..Default::default()
    };
    let entry =
        EntryData { entity: vec![part("user", "ann"), part("ip", "127.0.0.1")], ..Default::default() };
    let request = protocol::messages::AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
    let world = World::new();
    let decision = crate::decide::alter_client_quotas(&world.context(), &request);
    let result = &decision.response.entries[0];
    assert_eq!(ErrorCode::from_code(result.error_code), InvalidRequest);
    let message = "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId";
    assert_eq!(result.error_message.as_deref(), Some(message));
}

#[test]
fn group_settings_are_checked_against_their_limits() {
    let mut world = World::new();
    for (name, valid, invalid) in [
        ("consumer.session.timeout.ms", "45000", "44999"),
        ("share.session.timeout.ms", "60000", "60001"),
        ("share.heartbeat.interval.ms", "5000", " 4999"),
        ("share.assignment.interval.ms", "15000", "15001"),
        ("share.record.lock.duration.ms", "15000", "14999"),
        ("share.delivery.count.limit", "10", "11"),
        ("share.partition.max.record.locks", "4000", "4001"),
        ("share.auto.offset.reset", "by_duration:PT1H", "by_duration:soon"),
        ("errors.deadletterqueue.topic.name", "dlq.orders", "__consumer_offsets"),
        ("weir.share.delivery.delay.ms", "0", "-1"),
        ("weir.share.redelivery.backoff.ms", "3600000", "3600001"),
        ("streams.heartbeat.interval.ms", "15000", "15001"),
        ("streams.num.standby.replicas", "2", "3"),
        ("streams.num.warmup.replicas", "20", "21"),
        ("streams.task.offset.interval.ms", "15000", "14999"),
        ("streams.assignor.name", "sticky", "range"),
        ("streams.rack.aware.assignment.tags", "zone,rack", "zone, zone"),
    ] {
        let (code, message) = alter(&mut world, &set(32, "g", name, Some(invalid)));
        assert!(code == InvalidConfig && message.contains(name), "{name}: {message}");
        assert_eq!(alter(&mut world, &set(32, "g", name, Some(valid))), ok(), "{name}");
    }
}

#[test]
fn a_group_setting_outside_its_range_gets_the_allowed_values() {
    let mut world = World::new();
    for (name, value, allowed) in [
        ("streams.session.timeout.ms", "1", "45000 to 60000"),
        ("streams.num.standby.replicas", "3", "up to 2"),
    ] {
        let (_, message) = alter(&mut world, &set(32, "g", name, Some(value)));
        assert!(message.ends_with(allowed), "{message}");
    }
}

#[test]
fn an_unusable_dead_letter_topic_is_rejected() {
    let (mut world, name) = (World::new(), "errors.deadletterqueue.topic.name");
    for (topic, why) in [("jobs.dead", "must start with \"dlq.\""), ("dlq.a/b", "must be a topic name")] {
        let (code, message) = alter(&mut world, &set(32, "g", name, Some(topic)));
        assert!(code == InvalidConfig && message.contains(why), "{message}");
    }
    assert_eq!(alter(&mut world, &set(32, "g", name, Some("dlq.jobs"))), ok());
    world.settings.properties.insert(format!("{name}.prefix").into(), "dead.".into());
    assert_eq!(
        alter(&mut world, &set(32, "g", "share.delivery.count.limit", Some("3"))),
        ok(),
        "it is stored"
    );
    assert_eq!(alter(&mut world, &set(32, "g", name, Some("dead.jobs"))), ok());
    assert_eq!(alter(&mut world, &set(32, "g", name, Some(""))), ok());
}

#[test]
fn the_session_of_a_group_must_outlast_its_heartbeat_interval() {
    let mut world = World::new();
    world.settings.properties.insert("group.share.min.session.timeout.ms".into(), "1".into());
    assert_eq!(alter(&mut world, &set(32, "g", "share.session.timeout.ms", Some("5000"))).0, InvalidConfig);
    assert_eq!(alter(&mut world, &set(32, "g", "share.session.timeout.ms", Some("5001"))), ok());
}
