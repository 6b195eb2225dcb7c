//! `weir broker drain`: cordons brokers and moves all their replicas to other brokers.
//!
//! A drained broker can be removed permanently. Running the command again resumes an interrupted drain. `--cancel`
//! cancels the moves in progress and uncordons the brokers.

use admin::client::Client;
use admin::cluster_state::{ClusterState, PartitionState};
use admin::patience::Patience;
use wire::client::NamedPartition;

use crate::cli::{DrainArgs, EntityKind};
use crate::commands::cluster::rebalance::Balance;
use crate::commands::cluster::rebalance::plan;
use crate::commands::config;
use crate::commands::partition::reassign;
use crate::output::Output;

const CORDONED: &str = "cordoned.log.dirs";
const ALL: &str = "*";

pub(super) async fn run(client: &Client, patience: Patience, args: &DrainArgs) -> Result<Output, String> {
    let state = ClusterState::read(client, None, None).await?;
    let ids = super::meant(&args.brokers, &state);
    if ids.is_empty() {
        let mut output = Output::new(&["broker"]);
        output.note("no broker matches: there is nothing to move");
        return Ok(output);
    }
    for id in &ids {
        super::registered(&state, *id)?;
    }
    let cluster = Balance::read(client, &ids).await?;
    if args.cancel {
        return cancel(client, &cluster.state, &ids).await;
    }
    let who = names_of(&ids);
    let new = plan::drain(&cluster.loads.brokers, &cluster.loads.partitions);
    let new = new.map_err(|obstacle| format!("{who} cannot be drained: {}", cluster.explain(&obstacle)))?;
    let changed = cluster.changed(&new);
    if !args.execute {
        let mut output = cluster.show(&new);
        cluster.note_cost(&mut output, &changed);
        return Ok(output);
    }
    let mut open = Vec::new();
    for id in &ids {
        let cordoned = cordon(client, *id, Some(ALL)).await;
        open.extend(
            cordoned.err().map(|why| format!("new topics may still get replicas on broker {id}: {why}")),
        );
    }
    let mut output = cluster.execute(client, patience, &args.pace, &changed).await?;
    open.into_iter().for_each(|note| output.note(note));
    if !args.pace.no_wait && output.failed().is_ok() {
        tell_what_is_left(client, &ids, &mut output).await?;
    }
    Ok(output)
}

fn names_of(ids: &[i32]) -> String {
    let ids: Vec<String> = ids.iter().map(i32::to_string).collect();
    format!("broker{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
}

/// Cordons the broker with `ALL`, or uncordons it with `None`.
async fn cordon(client: &Client, id: i32, dirs: Option<&str>) -> Result<(), String> {
    config::change(client, EntityKind::Broker, &id.to_string(), &[(CORDONED, dirs)]).await
}

async fn tell_what_is_left(client: &Client, ids: &[i32], output: &mut Output) -> Result<(), String> {
    let state = ClusterState::read(client, None, None).await?;
    for id in ids {
        let mut left = state.replicas_of(*id);
        match left.next() {
            None => output.note(format!(
                "broker {id} has no replicas left: stop it and run `weir broker unregister {id}`, or run \
                 `weir broker drain {id} --cancel` to let it accept replicas again"
            )),
            Some(one) => output.failure(format!(
                "broker {id} received {} replicas during the drain (e.g. {one}); run the command again to move them",
                left.count() + 1
            )),
        }
    }
    Ok(())
}

async fn cancel(client: &Client, state: &ClusterState, ids: &[i32]) -> Result<Output, String> {
    let is_leaving = |p: &&PartitionState| ids.iter().any(|id| p.removing.contains(id));
    let leaving: Vec<NamedPartition> = state.partitions.iter().filter(is_leaving).map(|p| p.key()).collect();
    let mut output = reassign::cancel(client, state, &leaving).await?;
    for id in ids {
        cordon(client, *id, None).await?;
    }
    let who = names_of(ids);
    output.note(format!(
        "{who} can accept replicas again; `weir cluster rebalance` redistributes the existing ones"
    ));
    Ok(output)
}
