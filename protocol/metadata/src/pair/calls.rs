//! The calls with which commands and the partner read and change the state of a pair. They travel as JSON.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use serde::{Deserialize, Serialize};

use super::Pair;

/// A call to a broker. Not `Debug`, because the settings of a mirror contain secrets.
#[derive(Clone, Serialize, Deserialize)]
pub enum Call {
    Status,
    /// Reports what remains to be done in the current phase, and the ends of the partitions that the broker leads.
    Progress,
    /// Copies the objects and the offsets of groups now, and then reports like `Progress`.
    CatchUp,
    /// Aborts the open transactions of a cluster that is being promoted, and then reports like `Progress`.
    AbortTransactions,
    /// Cuts copies whose ends a fail-over has saved, and then reports like `Progress`.
    Cut(Vec<Cut>),
    /// Like `Progress`, with notes on the records that a rejoin would save.
    Compare,
    Change(Box<Change>),
    /// The broker passes the call to the other cluster, as the user of the mirror.
    Partner(Box<Call>),
}

impl Call {
    pub fn request(&self) -> DescribeClusterRequest {
        DescribeClusterRequest { pair_call: encode(self), ..Default::default() }
    }

    pub fn decode(bytes: &[u8]) -> Result<Call, Failure> {
        serde_json::from_slice(bytes).map_err(|_| Failure::Unsupported)
    }

    /// Whether every broker of a cluster must get the call. Otherwise any one responds for the cluster.
    pub fn is_for_all_brokers(&self) -> bool {
        matches!(
            self,
            Call::Progress | Call::CatchUp | Call::AbortTransactions | Call::Cut(_) | Call::Compare
        )
    }
}

/// Removes the offsets from `from` on, if the log ends at `end`.
#[derive(Clone, Serialize, Deserialize)]
pub struct Cut {
    pub topic: String,
    pub partition: i32,
    pub from: i64,
    pub end: i64,
    /// The producer ids and epochs of removed commit markers that are written again.
    pub commits: Vec<(i64, i16)>,
}

/// A request to the controller.
#[derive(Clone, Serialize, Deserialize)]
pub struct Change {
    /// The id of the cluster that is meant.
    pub cluster: String,
    /// The version of the state on which the step is based; 0 if there is no pair.
    pub pair_version: i64,
    pub step: Step,
    pub only_validates: bool,
}

impl Change {
    pub fn read(cluster: &str) -> Change {
        Change { cluster: cluster.to_owned(), pair_version: 0, step: Step::Read, only_validates: false }
    }

    pub fn of(pair: &Pair, step: Step) -> Change {
        Change { cluster: pair.cluster.clone(), pair_version: pair.version, step, only_validates: false }
    }
}

/// The response of the controller.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeOutcome {
    /// The end of an image that has the result.
    pub end_offset: i64,
    pub failure: Option<Failure>,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Step {
    /// Changes nothing. Unlike `Call::Status`, it never reports an outdated state.
    Read,
    Create(Creation),
    Drain,
    Seal,
    /// Gives up a switchover.
    Resume,
    /// The standby has everything of the primary that is sealed with this version.
    Accept(i64),
    HandOver,
    BeginPromotion {
        point_ms: Option<i64>,
        cuts: bool,
    },
    Promote,
    BeginRejoin,
    FinishRejoin,
    /// Reacts to this state of the partner.
    Learn(Pair),
    /// Serves without a response from the partner.
    EndWait,
    /// Deletes the state and the mirror.
    Dissolve,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Creation {
    pub mirror: String,
    pub partner: String,
    /// The state of the primary. None if this cluster becomes the primary.
    pub primary: Option<Pair>,
    /// The settings of the mirror.
    pub settings: BTreeMap<String, String>,
}

/// The response of one broker.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub cluster: String,
    pub pair: Option<Pair>,
    /// The finalized `weir.version`.
    pub level: i16,
    /// Why the broker's last exchange with the partner failed.
    pub link_failure: Option<Failure>,
    /// Why the work of the current phase is not complete on this broker.
    pub obstacle: Option<String>,
    /// What the next command would do on this broker, for its preview.
    pub notes: Vec<String>,
    /// The committed ends of the partitions that it leads, by topic id and index.
    pub ends: BTreeMap<String, TopicEnds>,
    /// The number of partitions that all brokers together must report.
    pub partitions: usize,
}

impl Report {
    /// The reported state, if it is that of the partner of `own`.
    pub fn partner_of(&self, own: &Pair) -> Result<&Pair, Failure> {
        let partner = self.pair.as_ref().filter(|other| own.is_partner(other));
        partner.ok_or_else(|| {
            Failure::Refused(format!("cluster {} is not paired with cluster {}", self.cluster, own.cluster))
        })
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TopicEnds {
    pub name: String,
    /// Whether the mirror of this cluster selects the topic.
    pub is_paired: bool,
    pub is_copy: bool,
    pub ends: BTreeMap<i32, i64>,
    /// The log start offsets. A standby with its own retention reports none, and neither does a broker of 0.3.
    #[serde(default)]
    pub starts: BTreeMap<i32, i64>,
    /// In a standby: the partitions that are not known to follow the primary, with the reason.
    pub waiting: BTreeMap<i32, String>,
}

/// One report for each broker that was called.
pub type Reply = Result<Vec<Report>, Failure>;

fn encode(message: &impl Serialize) -> Bytes {
    serde_json::to_vec(message).expect("the messages contain only JSON's types").into()
}

pub fn encode_reply(reply: &Reply) -> Bytes {
    encode(reply)
}

pub fn reply_in(response: &DescribeClusterResponse) -> Reply {
    serde_json::from_slice(&response.pair_reply).unwrap_or(Err(Failure::Unsupported))
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Failure {
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    Refused(String),
    /// A retry may succeed. A change may have been made.
    #[error("{0}")]
    Unavailable(String),
    #[error("the state of the pair has changed meanwhile")]
    Outdated,
    #[error("the address leads to cluster {found}, and not to cluster {expected}")]
    WrongCluster { expected: String, found: String },
    #[error("a broker does not support this operation of a pair: it is not Weir, or an earlier release")]
    Unsupported,
}
