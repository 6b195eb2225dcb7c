//! Three zones with one broker and one client machine each, and a store with the delays of S3.

use std::time::Duration;

use bucket::sim::Faults;
use futures_util::future::join_all;
use host::Task;
use host::sim::Node;
use metadata::zones::VIA;
use metrics::ParcelMetrics;
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::{Str, Uuid};
use tests::sim::client::Client;
use tests::sim::invariants::equal_logs;
use tests::sim::{Broken, Cluster, Layout};
use wire::client::NodeOptions;

use super::writer::{Load, Writer, Written};

pub(super) const MS: Duration = Duration::from_millis(1);
pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const BROKERS: [i32; 3] = [11, 12, 13];
const LIMIT: Duration = Duration::from_secs(3600);

pub(super) type Settings = &'static [(&'static str, &'static str)];

pub(super) struct Rig {
    pub(super) cluster: Cluster,
    machines: [Node; 3],
    pub(super) admin: Client,
}

pub(super) fn s3() -> Faults {
    Faults { has_s3_delays: true, delay_min: Duration::ZERO, delay_max: Duration::ZERO, ..Faults::default() }
}

impl Rig {
    /// Creates the topic `t`.
    pub(super) fn new(via: &str, partitions: i32, settings: Settings) -> Rig {
        Rig::broken(via, partitions, settings, broker::Broken::default())
    }

    pub(super) fn broken(via: &str, partitions: i32, settings: Settings, broker: broker::Broken) -> Rig {
        let layout = Layout {
            controllers: 1,
            brokers: 3,
            racks: 3,
            has_default_times: true,
            settings,
            ..Layout::default()
        };
        let seed = tests::sim::seeds::selected(1).start;
        let cluster = Cluster::start(seed, layout, Broken { broker, ..Broken::default() });
        cluster.parcel_store.set_faults(s3());
        cluster.world.set_latency(MS / 20, MS / 10);
        let machines = BROKERS.map(|id| cluster.world.node(&format!("near{id}")));
        let admin = Client::new(cluster.world.host(), cluster.addresses());
        let rig = Rig { cluster, machines, admin };
        rig.set_round_trip(MS);
        rig.create("t", via, partitions);
        rig
    }

    pub(super) fn set_round_trip(&self, round_trip: Duration) {
        for (machine, id) in self.machines.iter().zip(BROKERS) {
            for far in BROKERS.into_iter().filter(|far| *far != id).map(|far| self.cluster.machine(far)) {
                self.cluster.world.set_distance(machine, far, round_trip);
                self.cluster.world.set_distance(self.cluster.machine(id), far, round_trip);
            }
        }
    }

    pub(super) fn wait<T: Send + 'static>(&self, future: impl Future<Output = T> + Send + 'static) -> T {
        self.cluster.world.block_on(LIMIT, future).unwrap()
    }

    pub(super) fn run_for(&self, duration: Duration) {
        self.cluster.world.run_for(duration);
    }

    pub(super) fn create(&self, topic: &'static str, via: &str, partitions: i32) {
        let admin = self.admin.clone();
        assert!(self.wait(async move { admin.create_topic(topic, partitions, (3, 2), LIMIT).await }));
        self.set_via(topic, via);
        self.run_for(3 * SECOND);
    }

    /// The writers use their zones from the start, so `auto` must not wait for large batches.
    pub(super) fn set_via(&self, topic: &str, via: &str) {
        let steering = (via == "auto").then_some((metadata::steering::ENABLE, "true"));
        self.configure(topic, &Vec::from_iter([(VIA, via)].into_iter().chain(steering)));
    }

    pub(super) fn configure(&self, topic: &str, configs: &[(&str, &str)]) {
        let config = |(name, value): &(&str, &str)| AlterableConfig {
            name: Str::from(*name),
            value: Some(Str::from(*value)),
            ..Default::default()
        };
        let resource = AlterConfigsResource {
            resource_type: 2,
            resource_name: Str::from(topic),
            configs: configs.iter().map(config).collect(),
            ..Default::default()
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let node = self.client(11).any();
        let response = self.wait(async move { node.call(&request).await.unwrap() });
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    pub(super) fn topic_id(&self) -> Uuid {
        self.admin.promises().topics["t"]
    }

    pub(super) fn partition(&self, index: i32) -> metadata::Partition {
        let image = self.cluster.committed().unwrap().image;
        metadata::Partition::clone(image.topics.partition(self.topic_id(), index).unwrap())
    }

    /// A client with its own connections, in the zone of a broker.
    pub(super) fn client(&self, broker: i32) -> Client {
        let mut options = NodeOptions::default();
        options.connection.client_id = Some(Str::from(format!("weir_zone=r{}", broker % 3)));
        options.connection.in_flight_max = 10_000;
        Client::with_options(self.machines[broker as usize - 11].host(), self.cluster.addresses(), options)
    }

    pub(super) fn write(&self, broker: i32, load: Load) -> Task<Written> {
        let host = self.machines[broker as usize - 11].host();
        host.spawn("writer", Writer::new(&host, self.client(broker), load).run())
    }

    pub(super) fn write_in_all_zones(&self, load: Load) -> Vec<Task<Written>> {
        BROKERS.map(|broker| self.write(broker, load)).into()
    }

    pub(super) fn log(&self, topic: &'static str, partition: i32) -> Vec<(i64, String)> {
        let admin = self.admin.clone();
        self.wait(async move { admin.read_all(topic, partition).await.unwrap() })
    }

    /// Waits for the writers. Checks that all replicas have exactly their records, in order and at the reported offsets.
    pub(super) fn finish(&self, writers: Vec<Task<Written>>) -> Vec<Written> {
        let all: Vec<Written> = self.wait(join_all(writers)).into_iter().map(Result::unwrap).collect();
        self.run_for(SECOND);
        all.iter().for_each(|written| written.check(|topic, partition| self.log(topic, partition)));
        assert_eq!(equal_logs::behind(&self.cluster), [""; 0]);
        assert_eq!(self.wait(equal_logs::check(&self.cluster)), [""; 0]);
        all
    }

    pub(super) fn each(&self, metric: fn(&ParcelMetrics) -> u64) -> Vec<u64> {
        self.cluster.live_brokers().values().map(|broker| metric(&broker.metrics.parcels)).collect()
    }

    pub(super) fn sum(&self, metric: fn(&ParcelMetrics) -> u64) -> u64 {
        self.each(metric).into_iter().sum()
    }

    /// Runs for a while, and returns the share of the bytes that went through the bucket.
    pub(super) fn bucket_share(&self, duration: Duration) -> f64 {
        let read = || {
            (
                self.sum(|it| it.bucket_bytes.get()),
                self.sum(|it| it.direct_bytes.get() + it.fallback_bytes.get()),
            )
        };
        let before = read();
        self.run_for(duration);
        let (bucket, network) = (read().0 - before.0, read().1 - before.1);
        bucket as f64 / (bucket + network) as f64
    }
}
