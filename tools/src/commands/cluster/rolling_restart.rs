//! `weir cluster rolling-restart`: restarts nodes one at a time, each only when it is safe to stop.
//!
//! ```text
//! for each node:  safe? ──► run the command or prompt the operator ──► down ──► up ──► in sync ──► pause
//!                   └ wait while other nodes catch up
//! ```
//!
//! The order is recomputed before each step, because the active controller may have changed. A broker is in maintenance
//! until it is back, so that the balancer does not replace its replicas.

use std::process::{Command, Stdio};
use std::time::Duration;

use admin::balancer;
use admin::client::Client;
use admin::cluster_state::{self, ClusterState};
use admin::restarts::{self, ClusterNode, Danger, dangers};
use admin::wait_limit::{Deadline, WaitLimit};
use node::operator_command::until_ended;
use serde_json::Value;

use self::watch::Watch;
use crate::cli::{RollingRestartArgs, Target};
use crate::commands::broker::wait;
use crate::output::Output;
use crate::progress::Progress;

mod resume;
mod watch;

/// The balancer waits this long for a broker that does not return from its restart, or for `--timeout` if that is longer.
const MAINTENANCE_MIN: Duration = Duration::from_secs(3600);

pub(super) async fn run(
    client: &Client,
    wait_limit: WaitLimit,
    target: &Target,
    args: &RollingRestartArgs,
) -> Result<Output, String> {
    let (nodes, state) = read_cluster(client).await?;
    if let Some(absent) = args.nodes.iter().find(|id| !nodes.iter().any(|node| node.id == **id)) {
        let ids: Vec<String> = nodes.iter().map(|node| node.id.to_string()).collect();
        return Err(format!("node {absent} is not in the cluster; the nodes are {}", ids.join(", ")));
    }
    let is_wanted = |node: &&ClusterNode| args.nodes.is_empty() || args.nodes.contains(&node.id);
    let wanted: Vec<ClusterNode> = nodes.iter().filter(is_wanted).cloned().collect();
    let unreachable = watch::unreachable(client, &wanted).await;
    if args.dry_run {
        let mut output = show(&wanted, &nodes, &state, args.force);
        unreachable.into_iter().for_each(|why| output.failure(why));
        return Ok(output);
    }
    refuse_hopeless(&wanted, &nodes, &state, args.force)?;
    if let Some(why) = unreachable {
        return Err(format!("nothing was restarted: {why}"));
    }
    if let Some(command) = &args.command {
        wanted.iter().try_for_each(|node| words(command, node).map(drop))?;
    }
    let left = wanted.iter().map(|node| node.id).collect();
    Ok(each(client, wait_limit, target, args, left).await)
}

/// Restarts the nodes one at a time. Completed nodes are shown even if a later one fails.
async fn each(
    client: &Client,
    wait_limit: WaitLimit,
    target: &Target,
    args: &RollingRestartArgs,
    mut left: Vec<i32>,
) -> Output {
    let clock = client.host.clock();
    let mut output = Output::new(&["node", "roles", "address", "seconds"]);
    let mut done = Vec::new();
    while !left.is_empty() {
        let begun = clock.now();
        let node = match one(client, wait_limit, args, &left).await {
            Ok(node) => node,
            Err(why) => {
                output.failure(explain(&why, &done, &resume::command(target, args, &left)));
                return output;
            }
        };
        left.retain(|id| *id != node.id);
        done.push(node.id);
        let seconds = (clock.now() - begun).as_millis() as f64 / 1000.0;
        output.row(vec![node.id.into(), node.roles().into(), node.address().into(), seconds.into()]);
        if !left.is_empty() {
            clock.sleep(args.pause).await;
        }
    }
    output.note(
        "every node is back and in sync; run `weir partition elect preferred --all` to balance leaders",
    );
    output
}

async fn read_cluster(client: &Client) -> Result<(Vec<ClusterNode>, ClusterState), String> {
    let state = ClusterState::read(client, None, None).await?;
    let nodes = restarts::read(client, &state.brokers).await?;
    Ok((nodes, state))
}

fn show(wanted: &[ClusterNode], nodes: &[ClusterNode], state: &ClusterState, force: bool) -> Output {
    let mut output = Output::new(&["step", "node", "roles", "address", "up", "safe"]);
    for (node, step) in wanted.iter().zip(1_u64..) {
        let dangers = dangers(nodes, state, node.id);
        let row: [Value; 6] = [
            step.into(),
            node.id.into(),
            node.roles().into(),
            node.address().into(),
            node.is_up.into(),
            dangers.is_empty().into(),
        ];
        output.row(row.to_vec());
        for danger in dangers {
            let message = format!("stopping node {}: {danger}", node.id);
            if is_accepted(&danger, force) { output.note(message) } else { output.failure(message) }
        }
    }
    output.note("nothing was restarted; omit --dry-run to restart the nodes");
    output
}

/// `--force` overrides only problems that waiting cannot resolve.
fn is_accepted(danger: &Danger, force: bool) -> bool {
    force && !danger.may_pass()
}

/// The first problem that blocks stopping a node.
fn obstacle(dangers: Vec<Danger>, force: bool) -> Option<Danger> {
    dangers.into_iter().find(|danger| !is_accepted(danger, force))
}

/// Reports permanent problems before the first node is stopped.
fn refuse_hopeless(
    wanted: &[ClusterNode],
    nodes: &[ClusterNode],
    state: &ClusterState,
    force: bool,
) -> Result<(), String> {
    let hopeless = |node: &ClusterNode| {
        let danger = dangers(nodes, state, node.id).into_iter().find(|danger| !danger.may_pass())?;
        Some(format!("nothing was restarted: with node {} stopped, {danger}", node.id))
    };
    match wanted.iter().find_map(hopeless) {
        Some(why) if !force => Err(why),
        _ => Ok(()),
    }
}

/// Restarts the next remaining node.
async fn one(
    client: &Client,
    wait_limit: WaitLimit,
    args: &RollingRestartArgs,
    left: &[i32],
) -> Result<ClusterNode, String> {
    let clock = client.host.clock();
    let node = until_safe(client, &wait_limit.deadline(clock.now()), left, args.force).await?;
    let mut progress = Progress::new(clock, format!("node {}, replicas in sync", node.id), None);
    let duration = wait_limit.timeout.unwrap_or_default().clamp(MAINTENANCE_MIN, balancer::MAINTENANCE_MAX);
    if node.is_broker
        && let Err(why) = balancer::begin_restart(client, &[node.id], duration).await
    {
        progress.say(&format!(
            "{node}: cannot begin its maintenance, so a long restart may move replicas: {why}"
        ));
    }
    let mut watch = Watch::new(client, &node).await?;
    let gone_within = match &args.command {
        Some(command) => {
            progress.say(&format!("{node}: restarting it"));
            run_command(client, &words(command, &node)?, &wait_limit.deadline(clock.now())).await?;
            wait_limit.deadline(clock.now())
        }
        None => {
            progress.say(&format!(
                "{node}: restart it now; this command continues when the node is back and in sync"
            ));
            // A manual restart has no default time limit.
            wait_limit.deadline_if_set(clock.now())
        }
    };
    if !watch.until_gone(&gone_within).await {
        return Err(format!(
            "{node} did not stop within {} s: check that the restart command restarts this node and waits for the restart",
            gone_within.limit.as_secs()
        ));
    }
    let back_within = wait_limit.deadline(clock.now());
    watch.until_back(&back_within).await.map_err(|why| {
        format!(
            "{node} stopped and did not come back within {} s ({why}); check its log",
            back_within.limit.as_secs()
        )
    })?;
    let in_sync_within = wait_limit.deadline(clock.now());
    if node.is_broker {
        wait::until_in_sync(client, node.id, &in_sync_within, &mut progress).await?;
    }
    if node.voter.is_some() {
        until_caught_up(client, &node, &in_sync_within).await?;
    }
    progress.say(&format!("{node}: it is back and in sync"));
    Ok(node)
}

/// Waits until the next node is safe to stop, and returns it.
async fn until_safe(
    client: &Client,
    deadline: &Deadline,
    left: &[i32],
    force: bool,
) -> Result<ClusterNode, String> {
    let clock = client.host.clock();
    loop {
        let begun = clock.now();
        let why = match read_cluster(client).await {
            Err(why) => why,
            Ok((nodes, state)) => {
                let next = nodes.iter().find(|node| left.contains(&node.id));
                let next = next.ok_or("a node that is due for a restart is no longer in the cluster")?;
                let Some(danger) = obstacle(dangers(&nodes, &state, next.id), force) else {
                    return Ok(next.clone());
                };
                format!("node {} cannot be stopped: {danger}", next.id)
            }
        };
        if !deadline.pause(clock, clock.now() - begun).await {
            return Err(format!("after {} s, {why}", deadline.limit.as_secs()));
        }
    }
}

/// Waits until a voter has caught up with the majority.
async fn until_caught_up(client: &Client, node: &ClusterNode, deadline: &Deadline) -> Result<(), String> {
    let clock = client.host.clock();
    loop {
        let begun = clock.now();
        let brokers = cluster_state::brokers(client).await;
        let why = match brokers {
            Ok(brokers) => match restarts::read(client, &brokers).await {
                Ok(nodes) => {
                    let voter = nodes.iter().find(|other| other.id == node.id).and_then(|other| other.voter);
                    if voter.is_none_or(|voter| voter.is_caught_up) {
                        return Ok(());
                    }
                    "it is lagging; `weir cluster quorum` shows the lag".to_owned()
                }
                Err(why) => why,
            },
            Err(why) => why.into(),
        };
        if !deadline.pause(clock, clock.now() - begun).await {
            let seconds = deadline.limit.as_secs();
            return Err(format!("the controller of {node} has not caught up after {seconds} s: {why}"));
        }
    }
}

/// The command for one node.
fn words(command: &str, node: &ClusterNode) -> Result<String, String> {
    // The host comes from the cluster and goes to a shell.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._:-[]".contains(c);
    if command.contains("{host}") && !node.host.chars().all(is_plain) {
        return Err(format!(
            "the host name {:?} of node {} is not safe to pass to a shell",
            node.host, node.id
        ));
    }
    let words = command.replace("{id}", &node.id.to_string()).replace("{host}", &node.host);
    Ok(words.replace("{port}", &node.port.to_string()))
}

/// Runs the command to completion. Its output goes to standard error, with the progress messages.
async fn run_command(client: &Client, words: &str, deadline: &Deadline) -> Result<(), String> {
    let mut command = Command::new("sh");
    command.args(["-c", words]).stdin(Stdio::null()).stdout(Stdio::from(std::io::stderr()));
    let mut child = command.spawn().map_err(|e| format!("cannot run `{words}`: {e}"))?;
    match until_ended(client.host.clock(), &mut child, deadline.limit).await {
        Ok(Some(status)) if status.success() => Ok(()),
        Ok(Some(status)) => Err(format!("`{words}` failed with {status}")),
        Ok(None) => {
            let _ = child.kill();
            Err(format!("`{words}` did not finish within {} s", deadline.limit.as_secs()))
        }
        Err(e) => Err(format!("cannot wait for `{words}`: {e}")),
    }
}

/// Formats the error, the completed nodes and the command that resumes the restart.
fn explain(why: &str, done: &[i32], resume: &str) -> String {
    let ids: Vec<String> = done.iter().map(i32::to_string).collect();
    let done = if ids.is_empty() { "no node".to_owned() } else { format!("node {}", ids.join(", ")) };
    format!("{why}\nweir: restarted so far: {done}; fix the problem, then continue with\n  {resume}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: i32, host: &str) -> ClusterNode {
        ClusterNode { id, is_broker: true, host: host.to_owned(), port: 9092, ..Default::default() }
    }

    #[test]
    fn the_command_is_filled_in_for_each_node() {
        let filled = words("ssh {host} systemctl restart weir@{id} # {port} {else}", &node(3, "b3.example"));
        assert_eq!(filled, Ok("ssh b3.example systemctl restart weir@3 # 9092 {else}".to_owned()));
        let evil = node(3, "a;rm -rf $HOME");
        assert!(words("ssh {host} true", &evil).is_err());
        assert_eq!(words("restart {id}", &evil), Ok("restart 3".to_owned()));
    }

    #[test]
    fn a_failure_lists_the_restarted_nodes_and_the_command_to_resume() {
        let message = explain("it broke", &[1, 3], "weir cluster rolling-restart --node 2");
        assert!(message.starts_with("it broke\nweir: restarted so far: node 1, 3;"), "{message}");
        assert!(message.ends_with("\n  weir cluster rolling-restart --node 2"), "{message}");
        assert!(explain("it broke", &[], "").contains("restarted so far: no node;"));
    }

    #[test]
    fn force_accepts_permanent_dangers_and_waits_for_transient_ones() {
        let hopeless = || Danger::Replicas { partitions: vec!["t-0".to_owned()], topic: "t".to_owned() };
        let behind = || Danger::Isr(vec!["u-0".to_owned()]);
        let quorum = || Danger::Quorum(vec![3]);
        assert_eq!(obstacle(vec![hopeless()], false), Some(hopeless()));
        assert_eq!(obstacle(vec![hopeless()], true), None);
        assert_eq!(obstacle(vec![hopeless(), behind()], true), Some(behind()));
        assert_eq!(obstacle(vec![quorum()], true), Some(quorum()));
        assert_eq!(obstacle(Vec::new(), false), None);
    }
}
