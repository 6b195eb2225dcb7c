//! A pair of clusters that are 100 ms apart, under load. A fault follows one step of each command.
//!
//! The topics of `tests::sim::life` check the records, and its journal also checks groups, positions of consumers, and
//! retries at the other cluster. `migration` runs a mirror instead of a pair.
//!
//! The seeds enumerate the combinations of steps and faults. The default seeds cover every step, and the 24 seeds of
//! `make standby` every combination.

mod compacted;
mod faults;
mod ledger;
mod life;
mod migration;
mod one_writer;
mod operator;
mod requests;
mod sites;
mod wide_topic;

use controller::decide;
use tests::sim::chaos::Outcome;
use tests::sim::life::journal;
use tests::sim::{Broken, seeds};

use faults::Disaster;
use operator::Command;
use sites::{SECOND, Sites};

const SWITCHOVERS_PER_SEED: u64 = 3;
/// Each disaster occurs with and without the cut to whole transactions.
const DISASTER_VARIANTS: u64 = 2 * Disaster::ALL.len() as u64;
const PROGRESS: [&str; 3] = [journal::ACKNOWLEDGED, journal::COMMITTED, journal::OFFSET_COMMITTED];

fn switch_over(sites: Sites, seed: u64) -> Outcome {
    for round in 0..SWITCHOVERS_PER_SEED {
        sites.execute(Command::Switchover, Some(seed * SWITCHOVERS_PER_SEED + round));
        sites.await_progress();
    }
    sites.finish()
}

fn switchovers(seed: u64, broken: Broken) -> Outcome {
    switch_over(Sites::start(seed, broken).with_life(), seed)
}

fn disaster(seed: u64, broken: Broken) -> Outcome {
    recover(Sites::start(seed, broken), seed)
}

fn disaster_with_life(seed: u64, broken: Broken) -> Outcome {
    recover(Sites::start(seed, broken).with_life(), seed)
}

/// Loses the primary while the mirror lags, and finally makes it the primary again.
fn recover(sites: Sites, seed: u64) -> Outcome {
    let variant = (seed + seed / Command::Failover.steps()) % DISASTER_VARIANTS;
    let disaster = Disaster::ALL[variant as usize / 2];
    sites.ledger().cuts = variant % 2 == 1;
    if sites.below(3) == 0 {
        sites.execute(Command::Switchover, None);
        sites.await_progress();
    }
    sites.fail_over(disaster, seed);
    sites.pass(2 * SECOND);
    sites.recover_old_primary(disaster);
    sites.execute(Command::Rejoin, Some(seed));
    sites.await_progress();
    sites.check_saved_life();
    sites.check_readers();
    sites.execute(Command::Switchover, None);
    sites.await_progress();
    sites.finish()
}

#[test]
fn sim_switchovers_lose_and_repeat_nothing() {
    seeds::check(switchovers, Command::Switchover.steps().div_ceil(SWITCHOVERS_PER_SEED), &PROGRESS, 10);
}

#[test]
fn sim_failover_and_rejoin_keep_every_acknowledged_record() {
    let progress = [&PROGRESS[..], &[life::SAVED_OF_JOURNAL, life::SAVED]].concat();
    seeds::check(disaster_with_life, Command::Failover.steps(), &progress, 5);
}

/// With this seed, the primary recreates its topics several times during the last switchover.
#[test]
fn a_switchover_does_not_wait_for_the_next_refresh_of_a_recreated_topic() {
    assert_eq!(seeds::outcome(disaster_with_life, 21023, Broken::default()).broken, [""; 0]);
}

/// With this seed, the former primary has replaced a record with one of a transaction that the fail-over aborts.
#[test]
fn a_rejoin_brings_back_a_record_that_an_aborted_transaction_has_replaced() {
    assert_eq!(seeds::outcome(disaster_with_life, 1_799_506_566_041, Broken::default()).broken, [""; 0]);
}

#[test]
fn sim_finds_a_switchover_that_does_not_wait_for_the_standby() {
    let hasty = |seed, broken| {
        let mut sites = Sites::start(seed, broken);
        sites.options.skips_catching_up = true;
        switch_over(sites, seed)
    };
    seeds::find_with(hasty, 1, 4, Broken::default(), journal::LOST_OFFSET);
}

#[test]
fn sim_finds_a_rejoin_that_saves_nothing() {
    let broken = broker::Broken { rejoins_without_saving: true, ..Default::default() };
    seeds::find(disaster, 0, DISASTER_VARIANTS, broken, "lost or changed");
    seeds::find(disaster_with_life, 0, DISASTER_VARIANTS, broken, "lost and not saved");
}

#[test]
fn sim_finds_a_promotion_that_keeps_the_leader_epochs() {
    let controller = decide::Broken { keeps_epochs_at_promotion: true, ..Default::default() };
    seeds::find_with(
        disaster,
        0,
        DISASTER_VARIANTS,
        Broken { controller, ..Default::default() },
        journal::SKIPPED,
    );
}

#[test]
fn sim_finds_a_primary_that_ignores_a_newer_promotion() {
    let controller = decide::Broken { ignores_promotions: true, ..Default::default() };
    seeds::find_with(
        disaster,
        0,
        DISASTER_VARIANTS,
        Broken { controller, ..Default::default() },
        ledger::TWO_WRITERS,
    );
}
