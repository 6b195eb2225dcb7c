//! `weir cluster`: describe, quorum and log-dirs. The other subcommands are in submodules.

use std::collections::BTreeMap;

use admin::advice;
use admin::client::{Client, check_code, to_message};
use admin::log_dirs::{self, log_dirs_of};
use admin::quorum::{describe_quorum, leader, metadata_log};
use admin::wait_limit::WaitLimit;
use metadata::MetadataVersion;
use metadata::features::METADATA_VERSION;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use protocol::messages::describe_quorum_response::ReplicaState;
use protocol::messages::{ApiVersionsResponse, DescribeClusterRequest};
use protocol::{CollectMap, ErrorCode};
use serde_json::Value;

use crate::cli::{ClusterArgs, ClusterCommand};
use crate::commands::restore;
use crate::commands::topic::repair;
use crate::output::Output;

mod autoscale;
mod balancer;
mod dump_metadata;
pub(super) mod features;
mod health;
mod hooks;
pub(crate) mod rebalance;
mod reconcile;
mod rolling_restart;
mod size;

/// Runs the command and returns its output.
pub async fn run(client: Client, wait_limit: WaitLimit, args: ClusterArgs) -> Result<Output, String> {
    match args.command {
        ClusterCommand::Describe => describe(&client).await,
        ClusterCommand::Health => health::run(&client).await,
        ClusterCommand::Quorum => quorum(&client).await,
        ClusterCommand::Features { command } => features::run(&client, command).await,
        ClusterCommand::LogDirs { brokers, partitions, topics } => {
            log_dirs(&client, &brokers, partitions, &topics).await
        }
        ClusterCommand::Balancer => balancer::describe(&client).await,
        ClusterCommand::Maintenance(args) => balancer::maintenance(&client, &args).await,
        ClusterCommand::Rebalance(args) => rebalance::run(&client, wait_limit, &args).await,
        ClusterCommand::RollingRestart(restart) => {
            rolling_restart::run(&client, wait_limit, &args.target, &restart).await
        }
        ClusterCommand::Autoscale(args) => autoscale::run(&client, &args).await,
        ClusterCommand::Reconcile(wanted) => reconcile::run(&client, &args.target, &wanted).await,
        ClusterCommand::PreUpgrade(args) => hooks::pre_upgrade(&client, &args).await,
        ClusterCommand::PreRollback(args) => hooks::pre_rollback(&client, wait_limit, &args).await,
        ClusterCommand::PreStop(args) => hooks::pre_stop(&client, &args).await,
        ClusterCommand::Restore(args) => restore::cluster::run(&client, wait_limit, args).await,
        ClusterCommand::Size(args) => size::run(&client, &args).await,
        ClusterCommand::DumpMetadata { directory, controller } => {
            dump_metadata::run(&client, directory, controller).await
        }
    }
}

async fn describe(client: &Client) -> Result<Output, String> {
    client.metadata(Some(&[])).await?; // Loads the brokers' addresses.
    let request = DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
    let response = client.call(&request).await?;
    check_code("cannot describe the cluster", response.error_code, response.error_message.as_ref())?;
    let mut rows = Vec::new();
    let mut finalized = Value::Null;
    let mut unreached = Vec::new();
    for b in &response.brokers {
        let mut supported = Value::Null;
        if !b.is_fenced {
            match versions_of(client, b.broker_id).await {
                Ok(versions) => {
                    supported = newest_version(&versions);
                    let level = versions.finalized_features.iter().find(|f| f.name == *METADATA_VERSION);
                    finalized = level.map_or(finalized, |f| metadata_version(f.max_version_level));
                }
                Err(why) => unreached.push(why),
            }
        }
        rows.push(vec![
            b.broker_id.into(),
            format!("{}:{}", b.host, b.port).into(),
            b.rack.as_deref().into(),
            b.is_fenced.into(),
            supported,
        ]);
    }
    // DescribeCluster reports an arbitrary broker as the controller, because brokers forward admin requests.
    let active = client.aside(describe_quorum(client)).await.map(|quorum| leader(&quorum));
    let facts = vec![
        ("cluster_id", response.cluster_id.as_str().into()),
        ("controller", active.as_ref().ok().copied().flatten().into()),
        ("metadata_version", finalized),
    ];
    let mut output =
        Output::about("brokers", facts, &["broker", "address", "rack", "fenced", "newest_version"]);
    rows.into_iter().for_each(|row| output.row(row));
    unreached.into_iter().for_each(|why| output.failure(why));
    if let Err(why) = active {
        output.note(format!("the active controller is not known: {}", why.full_message()));
    }
    repair::advise(client, &mut output).await;
    Ok(output)
}

/// The newest metadata version that a broker supports.
pub(super) fn newest_version(versions: &ApiVersionsResponse) -> Value {
    let feature = versions.supported_features.iter().find(|f| f.name == *METADATA_VERSION);
    feature.map_or(Value::Null, |f| metadata_version(f.max_version))
}

pub(super) async fn versions_of(client: &Client, broker: i32) -> Result<ApiVersionsResponse, String> {
    let session = client.broker(broker)?.session().await.map_err(to_message)?;
    Ok(session.api_versions().clone())
}

/// A name such as `4.3-IV0`, or the number if the level is unknown.
fn metadata_version(level: i16) -> Value {
    match MetadataVersion::from_level(level) {
        Some(version) => version.name().into(),
        None => level.into(),
    }
}

async fn quorum(client: &Client) -> Result<Output, String> {
    let response = describe_quorum(client).await?;
    let partition = metadata_log(&response)?;
    let addresses: BTreeMap<i32, Vec<String>> = response
        .nodes
        .iter()
        .map(|n| (n.node_id, n.listeners.iter().map(|l| format!("{}:{}", l.host, l.port)).collect()))
        .collect_map();
    let end = partition.current_voters.iter().map(|v| v.log_end_offset).max().unwrap_or(-1);
    let facts = vec![
        ("leader", partition.leader_id.into()),
        ("leader_epoch", partition.leader_epoch.into()),
        ("high_watermark", partition.high_watermark.into()),
        ("voters", partition.current_voters.len().into()),
    ];
    let columns = [
        "node",
        "role",
        "address",
        "log_end_offset",
        "lag",
        "caught_up_ms_ago",
        "directory_id",
        "last_fetch_ms",
    ];
    let mut output = Output::about("nodes", facts, &columns).only_in_json(2);
    let now_ms = client.host.clock().wall_ms();
    let mut add = |replica: &ReplicaState, role: &str| {
        let known = |ms: i64| (ms >= 0).then_some(ms);
        let caught_up = known(replica.last_caught_up_timestamp).map(|ms| (now_ms - ms).max(0));
        output.row(vec![
            replica.replica_id.into(),
            role.into(),
            addresses.get(&replica.replica_id).cloned().unwrap_or_default().into(),
            replica.log_end_offset.into(),
            (end - replica.log_end_offset).max(0).into(),
            caught_up.into(),
            replica.replica_directory_id.to_string().into(),
            known(replica.last_fetch_timestamp).into(),
        ]);
    };
    for voter in &partition.current_voters {
        add(voter, if voter.replica_id == partition.leader_id { "leader" } else { "follower" });
    }
    partition.observers.iter().for_each(|observer| add(observer, "observer"));
    Ok(output)
}

async fn log_dirs(
    client: &Client,
    only: &[i32],
    partitions: bool,
    topics: &[String],
) -> Result<Output, String> {
    let known: Vec<i32> = client.metadata(Some(&[])).await?.brokers.iter().map(|b| b.node_id).collect();
    let brokers = if only.is_empty() { known } else { only.to_vec() };
    let mut output = if partitions {
        Output::new(&[
            "broker",
            "log_dir",
            "topic",
            "partition",
            "size_bytes",
            "offset_lag",
            "future",
            "dirty_bytes",
        ])
    } else {
        Output::new(LOG_DIR_COLUMNS)
    };
    if only.is_empty() {
        // Older Kafka brokers cannot list fenced brokers.
        for id in admin::cluster_state::fenced_brokers(client).await.unwrap_or_default() {
            output.note(format!(
                "the log directories of broker {id} are missing: it is down or still starting"
            ));
        }
    }
    for broker in brokers {
        let dirs = match log_dirs_of(client, broker).await {
            Ok(dirs) => dirs,
            // The broker may have just failed. Show the others.
            Err(why) => {
                output.failure(why);
                continue;
            }
        };
        for dir in dirs {
            let error = ErrorCode::from_code(dir.error_code);
            if error != ErrorCode::None {
                output.failure(advice::sentence(&format!("{} of broker {broker}", dir.log_dir), error, None));
            }
            if partitions {
                add_partitions(&mut output, broker, &dir, topics);
            } else {
                output.row(sums(broker, &dir));
            }
        }
    }
    Ok(output)
}

/// `dirty_bytes` counts the bytes written to compacted logs since their last cleaning. Cleaning frees most of them.
pub(super) const LOG_DIR_COLUMNS: &[&str] = &[
    "broker",
    "log_dir",
    "partitions",
    "size_bytes",
    "usable_bytes",
    "total_bytes",
    "error",
    "dirty_bytes",
    "state",
];

/// A row of `LOG_DIR_COLUMNS`.
pub(super) fn sums(broker: i32, dir: &DescribeLogDirsResult) -> Vec<Value> {
    let error = ErrorCode::from_code(dir.error_code);
    let is_online = error == ErrorCode::None;
    let all = || dir.topics.iter().flat_map(|t| &t.partitions);
    let known = |bytes: i64| (bytes >= 0).then_some(bytes);
    vec![
        broker.into(),
        dir.log_dir.as_str().into(),
        is_online.then(|| all().count()).into(),
        is_online.then(|| all().map(|p| p.partition_size).fold(0, i64::saturating_add)).into(),
        known(dir.usable_bytes).into(),
        known(dir.total_bytes).into(),
        (!is_online).then(|| error.to_string()).into(),
        all().filter_map(|p| known(p.dirty_bytes)).reduce(|a, b| a + b).into(),
        log_dirs::state(dir).into(),
    ]
}

fn add_partitions(output: &mut Output, broker: i32, dir: &DescribeLogDirsResult, topics: &[String]) {
    let mut shown: Vec<_> = dir
        .topics
        .iter()
        .filter(|t| topics.is_empty() || topics.iter().any(|name| t.name == *name.as_str()))
        .flat_map(|t| t.partitions.iter().map(move |p| (&t.name, p)))
        .collect();
    shown.sort_by_key(|(topic, p)| ((*topic).clone(), p.partition_index));
    for (topic, p) in shown {
        output.row(vec![
            broker.into(),
            dir.log_dir.as_str().into(),
            topic.as_str().into(),
            p.partition_index.into(),
            p.partition_size.into(),
            p.offset_lag.into(),
            p.is_future_key.into(),
            (p.dirty_bytes >= 0).then_some(p.dirty_bytes).into(),
        ]);
    }
}
