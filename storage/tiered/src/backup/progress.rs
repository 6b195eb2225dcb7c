//! How far the logs that one broker leads are in the bucket. The objects of an idle partition cannot show whether later
//! records exist, and one document for each broker costs far fewer requests than a write for each partition.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::document::Document;

/// A leader's statement about a log: no record from `end_offset` on was appended before `complete_ms`. It stays true
/// after the leader has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(i64, i64)", into = "(i64, i64)")]
pub struct Claim {
    pub end_offset: i64,
    pub complete_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// By topic id and partition.
    pub claims: BTreeMap<String, BTreeMap<i32, Claim>>,
    /// The history of the cluster has all changes before this time. 0 if this broker has never written it.
    pub history_complete_ms: i64,
    /// The number of partitions of `__consumer_offsets`.
    pub offset_shards: i32,
}

impl Document for Progress {
    const KIND: &'static str = "progress";
    const VERSION: u32 = 2;
}

impl Progress {
    /// Drops the claims that are too old for any point that can be restored.
    pub fn forget_before(&mut self, time_ms: i64) {
        self.claims.retain(|_, claims| {
            claims.retain(|_, claim| claim.complete_ms >= time_ms);
            !claims.is_empty()
        });
    }
}

impl From<(i64, i64)> for Claim {
    fn from((end_offset, complete_ms): (i64, i64)) -> Claim {
        Claim { end_offset, complete_ms }
    }
}

impl From<Claim> for (i64, i64) {
    fn from(claim: Claim) -> (i64, i64) {
        (claim.end_offset, claim.complete_ms)
    }
}
