//! Follows the assignment of a consumer group, and reads and commits its offsets.
//!
//! ```text
//! new target -> Event::Revoked -> next poll: release -> OffsetFetch for added partitions -> Event::Assigned
//! ```

use std::collections::BTreeMap;

use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use protocol::{ErrorCode, Str, Uuid};
use wire::client::{ClusterError, CommittedOffset, NamedPartition};

use super::connections::Connections;
use super::fetcher::Fetcher;
use super::job::Job;
use super::member::{Assignment, Member, Protocol, is_fenced};
use super::{Event, Positions};
use crate::{ClientError, ErrorKind};

pub(super) struct Group {
    pub(super) member: Member,
    connections: Connections,
    /// Whether to wait for offsets that open transactions are committing.
    require_stable: bool,
    /// The partitions of the last `Event::Revoked`, until the next poll.
    revoked: Vec<NamedPartition>,
    /// The last target whose revocations are complete.
    version: u64,
    /// Reads the committed offsets of the partitions that this target adds.
    lookup: Option<Job<Result<Positions, ClusterError>>>,
    committed: Option<Result<Positions, ClusterError>>,
}

impl Group {
    pub(super) fn join(connections: Connections, group: &str, topics: &[Str], require_stable: bool) -> Group {
        let member = Member::join(connections.clone(), Protocol::Consumer, group, topics);
        Group {
            member,
            connections,
            require_stable,
            revoked: Vec::new(),
            version: 0,
            lookup: None,
            committed: None,
        }
    }

    pub(super) fn topic_id(&self, partition: &NamedPartition) -> Option<Uuid> {
        self.member.state().held.get(partition).copied()
    }

    pub(super) fn is_rebalancing(&self) -> bool {
        !self.revoked.is_empty() || self.member.state().version != self.version
    }

    /// Takes the next step towards the coordinator's assignment.
    pub(super) fn advance(&mut self, fetcher: &mut Fetcher) -> Result<Option<Event>, ClientError> {
        if let Some(result) = self.lookup.as_mut().and_then(futures_util::FutureExt::now_or_never) {
            self.lookup = None;
            self.committed = result.ok();
        }
        let mut state = self.member.state();
        for partition in self.revoked.drain(..) {
            fetcher.unassign(&partition);
            state.held.remove(&partition);
            self.member.wake();
        }
        if let Some(error) = state.error.take() {
            return Err(error);
        }
        if std::mem::take(&mut state.is_lost) {
            let lost: Vec<_> = std::mem::take(&mut state.held).into_keys().collect();
            for partition in &lost {
                fetcher.unassign(partition);
            }
            self.member.wake();
            return Ok(Some(Event::Lost(lost)));
        }
        if state.version != self.version {
            // Another member may have owned an added partition since the lookup.
            self.lookup = None;
            self.committed = None;
            self.revoked = difference(&state.held, &state.target).into_keys().collect();
            if !self.revoked.is_empty() {
                return Ok(Some(Event::Revoked(self.revoked.clone())));
            }
            self.version = state.version;
            self.lookup = self.start_lookup(difference(&state.target, &state.held));
        }
        let Some(committed) = self.committed.take() else { return Ok(None) };
        let added = difference(&state.target, &state.held);
        let committed = match committed {
            Ok(committed) => committed,
            Err(error) => {
                self.lookup = self.start_lookup(added);
                return Err(error.into());
            }
        };
        for partition in added.keys() {
            match committed.get(partition) {
                Some(found) => fetcher.assign(partition.clone(), Some(found.offset), found.leader_epoch),
                None => fetcher.assign(partition.clone(), None, -1),
            }
        }
        state.held.extend(added.clone());
        Ok(Some(Event::Assigned(added.into_keys().collect())))
    }

    /// Waits until `advance` has work. Cancellation is safe, because a result is stored as soon as it is taken.
    pub(super) async fn wait(&mut self) {
        let Some(lookup) = &mut self.lookup else { return self.member.changed().await };
        tokio::select! {
            biased;
            () = self.member.changed() => {}
            result = lookup => {
                self.lookup = None;
                self.committed = result.ok();
            }
        }
    }

    fn start_lookup(&self, added: Assignment) -> Option<Job<Result<Positions, ClusterError>>> {
        if added.is_empty() {
            return None;
        }
        let connections = self.connections.clone();
        let group = self.member.group().clone();
        let require_stable = self.require_stable;
        Some(Job::spawn(&self.connections.host, "consumer committed offsets", async move {
            let clock = connections.host.clock();
            let started = clock.now();
            let mut backoff = connections.backoff();
            loop {
                match fetch_committed(&connections, &group, &added, require_stable).await {
                    Err(error) if connections.may_retry(&error, clock.now() - started) => {
                        clock.sleep(backoff.next_wait()).await;
                    }
                    result => return result,
                }
            }
        }))
    }

    pub(super) async fn commit(&self, positions: &Positions) -> Result<(), ClientError> {
        if positions.is_empty() {
            return Ok(());
        }
        let group = self.member.group();
        let what = || format!("cannot commit the offsets of group {group}");
        let fenced = || {
            let message = format!("{}: the member no longer owns the partitions", what());
            ClientError::local(ErrorKind::Fenced, group.as_str(), message)
        };
        let _suspended = self.member.suspend_heartbeats().await;
        let request = self.commit_request(positions).ok_or_else(fenced)?;
        let code_of = |response: &OffsetCommitResponse| {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).find(|code| *code != 0).unwrap_or_default()
        };
        let code = code_of(&self.connections.cluster.call_coordinator(group, &request, code_of).await?);
        if is_fenced(ErrorCode::from_code(code)) {
            return Err(fenced());
        }
        Ok(ClusterError::check(what, code, None)?)
    }

    /// None if the member has no session, or does not hold all partitions.
    fn commit_request(&self, positions: &Positions) -> Option<OffsetCommitRequest> {
        let metadata = self.member.metadata()?;
        let mut topics: BTreeMap<&Str, OffsetCommitRequestTopic> = BTreeMap::new();
        for (partition, position) in positions {
            let topic = topics.entry(&partition.0).or_default();
            topic.name = partition.0.clone();
            topic.topic_id = self.topic_id(partition)?;
            topic.partitions.push(OffsetCommitRequestPartition {
                partition_index: partition.1,
                committed_offset: position.offset,
                committed_leader_epoch: position.leader_epoch,
                committed_metadata: Some(position.metadata.clone()),
                ..Default::default()
            });
        }
        Some(OffsetCommitRequest {
            group_id: metadata.group_id,
            member_id: metadata.member_id,
            generation_id_or_member_epoch: metadata.generation,
            topics: topics.into_values().collect(),
            ..Default::default()
        })
    }
}

/// The partitions of `all` that `other` lacks, or has with another topic id.
fn difference(all: &Assignment, other: &Assignment) -> Assignment {
    let mut rest = all.clone();
    rest.retain(|partition, topic_id| other.get(partition) != Some(topic_id));
    rest
}

async fn fetch_committed(
    connections: &Connections,
    group: &Str,
    partitions: &Assignment,
    require_stable: bool,
) -> Result<Positions, ClusterError> {
    let mut topics: BTreeMap<Uuid, OffsetFetchRequestTopics> = BTreeMap::new();
    for ((name, index), topic_id) in partitions {
        let topic = topics.entry(*topic_id).or_default();
        topic.name = name.clone();
        topic.topic_id = *topic_id;
        topic.partition_indexes.push(*index);
    }
    let wanted = OffsetFetchRequestGroup {
        group_id: group.clone(),
        topics: Some(topics.values().cloned().collect()),
        ..Default::default()
    };
    let request = OffsetFetchRequest { groups: vec![wanted], require_stable, ..Default::default() };
    let code_of =
        |response: &OffsetFetchResponse| response.groups.first().map_or(0, |group| group.error_code);
    let response = connections.cluster.call_coordinator(group, &request, code_of).await?;
    ClusterError::check(|| format!("group {group}"), code_of(&response), None)?;
    let Some(found) = response.groups.first() else {
        return Err(ClusterError::Incomplete(format!("the coordinator of group {group}")));
    };
    let mut positions = Positions::new();
    for topic in &found.topics {
        // Depending on its version, the response has either names or ids.
        let name = topics.get(&topic.topic_id).map_or(&topic.name, |wanted| &wanted.name);
        for partition in &topic.partitions {
            let index = partition.partition_index;
            ClusterError::check(|| format!("{name}-{index}"), partition.error_code, None)?;
            if partition.committed_offset >= 0 {
                let position = CommittedOffset {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: Str::default(),
                };
                positions.insert((name.clone(), index), position);
            }
        }
    }
    Ok(positions)
}
