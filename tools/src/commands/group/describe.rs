//! `weir group describe`: shows the offsets and lag, the members, the state, the topology or the records in flight.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use admin::client::Client;
use admin::groups::describe::{Described, existing};
use admin::groups::topology::{ONLY_TOPICS, SEE_LOG};
use admin::groups::{GroupType, in_flight, lag, positions};
use protocol::Str;
use protocol::messages::list_groups_response::{ListedGroup, PartitionLag};
use serde_json::Value;

use super::every_name;
use crate::cli::GroupDescribeArgs;
use crate::output::Output;

pub(super) async fn run(client: &Client, args: GroupDescribeArgs) -> Result<Output, String> {
    let required = match args {
        GroupDescribeArgs { topology: true, .. } => Some(GroupType::Streams),
        GroupDescribeArgs { in_flight: true, .. } => Some(GroupType::Share),
        _ => None,
    };
    let names = if args.names.is_empty() { every_name(client, required).await? } else { args.names.clone() };
    let (mut groups, mut failures) = (Vec::new(), Vec::new());
    for name in &names {
        match (existing(client, name).await, required) {
            (Ok(group), Some(kind)) if group.kind != kind => failures.push(format!(
                "group {name} is a {} group, but this option requires a {} group",
                group.kind.name(),
                kind.name()
            )),
            (Ok(group), _) => groups.push(group),
            (Err(why), _) => failures.push(why.into()),
        }
    }
    let mut output = match args {
        GroupDescribeArgs { members: true, .. } => members(&groups),
        GroupDescribeArgs { state: true, .. } => states(client, &groups).await,
        GroupDescribeArgs { topology: true, .. } => topologies(&groups),
        GroupDescribeArgs { in_flight: true, .. } => records_in_flight(client, &groups).await?,
        _ => offsets(client, &names, &groups).await?,
    };
    failures.into_iter().for_each(|why| output.failure(why));
    Ok(output)
}

/// The lag that coordinators report, which excludes trailing transaction markers. Only Weir brokers report it.
#[derive(Default)]
struct ReportedLags(BTreeMap<i32, Vec<ListedGroup>>);

impl ReportedLags {
    /// The partition lags of group `name`. Queries each coordinator once for all of `names`.
    async fn of(
        &mut self,
        client: &Client,
        coordinator: i32,
        names: &[String],
        name: &str,
    ) -> &[PartitionLag] {
        if let Entry::Vacant(entry) = self.0.entry(coordinator) {
            // After an error, the lag is computed from the offsets alone.
            let response = client.call_broker(coordinator, &lag::request(names)).await;
            entry.insert(response.map(|response| response.groups).unwrap_or_default());
        }
        let group = self.0[&coordinator].iter().find(|group| group.group_id.as_str() == name);
        group.map(|group| group.lags.as_slice()).unwrap_or_default()
    }
}

const OFFSET_COLUMNS: [&str; 9] = [
    "group",
    "topic",
    "partition",
    "current_offset",
    "log_end_offset",
    "lag",
    "consumer_id",
    "host",
    "client_id",
];

/// Shows the offset, the lag and the consumer of each partition.
pub(super) async fn offsets(
    client: &Client,
    names: &[String],
    groups: &[Described],
) -> Result<Output, String> {
    client.metadata(Some(&[])).await?; // Loads the coordinators' addresses.
    let (mut output, mut reported) = (Output::new(&OFFSET_COLUMNS), ReportedLags::default());
    for group in groups {
        let mut positions = positions::read(client, group, &mut output.remarks).await?;
        let lags = reported.of(client, group.coordinator, names, &group.name).await;
        positions::add_lag(client, &mut positions, lags, &mut output.remarks).await;
        if positions.values().any(|position| position.lag != Some(0)) {
            output.remarks.notes.extend(Box::pin(admin::functions::explain(client, group, &positions)).await);
        }
        if let Some(hidden) = lags.iter().find(|lag| lag::is_hidden(lag)) {
            output
                .note(format!("some partitions of group {} are not shown: {}", group.name, hidden.obstacle));
        }
        for ((topic, index), position) in positions {
            // The partitions of a share group have no single owner.
            let owner = position.members.first().filter(|_| group.kind != GroupType::Share);
            output.row(vec![
                group.name.as_str().into(),
                topic.as_str().into(),
                index.into(),
                position.current.into(),
                position.end.into(),
                position.lag.into(),
                owner.map(|m| m.id.as_str()).into(),
                owner.map(|m| m.host.as_str()).into(),
                owner.map(|m| m.client_id.as_str()).into(),
            ]);
        }
        note_if_empty(group, &mut output);
    }
    Ok(output)
}

fn note_if_empty(group: &Described, output: &mut Output) {
    if group.members.is_empty() {
        output.note(format!("group {} has no members", group.name));
    }
}

/// Shows the members and their assignments. The columns for tasks appear only with a streams group.
fn members(groups: &[Described]) -> Output {
    let mut columns =
        vec!["group", "consumer_id", "instance_id", "host", "client_id", "epoch", "partitions", "assignment"];
    if groups.iter().any(|group| group.kind == GroupType::Streams) {
        columns.extend(["process_id", "active_tasks", "standby_tasks", "warmup_tasks"]);
    }
    let mut output = Output::new(&columns);
    for group in groups {
        for m in &group.members {
            let mut row: Vec<Value> = vec![
                group.name.as_str().into(),
                m.id.as_str().into(),
                m.instance.as_deref().into(),
                m.host.as_str().into(),
                m.client_id.as_str().into(),
                m.epoch.into(),
                m.assigned.values().map(Vec::len).sum::<usize>().into(),
                m.assignment().into(),
            ];
            if let Some(tasks) = &m.tasks {
                row.push(tasks.process_id.as_str().into());
                row.extend(
                    [&tasks.active, &tasks.standby, &tasks.warmup].map(|all| Value::from(all.clone())),
                );
            }
            row.resize(columns.len(), Value::Null);
            output.row(row);
        }
        note_if_empty(group, &mut output);
    }
    output
}

/// State, coordinator and epochs. The column `reason` appears only with a streams group.
async fn states(client: &Client, groups: &[Described]) -> Output {
    let mut columns = vec![
        "group",
        "type",
        "coordinator",
        "assignor",
        "state",
        "group_epoch",
        "assignment_epoch",
        "members",
    ];
    if groups.iter().any(|group| group.kind == GroupType::Streams) {
        columns.push("reason");
    }
    let mut output = Output::new(&columns);
    for group in groups {
        let reason = match &group.topology {
            _ if group.state != "NotReady" => None,
            Some(topology) => Some(
                topology
                    .obstacle(client)
                    .await
                    .unwrap_or_else(|why| format!("unknown: {}", why.full_message())),
            ),
            None => Some(SEE_LOG.to_owned()),
        };
        let mut row: Vec<Value> = vec![
            group.name.as_str().into(),
            group.kind.name().into(),
            group.coordinator.into(),
            Some(group.assignor.as_str()).filter(|assignor| !assignor.is_empty()).into(),
            group.state.as_str().into(),
            group.group_epoch.into(),
            group.assignment_epoch.into(),
            group.members.len().into(),
            reason.into(),
        ];
        row.truncate(columns.len());
        output.row(row);
    }
    output
}

/// One row for each node, and one for the changelog topics of each subtopology.
fn topologies(groups: &[Described]) -> Output {
    let mut output = Output::new(&["group", "subtopology", "node", "type", "topics", "stores", "successors"]);
    for group in groups {
        let name = group.name.as_str();
        let Some(topology) = &group.topology else {
            output.note(format!("group {name} has no valid topology yet; its state is {}", group.state));
            continue;
        };
        for part in &topology.subtopologies {
            let mut add = |node: Option<&str>, kind: &str, lists: [&[Str]; 3]| {
                let mut row: Vec<Value> =
                    vec![name.into(), part.id.as_str().into(), node.into(), kind.into()];
                row.extend(lists.map(|list| list.iter().map(Str::as_str).collect::<Value>()));
                output.row(row);
            };
            for node in &part.nodes {
                add(
                    Some(node.name.as_str()),
                    node.kind.name(),
                    [&node.topics, &node.stores, &node.successors],
                );
            }
            if !part.changelog_topics.is_empty() {
                add(None, "changelog", [&part.changelog_topics, &[], &[]]);
            }
        }
        if !topology.has_processors {
            output.note(format!("group {name}: {ONLY_TOPICS}"));
        }
    }
    output
}

async fn records_in_flight(client: &Client, groups: &[Described]) -> Result<Output, String> {
    let mut output = Output::new(&[
        "group",
        "topic",
        "partition",
        "first_offset",
        "last_offset",
        "state",
        "delivery_count",
        "remaining_ms",
        "consumer_id",
        "host",
        "client_id",
    ]);
    for group in groups {
        // Other brokers ignore the Weir-specific field, and would seem to have no records in flight.
        if !lag::is_reported(&lag::of_group(client, group).await?) {
            return Err("the brokers of this cluster do not report records in flight".to_owned());
        }
        for ((topic, index), range) in in_flight::read(client, &group.name, &mut output.remarks).await? {
            let holder = group.member(&range.member_id);
            output.row(vec![
                group.name.as_str().into(),
                topic.as_str().into(),
                index.into(),
                range.first_offset.into(),
                range.last_offset.into(),
                range.state.as_str().into(),
                range.delivery_count.into(),
                (range.remaining_ms >= 0).then_some(range.remaining_ms).into(),
                Some(range.member_id.as_str()).filter(|id| !id.is_empty()).into(),
                holder.map(|m| m.host.as_str()).into(),
                holder.map(|m| m.client_id.as_str()).into(),
            ]);
        }
    }
    Ok(output)
}
