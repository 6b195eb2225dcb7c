//! The faults of simulated machines, and their limits.
//!
//! Any number of machines may pause, be partitioned, have a slow disk or a wrong clock, shut down or crash. After one
//! broker loses acknowledged data, no other does until the first has rejoined every ISR: with `min.insync.replicas=2`,
//! only one other copy is certain to exist.
//!
//! | | a broker loses acknowledged data on |
//! |---|---|
//! | by default | power loss, which drops the page cache, or disk loss |
//! | `weir.flush.on.acknowledge` | disk loss only; any number of brokers may lose power simultaneously |

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use host::Task;
use host::sim::{CrashKind, DiskFaults, Node};
use operations::BrokerServer;

use super::Chaos;
use super::flushes::{FlushedLogs, UnflushedLogs};

/// Something that may happen.
struct Fault {
    /// How likely it is beside the others. With 0, only `Plan::draw` selects it.
    weight: u64,
    name: &'static str,
    /// False: not now.
    strike: fn(&mut Chaos) -> bool,
}

const fn fault(weight: u64, name: &'static str, strike: fn(&mut Chaos) -> bool) -> Fault {
    Fault { weight, name, strike }
}

pub(super) const LEADERS_DIED: &str = "leaders died in turn, ahead of their successors";

const FAULTS: &[Fault] = &[
    fault(2, "a broker's process died", |chaos| chaos.kill(chaos.a_broker())),
    fault(3, "a broker lost power", |chaos| chaos.cut_power(chaos.a_broker())),
    fault(1, "several brokers lost power at once", Chaos::cut_power_of_several),
    fault(1, "a broker lost its disk", Chaos::take_disk_of_broker),
    fault(1, "a broker's disk failed now and then", |chaos| chaos.spoil_disk(chaos.a_broker())),
    fault(2, "disks of brokers could not write for a moment", Chaos::fail_syncs),
    fault(1, "a broker's disk was slow", |chaos| chaos.slow_down_disk(chaos.a_broker())),
    fault(2, "a log dir of a broker hung", Chaos::hang_log_dir),
    fault(2, "a broker stood still", |chaos| chaos.pause(chaos.a_broker())),
    fault(1, "a broker stopped in order", |chaos| chaos.stop_broker(chaos.a_broker())),
    fault(1, "a broker's clock was wrong", |chaos| chaos.set_clock(chaos.a_broker())),
    fault(2, "a broker's clock jumped", |chaos| chaos.jump_clock(chaos.a_broker())),
    fault(1, "a controller's clock jumped", |chaos| chaos.jump_clock(chaos.a_controller())),
    fault(1, "all clocks jumped together", Chaos::jump_all_clocks),
    fault(2, "all clocks were set right", Chaos::set_clocks_right),
    fault(1, "two brokers were cut from each other", |chaos| chaos.cut_two_brokers(true)),
    fault(1, "a broker was cut from another one", |chaos| chaos.cut_two_brokers(false)),
    fault(1, "a broker was cut from all controllers", |chaos| chaos.cut_from_controllers(chaos.a_broker())),
    fault(1, "the active controller's process died", Chaos::kill_active_controller),
    fault(1, "a controller lost power", |chaos| chaos.cut_power(chaos.a_controller())),
    fault(1, "a controller lost its disk", |chaos| chaos.take_disk(chaos.a_controller())),
    fault(1, "a controller's disk failed now and then", |chaos| chaos.spoil_disk(chaos.a_controller())),
    fault(1, "a controller's disk was slow", |chaos| chaos.slow_down_disk(chaos.a_controller())),
    fault(1, "a controller stood still", |chaos| chaos.pause(chaos.a_controller())),
    fault(1, "a controller's clock was wrong", |chaos| chaos.set_clock(chaos.a_controller())),
    fault(1, "a controller was cut from the others", |chaos| chaos.cut_controller(true)),
    fault(1, "a controller was not heard by the others", |chaos| chaos.cut_controller(false)),
    fault(3, "a background job was delayed", Chaos::delay_job),
    fault(1, "packets were lost", Chaos::lose_packets),
    fault(2, "the network healed", Chaos::heal_network),
    fault(1, "a member of the group was replaced", Chaos::replace_member),
    fault(3, "a machine came back", Chaos::bring_back),
    fault(0, "a broker died within a disk job", Chaos::crash_within_job),
    fault(0, "a broker's disk was full", |chaos| chaos.fill_disk(chaos.a_broker())),
    fault(0, "all brokers died, and one lost power", Chaos::kill_all),
    fault(0, LEADERS_DIED, Chaos::kill_leaders_in_turn),
    fault(0, "the syncs of all brokers were slow", Chaos::slow_down_syncs),
    fault(0, "the network was slow", Chaos::slow_down_network),
    fault(0, "the clients were cut from a broker", Chaos::cut_clients),
];

/// The jobs that work on logs in several steps.
const JOBS: [&str; 8] = [
    "log cleaner",
    "log cleanup",
    "checkpoints",
    "log dir moves",
    "tiered storage",
    "timed flushes",
    "scrub",
    "producer expiry",
];

pub(super) fn usual_weights() -> Vec<u64> {
    FAULTS.iter().map(|fault| fault.weight).collect()
}

/// What a failing disk leads to, sooner or later.
const BROKER_ENDED: &str = "a broker ended with its disk";
const CONTROLLER_ENDED: &str = "a controller ended with its disk";
const DIR_FAILED: &str = "a broker went on without one of its log dirs";

pub(super) fn injected() -> impl Iterator<Item = &'static str> {
    FAULTS.iter().map(|fault| fault.name)
}

/// All that is counted here.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    injected().chain([BROKER_ENDED, CONTROLLER_ENDED, DIR_FAILED])
}

/// Machines that a fault stopped.
#[derive(Default)]
pub(super) struct Stopped {
    pub(super) down: Vec<i32>,
    /// For the machines that have lost power.
    flushed: BTreeMap<i32, FlushedLogs>,
    /// For the machines whose process has crashed since they last lost power.
    pub(super) unflushed: BTreeMap<i32, UnflushedLogs>,
    pub(super) paused: Vec<i32>,
    /// Brokers with a log dir that hangs, and until when.
    hung: Vec<(i32, Duration)>,
    /// On their way out, in order.
    leaving: Vec<(i32, Task<()>)>,
    /// The broker that may have lost acknowledged data, and is not known to be in sync again.
    forgetful: Option<i32>,
    /// The broker and the controller whose disk fails, now and then, until its program has ended of it.
    failing: Vec<i32>,
    /// A controller has lost its disk. Another one must not: it is counted among the voters for a while.
    has_lost_controller: bool,
    has_slow_network: bool,
    /// The brokers whose disks began to fail during their start. They keep a log that they cannot read.
    pub(super) started_with_read_errors: Vec<i32>,
}

impl Stopped {
    /// Allows the next loss of data once the broker that lost some is in sync again.
    pub(super) fn trust(&mut self, is_in_sync: impl Fn(i32) -> bool) {
        self.forgetful = self.forgetful.filter(|id| self.failing.contains(id) || !is_in_sync(*id));
    }
}

impl Chaos {
    /// Returns the fault if it took effect.
    pub(super) fn fault(&mut self) -> Option<&'static str> {
        let weighted = FAULTS.iter().zip(&self.weights);
        let choices: Vec<&Fault> =
            weighted.flat_map(|(fault, weight)| vec![fault; *weight as usize]).collect();
        let fault = choices[self.below(choices.len() as u64) as usize];
        let has_struck = (fault.strike)(self);
        if has_struck {
            tracing::info!("{:?} {}", self.cluster.world.now(), fault.name);
            self.count(fault.name);
        }
        // Restart machines often, because a cluster that is completely down tests nothing.
        if self.below(3) == 0 || self.stopped.down.len() + self.stopped.paused.len() > 3 {
            self.bring_back();
        }
        has_struck.then_some(fault.name)
    }

    /// Whether a machine may lose acknowledged records now. If so, it is the only one that may.
    fn allow_loss(&mut self, id: i32) -> bool {
        !self.cluster.is_broker(id)
            || self.cluster.brokers.len() > 1 && *self.stopped.forgetful.get_or_insert(id) == id
    }

    pub(super) fn a_broker(&self) -> i32 {
        11 + self.below(self.cluster.brokers.len() as u64) as i32
    }

    fn a_controller(&self) -> i32 {
        self.cluster.controllers[self.below(self.cluster.controllers.len() as u64) as usize].0
    }

    pub(super) fn kill(&mut self, id: i32) -> bool {
        self.crash(id, CrashKind::Process)
    }

    pub(super) fn cut_power(&mut self, id: i32) -> bool {
        self.allow_loss_of_page_cache(id) && self.crash(id, CrashKind::Power)
    }

    fn allow_loss_of_page_cache(&mut self, id: i32) -> bool {
        !self.stopped.down.contains(&id) && (self.cluster.layout.flushes || self.allow_loss(id))
    }

    /// Two or more, up to all of them.
    pub(super) fn cut_power_of_several(&mut self) -> bool {
        if !self.cluster.layout.flushes || self.cluster.brokers.len() < 2 {
            return false;
        }
        let count = 2 + self.below(self.cluster.brokers.len() as u64 - 1) as i32;
        let first = self.a_broker() - 11;
        let all = self.cluster.brokers.len() as i32;
        let crashed = (0..count).filter(|n| self.crash(11 + (first + n) % all, CrashKind::Power));
        crashed.count() > 1
    }

    /// The broker's machine goes, and comes back with an empty disk.
    pub(super) fn take_disk_of_broker(&mut self) -> bool {
        self.take_disk(self.a_broker())
    }

    pub(super) fn take_disk(&mut self, id: i32) -> bool {
        let is_controller = self.cluster.is_controller(id);
        if is_controller && self.stopped.has_lost_controller || !self.allow_loss(id) {
            return false;
        }
        self.stopped.has_lost_controller |= is_controller;
        self.crash(id, CrashKind::Power);
        self.cluster.machine(id).replace_disk();
        true
    }

    /// Brokers end at their next sync, and are started again on what the page cache has. Storage that they share fails all of them.
    fn fail_syncs(&mut self) -> bool {
        let (all, first) = (self.cluster.brokers.len() as u64, self.a_broker() - 11);
        let count = if self.cluster.layout.flushes { 1 + self.below(all) } else { 1 };
        let brokers = (0..count).map(|n| 11 + (first + n as i32) % all as i32);
        brokers.filter(|id| self.fail_syncs_of_broker(*id)).count() > 0
    }

    fn fail_syncs_of_broker(&mut self, id: i32) -> bool {
        if self.stopped.failing.contains(&id) || !self.allow_loss_of_page_cache(id) {
            return false;
        }
        self.stopped.failing.push(id);
        let faults = DiskFaults { sync_errors_per_million: 1_000_000, ..DiskFaults::default() };
        self.cluster.machine(id).set_disk_faults(faults);
        true
    }

    /// One operation in three hundred fails.
    fn spoil_disk(&mut self, id: i32) -> bool {
        let is_controller = |id: &i32| self.cluster.is_controller(*id);
        let is_second = is_controller(&id) && self.stopped.failing.iter().any(is_controller);
        if is_second || self.stopped.down.contains(&id) || !self.allow_loss(id) {
            return false;
        }
        let faults = DiskFaults {
            write_errors_per_million: 3000,
            read_errors_per_million: 3000,
            sync_errors_per_million: 3000,
            ..DiskFaults::default()
        };
        self.cluster.machine(id).set_disk_faults(faults);
        if !self.cluster.live_brokers().get(&id).is_some_and(|broker| broker.is_ready()) {
            self.stopped.started_with_read_errors.push(id);
        }
        if !self.stopped.failing.contains(&id) {
            self.stopped.failing.push(id);
        }
        true
    }

    /// Another program takes all space. The manual allows a log dir to fail if that interrupts a truncation.
    pub(super) fn fill_disk(&mut self, id: i32) -> bool {
        let may = !self.stopped.failing.contains(&id) && !self.stopped.down.contains(&id);
        if may {
            self.stopped.failing.push(id);
            self.cluster
                .machine(id)
                .set_disk_faults(DiskFaults { capacity_bytes: 1000, ..DiskFaults::default() });
        }
        may
    }

    /// `let_go` notices the crash.
    fn crash_within_job(&mut self) -> bool {
        let machine = self.cluster.machine(self.a_broker());
        match self.cluster.layout.flushes && self.below(2) == 0 {
            true => machine.lose_power_after_operations(self.below(200)),
            false => machine.crash_after_operations(self.below(200)),
        }
        true
    }

    fn kill_all(&mut self) -> bool {
        let has_lost_power = self.cut_power(self.a_broker());
        self.cluster.addresses().iter().for_each(|(id, _)| _ = self.kill(*id));
        while self.bring_back() {}
        has_lost_power
    }

    fn slow_down_syncs(&mut self) -> bool {
        let faults = DiskFaults { sync_time: self.millis(60), ..DiskFaults::default() };
        let healthy = self.cluster.brokers.iter().filter(|(id, _)| !self.stopped.failing.contains(id));
        healthy.for_each(|(_, machine)| machine.set_disk_faults(faults.clone()));
        true
    }

    fn slow_down_network(&mut self) -> bool {
        let min = self.millis(50);
        self.cluster.world.set_latency(min, min + self.millis(400));
        self.stopped.has_slow_network = true;
        true
    }

    fn cut_clients(&mut self) -> bool {
        self.cut(self.cluster.world.driver(), self.cluster.machine(self.a_broker()), true);
        true
    }

    /// One job in fifty takes half a second.
    fn slow_down_disk(&mut self, id: i32) -> bool {
        let is_failing = self.stopped.failing.contains(&id);
        if !is_failing {
            let faults = DiskFaults { stalls_per_million: 20_000, ..DiskFaults::default() };
            self.cluster.machine(id).set_disk_faults(faults);
        }
        !is_failing
    }

    /// For up to five seconds, which is usually longer than `weir.log.dir.stall.timeout.ms`.
    fn hang_log_dir(&mut self) -> bool {
        let id = self.a_broker();
        if self.stopped.failing.contains(&id) || self.stopped.hung.iter().any(|(hung, _)| *hung == id) {
            return false;
        }
        let hung_dir = Some(["/data", "/other"][self.below(2) as usize].into());
        self.cluster.machine(id).set_disk_faults(DiskFaults { hung_dir, ..DiskFaults::default() });
        self.stopped.hung.push((id, self.cluster.world.now() + self.millis(5000)));
        true
    }

    fn end_hangs(&mut self) {
        let now = self.cluster.world.now();
        for (id, _) in self.stopped.hung.extract_if(.., |(_, until)| *until <= now) {
            // Errors have replaced the hang.
            if !self.stopped.failing.contains(&id) {
                self.cluster.machine(id).set_disk_faults(DiskFaults::default());
            }
        }
    }

    fn kill_active_controller(&mut self) -> bool {
        self.crash(self.cluster.active_controller(), CrashKind::Process)
    }

    /// One job of each broker stops after a few more steps, until the next such fault or the end of all faults.
    pub(super) fn delay_job(&mut self) -> bool {
        for (id, _) in self.cluster.live_brokers().iter().filter(|(_, broker)| broker.is_ready()) {
            let machine = self.cluster.machine(*id);
            let job = JOBS[self.below(1 + self.below(JOBS.len() as u64)) as usize];
            if machine.tasks().contains(&job) {
                machine.delay_tasks(job, self.below(100));
            }
        }
        true
    }

    /// Both ways, or one.
    fn cut_two_brokers(&mut self, is_whole: bool) -> bool {
        let all = self.cluster.brokers.len() as u64;
        if all < 2 {
            return false;
        }
        let (one, step) = (self.a_broker() - 11, 1 + self.below(all - 1) as i32);
        let other = (one + step) % all as i32;
        self.cut(self.cluster.machine(11 + one), self.cluster.machine(11 + other), is_whole);
        true
    }

    fn cut(&self, from: &Node, to: &Node, is_whole: bool) {
        match is_whole {
            true => self.cluster.world.partition(from, to),
            false => self.cluster.world.partition_one_way(from, to),
        }
    }

    pub(super) fn cut_from_controllers(&mut self, id: i32) -> bool {
        let broker = self.cluster.machine(id);
        self.cluster
            .controllers
            .iter()
            .filter(|(other, _)| *other != id)
            .for_each(|(_, controller)| self.cut(broker, controller, true));
        true
    }

    /// Brokers still reach all of them. The active one as often as any other.
    fn cut_controller(&mut self, is_whole: bool) -> bool {
        let id = if self.below(2) == 0 { self.cluster.active_controller() } else { self.a_controller() };
        let others = self.cluster.controllers.iter().filter(|(other, _)| *other != id);
        others.for_each(|(_, other)| self.cut(self.cluster.machine(id), other, is_whole));
        true
    }

    fn heal_network(&mut self) -> bool {
        self.cluster.world.heal_all();
        if std::mem::take(&mut self.stopped.has_slow_network) {
            self.cluster.world.set_latency(Duration::from_micros(100), Duration::from_millis(1));
        }
        true
    }

    fn lose_packets(&mut self) -> bool {
        self.cluster.world.set_losses(self.below(200_000));
        true
    }

    fn replace_member(&mut self) -> bool {
        let dice = self.cluster.world.random();
        self.members.as_mut().map(|members| members.replace(dice)).is_some()
    }

    pub(super) fn crash(&mut self, id: i32, kind: CrashKind) -> bool {
        if self.stopped.down.contains(&id) {
            return false;
        }
        self.resume(id);
        self.stopped.leaving.retain(|(leaving, _)| *leaving != id);
        if kind == CrashKind::Power && !self.stopped.failing.contains(&id) {
            self.stopped.flushed.insert(id, self.flushed_logs(id));
        }
        self.note_unflushed(id, kind);
        tracing::debug!("{id} stops: {kind:?}");
        self.cluster.crash(id, kind);
        self.stopped.down.push(id);
        if self.stopped.failing.contains(&id) {
            // The disk is well again, and the program is started again on the same machine, as systemd does it: what a failed sync has
            // lost is still to be read until the power goes.
            self.cluster.machine(id).set_disk_faults(DiskFaults::default());
            self.stopped.failing.retain(|failing| *failing != id);
        }
        true
    }

    pub(super) fn pause(&mut self, id: i32) -> bool {
        let may = !self.stopped.down.contains(&id) && !self.stopped.paused.contains(&id);
        if may {
            self.cluster.machine(id).pause();
            self.stopped.paused.push(id);
        }
        may
    }

    pub(super) fn resume(&mut self, id: i32) {
        if self.stopped.paused.contains(&id) {
            self.cluster.machine(id).resume();
            self.stopped.paused.retain(|paused| *paused != id);
        }
    }

    pub(super) fn stop_broker(&mut self, id: i32) -> bool {
        let is_leaving = self.stopped.leaving.iter().any(|(leaving, _)| *leaving == id);
        let running = self.cluster.live_brokers().remove(&id).filter(|_| !is_leaving);
        let Some(broker) = running else { return false };
        let stop = self.cluster.machine(id).host().spawn("stop", async move { broker.stop().await });
        self.stopped.leaving.push((id, stop));
        true
    }

    /// Programs that cannot go on are down; only a bad disk is a reason. So are brokers that have stopped in order: they closed
    /// their logs.
    pub(super) fn let_go(&mut self) {
        let crashed = self.cluster.machines().filter(|(_, machine)| !machine.is_up()).map(|(id, _)| *id);
        for id in crashed.collect::<Vec<_>>() {
            self.kill(id);
        }
        for (id, why) in self.cluster.take_failed() {
            // Both programs of a combined node may have failed.
            if !self.stopped.failing.contains(&id) && !self.stopped.down.contains(&id) {
                self.witness.broken.push(format!("{id} ended by itself: {why}"));
            }
            self.crash(id, CrashKind::Process);
            let what = if !self.cluster.is_broker(id) { CONTROLLER_ENDED } else { BROKER_ENDED };
            self.count(what);
        }
        self.end_hangs();
        self.restart_what_lacks_a_log_dir();
        for (id, mut task) in std::mem::take(&mut self.stopped.leaving) {
            let mut context = Context::from_waker(Waker::noop());
            if Pin::new(&mut task).poll(&mut context).is_pending() {
                self.stopped.leaving.push((id, task));
            } else if !self.stopped.down.contains(&id) {
                self.crash(id, CrashKind::Process);
            }
        }
    }

    /// A log dir that has failed stays offline until the next start, which is up to the operator. Meanwhile its broker goes on.
    fn restart_what_lacks_a_log_dir(&mut self) {
        const LOOKS_PER_RESTART: u64 = 10;
        for (id, broker) in self.cluster.live_brokers() {
            if lacks_log_dirs(&broker)
                && self.below(LOOKS_PER_RESTART) == 0
                && self.crash(id, CrashKind::Process)
            {
                self.count(DIR_FAILED);
            }
        }
    }

    pub(super) fn lacks_log_dirs(&self) -> bool {
        self.cluster.live_brokers().values().any(|broker| lacks_log_dirs(broker))
    }

    /// One machine that was stopped goes on.
    pub(super) fn bring_back(&mut self) -> bool {
        if !self.stopped.down.is_empty() {
            let at = self.below(self.stopped.down.len() as u64) as usize;
            let id = self.stopped.down.remove(at);
            self.cluster.machine(id).restart();
            let has_whole_disk = self.stopped.hung.iter().all(|(hung, _)| *hung != id);
            if let Some(logs) = self.stopped.flushed.remove(&id).filter(|_| has_whole_disk) {
                self.cluster.machine(id).crash_after_operations(u64::MAX);
                self.witness.broken.extend(self.check_flushed(id, logs));
            }
            self.cluster.run(id);
        } else if let Some(id) = self.stopped.paused.first().copied() {
            self.resume(id);
        } else {
            return false;
        }
        true
    }

    /// A shutdown takes a bounded time.
    pub(super) fn wait_for_stops(&mut self) {
        while !self.stopped.leaving.is_empty() {
            self.let_pass(super::SECOND / 2);
        }
    }

    pub(super) fn is_stopping(&self) -> bool {
        !self.stopped.leaving.is_empty()
    }

    /// Restarts the machines whose disks have failed, because their programs may still end of it.
    pub(super) fn restart_failing(&mut self) {
        for id in self.stopped.failing.clone() {
            self.kill(id);
        }
    }

    /// All faults end.
    pub(super) fn heal(&mut self) {
        self.heal_network();
        self.cluster.world.set_losses(0);
        // A program that an error has reached may still end of it: `failing` stays.
        for (_, machine) in self.cluster.machines() {
            machine.set_disk_faults(DiskFaults::default());
            machine.end_delay();
            machine.crash_after_operations(u64::MAX);
        }
        self.stopped.hung.clear();
        for id in std::mem::take(&mut self.stopped.paused) {
            self.cluster.machine(id).resume();
        }
        self.wait_for_stops();
        while !self.stopped.down.is_empty() {
            self.bring_back();
        }
    }
}

fn lacks_log_dirs(broker: &BrokerServer) -> bool {
    broker.log_dirs.all().any(|dir| dir.is_offline()) || !broker.log_dirs.unusable().is_empty()
}
