//! Requests with the context that handlers add to them.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use metadata::Acls;
use metadata::acls::{Authorizer, Requester, authorize};
use protocol::access::{Operation, Principal, Resource};
use protocol::messages::{ConsumerGroupHeartbeatRequest, JoinGroupRequest, OffsetCommitValue};
use protocol::{Str, Uuid};

use crate::groups::offsets::TopicPartition;

/// A JoinGroup request with its context.
#[derive(Clone, Debug)]
pub struct Join {
    pub request: JoinGroupRequest,
    pub version: i16,
    pub client_id: Str,
    /// `/` and the address, as Kafka writes it.
    pub client_host: Str,
    /// The random part of a new member id.
    pub unique: Uuid,
}

/// A ConsumerGroupHeartbeat request with its context.
#[derive(Clone, Debug)]
pub struct ConsumerHeartbeat {
    pub request: ConsumerGroupHeartbeatRequest,
    pub version: i16,
    pub client_id: Str,
    /// `/` and the address, as Kafka writes it.
    pub client_host: Str,
    /// The id for a new member that uses version 0.
    pub unique: Uuid,
    /// None if the cluster has no authorizer, so that all topics are visible.
    pub rights: Option<ClientRights>,
}

/// OffsetCommit or TxnOffsetCommit of one group.
#[derive(Clone, Debug)]
pub struct Commit {
    pub version: i16,
    pub group: Str,
    pub member_id: Str,
    pub instance_id: Option<Str>,
    /// The generation or member epoch; negative if the client is not a member.
    pub generation: i32,
    pub offsets: Vec<(TopicPartition, OffsetCommitValue)>,
}

impl Commit {
    pub(crate) fn names_member(&self) -> bool {
        self.generation >= 0 || !self.member_id.is_empty() || self.instance_id.is_some()
    }
}

/// OffsetFetch of one group.
#[derive(Clone, Debug)]
pub struct Fetch {
    pub group: Str,
    /// The member id and epoch, if a member of a consumer group sends the request.
    pub member: Option<(Str, i32)>,
    /// None requests all committed offsets.
    pub partitions: Option<Vec<TopicPartition>>,
    pub require_stable: bool,
}

/// The sender of a request, for ACL checks.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientRights {
    pub authorizer: Arc<Authorizer>,
    pub principal: Arc<Principal>,
    pub address: IpAddr,
}

impl ClientRights {
    pub(crate) fn may_describe(&self, acls: &Acls, topic: &str) -> bool {
        let requester = Requester { principal: &self.principal, address: self.address };
        authorize(acls, &self.authorizer, requester, Operation::Describe, Resource::topic(topic))
    }
}

/// Like Java's `trim`, this ignores both spaces and control characters.
pub(crate) fn is_blank(text: &Str) -> bool {
    text.chars().all(|letter| letter <= ' ')
}

/// Copies the bytes, so that the state does not keep the frame of a request in memory.
pub(crate) fn detached(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
