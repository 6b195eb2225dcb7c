//! Faults during a command, and the loss of a whole cluster.

use std::time::Duration;

use host::sim::CrashKind;
use metadata::pair::Phase;
use protocol::ErrorCode;

use super::ledger::TWO_WRITERS;
use super::sites::{PROBES, SECOND, Sites};

/// How long a running primary may need to learn of a promotion after the link has returned.
const DEPOSED_WITHIN: Duration = Duration::from_secs(20);

/// The role of a cluster before the command.
#[derive(Clone, Copy, Debug)]
pub(super) enum Side {
    Primary,
    Other,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Victim {
    Broker,
    ActiveController,
    AllNodes,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// The command is killed. That sometimes accompanies the other faults too.
    OnlyCommand,
    CutLink,
    Crash(Side, Victim),
}

pub(super) const FAULTS: [Fault; 8] = [
    Fault::OnlyCommand,
    Fault::CutLink,
    Fault::Crash(Side::Other, Victim::Broker),
    Fault::Crash(Side::Primary, Victim::Broker),
    Fault::Crash(Side::Other, Victim::ActiveController),
    Fault::Crash(Side::Primary, Victim::ActiveController),
    Fault::Crash(Side::Other, Victim::AllNodes),
    Fault::Crash(Side::Primary, Victim::AllNodes),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disaster {
    PowerLoss,
    /// The primary keeps serving its clients, so both clusters accept writes.
    Isolation,
}

impl Disaster {
    pub(super) const ALL: [Disaster; 2] = [Disaster::Isolation, Disaster::PowerLoss];
}

impl Sites {
    pub(super) fn cut_link(&self) {
        for (_, near) in self.clusters[0].machines() {
            self.clusters[1].machines().for_each(|(_, far)| self.world().partition(near, far));
        }
    }

    /// Starts and ends a fault.
    pub(super) fn inject(&self, fault: Fault) {
        let duration = Duration::from_millis(self.below(4000));
        match fault {
            Fault::OnlyCommand => self.pass(duration / 2),
            Fault::CutLink => {
                self.cut_link();
                // Some cuts outlast the time after which a primary gives up a switchover.
                self.pass(if self.below(4) == 0 { 30 * SECOND + duration } else { duration });
                if self.ledger().lost.is_none() {
                    self.world().heal_all();
                }
            }
            Fault::Crash(Side::Primary, victim) => self.crash(self.primary(), victim, duration),
            Fault::Crash(Side::Other, victim) => self.crash(1 - self.primary(), victim, duration),
        }
    }

    pub(super) fn crash(&self, site: usize, victim: Victim, duration: Duration) {
        let cluster = &self.clusters[site];
        let mut ids = match victim {
            Victim::Broker => vec![cluster.brokers[self.below(3) as usize].0],
            Victim::ActiveController => vec![cluster.active_controller()],
            Victim::AllNodes => cluster.machines().map(|(id, _)| *id).collect(),
        };
        ids.retain(|id| cluster.machine(*id).is_up());
        let kind = if self.below(2) == 0 { CrashKind::Process } else { CrashKind::Power };
        ids.iter().for_each(|id| cluster.crash(*id, kind));
        self.pass(duration);
        ids.iter().for_each(|id| cluster.restart(*id));
    }

    pub(super) fn lose_primary(&self, disaster: Disaster) {
        self.fall_behind();
        self.give_up_primary(disaster);
    }

    /// Cuts the link, so that the mirror falls behind.
    pub(super) fn fall_behind(&self) {
        let cluster = &self.clusters[self.primary()];
        // One broker falls behind first, so that the standby has parts of transactions.
        let (_, first) = &cluster.brokers[self.below(3) as usize];
        self.clusters[1 - self.primary()].machines().for_each(|(_, far)| self.world().partition(first, far));
        self.pass(Duration::from_millis(self.below(1500)));
        self.cut_link();
        self.pass(SECOND);
    }

    pub(super) fn give_up_primary(&self, disaster: Disaster) {
        let cluster = &self.clusters[self.primary()];
        self.ledger().lose_primary();
        if disaster == Disaster::PowerLoss {
            cluster.machines().for_each(|(id, _)| cluster.crash(*id, CrashKind::Power));
        }
    }

    /// Restores the link. An old primary that starts must accept no write, and one that runs must stop accepting them.
    pub(super) fn recover_old_primary(&self, disaster: Disaster) {
        let old = self.ledger().lost.unwrap();
        let cluster = &self.clusters[old];
        self.world().heal_all();
        let mut tolerated_until = self.world().now();
        match disaster {
            Disaster::PowerLoss => cluster.machines().for_each(|(id, _)| cluster.restart(*id)),
            Disaster::Isolation => tolerated_until += DEPOSED_WITHIN,
        }
        let client = self.connect(old).client;
        self.until("the old primary is deposed", || {
            let client = client.clone();
            let response = self.run(async move { client.produce(PROBES, 0, "probe").await });
            let is_accepted = matches!(response, Some((ErrorCode::None, _)));
            if is_accepted && self.world().now() > tolerated_until {
                self.ledger().findings.report(TWO_WRITERS, format_args!("after {disaster:?}"));
            }
            self.pass(SECOND / 20);
            response.is_some() && !is_accepted && self.states()[old].phase == Phase::Deposed
        });
        self.ledger().lost = None;
    }
}
