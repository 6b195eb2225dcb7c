//! Names of the metrics of damaged records and stray logs.

use super::{Name, counter, gauge};

pub const DAMAGED_RANGES: Name = gauge(
    "weir_log_dir_damaged_ranges",
    "Ranges of offsets that are known to be damaged and are not repaired.",
);
pub const DAMAGE_FOUND: Name =
    counter("weir_log_dir_damage_found_total", "Damaged ranges of offsets that were found.");
pub const DAMAGE_REPAIRED: Name =
    counter("weir_log_dir_damage_repaired_total", "Damaged ranges of offsets that were repaired completely.");
pub const SCRUBBED_BYTES: Name =
    counter("weir_log_dir_scrubbed_bytes_total", "Bytes that the background scrub has checked.");
pub const STRAY_LOGS: Name =
    gauge("weir_log_dir_stray_logs", "Logs that were set aside, and wait for an operator.");
pub const STRAY_BYTES: Name = gauge("weir_log_dir_stray_bytes", "The size of the segments of stray logs.");
pub const DIFFERING_RANGES: Name = gauge(
    "weir_log_dir_differing_ranges",
    "Ranges of offsets in which the last comparison found another replica or the bucket different, and could not repair it.",
);
