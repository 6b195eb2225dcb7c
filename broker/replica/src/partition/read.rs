//! Reads records from one partition, for a consumer or a follower.
//!
//! | `local_read.rs` returns | then |
//! |---|---|
//! | records | they are the result |
//! | damage | the read waits briefly for a repair (`damage.rs`), and is repeated |
//! | below the local start | the bucket has the records (`remote_reads.rs`) |

use std::sync::Arc;

use host::DiskGone;
use protocol::Records;
use protocol::ids::Offset;
use protocol::messages::fetch_response::BatchReference;
use storage::{AbortedTransaction, AppendMark};
use tiered::{Download, RemoteError};

use super::followers::Follower;
use super::local_read::LocalRead;
use super::{Offsets, Partition, Role};
use crate::partition::waiters::Isolation;

/// Why this replica does not serve a request for the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaderError {
    #[error("this broker does not lead the partition")]
    NotLeader,
    #[error("the requested leader epoch is older than the current epoch {current}")]
    Fenced { current: i32 },
    #[error("the requested leader epoch is newer than the current epoch {current}")]
    UnknownEpoch { current: i32 },
}

/// Why nothing was read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Leader(#[from] LeaderError),
    #[error("broker {0} has no replica of the partition")]
    NotReplica(i32),
    #[error("the offset is outside of the log")]
    OutOfRange,
    #[error("the follower must continue after the records in tiered storage")]
    MovedToBucket,
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error("the log cannot be read: {0}")]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

impl From<storage::ReadError> for ReadError {
    fn from(error: storage::ReadError) -> ReadError {
        match error {
            storage::ReadError::OutOfRange { .. } => ReadError::OutOfRange,
            storage::ReadError::Io(error) => ReadError::Io(error),
        }
    }
}

/// The parameters of a read from one partition.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    pub offset: Offset,
    /// The expected leader epoch as the client sent it. -1 accepts any epoch.
    pub leader_epoch: i32,
    /// The epoch of the last record that the reader has, or -1 if it sent none.
    pub last_fetched_epoch: i32,
    pub isolation: Isolation,
    /// The follower that reads, at isolation `LogEnd`; None for a consumer.
    pub follower: Option<i32>,
    /// Only the leader may serve the read. If false, any replica may (KIP-392).
    pub leader_only: bool,
    pub bytes_max: u64,
    /// Return the first batch even if it exceeds `bytes_max`.
    pub at_least_one: bool,
    /// Omit an incomplete last batch. The reader would discard it, but it would count against the reader's quota.
    pub whole_batches: bool,
    /// Verify the checksums first, for a reader that may not do that. Damage is then repaired or reported.
    pub checks_crcs: bool,
    /// Replace the batches that the follower holds with references.
    pub takes_references: bool,
}

/// The result of a read from one partition.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub offsets: Offsets,
    /// A region of a segment file, or empty.
    pub records: Records,
    /// For read_committed: the aborted transactions among the records.
    pub aborted: Option<Vec<AbortedTransaction>>,
    /// The epoch and end offset after which the reader's log diverges.
    pub diverging: Option<(i32, Offset)>,
    /// For followers: the batches that are left out of `records`, and their size.
    pub references: Vec<BatchReference>,
    pub referenced_bytes: u64,
    /// For followers: when the records were appended.
    pub append_marks: Vec<AppendMark>,
    /// For followers: the records reach the log end, and all have the epoch of the follower's last record.
    pub completes_epoch: bool,
    /// Readable bytes within `bytes_max` that are left out, because their batch does not fit.
    pub left_out_bytes: u64,
    /// A later segment has readable records, so the same read cannot return more after a wait.
    pub is_final: bool,
    pub tier: Tier,
}

/// Where the requested records are.
#[derive(Clone, Debug)]
pub enum Tier {
    Local,
    Remote,
    /// The result has no records. The caller may read again when the download has finished.
    Downloading(Download),
}

impl Fetched {
    /// A result without records.
    pub fn nothing(offsets: Offsets) -> Fetched {
        Fetched {
            offsets,
            records: Records::default(),
            aborted: None,
            diverging: None,
            references: Vec::new(),
            referenced_bytes: 0,
            append_marks: Vec::new(),
            completes_epoch: false,
            left_out_bytes: 0,
            is_final: false,
            tier: Tier::Local,
        }
    }
}

impl Partition {
    /// The preferred read replica, chosen as by Kafka's `RackAwareReplicaSelector`: the most advanced in-sync replica
    /// that is `near` and has the offset. None if this leader is near or no follower qualifies.
    pub fn preferred_reader(&self, offset: Offset, near: impl Fn(i32) -> bool) -> Option<i32> {
        let state = self.state();
        if state.membership.role != Role::Leader || near(state.membership.node_id) {
            return None;
        }
        let has_it = |(id, follower): &(i32, &Follower)| {
            let reaches = follower.log_start <= offset && follower.log_end.is_some_and(|end| end >= offset);
            reaches && state.membership.isr.contains(id) && near(*id)
        };
        let furthest =
            state.replication.followers.iter().filter(has_it).max_by_key(|(_, follower)| follower.log_end);
        furthest.map(|(id, _)| id)
    }

    /// The other replicas that a clean election could make the leader. None if this replica does not lead in that epoch,
    /// or if the ISR is so small that the controller may elect a replica outside of it.
    pub fn possible_successors(&self, leader_epoch: i32) -> Option<Vec<i32>> {
        let state = self.state();
        let membership = &state.membership;
        let is_known = membership.leads_in(leader_epoch)
            && !membership.is_under_min_isr(state.replication.min_insync_replicas);
        let others = membership.replicas.iter().copied().filter(|id| *id != membership.node_id);
        is_known.then(|| others.filter(|id| state.is_in_maximal_isr(*id)).collect())
    }

    /// Locates the records at an offset. Returns their file region without reading them.
    pub async fn read(self: &Arc<Self>, request: ReadRequest) -> Result<Fetched, ReadError> {
        if let Some(nothing) = self.nothing_new(&request)? {
            return Ok(nothing);
        }
        let mut from = request.offset;
        loop {
            match self.read_local(request, from).await {
                Ok(LocalRead::Records(Fetched { diverging: Some(_), .. }))
                    if !self.state().decides_range() =>
                {
                    return Err(LeaderError::NotLeader.into());
                }
                Ok(LocalRead::Records(fetched)) => return Ok(fetched),
                Ok(LocalRead::Damaged(error)) => {
                    if !Box::pin(self.is_repaired(&error)).await {
                        return Err(error.into());
                    }
                }
                Ok(LocalRead::BelowLocalStart(_)) if request.follower.is_some() => {
                    return Err(ReadError::MovedToBucket);
                }
                Ok(LocalRead::BelowLocalStart(range)) => {
                    match Box::pin(self.read_bucket(&request, from, &range)).await? {
                        Some(fetched) => return Ok(fetched),
                        None => {
                            assert!(from < range.local_start, "each repetition reads at a later offset");
                            from = range.local_start;
                        }
                    }
                }
                Err(ReadError::OutOfRange) if self.may_exist_elsewhere(&request) => {
                    return Err(LeaderError::NotLeader.into());
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Whether a consumer must retry an offset that this log lacks, instead of resetting its position.
    fn may_exist_elsewhere(&self, request: &ReadRequest) -> bool {
        let state = self.state();
        !state.decides_range() || request.follower.is_none() && state.is_copied_again(request.offset)
    }
}
