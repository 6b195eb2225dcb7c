//! One scenario for each promise of the balancer.

use std::time::Duration;

use admin::ErrorKind;
use admin::balancer::{begin_maintenance, begin_restart, status};
use admin::configs::EntityKind;
use admin::reassignments::log_dirs::{self, Placed};
use host::sim::{CrashKind, DiskFaults};
use metadata::balancer::{self as notes, ENABLE, MoveNote};
use tests::sim::{Broken, Layout};

use super::returning::logs_on;
use super::rig::{BULK, LIVE, LOST_AFTER, PARTITIONS, Rig, SECOND, layout};

fn start(brokers: i32) -> Rig {
    Rig::start(1, layout(brokers), Broken::default())
}

/// Loses broker 11, and returns a move of `BULK` that takes minutes.
fn start_slow_healing(rig: &mut Rig) -> (i32, MoveNote) {
    rig.set("bytes.per.second", "3000");
    rig.configure(EntityKind::Topic, LIVE, ENABLE.to_owned(), "false");
    rig.cluster.crash(11, CrashKind::Process);
    rig.until("healing starts", Rig::is_moving);
    notes::moves_of(&rig.image().configs, BULK).pop_first().unwrap()
}

#[test]
fn healing_is_throttled_and_survives_a_fail_over_without_repeating_a_move() {
    let mut rig = start(6);
    let active = notes::active_broker(&rig.image()).unwrap();
    let lost = 11 + (active - 10) % 6;
    let count = rig.replicas_on(lost);
    rig.cluster.crash(lost, CrashKind::Power);
    rig.until("healing starts", Rig::is_moving);
    rig.pass(2 * SECOND);
    let status = rig.status();
    assert!(status.state() == "moving" && status.done_in_ms > Some(1000), "{status:?}");
    rig.bounce(active, SECOND);
    rig.until("it has healed", |rig| rig.replicas_on(lost) == 0 && rig.is_whole());
    assert_ne!(rig.status().broker, active);
    assert_eq!(rig.watcher.started.len(), count);
    rig.assert_has_all_records();
}

#[test]
fn only_the_replicas_of_a_failed_disk_are_replaced() {
    let mut rig = start(6);
    let before = rig.replicas_on(11);
    rig.fail_log_dir(11);
    rig.until_obstacle("a log directory of broker 11 is missing");
    rig.until("it has healed", Rig::is_whole);
    assert!((1..before).contains(&rig.replicas_on(11)));
}

#[test]
fn three_brokers_recreate_the_replicas_of_a_failed_disk_on_another_disk() {
    let mut rig = start(3);
    let before = rig.assignment();
    rig.set("bytes.per.second", "3000");
    rig.fail_log_dir(11);
    rig.until("healing starts", Rig::is_moving);
    rig.pass(LOST_AFTER);
    let status = rig.status();
    assert!(status.state() == "moving" && status.bytes_left > Some(100_000), "{status:?}");
    rig.set("bytes.per.second", "1000000");
    rig.until("it has healed", Rig::is_whole);
    assert_eq!(rig.assignment(), before);
    rig.bounce(11, SECOND);
    rig.set("leader.rack", "r2");
    rig.until("the new logs lead", |rig| rig.led_by(11) == before.len());
    rig.assert_has_all_records();
}

#[test]
fn a_late_maintenance_cancels_the_moves() {
    let mut rig = start(6);
    start_slow_healing(&mut rig);
    let before = rig.replicas_on(11);
    let operator = rig.admin("node");
    rig.run(async move { begin_maintenance(&operator, &[11], 3600 * SECOND).await.unwrap() });
    rig.pass(LOST_AFTER);
    assert!(!rig.is_moving() && rig.replicas_on(11) == before);
}

#[test]
fn an_operators_move_to_a_lost_broker_raises_the_alert() {
    let mut rig = start(4);
    rig.cluster.crash(14, CrashKind::Power);
    rig.until("it has healed", |rig| rig.replicas_on(14) == 0 && rig.is_whole());
    // The client may send its request to the lost broker.
    for _ in 0..10 {
        if rig.replicas_on(14) == 0 {
            rig.reassign(BULK, 0, &[14, 12, 13]);
        }
    }
    rig.until_obstacle("an operator is moving");
    assert!(rig.status().is_blocked());
}

#[test]
fn a_returning_broker_cancels_the_moves() {
    let mut rig = start(6);
    let before = rig.assignment();
    start_slow_healing(&mut rig);
    rig.cluster.restart(11);
    rig.until("the moves end", Rig::is_whole);
    assert_eq!(rig.assignment(), before);
}

fn lose_the_target(broken: Broken) {
    let mut rig = Rig::start(1, layout(7), broken);
    let (index, note) = start_slow_healing(&mut rig);
    let target = note.added().next().unwrap();
    rig.cluster.crash(target, CrashKind::Power);
    rig.pass(2 * LOST_AFTER);
    assert_eq!(
        rig.partition(BULK, index).adding,
        [14 + 17 - target],
        "the move was not redirected: {:?}",
        rig.watcher.started
    );
    rig.set("bytes.per.second", "1000000");
    rig.until("the move ends", |rig| rig.partition(BULK, index).isr.len() == 3);
}

#[test]
fn a_move_whose_target_dies_is_redirected() {
    lose_the_target(Broken::default());
}

#[test]
#[should_panic(expected = "the move was not redirected")]
fn sim_finds_a_balancer_that_waits_for_a_dead_target() {
    let balancer = balancer::Broken { never_redirects: true, ..Default::default() };
    lose_the_target(Broken { balancer, ..Default::default() });
}

/// The operator's move cannot end, because its target is down. The mode `off` cancels the balancer's own moves.
fn replace_a_move(broken: Broken) {
    let mut rig = Rig::start(1, layout(7), broken);
    let (index, note) = start_slow_healing(&mut rig);
    let chosen = note.added().next().unwrap();
    let other = 14 + 17 - chosen;
    rig.cluster.crash(other, CrashKind::Process);
    let target: Vec<i32> = note.to.iter().map(|id| if *id == chosen { other } else { *id }).collect();
    while rig.watcher.ordered.is_empty() {
        rig.reassign(BULK, index, &target);
    }
    rig.pass(2 * LOST_AFTER);
    rig.set("mode", "off");
    rig.pass(3 * SECOND);
    assert!(!rig.is_moving(), "the balancer claims the operator's move");
    assert_eq!(rig.partitions().iter().filter(|it| it.is_reassigning()).count(), 1);
}

#[test]
fn an_operator_takes_over_a_move() {
    replace_a_move(Broken::default());
}

#[test]
#[should_panic(expected = "the operator's move")]
fn sim_finds_a_balancer_that_claims_the_move_of_an_operator() {
    let controller = controller::decide::Broken { keeps_balancer_notes: true, ..Default::default() };
    replace_a_move(Broken { controller, ..Default::default() });
}

#[test]
fn explicit_racks_and_topics_that_opt_out_are_left_alone() {
    let mut rig = start(7);
    rig.configure(EntityKind::Topic, LIVE, ENABLE.to_owned(), "false");
    rig.create_on("chosen", &[11, 14, 12]);
    rig.pass(LOST_AFTER);
    assert_eq!((rig.watcher.started.len(), rig.status().rack_violations), (0, 0));
    rig.cluster.crash(11, CrashKind::Power);
    rig.until("the replica stays in its rack", |rig| rig.partition("chosen", 0).isr.contains(&17));
    rig.until_obstacle("opts out");
    assert!(rig.watcher.started.iter().all(|(key, _)| key.0 != *LIVE));
}

#[test]
fn a_reassignment_to_fewer_racks_is_repaired() {
    let mut rig = start(6);
    rig.reassign(BULK, 0, &[11, 14, 12]);
    rig.until("it is in three racks again", |rig| !rig.watcher.started.is_empty() && rig.is_whole());
}

#[test]
fn a_maintenance_delays_healing_until_it_ends_whatever_the_clocks_do() {
    let mut rig = Rig::start(1, Layout { is_secured: true, ..layout(5) }, Broken::default());
    let [operator, user] = ["node", "app"].map(|name| rig.admin(name));
    rig.run(async move {
        assert_eq!(status(&user).await.unwrap_err().kind(), ErrorKind::Forbidden);
        assert_eq!(begin_maintenance(&user, &[11], SECOND).await.unwrap_err().kind(), ErrorKind::Forbidden);
        assert!(begin_maintenance(&operator, &[11], 20 * SECOND).await.unwrap());
        assert!(begin_restart(&operator, &[11, 12], 3600 * SECOND).await.unwrap());
    });
    rig.cluster.crash(11, CrashKind::Process);
    rig.cluster.brokers.iter().for_each(|(_, machine)| machine.set_skew_ms(3_000_000));
    rig.bounce(12, 2 * LOST_AFTER);
    rig.pass(LOST_AFTER);
    assert!(rig.watcher.started.is_empty());
    assert_eq!(rig.status().maintenance.iter().map(|it| it.broker).collect::<Vec<_>>(), [11]);
    rig.until("it has healed", Rig::is_whole);
}

#[test]
fn a_broker_that_flaps_and_clocks_that_jump_cause_no_move() {
    let mut rig = start(5);
    for round in 0..3 {
        rig.cluster.crash(11, CrashKind::Process);
        rig.pass(2 * SECOND);
        rig.cluster.brokers.iter().for_each(|(_, machine)| machine.set_skew_ms(round * 1_000_000));
        rig.pass(SECOND);
        rig.cluster.restart(11);
        rig.pass(2 * SECOND);
    }
    rig.until_obstacle("broker 11 flaps");
    assert!(rig.watcher.started.is_empty());
}

fn set_capacity(rig: &Rig, id: i32, capacity_bytes: u64) {
    rig.cluster.machine(id).set_disk_faults(DiskFaults { capacity_bytes, ..DiskFaults::default() });
}

#[test]
fn a_partition_that_fits_nowhere_blocks_healing_until_there_is_room() {
    let mut rig = start(4);
    rig.reassign(BULK, 0, &[11, 12, 13]);
    rig.pass(SECOND);
    rig.fill(BULK, 0, 12, 900_000);
    set_capacity(&rig, 14, 10_000_000);
    rig.cluster.crash(11, CrashKind::Power);
    rig.until("the others have healed", |rig| rig.replicas_on(11) == 1);
    rig.until_obstacle("disk space");
    assert!(rig.status().is_blocked() && !rig.partition(BULK, 0).is_reassigning());
    set_capacity(&rig, 14, 1 << 40);
    rig.until("the move starts", |rig| rig.partition(BULK, 0).is_reassigning());
}

#[test]
fn a_disk_that_cannot_grow_is_relieved() {
    let mut rig = start(4);
    rig.set("bytes.per.second", "10000000");
    rig.reassign(BULK, 0, &[11, 12, 13]);
    rig.pass(SECOND);
    rig.fill(BULK, 0, 12, 900_000);
    set_capacity(&rig, 11, 13_500_000);
    rig.until("replicas leave", |rig| !rig.watcher.started.is_empty() && rig.is_whole());
    assert!(rig.watcher.started.iter().all(|(_, note)| note.reason.contains("a disk of broker 11")));
    rig.until("the disk has room", |rig| rig.status().state() == "idle");
    rig.pass(5 * SECOND);
    assert_eq!(logs_on(&rig, 11).len(), rig.replicas_on(11), "the moved logs are deleted without a delay");
}

#[test]
fn moves_between_the_disks_of_a_broker_are_throttled_and_can_be_cancelled() {
    let mut rig = start(3);
    set_capacity(&rig, 11, 100_000_000);
    (0..PARTITIONS).for_each(|partition| rig.fill(BULK, partition, 3, 900_000));
    let keys =
        [BULK, LIVE].into_iter().flat_map(|topic| (0..PARTITIONS).map(move |index| (topic.into(), index)));
    let all: Vec<Placed> = keys.map(|key| Placed { key, broker: 11, log_dir: "/data".into() }).collect();
    let client = rig.admin("node");
    rig.run(async move {
        client.metadata(Some(&[])).await.unwrap();
        log_dirs::assign(&client, &all).await.unwrap();
    });
    let on_other = |rig: &Rig| {
        let replicas = rig.cluster.live_brokers()[&11].replicas.all();
        replicas.iter().filter(|it| it.topic == *BULK && it.place().log_dir.ends_with("other")).count()
    };
    rig.until("one disk has all replicas", |rig| on_other(rig) == 0);
    rig.set("mode", "balance");
    rig.until("a move starts", Rig::is_moving);
    rig.pass(3 * SECOND);
    rig.set("mode", "heal");
    rig.pass(LOST_AFTER);
    assert!(on_other(&rig) == 0 && !rig.is_moving());
    rig.set("bytes.per.second", "100000000");
    rig.set("mode", "balance");
    rig.until("the disks are even", |rig| (2..=4).contains(&on_other(rig)) && !rig.is_moving());
}

#[test]
fn only_one_slow_broker_loses_its_leaderships_until_it_recovers() {
    let mut rig = start(6);
    let set_disk_delay_ms = |rig: &Rig, id, ms| {
        rig.cluster.machine(id).set_disk_faults(DiskFaults {
            stalls_per_million: 1_000_000,
            stall: Duration::from_millis(ms),
            ..DiskFaults::default()
        });
    };
    let first = notes::active_broker(&rig.image()).unwrap();
    let second = 11 + (first - 10) % 6;
    set_disk_delay_ms(&rig, first, 120);
    rig.pass(LOST_AFTER);
    assert!(rig.led_by(first) > 0, "the mode is heal");
    rig.set("mode", "balance");
    rig.until("it is demoted", |rig| rig.led_by(first) == 0);
    set_disk_delay_ms(&rig, second, 120);
    rig.pass(4 * LOST_AFTER);
    assert!(rig.led_by(first) == 0 && rig.led_by(second) > 0);
    set_disk_delay_ms(&rig, first, 0);
    rig.until("they change places", |rig| rig.led_by(first) > 0 && rig.led_by(second) == 0);
}

#[test]
fn leaders_move_to_the_preferred_rack_without_a_copy() {
    let mut rig = start(3);
    rig.set("leader.rack", "r0");
    rig.until("broker 12 leads", |rig| rig.led_by(12) == 2 * PARTITIONS as usize);
    assert!(rig.watcher.started.is_empty());
}

#[test]
fn the_wanted_number_of_brokers_follows_the_load_and_outlasts_a_fail_over() {
    let mut rig = start(3);
    rig.set("scale.up.after.ms", "5000");
    rig.set("broker.disk.bytes", "1600000");
    rig.pass(3 * SECOND);
    assert_eq!(rig.status().wanted_brokers, Some(3));
    rig.until("it rises", |rig| rig.status().wanted_brokers == Some(6));
    rig.set("broker.disk.bytes", "0");
    rig.bounce(rig.status().broker, SECOND);
    rig.pass(2 * LOST_AFTER);
    assert_eq!(rig.status().wanted_brokers, Some(6));
    rig.set("scale.down.after.ms", "1000");
    rig.until("it falls", |rig| rig.status().wanted_brokers == Some(3));
}

#[test]
fn sim_a_plan_waits_until_its_time_out_for_a_live_broker_that_it_cannot_reach() {
    let rig = Rig::start(1, layout(3), Broken::default());
    let world = &rig.cluster.world;
    for (seconds, succeeds) in [(7, true), (20, false)] {
        let admin = rig.admin("admin");
        world.partition(world.driver(), rig.cluster.machine(13));
        let read = async move { admin::balance::Balance::read(&admin, &[]).await.is_ok() };
        let plan = world.host().spawn("plan", read);
        world.run_for(seconds * SECOND);
        world.heal_all();
        assert_eq!(rig.run(plan).unwrap(), succeeds);
    }
}

#[test]
fn the_replicas_of_a_disk_that_hangs_are_replaced_when_it_counts_as_lost() {
    let mut rig = start(6);
    let before = rig.replicas_on(11);
    rig.hang_log_dir(11);
    rig.until_obstacle("a log directory of broker 11 is missing");
    assert!(rig.watcher.started.is_empty());
    rig.until("it has healed", |rig| !rig.watcher.started.is_empty() && rig.is_whole());
    assert!((1..before).contains(&rig.replicas_on(11)));
    rig.assert_has_all_records();
}

#[test]
fn a_disk_that_hangs_blocks_healing_if_no_other_broker_is_left() {
    let mut rig = start(3);
    rig.hang_log_dir(11);
    rig.until("healing is blocked", |rig| rig.status().is_blocked() && rig.status().lost_replicas > 0);
    assert!(rig.watcher.started.is_empty());
    rig.cluster.machine(11).set_disk_faults(DiskFaults::default());
    rig.until("the replicas catch up", |rig| rig.is_whole() && rig.status().state() == "idle");
}

#[test]
fn jobs_that_write_once_a_minute_do_not_keep_the_leaders_moving() {
    let mut rig = start(3);
    rig.client.stop();
    rig.set("interval.ms", "5000");
    rig.set("mode", "balance");
    let mut changes = Vec::new();
    for _minute in 0..8 {
        let epochs = |rig: &Rig| rig.partitions().iter().map(|it| it.leader_epoch).sum::<i32>();
        let before = epochs(&rig);
        for partition in 0..PARTITIONS {
            rig.fill(BULK, partition, 3, 900_000);
            rig.pass(10 * SECOND);
        }
        changes.push(epochs(&rig) - before);
    }
    assert_eq!(changes[3..], [0; 5], "{changes:?}");
}
