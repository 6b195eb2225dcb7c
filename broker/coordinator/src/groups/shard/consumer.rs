//! Passes requests to their consumer group (KIP-848), and creates the group if necessary.

use protocol::messages::consumer_group_describe_response::DescribedGroup;
use protocol::messages::leave_group_response::MemberResponse;
use protocol::messages::{ConsumerGroupHeartbeatResponse, LeaveGroupRequest, LeaveGroupResponse};
use protocol::{ErrorCode, Str};

use super::GroupShard;
use crate::groups::consumer::{ConsumerGroup, EPOCH_AWAY};
use crate::groups::group::Group;
use crate::groups::refusal::Refusal;
use crate::groups::request::ConsumerHeartbeat;
use crate::groups::turn::{Effects, Turn};
use crate::machine::Moment;

impl GroupShard {
    pub(super) fn consumer_heartbeat(
        &mut self,
        now: Moment,
        beat: &ConsumerHeartbeat,
        effects: &mut Effects,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let request = &beat.request;
        let id = request.group_id.detached();
        self.check_not_moved(&id, request.member_epoch)?;
        let is_empty_classic = |group: &&Group| matches!(group, Group::Classic(_)) && group.is_empty();
        let former = self.groups.get(&id).filter(is_empty_classic).cloned();
        let written = effects.entries.len();
        let is_new = self.prepare(&id, beat, now, effects)?;
        if request.member_epoch < 0 {
            return self.consumer_leave(now, &id, beat, effects);
        }
        let response = self.on_consumer_group(now, effects, &id, |group, turn| group.heartbeat(turn, beat));
        let response = response.expect("it was prepared above");
        // A rejected member must not change the group, because the retention of its offsets depends on it.
        if response.is_err() && is_new {
            effects.entries.truncate(written);
            self.groups.remove(&id);
            self.groups.extend(former.map(|former| (id, former)));
        }
        response
    }

    fn consumer_leave(
        &mut self,
        now: Moment,
        id: &Str,
        beat: &ConsumerHeartbeat,
        effects: &mut Effects,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let epoch = beat.request.member_epoch;
        let leaving = self.on_consumer_group(now, effects, id, |group, turn| {
            let member = group.leaving(&beat.request)?;
            if epoch == EPOCH_AWAY {
                group.go_away(turn, &member);
            }
            Ok(member)
        });
        let member = leaving.expect("it was prepared by the caller")?;
        if epoch != EPOCH_AWAY {
            self.fence(now, id, std::slice::from_ref(&member), effects);
        }
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(member),
            member_epoch: epoch,
            ..Default::default()
        })
    }

    /// LeaveGroup for a consumer group: classic members leave, or an administrator removes members.
    pub(super) fn leave_consumers(
        &mut self,
        now: Moment,
        request: &LeaveGroupRequest,
        effects: &mut Effects,
    ) -> LeaveGroupResponse {
        let Some(Group::Consumer(group)) = self.groups.get(&request.group_id) else {
            unreachable!("the caller has checked the type of the group")
        };
        let found: Vec<_> =
            request.members.iter().map(|identity| (identity, group.named(identity))).collect();
        let mut leaving: Vec<Str> = found.iter().filter_map(|(_, found)| found.clone().ok()).collect();
        leaving.sort_unstable();
        leaving.dedup();
        let members = found.into_iter().map(|(identity, found)| MemberResponse {
            member_id: identity.member_id.clone(),
            group_instance_id: identity.group_instance_id.clone(),
            error_code: found.err().unwrap_or(ErrorCode::None).code(),
            ..Default::default()
        });
        let response = LeaveGroupResponse { members: members.collect(), ..Default::default() };
        self.fence(now, &request.group_id, &leaving, effects);
        response
    }

    /// Ensures that the group is a consumer group, and returns true if it was created. An empty classic group is
    /// replaced. A classic group with members is upgraded if possible.
    fn prepare(
        &mut self,
        id: &Str,
        beat: &ConsumerHeartbeat,
        now: Moment,
        effects: &mut Effects,
    ) -> Result<bool, Refusal> {
        let is_joining = beat.request.member_epoch == 0;
        match self.groups.get(id) {
            Some(Group::Consumer(_)) => return Ok(false),
            Some(Group::Classic(group)) if is_joining && !group.is_empty() => {
                return self.upgrade(now, id, &beat.request.member_id, effects).map(|()| false);
            }
            Some(group @ Group::Classic(_)) if is_joining => {
                let (config, image) = (&self.config, &self.image);
                group.tombstones(&mut Turn { now, config, image, timers: &mut self.timers, effects });
            }
            // The classic members of a mixed group have moved from the other cluster first.
            Some(Group::Classic(_)) if self.has_predecessor() => {
                return Err(Refusal::moved_member(id));
            }
            Some(_) => return Err(Refusal::other_type(id, "consumer")),
            None if !is_joining => return Err(Refusal::not_found(id)),
            None => {}
        }
        self.groups.insert(id.clone(), Group::Consumer(ConsumerGroup::new(id.clone())));
        Ok(true)
    }

    pub(super) fn consumer_describe(&self, id: &Str) -> DescribedGroup {
        let Refusal { code, message } = match self.groups.get(id) {
            Some(Group::Consumer(group)) => {
                return group.describe(&self.image.topics, &self.config.consumer_assignors);
            }
            Some(_) => Refusal::other_type(id, "consumer"),
            None => Refusal::not_found(id),
        };
        DescribedGroup {
            error_code: code.code(),
            error_message: Some(message.into()),
            group_id: id.clone(),
            ..Default::default()
        }
    }
}
