//! Tests when the settings of schema validation are accepted.

use metadata::features::WEIR_VERSION;
use metadata::schema_validation::{REGISTRY_FEATURE, settings, switches};
use protocol::messages::AlterConfigsRequest;
use protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::create_topics_request::CreatableTopicConfig;

use super::configs::{alter, change, ok};
use super::*;

const IDS: &str = "confluent.value.schema.validation";
const DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

fn set(world: &mut World, topic: &str, name: &str, value: &str) -> (ErrorCode, String) {
    alter(world, &change(2, topic, &[(name, 0, Some(value))]))
}

/// Broker 2 serves the registry. The topic `t` exists.
fn with_registry() -> World {
    let mut world = World::new().with_brokers(1);
    world.create("t", &[&[1]]);
    let mut request = world.registration(2, 2, -1);
    let name = Str::from_static(REGISTRY_FEATURE);
    request.features.push(Feature { name, min_supported_version: 0, max_supported_version: 1 });
    let decision = register_broker(&world.context(), &request, Contact::Ended).unwrap();
    world.apply(&decision.records);
    world
}

#[test]
fn validation_needs_a_registry_but_can_always_be_turned_off() {
    let mut world = with_registry();
    for name in switches() {
        assert_eq!(set(&mut world, "t", name, "true"), ok());
    }
    world.register(2, true);
    assert_eq!(set(&mut world, "t", "retention.ms", "9000"), ok());
    for name in switches() {
        assert_eq!(set(&mut world, "t", name, "false"), ok());
        let (code, why) = set(&mut world, "t", name, "True");
        assert!(code == ErrorCode::InvalidConfig && why.contains("weir.registry.address"), "{why}");
    }
    let configs =
        vec![AlterableConfig { name: IDS.into(), value: Some("true".into()), ..Default::default() }];
    let resource = AlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs };
    let request = AlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = alter_configs(&world.context(), &request).response;
    assert!(response.responses[0].error_message.as_ref().unwrap().contains("weir.registry.address"));
    let configs = vec![CreatableTopicConfig { name: IDS.into(), value: Some("true".into()) }];
    let topic = CreatableTopic {
        name: "u".into(),
        num_partitions: 1,
        replication_factor: 1,
        configs,
        ..Default::default()
    };
    let created = world.create_topics(&CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    assert!(created.topics[0].error_message.as_ref().unwrap().contains("weir.registry.address"));
}

#[test]
fn the_settings_need_weir_version_2_except_to_turn_validation_off() {
    let mut world = with_registry();
    world.create("u", &[&[1]]);
    assert_eq!(set(&mut world, "u", IDS, "true"), ok());
    world.set_level(WEIR_VERSION, 1);
    for name in settings() {
        let value = if name.ends_with("strategy") { "RecordNameStrategy" } else { "false" };
        assert!(set(&mut world, "t", name, value).1.contains("weir.version=2"), "{name}");
    }
    assert_eq!(set(&mut world, "u", IDS, "false"), ok());
    assert!(set(&mut world, "u", IDS, "true").1.contains("weir.version=2"));
}

#[test]
fn topics_that_the_cluster_writes_cannot_validate() {
    let mut world = with_registry();
    world.create("_schemas", &[&[1]]);
    assert!(set(&mut world, "_schemas", IDS, "true").1.contains("is not for _schemas"));
    for (first, second) in [(IDS, DEAD_LETTERS), (DEAD_LETTERS, IDS)] {
        assert_eq!(set(&mut world, "t", first, "true"), ok());
        assert!(set(&mut world, "t", second, "true").1.contains("dead-letter topic"));
        assert_eq!(set(&mut world, "t", first, "false"), ok());
    }
}
