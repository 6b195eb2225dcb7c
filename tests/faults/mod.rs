//! Fault injection on real processes. Three controllers and three brokers under load are killed, paused and
//! partitioned, and lose power and disks. The clients' results are then checked against the log. See `README.md`.

mod cluster;
mod disk;
mod fault;
mod full_disk;
mod network;
mod run;
mod server;
mod syncs;
mod transactions;
mod twice;

use std::io::Write as _;
use std::time::Duration;

use run::{Form, Outcome, run};
use tests::history::Anomaly;
use tests::process::runtimes;

/// Past the harness of tests, which keeps what passes to itself.
fn say(text: &str) {
    std::io::stderr().write_all(format!("{text}\n").as_bytes()).ok();
}

fn skipped(what: &str, why: &str) {
    say(&format!("SKIPPED: {what}: {why}"));
}

fn have_clients() -> bool {
    ["java", "librdkafka", "kcat"].into_iter().all(runtimes::have)
}

/// A whole number from the environment.
fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is no number")))
}

/// Of the bounded form, unless one is chosen: a change that has nothing to do with faults must not meet a new one.
const BOUNDED_SEED: u64 = 2;

/// `make faults` says how many faults; without it, the bounded form.
#[test]
fn faults_violate_no_guarantee() {
    if !have_clients() {
        return;
    }
    let (faults, seed) = (number("FAULTS"), number("FAULTS_SEED").unwrap_or(BOUNDED_SEED));
    let form = match faults {
        Some(faults) => Form { faults, hold_max: Duration::from_secs(12), is_bounded: false },
        None => Form { faults: 8, hold_max: Duration::from_secs(3), is_bounded: true },
    };
    let again = faults.map_or_else(String::new, |faults| format!("FAULTS={faults} "));
    let again = format!("{again}FAULTS_SEED={seed}");
    say(&again);
    let Outcome { report, broken, logs, .. } = run(seed, &form);
    say(&report);
    assert!(broken.is_empty(), "{again}:\n{}\n{logs}", broken.join("\n"));
}

/// The same machinery finds what is lost where nothing is flushed: this is what the other runs would look like if Weir
/// acknowledged what is not on a disk.
#[test]
fn a_total_power_loss_without_flushes_is_detected() {
    if !have_clients() {
        return;
    }
    if let Some(Outcome { anomalies, report, .. }) = run::all_power_lost(false) {
        let is_lost = |a: &Anomaly| matches!(a, Anomaly::LostWrite { was: "acknowledged", .. });
        assert!(anomalies.iter().any(is_lost), "acknowledged records were in memory only:\n{report}");
    }
}

#[test]
fn a_total_power_loss_loses_no_flushed_records() {
    if !have_clients() {
        return;
    }
    if let Some(Outcome { report, broken, logs, .. }) = run::all_power_lost(true) {
        assert!(broken.is_empty(), "{report}\n{}\n{logs}", broken.join("\n"));
    }
}

#[test]
fn losing_one_of_two_log_dirs_affects_only_its_replicas() {
    if !have_clients() {
        return;
    }
    if let Some(Outcome { report, broken, logs, .. }) = run::one_log_dir_lost() {
        assert!(broken.is_empty(), "{report}\n{}\n{logs}", broken.join("\n"));
    }
}
