//! A cluster with one tiered topic, and the steps that the scenarios share.
//!
//! Ten records fill a segment. After `write(35)`, offsets 0 to 29 are only in the store, and 30 to 34 only on disks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::Fs;
use host::sim::CrashKind;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::PartitionId;
use protocol::messages::UpdateFeaturesRequest;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::{ErrorCode, Records, Uuid};
use replica::partition::Partition;
use tests::sim::client::{produce_request, produced};
use tests::sim::connections::{Connections, Endpoints, RETRY_TIMEOUT, Route};
use tests::sim::invariants::tiered_logs;
use tests::sim::tiered::ENABLED;
use tests::sim::tiered::requests::{self, EARLIEST, EARLIEST_LOCAL, Fetched, OF_TOPIC, Read};
use tests::sim::{Broken, Cluster, Layout, seeds};
use tiered::Manifest;
use wire::client::Node;

pub(super) const TOPIC: &str = "t";
pub(super) const RECORD_BYTES: usize = 80;
pub(super) const HOUR: Duration = Duration::from_secs(3600);
/// The settings of a compacted topic with a backup.
pub(super) const BACKED_UP: &[(&str, &str)] = &[
    ("remote.storage.enable", "false"),
    ("cleanup.policy", "compact"),
    ("weir.remote.backup.enable", "true"),
];
const OF_BROKERS: i8 = 4;
const SETTINGS: &[(&str, &str)] = &[
    ENABLED,
    ("remote.log.manager.task.interval.ms", "500"),
    ("log.roll.ms", "604800000"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.initial.task.delay.ms", "1000"),
    ("log.segment.delete.delay.ms", "0"),
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("min.insync.replicas", "1"),
];
const CONFIGS: &[(&str, &str)] = &[
    ("remote.storage.enable", "true"),
    ("internal.segment.bytes", "800"),
    ("local.retention.bytes", "1"),
    ("min.insync.replicas", "1"),
];

pub(super) type Log = Vec<(i64, String)>;

/// How a scenario differs from one broker with one partition.
#[derive(Clone, Copy)]
pub(super) struct Setup {
    pub(super) brokers: i32,
    pub(super) replicas: &'static [i32],
    pub(super) settings: &'static [(&'static str, &'static str)],
    pub(super) configs: &'static [(&'static str, &'static str)],
}

pub(super) const ONE_BROKER: Setup = Setup { brokers: 1, replicas: &[11], settings: &[], configs: &[] };
pub(super) const TWO_REPLICAS: Setup = Setup { brokers: 2, replicas: &[11, 12], ..ONE_BROKER };

pub(super) fn with_configs(configs: &'static [(&'static str, &'static str)]) -> Setup {
    Setup { configs, ..ONE_BROKER }
}

/// The functions act on one partition.
#[derive(Clone)]
pub(super) struct Case {
    pub(super) cluster: Arc<Cluster>,
    pub(super) endpoints: Endpoints,
    pub(super) admin: Arc<Connections>,
    pub(super) id: PartitionId,
    /// The acknowledged records.
    written: Arc<Mutex<BTreeMap<i64, String>>>,
}

pub(super) fn simulate<F: Future<Output = ()> + Send + 'static>(
    setup: Setup,
    scenario: impl FnOnce(Case) -> F + Send + 'static,
) {
    simulate_seed(seeds::selected(1).start, Broken::default(), setup, scenario);
}

pub(super) fn simulate_seed<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    seed: u64,
    broken: Broken,
    setup: Setup,
    scenario: impl FnOnce(Case) -> F + Send + 'static,
) -> T {
    let settings = [SETTINGS, setup.settings].concat().leak();
    let layout =
        Layout { controllers: 1, brokers: setup.brokers, flushes: true, settings, ..Layout::default() };
    let cluster = Arc::new(Cluster::start(seed, layout, broken));
    let (endpoints, inner) = (Endpoints::of(&cluster), Arc::clone(&cluster));
    let run = async move {
        let admin = Arc::new(endpoints.connect());
        let id = PartitionId { topic_id: Uuid(0), partition: 0 };
        let mut case = Case { cluster: inner, endpoints, admin, id, written: Arc::default() };
        case.sleep(2).await;
        case.create(setup.replicas, setup.configs).await;
        scenario(case).await
    };
    let result = cluster.world.block_on(100 * HOUR, run).unwrap();
    assert_eq!(cluster.take_failed(), []);
    result
}

impl Case {
    pub(super) async fn sleep(&self, seconds: u64) {
        self.admin.client.pause(Duration::from_secs(seconds)).await;
    }

    /// Lets time pass without the cost of simulating it.
    pub(super) async fn skip(&self, duration: Duration) {
        self.cluster.suspend(duration).await;
        self.sleep(5).await;
    }

    pub(super) fn now_ms(&self) -> i64 {
        self.endpoints.host.clock().wall_ms()
    }

    pub(super) fn node(&self, broker: i32) -> Node {
        self.admin.client.node(broker).unwrap()
    }

    /// A connection to a running broker.
    pub(super) fn any(&self) -> Node {
        self.node(*self.cluster.live_brokers().keys().next().unwrap())
    }

    pub(super) async fn create(&mut self, replicas: &[i32], configs: &[(&str, &str)]) {
        let configs = [CONFIGS, configs].concat();
        self.id.topic_id = requests::create_topic(&self.any(), TOPIC, &[replicas], &configs).await.unwrap();
        self.written = Arc::default();
    }

    pub(super) fn partition(&self, partition: i32) -> Case {
        Case { id: PartitionId { partition, ..self.id }, written: Arc::default(), ..self.clone() }
    }

    pub(super) async fn configure(&self, configs: &[(&str, &str)]) -> Result<(), ErrorCode> {
        let result = requests::configure(&self.any(), (OF_TOPIC, TOPIC), configs).await;
        self.sleep(3).await;
        result
    }

    pub(super) async fn configure_brokers(&self, configs: &[(&str, &str)]) {
        requests::configure(&self.any(), (OF_BROKERS, ""), configs).await.unwrap();
        self.sleep(3).await;
    }

    pub(super) async fn lower_weir_version(&self, max_version_level: i16) {
        const UNSAFE_DOWNGRADE: i8 = 3;
        let (feature, upgrade_type) = ("weir.version".into(), UNSAFE_DOWNGRADE);
        let feature_updates =
            vec![FeatureUpdateKey { feature, max_version_level, upgrade_type, ..Default::default() }];
        let request = UpdateFeaturesRequest { feature_updates, timeout_ms: 5000, ..Default::default() };
        assert_eq!(self.any().call(&request).await.unwrap().error_code, 0);
        self.sleep(3).await;
    }

    pub(super) async fn at_leader<T, F: Future<Output = Result<T, ErrorCode>>>(
        &self,
        request: impl Fn(Node) -> F,
    ) -> Result<T, ErrorCode> {
        self.admin
            .retry(&Route::Leader(TOPIC, self.id.partition), RETRY_TIMEOUT, |node, _| request(node))
            .await
    }

    /// Sends one record once, and returns its offset.
    pub(super) async fn send(
        &self,
        node: Node,
        options: BatchOptions,
        timestamp: i64,
        value: &str,
    ) -> Result<i64, ErrorCode> {
        let mut batch = BatchBuilder::new(options);
        batch.append(timestamp, None, Some(value.as_bytes()), &[]);
        let records = Records::from(batch.finish().to_bytes());
        let request = produce_request((TOPIC, self.id.topic_id), self.id.partition, records);
        let response = node.call(&request).await.map_err(|_| ErrorCode::NetworkException)?;
        match produced(&response).unwrap() {
            (ErrorCode::None, offset) => {
                self.written.lock().unwrap().insert(offset, value.to_owned());
                Ok(offset)
            }
            (code, _) => Err(code),
        }
    }

    /// Writes one record for each timestamp, and waits until the brokers have copied and deleted what they may.
    pub(super) async fn write_at(&self, timestamps: impl IntoIterator<Item = i64, IntoIter: Send>) {
        for timestamp in timestamps {
            let value = &format!("{:012}", self.admin.client.below(1_000_000_000_000));
            self.at_leader(|node| self.send(node, BatchOptions::default(), timestamp, value)).await.unwrap();
        }
        self.sleep(4).await;
    }

    pub(super) async fn write(&self, count: usize) {
        self.write_at(vec![self.now_ms(); count]).await;
    }

    pub(super) fn written(&self, offsets: Range<i64>) -> Log {
        let written = self.written.lock().unwrap();
        offsets.map(|offset| (offset, written[&offset].clone())).collect()
    }

    /// Fetches once.
    pub(super) async fn fetch(&self, broker: i32, offset: i64) -> Result<Fetched, ErrorCode> {
        requests::fetch(&self.node(broker), Read::at(self.id.topic_id, self.id.partition, offset)).await
    }

    /// Reads from the leader to the end of the partition.
    pub(super) async fn read(&self, mut offset: i64, is_committed: bool) -> Result<Log, ErrorCode> {
        let mut log = Log::new();
        for _ in 0..500 {
            let read = Read { is_committed, ..Read::at(self.id.topic_id, self.id.partition, offset) };
            let fetched = self.at_leader(|node| async move { requests::fetch(&node, read).await }).await?;
            log.extend(fetched.records);
            offset = fetched.next;
            if offset >= fetched.end {
                return Ok(log);
            }
        }
        panic!("no progress at offset {offset}");
    }

    /// Asserts that the partition consists of exactly these offsets, with the values that were written.
    pub(super) async fn assert_log(&self, offsets: Range<i64>) {
        assert_eq!(self.offset(EARLIEST).await, offsets.start);
        assert_eq!(self.read(offsets.start, false).await, Ok(self.written(offsets.clone())));
        if offsets.start > 0 {
            assert_eq!(self.read(offsets.start - 1, false).await, Err(ErrorCode::OffsetOutOfRange));
        }
    }

    /// The offset, timestamp and leader epoch that ListOffsets returns.
    pub(super) async fn lookup(&self, timestamp: i64) -> (i64, i64, i32) {
        let place = (TOPIC, self.id.partition);
        let found =
            self.at_leader(|node| async move { requests::list_offset(&node, place, timestamp).await });
        found.await.map(|found| (found.offset, found.timestamp, found.leader_epoch)).unwrap()
    }

    pub(super) async fn offset(&self, timestamp: i64) -> i64 {
        self.lookup(timestamp).await.0
    }

    /// Asserts which offsets the manifest lists, that the store has exactly their objects, and the local log start.
    pub(super) async fn assert_tiers(&self, remote: Range<i64>, local_start: i64) {
        let (manifest, keys) = (self.manifest(), tiered_logs::layout().partition(self.id));
        let listed = manifest.start()..manifest.end();
        assert!(listed == remote || (listed.is_empty() && remote.is_empty()), "{listed:?} is not {remote:?}");
        let mut expected: Vec<String> =
            manifest.names().flat_map(|name| [keys.index(name), keys.records(name)]).collect();
        expected.sort();
        let mut stored = self.cluster.store.keys();
        stored.retain(|key| keys.segment_of(key).is_some());
        assert_eq!(stored, expected);
        assert_eq!(self.offset(EARLIEST_LOCAL).await, local_start);
    }

    pub(super) fn manifest(&self) -> Manifest {
        tiered_logs::manifest(&self.cluster, self.id).unwrap_or_default()
    }

    pub(super) fn replica(&self, broker: i32) -> Arc<Partition> {
        self.cluster.live_brokers()[&broker].replicas.find(self.id).unwrap()
    }

    pub(super) fn local_start(&self, broker: i32) -> i64 {
        self.replica(broker).remote_status().unwrap().local_start.0
    }

    /// Reassigns the partition, and waits until all replicas are in sync.
    pub(super) async fn place(&self, replicas: &[i32]) {
        let reassigned = self.admin.client.reassign((TOPIC, self.id.partition), replicas.to_vec()).await;
        assert_eq!(reassigned, Some(ErrorCode::None));
        self.wait_for_isr(replicas).await;
    }

    pub(super) async fn wait_for_isr(&self, replicas: &[i32]) {
        for _ in 0..20 {
            self.sleep(1).await;
            let image = self.cluster.committed().unwrap().image;
            let isr = &image.topics.partition(self.id.topic_id, self.id.partition).unwrap().isr;
            if isr.len() == replicas.len() && replicas.iter().all(|id| isr.contains(id)) {
                return;
            }
        }
        panic!("the ISR does not become {replicas:?}");
    }

    /// Kills a broker, and waits until it is fenced.
    pub(super) async fn kill(&self, broker: i32) {
        self.cluster.crash(broker, CrashKind::Process);
        self.sleep(3).await;
    }

    pub(super) async fn start(&self, broker: i32) {
        self.cluster.restart(broker);
        self.sleep(3).await;
    }

    /// Kills a broker, changes its files and starts it again. This also empties its cache.
    pub(super) async fn restart_after(&self, broker: i32, change: impl FnOnce(&Fs) + Send + 'static) {
        self.kill(broker).await;
        let host = self.cluster.machine(broker).restart();
        host.disk("/data".as_ref()).run_slow(change).await.unwrap();
        self.cluster.run(broker);
        self.sleep(3).await;
    }

    pub(super) async fn restart(&self, broker: i32) {
        self.restart_after(broker, |_| ()).await;
    }
}
