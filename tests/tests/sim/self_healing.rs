//! Simulates the balancer under load, with crashes, lost disks, pauses, controller changes and an operator's moves.

mod cases;
mod returning;
mod rig;
mod space;
mod watcher;

use std::collections::BTreeMap;

use host::sim::CrashKind;
use tests::sim::chaos::Outcome;
use tests::sim::{Broken, Layout, seeds};

use self::rig::{BULK, LOST_AFTER, PARTITIONS, Rig, SECOND, layout};
use self::watcher::{DROPPED_EARLY, NEEDLESS};

const EPISODES: usize = 4;
const MOVED: &str = "the balancer started a move";

/// Takes a broker away for a while. Returns the name of the fault.
fn episode(rig: &mut Rig, kind: u64) -> &'static str {
    let active = metadata::balancer::active_broker(&rig.image());
    let id = active.filter(|_| rig.below(2) == 0).unwrap_or(11 + rig.below(6) as i32);
    let machine = rig.cluster.machine(id).clone();
    match kind {
        0 => machine.pause(),
        1 => rig.fail_log_dir(id),
        _ => rig.cluster.crash(id, CrashKind::Process),
    }
    for _ in 0..1 + rig.below(5) {
        rig.pass(LOST_AFTER.mul_f64(rig.below(70) as f64 / 100.0));
        disturb(rig, id);
    }
    match kind {
        0 => machine.resume(),
        1 => rig.cluster.crash(id, CrashKind::Process),
        2 => machine.replace_disk(),
        _ => {}
    }
    if kind != 0 {
        rig.cluster.restart(id);
    }
    rig.pass(3 * SECOND);
    rig.until("all replicas are in sync", Rig::is_in_sync);
    ["a broker paused", "a log directory failed", "a broker lost its disks", "a broker crashed"]
        [kind as usize]
}

/// A second event, while the broker `absent` is away.
fn disturb(rig: &mut Rig, absent: i32) {
    let other = 11 + (absent - 10 + rig.below(5) as i32) % 6;
    match rig.below(4) {
        0 => rig.bounce(rig.cluster.active_controller(), SECOND),
        1 => rig.bounce(other, SECOND),
        2 => rig.cluster.machine(other).set_skew_ms(rig.below(3_000_000) as i64 - 1_500_000),
        _ => {
            let target = [11, 12, 13].map(|id| id + 3 * rig.below(2) as i32);
            rig.reassign(BULK, rig.below(PARTITIONS as u64) as i32, &target);
        }
    }
}

fn run(seed: u64, broken: Broken) -> Outcome {
    let mut rig =
        Rig::start(seed, Layout { controllers: 3, is_secured: seed / 2 % 2 == 1, ..layout(6) }, broken);
    rig.set("mode", if seed % 2 == 1 { "heal" } else { "balance" });
    let mut happened = BTreeMap::new();
    for _ in 0..EPISODES {
        let kind = rig.below(4);
        *happened.entry(episode(&mut rig, kind)).or_default() += 1;
    }
    let lost = 11 + rig.below(6) as i32;
    rig.cluster.crash(lost, CrashKind::Power);
    // The balancer waits after each fault, so the quiet time cannot begin earlier, even if this broker has no replicas.
    rig.watcher.changed_at = rig.cluster.world.now();
    rig.until("the lost broker is replaced", |rig| rig.replicas_on(lost) == 0 && rig.is_whole());
    rig.assert_converges();
    rig.assert_has_all_records();
    happened.insert(MOVED, rig.watcher.started.len());
    Outcome { trace: rig.cluster.world.trace_hash(), happened, ..Outcome::default() }
}

#[test]
fn sim_balancer_heals_under_faults_and_then_rests() {
    seeds::check(run, 3, &[MOVED], 4);
}

#[track_caller]
fn find(pinned_seed: u64, broken: Broken, violation: &str) {
    let shows = |seed| seeds::outcome(run, seed, broken).broken.iter().any(|line| line.contains(violation));
    seeds::search(pinned_seed, 10, shows);
}

#[test]
fn sim_finds_a_balancer_that_drops_replicas_early() {
    let controller = controller::decide::Broken { drops_replicas_early: true, ..Default::default() };
    find(0, Broken { controller, ..Default::default() }, DROPPED_EARLY);
}

#[test]
fn sim_finds_a_balancer_that_does_not_wait_for_a_restart() {
    let balancer = balancer::Broken { never_waits: true, ..Default::default() };
    find(0, Broken { balancer, ..Default::default() }, NEEDLESS);
}
