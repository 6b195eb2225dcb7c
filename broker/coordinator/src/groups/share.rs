//! The members of a share group (KIP-932) and their assignment.
//!
//! Several members may read one partition, so a new assignment applies immediately, without a revocation. The group
//! stores no offsets. It creates and deletes their state at the share coordinator (`state_change.rs`).
//!
//! **Invariant:** a partition is assigned only after its share state was initialized.

mod admin;
mod assignor;
mod describe;
mod heartbeat;
pub(crate) mod operation;
mod records;
mod state_change;
mod state_topics;

use std::collections::{BTreeMap, BTreeSet};

use protocol::Str;

use crate::groups::consumer::Partitions;
use crate::groups::seen_topics::SeenTopics;
use crate::groups::turn::{Deadline, Turn};

pub(crate) use admin::AdminRequest;
pub use heartbeat::check_share_heartbeat;
pub(crate) use records::group_of;
use state_change::Purpose;
use state_topics::StateTopics;

/// Kafka's name of the group type and of its protocol type.
pub(crate) const SHARE: &str = "share";

/// The group epoch and the target epoch of a group that has never had a member.
const FIRST_EPOCH: i32 = 1;

/// The part of a member that its heartbeats define.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Subscription {
    rack_id: Option<Str>,
    client_id: Str,
    client_host: Str,
    topics: BTreeSet<Str>,
}

#[derive(Clone, Debug, Default)]
struct Member {
    subscription: Subscription,
    epoch: i32,
    /// The client still uses this epoch if it has missed the last response.
    previous_epoch: i32,
    assigned: Partitions,
}

#[derive(Clone, Debug)]
pub(crate) struct ShareGroup {
    id: Str,
    pub(crate) epoch: i32,
    /// The hash of the subscribed topics at this epoch.
    metadata_hash: i64,
    members: BTreeMap<Str, Member>,
    target_epoch: i32,
    target_timestamp_ms: i64,
    target: BTreeMap<Str, Partitions>,
    state_topics: StateTopics,

    // The following fields are not in the log.
    /// The number of members that subscribe to each topic name.
    subscribed: BTreeMap<Str, usize>,
    seen_topics: SeenTopics,
    /// Set while the share coordinator works for this group.
    running: Option<Purpose>,
    /// The requests that wait for the running change.
    parked: Vec<AdminRequest>,
}

impl ShareGroup {
    pub(crate) fn new(id: Str) -> ShareGroup {
        ShareGroup {
            id,
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            members: BTreeMap::new(),
            target_epoch: FIRST_EPOCH,
            target_timestamp_ms: 0,
            target: BTreeMap::new(),
            state_topics: StateTopics::default(),
            subscribed: BTreeMap::new(),
            seen_topics: SeenTopics::default(),
            running: None,
            parked: Vec::new(),
        }
    }

    pub(crate) fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// False for a group that only AlterShareGroupOffsets has created.
    pub(crate) fn has_had_members(&self) -> bool {
        self.target_epoch > FIRST_EPOCH
    }

    /// Restarts the sessions and any unfinished change of the share state after a load.
    pub(crate) fn loaded(&mut self, turn: &mut Turn<'_>) {
        let timeout_ms = turn.config.share.of_group(turn.image, &self.id).session_timeout_ms;
        for member in self.members.keys() {
            self.restart_session(turn, member, timeout_ms);
        }
        self.update_state(turn);
    }

    fn restart_session(&self, turn: &mut Turn<'_>, member: &Str, timeout_ms: i32) {
        let session = Deadline::ShareMember(self.id.clone(), member.clone());
        turn.timers.set(session, turn.now.timer_ms + i64::from(timeout_ms));
    }

    fn subscribed_names(&self) -> impl Iterator<Item = &Str> {
        self.subscribed.keys()
    }
}
