//! Leader epochs follow the entries of zones. Odd and even brokers are in different zones.

use metadata::steering::{ENABLE, entry};
use metadata::zones::{SUBNETS, VIA};

use super::partitions::{alter, report};
use super::*;

fn two_topics() -> World {
    let mut world = World::new().with_brokers(4);
    world.create("t", &[&[1, 2, 3, 4]]);
    world.create("one-zone", &[&[1, 3]]);
    world
}

#[test]
fn an_isr_change_raises_the_epoch_only_if_it_moves_an_entry() {
    let mut world = two_topics();
    assert_eq!(world.set_config(2, "t", VIA, "bucket"), 0);
    for (isr, expected) in [
        (&[1, 2, 4][..], (2, 1)),
        (&[1, 4], (4, 2)),
        (&[1], (1, 3)),
        (&[1, 2], (2, 4)),
        (&[1, 4, 3, 2], (2, 4)),
    ] {
        let change = report(&world, "t", isr);
        assert_eq!(alter(&mut world, "t", change), ErrorCode::None);
        let partition = world.partition("t", 0);
        assert_eq!((entry(&world.image, partition, "rack0"), partition.leader_epoch), expected, "{isr:?}");
        assert_eq!(entry(&world.image, partition, "rack1"), 1);
    }
    world.fence(2);
    assert_eq!(world.partition("t", 0).leader_epoch, 5);
}

#[test]
fn a_setting_raises_the_epoch_only_if_it_moves_clients() {
    let mut world = two_topics();
    for (kind, resource, name, value, epoch) in [
        (4, "", SUBNETS, "10.0.0.0/8=rack0", 0),
        (4, "", VIA, "auto", 0),
        (4, "", VIA, "bucket", 1),
        (2, "t", VIA, "bucket", 1),
        (4, "", SUBNETS, "10.0.0.0/8=rack1", 2),
        (2, "t", ENABLE, "false", 3),
        (2, "t", VIA, "network", 3),
        (2, "t", ENABLE, "true", 3),
        (2, "t", VIA, "auto", 4),
    ] {
        assert_eq!(world.set_config(kind, resource, name, value), 0);
        assert_eq!(world.partition("t", 0).leader_epoch, epoch, "{name}={value}");
    }
    world.set_level(WEIR_VERSION, 2);
    assert_eq!(["t", "one-zone"].map(|topic| world.partition(topic, 0).leader_epoch), [5, 0]);
}
