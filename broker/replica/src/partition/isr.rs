//! The leader's side of the ISR: which followers join or leave it, and how the controller's responses are applied.
//!
//! ```text
//!   isr        [1 2]
//!   requested  [1 2 3]    3 has reached the high watermark and the start of the leader epoch
//!   maximal    [1 2 3]    commits wait for 3 immediately, because the controller may already have accepted it
//! ```
//! **Invariant:** a partition has at most one pending ISR change. While it is pending, commits wait for the members of
//! both the old and the new ISR (KIP-497). The high watermark is therefore correct whichever of them the controller
//! has.

use std::sync::Arc;
use std::time::Duration;

use host::{DiskGone, Fs, Instant};
use protocol::ErrorCode;
use protocol::ids::Offset;
use protocol::messages::alter_partition_request::{self, BrokerState};
use protocol::messages::alter_partition_response::PartitionData;
use storage::Log;

use super::followers::{Follower, Followers};
use super::role::expected_epoch;
use super::{FollowerFetch, Partition, Role, State};

/// An ISR change that the leader requests from the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChange {
    pub leader_epoch: i32,
    /// The partition epoch that the change is based on.
    pub partition_epoch: i32,
    /// Broker ids with their broker epochs. The epoch is -1 if the broker has not fetched in this leader epoch.
    pub isr: Vec<(i32, i64)>,
}

/// The result of an ISR change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsrOutcome {
    /// The change was applied or permanently rejected, or the metadata will bring the result.
    Settled,
    /// The request must be retried.
    Again,
}

/// The part of [`State`] that tracks the progress of the other replicas.
#[derive(Debug)]
pub(super) struct ReplicaPositions {
    /// `min.insync.replicas`. Nothing is committed while the ISR is smaller.
    pub(super) min_insync_replicas: usize,
    /// On the leader: the positions of the followers.
    pub(super) followers: Followers,
    /// On the leader: the log end offset at the start of its epoch.
    pub(super) epoch_start: Offset,
    /// On a follower: the last high watermark that the leader reported.
    pub(super) leader_high_watermark: Offset,
    /// On a follower: when a client last needed its high watermark.
    pub(super) read_at: Option<Instant>,
}

impl ReplicaPositions {
    pub(super) fn new(log: &Log) -> ReplicaPositions {
        ReplicaPositions {
            min_insync_replicas: 1,
            followers: Followers::default(),
            epoch_start: log.log_end_offset(),
            leader_high_watermark: Offset::NONE,
            read_at: None,
        }
    }
}

impl State {
    /// Whether a replica is in the current or the requested ISR.
    pub(super) fn is_in_maximal_isr(&self, id: i32) -> bool {
        let requested =
            self.membership.pending.as_ref().is_some_and(|p| p.isr.iter().any(|(member, _)| *member == id));
        requested || self.membership.isr.contains(&id)
    }

    /// Whether a replica is in the ISR or about to join it (Kafka's `shouldWaitForReplicaToJoinIsr`). If commits did
    /// not wait for a joining replica, the high watermark would stay ahead of it.
    pub(super) fn is_waited_for(&self, id: i32) -> bool {
        let joins = |follower: &Follower| {
            follower.is_eligible
                && follower.is_caught_up(self.offsets.log_end, self.context.clock.now(), self.context.lag_max)
        };
        self.is_in_maximal_isr(id) || self.replication.followers.get(id).is_some_and(joins)
    }

    /// Whether a follower has all committed records and all records from before this leader epoch.
    fn may_join(&self, id: i32) -> bool {
        let Some(follower) = self.replication.followers.get(id) else { return false };
        let is_far_enough = follower
            .log_end
            .is_some_and(|end| end >= self.offsets.high_watermark && end >= self.replication.epoch_start);
        follower.is_eligible && is_far_enough && !self.membership.isr.contains(&id)
    }

    fn member(&self, id: i32) -> (i32, i64) {
        // This broker's own epoch is filled in when it is sent.
        (id, self.replication.followers.get(id).map_or(-1, |follower| follower.broker_epoch))
    }

    /// Checks that nothing remains from an earlier role or epoch.
    pub(super) fn assert_replication_fits_role(&self) {
        let membership = &self.membership;
        if let Some(pending) = &membership.pending {
            assert!(membership.leads_in(pending.leader_epoch), "an ISR change ends with its leader epoch");
            assert_eq!(
                pending.partition_epoch, membership.partition_epoch,
                "an ISR change is based on the current ISR"
            );
        }
        if membership.role == Role::Follower {
            assert!(self.replication.followers.iter().next().is_none(), "a follower has no followers");
        }
    }

    fn propose(&mut self, isr: Vec<(i32, i64)>) -> IsrChange {
        assert!(self.membership.pending.is_none(), "at most one ISR change is pending");
        let change = IsrChange {
            leader_epoch: self.membership.leader_epoch,
            partition_epoch: self.membership.partition_epoch,
            isr,
        };
        self.membership.pending = Some(change.clone());
        change
    }

    /// The change that adds a follower to the ISR, if it may join now.
    pub(super) fn expand(&mut self, id: i32) -> Option<IsrChange> {
        if self.membership.role != Role::Leader || self.membership.pending.is_some() || !self.may_join(id) {
            return None;
        }
        let members = self.membership.isr.iter().copied().chain([id]);
        let isr = members.map(|id| self.member(id)).collect();
        Some(self.propose(isr))
    }

    fn shrink(&mut self) -> Option<IsrChange> {
        let is_alone = self.membership.isr.len() < 2;
        if is_alone || self.membership.role != Role::Leader || self.membership.pending.is_some() {
            return None;
        }
        let now = self.context.clock.now();
        let lag_max = self.context.lag_max;
        let stays = |id: &i32| {
            let follower = self.replication.followers.get(*id);
            *id == self.membership.node_id
                || follower.is_some_and(|f| f.is_caught_up(self.offsets.log_end, now, lag_max))
        };
        let isr: Vec<(i32, i64)> =
            self.membership.isr.iter().copied().filter(stays).map(|id| self.member(id)).collect();
        (isr.len() < self.membership.isr.len()).then(|| self.propose(isr))
    }

    /// Applies the controller's response. The flag is true if commits may now wait for a different set of replicas.
    fn settle(
        &mut self,
        requested: &IsrChange,
        response: Result<&PartitionData, ErrorCode>,
    ) -> (IsrOutcome, bool) {
        if self.membership.role != Role::Leader || self.membership.pending.as_ref() != Some(requested) {
            return (IsrOutcome::Settled, false);
        }
        match response {
            // The change ended the leader epoch, for example by completing a reassignment. Commits wait for both ISRs
            // until the metadata brings the new one.
            Ok(data) if data.leader_epoch != self.membership.leader_epoch => (IsrOutcome::Settled, false),
            Ok(data) => {
                if data.partition_epoch > self.membership.partition_epoch {
                    self.membership.partition_epoch = data.partition_epoch;
                    self.membership.isr.clone_from(&data.isr);
                }
                // The partition epoch stays the same if the request changed nothing.
                self.membership.pending = None;
                (IsrOutcome::Settled, true)
            }
            Err(ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted) => {
                self.membership.pending = None;
                (IsrOutcome::Settled, true)
            }
            // The metadata will bring a newer state. Commits wait for both ISRs until then.
            Err(
                ErrorCode::FencedLeaderEpoch
                | ErrorCode::InvalidUpdateVersion
                | ErrorCode::InvalidRequest
                | ErrorCode::NewLeaderElected
                | ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition,
            ) => (IsrOutcome::Settled, false),
            Err(_) => (IsrOutcome::Again, false),
        }
    }
}

impl Partition {
    /// Records that a follower has the log up to `fetch.offset`. A read in `leader_epoch` (-1: any) must have verified
    /// that. An ISR change goes to `submit` before the first wait: it is pending from then on, and blocks all others,
    /// even if the disk is stalled or this future is dropped.
    pub async fn follower_fetched(
        self: &Arc<Self>,
        fetch: FollowerFetch,
        leader_epoch: i32,
        submit: impl FnOnce(IsrChange),
    ) -> Result<(), DiskGone> {
        let (change, may_commit) = {
            let mut state = self.state();
            if state.check_leader(expected_epoch(leader_epoch)).is_err() {
                return Ok(());
            }
            let log_end = state.offsets.log_end;
            let now = state.context.clock.now();
            let log_start = state.replication.followers.get(fetch.id).map(|follower| follower.log_start);
            if !state.replication.followers.fetched(&fetch, log_end, now) {
                return Ok(());
            }
            if log_start != Some(fetch.log_start) {
                self.log_start_moved.notify_waiters();
            }
            let change = state.expand(fetch.id);
            let committed = state.offsets.high_watermark;
            (change, fetch.offset > committed && state.commit_point().is_some_and(|point| point > committed))
        };
        if let Some(change) = change {
            submit(change);
        }
        if may_commit { self.commit().await } else { Ok(()) }
    }

    /// Whether a rejected fetch is ahead of this leader's log, and the follower's previous fetch was valid.
    pub fn is_newly_ahead(&self, follower: i32, offset: Offset, last_epoch: i32) -> bool {
        let mut state = self.state();
        let is_ahead = offset > state.offsets.log_end || last_epoch > state.membership.leader_epoch;
        is_ahead && state.replication.followers.note_invalid_fetch(follower)
    }

    /// Records a fetch with an unknown broker epoch. Returns whether the follower's previous fetch was valid.
    pub fn is_newly_unknown(&self, follower: i32) -> bool {
        self.state().replication.followers.note_invalid_fetch(follower)
    }

    /// The AlterPartition request that raises the leader epoch to at least `epoch`. None if the epoch is high enough or
    /// this replica is not the leader.
    pub fn leader_epoch_request(&self, epoch: i32) -> Option<alter_partition_request::PartitionData> {
        let state = self.state();
        let member = |id: &i32| BrokerState { broker_id: *id, broker_epoch: -1, ..Default::default() };
        (state.membership.role == Role::Leader && state.membership.leader_epoch < epoch).then(|| {
            alter_partition_request::PartitionData {
                partition_index: self.id.partition,
                leader_epoch: state.membership.leader_epoch,
                new_isr_with_epochs: state.membership.isr.iter().map(member).collect(),
                partition_epoch: state.membership.partition_epoch,
                min_leader_epoch: epoch,
                ..Default::default()
            }
        })
    }

    /// Advances the high watermark if possible.
    pub(super) async fn commit(self: &Arc<Self>) -> Result<(), DiskGone> {
        let partition = Arc::clone(self);
        let commit = move |_: &Fs| {
            let mut log = partition.log();
            partition.state().observe(&mut log);
        };
        self.run(commit).await
    }

    /// The change that removes the followers that have not been caught up for `replica.lag.time.max.ms`.
    pub fn shrink_isr(&self) -> Option<IsrChange> {
        self.state().shrink()
    }

    /// The time since any follower has fetched. Zero unless this replica leads, and another one could replace it.
    pub fn follower_silence(&self) -> Duration {
        let state = self.state();
        if state.membership.role != Role::Leader || state.membership.isr.len() < 2 {
            return Duration::ZERO;
        }
        let latest = state.replication.followers.iter().map(|(_, follower)| follower.contact_at).max();
        latest.map_or(Duration::ZERO, |at| state.context.clock.now() - at)
    }

    /// Whether commits wait for a replica, or are about to.
    pub fn is_commit_waiting_for(&self, id: i32) -> bool {
        self.state().is_waited_for(id)
    }

    /// Whether a change is still pending. Other changes need no retry.
    pub fn wants(&self, change: &IsrChange) -> bool {
        self.state().membership.pending.as_ref() == Some(change)
    }

    /// Applies the controller's response to an ISR change.
    pub async fn apply_isr_response(
        self: &Arc<Self>,
        requested: &IsrChange,
        response: Result<&PartitionData, ErrorCode>,
    ) -> Result<IsrOutcome, DiskGone> {
        let (outcome, changed) = {
            let mut state = self.state();
            let before = state.membership.isr.len();
            let settled = state.settle(requested, response);
            self.metrics.isr_changed(before, state.membership.isr.len());
            settled
        };
        if changed {
            self.commit().await?;
        }
        Ok(outcome)
    }

    /// Stops waiting for a broker to join the ISR, because it is fenced or shutting down.
    pub async fn broker_is_gone(self: &Arc<Self>, id: i32) -> Result<(), DiskGone> {
        let waited = {
            let mut state = self.state();
            state.membership.role == Role::Leader
                && state.replication.followers.is_gone(id)
                && !state.is_in_maximal_isr(id)
        };
        if waited { self.commit().await } else { Ok(()) }
    }

    /// Completes when, after this call, a follower reports a new log start offset or this replica checkpoints its own.
    pub fn log_start_moved(&self) -> impl Future<Output = ()> + '_ {
        self.log_start_moved.notified()
    }

    /// The smallest durable log start offset of the live replicas. DeleteRecords waits for it.
    pub fn low_watermark(&self, is_alive: impl Fn(i32) -> bool) -> Offset {
        let state = self.state();
        let alive = state.replication.followers.iter().filter(|(id, _)| is_alive(*id));
        alive.map(|(_, follower)| follower.log_start).fold(state.durable_log_start(), Offset::min)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use host::sim::World;
    use metadata::Partition as Registered;
    use metrics::Metrics;
    use protocol::ids::PartitionId;
    use protocol::{Str, Uuid};
    use storage::{LogConfig, LogFiles};

    use super::*;
    use crate::partition::{PartitionContext, Place, Registration};

    /// A leader on an empty log, of replicas 1 to 3 with 1 and 2 in sync.
    async fn leader(host: &host::Host) -> Arc<Partition> {
        let (disk, dir) = (host.disk(Path::new("/d")), Path::new("/d").to_owned());
        let files = LogFiles {
            dir: dir.join("t-0"),
            topic_id: None,
            recovery_point: 0,
            log_start_offset: 0,
            cleaned_to: 0,
            high_watermark: 0,
            is_foreign: false,
            clean: false,
        };
        let open = move |fs: &Fs| Log::open(fs, &files, &LogConfig::default(), 0);
        let log = disk.run(open).await.expect("a disk").expect("a new log");
        let context = PartitionContext {
            clock: host.clock().clone(),
            lag_max: Duration::from_secs(30),
            log_start_due: Arc::default(),
            timed_flush_due: Arc::default(),
            damage: Arc::default(),
            remote: None,
            broken: Default::default(),
        };
        let id = PartitionId { topic_id: Uuid(1), partition: 0 };
        let metrics = Metrics::new(host).topic("t");
        let place =
            Place { log_dir: dir, directory_id: Uuid(2), access: Default::default(), disk: disk.clone() };
        let new = Partition::new(id, Str::from("t"), place, context, metrics, log);
        let (partition, registered) = (
            Arc::new(new),
            Registered {
                replicas: vec![1, 2, 3],
                isr: vec![1, 2],
                leader: 1,
                leader_epoch: 5,
                partition_epoch: 8,
                ..Default::default()
            },
        );
        let applied = Arc::clone(&partition);
        let registration = Registration { registered: Arc::new(registered), node_id: 1 };
        disk.run(move |fs| applied.apply(fs, &registration)).await.expect("a disk");
        partition
    }

    /// Adding the last new replica to the ISR can complete a reassignment, which ends the leader epoch.
    #[test]
    fn commits_wait_for_both_isrs_until_the_metadata_has_a_newer_leader_epoch() {
        let world = World::new(1);
        let host = world.node("a").host();
        let run = async move {
            let partition = leader(&host).await;
            let requested = partition.state().propose(vec![(1, 1), (2, 2), (3, 3)]);
            let ended = |leader_epoch| PartitionData {
                isr: vec![1, 3],
                leader_epoch,
                partition_epoch: 9,
                ..Default::default()
            };
            let outcome = partition.apply_isr_response(&requested, Ok(&ended(6))).await.expect("a disk");
            assert_eq!(outcome, IsrOutcome::Settled, "it is not asked for again");
            assert!((1..4).all(|id| partition.is_commit_waiting_for(id)));
            partition.apply_isr_response(&requested, Ok(&ended(5))).await.expect("a disk");
            assert!(!partition.is_commit_waiting_for(2));
        };
        world.block_on(Duration::from_secs(60), run).expect("it ends");
    }
}
