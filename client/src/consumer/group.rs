//! Follows the assignment of a consumer group, and reads and commits its offsets.
//!
//! ```text
//! new target -> Event::Revoked -> next poll: release -> OffsetFetch for added partitions -> Event::Assigned
//! ```

use protocol::{ErrorCode, Str, Uuid};
use wire::client::{ClusterError, NamedPartition};

use super::connections::Connections;
use super::fetcher::Fetcher;
use super::job::Job;
use super::member::{Assignment, Member, Protocol, is_fenced};
use super::offsets::{commit_request, fetch_committed, send_commit};
use super::{ConsumerOptions, Event, Positions};
use crate::{ClientError, ErrorKind};

pub(super) struct Group {
    pub(super) member: Member,
    connections: Connections,
    /// Whether to wait for offsets that open transactions are committing.
    require_stable: bool,
    /// The partitions of the last `Event::Revoked`, until the next poll.
    revoked: Vec<NamedPartition>,
    /// The application is still working on them.
    pub(super) keeps_revoked: bool,
    /// The last target whose revocations are complete.
    version: u64,
    /// Reads the committed offsets of the partitions that this target adds.
    lookup: Option<Job<Result<Positions, ClusterError>>>,
    committed: Option<Result<Positions, ClusterError>>,
}

impl Group {
    pub(super) fn join(
        connections: Connections,
        group: &str,
        topics: &[Str],
        options: &ConsumerOptions,
    ) -> Group {
        let member =
            Member::join(connections.clone(), Protocol::Consumer, group, topics, options.rebalance_timeout);
        Group {
            member,
            connections,
            require_stable: options.read_committed && !options.fences_writers,
            keeps_revoked: false,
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
        let was_keeping = self.keeps_revoked;
        self.keeps_revoked &= !state.is_lost && !self.revoked.is_empty();
        if self.keeps_revoked {
            return state.error.take().map_or(Ok(None), Err);
        }
        // After a lost session, `Event::Lost` also names the revoked partitions.
        self.revoked.retain(|_| !(was_keeping && state.is_lost));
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
        let metadata = self.member.metadata().ok_or_else(fenced)?;
        let request = commit_request(metadata, positions, |it| self.topic_id(it)).ok_or_else(fenced)?;
        let code = send_commit(&self.connections, &request).await?;
        if is_fenced(ErrorCode::from_code(code)) {
            return Err(fenced());
        }
        Ok(ClusterError::check(what, code, None)?)
    }
}

/// The partitions of `all` that `other` lacks, or has with another topic id.
fn difference(all: &Assignment, other: &Assignment) -> Assignment {
    let mut rest = all.clone();
    rest.retain(|partition, topic_id| other.get(partition) != Some(topic_id));
    rest
}
