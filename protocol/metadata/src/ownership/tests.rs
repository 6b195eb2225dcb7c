//! Tests which topics have an owner, and which defaults apply to them.

use protocol::config::{self, Configs};
use protocol::messages::ConfigRecord;

use super::*;
use crate::config_layers::TopicConfigs;
use crate::{Record, ResourceType};

type Entry = (ResourceType, &'static str, &'static str, &'static str);

const DELIVERY: Entry = (ResourceType::DELIVERY, "f", TOPIC, "firehose.f");
const DOCUMENT: Entry = (ResourceType::SERVICE_STATE, "firehose/f", TOPIC, "firehose.f");

fn image(entries: &[Entry]) -> Image {
    let record = |&(kind, resource, name, value): &Entry| {
        Record::from(ConfigRecord {
            resource_type: kind.0,
            resource_name: resource.into(),
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        })
    };
    Image::default().with(&entries.iter().map(record).collect::<Vec<_>>())
}

#[test]
fn a_name_alone_gives_no_owner() {
    let owner = |entries: &[Entry]| Owner::of_topic(&image(entries), "firehose.f");
    assert_eq!(owner(&[DELIVERY, DOCUMENT]), Some(Owner::Firehose("f".to_owned())));
    assert_eq!(owner(&[DELIVERY]), None);
    assert_eq!(owner(&[DOCUMENT]), None);
    assert_eq!(owner(&[DELIVERY, DOCUMENT, (ResourceType::STREAM, "firehose.f", STREAM_CREATED, "1")]), None);
    assert_eq!(owner(&[DELIVERY, DOCUMENT, (ResourceType::TOPIC, "firehose.f", "weir.mirror", "m")]), None);
    let plain = image(&[DELIVERY]);
    assert_eq!(Owner::of_topic(&plain, SCHEMAS_TOPIC), None, "no broker has a registry");
    assert_eq!(Owner::of_topic(&plain, "f.transformed"), None);
    assert_eq!(Owner::of_group(&plain, "weir.delivery.g"), None);
    let transforming = image(&[(ResourceType::DELIVERY, "f", "transform", "function+http://h")]);
    let delivery = Some(Owner::Delivery("f".to_owned()));
    assert_eq!(Owner::of_topic(&transforming, "f.transformed"), delivery);
    assert_eq!(Owner::of_group(&plain, "weir.delivery.f.resend"), delivery);
}

#[test]
fn the_authorizer_knows_the_created_streams() {
    let image =
        image(&[(ResourceType::STREAM, "s", STREAM_CREATED, "1"), (ResourceType::STREAM, "t", "tags", "{}")]);
    assert_eq!(["s", "t"].map(|topic| image.acls.is_stream(topic)), [true, false]);
}

#[test]
fn defaults_apply_only_where_they_keep_the_promises() {
    let defaults = [
        ("log.retention.bytes", "5"),
        ("log.segment.bytes", "1048576"),
        ("message.max.bytes", "1000"),
        ("log.message.timestamp.before.max.ms", "1"),
    ];
    let server = Configs::parse(config::server(), defaults.iter().copied()).expect("they are valid");
    let image = image(&[
        DELIVERY,
        DOCUMENT,
        (ResourceType::STREAM, "s", STREAM_CREATED, "1"),
        (ResourceType::TOPIC, "s", "max.message.bytes", "9000000"),
        (ResourceType::STREAM, "limited", STREAM_CREATED, "1"),
        (ResourceType::TOPIC, "limited", "retention.bytes", "7"),
        (ResourceType::BROKER, "", CLEAN_ELECTIONS.0, "true"),
    ]);
    for (topic, name, expected) in [
        ("s", "retention.bytes", "-1"),
        ("s", "segment.bytes", "9000000"),
        ("s", CLEAN_ELECTIONS.0, "false"),
        ("firehose.f", "retention.bytes", "-1"),
        ("firehose.f", "retention.ms", "604800000"),
        (SCHEMAS_TOPIC, CLEAN_ELECTIONS.0, "false"),
        (SCHEMAS_TOPIC, CLEANUP_POLICY, "compact"),
        (SCHEMAS_TOPIC, LATE_RECORDS.0, "3600000"),
        ("f.dead-letters", "max.message.bytes", "32768"),
        ("g.dead-letters", "max.message.bytes", "1000"),
        ("limited", "retention.bytes", "7"),
        ("plain", "retention.bytes", "5"),
        ("plain", "segment.bytes", "1048576"),
    ] {
        assert_eq!(
            TopicConfigs::new(&image, &server, 1, topic).value(name).to_string(),
            expected,
            "{topic} {name}"
        );
    }
}
