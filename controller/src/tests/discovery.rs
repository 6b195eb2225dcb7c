//! Simulations of admin clients that find the active controller with DescribeCluster (KIP-919).

use std::time::Duration;

use host::sim::{CrashKind, World};
use protocol::bounds;
use protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use super::cluster::{Cluster, call};
use super::{LIMIT, seeds};

fn describe(world: &World, cluster: &Cluster, n: usize) -> DescribeClusterResponse {
    call(world, cluster, n, DescribeClusterRequest { endpoint_type: 2, ..Default::default() })
}

/// Asks controller `n` until it names another one than `former`. Each response must name a listed controller.
fn follow_change(world: &World, cluster: &Cluster, n: usize, former: i32, seed: u64) {
    let deadline = world.now() + LIMIT;
    loop {
        let response = describe(world, cluster, n);
        let is_listed = response.brokers.iter().any(|listed| listed.broker_id == response.controller_id);
        assert!(is_listed, "seed {seed}: {response:?}");
        if response.controller_id != former {
            return;
        }
        assert!(world.now() < deadline, "seed {seed}: controller {former} is still named");
        world.run_for(Duration::from_micros(200));
    }
}

fn three_voters(world: &World) -> (Cluster, usize) {
    let cluster = Cluster::dynamic(world, 3, 3, false);
    cluster.start_all(world);
    cluster.create_topics(world, 1);
    cluster.check_all_acknowledged(world);
    let active = cluster.wait_active(world, LIMIT);
    (cluster, active)
}

#[test]
fn sim_a_client_learns_the_active_controller_while_it_removes_itself() {
    for seed in seeds(6) {
        let world = World::new(seed);
        let (cluster, active) = three_voters(&world);
        let former = cluster.id(active);
        let _removal = cluster.request_remove_voter(active, former).unwrap();
        follow_change(&world, &cluster, (active + seed as usize) % 3, former.node, seed);
    }
}

#[test]
fn sim_a_client_learns_the_active_controller_during_an_election() {
    for seed in seeds(2) {
        let world = World::new(seed);
        let (cluster, active) = three_voters(&world);
        let former = cluster.id(active);
        cluster.crash(active, CrashKind::Process);
        follow_change(&world, &cluster, (active + 1) % 3, former.node, seed);
    }
}

#[test]
fn a_controller_without_a_majority_lists_the_controllers_after_a_wait() {
    let world = World::new(1);
    let (cluster, active) = three_voters(&world);
    (1..3).for_each(|step| cluster.crash((active + step) % 3, CrashKind::Process));
    world.run_for(2 * bounds::CONTROLLER_QUORUM_SILENCE_MAX);
    let requested_at = world.now();
    let response = describe(&world, &cluster, active);
    assert_eq!((response.error_code, response.controller_id, response.brokers.len()), (0, -1, 3));
    assert_eq!((world.now() - requested_at).as_secs(), bounds::CONTROLLER_ELECTION_WAIT.as_secs());
}
