//! `weir cluster rebalance`: balances disk usage, traffic and leaders. `weir broker drain` uses the same code.
//!
//! ```text
//! log dirs, traffic ── loads ── plan ─┬─ show the load per broker and the bytes to copy
//!                                     └─ execute: move replicas, then elect preferred leaders
//! ```
//!
//! The command stores no state. After an interruption, the next run finds the moves in progress and plans the rest.

use admin::balance::plan::{Broker, Goal, Measure, Part};
use admin::balance::{self, Balance, Proposal};
use admin::client::Client;
use admin::reassignments::{refuse_down, throttle};
use admin::wait_limit::WaitLimit;
use admin::words::format_bytes;
use serde_json::Value;

use crate::cli::{MovePace, RebalanceArgs};
use crate::commands::partition::reassign::{self, file};
use crate::output::Output;

pub(super) async fn run(
    client: &Client,
    wait_limit: WaitLimit,
    args: &RebalanceArgs,
) -> Result<Output, String> {
    let cluster = Balance::read(client, &[]).await?;
    let proposal = cluster.rebalance(args.tolerance);
    if let Some(path) = &args.save {
        let all = proposal.plan.moves.iter().map(|step| (step.key.clone(), step.after.clone())).collect();
        file::write(client, path, &all, &proposal.placed).await?;
    }
    if args.execute {
        return execute(client, wait_limit, &args.pace, &cluster, &proposal).await;
    }
    Ok(show(&cluster, &proposal))
}

/// One row per broker, with its current and planned load.
pub(crate) fn show(cluster: &Balance, proposal: &Proposal) -> Output {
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
        "traffic_bytes_per_second",
        "new_traffic_bytes_per_second",
    ];
    let mut output = Output::new(COLUMNS);
    for broker in &cluster.loads.layout.brokers {
        let mut row: Vec<Value> = vec![broker.id.into(), word(broker).into()];
        for measure in
            [Measure::Bytes, Measure::Written, Measure::Replicas, Measure::Leaders, Measure::Traffic]
        {
            row.extend(cluster.load(proposal, broker.id, measure).map(Value::from));
        }
        output.row(row);
    }
    output.remarks.notes.extend(proposal.notes());
    output.note(match proposal.plan.moves.is_empty() {
        true if is_blocked(proposal) => "no move is possible now".to_owned(),
            true => "the current assignment already matches the plan: there is nothing to move".to_owned(),
            false => format!(
                "{} of {} partitions would change and {} would be copied; nothing was changed, add --execute to apply the plan",
                proposal.plan.moves.len(),
                cluster.state.partitions.len(),
                format_bytes(proposal.cost.copied_bytes)
            ),
        });
    output.remarks.notes.extend(proposal.cost.savings());
    output.remarks.notes.extend(cluster.incomplete());
    output
}

/// Starts the moves in addition to running ones, then elects preferred leaders.
pub(crate) async fn execute(
    client: &Client,
    wait_limit: WaitLimit,
    pace: &MovePace,
    cluster: &Balance,
    proposal: &Proposal,
) -> Result<Output, String> {
    let moves = cluster.moves(proposal);
    refuse_down(&cluster.state, &moves)?;
    let placed = cluster.placements(proposal);
    let mut output = reassign::execute(client, wait_limit, pace, &cluster.state, &moves, &placed).await?;
    output.remarks.notes.extend(proposal.notes());
    if pace.throttle.is_none() && !throttle::clear_leftover(client, &mut output.remarks).await {
        output.note(
            "an earlier throttle still applies; `weir partition reassign --verify` clears it after the moves",
        );
    }
    if pace.no_wait {
        output.note("after the moves, run `weir partition elect preferred --all` to balance leaders");
    } else if output.failed().is_ok() {
        balance::elect_leaders(client, &moves, &mut output.remarks).await;
    }
    Ok(output)
}

fn is_blocked(proposal: &Proposal) -> bool {
    proposal.plan.obstacles.iter().any(|obstacle| matches!(obstacle.goal, Goal::Replicas | Goal::Disks))
}

fn word(broker: &Broker) -> &'static str {
    match broker.part {
        Part::Shares => "shares",
        Part::Leaves => "leaves",
        Part::Down => "down",
        Part::Stays => "cordoned",
    }
}
