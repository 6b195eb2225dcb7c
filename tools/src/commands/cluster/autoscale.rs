//! `weir cluster autoscale`: makes a StatefulSet follow the number of brokers that the balancer wants.
//!
//! ```text
//! more:   add pods; the balancer fills them
//! fewer:  annotate ─► cordon and drain the last broker ─► remove its pod when it is empty ─► unregister it
//! ```
//!
//! Each step follows from the StatefulSet and the cluster, so the process can restart at any time.

use std::fmt;

use admin::balance::plan::{Freedom, Goal};
use admin::balance::{self, Balance};
use admin::balancer::{self, Mode};
use admin::client::Client;
use admin::cluster_state::ClusterState;
use admin::reassignments::throttle::{self, Throttle};
use admin::reassignments::{self, log_dirs};
use admin::{Remarks, configs};
use metadata::balancer::{ENABLE, RATE};
use node::stateful_set::StatefulSet;

use crate::cli::AutoscaleArgs;
use crate::commands::broker;
use crate::output::Output;
use crate::progress::Progress;

/// What a step depends on, besides the brokers and partitions. The numbers count the pods of the StatefulSet.
#[derive(Clone, Copy)]
struct Pods {
    first_id: i32,
    present: i32,
    /// None while the load is unknown.
    wanted: Option<i32>,
    max: i32,
    draining: Option<i32>,
    /// No rollout and no maintenance is in progress.
    is_settled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Wait(&'static str),
    Grow { pods: i32 },
    Drain(i32),
    CancelDrain(i32),
    Remove(i32),
    Unregister(i32),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Wait(why) => write!(f, "no change: {why}"),
            Step::Grow { pods } => write!(f, "growing to {pods} pods"),
            Step::Drain(id) => write!(f, "draining broker {id}"),
            Step::CancelDrain(id) => write!(f, "cancelling the drain of broker {id}"),
            Step::Remove(id) => write!(f, "removing the empty broker {id}"),
            Step::Unregister(id) => write!(f, "unregistering broker {id}"),
        }
    }
}

pub(super) async fn run(client: &Client, args: &AutoscaleArgs) -> Result<Output, String> {
    if args.min > args.max {
        return Err("--min is above --max".to_owned());
    }
    let mut output = Output::new(&["step"]);
    if client.is_dry_run {
        output.row(vec![Box::pin(round(client, args)).await?.to_string().into()]);
        return Ok(output);
    }
    // Cancellation is safe: the next process derives its step from the state.
    tokio::select! {
        biased;
        signal = host::real::until_stopped() => {
            signal.map_err(|error| format!("cannot install signal handlers: {error}"))?;
        }
        () = Box::pin(follow(client, args)) => {}
    }
    Ok(output)
}

async fn follow(client: &Client, args: &AutoscaleArgs) {
    let clock = client.host.clock();
    let mut progress = Progress::new(clock, "brokers", None);
    let mut last = String::new();
    loop {
        let message = match Box::pin(round(client, args)).await {
            Ok(step) => step.to_string(),
            Err(why) => format!("cannot scale now: {why}"),
        };
        if message != last {
            progress.say(&message);
            last = message;
        }
        clock.sleep(args.interval).await;
    }
}

async fn round(client: &Client, args: &AutoscaleArgs) -> Result<Step, String> {
    let set = StatefulSet::read(&client.host, &args.stateful_set).await.map_err(|error| error.to_string())?;
    let status = balancer::status(client).await?;
    let is_paused = status.mode != Mode::Balance;
    if is_paused && set.draining().is_none() {
        return Ok(Step::Wait("weir.balancer.mode is not balance, so new brokers would stay empty"));
    }
    let mut state = ClusterState::without_configs(client, None).await?;
    state.add_reassignments(client).await?;
    let others = state.brokers.range(..set.first_id()).count() as i32;
    let pods_for = |brokers: u32| (brokers.clamp(args.min.into(), args.max.into()) as i32 - others).max(0);
    let pods = Pods {
        first_id: set.first_id(),
        present: set.replicas(),
        // A pause cancels the drain, whose cordon and throttle would otherwise stay.
        wanted: if is_paused { Some(set.replicas()) } else { status.wanted_brokers.map(pods_for) },
        max: pods_for(u32::MAX),
        draining: set.draining(),
        is_settled: set.is_settled() && status.maintenance.is_empty(),
    };
    let step = decide(pods, &state);
    if !client.is_dry_run {
        Box::pin(take(client, &set, &state, step)).await.map_err(|why| format!("{step}: {why}"))?;
    }
    Ok(step)
}

fn decide(pods: Pods, state: &ClusterState) -> Step {
    let last = pods.first_id + pods.present - 1;
    let is_empty = |id: i32| state.replicas_of(id).next().is_none();
    let has_no_pod = |id: &i32| (last + 1..pods.first_id + pods.max).contains(id);
    match state.brokers.keys().copied().rfind(has_no_pod) {
        // Another tool has lowered the number of pods. The broker's volume still has the records.
        Some(id) if !is_empty(id) => return Step::Grow { pods: id - pods.first_id + 1 },
        Some(id) if state.is_up(id) => return Step::Wait("a removed broker is still stopping"),
        // This also ends its cordon, so it must precede the next growth.
        Some(id) => return Step::Unregister(id),
        None => {}
    }
    let Some(wanted) = pods.wanted else { return Step::Wait("the load is not measured yet") };
    let is_one_down = state.brokers.keys().any(|id| *id != last && !state.is_up(*id));
    match pods.draining {
        _ if wanted > pods.present => Step::Grow { pods: wanted },
        Some(id) if id != last || wanted >= pods.present || is_one_down => Step::CancelDrain(id),
        _ if wanted == pods.present => Step::Wait("the cluster has the wanted number of brokers"),
        _ if is_one_down => Step::Wait("no broker is removed while another is down"),
        _ if !pods.is_settled => Step::Wait("no broker is removed during a rollout or a maintenance"),
        Some(_) if is_empty(last) => Step::Remove(last),
        None if state.partitions.iter().any(|p| p.is_moving()) => {
            Step::Wait("other replicas are still moving")
        }
        _ => Step::Drain(last),
    }
}

async fn take(client: &Client, set: &StatefulSet, state: &ClusterState, step: Step) -> Result<(), String> {
    let pods = match step {
        Step::Wait(_) => return Ok(()),
        Step::Unregister(id) => return broker::unregister_one(client, id).await,
        Step::Drain(id) => return Box::pin(drain(client, set, id)).await,
        Step::Grow { pods } => pods,
        Step::CancelDrain(id) => {
            if state.brokers.contains_key(&id) {
                broker::drain::cancel(client, state, &[id]).await?.failed()?;
            }
            set.replicas()
        }
        Step::Remove(id) => {
            Box::pin(finish_drain(client, state, id)).await?;
            set.replicas() - 1
        }
    };
    let draining = set.draining().filter(|_| matches!(step, Step::Grow { .. }));
    set.update(pods, draining).await.map_err(|error| error.to_string())
}

/// Starts the missing moves. It changes nothing unless every replica can move within its rack.
async fn drain(client: &Client, set: &StatefulSet, id: i32) -> Result<(), String> {
    let mut cluster = Balance::read(client, &[id]).await?;
    if let Some(p) = cluster.state.replicas_of(id).find(|p| p.replicas.len() < p.min_isr) {
        return Err(format!(
            "{p} has fewer replicas than min.insync.replicas, so a move would stop its producers"
        ));
    }
    let enabled = configs::of_all_topics(client, ENABLE).await?;
    for partition in &mut cluster.loads.layout.partitions {
        let opts_out =
            enabled.get(&partition.key.0).is_some_and(|value| value.trim().eq_ignore_ascii_case("false"));
        partition.freedom = if opts_out { Freedom::Fixed } else { Freedom::SameRacks };
    }
    let proposal = cluster.drain()?;
    if let Some(obstacle) = proposal.plan.obstacles.iter().find(|obstacle| obstacle.goal == Goal::Replicas) {
        return Err(obstacle.to_string());
    }
    if let Some(full) = cluster.overfilled(&proposal) {
        return Err(format!("the replicas would fill the disks of broker {full}"));
    }
    if set.draining().is_none() {
        set.update(set.replicas(), Some(id)).await.map_err(|error| error.to_string())?;
    }
    if cluster.state.is_up(id) {
        balance::cordon(client, id).await?;
    }
    if proposal.changed.is_empty() {
        return Ok(());
    }
    let rate = configs::of_any_broker(client, RATE).await?;
    if let Some(rate) = rate.and_then(|rate| rate.parse::<u64>().ok()) {
        Throttle::new(&cluster.state, &proposal.changed).set(client, &cluster.state, rate).await?;
    }
    log_dirs::assign(client, &proposal.placed).await?;
    let refused = reassignments::redirect(client, &cluster.state, &proposal.changed).await?;
    refused.into_values().next().map_or(Ok(()), |why| Err(why.into()))
}

/// Clears the throttle, and makes sure that the broker is empty and stays so.
async fn finish_drain(client: &Client, state: &ClusterState, id: i32) -> Result<(), String> {
    if state.is_up(id) {
        balance::cordon(client, id).await?;
    }
    let mut remarks = Remarks::default();
    if !throttle::clear_leftover(client, &mut remarks).await {
        return Err("the throttle of the drain can be cleared only when no replica is moving".to_owned());
    }
    balance::check_drained(client, &[id], &mut remarks).await?;
    remarks.failures.pop().map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use admin::cluster_state::{BrokerState, PartitionState};

    use super::*;

    const SHRINKING: Pods =
        Pods { first_id: 100, present: 3, wanted: Some(2), max: 5, draining: None, is_settled: true };
    const DRAINING: Pods = Pods { draining: Some(102), ..SHRINKING };

    /// The step in a cluster of the brokers 100 to 102.
    fn step(pods: Pods, replica: i32, down: &[i32]) -> Step {
        let broker = |id| {
            (id, BrokerState { host: String::new(), port: 0, rack: None, is_fenced: down.contains(&id) })
        };
        let partitions = vec![PartitionState { replicas: vec![replica], ..Default::default() }];
        decide(pods, &ClusterState { brokers: (100..=102).map(broker).collect(), partitions })
    }

    #[test]
    fn a_broker_is_removed_only_after_a_drain_has_emptied_it() {
        assert_eq!([step(SHRINKING, 100, &[]), step(DRAINING, 102, &[])], [Step::Drain(102); 2]);
        assert_eq!(step(DRAINING, 100, &[]), Step::Remove(102));
        let removed = Pods { present: 2, ..SHRINKING };
        assert_eq!(step(removed, 100, &[102]), Step::Unregister(102));
        assert_eq!(step(removed, 102, &[102]), Step::Grow { pods: 3 });
    }

    #[test]
    fn a_failure_a_rollout_or_an_unknown_load_prevents_a_removal() {
        let steps = [
            step(SHRINKING, 100, &[101]),
            step(Pods { is_settled: false, ..DRAINING }, 100, &[]),
            step(Pods { wanted: None, ..DRAINING }, 100, &[]),
        ];
        assert!(steps.iter().all(|step| matches!(step, Step::Wait(_))), "{steps:?}");
        assert_eq!(step(DRAINING, 100, &[101]), Step::CancelDrain(102));
    }

    #[test]
    fn a_higher_load_adds_pods_and_cancels_the_drain() {
        assert_eq!(step(Pods { wanted: Some(3), ..DRAINING }, 102, &[]), Step::CancelDrain(102));
        assert_eq!(step(Pods { wanted: Some(5), ..DRAINING }, 102, &[101]), Step::Grow { pods: 5 });
    }
}
