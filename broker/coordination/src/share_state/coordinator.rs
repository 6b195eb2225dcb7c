//! The share coordinator: its settings for the runtime, and how a call reaches its shard.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use coordinator::Ticket;
use coordinator::share_state::{
    CallKind, ShareStateConfig, ShareStateShard, StateCall, StateOperation, StateResult,
};
use metrics::ShareStateMetrics;
use protocol::ErrorCode;
use protocol::batch::Compression;
use protocol::config::Configs;
use replica::replication::local_logs::LocalLogs;
use settings::config::BrokerConfig;
use wire::client::ClientSecurity;

use crate::coordinators::{Coordinator, Kind, ShardSettings, response_of};

/// The coordinator of `__share_group_state`.
pub type ShareCoordinator = Coordinator<ShareStates>;

/// The `Kind` of the share coordinator.
pub struct ShareStates {
    pub(super) logs: LocalLogs,
    pub(super) security: Option<ClientSecurity>,
    pub(super) metrics: Arc<ShareStateMetrics>,
}

impl Kind for ShareStates {
    type Machine = ShareStateShard;
    type Outcome = ();

    const NAME: &'static str = "share coordinator";

    fn shard_settings(server: &Configs) -> ShardSettings {
        let codec = i8::try_from(server.int("share.coordinator.state.topic.compression.codec")).ok();
        let duration = |name| Duration::from_millis(server.int(name).max(0) as u64);
        ShardSettings {
            load_buffer_bytes: server.int("share.coordinator.load.buffer.size").max(1) as u64,
            linger: duration("share.coordinator.append.linger.ms"),
            commit_timeout: duration("share.coordinator.write.timeout.ms"),
            // Nearly every operation appends, so an earlier load would be wasted.
            replicas_wait: Duration::from_secs(5),
            compression: codec.and_then(Compression::from_id).unwrap_or(Compression::None),
        }
    }

    fn new_machine(broker: &BrokerConfig, batch_bytes_max: usize) -> ShareStateShard {
        let mut config = ShareStateConfig::new(&broker.server, batch_bytes_max);
        config.ignores_epochs = broker.broken.ignores_share_epochs;
        ShareStateShard::new(config)
    }

    fn report_load(&self, partition: i32, machine: &ShareStateShard, duration: Duration) {
        self.metrics.loaded(duration);
        logging::debug!(
            partition,
            share_partitions = machine.share_partition_count(),
            ?duration,
            "share state loaded"
        );
    }

    async fn act(&self, action: &Infallible, _: i32) {
        match *action {}
    }

    fn acted(action: Infallible, (): (), _: Ticket<()>) -> StateOperation {
        match action {}
    }
}

impl ShareCoordinator {
    /// Queues the call immediately. `key` is the text form of its key.
    pub fn call(self: &Arc<Self>, key: &str, call: StateCall) -> impl Future<Output = StateResult> + use<> {
        let this = Arc::clone(self);
        let kind = call.kind;
        let start = self.kind().logs.host.clock().now();
        let confirmation =
            (kind == CallKind::Read).then(|| Box::pin(self.confirmation(key, self.kind().security.as_ref())));
        let pending = match self.initializes_unknown_topic(&call) && self.coordinates(key) {
            true => Err(ErrorCode::UnknownTopicOrPartition),
            false => self.submit(key, |ticket| StateOperation::Call(call, ticket)),
        };
        async move {
            let result = response_of(pending).await?;
            // Missing state is fatal for consumers, and a replaced shard lacks what its successor has initialized.
            if let (Err(ErrorCode::InvalidRequest), Some(confirmation)) = (&result, confirmation) {
                confirmation.await?;
            }
            if kind == CallKind::Write {
                this.kind().metrics.written(this.kind().logs.host.clock().now() - start);
            }
            result
        }
    }

    /// This uses the applied image, which is older than the one with which a successor of any running shard starts. A
    /// topic that has state and that a shard does not know has therefore been deleted.
    fn initializes_unknown_topic(&self, call: &StateCall) -> bool {
        call.kind == CallKind::Initialize
            && self.kind().logs.metadata.applied().topics.by_id(call.key.topic_id).is_none()
    }
}
