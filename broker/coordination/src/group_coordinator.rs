//! The group coordinator: its settings for the runtime, and the functions that only groups need.

mod error;
pub mod protection;
mod share_calls;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coordinator::{
    GroupConfig, GroupMeasure, GroupOperation, GroupShard, PartitionErrors, ShareOperation, ShareStateChange,
    StreamsOperation, Ticket,
};
use host::Clock;
use host::Mutex;
use metadata::features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};
use metadata::{Changes, Image};
use protocol::batch::Compression;
use protocol::config::Configs;
use protocol::{ErrorCode, Str, bounds};
use replica::cluster::metadata_cache::MetadataCache;
use replica::replication::local_logs::LocalLogs;
use settings::config::BrokerConfig;
use wire::{Context, Operation, Resource};

use crate::coordinators::{Coordinator, Kind, PendingResponse, ShardSettings, response_of};
use crate::share_state::StateClient;

pub use error::{GroupError, accepted};
pub use share_calls::{ShareCalls, share_key};

/// The coordinator of `__consumer_offsets`.
pub type GroupCoordinator = Coordinator<Groups>;

/// The `Kind` of the group coordinator.
pub struct Groups {
    /// For the checks of requests. Each shard has its own copy, with the batch size of the topic.
    config: GroupConfig,
    /// Whether `group.coordinator.rebalance.protocols` includes these types of groups.
    serves_consumers: bool,
    serves_streams: bool,
    metadata: Arc<MetadataCache>,
    share_calls: ShareCalls,
    /// The features whose absence was logged.
    logged_as_disabled: Mutex<BTreeSet<&'static str>>,
}

impl Groups {
    pub fn new(logs: &LocalLogs, share_state: &Arc<StateClient>) -> Groups {
        let protocols = logs.config.server.list("group.coordinator.rebalance.protocols");
        let serves = |kind| protocols.iter().any(|name| name.eq_ignore_ascii_case(kind));
        Groups {
            config: GroupConfig::new(&logs.config.server, 0),
            serves_consumers: serves("consumer"),
            serves_streams: serves("streams"),
            metadata: Arc::clone(&logs.metadata),
            share_calls: ShareCalls::new(&logs.host, share_state),
            logged_as_disabled: Mutex::default(),
        }
    }
}

impl Kind for Groups {
    type Machine = GroupShard;
    type Outcome = PartitionErrors;

    const NAME: &'static str = "group coordinator";

    fn shard_settings(server: &Configs) -> ShardSettings {
        let codec = i8::try_from(server.int("offsets.topic.compression.codec")).ok();
        ShardSettings {
            load_buffer_bytes: server.int("offsets.load.buffer.size").max(1) as u64,
            linger: Duration::from_millis(server.int("group.coordinator.append.linger.ms").max(0) as u64),
            commit_timeout: Duration::from_millis(server.int("offsets.commit.timeout.ms").max(1) as u64),
            // Heartbeats and offset fetches work without an append.
            replicas_wait: Duration::ZERO,
            compression: codec.and_then(Compression::from_id).unwrap_or(Compression::None),
        }
    }

    fn new_machine(broker: &BrokerConfig, batch_bytes_max: usize) -> GroupShard {
        let mut config = GroupConfig::new(&broker.server, batch_bytes_max);
        config.shows_offsets_early = broker.broken.shows_offsets_early;
        config.streams.activates_tasks_early = broker.broken.activates_tasks_early;
        config.streams.forgets_task_owners = broker.broken.forgets_task_owners;
        GroupShard::new(config)
    }

    fn report_load(&self, partition: i32, machine: &GroupShard, _: Duration) {
        logging::debug!(partition, groups = machine.group_count(), "groups loaded");
    }

    async fn act(&self, change: &ShareStateChange, _: i32) -> PartitionErrors {
        self.share_calls.change(change).await
    }

    fn acted(change: ShareStateChange, errors: PartitionErrors, ticket: Ticket<()>) -> GroupOperation {
        GroupOperation::Share(ShareOperation::StateChanged(change, errors, ticket))
    }
}

impl GroupCoordinator {
    /// The settings that handlers check requests against.
    pub fn config(&self) -> &GroupConfig {
        &self.kind().config
    }

    /// # Errors
    /// `UNSUPPORTED_VERSION` if the consumer protocol (KIP-848) is disabled, as in Kafka.
    pub fn check_serves_consumers(&self) -> Result<(), ErrorCode> {
        self.check_feature(GROUP_VERSION, self.kind().serves_consumers)
    }

    /// Like `check_serves_consumers`, for streams groups.
    pub fn check_serves_streams(&self) -> Result<(), ErrorCode> {
        self.check_feature(STREAMS_VERSION, self.kind().serves_streams)
    }

    /// Like `check_serves_consumers`, for share groups. Only their feature disables them.
    pub fn check_serves_shares(&self) -> Result<(), ErrorCode> {
        self.check_feature(SHARE_VERSION, true)
    }

    fn check_feature(&self, feature: &str, is_configured: bool) -> Result<(), ErrorCode> {
        let level = self.kind().metadata.current().features.level(feature);
        if is_configured && level > 0 { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
    }

    /// The error for a member whose type of group may be disabled. It then names the remedy, which is also logged once.
    pub fn explain_refusal(&self, feature: &'static str, code: ErrorCode) -> GroupError {
        if code != ErrorCode::UnsupportedVersion {
            return code.into();
        }
        let protocol =
            if feature == GROUP_VERSION { "consumer" } else { feature.trim_end_matches(".version") };
        let why = match self.kind().metadata.current().features.level(feature) {
            0 => {
                let level = metadata::features::find(feature).map_or(1, |known| known.default_level);
                format!(
                    "the feature {feature} is 0; enable it with `weir cluster features set {feature}={level}`"
                )
            }
            _ => "it is not in group.coordinator.rebalance.protocols on the broker".to_owned(),
        };
        let message = format!("the {protocol} group protocol is disabled: {why}");
        if self.kind().logged_as_disabled.lock().insert(feature) {
            logging::warn!("rejected a group member because {message}");
        }
        GroupError { error_code: code.code(), error_message: Some(message.into()) }
    }

    /// The first checks of a request for a share group: the feature, and the client's permission on the group.
    pub fn check_share_access(
        &self,
        cx: &Context,
        operation: Operation,
        group: &str,
    ) -> Result<(), ErrorCode> {
        self.check_serves_shares()?;
        cx.allowed(operation, Resource::group(group)).then_some(()).ok_or(ErrorCode::GroupAuthorizationFailed)
    }

    pub fn submit_share<R>(
        &self,
        group: &str,
        operation: impl FnOnce(Ticket<R>) -> ShareOperation,
    ) -> Result<PendingResponse<R>, ErrorCode> {
        self.submit(group, |ticket| GroupOperation::Share(operation(ticket)))
    }

    /// Like `check_share_access`, for a streams group.
    pub fn check_streams_access(
        &self,
        cx: &Context,
        operation: Operation,
        group: &str,
    ) -> Result<(), ErrorCode> {
        self.check_serves_streams()?;
        cx.allowed(operation, Resource::group(group)).then_some(()).ok_or(ErrorCode::GroupAuthorizationFailed)
    }

    pub fn submit_streams<R>(
        &self,
        group: &str,
        operation: impl FnOnce(Ticket<R>) -> StreamsOperation,
    ) -> Result<PendingResponse<R>, ErrorCode> {
        self.submit(group, |ticket| GroupOperation::Streams(operation(ticket)))
    }

    pub fn share_calls(&self) -> &ShareCalls {
        &self.kind().share_calls
    }

    /// Applies a metadata change: starts and closes shards, and deletes the offsets of deleted topics. The replicas
    /// must have applied the change already.
    pub fn follow(&self, before: &Image, image: &Image, changes: &Changes) {
        self.update_shards(before, image, changes);
        let removed = changes.removed_topics.iter().filter_map(|id| before.topics.by_id(*id));
        let removed: Vec<Str> = removed.map(|topic| topic.name.clone()).collect();
        if !removed.is_empty() {
            for shard in self.partitions() {
                // A shard that is loading misses this. Its offsets of these topics expire later.
                drop(
                    self.submit_to_shard(shard, |ticket| {
                        GroupOperation::TopicsDeleted(removed.clone(), ticket)
                    }),
                );
            }
        }
    }

    /// Passes the groups of each shard to `visit`, and skips the rest of a shard when it returns false. Returns the
    /// number of shards that responded, and the others. A shard does not respond while its writes are not committed.
    pub async fn measure(
        &self,
        clock: &Clock,
        mut visit: impl FnMut(GroupMeasure) -> bool,
    ) -> (usize, Vec<i32>) {
        let offsets_max = bounds::METRICS_GROUP_PAGE_OFFSETS;
        let ask = |shard, after| {
            let pending =
                self.submit_to_shard(shard, |ticket| GroupOperation::Measure { after, offsets_max, ticket });
            (pending, clock.now() + bounds::METRICS_GROUP_PAGE_TIMEOUT)
        };
        // All shards get the request at once, so that the silent ones cost one time-out together.
        let first_pages: Vec<_> =
            self.partitions().into_iter().map(|shard| (shard, ask(shard, None))).collect();
        let mut serving = 0;
        let mut silent = Vec::new();
        'shards: for (shard, (mut pending, mut deadline)) in first_pages {
            loop {
                // Cancellation is safe: the operation only reads.
                let Ok(Ok(page)) = clock.timeout_at(deadline, response_of(pending)).await else {
                    silent.push(shard);
                    continue 'shards;
                };
                let after = page.groups.last().map(|group| group.id.clone());
                if !page.groups.into_iter().all(&mut visit) || !page.has_more {
                    break;
                }
                (pending, deadline) = ask(shard, after);
            }
            serving += 1;
        }
        (serving, silent)
    }
}
