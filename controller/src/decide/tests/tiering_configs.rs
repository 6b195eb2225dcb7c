//! The settings of tiered storage, for topics and for brokers.

use metadata::ConfigResource;
use protocol::ErrorCode::{InvalidConfig, InvalidRequest};
use protocol::messages::create_topics_request::CreatableTopicConfig;
use protocol::messages::{AlterConfigsRequest, alter_configs_request};

use super::configs::{alter, change, ok};
use super::*;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// A cluster with an object store, and the topics `plain` and `tiered`.
fn world() -> World {
    let mut world = World::new().with_brokers(1);
    world.settings.properties.insert("remote.log.storage.system.enable".into(), "true".into());
    world.create("plain", &[&[1]]);
    world.create("tiered", &[&[1]]);
    assert_eq!(edit(&mut world, TOPIC, "tiered", "remote.storage.enable=true"), ok());
    world
}

/// Sets each `name=value` and deletes each `name`, in one request.
fn edit(world: &mut World, kind: i8, resource: &str, edits: &str) -> (ErrorCode, String) {
    let one = |word| match str::split_once(word, '=') {
        Some((name, value)) => (name, 0, Some(value)),
        None => (word, 1, None),
    };
    alter(world, &change(kind, resource, &edits.split(' ').map(one).collect::<Vec<_>>()))
}

#[track_caller]
fn assert_rejected((code, message): (ErrorCode, String), expected: ErrorCode, part: &str) {
    assert!(code == expected && message.contains(part), "{code:?} {message:?} lacks {part:?}");
}

const CONFLICTS: [(&str, &str); 12] = [
    ("cleanup.policy=compact", "compacted topic"),
    ("cleanup.policy=delete,compact", "compacted topic"),
    ("retention.ms=10 local.retention.ms=11", "local.retention.ms=11 keeps more than retention.ms=10"),
    ("retention.bytes=0 local.retention.bytes=1", "local.retention.bytes=1 keeps more"),
    ("retention.bytes=10 local.retention.bytes=-1", "local.retention.bytes=-1 keeps more"),
    ("local.retention.ms=-1", "retention.ms=604800000"),
    ("local.retention.ms=10 remote.copy.lag.ms=11", "remote.copy.lag.ms=11 exceeds"),
    ("retention.ms=10 remote.copy.lag.ms=11", ", retention.ms=10"),
    ("local.retention.bytes=0 remote.copy.lag.bytes=1", ", local.retention.bytes=0"),
    ("retention.bytes=10 remote.copy.lag.bytes=11", ", retention.bytes=10"),
    ("remote.log.copy.disable=true local.retention.ms=10", "set local.retention.ms to -2"),
    ("remote.log.copy.disable=true local.retention.bytes=10", "set local.retention.bytes to -2"),
];

#[test]
fn conflicting_settings_are_rejected_only_for_tiered_topics() {
    for (edits, part) in CONFLICTS {
        let mut world = world();
        assert_rejected(edit(&mut world, TOPIC, "tiered", edits), InvalidConfig, part);
        assert_eq!(edit(&mut world, TOPIC, "plain", edits), ok(), "{edits}");
        assert_eq!(edit(&mut world, TOPIC, "plain", "segment.ms=5000"), ok(), "{edits}");
        assert_rejected(edit(&mut world, TOPIC, "plain", "remote.storage.enable=TRUE"), InvalidConfig, part);
    }
}

#[test]
fn settings_at_their_limits_are_accepted() {
    for edits in [
        "cleanup.policy=",
        "retention.ms=10 local.retention.ms=10 remote.copy.lag.ms=10",
        "retention.bytes=10 local.retention.bytes=10 remote.copy.lag.bytes=10",
        "retention.ms=-1 local.retention.ms=-1 remote.copy.lag.ms=999999999999",
        "local.retention.bytes=999999999999 remote.copy.lag.bytes=-1",
        "local.retention.ms=0 remote.copy.lag.ms=0",
        "remote.log.copy.disable=true",
        "remote.log.copy.disable=true retention.ms=10 local.retention.ms=10",
    ] {
        assert_eq!(edit(&mut world(), TOPIC, "tiered", edits), ok(), "{edits}");
    }
}

#[test]
fn a_new_topic_is_validated_and_an_internal_one_cannot_be_tiered() {
    let create = |name: &str, policy: &str| {
        let config = |(name, value): (&str, &str)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            configs: [("remote.storage.enable", "true"), ("cleanup.policy", policy)].map(config).into(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let result = world().create_topics(&request).topics.remove(0);
        (ErrorCode::from_code(result.error_code), result.error_message.unwrap_or_default().to_string())
    };
    assert_eq!(create("new", "delete"), ok());
    assert_rejected(create("new", "compact"), InvalidConfig, "compacted topic");
    assert_rejected(create("__share_group_state", "delete"), InvalidConfig, "internal topic");
}

#[test]
fn turning_tiering_off_needs_the_confirmation_in_every_form() {
    let confirmation = "remote.log.delete.on.disable=true";
    for edits in ["remote.storage.enable=false", "remote.storage.enable"] {
        let mut world = world();
        assert_rejected(edit(&mut world, TOPIC, "tiered", edits), InvalidConfig, confirmation);
        assert_eq!(edit(&mut world, TOPIC, "plain", edits), ok());
        assert_eq!(edit(&mut world, TOPIC, "tiered", &format!("{edits} {confirmation}")), ok());
    }
    let replace_all = |name: &str, value: &str| {
        let resource = alter_configs_request::AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: "tiered".into(),
            configs: vec![alter_configs_request::AlterableConfig {
                name: name.into(),
                value: Some(value.into()),
            }],
        };
        let request = AlterConfigsRequest { resources: vec![resource], ..Default::default() };
        ErrorCode::from_code(alter_configs(&world().context(), &request).response.responses[0].error_code)
    };
    assert_eq!(replace_all("retention.ms", "1000"), InvalidConfig);
    assert_eq!(replace_all("remote.log.delete.on.disable", "true"), ErrorCode::None);
}

#[test]
fn a_conflict_from_a_later_default_does_not_block_other_changes() {
    let mut world = world();
    assert_eq!(edit(&mut world, TOPIC, "tiered", "local.retention.ms=5000"), ok());
    assert_eq!(edit(&mut world, BROKER, "", "log.retention.ms=1000"), ok());
    assert_eq!(edit(&mut world, TOPIC, "tiered", "leader.replication.throttled.replicas=*"), ok());
    let raised = edit(&mut world, TOPIC, "tiered", "local.retention.ms=6000");
    assert_rejected(raised, InvalidConfig, "retention.ms=1000");

    let (resource, name) = (ConfigResource::cluster_default(), Str::from("log.local.retention.ms"));
    world.apply(&[crate::decide::configs::record(&resource, &name, Some("2000".into()))]);
    assert_eq!(edit(&mut world, BROKER, "", "log.segment.bytes=2000000"), ok());
}

#[test]
fn broker_defaults_are_validated_against_the_layers_below_them() {
    let mut world = world();
    world.settings.properties.insert("log.retention.hours".into(), "1".into());
    for (resource, edits, part) in [
        ("", "log.local.retention.ms=3600001", "more than log.retention.ms=3600000"),
        ("1", "log.local.retention.ms=-1", "log.local.retention.ms=-1"),
        ("", "log.retention.bytes=5 log.local.retention.bytes=6", "log.local.retention.bytes=6"),
        ("1", "log.remote.copy.lag.ms=3600001", "log.remote.copy.lag.ms=3600001"),
        ("", "log.local.retention.bytes=5 log.remote.copy.lag.bytes=6", "log.remote.copy.lag.bytes=6"),
    ] {
        assert_rejected(edit(&mut world, BROKER, resource, edits), InvalidRequest, part);
    }
    assert_eq!(edit(&mut world, BROKER, "", "log.local.retention.ms=3600000"), ok());
    assert_rejected(edit(&mut world, BROKER, "1", "log.retention.ms=5"), InvalidRequest, "=3600000");
}

#[test]
fn a_default_cannot_make_a_tiered_topic_compacted() {
    let mut world = world();
    let compact = "log.cleanup.policy=compact";
    assert_rejected(edit(&mut world, BROKER, "", compact), InvalidRequest, "tiered topic tiered");
    assert_eq!(edit(&mut world, TOPIC, "tiered", "cleanup.policy=delete"), ok());
    assert_eq!(edit(&mut world, BROKER, "", compact), ok());
    assert_rejected(edit(&mut world, TOPIC, "tiered", "cleanup.policy"), InvalidConfig, "compacted topic");
}

#[test]
fn the_properties_of_a_node_cannot_keep_more_locally_than_in_total() {
    let check = |local: &str| {
        let properties = [("log.retention.minutes", "1"), ("log.local.retention.ms", local)];
        check_local_retention(&properties.map(|(name, value)| (name.into(), value.into())).into())
    };
    assert_eq!(check("60000"), Ok(()));
    assert!(check("60001").unwrap_err().contains("more than log.retention.ms=60000"));
}

#[test]
fn the_id_of_the_store_changes_only_after_an_operator_has_accepted_another_store() {
    let mut world = world();
    let mut set =
        |broker, id: &str| edit(&mut world, BROKER, broker, &format!("weir.remote.storage.id={id}"));
    assert_eq!([set("", "a"), set("", "a")], [ok(), ok()]);
    assert_rejected(set("", "b"), InvalidConfig, "weir.remote.storage.id=adopt");
    assert_rejected(set("1", "b"), InvalidConfig, "whole cluster");
    assert_eq!([set("", "adopt"), set("", "b")], [ok(), ok()]);
}
