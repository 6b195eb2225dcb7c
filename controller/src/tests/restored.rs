//! Tests of disks restored from older backups, and of quorums in which all addresses changed.

use std::path::{Path, PathBuf};
use std::time::Duration;

use host::Fs;
use host::sim::{CrashKind, World};

use super::cluster::Cluster;
use super::{LIMIT, seeds};

const DATA: &str = "/data";

type Files = Vec<(PathBuf, Vec<u8>)>;

fn read_all(fs: &Fs, dir: &Path, files: &mut Files) {
    for name in fs.list(dir).unwrap() {
        let path = dir.join(name);
        if fs.is_dir(&path) {
            read_all(fs, &path, files);
        } else {
            files.push((path.clone(), fs.read_to_end(&path).unwrap()));
        }
    }
}

/// Stops a node, does something with its disk, and starts it again.
fn between_lives<T: Send + 'static>(
    world: &World,
    cluster: &Cluster,
    n: usize,
    act: impl FnOnce(&Fs) -> T + Send + 'static,
) -> T {
    cluster.crash(n, CrashKind::Process);
    let host = cluster.node(n).restart();
    let disk = host.disk(Path::new("/"));
    let task = host.spawn("disk", async move { disk.run_slow(act).await });
    let done = world.block_on(LIMIT, task).unwrap().unwrap().unwrap();
    cluster.start(world, n);
    done
}

fn back_up(world: &World, cluster: &Cluster, n: usize) -> Files {
    between_lives(world, cluster, n, |fs| {
        let mut files = Files::new();
        read_all(fs, Path::new(DATA), &mut files);
        files
    })
}

fn restore(world: &World, cluster: &Cluster, n: usize, files: Files) {
    between_lives(world, cluster, n, move |fs| {
        fs.remove_dir_all(Path::new(DATA)).unwrap();
        for (path, bytes) in files {
            fs.create_dir_all(path.parent().unwrap()).unwrap();
            fs.atomic_write(&path, &bytes).unwrap();
        }
    });
}

/// The number of events in one second without requests.
fn events_when_idle(world: &World) -> usize {
    world.run_for(Duration::from_secs(3));
    world.record_trace();
    world.run_for(Duration::from_secs(1));
    world.trace_log().len()
}

#[test]
fn sim_a_voter_restored_from_an_older_copy_catches_up_and_counts() {
    for seed in seeds(20) {
        let world = World::new(seed);
        let is_dynamic = seed % 2 == 1;
        let cluster =
            if is_dynamic { Cluster::dynamic(&world, 3, 3, false) } else { Cluster::new(&world, 3) };
        cluster.start_all(&world);
        cluster.create_topics(&world, 2);
        let restored = (seed % 3) as usize;
        let copy = back_up(&world, &cluster, restored);
        cluster.create_topics(&world, 10);
        cluster.check_all_acknowledged(&world);
        let idle = events_when_idle(&world);
        if seed % 4 >= 2 {
            // The copy ends before the active controller's log begins.
            let active = cluster.wait_active(&world, LIMIT);
            let node = cluster.controller(active).unwrap().node.clone();
            let snapshot = async move {
                node.raft.trigger().snapshot().await.unwrap();
                node.host.clock().sleep(Duration::from_secs(1)).await;
                let taken = node.metrics().snapshot.unwrap().index;
                node.raft.trigger().purge_log(taken).await.unwrap();
            };
            world.block_on(LIMIT, cluster.node(active).host().spawn("snapshot", snapshot)).unwrap().unwrap();
        }
        restore(&world, &cluster, restored, copy);
        cluster.check_all_acknowledged(&world);
        assert!(cluster.controller(restored).unwrap().status().is_caught_up, "seed {seed}");
        let after = events_when_idle(&world);
        assert!(after < 2 * idle, "seed {seed}: {after} events in an idle second, {idle} before");
        // It is one of the two remaining voters.
        cluster.crash((restored + 1) % 3, CrashKind::Power);
        cluster.create_topics(&world, 2);
    }
}

#[test]
fn sim_a_voter_is_not_caught_up_before_it_has_the_leaders_log() {
    let world = World::new(1);
    let cluster = Cluster::new(&world, 3);
    cluster.start_all(&world);
    cluster.create_topics(&world, 1);
    let active = cluster.wait_active(&world, LIMIT);
    let behind = (active + 1) % 3;
    cluster.check_all_acknowledged(&world);
    let is_caught_up = || cluster.controller(behind).unwrap().status().is_caught_up;
    world.run_for(Duration::from_secs(1));
    assert!(is_caught_up());
    cluster.crash(behind, CrashKind::Process);
    cluster.create_topics(&world, 3);
    (0..3).filter(|n| *n != behind).for_each(|n| world.partition(&cluster.node(behind), &cluster.node(n)));
    cluster.start(&world, behind);
    world.run_for(Duration::from_secs(1));
    assert!(!is_caught_up(), "no active controller has reported to it");
    world.heal_all();
    cluster.check_all_acknowledged(&world);
    world.run_for(Duration::from_secs(1));
    assert!(is_caught_up());
}

#[test]
fn sim_a_quorum_whose_nodes_all_moved_reconnects_through_the_bootstrap_servers() {
    for seed in seeds(15) {
        let world = World::new(seed);
        let cluster = Cluster::dynamic(&world, 3, 3, false);
        cluster.start_all(&world);
        cluster.create_topics(&world, 3);
        (0..3).for_each(|n| cluster.crash(n, CrashKind::Process));
        (0..3).for_each(|n| cluster.move_to_port(n, 9999));
        // The bootstrap servers name all nodes, or only one.
        let is_named = |n: &usize| seed % 3 > 0 || *n as u64 == seed / 3 % 3;
        cluster.name_servers((0..3).filter(is_named).map(|n| cluster.address(n)).collect());
        cluster.start_all(&world);
        cluster.create_topics(&world, 2);
        cluster.check_all_acknowledged(&world);
        // The log has the new addresses, so the settings are not needed for them any more.
        let address = |n: usize| {
            let metrics = cluster.controller(0).unwrap().node.metrics();
            metrics.membership_config.membership().get_node(&cluster.id(n)).map(|voter| voter.address.clone())
        };
        let deadline = world.now() + LIMIT;
        while !(0..3).all(|n| address(n) == Some(cluster.address(n))) {
            assert!(world.now() < deadline, "seed {seed}: {:?}", [0, 1, 2].map(address));
            world.run_for(Duration::from_millis(100));
        }
    }
}

#[test]
fn sim_a_member_of_a_dynamic_quorum_replaces_its_lost_store_and_keeps_its_role() {
    for seed in seeds(8) {
        let world = World::new(seed);
        let cluster = Cluster::dynamic(&world, 4, 3, false);
        cluster.start_all(&world);
        cluster.create_topics(&world, 3);
        let (damaged, other) = ((seed % 4) as usize, ((seed % 4 + 1) % 3) as usize);
        world.run_for(Duration::from_secs(5));
        let former = cluster.id(damaged);
        let store = crate::format::store_dir(Path::new(super::cluster::DIR));
        between_lives(&world, &cluster, damaged, move |fs| fs.remove_dir_all(&store).unwrap());
        assert_ne!(cluster.id(damaged), former, "seed {seed}");
        world.run_for(Duration::from_secs(20));
        cluster.wait_voters(&world, other, &[0, 1, 2].map(|n| cluster.id(n)));
        cluster.check_all_acknowledged(&world);
        cluster.crash(other, CrashKind::Power);
        cluster.create_topics(&world, 2);
    }
}

#[test]
fn a_voter_stops_and_keeps_its_metadata_if_a_restored_one_has_elected_a_controller_without_it() {
    let world = World::new(1);
    let cluster = Cluster::new(&world, 3);
    cluster.start_all(&world);
    cluster.create_topics(&world, 2);
    let active = cluster.wait_active(&world, LIMIT);
    let [restored, absent] = [1, 2].map(|step| (active + step) % 3);
    let copy = back_up(&world, &cluster, restored);
    cluster.crash(absent, CrashKind::Process);
    cluster.create_topics(&world, 10);
    world.run_for(Duration::from_secs(3));
    cluster.crash(active, CrashKind::Process);
    restore(&world, &cluster, restored, copy);
    for returning in [absent, active] {
        cluster.node(returning).restart();
        cluster.start(&world, returning);
        world.run_for(Duration::from_secs(10));
    }
    let controller = cluster.controller(active).unwrap();
    assert!(controller.committed().borrow().image.topics.iter().count() >= 11);
    let why = world.block_on(LIMIT, async move { controller.failed().await }).unwrap();
    assert!(why.starts_with("the active controller lacks metadata"), "{why}");
}

#[test]
fn a_voter_that_has_run_only_briefly_can_notice_a_removed_store() {
    let world = World::new(0);
    let cluster = Cluster::new(&world, 3);
    cluster.start_all(&world);
    world.run_for(Duration::from_secs(1));
    assert!(back_up(&world, &cluster, 0).iter().any(|(path, _)| path.ends_with(crate::format::STARTED)));
}
