//! The steps of runs that aim faults at the brokers on which their workload depends.

use host::sim::Firewall;
use protocol::Uuid;
use protocol::ids::{Offset, PartitionId};

use super::lasting::BROKER_PORT;
use super::{Chaos, LIMIT, Outcome, RECOVERY_MAX, SECOND, TOPIC, faults};
use crate::sim::connections::Endpoints;
use crate::sim::findings::Findings;
use crate::sim::{Cluster, Layout, invariants};

/// Returns false if the fault is not allowed now.
type Strike = fn(&mut Chaos, i32) -> bool;

const AIMED_FAULTS: [(&str, Strike); 6] = [
    ("a broker's process died during a request", Chaos::kill),
    ("a broker lost power during a request", Chaos::cut_power),
    ("a broker was paused during a request", Chaos::pause),
    ("a broker was isolated during a request", Chaos::isolate),
    ("a broker died with unreplicated records", Chaos::kill_ahead_of_follower),
    ("several brokers lost power during a request", |chaos, _| chaos.cut_power_of_several()),
];

/// | seeds | |
/// |---|---|
/// | `% 3` | three brokers, or four for a third of the seeds |
/// | `% 2` | `weir.flush.on.acknowledge`: all brokers may lose power together |
/// | `% 5` | for a fifth of the seeds, all connections must authenticate |
pub(super) fn layout(seed: u64, settings: &'static [(&'static str, &'static str)]) -> Layout {
    Layout {
        controllers: 3,
        brokers: if seed % 3 == 2 { 4 } else { 3 },
        flushes: seed % 2 == 1,
        is_secured: seed % 5 == 4,
        expires: true,
        settings,
        ..Layout::default()
    }
}

impl Chaos {
    pub(super) fn with_aimed_faults(cluster: Cluster) -> Chaos {
        let client = Endpoints::of(&cluster).connect().client;
        cluster.disturb_replication(&client);
        Chaos { struck: AIMED_FAULTS.map(|(name, _)| (name, 0)).into(), ..Chaos::new(cluster, client) }
    }

    pub(super) fn create_topic(&self, name: &'static str, partitions: i32) -> Uuid {
        let admin = self.client.clone();
        let create = async move { admin.create_topic(name, partitions, (3, 2), RECOVERY_MAX).await };
        assert_eq!(self.cluster.world.block_on(LIMIT, create), Ok(true), "a healthy cluster creates topics");
        self.client.promises().topics[name]
    }

    /// Moves leaders and replicas until `recover`. Each topic comes with its number of partitions.
    pub(super) fn move_replicas(&self, topics: &[(&'static str, i32)]) {
        let host = self.cluster.world.host();
        // Forwarded requests that share a connection resume in an order that tokio chooses and the seed does not.
        let client = || self.client.through(Endpoints::of(&self.cluster).connect().client);
        drop(host.spawn("elector", client().elect_for_ever()));
        for &(topic, partitions) in topics {
            drop(host.spawn("mover", client().move_for_ever(topic, partitions)));
        }
    }

    /// The leader, then the others in election order.
    pub(super) fn in_sync_replicas(&self, name: &str, index: i32) -> Vec<i32> {
        let image = self.cluster.committed().expect("a topic was created").image;
        let Some(partition) = image.topics.by_name(name).and_then(|topic| topic.partition(index)) else {
            return Vec::new();
        };
        let mut in_sync: Vec<i32> =
            partition.replicas.iter().copied().filter(|id| partition.isr.contains(id)).collect();
        in_sync.sort_by_key(|id| *id != partition.leader);
        in_sync
    }

    pub(super) fn strike_a_leader(&mut self, topics: &[(&str, i32)]) {
        let (topic, partitions) = topics[self.below(topics.len() as u64) as usize];
        if let Some(&leader) = self.in_sync_replicas(topic, self.below(partitions as u64) as i32).first() {
            self.strike(leader);
        }
    }

    pub(super) fn strike(&mut self, broker: i32) {
        let (name, strike) = AIMED_FAULTS[self.below(AIMED_FAULTS.len() as u64) as usize];
        if strike(self, broker) {
            tracing::info!("{:?} {name}: {broker}", self.cluster.world.now());
            self.count(name);
        }
    }

    /// Only clients still reach the broker, so it does not learn of its replacement.
    pub(super) fn isolate(&mut self, id: i32) -> bool {
        let others =
            self.cluster.brokers.iter().chain(&self.cluster.controllers).filter(|(other, _)| *other != id);
        others.for_each(|(_, other)| self.cluster.world.partition(self.cluster.machine(id), other));
        true
    }

    /// The broker's last requests reach all brokers but one, which may become the next leader.
    fn kill_ahead_of_follower(&mut self, id: i32) -> bool {
        let others: Vec<_> = self.cluster.brokers.iter().filter(|(other, _)| *other != id).collect();
        let (_, follower) = others[self.below(others.len() as u64) as usize];
        self.cluster.world.partition(self.cluster.machine(id), follower);
        self.let_pass(self.millis(300));
        self.cut_power(id)
    }

    /// Sometimes injects a fault that needs an otherwise healthy cluster, which is rare among the random faults.
    pub(super) fn disturb_full_isrs(&mut self) {
        match self.below(4) {
            0 => {
                let fault = self.kill_leaders_in_turn().then_some(faults::LEADERS_DIED);
                self.during(fault, |chaos| {
                    chaos.operate_nodes();
                    chaos.let_pass(SECOND);
                });
            }
            // The other replicas compact and delete what this one has missed.
            1 => {
                self.let_pass(2 * SECOND);
                self.kill(self.a_broker());
                self.let_pass(6 * SECOND);
            }
            _ => {}
        }
        self.heal();
    }

    /// Each leaves records that the next leader lacks, so the logs diverge in several epochs.
    pub(super) fn kill_leaders_in_turn(&mut self) -> bool {
        for _ in 0..2 {
            let [leader, successor, ..] = self.in_sync_replicas(TOPIC, 0)[..] else { return false };
            let machine = |id| self.cluster.machine(id);
            for follower in self.in_sync_replicas(TOPIC, 0).into_iter().skip(1) {
                let source = if follower == successor { leader } else { successor };
                self.cluster.world.block_port(
                    machine(follower),
                    machine(source),
                    BROKER_PORT,
                    Firewall::Reject,
                );
            }
            let end = self.log_end(leader);
            self.let_pass_until(|chaos| chaos.log_end(leader) > end);
            self.kill(leader);
            self.bring_back();
            self.let_pass_until(|chaos| chaos.in_sync_replicas(TOPIC, 0).first() != Some(&leader));
        }
        true
    }

    /// Waits at most a second, so that the ISR does not shrink.
    fn let_pass_until(&mut self, is_so: impl Fn(&Chaos) -> bool) {
        let deadline = self.cluster.world.now() + SECOND;
        while !is_so(self) && self.cluster.world.now() < deadline {
            self.let_pass(SECOND / 20);
        }
    }

    fn log_end(&self, broker: i32) -> Option<Offset> {
        let id = PartitionId { topic_id: self.client.promises().topics[TOPIC], partition: 0 };
        Some(self.cluster.live_brokers().get(&broker)?.replicas.find(id)?.offsets().log_end)
    }

    /// Adds a random fault to the aimed one, and usually repairs both.
    pub(super) fn finish_round(&mut self) {
        self.let_pass(self.millis(2500));
        self.fault();
        self.let_pass(self.millis(1000));
        if self.below(4) > 0 {
            self.cluster.world.heal_all();
            self.cluster.world.set_losses(0);
            while self.bring_back() {}
        }
        self.let_pass(self.millis(1000));
    }

    /// Ends all faults. Returns the replicas that do not catch up.
    pub(super) fn recover(&mut self) -> Vec<String> {
        self.heal();
        self.client.stop();
        self.wait(RECOVERY_MAX, |chaos| invariants::in_sync::lacking(&chaos.cluster))
    }

    pub(super) fn outcome(&self, Findings { mut broken, mut happened }: Findings) -> Outcome {
        broken.extend(self.witness.broken.iter().cloned());
        happened.extend(&self.struck);
        happened.extend(self.cluster.replication_events());
        Outcome { trace: self.cluster.world.trace_hash(), broken, happened, ..Outcome::default() }
    }
}
