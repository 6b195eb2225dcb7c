//! Runs one seed with tiered topics.
//!
//! ```text
//!   start - an outage of the store - rounds of faults - recovery - read everything - a day passes - look for leaks
//! ```
//! Each round changes the faults of the store, strikes a broker within milliseconds of one of its requests to the store,
//! and adds a random fault of `faults.rs`. Leaders and replicas move all the time.
//!
//! `aimed::layout` selects the cluster. In addition:
//!
//! | seeds | |
//! |---|---|
//! | `/ 2 % 2` | local retention by time instead of size |
//! | `/ 4 % 2` | the cache holds only a few segments, and new replicas copy the leader's whole local log |
//! | `% 4` | for a quarter of the seeds, requests without a response end only by the broker's time-out |

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bucket::Operation;
use bucket::sim::{Faults, Outage, Step};
use replica::partition::{Partition, Role};

use super::{Chaos, LIMIT, Outcome, RECOVERY_MAX, SECOND, aimed};
use crate::sim::connections::Endpoints;
use crate::sim::invariants::tiered_logs::{self, Tiers};
use crate::sim::tiered::ENABLED;
use crate::sim::tiered::ledger::STALLED;
use crate::sim::tiered::workload::{KEPT, TOPICS, TRIMMED, Workload};
use crate::sim::{Broken, Cluster};

const SETTINGS: &[(&str, &str)] = &[
    ENABLED,
    ("remote.log.manager.task.interval.ms", "400"),
    ("weir.remote.backup.interval.ms", "5000"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500"),
    ("offsets.topic.num.partitions", "1"),
    // Half of the seeds omit these.
    ("weir.remote.cache.bytes", "20000"),
    ("follower.fetch.last.tiered.offset.enable", "false"),
];
const ROUNDS: u32 = 6;
const HOUR: Duration = Duration::from_secs(3600);
/// The requests that faults are aimed at, by operation and the end of the key.
const STEPS: [(Operation, &str); 8] = [
    (Operation::Upload, ".log"),
    (Operation::Put, ".log"),
    (Operation::Put, ".index"),
    (Operation::Put, "manifest"),
    (Operation::Put, "manifest"),
    (Operation::Get, "manifest"),
    (Operation::Delete, ""),
    (Operation::List, ""),
];

const SUPERSEDED: &str = "a leader was replaced during a request to the store, and continued";
const DISK_REPLACED: &str = "a broker restarted with an empty disk";
const REBUILT: &str = "a follower restarted its log from the store";
const EXPIRED: &str = "retention raised the log start of a manifest";

pub fn run(seed: u64, broken: Broken) -> Outcome {
    let settings = if seed / 4 % 2 == 1 { SETTINGS } else { &SETTINGS[..SETTINGS.len() - 2] };
    let mut chaos = Chaos::with_aimed_faults(Cluster::start(seed, aimed::layout(seed, settings), broken));
    let configs = vec![
        ("remote.storage.enable", "true"),
        ("internal.segment.bytes", "1500"),
        // Only a broker that trusts a jump of its clock finds that records have expired.
        ("retention.ms", "172800000"),
        if seed / 2 % 2 == 1 { ("local.retention.ms", "1000") } else { ("local.retention.bytes", "1000") },
    ];
    let workload = Workload::new(Endpoints::of(&chaos.cluster), configs);
    chaos.witness.tiers = Some(Tiers::new(Arc::clone(&workload.ledger)));
    let started = chaos.cluster.world.block_on(LIMIT, Arc::clone(&workload).start());
    let producers = started.expect("a healthy cluster creates topics");
    let healthy = Faults { reset_after: (seed % 4 != 3).then_some(2 * SECOND), ..Faults::default() };
    chaos.cluster.store.set_faults(healthy.clone());
    chaos.let_pass(2 * SECOND);
    chaos.work_during_outage(
        &workload,
        if seed.is_multiple_of(4) { Outage::Silent } else { Outage::Rejecting },
    );
    chaos.move_replicas(&TOPICS);
    let relocate = chaos.client.clone().relocate_for_ever(KEPT, 2);
    drop(chaos.cluster.world.host().spawn("mover between log dirs", relocate));
    for round in 0..ROUNDS {
        chaos.disturb_store(&healthy);
        chaos.strike_during_request(round % 3 == 1);
        chaos.finish_round();
        if round % 3 == 2 && chaos.below(2) == 0 && chaos.take_disk_of_broker() {
            chaos.count(DISK_REPLACED);
            chaos.bring_back();
        }
    }
    workload.stop();
    let mut broken = chaos.recover_with_store(healthy);
    drop(producers);
    chaos.count_tier_events();
    if broken.is_empty() && workload.ledger().findings.broken.is_empty() {
        broken = chaos.check_tiers(&workload);
    }
    let mut findings = workload.ledger().findings.clone();
    findings.broken.extend(broken);
    let faults = chaos.cluster.store.fault_counts();
    findings.happened.extend(faults.into_iter().map(|(fault, count)| (fault.description(), count)));
    chaos.outcome(findings)
}

impl Chaos {
    /// In each second of the outage, every partition must accept and deliver new records.
    fn work_during_outage(&mut self, workload: &Workload, outage: Outage) {
        self.cluster.store.set_outage(Some(outage));
        for _ in 0..3 {
            let before = workload.progress();
            self.let_pass(SECOND);
            let after = workload.progress();
            if before.iter().zip(&after).any(|(before, after)| before == after) {
                workload.ledger().findings.report(STALLED, format_args!("{before:?}, then {after:?}"));
            }
        }
        self.cluster.store.end_outages();
    }

    /// Selects the behaviour of the store for one round.
    pub(super) fn disturb_store(&mut self, healthy: &Faults) {
        let store = &self.cluster.store;
        let mut faults = Faults {
            delay_max: Duration::from_millis(2 << self.below(5)),
            reset_after: healthy.reset_after,
            key_suffix: if self.below(3) == 0 { "manifest" } else { "" },
            ..Faults::all(2000 << self.below(5))
        };
        if faults.reset_after.is_none() {
            // Each lost response stops the uploads of a partition for a minute.
            faults.per_million.insert(bucket::sim::Fault::LostResponse, 2000);
        }
        store.end_outages();
        let outage = if faults.reset_after.is_some() && self.below(2) == 0 {
            Outage::Silent
        } else {
            Outage::Rejecting
        };
        match self.below(10) {
            0 => store.set_outage(Some(outage)),
            1 | 2 => store.cut_off(11 + self.below(self.cluster.brokers.len() as u64) as i32, outage),
            _ => {}
        }
        store.set_faults(faults);
    }

    /// Waits for a request to the store, and strikes its sender before the effect, before the response or after it.
    fn strike_during_request(&mut self, supersedes: bool) {
        let (operation, suffix) = STEPS[self.below(STEPS.len() as u64) as usize];
        let wanted =
            self.next_store_step(move |step| step.operation == operation && step.key.ends_with(suffix));
        let Some(step) = wanted.or_else(|| self.next_store_step(|step| step.operation != Operation::Get))
        else {
            return;
        };
        self.cluster.world.run_for(Duration::from_micros(self.below(500 << self.below(7))));
        tracing::info!("aiming at {step:?}");
        if supersedes { self.supersede(step.node) } else { self.strike(step.node) }
    }

    fn next_store_step(&mut self, is_wanted: impl Fn(&Step) -> bool + Copy + Send + 'static) -> Option<Step> {
        for _ in 0..10 {
            let (mut steps, host) = (self.cluster.store.steps(), self.cluster.world.host());
            let next = async move {
                loop {
                    if let Some(step) = steps.recv().await.ok().filter(move |step| is_wanted(step)) {
                        return step;
                    }
                }
            };
            let waiting = async move { host.clock().timeout(SECOND / 10, next).await.ok() };
            let found = self.cluster.world.block_on(LIMIT, waiting).expect("the wait has a time-out");
            self.let_go();
            self.witness.look(&self.cluster);
            if found.is_some() {
                return found;
            }
        }
        None
    }

    /// Pauses a leader until its successor has uploaded segments. It then continues, unaware of the election.
    fn supersede(&mut self, id: i32) {
        if self.pause(id) {
            self.cut_from_controllers(id);
            self.let_pass(3 * SECOND + self.millis(1500));
            self.resume(id);
            self.count(SUPERSEDED);
        }
    }

    /// Ends all faults. Returns the replicas that do not catch up, and the transactions that do not end.
    fn recover_with_store(&mut self, healthy: Faults) -> Vec<String> {
        let needs_timeouts = healthy.reset_after.is_none();
        self.cluster.store.set_faults(healthy);
        self.cluster.store.end_outages();
        self.set_clocks_right();
        self.heal();
        self.client.stop();
        // The last reassignments begin within this time.
        self.let_pass(4 * SECOND);
        if needs_timeouts {
            self.skip(HOUR / 6);
        }
        let lacking = self.recover();
        [lacking, self.with_whole_disks(|chaos| chaos.wait(RECOVERY_MAX, Chaos::open_transactions))].concat()
    }

    /// Lets a long time pass, and then a few seconds in which the brokers run.
    fn skip(&mut self, duration: Duration) {
        self.cluster.world.block_on(2 * duration, self.cluster.suspend(duration)).expect("a sleep ends");
        self.let_pass(7 * SECOND);
    }

    fn count_tier_events(&mut self) {
        let replicas: Vec<_> =
            self.cluster.live_brokers().values().flat_map(|broker| broker.replicas.all()).collect();
        let rebuilds = replicas.iter().map(|replica| replica.metrics.remote.rebuild_requests.load(Relaxed));
        self.struck.insert(REBUILT, rebuilds.sum::<u64>() as usize);
        let trimmed = replicas.iter().find(|replica| &*replica.topic == TRIMMED);
        let manifest = trimmed.and_then(|replica| tiered_logs::manifest(&self.cluster, replica.id));
        self.struck.insert(EXPIRED, usize::from(manifest.is_some_and(|manifest| manifest.log_start > 0)));
    }

    /// The checks of a cluster that has recovered.
    fn check_tiers(&mut self, workload: &Arc<Workload>) -> Vec<String> {
        let mut broken = self.check_replicas();
        let read = self.cluster.world.block_on(HOUR, Arc::clone(workload).check_end());
        broken.extend(read.err().map(|stuck| stuck.to_string()));
        self.cluster.store.apply_pending_writes();
        let faults_ended_ms = self.cluster.world.host().clock().wall_ms() + HOUR.as_millis() as i64;
        for _ in 0..3 {
            self.skip(8 * HOUR - 300 * SECOND);
        }
        // A broker whose time the others cannot confirm deletes nothing until it has run for a day.
        if self.cluster.live_brokers().values().any(|broker| !broker.host.clock().bounds().is_known()) {
            self.skip(HOUR);
        }
        broken.extend(self.wait(5 * SECOND, |chaos| {
            [tiered_logs::leaks(&chaos.cluster, faults_ended_ms), chaos.uncopied()].concat()
        }));
        broken
    }

    fn uncopied(&self) -> Vec<String> {
        let replicas = self.cluster.live_brokers().into_values().flat_map(|broker| broker.replicas.all());
        let describe = |replica: Arc<Partition>| {
            let status = replica.remote_status().filter(|status| status.uncopied_segments > 0)?;
            Some(format!("{}-{} is not copied: {status:?}", replica.topic, replica.id.partition))
        };
        replicas.filter(|replica| replica.role() == Role::Leader).filter_map(describe).collect()
    }
}
