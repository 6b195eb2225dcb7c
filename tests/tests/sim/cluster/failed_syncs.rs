//! Simulates a failed sync, a restart that keeps the page cache, further writes, and then a power loss.
//!
//! Random faults seldom show this, because other replicas repair the log.

use std::time::Duration;

use host::sim::{CrashKind, DiskFaults};
use protocol::ErrorCode;
use tests::sim::client::Client;
use tests::sim::{Broken, Cluster, Layout};

const LIMIT: Duration = Duration::from_secs(120);
const SECOND: Duration = Duration::from_secs(1);
const BROKER: i32 = 11;
const TOPIC: &str = "t";

/// Returns whether the record that was acknowledged after the failed sync survives.
fn keeps_acknowledged_record(seed: u64, broken: Broken) -> bool {
    let layout = Layout { controllers: 1, brokers: 1, flushes: true, ..Layout::default() };
    let cluster = Cluster::start(seed, layout, broken);
    let new_client = || Client::new(cluster.world.host(), cluster.addresses());
    let is_acknowledged = |value: &'static str| {
        let client = new_client();
        let response = cluster.world.block_on(LIMIT, async move { client.produce(TOPIC, 0, value).await });
        matches!(response, Ok(Some((ErrorCode::None, _))))
    };
    let restart = |kind| {
        cluster.crash(BROKER, kind);
        cluster.machine(BROKER).set_disk_faults(DiskFaults::default());
        cluster.restart(BROKER);
        cluster.world.run_for(15 * SECOND);
    };
    let client = new_client();
    let created = async move { client.create_topic(TOPIC, 1, (1, 1), LIMIT).await };
    assert_eq!(cluster.world.block_on(LIMIT, created), Ok(true));
    cluster.world.run_for(2 * SECOND);
    assert!(is_acknowledged("first"), "seed {seed}");
    let faults = DiskFaults { sync_errors_per_million: 1_000_000, ..DiskFaults::default() };
    cluster.machine(BROKER).set_disk_faults(faults);
    assert!(!is_acknowledged("only in the cache"), "seed {seed}");
    restart(CrashKind::Process);
    assert!(is_acknowledged("last"), "seed {seed}");
    restart(CrashKind::Power);
    let client = new_client();
    let log = cluster.world.block_on(LIMIT, async move { client.read_all(TOPIC, 0).await });
    matches!(log, Ok(Some(log)) if log.iter().any(|(_, value)| value == "last"))
}

#[test]
fn sim_records_after_a_failed_sync_survive_a_power_loss() {
    for seed in 0..5 {
        assert!(keeps_acknowledged_record(seed, Broken::default()), "seed {seed}");
    }
}

#[test]
fn sim_finds_lost_records_if_the_page_cache_is_trusted_after_a_failed_sync() {
    let broken = Broken { believes_cache: true, ..Default::default() };
    assert!((0..5).any(|seed| !keeps_acknowledged_record(seed, broken)));
}
