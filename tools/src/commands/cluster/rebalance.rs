//! `weir cluster rebalance`: balances disk usage, traffic and leaders. `weir broker drain` uses the same code.
//!
//! ```text
//! log dirs, offsets ── loads ── plan ─┬─ show the load per broker and the bytes to copy
//!                                     └─ execute: move replicas, then elect preferred leaders
//! ```
//!
//! The command stores no state. After an interruption, the next run finds the moves in progress and plans the rest.

use admin::balance::plan::{Broker, Measure, Part};
use admin::balance::{self, Balance, Proposal};
use admin::client::Client;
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
    let proposal = cluster.rebalance(args.tolerance)?;
    if let Some(path) = &args.save {
        file::write(client, path, &proposal.changed).await?;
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
    ];
    let mut output = Output::new(COLUMNS);
    for broker in &cluster.loads.brokers {
        let mut row: Vec<Value> = vec![broker.id.into(), word(broker).into()];
        for measure in [Measure::Bytes, Measure::Written, Measure::Replicas, Measure::Leaders] {
            row.extend(cluster.load(proposal, broker.id, measure).map(Value::from));
        }
        output.row(row);
    }
    output.note(match proposal.changed.is_empty() {
            true => "the current assignment already matches the plan: there is nothing to move".to_owned(),
            false => format!(
                "{} of {} partitions would change and {} would be copied; nothing was changed, add --execute to apply the plan",
                proposal.changed.len(),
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
    let mut output = reassign::move_replicas(client, wait_limit, pace, &cluster.state, &moves).await?;
    if pace.no_wait {
        output.note("after the moves, run `weir partition elect preferred --all` to balance leaders");
    } else if output.failed().is_ok() {
        balance::elect_leaders(client, &moves, &mut output.remarks).await;
    }
    Ok(output)
}

fn word(broker: &Broker) -> &'static str {
    match (broker.part, broker.total_bytes) {
        (Part::Shares, _) => "shares",
        (Part::Leaves, _) => "leaves",
        (Part::Stays, 0) => "down",
        (Part::Stays, _) => "cordoned",
    }
}
