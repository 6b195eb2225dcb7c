//! Share sessions: the partitions that a member fetches from this broker, and the epoch that orders its requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use host::Mutex;
use protocol::ids::PartitionId;
use protocol::{ErrorCode, Str};
use tokio::sync::watch;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    pub group_id: Str,
    pub member_id: Str,
}

pub struct ShareSession {
    pub member: Member,
    is_closed: watch::Sender<bool>,
    next_epoch: Mutex<i32>,
    partitions: Mutex<BTreeMap<PartitionId, SessionPartition>>,
}

#[derive(Clone, Copy)]
struct SessionPartition {
    /// The position in the order in which the member added its partitions.
    rank: usize,
    /// The last response reported the partition without an error.
    is_reported: bool,
}

impl ShareSession {
    pub const OPENING_EPOCH: i32 = 0;
    pub const CLOSING_EPOCH: i32 = -1;

    /// Adds and removes partitions. Returns all partitions, each with whether a response has reported it without an
    /// error. The order rotates with the epoch, so that no partition starves.
    pub fn update(
        &self,
        added: impl Iterator<Item = PartitionId>,
        forgotten: impl Iterator<Item = PartitionId>,
        epoch: i32,
    ) -> Vec<(PartitionId, bool)> {
        let mut partitions = self.partitions.lock();
        for id in added {
            let rank = partitions.len();
            partitions.entry(id).or_insert(SessionPartition { rank, is_reported: false });
        }
        for id in forgotten {
            partitions.remove(&id);
        }
        let mut all: Vec<_> = partitions.iter().collect();
        all.sort_by_key(|(_, partition)| partition.rank);
        let first = epoch.max(0) as usize % all.len().max(1);
        all.rotate_left(first);
        all.into_iter().map(|(id, partition)| (*id, partition.is_reported)).collect()
    }

    pub fn forget(&self, id: PartitionId) {
        self.partitions.lock().remove(&id);
    }

    pub fn set_reported(&self, id: PartitionId, is_reported: bool) {
        if let Some(partition) = self.partitions.lock().get_mut(&id) {
            partition.is_reported = is_reported;
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        *self.is_closed.borrow()
    }

    pub(super) async fn closed(&self) {
        // The wait cannot fail, because the session owns the sender.
        let _ = self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await;
    }
}

pub struct Sessions {
    count_max: usize,
    by_member: Mutex<BTreeMap<Member, Arc<ShareSession>>>,
}

impl Sessions {
    pub(super) fn new(count_max: usize) -> Sessions {
        Sessions { count_max, by_member: Mutex::default() }
    }

    pub(super) fn open(&self, member: &Member) -> Result<Arc<ShareSession>, ErrorCode> {
        let mut by_member = self.by_member.lock();
        if let Some(replaced) = by_member.remove(member) {
            replaced.is_closed.send_replace(true);
        }
        if by_member.len() >= self.count_max {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let session = Arc::new(ShareSession {
            member: Member { group_id: member.group_id.detached(), member_id: member.member_id.detached() },
            is_closed: watch::Sender::new(false),
            next_epoch: Mutex::new(1),
            partitions: Mutex::default(),
        });
        by_member.insert(session.member.clone(), Arc::clone(&session));
        Ok(session)
    }

    /// Finds the session of a request, and checks and advances its epoch.
    pub fn resume(&self, member: &Member, epoch: i32) -> Result<Arc<ShareSession>, ErrorCode> {
        if epoch == ShareSession::OPENING_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let session = self.by_member.lock().get(member).cloned().ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != ShareSession::CLOSING_EPOCH {
            let mut next_epoch = session.next_epoch.lock();
            if epoch != *next_epoch {
                return Err(ErrorCode::InvalidShareSessionEpoch);
            }
            *next_epoch = epoch.checked_add(1).unwrap_or(1);
        }
        Ok(session)
    }

    /// Returns false if the session was already closed or replaced.
    pub(super) fn close(&self, session: &ShareSession) -> bool {
        let mut by_member = self.by_member.lock();
        !session.is_closed.send_replace(true) && by_member.remove(&session.member).is_some()
    }

    pub(super) fn has_group(&self, group_id: &Str) -> bool {
        let first = Member { group_id: group_id.clone(), member_id: Str::default() };
        self.by_member.lock().range(first..).next().is_some_and(|(member, _)| member.group_id == *group_id)
    }

    /// The number of sessions, and of the partitions in them.
    pub fn counts(&self) -> (usize, usize) {
        let by_member = self.by_member.lock();
        (by_member.len(), by_member.values().map(|session| session.partitions.lock().len()).sum())
    }
}
