//! Runs one seed with transactional clients. Half of the faults are the random ones of `faults.rs`. The others strike
//! within a few milliseconds of a producer's request, between any two of the steps that the request causes.
//!
//! After the faults, every application must commit again. Then all clients die, and every transaction must end.
//!
//! `aimed::layout` selects the cluster. In addition:
//!
//! | seeds | |
//! |---|---|
//! | `/ 2 % 2` | the group uses the consumer protocol (KIP-848) |
//! | `/ 4 % 2` | the data topic is compacted, like the internal topics |
//! | `/ 8 % 2` | `transaction.version` goes down and up |

use std::sync::Arc;
use std::time::Duration;

use metadata::zones::VIA;
use protocol::messages::UpdateFeaturesRequest;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::{ApiKey, Str};

use super::{Chaos, GROUP_TOPIC, LIMIT, Outcome, RECOVERY_MAX, SECOND, aimed};
use crate::group_sim::member::Protocol;
use crate::group_sim::{PARTITIONS, TOPIC};
use crate::history::transactions::{check, summary};
use crate::sim::client::Client;
use crate::sim::connections::{Endpoints, Step};
use crate::sim::findings::Findings;
use crate::sim::tiered::requests::configure;
use crate::sim::transactions::consumer::final_state;
use crate::sim::transactions::workload::{GROUPS, Workload};
use crate::sim::{Broken, Cluster, Layout, invariants, zones};

pub const STATE_TOPIC: &str = "__transaction_state";
const STATE_PARTITIONS: i32 = 2;
const SETTINGS: &[(&str, &str)] = &[
    ("transaction.state.log.num.partitions", "2"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "300"),
    ("offsets.topic.num.partitions", "1"),
    ("group.min.session.timeout.ms", "1000"),
    ("group.consumer.session.timeout.ms", "1500"),
];
const ROUNDS: u32 = 8;
const STEPS: [ApiKey; 6] = [
    ApiKey::InitProducerId,
    ApiKey::AddPartitionsToTxn,
    ApiKey::Produce,
    ApiKey::AddOffsetsToTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::EndTxn,
];

const LOST_DECISION: &str = "a coordinator died with an unreplicated decision";

pub fn run(seed: u64, broken: Broken) -> Outcome {
    let layout = Layout { compacts: seed / 4 % 2 == 1, ..aimed::layout(seed, SETTINGS) };
    let mut chaos = Chaos::with_aimed_faults(Cluster::start(seed, layout, broken));
    let endpoints = Endpoints { delays_requests: true, ..Endpoints::of(&chaos.cluster) };
    let topic_id = chaos.create_topic(TOPIC, PARTITIONS);
    chaos.move_replicas(&[(TOPIC, PARTITIONS), (STATE_TOPIC, STATE_PARTITIONS), (GROUP_TOPIC, 1)]);
    drop(
        endpoints
            .host
            .spawn("mover between log dirs", chaos.client.clone().relocate_for_ever(TOPIC, PARTITIONS)),
    );
    let protocol = if seed / 2 % 2 == 1 { Protocol::Newer } else { Protocol::Classic };
    let workload = Workload::start(endpoints, topic_id, protocol, seed / 8 % 2 == 1);
    chaos.transact(&workload)
}

/// Runs a seed without faults, in which the replication changes twenty times, and `weir.version` goes down and up.
pub fn run_switches(seed: u64, broken: Broken) -> Outcome {
    const UPGRADE: i8 = 1;
    const UNSAFE_DOWNGRADE: i8 = 3;
    let cluster = Cluster::start(seed | zones::BUCKET, aimed::layout(seed, SETTINGS), broken);
    let mut chaos = Chaos::with_aimed_faults(cluster);
    let topic_id = chaos.create_topic(TOPIC, PARTITIONS);
    let workload = Workload::start(Endpoints::of(&chaos.cluster), topic_id, Protocol::Classic, false);
    for (number, via) in ["network", "bucket", "auto", "bucket"].into_iter().cycle().take(20).enumerate() {
        chaos.let_pass(chaos.millis(1000));
        let client = chaos.client.clone();
        let switch = async move {
            assert_eq!(configure(&client.any(), zones::CLUSTER_DEFAULT, &[(VIA, via)]).await, Ok(()));
            if number == 11 {
                set_weir_version(&client, 2, UNSAFE_DOWNGRADE).await;
                set_weir_version(&client, 3, UPGRADE).await;
            }
        };
        chaos.cluster.world.block_on(LIMIT, switch).expect("a healthy cluster changes configs");
    }
    chaos.finish_transactions(&workload)
}

async fn set_weir_version(client: &Client, max_version_level: i16, upgrade_type: i8) {
    client.pause(SECOND).await;
    let update = FeatureUpdateKey {
        feature: "weir.version".into(),
        max_version_level,
        upgrade_type,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    let response = client.any().call(&request).await.expect("a healthy cluster responds");
    assert_eq!(response.error_code, 0, "{response:?}");
}

impl Chaos {
    fn transact(&mut self, workload: &Arc<Workload>) -> Outcome {
        self.let_pass(2 * SECOND);
        for round in 0..ROUNDS {
            match round % 4 {
                0 => self.lose_decision(workload),
                _ => {
                    // The producer may die too.
                    if let Some(id) = self.aim(&workload.endpoints).filter(|_| self.below(2) == 0) {
                        workload.restart(&id);
                    }
                }
            }
            self.finish_round();
        }
        self.finish_transactions(workload)
    }

    fn finish_transactions(&mut self, workload: &Arc<Workload>) -> Outcome {
        let mut broken = self.recover();
        workload.expect_progress();
        let waiting = |_: &Chaos| {
            workload.notes().waiting.iter().map(|id| format!("application {id} commits nothing")).collect()
        };
        broken.extend(self.wait(RECOVERY_MAX, waiting));
        workload.stop();
        // Delayed requests arrive within this time.
        self.let_pass(2 * SECOND);
        broken.extend(self.wait(RECOVERY_MAX, Chaos::open_transactions));
        broken.extend(self.with_whole_disks(|chaos| chaos.check_history(workload)));
        broken.extend(self.check_replicas());
        broken.extend(workload.notes().broken.iter().cloned());
        let mut happened = workload.notes().happened.clone();
        happened.insert("a log was compacted", invariants::equal_logs::compacted(&self.cluster));
        self.outcome(Findings { broken, happened })
    }

    /// Waits for a request, and strikes its receiver or the transaction's coordinator. Returns the transactional id.
    pub(super) fn aim(&mut self, endpoints: &Endpoints) -> Option<Str> {
        // EndTxn causes the most steps, so it gets more than half of the faults.
        let key = STEPS.get(self.below(2 * STEPS.len() as u64) as usize).copied().unwrap_or(ApiKey::EndTxn);
        let step = self.next_step(endpoints, key)?;
        self.cluster.world.run_for(Duration::from_micros(self.below(250 << self.below(6))));
        let coordinator =
            self.coordinators(&step.transactional_id).first().copied().filter(|_| self.below(2) == 0);
        tracing::info!("aiming at {step:?}");
        self.strike(coordinator.unwrap_or(step.broker));
        Some(step.transactional_id)
    }

    fn next_step(&mut self, endpoints: &Endpoints, key: ApiKey) -> Option<Step> {
        for _ in 0..20 {
            let (mut steps, host) = (endpoints.steps.subscribe(), self.cluster.world.host());
            let next = async move {
                loop {
                    if let Some(step) = steps.recv().await.ok().filter(|step| step.key == key) {
                        return step;
                    }
                }
            };
            let found = self
                .cluster
                .world
                .block_on(LIMIT, async move { host.clock().timeout(SECOND / 10, next).await.ok() });
            self.let_go();
            if let Some(step) = found.expect("the wait has a time-out") {
                return Some(step);
            }
        }
        None
    }

    /// The in-sync replicas of a transactional id's partition.
    fn coordinators(&self, transactional_id: &str) -> Vec<i32> {
        // With two partitions, Java's string hash has the parity of the sum of the characters.
        let index = transactional_id.bytes().map(i32::from).sum::<i32>() % STATE_PARTITIONS;
        self.in_sync_replicas(STATE_TOPIC, index)
    }

    /// A coordinator dies with a decision that its successor lacks. The producer dies too, so it cannot repeat it.
    fn lose_decision(&mut self, workload: &Workload) {
        let Some(step) = self.next_step(&workload.endpoints, ApiKey::EndTxn) else { return };
        let [coordinator, successor, ..] = self.coordinators(&step.transactional_id)[..] else { return };
        self.cluster.world.partition(self.cluster.machine(coordinator), self.cluster.machine(successor));
        self.let_pass(self.millis(100));
        if self.kill(coordinator) {
            tracing::info!("{:?} {LOST_DECISION}: {step:?}", self.cluster.world.now());
            self.count(LOST_DECISION);
        }
        workload.restart(&step.transactional_id);
    }

    pub(super) fn open_transactions(&self) -> Vec<String> {
        let mut open = Vec::new();
        for (id, broker) in self.cluster.live_brokers() {
            for replica in broker.replicas.all() {
                let (offsets, topic, index) = (replica.offsets(), &replica.topic, replica.id.partition);
                if offsets.last_stable != offsets.log_end {
                    open.push(format!("{topic}-{index} on {id} does not become stable: {offsets:?}"));
                }
            }
        }
        open
    }

    fn check_history(&self, workload: &Workload) -> Vec<String> {
        let reading = final_state(workload.endpoints.clone(), TOPIC, PARTITIONS, &GROUPS);
        match self.cluster.world.block_on(LIMIT, reading).unwrap_or_else(|stuck| Err(stuck.to_string())) {
            Ok(state) => summary(&check(&workload.notes().events, &state)),
            Err(error) => vec![error],
        }
    }
}
