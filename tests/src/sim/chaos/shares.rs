//! Runs one seed with a share group. Half of the faults are the random ones of `faults.rs`. The others strike a leader
//! of the topic, of the dead-letter topic or of a coordinator's partition. Then the group must finish all records.
//!
//! `aimed::layout` selects the cluster. In addition:
//!
//! | seeds | |
//! |---|---|
//! | `/ 2 % 4` | for a quarter of the seeds, the group has no dead-letter topic |
//! | `/ 4 % 2` | released records wait for a back-off |

use std::sync::Arc;

use protocol::InternalTopic;

use super::{Chaos, GROUP_TOPIC, LIMIT, Outcome, RECOVERY_MAX, SECOND, aimed};
use crate::sim::shares::{DEAD_LETTERS, PARTITIONS, TOPIC, Workload};
use crate::sim::{Broken, Cluster};

const STATE_TOPIC: &str = InternalTopic::ShareGroupState.name();
const TOPICS: [(&str, i32); 4] = [(TOPIC, PARTITIONS), (STATE_TOPIC, 2), (DEAD_LETTERS, 1), (GROUP_TOPIC, 1)];
const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "2"),
    ("share.coordinator.snapshot.update.records.per.snapshot", "20"),
    ("share.coordinator.cold.partition.snapshot.interval.ms", "3000"),
    ("share.coordinator.state.topic.prune.interval.ms", "2000"),
    ("share.coordinator.write.timeout.ms", "700"),
    ("group.share.min.heartbeat.interval.ms", "500"),
    ("group.share.heartbeat.interval.ms", "500"),
    ("group.share.min.session.timeout.ms", "3000"),
    ("group.share.session.timeout.ms", "3000"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.record.lock.duration.ms", "1000"),
    ("group.share.partition.max.record.locks", "100"),
];
const ROUNDS: u32 = 6;

pub fn run(seed: u64, broken: Broken) -> Outcome {
    let mut chaos = Chaos::with_aimed_faults(Cluster::start(seed, aimed::layout(seed, SETTINGS), broken));
    let topic_id = chaos.create_topic(TOPIC, PARTITIONS);
    chaos.create_topic(DEAD_LETTERS, 1);
    let workload = Workload::new(&chaos.cluster, topic_id, seed / 2 % 4 != 3);
    let start = Arc::clone(&workload).start(seed / 4 % 2 == 1);
    chaos.cluster.world.block_on(LIMIT, start).expect("a healthy cluster changes configs");
    chaos.move_replicas(&TOPICS);
    // Some faults come while the state is initialized.
    chaos.let_pass(chaos.millis(3000));
    for round in 0..ROUNDS {
        match round % 3 {
            1 => chaos.replace_leader_unnoticed(&workload),
            _ => chaos.strike_a_leader(&TOPICS),
        }
        chaos.finish_round();
    }
    workload.stop_producing();
    let mut broken = chaos.recover();
    broken.extend(chaos.wait(2 * RECOVERY_MAX, |chaos| {
        let checked = chaos.cluster.world.block_on(LIMIT, Arc::clone(&workload).check_end());
        checked.unwrap_or_else(|stuck| Err(stuck.to_string())).err().into_iter().collect()
    }));
    let mut findings = workload.ledger().findings.clone();
    findings.broken.extend(broken);
    findings.happened.insert("a replica of the state topic was pruned", chaos.pruned_replicas());
    chaos.outcome(findings)
}

impl Chaos {
    /// A leader with a backlog loses the controllers. It still reaches the members and the share coordinator.
    fn replace_leader_unnoticed(&mut self, workload: &Arc<Workload>) {
        let partition = self.below(PARTITIONS as u64) as i32;
        let Some(&leader) = self.in_sync_replicas(TOPIC, partition).first() else { return };
        self.cut_from_controllers(leader);
        self.let_pass(SECOND);
        for _ in 0..8 {
            drop(self.cluster.world.host().spawn("producer", Arc::clone(workload).produce(partition, 10)));
        }
        self.let_pass(2 * SECOND);
    }

    fn pruned_replicas(&self) -> usize {
        let replicas = self.cluster.live_brokers().into_values().flat_map(|broker| broker.replicas.all());
        replicas.filter(|replica| &*replica.topic == STATE_TOPIC && replica.offsets().log_start.0 > 0).count()
    }
}
