//! Counts the instructions of a step with callgrind.

use tests::process::runtimes;

use crate::costs::callgrind::{self, Profile};
use crate::costs::connection::Address;
use crate::costs::work::Work;
use crate::costs::{is_full, print_table};

/// A function without I/O waits, whose count does not depend on timing; and its limit for one step.
type Part = (&'static str, f64);
const VALIDATE: &str = "validate_for_append";
const APPEND: &str = "Log>::append";
const READ: &str = "Log>::read";
/// The work, the limit of the whole process that `make bench` accepts, and the parts. The limits are for x86-64.
const LIMITS: [(Work, f64, &[Part]); 4] = [
    (Work::ProduceSmall, 26_000.0, &[(VALIDATE, 1500.0), (APPEND, 1500.0)]),
    (Work::ProduceLarge, 210_000.0, &[(VALIDATE, 100_000.0), (APPEND, 2000.0)]),
    (Work::Deliver, 60_000.0, &[(READ, 250.0)]),
    (Work::ReplicateSmall, 206_000.0, &[]),
];

#[test]
#[ignore = "a measurement of the optimized binary: `make bench`"]
fn instructions_stay_within_their_limits() {
    if cfg!(not(target_arch = "x86_64")) || !runtimes::have("valgrind") {
        return;
    }
    let (mut nodes, mut rows, mut exceeded) = (Vec::new(), Vec::new(), Vec::new());
    for (work, limit, parts) in LIMITS.into_iter().filter(|(_, _, parts)| is_full() || !parts.is_empty()) {
        if nodes.len() != work.replicas() as usize {
            nodes.clear();
            nodes = callgrind::start(work.replicas().cast_unsigned());
        }
        let mut step = work.prepare(Address(nodes[0].port, None), &[]);
        // Background tasks, pauses of inline disk jobs and the log's notes of the time only ever add instructions.
        let mut profiles = vec![Profile::of(&nodes, &mut step)];
        let least = |profiles: &[Profile], function: &str| {
            profiles.iter().map(|it| it.within(function)).fold(f64::MAX, f64::min)
        };
        while profiles.len() < 5
            && (is_full() || parts.iter().any(|(name, max)| least(&profiles, name) > *max))
        {
            profiles.push(Profile::of(&nodes, &mut step));
        }
        let total = profiles.iter().map(Profile::total).fold(f64::MAX, f64::min);
        rows.push(format!("{} | all | {total:.0} | {limit}", work.name()));
        exceeded.extend((is_full() && total > limit).then_some((work, "all")));
        for (function, limit) in parts {
            let count = least(&profiles, function);
            rows.push(format!(" | `{function}` | {count:.0} | {limit}"));
            exceeded.extend((count > *limit).then_some((work, *function)));
        }
    }
    print_table("step | part | instructions | limit", &rows);
    assert_eq!(exceeded, []);
}
