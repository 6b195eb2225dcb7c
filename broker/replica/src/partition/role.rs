//! Applies the metadata of a partition to its replica: the role, the epochs and the ISR.

use std::sync::Arc;

use host::Fs;
use metadata::Partition as Registered;
use protocol::bounds;
use protocol::ids::LeaderEpoch;
use protocol::messages::broker_heartbeat_request::{EpochStart, ReplicaLog};
use storage::Log;

use super::{IsrChange, LeaderError, Partition, State};

/// The role of this replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// No metadata was applied yet, or the replica was removed.
    None,
    Leader,
    Follower,
}

/// The metadata of a partition, and the id of the broker that applies it.
#[derive(Clone, Debug)]
pub struct Registration {
    pub registered: Arc<Registered>,
    pub node_id: i32,
}

/// The part of [`State`] that the controller decides: the role, the epochs, the replicas and the ISR.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) node_id: i32,
    pub(super) role: Role,
    is_retired: bool,
    pub(super) leader_epoch: i32,
    /// The leader, and the epoch since which it has led without interruption.
    leader: (i32, i32),
    /// Followers have stopped taking writes under this leader, so clients may still take this replica for it.
    pub(super) took_writes_as_follower: bool,
    pub(super) partition_epoch: i32,
    pub(super) replicas: Vec<i32>,
    pub(super) isr: Vec<i32>,
    /// Whether this replica is in the ISR or the ELR, so that it can be elected without a look at its log.
    pub(super) is_eligible: bool,
    /// An ISR change that was requested from the controller and is not resolved yet.
    pub(super) pending: Option<IsrChange>,
    /// The log while the partition has no leader. It is kept here, because heartbeats must not wait for a disk job.
    leaderless_log: Option<Box<ReplicaLog>>,
}

impl Membership {
    /// Whether the leader of that epoch still leads. The controller can raise the epoch without an election.
    pub(super) fn has_leader_of(&self, leader_epoch: i32) -> bool {
        (self.leader.1..=self.leader_epoch).contains(&leader_epoch)
    }

    fn follow(&mut self, registered: &Registered, node_id: i32) {
        self.node_id = node_id;
        self.partition_epoch = registered.partition_epoch;
        self.set_leader(registered.leader, registered.leader_epoch);
        self.replicas.clone_from(&registered.replicas);
        self.isr.clone_from(&registered.isr);
        self.is_eligible = registered.isr.contains(&node_id) || registered.elr.contains(&node_id);
    }

    fn set_leader(&mut self, id: i32, epoch: i32) {
        self.took_writes_as_follower &= id == self.leader.0;
        let is_next = (self.leader_epoch..=self.leader_epoch.saturating_add(1)).contains(&epoch);
        if id != self.leader.0 || !is_next {
            self.leader = (id, epoch);
        }
        self.leader_epoch = epoch;
    }

    /// The state before any metadata is applied.
    pub(super) fn new() -> Membership {
        Membership {
            node_id: -1,
            role: Role::None,
            is_retired: false,
            leader_epoch: -1,
            leader: (-1, -1),
            took_writes_as_follower: false,
            partition_epoch: -1,
            replicas: Vec::new(),
            isr: Vec::new(),
            is_eligible: false,
            pending: None,
            leaderless_log: None,
        }
    }

    pub(super) fn leads_in(&self, leader_epoch: i32) -> bool {
        self.role == Role::Leader && self.leader_epoch == leader_epoch
    }

    /// `min.insync.replicas`, limited to the number of replicas.
    pub(super) fn min_isr(&self, min_insync_replicas: usize) -> usize {
        min_insync_replicas.min(self.replicas.len())
    }

    pub(super) fn is_under_replicated(&self) -> bool {
        self.isr.len() < self.replicas.len()
    }

    pub(super) fn is_under_min_isr(&self, min_insync_replicas: usize) -> bool {
        self.isr.len() < self.min_isr(min_insync_replicas)
    }
}

impl Partition {
    pub fn role(&self) -> Role {
        self.state().membership.role
    }

    pub fn leader_epoch(&self) -> i32 {
        self.state().membership.leader_epoch
    }

    pub fn has_other_replicas(&self) -> bool {
        self.state().membership.replicas.len() > 1
    }

    pub fn role_and_epoch(&self) -> (Role, i32) {
        let membership = &self.state().membership;
        (membership.role, membership.leader_epoch)
    }

    /// None if the partition has a leader, while the replica is being restored, or if it has no role because its disk is
    /// stalled or has failed.
    pub fn leaderless_log(&self) -> Option<ReplicaLog> {
        if self.avoids_election() {
            return None;
        }
        let membership = &self.state().membership;
        membership.leaderless_log.as_deref().filter(|_| membership.role == Role::Follower).cloned()
    }

    fn describe_if_leaderless(&self, log: &Log, registered: &Registered) -> Option<Box<ReplicaLog>> {
        if registered.has_leader() {
            return None;
        }
        let epochs = log.complete_leader_epochs();
        let last = &epochs[epochs.len().saturating_sub(bounds::RECOVERY_EPOCHS_MAX)..];
        Some(Box::new(ReplicaLog {
            topic_id: self.id.topic_id,
            partition: self.id.partition,
            leader_epoch: registered.leader_epoch,
            start_offset: log.log_start_offset().0,
            high_watermark: log.high_watermark().0,
            end_offset: log.log_end_offset().0,
            epochs: last.iter().map(|&(epoch, start_offset)| EpochStart { epoch, start_offset }).collect(),
        }))
    }

    /// Waits until the role or the leader epoch is another. Cancellation is safe.
    pub async fn leaves(&self, role: (Role, i32)) {
        loop {
            let changed = self.role_changed.notified();
            if self.role_and_epoch() != role {
                return;
            }
            changed.await;
        }
    }

    fn set_role(&self, state: &mut super::State, role: Role) {
        if std::mem::replace(&mut state.membership.role, role) != role {
            self.restart_traffic_period(state);
        }
    }

    fn announce_role(&self) {
        self.role_changed.notify_waiters();
        self.request_tiering();
    }

    /// Applies the metadata. Runs inside a disk job, in order with the appends.
    pub fn apply(&self, fs: &Fs, registration: &Registration) {
        let registered = &registration.registered;
        let mut log = self.log();
        let mut state = self.state();
        if registered.partition_epoch < state.membership.partition_epoch {
            // The controller's response to an ISR change has already brought a newer state.
            return;
        }
        if registered.partition_epoch > state.membership.partition_epoch {
            state.membership.pending = None;
        }
        let is_leader = registered.leader == registration.node_id;
        let begins = is_leader && !state.membership.leads_in(registered.leader_epoch);
        if begins || state.membership.leader_epoch != registered.leader_epoch {
            state.tiers.new_replicas_start = None;
            self.announce_role();
        }
        let isr_before = state.membership.isr.len();
        let left: Vec<i32> =
            state.membership.isr.iter().copied().filter(|member| !registered.isr.contains(member)).collect();
        state.membership.follow(registered, registration.node_id);
        self.set_role(&mut state, if is_leader { Role::Leader } else { Role::Follower });
        state.membership.leaderless_log = self.describe_if_leaderless(&log, registered);
        let others = registered.replicas.iter().copied().filter(|id| *id != registration.node_id);
        if begins || !is_leader {
            log.cancel_verifications();
            state.tiers.awaits_manifest = begins && state.needs_manifest(&log);
        }
        if begins {
            if state.is_copy() {
                // A copy uses the epochs of its source, which continue across local leader elections.
                log.forget_empty_epochs();
            } else if !state.tiers.awaits_manifest {
                // Followers need the end of the previous epoch. An error can be ignored: a failed log serves no
                // requests.
                let _ = log.begin_leader_epoch(fs, registered.leader_epoch);
            }
            state.replication.epoch_start = log.log_end_offset();
            // Positions that followers reported in an earlier epoch may refer to truncated records.
            let now = state.context.clock.now();
            state.replication.followers.begin(others, &registered.isr, now);
            state.membership.pending = None;
        } else if is_leader {
            self.metrics.isr_changed(isr_before, state.membership.isr.len());
            state.replication.followers.keep(others);
            for member in left {
                state.replication.followers.is_gone(member);
            }
        } else {
            log.forget_empty_epochs();
            log.keep_append_times_from(None);
            state.replication.followers.clear();
            state.membership.pending = None;
            state.unreadable_bytes = 0;
            state.waiters.lose();
            self.log_start_moved.notify_waiters();
        }
        if begins && state.durability.counts_flushed && log.recovery_point() < log.log_end_offset() {
            // Existing records must be flushed to be committed, and the next append may not come for a long time. A
            // disk that hangs must not block the readers of the state.
            drop(state);
            let _ = log.flush(fs);
            state = self.state();
        }
        state.observe(&mut log);
    }

    /// Ends the current role if the metadata has another leader epoch. Needs no disk job, so it works while the disk is
    /// stalled. The replica serves no requests until this or newer metadata is applied.
    pub fn suspend(&self, registration: &Registration) {
        let registered = &registration.registered;
        let mut state = self.state();
        if registered.leader_epoch <= state.membership.leader_epoch {
            return;
        }
        state.membership.role = Role::None;
        // Older metadata may still be in the queue of the disk, and must not bring the role back.
        state.membership.partition_epoch = state.membership.partition_epoch.max(registered.partition_epoch);
        state.membership.pending = None;
        state.waiters.lose();
        self.announce_role();
    }

    /// Removes the replica from service. Wakes all waiters, and rejects later appends and reads.
    pub fn retire(&self) {
        let mut state = self.state();
        state.membership.role = Role::None;
        state.membership.is_retired = true;
        state.membership.pending = None;
        state.waiters.lose();
        self.announce_role();
    }

    /// Whether the replica was removed from this broker. Its directory may be deleted.
    pub fn is_retired(&self) -> bool {
        self.state().membership.is_retired
    }
}

impl State {
    /// Checks that this replica is the leader and, if an epoch is given, that it leads in that epoch.
    pub(super) fn check_leader(&self, expected_epoch: Option<LeaderEpoch>) -> Result<(), LeaderError> {
        if let Some(LeaderEpoch(expected_epoch)) = expected_epoch
            && !self.context.broken.ignores_epochs
            && self.membership.role != Role::None
        {
            if expected_epoch < self.membership.leader_epoch {
                return Err(LeaderError::Fenced { current: self.membership.leader_epoch });
            }
            if expected_epoch > self.membership.leader_epoch {
                return Err(LeaderError::UnknownEpoch { current: self.membership.leader_epoch });
            }
        }
        let serves = self.membership.role == Role::Leader && !self.tiers.awaits_manifest;
        if serves { Ok(()) } else { Err(LeaderError::NotLeader) }
    }
}

/// Decodes the field `current_leader_epoch` of a request. A negative value means that the client expects no epoch.
pub(super) fn expected_epoch(field: i32) -> Option<LeaderEpoch> {
    (field >= 0).then_some(LeaderEpoch(field))
}
