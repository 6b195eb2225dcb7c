//! When a primary waits for its partner, and what remains of commands that run in both clusters at the same time.

use std::time::Duration;

use host::sim::CrashKind;
use metadata::pair::Phase;
use tests::sim::chaos::Outcome;
use tests::sim::life::journal::ACKNOWLEDGED;
use tests::sim::{Broken, seeds};

use super::faults::Victim;
use super::operator::Command;
use super::sites::{SECOND, Sites};

#[test]
fn a_primary_without_its_standby_waits_only_after_all_its_controllers_were_down() {
    let sites = Sites::start_quiet();
    let [primary, standby] = &sites.clusters;
    standby.machines().for_each(|(id, _)| standby.crash(*id, CrashKind::Power));
    let [before, _] = sites.states();
    // Such a controller becomes active before it has registered.
    let is_elected_again = (0..40).any(|round| {
        let active = primary.active_controller();
        sites.crash(0, Victim::ActiveController, SECOND / 10 * (round % 8));
        sites.pass(3 * SECOND);
        primary.active_controller() == active
    });
    assert!(is_elected_again);
    assert_eq!(sites.states()[0], before);

    sites.crash(0, Victim::AllNodes, SECOND);
    sites.until("the primary waits", || sites.states()[0].phase == Phase::Waiting);
    let began = sites.world().now();
    sites.until("the primary serves", || sites.states()[0].phase == Phase::Primary);
    let waited = sites.world().now() - began;
    assert!((29 * SECOND..33 * SECOND).contains(&waited), "{waited:?}");
    assert!(sites.states()[0].is_unconfirmed);

    standby.machines().for_each(|(id, _)| standby.restart(*id));
    sites.until("the standby confirms the primary", || !sites.states()[0].is_unconfirmed);
    assert_eq!(sites.finish().broken, Vec::<String>::new());
}

/// After a step of a switchover, operators force a fail-over in one cluster and run any command in the other.
fn rival_commands(seed: u64, broken: Broken) -> Outcome {
    let sites = Sites::start(seed, broken);
    let steps = Command::Switchover.steps();
    let switchover = sites.begin(Command::Switchover);
    sites.await_step(&switchover, steps - 1 - (seed + 1) % steps);
    sites.ledger().lose_primary();
    let failover = sites.begin_at(1, Command::Failover, true);
    sites.pass(Duration::from_millis(sites.below(300)));
    let rival = [Command::Failover, Command::Switchover, Command::Rejoin][(seed / steps % 3) as usize];
    let attempts = [switchover, failover, sites.begin_at(0, rival, true)];
    sites.until("the commands end", || {
        // A cluster that rejoins refers Kafka's clients. The simulated ones count as Weir's own, and would stay.
        if sites.states()[0].phase == Phase::Rejoining {
            sites.ledger().primary = 1;
        }
        attempts.iter().all(|it| it.has_ended())
    });
    sites.pass(3 * SECOND);

    let primary = sites.states().iter().position(|state| state.phase.is_primary());
    sites.ledger().primary = primary.expect("one command wins");
    sites.ledger().lost = None;
    sites.execute(Command::Rejoin, None);
    sites.await_progress();
    sites.finish()
}

#[test]
fn sim_commands_in_both_clusters_leave_one_primary_and_lose_no_record() {
    seeds::check(rival_commands, 2, &[ACKNOWLEDGED], 5);
}
