//! The planner: a pure function from a layout and ordered goals to moves. Commands, the console and the balancer use it.
//!
//! ```text
//! goal       step                                                       file
//! Replicas   replace, add or drop a replica                             repair.rs
//! Racks      move a replica to a rack that has fewer                    repair.rs
//! Disks      move replicas off a disk that fills up or is cordoned      disks.rs
//! Leaders    reorder the replicas                                       repair.rs
//! Even       reorder the replicas, or move them                         leveling.rs, disks.rs
//! ```
//!
//! **Invariants:** each step improves one goal and worsens no earlier one, so planning terminates. It ends when no step
//! is possible, so a second plan is empty unless the first reports `Cause::Deferred`. The same input gives the same plan.

mod disks;
mod input;
mod leveling;
mod obstacles;
mod output;
mod planning;
mod repair;
mod shares;

pub use self::input::{
    Broker, Disk, DiskState, Freedom, Goal, Goals, Layout, Measure, Part, Partition, Replica, ReplicaState,
    Traffic,
};
pub use self::output::{Cause, Move, Obstacle, Plan, Reason, Survey};
use self::planning::Planning;
use self::shares::EVEN_MEASURES;

pub fn plan(layout: &Layout, goals: &Goals) -> Plan {
    let mut planning = Planning::new(layout, goals);
    let pursues = |goal: Goal| goal <= goals.up_to;
    loop {
        // Only the last round, which changes nothing, shows what remains to be done.
        planning.is_deferred.set(false);
        planning.update_shares();
        let has_changed = planning.restore_replicas()
            || (pursues(Goal::Racks) && planning.repair_racks())
            || (pursues(Goal::Disks) && planning.relieve_disks())
            || (pursues(Goal::Leaders) && planning.place_leaders())
            || (planning.may_level() && (planning.level_brokers() || planning.level_disks()));
        if !has_changed {
            return Plan { moves: planning.moves(), obstacles: planning.obstacles() };
        }
    }
}

/// Measures a layout without planning.
pub fn survey(layout: &Layout, goals: &Goals) -> Survey {
    let mut planning = Planning::new(layout, goals);
    planning.update_shares();
    Survey {
        misplaced: (0..layout.partitions.len()).filter(|at| planning.is_misplaced(*at)).count(),
        skew: EVEN_MEASURES.map(|measure| (measure, planning.skew(measure))).to_vec(),
    }
}
