//! Runs the commands of a pair, and repeats them after a failure.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use admin::mirrors::pair;
use admin::wait_limit::WaitLimit;
use host::Task;

use super::faults::{FAULTS, Fault, Side, Victim};
use super::ledger::STUCK;
use super::sites::{SECOND, Sites};

const ATTEMPTS_MAX: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Command {
    Switchover,
    Failover,
    Rejoin,
}

impl Command {
    /// The start of the command, and each change that it makes to the state of either cluster.
    pub(super) fn steps(self) -> u64 {
        match self {
            Command::Switchover => 6,
            Command::Failover | Command::Rejoin => 3,
        }
    }
}

/// One run of a command.
pub(super) struct Attempt {
    task: Task<()>,
    result: Arc<OnceLock<Result<(), String>>>,
}

impl Attempt {
    pub(super) fn has_ended(&self) -> bool {
        self.result.get().is_some()
    }

    fn kill(&self) {
        self.task.abort();
        self.result.get_or_init(|| Err("killed".to_owned()));
    }
}

impl Sites {
    /// Starts a command at the cluster that is not the primary.
    pub(super) fn begin(&self, command: Command) -> Attempt {
        self.begin_at(1 - self.primary(), command, false)
    }

    pub(super) fn begin_at(&self, site: usize, command: Command, force: bool) -> Attempt {
        let client = self.admin(site);
        let whole_transactions = self.ledger().cuts;
        let options = pair::Options { whole_transactions, force, ..self.options.clone() };
        let limit = WaitLimit { timeout: Some(30 * SECOND) };
        let result = Arc::new(OnceLock::new());
        let slot = Arc::clone(&result);
        let task = self.world().host().spawn("command", async move {
            let outcome = match command {
                Command::Switchover => Box::pin(pair::switchover(&client, limit, &options)).await,
                Command::Failover => Box::pin(pair::failover(&client, limit, &options)).await,
                Command::Rejoin => Box::pin(pair::rejoin(&client, limit, &options)).await,
            };
            slot.get_or_init(|| outcome.map(drop).map_err(|error| error.to_string()));
        });
        Attempt { task, result }
    }

    /// Runs a command until it succeeds. `combination` selects a step, and the fault that follows it.
    pub(super) fn execute(&self, command: Command, combination: Option<u64>) {
        if self.has_failed() {
            return;
        }
        let attempt = self.begin(command);
        let Some(combination) = combination else { return self.complete(command, attempt, None) };
        let step = combination % command.steps();
        // Consecutive combinations differ in both, so that a few seeds see most faults.
        let fault = FAULTS[(combination / command.steps() + 3 * step) as usize % FAULTS.len()];
        self.await_step(&attempt, step);
        tracing::info!(?command, step, ?fault, "injecting a fault");
        if matches!(fault, Fault::OnlyCommand) || self.below(4) == 0 {
            attempt.kill();
        }
        self.inject(fault);
        self.complete(command, attempt, Some(fault));
    }

    pub(super) fn await_step(&self, attempt: &Attempt, step: u64) {
        let mut versions = BTreeSet::new();
        self.until("the command reaches its step", || {
            versions.extend(self.states().map(|state| state.version).into_iter().enumerate());
            versions.len() >= self.clusters.len() + step as usize || attempt.has_ended()
        });
        self.pass(Duration::from_millis(self.below(2) * self.below(100)));
    }

    /// Waits for the success of a command. After a promotion, it switches the bootstrap name.
    pub(super) fn complete(&self, command: Command, mut attempt: Attempt, fault: Option<Fault>) {
        let attempts_max = if fault.is_some() { ATTEMPTS_MAX } else { 1 };
        let mut errors = Vec::new();
        loop {
            self.until("the command ends", || attempt.has_ended());
            match attempt.result.get() {
                Some(Ok(())) => break,
                Some(Err(error)) => errors.push(error.clone()),
                None => return,
            }
            if errors.len() == attempts_max {
                return self.ledger().findings.report(STUCK, format_args!("{command:?}: {errors:?}"));
            }
            // A standby that restarts without its primary refuses the cut, and advises a fail-over without it.
            if errors.iter().any(|error| error.contains("does not know a time")) {
                self.ledger().cuts = false;
            }
            self.pass(2 * SECOND * (errors.len() as u32 - 1));
            // A cluster that restarts after its promotion waits for the lost partner, and advises --force.
            let force = errors.last().is_some_and(|error| error.contains("waits to learn"));
            let has_restarted = matches!(fault, Some(Fault::Crash(Side::Other, Victim::AllNodes)));
            assert!(
                !force || command == Command::Failover && has_restarted,
                "{command:?} must not need --force after {fault:?}"
            );
            attempt = self.begin_at(1 - self.primary(), command, force);
        }
        if command == Command::Failover {
            // Producers reuse the lost offsets before the consumers arrive.
            self.pass(3 * SECOND);
        }
        if command != Command::Rejoin {
            self.ledger().primary ^= 1;
        }
    }
}
