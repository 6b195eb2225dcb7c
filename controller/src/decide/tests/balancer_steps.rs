//! The controller's checks of the balancer's steps.

use metadata::balancer::{Action, Basis, Change, MODE, MoveNote, Purpose, Step, moves};

use super::*;

fn cluster() -> World {
    let mut world = World::new().with_brokers(5);
    world.create("t", &[&[1, 2, 3]]);
    world
}

fn note(to: &[i32]) -> MoveNote {
    MoveNote {
        from: vec![1, 2, 3],
        to: to.to_vec(),
        log_dir: None,
        purpose: Purpose::Repair,
        reason: String::new(),
    }
}

fn step(world: &World, action: Action) -> Step {
    let topic_id = world.image.topics.id("t").unwrap().to_string();
    let partition_epoch = world.partition("t", 0).partition_epoch;
    let change = Change { topic: "t".to_owned(), topic_id, partition: 0, partition_epoch, action };
    Step { basis: Some(Basis::of(&world.image)), changes: vec![change], ..Step::default() }
}

fn send(world: &mut World, step: &Step) -> bool {
    let decision = balancer_step(&world.context(), step);
    world.apply(&decision.records);
    decision.response.applied == Some(vec![true])
}

fn act(world: &mut World, action: Action) -> bool {
    let step = step(world, action);
    send(world, &step)
}

#[test]
fn a_move_can_be_repeated_redirected_and_cancelled() {
    let mut world = cluster();
    let start = step(&world, Action::Start(note(&[4, 2, 3])));
    assert!(send(&mut world, &start) && send(&mut world, &start));
    assert!(act(&mut world, Action::Start(note(&[5, 2, 3]))));
    assert!(!send(&mut world, &start));
    assert_eq!(world.partition("t", 0).replicas, [5, 2, 3, 1]);
    assert!(act(&mut world, Action::Cancel(note(&[5, 2, 3]))));
    assert_eq!(world.partition("t", 0).replicas, [1, 2, 3]);
    assert!(moves(&world.image.configs).is_empty());
}

#[test]
fn a_step_that_rests_on_an_earlier_state_changes_nothing() {
    let events: [fn(&mut World); 4] = [
        |world| world.fence(5),
        |world| assert_eq!(world.set_config(4, "", MODE, "off"), 0),
        |world| assert_eq!(world.set_config(2, "t", "weir.balancer.enable", "false"), 0),
        |world| world.set_level(WEIR_VERSION, 2),
    ];
    for event in events {
        let mut world = cluster();
        let late = step(&world, Action::Start(note(&[4, 2, 3])));
        event(&mut world);
        assert_eq!(balancer_step(&world.context(), &late).records, []);
    }
}

#[test]
fn a_step_cannot_lower_the_replicas_or_use_a_broker_that_is_down() {
    let mut world = cluster();
    world.fence(5);
    for target in [&[1, 2][..], &[1, 2, 2], &[1, 2, 5], &[1, 2, 9]] {
        assert!(!act(&mut world, Action::Start(note(target))), "{target:?}");
    }
    assert!(!act(&mut world, Action::Elect { leader: 4, reason: String::new() }));
}

#[test]
fn the_mode_belongs_to_the_cluster_and_needs_weir_version_3() {
    let mut world = cluster();
    assert_eq!(world.set_config(4, "1", MODE, "off"), ErrorCode::InvalidConfig.code());
    world.set_level(WEIR_VERSION, 2);
    assert_eq!(world.set_config(4, "", MODE, "heal"), ErrorCode::InvalidConfig.code());
}

#[test]
fn an_explicit_assignment_is_marked_until_its_topic_is_deleted() {
    let mut world = cluster();
    let marks =
        |world: &World| [0, 1].map(|index| metadata::balancer::is_explicit(&world.image.configs, "t", index));
    assert_eq!(marks(&world), [true, false]);
    let topic_id = world.image.topics.id("t").unwrap();
    world.apply(&[Record::from(protocol::messages::RemoveTopicRecord { topic_id, ..Default::default() })]);
    world.set_level(WEIR_VERSION, 2);
    world.create("t", &[&[1, 2, 3]]);
    assert_eq!(marks(&world), [false, false]);
}

#[test]
fn only_an_offline_replica_is_recreated_and_it_is_then_no_eligible_leader() {
    let mut world = cluster();
    assert_eq!(world.set_config(2, "t", "min.insync.replicas", "3"), 0);
    let note =
        MoveNote { log_dir: Some((2, "/new".to_owned())), purpose: Purpose::Replace, ..note(&[1, 2, 3]) };
    assert!(!act(&mut world, Action::Start(note.clone())));
    let mut directories = world.partition("t", 0).directories.clone();
    directories[1] = Uuid(987_654_321);
    let failure = protocol::messages::PartitionChangeRecord {
        topic_id: world.image.topics.id("t").unwrap(),
        partition_id: 0,
        isr: Some(vec![1, 3]),
        eligible_leader_replicas: Some(vec![2]),
        directories: Some(directories),
        ..Default::default()
    };
    world.apply(&[Record::from(failure)]);
    let epoch = world.partition("t", 0).leader_epoch;
    assert!(act(&mut world, Action::Start(note)));
    let after = world.partition("t", 0);
    assert!(after.elr.is_empty() && after.leader_epoch > epoch && !after.may_be_in_sync(world.broker(2)));
}
