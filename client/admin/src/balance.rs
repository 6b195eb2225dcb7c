//! Plans that balance the brokers or drain some of them, with their cost.
//!
//! Plans treat moves in progress as complete, so a new plan continues an interrupted one.

pub mod loads;
pub mod plan;

use std::collections::BTreeSet;

use wire::client::NamedPartition;

use self::loads::Loads;
use self::plan::{Measure, Obstacle, Part};
use crate::client::Client;
use crate::cluster_state::ClusterState;
use crate::configs::{self, EntityKind};
use crate::elections::{Election, request_elections};
use crate::reassignments::Assignment;
use crate::replica_sizes::MoveCost;
use crate::words::format_bytes;
use crate::{AdminError, ErrorKind, Remarks};

/// The default for the allowed deviation of a broker from its share.
pub const TOLERANCE_PERCENT: u8 = 10;

/// The cluster state with the load of each partition and broker.
pub struct Balance {
    pub state: ClusterState,
    pub loads: Loads,
}

/// A new assignment of all replicas.
pub struct Proposal {
    /// The partitions whose replicas change.
    pub changed: Assignment,
    pub cost: MoveCost,
    before: Vec<Vec<i32>>,
    after: Vec<Vec<i32>>,
}

impl Balance {
    /// `leaving` lists the brokers to drain.
    pub async fn read(client: &Client, leaving: &[i32]) -> Result<Balance, AdminError> {
        let mut state = ClusterState::read(client, None, None).await?;
        state.add_reassignments(client).await?;
        let loads = loads::read(client, &state, leaving).await?;
        Ok(Balance { state, loads })
    }

    pub fn rebalance(&self, tolerance_percent: u8) -> Result<Proposal, AdminError> {
        let tolerance = f64::from(tolerance_percent) / 100.0;
        self.propose(plan::plan(&self.loads.brokers, &self.loads.partitions, tolerance))
    }

    /// Moves only the replicas of the leaving brokers.
    pub fn drain(&self) -> Result<Proposal, AdminError> {
        self.propose(plan::drain(&self.loads.brokers, &self.loads.partitions))
    }

    fn propose(&self, planned: Result<Vec<Vec<i32>>, Obstacle>) -> Result<Proposal, AdminError> {
        let after = planned.map_err(|obstacle| self.explain(&obstacle))?;
        let (mut changed, mut cost) = (Assignment::new(), MoveCost::default());
        for (at, (load, new)) in self.loads.partitions.iter().zip(&after).enumerate() {
            if load.replicas != *new {
                changed.push((self.state.partitions[at].key(), new.clone()));
                cost += self.loads.sources[at]
                    .cost_of(new.iter().filter(|id| !load.replicas.contains(id)).count());
            }
        }
        let before = self.loads.partitions.iter().map(|load| load.replicas.clone()).collect();
        Ok(Proposal { changed, cost, before, after })
    }

    /// A note if the loads and costs leave out partitions.
    pub fn incomplete(&self) -> Option<String> {
        let (count, all) = (self.loads.unmeasured, self.state.partitions.len());
        (count > 0).then(|| {
            format!(
                "the load of {count} of {all} partitions is unknown, so sizes and traffic may be higher than shown; \
                 `weir topic describe --unavailable` shows the partitions without a leader"
            )
        })
    }

    /// The load of a broker before and after the moves.
    pub fn load(&self, proposal: &Proposal, broker: i32, measure: Measure) -> [u64; 2] {
        [&proposal.before, &proposal.after]
            .map(|replicas| plan::has(&self.loads.partitions, replicas, broker, measure))
    }

    /// The moves of the proposal, and the running moves that it does not replace.
    pub fn moves(&self, proposal: &Proposal) -> Assignment {
        let replaced: BTreeSet<&NamedPartition> = proposal.changed.iter().map(|(key, _)| key).collect();
        let running = self.state.partitions.iter().filter(|p| p.is_moving() && !replaced.contains(&p.key()));
        proposal.changed.iter().cloned().chain(running.map(|p| (p.key(), p.target_replicas()))).collect()
    }

    fn explain(&self, obstacle: &Obstacle) -> AdminError {
        match obstacle {
            Obstacle::TooFewBrokers { partition } => {
                let (topic, index) = self.state.partitions[*partition].key();
                let replicas = self.loads.partitions[*partition].replicas.len();
                let takers = self.loads.brokers.iter().filter(|broker| broker.part == Part::Shares).count();
                let fewer = match takers {
                    0 => String::new(),
                    _ => format!(
                        ", or reduce the replication factor with `weir partition reassign {topic} --replication-factor {takers} --execute`"
                    ),
                };
                let left = match takers {
                    0 => "no other broker can take them".to_owned(),
                    1 => "only one other broker can take one".to_owned(),
                    _ => format!("only {takers} other brokers can take one"),
                };
                let message = format!("{topic}-{index} has {replicas} replica(s), and {left}: add a broker");
                AdminError::new(ErrorKind::Conflict, message)
                    .about(format!("{topic}-{index}"))
                    .with_advice(&fewer)
            }
            Obstacle::NoRoom { broker, bytes } => {
                let message = format!(
                    "broker {broker} has no disk space for the {} that it would receive: add a broker or larger disks",
                    format_bytes(*bytes)
                );
                AdminError::new(ErrorKind::Conflict, message)
                    .about(format!("broker {broker}"))
                    .with_advice("; `weir cluster log-dirs` shows the free space")
            }
        }
    }
}

/// Makes the first replicas the leaders after the moves have completed.
pub async fn elect_leaders(client: &Client, moves: &Assignment, remarks: &mut Remarks) {
    let partitions: Vec<NamedPartition> = moves.iter().map(|(key, _)| key.clone()).collect();
    if !partitions.is_empty()
        && let Err(error) = request_elections(client, Election::Preferred, Some(&partitions)).await
    {
        let why = error.full_message();
        remarks.note(format!("{why}; run `weir partition elect preferred --all` to balance leaders"));
    }
}

/// Keeps new replicas away from a broker. The error is only a warning, because a broker that is down can be drained.
pub async fn cordon(client: &Client, id: i32) -> Result<(), AdminError> {
    let cordoned = set_cordoned_dirs(client, id, Some("*")).await;
    cordoned.map_err(|error| {
        error.context(|why| format!("new topics may still get replicas on broker {id}: {why}"))
    })
}

pub async fn uncordon(client: &Client, id: i32) -> Result<(), AdminError> {
    set_cordoned_dirs(client, id, None).await
}

async fn set_cordoned_dirs(client: &Client, id: i32, dirs: Option<&str>) -> Result<(), AdminError> {
    configs::change(client, EntityKind::Broker, &id.to_string(), &[("cordoned.log.dirs", dirs)]).await
}

/// Reports for each drained broker whether it is empty.
pub async fn check_drained(client: &Client, ids: &[i32], remarks: &mut Remarks) -> Result<(), AdminError> {
    let state = ClusterState::read(client, None, None).await?;
    for id in ids {
        let mut left = state.replicas_of(*id);
        match left.next() {
            None => remarks.note(format!(
                "broker {id} has no replicas left: stop it and run `weir broker unregister {id}`, or run \
                 `weir broker drain {id} --cancel` to let it accept replicas again"
            )),
            Some(one) => remarks.failure(format!(
                "broker {id} received {} replicas during the drain (e.g. {one}); run the command again to move them",
                left.count() + 1
            )),
        }
    }
    Ok(())
}
