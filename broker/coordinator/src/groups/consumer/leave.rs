//! Removes members that leave, time out or are removed by an administrator. Static members can leave temporarily.

use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupPartitionMetadataKey, GroupKey, GroupValue,
};
use protocol::{ErrorCode, Str};

use super::member::{EPOCH_AWAY, Member, PartitionEpochs, current_key, metadata_key};
use super::target::{epoch_key, target_epoch_key, target_key};
use super::{ConsumerGroup, Refusal};
use crate::groups::records;
use crate::groups::turn::{Deadline, Turn};

impl ConsumerGroup {
    /// The id of the member that leaves with this heartbeat.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID`, `FENCED_INSTANCE_ID`
    pub(crate) fn leaving(&self, request: &ConsumerGroupHeartbeatRequest) -> Result<Str, Refusal> {
        let id = match &request.instance_id {
            None => Some(&request.member_id).filter(|id| self.members.contains_key(*id)).cloned(),
            Some(instance) => self.instances.get(instance).cloned(),
        };
        let Some(id) = id else {
            let message = match &request.instance_id {
                None => format!("Member {} is not a member of group {}.", request.member_id, self.id),
                Some(instance) => format!("Instance id {instance} is unknown."),
            };
            return Err(Refusal::new(ErrorCode::UnknownMemberId, message));
        };
        if id != request.member_id {
            let instance = request.instance_id.clone().unwrap_or_default();
            let message = format!(
                "Static member {} with instance id {instance} was fenced by member {id}.",
                request.member_id
            );
            return Err(Refusal::new(ErrorCode::FencedInstanceId, message));
        }
        Ok(id)
    }

    /// A static member leaves to restart. It keeps its partitions until its session expires.
    pub(crate) fn go_away(&mut self, turn: &mut Turn<'_>, id: &Str) {
        let member = Member {
            epoch: EPOCH_AWAY,
            previous_epoch: EPOCH_AWAY,
            pending_revocation: PartitionEpochs::new(),
            ..self.members[id].clone()
        };
        let (key, value) = member.to_current_assignment(&self.id);
        self.write(turn, key, Some(value));
    }

    /// Removes members, so that the others get their partitions.
    pub(crate) fn fence(&mut self, turn: &mut Turn<'_>, ids: &[Str]) {
        let regexes: Vec<Str> = ids.iter().filter_map(|id| self.members.get(id)?.regex().cloned()).collect();
        for id in ids {
            self.remove(turn, id);
        }
        for regex in &regexes {
            self.forget_regex(turn, regex);
        }
        self.bump_epoch(turn, Some(&turn.image.topics));
        if self.members.is_empty() {
            // Without a timestamp, the next member does not wait for the assignment interval.
            self.write_target_epoch(turn, 0);
        }
    }

    pub(super) fn remove(&mut self, turn: &mut Turn<'_>, id: &Str) {
        turn.timers.cancel(&Deadline::Member(self.id.clone(), id.clone()));
        turn.timers.cancel(&Deadline::Revocation(self.id.clone(), id.clone()));
        self.end_classic_waits(id, turn);
        self.write(turn, current_key(&self.id, id), None);
        self.write(turn, target_key(&self.id, id), None);
        self.write(turn, metadata_key(&self.id, id), None);
    }

    /// The member that a LeaveGroup request refers to, by member id or by instance id.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID`, `FENCED_INSTANCE_ID`
    pub(crate) fn named(&self, identity: &MemberIdentity) -> Result<Str, ErrorCode> {
        let Some(instance) = &identity.group_instance_id else {
            let is_member = self.members.contains_key(&identity.member_id);
            return if is_member {
                Ok(identity.member_id.detached())
            } else {
                Err(ErrorCode::UnknownMemberId)
            };
        };
        let id = self.instances.get(instance).ok_or(ErrorCode::UnknownMemberId)?;
        let is_it = identity.member_id.is_empty() || identity.member_id == *id;
        if is_it { Ok(id.clone()) } else { Err(ErrorCode::FencedInstanceId) }
    }

    /// Writes the tombstones of the group and its members.
    pub(crate) fn tombstones(&self, turn: &mut Turn<'_>) {
        let mut keys: Vec<GroupKey> = Vec::new();
        keys.extend(self.members.keys().map(|id| current_key(&self.id, id)));
        keys.extend(self.members.keys().map(|id| target_key(&self.id, id)));
        keys.push(target_epoch_key(&self.id));
        keys.extend(self.members.keys().map(|id| metadata_key(&self.id, id)));
        keys.extend(self.regex_keys());
        // Only Kafka 4.0 and older write this record, but their logs may still contain it.
        let group_id = self.id.clone();
        keys.push(GroupKey::ConsumerGroupPartitionMetadata(ConsumerGroupPartitionMetadataKey { group_id }));
        keys.push(epoch_key(&self.id));
        turn.effects.entries.extend(keys.iter().map(|key| records::modern(key, None::<&GroupValue>)));
    }
}
