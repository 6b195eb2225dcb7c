//! Clusters with default time-outs on slow networks, slow disks and overloaded machines.

use std::time::Duration;

use host::sim::{CrashKind, DiskFaults};
use protocol::ErrorCode;
use tests::sim::client::Client;
use tests::sim::{Broken, Cluster, Layout, security, seeds};
use wire::client::NodeOptions;

const SECOND: Duration = Duration::from_secs(1);
const LIMIT: Duration = Duration::from_secs(120);
const TOPIC: &str = "t";

/// Every connection authenticates, and does so again every three seconds.
fn start(seed: u64, round_trip_ms: u64, sync_ms: u64) -> (Cluster, Client) {
    let layout = Layout {
        controllers: 3,
        brokers: 3,
        is_secured: true,
        flushes: seed % 2 == 1,
        has_default_times: true,
        ..Layout::default()
    };
    let cluster = Cluster::start(seed, layout, Broken::default());
    let one_way = Duration::from_millis(round_trip_ms) / 2;
    cluster.world.set_latency(one_way * 9 / 10, one_way);
    for (_, machine) in cluster.controllers.iter().chain(&cluster.brokers) {
        machine.set_disk_faults(DiskFaults {
            sync_time: Duration::from_millis(sync_ms),
            ..DiskFaults::default()
        });
    }
    let options = NodeOptions { security: Some(security::client()), ..NodeOptions::default() };
    let client = Client::with_options(cluster.world.host(), cluster.addresses(), options);
    let creator = client.clone();
    let created = async move { creator.create_topic(TOPIC, 1, (3, 2), LIMIT).await };
    assert_eq!(cluster.world.block_on(2 * LIMIT, created), Ok(true), "WEIR_SIM_SEED={seed}");
    cluster.world.run_for(10 * SECOND);
    (cluster, client)
}

/// Writes one record after the other with `acks=all`, and returns how many were acknowledged.
fn acknowledged_within(cluster: &Cluster, client: &Client, duration: Duration) -> u32 {
    let (client, clock) = (client.clone(), cluster.world.host().clock().clone());
    let write = async move {
        let (until, mut count) = (clock.now() + duration, 0);
        while let Ok(response) = clock.timeout_at(until, client.produce(TOPIC, 0, "v")).await {
            count += u32::from(matches!(response, Some((ErrorCode::None, _))));
            client.pause(SECOND / 20).await;
        }
        count
    };
    cluster.world.block_on(LIMIT, write).unwrap()
}

fn elections(cluster: &Cluster) -> usize {
    cluster.active_log.lock().unwrap().len()
}

/// The leader, the size of the ISR, and an epoch that changes with either.
fn partition(cluster: &Cluster) -> (i32, usize, i32) {
    let image = cluster.committed().unwrap().image;
    let partition = image.topics.by_name(TOPIC).unwrap().partition(0).unwrap();
    (partition.leader, partition.isr.len(), partition.partition_epoch)
}

#[test]
fn sim_a_slow_cluster_elects_a_controller_and_keeps_acknowledging() {
    for seed in seeds::selected(8) {
        let random = host::Entropy::seeded(seed);
        let (round_trip_ms, sync_ms) =
            if seed < 2 { (150, 500) } else { (1 + random.below(150), random.below(501)) };
        let case = format!("WEIR_SIM_SEED={seed}: round trip {round_trip_ms} ms, sync {sync_ms} ms");
        let (cluster, client) = start(seed, round_trip_ms, sync_ms);
        let acknowledges = |when: &str| {
            let count = acknowledged_within(&cluster, &client, 15 * SECOND);
            assert!(count >= 3, "{case}: {count} acknowledgements {when}");
        };
        let (before, elected) = (partition(&cluster), elections(&cluster));
        acknowledges("without a fault");
        assert_eq!((partition(&cluster), elections(&cluster)), (before, elected), "{case}");

        cluster.crash(cluster.active_controller(), CrashKind::Process);
        acknowledges("during an election");
        acknowledges("after an election");
        assert_eq!((partition(&cluster), elections(&cluster)), (before, elected + 1), "{case}");

        cluster.crash(before.0, CrashKind::Process);
        cluster.world.run_for(5 * SECOND);
        acknowledges("after the leader crashed");
        assert_eq!((elections(&cluster), cluster.take_failed()), (elected + 1, vec![]), "{case}");
    }
}

#[test]
fn sim_closed_connections_fence_no_live_broker_but_a_crash_is_noticed_quickly() {
    for (round_trip_ms, fenced_within) in [(1, SECOND / 5), (40, SECOND)] {
        let (cluster, _client) = start(0, round_trip_ms, 0);
        let before = partition(&cluster);
        for _ in 0..3 {
            let controller = cluster.machine(cluster.active_controller());
            cluster
                .brokers
                .iter()
                .for_each(|(_, broker)| cluster.world.reset_connections(broker, controller));
            cluster.world.run_for(4 * SECOND);
        }
        assert_eq!(partition(&cluster), before, "{round_trip_ms} ms");
        cluster.crash(before.0, CrashKind::Process);
        cluster.world.run_for(fenced_within);
        assert_ne!(partition(&cluster).0, before.0, "{round_trip_ms} ms");
    }
}

#[test]
fn sim_new_topics_do_not_stop_the_replication_of_an_old_one() {
    for round_trip_ms in [4, 40] {
        let (cluster, client) = start(0, round_trip_ms, 0);
        let (before, undisturbed) = (partition(&cluster), acknowledged_within(&cluster, &client, 4 * SECOND));
        let (host, options) = (cluster.world.host(), NodeOptions::default());
        let options = NodeOptions { security: Some(security::client()), ..options };
        let creator = Client::with_options(host.clone(), cluster.addresses(), options);
        for number in 0..40 {
            let creator = creator.clone();
            drop(host.spawn("creator", async move {
                creator.pause(number * SECOND / 10).await;
                creator.create_topic(&format!("new-{number}"), 3, (3, 2), LIMIT).await
            }));
        }
        let disturbed = acknowledged_within(&cluster, &client, 4 * SECOND);
        assert!(3 * disturbed > 2 * undisturbed, "{round_trip_ms} ms: {disturbed} instead of {undisturbed}");
        assert_eq!(partition(&cluster), before, "{round_trip_ms} ms");
    }
}

#[test]
fn sim_controllers_on_overloaded_machines_stop_electing() {
    for seed in seeds::selected(2) {
        let (cluster, _client) = start(seed, 1, 0);
        let before = elections(&cluster);
        for _ in 0..15 {
            let machine = cluster.machine(cluster.active_controller());
            machine.pause();
            cluster.world.run_for(Duration::from_millis(1100 + cluster.world.random() % 700));
            machine.resume();
            cluster.world.run_for(2 * SECOND);
        }
        let count = elections(&cluster) - before;
        assert!((1..=4).contains(&count), "WEIR_SIM_SEED={seed}: {count} elections in 15 pauses");
    }
}
