//! Tests what the disk forecast and a reader of a whole log see of a tiered topic.

use broker::VolumeGrower;
use bucket::sim::{Faults, SimStore};
use host::sim::DiskFaults;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use protocol::messages::{ConfigRecord, DescribeLogDirsRequest};
use wire::client::{Cluster, ClusterOptions, FetchOptions};

use super::disk::fill;
use super::*;

const VOLUME_BYTES: u64 = 10_000_000;
const TIERED: &[(&str, &str)] = &[
    ("remote.storage.enable", "true"),
    ("segment.bytes", "1048576"),
    ("retention.ms", "-1"),
    ("local.retention.ms", "1000"),
    ("file.delete.delay.ms", "0"),
];

/// Runs a test on a broker with a store, and with a small volume whose resizes succeed without an effect.
fn with_store<F>(test: impl FnOnce(Rig, SimStore) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    let (world, store) = (World::new(1), SimStore::new(1));
    let (controller, node, host) = (world.node("controller"), world.node("broker"), world.host());
    node.set_disk_faults(DiskFaults { capacity_bytes: VOLUME_BYTES, ..DiskFaults::default() });
    let run = async move {
        let (controller, handle) = TestController::start(&controller.host()).await;
        let config = BrokerConfig {
            volume_grower: Some(VolumeGrower(Arc::new(|_| Box::pin(std::future::ready(Ok(())))))),
            bucket: Some(store.bucket(&node.host())),
            ..config(&[
                ("remote.log.manager.task.interval.ms", "1000"),
                ("log.retention.check.interval.ms", "1000"),
            ])
        };
        let controllers = controllers(&handle);
        let broker = BrokerServer::start(&node.host(), config, controllers.clone()).await.expect("started");
        broker.ready().await;
        // This controller changes no settings, so the broker cannot record the id of its store.
        let id = broker.replicas.remote.as_ref().unwrap().mark(false).await.unwrap();
        let record = ConfigRecord {
            resource_type: ::metadata::ResourceType::BROKER.0,
            name: Str::from_static("weir.remote.storage.id"),
            value: Some(Str::from(id)),
            ..Default::default()
        };
        controller.append(vec![::metadata::Record::from(record)]);
        test(Rig { controller, broker, controllers, node, host }, store).await;
    };
    world.block_on(Duration::from_secs(1800), run).expect("the test ends");
}

/// Writes 2 MB a minute, between the measurements of the volume.
async fn write_for(rig: &Rig, topic: &str, minutes: usize) -> DescribeLogDirsResult {
    for _ in 0..minutes {
        assert_eq!(fill(rig, topic, 20).await, ErrorCode::None);
        rig.sleep(60).await;
    }
    rig.call(4, &DescribeLogDirsRequest { topics: None, ..Default::default() }).await.results.remove(0)
}

#[test]
fn autoscaling_and_the_forecast_count_only_local_bytes() {
    with_store(async |rig: Rig, _| {
        rig.topic("tiered", &[1], TIERED).await;
        rig.sleep(70).await;
        let dir = write_for(&rig, "tiered", 8).await;
        let topic = dir.topics.iter().find(|topic| topic.name == *"tiered").unwrap();
        assert!(topic.partitions[0].remote_bytes > VOLUME_BYTES as i64, "{topic:?}");
        assert_eq!((dir.growths.len(), dir.next_growth_bytes), (0, -1), "{dir:?}");
        assert!(!(0..24 * 3_600_000).contains(&dir.full_in_ms), "{dir:?}");

        rig.topic("local", &[1], &TIERED[1..]).await;
        let dir = write_for(&rig, "local", 3).await;
        assert!(!dir.growths.is_empty() && (0..3_600_000).contains(&dir.full_in_ms), "{dir:?}");
    });
}

#[test]
fn fetch_existing_waits_for_a_slow_download_but_not_at_the_end() {
    with_store(async |rig: Rig, store: SimStore| {
        rig.topic("t", &[1], TIERED).await;
        write_for(&rig, "t", 1).await;
        let slow = Duration::from_secs(3);
        store.set_faults(Faults { delay_min: slow, delay_max: slow, ..Faults::default() });
        let address = format!("broker:{}", rig.broker.local_addrs()[0].port());
        let cluster = Cluster::new(&rig.host, [address], ClusterOptions::default());
        let (topic, options) = (Str::from("t"), FetchOptions { read_committed: true, ..Default::default() });
        assert!(cluster.fetch(&topic, 0, 0, options).await.unwrap().records.is_empty());
        assert!(!cluster.fetch_existing(&topic, 0, 0, options).await.unwrap().records.is_empty());
        assert!(cluster.fetch_existing(&topic, 0, 20, options).await.unwrap().records.is_empty());
    });
}
