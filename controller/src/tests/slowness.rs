//! Simulations of controllers whose disks or peers are too slow for the initial time-outs.

use std::time::Duration;

use host::sim::{CrashKind, DiskFaults, World};

use super::cluster::Cluster;
use super::{LIMIT, seeds};

#[test]
fn sim_timeouts_grow_until_very_slow_controllers_commit() {
    for seed in seeds(6) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, if seed % 3 == 2 { 5 } else { 3 });
        cluster.start_all(&world);
        cluster.create_topics(&world, 1);
        let (one_way_ms, sync_ms) = if seed % 2 == 0 { (1, 3000) } else { (600, 100) };
        world.set_latency(Duration::from_millis(one_way_ms), Duration::from_millis(one_way_ms));
        let faults = DiskFaults { sync_time: Duration::from_millis(sync_ms), ..DiskFaults::default() };
        (0..cluster.len()).for_each(|n| cluster.node(n).set_disk_faults(faults.clone()));
        cluster.crash(cluster.wait_active(&world, LIMIT), CrashKind::Process);
        cluster.create_topics(&world, 3);
        cluster.check_all_acknowledged(&world);
    }
}

#[test]
fn sim_a_change_that_is_committed_after_a_loss_of_the_majority_is_reported_as_a_success() {
    for seed in seeds(5) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, 3);
        cluster.start_all(&world);
        cluster.create_topics(&world, 1);
        let active = cluster.wait_active(&world, LIMIT);
        let others = [1, 2].map(|step| cluster.node((active + step) % 3));
        others.iter().for_each(|node| node.pause());
        let creation = cluster.start_creation(active).unwrap();
        world.run_for(Duration::from_secs(3));
        assert!(!cluster.controller(active).unwrap().active().borrow().here, "seed {seed}");
        others.iter().for_each(|node| node.resume());
        assert!(world.block_on(LIMIT, creation).unwrap().unwrap(), "seed {seed}");
        cluster.check_all_acknowledged(&world);
    }
}
