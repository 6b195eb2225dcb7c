//! Fault injection on real processes. Combined or separate nodes under load are killed, paused and
//! partitioned, and lose power and disks. The clients' results are then checked against the log. See `README.md`.

mod cluster;
mod disk;
mod fault;
mod full_disk;
mod life;
mod network;
mod run;
mod server;
mod syncs;
mod transactions;
mod twice;

use std::io::Write as _;
use std::time::Duration;

use cluster::Layout;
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

/// `make faults` sets the length; without it, the bounded form.
#[test]
fn faults_violate_no_guarantee() {
    if !have_clients() {
        return;
    }
    let seed = number("FAULTS_SEED").unwrap_or(BOUNDED_SEED);
    let (faults, minutes) = (number("FAULTS"), number("FAULTS_MINUTES"));
    let is_bounded = faults.or(minutes).is_none();
    let layouts = if is_bounded { &[Layout::Combined][..] } else { &[Layout::Combined, Layout::Separate] };
    let form = Form {
        faults: if is_bounded { 8 } else { faults.unwrap_or(u64::MAX) },
        duration_max: minutes
            .map_or(Duration::MAX, |minutes| Duration::from_mins(minutes) / layouts.len() as u32),
        hold_max: Duration::from_secs(if is_bounded { 3 } else { 12 }),
        is_bounded,
    };
    for layout in layouts {
        say(&format!("FAULTS_SEED={seed}, {layout:?} nodes"));
        let Outcome { report, broken, logs, .. } = run(seed, *layout, &form);
        say(&report);
        assert!(broken.is_empty(), "FAULTS_SEED={seed}:\n{}\n{logs}", broken.join("\n"));
    }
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
