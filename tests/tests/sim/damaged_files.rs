//! Simulates damage to any one file of a broker, a controller or the bucket, after a shutdown or a crash.
//!
//! While one intact copy exists, no acknowledged record is lost or changed, no aborted record appears, and the replicas
//! end up equal. Broker 11 is the preferred leader of all topics.
//!
//! With a copy delay, most rounds harm a bundle, and a restore must also have every record after each round.

mod topics;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use host::Fs;
use host::sim::CrashKind;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::{DescribeProducersRequest, ElectLeadersRequest};
use protocol::stored_batches::{COMPARE, COMPARE_BUCKET, VERIFY};
use tests::random::Random;
use tests::sim::connections::{Connections, Endpoints};
use tests::sim::harm::{self, Files, Harm, Kind};
use tests::sim::invariants::{equal_logs, in_sync};
use tests::sim::tiered::ENABLED;
use tests::sim::tiered::requests::{self, OF_TOPIC};
use tests::sim::{Broken, Cluster, Layout, seeds};

use self::topics::{COPIED, Topic};

const BROKERS: [i32; 3] = [11, 12, 13];
const CONTROLLERS: [i32; 3] = [1, 2, 3];
const DATA: &str = "/data";
const ROUNDS: usize = 4;
const SETTINGS: &[(&str, &str)] = &[
    ENABLED,
    ("log.dirs", DATA),
    ("remote.log.manager.task.interval.ms", "500"),
    ("log.roll.ms", "604800000"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.initial.task.delay.ms", "1000"),
    ("log.segment.delete.delay.ms", "0"),
    ("transaction.state.log.num.partitions", "1"),
];
/// Half of the seeds keep the default of a minute, so that their crashes find old checkpoints or none.
const FREQUENT_CHECKPOINTS: &[(&str, &str)] = &[
    ("log.flush.offset.checkpoint.interval.ms", "1000"),
    ("log.flush.start.offset.checkpoint.interval.ms", "1000"),
];
const COPY_DELAY: &[(&str, &str)] = &[
    ("weir.remote.copy.max.delay.ms", "1000"),
    ("weir.remote.backup.interval.ms", "1000"),
    ("offsets.topic.num.partitions", "1"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    Node(i32),
    Bucket,
}

#[derive(Clone, Copy, Debug)]
struct Stop {
    is_clean: bool,
    is_of_all: bool,
}

struct Run {
    cluster: Arc<Cluster>,
    endpoints: Endpoints,
    connections: Connections,
    random: Random,
    topics: BTreeMap<&'static str, Topic>,
    variant: Variant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Variant {
    Plain,
    /// Brokers start without the files and fields that reveal damage.
    LacksEvidence,
    CopyDelay,
}

/// Returns the violated guarantee, if any.
fn simulate(seed: u64, variant: Variant) -> Result<(), String> {
    let delay = if variant == Variant::CopyDelay { COPY_DELAY } else { &[] };
    let settings =
        [SETTINGS, delay, if seed.is_multiple_of(2) { FREQUENT_CHECKPOINTS } else { &[] }].concat().leak();
    let layout = Layout { controllers: 3, brokers: 3, flushes: seed % 4 == 3, settings, ..Layout::default() };
    let cluster = Arc::new(Cluster::start(seed, layout, Broken::default()));
    cluster.world.run_for(Duration::from_secs(4));
    let (endpoints, outer) = (Endpoints::of(&cluster), Arc::clone(&cluster));
    let run = async move {
        let connections = endpoints.connect();
        let topics = topics::create(&connections, variant == Variant::CopyDelay).await;
        let mut run = Run { cluster, endpoints, connections, random: Random::new(seed), topics, variant };
        for _ in 0..ROUNDS {
            run.round().await?;
        }
        let node = run.connections.client.any();
        requests::configure(&node, (OF_TOPIC, COPIED), &[("local.retention.bytes", "1")]).await.unwrap();
        run.sleep(8).await;
        run.check().await.map_err(|fault| format!("{fault}, after the local copies were deleted"))
    };
    outer.world.block_on(Duration::from_secs(3600), run).unwrap()
}

impl Run {
    async fn sleep(&self, seconds: u64) {
        self.connections.client.pause(Duration::from_secs(seconds)).await;
    }

    async fn round(&mut self) -> Result<(), String> {
        let victim = self.random.one_of(&[11, 11, 11, 11, 12, 13, 2, 0]);
        let harms_bundle = self.variant == Variant::CopyDelay && !self.random.once_in(4);
        let victim = if victim == 0 || harms_bundle { Victim::Bucket } else { Victim::Node(victim) };
        let stop = Stop { is_clean: self.random.once_in(2), is_of_all: self.random.once_in(2) };
        self.write().await;
        let older = self.files(victim).await;
        self.write().await;
        let pause_seconds = self.random.one_of(&[0, 2, 6]);
        self.sleep(pause_seconds).await;
        while self.files(victim).await.is_empty() {
            self.sleep(1).await;
        }
        let stopped = self.stop(victim, stop).await;
        let files = self.files(victim).await;
        let harm = Harm::choose(&mut self.random, &files, &older);
        let case = format!("{victim:?}, {stop:?}, {:?} {}", harm.kind, harm.path);
        println!("{case}");
        self.apply(victim, harm.clone()).await;
        stopped.iter().for_each(|id| self.cluster.run(*id));
        self.recover(victim, &harm).await.map_err(|fault| format!("{fault}; {case}"))
    }

    async fn write(&mut self) {
        let (endpoints, connections) = (&self.endpoints, &self.connections);
        join_all(self.topics.values_mut().map(|topic| topic.write(endpoints, connections))).await;
    }

    async fn on_disk<T: Send + 'static>(&self, node: i32, job: impl FnOnce(&Fs) -> T + Send + 'static) -> T {
        self.cluster.machine(node).host().disk(Path::new(DATA)).run_slow(job).await.unwrap()
    }

    async fn files(&self, victim: Victim) -> Files {
        let Victim::Node(node) = victim else {
            // The objects of the other tiered topic have no second copy.
            let only_copy = self.topics["tiered"].id.to_string();
            let is_eligible = |key: &str| match self.variant {
                Variant::CopyDelay => key.ends_with(".bundle"),
                _ => !key.contains(&only_copy),
            };
            let objects = self.cluster.store.objects().into_iter().filter(|(key, _)| is_eligible(key));
            return objects.map(|(key, bytes)| (key, bytes.to_vec())).collect();
        };
        self.on_disk(node, |fs| harm::read_files(fs, Path::new(DATA))).await
    }

    async fn apply(&self, victim: Victim, harm: Harm) {
        let lacks_evidence = self.variant == Variant::LacksEvidence;
        match (victim, harm.content.clone()) {
            (Victim::Bucket, Some(content)) => self.cluster.store.insert(&harm.path, content),
            (Victim::Bucket, None) => drop(self.cluster.store.remove(&harm.path)),
            (Victim::Node(node), _) => {
                let job = move |fs: &Fs| {
                    harm.apply(fs);
                    if lacks_evidence {
                        harm::remove_evidence(fs, Path::new(DATA));
                    }
                };
                self.on_disk(node, job).await;
            }
        }
    }

    /// Leaves the machines up, without their programs. Returns their ids.
    async fn stop(&mut self, victim: Victim, stop: Stop) -> Vec<i32> {
        let mut nodes = [BROKERS, CONTROLLERS].concat();
        nodes.retain(|id| stop.is_of_all || victim == Victim::Node(*id));
        self.random.shuffle(&mut nodes);
        let brokers =
            self.cluster.live_brokers().into_iter().filter(|(id, _)| stop.is_clean && nodes.contains(id));
        let shut_down = |(id, broker): (i32, Arc<operations::BrokerServer>)| {
            self.cluster.machine(id).host().spawn("stop", async move { broker.stop().await })
        };
        join_all(brokers.map(shut_down)).await;
        let kind = if self.cluster.layout.flushes { CrashKind::Power } else { CrashKind::Process };
        nodes.iter().for_each(|id| self.cluster.crash(*id, kind));
        self.sleep(2).await;
        nodes.iter().for_each(|id| drop(self.cluster.machine(*id).restart()));
        nodes
    }

    async fn recover(&self, victim: Victim, harm: &Harm) -> Result<(), String> {
        self.sleep(3).await;
        for (node, error) in self.cluster.take_failed() {
            self.follow_the_manual(victim, harm, (node, &error)).await?;
        }
        self.settle().await?;
        let election = ElectLeadersRequest { topic_partitions: None, timeout_ms: 5000, ..Default::default() };
        for broker in BROKERS {
            // The first request to a broker that has restarted fails on the old connection.
            let _ = self.connections.client.node(broker).unwrap().call(&election).await;
        }
        self.sleep(2).await;
        // No start reads all records. The scrub finds a changed bit within days, and `verify` at once.
        if harm.path.ends_with(".log") && harm.kind != Kind::Deleted {
            self.verify(VERIFY).await;
            self.verify(COMPARE).await;
        } else if harm.path.ends_with(".bundle") && harm.kind == Kind::FlippedBit {
            self.verify(COMPARE_BUCKET).await;
        }
        self.check().await
    }

    /// A changed bit can make a directory look like one of the next release. Only that needs an operator.
    async fn follow_the_manual(
        &self,
        victim: Victim,
        harm: &Harm,
        (node, error): (i32, &str),
    ) -> Result<(), String> {
        let is_controller = CONTROLLERS.contains(&node);
        if victim != Victim::Node(node) || !error.contains("meta.properties has version 3,") {
            return Err(format!("node {node} has failed: {error}"));
        }
        self.cluster.crash(node, CrashKind::Process);
        if is_controller {
            self.cluster.machine(node).replace_disk();
            self.cluster.restart(node);
        } else {
            self.cluster.machine(node).restart();
            self.apply(victim, Harm { content: None, ..harm.clone() }).await;
            self.cluster.run(node);
        }
        self.sleep(3).await;
        Ok(())
    }

    /// One of the steps of `weir partition verify`.
    async fn verify(&self, batch_action: i8) {
        for broker in self.cluster.live_brokers().values() {
            let node = self.connections.client.node(broker.config.node_id).unwrap();
            for partition in broker.replicas.all() {
                let (name, partition_indexes) = (partition.topic.clone(), vec![partition.id.partition]);
                let topics = vec![TopicRequest { name, partition_indexes, ..Default::default() }];
                let request = DescribeProducersRequest {
                    topics,
                    batch_action,
                    from_offset: 0,
                    to_offset: i64::MAX,
                    ..Default::default()
                };
                node.call(&request).await.unwrap();
            }
        }
    }

    async fn settle(&self) -> Result<(), String> {
        let mut unsettled = Vec::new();
        for _ in 0..60 {
            unsettled = [in_sync::lacking(&self.cluster), equal_logs::behind(&self.cluster)].concat();
            let replicas = self.cluster.live_brokers().into_values().flat_map(|broker| broker.replicas.all());
            unsettled
                .extend(replicas.flat_map(|replica| replica.damage()).map(|damage| format!("{damage:?}")));
            if unsettled.is_empty() {
                return Ok(());
            }
            self.sleep(1).await;
        }
        Err(format!("the cluster does not recover: {unsettled:?}"))
    }

    async fn check(&self) -> Result<(), String> {
        self.settle().await?;
        for broker in BROKERS {
            let node = self.connections.client.node(broker).unwrap();
            for topic in self.topics.values() {
                topic
                    .fault(&node)
                    .await
                    .map_or(Ok(()), |fault| Err(format!("{fault}, on broker {broker}")))?;
            }
        }
        if self.variant == Variant::CopyDelay {
            // The next clean-up finds the bundles that are missing or too short.
            self.sleep(8).await;
            for topic in self.topics.values() {
                topic.fault_of_restore(&self.cluster, &self.endpoints).await.map_or(Ok(()), Err)?;
            }
        }
        let mut differences = equal_logs::check(&self.cluster).await;
        // Each replica compacts at its own pace. Their newest records were compared above.
        differences.retain(|difference| !difference.contains("compacted-0"));
        differences.pop().map_or(Ok(()), Err)
    }
}

#[test]
fn sim_no_damaged_file_loses_a_record_while_one_copy_is_intact() {
    let fault =
        |seed| simulate(seed, Variant::Plain).err().map(|fault| format!("WEIR_SIM_SEED={seed}: {fault}"));
    let faults: Vec<String> = seeds::selected(8).filter_map(fault).collect();
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn sim_no_damaged_bundle_keeps_a_record_from_a_restore() {
    let fault =
        |seed| simulate(seed, Variant::CopyDelay).err().map(|fault| format!("WEIR_SIM_SEED={seed}: {fault}"));
    let faults: Vec<String> = seeds::selected(4).filter_map(fault).collect();
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn the_simulation_finds_losses_without_checksums_and_inventories() {
    let finds_loss = |seed| {
        simulate(seed, Variant::LacksEvidence).is_err_and(|fault| fault.starts_with("lost or changed"))
    };
    seeds::search(1, 40, finds_loss);
}
