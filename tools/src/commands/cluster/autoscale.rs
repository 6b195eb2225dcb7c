//! Keeps the pods of a StatefulSet within their limits, and at the number of brokers that the balancer wants.
//!
//! ```text
//! more:   add pods; the balancer fills them
//! fewer:  annotate ─► cordon and drain the last brokers ─► remove their pods when they are empty ─► unregister them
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

/// The fewest and the most brokers of the cluster.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) min: i32,
    pub(super) max: i32,
    /// The number of brokers outside the StatefulSet. None to count them.
    pub(super) others: Option<i32>,
}

/// What a step depends on, besides the brokers and partitions. The numbers count the pods of the StatefulSet.
#[derive(Clone, Copy)]
struct Pods<'a> {
    name: &'a str,
    first_id: i32,
    present: i32,
    /// None while the load is unknown.
    wanted: Option<i32>,
    max: i32,
    draining: Option<i32>,
    /// No rollout and no maintenance is in progress.
    is_settled: bool,
}

/// A drain, its end and a removal apply to the broker with this id and to those after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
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

/// The result of one round.
pub(super) struct Round {
    pub(super) step: Step,
    /// The pods are within their limits, and no removed broker is left.
    pub(super) is_within_limits: bool,
}

pub(super) async fn run(client: &Client, args: &AutoscaleArgs) -> Result<Output, String> {
    if args.min > args.max {
        return Err("--min is above --max".to_owned());
    }
    let limits = Limits { min: args.min.into(), max: args.max.into(), others: None };
    let step = async || {
        Ok::<_, String>(
            Box::pin(round(client, &read_set(client, &args.stateful_set).await?, limits)).await?.step,
        )
    };
    let mut output = Output::new(&["step"]);
    if client.is_dry_run {
        output.row(vec![step().await?.to_string().into()]);
        return Ok(output);
    }
    let follow = async {
        let (mut progress, mut last) = (Progress::new(client.host.clock(), "brokers", None), String::new());
        loop {
            let message =
                step().await.map_or_else(|why| format!("cannot scale now: {why}"), |it| it.to_string());
            if message != last {
                progress.say(&message);
                last = message;
            }
            client.host.clock().sleep(args.interval).await;
        }
    };
    until_signal(Box::pin(follow)).await.map(|()| output)
}

pub(super) async fn until_signal(work: impl Future<Output = ()>) -> Result<(), String> {
    // Cancellation is safe: the next process derives its step from the state.
    tokio::select! {
        biased;
        signal = host::real::until_stopped() => {
            signal.map(drop).map_err(|error| format!("cannot install signal handlers: {error}"))
        }
        () = work => Ok(()),
    }
}

pub(super) async fn find_set(client: &Client, name: &str) -> Result<Option<StatefulSet>, String> {
    StatefulSet::find(&client.host, name).await.map_err(|error| error.to_string())
}

pub(super) async fn read_set(client: &Client, name: &str) -> Result<StatefulSet, String> {
    find_set(client, name).await?.ok_or_else(|| format!("the StatefulSet {name} does not exist"))
}

pub(super) async fn round(client: &Client, set: &StatefulSet, limits: Limits) -> Result<Round, String> {
    // A new cluster, or one that is down, may need these pods before it responds.
    if let Some(pods) = limits.others.map(|others| limits.min - others).filter(|pods| *pods > set.replicas())
    {
        if !client.is_dry_run {
            set.update(pods, set.draining()).await.map_err(|error| error.to_string())?;
        }
        return Ok(Round { step: Step::Grow { pods }, is_within_limits: false });
    }
    let mut state = ClusterState::without_configs(client, None).await?;
    state.add_reassignments(client).await?;
    let others = limits.others.unwrap_or(state.brokers.range(..set.first_id()).count() as i32);
    let pods_for = |brokers: i32| (brokers.clamp(limits.min, limits.max) - others).max(0);
    let allowed = pods_for(set.replicas() + others);
    let mut pods = Pods {
        name: set.name(),
        first_id: set.first_id(),
        present: set.replicas(),
        wanted: Some(allowed),
        max: pods_for(i32::MAX),
        draining: set.draining(),
        is_settled: set.is_settled(),
    };
    if allowed == pods.present && limits.min < limits.max {
        let status = balancer::status(client).await?;
        pods.is_settled &= status.maintenance.is_empty();
        // In another mode, new brokers would stay empty. A drain is then cancelled, with its cordon and its throttle.
        if status.mode == Mode::Balance {
            pods.wanted =
                status.wanted_brokers.map(|brokers| pods_for(brokers.try_into().unwrap_or(i32::MAX)));
        }
    }
    let step = decide(pods, &state);
    if !client.is_dry_run {
        Box::pin(take(client, set, &state, pods, step)).await.map_err(|why| format!("{step}: {why}"))?;
    }
    Ok(Round { step, is_within_limits: allowed == pods.present && without_pod(pods, &state).is_none() })
}

/// The last registered broker of the StatefulSet whose pod was removed.
fn without_pod(pods: Pods<'_>, state: &ClusterState) -> Option<i32> {
    let mut later = state.brokers.range(pods.first_id + pods.present..);
    let is_of_set = |id: i32, host: &str| {
        id < pods.first_id + pods.max || host.starts_with(&format!("{}-{id}.", pods.name))
    };
    later.rfind(|(id, broker)| is_of_set(**id, &broker.host)).map(|(id, _)| *id)
}

fn decide(pods: Pods<'_>, state: &ClusterState) -> Step {
    let is_empty = |id: i32| state.replicas_of(id).next().is_none();
    match without_pod(pods, state) {
        // Another tool has lowered the number of pods. The broker's volume still has the records.
        Some(id) if !is_empty(id) => return Step::Grow { pods: id - pods.first_id + 1 },
        Some(id) if state.is_up(id) => return Step::Wait("a removed broker is still stopping"),
        // This also ends its cordon, so it must precede the next growth.
        Some(id) => return Step::Unregister(id),
        None => {}
    }
    let Some(wanted) = pods.wanted else { return Step::Wait("the load is not measured yet") };
    // Brokers beyond the limit leave together, so that no replica moves twice. The load removes one at a time.
    let leaving = pods.first_id + pods.max.min(pods.present - 1)..=pods.first_id + pods.present - 1;
    let first = *leaving.start();
    let is_one_down = state.brokers.keys().any(|id| !leaving.contains(id) && !state.is_up(*id));
    match pods.draining {
        _ if wanted > pods.present => Step::Grow { pods: wanted },
        Some(id) if id != first || wanted >= pods.present || is_one_down => Step::CancelDrain(id),
        _ if wanted == pods.present => Step::Wait("the cluster has the wanted number of brokers"),
        _ if is_one_down => Step::Wait("no broker is removed while another is down"),
        // A leaving broker that cannot start would block the rollout for ever.
        _ if !pods.is_settled && (pods.present <= pods.max || leaving.clone().all(|id| state.is_up(id))) => {
            Step::Wait("no broker is removed during a rollout or a maintenance")
        }
        Some(_) if (first..=*leaving.end()).all(is_empty) => Step::Remove(first),
        None if state
            .partitions
            .iter()
            .any(|p| p.is_moving() && !p.adding.iter().any(|id| leaving.contains(id))) =>
        {
            Step::Wait("other replicas are still moving")
        }
        _ => Step::Drain(first),
    }
}

async fn take(
    client: &Client,
    set: &StatefulSet,
    state: &ClusterState,
    pods: Pods<'_>,
    step: Step,
) -> Result<(), String> {
    let registered = |first: i32| -> Vec<i32> {
        (first..pods.first_id + pods.present).filter(|id| state.brokers.contains_key(id)).collect()
    };
    let (count, draining) = match step {
        Step::Wait(_) => return Ok(()),
        Step::Unregister(id) => return broker::unregister_one(client, id).await,
        Step::Drain(first) => {
            return Box::pin(drain(client, set, first, &registered(first), pods.present > pods.max)).await;
        }
        Step::Grow { pods } => (pods, set.draining()),
        Step::CancelDrain(first) => {
            broker::drain::cancel(client, state, &registered(first)).await?.failed()?;
            (pods.present, None)
        }
        Step::Remove(first) => {
            Box::pin(finish_drain(client, state, &registered(first))).await?;
            (first - pods.first_id, None)
        }
    };
    set.update(count, draining).await.map_err(|error| error.to_string())
}

/// Starts the missing moves. Unless an operator has lowered the limit, it changes nothing if a replica would have to
/// leave its rack, or belongs to a topic that opts out.
async fn drain(
    client: &Client,
    set: &StatefulSet,
    first: i32,
    ids: &[i32],
    is_ordered: bool,
) -> Result<(), String> {
    let mut cluster = Balance::read(client, ids).await?;
    if !is_ordered {
        if let Some(p) = cluster.state.replicas_of(first).find(|p| p.replicas.len() < p.min_isr) {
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
    }
    let refused = |why: admin::AdminError| {
        format!("{} cannot be drained: {}", broker::drain::names_of(ids), why.full_message())
    };
    let proposal = cluster.drain().map_err(refused)?;
    if let Some(obstacle) = proposal.plan.obstacles.iter().find(|obstacle| obstacle.goal == Goal::Replicas) {
        return Err(obstacle.to_string());
    }
    if let Some(full) = cluster.overfilled(&proposal).filter(|_| !is_ordered) {
        return Err(format!("the replicas would fill the disks of broker {full}"));
    }
    if set.draining().is_none() {
        set.update(set.replicas(), Some(first)).await.map_err(|error| error.to_string())?;
    }
    cordon(client, &cluster.state, ids).await?;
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

async fn cordon(client: &Client, state: &ClusterState, ids: &[i32]) -> Result<(), String> {
    for id in ids.iter().filter(|id| state.is_up(**id)) {
        balance::cordon(client, *id).await?;
    }
    Ok(())
}

/// Clears the throttle, and makes sure that the brokers are empty and stay so.
async fn finish_drain(client: &Client, state: &ClusterState, ids: &[i32]) -> Result<(), String> {
    cordon(client, state, ids).await?;
    let mut remarks = Remarks::default();
    if !throttle::clear_leftover(client, &mut remarks).await {
        return Err("the throttle of the drain can be cleared only when no replica is moving".to_owned());
    }
    balance::check_drained(client, ids, &mut remarks).await?;
    remarks.failures.pop().map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use admin::cluster_state::{BrokerState, PartitionState};

    use super::*;

    const SHRINKING: Pods<'_> = Pods {
        name: "b",
        first_id: 100,
        present: 3,
        wanted: Some(2),
        max: 5,
        draining: None,
        is_settled: true,
    };
    const DRAINING: Pods<'_> = Pods { draining: Some(102), ..SHRINKING };

    /// The step in a cluster of the brokers 100 to 102.
    fn step(pods: Pods<'_>, replica: i32, down: &[i32]) -> Step {
        let broker = |id| {
            (
                id,
                BrokerState {
                    host: format!("b-{id}.nodes"),
                    port: 0,
                    rack: None,
                    is_fenced: down.contains(&id),
                },
            )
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
    fn the_brokers_beyond_a_lower_limit_leave_together() {
        let lowered = Pods { wanted: Some(1), max: 1, ..SHRINKING };
        let draining = Pods { draining: Some(101), ..lowered };
        assert_eq!([step(lowered, 100, &[]), step(draining, 102, &[102])], [Step::Drain(101); 2]);
        assert_eq!(step(Pods { is_settled: false, ..draining }, 100, &[102]), Step::Remove(101));
        assert_eq!(step(Pods { present: 1, ..lowered }, 100, &[102]), Step::Unregister(102));
        let foreign = Pods { name: "other", present: 1, ..lowered };
        assert!(matches!(step(foreign, 102, &[]), Step::Wait(_)), "they are no pods of this StatefulSet");
    }

    #[test]
    fn a_higher_load_adds_pods_and_cancels_the_drain() {
        assert_eq!(step(Pods { wanted: Some(3), ..DRAINING }, 102, &[]), Step::CancelDrain(102));
        assert_eq!(step(Pods { wanted: Some(5), ..DRAINING }, 102, &[101]), Step::Grow { pods: 5 });
    }
}
