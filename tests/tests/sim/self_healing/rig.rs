//! A simulated cluster in three racks, with a balancer on each broker, stored data and a steady load.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use admin::balancer::Status;
use admin::client::ClientConfig;
use admin::configs::{self, EntityKind};
use host::sim::{CrashKind, DiskFaults};
use metadata::{Image, Partition, balancer};
use protocol::messages::create_topics_request::CreatableReplicaAssignment;
use protocol::{ErrorCode, Str};
use tests::history;
use tests::sim::client::Client;
use tests::sim::invariants::{Witness, in_sync};
use tests::sim::{Broken, Cluster, Layout, producer, security};

use super::watcher::{Watcher, target_of};

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const STEP: Duration = Duration::from_millis(50);
pub(super) const LOST_AFTER: Duration = Duration::from_secs(5);
const LIMIT: Duration = Duration::from_secs(120);
/// Each of its partitions takes two seconds to copy.
pub(super) const BULK: &str = "bulk";
pub(super) const LIVE: &str = "live";
pub(super) const PARTITIONS: i32 = 6;

/// The brokers 11, 14 and 17 share a rack.
pub(super) fn layout(brokers: i32) -> Layout {
    let settings = &[
        ("weir.balancer.lost.after.ms", "5000"),
        ("weir.balancer.interval.ms", "1000"),
        ("weir.balancer.bytes.per.second", "100000"),
        ("replica.fetch.max.bytes", "25000"),
        ("log.roll.ms", "3600000"),
        ("weir.log.dir.reserve.bytes", "0"),
    ];
    Layout { controllers: 1, brokers, racks: 3, runs_balancer: true, settings, ..Layout::default() }
}

pub(super) struct Rig {
    pub(super) cluster: Cluster,
    pub(super) client: Client,
    pub(super) watcher: Watcher,
    witness: Witness,
}

impl Rig {
    pub(super) fn start(seed: u64, layout: Layout, broken: Broken) -> Rig {
        let cluster = Cluster::start(seed, layout, broken);
        let client = Client::secured(
            cluster.world.host(),
            cluster.addresses(),
            layout.is_secured.then(security::client),
        );
        let mut rig =
            Rig { cluster, client: client.clone(), watcher: Watcher::default(), witness: Witness::default() };
        rig.until("all brokers run", |rig| {
            rig.cluster.brokers.iter().all(|(id, _)| rig.image().cluster.is_active(*id))
        });
        rig.run(async move {
            for topic in [BULK, LIVE] {
                assert!(client.create_topic(topic, PARTITIONS, (3, 2), LIMIT).await);
            }
            client.pause(SECOND).await;
        });
        (0..PARTITIONS).for_each(|partition| rig.fill(BULK, partition, 10, 20_000));
        drop(rig.cluster.world.host().spawn("writer", producer::plain(rig.client.clone(), LIVE, PARTITIONS)));
        rig.pass(SECOND);
        rig
    }

    pub(super) fn fill(&self, topic: &'static str, partition: i32, records: usize, record_bytes: usize) {
        let client = self.client.clone();
        self.run(async move {
            // It is also the key.
            let value = "x".repeat(record_bytes / 2);
            for _ in 0..records {
                while !matches!(client.produce(topic, partition, &value).await, Some((ErrorCode::None, _))) {
                    client.pause(STEP).await;
                }
            }
        });
    }

    pub(super) fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        self.cluster.world.block_on(LIMIT, work).unwrap()
    }

    pub(super) fn below(&self, limit: u64) -> u64 {
        self.cluster.world.random() % limit
    }

    pub(super) fn image(&self) -> Image {
        self.cluster.committed().map(|committed| committed.image).unwrap_or_default()
    }

    pub(super) fn pass(&mut self, duration: Duration) {
        for _ in 0..duration.as_millis() / STEP.as_millis() {
            self.cluster.world.run_for(STEP);
            self.watcher.look(self.image(), self.cluster.world.now());
        }
        self.witness.look(&self.cluster);
        assert!(self.witness.broken.is_empty(), "{:?}", self.witness.broken);
    }

    #[track_caller]
    pub(super) fn until(&mut self, what: &str, condition: impl Fn(&Rig) -> bool) {
        let deadline = self.cluster.world.now() + LIMIT;
        while !condition(self) {
            let lacking = || in_sync::lacking(&self.cluster);
            assert!(
                self.cluster.world.now() < deadline,
                "never: {what}; {:?} {:?}",
                self.status(),
                lacking().first()
            );
            self.pass(STEP * 5);
        }
    }

    pub(super) fn admin(&self, user: &str) -> admin::Client {
        let config = ClientConfig {
            bootstrap: self.cluster.live_brokers().keys().map(|id| format!("b{id}:9092")).collect(),
            client_id: "operator".to_owned(),
            timeout: 10 * SECOND,
            connect_timeout: SECOND,
            security: self.cluster.layout.is_secured.then(|| security::client_of(user)),
        };
        admin::Client::new(self.cluster.world.host(), &config, false)
    }

    /// The default while no balancer responds.
    pub(super) fn status(&self) -> Status {
        let client = self.admin("node");
        self.run(async move { admin::balancer::status(&client).await }).unwrap_or_default()
    }

    #[track_caller]
    pub(super) fn until_obstacle(&mut self, text: &str) {
        self.until(text, |rig| rig.status().obstacles.iter().any(|it| it.message.contains(text)));
    }

    /// Sets `weir.balancer.NAME` for the cluster.
    pub(super) fn set(&self, name: &str, value: &'static str) {
        self.configure(EntityKind::Broker, "", format!("weir.balancer.{name}"), value);
    }

    pub(super) fn configure(&self, kind: EntityKind, entity: &str, name: String, value: &str) {
        let request = protocol::messages::IncrementalAlterConfigsRequest {
            resources: vec![protocol::messages::incremental_alter_configs_request::AlterConfigsResource {
                resource_type: configs::type_of(kind),
                resource_name: Str::from(entity),
                configs: vec![configs::set_or_delete(&name, Some(value))],
                ..Default::default()
            }],
            ..Default::default()
        };
        let client = self.admin("node");
        let response = self.run(async move { client.call(&request).await }).unwrap();
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    /// As an operator. A request with an unknown outcome is not repeated.
    pub(super) fn reassign(&mut self, topic: &'static str, index: i32, target: &[i32]) {
        let key = (Str::from(topic), index);
        self.watcher.ordered.remove(&key);
        let client = self.client.clone();
        let replicas = target.to_vec();
        let result = self.run(async move { client.reassign((topic, index), replicas).await });
        let partition = self.partition(topic, index);
        if result == Some(ErrorCode::None) && partition.is_reassigning() && target_of(&partition) == target {
            self.watcher.ordered.insert(key, partition);
        }
    }

    /// Creates a topic of one partition with an explicit assignment.
    pub(super) fn create_on(&self, topic: &str, replicas: &[i32]) {
        let mut topic = admin::topics::creatable(topic, -1, -1, []);
        topic
            .assignments
            .push(CreatableReplicaAssignment { broker_ids: replicas.to_vec(), ..Default::default() });
        let client = self.admin("node");
        let request = admin::topics::create_request(&client, vec![topic]);
        assert_eq!(self.run(async move { client.call(&request).await }).unwrap().topics[0].error_code, 0);
    }

    pub(super) fn bounce(&mut self, id: i32, down: Duration) {
        self.cluster.crash(id, CrashKind::Process);
        self.pass(down);
        self.cluster.restart(id);
    }

    pub(super) fn fail_log_dir(&self, id: i32) {
        self.cluster.live_brokers()[&id].log_dirs.set_offline(Path::new("/other"), "the disk has failed");
    }

    pub(super) fn hang_log_dir(&mut self, id: i32) {
        let faults = DiskFaults { hung_dir: Some("/other".into()), ..DiskFaults::default() };
        self.cluster.machine(id).set_disk_faults(faults);
        self.watcher.hung = Some(id);
    }

    pub(super) fn partition(&self, topic: &str, index: i32) -> Arc<Partition> {
        Arc::clone(self.image().topics.by_name(topic).unwrap().partition(index).unwrap())
    }

    pub(super) fn partitions(&self) -> Vec<Arc<Partition>> {
        self.image().topics.iter().flat_map(|topic| topic.partitions.values().cloned()).collect()
    }

    pub(super) fn assignment(&self) -> Vec<Vec<i32>> {
        self.partitions().iter().map(|partition| partition.replicas.clone()).collect()
    }

    pub(super) fn replicas_on(&self, id: i32) -> usize {
        self.partitions().iter().filter(|partition| partition.replicas.contains(&id)).count()
    }

    pub(super) fn led_by(&self, id: i32) -> usize {
        self.partitions().iter().filter(|partition| partition.leader == id).count()
    }

    pub(super) fn is_moving(&self) -> bool {
        !balancer::moves(&self.image().configs).is_empty()
    }

    pub(super) fn is_in_sync(&self) -> bool {
        self.partitions().iter().all(|it| it.has_leader() && it.isr.len() == it.replicas.len())
    }

    /// Every partition is in sync in three racks, and no move or throttle is left.
    pub(super) fn is_whole(&self) -> bool {
        let racks = |replicas: &Vec<i32>| replicas.iter().map(|id| id % 3).collect::<BTreeSet<_>>().len();
        self.is_in_sync()
            && !self.is_moving()
            && self.assignment().iter().all(|replicas| replicas.len() == 3 && racks(replicas) == 3)
            && self
                .cluster
                .live_brokers()
                .values()
                .all(|broker| !broker.replication_quotas.balancer.is_limited())
    }

    /// The first quiet time is longer than any wait of the balancer.
    pub(super) fn assert_converges(&mut self) {
        self.until("it converges", |rig| rig.cluster.world.now() - rig.watcher.changed_at > 22 * SECOND);
        let converged = self.watcher.changed_at;
        self.pass(20 * SECOND);
        assert_eq!(self.watcher.changed_at, converged, "a steady load has caused a move");
    }

    pub(super) fn assert_has_all_records(&mut self) {
        self.client.stop();
        self.pass(3 * SECOND);
        let client = self.client.clone();
        let mut anomalies = self.run(async move {
            let mut logs = BTreeMap::new();
            for partition in 0..PARTITIONS {
                while !logs.contains_key(&partition) {
                    logs.extend(client.read_all(LIVE, partition).await.map(|log| (partition, log)));
                }
                assert!(!logs[&partition].is_empty());
            }
            history::check(&client.promises().history, &logs)
        });
        // No consumer runs beside the writer.
        anomalies.retain(|it| !matches!(it, history::Anomaly::Unseen { .. }));
        assert!(anomalies.is_empty(), "{anomalies:?}");
    }
}
