//! Selects the seeds of a simulation test, and runs them.
#![allow(clippy::print_stdout)] // The test harness shows the output of a failed test.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::ops::Range;

use super::Broken;
use super::chaos::Outcome;

type Run = fn(u64, Broken) -> Outcome;

/// Without `SIM=long`, a simulation of a cluster runs one in so many of its seeds.
const SHORT_FORM_DIVISOR: u64 = 8;

/// Like `host::sim::seeds`. With `WEIR_SIM_SEED`, it also enables the logs that `RUST_LOG` selects.
pub fn selected(long_count: u64) -> Range<u64> {
    if std::env::var("WEIR_SIM_SEED").is_ok_and(|seed| !seed.is_empty()) {
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        // Another test of the same program may have installed it.
        drop(tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).try_init());
    }
    host::sim::seeds(host::sim::seed_count(long_count.div_ceil(SHORT_FORM_DIVISOR), long_count))
}

/// Runs a seed, and reports a panic as a violated guarantee.
pub fn outcome(run: Run, seed: u64, broken: Broken) -> Outcome {
    std::panic::catch_unwind(|| run(seed, broken)).unwrap_or_else(|panic| {
        let message = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied());
        let broken = vec![format!("panic: {}", message.unwrap_or_default())];
        Outcome { broken, ..Outcome::default() }
    })
}

/// Asserts that no selected seed violates a guarantee. In the long form, each event in `progress` must also be frequent
/// enough on average.
pub fn check(run: Run, long_count: u64, progress: &[&'static str], per_seed_min: usize) {
    let (seeds, mut failed, mut happened) = (selected(long_count), Vec::new(), BTreeMap::new());
    for seed in seeds.clone() {
        let outcome = outcome(run, seed, Broken::default());
        if !outcome.broken.is_empty() {
            // The test harness would hold back `eprintln!` until the last seed.
            writeln!(std::io::stderr(), "WEIR_SIM_SEED={seed}: {:#?}", outcome.broken)
                .expect("stderr is open");
            failed.push(seed);
        }
        for (what, times) in outcome.happened {
            *happened.entry(what).or_insert(0) += times;
        }
    }
    let count = seeds.count();
    println!("{count} seeds: {happened:#?}");
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
    if count >= long_count as usize {
        assert!(happened.values().all(|times| *times > 0), "an expected event never happened");
        for what in progress {
            assert!(*happened.get(what).unwrap_or(&0) >= count * per_seed_min, "too rare: {what}");
        }
    }
}

/// Asserts that a seed shows a planted bug. The `pinned` seed did so last time, and usually ends the search.
///
/// A change of the product changes the course of every seed. The search then tries the first `count` seeds, and
/// `make test` lists the new one to pin.
#[track_caller]
pub fn search(pinned: u64, count: u64, shows_bug: impl Fn(u64) -> bool) {
    if !shows_bug(pinned) {
        let found = (0..count).find(|seed| *seed != pinned && shows_bug(*seed));
        let found = found.unwrap_or_else(|| panic!("none of {count} seeds shows the planted bug"));
        println!("PIN: seed {found} instead of {pinned} at {}", std::panic::Location::caller());
    }
}

/// Asserts that a `search` finds the planted bug of a broker as the expected violation.
#[track_caller]
pub fn find(run: Run, pinned: u64, count: u64, broker: broker::Broken, violation: &str) {
    find_with(run, pinned, count, Broken { broker, ..Default::default() }, violation);
}

/// Like `find`, for a bug in any component.
#[track_caller]
pub fn find_with(run: Run, pinned: u64, count: u64, broken: Broken, violation: &str) {
    search(pinned, count, |seed| {
        let outcome = outcome(run, seed, broken);
        println!("seed {seed}, expecting {violation:?}: {:#?}", outcome.broken);
        outcome.broken.iter().any(|line| line.starts_with(violation))
    });
}
