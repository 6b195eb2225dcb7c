//! Builds the record that takes a partition from its current state to a target state (Kafka's
//! `PartitionChangeBuilder`).
//!
//! Every change of leader, ISR, ELR, replicas or directories goes through `Change::record`, so the same rules apply
//! everywhere. It completes a reassignment when possible, maintains the ELR when the ISR falls below
//! `min.insync.replicas` (KIP-966), elects a leader if the current one cannot continue, and increases the epochs when
//! required.

use std::collections::BTreeSet;

use metadata::{LeaderRecoveryState, NO_LEADER, NO_LEADER_CHANGE, Partition};
use protocol::Uuid;
use protocol::messages::PartitionChangeRecord;

use super::{Context, steering, unclean_recovery};

/// The kind of leader election to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// The preferred replica if it is in sync, or else any replica that keeps the partition online.
    Preferred,
    /// Replaces the leader only if it cannot continue. Elects from the ISR, or from the ELR if the ISR is empty.
    Online,
    /// Like `Online`, but falls back to any live replica, which may lose records.
    Unclean,
}

/// Builds a change of one partition. It starts with the current state, and the caller sets the target values.
pub(super) struct Change<'a> {
    context: &'a Context<'a>,
    partition: &'a Partition,
    topic_id: Uuid,
    index: i32,
    min_isr: usize,
    /// Whether the caller considers a broker registered, not fenced and not shutting down.
    is_live: &'a dyn Fn(i32) -> bool,
    pub(super) election: Election,
    pub(super) isr: Vec<i32>,
    pub(super) replicas: Vec<i32>,
    pub(super) removing: Vec<i32>,
    pub(super) adding: Vec<i32>,
    pub(super) recovery: LeaderRecoveryState,
    /// A broker that may have lost acknowledged records: it does not enter the ELR.
    pub(super) unclean_replica: Option<i32>,
    /// The leader epoch rises also if the leader stays.
    pub(super) needs_new_epoch: bool,
    /// The replica to elect if none is eligible, chosen by a comparison of the logs.
    pub(super) most_complete: Option<i32>,
    /// Directories that replicas have reported.
    pub(super) directories: Vec<(i32, Uuid)>,
    elr: Vec<i32>,
    last_known_elr: Vec<i32>,
}

struct Elected {
    leader: i32,
    unclean: bool,
}

impl<'a> Change<'a> {
    /// `min_isr`: the topic's `min.insync.replicas`, at most its replication factor.
    pub(super) fn new(
        context: &'a Context<'a>,
        (topic_id, index, partition): (Uuid, i32, &'a Partition),
        min_isr: usize,
        is_live: &'a dyn Fn(i32) -> bool,
    ) -> Change<'a> {
        Change {
            context,
            partition,
            topic_id,
            index,
            min_isr,
            is_live,
            election: Election::Online,
            isr: partition.isr.clone(),
            replicas: partition.replicas.clone(),
            removing: partition.removing.clone(),
            adding: partition.adding.clone(),
            recovery: partition.leader_recovery_state,
            unclean_replica: None,
            needs_new_epoch: false,
            most_complete: None,
            directories: Vec::new(),
            elr: partition.elr.clone(),
            last_known_elr: partition.last_known_elr.clone(),
        }
    }

    /// The record of the change; None if nothing would change.
    pub(super) fn record(mut self) -> Option<PartitionChangeRecord> {
        let nothing =
            PartitionChangeRecord { topic_id: self.topic_id, partition_id: self.index, ..Default::default() };
        let mut record = nothing.clone();
        self.complete_reassignment();
        self.populate_elr();
        self.elect(&mut record);
        if record.leader == NO_LEADER_CHANGE
            && (self.needs_new_epoch || lacks_any(&self.replicas, &self.partition.replicas))
        {
            // Bump the leader epoch, so that fetches from a removed replica have a stale epoch.
            record.leader = self.partition.leader;
        }
        self.set_elr(&mut record);
        let keeps_empty_isr = self.isr.is_empty() && !self.has_elr();
        if record.isr.is_none() && !keeps_empty_isr && self.isr != self.partition.isr {
            record.isr = Some(self.isr.clone());
        }
        self.bump_epoch_on_isr_shrink(&mut record);
        self.set_last_known_leader(&mut record);
        self.set_assignment(&mut record);
        if steering::moves_entry(self.context, self.partition, &record) {
            record.leader = self.partition.leader;
        }
        if self.recovery != self.partition.leader_recovery_state {
            record.leader_recovery_state = self.recovery.value();
        }
        (record != nothing).then_some(record)
    }

    fn has_elr(&self) -> bool {
        self.context.image.features.eligible_leader_replicas()
    }

    /// Completes a reassignment when all new replicas are in sync. Retained replicas may be out of sync unless the
    /// replication factor decreases (`PartitionReassignmentReplicas.maybeCompleteReassignment`).
    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }
        let stays = |id: &i32| !self.removing.contains(id);
        let isr: Vec<i32> = self.isr.iter().copied().filter(stays).collect();
        let replicas: Vec<i32> = self.replicas.iter().copied().filter(stays).collect();
        let awaited = if self.adding.len() < self.removing.len() { &replicas } else { &self.adding };
        if isr.is_empty() || replicas.is_empty() || lacks_any(&isr, awaited) {
            return;
        }
        self.isr = isr;
        self.replicas = replicas;
        self.removing.clear();
        self.adding.clear();
    }

    /// A replica that leaves an ISR below `min.insync.replicas` stays eligible: nothing is committed without it.
    fn populate_elr(&mut self) {
        if !self.has_elr() {
            return;
        }
        if self.isr.len() >= self.min_isr {
            self.elr.clear();
            self.last_known_elr.clear();
            return;
        }
        let mut candidates: BTreeSet<i32> = self.elr.iter().chain(&self.partition.isr).copied().collect();
        let in_sync = |id: &i32| self.isr.contains(id);
        let still_replica = |id: &i32| self.replicas.contains(id);
        let elr = candidates
            .iter()
            .copied()
            .filter(|id| !in_sync(id) && still_replica(id) && Some(*id) != self.unclean_replica);
        let elr: Vec<i32> = elr.collect();
        candidates.extend(&self.last_known_elr);
        let rest = candidates.iter().copied().filter(|id| !in_sync(id) && !elr.contains(id));
        self.last_known_elr = rest.collect();
        self.elr = elr;
    }

    fn elect(&mut self, record: &mut PartitionChangeRecord) {
        let elected = self.elected();
        if elected.leader == self.partition.leader {
            return;
        }
        if self.elr.contains(&elected.leader) {
            self.isr = vec![elected.leader];
            self.elr.retain(|id| *id != elected.leader);
        }
        record.leader = elected.leader;
        if elected.unclean {
            record.isr = Some(vec![elected.leader]);
            if self.partition.leader_recovery_state != LeaderRecoveryState::Recovering {
                record.leader_recovery_state = LeaderRecoveryState::Recovering.value();
            }
        }
    }

    fn elected(&self) -> Elected {
        let clean = |leader| Elected { leader, unclean: false };
        let preferred = self.replicas.first().copied().filter(|_| self.election == Election::Preferred);
        let present = Some(self.partition.leader).filter(|id| *id != NO_LEADER);
        let order = preferred.into_iter().chain(present).chain(self.replicas.iter().copied());
        if let Some(leader) = order.into_iter().find(|id| self.may_lead(*id)) {
            return clean(leader);
        }
        if let Some(leader) = self.most_complete.or_else(|| self.last_known_leader()) {
            return Elected { leader, unclean: true };
        }
        let any = self.replicas.iter().copied().find(|id| self.is_acceptable(*id));
        match any.filter(|_| self.election == Election::Unclean) {
            Some(leader) => Elected { leader, unclean: true },
            None => clean(NO_LEADER),
        }
    }

    /// Whether the replica can lead and is in the ISR, or in the ELR if the ISR is empty.
    fn may_lead(&self, id: i32) -> bool {
        (self.isr.contains(&id) || (self.isr.is_empty() && self.elr.contains(&id))) && self.is_acceptable(id)
    }

    /// Whether the broker is live and the replica's directory is online.
    pub(super) fn is_acceptable(&self, id: i32) -> bool {
        // A sole replica that was recreated on a new disk may lead as soon as it reports its directory.
        let reported = self.directories.iter().find(|(of, _)| *of == id && self.replicas == [id]);
        let directory = reported.map(|(_, directory)| *directory).or(self.partition.directory(id));
        let broker = self.context.image.cluster.broker(id);
        (self.is_live)(id)
            && broker.zip(directory).is_some_and(|(b, directory)| b.has_online_directory(directory))
    }

    /// If ISR and ELR are both empty and the logs are not compared, the last leader is the best candidate.
    fn last_known_leader(&self) -> Option<i32> {
        if !self.has_elr() || !self.elr.is_empty() || !self.isr.is_empty() {
            return None;
        }
        if self.election != Election::Unclean
            && unclean_recovery::compares_logs(self.context.image, self.partition)
        {
            return None;
        }
        match self.partition.last_known_elr.as_slice() {
            [leader] if self.is_acceptable(*leader) => Some(*leader),
            _ => None,
        }
    }

    fn set_elr(&mut self, record: &mut PartitionChangeRecord) {
        let unclean = record.isr.is_some();
        if unclean || !self.has_elr() {
            self.elr.clear();
            self.last_known_elr.clear();
        }
        if self.elr != self.partition.elr {
            record.eligible_leader_replicas = Some(self.elr.clone());
        }
    }

    /// Records the last leader while the partition is leaderless, and clears it once there is a leader.
    fn set_last_known_leader(&self, record: &mut PartitionChangeRecord) {
        if !self.has_elr() {
            return;
        }
        let known = &self.partition.last_known_elr;
        let becomes_empty = record.isr.as_ref().is_some_and(Vec::is_empty);
        // The partition may already be leaderless: the remaining ISR member may be in a failed log directory.
        let last = match self.partition.has_leader() {
            true => Some(self.partition.leader),
            false => self.partition.isr.first().copied().filter(|_| known.is_empty()),
        };
        if let Some(last) = last.filter(|last| becomes_empty && *known != [*last]) {
            record.last_known_elr = Some(vec![last]);
        } else if !known.is_empty()
            && (record.leader >= 0 || (self.partition.has_leader() && record.leader != NO_LEADER))
        {
            record.last_known_elr = Some(Vec::new());
        }
    }

    fn bump_epoch_on_isr_shrink(&self, record: &mut PartitionChangeRecord) {
        let shrinks = record.isr.as_ref().is_some_and(|isr| lacks_any(isr, &self.partition.isr));
        if shrinks
            && record.leader == NO_LEADER_CHANGE
            && self.context.level().bumps_leader_epoch_on_isr_shrink()
        {
            record.leader = self.partition.leader;
        }
    }

    fn set_assignment(&self, record: &mut PartitionChangeRecord) {
        if self.context.level().has_directory_assignment() {
            let directories: Vec<Uuid> = self.replicas.iter().map(|id| self.directory(*id)).collect();
            if directories != self.partition.directories {
                record.directories = Some(directories);
            }
        }
        let changed = |target: &Vec<i32>, present: &Vec<i32>| (target != present).then(|| target.clone());
        record.replicas = changed(&self.replicas, &self.partition.replicas);
        record.removing_replicas = changed(&self.removing, &self.partition.removing);
        record.adding_replicas = changed(&self.adding, &self.partition.adding);
    }

    /// The replica's reported directory, or else its current one, or else its broker's default.
    fn directory(&self, replica: i32) -> Uuid {
        let reported =
            self.directories.iter().find(|(id, _)| *id == replica).map(|(_, directory)| *directory);
        reported.or_else(|| self.partition.directory(replica)).unwrap_or_else(|| {
            let broker = self.context.image.cluster.broker(replica);
            broker.map_or(Uuid::DIRECTORY_UNASSIGNED, |b| b.default_directory(self.context.level()))
        })
    }
}

/// Whether some id of `all` is not in `ids`.
fn lacks_any(ids: &[i32], all: &[i32]) -> bool {
    all.iter().any(|id| !ids.contains(id))
}
