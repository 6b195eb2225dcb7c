//! `weir partition`: list, elect, reassign, verify, discard-damaged.

use std::collections::BTreeSet;

use admin::client::{Client, check_code, no_such_partition, topic_and_partitions};
use admin::cluster_state::{ClusterState, PartitionState};
use admin::elections::{Election, request_elections};
use admin::permissions::{self, Operation};
use admin::wait_limit::WaitLimit;
use protocol::{ErrorCode, messages::elect_leaders_response::PartitionResult};
use wire::client::NamedPartition;

use crate::cli::{ElectArgs, ElectionType, PartitionCommand, PartitionListArgs};
use crate::output::Output;

mod lost_objects;
pub(crate) mod reassign;
mod verify;

/// Runs the command and returns its output.
pub async fn run(client: Client, wait_limit: WaitLimit, command: PartitionCommand) -> Result<Output, String> {
    match command {
        PartitionCommand::List(args) => list(&client, &args).await,
        PartitionCommand::Elect(args) => elect(&client, &args).await,
        PartitionCommand::Reassign(args) => reassign::run(&client, wait_limit, &args).await,
        PartitionCommand::Verify(args) => verify::verify(&client, &args).await,
        PartitionCommand::DiscardDamaged(args) => verify::discard(&client, &args).await,
    }
}

/// What a command needs to know about partitions.
#[derive(Clone, Copy)]
enum Detail {
    Metadata,
    /// Needs the DescribeConfigs permission.
    MinIsr,
}

/// Reads the state of the given partitions, or of all partitions if none is given.
async fn read(client: &Client, named: &[String], detail: Detail) -> Result<ClusterState, String> {
    let wanted: Vec<(String, Option<Vec<i32>>)> =
        named.iter().map(|text| topic_and_partitions(text)).collect::<Result<_, _>>()?;
    let topics: BTreeSet<&String> = wanted.iter().map(|(topic, _)| topic).collect();
    let topics: Vec<String> = topics.into_iter().cloned().collect();
    let names = (!named.is_empty()).then_some(topics.as_slice());
    let mut state = match detail {
        Detail::MinIsr => ClusterState::read(client, names, None).await?,
        Detail::Metadata => ClusterState::without_configs(client, names).await?,
    };
    for (topic, partitions) in &wanted {
        let absent = partitions.iter().flatten().find(|index| state.partition(topic, **index).is_none());
        if let Some(absent) = absent {
            return Err(no_such_partition(topic, *absent).into());
        }
    }
    let is_wanted = |p: &PartitionState| {
        let names = |(topic, partitions): &(String, Option<Vec<i32>>)| {
            p.topic == *topic.as_str() && partitions.as_ref().is_none_or(|all| all.contains(&p.index))
        };
        wanted.is_empty() || wanted.iter().any(names)
    };
    state.partitions.retain(is_wanted);
    Ok(state)
}

async fn list(client: &Client, args: &PartitionListArgs) -> Result<Output, String> {
    let mut state = read(client, &args.topics, Detail::MinIsr).await?;
    // The other columns are available without an active controller.
    let reassignments = client.aside(state.add_reassignments(client)).await;
    let known = |replicas: &Vec<i32>| reassignments.is_ok().then(|| replicas.clone());
    let columns = [
        "topic",
        "partition",
        "leader",
        "replicas",
        "isr",
        "min_insync_replicas",
        "state",
        "adding_replicas",
        "removing_replicas",
    ];
    let mut output = Output::new(&columns).only_in_json(2);
    for p in state.partitions.iter().filter(|p| is_shown(args, p)) {
        let moving = if p.is_moving() { ",reassigning" } else { "" };
        output.row(vec![
            p.topic.as_str().into(),
            p.index.into(),
            p.leader.into(),
            p.replicas.clone().into(),
            p.isr.clone().into(),
            p.min_isr.into(),
            format!("{}{moving}", p.word()).into(),
            known(&p.adding).into(),
            known(&p.removing).into(),
        ]);
    }
    if let Err(why) = reassignments.map_err(String::from) {
        output.note(format!("cannot determine which partitions are being reassigned: {why}"));
    }
    Ok(output)
}

fn is_shown(args: &PartitionListArgs, p: &PartitionState) -> bool {
    match args {
        PartitionListArgs { under_replicated: true, .. } => p.is_under_replicated(),
        PartitionListArgs { under_min_isr: true, .. } => p.is_under_min_isr(),
        PartitionListArgs { at_min_isr: true, .. } => p.is_at_min_isr(),
        PartitionListArgs { unavailable: true, .. } => !p.is_available(),
        _ => true,
    }
}

async fn elect(client: &Client, args: &ElectArgs) -> Result<Output, String> {
    let wanted: Option<Vec<NamedPartition>> = match (&args.file, args.all) {
        (Some(path), _) => Some(reassign::file::partitions(&reassign::file::read(client, path).await?)?),
        (None, true) => None,
        (None, false) => {
            let state = read(client, &args.topics, Detail::Metadata).await?;
            Some(state.partitions.iter().map(PartitionState::key).collect())
        }
    };
    if client.is_dry_run {
        return preview_elections(client, args.election, wanted).await;
    }
    let election = match args.election {
        ElectionType::Preferred => Election::Preferred,
        ElectionType::Unclean => Election::Unclean,
    };
    let response = request_elections(client, election, wanted.as_deref()).await?;
    let mut output = Output::new(&["topic", "partition", "result"]);
    for topic in &response.replica_election_results {
        let mut partitions: Vec<_> = topic.partition_result.iter().collect();
        partitions.sort_by_key(|p| p.partition_id);
        for p in partitions {
            let (word, failure) = election_result(&topic.topic, p);
            output.row(vec![topic.topic.as_str().into(), p.partition_id.into(), word.into()]);
            failure.into_iter().for_each(|failure| output.failure(failure));
        }
    }
    if output.is_empty() {
        output.note("no partition needs a leader election");
    }
    Ok(output)
}

/// The request cannot be validated, so this applies the controller's rules to the metadata.
async fn preview_elections(
    client: &Client,
    election: ElectionType,
    wanted: Option<Vec<NamedPartition>>,
) -> Result<Output, String> {
    permissions::check_cluster(client, Operation::Alter).await?;
    let state = ClusterState::without_configs(client, None).await?;
    let is_alive = |id: &i32| state.brokers.get(id).is_some_and(|broker| !broker.is_fenced);
    let are_named = wanted.is_some();
    let mut output = Output::new(&["topic", "partition", "result"]);
    for (topic, index) in wanted.unwrap_or_else(|| state.partitions.iter().map(PartitionState::key).collect())
    {
        let p = state.partition(&topic, index).ok_or_else(|| no_such_partition(&topic, index))?;
        let preferred = p.replicas.first().filter(|id| is_alive(id) && p.isr.contains(id));
        let leader = match election {
            ElectionType::Preferred => preferred.copied(),
            ElectionType::Unclean => p.leader.or(p.replicas.iter().copied().find(is_alive)),
        };
        let result = match leader {
            None => {
                output.failure(format!("partition {p} has no replica that this election can choose"));
                "failed"
            }
            _ if leader != p.leader => "elected",
            _ if are_named => "not needed",
            _ => continue,
        };
        output.row(vec![topic.as_str().into(), index.into(), result.into()]);
    }
    Ok(output)
}

fn election_result(topic: &str, result: &PartitionResult) -> (&'static str, Option<String>) {
    match ErrorCode::from_code(result.error_code) {
        ErrorCode::None => ("elected", None),
        ErrorCode::ElectionNotNeeded => ("not needed", None),
        _ => {
            let what = format!("partition {topic}-{}", result.partition_id);
            ("failed", check_code(&what, result.error_code, result.error_message.as_ref()).err())
        }
    }
}
