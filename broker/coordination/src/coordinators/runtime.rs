//! The runtime of a coordinator: runs a shard for each partition that this broker leads, and routes operations by key.
//!
//! **Invariant:** a shard works under one leader epoch. When the epoch changes, the shard is closed and its waiting
//! callers get NOT_COORDINATOR.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coordinator::{Machine, Producer, Ticket};
use host::{Host, Mutex};
use metadata::{Changes, Image};
use protocol::batch::Compression;
use protocol::config::Configs;
use protocol::ids::PartitionId;
use protocol::{CollectMap, ErrorCode};
use replica::cluster::metadata_cache::MetadataCache;
use replica::disks::log_dirs::LogDirs;
use replica::partition::Partition;
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::Peers;
use settings::config::BrokerConfig;
use storage::VerificationGuard;
use wire::client::ClientSecurity;

use super::confirm::confirm;
use super::queue::{PendingResponse, ShardQueue, Work};
use super::task::ShardTask;
use super::{Marker, locate};

/// The parts in which coordinators differ. The shards of a coordinator share one value of this type.
pub trait Kind: Send + Sync + 'static {
    type Machine: Machine;

    /// The result of an action.
    type Outcome: Send;

    /// The name of the coordinator in log lines.
    const NAME: &'static str;

    fn shard_settings(server: &Configs) -> ShardSettings;

    /// Creates the empty state machine of one shard.
    fn new_machine(config: &BrokerConfig, batch_bytes_max: usize) -> Self::Machine;

    /// Reports a shard that has finished loading.
    fn report_load(&self, partition: i32, machine: &Self::Machine, duration: Duration);

    /// Performs an action. It may be cancelled at any point. `epoch` is the shard's leader epoch.
    fn act(&self, action: &Action<Self>, epoch: i32) -> impl Future<Output = Self::Outcome> + Send;

    /// The operation that reports a finished action to the machine.
    fn acted(action: Action<Self>, outcome: Self::Outcome, ticket: Ticket<()>) -> Operation<Self>;
}

pub(super) type Operation<K> = <<K as Kind>::Machine as Machine>::Operation;
pub(super) type Action<K> = <<K as Kind>::Machine as Machine>::Action;

/// How the shards of a coordinator read and write their logs.
#[derive(Debug)]
pub struct ShardSettings {
    /// The number of bytes that a shard reads at a time while it loads.
    pub load_buffer_bytes: u64,
    /// How long a shard waits for more operations before an append.
    pub linger: Duration,
    /// How long a response waits for the commit of its entries.
    pub commit_timeout: Duration,
    /// How long a shard whose append has failed waits for enough in-sync replicas before it reloads.
    pub replicas_wait: Duration,
    pub compression: Compression,
}

/// The parts of the broker that the shards of a coordinator use.
pub(super) struct CoordinatorContext<K> {
    pub(super) kind: K,
    pub(super) settings: ShardSettings,
    pub(super) host: Host,
    pub(super) config: Arc<BrokerConfig>,
    pub(super) metadata: Arc<MetadataCache>,
    pub(super) log_dirs: Arc<LogDirs>,
}

/// One partition of the internal topic that this broker leads. Its task owns the state machine.
pub(super) struct Shard<K: Kind> {
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: i32,
    pub(super) queue: ShardQueue<K::Machine>,
}

/// The shards of one internal topic on this broker.
pub struct Coordinator<K: Kind> {
    context: Arc<CoordinatorContext<K>>,
    logs: LocalLogs,
    /// The connections for `confirmation`.
    peers: OnceLock<Arc<Peers>>,
    shards: Mutex<BTreeMap<i32, Arc<Shard<K>>>>,
}

impl<K: Kind> Coordinator<K> {
    const TOPIC: &'static str = K::Machine::TOPIC.name();

    pub fn new(kind: K, logs: &LocalLogs) -> Coordinator<K> {
        let LocalLogs { host, config, metadata, log_dirs, .. } = logs.clone();
        let settings = K::shard_settings(&config.server);
        let context = CoordinatorContext { kind, settings, host, config, metadata, log_dirs };
        Coordinator {
            context: Arc::new(context),
            logs: logs.clone(),
            peers: OnceLock::new(),
            shards: Mutex::default(),
        }
    }

    pub fn kind(&self) -> &K {
        &self.context.kind
    }

    /// Queues an operation at the shard of `key`. A shard performs operations in the order of these calls.
    ///
    /// # Errors
    /// NOT_COORDINATOR if this broker does not coordinate the key, COORDINATOR_LOAD_IN_PROGRESS while the shard loads,
    /// COORDINATOR_NOT_AVAILABLE if its queue or its disk is full.
    pub fn submit<R>(
        &self,
        key: &str,
        operation: impl FnOnce(Ticket<R>) -> Operation<K>,
    ) -> Result<PendingResponse<R>, ErrorCode> {
        self.shard_with_space(key)?.queue.push(operation)
    }

    /// Any operation may write, so none runs on a disk that is about to be full.
    fn shard_with_space(&self, key: &str) -> Result<Arc<Shard<K>>, ErrorCode> {
        let shard = self.shard_of(key)?;
        let mut exhausted = self.context.log_dirs.all().filter(|dir| dir.room.is_exhausted());
        let is_refused = exhausted.any(|dir| dir.files.path() == shard.partition.place().log_dir);
        if is_refused { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(shard) }
    }

    /// Like `submit`, but the entries become part of the producer's transaction. If the log rejects the producer or the
    /// guard, the response is that error and the machine does not see the operation.
    pub fn submit_transactional<R>(
        &self,
        key: &str,
        producer: Producer,
        guard: Option<VerificationGuard>,
        operation: impl FnOnce(Ticket<R>) -> Operation<K>,
    ) -> Result<PendingResponse<R>, ErrorCode> {
        self.shard_of(key)?.queue.push_work(|ticket| Work::Transactional {
            operation: operation(ticket),
            producer,
            guard,
            ticket_id: ticket.id(),
        })
    }

    /// Like `submit`, for the shard of a partition.
    pub fn submit_to_shard<R>(
        &self,
        partition: i32,
        operation: impl FnOnce(Ticket<R>) -> Operation<K>,
    ) -> Result<PendingResponse<R>, ErrorCode> {
        self.shard(partition)?.queue.push(operation)
    }

    /// Queues a marker. The response comes when the marker is committed and the machine has applied it.
    pub fn submit_marker(&self, partition: i32, marker: Marker) -> Result<PendingResponse<()>, ErrorCode> {
        self.shard(partition)?.queue.push_work(|ticket| Work::Marker(marker, ticket))
    }

    /// The partition that stores `key`, if this broker coordinates it.
    pub fn partition(&self, key: &str) -> Result<Arc<Partition>, ErrorCode> {
        Ok(Arc::clone(&self.shard_of(key)?.partition))
    }

    /// A future that proves that the present shard of `key` has not been replaced.
    pub fn confirmation(
        &self,
        key: &str,
        security: Option<&ClientSecurity>,
    ) -> impl Future<Output = Result<(), ErrorCode>> + use<K> {
        let context = Arc::clone(&self.context);
        let shard = self.shard_of(key);
        let peers =
            Arc::clone(self.peers.get_or_init(|| Arc::new(Peers::new(&self.logs, security.cloned()))));
        async move {
            let shard = shard?;
            let limit = context.settings.commit_timeout;
            let confirmed = context.host.clock().timeout(limit, confirm(&context, &shard, &peers)).await;
            confirmed.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
        }
    }

    fn shard_of(&self, key: &str) -> Result<Arc<Shard<K>>, ErrorCode> {
        let location = locate(&self.context.metadata.applied(), K::Machine::TOPIC, key);
        self.shard(location.ok_or(ErrorCode::NotCoordinator)?.partition)
    }

    fn shard(&self, partition: i32) -> Result<Arc<Shard<K>>, ErrorCode> {
        self.shards.lock().get(&partition).cloned().ok_or(ErrorCode::NotCoordinator)
    }

    /// Queues an operation at every shard of this broker.
    ///
    /// # Errors
    /// As `submit`, if any shard rejects it: the result would be incomplete.
    pub fn submit_to_all<R>(
        &self,
        operation: impl Fn(Ticket<R>) -> Operation<K>,
    ) -> Result<Vec<PendingResponse<R>>, ErrorCode> {
        self.all_shards().iter().map(|shard| shard.queue.push(&operation)).collect()
    }

    /// Whether this broker runs the shard of `key`. The key need not exist.
    pub fn coordinates(&self, key: &str) -> bool {
        self.shard_of(key).is_ok()
    }

    /// The partitions for which this broker runs a shard.
    pub fn partitions(&self) -> Vec<i32> {
        self.shards.lock().keys().copied().collect()
    }

    fn all_shards(&self) -> Vec<Arc<Shard<K>>> {
        self.shards.lock().values().cloned().collect()
    }

    /// Starts and closes shards after a metadata change. The replicas must have applied the change already.
    pub fn update_shards(&self, before: &Image, image: &Image, changes: &Changes) {
        if before.configs.pair() != image.configs.pair() {
            // The phase of a pair can end sessions and transactions.
            self.all_shards().iter().for_each(|shard| shard.queue.notify());
        }
        let topic = image.topics.by_name(Self::TOPIC);
        let topic_id = topic.map(|topic| topic.id);
        let has_changed = before.topics.by_name(Self::TOPIC).map(|topic| topic.id) != topic_id
            || topic_id.is_some_and(|id| changes.topics.iter().any(|(changed, _)| *changed == id));
        if !has_changed {
            return;
        }
        let node_id = self.context.config.node_id;
        let partitions =
            topic.into_iter().flat_map(|t| t.partitions.iter().map(|(index, p)| (t.id, *index, p)));
        let led = partitions.filter(|(.., registered)| registered.leader == node_id);
        let led: BTreeMap<i32, (PartitionId, i32)> = led
            .map(|(topic_id, partition, p)| {
                (partition, (PartitionId { topic_id, partition }, p.leader_epoch))
            })
            .collect_map();
        let mut shards = self.shards.lock();
        shards.retain(|index, shard| {
            let stays = led.get(index) == Some(&(shard.partition.id, shard.leader_epoch));
            if !stays {
                shard.queue.close();
            }
            stays
        });
        for (index, (id, leader_epoch)) in led {
            if shards.contains_key(&index) {
                continue;
            }
            // The partition has no log if its log directory has failed. It then has no coordinator.
            let Some(partition) = self.logs.replicas.find(id) else { continue };
            let shard = Arc::new(Shard { partition, leader_epoch, queue: ShardQueue::new() });
            shards.insert(index, Arc::clone(&shard));
            ShardTask::spawn(shard, &self.context);
        }
    }

    /// Closes all shards when the broker stops. Waiting callers get NOT_COORDINATOR.
    pub fn close(&self) {
        for shard in std::mem::take(&mut *self.shards.lock()).into_values() {
            shard.queue.close();
        }
    }
}
