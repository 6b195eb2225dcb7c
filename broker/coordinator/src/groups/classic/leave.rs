//! LeaveGroup: members leave, or an administrator removes them.

use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::leave_group_response::MemberResponse;
use protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};
use protocol::{ErrorCode, Str};

use super::ClassicGroup;
use crate::groups::turn::Turn;

impl ClassicGroup {
    pub(crate) fn leave(&mut self, turn: &mut Turn<'_>, request: &LeaveGroupRequest) -> LeaveGroupResponse {
        let mut response = LeaveGroupResponse::default();
        let mut has_left = false;
        for identity in &request.members {
            let found = self.leaving(identity);
            if let Ok(name) = &found {
                self.remove(name, turn);
                has_left = true;
            }
            response.members.push(MemberResponse {
                member_id: identity.member_id.clone(),
                group_instance_id: identity.group_instance_id.clone(),
                error_code: found.err().unwrap_or(ErrorCode::None).code(),
                ..Default::default()
            });
        }
        if has_left {
            self.after_removal(turn);
        }
        response
    }

    /// The member id that a request refers to: a member, a pending id, or the current owner of an instance id.
    fn leaving(&self, identity: &MemberIdentity) -> Result<Str, ErrorCode> {
        let instance = identity.group_instance_id.as_ref();
        if identity.member_id.is_empty()
            && let Some(instance) = instance
        {
            return self.instances.get(instance).cloned().ok_or(ErrorCode::UnknownMemberId);
        }
        if self.pending.contains(&identity.member_id) {
            return Ok(identity.member_id.detached());
        }
        self.check_member(&identity.member_id, instance)?;
        Ok(identity.member_id.detached())
    }
}
