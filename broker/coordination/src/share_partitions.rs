//! The leader side of share groups: sessions, and a queue for each partition that a group reads on this broker.
//!
//! ```text
//!   ShareFetch, ShareAcknowledge --> Sessions --> Queue (the machine, behind a mutex)
//!                                                   | its task
//!                                 share coordinator <+> dead-letter topic
//! ```
//! The first fetch loads a queue. It is unloaded when its group has no session here and its work is done, so that the
//! next fetch sees offsets that an operator has changed.
//!
//! **Invariant:** locks are taken in this order: the map of queues, a queue, the partition. None is held across a wait.

mod dead_letters;
mod fetch;
mod incidents;
mod queue;
mod sessions;

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::share_partition::{DeliverySettings, Remainder};
use coordinator::share_state::ShareKey;
use host::Mutex;
use metrics::{Metrics, ShareMetrics};
use protocol::ids::PartitionId;
use protocol::{ErrorCode, Str, Uuid};
use replica::cluster::controller_link::ControllerLink;
use replica::partition::Role;
use replica::replication::local_logs::LocalLogs;
use wire::Context;
use wire::client::ClientSecurity;

use crate::share_state::StateClient;
use dead_letters::DeadLetterWriter;
pub use fetch::{ShareRead, ShareSource};
use incidents::Incidents;
pub use queue::PendingStateWrite;
pub use queue::{Delivered, Queue};
pub use sessions::{Member, Sessions, ShareSession};

const CACHED_SETTINGS_MAX: usize = 4096;

/// What only the leader knows about the progress of a share-partition.
#[derive(Debug, Default)]
pub struct ShareStatus {
    /// The start offset and the remaining work of a loaded queue.
    pub loaded: Option<(i64, Remainder)>,
    /// Records were recently deleted before the group had finished them.
    pub(crate) has_lost: bool,
    /// Why dead letters cannot be written. Empty if they can.
    pub obstacle: Str,
}

pub struct SharePartitions {
    logs: LocalLogs,
    state: Arc<StateClient>,
    metrics: Arc<ShareMetrics>,
    dead_letters: DeadLetterWriter,
    incidents: Arc<Incidents>,
    pub sessions: Sessions,
    queues: Mutex<BTreeMap<ShareKey, Arc<Queue>>>,
    /// The end offset of an image, and the settings of groups in it.
    settings: Mutex<(i64, BTreeMap<Str, Arc<DeliverySettings>>)>,
}

fn key(group_id: &Str, id: PartitionId) -> ShareKey {
    ShareKey { group_id: group_id.clone(), topic_id: id.topic_id, partition: id.partition }
}

impl SharePartitions {
    pub fn new(
        logs: &LocalLogs,
        state: &Arc<StateClient>,
        link: &Arc<ControllerLink>,
        security: Option<ClientSecurity>,
        metrics: &Metrics,
    ) -> Arc<SharePartitions> {
        Arc::new(SharePartitions {
            logs: logs.clone(),
            state: Arc::clone(state),
            metrics: Arc::clone(&metrics.shares),
            dead_letters: DeadLetterWriter::new(logs, link, security),
            incidents: Arc::new(Incidents::new(logs.host.clock(), &metrics.shares)),
            sessions: Sessions::new(logs.config.server.int("group.share.max.share.sessions") as usize),
            queues: Mutex::default(),
            settings: Mutex::default(),
        })
    }

    pub fn settings(&self, group_id: &Str) -> Arc<DeliverySettings> {
        let image = self.logs.metadata.current();
        let config = &self.logs.config;
        let (end_offset, by_group) = &mut *self.settings.lock();
        if std::mem::replace(end_offset, image.end_offset) != image.end_offset
            || by_group.len() > CACHED_SETTINGS_MAX
        {
            by_group.clear();
        }
        let parse = || {
            let settings = DeliverySettings::of(&image, &config.server, group_id);
            Arc::new(DeliverySettings {
                shares_records_twice: config.broken.shares_records_twice,
                ..settings
            })
        };
        Arc::clone(by_group.entry(group_id.clone()).or_insert_with(parse))
    }

    /// Opens a session that ends with the connection. It replaces an earlier one, whose locks the member keeps.
    pub fn open_session(
        self: &Arc<Self>,
        member: &Member,
        cx: &Context,
    ) -> Result<Arc<ShareSession>, ErrorCode> {
        let session = self.sessions.open(member)?;
        let this = Arc::clone(self);
        let watched = Arc::clone(&session);
        let disconnected = cx.closed();
        self.logs.host.spawn_isolated("share session", async move {
            tokio::select! {
                biased;
                () = watched.closed() => {}
                () = disconnected => {
                    this.metrics.session_evictions.inc();
                    this.close_session(&watched);
                }
            }
        });
        Ok(session)
    }

    /// Closes a session and releases the records that its member holds.
    pub fn close_session(&self, session: &Arc<ShareSession>) {
        if self.sessions.close(session) {
            let Member { group_id, member_id } = &session.member;
            let settings = self.settings(group_id);
            for queue in self.of_group(group_id) {
                queue.release_member(member_id, &settings);
            }
        }
    }

    pub fn find(&self, group_id: &Str, id: PartitionId) -> Option<Arc<Queue>> {
        self.queues.lock().get(&key(group_id, id)).cloned()
    }

    pub fn status(&self, group_id: &Str, id: PartitionId) -> ShareStatus {
        let has_lost = self.incidents.has_lost(&key(group_id, id));
        let Some(queue) = self.find(group_id, id).filter(|queue| queue.check_open().is_ok()) else {
            return ShareStatus { has_lost, ..ShareStatus::default() };
        };
        let settings = self.settings(group_id);
        let loaded = queue.inspect(|machine| (machine.start_offset(), machine.remainder(&settings)));
        ShareStatus { loaded, has_lost, obstacle: queue.obstacle() }
    }

    /// Returns the queue of a partition that this broker leads, and starts to load it if necessary.
    pub fn find_or_load(self: &Arc<Self>, group_id: &Str, id: PartitionId) -> Result<Arc<Queue>, ErrorCode> {
        let mut queues = self.queues.lock();
        let key = key(group_id, id);
        if let Some(queue) = queues.get(&key).filter(|queue| !queue.is_closed()) {
            return Ok(Arc::clone(queue));
        }
        let partition = self.logs.replicas.find(id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        // The epoch is read before the role, so it cannot be the epoch of a successor.
        let leader_epoch = partition.leader_epoch();
        if partition.role() != Role::Leader {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let queue = Arc::new(Queue::new(key.clone(), (partition, leader_epoch), self));
        queues.insert(key, Arc::clone(&queue));
        drop(queues);
        let task = queue::run(Arc::clone(self), Arc::clone(&queue));
        self.logs.host.spawn_isolated("share-partition", task);
        Ok(queue)
    }

    /// The queues of a group, ordered by topic id and partition.
    pub fn of_group(&self, group_id: &Str) -> Vec<Arc<Queue>> {
        let queues = self.queues.lock();
        let from_first = queues.range(key(group_id, PartitionId { topic_id: Uuid::ZERO, partition: 0 })..);
        from_first
            .take_while(|(key, _)| key.group_id == *group_id)
            .map(|(_, queue)| Arc::clone(queue))
            .collect()
    }

    pub fn all(&self) -> Vec<Arc<Queue>> {
        self.queues.lock().values().cloned().collect()
    }

    /// Stops the tasks of all queues when the broker stops.
    pub fn close(&self) {
        for queue in self.all() {
            queue.close(ErrorCode::NotLeaderOrFollower);
        }
    }

    fn close_if_unused(&self, queue: &Queue) {
        // The lock keeps a new session from finding the queue between the check and the close.
        let _queues = self.queues.lock();
        if !self.sessions.has_group(&queue.key.group_id) {
            queue.mark_unused();
        }
    }

    fn remove(&self, queue: &Arc<Queue>) {
        let mut queues = self.queues.lock();
        if queues.get(&queue.key).is_some_and(|current| Arc::ptr_eq(current, queue)) {
            queues.remove(&queue.key);
        }
    }
}
