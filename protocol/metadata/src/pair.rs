//! A pair: two clusters, of which one accepts writes and the other mirrors it. Each stores its own state.
//!
//! ```text
//!   switchover   Primary ─► Draining ─► Sealed ─► Standby        the partner: Standby ─► Primary
//!   failover     Standby ─► Promoting ─► Primary                 the partner: Primary ─► Deposed
//!   rejoin       Deposed ─► Rejoining ─► Standby
//!   cold start   Primary ─► Waiting ─► Primary or Deposed
//! ```
//!
//! **Invariant:** a promotion number belongs to one cluster, and only that cluster accepts writes under it.

pub mod calls;
pub mod objects;
pub mod taken_over;
mod transitions;

use std::time::Duration;

use protocol::Str;
use serde::{Deserialize, Serialize};

use self::calls::Failure;
use crate::{ConfigResource, Image, Mirror, ResourceType};

/// The only config of the resource. Its value is the `Pair` as JSON.
pub const STATE: &str = "state";
pub const SAVED_TOPIC_PREFIX: &str = "_weir_saved_";

/// The topic for the records that had to leave their topics during a promotion, or in a rejoin after it.
pub fn saved_topic(promotion: u32) -> String {
    format!("{SAVED_TOPIC_PREFIX}{promotion}")
}

pub fn is_saved_topic(topic: &str) -> bool {
    topic.strip_prefix(SAVED_TOPIC_PREFIX).is_some_and(|promotion| promotion.parse::<u32>().is_ok())
}
/// A primary gives up a switchover after this time in one phase, because the command may have been interrupted.
pub const SWITCHOVER_PHASE_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    Primary,
    /// All controllers were down, so the partner may have been promoted meanwhile.
    Waiting,
    /// Deliveries stop and transactions end.
    Draining,
    /// Nothing changes any more, so that the standby can copy the rest.
    Sealed,
    Standby,
    /// Copying has stopped for a fail-over, and the open transactions are being ended.
    Promoting,
    /// The partner has a newer promotion. This cluster may have records that the partner lacks.
    #[default]
    Deposed,
    /// Such records are saved, and then removed from their topics.
    Rejoining,
}

impl Phase {
    pub fn name(self) -> &'static str {
        match self {
            Phase::Primary => "primary",
            Phase::Waiting => "waiting",
            Phase::Draining => "draining",
            Phase::Sealed => "sealed",
            Phase::Standby => "standby",
            Phase::Promoting => "promoting",
            Phase::Deposed => "deposed",
            Phase::Rejoining => "rejoining",
        }
    }

    pub fn accepts_writes(self) -> bool {
        matches!(self, Phase::Primary | Phase::Draining)
    }

    /// Whether this cluster has the authoritative records, even if it accepts no writes at the moment.
    pub fn is_primary(self) -> bool {
        matches!(self, Phase::Primary | Phase::Waiting | Phase::Draining | Phase::Sealed)
    }

    /// Whether the mirror of the pair runs.
    pub fn copies(self) -> bool {
        matches!(self, Phase::Standby | Phase::Rejoining)
    }

    pub fn runs_deliveries(self) -> bool {
        self == Phase::Primary
    }
}

/// The state of one cluster of a pair.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pair {
    /// The name of the mirror, in both clusters.
    pub mirror: String,
    /// The id of this cluster.
    pub cluster: String,
    /// The id of the other cluster.
    pub partner: String,
    /// Whether this cluster was the first primary. Its promotions have the odd numbers.
    pub is_founder: bool,
    pub phase: Phase,
    /// The newest promotion that this cluster knows.
    pub promotion: u32,
    /// The leader epoch with which the primary was last promoted or started. All earlier records have lower epochs.
    pub epoch_floor: i32,
    /// Whether that promotion was a switchover.
    pub was_lossless: bool,
    /// The `epoch_floor` of the newest fail-over; 0 if there was none.
    pub failover_epoch: i32,
    /// During a fail-over: the newest time at which all copies were complete, if it is known.
    pub point_ms: Option<i64>,
    /// During a fail-over: whether it cuts the copies to whole transactions.
    pub cuts: bool,
    /// The primary serves although its partner has not responded since all controllers were down.
    pub is_unconfirmed: bool,
    /// Identifies one attempt at a switchover: the version of the sealed primary that the standby has copied.
    pub seal: Option<i64>,
    /// The offset of the metadata at the last change.
    pub version: i64,
}

impl Pair {
    pub fn resource() -> ConfigResource {
        ConfigResource { kind: ResourceType::PAIR, name: Str::default() }
    }

    /// A state that this release cannot read counts as deposed, in which nothing is written or deleted.
    pub(crate) fn decode(text: &str) -> Pair {
        serde_json::from_str(text).unwrap_or_default()
    }

    pub fn encode(&self) -> Str {
        Str::from(serde_json::to_string(self).expect("it has only plain fields"))
    }

    pub fn parse_mirror(&self, image: &Image) -> Result<Mirror, Failure> {
        let values = image.configs.values(&ConfigResource::mirror(&self.mirror)).ok_or(Failure::Outdated)?;
        Mirror::parse(&self.mirror, values).map_err(|error| Failure::Refused(error.to_string()))
    }

    /// Whether this cluster may have clients from its time as the primary, which belong to the partner now.
    pub fn refers_clients(&self) -> bool {
        self.promotion > 1 && (self.phase.copies() || self.phase == Phase::Deposed)
    }

    /// Whether both states belong to the same pair.
    pub fn is_partner(&self, other: &Pair) -> bool {
        self.partner == other.cluster && self.cluster == other.partner && self.is_founder != other.is_founder
    }

    /// Whether the cluster with this id and state is the current primary of this standby.
    pub fn may_copy_from(&self, cluster_id: &str, other: &Pair) -> bool {
        let is_current = other.phase.is_primary() && other.promotion >= self.promotion;
        self.phase.copies() && self.partner == cluster_id && self.is_partner(other) && is_current
    }
}
