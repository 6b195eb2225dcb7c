//! Changes one thing in the description of a copy.

use protocol::config;

use super::*;

fn cluster() -> Description {
    let mut it = Description { brokers: 3, ..Description::default() };
    it.insert_topic("t", 1, 3);
    let settings = [("retention.ms", "-1"), ("cleanup.policy", "delete"), ("min.insync.replicas", "2")];
    it.insert(Kind::TopicSetting, "t", Ok(table(settings)));
    it.insert(Kind::StartOffset, "t", Ok(table([(0, 10)])));
    it.insert(Kind::BrokerSetting, "", Ok(table([("authorizer.class.name", "Standard")])));
    it.insert(Kind::Listener, "", Ok(table([("CLIENTS", "SSL")])));
    it
}

fn with(mut cluster: Description, (kind, owner, name): (Kind, &str, &str), value: &str) -> Description {
    let table = cluster.tables.entry((kind, owner.into())).or_insert(Ok(Table::new()));
    table.as_mut().expect("it was read").insert(name.into(), value.into());
    cluster
}

#[test]
fn every_setting_of_the_schema_is_named_unless_it_is_ignored() {
    for (kind, owner, schema) in
        [(Kind::TopicSetting, "t", config::topic()), (Kind::BrokerSetting, "", config::server())]
    {
        let mut ignored = 0;
        for definition in schema.iter() {
            let name = definition.name;
            let found = Comparison::of(
                &with(cluster(), (kind, owner, name), "1"),
                &with(cluster(), (kind, owner, name), "2"),
            );
            let text = [found.failures(Sides::MIRROR), found.notes(Sides::MIRROR)].concat().join("; ");
            assert_eq!(text.contains(name), !is_ignored(kind, name), "{name}: {text}");
            ignored += usize::from(is_ignored(kind, name));
        }
        assert!(ignored < schema.iter().count() / 3, "{ignored} settings are ignored");
    }
}

#[test]
fn only_a_loss_of_records_durability_or_access_is_a_risk() {
    for (place, value, risk) in [
        ((Kind::TopicSetting, "t", "retention.ms"), "604800000", Some(Risk::Records)),
        ((Kind::TopicSetting, "t", "cleanup.policy"), "compact,delete", Some(Risk::Records)),
        ((Kind::TopicSetting, "t", "min.insync.replicas"), "1", Some(Risk::Durability)),
        ((Kind::TopicSetting, "t", "min.insync.replicas"), "3", None),
        ((Kind::Topic, "t", REPLICAS), "2", Some(Risk::Durability)),
        ((Kind::Topic, "t", REPLICAS), "4", None),
        ((Kind::StartOffset, "t", "0"), "11", Some(Risk::Records)),
        ((Kind::StartOffset, "t", "0"), "9", None),
        ((Kind::BrokerSetting, "", "authorizer.class.name"), "", Some(Risk::Access)),
        ((Kind::BrokerSetting, "", "authorizer.class.name"), "Other", None),
        ((Kind::Listener, "", "CLIENTS"), "PLAINTEXT", Some(Risk::Access)),
        ((Kind::Acl, "", "only in the copy"), "", None),
    ] {
        let found = Comparison::of(&cluster(), &with(cluster(), place, value));
        let risks: Vec<_> = found.differences.iter().map(|it| it.risk).collect();
        assert_eq!(risks, [risk], "{place:?} {value}");
    }
}

#[test]
fn a_copy_may_lack_expired_records_and_the_replicas_for_which_it_has_no_brokers() {
    let mut source = cluster();
    source.expired_before.insert(("t".into(), "0".into()), 20);
    let mut copy = Description { brokers: 1, ..with(cluster(), (Kind::StartOffset, "t", "0"), "20") };
    copy.insert_topic("t", 1, 1);
    let found = Comparison::of(&source, &with(copy, (Kind::TopicSetting, "t", "min.insync.replicas"), "1"));
    assert_eq!((found.differences.len(), found.is_at_risk()), (3, false));
}

#[test]
fn each_group_that_is_ahead_is_named() {
    let with_groups = |offsets: [&str; 4]| {
        let groups = ["a", "b", "c", "d"].into_iter().zip(offsets);
        groups.fold(cluster(), |it, (group, offset)| with(it, (Kind::GroupOffset, group, "t-0"), offset))
    };
    let found = Comparison::of(&with_groups(["9"; 4]), &with_groups(["8", "10", "7", "11"]));
    assert_eq!(
        found.notes(Sides::MIRROR),
        [
            "the offset of group a in t-0 is 9 at the source and 8 here (and 1 more like it)",
            "the offset of group b in t-0 is 9 at the source and 10 here",
            "the offset of group d in t-0 is 9 at the source and 11 here",
        ]
    );
}

#[test]
fn a_table_that_was_not_read_is_unknown() {
    let mut source = cluster();
    source.insert(Kind::GroupOffset, "", Err(Unreadable("denied".to_owned())));
    let found = Comparison::of(&source, &with(cluster(), (Kind::GroupOffset, "g", "t-0"), "5"));
    assert_eq!(found.differences, []);
    assert_eq!(
        found.notes(Sides::MIRROR),
        [
            "the committed offsets at the source are unknown, and were not compared: denied (and 1 more like it)"
        ]
    );
    assert_eq!(Comparison::of(&cluster(), &cluster()), Comparison::default());
}

#[test]
fn the_topics_of_the_coordinators_count_with_their_replicas_or_else_with_their_setting() {
    let described = |factor: &str, replicas: Option<usize>| {
        let mut it = with(cluster(), (Kind::BrokerSetting, "", INTERNAL_TOPICS[0].1), factor);
        it.insert_internal_topics(|_| replicas);
        it
    };
    for (factor, replicas, is_at_risk) in [("1", None, true), ("3", Some(1), true), ("1", Some(3), false)] {
        let found = Comparison::of(&described("3", Some(3)), &described(factor, replicas));
        assert_eq!(found.is_at_risk(), is_at_risk, "{factor} {replicas:?}");
    }
}

#[test]
fn a_source_that_refuses_to_show_its_settings_has_an_authorizer() {
    let mut source = Description { has_refused: true, ..cluster() };
    source.insert(Kind::BrokerSetting, "", Err(Unreadable("denied".to_owned())));
    let open = with(cluster(), (Kind::BrokerSetting, "", AUTHORIZER), "");
    assert_eq!([cluster(), open].map(|copy| Comparison::of(&source, &copy).is_at_risk()), [false, true]);
}

#[test]
fn a_setting_that_the_copy_does_not_know_differs_only_if_it_was_changed() {
    let count = |value| {
        let source = with(cluster(), (Kind::TopicSetting, "t", "weir.balancer.enable"), value);
        Comparison::of(&source, &cluster()).differences.len()
    };
    assert_eq!(["true", "false"].map(count), [0, 1]);
}
