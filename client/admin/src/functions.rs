//! Functions of both kinds: those of `weir function run`, which are groups, and mappings, which are deliveries.

pub mod stored;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::StreamExt;
use metadata::deliveries::{TO, group_of, is_group};
use protocol::messages::ListGroupsRequest;

use self::stored::{Activity, Entries};
use crate::deliveries::{self, Description, LastError, State};
use crate::groups::describe::{Described, existing};
use crate::groups::{GroupType, Listing, positions};
use crate::{AdminError, Client, ErrorKind, Remarks};

const REQUESTS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `weir function run` starts the handler.
    Process,
    /// The cluster calls a URL.
    Mapping,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Process => "process",
            Kind::Mapping => "mapping",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Function {
    pub name: String,
    pub kind: Kind,
    pub group: String,
    /// Or the pattern of a mapping.
    pub topics: Vec<String>,
    /// Only for a mapping.
    pub url: Option<String>,
    /// A function with processes is `Stopped` while no command runs it.
    pub state: State,
    /// The running commands, or the tasks of a mapping.
    pub copies: usize,
    pub calls: u64,
    pub failed_calls: u64,
    /// Including those that were filtered or given up.
    pub records: u64,
    pub given_up: u64,
    /// In records.
    pub lag: Option<i64>,
    /// Why records wait now.
    pub error: Option<String>,
    pub last_error: Option<LastError>,
}

/// Whether the URL of a delivery names a function.
pub fn is_url(url: &str) -> bool {
    url.starts_with("lambda+") || url.starts_with("function+")
}

/// The functions that the user may describe, by name. `remarks` says what could not be read.
pub async fn list(client: &Client, remarks: &mut Remarks) -> Result<Vec<Function>, AdminError> {
    let Listing { groups, missing } = Listing::read(client, &ListGroupsRequest::default()).await?;
    missing.into_iter().for_each(|error| remarks.failure(error));
    let names: BTreeSet<&str> = groups.iter().map(|(_, group)| group.group_id.as_str()).collect();
    let mut reads = Vec::new();
    for (_, group) in &groups {
        let is_share = group.protocol_type == *"share";
        let is_candidate = match is_share {
            true => names.contains(stored::group_for_share(&group.group_id).as_str()),
            false => ["consumer", ""].contains(&group.protocol_type.as_str()) && !is_group(&group.group_id),
        };
        if is_candidate {
            reads.push(Box::pin(of_group(client, &group.group_id, is_share)));
        }
    }
    let mut functions = Vec::new();
    for result in futures_util::stream::iter(reads).buffered(REQUESTS_MAX).collect::<Vec<_>>().await {
        match result {
            Ok(function) => functions.extend(function),
            Err(error) if [ErrorKind::NotFound, ErrorKind::Forbidden].contains(&error.kind()) => {}
            Err(error) => remarks.failure(error),
        }
    }
    match Box::pin(mappings(client)).await {
        Ok(mappings) => functions.extend(mappings),
        Err(error) if error.kind() == ErrorKind::Unsupported => {}
        Err(error) => remarks.failure(error),
    }
    functions.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(functions)
}

/// `name` may also be the group, which is unique.
pub async fn describe(client: &Client, name: &str, remarks: &mut Remarks) -> Result<Function, AdminError> {
    let mut found = Box::pin(list(client, remarks)).await?;
    found.retain(|function| function.name == name || function.group == name);
    found.sort_by_key(|function| function.group != name);
    for other in found.iter().skip(1) {
        remarks.note(format!("another function has this name; describe it by its group, {}", other.group));
    }
    found.into_iter().next().ok_or_else(|| {
        AdminError::new(ErrorKind::NotFound, format!("the function {name} was not found"))
            .with_advice("; see `weir function list`")
    })
}

/// A sentence about the failing batches of a function in this group. It works with any Kafka.
pub async fn explain(
    client: &Client,
    group: &Described,
    positions: &positions::Positions<'_>,
) -> Option<String> {
    let entries = stored::read(&client.cluster, &group.name, group.kind == GroupType::Share).await.ok()?;
    Some(format!("a function fails in group {}: {}", group.name, first_error(&entries, positions)?))
}

fn first_error(entries: &Entries, positions: &positions::Positions<'_>) -> Option<String> {
    entries.iter().find_map(|(partition, entry)| {
        let error = entry.error_at(positions.get(partition)?.current.unwrap_or(-1))?;
        Some(format!("{}-{}: {error}", partition.0, partition.1))
    })
}

async fn total_lag(client: &Client, mut positions: positions::Positions<'_>) -> Option<i64> {
    Box::pin(positions::add_lag(client, &mut positions, &[], &mut Remarks::default())).await;
    positions.values().map(|position| position.lag).sum::<Option<i64>>().filter(|_| !positions.is_empty())
}

/// None if the group is not that of a function.
async fn of_group(client: &Client, name: &str, is_share: bool) -> Result<Option<Function>, AdminError> {
    let entries = Box::pin(stored::read(&client.cluster, name, is_share)).await?;
    let Some(total) = total_activity(&entries) else { return Ok(None) };
    let group = Box::pin(existing(client, name)).await?;
    let mut positions = Box::pin(positions::read(client, &group, &mut Remarks::default())).await?;
    // The group keeps the offsets of topics that the function no longer reads.
    let mut topics: BTreeSet<_> = group.members.iter().flat_map(|member| member.assigned.keys()).collect();
    if topics.is_empty() {
        topics.extend(entries.keys().map(|(topic, _)| topic));
    }
    positions.retain(|(topic, _), _| topics.contains(topic));
    let error = first_error(&entries, &positions);
    let state = match &error {
        _ if group.members.is_empty() => State::Stopped,
        Some(_) => State::Retrying,
        None => State::Running,
    };
    let lag = total_lag(client, positions).await;
    let now_ms = client.host.clock().wall_ms();
    Ok(Some(Function {
        name: stored::printable(&total.name),
        kind: Kind::Process,
        group: name.to_owned(),
        topics: topics.iter().map(|topic| topic.to_string()).collect(),
        url: None,
        state,
        // A command has one member for each topic.
        copies: group.members.len().div_ceil(topics.len()),
        calls: total.calls,
        failed_calls: total.failed_calls,
        records: total.records,
        given_up: total.given_up,
        lag,
        error,
        last_error: total.last_error.map(|(time_ms, message)| LastError {
            message: stored::printable(&message),
            age_ms: now_ms.saturating_sub(time_ms).max(0),
        }),
    }))
}

/// A run stores its counts with each of its partitions, so only the latest of them count.
fn total_activity(entries: &Entries) -> Option<Activity> {
    let mut runs = BTreeMap::new();
    for ((topic, _), entry) in entries {
        let Some(activity) = &entry.function else { continue };
        let latest = runs.entry((topic, activity.run)).or_insert(activity);
        *latest = std::cmp::max_by_key(*latest, activity, |it| (it.calls, it.records));
    }
    runs.into_values().cloned().reduce(Activity::plus)
}

async fn mappings(client: &Client) -> Result<Vec<Function>, AdminError> {
    let mut reads = Vec::new();
    for delivery in deliveries::list(client).await? {
        if is_url(delivery.setting(TO)) {
            reads.push(Box::pin(of_mapping(client, delivery)));
        }
    }
    Ok(futures_util::stream::iter(reads).buffered(REQUESTS_MAX).collect().await)
}

async fn of_mapping(client: &Client, delivery: Description) -> Function {
    let group = Described { name: group_of(&delivery.name), ..Described::default() };
    let positions =
        Box::pin(positions::read(client, &group, &mut Remarks::default())).await.unwrap_or_default();
    let lag = total_lag(client, positions).await;
    Function {
        kind: Kind::Mapping,
        group: group.name,
        topics: vec![delivery.source().to_owned()],
        url: Some(delivery.setting(TO).to_owned()),
        state: delivery.state,
        copies: delivery.tasks.len(),
        calls: delivery.counts.calls,
        failed_calls: delivery.counts.failed_calls,
        records: delivery.counts.records,
        given_up: delivery.counts.dead_letters,
        lag,
        name: delivery.name,
        error: delivery.error,
        last_error: delivery.last_error,
    }
}
