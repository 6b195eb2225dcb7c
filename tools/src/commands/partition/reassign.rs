//! `weir partition reassign`: plans, executes, verifies and cancels reassignments.
//!
//! ```text
//! topics, brokers ─ plan ─┐
//! file ───────────────────┴─ Assignment ─ show | verify | cancel | execute
//!
//! execute: set log_dirs and throttle ─ start the moves ─ follow (ListPartitionReassignments, bytes copied)
//! ```

use std::collections::BTreeSet;

use admin::balance::plan::Broker;
use admin::balance::spread::{self, TooFewBrokers};
use admin::client::Client;
use admin::cluster_state::{ClusterState, PartitionState, registered};
use admin::reassignments::log_dirs::Placed;
use admin::reassignments::throttle::{self, Throttle};
use admin::reassignments::{self, Assignment, alter, refuse_down};
use admin::replica_sizes::{self, MoveCost};
use admin::wait_limit::WaitLimit;
use admin::words::format_bytes;
use protocol::Str;
use serde_json::Value;
use wire::client::NamedPartition;

use crate::cli::{MovePace, ReassignArgs};
use crate::output::Output;

pub(crate) mod file;
mod follow;
mod log_dirs;

pub(super) async fn run(
    client: &Client,
    wait_limit: WaitLimit,
    args: &ReassignArgs,
) -> Result<Output, String> {
    let mut state = ClusterState::read(client, None, None).await?;
    state.add_moves(client).await?;
    if args.list {
        return follow::moving(client, wait_limit, &state, None, args.wait).await;
    }
    if args.verify || args.cancel {
        let client = client.clone().with_dry_run(args.dry_run);
        let mut output = verify_or_cancel(&client, wait_limit, args, &state).await?;
        if args.dry_run {
            output.note_dry_run();
        }
        return Ok(output);
    }
    let (plan, placed) = planned(client, &state, args).await?;
    refuse_down(&state, &plan)?;
    let current: Assignment =
        plan.iter().filter_map(|(key, _)| Some((key.clone(), settled(&state, key)?))).collect();
    if let Some(path) = &args.save_current {
        file::write(client, path, &current, &[]).await?;
    }
    if let Some(path) = &args.save {
        file::write(client, path, &plan, &placed).await?;
    }
    let changed: Assignment =
        plan.iter().zip(&current).filter(|(new, old)| new != old).map(|(new, _)| new.clone()).collect();
    if !args.execute {
        let relocated = log_dirs::count_moves(client, &placed).await?;
        return show(client, &state, &changed, plan.len(), relocated).await;
    }
    refuse_company(&state, args.additional)?;
    execute(client, wait_limit, &args.pace, &state, &changed, &placed).await
}

/// Verifies or cancels the moves of a plan file or of the given topics.
async fn verify_or_cancel(
    client: &Client,
    wait_limit: WaitLimit,
    args: &ReassignArgs,
    state: &ClusterState,
) -> Result<Output, String> {
    let (planned, placed) = match &args.file {
        Some(path) => {
            let file = file::read(client, path).await?;
            let planned = file::assignment(&file)?;
            let placed = file::log_dirs(&file, &planned)?;
            (Some(planned), placed)
        }
        None => (None, Vec::new()),
    };
    let wanted: Vec<NamedPartition> = match &planned {
        Some(planned) => planned.iter().map(|(key, _)| key.clone()).collect(),
        None => named(client, state, args).await?,
    };
    let is_there = |key: &NamedPartition| state.partition(&key.0, key.1).is_some();
    let is_for_all = args.topics.is_empty() && args.file.is_none() && args.topics_to_move_json_file.is_none();
    let mut topics: BTreeSet<Str> =
        wanted.iter().filter(|key| is_there(key)).map(|(topic, _)| topic.clone()).collect();
    if !args.cancel {
        let wanted = Some((wanted, planned));
        let mut output = follow::moving(client, wait_limit, state, wanted, args.wait).await?;
        let is_moving = log_dirs::follow(client, wait_limit, &placed, args.wait, &mut output).await?;
        if !args.preserve_throttles && !is_moving {
            if is_for_all {
                topics = throttle::throttled_topics(client, &mut output.remarks).await;
            }
            throttle::clear_if_done(client, topics.iter(), &mut output.remarks).await;
        }
        return Ok(output);
    }
    let mut output = cancel(client, state, &wanted).await?;
    let stay = log_dirs::cancel(client, &placed).await?;
    if stay > 0 {
        output.note(format!("cancelled moves between log directories: {stay}"));
    }
    if !args.preserve_throttles && output.failed().is_ok() {
        throttle::clear(client, topics.iter(), &mut output.remarks).await;
    }
    Ok(output)
}

/// The replicas of the partition after any running reassignment completes.
fn settled(state: &ClusterState, (topic, index): &NamedPartition) -> Option<Vec<i32>> {
    state.partition(topic, *index).map(PartitionState::target_replicas)
}

/// The partitions of the given topics. `--verify` and `--cancel` accept missing topics, because a topic may be deleted
/// during its move.
async fn named(
    client: &Client,
    state: &ClusterState,
    args: &ReassignArgs,
) -> Result<Vec<NamedPartition>, String> {
    let mut topics = match &args.topics_to_move_json_file {
        Some(path) => file::topics(&file::read(client, path).await?)?,
        None => args.topics.clone(),
    };
    if args.verify || args.cancel {
        let exists = |text: &String| {
            let name = text.split(':').next().unwrap_or_default();
            state.partitions.iter().any(|p| p.topic == *name)
        };
        let all = topics.len();
        topics.retain(exists);
        if topics.is_empty() && all > 0 {
            return Ok(Vec::new());
        }
    }
    Ok(super::read(client, &topics, super::Detail::Metadata)
        .await?
        .partitions
        .iter()
        .map(PartitionState::key)
        .collect())
}

/// Reads the plan and its log directories from the file, or computes a new plan.
async fn planned(
    client: &Client,
    state: &ClusterState,
    args: &ReassignArgs,
) -> Result<(Assignment, Vec<Placed>), String> {
    let known = |ids: &[i32]| ids.iter().try_for_each(|id| registered(state, *id).map(drop));
    if let Some(path) = &args.file {
        let file = file::read(client, path).await?;
        let plan = file::assignment(&file)?;
        for ((topic, index), replicas) in &plan {
            known(replicas)?;
            if state.partition(topic, *index).is_none() {
                return Err(format!(
                    "{}: partition {topic}-{index} does not exist; see `weir partition list`",
                    path.display()
                ));
            }
        }
        let log_dirs = file::log_dirs(&file, &plan)?;
        return Ok((plan, log_dirs));
    }
    known(&args.brokers)?;
    let is_candidate = |id: i32| match args.brokers.is_empty() {
        true => !state.brokers[&id].is_fenced,
        false => args.brokers.contains(&id),
    };
    let rack = |id: &i32| state.brokers[id].rack.clone().filter(|_| !args.disable_rack_aware);
    let candidates: Vec<Broker> = state
        .brokers
        .keys()
        .filter(|id| is_candidate(**id))
        .map(|id| Broker { id: *id, rack: rack(id), ..Broker::default() })
        .collect();
    let keys = named(client, state, args).await?;
    let current: Vec<Vec<i32>> = keys.iter().map(|key| settled(state, key).unwrap_or_default()).collect();
    let new = spread_over(&current, &candidates, args.replication_factor)?;
    Ok((keys.into_iter().zip(new).collect(), Vec::new()))
}

fn spread_over(
    current: &[Vec<i32>],
    brokers: &[Broker],
    factor: Option<usize>,
) -> Result<Vec<Vec<i32>>, String> {
    spread::plan(current, brokers, factor).map_err(|TooFewBrokers { replicas }| {
        format!(
            "cannot place {replicas} replicas on {} broker(s); list more brokers in --brokers, or lower \
             --replication-factor",
            brokers.len()
        )
    })
}

/// Raises the replication factor of a topic using live brokers. Returns once the reassignment has started.
pub(crate) async fn replicate(client: &Client, topic: &str, replicas: usize) -> Result<(), String> {
    let mut state = ClusterState::read(client, Some(&[topic.to_owned()]), None).await?;
    state.add_reassignments(client).await?;
    let alive = state.brokers.iter().filter(|(_, broker)| !broker.is_fenced);
    let candidates: Vec<Broker> = alive
        .map(|(id, broker)| Broker { id: *id, rack: broker.rack.clone(), ..Broker::default() })
        .collect();
    let settled = state.partitions.iter().filter_map(|p| Some((p.key(), settled(&state, &p.key())?)));
    let (keys, current): (Vec<NamedPartition>, Vec<Vec<i32>>) =
        settled.filter(|(_, present)| present.len() < replicas).unzip();
    let new = spread_over(&current, &candidates, Some(replicas))?;
    match reassignments::start(client, &keys.into_iter().zip(new).collect()).await?.into_values().next() {
        Some(why) => Err(why.into()),
        None => Ok(()),
    }
}

/// The brokers that get a new replica.
fn added(p: &PartitionState, new: &[i32]) -> Vec<i32> {
    new.iter().copied().filter(|id| !p.replicas.contains(id)).collect()
}

async fn show(
    client: &Client,
    state: &ClusterState,
    changed: &Assignment,
    partitions: usize,
    relocated: usize,
) -> Result<Output, String> {
    let leaders: BTreeSet<(i32, NamedPartition)> = changed
        .iter()
        .filter_map(|(key, _)| Some((state.partition(&key.0, key.1)?.leader?, key.clone())))
        .collect();
    let sizes = replica_sizes::read(client, &leaders).await;
    let mut output = Output::new(&["topic", "partition", "replicas", "new_replicas", "copied_bytes"])
        .with_optional(&["saved_bytes"]);
    let mut total = MoveCost::default();
    for (key, new) in changed {
        let Some(p) = state.partition(&key.0, key.1) else { continue };
        let size = p.leader.and_then(|leader| sizes.get(&(leader, key.clone())));
        let cost = size.map(|size| size.cost_of(added(p, new).len()));
        total += cost.unwrap_or_default();
        let mut row = vec![
            key.0.as_str().into(),
            key.1.into(),
            p.replicas.clone().into(),
            new.clone().into(),
            cost.map(|cost| cost.copied_bytes).into(),
        ];
        if size.is_some_and(|size| size.tier.is_some()) {
            row.push(cost.map(|cost| cost.saved_bytes).into());
        }
        output.row(row);
    }
    if relocated > 0 {
        output.note(format!("{relocated} replica(s) would move to another log directory of their broker"));
    }
    output.note(match changed.is_empty() {
        true if relocated > 0 => "nothing was changed, add --execute to apply the plan".to_owned(),
        true => format!("all {partitions} partitions already match the plan: there is nothing to move"),
        false => format!(
            "{} of {partitions} partitions would change and {} would be copied; nothing was changed, add --execute to apply the plan",
            changed.len(),
            format_bytes(total.copied_bytes)
        ),
    });
    output.remarks.notes.extend(total.savings());
    if sizes.len() < changed.len() {
        let count = changed.len() - sizes.len();
        output.note(format!("the size of {count} partition(s) is unknown, so more may be copied"));
    }
    Ok(output)
}

fn refuse_company(state: &ClusterState, additional: bool) -> Result<(), String> {
    let mut under_way = state.partitions.iter().filter(|p| p.is_moved_by_operator());
    match under_way.next() {
        Some(one) if !additional => Err(format!(
            "other reassignments are in progress (e.g. {one}): wait for them with `weir partition reassign \
             --list --wait`, or use --additional"
        )),
        _ => Ok(()),
    }
}

/// Executes the moves, with a throttle for their duration if requested.
pub(crate) async fn execute(
    client: &Client,
    wait_limit: WaitLimit,
    pace: &MovePace,
    state: &ClusterState,
    changed: &Assignment,
    placed: &[Placed],
) -> Result<Output, String> {
    reassignments::log_dirs::assign(client, placed).await?;
    let throttle = Throttle::new(state, changed);
    let Some(bytes_per_second) = pace.throttle else {
        let (output, _) = carry_out(client, wait_limit, pace, state, changed, placed).await?;
        return Ok(output);
    };
    let stays = |why: String| format!("{why}; `weir partition reassign --verify` clears the throttle");
    throttle.set(client, state, bytes_per_second).await.map_err(|why| stays(why.into()))?;
    throttle::set_for_log_dirs(client, placed, bytes_per_second).await.map_err(|why| stays(why.into()))?;
    let carried_out = carry_out(client, wait_limit, pace, state, changed, placed).await;
    let (mut output, is_moving) = carried_out.map_err(stays)?;
    throttle.end(client, is_moving, &mut output.remarks).await;
    Ok(output)
}

/// Executes the moves. Also returns whether replicas are still moving between log directories.
async fn carry_out(
    client: &Client,
    wait_limit: WaitLimit,
    pace: &MovePace,
    state: &ClusterState,
    changed: &Assignment,
    placed: &[Placed],
) -> Result<(Output, bool), String> {
    let refused = reassignments::redirect(client, state, changed).await?;
    let begun: Assignment = changed.iter().filter(|(key, _)| !refused.contains_key(key)).cloned().collect();
    let mut output = match pace.no_wait {
        true => follow::begun(state, &begun),
        false => follow::until_done(client, wait_limit, state, &begun).await?,
    };
    refused.into_values().for_each(|why| output.failure(why));
    let is_moving = log_dirs::follow(client, wait_limit, placed, !pace.no_wait, &mut output).await?;
    if changed.is_empty() && placed.is_empty() {
        output.note("all partitions already match the plan: there is nothing to move");
    }
    Ok((output, is_moving))
}

pub(crate) async fn cancel(
    client: &Client,
    state: &ClusterState,
    wanted: &[NamedPartition],
) -> Result<Output, String> {
    let is_moving = |key: &&NamedPartition| {
        let p = state.partition(&key.0, key.1);
        p.is_some_and(PartitionState::is_moving)
    };
    let targets: Vec<_> = wanted.iter().filter(is_moving).map(|key| (key.clone(), None)).collect();
    let refused = alter(client, &targets).await?;
    let mut output = Output::new(&["topic", "partition", "cancelled"]);
    for (key, _) in &targets {
        let is_cancelled = !refused.contains_key(key);
        output.row(vec![key.0.as_str().into(), key.1.into(), is_cancelled.into()]);
    }
    if targets.is_empty() {
        output.note("none of these partitions is being reassigned: there is nothing to cancel");
    }
    if targets.iter().any(|(key, _)| state.partition(&key.0, key.1).is_some_and(|p| p.is_moved_by_balancer)) {
        output.note(
            "the balancer starts its own moves again; to prevent that, use `weir cluster maintenance`, or set \
             weir.balancer.enable=false for the topic",
        );
    }
    refused.into_values().for_each(|why| output.failure(why));
    Ok(output)
}

/// The output row of one move.
fn row(key: &NamedPartition, replicas: &[i32], target: &[i32], state: &'static str) -> Vec<Value> {
    vec![key.0.as_str().into(), key.1.into(), replicas.to_vec().into(), target.to_vec().into(), state.into()]
}
