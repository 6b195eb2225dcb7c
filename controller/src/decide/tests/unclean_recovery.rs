//! Elections after all replicas that were in sync have stopped uncleanly.

use std::time::Duration;

use protocol::bounds::{RECOVERY_WAIT, RECOVERY_WAIT_MAX};
use protocol::ids::PartitionId;
use protocol::messages::ElectLeadersRequest;
use protocol::messages::broker_heartbeat_request::{EpochStart, ReplicaLog};

use super::*;

const TOPIC: i8 = 2;
const MOMENT: Duration = Duration::from_millis(1);

/// Broker 3 was the last leader of a partition with three replicas. All three crashed and are back.
fn crashed(min_isr: &str) -> World {
    let mut world = World::new().with_brokers(3);
    world.create("t", &[&[1, 2, 3]]);
    assert_eq!(world.set_config(TOPIC, "t", "min.insync.replicas", min_isr), 0);
    for id in 1..=3 {
        world.register(id, false);
    }
    for id in 1..=3 {
        world.heartbeat(&world.heartbeat_of(id), IDLE);
    }
    let partition = world.partition("t", 0);
    assert_eq!((partition.leader, partition.last_known_elr.as_slice()), (-1, [3].as_slice()));
    world
}

/// A log from offset 0. `epochs`: each leader epoch with its first offset.
fn log(epochs: &[(i32, i64)], end_offset: i64) -> ReplicaLog {
    let epochs = epochs.iter().map(|&(epoch, start_offset)| EpochStart { epoch, start_offset }).collect();
    ReplicaLog { epochs, end_offset, ..Default::default() }
}

fn reports(world: &World, logs: &[(i32, ReplicaLog)], waited: Duration) -> Recoveries {
    let logs = logs.iter().map(|(id, log)| (*id, (world.broker(*id).epoch, log.clone()))).collect();
    let id = PartitionId { topic_id: world.image.topics.by_name("t").unwrap().id, partition: 0 };
    let leader_epoch = world.partition("t", 0).leader_epoch;
    Recoveries::from([(id, Recovery { leader_epoch, logs, waited, ..Default::default() })])
}

fn leader_after(world: &World, records: &[Record]) -> Option<i32> {
    let image = world.image.with(records);
    let partition = image.topics.by_name("t").unwrap().partition(0).unwrap();
    partition.has_leader().then_some(partition.leader)
}

fn elected(world: &World, reports: &Recoveries, connected: &[i32]) -> Option<i32> {
    let connected = connected.iter().copied().collect();
    leader_after(world, &recover_partitions(&world.context(), reports, &connected).records)
}

#[test]
fn the_most_complete_log_is_elected() {
    let world = crashed("2");
    let old = |end| log(&[(0, 0)], end);
    let new = |end| log(&[(0, 0), (1, 10)], end);
    let committed = |end| ReplicaLog { high_watermark: end, ..old(end) };
    let emptied = |end| ReplicaLog { start_offset: end, high_watermark: end, ..log(&[], end) };
    for (logs, leader, why) in [
        ([old(90), old(100), log(&[], 0)], 2, "the last leader has a new disk"),
        ([old(500), new(100), new(99)], 2, "a longer log has diverged"),
        ([old(500), new(100), old(5)], 2, "a later epoch beats more records"),
        ([new(100), new(100), new(100)], 3, "the last leader wins a tie"),
        ([old(12), old(12), log(&[(0, 0), (64, 9)], 12)], 1, "no leader has had that epoch"),
        ([old(60), new(11), old(60)], 3, "the last leader committed records of an earlier epoch"),
        ([committed(60), new(11), log(&[], 0)], 1, "the high watermark shows which records count"),
        ([old(100), emptied(100), emptied(100)], 3, "deleted records stay deleted"),
        ([old(100), emptied(100), log(&[], 0)], 2, "they also do after the loss of a disk"),
        ([old(50), emptied(100), log(&[], 0)], 2, "retention has emptied the complete log"),
        ([new(120), emptied(100), log(&[], 0)], 1, "records follow the deleted ones"),
    ] {
        let logs: Vec<_> = (1..).zip(logs).collect();
        assert_eq!(
            elected(&world, &reports(&world, &logs, Duration::ZERO), &[1, 2, 3]),
            Some(leader),
            "{why}"
        );
    }
}

#[test]
fn a_replica_that_does_not_report_is_awaited_for_a_limited_time() {
    let with_records = [(2, log(&[(0, 0)], 100)), (3, log(&[(0, 0)], 90))];
    let empty = [(2, log(&[], 0)), (3, log(&[], 0))];
    for (min_isr, logs, connected, limit) in [
        ("2", &with_records, &[2, 3][..], RECOVERY_WAIT),
        ("2", &empty, &[2, 3], RECOVERY_WAIT_MAX),
        ("2", &with_records, &[1, 2, 3], RECOVERY_WAIT_MAX),
        ("1", &with_records, &[1, 2, 3], RECOVERY_WAIT_MAX),
    ] {
        let world = crashed(min_isr);
        assert_eq!(elected(&world, &reports(&world, logs, limit - MOMENT), connected), None);
        assert!(elected(&world, &reports(&world, logs, limit), connected).is_some());
    }
    let world = crashed("1");
    let mut reported = reports(&world, &with_records, Duration::ZERO);
    assert_eq!(elected(&world, &reported, &[2, 3]), Some(2), "no second copy was promised");
    reported.values_mut().for_each(|recovery| recovery.seen.extend([1]));
    assert_eq!(elected(&world, &reported, &[2, 3]), None, "broker 1 is restarted to repair its disk");
}

#[test]
fn reports_of_an_earlier_incarnation_or_leader_epoch_do_not_count() {
    let mut world = crashed("2");
    let logs: Vec<_> = (1..=3).map(|id| (id, log(&[(0, 0)], 100))).collect();
    let all = reports(&world, &logs, Duration::ZERO);
    let mut earlier = all.clone();
    earlier.values_mut().for_each(|recovery| recovery.leader_epoch -= 1);
    assert_eq!(elected(&world, &earlier, &[1, 2, 3]), None);
    world.start(1);
    assert_eq!(elected(&world, &all, &[1, 2, 3]), None);
}

#[test]
fn only_an_operator_elects_without_the_last_leader_and_gets_the_most_complete_log() {
    let mut world = crashed("2");
    world.fence(3);
    let logs = [(1, log(&[(0, 0)], 100)), (2, log(&[(0, 0)], 200))];
    let reported = reports(&world, &logs, 10 * RECOVERY_WAIT_MAX);
    assert_eq!(elected(&world, &reported, &[1, 2]), None);
    let request = ElectLeadersRequest { election_type: 1, topic_partitions: None, ..Default::default() };
    let impossible_epoch = [(1, log(&[(0, 0), (4096, 50)], 100)), (2, log(&[(0, 0)], 200))];
    let damaged = reports(&world, &impossible_epoch, RECOVERY_WAIT_MAX);
    for (reported, leader) in [(reported, 2), (damaged, 2), (Recoveries::new(), 1)] {
        let records = elect_leaders(&world.context(), &request, &reported).unwrap().records;
        assert_eq!(leader_after(&world, &records), Some(leader));
    }
}

#[test]
fn a_clean_stop_does_not_keep_a_replica_eligible_whose_directory_is_gone() {
    let mut world = World::new().with_brokers(2);
    world.create("t", &[&[1, 2]]);
    world.fence(1);
    world.fence(2);
    assert_eq!(world.partition("t", 0).elr, [2]);
    let mut request = world.registration(2, 77, world.broker(2).epoch);
    request.log_dirs = vec![Uuid(9_000)];
    let records = register_broker(&world.context(), &request, Contact::Ended).unwrap().records;
    world.apply(&records);
    assert_eq!(world.partition("t", 0).elr, [0; 0]);
}

#[test]
fn the_last_leader_returns_at_once_if_a_replica_is_of_an_earlier_release() {
    let mut world = crashed("2");
    world.set_level(WEIR_VERSION, 1);
    let mut request = world.registration(1, 77, -1);
    request.features.iter_mut().find(|f| f.name == *WEIR_VERSION).unwrap().max_supported_version = 1;
    let records = register_broker(&world.context(), &request, Contact::Ended).unwrap().records;
    world.apply(&records);
    world.heartbeat(&world.heartbeat_of(1), IDLE);
    assert_eq!(world.partition("t", 0).leader, 3);
}
