//! Groups of all four types: classic, consumer, share and streams.

pub mod copying;
pub mod describe;
pub mod function_errors;
pub mod in_flight;
pub mod lag;
pub mod offsets;
pub mod positions;
pub mod reset;
pub mod settings;
pub mod share_offsets;
pub mod topology;

use std::collections::BTreeMap;

use futures_util::future::join_all;
use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, ListGroupsRequest};
use protocol::{CollectMap, InternalTopic, Str};
use wire::client::GroupOffsets;

use crate::client::Client;
use crate::error::check_about;
use crate::ownership::check_group_change;
use crate::wait_limit::retried;
use crate::{AdminError, ErrorKind, across_coordinators, each_broker};

const OFFSETS_TOPIC: InternalTopic = InternalTopic::ConsumerOffsets;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupType {
    #[default]
    Classic,
    Consumer,
    Share,
    Streams,
}

impl GroupType {
    pub fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
            GroupType::Streams => "streams",
        }
    }
}

/// A group as a broker lists it.
pub struct Listed {
    pub name: String,
    /// `classic`, `consumer` and so on. None if the broker does not report group types.
    pub kind: Option<String>,
    protocol: String,
    pub state: Option<String>,
    pub coordinator: i32,
}

impl Listed {
    /// Other protocols, such as those of share groups, Connect and the schema registry, commit no offsets.
    pub fn has_offsets(&self) -> bool {
        matches!(self.protocol.as_str(), "consumer" | "streams" | "")
    }

    pub fn is_share(&self) -> bool {
        self.protocol == GroupType::Share.name()
    }

    /// Whether the group has committed offsets or start offsets, which a mirror copies.
    pub fn has_positions(&self) -> bool {
        self.has_offsets() || self.is_share()
    }

    /// Reads these offsets of the group from any cluster.
    pub async fn positions(&self, cluster: &Client) -> Result<GroupOffsets, AdminError> {
        match self.is_share() {
            true => share_offsets::read(cluster, &self.name).await.map(offsets::plain),
            false => cluster
                .cluster
                .committed_offsets(&Str::from(self.name.as_str()))
                .await
                .map_err(AdminError::from),
        }
    }

    pub fn with_offsets(&self, offsets: GroupOffsets) -> copying::GroupCopy {
        copying::GroupCopy { name: Str::from(self.name.as_str()), is_share: self.is_share(), offsets }
    }

    /// `share`, `streams`, `connect` and so on.
    pub fn protocol(&self) -> &str {
        &self.protocol
    }

    /// Brokers before Kafka 2.6 do not report the state.
    pub fn has_members(&self) -> bool {
        self.state.as_ref().is_some_and(|state| !["Empty", "Dead"].contains(&state.as_str()))
    }
}

/// The `positions` of many groups, by name, in few round trips.
pub async fn positions_of(
    client: &Client,
    groups: &[Listed],
) -> BTreeMap<Str, Result<GroupOffsets, AdminError>> {
    const SHARE_GROUPS_AT_ONCE: usize = 32;
    let (shares, others): (Vec<_>, Vec<_>) = groups.iter().partition(|group| group.is_share());
    let others: Vec<_> = others.iter().map(|it| (Str::from(it.name.as_str()), it.coordinator)).collect();
    let read = Box::pin(client.cluster.committed_offsets_of(&others)).await;
    let mut found = read.into_iter().map(|(name, read)| (name, read.map_err(AdminError::from))).collect_map();
    for some in shares.chunks(SHARE_GROUPS_AT_ONCE) {
        let reads: Vec<_> = some.iter().map(|group| group.positions(client)).collect();
        found.extend(some.iter().map(|group| Str::from(group.name.as_str())).zip(join_all(reads).await));
    }
    found
}

/// The responses of all brokers to ListGroups.
#[derive(Default)]
pub struct Listing {
    /// Sorted by name, each with the id of its coordinator.
    pub groups: Vec<(i32, ListedGroup)>,
    /// An error for each broker whose groups are missing.
    pub missing: Vec<AdminError>,
}

impl Listing {
    pub async fn read(client: &Client, request: &ListGroupsRequest) -> Result<Listing, AdminError> {
        let responses = each_broker(client, request).await?;
        let mut listing = Listing { groups: Vec::new(), missing: responses.silent };
        for (id, response) in responses.received {
            let broker = format!("broker {id}");
            let listed = check_about(
                &broker,
                &format!("cannot list the groups of {broker}"),
                response.error_code,
                None,
            );
            listing.missing.extend(listed.err());
            listing.groups.extend(response.groups.into_iter().map(|group| (id, group)));
        }
        listing.groups.sort_unstable_by(|a, b| a.1.group_id.cmp(&b.1.group_id));
        Ok(listing)
    }

    /// Like `read`, but waits for a group of the request's filter that is moving to another coordinator.
    pub async fn read_named(client: &Client, request: &ListGroupsRequest) -> Result<Listing, AdminError> {
        let first = Listing::read(client, request).await?;
        let absent: Vec<&Str> = request.groups_filter.iter().filter(|name| !first.has(name)).collect();
        if absent.is_empty() || !(first.has_retriable_error() || has_all_coordinators(client).await) {
            return Ok(first);
        }
        let (reconnecting, mut existing) = (client.reconnecting(), Vec::new());
        for name in absent {
            let Ok(found) = describe::describe(&reconnecting, name).await else { return Ok(first) };
            existing.extend(found.map(|_| name));
        }
        // A coordinator lists nothing until it has loaded all of its partitions.
        let is_loading = |listing: &Result<Listing, AdminError>| {
            listing
                .as_ref()
                .is_ok_and(|it| !existing.iter().all(|name| it.has(name)) && it.has_retriable_error())
        };
        retried(client, || Listing::read(client, request), is_loading).await
    }

    fn has(&self, name: &Str) -> bool {
        self.groups.binary_search_by(|(_, group)| group.group_id.cmp(name)).is_ok()
    }

    fn has_retriable_error(&self) -> bool {
        self.missing.iter().any(AdminError::is_retriable)
    }

    /// Fails if any groups are missing.
    pub fn complete(self) -> Result<Vec<(i32, ListedGroup)>, AdminError> {
        self.missing.into_iter().next().map_or(Ok(self.groups), Err)
    }
}

/// Says that listings lack the groups whose coordinator is offline, which no broker reports. None also if the user may
/// not describe the offsets topic.
pub async fn offline_coordinators(client: &Client) -> Option<String> {
    let (name, leaders) = (OFFSETS_TOPIC.name(), coordinators(client).await);
    let offline = leaders.iter().filter(|leader| **leader < 0).count();
    (offline > 0).then(|| {
        format!(
            "groups may be missing, because {offline} of {} partitions of {name} have no leader; `weir topic \
             describe {name} --unavailable` shows them",
            leaders.len()
        )
    })
}

async fn has_all_coordinators(client: &Client) -> bool {
    coordinators(client).await.iter().min().is_some_and(|leader| *leader >= 0)
}

/// The leader of each partition of the offsets topic. Empty if the topic does not exist or cannot be described.
async fn coordinators(client: &Client) -> Vec<i32> {
    let response = client.metadata(Some(&[OFFSETS_TOPIC.name().to_owned()])).await;
    let topics = response.map(|response| response.topics).unwrap_or_default();
    topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.leader_id).collect()
}

/// The groups of every broker, by name.
pub async fn listed(client: &Client, types: &[String], states: &[String]) -> Result<Vec<Listed>, AdminError> {
    let texts = |all: &[String]| all.iter().map(|t| Str::from(t.as_str())).collect();
    let request =
        ListGroupsRequest { types_filter: texts(types), states_filter: texts(states), ..Default::default() };
    let known = |text: &Str| Some(text.to_string()).filter(|text| !text.is_empty());
    let listed = |(coordinator, group): (i32, ListedGroup)| Listed {
        name: group.group_id.to_string(),
        kind: known(&group.group_type),
        protocol: group.protocol_type.to_string(),
        state: known(&group.group_state),
        coordinator,
    };
    let read = || async { Listing::read(client, &request).await.map(|it| (it.groups, it.missing)) };
    let (groups, missing) = across_coordinators(client, read).await?;
    Ok(Listing { groups, missing }.complete()?.into_iter().map(listed).collect())
}

/// Deletes a group without members, including its offsets.
pub async fn delete(client: &Client, name: &str) -> Result<(), AdminError> {
    let group = Str::from(name);
    let request = DeleteGroupsRequest { groups_names: vec![group.clone()], ..Default::default() };
    let code_of = |response: &DeleteGroupsResponse| response.results.first().map_or(0, |r| r.error_code);
    let response = client.cluster.call_coordinator(&group, &request, code_of).await?;
    check_group_change(name, &format!("group {name} was not deleted"), code_of(&response))
}

pub fn not_found(name: &str) -> AdminError {
    AdminError::new(ErrorKind::NotFound, format!("group {name} does not exist"))
        .about(format!("group {name}"))
        .with_advice("; see `weir group list`")
}
