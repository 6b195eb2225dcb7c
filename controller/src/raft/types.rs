//! The type configuration for openraft: ids, log entries and responses.
//!
//! **Invariant:** a voter is identified by (node id, directory id), as in KIP-853. A node that lost its disk returns
//! with a new directory id that is in no membership. It cannot vote, so it cannot contradict its earlier votes and
//! acknowledgements.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use protocol::Uuid;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::runtime::HostRuntime;

/// A voter: node id and the id of its metadata directory. Written `1:directory`.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RaftId {
    pub node: i32,
    pub directory: Uuid,
}

impl RaftId {
    /// Stands for a static voter that a forced quorum has dropped. It is a learner until that node returns.
    pub(crate) fn vacancy(node: i32) -> RaftId {
        RaftId { node, directory: Uuid::DIRECTORY_LOST }
    }

    pub(crate) fn is_vacancy(&self) -> bool {
        *self == RaftId::vacancy(self.node)
    }
}

impl fmt::Display for RaftId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.node, self.directory)
    }
}

impl fmt::Debug for RaftId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The text is not `node:directory`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not node-id:directory-id")]
pub struct ParseRaftIdError(String);

impl FromStr for RaftId {
    type Err = ParseRaftIdError;

    fn from_str(text: &str) -> Result<RaftId, ParseRaftIdError> {
        let parsed = text.split_once(':').and_then(|(node, directory)| {
            Some(RaftId { node: node.parse().ok()?, directory: directory.parse().ok()? })
        });
        parsed.ok_or_else(|| ParseRaftIdError(text.to_owned()))
    }
}

/// Serialized as a string, because ids are JSON object keys in stored memberships.
impl Serialize for RaftId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for RaftId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RaftId, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// openraft's own test suite names nodes by numbers.
#[cfg(test)]
impl From<u64> for RaftId {
    fn from(number: u64) -> RaftId {
        RaftId { node: i32::try_from(number).expect("the suite counts nodes"), directory: Uuid::ZERO }
    }
}

/// A voter's endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voter {
    /// `host:port` of its controller listener.
    pub address: String,
}

/// A record batch proposed by the writer, and the state that the decision was based on.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The term of the decision. If the entry has a different term, leadership was lost in between.
    pub epoch: u64,
    /// The offset of the first record. If the log ends elsewhere, another entry came first.
    pub base_offset: i64,
    /// The finished batch, with offsets and leader epoch set.
    #[serde(with = "as_bytes")]
    pub batch: Bytes,
}

mod as_bytes {
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        Vec::<u8>::deserialize(deserializer).map(Bytes::from)
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "records from {} at epoch {}, {} bytes", self.base_offset, self.epoch, self.batch.len())
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The result of applying an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// End of the metadata log, in records, after the entry.
    pub end_offset: i64,
    /// False if the entry was based on a different state and therefore changed nothing.
    pub accepted: bool,
}

openraft::declare_raft_types!(
    pub TypeConfig:
        D = Proposal,
        R = Applied,
        NodeId = RaftId,
        Node = Voter,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, RaftId>,
        AsyncRuntime = HostRuntime,
);

pub type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub type Payload = openraft::type_config::alias::PayloadOf<TypeConfig>;
pub type Membership = openraft::Membership<RaftId, Voter>;
pub type Metrics = openraft::RaftMetrics<TypeConfig>;
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;
pub type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, super::state_machine::Checkpoint>;
pub type Raft = openraft::Raft<TypeConfig, super::state_machine::StateMachine>;
