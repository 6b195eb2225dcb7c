//! Runs one seed with a streams group. Processes stop and start, and faults strike the coordinator during the resulting
//! rebalances. Afterwards the group must settle. A static process then restarts, which must not move any task.
//!
//! `aimed::layout` selects the cluster. In addition:
//!
//! | seeds | |
//! |---|---|
//! | `/ 2 % 2` | the number of standby replicas |
//! | `/ 4 % 2` | the coordinator dies during the final restart |

use super::{Chaos, GROUP_TOPIC, Outcome, RECOVERY_MAX, aimed};
use crate::sim::connections::Endpoints;
use crate::sim::streams::ledger::MOVED_BY_RESTART;
use crate::sim::streams::{
    Application, PARTITIONS, PROCESSES, ProcessState, SESSION, STATIC_PROCESSES, TOPIC,
};
use crate::sim::{Broken, Cluster};

const COORDINATOR: [(&str, i32); 1] = [(GROUP_TOPIC, 1)];
const ROUNDS: u32 = 5;
/// By the number of standby replicas.
static SETTINGS: [[(&str, &str); 8]; 2] = [settings("0"), settings("1")];

const fn settings(standby_replicas: &str) -> [(&str, &str); 8] {
    [
        ("offsets.topic.num.partitions", "1"),
        ("group.streams.num.standby.replicas", standby_replicas),
        ("group.streams.min.heartbeat.interval.ms", "400"),
        ("group.streams.heartbeat.interval.ms", "400"),
        ("group.streams.min.session.timeout.ms", "4000"),
        ("group.streams.session.timeout.ms", "4000"),
        ("group.streams.initial.rebalance.delay.ms", "300"),
        ("group.streams.assignment.interval.ms", "200"),
    ]
}

pub fn run(seed: u64, broken: Broken) -> Outcome {
    let standby_replicas = (seed / 2 % 2) as usize;
    let layout = aimed::layout(seed, &SETTINGS[standby_replicas]);
    let mut chaos = Chaos::with_aimed_faults(Cluster::start(seed, layout, broken));
    let application =
        Application::start(Endpoints::of(&chaos.cluster), chaos.create_topic(TOPIC, PARTITIONS));
    chaos.move_replicas(&COORDINATOR);
    for _ in 0..ROUNDS {
        for _ in 0..2 {
            chaos.stop_or_start_process(&application);
            chaos.let_pass(chaos.millis(1500));
        }
        chaos.strike_a_leader(&COORDINATOR);
        chaos.finish_round();
    }
    *application.processes() = [ProcessState::Running; PROCESSES];
    let unsettled = |chaos: &Chaos| {
        application.ledger().unsettled(chaos.cluster.world.host().clock().now(), standby_replicas)
    };
    let mut broken = chaos.recover();
    broken.extend(chaos.wait(RECOVERY_MAX, unsettled));
    if broken.is_empty() {
        application.ledger().moves.clear();
        chaos.restart_static_process(&application, seed / 4 % 2 == 1);
        broken.extend(chaos.wait(RECOVERY_MAX, unsettled));
        broken.extend(application.ledger().moves.iter().map(|moved| format!("{MOVED_BY_RESTART}: {moved}")));
    }
    let mut findings = application.ledger().findings.clone();
    findings.broken.extend(broken);
    chaos.outcome(findings)
}

impl Chaos {
    fn stop_or_start_process(&self, application: &Application) {
        let process = self.below(PROCESSES as u64) as usize;
        let state = &mut application.processes()[process];
        *state = match *state {
            ProcessState::Running if self.below(2) == 0 => ProcessState::Closed,
            ProcessState::Running => ProcessState::Killed,
            ProcessState::Closed | ProcessState::Killed => ProcessState::Running,
        };
        tracing::info!("{:?} process {process}: {state:?}", self.cluster.world.now());
    }

    fn restart_static_process(&mut self, application: &Application, kills_coordinator: bool) {
        let process = self.below(STATIC_PROCESSES as u64) as usize;
        tracing::info!("{:?} process {process} restarts", self.cluster.world.now());
        application.processes()[process] = ProcessState::Closed;
        self.let_pass(SESSION / 2);
        if kills_coordinator && let Some(&coordinator) = self.in_sync_replicas(GROUP_TOPIC, 0).first() {
            self.kill(coordinator);
        }
        application.processes()[process] = ProcessState::Running;
    }
}
