//! A member of a classic group.

use bytes::Bytes;
use protocol::Str;
use protocol::messages::JoinGroupResponse;
use protocol::messages::group_metadata_value::MemberMetadata;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;

use super::PendingRequest;
use crate::groups::request::{Join, detached};
use crate::machine::Ticket;

/// An assignment protocol that a member supports, with its metadata for the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Protocol {
    pub(crate) name: Str,
    pub(crate) metadata: Bytes,
}

impl Protocol {
    pub(crate) fn list(requested: &[JoinGroupRequestProtocol]) -> Vec<Protocol> {
        let copy = |p: &JoinGroupRequestProtocol| Protocol {
            name: p.name.detached(),
            metadata: detached(&p.metadata),
        };
        requested.iter().map(copy).collect()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) id: Str,
    pub(crate) instance_id: Option<Str>,
    pub(crate) client_id: Str,
    pub(crate) client_host: Str,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// Ordered by the member's preference.
    pub(crate) protocols: Vec<Protocol>,
    pub(crate) assignment: Bytes,
    pub(crate) awaits: PendingRequest,
    /// The member has not been in a generation yet, so its waiting join can time out.
    pub(crate) is_new: bool,
}

impl Member {
    pub(super) fn new(id: Str, join: &Join) -> Member {
        Member {
            id,
            instance_id: join.request.group_instance_id.as_ref().map(Str::detached),
            client_id: join.client_id.detached(),
            client_host: join.client_host.detached(),
            rebalance_timeout_ms: rebalance_timeout_ms(join),
            session_timeout_ms: join.request.session_timeout_ms,
            protocols: Protocol::list(&join.request.protocols),
            assignment: Bytes::new(),
            awaits: PendingRequest::Nothing,
            is_new: true,
        }
    }

    pub(super) fn from_record(recorded: &MemberMetadata, protocol: &Str) -> Member {
        let timeout = match recorded.rebalance_timeout {
            -1 => recorded.session_timeout,
            given => given,
        };
        Member {
            id: recorded.member_id.detached(),
            instance_id: recorded.group_instance_id.as_ref().map(Str::detached),
            client_id: recorded.client_id.detached(),
            client_host: recorded.client_host.detached(),
            rebalance_timeout_ms: timeout,
            session_timeout_ms: recorded.session_timeout,
            protocols: vec![Protocol {
                name: protocol.detached(),
                metadata: detached(&recorded.subscription),
            }],
            assignment: detached(&recorded.assignment),
            awaits: PendingRequest::Nothing,
            is_new: false,
        }
    }

    pub(super) fn to_record(&self, protocol: Option<&str>) -> MemberMetadata {
        MemberMetadata {
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout: self.rebalance_timeout_ms,
            session_timeout: self.session_timeout_ms,
            subscription: protocol.map(|name| self.metadata(name)).unwrap_or_default(),
            assignment: self.assignment.clone(),
            ..Default::default()
        }
    }

    /// Updates the member from its new JoinGroup request.
    pub(super) fn update(&mut self, join: &Join, ticket: Ticket<JoinGroupResponse>) {
        self.protocols = Protocol::list(&join.request.protocols);
        self.rebalance_timeout_ms = rebalance_timeout_ms(join);
        self.session_timeout_ms = join.request.session_timeout_ms;
        self.awaits = PendingRequest::Join(ticket);
    }

    /// The member's metadata for a protocol; empty if it does not support the protocol.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.protocols.iter().find(|p| p.name == *protocol);
        found.map(|p| p.metadata.clone()).unwrap_or_default()
    }

    pub(crate) fn awaits_join(&self) -> bool {
        matches!(self.awaits, PendingRequest::Join(_))
    }

    /// A member does not time out while it waits for the coordinator, unless it is new.
    pub(super) fn is_excused(&self) -> bool {
        !self.is_new && self.awaits != PendingRequest::Nothing
    }
}

/// Version 0 uses the session time-out as the rebalance time-out.
pub(crate) fn rebalance_timeout_ms(join: &Join) -> i32 {
    if join.version == 0 { join.request.session_timeout_ms } else { join.request.rebalance_timeout_ms }
}
