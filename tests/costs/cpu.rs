//! CPU time and context switches of a step, beside the floor.

use tests::process::Node;

use crate::costs::connection::Address;
use crate::costs::usage::{cpu_us, sleeps, warm_pages};
use crate::costs::work::Work;
use crate::costs::{floor, is_full, median, print_table, scaled};

/// The work, its steps in a round, and the largest ratio to the floor that `make bench` accepts. For small
/// requests, the same binary has twice the ratio on some machines, so `instructions.rs` has the stricter limits.
const MEASURED: [(Work, usize, f64); 6] = [
    (Work::ProduceSmall, 20_000, 2.4),
    (Work::ProduceLarge, 2000, 1.7),
    (Work::Consume, 1000, 2.2),
    (Work::ReplicateSmall, 5000, 4.0),
    (Work::ReplicateAmongIdle, 5000, 4.2),
    (Work::ReplicateLarge, 700, 2.7),
];

#[test]
#[ignore = "a measurement of the optimized binary: `make bench`"]
fn cpu_time_beside_the_floor() {
    let (mut rows, mut exceeded) = (Vec::new(), Vec::new());
    for (work, steps, limit) in MEASURED {
        let (nodes, steps) = (work.start_nodes(), scaled(steps));
        let pids: Vec<u32> = nodes.iter().map(Node::pid).collect();
        let mut step = work.prepare(Address(nodes[0].port, None), &[]);
        let mut rounds = [const { Vec::new() }; 4];
        for _ in 0..scaled(7) {
            let bytes = steps * work.batch().0 * work.batch().1 * work.replicas() as usize;
            warm_pages(bytes);
            let floor_us = floor::measure(work, steps);
            warm_pages(bytes);
            let before = (cpu_us(&pids), sleeps(&pids));
            (0..steps).for_each(|_| step());
            let (us, slept) =
                ((cpu_us(&pids) - before.0) / steps as f64, (sleeps(&pids) - before.1) / steps as f64);
            rounds.iter_mut().zip([us, floor_us, us / floor_us, slept]).for_each(|(all, one)| all.push(one));
        }
        let [us, floor_us, ratio, slept] = rounds.map(median);
        rows.push(format!("{} | {us:.1} | {floor_us:.1} | {ratio:.2} | {limit} | {slept:.2}", work.name()));
        exceeded.extend((is_full() && ratio > limit).then_some(work));
    }
    print_table("step | CPU us | floor | ratio | limit | context switches", &rows);
    assert_eq!(exceeded, []);
}
