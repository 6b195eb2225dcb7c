//! Simulates the crash of all replicas of a partition, of which some lose their disks.

use std::time::Duration;

use host::sim::CrashKind;
use protocol::ErrorCode;
use tests::sim::client::Client;
use tests::sim::tiered::requests;
use tests::sim::{Broken, Cluster, Layout};

const LIMIT: Duration = Duration::from_secs(60);
const SECOND: Duration = Duration::from_secs(1);
const RECORDS: i64 = 20;

/// A cluster with a partition that has `RECORDS` records on three replicas. The brokers have crashed one after the
/// other, in the returned order.
fn crashed(seed: u64) -> (Cluster, Vec<i32>) {
    let layout = Layout { controllers: 1, brokers: 3, ..Layout::default() };
    let cluster = Cluster::start(seed, layout, Broken::default());
    let client = Client::new(cluster.world.host(), cluster.addresses());
    cluster.world.run_for(5 * SECOND);
    let write = async move {
        assert!(client.create_topic("t", 1, (3, 2), LIMIT).await);
        client.pause(2 * SECOND).await;
        for offset in 0..RECORDS {
            assert_eq!(client.produce("t", 0, "v").await, Some((ErrorCode::None, offset)));
        }
    };
    cluster.world.block_on(LIMIT, write).unwrap();
    let mut order = Vec::new();
    while let Some(id) = leader(&cluster) {
        cluster.crash(id, CrashKind::Process);
        cluster.world.run_for(15 * SECOND);
        order.push(id);
    }
    assert_eq!(order.len(), 3, "seed {seed}");
    (cluster, order)
}

fn leader(cluster: &Cluster) -> Option<i32> {
    let image = cluster.committed().unwrap().image;
    let partition = image.topics.by_name("t").unwrap().partition(0).unwrap();
    partition.has_leader().then_some(partition.leader)
}

/// The offset that the next record gets.
fn next_offset(cluster: &Cluster) -> Option<(ErrorCode, i64)> {
    let (mut addresses, live) = (cluster.addresses(), cluster.live_brokers());
    addresses.retain(|(id, _)| live.contains_key(id));
    let client = Client::new(cluster.world.host(), addresses);
    cluster.world.block_on(LIMIT, async move { client.produce("t", 0, "v").await }).unwrap()
}

#[test]
fn sim_one_intact_replica_keeps_all_records_when_the_others_lose_their_disks() {
    for seed in 0..6 {
        let (cluster, mut order) = crashed(seed);
        let intact = order.remove(seed as usize % 3);
        for id in order {
            cluster.machine(id).replace_disk();
            cluster.restart(id);
        }
        cluster.world.run_for(10 * SECOND);
        assert_eq!(leader(&cluster), None, "seed {seed}");
        cluster.restart(intact);
        cluster.world.run_for(10 * SECOND);
        assert_eq!(next_offset(&cluster), Some((ErrorCode::None, RECORDS)), "seed {seed}");
    }
}

#[test]
fn sim_a_replica_that_never_returns_only_delays_the_recovery() {
    let (cluster, order) = crashed(0);
    cluster.machine(order[2]).replace_disk();
    cluster.restart(order[1]);
    cluster.restart(order[2]);
    cluster.world.run_for(protocol::bounds::RECOVERY_WAIT + 10 * SECOND);
    assert_eq!(leader(&cluster), Some(order[1]));
    assert_eq!(next_offset(&cluster), Some((ErrorCode::None, RECORDS)));
}

#[test]
fn a_last_leader_without_its_log_waits_for_the_others_although_one_copy_is_enough() {
    let layout = Layout { controllers: 1, brokers: 3, ..Layout::default() };
    let cluster = Cluster::start(0, layout, Broken::default());
    let client = Client::new(cluster.world.host(), cluster.addresses());
    cluster.world.run_for(5 * SECOND);
    let write = async move {
        let configs = [("min.insync.replicas", "1")];
        requests::create_topic(&client.any(), "t", &[&[11, 12, 13]], &configs).await.unwrap();
        client.pause(2 * SECOND).await;
        assert_eq!(client.produce("t", 0, "v").await, Some((ErrorCode::None, 0)));
        client.pause(10 * SECOND).await;
    };
    cluster.world.block_on(LIMIT, write).unwrap();
    for id in [13, 12, 11] {
        cluster.crash(id, CrashKind::Process);
        cluster.world.run_for(15 * SECOND);
    }
    let disk = cluster.machine(11).restart().disk("/data".as_ref());
    let remove =
        |fs: &host::Fs| ["/data/t-0", "/other/t-0"].map(|dir| fs.remove_dir_all(dir.as_ref()).is_ok());
    assert!(
        cluster
            .world
            .block_on(LIMIT, async move { disk.run_slow(remove).await })
            .unwrap()
            .unwrap()
            .contains(&true)
    );
    cluster.run(11);
    cluster.world.run_for(10 * SECOND);
    assert_eq!(leader(&cluster), None);
    cluster.restart(12);
    cluster.world.run_for(20 * SECOND);
    assert_eq!(next_offset(&cluster), Some((ErrorCode::None, 1)));
    let replica = cluster.live_brokers()[&11].replicas.all().remove(0);
    assert_eq!(replica.dir_damage().found.load(std::sync::atomic::Ordering::Relaxed), 1);
}

#[test]
fn a_follower_is_not_eligible_when_it_gives_up_committed_records() {
    // This planted bug stands for any loss that the leader does not notice.
    let controller = controller::decide::Broken { trusts_unclean: true, ..Default::default() };
    let layout = Layout { controllers: 1, brokers: 3, ..Layout::default() };
    let cluster = Cluster::start(0, layout, Broken { controller, ..Default::default() });
    let client = Client::new(cluster.world.host(), cluster.addresses());
    cluster.world.run_for(5 * SECOND);
    let write = async move {
        requests::create_topic(&client.any(), "t", &[&[11, 12]], &[]).await.unwrap();
        client.pause(2 * SECOND).await;
        for offset in 0..RECORDS {
            assert_eq!(client.produce("t", 0, "v").await, Some((ErrorCode::None, offset)));
        }
    };
    cluster.world.block_on(LIMIT, write).unwrap();
    cluster.world.run_for(SECOND / 10);
    cluster.machine(12).pause();
    cluster.crash(11, CrashKind::Power);
    cluster.world.run_for(15 * SECOND);
    cluster.restart(11);
    cluster.world.run_for(10 * SECOND);
    let elr =
        || cluster.committed().unwrap().image.topics.by_name("t").unwrap().partition(0).unwrap().elr.clone();
    assert_eq!((leader(&cluster), elr()), (Some(11), vec![12]));

    cluster.machine(12).resume();
    let follower = cluster.live_brokers()[&12].replicas.all().remove(0);
    let has_cut = (0..100_000).any(|_| {
        cluster.world.run_for(SECOND / 10_000);
        follower.offsets().log_end.0 < RECORDS
    });
    assert_eq!((has_cut, elr()), (true, vec![]));
    cluster.world.run_for(10 * SECOND);
    assert!(matches!(next_offset(&cluster), Some((ErrorCode::None, _))));
}
