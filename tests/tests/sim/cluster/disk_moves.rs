//! Truncates a follower at each step of its move to another log dir.

use std::time::Duration;

use protocol::ids::Offset;
use protocol::messages::AlterReplicaLogDirsRequest;
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use tests::sim::client::Client;
use tests::sim::tiered::requests;
use tests::sim::{Broken, Cluster, Layout};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_truncation_during_a_move_takes_no_log_dir_offline() {
    let cluster =
        Cluster::start(0, Layout { controllers: 1, brokers: 2, ..Layout::default() }, Broken::default());
    let (world, client) = (&cluster.world, Client::new(cluster.world.host(), cluster.addresses()));
    let node = client.node(12).unwrap();
    world.run_for(5 * SECOND);
    let write = async move {
        let configs = [("unclean.leader.election.enable", "true"), ("segment.ms", "86400000")];
        requests::create_topic(&client.any(), "t", &[&[11, 12]], &configs).await.unwrap();
        client.pause(SECOND).await;
        for _ in 0..5 {
            client.produce("t", 0, "v").await.unwrap();
        }
    };
    world.block_on(10 * SECOND, write).unwrap();
    let follower = cluster.live_brokers()[&12].replicas.all().remove(0);
    for steps in 0..15 {
        let path = if follower.place().log_dir.ends_with("data") { "/other" } else { "/data" };
        let topics =
            vec![AlterReplicaLogDirTopic { name: "t".into(), partitions: vec![0], ..Default::default() }];
        let dirs = vec![AlterReplicaLogDir { path: path.into(), topics, ..Default::default() }];
        let (node, replica, host) = (node.clone(), follower.clone(), world.host());
        cluster.machine(12).delay_tasks("log dir moves", steps);
        world.partition(cluster.machine(11), cluster.machine(12));
        let truncate = async move {
            node.call(&AlterReplicaLogDirsRequest { dirs, ..Default::default() }).await.unwrap();
            host.clock().sleep(SECOND / 10).await;
            replica.truncate_diverged(replica.leader_epoch(), (0, Offset(2))).await.unwrap();
        };
        world.block_on(SECOND, truncate).unwrap();
        cluster.machine(12).end_delay();
        world.run_for(SECOND / 10);
        world.heal_all();
        world.run_for(5 * SECOND);
        assert_eq!(
            (follower.place().log_dir.to_str(), follower.offsets().log_end),
            (Some(path), Offset(5)),
            "{steps}"
        );
    }
}
