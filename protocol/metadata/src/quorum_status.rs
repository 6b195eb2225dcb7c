//! A voter's current view of the quorum, for metrics.

use std::time::Duration;

use crate::Image;

/// One controller's view of the quorum.
#[derive(Clone, Debug)]
pub struct QuorumStatus {
    /// This node is the active controller.
    pub is_active: bool,
    /// The active controller, as far as this node knows.
    pub leader: Option<i32>,
    pub epoch: i32,
    /// This node has applied everything that the active controller last reported as committed. False until it has reported.
    pub is_caught_up: bool,
    /// Kafka's state name: `leader`, `follower`, `candidate` or `observer`.
    pub state: &'static str,
    /// The candidate that this node voted for in this epoch.
    pub vote: Option<i32>,
    pub voters: usize,
    pub observers: usize,
    /// The committed metadata.
    pub image: Image,
    /// Epoch of its last record.
    pub last_epoch: i32,
    /// The number of times that this node fenced a broker for missing heartbeats.
    pub timed_out_heartbeats: u64,
    pub activity: QuorumActivity,
    /// `metadata.log.dir`
    pub metadata_dir: String,
    pub running_write: Option<RunningWrite>,
}

/// A write to the metadata log that has not returned.
#[derive(Clone, Copy, Debug)]
pub struct RunningWrite {
    pub age: Duration,
    pub waits_for_space: bool,
}

/// What a controller has done since it started, or recently.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct QuorumActivity {
    /// Its Raft requests to other controllers, and their responses.
    pub requests: u64,
    pub request_bytes: u64,
    pub responses: u64,
    pub response_bytes: u64,
    pub unclean_elections: u64,
    /// Recently committed records.
    pub records_per_second: f64,
    /// The average time from its recent proposals to their commit. None if it made none.
    pub commit_latency_ms: Option<f64>,
}
