//! The calls that copy objects and offsets to a standby. They share the field of `pair::calls` in DescribeCluster.
//!
//! Messages that contain secrets are not `Debug`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::notes::Note;
use super::{Fields, Key, to_json};
use crate::pair::Pair;
use crate::pair::calls::Failure;
use crate::pair::taken_over::TakenOver;

/// A call to a broker. It needs ALTER on the cluster.
#[derive(Clone, Serialize, Deserialize)]
pub enum ObjectCall {
    /// Returns an `Export`.
    Export { known_digest: Option<u64> },
    /// Returns `GroupPositions` with the groups of these shards of the caller.
    Positions(Shards),
    /// Returns a `Profile`.
    Profile { with_link_back: bool },
    /// Returns a list of `Finding`s.
    Drill,
    /// Returns whether this cluster has deleted the topic with this id.
    HasDeleted(String),
    /// Returns the `TakenOver` with this key, if there is one.
    TakenOver(String),
    /// Returns the fields of all streams, by name.
    Streams,
    /// Stores the shards with which streams continue after a fail-over.
    ContinueStreams(BTreeMap<String, crate::documents::Fields>),
}

impl ObjectCall {
    /// None for the other calls of a pair.
    pub fn decode(bytes: &[u8]) -> Option<ObjectCall> {
        serde_json::from_slice(bytes).ok()
    }

    pub fn request(&self) -> DescribeClusterRequest {
        DescribeClusterRequest { pair_call: to_json(self).into(), ..Default::default() }
    }
}

/// A result, and the state of the cluster that it comes from.
pub type Reply<T> = Result<(Pair, T), Failure>;

pub fn encode_reply<T: Serialize>(reply: Reply<T>) -> Bytes {
    to_json(&reply).into()
}

pub fn reply_in<T: DeserializeOwned>(response: &DescribeClusterResponse) -> Reply<T> {
    serde_json::from_slice(&response.pair_reply).unwrap_or(Err(Failure::Unsupported))
}

/// Orders the states of the primaries of a pair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Origin {
    pub promotion: u32,
    pub metadata_offset: i64,
}

#[derive(Serialize, Deserialize)]
pub struct Export {
    pub origin: Origin,
    pub digest: u64,
    /// None if the caller knows the digest.
    pub content: Option<Content>,
}

#[derive(Default, Hash, Serialize, Deserialize)]
pub struct Content {
    pub objects: Vec<(Key, Fields)>,
    /// The objects with secrets that the caller does not get, and the reason.
    pub withheld: BTreeSet<Key>,
    pub secrets_obstacle: Option<String>,
    /// The objects that the caller must leave as they are.
    pub ignored: BTreeSet<Key>,
    /// The ids of the topics that the primary has deleted.
    pub deleted_topics: BTreeSet<String>,
    pub services: Services,
}

/// The configs of a topic that need a service are shared only if both clusters have it.
#[derive(Clone, Copy, Debug, Default, Hash, Serialize, Deserialize)]
pub struct Services {
    pub has_bucket: bool,
    pub has_registry: bool,
}

/// Makes one object equal to the primary's. It can be repeated.
#[derive(Clone, Serialize, Deserialize)]
pub struct ObjectChange {
    pub key: Key,
    /// None deletes a field. A topic always has its id and size here, unless it is deleted.
    pub fields: crate::documents::Fields,
}

/// A request to the controller of a standby.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Import {
    /// The promotion that the standby knows.
    pub standby_promotion: u32,
    /// None if the changes do not come from the primary.
    pub origin: Option<Origin>,
    pub now_ms: i64,
    pub changes: Vec<ObjectChange>,
    pub notes: Vec<(Key, Option<Note>)>,
    /// Only during a fail-over.
    #[serde(default)]
    pub taken_over: Vec<(String, TakenOver)>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Imported {
    /// The number of changes that were made or refused. The others did not fit.
    pub handled: usize,
    pub refused: Vec<(Key, String)>,
    /// The end of an image that has the result.
    pub end_offset: i64,
}

/// Some partitions of `__consumer_offsets`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Shards {
    pub indexes: BTreeSet<i32>,
    pub count: i32,
}

/// The groups of one broker.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct GroupPositions {
    /// The shards that it could read.
    pub shards: Shards,
    pub groups: BTreeMap<String, Positions>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Positions {
    pub is_share: bool,
    /// The offset, leader epoch and metadata by topic id and partition.
    pub topics: BTreeMap<String, BTreeMap<i32, (i64, i32, String)>>,
}

/// What a drill needs to know about a cluster.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Profile {
    pub brokers: usize,
    /// The settings of a broker without its secrets, and the features.
    pub settings: BTreeMap<String, String>,
    /// What topics inherit. Release 0.3.0 sends neither this nor the listeners.
    pub topic_defaults: Option<BTreeMap<String, String>>,
    /// The security protocol of each listener for clients.
    pub listeners: Option<BTreeMap<String, String>>,
    /// What the user of a link lacks, as sentences.
    pub link_problems: Vec<String>,
}

/// A result of a drill. A check without a problem has passed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Finding {
    pub check: Check,
    pub is_problem: bool,
    /// Whether `--accept-differences` applies to the problem.
    #[serde(default)]
    pub can_be_accepted: bool,
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Check {
    Link,
    Lag,
    Objects,
    Settings,
    Capacity,
    Credentials,
}

impl Check {
    pub fn name(self) -> &'static str {
        match self {
            Check::Link => "link",
            Check::Lag => "lag",
            Check::Objects => "objects",
            Check::Settings => "settings",
            Check::Capacity => "capacity",
            Check::Credentials => "credentials",
        }
    }

    /// One finding for each problem, or else one with `summary`.
    pub fn findings(self, problems: Vec<String>, summary: String) -> Vec<Finding> {
        const LISTED_MAX: usize = 50;
        let is_problem = !problems.is_empty();
        let mut details = if is_problem { problems } else { vec![summary] };
        if details.len() > LISTED_MAX {
            let rest = details.split_off(LISTED_MAX).len();
            details.push(format!("and {rest} more"));
        }
        details
            .into_iter()
            .map(|detail| Finding { check: self, is_problem, can_be_accepted: false, detail })
            .collect()
    }
}
