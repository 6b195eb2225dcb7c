//! Which requests a cluster serves in which state. All errors are ones after which a client tries again.
//!
//! Each row of the dispatch table has a class of access. Its handler calls [`Broker::check_access`] after it has
//! authorized the client, because only the handler knows where its response has the error. `tidy` checks that it does.

use protocol::{ApiKey, ErrorCode};
use wire::{Context, Operation, Resource};

use super::standby;
use crate::broker::Broker;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Describes this cluster, or comes from one of its nodes.
    Always,
    /// Reads a partition for a consumer.
    Read,
    /// Changes a partition.
    Write,
    /// Changes a group or a transaction.
    Coordinate,
    /// Sets the offsets of a group.
    Commit,
    /// Makes the client a member of a group.
    Join,
    /// Keeps it a member.
    Heartbeat,
    /// Any other step of a member.
    Member,
    /// Needs a coordinator, but is harmless in a cluster that does not write.
    Lookup,
    /// Reads the offsets at which a consumer will continue.
    Resume,
    /// Goes to the controller, which decides by its own state.
    Forward,
}

impl Access {
    /// The class of a request that joins, continues or leaves, as its member epoch says.
    pub(super) fn of_member_epoch(epoch: i32) -> Access {
        match epoch {
            ..0 => Access::Member,
            0 => Access::Join,
            1.. => Access::Heartbeat,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClusterState {
    Serving,
    /// The primary of a pair has stopped writing, and may resume.
    Paused,
    Standby,
    /// A fail-over may still cut records. Its command reads them, and moves groups back.
    Promoting {
        by_this_client: bool,
    },
    /// The other cluster of the pair has taken over the clients.
    Deposed,
    /// The cluster waits for a restore. A consumer would find no offset, and commit another position. A producer would
    /// occupy a topic, and the ACLs are missing. The commands of administrators pass, unless they join a
    /// group as applications do.
    Restoring {
        by_this_client: bool,
    },
}

#[inline]
fn decide(access: Access, state: ClusterState) -> Result<(), ErrorCode> {
    use Access::*;
    use ClusterState::*;
    match (state, access) {
        (Serving, _) | (_, Always) => Ok(()),

        (Restoring { .. }, Member | Lookup | Forward) => Ok(()),
        (Restoring { by_this_client: true }, Read | Write | Coordinate | Commit) => Ok(()),
        (Restoring { .. }, Read | Write) => Err(ErrorCode::NotLeaderOrFollower),
        (Restoring { .. }, Join | Resume | Coordinate | Commit) => Err(ErrorCode::CoordinatorLoadInProgress),
        // A member of the lost cluster gives up its assignment, so that the restore can commit offsets.
        (Restoring { .. }, Heartbeat) => Err(ErrorCode::UnknownMemberId),

        (Deposed, Read | Write) => Err(ErrorCode::NotLeaderOrFollower),
        (Deposed, Coordinate | Commit | Join | Heartbeat | Member | Lookup | Resume) => {
            Err(ErrorCode::NotCoordinator)
        }
        (Deposed, Forward) => Err(ErrorCode::NotController),

        (Paused, Join | Heartbeat | Member) | (Promoting { by_this_client: true }, Commit) => Ok(()),
        (Promoting { by_this_client: false }, Read) => Err(ErrorCode::NotLeaderOrFollower),

        (Paused | Standby | Promoting { .. }, Read | Lookup | Resume | Forward) => Ok(()),
        (Paused | Standby | Promoting { .. }, Write) => Err(ErrorCode::NotLeaderOrFollower),
        (Paused | Standby | Promoting { .. }, Coordinate | Commit | Join | Heartbeat | Member) => {
            Err(ErrorCode::CoordinatorNotAvailable)
        }
    }
}

/// The class of each row of the dispatch table, by the code of its key.
#[derive(Debug, Default)]
pub struct AccessByKey(Vec<Option<Access>>);

impl AccessByKey {
    pub(crate) fn insert(&mut self, key: ApiKey, access: Access) {
        let code = key.code() as usize;
        self.0.resize(self.0.len().max(code + 1), None);
        self.0[code] = Some(access);
    }
}

impl Broker {
    /// Checks the class of the request's row against the state of the cluster.
    pub fn check_access(&self, cx: &Context) -> Result<(), ErrorCode> {
        let access = self.apis.access.0[cx.key.code() as usize].expect("a row has dispatched the request");
        self.check_access_as(cx, access)
    }

    /// Like `check_access`, if the contents of the request decide its class.
    pub(super) fn check_access_as(&self, cx: &Context, access: Access) -> Result<(), ErrorCode> {
        let state = match self.metadata.write_switch.is_on() {
            true => ClusterState::Serving,
            false => standby::state_for(self, cx, &self.metadata.current()),
        };
        let decided = decide(access, state);
        if decided.is_err() && state == ClusterState::Deposed {
            standby::retire_connection(cx);
        }
        decided?;
        // A restore can overlap with the other states.
        if access == Access::Always || !self.awaits_restore() {
            return Ok(());
        }
        let by_this_client = passes_restore(cx);
        // An application would take the name of a topic. Kafka's tools can still change settings, and so end the wait.
        if cx.key == ApiKey::CreateTopics && !by_this_client {
            return Err(ErrorCode::NotController);
        }
        decide(access, ClusterState::Restoring { by_this_client })
    }

    /// Whether the cluster is closed to applications and services, until a restore or an operator opens it.
    pub fn awaits_restore(&self) -> bool {
        self.metadata.restore_pending().unwrap_or(self.config.awaits_restore)
    }
}

/// Whether the client is a node, or the command of an administrator. Without ACLs, every user counts as one.
pub(super) fn passes_restore(cx: &Context) -> bool {
    let is_allowed = |operation| cx.allowed(operation, Resource::CLUSTER);
    standby::is_weir(cx)
        && [Operation::AlterConfigs, Operation::Alter, Operation::ClusterAction].into_iter().any(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::Access::*;
    use super::ClusterState::*;
    use super::*;

    #[test]
    fn each_state_serves_only_its_classes() {
        let all = [Always, Read, Write, Coordinate, Commit, Join, Heartbeat, Member, Lookup, Resume, Forward];
        for (state, expected) in [
            (Serving, &all[..]),
            (Paused, &[Always, Read, Join, Heartbeat, Member, Lookup, Resume, Forward]),
            (Standby, &[Always, Read, Lookup, Resume, Forward]),
            (Promoting { by_this_client: true }, &[Always, Read, Commit, Lookup, Resume, Forward]),
            (Promoting { by_this_client: false }, &[Always, Lookup, Resume, Forward]),
            (Deposed, &[Always]),
            (
                Restoring { by_this_client: true },
                &[Always, Read, Write, Coordinate, Commit, Member, Lookup, Forward],
            ),
            (Restoring { by_this_client: false }, &[Always, Member, Lookup, Forward]),
        ] {
            let served: Vec<Access> =
                all.into_iter().filter(|access| decide(*access, state).is_ok()).collect();
            assert_eq!(served, expected, "{state:?}");
        }
    }
}
