//! `weir broker drain`: cordons brokers and moves all their replicas to other brokers.
//!
//! A drained broker can be removed permanently. Running the command again resumes an interrupted drain. `--cancel`
//! cancels the moves in progress and removes the cordons of the drain.

use admin::balance::{self, Balance};
use admin::client::Client;
use admin::cluster_state::{ClusterState, PartitionState, registered};
use admin::reassignments::throttle;
use admin::wait_limit::WaitLimit;
use wire::client::NamedPartition;

use crate::cli::DrainArgs;
use crate::commands::cluster::rebalance;
use crate::commands::partition::reassign;
use crate::output::Output;

pub(crate) async fn run(client: &Client, wait_limit: WaitLimit, args: &DrainArgs) -> Result<Output, String> {
    let mut state = ClusterState::read(client, None, None).await?;
    let ids = super::meant(&args.brokers, &state);
    if ids.is_empty() {
        let mut output = Output::new(&["broker"]);
        output.note("no broker matches: there is nothing to move");
        return Ok(output);
    }
    for id in &ids {
        // A broker that was unregistered by force still has its replicas.
        if args.cancel || state.replicas_of(*id).next().is_none() {
            registered(&state, *id)?;
        }
    }
    if args.cancel {
        state.add_moves(client).await?;
        return cancel(&client.clone().with_dry_run(args.preview.dry_run), &state, &ids).await;
    }
    let cluster = Balance::read(client, &ids).await?;
    let who = names_of(&ids);
    let proposal =
        cluster.drain().map_err(|why| format!("{who} cannot be drained: {}", why.full_message()))?;
    if !args.execute {
        return Ok(rebalance::show(&cluster, &proposal));
    }
    let mut open = Vec::new();
    for id in &ids {
        open.extend(balance::cordon(client, *id).await.err());
    }
    let mut output = rebalance::execute(client, wait_limit, &args.pace, &cluster, &proposal).await?;
    open.into_iter().for_each(|note| output.note(note));
    if !args.pace.no_wait && output.failed().is_ok() {
        balance::check_drained(client, &ids, &mut output.remarks).await?;
    }
    Ok(output)
}

pub(crate) fn names_of(ids: &[i32]) -> String {
    let ids: Vec<String> = ids.iter().map(i32::to_string).collect();
    format!("broker{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
}

pub(crate) async fn cancel(client: &Client, state: &ClusterState, ids: &[i32]) -> Result<Output, String> {
    let is_leaving = |p: &&PartitionState| ids.iter().any(|id| p.removing.contains(id));
    let leaving: Vec<NamedPartition> = state.partitions.iter().filter(is_leaving).map(|p| p.key()).collect();
    let mut output = reassign::cancel(client, state, &leaving).await?;
    if !throttle::clear_leftover(client, &mut output.remarks).await && !client.is_dry_run {
        output.note(
            "the throttle stays while replicas are moving; `weir partition reassign --verify` clears it",
        );
    }
    for id in ids {
        if let Err(why) = balance::revert_cordon(client, *id).await {
            output.failure(format!(
                "broker {id} may still be cordoned, so repeat this command when it is running: {}",
                why.full_message()
            ));
        }
    }
    if client.is_dry_run {
        output.note_dry_run();
        return Ok(output);
    }
    if output.failed().is_err() {
        return Ok(output);
    }
    let who = names_of(ids);
    output.note(format!(
        "{who} can accept replicas again, except on disks that were cordoned before the drain; \
         `weir cluster rebalance` redistributes the existing ones"
    ));
    Ok(output)
}
