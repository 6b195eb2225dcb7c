//! `weir cluster rebalance`: balances disk usage, traffic and leaders. `weir broker drain` uses the same code.
//!
//! ```text
//! log dirs, offsets ── loads ── plan ─┬─ show the load per broker and the bytes to copy
//!                                     └─ execute: move replicas, then elect preferred leaders
//! ```
//!
//! The command stores no state. After an interruption, the next run finds the moves in progress and plans the rest.

use admin::client::Client;
use admin::cluster_state::{ClusterState, PartitionState};
use admin::patience::Patience;
use admin::words::bytes_in_words;
use serde_json::Value;
use wire::client::NamedPartition;

use self::loads::Loads;
use self::plan::{Broker, Measure, Obstacle, Part};
use crate::cli::{ElectionType, MovePace, RebalanceArgs};
use crate::commands::partition::ask_for_leaders;
use crate::commands::partition::reassign::{self, file, file::Assignment};
use crate::output::Output;

mod loads;
pub(crate) mod plan;

pub(super) async fn run(client: &Client, patience: Patience, args: &RebalanceArgs) -> Result<Output, String> {
    let cluster = Balance::read(client, &[]).await?;
    let new =
        plan::plan(&cluster.loads.brokers, &cluster.loads.partitions, f64::from(args.tolerance) / 100.0);
    let new = new.map_err(|obstacle| cluster.explain(&obstacle))?;
    let changed = cluster.changed(&new);
    if let Some(path) = &args.save {
        file::write(client, path, &changed).await?;
    }
    if args.execute {
        return cluster.execute(client, patience, &args.pace, &changed).await;
    }
    let mut output = cluster.show(&new);
    cluster.note_cost(&mut output, &changed);
    Ok(output)
}

/// The cluster state with the load of each partition and broker.
pub(crate) struct Balance {
    pub(crate) state: ClusterState,
    pub(crate) loads: Loads,
    keys: Vec<NamedPartition>,
}

impl Balance {
    /// `leaving` lists the brokers to drain.
    pub(crate) async fn read(client: &Client, leaving: &[i32]) -> Result<Balance, String> {
        let mut state = ClusterState::read(client, None, None).await?;
        state.add_reassignments(client).await?;
        let keys: Vec<NamedPartition> = state.partitions.iter().map(|p| p.key()).collect();
        let loads = loads::read(client, &state, leaving).await?;
        Ok(Balance { state, loads, keys })
    }

    /// The new assignment of the partitions that change.
    pub(crate) fn changed(&self, new: &[Vec<i32>]) -> Assignment {
        let all = self.keys.iter().zip(&self.loads.partitions).zip(new);
        all.filter(|((_, now), new)| now.replicas != **new)
            .map(|((key, _), new)| (key.clone(), new.clone()))
            .collect()
    }

    fn copied_bytes(&self, changed: &Assignment) -> u64 {
        let bytes = |(key, new): &(NamedPartition, Vec<i32>)| {
            let at = self.keys.binary_search(key).ok()?;
            let partition = &self.loads.partitions[at];
            Some(new.iter().filter(|id| !partition.replicas.contains(id)).count() as u64 * partition.bytes)
        };
        changed.iter().filter_map(bytes).sum()
    }

    /// One row per broker, with its current and planned load.
    pub(crate) fn show(&self, new: &[Vec<i32>]) -> Output {
        const COLUMNS: &[&str] = &[
            "broker",
            "state",
            "size_bytes",
            "new_size_bytes",
            "written_bytes_per_second",
            "new_written_bytes_per_second",
            "replicas",
            "new_replicas",
            "leaders",
            "new_leaders",
        ];
        let mut output = Output::new(COLUMNS);
        let partitions = &self.loads.partitions;
        let now: Vec<Vec<i32>> = partitions.iter().map(|partition| partition.replicas.clone()).collect();
        for broker in &self.loads.brokers {
            let mut row: Vec<Value> = vec![broker.id.into(), word(broker).into()];
            for measure in [Measure::Bytes, Measure::Written, Measure::Replicas, Measure::Leaders] {
                row.extend(
                    [&now, new].map(|replicas| plan::has(partitions, replicas, broker.id, measure).into()),
                );
            }
            output.row(row);
        }
        output
    }

    pub(crate) fn note_cost(&self, output: &mut Output, changed: &Assignment) {
        output.note(match changed.is_empty() {
            true => "the current assignment already matches the plan: there is nothing to move".to_owned(),
            false => format!(
                "{} of {} partitions would change and {} would be copied; nothing was changed, add --execute to apply the plan",
                changed.len(),
                self.keys.len(),
                bytes_in_words(self.copied_bytes(changed))
            ),
        });
    }

    /// Running moves that the plan does not replace. The command waits for them too.
    fn under_way(&self, changed: &Assignment) -> Assignment {
        let is_left = |p: &&PartitionState| !changed.iter().any(|(key, _)| *key == p.key());
        let left = self.state.partitions.iter().filter(|p| p.is_moving()).filter(is_left);
        left.map(|p| (p.key(), p.target_replicas())).collect()
    }

    /// Starts the moves in addition to running ones, then elects preferred leaders.
    pub(crate) async fn execute(
        &self,
        client: &Client,
        patience: Patience,
        pace: &MovePace,
        changed: &Assignment,
    ) -> Result<Output, String> {
        let all: Assignment = changed.iter().cloned().chain(self.under_way(changed)).collect();
        let mut output = reassign::move_replicas(client, patience, pace, &self.state, &all).await?;
        let led: Vec<NamedPartition> = all.into_iter().map(|(key, _)| key).collect();
        if pace.no_wait {
            output.note("after the moves, run `weir partition elect preferred --all` to balance leaders");
        } else if !led.is_empty()
            && output.failed().is_ok()
            && let Err(why) = ask_for_leaders(client, ElectionType::Preferred, Some(&led)).await
        {
            output.note(format!("{why}; run `weir partition elect preferred --all` to balance leaders"));
        }
        Ok(output)
    }

    pub(crate) fn explain(&self, obstacle: &Obstacle) -> String {
        match obstacle {
            Obstacle::TooFewBrokers { partition } => {
                let (topic, index) = &self.keys[*partition];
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
                format!("{topic}-{index} has {replicas} replica(s), and {left}: add a broker{fewer}")
            }
            Obstacle::NoRoom { broker, bytes } => format!(
                "broker {broker} has no disk space for the {} that it would receive: add a broker or \
                 larger disks; `weir cluster log-dirs` shows the free space",
                bytes_in_words(*bytes)
            ),
        }
    }
}

fn word(broker: &Broker) -> &'static str {
    match (broker.part, broker.total_bytes) {
        (Part::Shares, _) => "shares",
        (Part::Leaves, _) => "leaves",
        (Part::Stays, 0) => "down",
        (Part::Stays, _) => "cordoned",
    }
}
