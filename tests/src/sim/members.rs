//! Runs three `group_sim` members in a full cluster and checks the `group_sim` invariants.

use std::time::Duration;

use host::sim::World;

use crate::group_sim::coordinator::Coordinator;
use crate::group_sim::invariants::every_group_settles;
use crate::group_sim::member::{self, Protocol, Running};
use crate::group_sim::{Group, PARTITIONS};

const MEMBERS: usize = 3;

/// See the module.
pub struct Members {
    pub group: Group,
    protocols: &'static [Protocol],
    running: Vec<Running>,
    names: usize,
}

impl Members {
    pub fn start(group: Group, protocols: &'static [Protocol]) -> Members {
        let mut members = Members { group, protocols, running: Vec::new(), names: 0 };
        members.running = (0..MEMBERS).map(|_| members.start_one()).collect();
        members
    }

    fn start_one(&mut self) -> Running {
        let protocol = self.protocols[self.names.saturating_sub(MEMBERS - 1) % self.protocols.len()];
        self.names += 1;
        member::start(&format!("m{}", self.names), protocol, &self.group)
    }

    /// One of them leaves, and another one comes.
    pub fn replace(&mut self, dice: u64) {
        let place = (dice % MEMBERS as u64) as usize;
        self.running[place].stop();
        self.running[place] = self.start_one();
    }

    /// What is wrong with the group when faults have ended.
    pub fn check(&self, world: &World, limit: Duration) -> Vec<String> {
        let group = self.group.clone();
        let settled = world.block_on(limit, async move {
            let unsettled = every_group_settles::wait(&group.ledger, &group.host).await;
            let coordinator = Coordinator::new(&group);
            for partition in 0..PARTITIONS {
                while member::fetch_committed(&group, &coordinator, partition).await.is_none() {
                    group.host.clock().sleep(Duration::from_millis(100)).await;
                }
            }
            unsettled
        });
        let mut broken: Vec<String> = match settled {
            Ok(unsettled) => unsettled.into_iter().collect(),
            Err(stuck) => vec![format!("no committed offset can be asked for: {stuck}")],
        };
        broken.extend(self.group.ledger.notes().broken.clone());
        broken
    }

    /// Stops all members.
    pub fn stop(&self) {
        self.running.iter().for_each(Running::stop);
    }

    /// Commits that were acknowledged.
    pub fn commits(&self) -> usize {
        self.group.ledger.notes().commits as usize
    }

    pub fn requested_commits(&self) -> usize {
        self.group.ledger.notes().requested_commits as usize
    }
}
