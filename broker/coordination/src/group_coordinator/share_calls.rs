//! The group coordinator's calls to the share coordinator, for many partitions at once.

use std::sync::Arc;
use std::time::Duration;

use coordinator::share_state::{ShareKey, StateResult};
use coordinator::{PartitionErrors, ShareStateChange};
use futures_util::future::join_all;
use host::{Host, WarningLimiter};
use protocol::ids::PartitionId;
use protocol::{ErrorCode, Str};

use crate::share_state::StateClient;

/// The number of concurrent calls. The client merges those for one broker into one request.
const CALLS_MAX: usize = 1024;
/// The time limit for all partitions of a change or a request. It is below the default time-out of clients.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Groups retry a failed change twice per second.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

pub struct ShareCalls {
    host: Host,
    client: Arc<StateClient>,
    warnings: WarningLimiter,
}

pub fn share_key(group: &Str, PartitionId { topic_id, partition }: PartitionId) -> ShareKey {
    ShareKey { group_id: group.clone(), topic_id, partition }
}

impl ShareCalls {
    pub(super) fn new(host: &Host, client: &Arc<StateClient>) -> ShareCalls {
        let warnings = WarningLimiter::new(host.clock(), 1, WARNING_INTERVAL);
        ShareCalls { host: host.clone(), client: Arc::clone(client), warnings }
    }

    /// Makes one attempt at a change.
    pub(super) async fn change(&self, change: &ShareStateChange) -> PartitionErrors {
        let ids: Vec<PartitionId> = change.initialize.keys().chain(&change.delete).copied().collect();
        let results = self.call_all(ids.len(), TIMEOUT, |index| self.change_one(change, ids[index])).await;
        let errors: PartitionErrors =
            ids.iter().zip(results).filter_map(|(id, result)| Some((*id, result.err()?))).collect();
        // The share coordinator's broker may not know a new topic yet.
        if let Some(error) = errors.values().find(|error| **error != ErrorCode::UnknownTopicOrPartition)
            && (change.has_caller || self.warnings.admit().is_some())
        {
            logging::warn!(
                group = %change.group_id,
                partitions = errors.len(),
                %error,
                "failed to change the state of a share group; check that topic __share_group_state is online"
            );
        }
        errors
    }

    async fn change_one(&self, change: &ShareStateChange, id: PartitionId) -> Result<(), ErrorCode> {
        let key = share_key(&change.group_id, id);
        // Waiting for a leader would delay the assignment of the other partitions.
        if !change.has_caller && self.client.is_offline(&key) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        match change.initialize.get(&id) {
            Some(start_offset) => self.client.initialize(&key, change.state_epoch, *start_offset).await,
            None => match self.client.delete(&key).await {
                // The state was deleted with its topic.
                Err(ErrorCode::UnknownTopicOrPartition) => Ok(()),
                result => result,
            },
        }
    }

    /// The start offsets and counts of some partitions of a group, in order.
    pub async fn summaries(&self, group: &Str, partitions: &[PartitionId]) -> Vec<StateResult> {
        let keys: Vec<ShareKey> = partitions.iter().map(|id| share_key(group, *id)).collect();
        self.summaries_within(&keys, TIMEOUT).await
    }

    pub(crate) async fn summaries_within(&self, keys: &[ShareKey], limit: Duration) -> Vec<StateResult> {
        self.call_all(keys.len(), limit, |index| self.client.summary(&keys[index])).await
    }

    /// Calls that have not finished within `limit` fail with COORDINATOR_NOT_AVAILABLE. They may still take effect.
    async fn call_all<T, F: Future<Output = Result<T, ErrorCode>>>(
        &self,
        count: usize,
        limit: Duration,
        call: impl Fn(usize) -> F,
    ) -> Vec<Result<T, ErrorCode>> {
        let clock = self.host.clock();
        let deadline = clock.now() + limit;
        let mut results = Vec::with_capacity(count);
        while results.len() < count && clock.now() < deadline {
            let calls =
                (results.len()..count).take(CALLS_MAX).map(|index| clock.timeout_at(deadline, call(index)));
            let finished = join_all(calls).await;
            results.extend(
                finished.into_iter().map(|result| result.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))),
            );
        }
        results.resize_with(count, || Err(ErrorCode::CoordinatorNotAvailable));
        results
    }
}
