//! Waits on any in-sync replica for the commit of a batch that the leader has appended for it.
//!
//! **Invariant:** a high watermark of another leader epoch proves nothing by itself, because another record may have
//! replaced the batch. The log must then have the epoch of the append at that offset. The same holds outside of
//! the ISR, which a stopping broker leaves before it has responded to its producers.

use std::sync::Arc;
use std::time::Duration;

use protocol::ids::Offset;
use tokio::sync::oneshot;

use super::waiters::Commit;
use super::{Partition, Role};

/// If a new leader lacks the batch, the high watermark of an idle partition never passes its offset.
const UNCERTAIN_WAIT_MAX: Duration = Duration::from_secs(1);

enum CommitProgress {
    Ended(Commit),
    PassedUnverified,
    /// This replica does not know the epoch of the append yet.
    Behind((Role, i32)),
    Waiting((Role, i32), oneshot::Receiver<Commit>),
    /// Under another leader, or outside of the ISR.
    Uncertain(oneshot::Receiver<Commit>),
}

impl Partition {
    pub fn took_writes_as_follower(&self) -> bool {
        let state = self.state();
        state.membership.took_writes_as_follower && state.membership.role == Role::Follower
    }

    pub fn is_in_isr(&self) -> bool {
        let state = self.state();
        state.membership.isr.contains(&state.membership.node_id)
    }

    /// Makes a follower ask for each new high watermark, although it no longer takes writes.
    pub fn watch_commits(&self) {
        let mut state = self.state();
        state.replication.read_at = Some(state.context.clock.now());
    }

    /// Cancellation is safe: it changes nothing.
    pub async fn committed_on_any_replica(
        self: &Arc<Self>,
        last_offset: Offset,
        leader_epoch: i32,
    ) -> Commit {
        loop {
            match self.commit_progress(last_offset, leader_epoch) {
                CommitProgress::Ended(commit) => return commit,
                CommitProgress::PassedUnverified => break,
                CommitProgress::Behind(role) => self.leaves(role).await,
                CommitProgress::Waiting(role, passed) => tokio::select! {
                    biased;
                    _ = passed => {}
                    () = self.leaves(role) => {}
                },
                CommitProgress::Uncertain(passed) => {
                    let clock = self.state().context.clock.clone();
                    if clock.timeout(UNCERTAIN_WAIT_MAX, passed).await.is_err() {
                        return Commit::Lost;
                    }
                }
            }
        }
        let partition = Arc::clone(self);
        let disk = self.disk();
        let has_batch = disk.read(move |_| {
            let log = partition.log();
            last_offset < log.high_watermark() && log.leader_epoch_of(last_offset) == Some(leader_epoch)
        });
        if matches!(has_batch.await, Ok(true)) { Commit::Reached } else { Commit::Lost }
    }

    fn commit_progress(&self, last_offset: Offset, leader_epoch: i32) -> CommitProgress {
        let mut state = self.state();
        let role = state.membership.role;
        let epoch = state.membership.leader_epoch;
        let is_in_sync = state.membership.isr.contains(&state.membership.node_id);
        if role == Role::None {
            CommitProgress::Ended(Commit::Lost)
        } else if epoch < leader_epoch {
            CommitProgress::Behind((role, epoch))
        } else if last_offset >= state.offsets.high_watermark {
            let passed = state.waiters.wait_for_commit(last_offset);
            if is_in_sync && state.membership.has_leader_of(leader_epoch) {
                CommitProgress::Waiting((role, epoch), passed)
            } else {
                CommitProgress::Uncertain(passed)
            }
        } else if (is_in_sync && epoch == leader_epoch) || state.context.broken.acknowledges_in_any_epoch {
            CommitProgress::Ended(Commit::Reached)
        } else {
            CommitProgress::PassedUnverified
        }
    }
}
