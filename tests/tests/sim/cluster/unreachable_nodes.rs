//! The times that the manual states for unreachable nodes, and the faults after which no broker may give way.

use std::time::Duration;

use host::sim::{CrashKind, Firewall};
use protocol::ErrorCode;
use protocol::messages::DescribeClusterRequest;
use protocol::problems::ProblemKind;
use tests::sim::client::Client;
use tests::sim::invariants::in_sync;
use tests::sim::tiered::requests;
use tests::sim::{Broken, Cluster, Layout, seeds};
use wire::client::{ClusterOptions, NodeOptions};

const SECOND: Duration = Duration::from_secs(1);
const LEADER: i32 = 11;

fn start() -> Cluster {
    start_with(1, Layout::default())
}

fn start_with(seed: u64, layout: Layout) -> Cluster {
    let layout = Layout { controllers: 3, brokers: 3, has_default_times: true, ..layout };
    let cluster = Cluster::start(seed, layout, Broken::default());
    cluster.world.run_for(5 * SECOND);
    let node = Client::new(cluster.world.host(), cluster.addresses()).any();
    let create = async move { requests::create_topic(&node, "t", &[&[LEADER, 12, 13]], &[]).await };
    cluster.world.block_on(5 * SECOND, create).unwrap().unwrap();
    cluster.world.run_for(5 * SECOND);
    cluster
}

fn block_port(cluster: &Cluster, id: i32, port: u16, firewall: Firewall) {
    for (_, other) in cluster.machines() {
        cluster.world.block_port(other, cluster.machine(id), port, firewall);
    }
}

fn accepts_writes(cluster: &Cluster) -> bool {
    let client = Client::new(cluster.world.host(), cluster.addresses());
    let written = cluster.world.block_on(10 * SECOND, async move { client.produce("t", 0, "v").await });
    matches!(written, Ok(Some((ErrorCode::None, _))))
}

fn is_ready(cluster: &Cluster) -> bool {
    cluster.live_brokers()[&LEADER].is_ready()
}

#[test]
fn an_unreachable_controller_is_replaced_before_it_fences_a_broker() {
    for firewall in [Firewall::Drop, Firewall::Reject] {
        let cluster = start();
        let first = cluster.active_controller();
        block_port(&cluster, first, 9093, firewall);
        for _ in 0..200 {
            cluster.world.run_for(SECOND / 10);
            assert_eq!(in_sync::unready(&cluster), [""; 0], "{firewall:?}");
        }
        assert_ne!(cluster.active_controller(), first);
    }
}

/// The other controllers keep sending the brokers back to the active one, but need their heartbeats to replace it.
#[test]
fn sim_a_controller_that_refuses_connections_faces_an_election_before_it_fences_a_broker() {
    let layout = Layout { is_combined: true, changes_voters: true, ..Layout::default() };
    for seed in seeds::selected(200) {
        let cluster = start_with(seed, layout);
        // Brokers try the controllers in turn, and the bootstrap address of this one follows its id.
        while cluster.active_controller() != 13 {
            let active = cluster.active_controller();
            cluster.crash(active, CrashKind::Process);
            cluster.world.run_for(3 * SECOND);
            cluster.restart(active);
            cluster.world.run_for(6 * SECOND);
        }
        let terms = || cluster.active_log.lock().unwrap().len();
        let (before, deadline) = (terms(), cluster.world.now() + 7 * SECOND);
        block_port(&cluster, 13, 9093, Firewall::Reject);
        // After a split vote it can win again, but then all sessions begin anew.
        while terms() == before {
            cluster.world.run_for(SECOND / 10);
            let image = cluster.committed().unwrap().image;
            assert!(image.cluster.brokers().all(|broker| !broker.fenced), "seed {seed}");
            assert!(cluster.world.now() < deadline, "seed {seed}");
        }
    }
}

#[test]
fn a_leader_that_no_follower_reaches_reports_that_and_gives_way() {
    let cluster = start();
    block_port(&cluster, LEADER, 9092, Firewall::Drop);
    assert!(!accepts_writes(&cluster));
    let is_reported = |_: &i32| {
        cluster.world.run_for(SECOND);
        let leader = Client::new(cluster.world.host(), cluster.addresses()).node(LEADER).unwrap();
        let request = DescribeClusterRequest { include_problems: true, ..Default::default() };
        let response =
            cluster.world.block_on(SECOND, async move { leader.call(&request).await }).unwrap().unwrap();
        response.problems.iter().any(|problem| problem.kind == ProblemKind::UnderMinIsr as i8)
    };
    assert_ne!((0..45).filter(is_reported).count(), 0);
    assert!(accepts_writes(&cluster));
}

#[test]
fn a_leader_that_only_clients_reach_is_not_ready_until_it_has_contact_again() {
    let cluster = start();
    cluster.machines().for_each(|(_, other)| cluster.world.partition(other, cluster.machine(LEADER)));
    cluster.world.run_for(45 * SECOND);
    assert!(!is_ready(&cluster));
    cluster.world.heal_all();
    cluster.world.run_for(30 * SECOND);
    assert!(is_ready(&cluster));
}

#[test]
fn brokers_keep_serving_without_controllers_also_after_a_pause() {
    let cluster = start();
    cluster.controllers.iter().for_each(|(id, _)| cluster.crash(*id, CrashKind::Process));
    for _ in 0..3 {
        cluster.machine(LEADER).pause();
        cluster.world.run_for(22 * SECOND);
        cluster.machine(LEADER).resume();
        for _ in 0..20 {
            cluster.world.run_for(SECOND);
            assert!(is_ready(&cluster));
        }
    }
    assert!(accepts_writes(&cluster));
}

#[test]
fn commands_use_a_broker_without_a_controller_only_if_there_is_no_other() {
    let cluster = start();
    cluster.machines().for_each(|(_, other)| cluster.world.partition(other, cluster.machine(LEADER)));
    cluster.world.run_for(25 * SECOND);
    // Only the others know that the first broker is fenced.
    for (bootstrap_count, live_count) in [(3, 2), (1, 3)] {
        let bootstrap = cluster.addresses().into_iter().take(bootstrap_count).map(|(_, address)| address);
        let client = wire::client::Cluster::new(&cluster.world.host(), bootstrap, Default::default());
        let metadata = cluster.world.block_on(SECOND, async move { client.refresh(None).await });
        assert_eq!(metadata.unwrap().unwrap().brokers.len(), live_count);
    }
}

#[test]
fn a_topic_is_created_although_its_broker_or_the_controller_has_just_been_cut_off() {
    for is_controller in [false, true] {
        let cluster = start();
        let cut_off = if is_controller { cluster.active_controller() } else { LEADER };
        let node = NodeOptions { request_timeout: 90 * SECOND, ..Default::default() };
        let options = ClusterOptions { node, ..Default::default() };
        let bootstrap = cluster.addresses().into_iter().map(|(_, address)| address).collect();
        let client = admin::Client::with_options(cluster.world.host(), bootstrap, options);
        let create = |name: &'static str| {
            let client = client.clone();
            let created = async move { admin::topics::create(&client, name, 1, 2, &[]).await.map(drop) };
            cluster.world.block_on(90 * SECOND, created).unwrap()
        };
        assert_eq!(create("before"), Ok(()));
        cluster.machines().for_each(|(_, other)| cluster.world.partition(other, cluster.machine(cut_off)));
        assert_eq!(create("during"), Ok(()), "node {cut_off}");
    }
}
