//! `StateClient`: finds the share coordinator of a share-partition, calls it, and retries while it moves or loads.

use std::sync::Arc;
use std::time::Duration;

use coordinator::share_state::{CallKind, ShareKey, ShareState, StateCall, StateResult};
use host::Backoff;
use metadata::NO_LEADER;
use metrics::Metrics;
use protocol::{ErrorCode, InternalTopic, Str};
use replica::cluster::auto_creation::{AutoCreation, Requester};
use replica::replication::local_logs::LocalLogs;
use wire::client::ClientSecurity;

use super::remote::RemoteCalls;
use super::{ShareCoordinator, ShareStates};
use crate::coordinators::{Kind, locate};

const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(200);

/// A call fails with COORDINATOR_NOT_AVAILABLE after twice `share.coordinator.write.timeout.ms`. Such a call, like a
/// cancelled one, may still take effect.
pub struct StateClient {
    /// The shards on this broker.
    pub coordinator: Arc<ShareCoordinator>,
    logs: LocalLogs,
    auto_creation: Arc<AutoCreation>,
    remote: Arc<RemoteCalls>,
    timeout: Duration,
}

impl StateClient {
    pub fn new(
        logs: &LocalLogs,
        auto_creation: &Arc<AutoCreation>,
        security: Option<ClientSecurity>,
        metrics: &Metrics,
    ) -> StateClient {
        let kind = ShareStates {
            logs: logs.clone(),
            security: security.clone(),
            metrics: Arc::clone(&metrics.share_state),
        };
        StateClient {
            coordinator: Arc::new(ShareCoordinator::new(kind, logs)),
            logs: logs.clone(),
            auto_creation: Arc::clone(auto_creation),
            remote: Arc::new(RemoteCalls::new(logs, security)),
            timeout: 2 * ShareStates::shard_settings(&logs.config.server).commit_timeout,
        }
    }

    /// Creates or resets the state. With a start offset of -1, the leader applies `share.auto.offset.reset`.
    pub async fn initialize(
        &self,
        key: &ShareKey,
        state_epoch: i32,
        start_offset: i64,
    ) -> Result<(), ErrorCode> {
        let arguments = ShareState { state_epoch, start_offset, ..Default::default() };
        self.call(CallKind::Initialize, key, arguments).await.map(drop)
    }

    /// Returns the state epoch, the start offset and the batches, and fences earlier leaders.
    pub async fn read(&self, key: &ShareKey, leader_epoch: i32) -> StateResult {
        self.call(CallKind::Read, key, ShareState { leader_epoch, ..Default::default() }).await
    }

    pub async fn write(&self, key: &ShareKey, change: ShareState) -> Result<(), ErrorCode> {
        self.call(CallKind::Write, key, change).await.map(drop)
    }

    pub async fn delete(&self, key: &ShareKey) -> Result<(), ErrorCode> {
        self.call(CallKind::Delete, key, ShareState::default()).await.map(drop)
    }

    /// Returns the state without its batches. The start offset is -1 if there is no state.
    pub async fn summary(&self, key: &ShareKey) -> StateResult {
        self.call(CallKind::Summary, key, ShareState::default()).await
    }

    /// Whether the partition of `__share_group_state` for this key exists and has no leader.
    pub fn is_offline(&self, key: &ShareKey) -> bool {
        locate(&self.logs.metadata.current(), InternalTopic::ShareGroupState, &key.to_string())
            .is_some_and(|location| location.leader == NO_LEADER)
    }

    async fn call(&self, kind: CallKind, key: &ShareKey, arguments: ShareState) -> StateResult {
        let call = StateCall { kind, key: key.clone(), arguments };
        let text = key.to_string();
        let clock = self.logs.host.clock();
        let attempts = async {
            let mut backoff = Backoff::new(self.logs.host.entropy(), BACKOFF_MIN, BACKOFF_MAX);
            loop {
                match self.attempt(&text, call.clone()).await {
                    Err(
                        ErrorCode::NotCoordinator
                        | ErrorCode::CoordinatorNotAvailable
                        | ErrorCode::CoordinatorLoadInProgress,
                    ) => clock.sleep(backoff.next_wait()).await,
                    result => return result,
                }
            }
        };
        clock.timeout(self.timeout, attempts).await.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
    }

    async fn attempt(&self, key: &str, call: StateCall) -> StateResult {
        let topic = InternalTopic::ShareGroupState;
        let Some(location) = locate(&self.logs.metadata.current(), topic, key) else {
            self.auto_creation.start(&Requester::Broker, vec![Str::from_static(topic.name())]);
            return Err(ErrorCode::CoordinatorNotAvailable);
        };
        match location.leader == self.logs.config.node_id {
            true => self.coordinator.call(key, call).await,
            false => self.remote.call(location.leader, call).await,
        }
    }
}
