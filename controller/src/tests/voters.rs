//! Simulations that add and remove voters (KIP-853).

use std::time::Duration;

use host::sim::{CrashKind, World};
use protocol::messages::add_raft_voter_request::Listener;
use protocol::messages::update_raft_voter_request as update;
use protocol::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, UpdateRaftVoterRequest,
    describe_quorum_request,
};
use protocol::{ErrorCode, Str, Uuid};

use super::cluster::{Cluster, Misconfiguration, call};
use super::{LIMIT, seeds};
use crate::raft::types::RaftId;

fn add_request(cluster: &Cluster, n: usize) -> AddRaftVoterRequest {
    let id = cluster.id(n);
    let (host, name) = (Str::from(format!("c{n}")), Str::from_static("CONTROLLER"));
    AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 10_000,
        voter_id: id.node,
        voter_directory_id: id.directory,
        listeners: vec![Listener { name, host, port: 9093, ..Default::default() }],
        ..Default::default()
    }
}

fn remove_request(id: RaftId) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: id.node,
        voter_directory_id: id.directory,
        ..Default::default()
    }
}

/// The time from now until a controller is active.
fn without_active(world: &World, cluster: &Cluster, before: i32) -> Duration {
    let from = world.now();
    loop {
        let newer = |n: &usize| {
            let active = cluster.controller(*n).map(|c| *c.active().borrow());
            active.is_some_and(|active| active.here && active.epoch > before)
        };
        if (0..cluster.len()).any(|n| newer(&n)) {
            return world.now() - from;
        }
        assert!(world.now() < from + LIMIT, "no controller becomes active");
        world.run_for(Duration::from_millis(1));
    }
}

fn epoch_of(cluster: &Cluster, n: usize) -> i32 {
    cluster.controller(n).unwrap().active().borrow().epoch
}

#[test]
fn sim_a_controller_is_added_and_removed_under_load() {
    for seed in seeds(10) {
        let world = World::new(seed);
        let cluster = Cluster::dynamic(&world, 4, 3, false);
        cluster.start_all(&world);
        cluster.create_topics(&world, 3);
        // The fourth node is an observer: it has the whole log, but no vote.
        cluster.check_all_acknowledged(&world);
        let (three, new) = (cluster.voters(0), cluster.id(3));
        assert_eq!(three.len(), 3);
        assert!(!three.contains(&new), "seed {seed}");
        assert_eq!(cluster.settle(&world, |n| cluster.request_add_voter(n, 3)), Ok(()), "seed {seed}");
        let four: Vec<RaftId> = three.iter().copied().chain([new]).collect();
        (0..4).for_each(|n| cluster.wait_voters(&world, n, &four));
        let again = cluster.settle(&world, |n| cluster.request_add_voter(n, 3));
        assert_eq!(again, Err(ErrorCode::DuplicateVoter), "seed {seed}");
        cluster.create_topics(&world, 2);
        // The new voter counts: three of four are a majority, whichever of the first three fails.
        let affected = (seed % 3) as usize;
        cluster.crash(affected, CrashKind::Power);
        cluster.create_topics(&world, 2);
        cluster.start(&world, affected);
        assert_eq!(cluster.settle(&world, |n| cluster.request_remove_voter(n, new)), Ok(()), "seed {seed}");
        // It continues as an observer, and knows its role.
        (0..4).for_each(|n| cluster.wait_voters(&world, n, &three));
        let again = cluster.settle(&world, |n| cluster.request_remove_voter(n, new));
        assert_eq!(again, Err(ErrorCode::VoterNotFound), "seed {seed}");
        cluster.create_topics(&world, 2);
        cluster.check_all_acknowledged(&world);
    }
}

#[test]
fn sim_a_voter_that_lost_its_disk_rejoins_automatically() {
    for seed in seeds(10) {
        let world = World::new(seed);
        let cluster = Cluster::dynamic(&world, 3, 3, false);
        cluster.start_all(&world);
        cluster.create_topics(&world, 3);
        let affected = (seed % 3) as usize;
        let former = cluster.id(affected);
        cluster.crash(affected, CrashKind::Process);
        cluster.wipe(&world, affected);
        cluster.start(&world, affected);
        cluster.check_all_acknowledged(&world);
        // It is not ready for the restart of the next node before it votes.
        let votes = || cluster.voters(cluster.wait_active(&world, LIMIT)).contains(&cluster.id(affected));
        let deadline = world.now() + LIMIT;
        while !cluster.controller(affected).unwrap().status().is_caught_up {
            assert!(world.now() < deadline, "seed {seed}");
            world.run_for(Duration::from_millis(100));
        }
        assert!(votes(), "seed {seed}");
        world.run_for(Duration::from_secs(1));
        let other = (affected + 1) % 3;
        let active = cluster.wait_active(&world, LIMIT);
        let voters = cluster.voters(active);
        assert!(voters.len() == 3 && voters.contains(&cluster.id(affected)), "seed {seed}: {voters:?}");
        assert!(!voters.contains(&former), "seed {seed}: {voters:?}");
        // The majority now needs this voter.
        cluster.crash(other, CrashKind::Power);
        cluster.create_topics(&world, 2);
        cluster.start(&world, other);
        cluster.check_all_acknowledged(&world);
    }
}

#[test]
fn sim_the_active_controller_removes_itself_and_another_one_leads_immediately() {
    let mut longest = Duration::ZERO;
    for seed in seeds(20) {
        let world = World::new(seed);
        let cluster = Cluster::dynamic(&world, 3, 3, false);
        cluster.start_all(&world);
        cluster.create_topics(&world, 3);
        let first = cluster.wait_active(&world, LIMIT);
        let (old, epoch) = (cluster.id(first), epoch_of(&cluster, first));
        let response = cluster.request_remove_voter(first, old).unwrap();
        assert_eq!(world.block_on(LIMIT, response).unwrap().unwrap(), Ok(()), "seed {seed}");
        longest = longest.max(without_active(&world, &cluster, epoch));
        let second = cluster.wait_active(&world, LIMIT);
        assert_ne!(first, second, "seed {seed}");
        assert!(!cluster.voters(second).contains(&old), "seed {seed}");
        cluster.create_topics(&world, 2);
        cluster.check_all_acknowledged(&world);
        assert_ne!(cluster.wait_active(&world, LIMIT), first, "seed {seed}: it has no vote");
    }
    assert!(longest < Duration::from_millis(300), "without an active controller for {longest:?}");
}

#[test]
fn sim_a_controlled_stop_of_the_active_controller_costs_no_election_timeout() {
    let (mut longest, mut total) = (Duration::ZERO, Duration::ZERO);
    let seeds = seeds(30);
    for seed in &seeds {
        let world = World::new(*seed);
        let cluster = Cluster::new(&world, 3);
        cluster.start_all(&world);
        cluster.create_topics(&world, 3);
        let active = cluster.wait_active(&world, LIMIT);
        let epoch = epoch_of(&cluster, active);
        let controller = cluster.controller(active).unwrap();
        let stopping = cluster.node(active).host().spawn("stop", async move { controller.stop().await });
        let took = without_active(&world, &cluster, epoch);
        (longest, total) = (longest.max(took), total + took);
        world.block_on(LIMIT, stopping).unwrap().unwrap();
        cluster.crash(active, CrashKind::Process);
        cluster.create_topics(&world, 2);
        cluster.start(&world, active);
        cluster.check_all_acknowledged(&world);
    }
    let mean = total / seeds.len() as u32;
    // The election time-out would take at least 750 ms.
    let limits = (Duration::from_millis(300), Duration::from_millis(100));
    assert!(
        longest < limits.0 && mean < limits.1,
        "without an active controller for {longest:?}, on average {mean:?}"
    );
}

#[test]
fn sim_five_voters_tolerate_two_failures_but_not_three() {
    for seed in seeds(10) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, 5);
        cluster.start_all(&world);
        cluster.create_topics(&world, 3);
        let first = cluster.wait_active(&world, LIMIT);
        cluster.crash(first, CrashKind::Power);
        cluster.create_topics(&world, 2);
        let second = cluster.wait_active(&world, LIMIT);
        cluster.crash(second, CrashKind::Power);
        cluster.create_topics(&world, 2);
        let third = cluster.wait_active(&world, LIMIT);
        let another = (0..5).find(|n| ![first, second, third].contains(n)).unwrap();
        cluster.crash(another, CrashKind::Power);
        assert!(!cluster.try_create_topic(&world, third), "seed {seed}: two of five decide nothing");
        for n in [another, second, first] {
            cluster.start(&world, n);
        }
        cluster.create_topics(&world, 1);
        cluster.check_all_acknowledged(&world);
    }
}

/// The voters of a static quorum whose node `affected` has just restarted with an empty disk.
fn lose_a_disk(world: &World, cluster: &Cluster, affected: usize) -> (RaftId, Vec<RaftId>) {
    let former = cluster.id(affected);
    cluster.crash(affected, CrashKind::Process);
    cluster.wipe(world, affected);
    cluster.start(world, affected);
    (former, (0..cluster.len()).map(|n| cluster.id(n)).collect())
}

#[test]
fn sim_a_node_of_a_static_quorum_that_lost_its_disk_votes_again() {
    for seed in seeds(10) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, 3);
        cluster.start_all(&world);
        // Replaces each of the three disks in turn, including that of the active controller.
        for turn in 0..3 {
            cluster.create_topics(&world, 1);
            let affected = ((seed + turn) % 3) as usize;
            let (_, now) = lose_a_disk(&world, &cluster, affected);
            (0..3).for_each(|n| cluster.wait_voters(&world, n, &now));
        }
        // The majority needs each voter again.
        let other = (seed % 3) as usize;
        cluster.crash(other, CrashKind::Power);
        cluster.create_topics(&world, 2);
        cluster.start(&world, other);
        cluster.check_all_acknowledged(&world);
    }
}

#[test]
fn sim_a_static_quorum_changes_its_voters_once_its_level_is_raised() {
    for seed in seeds(5) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, 3);
        cluster.start_all(&world);
        cluster.create_topics(&world, 2);
        let affected = (seed % 3) as usize;
        let remove = |id| cluster.settle(&world, |n| cluster.request_remove_voter(n, id));
        assert_eq!(remove(cluster.id(affected)), Err(ErrorCode::UnsupportedVersion), "seed {seed}");
        let raise = |n: usize| {
            let node = cluster.controller(n)?.node.clone();
            Some(cluster.node(n).host().spawn("raise", async move { node.raise_kraft_version(1).await }))
        };
        assert_eq!(cluster.settle(&world, raise), Ok(()), "seed {seed}");
        let (former, _) = lose_a_disk(&world, &cluster, affected);
        world.run_for(Duration::from_secs(5));
        let active = cluster.wait_active(&world, LIMIT);
        assert!(!cluster.voters(active).contains(&former), "seed {seed}");
        assert_eq!(remove(cluster.id(affected)), Ok(()), "seed {seed}");
        // From now on, `controller.quorum.voters` does not bring a removed voter back.
        world.run_for(Duration::from_secs(5));
        assert_eq!(cluster.voters(cluster.wait_active(&world, LIMIT)).len(), 2, "seed {seed}");
        assert_eq!(cluster.settle(&world, |n| cluster.request_add_voter(n, affected)), Ok(()), "seed {seed}");
        cluster.create_topics(&world, 2);
        // The same holds after a restart.
        (0..3).for_each(|n| cluster.crash(n, CrashKind::Power));
        cluster.start_all(&world);
        cluster.create_topics(&world, 1);
        cluster.check_all_acknowledged(&world);
        assert!(cluster.voters(affected).contains(&cluster.id(affected)), "seed {seed}");
    }
}

#[test]
fn sim_a_misconfigured_controller_exits_with_an_error_and_the_others_continue() {
    let at = |named: [(i32, &str); 3]| {
        Misconfiguration::Voters(named.map(|(id, c)| (id, format!("{c}:9093"))).to_vec())
    };
    let misconfigurations = [
        (
            at([(0, "c0"), (2, "c2"), (7, "c1")]),
            // The node may detect the error first in the log or at the address.
            "lists the nodes 0, 2, 7, but the voters of this cluster are 0, 1, 2|lists node 7 at c1:9093, but node 1 listens there",
        ),
        (at([(0, "c1"), (1, "c0"), (2, "c2")]), "lists node 1 at c0:9093, but node 0 listens there"),
        (
            Misconfiguration::ClusterId(Uuid(88)),
            "belongs to cluster AAAAAAAAAAAAAAAAAAAATQ, but this node belongs to",
        ),
        (
            Misconfiguration::NodeId(1),
            "listens at c1:9093, which controller.quorum.voters lists for this node",
        ),
    ];
    for (seed, (misconfiguration, expected)) in misconfigurations.into_iter().enumerate() {
        for is_wiped in [true, false] {
            let world = World::new(seed as u64);
            let cluster = Cluster::new(&world, 3);
            cluster.start_all(&world);
            cluster.create_topics(&world, 2);
            cluster.crash(2, CrashKind::Process);
            cluster.misconfigure(2, misconfiguration.clone());
            match (&misconfiguration, is_wiped) {
                // The directory stores its cluster id and node id.
                (Misconfiguration::ClusterId(_) | Misconfiguration::NodeId(_), false) => continue,
                (_, true) => cluster.wipe(&world, 2),
                (_, false) => {}
            }
            cluster.start(&world, 2);
            let why = cluster.failed(&world, 2);
            let is_expected = expected.split('|').any(|expected| why.contains(expected));
            assert!(is_expected, "{misconfiguration:?}, wiped {is_wiped}: {why}");
            cluster.crash(2, CrashKind::Process);
            cluster.create_topics(&world, 2);
        }
    }
}

#[test]
fn sim_one_misconfigured_controller_stops_no_other() {
    let world = World::new(3);
    let cluster = Cluster::new(&world, 3);
    cluster.misconfigure(2, Misconfiguration::ClusterId(Uuid(88)));
    cluster.start_all(&world);
    assert!(cluster.failed(&world, 2).contains("cluster"));
    // They query it several times and keep waiting for a controller with their cluster id.
    world.run_for(Duration::from_secs(20));
    let fatal_error = |n: usize| cluster.controller(n).unwrap().node.service.fatal_error.borrow().clone();
    assert_eq!([fatal_error(0), fatal_error(1)], [None, None]);
    cluster.crash(2, CrashKind::Process);
    cluster.wipe(&world, 2);
    cluster.misconfigure(2, Misconfiguration::ClusterId(Uuid(77)));
    cluster.start(&world, 2);
    cluster.create_topics(&world, 1);
}

#[test]
fn sim_a_restarted_voter_does_not_exit_if_a_wrong_node_has_a_peers_address() {
    let world = World::new(4);
    let cluster = Cluster::new(&world, 3);
    cluster.start_all(&world);
    cluster.create_topics(&world, 2);
    cluster.crash(2, CrashKind::Process);
    cluster.wipe(&world, 2);
    cluster.misconfigure(2, Misconfiguration::NodeId(1));
    cluster.start(&world, 2);
    assert!(cluster.failed(&world, 2).contains("lists for this node"));
    // It still responds, like a node in a restart loop.
    cluster.crash(0, CrashKind::Process);
    cluster.start(&world, 0);
    world.run_for(Duration::from_secs(20));
    assert_eq!(*cluster.controller(0).unwrap().node.service.fatal_error.borrow(), None);
    cluster.create_topics(&world, 1);
}

#[test]
fn sim_a_dynamic_quorum_rejects_a_used_node_id_and_keeps_the_voter() {
    let world = World::new(5);
    let cluster = Cluster::dynamic(&world, 4, 3, true);
    cluster.misconfigure(3, Misconfiguration::NodeId(1));
    cluster.start_all(&world);
    cluster.create_topics(&world, 2);
    let why = cluster.failed(&world, 3);
    assert!(why.contains("the controller at c1:9093 is running with the same node.id"), "{why}");
    assert_eq!(cluster.voters(0), [cluster.id(0), cluster.id(1), cluster.id(2)]);
    cluster.create_topics(&world, 1);
}

#[test]
fn sim_observers_with_auto_join_become_voters() {
    for seed in seeds(10) {
        let world = World::new(seed);
        let cluster = Cluster::dynamic(&world, 3, 1, true);
        cluster.start_all(&world);
        cluster.create_topics(&world, 2);
        let all: Vec<RaftId> = (0..3).map(|n| cluster.id(n)).collect();
        (0..3).for_each(|n| cluster.wait_voters(&world, n, &all));
        // The old directory id is removed automatically.
        let affected = cluster.wait_active(&world, LIMIT);
        cluster.crash(affected, CrashKind::Process);
        cluster.create_topics(&world, 1);
        cluster.wipe(&world, affected);
        cluster.start(&world, affected);
        cluster.wait_voters(&world, affected, &{
            let mut all = all;
            all[affected] = cluster.id(affected);
            all
        });
        cluster.create_topics(&world, 1);
        cluster.check_all_acknowledged(&world);
    }
}

#[test]
fn sim_a_voter_that_moved_reports_its_new_address() {
    for seed in seeds(5) {
        let world = World::new(seed);
        let cluster = Cluster::dynamic(&world, 3, 3, false);
        cluster.start_all(&world);
        cluster.create_topics(&world, 2);
        // The former leader is included.
        let moved = (cluster.wait_active(&world, LIMIT) + seed as usize) % 3;
        cluster.crash(moved, CrashKind::Process);
        cluster.move_to_port(moved, 9999);
        cluster.start(&world, moved);
        // The node is unreachable at its old address. It reports the new one, and the quorum then needs its vote.
        let deadline = world.now() + LIMIT;
        let address = || {
            let metrics = cluster.controller(moved).unwrap().node.metrics();
            let node = metrics.membership_config.membership().get_node(&cluster.id(moved)).cloned();
            node.map(|node| node.address)
        };
        while address() != Some(format!("c{moved}:9999")) {
            assert!(world.now() < deadline, "seed {seed}: {:?}", address());
            world.run_for(Duration::from_millis(100));
        }
        let other = (0..3).find(|n| *n != moved && *n != cluster.wait_active(&world, LIMIT)).unwrap();
        cluster.crash(other, CrashKind::Power);
        cluster.create_topics(&world, 2);
        cluster.start(&world, other);
        cluster.check_all_acknowledged(&world);
    }
}

#[test]
fn requests_about_voters_are_rejected_with_kafkas_codes() {
    let world = World::new(7);
    let cluster = Cluster::dynamic(&world, 5, 3, false);
    cluster.start_all(&world);
    cluster.create_topics(&world, 1);
    cluster.check_all_acknowledged(&world);
    let active = cluster.wait_active(&world, LIMIT);
    let other = (active + 1) % 3;
    let code = ErrorCode::from_code;
    let add = |n, request| code(call::<AddRaftVoterRequest>(&world, &cluster, n, request).error_code);
    let remove = |n, request| code(call::<RemoveRaftVoterRequest>(&world, &cluster, n, request).error_code);
    let new = || add_request(&cluster, 3);
    let foreign = Some(Str::from_static("another"));
    assert_eq!(
        add(active, AddRaftVoterRequest { cluster_id: foreign.clone(), ..new() }),
        ErrorCode::InconsistentClusterId
    );
    assert_eq!(add(other, new()), ErrorCode::NotLeaderOrFollower);
    assert_eq!(add(active, AddRaftVoterRequest { voter_id: -1, ..new() }), ErrorCode::InvalidRequest);
    assert_eq!(
        add(active, AddRaftVoterRequest { voter_directory_id: Uuid::ZERO, ..new() }),
        ErrorCode::InvalidRequest
    );
    assert_eq!(
        add(active, AddRaftVoterRequest { listeners: Vec::new(), ..new() }),
        ErrorCode::InvalidRequest
    );
    assert_eq!(add(active, add_request(&cluster, other)), ErrorCode::DuplicateVoter);
    // The address has no controller, or one with a different id.
    assert_eq!(
        add(active, AddRaftVoterRequest { voter_directory_id: Uuid(5), ..new() }),
        ErrorCode::RequestTimedOut
    );
    let own = cluster.id(active);
    let unknown = RaftId { node: 9, ..own };
    assert_eq!(
        remove(active, RemoveRaftVoterRequest { cluster_id: foreign, ..remove_request(own) }),
        ErrorCode::InconsistentClusterId
    );
    assert_eq!(remove(other, remove_request(own)), ErrorCode::NotLeaderOrFollower);
    assert_eq!(remove(active, remove_request(unknown)), ErrorCode::VoterNotFound);
    assert_eq!(
        remove(active, remove_request(RaftId { directory: Uuid::ZERO, ..own })),
        ErrorCode::InvalidRequest
    );
    // One of two concurrent requests is rejected and must be retried.
    let both = [3, 4].map(|n| cluster.request_add_voter(active, n).unwrap());
    let both = both.map(|task| world.block_on(LIMIT, task).unwrap().unwrap());
    let refused: Vec<_> =
        both.iter().filter_map(|response| response.as_ref().err()).map(|e| e.code()).collect();
    assert_eq!(refused, [ErrorCode::RequestTimedOut], "{both:?}");
}

#[test]
fn a_voter_is_updated_and_the_quorum_is_described_with_its_observers() {
    let world = World::new(3);
    let cluster = Cluster::dynamic(&world, 4, 3, false);
    cluster.start_all(&world);
    cluster.create_topics(&world, 1);
    cluster.check_all_acknowledged(&world);
    let active = cluster.wait_active(&world, LIMIT);
    let (epoch, voter) = (epoch_of(&cluster, active), cluster.id((active + 1) % 3));
    let request = |epoch: i32, node: i32, levels: (i16, i16)| UpdateRaftVoterRequest {
        cluster_id: None,
        current_leader_epoch: epoch,
        voter_id: node,
        voter_directory_id: voter.directory,
        listeners: vec![update::Listener {
            name: Str::from_static("CONTROLLER"),
            host: Str::from(format!("c{}", voter.node)),
            port: 9093,
            ..Default::default()
        }],
        k_raft_version_feature: update::KRaftVersionFeature {
            min_supported_version: levels.0,
            max_supported_version: levels.1,
            ..Default::default()
        },
        ..Default::default()
    };
    let send = |request| call::<UpdateRaftVoterRequest>(&world, &cluster, active, request);
    let code = |request| ErrorCode::from_code(send(request).error_code);
    assert_eq!(code(request(epoch - 1, voter.node, (0, 1))), ErrorCode::FencedLeaderEpoch);
    assert_eq!(code(request(epoch + 1, voter.node, (0, 1))), ErrorCode::UnknownLeaderEpoch);
    assert_eq!(code(request(epoch, voter.node, (0, 0))), ErrorCode::InvalidRequest);
    assert_eq!(code(request(epoch, voter.node, (2, 1))), ErrorCode::InvalidRequest);
    assert_eq!(code(request(epoch, 9, (0, 1))), ErrorCode::VoterNotFound);
    let updated = send(request(epoch, voter.node, (0, 1)));
    assert_eq!(ErrorCode::from_code(updated.error_code), ErrorCode::None);
    let leader = &updated.current_leader;
    assert_eq!((leader.leader_id, leader.leader_epoch, leader.port), (active as i32, epoch, 9093));

    let topic = describe_quorum_request::TopicData {
        topic_name: Str::from_static("__cluster_metadata"),
        partitions: vec![describe_quorum_request::PartitionData { partition_index: 0, ..Default::default() }],
        ..Default::default()
    };
    let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
    let response = call::<DescribeQuorumRequest>(&world, &cluster, active, request);
    let partition = &response.topics[0].partitions[0];
    let directories: Vec<Uuid> = partition.current_voters.iter().map(|v| v.replica_directory_id).collect();
    assert_eq!(directories, (0..3).map(|n| cluster.id(n).directory).collect::<Vec<_>>());
    let observers: Vec<(i32, Uuid, i64)> = partition
        .observers
        .iter()
        .map(|o| (o.replica_id, o.replica_directory_id, o.log_end_offset))
        .collect();
    assert_eq!(observers, [(3, cluster.id(3).directory, partition.high_watermark)]);
    assert!(partition.observers[0].last_caught_up_timestamp > 0);
    // The observer also reports its address, so it can be added by its id.
    assert_eq!(response.nodes.iter().map(|n| n.node_id).collect::<Vec<_>>(), [0, 1, 2, 3]);
}

#[test]
fn sim_a_lone_controller_that_moved_records_its_new_address() {
    let world = World::new(5);
    let cluster = Cluster::dynamic(&world, 1, 1, false);
    cluster.start_all(&world);
    cluster.create_topics(&world, 1);
    cluster.crash(0, CrashKind::Process);
    cluster.move_to_port(0, 9999);
    cluster.start(&world, 0);
    cluster.create_topics(&world, 1);
    world.run_for(Duration::from_secs(2));
    let metrics = cluster.controller(0).unwrap().node.metrics();
    let node = metrics.membership_config.membership().get_node(&cluster.id(0)).cloned();
    assert_eq!(node.map(|node| node.address).as_deref(), Some("c0:9999"));
    cluster.check_all_acknowledged(&world);
}

#[test]
fn sim_controllers_register_once_for_each_start() {
    for seed in seeds(5) {
        let world = World::new(seed);
        let cluster = Cluster::new(&world, 3);
        cluster.start_all(&world);
        cluster.create_topics(&world, 1);
        let seen = || {
            let active = cluster.wait_active(&world, LIMIT);
            world.run_for(Duration::from_secs(1));
            let image = cluster.controller(active).unwrap().committed().borrow().image.clone();
            let lives: Vec<(i32, Uuid)> =
                image.cluster.controllers().map(|c| (c.id, c.incarnation_id)).collect();
            (lives, image.end_offset)
        };
        let (before, end_offset) = seen();
        assert_eq!(before.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [0, 1, 2], "seed {seed}");
        world.run_for(Duration::from_secs(5));
        assert_eq!(seen(), (before.clone(), end_offset), "seed {seed}: nothing more is written");
        let again = (seed % 3) as usize;
        cluster.crash(again, CrashKind::Process);
        cluster.start(&world, again);
        let (after, _) = seen();
        let changed = before.iter().zip(&after).filter(|(a, b)| a != b).map(|(a, _)| a.0 as usize);
        assert_eq!(changed.collect::<Vec<_>>(), [again], "seed {seed}: {before:?} {after:?}");
    }
}
