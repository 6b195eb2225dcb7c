//! Selects the seeds of a simulation from the environment.

use std::ops::Range;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// `WEIR_SIM_SEED` alone, or `WEIR_SIM_SEEDS` seeds from `WEIR_SIM_FIRST_SEED` on.
pub fn seeds(default_count: u64) -> Range<u64> {
    if let Some(seed) = number("WEIR_SIM_SEED") {
        return seed..seed + 1;
    }
    let first = number("WEIR_SIM_FIRST_SEED").unwrap_or(0);
    first..first + number("WEIR_SIM_SEEDS").unwrap_or(default_count)
}

/// The number of seeds of an expensive simulation: `short` in `make test`, and `long` with `SIM=long`.
pub fn seed_count(short: u64, long: u64) -> u64 {
    if std::env::var("SIM").is_ok_and(|form| form == "long") { long } else { short }
}
